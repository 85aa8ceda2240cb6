//! The backup's host in production: the system's clocks, threads, and the providers of the
//! `object_store` crate.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is the crate's way to the outside"
)]

mod errors;
#[cfg(test)]
mod hedging_tests;
mod location;
mod provider;
mod storage;

use std::sync::{Arc, LazyLock, mpsc};
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use tokio::sync::watch;

pub use self::location::Location;
pub(crate) use self::provider::connection_string;
use crate::host::{Host, Source};
use crate::uploader::FLUSH_MAX;
use crate::{Backup, Error, Timestamp};

/// The niceness of the threads that encode and decode bases. Clients come first, but a base must
/// finish under any load.
const NICENESS: i32 = 10;

/// The real machine. Its timers need a Tokio runtime.
pub struct System;

impl Host for System {
    fn now(&self) -> Timestamp {
        Timestamp(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64)
    }

    fn uptime(&self) -> Duration {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        START.elapsed()
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn random(&self) -> u64 {
        let mut bytes = [0; 8];
        aws_lc_rs::rand::fill(&mut bytes).expect("the system has a random generator");
        u64::from_le_bytes(bytes)
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> Result<(), Error> {
        spawn("backup-base", || {
            synod_net::priority::lower(NICENESS);
            work();
        })
    }

    fn queue_capacity(&self) -> usize {
        1
    }
}

impl System {
    /// Runs asynchronous work on a thread of its own.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(name: &str, work: impl AsyncFnOnce() + Send + 'static) -> Result<(), Error> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(no_thread)?;
        spawn(name, move || {
            runtime.block_on(work());
            runtime.shutdown_background();
        })
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop).map_err(no_thread)
}

fn no_thread(error: std::io::Error) -> Error {
    Error::Other(format!("cannot start a thread: {error}"))
}

/// The uploader's thread. Dropping this uploads the last changes, within a limit, and stops it.
pub struct Uploader {
    stop: watch::Sender<bool>,
    /// Nothing is sent: the thread drops the sender when it is done.
    stopped: mpsc::Receiver<()>,
}

impl Uploader {
    /// Starts the thread.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(
        backup: Arc<Backup>,
        source: impl Source + Send + 'static,
    ) -> Result<Uploader, Error> {
        let (stop, stopping) = watch::channel(false);
        let (running, stopped) = mpsc::channel();
        System::start("backup", async move || {
            crate::upload(&backup, &source, stopping).await;
            drop(running);
        })?;
        Ok(Uploader { stop, stopped })
    }
}

impl Drop for Uploader {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        let _ = self.stopped.recv_timeout(FLUSH_MAX + Duration::from_millis(500));
    }
}
