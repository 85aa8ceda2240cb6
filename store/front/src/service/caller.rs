//! Who makes a call, and whether it may.
//!
//! With authentication enabled, a client shows a token (metadata `token` or `authorization`) or,
//! over gRPC and with `--client-cert-auth`, a verified certificate whose common name is its user.
//! Each call is checked here before it starts, and each operation again when it is applied
//! ([`synod_kv::auth`]). With authentication disabled this costs one atomic load.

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

/// The letters in front of a simple token's index.
pub(super) const TOKEN_LETTERS: usize = 16;

/// Attempts to propose an operation while users and roles change.
const ATTEMPTS_MAX: usize = 10;

/// A member that lags behind waits this long for the login of a token that it does not know yet.
const LOGIN_PATIENCE: Duration = Duration::from_secs(1);

/// The user that makes a call; none while authentication is disabled.
#[derive(Clone, Debug, Default)]
pub(super) struct Requester {
    user: Option<Arc<Identified>>,
    /// Whose share of the capacity the call uses.
    pub(super) client: ClientId,
}

#[derive(Debug)]
struct Identified {
    caller: Caller,
    proof: Proof,
}

/// How a user was identified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// By something that the cluster still accepts: what counts is what the user may do now.
    Current,
    /// By a signed token, which is void after any change of users and roles.
    AtRevision,
}

/// What a method demands of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Demand {
    /// Nothing, or something for each message of a stream.
    Nothing,
    /// Any user; the handler checks the keys.
    User,
    /// The role `root`.
    Root,
    /// Not available: the caller speaks for others and cannot prove for whom.
    NotAProxy,
}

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
        | Method::QuotaSet | Method::QuotaRemove | Method::QuotaList | Method::Clients | Method::Defragment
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
    pub(super) fn anonymous(metadata: &Metadata) -> Requester {
        Requester { user: None, client: metadata.origin.client() }
    }

    pub(super) fn is_known(&self) -> bool {
        self.user.is_some()
    }

    /// The user, as of the current users and roles.
    fn current(&self, auth: &Auth) -> Result<Caller, OpError> {
        let Some(identified) = &self.user else { return Err(OpError::UserEmpty) };
        let Identified { caller, proof } = &**identified;
        let revision = match proof {
            Proof::Current => auth.revision(),
            Proof::AtRevision => caller.revision,
        };
        Ok(Caller { name: caller.name.clone(), revision })
    }

    /// Checks something with the current users and roles.
    pub(super) fn check(
        &self,
        store: &Store,
        judge: impl FnOnce(&Auth, &Caller) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        if store.is_guarded() { judge(store.auth(), &self.current(store.auth())?) } else { Ok(()) }
    }

    /// The owner of the user's watches.
    pub(super) fn owner(&self) -> Option<WatchOwner> {
        self.user.as_ref().map(|identified| WatchOwner::from(&identified.caller.name[..]))
    }
}

/// The token in the value of its header.
fn token_text(value: &HeaderValue) -> Option<&str> {
    let text = value.to_str().ok()?;
    Some(text.strip_prefix("Bearer ").unwrap_or(text))
}

/// The letters of a simple token, and the index of its login.
fn parts(token: &str) -> Option<(&str, u64)> {
    let (letters, index) = token.split_once('.')?;
    let is_whole =
        letters.len() == TOKEN_LETTERS && letters.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_whole.then_some((letters, index.parse().ok()?))
}

/// What members remember of a simple token.
pub(super) fn digest(letters: &str) -> synod_kv::auth::tokens::Digest {
    Sha256::digest(letters.as_bytes()).into()
}

impl Service {
    /// Whether authentication is enabled.
    pub(super) fn is_guarded(&self) -> bool {
        self.auth_switch.load(Relaxed)
    }

    /// The user of a call, if it may call this method at all.
    pub(super) async fn authorize(
        &self,
        method: Method,
        metadata: &Metadata,
    ) -> Result<Requester, Status> {
        let demand = demand(method);
        if demand == Demand::Nothing {
            return Ok(Requester::anonymous(metadata));
        }
        if demand == Demand::NotAProxy {
            return Err(OpError::Unnamed.into());
        }
        let requester = self.identify(metadata).await?;
        if demand == Demand::Root {
            requester
                .check(&self.backend.store().read(), |auth, caller| auth.administer(caller))?;
        }
        Ok(requester)
    }

    /// The user of a call.
    pub(super) async fn identify(&self, metadata: &Metadata) -> Result<Requester, OpError> {
        // Before the lookup, so that a login that is applied in between is not missed.
        let login = self.unapplied_login(metadata);
        match (self.identify_now(metadata), login) {
            // Another member knows the token already, and this one will in a moment.
            (Err(_), Some(index)) => {
                let reaching = self.backend.reach(vec![Place::Index(index)]);
                // Whether it came in time shows in what is known then.
                let _ = tokio::time::timeout(LOGIN_PATIENCE, reaching).await;
                self.identify_now(metadata)
            }
            (who, _) => who,
        }
    }

