//! Connects the continuous backup to a member.

use std::sync::Arc;

use synod_backup::host::Source;
use synod_backup::{Backup, Error, JOURNAL_BYTES_MAX, Options, System, Uploader};
use synod_front::backend::Backend;
use synod_front::metrics::Page;
use synod_front::outcome::Failure;
use synod_front::unlabelled;
use synod_kv::Store;
use synod_kv::op::Op;
use tokio::sync::oneshot;

use super::Handle;
use super::machine::SharedMachine;
use super::shared::Shared;
use crate::config::{BackupOptions, Settings};
use crate::error::MemberError;
use crate::memory;

/// The journal takes at most a container's memory divided by this number.
const MEMORY_SHARE: u64 = 8;

/// Starts the backup, if there is one, before the machine applies its first command. `forces`
/// is whether this start forces a new cluster.
pub(crate) fn start(
    settings: &Settings,
    forces: bool,
    node: &Handle,
    machine: &SharedMachine,
) -> Result<Option<Uploader>, MemberError> {
    let (options, storage) = match settings.backup.clone() {
        None => return Ok(None),
        Some(Ok(BackupOptions { location, options })) => {
            tracing::info!(
                url = %location,
                encrypted = options.key.is_some(),
                "continuous backup is enabled"
            );
            (options, location.open())
        }
        // Invalid backup flags must not keep a member with data from serving. The backup reports
        // the error instead.
        Some(Err(error)) => {
            tracing::error!(
                %error,
                "this member cannot upload the backup; fix its configuration, and restart it"
            );
            (
                Options::default(),
                Err(Error::Other(format!("member {} cannot upload: {error}", settings.name))),
            )
        }
    };
    if options.key.as_ref().is_some_and(|key| key.is_text) {
        tracing::warn!(
            "--backup-key-file holds a password, which can be guessed; create a key with `openssl \
             rand -hex 32`"
        );
    }
    let bytes_max =
        (memory::limit().unwrap_or(u64::MAX) / MEMORY_SHARE).min(JOURNAL_BYTES_MAX as u64);
    let backup = Arc::new(Backup::new(
        options,
        storage,
        Arc::new(System),
        &machine.store.read(),
        bytes_max as usize,
    ));
    // The other members of the old cluster may still upload to the same directory.
    if forces {
        backup.leave_directory();
    }
    let is_first_journal = machine.journal.set(backup.journal.clone()).is_ok();
    assert!(is_first_journal, "a member has one journal");
    let is_first_backup = node.0.backup.set(backup.clone()).is_ok();
    assert!(is_first_backup, "a member has one backup");
    let uploader = Uploader::start(backup, MemberSource(node.clone()));
    uploader.map(Some).map_err(|why| MemberError::Start(std::io::Error::other(why)))
}

/// The uploader's access to the member.
struct MemberSource(Handle);

fn unavailable(failure: Failure) -> Error {
    Error::Other(format!("the cluster is unavailable: {failure:?}"))
}

impl Source for MemberSource {
    fn cluster(&self) -> u64 {
        self.0.identity().cluster
    }

    async fn elected(&self) {
        let me = Some(self.0.identity().member);
        // The engine's handle keeps the sender alive.
        let _ = self.0.coordinator().wait_for(|coordinator| *coordinator == me).await;
    }

    async fn deposed(&self) {
        let me = Some(self.0.identity().member);
        let _ = self.0.coordinator().wait_for(|coordinator| *coordinator != me).await;
    }

    async fn barrier(&self) -> Result<(), Error> {
        self.0.read_barrier().await.map_err(unavailable)
    }

    async fn commit(&self, op: Op) -> Result<(), Error> {
        // A full volume's reserve is kept for the writes that free space.
        if self.0.is_disk_full() {
            return Err(Error::Other("the leader's disk is full".to_owned()));
        }
        self.0.propose(op).await.map(drop).map_err(unavailable)
    }

    fn read<T>(&self, work: impl FnOnce(&Store) -> T) -> T {
        work(&self.0.store().read())
    }

    async fn between_batches<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (answer, answered) = oneshot::channel();
        let store = self.0.store().clone();
        self.0.engine().between_batches(move || drop(answer.send(work(&store.read()))));
        answered.await.map_err(|_| Error::Other("the member has stopped".to_owned()))
    }
}

/// Writes the backup's metrics; all are 0 without a backup.
pub(super) fn write_metrics(shared: &Shared, page: &mut Page) {
    let backup = shared.backup.get();
    let health = backup.map(|backup| backup.health()).unwrap_or_default();
    unlabelled! { page;
        /// Whether this member has --backup-url. 1 if so, 0 otherwise.
        gauge "synod_backup_enabled" = u8::from(backup.is_some());
        /// Whether this member is the one that uploads. 1 if so, 0 otherwise.
        gauge "synod_backup_uploader" = u8::from(health.is_uploader());
        /// On the uploader, the time since the backup last had all changes.
        gauge "synod_backup_lag_seconds" = health.lag().as_secs_f64();
        /// The value of --backup-interval.
        gauge "synod_backup_interval_seconds" = health.interval.as_secs_f64();
        /// On the uploader, the newest revision that can be restored.
        gauge "synod_backup_revision" = health.revision;
        /// Whether the backup is misconfigured, has lost an object, or its last request failed. 1
        /// if so, 0 otherwise.
        gauge "synod_backup_failing" = u8::from(health.error().is_some());
        /// Uploads and deletions that failed.
        counter "synod_backup_failures_total" = health.failures;
        /// How often the backup had to continue with a new base after a gap.
        counter "synod_backup_gaps_total" = health.gaps;
        /// How often an object that the newest state needs was missing or damaged.
        counter "synod_backup_losses_total" = health.losses;
        /// How often the backup moved to a new directory, because a copy of the cluster had written
        /// to the old one.
        counter "synod_backup_conflicts_total" = health.conflicts;
        /// Bytes uploaded, after compression.
        counter "synod_backup_uploaded_bytes_total" = health.uploaded_bytes;
    }
}
