//! Permission checks, and changes to users and roles, during the replay of etcd's log.
//!
//! etcd checks each request once more when it applies it, because users may have changed since it
//! was proposed. So whether an entry had an effect follows from the users at that point of the log.
//! Every change to users or roles raises the auth revision. A request for keys that was
//! authenticated at an earlier auth revision is refused.

use base64::Engine;
use base64::alphabet;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::{NO_PAD, STANDARD};
use bytes::Bytes;
use synod_api::authpb::permission::Type;
use synod_api::authpb::{Permission, Role, User, UserAddOptions};
use synod_api::etcdserverpb as pb;
use synod_kv::Store;

use crate::contents::Auth;
use crate::proto::{Request, RequestHeader};

const ROOT: &str = "root";

/// etcd's default bcrypt cost.
const BCRYPT_COST: u32 = 10;

/// Bytes of a password that bcrypt uses, including a final zero.
const PASSWORD_BYTES_MAX: usize = 72;

/// A bcrypt salt, which gives equal passwords different hashes.
pub(crate) type Salt = [u8; 16];

/// The kind of access that a request needs to its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

/// The exclusive end of an interval of keys; `None` if the interval is unbounded.
type End = Option<Vec<u8>>;

/// Converts etcd's notation to a half-open interval. An empty `range_end` means the single key, and
/// a zero byte means all keys from `key` on.
fn interval(key: &[u8], range_end: &[u8]) -> (Vec<u8>, End) {
    match range_end {
        [] => (key.to_vec(), Some([key, b"\0"].concat())),
        [0] => (key.to_vec(), None),
        end => (key.to_vec(), Some(end.to_vec())),
    }
}

impl Auth {
    fn has_root_role(&self, user: &str) -> bool {
        self.users.get(user).is_some_and(|user| user.roles.iter().any(|role| role == ROOT))
    }

    /// Whether the caller may change users and roles. Everybody may while authentication is
    /// disabled.
    fn is_admin(&self, caller: &RequestHeader) -> bool {
        !self.enabled || self.has_root_role(&caller.username)
    }

    /// Whether the caller has `access` to every key of a range.
    fn allows(&self, caller: &RequestHeader, access: Access, key: &[u8], range_end: &[u8]) -> bool {
        if !self.enabled {
            return true;
        }
        // The request was not authenticated, or users or roles have changed since it was.
        if caller.auth_revision == 0 || caller.auth_revision < self.revision {
            return false;
        }
        let Some(user) = self.users.get(&caller.username) else { return false };
        if self.has_root_role(&caller.username) {
            return true;
        }
        let opposite = if access == Access::Read { Type::Write } else { Type::Read };
        let permissions = user.roles.iter().filter_map(|role| self.roles.get(role));
        let permissions = permissions.flat_map(|role| &role.key_permission);
        let permissions =
            permissions.filter(|permission| permission.perm_type != i32::from(opposite));
        let mut granted: Vec<_> = permissions
            .map(|permission| interval(&permission.key, &permission.range_end))
            .collect();
        granted.sort_unstable();
        // Several permissions together may cover a range that none covers alone. Sweep them in key
        // order: `uncovered` is the first key that is not covered yet.
        let (mut uncovered, wanted_end) = interval(key, range_end);
        for (start, end) in granted {
            if start > uncovered {
                return false;
            }
            let Some(end) = end else { return true };
            uncovered = uncovered.max(end);
            if wanted_end.as_ref().is_some_and(|wanted| *wanted <= uncovered) {
                return true;
            }
        }
        false
    }

    /// Whether the caller may revoke a lease or attach keys to it. Both need write access to all of
    /// the lease's keys, because revoking a lease deletes them.
    fn allows_lease(&self, caller: &RequestHeader, store: &Store, lease: i64) -> bool {
        self.is_admin(caller)
            || store
                .leases()
                .keys_after(lease, b"")
                .all(|key| self.allows(caller, Access::Write, key, b""))
    }

    fn allows_put(&self, caller: &RequestHeader, store: &Store, put: &pb::PutRequest) -> bool {
        let may_write = self.allows(caller, Access::Write, &put.key, b"");
        let may_read_result = !put.prev_kv || self.allows(caller, Access::Read, &put.key, b"");
        may_write && may_read_result && self.allows_lease(caller, store, put.lease)
    }

    fn allows_delete(&self, caller: &RequestHeader, delete: &pb::DeleteRangeRequest) -> bool {
        let has_access = |access| self.allows(caller, access, &delete.key, &delete.range_end);
        let may_read_result = !delete.prev_kv || has_access(Access::Read);
        has_access(Access::Write) && may_read_result
    }

