//! The encoding of users and roles, in commands and snapshots.

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::wire::{Reader, put_bytes, put_u64};
use synod_core::{Wire, WireError};

use super::{Access, AuthOp, AuthState, Permission, User};
use crate::fields::{put_text, text_from, unknown};

/// Users, roles, or entries of one of them; more are malformed.
const LIST_MAX: u64 = 1 << 24;

// The tags of an `AuthOp`. Logs store them, so none may be renumbered.
const ENABLE: u8 = 1;
const DISABLE: u8 = 2;
const USER_ADD: u8 = 3;
const USER_DELETE: u8 = 4;
const USER_PASSWORD: u8 = 5;
const USER_GRANT: u8 = 6;
const USER_REVOKE: u8 = 7;
const ROLE_ADD: u8 = 8;
const ROLE_DELETE: u8 = 9;
const ROLE_GRANT: u8 = 10;
const ROLE_REVOKE: u8 = 11;
const LOGIN: u8 = 12;

impl Wire for Permission {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.access as u8);
        put_bytes(out, &self.key);
        put_bytes(out, &self.range_end);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let access = from.u8("access")?;
        Ok(Permission {
            access: Access::numbered(access.into()).ok_or(unknown("access", access))?,
            key: from.bytes("permission's key")?,
            range_end: from.bytes("permission's end")?,
        })
    }
}

impl Wire for AuthOp {
    fn encode(&self, out: &mut BytesMut) {
        let named = |out: &mut BytesMut, tag: u8, name: &str| {
            out.put_u8(tag);
            put_text(out, name);
        };
        match self {
            AuthOp::Enable => out.put_u8(ENABLE),
            AuthOp::Disable => out.put_u8(DISABLE),
            AuthOp::UserAdd { name, password, no_password } => {
                named(out, USER_ADD, name);
                put_bytes(out, password);
                out.put_u8((*no_password).into());
            }
            AuthOp::UserDelete { name } => named(out, USER_DELETE, name),
            AuthOp::UserPassword { name, password } => {
                named(out, USER_PASSWORD, name);
                put_bytes(out, password);
            }
            AuthOp::UserGrant { name, role } => {
                named(out, USER_GRANT, name);
                put_text(out, role);
            }
            AuthOp::UserRevoke { name, role } => {
                named(out, USER_REVOKE, name);
                put_text(out, role);
            }
            AuthOp::RoleAdd { role } => named(out, ROLE_ADD, role),
            AuthOp::RoleDelete { role } => named(out, ROLE_DELETE, role),
            AuthOp::RoleGrant { role, permission } => {
                named(out, ROLE_GRANT, role);
                permission.encode(out);
            }
            AuthOp::RoleRevoke { role, key, range_end } => {
                named(out, ROLE_REVOKE, role);
                put_bytes(out, key);
                put_bytes(out, range_end);
            }
            AuthOp::Login { name, token, revision } => {
                named(out, LOGIN, name);
                out.put_slice(token);
                put_u64(out, *revision);
            }
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let tag = from.u8("change of users")?;
        if tag == ENABLE {
            return Ok(AuthOp::Enable);
        }
        if tag == DISABLE {
            return Ok(AuthOp::Disable);
        }
        if tag > LOGIN || tag == 0 {
            return Err(unknown("change of users", tag));
        }
        // Every other change begins with the name of a user or a role.
        let name = text_from(from, "name")?;
        Ok(match tag {
            USER_ADD => AuthOp::UserAdd {
                name,
                password: from.bytes("password's hash")?,
                no_password: from.flag("no password")?,
            },
            USER_DELETE => AuthOp::UserDelete { name },
            USER_PASSWORD => {
                AuthOp::UserPassword { name, password: from.bytes("password's hash")? }
            }
            USER_GRANT => AuthOp::UserGrant { name, role: text_from(from, "role")? },
            USER_REVOKE => AuthOp::UserRevoke { name, role: text_from(from, "role")? },
            ROLE_ADD => AuthOp::RoleAdd { role: name },
            ROLE_DELETE => AuthOp::RoleDelete { role: name },
            ROLE_GRANT => AuthOp::RoleGrant { role: name, permission: Permission::decode(from)? },
            ROLE_REVOKE => {
                let key = from.bytes("permission's key")?;
                AuthOp::RoleRevoke { role: name, key, range_end: from.bytes("permission's end")? }
            }
            // Only `LOGIN` is left.
            _ => {
                let mut token = [0; 32];
                for byte in &mut token {
                    *byte = from.u8("token")?;
                }
                AuthOp::Login { name, token, revision: from.u64("auth revision")? }
            }
        })
    }
}

impl Wire for AuthState {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.enabled.into());
        put_u64(out, self.revision);
        put_u64(out, self.users.len() as u64);
        for (name, user) in &self.users {
            put_text(out, name);
            put_bytes(out, &user.password);
            out.put_u8(user.no_password.into());
            put_u64(out, user.roles.len() as u64);
            for role in &user.roles {
                put_text(out, role);
            }
        }
        put_u64(out, self.roles.len() as u64);
        for (name, permissions) in &self.roles {
            put_text(out, name);
            put_u64(out, permissions.len() as u64);
            for permission in permissions {
                permission.encode(out);
            }
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let enabled = from.flag("enabled")?;
        let revision = from.u64("auth revision")?;
        let mut state = AuthState { enabled, revision, ..AuthState::default() };
        for _ in 0..from.count("users", LIST_MAX)? {
            let name = text_from(from, "user")?;
            let password = own(from.bytes("password's hash")?);
            let no_password = from.flag("no password")?;
            let mut roles = Vec::new();
            for _ in 0..from.count("user's roles", LIST_MAX)? {
                roles.push(text_from(from, "role")?);
            }
            state.users.insert(name, User { password, no_password, roles });
        }
        for _ in 0..from.count("roles", LIST_MAX)? {
            let name = text_from(from, "role")?;
            let mut permissions = Vec::new();
            for _ in 0..from.count("permissions", LIST_MAX)? {
                let Permission { access, key, range_end } = Permission::decode(from)?;
                permissions.push(Permission { access, key: own(key), range_end: own(range_end) });
            }
            state.roles.insert(name, permissions);
        }
        Ok(state)
    }
}

