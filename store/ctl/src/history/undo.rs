//! The `undo` command: the calls that [`Plan`] needs.
//!
//! It works in rounds. A round sends a few batches at once, and then reads the revisions up to
//! their outcomes. So the next round knows every change that came before.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::{Args, value_parser};
use futures_util::future::join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request;
use synod_backup::Since;
use synod_kv::view::REVISION_FIRST;

use super::backup::{self, Backup, BackupFlags};
use super::cluster::{Cluster, explain_denial, is_refused_with};
use super::feed::Feed;
use super::plan::{Batch, BatchOutcome, HistoryMismatch, Plan, Write};
use super::report::Report;
use super::revision::{KeyRange, Revision};
use crate::connection::Connection;
use crate::errors::Refusal;
use crate::kv::prefix_end;
use crate::progress::reporter;
use crate::session::Session;
use crate::signals::{StopSignals, ended_by};
use crate::{print, style};

/// Transactions that `undo` has in flight at a time, each on its own connection.
const BATCHES_IN_FLIGHT_MAX: usize = 4;
/// The pause after a round in which a batch got no response.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// `synod undo`
#[derive(Args)]
#[command(
    after_help = "A key that has changed since the revision, or whose lease has ended, is skipped and listed.\n\
    The exit status is then 3. An interrupted undo can be repeated.\n\n\
    Example:\n  synod history /routes/ --prefix\n  synod undo 1207 --dry-run\n  synod undo 1207"
)]
pub struct Undo {
    /// The revision to undo, as `synod history` or an audit line shows it
    #[arg(value_parser = value_parser!(i64).range(1..), allow_negative_numbers = true)]
    revision: i64,
    /// Undo only the changes of keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Print what would be done with each key, and write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    backup: BackupFlags,
}

impl Undo {
    fn keys(&self) -> KeyRange {
        let prefix = self.prefix.clone().unwrap_or_default().into_encoded_bytes();
        if prefix.is_empty() {
            return KeyRange::ALL;
        }
        KeyRange { end: prefix_end(&prefix).into(), key: prefix.into() }
    }
}

pub(crate) async fn run(connection: &Connection, undo: &Undo) -> Result<ExitCode> {
    let backup = undo.backup.check()?;
    let mut cluster = Cluster::open(connection, undo.keys()).await.map_err(explain_denial)?;
    let (mut plan, mut feed) =
        prepare(&mut cluster, backup.as_ref(), undo.revision).await.map_err(explain_denial)?;
    let is_json = connection.format == style::Format::Json;
    let report = Report { revision: undo.revision, is_dry_run: undo.dry_run, is_json };
    if undo.dry_run {
        return Ok(report.finish(&plan));
    }

    // The first signal lets the round finish, so that the report is exact and no key stays revived.
    let mut signals = StopSignals::new()?;
    let first_signal = Cell::new(None);
    let second_signal = async {
        first_signal.set(Some(signals.recv().await));
        eprintln!("synod: stopping after the transactions in flight");
        signals.recv().await
    };
    let is_stopping = || first_signal.get().is_some();
    let outcome = tokio::select! {
        outcome = execute(connection, &mut cluster, &mut plan, &mut feed, is_stopping) => outcome,
        _ = second_signal => Ok(()),
    };
    if outcome.is_ok() && Report::is_complete(&plan) {
        return Ok(report.finish(&plan));
    }
    report.print(&plan);
    let incomplete = "the undo is incomplete; run the command again to continue it";
    outcome.context(incomplete)?;
    eprintln!("synod: {incomplete}");
    Ok(first_signal.get().map_or(ExitCode::FAILURE, |signal| ended_by(signal.as_raw())))
}

/// Reads the revision and all later ones. Returns the plan, and the feed of further revisions.
async fn prepare<'a>(
    cluster: &mut Cluster<'a>,
    backup: Option<&Backup>,
    number: i64,
) -> Result<(Plan, Feed<'a>)> {
    let current = cluster.revision_at_start;
    ensure!(number > REVISION_FIRST, "revision {number} is the empty store, and changed no key");
    ensure!(
        number <= current,
        "revision {number} does not exist: the cluster is at revision {current}"
    );

    let mut plan = None;
    let mut next = number;
    // The cluster may be compacted further during a replay.
    loop {
        let available = cluster.first_available(next).await?;
        if available == next {
            break;
        }
        let Some(backup) = backup else {
            bail!(
                "revision {number} is compacted, and the cluster can undo only revisions from {available} on; add --backup URL to take the former values from a backup"
            );
        };
        let span = next..=available - 1;
        let changelog =
            backup.open(cluster, Since::Revision(next.unsigned_abs()), available - 1).await?;
        // Without the later revisions, a key that was deleted again on purpose would return.
        ensure!(
            backup::available(&changelog, &span).contains(&span),
            "the undo needs the compacted revisions {next} to {}, and the backup does not have all of them; see `synod backup list`",
            span.end()
        );
        let add = |revision: Revision, _| match &mut plan {
            None if revision.number == number => plan = Some(Plan::new(revision)),
            None => {}
            Some(plan) => plan.observe(&revision),
        };
        backup::replay(&changelog, span, &cluster.keys, add).await?;
        next = available;
    }
    if next == number {
        plan = cluster.changes_of(number).await?.map(Plan::new);
        next += 1;
    }
    let mut plan = plan.ok_or_else(|| no_change(number, &cluster.keys))?;

    // The leases come first, so that the plan is as fresh as possible when its first batch is sent.
    let mut ended = BTreeSet::new();
    for lease in plan.leases() {
        if cluster.has_lease_ended(lease).await? {
            ended.insert(lease);
        }
    }
    plan.skip_leases(&ended);
    let mut feed = cluster.feed(next, false);
    observe(&mut plan, &mut feed, cluster.revision().await?).await?;
    Ok((plan, feed))
}

