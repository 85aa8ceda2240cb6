//! The Maintenance service: status, alarms, hashes, snapshots and leadership transfer.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message;
use sha2::{Digest, Sha256};
use synod_api::etcdserverpb as pb;
use synod_core::{Lineage, Managed, NodeId, Role, Wire};
use synod_kv::hash::CompactionHash;
use synod_kv::op::{Alarm, AlarmAction, AlarmKind, Op, OpReply};

use super::caller::Requester;
use super::{Service, decode};
use crate::audit::AuditLine;
use crate::backend::Image;
use crate::background::{drop_later, run_long, run_upkeep};
use crate::call::metadata::Metadata;
use crate::call::origin::Origin;
use crate::call::payload::Payload;
use crate::call::stream::{Inbox, Outbox};
use crate::contract::{Call, Level};
use crate::outcome::Failure;
use crate::status::{self, Code, Status};

/// The bytes of a snapshot in one message, as in etcd.
const SNAPSHOT_PIECE: usize = 32 * 1024;

/// The snapshot is padded to whole sectors, as in etcd: etcdctl requires the size without the hash
/// to be a multiple of this.
pub const SECTOR_BYTES: u64 = 512;

/// The size that Status reports for an empty store: one page, which the smallest snapshot has, too.
const EMPTY_BYTES: u64 = 4096;

/// Keys of a large deletion that the Hash call completes before it yields.
const DELETION_STEP_KEYS: usize = 500;

/// Fields after those of etcd's `StatusRequest`, which etcd and earlier releases skip.
#[derive(Clone, Message)]
pub struct StatusRequestExtension {
    /// Whether the response should name the protocol and the release. etcd's clients never set it.
    #[prost(bool, tag = "1000")]
    pub wants_software: bool,
    /// Whether the response should have the store's lineage.
    #[prost(bool, tag = "1001")]
    pub wants_lineage: bool,
    /// Whether the response should have the member's report, which can take two seconds.
    #[prost(bool, tag = "1002")]
    pub wants_report: bool,
}

/// Fields after those of etcd's `StatusResponse`, which other clients skip.
#[derive(Clone, Message)]
pub struct StatusExtension {
    /// One line about the continuous backup; empty without one. It is not among the `errors`,
    /// because tools that manage clusters would consider a member unhealthy whose backup storage
    /// fails.
    #[prost(string, tag = "1000")]
    pub backup: String,
    /// The name of the replication protocol, if the request asked for it.
    #[prost(string, tag = "1001")]
    pub protocol: String,
    /// The release of Synod, if the request asked for it. etcd's field `version` holds the version
    /// of the API.
    #[prost(string, tag = "1002")]
    pub release: String,
    /// One line about the witness of a two-member cluster; empty without one.
    #[prost(string, tag = "1003")]
    pub witness: String,
    /// The encoded `SavedLineage` of the store, if the request asked for it. A client can tell from
    /// it whether a backup is of this cluster's history.
    #[prost(bytes = "bytes", tag = "1004")]
    pub lineage: Bytes,
    /// The member's [`MemberReport`](crate::diagnosis::MemberReport) as JSON, if the request asked
    /// for it.
    #[prost(string, tag = "1005")]
    pub report: String,
}

