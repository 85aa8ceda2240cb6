//! Drives the [leases](crate::leases), and connects them to the timers in the state machine.

use synod_core::{LeaseKeeper, Managed as _, Time};

use super::Node;
use crate::effects::Origin;
use crate::leases::{RENEWALS_PER_COMMAND, REVOKES_MAX, RenewalRequest};
use crate::waiters::Writer;
use crate::{Application, Host, MemberReply, Report};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Runs `work` with the timers of leases. Returns `None` if the state machine has no leases.
    pub(super) fn with_timers<R>(
        &mut self,
        work: impl FnOnce(&mut dyn LeaseKeeper) -> R,
    ) -> Option<R> {
        self.with_state(|state| state.lease_keeper().map(work))
    }

    /// Starts or stops keeping the time of leases, after the status was read.
    pub(super) fn observe_leases(&mut self, now: Time) {
        let role = self.drive(now, |parts, view, _| parts.leases.timer_role(view));
        let is_promoted = self.with_timers(|timers| role.apply(now, timers)).unwrap_or(false);
        self.drive(now, |parts, view, out| parts.leases.on_status(view, is_promoted, out));
    }

    /// Handles a request to renew a lease.
    pub(super) fn renew_lease(&mut self, now: Time, origin: Origin, lease: i64) {
        if let Err(refusal) = self.check_lease_request(now, lease) {
            self.respond(origin, refusal);
            return;
        }
        if !self.try_to_renew(now, origin, lease) {
            self.respond(origin, MemberReply::NoLease);
        }
    }

    /// Begins a renewal without a read barrier, if this member leads and has the lease. A quorum
    /// then confirms its leadership before the reply. Returns whether it has begun.
    pub(super) fn renew_as_leader(&mut self, now: Time, origin: Origin, lease: i64) -> bool {
        self.leads()
            && !self.parts.liveness.is_isolated()
            && !self.replica.protocol().may_lose_decisions()
            && self.check_lease_request(now, lease).is_ok()
            && self.try_to_renew(now, origin, lease)
    }

    /// Returns false if this member has no running timer for the lease.
    fn try_to_renew(&mut self, now: Time, origin: Origin, lease: i64) -> bool {
        let renewal = self.with_timers(|timers| timers.renew(lease, now)).flatten();
        let Some(renewal) = renewal else { return false };
        self.drive(now, |parts, view, out| {
            parts.leases.on_renewed(view, RenewalRequest { origin, lease }, renewal, out);
        });
        true
    }

    /// Handles a request for the remaining time of a lease.
    pub(super) fn report_time_left(&mut self, now: Time, origin: Origin, lease: i64) {
        let reply = match self.check_lease_request(now, lease) {
            Ok(()) => self.time_left(now, lease),
            Err(refusal) => refusal,
        };
        self.respond(origin, reply);
    }

    /// Refuses a request that this member's state is too old to answer. The sender repeats it.
    fn check_lease_request(&mut self, now: Time, lease: i64) -> Result<(), MemberReply> {
        let is_ready = self.drive(now, |parts, view, out| parts.leases.check_ready(view, out));
        if !is_ready {
            return Err(MemberReply::NotLeader);
        }
        // The grant may wait here behind a read from the disk, although another member has applied
        // it and answered the client.
        if self.replica.awaits_read() && self.time_left(now, lease) == MemberReply::NoLease {
            return Err(MemberReply::NotLeader);
        }
        Ok(())
    }

    fn time_left(&mut self, now: Time, lease: i64) -> MemberReply {
        match self.with_timers(|timers| timers.time_left(lease, now)).flatten() {
            Some((remaining, granted)) => MemberReply::Lives { remaining, granted },
            None => MemberReply::NoLease,
        }
    }

    /// Sends or proposes the renewals since the last flush.
    pub(super) fn flush_renewals(&mut self, now: Time) {
        // Each step sees the timers as the step before has left them.
        self.drive(now, |parts, view, out| parts.leases.share_renewals(view, out));
        self.drive(now, |parts, view, out| parts.leases.meet_notice_deadline(view, out));
        self.drive(now, |parts, view, out| parts.leases.settle_notices(view, out));

        for requests in self.parts.leases.take_unlogged().chunks(RENEWALS_PER_COMMAND) {
            let leases: Vec<i64> = requests.iter().map(|request| request.lease).collect();
            let Some(payload) = self.with_timers(|timers| timers.renewal_command(&leases)) else {
                return;
            };
            let command = self.submit_own(now, payload, Some(Writer::Renewals));
            self.parts.leases.on_proposed(command.number, self.status().term, requests.to_vec());
        }
    }

    /// Proposes to revoke expired leases, and checkpoints the remaining time of long leases.
    pub(super) fn expire_leases(&mut self, now: Time) {
        let is_due = self.drive(now, |parts, view, out| parts.leases.begin_revocations(view, out));
        if !is_due {
            return;
        }
        let commands = self.with_timers(|timers| timers.due_commands(now, REVOKES_MAX));
        for (revoked, payload) in commands.unwrap_or_default() {
            let command = self.submit_own(now, payload, None);
            if let Some(lease) = revoked {
                self.outside.host.report(Report::Expiring(command, lease));
            }
        }
    }
}
