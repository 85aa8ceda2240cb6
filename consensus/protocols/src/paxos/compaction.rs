//! Compaction of slots: snapshots, and the values kept in memory.
//!
//! [`crate::flow`] keeps delivered values in memory for lagging replicas. This module sends the
//! newest snapshot to replicas that need slots which are no longer kept, and starts its slots after
//! an installed one.
//!
//! An acceptor that has dropped a slot has forgotten its state, and so never promises or accepts
//! anything there again. That is safe because it only drops decided slots.

use synod_core::{Index, NodeId, Output, Time};

use super::Paxos;
use super::membership::Settings;
use super::message::{Configurations, Message, NUMBER_MAX, Record};
use crate::flow::{Compacting, SnapshotEnd, compacts};
use crate::opening::Installed;

/// The end of a snapshot.
#[derive(Clone)]
pub(crate) struct SnapshotBoundary {
    /// The last slot that it covers.
    at: Index,
    /// The configurations from there on.
    configurations: Configurations,
}

impl SnapshotEnd for SnapshotBoundary {
    fn at(&self) -> Index {
        self.at
    }
}

/// What this replica has asked for.
#[derive(Default)]
pub(super) struct Compaction {
    /// When a fresh snapshot was last requested.
    wanted_at: Time,
}

impl Compacting for Paxos {
    type End = SnapshotBoundary;

    compacts!(decided, slots, settings);

    fn covered(&self, at: Index) -> Option<SnapshotBoundary> {
        let configurations = self.settings.as_of(at).filter(|_| at <= self.decided)?;
        Some(SnapshotBoundary { at, configurations: self.to_snapshot(configurations) })
    }
}

impl Paxos {
    /// Sends the newest snapshot to a replica that needs slots which are no longer kept; requests a
    /// newer one if it does not reach that far.
    pub(super) fn send_snapshot(&mut self, to: NodeId, out: &mut Output<Self>) {
        let (now, patience) = (self.now, self.options.patience * 10);
        match self.snapshots.saved() {
            Some(SnapshotBoundary { at, configurations }) if *at >= self.slots.base() => {
                // While a transfer to it is in progress, a second one is dropped.
                out.send_snapshot(
                    to,
                    Message::InstallSnapshot { at: *at, configurations: configurations.clone() },
                );
            }
            _ if !self.snapshots.is_wanted || now.since(self.compaction.wanted_at) >= patience => {
                self.snapshots.is_wanted = true;
                self.compaction.wanted_at = now;
                out.want_snapshot();
            }
            _ => {}
        }
    }

    /// Another replica's snapshot is here, complete and verified.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { message, snapshot, .. } = installed;
        let Message::InstallSnapshot { at, configurations } = message else { return };
        let Some(settings) = Settings::restored(at, &configurations) else { return };
        if snapshot.at != at
            || at.0 > NUMBER_MAX
            || at <= self.decided
            || configurations[0].1.voters.is_empty()
        {
            return;
        }
        // The outcome of this replica's proposals in the covered slots is unknown: they must not be
        // proposed in other slots.
        self.give_up_through(at);
        self.slots.drop_through(at);
        if at >= self.settings.start() {
            self.settings = settings;
        }
        self.decided = at;
        self.advance();
        out.record(self.base_record(at));
        self.snapshots.rebase(at);
        // After a restart the state may be ahead of the known slots: then only they needed the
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
        let start = self.settings.start();
        let floor = at.max(self.floor()).max(start);
        let known = self.settings.as_of(floor.min(self.decided.max(start)));
        let configurations = known.expect("what is decided is known from the start of the list on");
        Record::Base { at, floor, configurations }
    }

    /// Appends the smallest set of records that rebuilds this replica above its saved snapshot.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        let base = self.slots.base();
        self.snapshots.check_base(base);
        // While the snapshot's end is unknown, this replica's own base serves: more records, the
        // same replica.
        self.write_above_slot(self.snapshots.saved().map_or(base, |saved| saved.at), records);
    }

    /// Appends the records that rebuild this replica above a snapshot with that end.
    pub(super) fn write_above(&self, end: SnapshotBoundary, records: &mut Vec<Record>) {
        self.write_above_slot(end.at, records);
    }

    fn write_above_slot(&self, at: Index, records: &mut Vec<Record>) {
        records.push(Record::Life(self.life.number));
        records.push(self.base_record(at));
        for (slot, held) in self.slots.from(at.next()) {
            if let Some(value) = &held.chosen {
                records.push(Record::Learned { slot, value: value.clone() });
                continue;
            }
            if let Some(accepted) = &held.accepted {
                let (ballot, value) = (accepted.ballot, accepted.value.clone());
                records.push(Record::Accepted { slot, ballot, value });
            }
            if held.accepted.as_ref().is_none_or(|accepted| accepted.ballot < held.promised) {
                records.push(Record::Promised { slot, ballot: held.promised });
            }
        }
    }
}
