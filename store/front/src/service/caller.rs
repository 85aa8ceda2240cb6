//! Authentication and authorization of calls.
//!
//! With authentication enabled, a client shows a token (metadata `token` or `authorization`) or,
//! over gRPC and with `--client-cert-auth`, a verified certificate whose common name is its user.
//! Each call is checked here before it starts, and each operation again when it is applied
//! ([`synod_kv::auth`]). With authentication disabled this costs one atomic load.
//!
//! An operation is *signed* when it carries the name of its user and the auth revision at which it
//! was checked. No cryptography is involved. The *auth revision* counts the changes of users and
//! roles.
//!
//! A *simple token* has the form `LETTERS.+INDEX`: a random secret, and a log index at which its
//! login is applied.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::HeaderValue;
use sha2::{Digest, Sha256};
use synod_api::Method;
use synod_kv::auth::{Auth, Caller};
use synod_kv::op::{Op, OpReply, Signed};
use synod_kv::watch::WatchOwner;
use synod_kv::{OpError, Store};

use super::Service;
use crate::auth::TokenKind;
use crate::call::metadata::Metadata;
use crate::call::session::Place;
use crate::fairness::ClientId;
use crate::status::Status;

/// The bit that is set in the index of a simple token; see [`simple_token`].
const INDEX_MARK: u64 = 1 << 63;

/// The number of random letters in a simple token.
pub(super) const TOKEN_LETTERS: usize = 16;

/// Attempts to propose an operation while users and roles change.
const ATTEMPTS_MAX: usize = 10;

/// A member that lags behind waits this long for the login of a token that it does not know yet.
const LOGIN_WAIT: Duration = Duration::from_secs(1);

/// The client that makes a call.
#[derive(Clone, Debug, Default)]
pub(super) struct Requester {
    /// `None` while authentication is disabled, and for methods that need no user.
    user: Option<Arc<AuthenticatedUser>>,
    /// The identity under which fair admission counts the call.
    pub(super) client: ClientId,
}

#[derive(Debug)]
struct AuthenticatedUser {
    caller: Caller,
    proof: Proof,
}

/// How a user was identified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// By a certificate. The user's current permissions apply, and the revision in `caller` is 0 and
    /// unused.
    Certificate,
    /// By a simple token, which was valid at the revision in `caller`. The user's current permissions
    /// apply.
    SimpleToken,
    /// By a JSON Web Token. As in etcd, any change of users or roles ends its access to keys.
    SignedToken,
}

impl AuthenticatedUser {
    /// Refuses a token that is older than its user's password. A call may wait for long, so this is
    /// checked again with each permission.
    fn check_token(&self, store: &Store) -> Result<(), OpError> {
        let has_ended = || store.has_token_ended(&self.caller.name, self.caller.revision);
        match self.proof {
            Proof::SimpleToken if has_ended() => Err(OpError::TokenInvalid),
            Proof::SignedToken if has_ended() => Err(OpError::AuthRevisionOld),
            _ => Ok(()),
        }
    }
}

/// What a method demands of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Demand {
    /// No user is needed. Watch and LeaseKeepAlive check each of their requests instead.
    Nothing,
    /// Any user; the handler checks the keys.
    User,
    /// The role `root`.
    Root,
    /// Refused while authentication is enabled: the proxy acts for its clients, and cannot prove
    /// who they are.
    NotAProxy,
}

