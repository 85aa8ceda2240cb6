//! Clients' leases: the leader alone keeps their time, renews them, and revokes those that expire.
//!
//! A client that holds a lock trusts an acknowledged renewal. So a lease must never end early, also
//! across a failover. But if every new leader restarted all timers, frequent elections would keep a
//! dead client's lock forever.
//!
//! | failure | prevented by |
//! |---|---|
//! | a new leader revokes a lease that its predecessor has just renewed | a renewal is acknowledged only when a quorum knows of it |
//! | a deposed leader renews a lease that its successor is revoking | and only if this member still leads the same term afterwards |
//! | a new leader answers or revokes from a state that lacks grants and renewals | it first applies the log that it has inherited |
//!
//! Renewals are usually [shared](sharing) in memory, which needs no sync. They go through the log
//! under PBFT, and for a long lease whose remaining time is in the log. All renewals before a flush
//! share one notice or command. Where a failover may lose committed entries anyway, the leader
//! acknowledges a renewal alone, and its successor gives every lease its full TTL.
//!
//! The [timers] themselves are in the state machine.

pub(crate) mod notice;
mod sharing;
#[cfg(test)]
mod tests;
pub(crate) mod timers;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Renewal, Time, mutant};

use self::sharing::Sharing;
use self::timers::TimerRole;
use crate::MemberReply;
use crate::effects::{Effect, Effects, Origin};
use crate::mutants::Mutant;
use crate::view::View;
use crate::waiters::BarrierPurpose;

/// Leases revoked at a time, twice a second; further expired ones live a little longer.
pub(crate) const REVOKES_MAX: usize = 500;
/// The pause between two rounds of revocations.
const REVOKE_EVERY: Duration = Duration::from_millis(500);

/// The most renewals in one command or notice.
pub(crate) const RENEWALS_PER_COMMAND: usize = 4096;

/// A request to renew a lease, and who waits for the response.
#[derive(Clone, Copy)]
pub(crate) struct RenewalRequest {
    pub(crate) origin: Origin,
    pub(crate) lease: i64,
}

/// The renewals of one command or notice, which this member made as the leader of `term`.
struct RenewalBatch {
    term: u64,
    requests: Vec<RenewalRequest>,
}

impl RenewalBatch {
    /// Acknowledges the renewals if a quorum has them. Otherwise their senders try again.
    fn answer(self, view: &View, has_quorum: bool, out: &mut Effects) {
        // If another member has been the leader meanwhile, it may be revoking these leases.
        let is_confirmed = has_quorum && view.leads() && view.status.term == self.term;
        for RenewalRequest { origin, lease } in self.requests {
            let reply = if !is_confirmed {
                MemberReply::NotLeader
            } else if let Some((_, ttl)) = view.replica.lease_time(view.now, lease) {
                renewed(ttl)
            } else {
                MemberReply::NoLease
            };
            out.push(Effect::Respond(origin, reply));
        }
    }
}

/// The renewals in progress, and what this member knows of earlier leaders' renewals.
#[derive(Default)]
pub(crate) struct Leases {
    /// The earliest time for the next revocations.
    revoke_at: Time,
    /// The renewals for the next command.
    unlogged: Vec<RenewalRequest>,
    /// The renewals in each command in flight, by the command's number.
    proposed: BTreeMap<u64, RenewalBatch>,
    sharing: Sharing,
    /// The last term with a known leader. That leader was last known at `leader_known_at`.
    leader_term: u64,
    leader_known_at: Time,
    /// The last index of the log when this member became leader. `None` on a follower, and once a
    /// read barrier has shown that all decisions of earlier leaders are applied.
    inherited: Option<u64>,
}

impl Leases {
    /// The role of the timers under a new status. The node applies it, and then calls
    /// [`Leases::on_status`].
    pub(crate) fn timer_role(&mut self, view: &View) -> TimerRole {
        let timeout = view.settings.election_timeout;
        let mut may_lack_renewals = view.replica.may_lose_decisions();
        if view.status.leader.is_some() && view.status.term > self.leader_term {
            // A leader that this member has missed may have renewed any lease. And after a long
            // outage clients need time to reconnect, so every lease gets its full TTL.
            let has_missed_term = view.status.term > self.leader_term + 1;
            let was_long_outage = view.now.since(self.leader_known_at) > timeout * 2;
            may_lack_renewals |= has_missed_term || was_long_outage;
        }
        TimerRole { leads: view.leads(), may_lack_renewals, extension: timeout }
    }

