//! The audit lines for deletions of many keys, and for the write that fills the store.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use parking_lot::Mutex;
use synod_kv::Store;
use synod_kv::op::{Alarm, AlarmKind, DeleteRange, Op, OpReply, RangeRequest};

use super::Service;
use super::caller::Requester;
use crate::audit::{AuditLine, may_take_effect};
use crate::call::origin::Origin;
use crate::deletions::{self, Deleter, MANY_KEYS, RecentDeletions};
use crate::status::Status;

/// What the member has logged recently.
pub(super) struct DataAudit {
    deletions: Mutex<RecentDeletions>,
    /// Whether the active NOSPACE alarm of this member has its line.
    is_alarm_logged: AtomicBool,
}

impl DataAudit {
    pub(super) fn new(store: &Store) -> DataAudit {
        // An alarm from before the start was not raised by the next write that it refuses.
        let is_alarm_logged = AtomicBool::new(!store.alarms().is_empty());
        DataAudit { deletions: Mutex::default(), is_alarm_logged }
    }
}

/// A request in flight that may delete many keys. If its call ends without an outcome, dropping it
/// logs it as unconfirmed.
struct PendingDeletion<'a> {
    service: &'a Service,
    origin: &'a Origin,
    op: &'a Op,
    /// Whether this member had many of the request's keys before it was proposed.
    has_many_keys: bool,
    /// Why the outcome is unknown; `None` once it is known.
    doubt: Option<String>,
}

impl Drop for PendingDeletion<'_> {
    fn drop(&mut self) {
        let Some(why) = self.doubt.as_ref().filter(|_| self.has_many_keys) else { return };
        let delete = deletions::deletions_in(self.op).first().copied();
        if self.service.admit_deletion(self.origin, delete, MANY_KEYS, None) {
            AuditLine::of_deletion(self.op, delete).by_client(self.origin).log_unconfirmed(why);
        }
    }
}

impl Service {
    /// Proposes a request that may delete many keys, and logs it if it has. The revocation of a
    /// lease is such a request.
    pub(super) async fn propose_deletion(
        &self,
        who: &Requester,
        origin: &Origin,
        op: Op,
    ) -> Result<(i64, OpReply), Status> {
        let keys_before = self.keys_at_risk(&op);
        let mut pending = PendingDeletion {
            service: self,
            origin,
            op: &op,
            has_many_keys: keys_before >= MANY_KEYS,
            doubt: Some("the call has ended".to_owned()),
        };
        let outcome = self.propose(who, op.clone()).await;
        pending.doubt = match &outcome {
            Err(error) if may_take_effect(error) => Some(error.message.to_string()),
            _ => None,
        };
        drop(pending);
        let (revision, reply) = outcome?;

        let executed = deletions::executed(&op, &reply);
        let keys = match op {
            // The reply of a revocation has no count.
            Op::LeaseRevoke { .. } => keys_before,
            _ => executed.iter().map(|(_, keys)| keys).sum(),
        };
        let largest = executed.iter().rev().max_by_key(|(_, keys)| *keys);
        let largest = largest.map(|(delete, _)| *delete);
        if keys >= MANY_KEYS && self.admit_deletion(origin, largest, keys, Some(revision)) {
            let line = AuditLine::of_deletion(&op, largest).with_deleted(keys);
            line.at_revision(revision).by_client(origin).log();
        }
        Ok((revision, reply))
    }

    /// Estimates from this member's state how many keys a request deletes. For ranges it stops
    /// counting soon after [`MANY_KEYS`].
    fn keys_at_risk(&self, op: &Op) -> u64 {
        let store = self.backend.store().read();
        if let Op::LeaseRevoke { id } = op {
            return store.leases().get(*id).map_or(0, |lease| lease.keys.len() as u64);
        }
        let keys_of = |delete: &DeleteRange| {
            let range = RangeRequest {
                key: delete.key.clone(),
                range_end: delete.range_end.clone(),
                ..RangeRequest::default()
            };
            store.view().breadth(&range, MANY_KEYS as usize) as u64
        };
        deletions::deletions_in(op).into_iter().map(keys_of).sum()
    }

    /// Counts a client's deletion, and returns whether it gets its own line.
    fn admit_deletion(
        &self,
        origin: &Origin,
        delete: Option<&DeleteRange>,
        keys: u64,
        revision: Option<i64>,
    ) -> bool {
        let Some(account) = origin.account() else { return false };
        let address = &*account.name.address;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let client = Deleter { user: account.name.user.clone(), host: host.into() };
        let first_key = delete.map_or(&[][..], |delete| &delete.key);
        self.data_audit.deletions.lock().admit(Instant::now(), client, first_key, keys, revision)
    }

    /// Logs the client of a refused write if that write has raised the NOSPACE alarm. The alarm
    /// names the member that proposed the write, so that member's first refusal is the cause.
    pub(super) fn audit_refusal(&self, origin: &Origin, error: &Status) {
        if *error != synod_kv::OpError::NoSpace.into() || !self.has_own_space_alarm() {
            return;
        }
        let was_logged = self.data_audit.is_alarm_logged.swap(true, Relaxed);
        if !was_logged {
            let line = AuditLine::of_alarm("alarm raised by a write", self.own_space_alarm());
            line.at_revision(self.header_now().revision).by_client(origin).log();
        }
    }

    /// Logs the sums of the deletions that got no line, and notices a disarmed alarm.
    pub(super) fn tend_audit(&self) {
        let omitted = self.data_audit.deletions.lock().expire(Instant::now());
        for (Deleter { user, host }, sum) in omitted {
            tracing::info!(
                user = &*user,
                remote = &*host,
                requests = sum.requests,
                deleted = sum.keys,
                first_revision = sum.first_revision,
                last_revision = sum.last_revision,
                "audit: further keys deleted"
            );
        }
        if !self.has_own_space_alarm() {
            self.data_audit.is_alarm_logged.store(false, Relaxed);
        }
    }

    /// Notes that a client has raised or disarmed an alarm, which has its own line.
    pub(super) fn note_alarm_change(&self) {
        self.data_audit.is_alarm_logged.store(self.has_own_space_alarm(), Relaxed);
    }

    fn own_space_alarm(&self) -> Alarm {
        Alarm { member: self.backend.identity().member.0, kind: AlarmKind::NoSpace }
    }

    fn has_own_space_alarm(&self) -> bool {
        let alarm = self.own_space_alarm();
        self.backend.store().read().alarms().contains(&alarm)
    }
}