/// Returns what a method demands while authentication is enabled. There is no default, so that a
/// new method cannot be left open by accident.
fn demand(method: Method) -> Demand {
    match method {
        Method::Authenticate
        | Method::HealthCheck
        | Method::HealthWatch
        // Clients ask it to know whether to log in.
        | Method::AuthStatus
        | Method::Reflection
        | Method::Watch
        | Method::LeaseKeepAlive => Demand::Nothing,
        Method::Testify => Demand::NotAProxy,
        Method::Compact
        | Method::QuotaSet
        | Method::QuotaRemove
        | Method::QuotaList
        | Method::Clients
        | Method::Defragment
        | Method::Hash
        | Method::HashKv
        | Method::Snapshot
        | Method::MoveLeader
        | Method::Downgrade
        | Method::MemberAdd
        | Method::MemberRemove
        | Method::MemberUpdate
        | Method::MemberPromote
        | Method::AuthEnable
        | Method::AuthDisable
        | Method::UserAdd
        | Method::UserList
        | Method::UserDelete
        | Method::UserChangePassword
        | Method::UserGrantRole
        | Method::UserRevokeRole
        | Method::RoleAdd
        | Method::RoleList
        | Method::RoleDelete
        | Method::RoleGrantPermission
        | Method::RoleRevokePermission => Demand::Root,
        Method::Put
        | Method::Range
        | Method::Txn
        | Method::DeleteRange
        | Method::RangeStream
        | Method::LeaseGrant
        | Method::LeaseRevoke
        | Method::LeaseTimeToLive
        | Method::LeaseLeases
        | Method::Status
        | Method::Usage
        | Method::Alarm
        | Method::MemberList
        | Method::UserGet
        | Method::RoleGet
        | Method::Lock
        | Method::Unlock
        | Method::Campaign
        | Method::Proclaim
        | Method::Leader
        | Method::Observe
        | Method::Resign => Demand::User,
    }
}

impl Requester {
    /// Returns a requester without a user. Its permission checks fail while authentication is
    /// enabled.
    pub(super) fn anonymous(metadata: &Metadata) -> Requester {
        Requester { user: None, client: metadata.origin.client() }
    }

    pub(super) fn has_user(&self) -> bool {
        self.user.is_some()
    }

    /// Returns the user, with the auth revision for which its proof is valid.
    fn current(&self, store: &Store) -> Result<Caller, OpError> {
        let Some(identified) = &self.user else { return Err(OpError::UserEmpty) };
        identified.check_token(store)?;
        let AuthenticatedUser { caller, proof } = &**identified;
        let revision = match proof {
            Proof::Certificate | Proof::SimpleToken => store.auth().revision(),
            Proof::SignedToken => caller.revision,
        };
        Ok(Caller { name: caller.name.clone(), revision })
    }

    /// Runs a permission check for this user. Everything passes while authentication is disabled.
    ///
    /// Read the protected data under the same lock of `store`, or the permission could be revoked
    /// in between.
    pub(super) fn check(
        &self,
        store: &Store,
        permits: impl FnOnce(&Auth, &Caller) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        if !store.is_guarded() {
            return Ok(());
        }
        let caller = self.current(store)?;
        permits(store.auth(), &caller)
    }

    /// Returns the owner to record in this user's watches, so that they can end when it loses its
    /// permission or its token.
    pub(super) fn owner(&self) -> Option<WatchOwner> {
        let AuthenticatedUser { caller, proof } = &**self.user.as_ref()?;
        let token_revision = (*proof != Proof::Certificate).then_some(caller.revision);
        Some(WatchOwner { name: caller.name.as_str().into(), token_revision })
    }
}

/// Returns the token in a header's value. As in etcd, the prefix `Bearer` is optional.
fn token_text(value: &HeaderValue) -> Option<&str> {
    let text = value.to_str().ok()?;
    Some(text.strip_prefix("Bearer ").unwrap_or(text))
}

/// Builds a simple token. etcd waits for the index of a token that it can parse, so after a
/// migration back to etcd, a client with such a token would hang. The plus sign makes etcd 3.5 and
/// later refuse the token at once, and [`INDEX_MARK`] does so for etcd 3.4. Older members of Synod
/// accept both.
pub(super) fn simple_token(letters: &str, index: u64) -> String {
    format!("{letters}.+{}", index | INDEX_MARK)
}

/// Splits a simple token into its letters and the log index of its login.
fn parse_simple_token(token: &str) -> Option<(&str, u64)> {
    let (letters, index) = token.split_once('.')?;
    let is_well_formed =
        letters.len() == TOKEN_LETTERS && letters.bytes().all(|byte| byte.is_ascii_alphabetic());
    if !is_well_formed {
        return None;
    }
    Some((letters, index.parse::<u64>().ok()? & !INDEX_MARK))
}

/// Hashes the letters of a simple token. Only this digest is replicated, so the log reveals no
/// token.
pub(super) fn digest(letters: &str) -> synod_kv::auth::tokens::Digest {
    Sha256::digest(letters.as_bytes()).into()
}

impl Service {
    /// Whether authentication is enabled.
    pub(super) fn is_auth_enabled(&self) -> bool {
        self.auth_switch.load(Relaxed)
    }

