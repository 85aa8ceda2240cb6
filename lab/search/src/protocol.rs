//! What the search needs from a protocol, beyond the interface that a server uses.

use std::fmt::Debug;
use std::hash::{Hash, Hasher};

use synod_core::{Described, Protocol, Role};
use synod_protocols::multipaxos::{Ballot, MultiPaxos};
use synod_protocols::raft::{Raft, Term};

/// A protocol with a leader whose replicas can be copied and compared.
pub trait Searchable: Described + Protocol<Message: Hash> + Clone {
    /// A period with at most one leader: a term in Raft, a ballot in Multi-Paxos.
    type Term: Copy + Debug + Hash + Ord;

    /// Returns the replica's role and its current term.
    fn role_and_term(&self) -> (Role, Self::Term);

    /// Writes everything that can influence the replica's future to `hasher`.
    fn hash_state(&self, hasher: &mut impl Hasher);
}

impl Searchable for Raft {
    type Term = Term;

    fn role_and_term(&self) -> (Role, Term) {
        Raft::role_and_term(self)
    }

    fn hash_state(&self, hasher: &mut impl Hasher) {
        Raft::hash_state(self, hasher);
    }
}

impl Searchable for MultiPaxos {
    type Term = Ballot;

    fn role_and_term(&self) -> (Role, Ballot) {
        MultiPaxos::role_and_term(self)
    }

    fn hash_state(&self, hasher: &mut impl Hasher) {
        MultiPaxos::hash_state(self, hasher);
    }
}
