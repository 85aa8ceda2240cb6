//! The `backup` command: lists, verifies and restores what `synod serve --backup-url` has uploaded.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use rustix::fs::Access;
use serde_json::{Value, json};
use synod_backup::{Bucket, Catalog, Key, Location, Range, Target, Timestamp};
use synod_core::Machine;
use synod_etcd_files::image::Image;

use super::print;
use super::progress::reporter;
use super::style::Format;
use super::usage::Usage;

/// `synod backup`
#[derive(Subcommand)]
pub enum Backup {
    /// Print the revisions and times that can be restored, and the gaps between them
    List(Source),
    /// Read every object, and rehearse a restore; exits with 1 if an object is missing or damaged
    Verify(Source),
    /// Write a snapshot file of the newest state, a revision or a time, for `snapshot restore` or etcdutl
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
        /// Restore the state at this time: 2026-03-01T14:30:00Z, '2026-03-01 16:30 +02:00', or '10m ago'
        #[arg(long, value_name = "T", value_parser = time)]
        time: Option<Timestamp>,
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

fn time(text: &str) -> Result<Timestamp, String> {
    let Some(age) = text.trim().strip_suffix("ago") else { return text.parse() };
    let age = synod_front::values::duration("time", &age.replace(' ', ""));
    Ok(Timestamp::now().minus(age.map_err(|_| "expected an age such as 90s ago, 10m ago or 1h30m ago")?))
}

impl Source {
    /// The chosen clusters' backups: at least one.
    async fn buckets(&self) -> Result<Vec<Bucket>> {
        let location: Location = self.url.parse().map_err(|why| Usage(format!("the backup URL: {why}")))?;
        let read =
            |path| Key::read(path).map_err(|why| Usage(format!("--key-file={}: {why}", path.display())));
        let key = self.key_file.as_deref().map(read).transpose()?;
        let all = Bucket::all(&location, key.as_ref()).await;
        let mut buckets = all.with_context(|| format!("cannot list {location}"))?;
        ensure!(
            !buckets.is_empty(),
            "no backup at {location}: expected the same URL as the members' --backup-url"
        );
        if let Some(wanted) = &self.cluster {
            let found = names(&buckets);
            buckets.retain(|bucket| bucket.cluster.contains(&wanted.to_lowercase()));
            ensure!(!buckets.is_empty(), "--cluster={wanted}: {location} has only {found}");
        }
        Ok(buckets)
    }
}

fn names(buckets: &[Bucket]) -> String {
    buckets.iter().map(|bucket| bucket.cluster.as_str()).collect::<Vec<_>>().join(", ")
}

pub(super) async fn run(format: Format, command: &Backup) -> Result<ExitCode> {
    match command {
        Backup::List(source) => list(format, source).await,
        Backup::Verify(source) => verify(format, source).await,
        Backup::Restore { source, revision, time, output } => {
            let target = revision.map(Target::Revision).or(time.map(Target::Time));
            restore(format, source, target.unwrap_or(Target::Newest), output).await
        }
    }
}

async fn list(format: Format, source: &Source) -> Result<ExitCode> {
    let mut reports = Vec::new();
    for bucket in source.buckets().await? {
        let catalog = Catalog::read(&bucket, &reporter()).await?;
        reports.push(Report { cluster: bucket.cluster, catalog, hash: None, other_key: 0 });
    }
    show(format, reports);
    Ok(ExitCode::SUCCESS)
}

async fn verify(format: Format, source: &Source) -> Result<ExitCode> {
    let mut reports = Vec::new();
    for bucket in source.buckets().await? {
        reports.push(verify_one(&bucket).await.with_context(|| format!("cluster {}", bucket.cluster))?);
    }
    let is_sound = reports.iter().all(|report| report.hash.is_some() && report.catalog.problems().is_empty());
    show(format, reports);
    ensure!(is_sound, "the backup is incomplete or damaged");
    Ok(ExitCode::SUCCESS)
}

async fn verify_one(bucket: &Bucket) -> Result<Report> {
    let progress = reporter();
    let mut catalog = Catalog::read(bucket, &progress).await?;
    let (other_key, mut hash) = (catalog.check(&progress).await?, None);
    if let Some(revision) = newest(&catalog) {
        let (store, _) =
            catalog.restore(Target::Revision(revision), &std::env::temp_dir(), &progress).await?;
        hash = Some(store.view().hash_kv(0)?.hash);
    }
    Ok(Report { cluster: bucket.cluster.clone(), catalog, hash, other_key })
}

fn newest(catalog: &Catalog) -> Option<u64> {
    catalog.ranges().last().map(|range| range.to.revision)
}

/// What `list` and `verify` print of one cluster.
struct Report {
    cluster: String,
    catalog: Catalog,
    /// The HashKV after a rehearsed restore.
    hash: Option<u32>,
    /// Objects from before a change of the key.
    other_key: u64,
}

fn show(format: Format, mut reports: Vec<Report>) {
    reports.sort_by_cached_key(|report| report.catalog.ranges().last().map(|range| range.to.time));
    print::say(&match format {
        Format::Json => reports.iter().map(Report::json).collect::<Value>().to_string(),
        _ => reports.iter().map(Report::text).collect::<Vec<_>>().join("\n\n"),
    });
}

impl Report {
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
        json!({
            "cluster": self.cluster,
            "bytes": self.catalog.bytes,
            "encrypted": self.catalog.is_encrypted,
            "ranges": self.catalog.ranges().iter().map(range).collect::<Value>(),
            "newestRevision": newest(&self.catalog),
            "problems": self.catalog.problems(),
            "hash": self.hash,
            "objectsWithOtherKey": self.other_key,
        })
    }