impl Service {
    /// Reports this member's state. It works without a quorum.
    pub(super) async fn status(&self, body: Bytes) -> Result<Payload, Status> {
        let request: StatusRequestExtension = decode(body)?;
        let report = if request.wants_report { self.backend.report().await } else { None };
        let status = self.backend.status();
        let witness = self.backend.witness_status().unwrap_or_default();
        let store = self.backend.store().read();
        let mut errors = Vec::new();
        if status.coordinator.is_none() {
            errors.push("etcdserver: no leader".to_owned());
        }
        for alarm in store.alarms() {
            let kind = alarm_type(alarm.kind).as_str_name();
            errors.push(format!("memberID:{} alarm:{kind}", alarm.member));
        }
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        // JSON leaves out a zero, and scripts look for the sizes of an empty store, too.
        let size = store.size().max(EMPTY_BYTES);
        let response = pb::StatusResponse {
            header: Some(self.header(store.revision()).message()),
            version: self.options.version.to_owned(),
            db_size: bytes(store.size_held().max(size)),
            leader: status.leader.map_or(0, |leader| leader.0),
            raft_index: status.decided,
            raft_term: status.term,
            raft_applied_index: status.applied,
            errors,
            db_size_in_use: bytes(size),
            is_learner: status.role == Role::Learner,
            storage_version: format!("{}.0", self.options.minor_version()),
            db_size_quota: bytes(store.quota()),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        };
        let backup = self.backend.backup_status().unwrap_or_default();
        let mut extension = StatusExtension { backup, witness, ..StatusExtension::default() };
        if request.wants_software {
            self.backend.contract().protocol.clone_into(&mut extension.protocol);
            env!("CARGO_PKG_VERSION").clone_into(&mut extension.release);
        }
        if request.wants_lineage
            && let Some(saved) = store.lineage().and_then(Lineage::saved)
        {
            extension.lineage = saved.to_bytes();
        }
        if let Some(report) = report {
            extension.report = serde_json::to_string(&report).expect("a report has only text keys");
        }
        if extension.encoded_len() == 0 {
            return Ok(Payload::encode(&response));
        }
        // Two protobuf messages in a row decode as one message with the fields of both.
        Ok(Payload::Parts(vec![response.encode_to_vec().into(), extension.encode_to_vec().into()]))
    }

    /// Lists, raises or clears alarms. As in etcd, any user may list them, but only root may change
    /// them. The type `NONE` lists all alarms, and changes none.
    pub(super) async fn alarm(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        use pb::alarm_request::AlarmAction as Action;
        let request: pb::AlarmRequest = decode(body)?;
        let unknown = |what: &str| {
            Status::new(Code::InvalidArgument, format!("etcdserver: unknown alarm {what}"))
        };
        let action = Action::try_from(request.action).map_err(|_| unknown("action"))?;
        let kind = match pb::AlarmType::try_from(request.alarm).map_err(|_| unknown("type"))? {
            pb::AlarmType::None => None,
            pb::AlarmType::Nospace => Some(AlarmKind::NoSpace),
            pb::AlarmType::Corrupt => Some(AlarmKind::Corrupt),
        };
        if action != Action::Get {
            who.check(&self.backend.store().read(), |auth, caller| auth.administer(caller))?;
        }
        let (revision, alarms) = match (action, kind) {
            (Action::Get, kind) => {
                self.read_barrier_if_any().await?;
                let store = self.backend.store().read();
                let chosen = store
                    .alarms()
                    .iter()
                    .filter(|alarm| kind.is_none_or(|kind| kind == alarm.kind));
                (store.revision(), chosen.copied().collect())
            }
            (Action::Activate | Action::Deactivate, None) => {
                (self.header_now().revision, Vec::new())
            }
            (action, Some(kind)) => {
                let alarm = Alarm { member: request.member_id, kind };
                let (action, event) = match action {
                    Action::Activate => (AlarmAction::Activate(alarm), "alarm raised"),
                    _ => (AlarmAction::Deactivate(alarm), "alarm disarmed"),
                };
                let line = AuditLine::of_alarm(event, alarm).by_client(origin);
                let outcome = line.around_proposal(self.propose(who, Op::Alarm(action))).await;
                self.note_alarm_change();
                match outcome? {
                    (revision, OpReply::Alarm(alarms)) => (revision, alarms),
                    (_, other) => return Err(status::mismatched(&other)),
                }
            }
        };
        let alarms = alarms.into_iter().map(|alarm: Alarm| pb::AlarmMember {
            member_id: alarm.member,
            alarm: alarm_type(alarm.kind) as i32,
        });
        let header = Some(self.header(revision).message());
        Ok(Payload::encode(&pb::AlarmResponse { header, alarms: alarms.collect() }))
    }

