//! The learner: marks slots as decided, in slot order (PMMC 2.1). `flow` then delivers their
//! values.
//!
//! A leader reports the position up to which all slots are decided, with the values of *its*
//! ballot. So a learner considers a value decided only if it was accepted in that ballot. Other
//! values may be undecided ones of earlier ballots, and the leader will send the right ones.

use synod_core::{Index, Output, mutant};

use super::message::Record;
use super::{MultiPaxos, Mutant};

impl MultiPaxos {
    /// Learns that the leader of the promised ballot has decided all slots up to `decided`.
    pub(super) fn learn_up_to(&mut self, decided: Index, out: &mut Output<Self>) {
        self.leader_decided = self.leader_decided.max(decided);
        self.learn(out);
    }

    /// Marks slots as decided that the leader of the promised ballot has reported, as far as their
    /// values are here.
    pub(super) fn learn(&mut self, out: &mut Output<Self>) {
        while self.decided < self.leader_decided {
            let at = self.decided.next();
            // A value of an earlier ballot may differ from the one that was decided.
            let ballot = self.slots.ballot(at);
            let is_leaders_value = ballot == Some(self.promised);
            mutant!(self, LearnsOldBallot => let is_leaders_value = ballot.is_some());
            if !is_leaders_value {
                break;
            }
            self.decide(at, out);
        }
    }

    /// Marks the next slot as decided, with its present value.
    pub(super) fn decide(&mut self, at: Index, out: &mut Output<Self>) {
        assert_eq!(at, self.decided.next(), "slots are decided in order");
        assert!(self.slots.value(at).is_some(), "what is decided has a value: {at:?}");
        self.decided = at;
        self.prefix = self.prefix.max(at);
        let new_members = self.slots.decide(at);
        if new_members.is_some() {
            self.members_changed(at, out);
        }
    }

    /// Writes the decided position to the disk, so that a restart need not learn it again.
    pub(super) fn record_decided(&mut self, out: &mut Output<Self>) {
        // The record is not worth a sync of its own, except for a new configuration: the handover
        // waits until a quorum has that decision on disk.
        let shares_a_sync = !out.records.is_empty();
        let is_due = shares_a_sync || self.slots.configurations().newest_at() > self.recorded;
        if is_due && self.decided > self.recorded {
            self.recorded = self.decided;
            let lsn = out.record(Record::Decided(self.decided));
            self.recording.push_back((lsn, self.decided));
        }
    }
}
