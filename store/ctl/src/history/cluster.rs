//! The reads that `history` and `undo` send to the cluster.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_core::{Lineage, SavedLineage, Wire};
use synod_front::service::{StatusExtension, StatusRequestExtension};
use synod_kv::op::TXN_OPS_MAX;

use super::feed::{Cancelled, Completion, Feed, compacted_meanwhile};
use super::revision::{Change, ChangeKind, Content, KeyRange, Revision};
use crate::connection::Connection;
use crate::errors::refusal;
use crate::session::Session;

/// The time for which `history` and `undo` retry an unavailable cluster, unless `--command-timeout`
/// is longer. They then fail.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(60);

/// A read of former values takes more keys than the last one if that returned less than this.
const PAGE_BYTES: usize = 2 << 20;

/// A cluster, and the keys of it that a command is about.
pub(super) struct Cluster<'a> {
    connection: &'a Connection,
    session: Session<'a>,
    pub(super) keys: KeyRange,
    pub(super) completion: Completion,
    pub(super) id: u64,
    /// The cluster's revision when the command began.
    pub(super) revision_at_start: i64,
}

/// Whether this version of etcd can send a progress notification before earlier events, or not at
/// all. Versions before 3.4.31 and 3.5.13 can.
fn has_unreliable_progress(version: &str) -> bool {
    let numbers: Vec<u32> = version.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
    matches!(numbers[..], [3, 0..=3, ..] | [3, 4, 0..=30, ..] | [3, 5, 0..=12, ..])
}

/// Whether an error is the server's refusal, and has this text.
pub(super) fn is_refused_with(error: &anyhow::Error, text: &str) -> bool {
    let cancelled = error.downcast_ref::<Cancelled>().map(|cancelled| cancelled.0.as_str());
    refusal(error).or(cancelled).is_some_and(|why| why.contains(text))
}

/// Adds the next step to the error of a user who may not read all of the keys.
pub(super) fn explain_denial(error: anyhow::Error) -> anyhow::Error {
    if is_refused_with(&error, "permission denied") {
        return error.context("the user may not read all of these keys; narrow them with --prefix");
    }
    error
}

impl<'a> Cluster<'a> {
    pub(super) async fn open(connection: &'a Connection, keys: KeyRange) -> Result<Cluster<'a>> {
        let mut cluster = Cluster {
            connection,
            session: Session::open(connection).await?,
            keys,
            completion: Completion::Progress,
            id: 0,
            revision_at_start: 0,
        };
        cluster.session.patience = Some(cluster.patience());
        let header = match cluster.probe(0).await {
            // The usual advice is a weaker level, which these commands do not have.
            Err(error) if is_refused_with(&error, "does not give linearizable reads") => {
                bail!("the cluster's protocol has no final order of writes, so it has no history")
            }
            read => read?.header.unwrap_or_default(),
        };
        cluster.id = header.cluster_id;
        cluster.revision_at_start = header.revision;
        cluster.completion = cluster.choose_completion().await?;
        Ok(cluster)
    }

    pub(super) fn patience(&self) -> Duration {
        UNAVAILABLE_MAX.max(self.connection.timeout)
    }

    async fn choose_completion(&mut self) -> Result<Completion> {
        let status = self.session.call::<pb::StatusResponse>(Method::Status, &pb::StatusRequest {});
        match status.await {
            Ok(status) if has_unreliable_progress(&status.version) => {}
            // Only recent releases of etcd restrict the status.
            Err(error) if !is_refused_with(&error, "permission denied") => return Err(error),
            _ => return Ok(Completion::Progress),
        }
        // Permissions are checked before the revision, so this fails without reading any key.
        let KeyRange { key, end: range_end } = KeyRange::ALL;
        let request = pb::RangeRequest { key, range_end, revision: i64::MAX, ..Default::default() };
        match self.session.call::<pb::RangeResponse>(Method::Range, &request).await {
            Err(error) if is_refused_with(&error, "permission denied") => Ok(Completion::Silence),
            _ => Ok(Completion::AllKeys),
        }
    }

    /// A minimal linearizable read at `revision`, where 0 means the newest.
    async fn probe(&mut self, revision: i64) -> Result<pb::RangeResponse> {
        let key = self.keys.key.clone();
        let request = pb::RangeRequest { key, revision, count_only: true, ..Default::default() };
        self.session.call(Method::Range, &request).await
    }

    /// The revision after all writes that were acknowledged before.
    pub(super) async fn revision(&mut self) -> Result<i64> {
        Ok(self.probe(0).await?.header.map_or(0, |header| header.revision))
    }

    /// The first revision from `wanted` on whose changes the cluster has. That needs the state
    /// before it, so the revision of the last compaction itself is not among them.
    pub(super) async fn first_available(&mut self, wanted: i64) -> Result<i64> {
        let mut compacted = (wanted - 1).max(1);
        if !self.is_compacted(compacted).await? {
            return Ok(wanted);
        }
        // No request reports the revision of the compaction cheaply, so this searches for it.
        let mut readable = self.revision().await?;
        while readable - compacted > 1 {
            let middle = compacted.midpoint(readable);
            if self.is_compacted(middle).await? { compacted = middle } else { readable = middle }
        }
        Ok(readable + 1)
    }

    async fn is_compacted(&mut self, revision: i64) -> Result<bool> {
        match self.probe(revision).await {
            Err(error) if is_refused_with(&error, "has been compacted") => Ok(true),
            read => read.map(|_| false),
        }
    }

    /// The revisions from `first` on.
    pub(super) fn feed(&self, first: i64, with_former_values: bool) -> Feed<'a> {
        let mut session = Session::lazy(self.connection);
        session.patience = Some(self.patience());
        Feed::new(session, self.keys.clone(), first, with_former_values, self.completion)
    }

