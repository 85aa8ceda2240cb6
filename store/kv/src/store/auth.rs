//! The store's users and roles; see [`auth`](crate::auth).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::Store;
use crate::auth::tokens::Tokens;
use crate::auth::{Auth, AuthOp, AuthState, Caller, Directory, Touch};
use crate::error::OpError;
use crate::op::{Op, OpReply, Signed, Source};
use crate::watch::WatchOwner;

impl Store {
    /// Users and roles.
    #[must_use]
    pub fn auth(&self) -> &Auth {
        &self.directory.auth
    }

    /// Whether authentication is enabled.
    #[must_use]
    pub fn is_guarded(&self) -> bool {
        self.directory.is_guarded
    }

    /// The logged-in users.
    #[must_use]
    pub fn tokens(&self) -> &Tokens {
        &self.directory.tokens
    }

    /// Whether a token that was issued to `user` at the auth revision `issued` has ended, because the
    /// password has changed or the user was deleted. Members may differ in this, so no applied
    /// operation may depend on it.
    #[must_use]
    pub fn has_token_ended(&self, user: &str, issued: u64) -> bool {
        self.directory.password_ages.has_ended(&self.directory.auth, user, issued)
    }

    /// The logged-in users, to expire logins.
    pub fn tokens_mut(&mut self) -> &mut Tokens {
        &mut self.directory.tokens
    }

    /// Whether authentication is enabled, for frequent checks without access to the store.
    #[must_use]
    pub fn auth_switch(&self) -> Arc<AtomicBool> {
        self.directory.switch.clone()
    }

    /// Replaces all users and roles, and drops all logins if anything differs. Only for a new
    /// store, or together with the rest of the state: in a running cluster the other replicas would
    /// differ.
    pub fn set_auth(&mut self, state: AuthState) {
        let has_changed = self.directory.replace(state);
        if has_changed {
            self.revoke_watchers();
        }
    }

    /// Marks an operation as a member's own. While authentication is enabled, the revocation of an
    /// expired lease would otherwise be refused for lack of a user name.
    #[must_use]
    pub fn by_member(&self, op: Op) -> Op {
        if !self.directory.is_guarded {
            return op;
        }
        Op::Signed(Box::new(Signed { caller: Caller::member(), op }))
    }

    /// Checks the caller's permissions, and returns the operation without the caller's name.
    pub(super) fn authorize<'a>(&self, op: &'a Op) -> Result<&'a Op, OpError> {
        if let Op::Signed(signed) = op {
            self.directory.judge(signed, &self.leases)?;
            return Ok(&signed.op);
        }
        // A client's request may have been admitted just before authentication was enabled.
        if self.directory.is_guarded && op.source() != Source::Members {
            return Err(OpError::UserEmpty);
        }
        Ok(op)
    }

    /// Applies a change of users and roles, or a login.
    pub(crate) fn change_auth(&mut self, change: &AuthOp) -> Result<OpReply, OpError> {
        let permissions_changed = self.directory.change(change)?;
        let only_adds = matches!(
            change,
            AuthOp::UserAdd { .. } | AuthOp::UserGrant { .. } | AuthOp::RoleAdd { .. }
        );
        if permissions_changed && !only_adds {
            self.revoke_watchers();
        }
        Ok(OpReply::Done)
    }

    /// Cancels the watchers whose users may no longer read the watched keys, or whose tokens have
    /// ended. Neither is checked for each event, so such a watcher would keep revealing values.
    fn revoke_watchers(&mut self) {
        let Directory { auth, password_ages, .. } = &self.directory;
        if !auth.is_enabled() {
            return;
        }
        self.hub.revoke(|owner, key, range_end| {
            let Some(WatchOwner { name, token_revision }) = owner else {
                return Err(OpError::UserEmpty);
            };
            // Uses the current auth revision, or every change would cancel every watcher.
            let caller = Caller { name: name.to_string(), revision: auth.revision() };
            auth.touch(&caller, Touch::Read, key, range_end)?;
            if token_revision.is_some_and(|issued| password_ages.has_ended(auth, name, issued)) {
                return Err(OpError::TokenInvalid);
            }
            Ok(())
        });
    }
}
