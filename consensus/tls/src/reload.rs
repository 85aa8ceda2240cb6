//! Reloading what was read from files when one of them has changed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::TlsError;

/// A file that changed so recently may be in the middle of being written: it is looked at again.
const SETTLED_AFTER: Duration = Duration::from_secs(1);

/// Something that is made from files, and rebuilt when one of them has changed.
pub struct Reloadable<T> {
    paths: Vec<PathBuf>,
    make: Box<dyn Fn() -> Result<T, TlsError> + Send + Sync>,
    held: Mutex<Loaded<T>>,
}

struct Loaded<T> {
    made: Arc<T>,
    seen: Vec<Fingerprint>,
    /// Whether the files could not be used as they were seen last.
    is_outdated: bool,
}

/// What tells one state of a file from another.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fingerprint {
    /// Nothing can be said: look again.
    Unsettled,
    File {
        device: u64,
        inode: u64,
        length: u64,
        changed: (i64, i64),
    },
}

impl Fingerprint {
    fn of(path: &Path) -> Fingerprint {
        let Ok(found) = fs::metadata(path) else { return Fingerprint::Unsettled };
        let changed = UNIX_EPOCH + Duration::from_secs(found.ctime().max(0).unsigned_abs());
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
    /// Makes it for the first time.
    ///
    /// # Errors
    /// The error that `make` returns.
    pub(crate) fn new(
        paths: Vec<PathBuf>,
        make: impl Fn() -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Reloadable<T>, TlsError> {
        let seen = paths.iter().map(|path| Fingerprint::of(path)).collect();
        let made = Arc::new(make()?);
        Ok(Reloadable {
            paths,
            make: Box::new(make),
            held: Mutex::new(Loaded { made, seen, is_outdated: false }),
        })
    }

    /// What the files say now. While they cannot be used, what they said before: a certificate and
    /// its key are seldom replaced in the same moment.
    pub fn current(&self) -> Arc<T> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let was_outdated = held.is_outdated;
        if let Err(error) = self.refresh(&mut held)
            && !was_outdated
        {
            tracing::warn!(%error, "the changed certificates cannot be used; keeping the previous ones");
        }
        held.made.clone()
    }

    /// What the files say now, or why they cannot be used.
    pub(crate) fn latest(&self) -> Result<Arc<T>, TlsError> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        self.refresh(&mut held)?;
        Ok(held.made.clone())
    }

    fn refresh(&self, held: &mut Loaded<T>) -> Result<(), TlsError> {
        let now: Vec<Fingerprint> = self.paths.iter().map(|path| Fingerprint::of(path)).collect();
        // A failure is retried even if no file has changed: the process may have been out of file
        // descriptors.
        if now == held.seen && !now.contains(&Fingerprint::Unsettled) && !held.is_outdated {
            return Ok(());
        }
        held.is_outdated = true;
        *held = Loaded { made: Arc::new((self.make)()?), seen: now, is_outdated: false };
        Ok(())
    }
}

impl<T> std::fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Renewed").field("paths", &self.paths).finish_non_exhaustive()
    }
}
