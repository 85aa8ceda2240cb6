//! The `snapshot` command: saves a store to a file, inspects it, and creates a new cluster from it.

#![expect(clippy::disallowed_methods, reason = "commands serve no clients")]

use std::fs::File;
use std::io::Write;
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, bail};
use clap::Subcommand;
use serde_json::json;
use synod_api::{Method, etcdserverpb as pb};
use synod_etcd_files::image::{self as etcd, Status};
use synod_front::flag_values::boolean;
use synod_front::service::SECTOR_BYTES;
use synod_member::config::{self, Invocation, Settings, usage};
use synod_member::restore::{self, Hash, Image, Revisions};

use super::connection::{Client, Connection};
use super::errors::explain;
use super::print;
use super::style::{Format, Style};
use super::usage::Usage;
use crate::member_flags;

/// `synod snapshot`
#[derive(Subcommand)]
pub enum Snapshot {
    /// Save a snapshot of the store, with all acknowledged writes
    Save {
        /// The file to write
        file: PathBuf,
        /// Linearizable (l) needs a quorum; serializable (s) saves whatever the endpoint has
        #[arg(long, default_value = "l", value_parser = ["l", "linearizable", "s", "serializable"], hide_possible_values = true)]
        consistency: String,
    },
    /// Print what a snapshot file of Synod or etcd contains
    Status {
        /// The file
        file: PathBuf,
    },
    /// Create a new cluster from a saved snapshot: prepares the data directory of one member
    ///
    /// Run it once for each member, with the same file and the flags that you will give to that
    /// member's `synod serve`. Then start the members. Keys, leases and users are kept;
    /// the members of the old cluster are not. Snapshots of etcd can be restored, too. A storage
    /// file that was copied from a data directory has no hash, so it needs `--skip-hash-check`.
    ///
    /// The new cluster skips all revisions that clients can have seen, and compacts. Their watches
    /// then end as compacted, and they read the state again. For a drill, `--bump-revision 0` keeps
    /// the revision and the history, as etcdutl does by default.
    #[command(
        after_help = "Example:\n  synod snapshot restore backup.db --name m1 --data-dir /var/lib/synod \\\n    \
        --initial-cluster m1=http://10.0.0.1:2380 \\\n    \
        --initial-advertise-peer-urls http://10.0.0.1:2380"
    )]
    Restore {
        /// The file
        file: PathBuf,
        /// The member's flags, as for `synod serve`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<String>,
    },
}

impl Snapshot {
    /// Whether the command needs no cluster.
    pub(super) fn is_offline(&self) -> bool {
        !matches!(self, Snapshot::Save { .. })
    }
}

pub(super) async fn run(connection: &Connection, snapshot: &Snapshot) -> Result<ExitCode> {
    match snapshot {
        Snapshot::Save { file, consistency } => save(connection, file, consistency).await,
        offline => self::offline(connection.format, offline),
    }
}

/// Runs a command that needs no cluster.
pub(super) fn offline(format: Format, snapshot: &Snapshot) -> Result<ExitCode> {
    match snapshot {
        Snapshot::Save { .. } => unreachable!("it needs a cluster"),
        Snapshot::Status { file } => status(format, file),
        Snapshot::Restore { file, flags } => restore(file, flags),
    }
}

