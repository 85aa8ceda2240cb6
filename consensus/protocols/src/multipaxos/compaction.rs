//! Garbage collection of slots that snapshots cover (PMMC 4.2 to 4.4; Made Live 5.4).
//!
//! [`crate::flow`] keeps delivered values in memory for lagging peers, and sends the newest
//! snapshot to those that need slots which are no longer kept. A leader's snapshot replaces the
//! slots that it covers. Values accepted in later slots stay, because an acceptor must not forget
//! them.

use std::sync::Arc;

use synod_core::{Index, Members, NodeId, Output};

use super::message::{Message, Record};
use super::{MultiPaxos, Part};
use crate::flow::{Compacting, SnapshotEnd, compacts};
use crate::opening::Installed;

/// The end of a snapshot.
#[derive(Clone, Hash)]
pub(crate) struct SnapshotBoundary {
    /// The last slot that it covers.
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
        let is_known = (self.slots.base()..=self.decided).contains(&at);
        let members = self.slots.configurations().at(self.position_of_members(at));
        is_known.then(|| SnapshotBoundary { at, members: members.clone() })
    }
}

impl MultiPaxos {
    /// A snapshot is here, complete and verified. Everything in it is decided, independent of its
    /// sender.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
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
        self.owes_accepted = follows;
        let needed = if self.lacks_snapshot() { self.slots.base() } else { self.decided.next() };
        if at < needed {
            return; // This replica has everything in it.
        }
        self.slots.rebase(at, members.clone());
        let lsn = out.record(Record::Base { at, members: members.clone() });
        self.recording.push_back((lsn, at));
        self.decided = self.decided.max(at);
        self.recorded = self.recorded.max(at);
        self.extend_prefix();
        self.snapshots.rebase(at);
        // After a restart the state may be ahead of the slots: then only they needed the snapshot.
        if at > self.delivered {
            self.delivered = at;
            self.clients.proposals.covered(self.promised, out);
            self.snapshots.install(at, Some(SnapshotBoundary { at, members }));
            out.restore(snapshot);
        }
        self.learn(out);
    }

    /// Appends the smallest set of records that rebuilds this replica above its saved snapshot.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        self.snapshots.check_base(self.slots.base());
        // While the snapshot's end is not known to be decided, the base serves: more records, the
        // same replica.
        self.write_above(
            self.snapshots.saved().cloned().unwrap_or_else(|| self.log_base()),
            records,
        );
    }

    /// The position before the first slot in memory.
    pub(super) fn log_base(&self) -> SnapshotBoundary {
        let at = self.slots.base();
        SnapshotBoundary { at, members: self.slots.configurations().at(at).clone() }
    }

    /// Appends the records that rebuild this replica above that slot.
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
        let accepted = self.slots.above(at).filter(|pvalue| self.is_checkpointed(pvalue));
        records.extend(accepted.map(Record::Accepted));
        if self.decided > at {
            records.push(Record::Decided(self.decided));
        }
    }
}
