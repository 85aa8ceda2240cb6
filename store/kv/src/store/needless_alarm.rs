//! Keeps a write that would store nothing from raising the NOSPACE alarm, which stops the writes of
//! all clients.
//!
//! Applying a write compares its cost, which for a transaction is that of the larger branch, with
//! the store's quota before it checks anything else. That order is replicated: every release must
//! reach the same state from the same log, so it cannot change. Instead, the member that receives
//! the write takes two measures:
//!
//! 1. Before it proposes a write that would exceed the quota, it tries the write without effect
//!    ([`Store::refuse_without_alarm`]). A write that fails this trial never enters the log.
//! 2. Concurrent writes can change the outcome between the trial and the write's place in the log.
//!    Then applying the write raises the alarm, and notes that it was needless
//!    ([`Store::needless_alarm`]). The member disarms it.

use smallvec::SmallVec;
use synod_core::NodeId;

use super::Store;
use crate::error::OpError;
use crate::op::{Alarm, Op};
use crate::quota::check::{Places, Writes};
use crate::txn;

/// Why a write fails, other than that the store has no room for it.
pub(super) struct Refusal {
    error: OpError,
    /// The quotas of prefixes that the write does not fit.
    full_prefixes: Places,
}

impl From<OpError> for Refusal {
    fn from(error: OpError) -> Refusal {
        Refusal { error, full_prefixes: Places::new() }
    }
}

impl Store {
    /// Whether applying an operation now would raise the NOSPACE alarm. This is cheap enough to ask
    /// for every write.
    #[must_use]
    pub fn would_raise_alarm(&self, op: &Op) -> bool {
        self.is_over_quota(op) && self.convergent.is_none() && self.check_alarms(op).is_ok()
    }

    /// Refuses an operation that would raise the NOSPACE alarm although it would not fill the
    /// store. Call it after a read barrier, so that the refusal is linearizable.
    ///
    /// # Errors
    /// The error that the operation would get from a store with enough room. [`OpError::NoSpace`]
    /// for a transaction that exceeds the quota only with a branch that would not run.
    pub fn refuse_without_alarm(&mut self, op: &Op) -> Result<(), OpError> {
        if !self.would_raise_alarm(op) {
            return Ok(());
        }
        // The trial reveals whether keys and leases exist, so the caller's permissions come first.
        let op = self.authorize(op)?;
        // The server has checked its own limit of operations already.
        op.validate(usize::MAX)?;
        let Err(refusal) = self.try_without_effect(op) else { return Ok(()) };
        self.mvcc.quotas.count_refusals(&refusal.full_prefixes);
        Err(refusal.error)
    }

    /// The NOSPACE alarm of `member`, if a write raised it that would not have filled the store.
    #[must_use]
    pub fn needless_alarm(&self, member: NodeId) -> Option<Alarm> {
        let alarm = self.needless_alarm?;
        let is_active = alarm.member == member.0 && self.alarms.contains(&alarm);
        is_active.then_some(alarm)
    }

    /// Tries a valid operation that exceeds the store's quota. `Ok` means that only the lack of
    /// room stops it.
    pub(super) fn try_without_effect(&self, op: &Op) -> Result<(), Refusal> {
        let view = &self.mvcc.view;
        let writes = match op {
            Op::Put(put) => {
                txn::check_put(view, &self.leases, put)?;
                let kept = txn::kept_value(view, self.prefetched(), put)?;
                let value_bytes = kept.as_ref().unwrap_or(&put.value).len();
                Writes { puts: SmallVec::from([(&put.key[..], value_bytes)]), deletes: Vec::new() }
            }
            Op::Txn(txn) => {
                let path = txn::decide(view, self.prefetched(), txn)?;
                txn::check(view, &self.leases, txn, &path)?;
                let kept = txn::kept_values(view, self.prefetched(), txn, &path)?;
                txn::writes(txn, &path, &kept)
            }
            Op::LeaseGrant { id, ttl } => return Ok(self.leases.check_grant(*id, *ttl)?),
            _ => return Ok(()),
        };
        let full_prefixes = self.mvcc.quotas.exceeded_by(view, &writes);
        if !full_prefixes.is_empty() {
            return Err(Refusal { error: OpError::NoSpace, full_prefixes });
        }
        // The branch that runs may fit. The transaction still fails, because applying it would
        // count the larger one.
        if !self.exceeds_quota(txn::cost_of(&writes)) {
            return Err(OpError::NoSpace.into());
        }
        Ok(())
    }
}
