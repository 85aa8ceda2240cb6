//! The thread that checks a set of files for changes.
//!
//! The files may be on a network mount, where any call can hang. So each set has a thread of its
//! own, and nobody waits long for it. It checks only on request, unless it was given a pause.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

/// How long a handshake or a scrape waits for the check of certificate files; then it continues
/// with their previous content, and nobody else waits until that check has ended.
const CHECK_WAIT_MAX: Duration = Duration::from_millis(500);

/// The handle of the thread, which exits when this is dropped.
pub(crate) struct Reloader {
    /// The thread drops each request after a check that began later than the request.
    requests: mpsc::Sender<oneshot::Sender<()>>,
    running: Arc<Mutex<Option<RunningCheck>>>,
    /// The files, for the log.
    pub(crate) paths: Vec<PathBuf>,
}

/// The check in progress.
struct RunningCheck {
    began: Instant,
    /// Whether the log says that this check hangs.
    is_reported: bool,
}

impl Reloader {
    /// Starts the thread, which calls `check` once for all requests that have gathered, and
    /// after each `pause` without a request.
    pub(crate) fn start(
        paths: Vec<PathBuf>,
        pause: Option<Duration>,
        mut check: impl FnMut() + Send + 'static,
    ) -> io::Result<Reloader> {
        let (requests, incoming) = mpsc::channel();
        let running = Arc::new(Mutex::new(None));
        let shared = running.clone();
        let set_running = move |now| *shared.lock().unwrap_or_else(PoisonError::into_inner) = now;
        std::thread::Builder::new().name("certificates".to_owned()).spawn(move || {
            loop {
                let first = match incoming.recv_timeout(pause.unwrap_or(Duration::MAX)) {
                    Err(mpsc::RecvTimeoutError::Disconnected) => return,
                    received => received.ok(),
                };
                let gathered: Vec<_> = incoming.try_iter().chain(first).collect();
                set_running(Some(RunningCheck { began: Instant::now(), is_reported: false }));
                check();
                set_running(None);
                drop(gathered);
            }
        })?;
        Ok(Reloader { requests, running, paths })
    }

    /// Requests a check at once. The future ends with that check, or after [`CHECK_WAIT_MAX`].
    pub(crate) fn check(&self) -> impl Future<Output = ()> + '_ {
        let deadline = Instant::now() + CHECK_WAIT_MAX;
        let (request, checked) = oneshot::channel();
        // A thread that hangs gets no requests, so they cannot pile up.
        if !self.note_if_hanging() {
            // Sending fails only after a panic of the thread, which the panic hook has reported.
            let _ = self.requests.send(request);
        }
        async move {
            if tokio::time::timeout_at(deadline, checked).await.is_err() {
                self.note_if_hanging();
            }
        }
    }

    /// Returns whether the check in progress has exceeded its time, and logs that once.
    fn note_if_hanging(&self) -> bool {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(check) = &mut *running else { return false };
        if check.began.elapsed() < CHECK_WAIT_MAX {
            return false;
        }
        if !std::mem::replace(&mut check.is_reported, true) {
            tracing::warn!(
                files = ?self.paths,
                "reading the TLS files is slow or hangs; using their previous content. Check their mount"
            );
        }
        true
    }
}