/// Copies bytes that will be stored. They are a slice of a large buffer, and would keep all of it
/// in memory.
fn own(bytes: Bytes) -> Bytes {
    Bytes::copy_from_slice(&bytes)
}

impl AuthState {
    /// A digest of users and roles.
    pub(super) fn digest(&self) -> u64 {
        let bytes = self.to_bytes();
        crate::arena::mix(u64::from(crc32c::crc32c(&bytes)) << 32 ^ bytes.len() as u64)
    }
}

/// A sample of each change.
#[cfg(test)]
pub(crate) fn samples() -> Vec<AuthOp> {
    let (name, role) = ("anna".to_owned(), "r\u{e4}te".to_owned());
    let password = Bytes::from_static(b"$2b$");
    let permission =
        Permission { access: Access::ReadWrite, key: "k".into(), range_end: "\0".into() };
    vec![
        AuthOp::Enable,
        AuthOp::Disable,
        AuthOp::UserAdd { name: name.clone(), password: password.clone(), no_password: true },
        AuthOp::UserDelete { name: name.clone() },
        AuthOp::UserPassword { name: name.clone(), password },
        AuthOp::UserGrant { name: name.clone(), role: role.clone() },
        AuthOp::UserRevoke { name: name.clone(), role: role.clone() },
        AuthOp::RoleAdd { role: role.clone() },
        AuthOp::RoleDelete { role: role.clone() },
        AuthOp::RoleGrant { role: role.clone(), permission },
        AuthOp::RoleRevoke { role, key: "k".into(), range_end: Bytes::new() },
        AuthOp::Login { name, token: [7; 32], revision: 9 },
    ]
}
