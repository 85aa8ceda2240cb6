//! Read access for tests and simulations, which check invariants across all replicas.

use std::hash::{Hash as _, Hasher};

use synod_core::{Index, Members, Role};

use super::{Entry, Part, Raft, Term};
use crate::ElectionTimer;
use crate::flow::Requests as _;

impl Raft {
    /// The replica's role and term. A learner is reported as a follower.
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

    /// The election timer; `None` for a leader, and for a replica that may not campaign.
    #[must_use]
    pub fn election_timer(&self) -> Option<ElectionTimer> {
        let longest = self.options.election_timeout + self.options.election_jitter;
        Some(ElectionTimer { due: self.election_deadline()?, longest })
    }

    /// The entries in memory, by ascending index.
    pub fn entries(&self) -> impl Iterator<Item = (Index, &Entry)> {
        self.log.after(self.log.base().index)
    }

    /// The term of the entry at `index`, if that entry is in memory or is the last one dropped.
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

    /// Writes the replica's state to `hasher`, so that a search of schedules can recognize a state
    /// that it has seen.
    ///
    /// Three fields are left out. The options never change, the random generator only spreads
    /// timeouts, and the next input replaces the latest time seen.
    pub fn hash_state(&self, hasher: &mut impl Hasher) {
        // The pattern names every field, so that a new field cannot be forgotten here.
        let Raft {
            id,
            options: _,
            rng: _,
            now: _,
            term,
            voted_for,
            vote_lsn,
            part,
            leader,
            heard_leader,
            election_due,
            suspicions,
            is_eager,
            gave_way_to,
            granted,
            log,
            disk,
            commit,
            delivered,
            verified,
            owes_appended,
            contradictions,
            clients,
            snapshots,
        } = self;
        id.hash(hasher);
        term.hash(hasher);
        voted_for.hash(hasher);
        vote_lsn.hash(hasher);
        part.hash(hasher);
        leader.hash(hasher);
        heard_leader.hash(hasher);
        election_due.hash(hasher);
        suspicions.hash(hasher);
        is_eager.hash(hasher);
        gave_way_to.hash(hasher);
        granted.hash(hasher);
        log.hash(hasher);
        disk.hash(hasher);
        commit.hash(hasher);
        delivered.hash(hasher);
        verified.hash(hasher);
        owes_appended.hash(hasher);
        contradictions.hash(hasher);
        clients.hash(hasher);
        snapshots.hash(hasher);
    }
}
