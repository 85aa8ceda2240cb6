//! Users, roles and logins as a part of the store.

use std::collections::BTreeMap;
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
    pub(crate) password_ages: PasswordAges,
    /// The same as `is_guarded`, for readers without access to the store.
    pub(crate) switch: Arc<AtomicBool>,
}

/// For each user, an auth revision since which its password has not changed.
///
/// This is not replicated state, and no applied operation depends on it. A member that did not
/// apply the change itself uses the revision of its snapshot. That may end a token too early, which
/// costs its client a login, but never too late.
#[derive(Debug, Default)]
pub(crate) struct PasswordAges(BTreeMap<String, u64>);

impl PasswordAges {
    /// Whether a token that was issued to `user` at the auth revision `issued` has ended, because the
    /// password has changed or the user was deleted.
    pub(crate) fn has_ended(&self, auth: &Auth, user: &str, issued: u64) -> bool {
        // A user that is unknown here may have been added at a revision that is not applied yet.
        issued < self.0.get(user).copied().unwrap_or(auth.revision())
    }

    fn note(&mut self, change: &AuthOp, revision: u64) {
        match change {
            AuthOp::UserAdd { name, .. } | AuthOp::UserPassword { name, .. } => {
                self.0.insert(name.clone(), revision);
            }
            AuthOp::UserDelete { name } => {
                self.0.remove(name);
            }
            _ => {}
        }
    }

    /// Follows the replacement of all users. Hashes are salted, so an equal hash is the same password.
    fn replace(&mut self, old: &AuthState, new: &AuthState) {
        let known = std::mem::take(&mut self.0);
        for (name, user) in &new.users {
            let is_same = old.users.get(name).is_some_and(|old| old.password == user.password);
            let since = match known.get(name) {
                Some(since) if is_same => new.revision.min(*since),
                _ => new.revision,
            };
            self.0.insert(name.clone(), since);
        }
    }
}

impl Directory {
    /// Takes over the users and roles of another state, and returns whether they differ. If they
    /// do, drops all logins, because a name may belong to another user there.
    pub(crate) fn replace(&mut self, state: AuthState) -> bool {
        let auth = Auth::from(state);
        let differs = *self.auth.state() != *auth.state();
        if differs {
            self.password_ages.replace(self.auth.state(), auth.state());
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
        self.password_ages.note(change, self.auth.revision());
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
