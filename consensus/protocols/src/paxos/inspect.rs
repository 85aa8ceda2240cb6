//! Read access for tests and simulations, which check invariants across all replicas.

use synod_core::{Index, NodeId, Role};

use super::{Ballot, Paxos, Proposal};

impl Paxos {
    /// The replica's role, which is always proposer, and the highest round that it has started in
    /// this incarnation.
    #[must_use]
    pub fn role_and_term(&self) -> (Role, u64) {
        (Role::Proposer, self.top_round)
    }

    /// Whether this replica has that ID.
    #[must_use]
    pub fn is(&self, node: NodeId) -> bool {
        self.id == node
    }

    /// Each undecided slot with any state, with its promised ballot and its accepted proposal.
    pub fn open_slots(&self) -> impl Iterator<Item = (Index, Ballot, Option<&Proposal>)> {
        let open = self.slots.from(self.decided.next()).filter(|(_, slot)| slot.chosen.is_none());
        open.map(|(at, slot)| (at, slot.promised, slot.accepted.as_ref()))
    }

    /// The number of slots in which this replica is an active proposer.
    #[must_use]
    pub fn attempts(&self) -> usize {
        self.attempts.len()
    }

    /// The acceptor's promised and accepted ballots in a slot that is still open.
    #[must_use]
    pub fn acceptor_at(&self, at: Index) -> Option<(Ballot, Option<Ballot>)> {
        if at <= self.floor() || self.slots.chosen(at).is_some() {
            return None;
        }
        let slot = self.slots.get(at);
        let accepted = slot.and_then(|slot| slot.accepted.as_ref()).map(|accepted| accepted.ballot);
        Some((slot.map_or(Ballot::ZERO, |slot| slot.promised), accepted))
    }

    /// Whether this replica could still start `ballot` in the slot `at`. For a ballot that it has
    /// already sent, that would be a bug: the ballot could get two values.
    #[must_use]
    pub fn may_begin_again(&self, at: Index, ballot: Ballot) -> bool {
        let is_open = at > self.floor() && self.slots.chosen(at).is_none();
        let seen = self.slots.get(at).map_or(Ballot::ZERO, |slot| slot.seen);
        is_open && ballot.node == self.id && self.life_of_ballots() <= ballot.life && seen < ballot
    }
}
