//! Log compaction: which entries stay in memory once a snapshot covers them.
//!
//! The replica layer owns the state machine and its snapshots. A delivered entry stays in memory
//! for one of three reasons:
//!
//! - A lagging peer may need it. Such entries take up to `log_bytes_max`. Entries that every peer
//!   is known to have take up to [`REPLICATED_BYTES_MAX`].
//! - A peer will need it after a snapshot that is being written or sent for that peer. The limit is
//!   then the snapshot's size or four times `log_bytes_max`, whichever is larger.
//! - A snapshot is being written, and its checkpoint will need all entries after it (see
//!   `snapshots`). They stay whatever their size, unless the checkpoint was taken in advance.

use synod_core::{Index, Output, Protocol, SnapshotRef};

use super::snapshots::REPLICATED_BYTES_MAX;
use super::{SnapshotEnd, Snapshots};

/// A replica that keeps its newest entries in memory, and older ones in snapshots.
pub(crate) trait Compacting: Protocol {
    /// The end of a snapshot, with what the log needs to begin after it.
    type End: SnapshotEnd;

    // Access to the replica's fields, written by `compacts!`.

    /// The last position known to be decided (Raft's commit index).
    fn decided(&self) -> Index;
    /// The last position that the state machine has received.
    fn delivered(&self) -> Index;
    fn snapshots(&self) -> &Snapshots<Self::End>;
    fn snapshots_mut(&mut self) -> &mut Snapshots<Self::End>;
    /// The first position that is still kept.
    fn first(&self) -> Index;
    /// The size of the entries in memory, in bytes.
    fn log_bytes(&self) -> usize;
    /// The size in bytes above which delivered entries are dropped from memory.
    fn log_bytes_max(&self) -> usize;
    /// The last entry to drop, up to `limit`, for the rest to fit into `bytes_max`.
    fn surplus(&self, bytes_max: usize, limit: Index) -> Index;
    /// Drops the entries up to and including `at` from memory.
    fn drop_through(&mut self, at: Index);

    /// Describes the end of a snapshot at `at`; `None` if that position is not known to be decided,
    /// or lies before the log's base.
    fn covered(&self, at: Index) -> Option<Self::End>;

    /// Notes that a snapshot of the state after `at` is being written.
    fn freezing(&mut self, at: Index) {
        let end = self.covered(at);
        self.snapshots_mut().freeze(end);
    }

    /// Notes that this replica's own snapshot is saved.
    fn snapshot_saved(&mut self, snapshot: SnapshotRef, _: &mut Output<Self>) {
        self.snapshots_mut().save(snapshot.at);
        self.settle_snapshot();
    }

    /// Looks up the end of the newest snapshot, once the log has reached it.
    fn settle_snapshot(&mut self) {
        if let Some(at) = self.snapshots().unsettled() {
            let end = self.covered(at);
            self.snapshots_mut().settle(end);
        }
    }

    /// Whether the state is older than the beginning of the log. The entries in between are gone,
    /// so nothing can be delivered until a peer sends a snapshot.
    fn lacks_snapshot(&self) -> bool {
        self.delivered().next() < self.first()
    }

    /// Whether a follower's memory is full. Entries that it keeps for the receiver of a snapshot do
    /// not count: they have their own limit, and would slow every decision for as long as the
    /// transfer lasts.
    fn is_crowded(&self, backlog_bytes_max: usize) -> bool {
        let snapshots = self.snapshots();
        let retained = if snapshots.retention.is_some() {
            snapshots.retained_max(self.log_bytes_max())
        } else {
            0
        };
        // A follower takes twice the backlog at which a leader refuses proposals.
        self.log_bytes().saturating_sub(retained) / 2 >= backlog_bytes_max
    }

    /// Drops delivered entries from memory that are not needed any more.
    fn trim_memory(&mut self) {
        // After a restart the state may be ahead of what the log knows to be decided.
        let delivered = self.delivered().min(self.decided());
        let budget = self.log_bytes_max();
        if self.log_bytes() > budget.min(REPLICATED_BYTES_MAX) {
            let surplus = |bytes_max, limit| self.surplus(bytes_max, limit);
            let end = self.snapshots().droppable(budget, delivered, surplus);
            self.drop_through(end);
        }
        // The state machine can ask that peers get a snapshot in place of these entries.
        let obsolete = self.snapshots().obsolete;
        if (self.first()..=delivered).contains(&obsolete) {
            self.drop_through(obsolete);
        }
        self.snapshots_mut().checkpoint_taken();
    }
}

/// Writes the methods of [`Compacting`] that only pass on a field. The arguments name the fields
/// with the decided position, the log, and optionally state that is trimmed together with the log.
macro_rules! compacts {
    ($decided:ident, $log:ident $(, $other:ident)?) => {
        fn decided(&self) -> Index {
            self.$decided
        }

        fn delivered(&self) -> Index {
            self.delivered
        }

        fn snapshots(&self) -> &$crate::flow::Snapshots<Self::End> {
            &self.snapshots
        }

        fn snapshots_mut(&mut self) -> &mut $crate::flow::Snapshots<Self::End> {
            &mut self.snapshots
        }

        fn first(&self) -> Index {
            self.$log.first()
        }

        fn log_bytes(&self) -> usize {
            self.$log.bytes()
        }

        fn log_bytes_max(&self) -> usize {
            self.options.log_bytes_max
        }

        fn surplus(&self, bytes_max: usize, limit: Index) -> Index {
            self.$log.surplus(bytes_max, limit)
        }

        fn drop_through(&mut self, at: Index) {
            self.$log.drop_through(at);
            $(self.$other.drop_through(self.$log.base());)?
        }
    };
}

pub(crate) use compacts;

/// Writes the methods of [`Protocol`] for checkpoints in advance and for retention. The replica
/// needs a method `write_above(end, records)`, which appends the records that rebuild it above the
/// snapshot with that end.
macro_rules! checkpoints_ahead {
    () => {
        fn checkpoint_ahead(&self, records: &mut Vec<Record>) -> bool {
            let Some(end) = self.snapshots.freezing() else { return false };
            self.write_above(end.clone(), records);
            true
        }

        fn checkpoint_begun(&mut self) {
            self.snapshots.checkpoint_begun();
        }

        fn retain(&mut self, retention: Option<synod_core::Retention>) {
            self.snapshots.retention = retention;
        }

        fn forget_log(&mut self, through: synod_core::Index) {
            self.snapshots.obsolete = through;
        }

        fn set_replicated(&mut self, through: synod_core::Index) {
            self.snapshots.replicated = through;
        }
    };
}

pub(crate) use checkpoints_ahead;
