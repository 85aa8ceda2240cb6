//! Leases: the leader alone keeps their time, renews them, and proposes the end of those that
//! expire.
//!
//! The next leader must know how long each lease has left, so renewals are [shared](sharing) with a
//! quorum. They go through the log under PBFT, while a member is of an older release, and for a
//! long lease whose remaining time is in the log. All renewals before a flush share one notice or
//! command.

mod notice;
mod sharing;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{LeaseKeeper, Level, Managed as _, NodeId, Time};

pub(crate) use self::notice::LeaseMessage;
use self::sharing::Sharing;
use crate::changes::Origin;
use crate::mutants::Mutant;
use crate::waiters::{Reader, Writer};
use crate::{Application, Failure, Host, MemberReply, Node, Report};

/// Leases revoked at a time, twice a second; further expired ones live a little longer.
const REVOKES_MAX: usize = 500;
const REVOKE_EVERY: Duration = Duration::from_millis(500);

/// Renewals in one command.
const RENEWALS_PER_COMMAND: usize = 4096;

/// The node's part of leases.
#[derive(Default)]
pub(crate) struct LeaseState {
    /// The earliest time for the next revocations.
    revoke_at: Time,
    /// Renewals for the next command: who asked, and for which lease.
    waiting: Vec<(Origin, i64)>,
    /// The same for the next notice.
    unshared: Vec<(Origin, i64)>,
    sharing: Sharing,
    /// Those of each command in flight, with the term in which it was proposed.
    proposed: BTreeMap<u64, (u64, Vec<(Origin, i64)>)>,
    /// The last term with a known leader, and the last time at which it was known.
    led: (u64, Time),
    /// Whether a leader may renew leases without the log.
    has_unlogged_renewals: bool,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    fn with_leases<R>(&mut self, work: impl FnOnce(&mut dyn LeaseKeeper) -> R) -> Option<R> {
        self.with_state(|state| state.lease_keeper().map(work))
    }

    /// Starts or stops keeping the time of leases, after the status was read.
    pub(crate) fn observe_leases(&mut self, now: Time, leader: Option<NodeId>, term: u64) {
        let (leads, timeout) = (self.leads(), self.settings.election_timeout);
        let (last_term, led_at) = self.leasing.led;
        let is_unlogged = self.replica.protocol().may_lose_decisions()
            || self.roster.member_below(Level::BEATS).is_some();
        let was_unlogged = std::mem::replace(&mut self.leasing.has_unlogged_renewals, is_unlogged);
        // A leader that this member has missed may be of an older release. And after a long outage
        // clients need time to reconnect, so every lease gets its full TTL.
        let has_gap = leader.is_some()
            && (term > last_term + 1 || term > last_term && now.since(led_at) > timeout * 2);
        if leader.is_some() {
            self.leasing.led = (term, now);
        }
        let is_promoted = self.with_leases(|leases| {
            if is_unlogged || was_unlogged || has_gap {
                leases.assume_renewed(now);
            }
            let was_leading = leases.is_leading();
            match (leads, was_leading) {
                (true, false) => leases.promote(now, timeout),
                (false, true) => leases.demote(),
                _ => {}
            }
            leads && !was_leading
        });
        // A deposed leader refuses its waiting renewals at once, so that they reach its successor.
        self.is_flush_due |=
            !leads && self.leasing.sharing.has_unnoted() && !Mutant::DeposedKeepsRenewals.is_on();
        if !leads || is_promoted == Some(true) {
            self.seen.inherited = leads.then_some(self.seen.last);
        }
        if is_promoted == Some(true) {
            self.begin_survey(now, last_term);
        }
    }

    /// Whether this new leader has yet to apply what its predecessor proposed, which may grant or
    /// revoke a lease.
    pub(crate) fn awaits_inheritance(&mut self) -> bool {
        // Under PBFT the log may end with positions that are never decided. A barrier ends the wait
        // then.
        self.seen.inherited.is_some_and(|end| self.replica.applied().0 < end)
            && !Mutant::RenewsBeforeApplying.is_on()
            && self.confirm_inheritance()
            || self.leasing.sharing.is_surveying()
    }

    /// Starts a barrier, unless one has shown that this leader has applied all decisions of earlier
    /// ones.
    fn confirm_inheritance(&mut self) -> bool {
        let Some(end) = self.seen.inherited else { return false };
        self.readers.push(Reader::Inheritance(end));
        self.is_flush_due = true;
        true
    }

