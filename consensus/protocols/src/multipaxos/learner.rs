//! The learner: delivers decided values in slot order (PMMC 2.1).
//!
//! A leader reports the position up to which all slots are decided, with the values of *its*
//! ballot. So a learner considers a value decided only if it was accepted in that ballot. Other
//! values may be undecided ones of earlier ballots, and the leader will send the right ones.

use synod_core::{Index, Output};

use super::MultiPaxos;
use super::message::Record;

impl MultiPaxos {
    /// Marks slots as decided that the leader of the promised ballot has reported, as far as their
    /// values are here.
    pub(super) fn learn(&mut self, out: &mut Output<Self>) {
        while self.decided < self.told {
            let at = self.decided.next();
            if !self.holds_value_of_leader(at) {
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
        if self.slots.decide(at).is_some() {
            self.members_changed(at, out);
        }
    }

    /// Records the decided position together with other records: it needs no sync of its own, and
    /// saves requests after a restart. A configuration is recorded at once, because others wait
    /// until a quorum has it on disk.
    pub(super) fn record_decided(&mut self, out: &mut Output<Self>) {
        let due =
            !out.records.is_empty() || self.slots.configurations().newest_at() > self.recorded;
        if due && self.decided > self.recorded {
            self.recorded = self.decided;
            let lsn = out.record(Record::Decided(self.decided));
            self.recording.push_back((lsn, self.decided));
        }
    }
}
