//! The Auth service.
//!
//! Passwords are hashed and checked here, on background threads; the log gets hashes only. The
//! login for a simple token goes through the log, too, so every member knows the token's digest.
//!
//! A *simple token* has the form `LETTERS.+INDEX`. The random letters are the secret. The log
//! index tells a member that lags behind how far it must catch up to know the token.
//!
//! Before any handler here runs, `caller.rs` has checked that the user may call its method.

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use synod_api::authpb;
use synod_api::etcdserverpb as pb;
use synod_kv::OpError;
use synod_kv::auth::{Access, AuthOp, AuthState, Caller, Permission, ROOT};
use synod_kv::op::{Op, Signed};

use super::caller::{Requester, TOKEN_LETTERS, digest, simple_token};
use super::{Service, decode};
use crate::audit::AuditLine;
use crate::auth::{self, AuthOptions, TokenKind};
use crate::background::{failed, run_short};
use crate::call::origin::Origin;
use crate::call::payload::Payload;
use crate::call::session::Place;
use crate::contract::{Call, Level};
use crate::fairness::ClientId;
use crate::status::{self, Code, Status};

/// Attempts of a login whose password check was overtaken by a change of users or roles.
const LOGIN_ATTEMPTS_MAX: usize = 5;

/// Returns the secret part of a new simple token.
#[expect(clippy::disallowed_methods, reason = "a background thread calls it")]
fn random_letters() -> std::io::Result<String> {
    const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let mut source = std::fs::File::open("/dev/urandom")?;
    let mut letters = String::new();
    let mut bytes = [0; 2 * TOKEN_LETTERS];
    while letters.len() < TOKEN_LETTERS {
        source.read_exact(&mut bytes)?;
        // Only whole multiples of the alphabet are used, or some letters would be more likely than
        // others.
        let fair = bytes.iter().filter(|byte| **byte < 4 * 52).take(TOKEN_LETTERS - letters.len());
        letters.extend(fair.map(|byte| char::from(ALPHABET[usize::from(byte % 52)])));
    }
    Ok(letters)
}

fn permission_message(permission: &Permission) -> authpb::Permission {
    authpb::Permission {
        perm_type: permission.access as i32,
        key: permission.key.clone(),
        range_end: permission.range_end.clone(),
    }
}

/// Defines handlers that decode a request, propose one [`AuthOp`], and respond with only a header.
macro_rules! changes {
    ($(fn $method:ident($name:ident: $request:ident) -> $response:ident $op:block)*) => {$(
        pub(super) async fn $method(
            &self,
            who: &Requester,
            origin: &Origin,
            body: Bytes,
        ) -> Result<Payload, Status> {
            let $name: pb::$request = decode(body)?;
            self.allow(Call::Users, Level::Linearizable)?;
            let change = $op;
            let revision = self.change_access(who, origin, change).await?;
            Ok(Payload::encode(&pb::$response { header: Some(self.header(revision).message()) }))
        }
    )*};
}

