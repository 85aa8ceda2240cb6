//! Settles the proposals that were sent to an earlier leader, so that lost ones can be proposed
//! again.
//!
//! A value that only the old leader accepted may be decided much later, after values of newer
//! ballots: the next phase 1 may find it. But a leader assigns slots only within `window_max` of
//! what it has decided. Once a later leader has filled that window, every proposal for an earlier
//! ballot is either decided or permanently lost.
//!
//! The leader fills the window with no-ops, on request and at most once in its ballot. The last
//! slot of that window is the *seal*. All replicas need the same `window_max`.

use synod_core::{Index, NodeId, Output, Time, empty_batch};

use super::message::{Ballot, Message, Value};
use super::{MultiPaxos, Part};

/// What a replica knows of the end of earlier ballots.
#[derive(Clone, Default, Hash)]
pub(super) struct Seal {
    /// A ballot, and the last slot in which a proposal for an earlier ballot can be decided.
    known: Option<(Ballot, Index)>,
    /// The ballot whose leader was last asked, and when.
    asked: Option<(Ballot, Time)>,
}

impl MultiPaxos {
    /// Refuses the proposals that are proven lost, or asks for the proof.
    pub(super) fn settle_old_proposals(&mut self, out: &mut Output<Self>) {
        let ballot = self.promised;
        if !self.options.seals || !self.clients.proposals.has_older(ballot) {
            return;
        }
        if let Some(through) = self.sealed_through() {
            // An old proposal that was not delivered up to the seal never will be.
            if self.delivered >= through {
                self.clients.proposals.outlived(ballot, out);
            }
            return;
        }
        let Some(leader) = self.leader else { return };
        if leader == self.id {
            self.seal_window();
            return;
        }
        // The request or its reply may be lost, so repeat it, but not with every flush.
        let is_recent =
            |(asked, at)| asked == ballot && self.now.since(at) < self.options.heartbeat;
        if !self.seal.asked.is_some_and(is_recent) {
            self.seal.asked = Some((ballot, self.now));
            // A request promises nothing.
            out.send_early(leader, Message::Seal { ballot });
        }
    }

    /// The last slot of the seal of the promised ballot, if that is known.
    fn sealed_through(&self) -> Option<Index> {
        let (ballot, through) = self.seal.known?;
        (ballot == self.promised).then_some(through)
    }

    /// Queues a follower's request for the seal. The leader may not be able to answer yet.
    pub(super) fn on_seal(&mut self, from: NodeId, ballot: Ballot) {
        if let Part::Leader(leading) = &mut self.part
            && ballot == self.promised
            && leading.peers.contains_key(&from)
        {
            leading.await_seal.insert(from);
        }
    }

    /// Answers the followers that wait for the seal.
    pub(super) fn answer_seals(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else { return };
        if leading.await_seal.is_empty() {
            return;
        }
        self.seal_window();
        let Some(through) = self.sealed_through() else { return };
        let Part::Leader(leading) = &mut self.part else { return };
        for follower in std::mem::take(&mut leading.await_seal) {
            // The seal is a fact about earlier ballots, not a promise.
            out.send_early(follower, Message::Sealed { ballot: self.promised, through });
        }
    }

    /// Stores the current leader's seal.
    pub(super) fn on_sealed(&mut self, ballot: Ballot, through: Index) {
        if ballot == self.promised {
            self.seal.known = Some((ballot, through));
        }
    }

    /// Queues no-ops up to the last slot that an earlier leader can have used, once in a ballot.
    fn seal_window(&mut self) {
        // Until the values found in phase 1 are decided, an earlier leader may have decided more
        // slots than this leader knows of, and so have had a later window.
        if self.sealed_through().is_some() || !self.is_settled() {
            return;
        }
        let Part::Leader(leading) = &mut self.part else { return };
        // The receiver of a transfer must catch up, so nothing more is proposed.
        if leading.transfer.is_some() {
            return;
        }
        let through = Index(self.decided.0 + self.options.window_max);
        for _ in leading.next.0..=through.0 {
            leading.queue(Value::Batch(empty_batch()));
        }
        self.seal.known = Some((self.promised, through));
    }
}