    /// Identifies the user of a call, and checks that it may call this method at all. Call it only
    /// while authentication is enabled.
    pub(super) async fn authorize(
        &self,
        method: Method,
        metadata: &Metadata,
    ) -> Result<Requester, Status> {
        match demand(method) {
            Demand::Nothing => Ok(Requester::anonymous(metadata)),
            Demand::NotAProxy => Err(OpError::Unnamed.into()),
            Demand::User => Ok(self.identify(metadata).await?),
            Demand::Root => {
                let who = self.identify(metadata).await?;
                who.check(&self.backend.store().read(), |auth, caller| auth.administer(caller))?;
                Ok(who)
            }
        }
    }

    /// Identifies the user of a call. A client may log in at one member and call another at once,
    /// so this waits briefly for a login that is not applied here yet.
    pub(super) async fn identify(&self, metadata: &Metadata) -> Result<Requester, OpError> {
        // This comes before the lookup, so that a login that is applied in between is not missed.
        let login = self.unapplied_login(metadata);
        let who = self.identify_now(metadata);
        if who.is_err()
            && let Some(index) = login
        {
            // A token of the cluster from before a migration has an index that is far ahead. A read
            // barrier shows sooner that no such login exists. After a timeout, too, the second
            // lookup reports the invalid token.
            tokio::select! {
                biased;
                _ = tokio::time::timeout(LOGIN_WAIT, self.backend.reach(vec![Place::Index(index)])) => {}
                Ok(()) = self.backend.read_barrier() => {}
            }
            return self.identify_now(metadata);
        }
        who
    }

    /// Returns the log index in a call's simple token, if this member has not applied it yet.
    fn unapplied_login(&self, metadata: &Metadata) -> Option<u64> {
        let TokenKind::Simple { .. } = self.options.auth.tokens else { return None };
        let token = token_text(metadata.credentials.token.as_ref()?)?;
        let (_, index) = parse_simple_token(token)?;
        (self.backend.status().applied < index).then_some(index)
    }

    /// Identifies the user of a call without waiting, from the logins that this member has applied.
    pub(super) fn identify_now(&self, metadata: &Metadata) -> Result<Requester, OpError> {
        if !self.is_auth_enabled() {
            return Ok(Requester::anonymous(metadata));
        }
        // As in etcd, a certificate counts only without a token, even if the token is invalid.
        let user = match &metadata.credentials.token {
            Some(token) => self.user_of_token(token).ok_or(OpError::TokenInvalid)?,
            None => self.user_of_certificate(metadata).ok_or(OpError::UserEmpty)?,
        };
        if user.proof == Proof::SignedToken {
            user.check_token(&self.backend.store().read())?;
        }
        metadata.origin.identify(&user.caller.name);
        Ok(Requester { user: Some(Arc::new(user)), client: metadata.origin.client() })
    }

    fn user_of_token(&self, token: &HeaderValue) -> Option<AuthenticatedUser> {
        let token = token_text(token)?;
        match &self.options.auth.tokens {
            TokenKind::Disabled => None,
            TokenKind::Jwt(jwt) => {
                Some(AuthenticatedUser { caller: jwt.verify(token)?, proof: Proof::SignedToken })
            }
            TokenKind::Simple { ttl } => Some(AuthenticatedUser {
                caller: self.user_of_simple_token(token, *ttl)?,
                proof: Proof::SimpleToken,
            }),
        }
    }

    fn user_of_certificate(&self, metadata: &Metadata) -> Option<AuthenticatedUser> {
        let name = metadata.credentials.certificate_name.as_ref()?;
        // The empty name stands for the member itself, which no client may claim to be.
        if !self.options.auth.has_certificate_users || name.is_empty() {
            return None;
        }
        let caller = Caller { name: name.clone(), revision: 0 };
        Some(AuthenticatedUser { caller, proof: Proof::Certificate })
    }

    /// Looks up the user of a simple token. As in etcd, each use restarts the token's `ttl` on this
    /// member.
    fn user_of_simple_token(&self, token: &str, ttl: Duration) -> Option<Caller> {
        let (letters, _) = parse_simple_token(token)?;
        let digest = digest(letters);
        let store = self.backend.store().read();
        let name = store.tokens().user(&digest, self.auth_seconds(), ttl.as_secs())?.to_owned();
        Some(Caller { name, revision: store.auth().revision() })
    }

