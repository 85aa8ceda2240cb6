//! Read access for tests and simulations, which check invariants across all replicas.

use std::hash::{Hash as _, Hasher};

use synod_core::{Index, Role};

use super::{Ballot, MultiPaxos, Part};
use crate::ElectionTimer;
use crate::flow::Requests as _;

impl MultiPaxos {
    /// The replica's role, and the highest ballot that it has promised. A learner is reported as a
    /// follower.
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

    /// The election timer; `None` for a leader, and for a replica that may not campaign.
    #[must_use]
    pub fn election_timer(&self) -> Option<ElectionTimer> {
        let longest = self.options.election_timeout + self.options.election_jitter;
        Some(ElectionTimer { due: self.election_deadline()?, longest })
    }

    /// The last slot known to be decided.
    #[must_use]
    pub fn decided(&self) -> Index {
        self.decided
    }

    /// The ballot of the accepted value in this slot; `None` if there is no value, or it is no
    /// longer kept.
    #[must_use]
    pub fn accepted_at(&self, at: Index) -> Option<Ballot> {
        self.slots.ballot(at)
    }

    /// The last slot that is no longer kept.
    #[must_use]
    pub fn base(&self) -> Index {
        self.slots.base()
    }

    /// Writes the replica's state to `hasher`, so that a search of schedules can recognize a state
    /// that it has seen.
    ///
    /// Three fields are left out. The options never change, the random generator only spreads
    /// timeouts, and the next input replaces the latest time seen.
    pub fn hash_state(&self, hasher: &mut impl Hasher) {
        // The pattern names every field, so that a new field cannot be forgotten here.
        let MultiPaxos {
            id,
            options: _,
            rng: _,
            now: _,
            promised,
            promised_lsn,
            round_seen,
            part,
            leader,
            heard_leader,
            election_due,
            suspicions,
            seal,
            slots,
            disk,
            decided,
            delivered,
            prefix,
            leader_decided,
            owes_accepted,
            recorded,
            recording,
            durably_decided,
            clients,
            snapshots,
        } = self;
        id.hash(hasher);
        promised.hash(hasher);
        promised_lsn.hash(hasher);
        round_seen.hash(hasher);
        part.hash(hasher);
        leader.hash(hasher);
        heard_leader.hash(hasher);
        election_due.hash(hasher);
        suspicions.hash(hasher);
        seal.hash(hasher);
        slots.hash(hasher);
        disk.hash(hasher);
        decided.hash(hasher);
        delivered.hash(hasher);
        prefix.hash(hasher);
        leader_decided.hash(hasher);
        owes_accepted.hash(hasher);
        recorded.hash(hasher);
        recording.hash(hasher);
        durably_decided.hash(hasher);
        clients.hash(hasher);
        snapshots.hash(hasher);
    }
}