    /// Waits until this member has freed the memory of its last compaction. As in etcd, the
    /// response has no header.
    pub(super) async fn defragment(&self, body: Bytes) -> Result<Payload, Status> {
        let _: pb::DefragmentRequest = decode(body)?;
        self.backend.defragment().await.map_err(Status::from)?;
        Ok(Payload::encode(&pb::DefragmentResponse { header: None }))
    }

    /// Returns a hash of the whole state, for tests. As in etcd, it is not comparable between
    /// versions.
    pub(super) async fn hash(&self, body: Bytes) -> Result<Payload, Status> {
        let _: pb::HashRequest = decode(body)?;
        // Computing the digest during a large deletion would block the event loop.
        while self.backend.store().read().is_deleting() {
            self.backend.store().write().scrub(DELETION_STEP_KEYS);
            tokio::task::yield_now().await;
        }
        let store = self.backend.store().read();
        let digest = store.digest();
        let header = Some(self.header(store.revision()).message());
        Ok(Payload::encode(&pb::HashResponse { header, hash: (digest ^ (digest >> 32)) as u32 }))
    }

    /// Returns a hash of the keys and their history up to a revision. Members with the same
    /// compaction revision must agree on it.
    pub(super) async fn hash_kv(&self, body: Bytes) -> Result<Payload, Status> {
        let request: pb::HashKvRequest = decode(body)?;
        self.allow(Call::HashKv, Level::Linearizable)?;
        let (view, compacted) = {
            let mut store = self.backend.store().write();
            (store.freeze_view(), store.compaction_hash(request.revision))
        };
        let header = self.header(view.revision());
        // May read the whole history, so it runs on a background thread.
        let hash = run_long(move || match compacted {
            Some(CompactionHash::Known(hash)) => Ok(hash),
            Some(CompactionHash::Due(due)) => Ok(due.compute()),
            None => view.hash_kv(request.revision),
        });
        let hash = hash.await??;
        Ok(Payload::encode(&pb::HashKvResponse {
            header: Some(header.message()),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }))
    }

