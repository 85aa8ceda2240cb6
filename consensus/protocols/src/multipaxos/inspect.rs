//! Read access for oracles with a global view, never for decisions.

use synod_core::{Index, Role};

use super::{Ballot, MultiPaxos, Part};

impl MultiPaxos {
    /// The role, and the highest promised ballot. A learner counts as a follower, which avoids a look at the
    /// members.
    #[must_use]
    pub fn role_and_term(&self) -> (Role, Ballot) {
        let role = match &self.part {
            Part::Leader(_) => Role::Leader,
            Part::Scout(_) => Role::Candidate,
            Part::Probing(_) => Role::PreCandidate,
            Part::Follower => Role::Follower,
        };
        (role, self.promised)
    }

    /// The last slot known to be decided.
    #[must_use]
    pub fn decided(&self) -> Index {
        self.decided
    }

    /// The ballot of the accepted value in this slot; `None` if there is no value, or it is no longer kept.
    #[must_use]
    pub fn accepted_at(&self, at: Index) -> Option<Ballot> {
        self.slots.ballot(at)
    }

    /// The last slot that is no longer kept.
    #[must_use]
    pub fn base(&self) -> Index {
        self.slots.base()
    }
}
