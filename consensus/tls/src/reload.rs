//! Reloading what was read from files when one of them has changed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::TlsError;

/// A file that has changed within this time may still be being written, so it is loaded again on
/// each use.
const SETTLED_AFTER: Duration = Duration::from_secs(1);

/// A value that is loaded from files, and loaded again when one of them has changed.
pub struct Reloadable<T> {
    paths: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T, TlsError> + Send + Sync>,
    cache: Mutex<Cache<T>>,
}

/// The result of the last successful load.
struct Cache<T> {
    value: Arc<T>,
    /// The state of the files before that load, so that a change during it is noticed.
    seen: Vec<Fingerprint>,
    /// Whether a later load has failed.
    is_outdated: bool,
}

/// The metadata by which a change of a file is noticed.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fingerprint {
    /// The file is inaccessible or has just changed, so it is loaded again on each use.
    Unsettled,
    File {
        device: u64,
        inode: u64,
        length: u64,
        /// The time of the inode's last change (ctime), in seconds and nanoseconds.
        changed: (i64, i64),
    },
}

impl Fingerprint {
    fn of(path: &Path) -> Fingerprint {
        let Ok(found) = fs::metadata(path) else { return Fingerprint::Unsettled };
        let changed = UNIX_EPOCH
            + Duration::from_secs(found.ctime().max(0).unsigned_abs())
            + Duration::from_nanos(found.ctime_nsec().unsigned_abs());
        match SystemTime::now().duration_since(changed) {
            Ok(age) if age > SETTLED_AFTER => Fingerprint::File {
                device: found.dev(),
                inode: found.ino(),
                length: found.len(),
                changed: (found.ctime(), found.ctime_nsec()),
            },
            _ => Fingerprint::Unsettled,
        }
    }
}

impl<T> Reloadable<T> {
    /// Loads the value for the first time.
    ///
    /// # Errors
    /// The error that `load` returns.
    pub(crate) fn new(
        paths: Vec<PathBuf>,
        load: impl Fn() -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Reloadable<T>, TlsError> {
        let seen = paths.iter().map(|path| Fingerprint::of(path)).collect();
        let value = Arc::new(load()?);
        Ok(Reloadable {
            paths,
            load: Box::new(load),
            cache: Mutex::new(Cache { value, seen, is_outdated: false }),
        })
    }

    /// Returns the value, reloaded if a file has changed. While the files cannot be used, it
    /// returns the previous value, because a certificate and its key are seldom replaced at the
    /// same moment.
    pub fn current(&self) -> Arc<T> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let was_outdated = cache.is_outdated;
        let outcome = self.refresh(&mut cache);
        // Warn at the first failure only, not at every handshake.
        if let Err(error) = outcome
            && !was_outdated
        {
            tracing::warn!(%error, "the changed certificates cannot be used; keeping the previous ones");
        }
        cache.value.clone()
    }

    /// As [`Reloadable::current`], but fails instead of returning an outdated value.
    pub(crate) fn latest(&self) -> Result<Arc<T>, TlsError> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        self.refresh(&mut cache)?;
        Ok(cache.value.clone())
    }

    fn refresh(&self, cache: &mut Cache<T>) -> Result<(), TlsError> {
        let now: Vec<Fingerprint> = self.paths.iter().map(|path| Fingerprint::of(path)).collect();
        // A failure is retried even if no file has changed: the process may have been out of file
        // descriptors.
        if now == cache.seen && !now.contains(&Fingerprint::Unsettled) && !cache.is_outdated {
            return Ok(());
        }
        // The flag stays set if loading fails.
        cache.is_outdated = true;
        let value = Arc::new((self.load)()?);
        *cache = Cache { value, seen: now, is_outdated: false };
        Ok(())
    }
}

impl<T> std::fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Renewed").field("paths", &self.paths).finish_non_exhaustive()
    }
}