/// Downloads a snapshot of one member's store into `file`, which only its owner can read.
async fn save(connection: &Connection, file: &Path, consistency: &str) -> Result<ExitCode> {
    synod_output::check(file, synod_output::Kind::Snapshot, &[])
        .with_context(|| format!("cannot write {}", file.display()))?;
    let mut client = connection.connect().await?;
    if consistency.starts_with('s') {
        client.set_metadata(vec![("synod-consistency".to_owned(), "eventual".to_owned())]);
    }
    // The file gets its final name once it is complete, so that a partial snapshot is never
    // mistaken for a whole one.
    let mut part = file.as_os_str().to_owned();
    part.push(".part");
    let part = PathBuf::from(part);
    // Remove the file of an interrupted run. Reusing it would keep its permissions.
    let _ = std::fs::remove_file(&part);
    let out = File::options().write(true).create_new(true).mode(0o600).open(&part);
    let mut out = out.with_context(|| format!("cannot write {}", part.display()))?;
    let saved = download(&mut client, &mut out, &part).await.and_then(|download| {
        out.sync_all()?;
        etcd::rename_durably(&part, file)
            .with_context(|| format!("cannot write {}", file.display()))?;
        Ok(download)
    });
    if saved.is_err() {
        // A partial file is useless.
        let _ = std::fs::remove_file(&part);
    }
    let Download { bytes, version } = saved?;
    if Style::get().is_etcdctl {
        print::say(&format!("Snapshot saved at {}", file.display()));
        if !version.is_empty() {
            print::say(&format!("Server version {version}"));
        }
        return Ok(ExitCode::SUCCESS);
    }
    print::say(&format!("snapshot saved at {} ({})", file.display(), print::size(bytes as i64)));
    Ok(ExitCode::SUCCESS)
}

/// The size of a complete snapshot, and the version that its server reported.
struct Download {
    bytes: u64,
    /// Empty if the server reported no version.
    version: String,
}