    /// Checks an operation against this member's users and roles, and signs it with its user.
    pub(super) fn sign_locally(&self, who: &Requester, op: &Op) -> Result<Op, OpError> {
        let store = self.backend.store().read();
        if !store.is_guarded() {
            return Ok(op.clone());
        }
        let mut caller = who.current(&store)?;
        // As in etcd, these accept a JSON Web Token from before the last change of users or roles.
        let accepts_old_token = match op {
            Op::LeaseGrant { .. } => store.auth().state().users.contains_key(&caller.name),
            Op::LeaseRevoke { .. } => store.auth().administer(&caller).is_ok(),
            _ => false,
        };
        if accepts_old_token {
            caller.revision = store.auth().revision();
        }
        store.auth().judge(&caller, store.leases(), op)?;
        Ok(Op::Signed(Box::new(Signed { caller, op: op.clone() })))
    }

    /// Checks and signs an operation, also on a member that lags behind.
    ///
    /// A stale refusal would be final, so it is confirmed after a read barrier. A stale approval of
    /// access to keys is harmless, because the store checks the auth revision when it applies the
    /// operation. For administration it checks only the role, so those operations wait for a read
    /// barrier too: otherwise a member that lags behind would accept a token that has ended.
    pub(super) async fn sign(&self, who: &Requester, op: &Op) -> Result<Op, Status> {
        let administers = matches!(op, Op::Auth(_) | Op::Compact { .. } | Op::PrefixQuota { .. });
        if !administers && let Ok(signed) = self.sign_locally(who, op) {
            return Ok(signed);
        }
        self.read_barrier_if_any().await?;
        Ok(self.sign_locally(who, op)?)
    }

    /// Refuses an operation that its user is not permitted, before expensive work is done for it.
    pub(super) async fn check_permission(&self, who: &Requester, op: &Op) -> Result<(), Status> {
        if who.has_user() {
            Box::pin(self.sign(who, op)).await?;
        }
        Ok(())
    }

    /// Proposes an operation in its caller's name. If users or roles change before it is applied,
    /// the store refuses it without effect. It is then checked and proposed again, up to
    /// `ATTEMPTS_MAX` times in all.
    pub(super) async fn propose_signed(
        &self,
        who: &Requester,
        op: Op,
    ) -> Result<(i64, OpReply), Status> {
        let mut attempts = 1;
        loop {
            let signed = self.sign(who, &op).await?;
            match self.propose_as_is(who.client, signed).await {
                Err(old) if attempts < ATTEMPTS_MAX && old == OpError::AuthRevisionOld.into() => {
                    self.read_barrier_if_any().await?;
                }
                outcome => return outcome,
            }
            attempts += 1;
        }
    }

    /// Returns the time by which simple tokens expire: seconds since the service started, counted
    /// from 1, because the store uses 0 for a token whose time has not started.
    pub(super) fn auth_seconds(&self) -> u64 {
        self.begun.elapsed().as_secs() + 1
    }

    /// Forgets expired tokens every second, as long as the service lives.
    pub(super) fn spawn_token_expiry(self: &Arc<Self>) {
        let TokenKind::Simple { ttl } = self.options.auth.tokens else { return };
        let service = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let Some(service) = service.upgrade() else { return };
                if service.is_auth_enabled() {
                    let now = service.auth_seconds();
                    service.backend.store().write().tokens_mut().sweep(now, ttl.as_secs());
                }
            }
        });
    }

    /// Resolves once authentication is enabled.
    pub(super) async fn until_auth_enabled(&self) {
        while !self.is_auth_enabled() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the form that members hand out is a token.
    #[test]
    fn tokens_have_a_form() {
        assert_eq!(parse_simple_token("abcdefghijklmnop.17"), Some(("abcdefghijklmnop", 17)));
        for wrong in [
            "",
            ".",
            "abcdefghijklmnop",
            "abcdefghijklmnop.",
            "abc.17",
            "abcdefghijklmno1.17",
            "abcdefghijklmnop.-1",
        ] {
            assert_eq!(parse_simple_token(wrong), None, "{wrong}");
        }
    }
}
