//! Changes of users and roles, with etcd's rules and errors.
//!
//! A change raises the auth revision, so that requests which were admitted before it are refused.
//! Enabling authentication and logging in do not raise it.

use bytes::Bytes;

use super::Auth;
use super::tokens::{self, Tokens};
use super::users::{AuthState, Permission, ROOT, User};
use crate::error::OpError;

/// A change of users and roles, or a login.
#[derive(Clone, PartialEq, Eq)]
pub enum AuthOp {
    /// Enables authentication.
    Enable,
    /// Disables authentication: every client may do everything.
    Disable,
    /// Adds a user.
    UserAdd {
        /// The user's name.
        name: String,
        /// As in [`User::password`].
        password: Bytes,
        /// As in [`User::no_password`].
        no_password: bool,
    },
    /// Removes a user.
    UserDelete {
        /// The user's name.
        name: String,
    },
    /// Changes a password, and ends the user's logins. A user with `no_password` still has no
    /// password afterwards.
    UserPassword {
        /// The user.
        name: String,
        /// The bcrypt hash of the new password.
        password: Bytes,
    },
    /// Gives a role to a user.
    UserGrant {
        /// The user.
        name: String,
        /// The role.
        role: String,
    },
    /// Takes a role from a user.
    UserRevoke {
        /// The user.
        name: String,
        /// The role.
        role: String,
    },
    /// Adds a role.
    RoleAdd {
        /// The role's name.
        role: String,
    },
    /// Deletes a role, and takes it from all users.
    RoleDelete {
        /// The role's name.
        role: String,
    },
    /// Gives a permission to a role. It replaces the role's permission for exactly the same
    /// interval.
    RoleGrant {
        /// The role.
        role: String,
        /// The permission.
        permission: Permission,
    },
    /// Takes a permission from a role.
    RoleRevoke {
        /// The role.
        role: String,
        /// The interval's key, exactly as it was granted.
        key: Bytes,
        /// The interval's end, exactly as it was granted.
        range_end: Bytes,
    },
    /// A user has authenticated with its password and gets a token.
    Login {
        /// The user.
        name: String,
        /// The digest of the token.
        token: tokens::Digest,
        /// The auth revision at which the password was checked.
        revision: u64,
    },
}

/// Omits password hashes and tokens, so that they cannot end up in logs.
impl std::fmt::Debug for AuthOp {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            AuthOp::Enable => out.write_str("Enable"),
            AuthOp::Disable => out.write_str("Disable"),
            AuthOp::UserAdd { name, .. } => write!(out, "UserAdd({name:?})"),
            AuthOp::UserDelete { name } => write!(out, "UserDelete({name:?})"),
            AuthOp::UserPassword { name, .. } => write!(out, "UserPassword({name:?})"),
            AuthOp::UserGrant { name, role } => write!(out, "UserGrant({name:?}, {role:?})"),
            AuthOp::UserRevoke { name, role } => write!(out, "UserRevoke({name:?}, {role:?})"),
            AuthOp::RoleAdd { role } => write!(out, "RoleAdd({role:?})"),
            AuthOp::RoleDelete { role } => write!(out, "RoleDelete({role:?})"),
            AuthOp::RoleGrant { role, permission } => {
                write!(out, "RoleGrant({role:?}, {permission:?})")
            }
            AuthOp::RoleRevoke { role, key, range_end } => {
                write!(out, "RoleRevoke({role:?}, {key:?}, {range_end:?})")
            }
            AuthOp::Login { name, revision, .. } => write!(out, "Login({name:?}, {revision})"),
        }
    }
}

/// Whether a change raises the auth revision, or why it is refused.
type ChangeResult = Result<bool, OpError>;

impl Auth {
    /// Applies a change that was authorised before, and drops the logins that it ends.
    pub(crate) fn change(&mut self, op: &AuthOp, tokens: &mut Tokens) -> Result<(), OpError> {
        match op {
            AuthOp::UserDelete { name } | AuthOp::UserPassword { name, .. } => {
                self.change_state(op)?;
                tokens.forget_user(name);
            }
            AuthOp::Disable => {
                self.change_state(op)?;
                tokens.clear();
            }
            AuthOp::Login { name, token, revision } => {
                if !self.state.enabled {
                    return Err(OpError::AuthNotEnabled);
                }
                // The password was checked before the login was proposed, and may have changed
                // since.
                if *revision != self.state.revision {
                    return Err(OpError::AuthRevisionOld);
                }
                tokens.add(*token, name);
            }
            _ => self.change_state(op)?,
        }
        Ok(())
    }

    /// Applies a change to the replicated users and roles.
    fn change_state(&mut self, op: &AuthOp) -> Result<(), OpError> {
        let raises_revision = self.state.change(op)?;
        if raises_revision {
            self.state.revision += 1;
        }
        let changed_role = match op {
            AuthOp::RoleAdd { role }
            | AuthOp::RoleDelete { role }
            | AuthOp::RoleGrant { role, .. }
            | AuthOp::RoleRevoke { role, .. } => Some(role),
            _ => None,
        };
        self.refresh(changed_role);
        Ok(())
    }
}

