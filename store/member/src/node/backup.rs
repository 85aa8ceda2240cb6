//! Connects the continuous backup to a member, and gives the cluster its backup ID.
//!
//! Clusters with the same flags have the same cluster ID, so the first leader that uploads also draws a random one. It
//! is replicated as the name of a removed member: every release stores that, none lists it, and a restored cluster drops it.

use std::cell::Cell;
use std::sync::Arc;

use synod_backup::{Backup, Error, JOURNAL_BYTES_MAX, Journal, Position, Source, Uploader};
use synod_front::backend::Backend;
use synod_front::metrics::Page;
use synod_front::outcome::Failure;
use synod_front::unlabelled;
use synod_kv::op::{MemberAttributes, Op};
use synod_kv::snapshot::FrozenStore;
use tokio::sync::oneshot;

use super::Handle;
use super::machine::SharedMachine;
use super::shared::Shared;
use crate::config::Settings;
use crate::error::MemberError;
use crate::memory;

/// An ID's key in the table of members is this plus the applied index. The highest one counts, so a former leader's
/// delayed proposal changes nothing.
const ID_KEYS: u64 = u64::MAX << 48;
const ID_PREFIX: &str = "backup=";
/// The journal takes at most this part of a container's memory.
const MEMORY_SHARE: u64 = 8;

/// Starts the backup, if there is one, before the machine applies its first command.
pub(crate) fn start(
    settings: &Settings,
    node: &Handle,
    machine: &SharedMachine,
) -> Result<Option<Uploader>, MemberError> {
    let Some(options) = settings.backup.clone() else { return Ok(None) };
    tracing::info!(url = %options.location, encrypted = options.key.is_some(), "continuous backup is enabled");
    let bytes_max = (memory::limit().unwrap_or(u64::MAX) / MEMORY_SHARE).min(JOURNAL_BYTES_MAX as u64);
    let journal = Arc::new(Journal::new(&machine.store.read(), bytes_max as usize));
    assert!(machine.journal.set(journal.clone()).is_ok(), "a member has one journal");
    let backup = Arc::new(Backup { options, journal: journal.clone(), health: Default::default() });
    assert!(node.0.backup.set(backup.clone()).is_ok(), "a member has one backup");
    let source =
        MemberSource { node: node.clone(), journal, needs_new_id: Cell::new(settings.force_new_cluster) };
    Uploader::start(backup, source)
        .map(Some)
        .map_err(|why| MemberError::Options(format!("--backup-url: {why}")))
}

struct MemberSource {
    node: Handle,
    journal: Arc<Journal>,
    /// The cluster that this member was split from may still upload under the stored ID.
    needs_new_id: Cell<bool>,
}

impl MemberSource {
    fn stored_id(&self) -> Option<u64> {
        let store = self.node.store().read();
        let mut entries = store.members().range(ID_KEYS..).rev();
        entries.find_map(|(_, entry)| entry.name.strip_prefix(ID_PREFIX)?.parse().ok())
    }
}

impl Source for MemberSource {
    async fn elected(&self) {
        let me = Some(self.node.identity().member);
        // The engine's handle keeps the sender alive.
        let _ = self.node.coordinator().wait_for(|coordinator| *coordinator == me).await;
    }

    async fn deposed(&self) {
        let me = Some(self.node.identity().member);
        let _ = self.node.coordinator().wait_for(|coordinator| *coordinator != me).await;
    }

    async fn confirm(&self) -> Result<String, Error> {
        let failed = |failure: Failure| Error::Other(format!("the cluster is unavailable: {failure:?}"));
        self.node.read_barrier().await.map_err(failed)?;
        if self.needs_new_id.get() || self.stored_id().is_none() {
            let name = format!("{ID_PREFIX}{}", synod_backup::random_id());
            let attributes = MemberAttributes { name, ..MemberAttributes::default() };
            let node = ID_KEYS | self.node.status().applied;
            self.node.propose(Op::MemberPublish { node, attributes }).await.map_err(failed)?;
            self.needs_new_id.set(false);
        }
        let id =
            self.stored_id().ok_or_else(|| Error::Other("the cluster has refused a backup ID".to_owned()))?;
        Ok(format!("{:016x}-{id:016x}", self.node.identity().cluster))
    }

    async fn freeze(&self) -> Result<(FrozenStore, Position), Error> {
        let ((answer, answered), journal, store) =
            (oneshot::channel(), self.journal.clone(), self.node.store().clone());
        self.node.engine().between_batches(move || drop(answer.send(journal.freeze(&store.read()))));
        answered.await.map_err(|_| Error::Other("the member has stopped".to_owned()))
    }
}

/// Writes the backup's metrics; all are 0 without a backup.
pub(super) fn write_metrics(shared: &Shared, page: &mut Page) {
    let backup = shared.backup.get();
    let health = backup.map(|backup| backup.health.lock().clone()).unwrap_or_default();
    unlabelled! { page;
        /// Whether this member has --backup-url. 1 if so, 0 otherwise.
        gauge "synod_backup_enabled" = u8::from(backup.is_some());
        /// Whether this member is the one that uploads. 1 if so, 0 otherwise.
        gauge "synod_backup_uploader" = u8::from(health.is_uploader());
        /// On the uploader, the time since the backup last had all changes.
        gauge "synod_backup_lag_seconds" = health.lag().as_secs_f64();
        /// On the uploader, the newest revision that can be restored.
        gauge "synod_backup_revision" = health.revision;
        /// Whether the last upload or deletion failed. 1 if so, 0 otherwise.
        gauge "synod_backup_failing" = u8::from(health.error().is_some());
        /// Uploads and deletions that failed.
        counter "synod_backup_failures_total" = health.failures;
        /// How often the backup had to continue with a new base after a gap.
        counter "synod_backup_gaps_total" = health.gaps;
        /// Bytes uploaded, after compression.
        counter "synod_backup_uploaded_bytes_total" = health.uploaded_bytes;
    }
}
