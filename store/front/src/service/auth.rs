//! The Auth service.
//!
//! Passwords are hashed and checked here, on background threads; the log gets hashes only. A login
//! is an operation, too, so every member knows a simple token, as a digest.

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use synod_api::authpb;
use synod_api::etcdserverpb as pb;
use synod_kv::OpError;
use synod_kv::auth::{Access, AuthOp, AuthState, Caller, Permission, ROOT};
use synod_kv::op::{Op, Signed};

use super::caller::{Requester, TOKEN_LETTERS, digest};
use super::{Service, decode};
use crate::auth::{self, TokenKind};
use crate::background::{failed, run_short};
use crate::call::payload::Payload;
use crate::call::session::Place;
use crate::contract::{Call, Level};
use crate::fairness::ClientId;
use crate::status::{self, Code, Status};

/// Attempts of a login whose password check was overtaken by a change of users or roles.
const LOGIN_ATTEMPTS_MAX: usize = 5;

/// Random letters, of 52 kinds.
fn letters() -> std::io::Result<String> {
    const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let mut source = std::fs::File::open("/dev/urandom")?;
    let (mut letters, mut bytes) = (String::new(), [0; 2 * TOKEN_LETTERS]);
    while letters.len() < TOKEN_LETTERS {
        source.read_exact(&mut bytes)?;
        // Larger bytes would make some letters more likely than others.
        let fair = bytes.iter().filter(|byte| **byte < 208).take(TOKEN_LETTERS - letters.len());
        letters.extend(fair.map(|byte| char::from(ALPHABET[usize::from(byte % 52)])));
    }
    Ok(letters)
}

fn shown(permission: &Permission) -> authpb::Permission {
    authpb::Permission {
        perm_type: permission.access as i32,
        key: permission.key.clone(),
        range_end: permission.range_end.clone(),
    }
}

macro_rules! changes {
    ($($method:ident $request:ident $response:ident $it:ident $op:expr;)*) => {$(
        pub(super) async fn $method(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
            let $it: pb::$request = decode(body)?;
            self.allow(Call::Users, Level::Linearizable)?;
            let (revision, _) = self.propose(who, Op::Auth($op)).await?;
            Ok(Payload::encode(&pb::$response { header: Some(self.header(revision).message()) }))
        }
    )*};
}

impl Service {
    changes! {
        auth_enable AuthEnableRequest AuthEnableResponse _it AuthOp::Enable;
        auth_disable AuthDisableRequest AuthDisableResponse _it AuthOp::Disable;
        user_delete AuthUserDeleteRequest AuthUserDeleteResponse it AuthOp::UserDelete { name: it.name };
        user_grant_role AuthUserGrantRoleRequest AuthUserGrantRoleResponse it
            AuthOp::UserGrant { name: it.user, role: it.role };
        user_revoke_role AuthUserRevokeRoleRequest AuthUserRevokeRoleResponse it
            AuthOp::UserRevoke { name: it.name, role: it.role };
        role_add AuthRoleAddRequest AuthRoleAddResponse it AuthOp::RoleAdd { role: it.name };
        role_delete AuthRoleDeleteRequest AuthRoleDeleteResponse it AuthOp::RoleDelete { role: it.role };
        role_revoke_permission AuthRoleRevokePermissionRequest AuthRoleRevokePermissionResponse it
            AuthOp::RoleRevoke { role: it.role, key: it.key, range_end: it.range_end };
    }

    pub(super) async fn role_grant_permission(
        &self,
        who: &Requester,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::AuthRoleGrantPermissionRequest = decode(body)?;
        self.allow(Call::Users, Level::Linearizable)?;
        let given = request.perm.ok_or_else(status::permission_not_given)?;
        let access = Access::numbered(given.perm_type).ok_or(OpError::InvalidAuthManagement)?;
        let permission = Permission { access, key: given.key, range_end: given.range_end };
        let change = AuthOp::RoleGrant { role: request.name, permission };
        let (revision, _) = self.propose(who, Op::Auth(change)).await?;
        let header = Some(self.header(revision).message());
        Ok(Payload::encode(&pb::AuthRoleGrantPermissionResponse { header }))
    }

    /// The hash of a new password; or the one that the client made, encoded in base64.
    async fn hash_of(&self, password: String, hashed: &str) -> Result<Bytes, Status> {
        if password.is_empty() && !hashed.is_empty() {
            let hash = STANDARD.decode(hashed).ok().filter(|hash| auth::is_bcrypt(hash));
            let why = "synod: hashedPassword is not the base64 of a bcrypt hash";
            return hash.map(Bytes::from).ok_or(Status::new(Code::InvalidArgument, why));
        }
        auth::hash(password, self.options.auth.bcrypt_cost).await
    }

