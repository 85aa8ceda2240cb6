//! Users, roles and permissions in a plain form, and the user on whose behalf an operation is
//! ordered.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::interval::NO_END;

/// The user that must exist before authentication is enabled, and the role with all permissions.
pub const ROOT: &str = "root";

/// What a permission allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    /// Reading and watching.
    #[default]
    Read,
    /// Putting and deleting.
    Write,
    /// Both.
    ReadWrite,
}

impl Access {
    /// The permission type with this protobuf number.
    #[must_use]
    pub fn numbered(number: i32) -> Option<Access> {
        [Access::Read, Access::Write, Access::ReadWrite].get(usize::try_from(number).ok()?).copied()
    }
}

/// A permission for an interval of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permission {
    /// What it allows.
    pub access: Access,
    /// The key, or the interval's first.
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`](crate::op::RangeRequest::range_end).
    pub range_end: Bytes,
}

impl Permission {
    /// Whether the permission's interval has a start, and contains at least one key.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let end = &self.range_end[..];
        let has_valid_end = end.is_empty() || end == NO_END || self.key < end;
        !self.key.is_empty() && has_valid_end
    }
}

/// A user.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct User {
    /// The password's bcrypt hash; empty for a user without one.
    pub password: Bytes,
    /// Whether the user has no password and authenticates only with a certificate.
    pub no_password: bool,
    /// The names of the user's roles. They must be sorted, because `has_role` uses a binary search.
    pub roles: Vec<String>,
}

impl User {
    /// Whether the user has a role.
    #[must_use]
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.binary_search_by(|held| held.as_str().cmp(role)).is_ok()
    }
}

/// Omits the password hash, because the output ends up in logs.
impl std::fmt::Debug for User {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("User").field("roles", &self.roles).finish_non_exhaustive()
    }
}

/// All users and roles in a plain form, to be read, and to be replaced as a whole
/// ([`Store::set_auth`](crate::Store::set_auth)).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthState {
    /// Whether authentication is enabled.
    pub enabled: bool,
    /// The auth revision. Changes of users and roles raise it, and so does disabling
    /// authentication.
    pub revision: u64,
    /// The users by their names.
    pub users: BTreeMap<String, User>,
    /// The permissions of each role by its name, in the order of their keys.
    pub roles: BTreeMap<String, Vec<Permission>>,
}

/// The state of a new cluster.
impl Default for AuthState {
    fn default() -> AuthState {
        AuthState { enabled: false, revision: 1, users: BTreeMap::new(), roles: BTreeMap::new() }
    }
}

/// The user on whose behalf an operation is ordered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The user's name; empty for a member.
    pub name: String,
    /// The auth revision at which the operation was admitted.
    pub revision: u64,
}

impl Caller {
    /// The caller for a member's own operations. No permission is checked for it, so a client's
    /// operation must never be proposed with an empty name.
    #[must_use]
    pub fn member() -> Caller {
        Caller::default()
    }

    pub(crate) fn is_member(&self) -> bool {
        self.name.is_empty()
    }
}
