//! Read access for oracles with a global view, never for decisions.

use synod_core::{Index, Members, Role};

use super::{Entry, Part, Raft, Term};

impl Raft {
    /// Role and term. A learner counts as a follower, which avoids a look at the members.
    #[must_use]
    pub fn role_and_term(&self) -> (Role, Term) {
        let role = match &self.part {
            Part::Leader(_) => Role::Leader,
            Part::Candidate(_) => Role::Candidate,
            Part::PreCandidate(_) => Role::PreCandidate,
            Part::Follower => Role::Follower,
        };
        (role, self.term)
    }

    /// The entries in memory, by ascending index.
    pub fn entries(&self) -> impl Iterator<Item = (Index, &Entry)> {
        self.log.after(self.log.base().index)
    }

    /// The term of the entry at `index`, for kept entries and the one before them.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The configuration in force at `index`, which must be kept.
    #[must_use]
    pub fn members_at(&self, index: Index) -> &Members {
        self.log.configurations().at(index)
    }

    /// The first kept index.
    #[must_use]
    pub fn first(&self) -> Index {
        self.log.first()
    }

    /// The log is durable up to here.
    #[must_use]
    pub fn durable(&self) -> Index {
        self.disk.durable_index()
    }
}