    /// A transaction needs permission for its comparisons and for both branches, whichever runs.
    fn allows_txn(&self, caller: &RequestHeader, store: &Store, txn: &pb::TxnRequest) -> bool {
        use pb::request_op::Request;
        let allows_op = |op: &pb::RequestOp| match &op.request {
            Some(Request::RequestRange(range)) => {
                self.allows(caller, Access::Read, &range.key, &range.range_end)
            }
            Some(Request::RequestPut(put)) => self.allows_put(caller, store, put),
            Some(Request::RequestDeleteRange(delete)) => self.allows_delete(caller, delete),
            Some(Request::RequestTxn(nested)) => self.allows_txn(caller, store, nested),
            None => true,
        };
        txn.compare
            .iter()
            .all(|compare| self.allows(caller, Access::Read, &compare.key, &compare.range_end))
            && txn.success.iter().chain(&txn.failure).all(allows_op)
    }

    /// Whether the caller has the permissions for a put, a deletion, a transaction or the
    /// revocation of a lease. True for any other request.
    pub(crate) fn allows_request(&self, store: &Store, request: &Request) -> bool {
        let unnamed = RequestHeader::default();
        let caller = request.header.as_ref().unwrap_or(&unnamed);
        request.put.as_ref().is_none_or(|put| self.allows_put(caller, store, put))
            && request.delete_range.as_ref().is_none_or(|delete| self.allows_delete(caller, delete))
            && request.txn.as_ref().is_none_or(|txn| self.allows_txn(caller, store, txn))
            && request
                .lease_revoke
                .as_ref()
                .is_none_or(|revoke| self.allows_lease(caller, store, revoke.id))
    }

    /// Applies a request's change to users and roles, if it has one. A change that etcd refused is
    /// skipped.
    pub(crate) fn apply(&mut self, request: &Request, salt: impl FnOnce() -> Salt) {
        if !self.is_admin(request.header.as_ref().unwrap_or(&RequestHeader::default())) {
            return;
        }
        if request.auth_enable.is_some() {
            // Without a root user that has the root role, etcd refuses. Enabling does not raise the
            // revision.
            self.enabled |= self.has_root_role(ROOT);
            return;
        }
        if request.auth_disable.is_some() {
            if self.enabled {
                self.enabled = false;
                self.revision += 1;
            }
            return;
        }
        let mut has_changed = self.change_users(request, salt);
        if !has_changed {
            has_changed = self.change_roles(request);
        }
        if has_changed {
            self.revision += 1;
        }
    }

    /// Applies a request that concerns a user. Like the functions that it calls, it returns whether
    /// the request took effect.
    fn change_users(&mut self, request: &Request, salt: impl FnOnce() -> Salt) -> bool {
        if let Some(add) = &request.user_add {
            self.add_user(add, salt)
        } else if let Some(delete) = &request.user_delete {
            self.delete_user(&delete.name)
        } else if let Some(change) = &request.user_change_password {
            self.change_password(change, salt)
        } else if let Some(grant) = &request.user_grant_role {
            self.grant_role(grant)
        } else if let Some(revoke) = &request.user_revoke_role {
            self.revoke_role(revoke)
        } else {
            false
        }
    }

    fn add_user(&mut self, add: &pb::AuthUserAddRequest, salt: impl FnOnce() -> Salt) -> bool {
        if add.name.is_empty() || self.users.contains_key(&add.name) {
            return false;
        }
        let options = add.options.unwrap_or(UserAddOptions { no_password: false });
        let password = if options.no_password {
            Some(Bytes::new())
        } else {
            password_hash(&add.password, &add.hashed_password, salt())
        };
        let Some(password) = password else { return false };
        let name = Bytes::copy_from_slice(add.name.as_bytes());
        let user = User { name, password, roles: Vec::new(), options: Some(options) };
        self.users.insert(add.name.clone(), user);
        true
    }

    /// Whether this user or role must stay, so that somebody can still administer the cluster.
    fn is_protected(&self, name: &str) -> bool {
        self.enabled && name == ROOT
    }

    fn delete_user(&mut self, name: &str) -> bool {
        if self.is_protected(name) {
            return false;
        }
        self.users.remove(name).is_some()
    }

    fn change_password(
        &mut self,
        change: &pb::AuthUserChangePasswordRequest,
        salt: impl FnOnce() -> Salt,
    ) -> bool {
        let Some(user) = self.users.get_mut(&change.name) else { return false };
        let password = match user.options {
            Some(UserAddOptions { no_password: true }) => Some(Bytes::new()),
            _ => password_hash(&change.password, &change.hashed_password, salt()),
        };
        let Some(password) = password else { return false };
        user.password = password;
        true
    }