    pub(crate) fn renew_lease(&mut self, now: Time, origin: Origin, lease: i64) {
        let Some(renewal) = self.with_leases(|leases| leases.renew(lease, now)).flatten() else {
            return self.respond(origin, MemberReply::NoLease);
        };
        let is_logged = self.settings.level >= Level::BEATS
            && !self.replica.protocol().may_lose_decisions()
            && !Mutant::RenewsWithoutLog.is_on();
        if is_logged {
            self.is_flush_due = true;
            let is_shared = self.shares_renewals() && !renewal.has_checkpoint;
            let queue =
                if is_shared { &mut self.leasing.unshared } else { &mut self.leasing.waiting };
            return queue.push((origin, lease));
        }
        if renewal.has_checkpoint
            && let Some(payload) = self.with_leases(|leases| leases.renewal_command(&[lease]))
        {
            self.submit_anywhere(payload);
        }
        self.respond(origin, renewed(renewal.ttl));
    }

    pub(crate) fn flush_renewals(&mut self, now: Time) {
        for renewals in std::mem::take(&mut self.leasing.unshared).chunks(RENEWALS_PER_COMMAND) {
            match self.leads() && !self.leasing.sharing.is_surveying() {
                true => self.notify(now, renewals.to_vec()),
                false => renewals
                    .iter()
                    .for_each(|(origin, _)| self.respond(*origin, MemberReply::NotLeader)),
            }
        }
        self.settle_notices(now);
        for renewals in std::mem::take(&mut self.leasing.waiting).chunks(RENEWALS_PER_COMMAND) {
            let ids: Vec<i64> = renewals.iter().map(|(_, lease)| *lease).collect();
            let Some(payload) = self.with_leases(|leases| leases.renewal_command(&ids)) else {
                return;
            };
            let number = self.submit_own(now, payload, Some(Writer::Renewals)).number;
            self.leasing.proposed.insert(number, (self.seen.status.term, renewals.to_vec()));
        }
    }

    pub(crate) fn on_renewals(&mut self, now: Time, number: u64, outcome: Result<(), Failure>) {
        if let Some((term, renewals)) = self.leasing.proposed.remove(&number) {
            self.answer_renewals(now, term, renewals, outcome);
        }
    }

    /// Only the leader that made the renewals may confirm them: another may be revoking the leases.
    fn answer_renewals(
        &mut self,
        now: Time,
        term: u64,
        renewals: Vec<(Origin, i64)>,
        outcome: Result<(), Failure>,
    ) {
        let is_confirmed = outcome.is_ok() && self.leads() && self.seen.status.term == term;
        for (origin, lease) in renewals {
            let reply = match self.lease_time(now, lease) {
                _ if !is_confirmed => MemberReply::NotLeader,
                MemberReply::Lives { granted, .. } => renewed(granted),
                gone => gone,
            };
            self.respond(origin, reply);
        }
    }

    pub(crate) fn lease_time(&mut self, now: Time, lease: i64) -> MemberReply {
        match self.with_leases(|leases| leases.time_left(lease, now)).flatten() {
            Some((remaining, granted)) => MemberReply::Lives { remaining, granted },
            None => MemberReply::NoLease,
        }
    }

    /// Proposes to revoke expired leases, and checkpoints the remaining time of long ones.
    pub(crate) fn expire_leases(&mut self, now: Time) {
        if self.lease_deadline().is_none_or(|due| due > now) {
            return;
        }
        // The inherited log may hold renewals, and a slow read holds new ones back.
        if self.confirm_inheritance()
            || self.leasing.sharing.is_surveying()
            || self.replica.read_wait(now) > self.settings.heartbeat
        {
            self.leasing.revoke_at = now + self.settings.heartbeat;
            return;
        }
        assert!(
            self.leads() && self.seen.inherited.is_none(),
            "only a leader that is up to date revokes leases"
        );
        self.leasing.revoke_at = now + REVOKE_EVERY;
        for (revoked, payload) in
            self.with_leases(|leases| leases.due_commands(now, REVOKES_MAX)).unwrap_or_default()
        {
            let command = self.submit_own(now, payload, None);
            if let Some(lease) = revoked {
                self.outside.host.report(Report::Expiring(command, lease));
            }
        }
    }

    pub(crate) fn lease_deadline(&mut self) -> Option<Time> {
        let due =
            self.leads().then(|| self.with_leases(|leases| leases.deadline())).flatten().flatten();
        due.map(|due| due.max(self.leasing.revoke_at))
    }
}

fn renewed(ttl: i64) -> MemberReply {
    MemberReply::Lives { remaining: Duration::from_secs(ttl.unsigned_abs()), granted: ttl }
}
