//! The oracle for leases: none expires before the time that was promised, and an expired one leaves
//! no keys.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{CommandId, NodeId, Time};
use synod_sim::faults::FaultKind;
use synod_sim::oracle::ledger::Broken;
use synod_sim::swarm::Plan;

use super::history::LeaseTiming;
use super::{Answer, Ask, Ended, Record, Said, SimulatedStore};

/// What a successful grant or renewal promises.
#[derive(Clone, Copy, Debug)]
struct LeaseTerm {
    /// In seconds.
    ttl: i64,
    /// The earliest time of expiry.
    until: Time,
}

/// Compares the expiry of each lease with what its client was promised.
pub(super) struct LeaseOracle {
    terms: BTreeMap<i64, LeaseTerm>,
    /// The proposed revocations of expired leases.
    expiries: BTreeMap<CommandId, i64>,
    drift_ppm: u32,
    clocks_jump: bool,
}

impl LeaseOracle {
    pub(super) fn new(plan: &Plan) -> LeaseOracle {
        LeaseOracle {
            terms: BTreeMap::new(),
            expiries: BTreeMap::new(),
            drift_ppm: plan.drift_ppm,
            clocks_jump: plan.faults.has(FaultKind::Jump),
        }
    }

    /// A fast clock expires leases early by its drift. This oracle allows for that, and the checker
    /// does not.
    pub(super) fn timing(&self) -> LeaseTiming {
        if self.drift_ppm > 0 || self.clocks_jump {
            LeaseTiming::NotJudged
        } else {
            LeaseTiming::Judged
        }
    }

    /// Records the promised term of a lease, from the time of the client's request.
    pub(super) fn completed(&mut self, record: &Record) {
        // Only a successful reply promises anything.
        let Ended::Said(Said { answer, .. }) = record.ended else { return };
        if matches!(answer, Answer::Error(_)) {
            return;
        }
        let (id, ttl) = match record.ask {
            Ask::Grant { id, ttl } => (id, ttl),
            Ask::KeepAlive { id } => match self.terms.get(&id) {
                Some(term) => (id, term.ttl),
                None => return,
            },
            _ => return,
        };
        // The leader's clock may run fast by the plan's drift: a lease may be shorter by that
        // share, and no more.
        let nanos = u128::from(ttl.unsigned_abs()) * 1_000_000_000 * 1_000_000;
        let nanos = nanos / (1_000_000 + u128::from(self.drift_ppm));
        let until = record.invoked + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let term = self.terms.entry(id).or_insert(LeaseTerm { ttl, until });
        term.until = term.until.max(until);
    }

    /// Records that a member has proposed `command` because it considers the lease expired.
    pub(super) fn expiring(&mut self, command: CommandId, lease: i64) {
        self.expiries.insert(command, lease);
    }

    /// Checks that a lease had expired when its revocation is first applied.
    pub(super) fn applied(
        &mut self,
        now: Time,
        node: NodeId,
        command: CommandId,
        machine: &SimulatedStore,
    ) -> Result<(), Broken> {
        let Some(lease) = self.expiries.remove(&command) else { return Ok(()) };
        if machine.holds_keys_of(lease) {
            let what = format!("{node:?} revoked lease {lease}, and still has keys of it");
            return Err(("leases take their keys along", what));
        }
        match self.terms.get(&lease) {
            Some(term) if now < term.until && !self.clocks_jump => {
                let early = term.until.since(now);
                Err((
                    "leases never end early",
                    format!("lease {lease} of {} s ends {early:?} early", term.ttl),
                ))
            }
            _ => Ok(()),
        }
    }
}
