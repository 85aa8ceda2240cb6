//! Log compaction (Raft section 7): the last entry of a snapshot, the leader's snapshot, and
//! checkpoints.
//!
//! [`crate::flow`] keeps delivered entries in memory for lagging peers, and sends the newest
//! snapshot to those that need entries which are no longer kept.

use std::sync::Arc;

use synod_core::{Index, Members, Output};

use super::message::Position;
use super::{Message, Raft, Record};
use crate::flow::{Compacting, SnapshotEnd, compacts};
use crate::opening::Installed;

/// The end of a snapshot.
#[derive(Clone, Hash)]
pub(crate) struct SnapshotBoundary {
    /// The last entry that it covers.
    pub(super) last: Position,
    /// The configuration at that entry.
    pub(super) members: Arc<Members>,
}

impl SnapshotEnd for SnapshotBoundary {
    fn at(&self) -> Index {
        self.last.index
    }

    /// A new member does not know the configuration before the one that added it. A snapshot from
    /// that time has no members, and no replica could start from it.
    fn is_complete(&self) -> bool {
        !self.members.voters.is_empty()
    }
}

impl Compacting for Raft {
    type End = SnapshotBoundary;

    compacts!(commit, log);

    fn covered(&self, at: Index) -> Option<SnapshotBoundary> {
        let term = self.log.term_at(at).filter(|_| at <= self.commit)?;
        Some(SnapshotBoundary {
            last: Position { index: at, term },
            members: self.members_for_snapshot(at),
        })
    }
}

impl Raft {
    /// The leader's snapshot is here, complete and verified.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
        let Message::InstallSnapshot { term, last, members } = message else { return };
        let sound = snapshot.at == last.index && last.term <= term && members.is_sound();
        if !sound || members.voters.is_empty() || !self.follow(from, term, out) {
            return;
        }
        self.owes_appended = true;
        let needed = if self.lacks_snapshot() { self.log.base().index } else { self.commit.next() };
        if last.index < needed {
            return; // The log has all of it, or more.
        }
        if last.index <= self.commit && self.log.term_at(last.index) != Some(last.term) {
            return self.contradictions.report(from, last.index, out);
        }

        if self.log.term_at(last.index) != Some(last.term) {
            self.disk.reset_to(Index::ZERO);
        }
        self.log.rebase(last, members.clone());
        out.record(Record::SnapshotBase { last, members: members.clone() });
        self.commit = self.commit.max(last.index);
        self.verified = self.verified.min(self.log.last().index).max(self.commit);
        self.snapshots.rebase(last.index);
        // After a restart the state may be ahead of the log: then only the log needed the snapshot.
        if last.index > self.delivered {
            self.delivered = last.index;
            self.clients.proposals.covered(last.term, out);
            self.snapshots.install(last.index, Some(SnapshotBoundary { last, members }));
            out.restore(snapshot);
        }
    }

    /// Appends the smallest set of records that rebuilds this replica above its saved snapshot.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        self.snapshots.check_base(self.log.base().index);
        // While the log does not reach the snapshot's end, its own base serves: more records, the
        // same replica.
        self.write_above(
            self.snapshots.saved().cloned().unwrap_or_else(|| self.log_base()),
            records,
        );
    }

    /// The position before the first entry in memory.
    pub(super) fn log_base(&self) -> SnapshotBoundary {
        let last = self.log.base();
        SnapshotBoundary { last, members: self.log.configurations().at(last.index).clone() }
    }

    /// Appends the records that rebuild this replica above that position.
    pub(super) fn write_above(
        &self,
        SnapshotBoundary { last, members }: SnapshotBoundary,
        records: &mut Vec<Record>,
    ) {
        records.push(Record::Life(self.clients.life.number));
        records.push(Record::Vote { term: self.term, voted_for: self.voted_for });
        if last.index > Index::ZERO {
            records.push(Record::SnapshotBase { last, members });
        }
        let entries = self.log.after(last.index);
        records.extend(entries.map(|(at, entry)| Record::Entry { at, entry: entry.clone() }));
    }
}
