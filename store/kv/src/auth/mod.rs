//! Users, roles and permissions, as in etcd: replicated state, and the checks of it.
//!
//! A user has roles, and a role has permissions for intervals of keys. While authentication is
//! enabled, a client's operation carries its user's name and the auth revision at which it was
//! admitted ([`Caller`]), and is checked again when it is applied. Every change of users and roles
//! raises the auth revision, so all replicas refuse an operation that was in progress when a
//! permission was revoked. Administrative operations are the exception: their user only has to have
//! the role `root` when they are applied. A client's operation without a name is refused. So a
//! member that proposes such an operation itself, as for an expired lease, marks it with
//! [`Caller::member`].
//!
//! | file | contents |
//! |---|---|
//! | `users` | users, roles and permissions in a plain form |
//! | `rights` | a user's permissions as merged intervals |
//! | `judge` | authorisation of requests |
//! | `change` | changes of users and roles |
//! | `directory` | users, roles and logins as a part of the store |
//! | `wire` | the encoding |
//! | [`tokens`] | logged-in users: only in memory, not replicated |

mod change;
mod directory;
mod judge;
mod rights;
pub mod tokens;
mod users;
mod wire;
#[cfg(test)]
pub(crate) use self::wire::samples;

use std::collections::BTreeMap;
use std::sync::OnceLock;

pub use self::change::AuthOp;
pub(crate) use self::directory::Directory;
use self::rights::Rights;
pub use self::rights::Touch;
pub use self::users::{Access, AuthState, Caller, Permission, ROOT, User};

/// All users and roles, with the users' permissions computed on first use.
#[derive(Clone, Debug, Default)]
pub struct Auth {
    state: AuthState,
    /// The permissions of each combination of roles that a user has, if they were computed.
    rights: BTreeMap<Vec<String>, OnceLock<Rights>>,
    /// A digest of users and roles.
    pub(crate) digest: u64,
}

impl From<AuthState> for Auth {
    fn from(state: AuthState) -> Auth {
        let mut auth = Auth { state, ..Auth::default() };
        // Roles are found by binary search, and an imported state may list them in any order.
        for user in auth.state.users.values_mut() {
            user.roles.sort_unstable();
        }
        auth.refresh(None);
        auth
    }
}

impl Auth {
    /// All users and roles.
    #[must_use]
    pub fn state(&self) -> &AuthState {
        &self.state
    }

    /// Whether authentication is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.state.enabled
    }

    /// The auth revision. Changes of users and roles raise it, and so does disabling
    /// authentication.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.state.revision
    }

    /// Whether there were never any users or roles: snapshots then leave them out.
    pub(crate) fn is_unused(&self) -> bool {
        self.state == AuthState::default()
    }

    /// Updates what is computed from the state. `changed_role` is the role whose permissions may
    /// have changed; the rights that do not depend on it are kept.
    fn refresh(&mut self, changed_role: Option<&String>) {
        self.digest = self.state.digest();
        let mut earlier = std::mem::take(&mut self.rights);
        earlier.retain(|roles, _| changed_role.is_none_or(|role| !roles.contains(role)));
        for User { roles, .. } in self.state.users.values() {
            if !self.rights.contains_key(roles) {
                self.rights.insert(roles.clone(), earlier.remove(roles).unwrap_or_default());
            }
        }
    }
}
