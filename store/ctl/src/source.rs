//! The requests of `migrate` to the running cluster.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use futures_util::future::try_join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::mvccpb::Event;
use synod_etcd_files::bolt::Db;
use synod_etcd_files::contents::Auth;
use synod_etcd_files::follow::Follower;
use synod_etcd_files::image::{self, Hash};
use synod_front::diagnosis::MIGRATION_MEMBER_ID;
use tokio::sync::mpsc::UnboundedSender;

use super::connection::Connection;
use super::errors::refusal;
use super::lease::{LEASES_PER_READER, READERS_MAX};
use super::print::{self, say};
use super::session::Session;

/// The interval of progress messages.
const REPORT_EVERY: Duration = Duration::from_secs(2);
/// The time for which `migrate` retries an unavailable source, unless `--command-timeout` is
/// longer. It then fails.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// Downloading this much of a snapshot takes about as long as reading one lease.
const SNAPSHOT_BYTES_PER_LEASE: u64 = 100_000;
/// The smallest key. As the end of a range it means no upper bound, so `ALL..ALL` covers all keys.
const ALL: &[u8] = b"\0";

/// An error that makes the current copy useless, but that a new copy can overcome.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Outdated(pub(super) String);

/// The running cluster.
pub(super) struct Source<'a> {
    connection: &'a Connection,
    session: Session<'a>,
    /// The size of the last snapshot.
    snapshot_bytes: u64,
}

pub(super) struct SourceStatus {
    pub(super) revision: i64,
    /// Whether writes are stopped for a migration, perhaps by another process that follows the same
    /// cluster.
    pub(super) is_stopped: bool,
    /// Whether a compaction also removes the deletions of its own revision.
    pub(super) drops_compacted_deletions: bool,
}

/// Whether a compaction in this version of etcd also removes the deletions of its own revision.
/// Versions up to 3.4.33 and 3.5.15 do.
fn drops_compacted_deletions(version: &str) -> bool {
    let numbers: Vec<u32> = version.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
    matches!(numbers[..], [3, 4, 0..=33] | [3, 5, 0..=15])
}

/// How the users and roles of a copy compare with the source's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AuthComparison {
    Equal,
    Changed,
    /// The source has no `AuthStatus` (etcd 3.4), so a change such as a new password cannot be
    /// detected.
    Unknown,
}

/// Configures a session for a migration.
///
/// Requests have no time limit, because the time for a snapshot or a hash grows with the store, and
/// they delay other requests. The session's pings detect a member that hangs.
fn patient<'a>(connection: &Connection, mut session: Session<'a>) -> Session<'a> {
    session.timeout = None;
    session.patience = Some(OUTAGE_MAX.max(connection.timeout));
    session
}

/// Watches all keys of the source from `start_revision` on, and sends the events to `events`.
/// Returns only on failure, with `Outdated` if a needed revision was compacted.
pub(super) async fn watch(
    connection: &Connection,
    start_revision: i64,
    events: UnboundedSender<Vec<Event>>,
) -> anyhow::Error {
    let create = pb::WatchCreateRequest {
        key: ALL.into(),
        range_end: ALL.into(),
        start_revision,
        ..Default::default()
    };
    let mut error = anyhow!("the watch of the source has ended");
    let mut session = patient(connection, Session::lazy(connection));
    let watching = session.watch(create, |response| {
        if response.compact_revision > 0 {
            error = Outdated(
                "the source compacted its history faster than it could be followed".to_owned(),
            )
            .into();
        } else if response.canceled {
            error = anyhow!("the source cancelled the watch: {}", response.cancel_reason);
        }
        events.send(response.events).map_or(ControlFlow::Break(()), ControlFlow::Continue)
    });
    watching.await.err().unwrap_or(error)
}

/// Returns the granted time to live of a lease in seconds, or 0 if the lease does not exist.
async fn granted_ttl(session: &mut Session<'_>, id: i64) -> Result<i64> {
    let request = pb::LeaseTimeToLiveRequest { id, keys: false };
    let lease: pb::LeaseTimeToLiveResponse =
        session.call(Method::LeaseTimeToLive, &request).await?;
    Ok(lease.granted_ttl)
}

