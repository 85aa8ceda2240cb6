//! The Lease service. The store holds the leases; their remaining time is known to the leader.

use std::hash::BuildHasher;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use synod_api::etcdserverpb as pb;
use synod_kv::OpError;
use synod_kv::auth::Touch;
use synod_kv::lessor::ttl_min;
use synod_kv::op::{Op, OpReply};

use super::caller::Requester;
use super::{Service, decode};
use crate::background::{AT_A_TIME, run_if_large};
use crate::call::metadata::Metadata;
use crate::call::origin::Origin;
use crate::call::payload::Payload;
use crate::call::stream::{Inbox, Outbox};
use crate::contract::{Call, Level};
use crate::status::{self, Status};

/// Attempts to find a free lease id.
const ID_TRIES_MAX: usize = 4;

/// A lease that has just been granted.
pub(super) struct GrantedLease {
    pub(super) id: i64,
    /// The TTL in seconds, which may be longer than the requested one.
    ttl: i64,
    /// The store's revision at the grant.
    revision: i64,
}

impl Service {
    pub(super) async fn lease_grant(
        &self,
        who: &Requester,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::LeaseGrantRequest = decode(body)?;
        self.allow(Call::Lease, Level::Linearizable)?;
        let GrantedLease { id, ttl, revision } = self.grant(who, request.id, request.ttl).await?;
        let header = Some(self.header(revision).message());
        Ok(Payload::encode(&pb::LeaseGrantResponse { header, id, ttl, error: String::new() }))
    }

    /// Grants a lease for `ttl` seconds. As in etcd, the server chooses the ID if `id` is 0.
    pub(super) async fn grant(
        &self,
        who: &Requester,
        id: i64,
        ttl: i64,
    ) -> Result<GrantedLease, Status> {
        // As in etcd, a short TTL is raised without an error, so that a lease can outlast an
        // election.
        let ttl = ttl.max(ttl_min(self.options.election_timeout));
        let mut tries = 0;
        let (revision, reply) = loop {
            let op = Op::LeaseGrant { id: if id == 0 { random_id() } else { id }, ttl };
            op.validate(self.options.txn_ops_max)?;
            tries += 1;
            let outcome = self.propose(who, op).await;
            let is_collision =
                id == 0 && outcome.as_ref().is_err_and(|error| *error == status::lease_exists());
            if !is_collision || tries >= ID_TRIES_MAX {
                break outcome?;
            }
        };
        let OpReply::LeaseGrant { id, ttl } = reply else { return Err(status::mismatched(&reply)) };
        Ok(GrantedLease { id, ttl, revision })
    }

    pub(super) async fn lease_revoke(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::LeaseRevokeRequest = decode(body)?;
        self.allow(Call::Lease, Level::Linearizable)?;
        let (revision, _) =
            self.propose_deletion(who, origin, Op::LeaseRevoke { id: request.id }).await?;
        Ok(Payload::encode(&pb::LeaseRevokeResponse {
            header: Some(self.header(revision).message()),
        }))
    }

    /// Returns the remaining and the granted TTL of a lease in seconds, and its keys on request.
    pub(super) async fn lease_time_to_live(
        &self,
        who: &Requester,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::LeaseTimeToLiveRequest = decode(body)?;
        self.allow(Call::Lease, Level::Linearizable)?;
        if request.keys {
            // The result must include keys attached through any member before.
            self.read_barrier_if_any().await?;
            self.check_lease(who, Touch::Read, request.id)?;
        }
        let time = self.backend.lease_time(request.id).await.map_err(Status::from)?;
        // As in etcd, an unknown lease is no error, and has a TTL of -1.
        let mut reply =
            pb::LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
        if let Some(time) = time {
            reply.ttl = i64::try_from(time.remaining.as_secs()).unwrap_or(i64::MAX);
            reply.granted_ttl = time.granted;
        }
        reply.header = Some(self.header_now().message());
        if request.keys && time.is_some() {
            reply.keys = self.keys_of(request.id).await;
        }
        let bytes = reply.keys.len() * size_of::<Bytes>();
        run_if_large(bytes, move || Payload::encode(&reply)).await
    }

