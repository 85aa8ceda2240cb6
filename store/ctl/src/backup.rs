//! The `backup` command: lists, verifies and restores what `synod serve --backup-url` has uploaded.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use rustix::fs::Access;
use serde_json::{Value, json};
use synod_backup::host::Host;
use synod_backup::{
    Branch, Bucket, Catalog, Client, Key, Location, Range, Restore, Restored, System, Target,
    Timestamp,
};
use synod_core::Machine;
use synod_etcd_files::image::Image;
use synod_member::config::{age, time};

use super::print;
use super::progress::reporter;
use super::style::Format;
use super::usage::Usage;

/// `synod backup`
#[derive(Subcommand)]
pub enum Backup {
    /// Print the revisions and times that can be restored, and the gaps between them
    List(Source),
    /// Read every object, and rehearse a restore; exits with 1 if an object is lost, or the newest
    /// state cannot be restored
    Verify {
        #[command(flatten)]
        source: Source,
        /// Also fail if the newest state is older than this, such as 15m; an idle cluster uploads
        /// every 5 minutes
        #[arg(long, value_name = "DURATION", value_parser = age)]
        max_age: Option<Duration>,
    },
    /// Write a snapshot file of the newest state, a revision or a time, for `snapshot restore` or
    /// etcdutl
    #[command(
        after_help = "Example:\n  synod backup restore s3://backups/prod --time '10m ago' --output backup.db\n  \
        synod snapshot restore backup.db --data-dir /var/lib/synod/data"
    )]
    Restore {
        #[command(flatten)]
        source: Source,
        /// Restore this revision
        #[arg(long, alias = "rev", value_name = "N", conflicts_with = "time")]
        revision: Option<u64>,
        /// Restore the state at this time: 2026-03-01T14:30:00Z, '2026-03-01 16:30 +02:00', or '10m
        /// ago'
        #[arg(long, value_name = "T", value_parser = time)]
        time: Option<Timestamp>,
        /// Which branch, if `backup list` shows that copies of the cluster have written to one
        /// directory
        #[arg(long, value_name = "ID")]
        branch: Option<String>,
        /// The snapshot file to write
        #[arg(short, long, value_name = "FILE")]
        output: PathBuf,
    },
}

/// Which backup to read.
#[derive(Args)]
pub struct Source {
    /// The members' --backup-url; credentials come from the provider's usual variables
    url: String,
    /// Which cluster, if the URL holds several: its name in `backup list`, or a unique part of it
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// The members' --backup-key-file, for an encrypted backup; `list` works without it
    #[arg(long, alias = "backup-key-file", env = "ETCD_BACKUP_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl Source {
    /// Opens the backup of each cluster that matches `--cluster`. The result is never empty.
    async fn buckets(&self) -> Result<Vec<Bucket>> {
        let location: Location =
            self.url.parse().map_err(|why| Usage(format!("the backup URL: {why}")))?;
        let read = |path| {
            Key::read(path).map_err(|why| Usage(format!("--key-file={}: {why}", path.display())))
        };
        let key = self.key_file.as_deref().map(read).transpose()?;
        let all = async {
            let client = Client::new(location.open()?, Arc::new(System));
            let client = client.on_retry(|error| eprintln!("synod: warning: {error}; retrying"));
            Bucket::all(&client, key.as_ref(), self.cluster.as_deref().unwrap_or_default()).await
        };
        all.await.with_context(|| format!("cannot list {location}"))
    }
}

pub(super) async fn run(format: Format, command: &Backup) -> Result<ExitCode> {
    match command {
        Backup::List(source) => list(format, source).await,
        Backup::Verify { source, max_age } => verify(format, source, *max_age).await,
        Backup::Restore { source, revision, time, branch, output } => {
            let target = revision.map(Target::Revision).or(time.map(Target::Time));
            restore(format, source, target.unwrap_or(Target::Newest), branch.as_deref(), output)
                .await
        }
    }
}

async fn list(format: Format, source: &Source) -> Result<ExitCode> {
    let mut reports = Vec::new();
    for bucket in source.buckets().await? {
        let catalog = Catalog::read(&bucket, &reporter()).await?;
        let branches = catalog.branches().await?;
        reports.push(Report {
            cluster: bucket.cluster,
            age: age_of(&catalog),
            catalog,
            branches,
            hash: None,
            other_key: 0,
        });
    }
    show(format, reports);
    Ok(ExitCode::SUCCESS)
}

