//! Requests over a bad link: retries, hedging, and downloads that resume.
//!
//! An upload shows no progress, so a lost reply looks like a slow link. A late request is therefore
//! not cancelled: a second attempt (a *hedge*) starts beside it, and the first success counts. A
//! failed attempt does not cancel the others, because a bucket may refuse one attempt just because
//! another is in progress. Every request is idempotent.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;

use crate::Error;
use crate::envelope::OBJECT_BYTES_MAX;
use crate::host::{Entry, Host, Response, Storage, timeout};

/// How long a restore, or the upload of a base, retries one request to the backup's bucket. The
/// restore or the upload then fails.
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(900);
/// How long a backup's bucket that has never answered is retried: its address is probably wrong.
/// The request then fails.
const FIRST_CONTACT_MAX: Duration = Duration::from_secs(10);
/// The longest pause between two attempts of a request to the backup's bucket.
const BACKOFF_MAX: Duration = Duration::from_secs(4);
/// How long a request to the backup's bucket may take, in addition to its bytes at 64 kbit/s. It is
/// then sent again.
const REPLY_MAX: Duration = Duration::from_secs(20);
const SLOWEST_BYTES_PER_SECOND: u64 = 8_000;
/// How long a download from the backup's bucket may stall before it is resumed on another
/// connection.
const STALL_MAX: Duration = Duration::from_secs(8);
/// A request is hedged after this time, in addition to the time for its bytes.
const HEDGE_AFTER: Duration = Duration::from_secs(2);
/// The slowest rate that hedging allows for: about one request's share of 1 Mbit/s. It is assumed
/// until an upload was timed.
const SLOW_BYTES_PER_SECOND: u64 = 24_000;
/// From this size on, bandwidth matters more than latency.
const LARGE_BYTES: u64 = 256 << 10;
/// A listing or a bulk deletion gets as much time as an upload of this many bytes.
const BULK_BYTES: u64 = 128 << 10;

/// An object store with a policy for errors.
#[derive(Clone)]
pub struct Client {
    storage: Arc<dyn Storage>,
    pub(crate) host: Arc<dyn Host>,
    link: Arc<Mutex<Link>>,
    retry_for: Duration,
    on_retry: Arc<dyn Fn(&Error) + Send + Sync>,
}

/// What earlier requests have shown about the connection to the bucket.
#[derive(Default)]
struct Link {
    has_answered: bool,
    /// The last upload of less than [`LARGE_BYTES`].
    small_upload: Option<TimedUpload>,
    /// The last upload of at least `LARGE_BYTES`.
    large_upload: Option<TimedUpload>,
}

#[derive(Clone, Copy)]
struct TimedUpload {
    bytes: u64,
    took: Duration,
}

impl Link {
    /// How long a request of this size may take before a second attempt starts. A hedge that starts
    /// too early only takes bandwidth from the first attempt.
    fn hedge_after(&self, bytes: u64) -> Duration {
        let slow = Duration::from_secs(bytes / SLOW_BYTES_PER_SECOND);
        let similar = if bytes >= LARGE_BYTES {
            self.large_upload.or(self.small_upload)
        } else {
            self.small_upload
        };
        let Some(similar) = similar else { return HEDGE_AFTER + slow };
        let expected = similar.took.mul_f64((bytes as f64 / similar.bytes as f64).max(1.0));
        HEDGE_AFTER + slow.min(expected * 4)
    }

    fn record_upload(&mut self, upload: TimedUpload) {
        if upload.bytes >= LARGE_BYTES {
            self.large_upload = Some(upload);
        } else {
            self.small_upload = Some(upload);
        }
    }

    /// Forgets the timings after a timeout, because the link may have become much slower.
    fn forget_uploads(&mut self) {
        self.small_upload = None;
        self.large_upload = None;
    }
}

impl Client {
    /// A client that retries for minutes.
    #[must_use]
    pub fn new(storage: Arc<dyn Storage>, host: Arc<dyn Host>) -> Client {
        Client {
            storage,
            host,
            link: Arc::default(),
            retry_for: RETRY_MAX,
            on_retry: Arc::new(|_| {}),
        }
    }

    /// Sets a callback for errors that are retried. It is called at most once in a few seconds.
    #[must_use]
    pub fn on_retry(self, report: impl Fn(&Error) + Send + Sync + 'static) -> Client {
        let host = self.host.clone();
        let next = Mutex::new(Duration::ZERO);
        let limited = move |error: &Error| {
            let mut next = next.lock();
            if host.uptime() >= *next {
                *next = host.uptime() + BACKOFF_MAX;
                report(error);
            }
        };
        Client { on_retry: Arc::new(limited), ..self }
    }

    /// Shortens the time for which one request is retried.
    pub(crate) fn retry_for(self, retry_for: Duration) -> Client {
        Client { retry_for, ..self }
    }

