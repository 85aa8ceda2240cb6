//! Applies recorded commands to a store. After every batch its digest is compared with the one that
//! the cluster had.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_core::wire::Reader;
use synod_core::{Audience, Index, Machine};
use synod_kv::Store;

use crate::journal::{Batch, RecordedCommand};
use crate::{Error, Position, Timestamp};

/// A store on its way to the target.
pub(crate) struct Replay {
    pub(crate) store: Store,
    /// The time of the last applied batch, or else of the base.
    pub(crate) time: Timestamp,
    /// Whether the commit time of the last write is known.
    pub(crate) is_time_exact: bool,
    /// The replay stops after the batch with this index.
    pub(crate) index: Index,
    /// The replay also stops before the write that would pass this revision, even within a batch.
    pub(crate) revision: u64,
}

impl Replay {
    /// Applies the body of the object `name`, which ends at `to`. Returns `Break` only if it has
    /// stopped before a write that would pass `self.revision`. Batches after `self.index` are
    /// ignored.
    pub(crate) fn apply(
        &mut self,
        name: &str,
        body: Bytes,
        to: Position,
    ) -> Result<ControlFlow<()>, Error> {
        let store = &mut self.store;
        let mut reader = Reader::new(body);
        while store.applied() < to.index.min(self.index) {
            let Batch { commands, end, is_time_exact } =
                Batch::read(&mut reader).map_err(|why| Error::damaged(name, why))?;
            if end.index <= store.applied() {
                return Err(Error::damaged(name, "its batches are out of order"));
            }
            for RecordedCommand { command, is_write } in &commands {
                if *is_write && store.revision().unsigned_abs() == self.revision {
                    return Ok(ControlFlow::Break(()));
                }
                let reply = store.apply(end.index, command, Audience::None);
                // These two failures are not the object's fault, so they must not count as damage.
                if Store::is_unknown(&reply) {
                    return Err(Error::Other(format!("{name} needs a newer release of Synod")));
                }
                if Store::is_unreadable(&reply) {
                    return Err(Error::Other(
                        "a temporary file cannot be read; check the disk".to_owned(),
                    ));
                }
                if store.revision().unsigned_abs() > self.revision {
                    return Err(Error::Other(format!(
                        "revision {} does not exist: after a recovery, the cluster has skipped to \
                         revision {}",
                        self.revision,
                        store.revision()
                    )));
                }
                self.time = end.time;
                if *is_write {
                    self.is_time_exact = is_time_exact;
                }
            }
            free_compacted(store);
            if !Position::of(store, end.time).matches(&end) {
                return Err(Error::damaged(
                    name,
                    "its commands lead to another state than the cluster had",
                ));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Frees the memory and disk space of compacted versions, as the cluster did. Otherwise a restore
/// would need room for every version since the base.
pub(crate) fn free_compacted(store: &mut Store) {
    while store.scrub(1 << 16) {}
    let Some(reclaim) = store.take_reclaim() else { return };
    store.reclaimed(&reclaim.run());
    if let Some(files) = store.files() {
        // A failure only costs space: the files are temporary.
        let _ = files.sweep();
    }
}
