//! Users, roles and logins as a part of the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::tokens::Tokens;
use super::{Auth, AuthOp, AuthState};
use crate::error::OpError;
use crate::lease::Leases;
use crate::op::Signed;

/// The store's users, roles and logins.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    /// A copy of `auth.is_enabled()`, because every write checks it.
    pub(crate) is_guarded: bool,
    pub(crate) auth: Arc<Auth>,
    pub(crate) tokens: Tokens,
    /// The same as `is_guarded`, for readers without access to the store.
    pub(crate) switch: Arc<AtomicBool>,
}

impl Directory {
    /// Takes over the users and roles of another state, and returns whether they differ. If they
    /// do, drops all logins, because a name may belong to another user there.
    pub(crate) fn replace(&mut self, state: AuthState) -> bool {
        let auth = Auth::from(state);
        let differs = *self.auth.state() != *auth.state();
        if differs {
            self.auth = Arc::new(auth);
            self.tokens.clear();
            self.set_switch();
        }
        differs
    }

    /// Changes users and roles, or adds a login. Returns whether users may have lost permissions.
    pub(crate) fn change(&mut self, change: &AuthOp) -> Result<bool, OpError> {
        let before = (self.auth.is_enabled(), self.auth.revision());
        Arc::make_mut(&mut self.auth).change(change, &mut self.tokens)?;
        let differs = (self.auth.is_enabled(), self.auth.revision()) != before;
        if differs {
            self.set_switch();
        }
        Ok(differs)
    }

    /// Updates both copies of `auth.is_enabled()`.
    fn set_switch(&mut self) {
        self.is_guarded = self.auth.is_enabled();
        self.switch.store(self.is_guarded, Relaxed);
    }

    /// Checks whether the operation's user is authorised now. A member's own operations are always
    /// allowed.
    pub(crate) fn judge(&self, signed: &Signed, leases: &Leases) -> Result<(), OpError> {
        if !self.is_guarded || signed.caller.is_member() {
            return Ok(());
        }
        self.auth.judge(&signed.caller, leases, &signed.op)
    }
}