    /// Sends a request, and further attempts beside it while it is late. `bytes` is the size that
    /// its time limit allows for. Fails when all attempts have failed, when one finds the object
    /// missing or damaged, or at the time limit.
    async fn hedged<'a, T>(
        &self,
        bytes: u64,
        send: impl Fn() -> Response<'a, T>,
    ) -> Result<T, Error> {
        let limit = REPLY_MAX + Duration::from_secs(bytes / SLOWEST_BYTES_PER_SECOND);
        let in_flight_max = if bytes < LARGE_BYTES { 4 } else { 2 };
        let started = self.host.uptime();
        let mut in_flight = FuturesUnordered::from_iter([send()]);
        let mut hedges = 0;
        let mut transient_error = None;
        loop {
            match timeout(&*self.host, HEDGE_AFTER / 2, in_flight.next()).await.flatten() {
                None => {}
                Some(Ok(reply)) => return Ok(reply),
                // That an object is missing or damaged is an answer, which the other attempts would
                // only repeat.
                Some(Err(error)) if error.is_loss() => return Err(error),
                // A permanent error may be no more than a conflict with another attempt. So an
                // earlier transient error is returned instead, which the caller retries.
                Some(Err(error)) if in_flight.is_empty() => {
                    return Err(transient_error.unwrap_or(error));
                }
                Some(Err(error)) if error.is_transient() => transient_error = Some(error),
                Some(Err(_)) => {}
            }
            let waited = self.host.uptime() - started;
            if waited >= limit {
                self.link.lock().forget_uploads();
                return Err(Error::Unavailable(format!(
                    "the bucket did not reply within {limit:?}"
                )));
            }
            // The delay doubles with each hedge, also with a failed one: the bucket may be
            // overloaded.
            let due = self.link.lock().hedge_after(bytes) * (1 << hedges);
            if in_flight.len() < in_flight_max && waited >= due {
                in_flight.push(send());
                hedges += 1;
            }
        }
    }

    /// Repeats `attempt` after transient errors, with exponential backoff, until the time is up.
    async fn retried<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let started = self.host.uptime();
        let mut pause = Duration::from_millis(100);
        loop {
            let outcome = attempt().await;
            self.link.lock().has_answered |= !matches!(outcome, Err(Error::Unreachable(_)));
            let limit = if self.link.lock().has_answered { RETRY_MAX } else { FIRST_CONTACT_MAX };
            let has_time = self.host.uptime() - started < limit.min(self.retry_for);
            match outcome {
                Err(error) if error.is_transient() && has_time => (self.on_retry)(&error),
                outcome => return outcome,
            }
            // The jitter spreads parallel requests.
            self.host.sleep(pause * (50 + (self.host.random() % 50) as u32) / 100).await;
            pause = BACKOFF_MAX.min(pause * 2);
        }
    }

    pub(crate) async fn put(&self, name: &str, sealed: &Bytes) -> Result<(), Error> {
        let bytes = sealed.len() as u64;
        let attempt = async || {
            let started = self.host.uptime();
            let is_first = Cell::new(true);
            let send = || {
                if is_first.get() {
                    is_first.set(false);
                    return self.storage.put(name, sealed.clone());
                }
                self.put_again(name, sealed)
            };
            self.hedged(bytes, send).await?;
            let took = self.host.uptime() - started;
            self.link.lock().record_upload(TimedUpload { bytes, took });
            Ok(())
        };
        let outcome = self.retried(attempt).await;
        // A write-once bucket refuses the repetition of an upload whose reply was lost.
        if let Err(Error::Bucket(_)) = outcome {
            let stored_bytes = self.size(name).await;
            if stored_bytes == Ok(bytes) {
                return Ok(());
            }
        }
        outcome
    }

    /// The hedge of an upload. A write-once bucket refuses it if the first attempt has arrived and
    /// only its reply was lost. Finding the object then saves waiting for that reply until the time
    /// limit.
    fn put_again<'a>(&'a self, name: &'a str, sealed: &'a Bytes) -> Response<'a, ()> {
        Box::pin(async move {
            let outcome = self.storage.put(name, sealed.clone()).await;
            let is_refused = matches!(outcome, Err(Error::Bucket(_)));
            if is_refused && self.storage.size(name).await == Ok(sealed.len() as u64) {
                return Ok(());
            }
            outcome
        })
    }

    /// Downloads an object of the backup into memory.
    pub(crate) async fn get(&self, name: &str) -> Result<Bytes, Error> {
        let mut received = Vec::new();
        let append = |offset: u64, chunk: &[u8]| {
            received.truncate(offset as usize);
            received.extend_from_slice(chunk);
            if received.len() as u64 > OBJECT_BYTES_MAX {
                let why = format!("it has more than {OBJECT_BYTES_MAX} bytes");
                return Err(Error::damaged(name, why));
            }
            Ok(())
        };
        self.download(name, append).await?;
        Ok(received.into())
    }

    /// Downloads an object, and passes each chunk to `write` with its offset. A retry continues
    /// after the bytes that have arrived.
    ///
    /// # Errors
    /// If the object cannot be read, or `write` fails.
    pub async fn download(
        &self,
        name: &str,
        mut write: impl FnMut(u64, &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut offset = 0_u64;
        let attempt = async || {
            // A range must not be empty, so the last byte is read again.
            offset = offset.saturating_sub(1);
            let mut download = self.hedged(0, || self.storage.get(name, offset)).await?;
            let stalled = || Error::Unavailable(format!("the download of {name} has stalled"));
            while let Some(chunk) =
                timeout(&*self.host, STALL_MAX, download.next()).await.ok_or_else(stalled)?
            {
                let chunk = chunk?;
                write(offset, &chunk)?;
                offset += chunk.len() as u64;
            }
            Ok(())
        };
        self.retried(attempt).await
    }

    /// The size of an object in bytes.
    ///
    /// # Errors
    /// If the object is missing or cannot be read.
    pub async fn size(&self, name: &str) -> Result<u64, Error> {
        self.retried(async || self.hedged(0, || self.storage.size(name)).await).await
    }

    pub(crate) async fn list(&self, directory: &str, after: &str) -> Result<Vec<Entry>, Error> {
        self.retried(async || self.hedged(BULK_BYTES, || self.storage.list(directory, after)).await)
            .await
    }

    pub(crate) async fn directories(&self) -> Result<Vec<String>, Error> {
        self.retried(async || self.hedged(0, || self.storage.directories()).await).await
    }

    pub(crate) async fn delete(&self, names: &[String]) -> Result<(), Error> {
        self.retried(async || self.hedged(BULK_BYTES, || self.storage.delete(names)).await).await
    }
}
