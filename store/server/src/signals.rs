//! The signal thread of a server, which is its main thread.
//!
//! It makes no call that can block: all work runs on other threads, and its log lines are queued.
//! So a signal always ends the process. The first SIGTERM or SIGINT starts a graceful stop, which
//! has a deadline. The second one exits at once.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use synod_net::threads;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::notify::{self, State};
use crate::{log_queue, logging};

/// The exit status after a second signal: 128 + SIGINT, as shells report it.
const EXIT_INTERRUPTED: i32 = 130;

/// How long the process waits for its log after a second signal; then the remaining lines are lost.
const HURRIED_FLUSH_MAX: Duration = Duration::from_millis(100);

/// How long a proxy or a witness may take to stop; then the process exits with status 1.
const STOP_MAX: Duration = Duration::from_secs(15);

/// SIGTERM and SIGINT.
pub(crate) struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Waits for the next signal, and returns its name as Go writes it.
    pub(crate) async fn received(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "terminated",
            _ = self.interrupt.recv() => "interrupt",
        }
    }

    /// Waits for a signal, and then runs `stop`, which must start the stop and return at its
    /// deadline. The caller drops this future when the server has stopped; otherwise the process
    /// exits here.
    pub(crate) async fn enforce(&mut self, stop: impl Future<Output = ()>) -> ! {
        let name = self.received().await;
        tracing::info!(signal = name, "received signal; shutting down");
        notify::notify(State::Stopping);
        tokio::select! {
            name = self.received() => {
                tracing::warn!(signal = name, "received a second signal; exiting immediately");
                log_queue::flush(HURRIED_FLUSH_MAX);
                std::process::exit(EXIT_INTERRUPTED)
            }
            () = stop => {
                tracing::error!(
                    target: logging::LAST_ERROR,
                    "the stop has exceeded its deadline; exiting immediately. If no start was in progress, check the disks and mounts"
                );
                self.flush().await;
                std::process::exit(1)
            }
        }
    }

    /// Waits for a server's last notifications and log lines. A signal cuts that short.
    async fn flush(&mut self) {
        let flush = || {
            notify::flush();
            logging::flush();
        };
        match threads::spawn("flush", flush) {
            Ok(flushed) => tokio::select! {
                _ = flushed => {}
                _ = self.received() => log_queue::flush(HURRIED_FLUSH_MAX),
            },
            Err(_) => flush(),
        }
    }
}

/// Runs `server` on this thread, and returns its exit status once the log is flushed. The future
/// must only wait for other threads. `command` is the prefix of an error.
pub(crate) fn supervise(
    command: &str,
    server: impl AsyncFnOnce(&mut StopSignals) -> Result<ExitCode>,
) -> ExitCode {
    let failed = |error: anyhow::Error| {
        logging::print_error(&format!("{command}: {error:#}"));
        ExitCode::FAILURE
    };
    let supervised = || -> std::io::Result<ExitCode> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let mut signals = StopSignals {
                terminate: signal(SignalKind::terminate())?,
                interrupt: signal(SignalKind::interrupt())?,
            };
            let status = server(&mut signals).await.unwrap_or_else(failed);
            signals.flush().await;
            Ok(status)
        })
    };
    supervised().context("cannot start").unwrap_or_else(failed)
}

/// Runs the server `synod NAME` on a thread of its own, until it fails or a signal stops it. The
/// value in its channel becomes true when it is to stop.
pub(crate) fn run_until_signal(
    name: &str,
    server: impl FnOnce(watch::Receiver<bool>) -> Result<()> + Send + 'static,
) -> ExitCode {
    supervise(&format!("synod {name}"), async |signals| {
        let (stop, stopped) = watch::channel(false);
        let ended = threads::spawn(name, || server(stopped)).context("cannot start a thread")?;
        let stop_in_time = async {
            stop.send_replace(true);
            tokio::time::sleep(STOP_MAX).await;
        };
        tokio::select! {
            outcome = ended => match outcome {
                Ok(outcome) => outcome.map(|()| ExitCode::SUCCESS),
                Err(_) => bail!("it has panicked; this is a bug"),
            },
            never = signals.enforce(stop_in_time) => never,
        }
    })
}