    /// The changes of one revision with the former values; `None` if it changed none of the keys.
    pub(super) async fn changes_of(&mut self, number: i64) -> Result<Option<Revision>> {
        // Events with former values could exceed a member's memory limit, and etcd 3.4 takes
        // minutes to produce them for a large deletion.
        let Some(mut revision) = self.feed(number, false).next(number).await? else {
            return Ok(None);
        };
        self.add_former_values(&mut revision).await?;
        Ok(Some(revision))
    }

    /// Reads the former values that a revision's changes lack. Even an event that should have its
    /// former value lacks it if a compaction came first; this then fails.
    pub(super) async fn add_former_values(&mut self, revision: &mut Revision) -> Result<()> {
        let number = revision.number;
        let lacks_value =
            |change: &&mut Change| change.kind != ChangeKind::Created && change.before.is_none();
        let mut changes: Vec<&mut Change> =
            revision.changes.iter_mut().filter(lacks_value).collect();
        let mut rest = &mut changes[..];
        // The sizes of the values and the server's limits are unknown, so the pages start small.
        let mut page_keys = 1;
        let mut page_keys_max = TXN_OPS_MAX;
        while !rest.is_empty() {
            let count = page_keys.min(rest.len());
            let response = match self.read_before(&rest[..count], number).await {
                Ok(response) => response,
                Err(error) if is_refused_with(&error, "has been compacted") => {
                    return Err(compacted_meanwhile(number));
                }
                Err(error) if count > 1 && refusal(&error).is_some() => {
                    page_keys_max = count / 2;
                    page_keys = page_keys_max;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let is_small = response.encoded_len() < PAGE_BYTES;
            page_keys = if is_small { 2 * count } else { count / 2 }.clamp(1, page_keys_max);
            ensure!(response.responses.len() == count, "the server has not answered every read");
            let (page, later) = rest.split_at_mut(count);
            for (change, read) in page.iter_mut().zip(response.responses) {
                let Some(Response::ResponseRange(mut read)) = read.response else {
                    bail!("the server has not answered every read");
                };
                change.before = read.kvs.pop().map(Content::from);
            }
            rest = later;
        }
        Ok(())
    }

    /// Reads the keys of these changes as they were before the revision `number`.
    async fn read_before(
        &mut self,
        changes: &[&mut Change],
        number: i64,
    ) -> Result<pb::TxnResponse> {
        let read = |change: &&mut Change| {
            let key = change.key.clone();
            let range = pb::RangeRequest { key, revision: number - 1, ..Default::default() };
            pb::RequestOp { request: Some(Request::RequestRange(range)) }
        };
        let txn =
            pb::TxnRequest { success: changes.iter().map(read).collect(), ..Default::default() };
        self.session.call(Method::Txn, &txn).await
    }

    /// Whether a lease has expired or was revoked.
    pub(super) async fn has_lease_ended(&mut self, id: i64) -> Result<bool> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let lease: pb::LeaseTimeToLiveResponse =
            self.session.call(Method::LeaseTimeToLive, &request).await?;
        Ok(lease.ttl < 0)
    }

    /// The identity of the cluster's history, with everything that was committed before.
    pub(super) async fn lineage(&mut self) -> Result<Lineage> {
        // The status is the member's own, so a linearizable read must bring it up to date.
        self.probe(0).await?;
        let request = StatusRequestExtension { wants_lineage: true, ..Default::default() };
        let status: StatusExtension = self.session.call(Method::Status, &request).await?;
        let saved = SavedLineage::decode_all(status.lineage).ok().context(
            "--backup: the endpoint cannot confirm that a backup is its own: it is etcd, an older release of Synod, or has a protocol without backups",
        )?;
        Ok(Some(saved).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the releases of etcd with the fault get the workaround.
    #[test]
    fn old_releases_of_etcd_are_recognized() {
        for version in ["3.3.25", "3.4.23", "3.5.12", "3.5.0-alpha.0"] {
            assert!(has_unreliable_progress(version), "{version}");
        }
        for version in ["3.4.31", "3.5.13", "3.6.0", "3.7.0-rc.1", ""] {
            assert!(!has_unreliable_progress(version), "{version}");
        }
    }
}