impl Service {
    changes! {
        fn auth_enable(_request: AuthEnableRequest) -> AuthEnableResponse {
            AuthOp::Enable
        }
        fn auth_disable(_request: AuthDisableRequest) -> AuthDisableResponse {
            AuthOp::Disable
        }
        fn user_delete(request: AuthUserDeleteRequest) -> AuthUserDeleteResponse {
            AuthOp::UserDelete { name: request.name }
        }
        fn user_grant_role(request: AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse {
            AuthOp::UserGrant { name: request.user, role: request.role }
        }
        fn user_revoke_role(request: AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse {
            AuthOp::UserRevoke { name: request.name, role: request.role }
        }
        fn role_add(request: AuthRoleAddRequest) -> AuthRoleAddResponse {
            AuthOp::RoleAdd { role: request.name }
        }
        fn role_delete(request: AuthRoleDeleteRequest) -> AuthRoleDeleteResponse {
            AuthOp::RoleDelete { role: request.role }
        }
        fn role_revoke_permission(request: AuthRoleRevokePermissionRequest)
            -> AuthRoleRevokePermissionResponse
        {
            AuthOp::RoleRevoke {
                role: request.role,
                key: request.key,
                range_end: request.range_end,
            }
        }
    }

    pub(super) async fn role_grant_permission(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::AuthRoleGrantPermissionRequest = decode(body)?;
        self.allow(Call::Users, Level::Linearizable)?;
        let given = request.perm.ok_or_else(status::permission_not_given)?;
        let access = Access::numbered(given.perm_type).ok_or(OpError::InvalidAuthManagement)?;
        let permission = Permission { access, key: given.key, range_end: given.range_end };
        let change = AuthOp::RoleGrant { role: request.name, permission };
        let revision = self.change_access(who, origin, change).await?;
        let header = Some(self.header(revision).message());
        Ok(Payload::encode(&pb::AuthRoleGrantPermissionResponse { header }))
    }

    /// Proposes a change of users or roles, and logs it. Returns the revision after it.
    async fn change_access(
        &self,
        who: &Requester,
        origin: &Origin,
        change: AuthOp,
    ) -> Result<i64, Status> {
        let line = AuditLine::of_auth(&change).by_client(origin);
        let (revision, _) = line.around(self.propose(who, Op::Auth(change))).await?;
        Ok(revision)
    }

    /// Returns the hash to store for a new password. As in etcd, a client may send a bcrypt hash in
    /// base64 instead of the password.
    async fn hash_of(&self, password: String, hashed: &str) -> Result<Bytes, Status> {
        if password.is_empty() && !hashed.is_empty() {
            let hash = STANDARD.decode(hashed).ok().filter(|hash| auth::is_bcrypt(hash));
            let why = "synod: hashedPassword is not the base64 of a bcrypt hash";
            return hash.map(Bytes::from).ok_or(Status::new(Code::InvalidArgument, why));
        }
        auth::hash(password, self.options.auth.bcrypt_cost).await
    }

    pub(super) async fn user_add(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::AuthUserAddRequest = decode(body)?;
        self.allow(Call::Users, Level::Linearizable)?;
        if request.name.is_empty() {
            return Err(OpError::UserEmpty.into());
        }
        let no_password = request.options.is_some_and(|options| options.no_password);
        // An empty password usually comes from a variable that is not set. etcd's clients expect
        // that such a user is added, so it gets no hash, and no login matches. For root, that would
        // lock the operator out as soon as authentication is enabled, unless certificates are meant
        // to identify root.
        let is_empty = request.password.is_empty() && request.hashed_password.is_empty();
        let AuthOptions { tokens, has_certificate_users, .. } = &self.options.auth;
        let uses_certificates = *has_certificate_users || matches!(tokens, TokenKind::Disabled);
        if is_empty && !no_password && !uses_certificates && request.name == ROOT {
            let why = "synod: the password of root is empty; give one, or use --no-password";
            return Err(Status::new(Code::InvalidArgument, why));
        }
        let password = if no_password || is_empty {
            Bytes::new()
        } else {
            self.hash_of(request.password, &request.hashed_password).await?
        };
        let change = AuthOp::UserAdd { name: request.name, password, no_password };
        let revision = self.change_access(who, origin, change).await?;
        Ok(Payload::encode(&pb::AuthUserAddResponse {
            header: Some(self.header(revision).message()),
        }))
    }

    pub(super) async fn user_change_password(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::AuthUserChangePasswordRequest = decode(body)?;
        self.allow(Call::Users, Level::Linearizable)?;
        // As in etcd, an empty password removes the password: no login matches the empty hash.
        let password = if request.password.is_empty() && request.hashed_password.is_empty() {
            Bytes::new()
        } else {
            self.hash_of(request.password, &request.hashed_password).await?
        };
        let change = AuthOp::UserPassword { name: request.name, password };
        let revision = self.change_access(who, origin, change).await?;
        let header = Some(self.header(revision).message());
        Ok(Payload::encode(&pb::AuthUserChangePasswordResponse { header }))
    }

    pub(super) async fn auth_status(&self, body: Bytes) -> Result<Payload, Status> {
        let _: pb::AuthStatusRequest = decode(body)?;
        self.read_barrier_if_any().await?;
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        let enabled = store.is_guarded();
        let auth_revision = store.auth().revision();
        Ok(Payload::encode(&pb::AuthStatusResponse { header, enabled, auth_revision }))
    }

    pub(super) async fn user_list(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let _: pb::AuthUserListRequest = decode(body)?;
        let (header, users) = self.names(who, |auth| auth.users.keys().cloned().collect()).await?;
        Ok(Payload::encode(&pb::AuthUserListResponse { header, users }))
    }

    pub(super) async fn role_list(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let _: pb::AuthRoleListRequest = decode(body)?;
        let (header, roles) = self.names(who, |auth| auth.roles.keys().cloned().collect()).await?;
        Ok(Payload::encode(&pb::AuthRoleListResponse { header, roles }))
    }

    /// Lists users or roles. The caller is checked again after the read barrier, which may have
    /// revealed that it lost the role `root`.
    async fn names(
        &self,
        who: &Requester,
        names: fn(&AuthState) -> Vec<String>,
    ) -> Result<(Option<pb::ResponseHeader>, Vec<String>), Status> {
        self.ready_for_users().await?;
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| auth.administer(caller))?;
        Ok((header, names(store.auth().state())))
    }

    /// Returns the roles of a user. As in etcd, every user may see its own.
    pub(super) async fn user_get(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::AuthUserGetRequest = decode(body)?;
        self.ready_for_users().await?;
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| {
            if caller.name == request.name { Ok(()) } else { auth.administer(caller) }
        })?;
        let user = store.auth().state().users.get(&request.name).ok_or(OpError::UserNotFound)?;
        Ok(Payload::encode(&pb::AuthUserGetResponse { header, roles: user.roles.clone() }))
    }