fn no_change(number: i64, keys: &KeyRange) -> anyhow::Error {
    if *keys == KeyRange::ALL {
        return anyhow!("revision {number} changed no key");
    }
    anyhow!("revision {number} changed no key with the prefix {}", print::prefix(&keys.key))
}

/// Passes the revisions up to `last` to the plan.
async fn observe(plan: &mut Plan, feed: &mut Feed<'_>, last: i64) -> Result<()> {
    while let Some(revision) = feed.next(last).await? {
        plan.observe(&revision);
    }
    Ok(())
}

/// Sends batches until the plan has no more. After a signal or a refusal, it only deletes revived
/// keys.
async fn execute(
    connection: &Connection,
    cluster: &mut Cluster<'_>,
    plan: &mut Plan,
    feed: &mut Feed<'_>,
    is_stopping: impl Fn() -> bool,
) -> Result<()> {
    let mut sessions: Vec<Session<'_>> =
        (0..BATCHES_IN_FLIGHT_MAX).map(|_| Session::lazy(connection)).collect();
    // A batch must not be repeated before the plan has seen what happened in the meantime.
    sessions.iter_mut().for_each(|session| session.patience = Some(Duration::ZERO));
    let progress = reporter();
    let mut keys_written = 0;
    let mut answered_at = Instant::now();
    let mut failure = None;
    loop {
        if is_stopping() || failure.is_some() {
            plan.abandon_pending();
        }
        let batches: Vec<Batch> =
            std::iter::from_fn(|| plan.next_batch()).take(sessions.len()).collect();
        if batches.is_empty() {
            return failure.map_or(Ok(()), Err);
        }
        let sends = sessions.iter_mut().zip(&batches).map(|(session, batch)| send(session, batch));
        let responses = join_all(sends).await;

        let mut last = 0;
        let mut outcomes = Vec::new();
        let mut unanswered = None;
        for (batch, response) in batches.into_iter().zip(responses) {
            let outcome = match response {
                Ok(response) => {
                    let revision = response.header.map_or(0, |header| header.revision);
                    last = last.max(revision);
                    if response.succeeded {
                        ensure!(revision > plan.last_seen(), HistoryMismatch);
                        feed.expect(revision);
                        keys_written += batch.writes.len() as u64;
                        BatchOutcome::Written { revision }
                    } else {
                        BatchOutcome::GuardFailed
                    }
                }
                Err(error) => match classify(&error) {
                    Some(BatchOutcome::Unknown) => {
                        unanswered = Some(error);
                        BatchOutcome::Unknown
                    }
                    Some(outcome) => outcome,
                    None => {
                        failure.get_or_insert(explain_refusal(error));
                        continue;
                    }
                },
            };
            if outcome != BatchOutcome::Unknown {
                answered_at = Instant::now();
            }
            plan.record(&batch, outcome);
            outcomes.push((batch, outcome));
        }
        if let Some(error) = unanswered {
            if answered_at.elapsed() >= cluster.patience() {
                return Err(error);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            last = last.max(cluster.revision().await?);
        }
        observe(plan, feed, last).await?;
        for (batch, outcome) in outcomes {
            plan.settle(batch, outcome)?;
        }
        progress("writing keys", keys_written, plan.steps().len() as u64);
    }
}

/// Sends a batch as a transaction. It is not nested, although that would fit more keys: old releases
/// of etcd check neither permissions nor the quota in a nested one.
async fn send(session: &mut Session<'_>, batch: &Batch) -> Result<pb::TxnResponse> {
    let guard = |write: &Write| pb::Compare {
        key: write.key.clone(),
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(write.guard)),
        ..pb::Compare::default()
    };
    let operation = |write: &Write| {
        let key = write.key.clone();
        let request = match &write.content {
            Some(content) => Request::RequestPut(pb::PutRequest {
                key,
                value: content.value.clone(),
                lease: content.lease,
                ..pb::PutRequest::default()
            }),
            None => {
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
            }
        };
        pb::RequestOp { request: Some(request) }
    };
    let request = pb::TxnRequest {
        compare: batch.writes.iter().map(guard).collect(),
        success: batch.writes.iter().map(operation).collect(),
        failure: Vec::new(),
    };
    session.call(Method::Txn, &request).await
}

/// What an error means for its batch; `None` if it ends the undo.
fn classify(error: &anyhow::Error) -> Option<BatchOutcome> {
    let refusals = [
        ("too many operations", BatchOutcome::TooManyOperations),
        ("request is too large", BatchOutcome::TooLarge),
        ("message larger than max", BatchOutcome::TooLarge),
        ("permission denied", BatchOutcome::PermissionDenied),
        ("lease not found", BatchOutcome::LeaseNotFound),
    ];
    if let Some((_, outcome)) = refusals.iter().find(|(text, _)| is_refused_with(error, text)) {
        return Some(*outcome);
    }
    let is_final = error.downcast_ref::<Refusal>().is_some_and(|refusal| !refusal.is_transient);
    (!is_final).then_some(BatchOutcome::Unknown)
}

/// Replaces the usual advice for a full store, which is to compact it.
fn explain_refusal(error: anyhow::Error) -> anyhow::Error {
    if !is_refused_with(&error, "database space exceeded") {
        return error;
    }
    anyhow!(
        "etcdserver: mvcc: database space exceeded (raise the quota of the prefix or of the store, and run `synod alarm disarm`. \
         After a compaction, only a backup has the former values)"
    )
}
