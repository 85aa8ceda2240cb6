//! Values that are loaded from files, and loaded again when one of the files has changed.
//!
//! After the first load, only a [`Reloader`] touches the files. A handshake has them checked before
//! it begins ([`refreshed`]), so a new certificate or revocation applies to the next connection.
//! Revocation lists are also checked periodically, for the sake of open connections.

use std::any::Any;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use crate::TlsError;
use crate::fingerprint::Fingerprint;
use crate::reloader::Reloader;
use crate::revocable::OpenConnections;

/// The value of a [`Source`]. Its type is erased, so that one list can hold all sources.
type Value = dyn Any + Send + Sync;

/// The warning when changed certificates cannot be loaded.
pub(crate) const KEEPING_CERTIFICATES: &str =
    "the changed certificates cannot be used; keeping the previous ones";

/// All sources of this process.
static SOURCES: Mutex<Vec<Weak<Source>>> = Mutex::new(Vec::new());

/// A value that is loaded from files, and loaded again when one of them has changed.
pub struct Reloadable<T> {
    pub(crate) source: Arc<Source>,
    value_type: PhantomData<fn() -> T>,
}

/// A set of files, and what was loaded from them.
pub(crate) struct Source {
    /// It is never locked during a file call.
    cache: Arc<Mutex<Cache>>,
    reloader: Reloader,
    revocations: Option<Revocations>,
}

/// When the files of a source are checked for changes.
pub(crate) enum Checks {
    /// Before each handshake, together with the revocation lists that the handshake consults.
    AtHandshakes(Option<Revocations>),
    /// Also after each such pause.
    Every(Duration),
}

/// A file of revocation lists, and the connections that it applies to.
pub(crate) struct Revocations {
    pub(crate) file: Arc<Source>,
    pub(crate) connections: Arc<OpenConnections>,
}

struct Cache {
    /// The result of the last successful load.
    value: Arc<Value>,
    /// The earlier values that are still in use.
    replaced: Vec<Weak<Value>>,
    /// Why the last load has failed, if it has.
    failure: Option<TlsError>,
}

impl<T: Send + Sync + 'static> Reloadable<T> {
    /// Loads the value for the first time, on the caller's thread. `warning` is logged when a later
    /// load fails.
    ///
    /// # Errors
    /// The error that `load` returns; or if no thread can be started.
    pub(crate) fn new(
        paths: Vec<PathBuf>,
        checks: Checks,
        warning: &'static str,
        load: impl Fn() -> Result<T, TlsError> + Send + 'static,
    ) -> Result<Reloadable<T>, TlsError> {
        let watched = paths.clone();
        let fingerprints = move || Vec::from_iter(watched.iter().map(|path| Fingerprint::of(path)));
        // The state of the files is taken before a load, so that a change during it is noticed.
        let mut seen = Some(fingerprints());
        let cache = Cache { value: Arc::new(load()?), replaced: Vec::new(), failure: None };
        let cache = Arc::new(Mutex::new(cache));
        let shared = cache.clone();
        let check = move || {
            let now = fingerprints();
            if seen.as_ref() == Some(&now) && !now.contains(&Fingerprint::Unsettled) {
                return;
            }
            let loaded = load();
            // A failure is retried even if no file has changed: the process may have been out of
            // file descriptors.
            seen = loaded.is_ok().then_some(now);
            match loaded {
                Ok(value) => lock(&shared).replace(Arc::new(value)),
                Err(error) => {
                    // Warn at the first failure only, not at every handshake.
                    let is_first = lock(&shared).failure.replace(error.clone()).is_none();
                    if is_first {
                        tracing::warn!(%error, "{warning}");
                    }
                }
            }
        };
        let (pause, revocations) = match checks {
            Checks::AtHandshakes(revocations) => (None, revocations),
            Checks::Every(pause) => (Some(pause), None),
        };
        let reloader = Reloader::start(paths, pause, check).map_err(|error| {
            TlsError::new(format!("cannot start the thread that reloads certificates: {error}"))
        })?;
        let source = Arc::new(Source { cache, reloader, revocations });
        let mut sources = lock(&SOURCES);
        sources.retain(|source| source.strong_count() > 0);
        sources.push(Arc::downgrade(&source));
        Ok(Reloadable { source, value_type: PhantomData })
    }

    /// Returns the value as it was loaded last, without touching a file. The functions of
    /// [`handshake`](crate::handshake) replace it if its files have changed.
    ///
    /// While the files cannot be used, the previous value stays, because a certificate and its key
    /// are seldom replaced at the same moment.
    pub fn current(&self) -> Arc<T> {
        lock(&self.source.cache).value()
    }

    /// As [`Reloadable::current`], but fails if the last load has failed.
    pub(crate) fn latest(&self) -> Result<Arc<T>, TlsError> {
        let cache = lock(&self.source.cache);
        match &cache.failure {
            Some(error) => Err(error.clone()),
            None => Ok(cache.value()),
        }
    }
}

impl Cache {
    fn value<T: Send + Sync + 'static>(&self) -> Arc<T> {
        self.value.clone().downcast().expect("all values of a source have one type")
    }

    fn replace(&mut self, value: Arc<Value>) {
        self.replaced.push(Arc::downgrade(&self.value));
        self.value = value;
        self.failure = None;
        self.replaced.retain(|earlier| earlier.strong_count() > 0);
    }

    /// Whether `value` is the present value or an earlier one.
    fn has_loaded<T>(&self, value: &Arc<T>) -> bool {
        let is_it = |other: *const Value| std::ptr::addr_eq(other, Arc::as_ptr(value));
        is_it(Arc::as_ptr(&self.value)) || self.replaced.iter().map(Weak::as_ptr).any(is_it)
    }
}

/// Has the files behind a [current](Reloadable::current) configuration checked, including its
/// revocation lists. Returns the configuration that results, and the connections to which those lists
/// apply. Any other configuration is returned unchanged.
pub(crate) async fn refreshed<T: Send + Sync + 'static>(
    config: Arc<T>,
) -> (Arc<T>, Option<Arc<OpenConnections>>) {
    let found = sources().into_iter().find(|source| lock(&source.cache).has_loaded(&config));
    let Some(source) = found else { return (config, None) };
    let own = source.reloader.check();
    if let Some(revocations) = &source.revocations {
        revocations.file.reloader.check().await;
    }
    own.await;
    let connections = source.revocations.as_ref().map(|lists| lists.connections.clone());
    let config = lock(&source.cache).value();
    (config, connections)
}

/// Has all files of this process checked. The checks run concurrently.
pub(crate) async fn refresh_all() {
    let sources = sources();
    let checks: Vec<_> = sources.iter().map(|source| source.reloader.check()).collect();
    for check in checks {
        check.await;
    }
}

fn sources() -> Vec<Arc<Source>> {
    lock(&SOURCES).iter().filter_map(Weak::upgrade).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<T> std::fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let paths = &self.source.reloader.paths;
        f.debug_struct("Reloadable").field("paths", paths).finish_non_exhaustive()
    }
}