/// Streams a snapshot into `out`, without syncing it. `path` names that file in errors.
async fn download(client: &mut Client, out: &mut File, path: &Path) -> Result<Download> {
    let mut bytes = 0u64;
    let mut left = 0u64;
    let mut version = String::new();
    let mut written: std::io::Result<()> = Ok(());
    let write = |response: pb::SnapshotResponse| {
        bytes += response.blob.len() as u64;
        left = response.remaining_bytes;
        version = response.version;
        if let Err(error) = out.write_all(&response.blob) {
            written = Err(error);
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    };
    let streamed = client.stream(Method::Snapshot, &pb::SnapshotRequest::default(), write).await;
    streamed.map_err(|error| explain(error, ""))?;
    written.with_context(|| format!("cannot write {}", path.display()))?;
    // A stream that ends without an error is complete only if no announced bytes are missing.
    if left > 0 || bytes == 0 {
        bail!("the snapshot ended {left} bytes too early");
    }
    Ok(Download { bytes, version })
}

/// Prints a summary of a snapshot file, with the fields of `etcdutl snapshot status`.
fn status(format: Format, file: &Path) -> Result<ExitCode> {
    // A storage file that was copied out of etcd's data directory consists of whole pages, and has
    // no hash.
    let is_copied = std::fs::metadata(file).is_ok_and(|found| found.len() % SECTOR_BYTES == 0);
    let image = Image::open(file, if is_copied { Hash::Skipped } else { Hash::Checked })?;
    // A file in etcd's format gets etcdutl's own hash. Any other snapshot is loaded, and gets the
    // HashKV of its newest revision.
    let status = match image.db() {
        Some(db) => etcd::status(db).map_err(|error| error.within(file))?,
        None => {
            let (store, _) = image.read()?;
            let hash = store
                .view()
                .hash_kv(0)
                .map_err(|error| anyhow!("{}: {error}", file.display()))?
                .hash;
            let total_keys = store.keys_held() as u64;
            let revision = store.revision();
            let total_size = store.size();
            Status { hash, revision, total_keys, total_size, version: String::new() }
        }
    };
    let Status { hash, revision, total_keys, total_size, version } = status;
    if Style::get().format == Format::Fields {
        print::say(&format!(
            "\"Hash\" : {hash}\n\"Revision\" : {revision}\n\"Keys\" : {total_keys}\n\"Size\" : {total_size}\n\"Version\" : {version}"
        ));
        return Ok(ExitCode::SUCCESS);
    }
    if format == Format::Json {
        let object = json!({
            "hash": hash,
            "revision": revision,
            "totalKey": total_keys,
            "totalSize": total_size,
            "version": version,
        });
        print::say(&object.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    // etcdutl prints this hash in hexadecimal.
    let hash = print::hex(hash.into());
    let size = print::size(total_size as i64);
    let row = vec![hash, revision.to_string(), total_keys.to_string(), size, version];
    print::rows(format, &["hash", "revision", "total keys", "total size", "version"], vec![row]);
    Ok(ExitCode::SUCCESS)
}

/// The flags that only `restore` has, as in etcdutl.
struct RestoreFlags {
    revisions: Revisions,
    hash: Hash,
}

/// Splits the command line into the [`RestoreFlags`] and the remaining flags, which are the
/// member's.
fn restore_flags(flags: &[String]) -> Result<(RestoreFlags, Vec<String>)> {
    let mut bump = None;
    let mut mark_compacted = false;
    let mut skip_hash_check = false;
    let mut others = Vec::new();
    let switch = |name: &str, value: Option<&str>| {
        boolean(name, value.unwrap_or("true")).map_err(|error| Usage(error.to_string()))
    };
    let mut words = flags.iter();
    while let Some(word) = words.next() {
        let body = word.strip_prefix("--").or_else(|| word.strip_prefix('-')).unwrap_or_default();
        let (name, value) =
            body.split_once('=').map_or((body, None), |(name, value)| (name, Some(value)));
        match name {
            "bump-revision" => {
                let value = value.or_else(|| words.next().map(String::as_str)).unwrap_or_default();
                bump = Some(value.parse().map_err(|_| {
                    Usage(format!("--bump-revision={value}: expected a whole number from 0"))
                })?);
            }
            "mark-compacted" => mark_compacted = switch(name, value)?,
            "skip-hash-check" => skip_hash_check = switch(name, value)?,
            // This flag of etcdutl tunes etcd's storage engine. Skip it and its value.
            "initial-memory-map-size" => {
                if value.is_none() {
                    words.next();
                }
            }
            _ => others.push(word.clone()),
        }
    }
    if mark_compacted != bump.is_some_and(|bump| bump > 0) {
        let why = "--bump-revision and --mark-compacted must be set together, because the skipped revisions do not exist";
        return Err(Usage(why.to_owned()).into());
    }
    let hash = if skip_hash_check { Hash::Skipped } else { Hash::Checked };
    let revisions = match bump {
        Some(bump) => Revisions::Bump(bump),
        None if Style::get().is_etcdctl => Revisions::KEEP,
        None => Revisions::Skip,
    };
    Ok((RestoreFlags { revisions, hash }, others))
}

/// Creates the data directory of one member of a new cluster from a snapshot file.
fn restore(file: &Path, flags: &[String]) -> Result<ExitCode> {
    let (RestoreFlags { revisions, hash }, flags) = restore_flags(flags)?;
    // As etcdutl does, ignore the ETCD_ variables: a start script may run this command in the
    // environment that is meant for the member.
    let values = match config::parse(&flags, std::iter::empty())? {
        Invocation::Run(values) => values,
        Invocation::Check(_) => anyhow::bail!("--check is a flag of `synod serve`"),
        Invocation::Help | Invocation::Version => {
            print::plain(usage("synod snapshot restore FILE").as_bytes());
            return Ok(ExitCode::SUCCESS);
        }
    };
    // etcdutl's directory is the one that etcd uses without --data-dir.
    let suffix = if Style::get().is_etcdctl { "etcd" } else { member_flags::DIRECTORY_SUFFIX };
    let settings = Settings::from_values(&values, suffix)?;
    restore::restore(&settings, &Image::open(file, hash)?, revisions)?;
    let members = settings.founding.cluster.by_id().into_iter();
    let mut lines: Vec<_> =
        members.map(|(id, name, urls)| format!("added member {id}: {name}, {urls:?}")).collect();
    let data_dir = settings.data_dir.display();
    lines.push(format!(
        "{data_dir} holds member {} of a new cluster: serve it with this --data-dir",
        settings.name
    ));
    // etcdutl leaves standard output empty.
    if Style::get().is_etcdctl {
        eprintln!("{}", lines.join("\n"));
    } else {
        print::say(&lines.join("\n"));
    }
    Ok(ExitCode::SUCCESS)
}
