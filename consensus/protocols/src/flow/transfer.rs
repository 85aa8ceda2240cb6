//! Transfer of leadership (Raft's thesis, 3.10).
//!
//! The leader accepts no more proposals, waits until the receiver has everything, and asks it to
//! lead. Without success within an election timeout, it continues to lead.

use synod_core::{Index, NodeId, Output, Refusal};

use super::LeaderBased;
use super::leader::Rule;
use super::leadership::Transfer;

/// A replica that transfers leadership with a request to the receiver.
pub(crate) trait TransfersLeadership: LeaderBased {
    /// The request to take over from the leader of `term`.
    fn invitation(term: Self::Term) -> Self::Message;

    /// Everything that this leader has proposed.
    fn proposed(&self) -> Index {
        self.last()
    }

    /// Starts a transfer on request.
    fn transfer(&mut self, to: NodeId, out: &mut Output<Self>) {
        if self.leads() && to != self.id() && !self.configuration().voters.contains(&to) {
            return out.decline(Refusal::Invalid(format!(
                "{to} is not a voter and cannot become the leader"
            )));
        }
        begin_transfer(self, to, out);
    }

    /// Asks the receiver to lead, once it has everything.
    fn continue_transfer(&mut self, out: &mut Output<Self>) {
        let (now, term, proposed, pause) =
            (self.now(), self.term(), self.proposed(), self.timing().heartbeat);
        let keeps_lease = self.leaves_out(Rule::LeaseSurvivesTransfer);
        let Some((leadership, _)) = self.leadership_mut() else { return };
        let Some(transfer) = &mut leadership.transfer else { return };
        let Some(to) = transfer.to else { return };
        let Some(peer) = leadership.peers.get(&to) else { return };
        let due = transfer.asked.is_none_or(|asked| now.since(asked) >= pause);
        if peer.matched >= proposed && due {
            transfer.asked = Some(now);
            // From now on another leader may appear at any moment, even if the message is delayed.
            leadership.lease_is_void = !keeps_lease;
            // A request promises nothing.
            out.send_early(to, Self::invitation(term));
        }
    }

    /// The receiver did not take over in time: this replica continues to lead.
    fn expire_transfer(&mut self) {
        let (now, patience) = (self.now(), self.timing().election_timeout);
        if let Some((leadership, _)) = self.leadership_mut() {
            leadership.transfer.take_if(|transfer| now.since(transfer.since) >= patience);
        }
    }

    /// Asks the voter that has most to lead: this replica is about to step down.
    fn invite_heir(&self, out: &mut Output<Self>) {
        let peers = self.leadership().into_iter().flat_map(|leadership| &leadership.peers);
        let voters = &self.configuration().voters;
        let heirs = peers.filter(|(id, peer)| voters.contains(id) && peer.presence.is_awake);
        if let Some((_, heir)) = heirs.map(|(id, peer)| (peer.matched, *id)).max() {
            // A request promises nothing.
            out.send_early(heir, Self::invitation(self.term()));
        }
    }

    /// Whether a request to take over is valid: only the leader of the present term may ask.
    fn is_invited_by(&self, from: NodeId, term: Self::Term) -> bool {
        let leader = self.leader().map(|(leader, _)| leader);
        term == self.term() && leader == Some(from) && self.follows()
    }
}

/// Starts a transfer to a replica that is able to lead.
pub(crate) fn begin_transfer<P: LeaderBased>(leader: &mut P, to: NodeId, out: &mut Output<P>) {
    let (now, id, known) = (leader.now(), leader.id(), leader.leader().map(|(leader, _)| leader));
    let Some((leadership, _)) = leader.leadership_mut() else {
        return out.decline(Refusal::NotLeader { leader: known });
    };
    if to == id {
        return; // Already done.
    }
    match &leadership.transfer {
        Some(other) if other.to != Some(to) => out.decline(Refusal::Busy),
        Some(_) => {}
        None => leadership.transfer = Some(Transfer { to: Some(to), since: now, asked: None }),
    }
}
