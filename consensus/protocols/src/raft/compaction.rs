//! Log compaction (Raft section 7): the last entry of a snapshot, the leader's snapshot, and
//! checkpoints.
//!
//! [`crate::flow`] keeps delivered entries in memory for lagging peers, and sends the newest
//! snapshot to those that need entries which are no longer kept.

use std::sync::Arc;

use synod_core::{Index, Members, Output, mutant};

use super::message::Position;
use super::{Message, Mutant, Raft, Record, mutants};
use crate::flow::{Compacting, SnapshotEnd, compacts};
use crate::opening::Installed;

/// What a log needs in order to begin after a snapshot: the position for the next consistency
/// check, and the configuration, whose entry is gone.
#[derive(Clone, Hash)]
pub(crate) struct SnapshotBoundary {
    /// The last entry that the snapshot covers.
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
        // An uncommitted entry may still be replaced by an entry of another term.
        if at > self.commit {
            return None;
        }
        let term = self.log.term_at(at)?;
        // Keep both halves of a joint configuration, or a replica that starts from the snapshot
        // would count the wrong quorum.
        let members = self.log.configurations().at(at).clone();
        mutant!(self, SnapshotForgetsJoint => let members = mutants::outgoing_half(members));
        Some(SnapshotBoundary { last: Position { index: at, term }, members })
    }
}

impl Raft {
    /// Continues from the leader's snapshot, which has arrived complete and verified (figure 13).
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
        let Message::InstallSnapshot { term, last, members } = message else { return };
        let is_well_formed = snapshot.at == last.index
            && last.term <= term
            && members.is_sound()
            && !members.voters.is_empty();
        if !is_well_formed {
            return;
        }
        let is_from_leader = self.follow(from, term, out);
        if !is_from_leader {
            return;
        }
        // Reply even if the snapshot is of no use: the leader has paused its appends for it.
        self.owes_appended = true;
        // A replica that lost its state needs a snapshot that connects to its log. Any other
        // replica gains only from a snapshot beyond its commit index.
        let needed = if self.lacks_snapshot() { self.log.base().index } else { self.commit.next() };
        if last.index < needed {
            return;
        }

        if self.log.term_at(last.index) != Some(last.term) {
            // Committed entries are never replaced: this leader is on another history.
            if last.index <= self.commit {
                self.contradictions.report(from, last.index, out);
                return;
            }
            // `rebase` discards the whole log, so nothing is durable until the record below is.
            self.disk.reset_to(Index::ZERO);
        }
        self.log.rebase(last, members.clone());
        out.record(Record::SnapshotBase { last, members: members.clone() });
        // A snapshot holds only committed entries.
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
        // If the log does not reach the snapshot's end yet, start at the log's own base. That takes
        // more records, but rebuilds the same replica.
        let boundary = self.snapshots.saved().cloned().unwrap_or_else(|| self.log_base());
        self.write_above(boundary, records);
    }

    /// The position before the first entry in memory.
    pub(super) fn log_base(&self) -> SnapshotBoundary {
        let last = self.log.base();
        SnapshotBoundary { last, members: self.log.configurations().at(last.index).clone() }
    }

    /// Appends the records that rebuild this replica above a boundary. They replace all earlier
    /// records, so they must repeat the incarnation, the term and the vote.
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
