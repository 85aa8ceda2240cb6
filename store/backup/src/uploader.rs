//! The backup's thread: it waits until its member is the leader, and runs a session for as long as that lasts.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use object_store::ObjectStore;
use parking_lot::Mutex;
use synod_core::Index;
use synod_kv::snapshot::FrozenStore;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::health::Activity;
use crate::session::{INTERVAL, Session};
use crate::{Bucket, Error, Health, Journal, Key, Location, Position};

/// How long a member that stops, or is no longer the leader, tries to upload its last changes.
const FLUSH_MAX: Duration = Duration::from_secs(3);

/// The settings of a continuous backup.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where it goes.
    pub location: Location,
    /// How far back a restore must be possible; [`Duration::MAX`] keeps everything.
    pub retention: Duration,
    /// The key, if it is encrypted.
    pub key: Option<Key>,
}

/// What the uploader needs of its member.
pub trait Source: Send + 'static {
    /// Resolves once this member is the leader.
    fn elected(&self) -> impl Future<Output = ()>;
    /// Resolves once it is not.
    fn deposed(&self) -> impl Future<Output = ()>;
    /// Waits until all that is committed is applied, which a stale leader cannot. Returns the cluster's directory.
    fn confirm(&self) -> impl Future<Output = Result<String, Error>>;
    /// Calls [`Journal::freeze`] between two batches.
    fn freeze(&self) -> impl Future<Output = Result<(FrozenStore, Position), Error>>;
}

/// What a member shares with its uploader.
pub struct Backup {
    /// The settings.
    pub options: Options,
    /// The member records its commands here.
    pub journal: Arc<Journal>,
    /// The uploader reports here.
    pub health: Mutex<Health>,
}

/// The running thread. Dropping this uploads the last changes, within a limit, and stops it.
pub struct Uploader {
    stop: watch::Sender<bool>,
    stopped: mpsc::Receiver<()>,
}

impl Uploader {
    /// Starts the thread. An unreachable bucket is no error.
    ///
    /// # Errors
    /// If the provider's variables are invalid, or no thread can be started.
    pub fn start(backup: Arc<Backup>, source: impl Source) -> Result<Uploader, Error> {
        let store = backup.options.location.client()?;
        let failed = |error| Error::Other(format!("cannot start a thread: {error}"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let ((stop, stopping), (running, stopped)) = (watch::channel(false), mpsc::channel());
        let work = move || {
            runtime.block_on(run(&backup, source, store, stopping));
            runtime.shutdown_background();
            drop(running);
        };
        std::thread::Builder::new().name("backup".to_owned()).spawn(work).map_err(failed)?;
        Ok(Uploader { stop, stopped })
    }
}

impl Drop for Uploader {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        // The thread may hang in a file system.
        let _ = self.stopped.recv_timeout(FLUSH_MAX + INTERVAL);
    }
}

async fn run(
    backup: &Backup,
    source: impl Source,
    store: Arc<dyn ObjectStore>,
    stopping: watch::Receiver<bool>,
) {
    let stopped = async || drop(stopping.clone().wait_for(|stop| *stop).await);
    loop {
        tokio::select! {
            biased;
            () = stopped() => return,
            () = source.elected() => {}
        }
        backup.journal.set_uploaded(Some(Index::ZERO));
        backup.health.lock().complete_at = Some(Instant::now());
        let (end, ending) = watch::channel(false);
        let deadline = async {
            tokio::select! { () = stopped() => {}, () = source.deposed() => {} }
            end.send_replace(true);
            sleep(FLUSH_MAX).await;
            tracing::warn!("could not upload the last changes in time; the next leader will");
        };
        tokio::select! { () = lead(backup, &source, &store, ending) => {}, () = deadline => {} }
        backup.journal.set_uploaded(None);
        let mut health = backup.health.lock();
        (health.complete_at, health.revision, health.errors) = Default::default();
    }
}

/// Runs one session after another until `ending`.
async fn lead(
    backup: &Backup,
    source: &impl Source,
    store: &Arc<dyn ObjectStore>,
    ending: watch::Receiver<bool>,
) {
    while !*ending.borrow() {
        let session = async {
            let cluster = source.confirm().await?;
            let bucket =
                Bucket::new(store.clone(), &backup.options.location, &cluster, backup.options.key.clone());
            backup.health.lock().cluster = cluster;
            Session::resume(backup, source, bucket).await?.run(ending.clone()).await
        };
        // A backup that has died must not look like one on standby.
        let outcome = AssertUnwindSafe(session).catch_unwind().await;
        let outcome =
            outcome.unwrap_or_else(|_| Err(Error::Other("the uploader panicked; see the log".to_owned())));
        if outcome.is_err() {
            backup.health.lock().record(Activity::Changes, outcome);
            sleep(INTERVAL).await;
        }
    }
}