    pub(super) async fn user_add(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::AuthUserAddRequest = decode(body)?;
        self.allow(Call::Users, Level::Linearizable)?;
        if request.name.is_empty() {
            return Err(OpError::UserEmpty.into());
        }
        let no_password = request.options.is_some_and(|options| options.no_password);
        let password = match no_password {
            true => Bytes::new(),
            false => self.hash_of(request.password, &request.hashed_password).await?,
        };
        let change = AuthOp::UserAdd { name: request.name, password, no_password };
        let (revision, _) = self.propose(who, Op::Auth(change)).await?;
        Ok(Payload::encode(&pb::AuthUserAddResponse {
            header: Some(self.header(revision).message()),
        }))
    }

    pub(super) async fn user_change_password(
        &self,
        who: &Requester,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::AuthUserChangePasswordRequest = decode(body)?;
        self.allow(Call::Users, Level::Linearizable)?;
        // As in etcd, a change to nothing removes the password: no login matches the empty hash.
        let password = match request.password.is_empty() && request.hashed_password.is_empty() {
            true => Bytes::new(),
            false => self.hash_of(request.password, &request.hashed_password).await?,
        };
        let change = AuthOp::UserPassword { name: request.name, password };
        let (revision, _) = self.propose(who, Op::Auth(change)).await?;
        let header = Some(self.header(revision).message());
        Ok(Payload::encode(&pb::AuthUserChangePasswordResponse { header }))
    }

    pub(super) async fn auth_status(&self, body: Bytes) -> Result<Payload, Status> {
        let _: pb::AuthStatusRequest = decode(body)?;
        self.read_barrier_if_any().await?;
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        let (enabled, auth_revision) = (store.is_guarded(), store.auth().revision());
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

    /// Names of users or roles, for administrators.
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

    /// The roles of a user; every user may see its own.
    pub(super) async fn user_get(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::AuthUserGetRequest = decode(body)?;
        self.ready_for_users().await?;
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| match caller.name == request.name {
            true => Ok(()),
            false => auth.administer(caller),
        })?;
        let user = store.auth().state().users.get(&request.name).ok_or(OpError::UserNotFound)?;
        Ok(Payload::encode(&pb::AuthUserGetResponse { header, roles: user.roles.clone() }))
    }

    /// The permissions of a role; every user may see those of its own roles.
    pub(super) async fn role_get(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::AuthRoleGetRequest = decode(body)?;
        self.ready_for_users().await?;
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| {
            let user = auth.state().users.get(&caller.name);
            match user.is_some_and(|user| user.has_role(&request.role)) {
                true => Ok(()),
                false => auth.administer(caller),
            }
        })?;
        let permissions =
            store.auth().state().roles.get(&request.role).ok_or(OpError::RoleNotFound)?;
        let perm = match request.role == ROOT {
            true => {
                let everything = Bytes::from_static(b"\0");
                let perm_type = authpb::permission::Type::Readwrite.into();
                vec![authpb::Permission { perm_type, key: Bytes::new(), range_end: everything }]
            }
            false => permissions.iter().map(shown).collect(),
        };
        Ok(Payload::encode(&pb::AuthRoleGetResponse { header, perm }))
    }

    async fn ready_for_users(&self) -> Result<(), Status> {
        self.allow(Call::Users, Level::Linearizable)?;
        self.read_barrier().await
    }

    /// Checks a password, and returns a token.
    pub(super) async fn authenticate(&self, body: Bytes) -> Result<Payload, Status> {
        let pb::AuthenticateRequest { name, password } = decode(body)?;
        if !self.is_guarded() {
            return Err(OpError::AuthNotEnabled.into());
        }
        self.read_barrier().await?;
        for _ in 0..LOGIN_ATTEMPTS_MAX {
            let (hash, revision) = {
                let store = self.backend.store().read();
                let user = store.auth().state().users.get(&name).filter(|user| !user.no_password);
                (user.map(|user| user.password.clone()), store.auth().revision())
            };
            if !auth::verify(password.clone(), hash, self.options.auth.bcrypt_cost).await? {
                tracing::info!(user = name, "a login failed");
                return Err(status::login_failed());
            }
            let caller = Caller { name: name.clone(), revision };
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
                    // Users or roles have changed since; perhaps this password.
                    Err(overtaken) if overtaken == OpError::AuthRevisionOld.into() => continue,
                    token => token?,
                },
            };
            let header = Some(self.header_now().message());
            return Ok(Payload::encode(&pb::AuthenticateResponse { header, token }));
        }
        Err(OpError::AuthRevisionOld.into())
    }

    /// Makes a simple token known to all members.
    async fn log_in(&self, caller: Caller) -> Result<String, Status> {
        let letters = run_short(letters).await.map_err(failed)?.map_err(failed)?;
        let login =
            AuthOp::Login { name: caller.name, token: digest(&letters), revision: caller.revision };
        let op = Op::Signed(Box::new(Signed { caller: Caller::member(), op: Op::Auth(login) }));
        self.order(ClientId::default(), op).await?;
        let index = match self.backend.place() {
            Place::Index(index) => index,
            Place::Vector(_) => 0,
        };
        Ok(format!("{letters}.{index}"))
    }
}