impl<'a> Source<'a> {
    pub(super) async fn connect(connection: &'a Connection) -> Result<Source<'a>> {
        let session = patient(connection, Session::open(connection).await?);
        Ok(Source { connection, session, snapshot_bytes: 0 })
    }

    /// Downloads a snapshot into the temporary `file`, and loads it. Returns the copy, and its
    /// users and roles.
    pub(super) async fn copy(&mut self, file: File) -> Result<(Follower, Auth)> {
        let (store, contents) = self.snapshot(file, image::read).await?;
        Ok((Follower::new(store), contents.auth))
    }

    /// Downloads a snapshot into the temporary `file`, and decodes it with `read`.
    async fn snapshot<T: Send + 'static>(
        &mut self,
        mut file: File,
        read: fn(&Db) -> Result<T, synod_etcd_files::Error>,
    ) -> Result<T> {
        // A snapshot holds one member's local data. After a linearizable read at that member, the
        // data includes all acknowledged writes.
        self.last_revision().await?;
        let mut bytes = 0u64;
        let mut reported = Instant::now();
        let mut written = Ok(());
        let write = |part: pb::SnapshotResponse| {
            bytes += part.blob.len() as u64;
            if reported.elapsed() >= REPORT_EVERY {
                reported = Instant::now();
                let of = print::size((bytes + part.remaining_bytes) as i64);
                say(&format!("copying: {} of {of}", print::size(bytes as i64)));
            }
            written = file.write_all(&part.blob);
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let copied =
            self.session.download(Method::Snapshot, &pb::SnapshotRequest::default(), write).await;
        written.context("cannot write the temporary copy of the source next to the destination")?;
        match copied {
            Err(error) if bytes > 0 => {
                bail!(Outdated(format!("the snapshot was interrupted: {error:#}")))
            }
            copied => copied.map_err(name_the_role)?,
        }
        self.snapshot_bytes = bytes;
        let read = move || read(&image::open_file(file, Hash::Checked)?);
        tokio::task::spawn_blocking(read).await?.context("cannot read the snapshot of the source")
    }

    pub(super) async fn members(&mut self) -> Result<Vec<pb::Member>> {
        let request = pb::MemberListRequest { linearizable: false };
        Ok(self.session.call::<pb::MemberListResponse>(Method::MemberList, &request).await?.members)
    }

    /// Reads the source's status. Fails on a CORRUPT alarm that no migration has raised, because
    /// the member that is copied might be the damaged one.
    pub(super) async fn status(&mut self) -> Result<SourceStatus> {
        let status =
            self.session.call::<pb::StatusResponse>(Method::Status, &pb::StatusRequest {}).await;
        let status = status.map_err(name_the_role)?;
        // Alarms are in protobuf's text format, whose spacing varies, so compare only the first
        // word.
        let mark = format!("memberID:{MIGRATION_MEMBER_ID}");
        let is_ours = |error: &String| error.split_whitespace().next() == Some(&mark);
        if status.errors.iter().any(|error| error.contains("CORRUPT") && !is_ours(error)) {
            bail!(
                "the source has a CORRUPT alarm: its members differ; repair it before it is migrated"
            );
        }
        let revision = status.header.map_or(0, |header| header.revision);
        Ok(SourceStatus {
            revision,
            is_stopped: status.errors.iter().any(is_ours),
            drops_compacted_deletions: drops_compacted_deletions(&status.version),
        })
    }

    /// With `Activate`, raises the CORRUPT alarm, which makes the source refuse all writes. With
    /// `Deactivate`, clears that alarm again.
    pub(super) async fn stop_writes(&mut self, action: AlarmAction) -> Result<()> {
        let request = pb::AlarmRequest {
            action: action.into(),
            member_id: MIGRATION_MEMBER_ID,
            alarm: pb::AlarmType::Corrupt.into(),
        };
        self.session.call::<pb::AlarmResponse>(Method::Alarm, &request).await.map(drop)
    }

    /// The revision after all writes that were acknowledged before.
    pub(super) async fn last_revision(&mut self) -> Result<i64> {
        Ok(self.read_at(0).await.map_err(name_the_role)?.header.map_or(0, |header| header.revision))
    }

    /// Does a minimal linearizable read at `revision`, where 0 means the newest.
    async fn read_at(&mut self, revision: i64) -> Result<pb::RangeResponse> {
        let request =
            pb::RangeRequest { key: ALL.into(), revision, count_only: true, ..Default::default() };
        self.session.call(Method::Range, &request).await
    }

    /// Checks whether the source's users and roles have changed since the copy was taken.
    pub(super) async fn compare_auth(&mut self, copy: &Auth) -> Result<AuthComparison> {
        let status: Result<pb::AuthStatusResponse> =
            self.session.call(Method::AuthStatus, &pb::AuthStatusRequest {}).await;
        match status {
            Ok(status) => {
                // A cluster that never had users may be at auth revision 0 or 1.
                let is_same_revision = status.auth_revision.max(1) == copy.revision.max(1);
                let is_equal = is_same_revision && status.enabled == copy.enabled;
                return Ok(if is_equal { AuthComparison::Equal } else { AuthComparison::Changed });
            }
            Err(error) if refusal(&error).is_some_and(|why| why.contains("unknown method")) => {}
            Err(error) => return Err(error),
        }
        // etcd 3.4 has no AuthStatus. Equality is then certain only if neither side has users or
        // roles.
        let users: pb::AuthUserListResponse =
            self.session.call(Method::UserList, &pb::AuthUserListRequest {}).await?;
        let roles: pb::AuthRoleListResponse =
            self.session.call(Method::RoleList, &pb::AuthRoleListRequest {}).await?;
        let count = users.users.len() + roles.roles.len() + copy.users.len() + copy.roles.len();
        Ok(if count == 0 { AuthComparison::Equal } else { AuthComparison::Unknown })
    }

    /// Returns the source's hash at its current revision. The request names no revision: asked for
    /// by number, a compacted revision has the hash from before the compaction.
    pub(super) async fn hash_kv(&mut self) -> Result<pb::HashKvResponse> {
        self.session.call(Method::HashKv, &pb::HashKvRequest { revision: 0 }).await
    }

    /// Removes from the copy the leases that the source no longer has. Returns the ids of the
    /// source's leases.
    pub(super) async fn prune_leases(&mut self, follower: &mut Follower) -> Result<BTreeSet<i64>> {
        let list: pb::LeaseLeasesResponse =
            self.session.call(Method::LeaseLeases, &pb::LeaseLeasesRequest {}).await?;
        let alive = list.leases.iter().map(|lease| lease.id).collect();
        follower.retain_leases(&alive);
        Ok(alive)
    }

    /// Makes the copy's leases equal to the source's. Every lease is read again, because no event
    /// shows that a lease was granted again with another time to live.
    ///
    /// The source's writes are stopped meanwhile. A snapshot has all leases, so taking one into the
    /// temporary `file` bounds this time, however many leases there are.
    pub(super) async fn refresh_leases(
        &mut self,
        follower: &mut Follower,
        file: File,
    ) -> Result<()> {
        let alive = self.prune_leases(follower).await?;
        let is_snapshot_faster = alive.len() > LEASES_PER_READER
            && self.snapshot_bytes < alive.len() as u64 * SNAPSHOT_BYTES_PER_LEASE;
        if !is_snapshot_faster {
            return self.read_leases(follower, alive).await;
        }
        let leases = self.snapshot(file, image::read_without_keys).await?.leases;
        follower.retain_leases(&leases.keys().copied().collect());
        for (id, lease) in leases {
            follower.grant(id, lease.ttl);
        }
        Ok(())
    }

    /// Reads the time to live of these leases into the copy. Each lease takes one request, and the
    /// source's writes may be stopped meanwhile, so several connections share the work.
    async fn read_leases(&mut self, follower: &mut Follower, ids: BTreeSet<i64>) -> Result<()> {
        let ids = Vec::from_iter(ids);
        let parts = ids.chunks(ids.len().div_ceil(READERS_MAX).max(LEASES_PER_READER));
        let connection = self.connection;
        let mut more: Vec<_> =
            (1..parts.len()).map(|_| patient(connection, Session::lazy(connection))).collect();
        let sessions = std::iter::once(&mut self.session).chain(&mut more);
        let readers = sessions.zip(parts).map(|(session, ids)| async move {
            let mut leases = Vec::with_capacity(ids.len());
            for id in ids {
                leases.push((*id, granted_ttl(session, *id).await?));
            }
            anyhow::Ok(leases)
        });
        for (id, ttl) in try_join_all(readers).await?.into_iter().flatten() {
            follower.grant(id, ttl);
        }
        Ok(())
    }

    /// Applies events, after adding the leases that they refer to.
    pub(super) async fn apply(
        &mut self,
        follower: &mut Follower,
        events: Vec<Event>,
    ) -> Result<()> {
        let missing = follower.missing_leases(&events);
        self.read_leases(follower, missing).await?;
        follower.follow(events).map_err(|error| Outdated(error.to_string()).into())
    }

    /// Compacts the copy as far as the source is compacted. No request reports that revision
    /// cheaply, so this searches for the oldest one that can be read.
    pub(super) async fn compact(&mut self, follower: &mut Follower) -> Result<()> {
        let mut low = follower.store().compacted().max(1);
        let mut high = follower.store().revision();
        if !self.is_compacted(low).await? {
            return Ok(());
        }
        // Binary search: `low` is always compacted, and `high` is readable or the copy's newest
        // revision.
        while high - low > 1 {
            let middle = low.midpoint(high);
            if self.is_compacted(middle).await? { low = middle } else { high = middle }
        }
        follower.compact(high);
        Ok(())
    }

    async fn is_compacted(&mut self, revision: i64) -> Result<bool> {
        match self.read_at(revision).await {
            Err(error) if refusal(&error).is_some_and(|why| why.contains("has been compacted")) => {
                Ok(true)
            }
            read => read.map(|_| false),
        }
    }
}

/// Adds to a "permission denied" error which role a migration needs.
fn name_the_role(error: anyhow::Error) -> anyhow::Error {
    match refusal(&error) {
        Some(why) if why.contains("permission denied") => {
            error.context("migrate needs a --user with the role root")
        }
        _ => error,
    }
}
