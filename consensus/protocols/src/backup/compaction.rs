//! Log compaction: the last entry of a snapshot, and checkpoints.
//!
//! [`crate::flow`] keeps delivered entries in memory for lagging backups, and sends the newest
//! snapshot to members that need entries which are no longer kept, or whose own state belongs to a
//! history that a failover lost.

use synod_core::Index;

use super::PrimaryBackup;
use super::message::{Position, Record, ViewNumber};
use crate::flow::{Compacting, SnapshotEnd, compacts};

impl SnapshotEnd for Position {
    fn at(&self) -> Index {
        self.index
    }
}

impl Compacting for PrimaryBackup {
    type End = Position;

    compacts!(decided, log);

    fn covered(&self, at: Index) -> Option<Position> {
        // An undecided entry may still be replaced, so its view need not be the snapshot's.
        if at > self.decided {
            return None;
        }
        let view = self.log.term_at(at)?;
        Some(Position { index: at, view })
    }
}

impl PrimaryBackup {
    /// Notes that the primary's snapshot, which ends at `last`, has become this replica's state.
    pub(super) fn snapshot_installed(&mut self, last: Position) {
        self.snapshots.install(last.index, Some(last));
        // The snapshot that was being written is older, or of a lost history.
        self.snapshots.forget_frozen();
    }

    /// Appends the smallest set of records that rebuilds this replica above its saved snapshot.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        let base = self.log.base();
        self.snapshots.check_base(base.index);
        // Until the log reaches the snapshot's end, start at the log's base. That takes more
        // records, but rebuilds the same replica.
        self.write_above(self.snapshots.saved().copied().unwrap_or(base), records);
    }

    /// Appends the records that rebuild this replica above `last`. They replace all earlier
    /// records, so they must repeat the incarnation, the view and the votes on the next view.
    pub(super) fn write_above(&self, last: Position, records: &mut Vec<Record>) {
        records.push(Record::Life(self.clients.life.number));
        // The order matters: on replay, a view clears the register, and an accepted ballot
        // overwrites the promised one.
        if self.view.number > ViewNumber(0) {
            records.push(Record::View(self.view.clone()));
        }
        if let Some((ballot, next)) = &self.register.accepted {
            records.push(Record::Accepted { ballot: *ballot, next: next.clone() });
        }
        if self.register.promised.round > 0 {
            records.push(Record::Promised(self.register.promised));
        }
        if last.index > Index::ZERO {
            records.push(Record::Base(last));
        }
        let entries = self.log.after(last.index);
        records.extend(entries.map(|(at, entry)| Record::Entry { at, entry: entry.clone() }));
    }
}