    fn grant_role(&mut self, grant: &pb::AuthUserGrantRoleRequest) -> bool {
        let Some(user) = self.users.get_mut(&grant.user) else { return false };
        // Only the root role can be granted without having been created.
        if grant.role != ROOT && !self.roles.contains_key(&grant.role) {
            return false;
        }
        let Err(position) = user.roles.binary_search(&grant.role) else { return false };
        user.roles.insert(position, grant.role.clone());
        true
    }

    fn revoke_role(&mut self, revoke: &pb::AuthUserRevokeRoleRequest) -> bool {
        if self.is_protected(&revoke.name) && revoke.role == ROOT {
            return false;
        }
        let Some(user) = self.users.get_mut(&revoke.name) else { return false };
        let before = user.roles.len();
        user.roles.retain(|role| *role != revoke.role);
        user.roles.len() < before
    }

    /// Applies a request that concerns a role. Like the functions that it calls, it returns whether
    /// the request took effect.
    fn change_roles(&mut self, request: &Request) -> bool {
        if let Some(add) = &request.role_add {
            self.add_role(&add.name)
        } else if let Some(delete) = &request.role_delete {
            self.delete_role(&delete.role)
        } else if let Some(grant) = &request.role_grant_permission {
            self.grant_permission(grant)
        } else if let Some(revoke) = &request.role_revoke_permission {
            self.revoke_permission(revoke)
        } else {
            false
        }
    }

    fn add_role(&mut self, name: &str) -> bool {
        if name.is_empty() || self.roles.contains_key(name) {
            return false;
        }
        let role =
            Role { name: Bytes::copy_from_slice(name.as_bytes()), key_permission: Vec::new() };
        self.roles.insert(name.to_owned(), role);
        true
    }

    fn delete_role(&mut self, name: &str) -> bool {
        if self.is_protected(name) || !self.roles.contains_key(name) {
            return false;
        }
        self.roles.remove(name);
        for user in self.users.values_mut() {
            user.roles.retain(|role| role != name);
        }
        true
    }

    fn grant_permission(&mut self, grant: &pb::AuthRoleGrantPermissionRequest) -> bool {
        let Some(permission) = &grant.perm else { return false };
        if !is_valid(permission) {
            return false;
        }
        let Some(role) = self.roles.get_mut(&grant.name) else { return false };
        // Permissions are sorted by key. Only the first one with this key can be replaced.
        let granted = &mut role.key_permission;
        let position = granted.partition_point(|old| old.key < permission.key);
        match granted.get_mut(position) {
            Some(old) if old.key == permission.key && old.range_end == permission.range_end => {
                old.perm_type = permission.perm_type;
            }
            _ => granted.insert(position, permission.clone()),
        }
        true
    }

    fn revoke_permission(&mut self, revoke: &pb::AuthRoleRevokePermissionRequest) -> bool {
        let Some(role) = self.roles.get_mut(&revoke.role) else { return false };
        let granted = &mut role.key_permission;
        let before = granted.len();
        granted.retain(|old| old.key != revoke.key || old.range_end != revoke.range_end);
        granted.len() < before
    }
}

/// Whether a permission names a key, and its range is not empty.
fn is_valid(permission: &Permission) -> bool {
    let key = &permission.key[..];
    let end = &permission.range_end[..];
    let covers_a_key = end.is_empty() || end == b"\0" || key < end;
    !key.is_empty() && covers_a_key
}

