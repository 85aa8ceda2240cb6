//! Transfer of leadership (Raft's thesis, 3.10).
//!
//! The leader accepts no more proposals, waits until the receiver has everything, and asks it to
//! lead. Without success within an election timeout, it continues to lead.

use synod_core::{Index, NodeId, Output, Refusal, mutant};

use super::leadership::Transfer;
use super::{LeaderBased, Mutant};

/// A replica that transfers leadership with a request to the receiver.
pub(crate) trait TransfersLeadership: LeaderBased {
    /// The request to take over from the leader of `term`.
    fn invitation(term: Self::Term) -> Self::Message;

    /// The last position that this leader has proposed, which the receiver must reach.
    fn proposed(&self) -> Index {
        self.last()
    }

    /// Starts to transfer leadership to `to`, or declines the request. Only a voter can take over.
    fn transfer(&mut self, to: NodeId, out: &mut Output<Self>) {
        if self.leads() && to != self.id() && !self.configuration().voters.contains(&to) {
            out.decline(Refusal::Invalid(format!(
                "{to} is not a voter and cannot become the leader"
            )));
            return;
        }
        begin_transfer(self, to, out);
    }

    /// Asks the receiver to take over, once it has acknowledged everything that this leader has
    /// proposed.
    fn continue_transfer(&mut self, out: &mut Output<Self>) {
        let now = self.now();
        let term = self.term();
        let proposed = self.proposed();
        let retry = self.timing().heartbeat;
        // Voters elect an invited replica without waiting for the lease to expire. The invitation
        // may be delayed for any time, so the lease stays void even if the transfer is given up.
        let voids_lease = true;
        mutant!(self, LeaseSurvivesTransfer => let voids_lease = false);
        let Some((leadership, _)) = self.leadership_mut() else { return };
        let Some(transfer) = &mut leadership.transfer else { return };
        let Some(to) = transfer.to else { return };
        let Some(peer) = leadership.peers.get(&to) else { return };
        // The invitation has no reply and may be lost, so it is repeated.
        let is_due = transfer.asked.is_none_or(|asked| now.since(asked) >= retry);
        if peer.matched >= proposed && is_due {
            transfer.asked = Some(now);
            leadership.lease_is_void = voids_lease;
            // A request promises nothing.
            out.send_early(to, Self::invitation(term));
        }
    }

    /// Gives up a transfer after an election timeout, so that a dead receiver does not block
    /// writes.
    fn expire_transfer(&mut self) {
        let now = self.now();
        let patience = self.timing().election_timeout;
        if let Some((leadership, _)) = self.leadership_mut() {
            leadership.transfer.take_if(|transfer| now.since(transfer.since) >= patience);
        }
    }

    /// Asks the voter with the longest matching log to take over from this leader, which is about
    /// to step down. That saves the cluster an election timeout.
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

/// Starts a transfer, unless this replica is not the leader or another transfer is in progress. The
/// caller has checked that `to` is able to lead.
pub(crate) fn begin_transfer<P: LeaderBased>(leader: &mut P, to: NodeId, out: &mut Output<P>) {
    let now = leader.now();
    let id = leader.id();
    let known_leader = leader.leader().map(|(leader, _)| leader);
    let Some((leadership, _)) = leader.leadership_mut() else {
        out.decline(Refusal::NotLeader { leader: known_leader });
        return;
    };
    if to == id {
        return; // Already done.
    }
    match &leadership.transfer {
        Some(other) if other.to != Some(to) => out.decline(Refusal::Busy),
        // A repeated request does not extend the time for which writes are refused.
        Some(_) => {}
        None => leadership.transfer = Some(Transfer { to: Some(to), since: now, asked: None }),
    }
}
