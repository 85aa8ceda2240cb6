//! Garbage collection of slots that snapshots cover (PMMC 4.2).
//!
//! [`crate::flow`] keeps delivered values in memory for lagging peers, and sends the newest
//! snapshot to those that need slots which are no longer kept. A leader's snapshot replaces the
//! slots that it covers. Values accepted in later slots stay, because an acceptor must not forget
//! them.

use std::sync::Arc;

use synod_core::{Index, Members, NodeId, Output, mutant};

use super::message::{Message, Record};
use super::{MultiPaxos, Mutant, Part};
use crate::flow::{Compacting, SnapshotEnd, compacts};
use crate::opening::Installed;

/// The end of a snapshot.
#[derive(Clone, Hash)]
pub(crate) struct SnapshotBoundary {
    /// The last slot that the snapshot covers.
    pub(super) at: Index,
    /// The configuration after that slot.
    pub(super) members: Arc<Members>,
}

impl SnapshotEnd for SnapshotBoundary {
    fn at(&self) -> Index {
        self.at
    }
}

impl Compacting for MultiPaxos {
    type End = SnapshotBoundary;

    compacts!(decided, slots);

    fn covered(&self, at: Index) -> Option<SnapshotBoundary> {
        // The configuration is known only for slots that are decided and still kept.
        if !(self.slots.base()..=self.decided).contains(&at) {
            return None;
        }
        let members = self.slots.configurations().at(at).clone();
        mutant!(self, SnapshotForgetsMembers => let members = self.log_base().members);
        Some(SnapshotBoundary { at, members })
    }
}

impl MultiPaxos {
    /// Continues from a snapshot that has arrived complete and verified. Everything in it is
    /// decided, so a follower can use it even if its sender is no longer the leader.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
        // This message has not passed the checks of `on_message`.
        if from == self.id || from == NodeId(0) || !message.is_bounded() {
            return;
        }
        let Message::Install { ballot, at, members } = message else { return };
        if snapshot.at != at || ballot.node != from {
            return;
        }
        let follows = self.follow(from, ballot, out);
        if !follows && !matches!(self.part, Part::Follower) {
            return; // An old snapshot, which a leader or a candidate does not need.
        }
        // Reply even if the snapshot is of no use, so that the leader stops waiting for it.
        self.owes_accepted = follows;
        // A replica that lost its state needs a snapshot that connects to its slots. Any other
        // replica gains only from a snapshot beyond its decided position.
        let needed = if self.lacks_snapshot() { self.slots.base() } else { self.decided.next() };
        if at < needed {
            return;
        }
        self.slots.rebase(at, members.clone());
        let lsn = out.record(Record::Base { at, members: members.clone() });
        // The record of the base also records that all slots up to it are decided.
        self.recording.push_back((lsn, at));
        self.decided = self.decided.max(at);
        self.recorded = self.recorded.max(at);
        self.extend_prefix();
        self.snapshots.rebase(at);
        // After a restart the state may be ahead of the slots: then only the slots needed the
        // snapshot.
        if at > self.delivered {
            self.delivered = at;
            self.clients.proposals.covered(self.promised, out);
            self.snapshots.install(at, Some(SnapshotBoundary { at, members }));
            out.restore(snapshot);
        }
        // Values that were accepted during the transfer no longer wait behind a gap.
        self.learn(out);
    }

    /// Appends the smallest set of records that rebuilds this replica above its saved snapshot.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        self.snapshots.check_base(self.slots.base());
        // If the snapshot's end is not known to be decided yet, start at the base of the slots.
        // That takes more records, but rebuilds the same replica.
        let boundary = self.snapshots.saved().cloned().unwrap_or_else(|| self.log_base());
        self.write_above(boundary, records);
    }

    /// The position before the first slot in memory.
    pub(super) fn log_base(&self) -> SnapshotBoundary {
        let at = self.slots.base();
        SnapshotBoundary { at, members: self.slots.configurations().at(at).clone() }
    }

    /// Appends the records that rebuild this replica above a boundary. They replace all earlier
    /// records, so they must repeat the incarnation and the promise.
    pub(super) fn write_above(
        &self,
        SnapshotBoundary { at, members }: SnapshotBoundary,
        records: &mut Vec<Record>,
    ) {
        records.push(Record::Life(self.clients.life.number));
        records.push(Record::Promised(self.promised));
        if at > Index::ZERO {
            records.push(Record::Base { at, members });
        }
        // Values that seem undecided here may be part of a quorum, so they must be kept too.
        for pvalue in self.slots.above(at) {
            mutant!(self, CheckpointForgets => if pvalue.at > self.decided { continue });
            records.push(Record::Accepted(pvalue));
        }
        if self.decided > at {
            records.push(Record::Decided(self.decided));
        }
    }
}
