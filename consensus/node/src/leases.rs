//! Leases: the leader alone keeps their time, renews them, and proposes the end of those that expire.

use std::time::Duration;

use synod_core::{Described, Time};
use synod_kv::op::Op;

use crate::waiters::Reader;
use crate::{HasStore, Host, MemberReply, Node, Report};

/// Leases revoked at a time, twice a second; further expired ones live a little longer.
const REVOKES_MAX: usize = 500;
const REVOKE_EVERY: Duration = Duration::from_millis(500);

impl<P: Described, M: HasStore, H: Host<P, M>> Node<P, M, H> {
    /// Whether this new leader has yet to apply what its predecessor proposed, which may grant or revoke a lease.
    pub(crate) fn awaits_inheritance(&mut self) -> bool {
        let Some(end) = self.seen.inherited.filter(|end| self.replica.applied().0 < *end) else {
            return false;
        };
        // Under PBFT the log may end with positions that are never decided. A barrier ends the wait then.
        self.readers.push(Reader::Inheritance(end));
        self.is_flush_due = true;
        true
    }

    pub(crate) fn renew_lease(&mut self, now: Time, lease: i64) -> MemberReply {
        let Some(renewed) = self.with_store(|store| store.lessor().renew(lease, now)) else {
            return MemberReply::NoLease;
        };
        if let Some(checkpoint) = &renewed.checkpoint {
            self.submit_anywhere(checkpoint);
        }
        MemberReply::Lives {
            remaining: Duration::from_secs(renewed.ttl.unsigned_abs()),
            granted: renewed.ttl,
        }
    }

    pub(crate) fn lease_time(&mut self, now: Time, lease: i64) -> MemberReply {
        self.with_store(|store| {
            let granted = store.leases().get(lease).map(|lease| lease.ttl);
            match (granted, store.lessor().remaining(lease, now)) {
                (Some(granted), Some(remaining)) => MemberReply::Lives { remaining, granted },
                _ => MemberReply::NoLease,
            }
        })
    }

    /// Proposes to revoke expired leases, and checkpoints the remaining time of long ones.
    pub(crate) fn expire_leases(&mut self, now: Time) {
        if self.lease_deadline().is_none_or(|due| due > now) {
            return;
        }
        self.revoke_at = now + REVOKE_EVERY;
        let (expired, checkpoint) = self.with_store(|store| {
            let lessor = store.lessor();
            lessor.advance(now);
            (lessor.expired(now, REVOKES_MAX), lessor.checkpoint(now, REVOKES_MAX))
        });
        for id in expired {
            let revoke = self.with_store(|store| store.by_member(Op::LeaseRevoke { id }));
            let command = self.submit_own(now, &revoke, None);
            self.outside.host.report(Report::Expiring(command, id));
        }
        if let Some(checkpoint) = checkpoint {
            self.submit_own(now, &checkpoint, None);
        }
    }

    pub(crate) fn lease_deadline(&mut self) -> Option<Time> {
        let due = self.leads().then(|| self.with_store(|store| store.lessor().deadline())).flatten();
        due.map(|due| due.max(self.revoke_at))
    }
}