    /// The index of the login of a call's simple token, if this member has not applied it yet.
    fn unapplied_login(&self, metadata: &Metadata) -> Option<u64> {
        let TokenKind::Simple { .. } = self.options.auth.tokens else { return None };
        let (_, index) = parts(token_text(metadata.credentials.token.as_ref()?)?)?;
        (self.backend.status().applied < index).then_some(index)
    }

    /// The user of a call, by the logins that this member has applied.
    pub(super) fn identify_now(&self, metadata: &Metadata) -> Result<Requester, OpError> {
        if !self.is_guarded() {
            return Ok(Requester::anonymous(metadata));
        }
        let (caller, proof) =
            match (&metadata.credentials.token, &metadata.credentials.certificate_name) {
                (Some(token), _) => {
                    let token = token_text(token).ok_or(OpError::TokenInvalid)?;
                    let (known, proof) = match &self.options.auth.tokens {
                        TokenKind::Disabled => return Err(OpError::TokenInvalid),
                        TokenKind::Jwt(jwt) => (jwt.verify(token), Proof::AtRevision),
                        TokenKind::Simple { ttl } => (self.logged_in(token, *ttl), Proof::Current),
                    };
                    (known.ok_or(OpError::TokenInvalid)?, proof)
                }
                (None, Some(name))
                    if self.options.auth.has_certificate_users && !name.is_empty() =>
                {
                    (Caller { name: name.clone(), revision: 0 }, Proof::Current)
                }
                (None, _) => return Err(OpError::UserEmpty),
            };
        metadata.origin.identify(&caller.name);
        Ok(Requester {
            user: Some(Arc::new(Identified { caller, proof })),
            client: metadata.origin.client(),
        })
    }

    /// The user of a simple token.
    fn logged_in(&self, token: &str, ttl: Duration) -> Option<Caller> {
        let digest = digest(parts(token)?.0);
        let store = self.backend.store().read();
        let name = store.tokens().user(&digest, self.auth_seconds(), ttl.as_secs())?.to_owned();
        Some(Caller { name, revision: 0 })
    }

    /// An operation in its caller's name, if the caller may have it carried out.
    pub(super) fn signed(&self, who: &Requester, op: &Op) -> Result<Op, OpError> {
        let store = self.backend.store().read();
        if !store.is_guarded() {
            return Ok(op.clone());
        }
        let mut caller = who.current(store.auth())?;
        // As in etcd, these accept a signed token from before the last change of users or roles.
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

    /// The same, judged by what every member has acknowledged: a refusal must not come from a
    /// member that lags behind.
    pub(super) async fn signed_now(&self, who: &Requester, op: &Op) -> Result<Op, Status> {
        match self.signed(who, op) {
            Ok(signed) => Ok(signed),
            Err(_) => {
                self.read_barrier_if_any().await?;
                Ok(self.signed(who, op)?)
            }
        }
    }

    /// Refuses an operation that its caller may not have carried out, before anything is done for
    /// it.
    pub(super) async fn judge(&self, who: &Requester, op: &Op) -> Result<(), Status> {
        if who.is_known() { Box::pin(self.signed_now(who, op)).await.map(drop) } else { Ok(()) }
    }

    /// Proposes an operation in its caller's name. If users or roles change on the way, it is
    /// refused without effect when it is applied, and judged and proposed again.
    pub(super) async fn propose_signed(
        &self,
        who: &Requester,
        op: Op,
    ) -> Result<(i64, OpReply), Status> {
        let mut attempts = 1;
        loop {
            let signed = self.signed_now(who, &op).await?;
            match self.order(who.client, signed).await {
                Err(old) if attempts < ATTEMPTS_MAX && old == OpError::AuthRevisionOld.into() => {
                    self.read_barrier_if_any().await?;
                }
                outcome => return outcome,
            }
            attempts += 1;
        }
    }

    /// The clock of tokens: seconds since the start, from 1 on.
    pub(super) fn auth_seconds(&self) -> u64 {
        self.begun.elapsed().as_secs() + 1
    }

    /// Forgets expired tokens every second, as long as the service lives.
    pub(super) fn expire_tokens(self: &Arc<Self>) {
        let TokenKind::Simple { ttl } = self.options.auth.tokens else { return };
        let service = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let Some(service) = service.upgrade() else { return };
                if service.is_guarded() {
                    let now = service.auth_seconds();
                    service.backend.store().write().tokens_mut().sweep(now, ttl.as_secs());
                }
            }
        });
    }

    /// Resolves once authentication is enabled.
    pub(super) async fn auth_enabled(&self) {
        while !self.is_guarded() {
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
        assert_eq!(parts("abcdefghijklmnop.17"), Some(("abcdefghijklmnop", 17)));
        for wrong in [
            "",
            ".",
            "abcdefghijklmnop",
            "abcdefghijklmnop.",
            "abc.17",
            "abcdefghijklmno1.17",
            "abcdefghijklmnop.-1",
        ] {
            assert_eq!(parts(wrong), None, "{wrong}");
        }
    }
}