/// The bcrypt hash to store for a user; `None` if `hash` is not valid base64.
///
/// Since etcd 3.5 the log has the `hash`. Up to 3.4 it has the `password` itself, and each member
/// hashed that with a salt of its own. Here the caller must derive `salt` from the entry, so that
/// all members of a new cluster begin with the same state.
fn password_hash(password: &str, hash: &str, salt: Salt) -> Option<Bytes> {
    if password.is_empty() || !hash.is_empty() {
        return STANDARD.decode(hash).ok().map(Bytes::from);
    }
    let mut password = [password.as_bytes(), b"\0"].concat();
    password.truncate(PASSWORD_BYTES_MAX);
    let hash = bcrypt::bcrypt(BCRYPT_COST, salt, &password);
    let text = GeneralPurpose::new(&alphabet::BCRYPT, NO_PAD);
    // bcrypt's text form has only 23 of the hash's 24 bytes.
    let [salt, hash] = [&salt[..], &hash[..23]].map(|bytes| text.encode(bytes));
    Some(format!("$2a${BCRYPT_COST:02}${salt}{hash}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(username: &str, auth_revision: u64) -> RequestHeader {
        RequestHeader { username: username.into(), auth_revision }
    }

    fn users() -> Auth {
        let permission = |key: &str, end: &str, perm_type: Type| Permission {
            perm_type: perm_type.into(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            range_end: Bytes::copy_from_slice(end.as_bytes()),
        };
        let role = |permissions: &[Permission]| Role {
            key_permission: permissions.to_vec(),
            ..Role::default()
        };
        let user = |roles: &[&str]| User {
            roles: roles.iter().map(|role| role.to_string()).collect(),
            ..User::default()
        };
        Auth {
            enabled: true,
            revision: 5,
            users: [
                ("root".to_owned(), user(&["root"])),
                ("one".to_owned(), user(&["a", "b", "gone"])),
            ]
            .into(),
            roles: [
                (
                    "a".to_owned(),
                    role(&[permission("a", "f", Type::Read), permission("w", "", Type::Write)]),
                ),
                (
                    "b".to_owned(),
                    role(&[
                        permission("d", "k", Type::Readwrite),
                        permission("x", "\0", Type::Read),
                    ]),
                ),
            ]
            .into(),
        }
    }

    /// An interval may be covered by several permissions together; users that changed since make a
    /// request void.
    #[test]
    fn permissions_are_what_etcd_says() {
        let auth = users();
        let one = who("one", 5);
        for (access, key, end, expected) in [
            (Access::Read, "a", "", true),
            (Access::Read, "a", "k", true),
            (Access::Read, "a", "k\0", false),
            (Access::Read, "k", "", false),
            (Access::Read, "w", "", false),
            (Access::Read, "y", "\0", true),
            (Access::Read, "a", "\0", false),
            (Access::Write, "a", "", false),
            (Access::Write, "d", "k", true),
            (Access::Write, "w", "", true),
            (Access::Write, "w", "x", false),
        ] {
            assert_eq!(
                auth.allows(&one, access, key.as_bytes(), end.as_bytes()),
                expected,
                "{key:?} {end:?}"
            );
        }
        assert!(!auth.allows(&who("one", 4), Access::Read, b"a", b""), "proposed before a change");
        assert!(!auth.allows(&who("", 0), Access::Read, b"a", b""), "asked without a name");
        assert!(!auth.allows(&who("two", 5), Access::Read, b"a", b""), "not a user any more");
        assert!(
            auth.allows(&who("root", 5), Access::Write, b"\0", b"\0"),
            "root may do everything"
        );
        assert!(Auth { enabled: false, ..auth }.allows(&who("", 0), Access::Write, b"a", b""));
    }

    /// Only root changes users while they are checked, and cannot do away with itself; each change
    /// that counts raises the revision.
    #[test]
    fn changes_are_what_etcd_makes_of_them() {
        let mut auth = users();
        let mut apply = |header: RequestHeader, request: Request| {
            let before = auth.revision;
            auth.apply(&Request { header: Some(header), ..request }, || [7; 16]);
            (auth.revision - before, auth.users.len(), auth.roles.len())
        };
        let add = || Request {
            user_add: Some(pb::AuthUserAddRequest {
                name: "two".into(),
                password: "p".into(),
                ..Default::default()
            }),
            ..Request::default()
        };
        let delete = |name: &str| Request {
            user_delete: Some(pb::AuthUserDeleteRequest { name: name.into() }),
            ..Request::default()
        };
        let drop_role = |role: &str| Request {
            role_delete: Some(pb::AuthRoleDeleteRequest { role: role.into() }),
            ..Request::default()
        };
        assert_eq!(apply(who("one", 5), add()), (0, 2, 2), "not allowed");
        assert_eq!(apply(who("root", 5), add()), (1, 3, 2));
        assert_eq!(apply(who("root", 6), add()), (0, 3, 2), "there already");
        assert_eq!(apply(who("root", 6), delete("root")), (0, 3, 2), "not itself");
        assert_eq!(apply(who("root", 6), delete("one")), (1, 2, 2));
        assert_eq!(apply(who("root", 7), drop_role("a")), (1, 2, 1));
        assert_eq!(apply(who("root", 8), drop_role("a")), (0, 2, 1), "gone already");
        // What crypt(3) makes of the same password and salt.
        let expected = "$2a$10$/uaF/uaF/uaF/uaF/uaF/uQ5BjMEbKW00P.CUzJPSvNAS3i6f9Z6a";
        assert_eq!(auth.users["two"].password, expected);
    }
}
