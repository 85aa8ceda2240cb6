//! Settles the proposals that were sent to an earlier leader, so that lost ones can be proposed
//! again.
//!
//! A value that only the old leader accepted may be decided much later, after values of newer
//! ballots: the next phase 1 may find it. But a leader assigns slots only within `window_max` of
//! what it has decided. Once a later leader has filled that window, every proposal for an earlier
//! ballot is either decided or permanently lost.
//!
//! The leader fills the window with no-ops, on request and at most once in its ballot. All replicas
//! need the same `window_max`.

use synod_core::{Index, NodeId, Output, Time, empty_batch};

use super::message::{Ballot, Message, Value};
use super::{MultiPaxos, Part};

/// What a replica knows of the end of earlier ballots.
#[derive(Clone, Default, Hash)]
pub(super) struct Seal {
    /// No value of a ballot before this one is decided after this slot.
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
        match (self.seal.known.filter(|(sealed, _)| *sealed == ballot), self.leader) {
            (Some((_, through)), _) if self.delivered >= through => {
                self.clients.proposals.outlived(ballot, out)
            }
            (Some(_), _) | (None, None) => {}
            (None, Some(leader)) if leader == self.id => _ = self.seal_window(),
            (None, Some(leader)) => {
                let is_recent =
                    |(asked, at)| asked == ballot && self.now.since(at) < self.options.heartbeat;
                if !self.seal.asked.is_some_and(is_recent) {
                    self.seal.asked = Some((ballot, self.now));
                    // A request promises nothing.
                    out.send_early(leader, Message::Seal { ballot });
                }
            }
        }
    }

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
        if matches!(&self.part, Part::Leader(leading) if !leading.await_seal.is_empty())
            && let Some(through) = self.seal_window()
            && let Part::Leader(leading) = &mut self.part
        {
            for follower in std::mem::take(&mut leading.await_seal) {
                // A fact about earlier ballots, not a promise.
                out.send_early(follower, Message::Sealed { ballot: self.promised, through });
            }
        }
    }

    pub(super) fn on_sealed(&mut self, ballot: Ballot, through: Index) {
        if ballot == self.promised {
            self.seal.known = Some((ballot, through));
        }
    }

    /// As leader, fills the window of earlier leaders once it knows all their decisions; returns
    /// its last slot.
    fn seal_window(&mut self) -> Option<Index> {
        if let Some((_, through)) = self.seal.known.filter(|(sealed, _)| *sealed == self.promised) {
            return Some(through);
        }
        let is_settled = self.is_settled();
        let Part::Leader(leading) = &mut self.part else { return None };
        if !is_settled || leading.transfer.is_some() {
            return None;
        }
        let through = Index(self.decided.0 + self.options.window_max);
        (leading.next.0..=through.0).for_each(|_| leading.queue(Value::Batch(empty_batch())));
        self.seal.known = Some((self.promised, through));
        Some(through)
    }
}
