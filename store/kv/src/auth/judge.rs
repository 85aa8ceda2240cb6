//! Authorisation: checked by the services, and again when an operation is applied.
//!
//! The rules are etcd's. A transaction needs the permissions for both of its branches and all
//! nested ones, so that a refusal reveals nothing about the compares. A put with a lease needs
//! write permission for all keys of that lease, because revoking the lease deletes them.

use std::ops::Bound;

use bytes::Bytes;

use super::rights::{Rights, Touch};
use super::{Auth, Caller};
use crate::error::OpError;
use crate::interval::NO_END;
use crate::lease::Leases;
use crate::op::{DeleteRange, Op, Put, RangeRequest, Txn, TxnOp};
use crate::usage::UsageScope;
use crate::watch::WatchRequest;

impl Auth {
    /// A user's permissions, if the user exists.
    fn rights(&self, name: &str) -> Option<&Rights> {
        let user = self.state.users.get(name)?;
        Some(self.rights.get(&user.roles)?.get_or_init(|| Rights::of(user, &self.state)))
    }

    /// Checks a caller's access to an interval of keys.
    ///
    /// # Errors
    /// The errors of [`Auth::known`], and then [`OpError::PermissionDenied`].
    pub fn touch(
        &self,
        caller: &Caller,
        touch: Touch,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), OpError> {
        if !self.state.enabled {
            return Ok(());
        }
        self.known(caller)?;
        let allowed =
            self.rights(&caller.name).is_some_and(|rights| rights.allow(touch, key, range_end));
        if allowed { Ok(()) } else { Err(OpError::PermissionDenied) }
    }

    /// Checks that a caller has a user name, and was admitted at the present auth revision.
    ///
    /// # Errors
    /// [`OpError::UserEmpty`] or [`OpError::AuthRevisionOld`].
    pub fn known(&self, caller: &Caller) -> Result<(), OpError> {
        if !self.state.enabled {
            return Ok(());
        }
        if caller.name.is_empty() {
            return Err(OpError::UserEmpty);
        }
        // The password may have changed since, or the name may belong to another user now.
        if caller.revision < self.state.revision {
            return Err(OpError::AuthRevisionOld);
        }
        Ok(())
    }

    /// Checks that a caller has the role `root`, at any auth revision.
    ///
    /// # Errors
    /// [`OpError::UserEmpty`], [`OpError::UserNotFound`] or [`OpError::PermissionDenied`].
    pub fn administer(&self, caller: &Caller) -> Result<(), OpError> {
        if !self.state.enabled {
            return Ok(());
        }
        if caller.name.is_empty() {
            return Err(OpError::UserEmpty);
        }
        match self.rights(&caller.name) {
            None => Err(OpError::UserNotFound),
            Some(rights) if rights.is_root() => Ok(()),
            Some(_) => Err(OpError::PermissionDenied),
        }
    }

    /// Checks whether a caller may read an interval.
    ///
    /// # Errors
    /// As [`Auth::touch`].
    pub fn read(&self, caller: &Caller, range: &RangeRequest) -> Result<(), OpError> {
        self.touch(caller, Touch::Read, &range.key, &range.range_end)
    }

    /// The part of a prefix that a caller may read, to which a usage report is limited.
    ///
    /// # Errors
    /// As [`Auth::touch`]. The permission is denied only if the caller may read no key with the
    /// prefix.
    pub fn usage_scope(&self, caller: &Caller, prefix: Bytes) -> Result<UsageScope, OpError> {
        self.known(caller)?;
        let rights = self.rights(&caller.name);
        if !self.state.enabled || rights.is_some_and(Rights::is_root) {
            return Ok(UsageScope::of(prefix));
        }
        UsageScope::within(prefix, rights.map_or(&[], Rights::readable))
            .ok_or(OpError::PermissionDenied)
    }

    /// Checks whether a caller may watch an interval.
    ///
    /// # Errors
    /// As [`Auth::touch`].
    pub fn watch(&self, caller: &Caller, request: &WatchRequest) -> Result<(), OpError> {
        // The watch hub replaces an empty key by the lowest key, one zero byte, which is the value
        // of `NO_END`. The interval that is checked must be the one that is watched.
        let key = if request.key.is_empty() { NO_END } else { &request.key[..] };
        self.touch(caller, Touch::Read, key, &request.range_end)
    }

    /// Checks a caller's access to all keys of a lease; a lease that does not exist has none.
    ///
    /// # Errors
    /// As [`Auth::touch`].
    pub fn lease(
        &self,
        caller: &Caller,
        touch: Touch,
        leases: &Leases,
        id: i64,
    ) -> Result<(), OpError> {
        if !self.state.enabled {
            return Ok(());
        }
        self.known(caller)?;
        let Some(lease) = leases.get(id) else { return Ok(()) };
        let first = |from: Bound<&[u8]>| leases.attached(lease, from).next();
        let allowed = match self.rights(&caller.name) {
            Some(rights) => rights.allow_all(touch, first),
            None => first(Bound::Unbounded).is_none(),
        };
        if allowed { Ok(()) } else { Err(OpError::PermissionDenied) }
    }

    fn put(&self, caller: &Caller, leases: &Leases, put: &Put) -> Result<(), OpError> {
        self.touch(caller, Touch::Write, &put.key, b"")?;
        if put.lease != 0 {
            self.lease(caller, Touch::Write, leases, put.lease)?;
        }
        // The previous pair reveals a value.
        if put.flags.prev_kv {
            self.touch(caller, Touch::Read, &put.key, b"")?;
        }
        Ok(())
    }

    fn delete(&self, caller: &Caller, delete: &DeleteRange) -> Result<(), OpError> {
        self.touch(caller, Touch::Write, &delete.key, &delete.range_end)?;
        if delete.prev_kv {
            self.touch(caller, Touch::Read, &delete.key, &delete.range_end)?;
        }
        Ok(())
    }

    /// Checks whether a caller may run a transaction, with either branch.
    ///
    /// # Errors
    /// As [`Auth::touch`].
    pub fn txn(&self, caller: &Caller, leases: &Leases, txn: &Txn) -> Result<(), OpError> {
        for compare in &txn.compare {
            self.touch(caller, Touch::Read, &compare.key, &compare.range_end)?;
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Range(range) => self.read(caller, range)?,
                TxnOp::Put(put) => self.put(caller, leases, put)?,
                TxnOp::DeleteRange(delete) => self.delete(caller, delete)?,
                TxnOp::Txn(inner) => self.txn(caller, leases, inner)?,
                TxnOp::Empty => {}
            }
        }
        // An empty transaction touches no key, but still needs a user.
        self.known(caller)
    }

    /// Checks whether a caller may run an operation.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn judge(&self, caller: &Caller, leases: &Leases, op: &Op) -> Result<(), OpError> {
        match op {
            Op::Put(put) => self.put(caller, leases, put),
            Op::DeleteRange(delete) => self.delete(caller, delete),
            Op::Txn(txn) => self.txn(caller, leases, txn),
            Op::LeaseGrant { .. } => self.known(caller),
            Op::LeaseRevoke { id } => self.lease(caller, Touch::Write, leases, *id),
            Op::Compact { .. }
            | Op::Auth(_)
            | Op::PrefixQuota { .. }
            | Op::Alarm(_)
            | Op::LeaseCheckpoint { .. }
            | Op::MemberPublish { .. }
            | Op::MemberForget { .. }
            | Op::SkipRevisions { .. }
            | Op::SetQuota { .. } => self.administer(caller),
            // Neither may be nested.
            Op::Once(_) | Op::Signed(_) => Err(OpError::Malformed),
        }
    }
}