    /// Checks the access to the keys of a lease. As in etcd, a token that is older than the last
    /// change of users or roles is accepted for root, and for a lease without keys. A keep-alive
    /// stream cannot replace its token.
    fn check_lease(&self, who: &Requester, touch: Touch, id: i64) -> Result<(), OpError> {
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| {
            let has_keys = store.leases().keys_after(id, b"").next().is_some();
            if !has_keys || auth.administer(caller).is_ok() {
                return Ok(());
            }
            auth.lease(caller, touch, store.leases(), id)
        })
    }

    /// Returns the keys of a lease. There may be a million, so other tasks run between batches.
    async fn keys_of(&self, id: i64) -> Vec<Bytes> {
        let mut keys: Vec<Bytes> = Vec::new();
        loop {
            let before = keys.len();
            {
                let store = self.backend.store().read();
                let last = keys.last().cloned().unwrap_or_default();
                let batch = store.leases().keys_after(id, &last).take(AT_A_TIME);
                keys.extend(batch.map(Bytes::copy_from_slice));
            }
            if keys.len() < before + AT_A_TIME {
                return keys;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Checks that a user may list the leases. As in etcd, it must be allowed to read all their
    /// keys.
    async fn check_leases(&self, who: &Requester) -> Result<(), Status> {
        let mut last = None;
        while self.is_auth_enabled() {
            {
                let store = self.backend.store().read();
                if who.check(&store, |auth, caller| auth.administer(caller)).is_ok() {
                    return Ok(());
                }
                let ids: Vec<i64> = store.leases().next_ids(last, AT_A_TIME);
                for id in &ids {
                    who.check(&store, |auth, caller| {
                        auth.lease(caller, Touch::Read, store.leases(), *id)
                    })?;
                }
                match ids.last() {
                    Some(id) if ids.len() == AT_A_TIME => last = Some(*id),
                    _ => return Ok(()),
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    pub(super) async fn lease_leases(
        &self,
        who: &Requester,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let _: pb::LeaseLeasesRequest = decode(body)?;
        self.allow(Call::Lease, Level::Linearizable)?;
        self.read_barrier_unless_stale(metadata).await?;
        self.check_leases(who).await?;
        let ids = self.backend.leases().await.map_err(Status::from)?;
        let header = Some(self.header_now().message());
        run_if_large(size_of_val(&ids[..]), move || {
            let leases = ids.into_iter().map(|id| pb::LeaseStatus { id }).collect();
            Payload::encode(&pb::LeaseLeasesResponse { header, leases })
        })
        .await
    }

    /// Renews leases. As in etcd, each request gets one response, in order, and an unknown lease
    /// gets a TTL of 0 instead of an error.
    pub(super) async fn lease_keep_alive(
        &self,
        metadata: &Metadata,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        // A client renews all its leases on one stream, and each renewal waits for the log. They
        // overlap, or a client with many leases could not renew them in time.
        let mut renewals = FuturesOrdered::new();
        let mut is_open = true;
        loop {
            tokio::select! {
                biased;
                Some(response) = renewals.next() => outbox.send(response?).await,
                body = inbox.next(), if is_open && renewals.len() < RENEWALS_MAX => match body? {
                    Some(body) => renewals.push_back(self.renew(metadata, body)),
                    None => is_open = false,
                },
                else => return Ok(()),
            }
        }
    }

    /// Handles one request of a keep-alive stream.
    async fn renew(&self, metadata: &Metadata, body: Bytes) -> Result<Payload, Status> {
        let request: pb::LeaseKeepAliveRequest = decode(body)?;
        self.allow(Call::Lease, Level::Linearizable)?;
        if self.is_auth_enabled() {
            let who = Box::pin(self.identify(metadata)).await?;
            self.check_lease(&who, Touch::Write, request.id)?;
        }
        // The revision is read first, so that a read at that revision surely finds the lease's
        // keys.
        let header = Some(self.header_now().message());
        let ttl = self.backend.renew_lease(request.id).await.map_err(Status::from)?.unwrap_or(0);
        Ok(Payload::encode(&pb::LeaseKeepAliveResponse { header, id: request.id, ttl }))
    }
}

/// Lease renewals in flight on one stream; further requests wait.
const RENEWALS_MAX: usize = 256;

/// A random positive id.
fn random_id() -> i64 {
    // The hasher's seed differs by process and hasher; the time is added in case it does not.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let hash = std::hash::RandomState::new().hash_one(now);
    ((hash >> 1) as i64).max(1)
}
