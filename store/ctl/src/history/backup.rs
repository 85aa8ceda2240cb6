//! Finds the backup of the cluster's own history, and reads compacted revisions from it.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use prost::Message;
use synod_api::etcdserverpb as pb;
use synod_backup::{Bucket, Changelog, Client, Commit, Key, Listing, Location, Since, System};
use synod_kv::watch::{EventBatch, WatchFlags, WatchRequest};

use super::cluster::Cluster;
use super::revision::{KeyRange, Revision};
use crate::progress::reporter;
use crate::usage::Usage;

/// The time for which `history` and `undo` wait for the upload of a recent revision to the backup.
const UPLOAD_WAIT_MAX: Duration = Duration::from_secs(5);
/// The pause between two listings during that wait.
const LISTING_PAUSE: Duration = Duration::from_millis(300);

/// The flags that name a continuous backup.
#[derive(Args)]
pub(super) struct BackupFlags {
    /// The members' --backup-url, for times, users and compacted revisions; credentials come from
    /// the provider's usual variables
    #[arg(long, alias = "backup-url", value_name = "URL")]
    backup: Option<String>,
    /// The members' --backup-key-file, for an encrypted backup
    #[arg(long, alias = "backup-key-file", env = "ETCD_BACKUP_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,
}

/// The place of a backup, and its key.
pub(super) struct Backup {
    location: Location,
    key: Option<Key>,
}

impl BackupFlags {
    /// Checks the flags; `None` if they name no backup.
    pub(super) fn check(&self) -> Result<Option<Backup>> {
        let Some(url) = &self.backup else { return Ok(None) };
        let location = url.parse().map_err(|why| Usage(format!("--backup: {why}")))?;
        let read = |path| {
            Key::read(path).map_err(|why| Usage(format!("--key-file={}: {why}", path.display())))
        };
        Ok(Some(Backup { location, key: self.key_file.as_deref().map(read).transpose()? }))
    }
}

impl Backup {
    /// Opens the cluster's past from `since` on. Waits a few seconds if the revision `last` was not
    /// uploaded yet.
    pub(super) async fn open(
        &self,
        cluster: &mut Cluster<'_>,
        since: Since,
        last: i64,
    ) -> Result<Changelog> {
        let location = &self.location;
        let buckets = self.buckets(cluster.id).await?;
        let deadline = Instant::now() + UPLOAD_WAIT_MAX;
        loop {
            let found = best_of(&buckets, cluster, since).await?;
            let is_late = Instant::now() >= deadline;
            match found {
                Some(changelog) if is_late || changelog.newest() >= last.unsigned_abs() => {
                    changelog
                        .problems()
                        .iter()
                        .for_each(|line| eprintln!("synod: warning: {line}"));
                    return Ok(changelog);
                }
                None if is_late => bail!(
                    "the backup at {location} is of another history than this cluster's, or has no complete base: \
                     a copy or a predecessor of the cluster may have written it. \
                     See `synod backup list`; `synod backup restore` can still read it"
                ),
                _ => tokio::time::sleep(LISTING_PAUSE).await,
            }
        }
    }

    /// The directories of the clusters with this ID. The result is never empty.
    async fn buckets(&self, cluster_id: u64) -> Result<Vec<Bucket>> {
        let location = &self.location;
        let all = async {
            let client = Client::new(location.open()?, Arc::new(System));
            let client = client.on_retry(|error| eprintln!("synod: warning: {error}; retrying"));
            Bucket::all(&client, self.key.as_ref(), "").await
        };
        let mut buckets = all.await.with_context(|| format!("cannot list {location}"))?;
        let id = format!("{cluster_id:016x}");
        buckets.retain(|bucket| bucket.cluster.starts_with(&id));
        if buckets.is_empty() {
            bail!(
                "the backup at {location} is of another history: it has no cluster with the ID {id}; see `synod backup list`"
            );
        }
        Ok(buckets)
    }
}

/// Chooses among the directories that hold the cluster's past. There are several if the cluster has
/// left one to a copy of itself.
async fn best_of(
    buckets: &[Bucket],
    cluster: &mut Cluster<'_>,
    since: Since,
) -> Result<Option<Changelog>> {
    let mut found = Vec::new();
    for bucket in buckets {
        let listing = Listing::read(bucket, since, &reporter()).await?;
        found.extend(listing.of_cluster(&cluster.lineage().await?).await?);
    }
    let has_start = |changelog: &Changelog| match since {
        Since::Revision(first) => changelog.spans().iter().any(|span| span.contains(&first)),
        Since::Time(_) => false,
    };
    Ok(found.into_iter().max_by_key(|changelog| (has_start(changelog), changelog.newest())))
}

/// The parts of `wanted` that the backup has, oldest first.
pub(super) fn available(
    changelog: &Changelog,
    wanted: &RangeInclusive<i64>,
) -> Vec<RangeInclusive<i64>> {
    let within = |span: RangeInclusive<u64>| {
        (*span.start() as i64).max(*wanted.start())..=(*span.end() as i64).min(*wanted.end())
    };
    changelog.spans().into_iter().map(within).filter(|span| !span.is_empty()).collect()
}

/// Replays a span that is [`available`], and passes each revision that changed `keys` to `on`, with
/// the former values.
pub(super) async fn replay(
    changelog: &Changelog,
    span: RangeInclusive<i64>,
    keys: &KeyRange,
    mut on: impl FnMut(Revision, Commit),
) -> Result<()> {
    let watch = WatchRequest {
        key: keys.key.clone(),
        range_end: keys.end.clone(),
        flags: WatchFlags { prev_kv: true, ..WatchFlags::default() },
        ..WatchRequest::default()
    };
    let decode = |commit: Commit, batches: &[Arc<EventBatch>]| {
        let events = batches.iter().flat_map(|batch| {
            pb::WatchResponse::decode(batch.bytes.clone()).expect("the store's own events").events
        });
        for revision in Revision::group(events) {
            on(revision, commit.clone());
        }
    };
    let span = span.start().unsigned_abs()..=span.end().unsigned_abs();
    Ok(changelog.replay(span, watch, &std::env::temp_dir(), &reporter(), decode).await?)
}
