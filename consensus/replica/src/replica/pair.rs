//! What the rules of a witness need from a replica that is one of two voters.

use synod_core::{Batch, Delivery, Grant, Machine, PairStatus, Time};

use super::Replica;

impl<M: Machine> Replica<M> {
    /// The protocol's state as one of two voters. `None` during a repair: the replica may lack
    /// committed entries then, and must not decide alone.
    pub fn pair_status(&self) -> Option<PairStatus> {
        if self.repairing.is_some() { None } else { self.protocol.pair_status() }
    }

    /// Gives the protocol the grant of a witness, or takes it away.
    pub fn set_grant(&mut self, now: Time, grant: Grant) {
        self.protocol.set_grant(now, grant);
    }

    /// Whether the log may hold a command with this payload that the machine has not applied.
    pub fn may_apply_later(&self, payload: &[u8]) -> bool {
        let may_hold_it = |delivery: &Delivery| match delivery {
            Delivery::Batch { batch, .. } => batch.iter().any(|command| command.payload == payload),
            Delivery::Members { .. } => false,
            Delivery::Restore(_) | Delivery::Special(_) => true,
        };
        self.repairing.is_some()
            || self.backlog.iter().chain(self.protocol.deliveries()).any(may_hold_it)
            || self.protocol.may_deliver_later(payload)
    }

    /// Appends these commands as one entry, before any other input. The replica must lead.
    pub fn propose_at_once(&mut self, now: Time, batch: Batch) {
        assert_eq!(self.status().leader, Some(self.id), "only a leader appends");
        self.protocol.propose_as_leader(now, batch);
    }

    /// Says whether the other voter of a pair may have committed entries by itself. If so, this
    /// replica's log does not show what a damaged peer has lost.
    pub fn set_may_lack_commits(&mut self, may_lack_commits: bool) {
        self.may_lack_commits = may_lack_commits;
    }
}
