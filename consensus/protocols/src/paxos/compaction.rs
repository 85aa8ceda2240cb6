//! Compaction of slots: snapshots, and the values kept in memory.
//!
//! [`crate::flow`] keeps delivered values in memory for lagging replicas. This module sends the
//! newest snapshot to replicas that need slots which are no longer kept, and installs the snapshots
//! of peers.
//!
//! An acceptor that has dropped a slot has forgotten its state, and so never promises or accepts
//! anything there again. That is safe because it only drops decided slots.

use synod_core::{Index, NodeId, Output, mutant};

use super::membership::ConfigurationHistory;
use super::message::{Configurations, Message, NUMBER_MAX, Proposal, Record};
use super::mutants::newest_only;
use super::{Mutant, Paxos};
use crate::flow::{Compacting, SnapshotEnd, compacts};
use crate::opening::Installed;

/// The end of a snapshot.
#[derive(Clone)]
pub(crate) struct SnapshotBoundary {
    /// The last slot that the snapshot covers.
    at: Index,
    /// The configurations from there on.
    configurations: Configurations,
}

impl SnapshotEnd for SnapshotBoundary {
    fn at(&self) -> Index {
        self.at
    }
}

impl Compacting for Paxos {
    type End = SnapshotBoundary;

    compacts!(decided, slots, history);

    fn covered(&self, at: Index) -> Option<SnapshotBoundary> {
        if at > self.decided {
            return None;
        }
        // The snapshot needs each configuration of the next `ALPHA` slots, not only the newest.
        let configurations = self.history.as_of(at)?;
        mutant!(self, SnapshotForgetsPending => let configurations = newest_only(configurations));
        Some(SnapshotBoundary { at, configurations })
    }
}

impl Paxos {
    /// Sends the newest snapshot to a replica that needs slots which are no longer kept; requests a
    /// newer one if it does not reach that far.
    pub(super) fn send_snapshot(&mut self, to: NodeId, out: &mut Output<Self>) {
        if let Some(end) = self.snapshots.saved()
            && end.at >= self.slots.base()
        {
            let SnapshotBoundary { at, configurations } = end.clone();
            // While a transfer to that replica is in progress, a second one is dropped.
            out.send_snapshot(to, Message::InstallSnapshot { at, configurations });
            return;
        }
        // The lagging replica keeps asking. Request one snapshot, and repeat the request only if
        // none has been saved after a long time.
        let is_overdue = self.now.since(self.snapshot_wanted_at) >= self.options.patience * 10;
        if !self.snapshots.is_wanted || is_overdue {
            self.snapshots.is_wanted = true;
            self.snapshot_wanted_at = self.now;
            out.want_snapshot();
        }
    }

    /// Continues from a snapshot that has arrived complete and verified. It holds only chosen
    /// values, so it does not matter which replica sent it.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { message, snapshot, .. } = installed;
        let Message::InstallSnapshot { at, configurations } = message else { return };
        let Some(history) = ConfigurationHistory::restored(at, &configurations) else { return };
        let (_, in_force) = &configurations[0];
        let is_well_formed = snapshot.at == at && at.0 <= NUMBER_MAX && !in_force.voters.is_empty();
        if !is_well_formed || at <= self.decided {
            return;
        }
        // The outcome of this replica's proposals in the covered slots is unknown: they must not be
        // proposed in other slots.
        self.give_up_through(at);
        self.slots.drop_through(at);
        // After losing its own snapshot, this replica may know later configurations already.
        if at >= self.history.start() {
            self.history = history;
        }
        self.decided = at;
        self.advance();
        out.record(self.base_record(at));
        self.snapshots.rebase(at);
        // After a restart the state may be ahead of the known slots: then only the slots needed the
        // snapshot.
        if at > self.delivered {
            self.delivered = at;
            self.snapshots.install(at, None);
            self.settle_snapshot();
            out.restore(snapshot);
        }
    }

    /// The record of a snapshot that covers slots up to `at`.
    fn base_record(&self, at: Index) -> Record {
        let start = self.history.start();
        // The floor is the last slot whose promises this acceptor has forgotten. It never falls,
        // even with an older snapshot, because those promises do not come back.
        let floor = at.max(self.floor()).max(start);
        let known = self.history.as_of(floor.min(self.decided.max(start)));
        let configurations = known.expect("what is decided is known from the start of the list on");
        Record::Base { at, floor, configurations }
    }

    /// Appends the smallest set of records that rebuilds this replica above its saved snapshot.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        let base = self.slots.base();
        self.snapshots.check_base(base);
        // If the snapshot's end is not known yet, start at the base of the slots. That takes more
        // records, but rebuilds the same replica.
        self.write_above_slot(self.snapshots.saved().map_or(base, |saved| saved.at), records);
    }

    /// Appends the records that rebuild this replica above a snapshot with that end.
    pub(super) fn write_above(&self, end: SnapshotBoundary, records: &mut Vec<Record>) {
        self.write_above_slot(end.at, records);
    }

    /// Appends the records for the slots after `at`. They replace all earlier records, so they must
    /// repeat every promise and accepted value of an open slot.
    fn write_above_slot(&self, at: Index, records: &mut Vec<Record>) {
        records.push(Record::Life(self.life.number));
        records.push(self.base_record(at));
        for (slot, state) in self.slots.from(at.next()) {
            if let Some(value) = &state.chosen {
                records.push(Record::Learned { slot, value: value.clone() });
                continue;
            }
            if let Some(accepted) = &state.accepted {
                let Proposal { ballot, value } = accepted.clone();
                records.push(Record::Accepted { slot, ballot, value });
            }
            // An Accepted record implies the promise of its own ballot.
            if state.accepted.as_ref().is_none_or(|accepted| accepted.ballot < state.promised) {
                records.push(Record::Promised { slot, ballot: state.promised });
            }
        }
    }
}