/// Verifies the chosen backups. The reports are printed even if the command then fails.
async fn verify(format: Format, source: &Source, max_age: Option<Duration>) -> Result<ExitCode> {
    let mut reports = Vec::new();
    for bucket in source.buckets().await? {
        reports.push(
            verify_one(&bucket).await.with_context(|| format!("cluster {}", bucket.cluster))?,
        );
    }
    let is_sound = reports.iter().all(Report::is_sound);
    let is_shared = reports.iter().any(|report| !report.branches.is_empty());
    // Only the newest backup must meet `--max-age`: the others belong to former clusters.
    let age = reports.iter().filter_map(|report| report.age).min();
    let are_concurrent = have_overlapped(&reports);
    let is_damaged =
        |report: &Report| report.catalog.stranded().is_some() && report.catalog.has_damage();
    let advice = if reports.iter().any(is_damaged) {
        "; move the damaged objects out of the bucket, and a running leader uploads a new base at its next audit"
    } else {
        ""
    };
    show(format, reports);
    ensure!(is_sound, "the backup is incomplete or damaged{advice}");
    ensure!(
        !is_shared,
        "copies of a cluster have written to one directory; choose the current one with --cluster"
    );
    ensure!(
        max_age.is_none() || !are_concurrent,
        "several clusters have written to this URL at the same time, so one could hide that \
         another's backup has stopped; choose one with --cluster"
    );
    if let Some(age) = age
        && let Some(max_age) = max_age
        && age > max_age
    {
        bail!(
            "the newest restorable state is {age:.0?} old, and --max-age is {max_age:?}; check `synod status`"
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether two of the clusters have uploaded at the same time, so that neither has succeeded the
/// other.
fn have_overlapped(reports: &[Report]) -> bool {
    let lifetime = |report: &Report| {
        let ranges = report.catalog.ranges();
        Some((ranges.first()?.from.time, ranges.last()?.to.time))
    };
    let mut lifetimes = Vec::from_iter(reports.iter().filter_map(lifetime));
    lifetimes.sort();
    lifetimes.array_windows().any(|[(_, earlier_end), (later_start, _)]| later_start < earlier_end)
}

/// Checks every object of one cluster's backup, and rehearses a restore of its newest revision.
async fn verify_one(bucket: &Bucket) -> Result<Report> {
    let progress = &reporter();
    let mut catalog = Catalog::read(bucket, progress).await?;
    // Take the age first, so that the duration of the check does not count against `--max-age`.
    let age = age_of(&catalog);
    let other_key = catalog.check(progress).await?;
    let branches = catalog.branches().await?;
    let mut hash = None;
    if let Some(revision) = newest(&catalog) {
        let branch = branches.first().map(Branch::id);
        let restore = Restore {
            bucket,
            target: Target::Revision(revision),
            branch: branch.as_deref(),
            progress,
        };
        let restored = restore.run(&std::env::temp_dir()).await?;
        hash = Some(restored.store.view().hash_kv(0)?.hash);
    }
    Ok(Report { cluster: bucket.cluster.clone(), age, catalog, branches, hash, other_key })
}

/// The age of the newest restorable state. Uses the bucket's modification time if that is earlier,
/// so that a leader whose clock was ahead cannot make the backup look fresh.
fn age_of(catalog: &Catalog) -> Option<Duration> {
    let time = catalog.ranges().last()?.to.time;
    let earlier = catalog.modified.map_or(time, |modified| modified.min(time));
    Some(System.now().since(earlier))
}

/// Returns the newest revision that can be restored.
fn newest(catalog: &Catalog) -> Option<u64> {
    catalog.ranges().last().map(|range| range.to.revision)
}

/// What `list` and `verify` print of one cluster.
struct Report {
    cluster: String,
    age: Option<Duration>,
    catalog: Catalog,
    /// The diverging histories, if copies of the cluster have written to one directory; otherwise
    /// empty.
    branches: Vec<Branch>,
    /// The HashKV after a rehearsed restore.
    hash: Option<u32>,
    /// The number of objects from before a change of the encryption key. Only their checksums were
    /// verified.
    other_key: u64,
}

/// Prints the reports, the most recent backup last.
fn show(format: Format, mut reports: Vec<Report>) {
    reports.sort_by_cached_key(|report| report.catalog.ranges().last().map(|range| range.to.time));
    print::say(&match format {
        Format::Json => reports.iter().map(Report::json).collect::<Value>().to_string(),
        _ => reports.iter().map(Report::text).collect::<Vec<_>>().join("\n\n"),
    });
}

impl Report {
    /// Whether a restore was rehearsed, and the catalog has neither problems nor stranded changes.
    /// Those cannot be restored, because they follow a lost object or their base snapshot is
    /// incomplete.
    fn is_sound(&self) -> bool {
        self.hash.is_some()
            && self.catalog.problems().is_empty()
            && self.catalog.stranded().is_none()
    }

    fn json(&self) -> Value {
        let range = |range: &Range| {
            json!({
                "fromRevision": range.from.revision,
                "toRevision": range.to.revision,
                "fromTime": range.from.time.to_string(),
                "toTime": range.to.time.to_string(),
                "bases": range.bases,
            })
        };
        let branch = |branch: &Branch| {
            json!({
                "id": branch.id(),
                "toRevision": branch.to.revision,
                "toTime": branch.to.time.to_string(),
            })
        };
        json!({
            "cluster": self.cluster,
            "bytes": self.catalog.bytes,
            "encrypted": self.catalog.is_encrypted,
            "ranges": self.catalog.ranges().iter().map(range).collect::<Value>(),
            "newestRevision": newest(&self.catalog),
            "problems": self.catalog.problems(),
            "unconnected": self.catalog.stranded().is_some(),
            "branches": self.branches.iter().map(branch).collect::<Value>(),
            "hash": self.hash,
            "objectsWithOtherKey": self.other_key,
        })
    }

    fn text(&self) -> String {
        let Report { cluster, catalog, branches, hash, other_key, .. } = self;
        let encrypted = if catalog.is_encrypted { "encrypted" } else { "not encrypted" };
        let mut lines =
            vec![format!("cluster {cluster}: {}, {encrypted}", print::size(catalog.bytes as i64))];
        let mut last: Option<u64> = None;
        for Range { from, to, bases, .. } in catalog.ranges() {
            if let Some(last) = last {
                lines.push(format!("gap between revisions {last} and {}", from.revision));
            }
            last = Some(to.revision);
            let revisions = format!("revisions {} to {}", from.revision, to.revision);
            lines.push(format!("{revisions}, from {} to {}, bases: {bases}", from.time, to.time));
        }
        lines.extend(catalog.problems());
        lines.extend(catalog.stranded());
        lines.extend(branches.iter().map(Branch::to_string));
        if *other_key > 0 {
            lines.push(format!(
                "{other_key} objects predate this key; only their checksums were verified"
            ));
        }
        lines.push(match (last, hash) {
            (None, _) => "nothing can be restored: there is no complete base".to_owned(),
            (Some(last), None) => format!("the newest restorable revision is {last}"),
            (Some(last), Some(hash)) => {
                format!("the newest restorable revision is {last}: verified, HashKV {hash}")
            }
        });
        lines.join("\n  ")
    }
}

/// Rebuilds the store at `target` from the backup, and saves it as the snapshot file `output`.
async fn restore(
    format: Format,
    source: &Source,
    target: Target,
    branch: Option<&str>,
    output: &Path,
) -> Result<ExitCode> {
    // Check the output path first, so that a mistake is reported before the long download.
    let unwritable = || format!("cannot write {}", output.display());
    let directory =
        output.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    rustix::fs::access(directory, Access::WRITE_OK).with_context(unwritable)?;
    synod_output::check(output, synod_output::Kind::Snapshot, &[])
        .map_err(|why| Usage(format!("--output={}: {why}", output.display())))?;
    let bucket = &Bucket::only(source.buckets().await?, "--cluster")?;

    let progress = reporter();
    let Restored { store, time, warnings } =
        Restore { bucket, target, branch, progress: &progress }.run(directory).await?;
    let revision = store.revision();
    let hash = store.view().hash_kv(0)?.hash;
    // A restored cluster begins a new log, so any term will do.
    let image = Image::of(store.freeze(), 1);
    let saved =
        image.save_reporting(output, |done, total| progress("writing the snapshot", done, total));
    saved.with_context(unwritable)?;
    drop(progress);

    warnings.iter().for_each(|line| eprintln!("synod: warning: {line}"));
    print::say(&match format {
        Format::Json => {
            json!({ "revision": revision, "time": time.to_string(), "hash": hash }).to_string()
        }
        _ => format!("revision {revision} of {time} saved at {} (HashKV {hash})", output.display()),
    });
    Ok(ExitCode::SUCCESS)
}