    fn text(&self) -> String {
        let Report { cluster, catalog, hash, other_key } = self;
        let encrypted = if catalog.is_encrypted { "encrypted" } else { "not encrypted" };
        let mut lines =
            vec![format!("cluster {cluster}: {}, {encrypted}", print::size(catalog.bytes as i64))];
        let mut last = None;
        for Range { from, to, bases, .. } in catalog.ranges() {
            if let Some(last) = last.replace(to.revision) {
                lines.push(format!("gap between revisions {last} and {}", from.revision));
            }
            let revisions = format!("revisions {} to {}", from.revision, to.revision);
            lines.push(format!("{revisions}, from {} to {}, bases: {bases}", from.time, to.time));
        }
        lines.extend(catalog.problems());
        lines.extend(stranded(catalog));
        if *other_key > 0 {
            lines.push(format!("{other_key} objects predate this key; only their checksums were verified"));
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

fn stranded(catalog: &Catalog) -> Option<String> {
    let revision = catalog.stranded()?;
    Some(format!("later changes, up to revision {revision}, are not connected to a complete base"))
}

async fn restore(format: Format, source: &Source, target: Target, output: &Path) -> Result<ExitCode> {
    // Before the long work.
    let unwritable = || format!("cannot write {}", output.display());
    let directory = output.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    rustix::fs::access(directory, Access::WRITE_OK).with_context(unwritable)?;
    if output.exists() && !output.is_file() {
        bail!(Usage(format!("--output={}: expected the name of a regular file", output.display())));
    }
    let buckets = source.buckets().await?;
    let [bucket] = &buckets[..] else {
        bail!(
            "the URL holds several clusters: {}; see `synod backup list`, and choose with --cluster",
            names(&buckets)
        );
    };

    let progress = reporter();
    let mut catalog = Catalog::read(bucket, &progress).await?;
    let (store, time) = catalog.restore(target, directory, &progress).await?;
    let (revision, hash) = (store.revision(), store.view().hash_kv(0)?.hash);
    // A restored cluster begins a new log, so any term will do.
    let image = Image::of(store.freeze(), 1);
    let saved = image.save_reporting(output, |done, total| progress("writing the snapshot", done, total));
    saved.with_context(unwritable)?;
    drop(progress);

    let is_past_end = |at| catalog.ranges().last().is_some_and(|range| range.to.time < at);
    let remark = match target {
        Target::Newest => stranded(&catalog),
        Target::Time(at) if is_past_end(at) => Some(format!("the backup has no change after {time}")),
        _ => None,
    };
    catalog.problems().into_iter().chain(remark).for_each(|line| eprintln!("synod: warning: {line}"));
    print::say(&match format {
        Format::Json => json!({ "revision": revision, "time": time.to_string(), "hash": hash }).to_string(),
        _ => format!("revision {revision} of {time} saved at {} (HashKV {hash})", output.display()),
    });
    Ok(ExitCode::SUCCESS)
}
