//! What a member shares with its uploader: the settings, the journal and the health.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use synod_kv::Store;

use crate::health::Activity;
use crate::host::{Host, Storage};
use crate::{Client, Error, Health, Journal, Key};

/// How long the leader retries a request to the backup's bucket before it reports the failure.
const SILENT_RETRY_MAX: Duration = Duration::from_secs(2);

/// The settings of a continuous backup.
#[derive(Clone, Debug)]
pub struct Options {
    /// The URL of the bucket or directory.
    pub url: String,
    /// The least time between two uploads of changes.
    pub interval: Duration,
    /// How far back a restore must be possible; [`Duration::MAX`] keeps everything.
    pub retention: Duration,
    /// The key that objects are encrypted with; `None` uploads them unencrypted.
    pub key: Option<Key>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            url: String::new(),
            interval: Duration::from_secs(1),
            retention: Duration::MAX,
            key: None,
        }
    }
}

/// The backup of one member.
pub struct Backup {
    /// The member records its commands here.
    pub journal: Arc<Journal>,
    pub(crate) options: Options,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) client: Result<Client, Error>,
    pub(crate) health: Mutex<Health>,
    /// Whether the next session must choose a new backup ID, and so a new directory.
    pub(crate) needs_new_id: AtomicBool,
}

impl Backup {
    /// A backup that begins at the state of `store`. If `storage` is an error, it reports that and
    /// uploads nothing.
    #[must_use]
    pub fn new(
        options: Options,
        storage: Result<Arc<dyn Storage>, Error>,
        host: Arc<dyn Host>,
        store: &Store,
        journal_bytes: usize,
    ) -> Backup {
        let client =
            storage.map(|storage| Client::new(storage, host.clone()).retry_for(SILENT_RETRY_MAX));
        let health = Mutex::new(Health::new(options.interval, client.as_ref().err().cloned()));
        let journal = Arc::new(Journal::new(store, journal_bytes, host.clone()));
        Backup { journal, options, host, client, health, needs_new_id: AtomicBool::new(false) }
    }

    /// Makes the next session use a new directory. Call it if another cluster may upload under the
    /// stored backup ID.
    pub fn leave_directory(&self) {
        self.needs_new_id.store(true, Relaxed);
    }

    /// The current state.
    #[must_use]
    pub fn health(&self) -> Health {
        let mut health = self.health.lock().clone();
        health.advance(self.host.uptime());
        health
    }

    /// Records the outcome of an activity in the health. Returns its value; `None` after an error.
    pub(crate) fn record<T>(&self, activity: Activity, outcome: Result<T, Error>) -> Option<T> {
        self.health.lock().record(activity, outcome)
    }
}