    /// Returns the permissions of a role. As in etcd, every user may see the roles that it has.
    pub(super) async fn role_get(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::AuthRoleGetRequest = decode(body)?;
        self.ready_for_users().await?;
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| {
            let user = auth.state().users.get(&caller.name);
            let has_role = user.is_some_and(|user| user.has_role(&request.role));
            if has_role { Ok(()) } else { auth.administer(caller) }
        })?;
        let permissions =
            store.auth().state().roles.get(&request.role).ok_or(OpError::RoleNotFound)?;
        let perm = if request.role == ROOT {
            // `root` needs no permissions. etcd shows that as one permission for all keys.
            let everything = Bytes::from_static(b"\0");
            let perm_type = authpb::permission::Type::Readwrite.into();
            vec![authpb::Permission { perm_type, key: Bytes::new(), range_end: everything }]
        } else {
            permissions.iter().map(permission_message).collect()
        };
        Ok(Payload::encode(&pb::AuthRoleGetResponse { header, perm }))
    }

    /// Waits until the local users and roles include every acknowledged change.
    async fn ready_for_users(&self) -> Result<(), Status> {
        self.allow(Call::Users, Level::Linearizable)?;
        self.read_barrier().await
    }

    /// Checks a password, and returns a token.
    pub(super) async fn authenticate(&self, body: Bytes) -> Result<Payload, Status> {
        let pb::AuthenticateRequest { name, password } = decode(body)?;
        if !self.is_auth_enabled() {
            return Err(OpError::AuthNotEnabled.into());
        }
        // A member that lags behind would accept a password that has been changed.
        self.read_barrier().await?;
        for _ in 0..LOGIN_ATTEMPTS_MAX {
            let caller = self.check_password(&name, &password).await?;
            let token = match &self.options.auth.tokens {
                TokenKind::Disabled => {
                    tracing::info!(
                        user = name,
                        "refused a login by password, because --auth-token is empty"
                    );
                    return Err(status::login_failed());
                }
                TokenKind::Jwt(jwt) => {
                    let jwt = jwt.clone();
                    let signed = run_short(move || jwt.sign(&caller)).await.map_err(failed)?;
                    let why = "synod: this member has no private key for tokens (--auth-token=jwt,priv-key=...)";
                    signed.ok_or(Status::new(Code::FailedPrecondition, why))?
                }
                TokenKind::Simple { .. } => match self.log_in(caller).await {
                    // Users or roles have changed during the check, and the password may be among
                    // the changes.
                    Err(overtaken) if overtaken == OpError::AuthRevisionOld.into() => continue,
                    token => token?,
                },
            };
            let header = Some(self.header_now().message());
            return Ok(Payload::encode(&pb::AuthenticateResponse { header, token }));
        }
        Err(OpError::AuthRevisionOld.into())
    }

    /// Checks a password. Returns its user with the auth revision at which the hash was read, so
    /// that a later change invalidates the login.
    async fn check_password(&self, name: &str, password: &str) -> Result<Caller, Status> {
        let (hash, revision) = {
            let store = self.backend.store().read();
            let user = store.auth().state().users.get(name).filter(|user| !user.no_password);
            (user.map(|user| user.password.clone()), store.auth().revision())
        };
        // An unknown user gets the same error as a wrong password, so that names cannot be probed.
        let matches =
            auth::verify(password.to_owned(), hash, self.options.auth.bcrypt_cost).await?;
        if !matches {
            tracing::info!(user = name, "a login failed");
            return Err(status::login_failed());
        }
        Ok(Caller { name: name.to_owned(), revision })
    }

    /// Creates a simple token, and replicates its digest to all members.
    async fn log_in(&self, caller: Caller) -> Result<String, Status> {
        let letters = run_short(random_letters).await.map_err(failed)?.map_err(failed)?;
        let login =
            AuthOp::Login { name: caller.name, token: digest(&letters), revision: caller.revision };
        let op = Op::Signed(Box::new(Signed { caller: Caller::member(), op: Op::Auth(login) }));
        self.propose_as_is(ClientId::default(), op).await?;
        // The login is applied by now, so any member that has reached this index knows the token.
        let index = match self.backend.place() {
            Place::Index(index) => index,
            // Without a total order there is no index. With 0, no member waits for the login.
            Place::Vector(_) => 0,
        };
        Ok(simple_token(&letters, index))
    }
}