impl AuthState {
    fn user(&mut self, name: &str) -> Result<&mut User, OpError> {
        self.users.get_mut(name).ok_or(OpError::UserNotFound)
    }

    fn role(&mut self, name: &str) -> Result<&mut Vec<Permission>, OpError> {
        self.roles.get_mut(name).ok_or(OpError::RoleNotFound)
    }

    /// Refuses to remove the user `root` or its role while authentication is enabled. That could
    /// leave nobody who can manage users, or disable authentication.
    fn protect_root(&self, is_root: bool) -> Result<(), OpError> {
        if self.enabled && is_root { Err(OpError::InvalidAuthManagement) } else { Ok(()) }
    }

    fn change(&mut self, op: &AuthOp) -> ChangeResult {
        match op {
            AuthOp::Enable => self.enable(),
            AuthOp::Disable => {
                let was_enabled = self.enabled;
                self.enabled = false;
                Ok(was_enabled)
            }
            AuthOp::UserAdd { name, password, no_password } => {
                self.add_user(name, password, *no_password)
            }
            AuthOp::UserDelete { name } => {
                self.protect_root(name == ROOT)?;
                self.users.remove(name).ok_or(OpError::UserNotFound)?;
                Ok(true)
            }
            AuthOp::UserPassword { name, password } => {
                let user = self.user(name)?;
                user.password = if user.no_password { Bytes::new() } else { own(password) };
                Ok(true)
            }
            AuthOp::UserGrant { name, role } => self.grant_role(name, role),
            AuthOp::UserRevoke { name, role } => {
                self.protect_root(name == ROOT && role == ROOT)?;
                let roles = &mut self.user(name)?.roles;
                let place = roles.binary_search(role).map_err(|_| OpError::RoleNotGranted)?;
                roles.remove(place);
                Ok(true)
            }
            AuthOp::RoleAdd { role } => self.add_role(role),
            AuthOp::RoleDelete { role } => {
                self.protect_root(role == ROOT)?;
                self.roles.remove(role).ok_or(OpError::RoleNotFound)?;
                for user in self.users.values_mut() {
                    user.roles.retain(|held| held != role);
                }
                Ok(true)
            }
            AuthOp::RoleGrant { role, permission } => self.grant_permission(role, permission),
            AuthOp::RoleRevoke { role, key, range_end } => {
                let held = self.role(role)?;
                let before = held.len();
                held.retain(|one| one.key != key || one.range_end != range_end);
                if held.len() < before { Ok(true) } else { Err(OpError::PermissionNotGranted) }
            }
            // Logins are not replicated state.
            AuthOp::Login { .. } => Ok(false),
        }
    }

    /// Enables authentication, if there is a user `root` to administer it. The revision need not
    /// rise: requests that were admitted before have no user name, and are refused for that.
    fn enable(&mut self) -> ChangeResult {
        let root = self.users.get(ROOT).ok_or(OpError::RootUserMissing)?;
        if !root.has_role(ROOT) {
            return Err(OpError::RootRoleMissing);
        }
        self.enabled = true;
        Ok(false)
    }

    fn add_user(&mut self, name: &str, password: &Bytes, no_password: bool) -> ChangeResult {
        if name.is_empty() {
            return Err(OpError::UserEmpty);
        }
        if self.users.contains_key(name) {
            return Err(OpError::UserExists);
        }
        let password = if no_password { Bytes::new() } else { own(password) };
        self.users.insert(name.to_owned(), User { password, no_password, roles: Vec::new() });
        Ok(true)
    }

    fn add_role(&mut self, role: &str) -> ChangeResult {
        if role.is_empty() {
            return Err(OpError::RoleEmpty);
        }
        if self.roles.contains_key(role) {
            return Err(OpError::RoleExists);
        }
        self.roles.insert(role.to_owned(), Vec::new());
        Ok(true)
    }

    /// Gives a role to a user. As in etcd, the role `root` need not exist, and granting a role
    /// twice is no error.
    fn grant_role(&mut self, name: &str, role: &str) -> ChangeResult {
        let role_exists = role == ROOT || self.roles.contains_key(role);
        let roles = &mut self.user(name)?.roles;
        if !role_exists {
            return Err(OpError::RoleNotFound);
        }
        let Err(place) = roles.binary_search_by(|held| held.as_str().cmp(role)) else {
            return Ok(false);
        };
        roles.insert(place, role.to_owned());
        Ok(true)
    }

    /// Gives a permission to a role. As in etcd, it replaces a permission for exactly the same
    /// interval.
    fn grant_permission(&mut self, role: &str, permission: &Permission) -> ChangeResult {
        if !permission.is_valid() {
            return Err(OpError::InvalidAuthManagement);
        }
        let held = self.role(role)?;
        let Permission { access, key, range_end } = permission;
        match held.iter_mut().find(|one| one.key == key && one.range_end == range_end) {
            Some(one) => one.access = *access,
            None => {
                let place =
                    held.partition_point(|one| (&one.key, &one.range_end) < (key, range_end));
                held.insert(
                    place,
                    Permission { access: *access, key: own(key), range_end: own(range_end) },
                );
            }
        }
        Ok(true)
    }
}

/// Copies bytes that will be stored. A request's bytes are a slice of a large buffer, and would
/// keep all of it in memory.
fn own(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