    /// Computes the hashes of compacted revisions, as long as the service lives. HashKV can then
    /// answer for the revision of a recent compaction. The store keeps the state from before a
    /// compaction in memory until its hash is computed.
    pub(super) fn spawn_compaction_hasher(self: &Arc<Self>) {
        self.backend.store().write().keep_compaction_hashes();
        let service = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let Some(service) = service.upgrade() else { return };
                let Some(due) = service.backend.store().read().due_hash() else { continue };
                if let Ok((hash, due)) = run_upkeep(move || (due.compute(), due)).await {
                    service.backend.store().write().hash_computed(hash);
                    // By now this is the only owner of the old index. Freeing a million keys takes
                    // 80 ms.
                    drop_later(due);
                }
            }
        });
    }

    /// Refuses every downgrade, because no release of etcd can take over a member's data directory.
    /// Cancelling one succeeds without effect. `synod snapshot save` is the way back to etcd.
    pub(super) fn downgrade(&self, body: Bytes) -> Result<Payload, Status> {
        use pb::downgrade_request::DowngradeAction as Action;
        let request: pb::DowngradeRequest = decode(body)?;
        if request.action != Action::Cancel as i32 {
            // Both cases are refused. A text such as `3.5` or `3.5.0` is an invalid target, and
            // anything else has the wrong format.
            let parts = request.version.split('.');
            let numbers = parts.clone().filter(|part| part.parse::<u32>().is_ok()).count();
            let is_version = numbers >= 2 && parts.count() <= 3;
            return Err(if is_version {
                status::downgrade_target()
            } else {
                status::downgrade_format()
            });
        }
        let header = Some(self.header_now().message());
        let version = format!("{}.0", self.options.minor_version());
        Ok(Payload::encode(&pb::DowngradeResponse { header, version }))
    }

    /// Transfers leadership. As in etcd, the response has no header.
    pub(super) async fn move_leader(&self, body: Bytes) -> Result<Payload, Status> {
        let request: pb::MoveLeaderRequest = decode(body)?;
        self.allow(Call::Transfer, Level::Linearizable)?;
        self.backend.move_leader(NodeId(request.target_id)).await.map_err(Status::from)?;
        Ok(Payload::encode(&pb::MoveLeaderResponse { header: None }))
    }

    /// Sends a snapshot of the state in pieces, padded to whole sectors, then its hash.
    pub(super) async fn snapshot(
        &self,
        metadata: &Metadata,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let body = inbox.first().await?;
        let _: pb::SnapshotRequest = decode(body)?;
        // A member that is cut off would otherwise hand out a backup without the newest writes.
        self.read_barrier_unless_stale(metadata).await.map_err(|status| {
            let why = format!(
                "{}; this member cannot confirm that it has all writes. To save its data anyway, \
                 use `synod snapshot save --consistency=s`",
                status.message
            );
            // etcdctl would repeat the call for ever after `Unavailable`.
            Status::new(Code::FailedPrecondition, why)
        })?;
        let Image { bytes, mut pieces } = self.backend.snapshot().await.map_err(Status::from)?;
        AuditLine::new("snapshot download started").by_client(&metadata.origin).log();
        let padded = bytes.next_multiple_of(SECTOR_BYTES);
        let mut sender = SnapshotSender {
            outbox,
            version: format!("{}.0", self.options.minor_version()),
            buffer: BytesMut::new(),
            hash: Sha256::new(),
            unsent_bytes: padded,
        };
        let mut received = 0;
        while let Some(piece) = pieces.recv().await {
            let piece = piece.map_err(|error| Status::from(Failure::Io(error.to_string())))?;
            received += piece.len() as u64;
            sender.write(piece).await;
        }
        // With a matching hash, the client would take a truncated snapshot for a good backup.
        if received != bytes {
            let why = format!("synod: the snapshot ended after {received} of {bytes} bytes");
            return Err(Status::new(Code::Internal, why));
        }
        sender.write(vec![0; (padded - bytes) as usize].into()).await;
        sender.finish().await;
        Ok(())
    }
}

/// Sends a snapshot as etcd does: in messages of equal size, and then one with the SHA-256 of all.
struct SnapshotSender {
    outbox: Outbox,
    version: String,
    /// The bytes that do not fill a message yet.
    buffer: BytesMut,
    hash: Sha256,
    /// The bytes of the padded snapshot that are still to be sent, without the hash.
    unsent_bytes: u64,
}

impl SnapshotSender {
    async fn write(&mut self, mut data: Bytes) {
        while self.buffer.len() + data.len() >= SNAPSHOT_PIECE {
            let mut blob = data.split_to(SNAPSHOT_PIECE - self.buffer.len());
            // Only a message that spans two pieces needs a copy.
            if !self.buffer.is_empty() {
                self.buffer.extend_from_slice(&blob);
                blob = self.buffer.split().freeze();
            }
            self.send_part(blob).await;
        }
        self.buffer.extend_from_slice(&data);
    }

    async fn finish(mut self) {
        let rest = self.buffer.split().freeze();
        if !rest.is_empty() {
            self.send_part(rest).await;
        }
        let hash = Bytes::copy_from_slice(&self.hash.finalize_reset());
        self.send(hash, 0).await;
    }

    async fn send_part(&mut self, blob: Bytes) {
        self.hash.update(&blob);
        self.unsent_bytes = self.unsent_bytes.saturating_sub(blob.len() as u64);
        self.send(blob, self.unsent_bytes + Sha256::output_size() as u64).await;
    }

    async fn send(&self, blob: Bytes, remaining_bytes: u64) {
        let version = self.version.clone();
        let reply = pb::SnapshotResponse { header: None, remaining_bytes, blob, version };
        self.outbox.send(Payload::encode(&reply)).await;
    }
}

fn alarm_type(kind: AlarmKind) -> pb::AlarmType {
    match kind {
        AlarmKind::NoSpace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    }
}