    /// Processes a new status. `is_promoted` is the result of [`TimerRole::apply`].
    pub(crate) fn on_status(&mut self, view: &View, is_promoted: bool, out: &mut Effects) {
        if is_promoted {
            self.inherited = Some(view.last_index);
            self.begin_survey(view, self.leader_term, out);
        } else if !view.leads() {
            self.inherited = None;
            // A deposed leader refuses its waiting renewals at once, so that they reach its
            // successor in time.
            let must_refuse = self.sharing.has_unnoted();
            mutant!(DeposedKeepsRenewals => let must_refuse = false);
            if must_refuse {
                out.push(Effect::Flush);
            }
        }
        if view.status.leader.is_some() {
            self.leader_term = view.status.term;
            self.leader_known_at = view.now;
        }
    }

    /// Whether this leader may answer a request about a lease. It must first apply what its
    /// predecessor proposed, which may grant or revoke that lease.
    pub(crate) fn check_ready(&self, view: &View, out: &mut Effects) -> bool {
        let unapplied_end = self.inherited.filter(|end| view.replica.applied().0 < *end);
        mutant!(RenewsBeforeApplying => let unapplied_end = None);
        if let Some(end) = unapplied_end {
            // Under PBFT the log may end with positions that are never decided. The barrier ends
            // the wait then.
            confirm_inheritance(end, out);
            return false;
        }
        !self.sharing.is_surveying()
    }

    /// Notes that this leader has applied the log that it inherited up to `end`. A barrier from an
    /// earlier leadership, with another `end`, is ignored.
    pub(crate) fn on_inheritance_barrier(&mut self, end: u64) {
        if self.inherited == Some(end) {
            self.inherited = None;
        }
    }

    /// The leader's own timer of a lease was renewed. Decides how a quorum learns of that.
    pub(crate) fn on_renewed(
        &mut self,
        view: &View,
        request: RenewalRequest,
        renewal: Renewal,
        out: &mut Effects,
    ) {
        // Where this is false, successors assume that all leases were renewed; see `timer_role`.
        let needs_quorum = !view.replica.may_lose_decisions();
        mutant!(RenewsWithoutLog => let needs_quorum = false);
        // A checkpoint has put a shorter remaining time into the log, and only a command resets it.
        let needs_command = renewal.has_checkpoint;
        if !needs_quorum {
            if needs_command {
                out.push(Effect::ProposeRenewal(request.lease));
            }
            out.push(Effect::Respond(request.origin, renewed(renewal.ttl)));
            return;
        }
        if !needs_command && sharing::uses_notices(view) {
            self.sharing.queue(request);
        } else {
            self.unlogged.push(request);
        }
        out.push(Effect::Flush);
    }

    /// Takes the renewals that the node is to propose.
    pub(crate) fn take_unlogged(&mut self) -> Vec<RenewalRequest> {
        std::mem::take(&mut self.unlogged)
    }

    /// The node has proposed these renewals in `term`, as the command with this number.
    pub(crate) fn on_proposed(&mut self, number: u64, term: u64, requests: Vec<RenewalRequest>) {
        self.proposed.insert(number, RenewalBatch { term, requests });
    }

    /// Answers the renewals in the command with this number, which was applied or has failed.
    pub(crate) fn on_command_ended(
        &mut self,
        view: &View,
        number: u64,
        is_applied: bool,
        out: &mut Effects,
    ) {
        if let Some(batch) = self.proposed.remove(&number) {
            batch.answer(view, is_applied, out);
        }
    }

    /// Returns whether the node is to revoke the expired leases now.
    pub(crate) fn begin_revocations(&mut self, view: &View, out: &mut Effects) -> bool {
        if self.revocation_deadline(view).is_none_or(|due| due > view.now) {
            return false;
        }
        if let Some(end) = self.inherited {
            confirm_inheritance(end, out);
        }
        // A lease may only seem expired. Its renewal may be in the inherited log or at a peer, or
        // may wait behind a slow read from the disk.
        let may_lack_renewals = self.inherited.is_some()
            || self.sharing.is_surveying()
            || view.replica.read_wait(view.now) > view.settings.heartbeat;
        if may_lack_renewals {
            self.revoke_at = view.now + view.settings.heartbeat;
            return false;
        }
        assert!(view.leads(), "only a leader that is up to date revokes leases");
        self.revoke_at = view.now + REVOKE_EVERY;
        true
    }

    /// When a revocation or a checkpoint is due; `None` unless this member leads and has leases.
    pub(crate) fn revocation_deadline(&self, view: &View) -> Option<Time> {
        if !view.leads() {
            return None;
        }
        let due = view.replica.lease_deadline()?;
        Some(due.max(self.revoke_at))
    }
}

/// Starts the barrier that shows that a new leader has applied all decisions of earlier leaders.
fn confirm_inheritance(end: u64, out: &mut Effects) {
    out.push(Effect::ReadBarrier(BarrierPurpose::Inheritance(end)));
    out.push(Effect::Flush);
}

/// The response for a lease that has its full TTL again, which is in seconds.
fn renewed(ttl: i64) -> MemberReply {
    MemberReply::Lives { remaining: Duration::from_secs(ttl.unsigned_abs()), granted: ttl }
}
