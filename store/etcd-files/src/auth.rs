//! Users and roles while a log is replayed: what may be done, and what changes them.
//!
//! etcd checks each request once more when it applies it, because users may have changed since it
//! was proposed. So whether an entry had an effect follows from the users at that point of the log.
//! Every change raises the revision of the users; a request that was proposed at an earlier one is
//! refused.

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

/// bcrypt's cost where etcd is not told otherwise.
const BCRYPT_COST: u32 = 10;

/// Bytes of a password that bcrypt uses, including a final zero.
const PASSWORD_BYTES_MAX: usize = 72;

/// What makes equal passwords have different hashes.
pub(crate) type Salt = [u8; 16];

/// What is done with keys.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

/// The first key that an interval does not contain; nothing: it has no end.
type End = Option<Vec<u8>>;

/// An interval of keys as requests and permissions give it.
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

    /// Whether a user may change users.
    fn is_admin(&self, who: &RequestHeader) -> bool {
        !self.enabled || self.has_root_role(&who.username)
    }

    fn allows(&self, who: &RequestHeader, access: Access, key: &[u8], range_end: &[u8]) -> bool {
        if !self.enabled {
            return true;
        }
        if who.auth_revision == 0 || who.auth_revision < self.revision {
            return false;
        }
        let Some(user) = self.users.get(&who.username) else { return false };
        if self.has_root_role(&who.username) {
            return true;
        }
        let other = if access == Access::Read { Type::Write } else { Type::Read };
        let permissions = user.roles.iter().filter_map(|role| self.roles.get(role));
        let permissions = permissions.flat_map(|role| &role.key_permission);
        let permissions = permissions.filter(|permission| permission.perm_type != i32::from(other));
        let mut held: Vec<_> = permissions.map(|it| interval(&it.key, &it.range_end)).collect();
        held.sort_unstable();
        // Several permissions together may cover what none does alone.
        let (mut from, wanted_end) = interval(key, range_end);
        for (start, end) in held {
            if start > from {
                return false;
            }
            let Some(end) = end else { return true };
            from = from.max(end);
            if wanted_end.as_ref().is_some_and(|wanted| *wanted <= from) {
                return true;
            }
        }
        false
    }

    /// A put under a lease is for those who could delete the lease's keys: else they could revoke
    /// it and delete them so.
    fn allows_lease(&self, who: &RequestHeader, store: &Store, lease: i64) -> bool {
        self.is_admin(who)
            || store
                .leases()
                .keys_after(lease, b"")
                .all(|key| self.allows(who, Access::Write, key, b""))
    }

    fn allows_put(&self, who: &RequestHeader, store: &Store, put: &pb::PutRequest) -> bool {
        self.allows(who, Access::Write, &put.key, b"")
            && self.allows_lease(who, store, put.lease)
            && (!put.prev_kv || self.allows(who, Access::Read, &put.key, b""))
    }

    fn allows_delete(&self, who: &RequestHeader, delete: &pb::DeleteRangeRequest) -> bool {
        self.allows(who, Access::Write, &delete.key, &delete.range_end)
            && (!delete.prev_kv || self.allows(who, Access::Read, &delete.key, &delete.range_end))
    }

    fn allows_txn(&self, who: &RequestHeader, store: &Store, txn: &pb::TxnRequest) -> bool {
        use pb::request_op::Request;
        let allows_op = |op: &pb::RequestOp| match &op.request {
            Some(Request::RequestRange(it)) => {
                self.allows(who, Access::Read, &it.key, &it.range_end)
            }
            Some(Request::RequestPut(it)) => self.allows_put(who, store, it),
            Some(Request::RequestDeleteRange(it)) => self.allows_delete(who, it),
            Some(Request::RequestTxn(it)) => self.allows_txn(who, store, it),
            None => true,
        };
        txn.compare.iter().all(|it| self.allows(who, Access::Read, &it.key, &it.range_end))
            && txn.success.iter().chain(&txn.failure).all(allows_op)
    }

    /// Whether a request for keys or leases has an effect.
    pub(crate) fn allows_request(&self, store: &Store, request: &Request) -> bool {
        let unnamed = RequestHeader::default();
        let who = request.header.as_ref().unwrap_or(&unnamed);
        request.put.as_ref().is_none_or(|it| self.allows_put(who, store, it))
            && request.delete_range.as_ref().is_none_or(|it| self.allows_delete(who, it))
            && request.txn.as_ref().is_none_or(|it| self.allows_txn(who, store, it))
            && request.lease_revoke.as_ref().is_none_or(|it| self.allows_lease(who, store, it.id))
    }

    /// Carries out what a request changes about users and roles; what cannot be done is left.
    pub(crate) fn apply(&mut self, request: &Request, salt: impl FnOnce() -> Salt) {
        if !self.is_admin(request.header.as_ref().unwrap_or(&RequestHeader::default())) {
            return;
        }
        if self.change(request, salt).is_some() {
            self.revision += 1;
        }
    }

    /// Nothing when nothing has changed that counts.
    fn change(&mut self, request: &Request, salt: impl FnOnce() -> Salt) -> Option<()> {
        if request.auth_enable.is_some() {
            // This alone does not raise the revision.
            self.enabled |= self.has_root_role(ROOT);
            return None;
        }
        if request.auth_disable.is_some() {
            return std::mem::take(&mut self.enabled).then_some(());
        }
        self.change_users(request, salt).or_else(|| self.change_roles(request))
    }

    fn change_users(&mut self, request: &Request, salt: impl FnOnce() -> Salt) -> Option<()> {
        if let Some(it) = &request.user_add {
            if it.name.is_empty() || self.users.contains_key(&it.name) {
                return None;
            }
            let options = it.options.unwrap_or(UserAddOptions { no_password: false });
            let password = if options.no_password {
                Bytes::new()
            } else {
                hashed(&it.password, &it.hashed_password, salt())?
            };
            let name = Bytes::copy_from_slice(it.name.as_bytes());
            let user = User { name, password, roles: Vec::new(), options: Some(options) };
            self.users.insert(it.name.clone(), user);
            return Some(());
        }
        if let Some(it) = &request.user_delete {
            return if self.enabled && it.name == ROOT {
                None
            } else {
                self.users.remove(&it.name).map(drop)
            };
        }
        if let Some(it) = &request.user_change_password {
            let user = self.users.get_mut(&it.name)?;
            user.password = match user.options {
                Some(UserAddOptions { no_password: true }) => Bytes::new(),
                _ => hashed(&it.password, &it.hashed_password, salt())?,
            };
            return Some(());
        }
        if let Some(it) = &request.user_grant_role {
            let user = self.users.get_mut(&it.user)?;
            if it.role != ROOT && !self.roles.contains_key(&it.role) {
                return None;
            }
            let place = user.roles.binary_search(&it.role).err()?;
            user.roles.insert(place, it.role.clone());
            return Some(());
        }
        let it = request.user_revoke_role.as_ref()?;
        if self.enabled && it.name == ROOT && it.role == ROOT {
            return None;
        }
        let roles = &mut self.users.get_mut(&it.name)?.roles;
        let before = roles.len();
        roles.retain(|role| *role != it.role);
        (roles.len() < before).then_some(())
    }

    fn change_roles(&mut self, request: &Request) -> Option<()> {
        if let Some(it) = &request.role_add {
            if it.name.is_empty() || self.roles.contains_key(&it.name) {
                return None;
            }
            let name = Bytes::copy_from_slice(it.name.as_bytes());
            self.roles.insert(it.name.clone(), Role { name, key_permission: Vec::new() });
            return Some(());
        }
        if let Some(it) = &request.role_delete {
            if self.enabled && it.role == ROOT {
                return None;
            }
            self.roles.remove(&it.role)?;
            self.users.values_mut().for_each(|user| user.roles.retain(|role| *role != it.role));
            return Some(());
        }
        if let Some(it) = &request.role_grant_permission {
            let permission = it.perm.as_ref().filter(|permission| is_valid(permission))?;
            let held = &mut self.roles.get_mut(&it.name)?.key_permission;
            let place = held.partition_point(|one| one.key < permission.key);
            match held.get_mut(place) {
                Some(one) if one.key == permission.key && one.range_end == permission.range_end => {
                    one.perm_type = permission.perm_type;
                }
                _ => held.insert(place, permission.clone()),
            }
            return Some(());
        }
        let it = request.role_revoke_permission.as_ref()?;
        let held = &mut self.roles.get_mut(&it.role)?.key_permission;
        let before = held.len();
        held.retain(|one| one.key != it.key || one.range_end != it.range_end);
        (held.len() < before).then_some(())
    }
}

/// Whether the interval has anything in it.
fn is_valid(permission: &Permission) -> bool {
    let (key, end) = (&permission.key[..], &permission.range_end[..]);
    !key.is_empty() && (end.is_empty() || end == b"\0" || key < end)
}

/// The password's hash. Up to 3.4 the log has the password itself, and each member hashed it with a
/// salt of its own. Here the salt follows from the entry: a new cluster begins with the same state
/// on all its members.
fn hashed(password: &str, hash: &str, salt: Salt) -> Option<Bytes> {
    if password.is_empty() || !hash.is_empty() {
        return STANDARD.decode(hash).ok().map(Bytes::from);
    }
    let mut password = [password.as_bytes(), b"\0"].concat();
    password.truncate(PASSWORD_BYTES_MAX);
    let hash = bcrypt::bcrypt(BCRYPT_COST, salt, &password);
    let text = GeneralPurpose::new(&alphabet::BCRYPT, NO_PAD);
    // By custom, the last of the 24 bytes is left out.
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
