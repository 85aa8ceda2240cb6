//! Saved snapshots: reads a file of `snapshot save`, and creates a new cluster from it.
//!
//! Snapshots are etcd database files (`synod_etcd_files::image`). The *raw format* is the store's own
//! state, padded with zeros to a whole sector, and the SHA-256 of both; such files can be read,
//! too. The new cluster starts as if its members had committed that state first: each data
//! directory gets a snapshot at index 1, and a log above it. All members need the same file and the
//! same `--bump-revision`: the cluster's id depends on both, so that members with others are
//! refused. The members of the old cluster are not restored.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sha2::{Digest, Sha256};
use synod_core::{Frozen, Index, Machine, SnapshotRef, SnapshotSource};
use synod_etcd_files::bolt::Db;
use synod_etcd_files::contents::Contents;
pub use synod_etcd_files::image::Hash;
use synod_etcd_files::{Error, image};
use synod_front::service::SECTOR_BYTES;
use synod_kv::Store;
use synod_kv::values::{Files, Options};
use synod_wal::{Identity, Log, LogOptions, RealDisk};

use crate::config::{ClusterState, Settings};
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{self, LayoutLock, Paths, Staging, log_move};
pub use crate::revisions::Revisions;
use crate::revisions::plan_skip;

/// The index of a restored state in the new cluster's log.
pub(crate) const FIRST: Index = Index(1);
/// The length of the SHA-256 at the end of a file in the raw format.
const HASH_BYTES: u64 = 32;
/// The length of the CRC-32C at the end of the state in a file in the raw format.
const SUM_BYTES: usize = 4;

/// Why a file is not a usable snapshot.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// Access failed.
    #[error("cannot read {path}: {cause}")]
    Io {
        /// Which file.
        path: PathBuf,
        /// The system's error. It is no `source`, or an error's chain would print it twice.
        cause: io::Error,
    },
    /// The file is incomplete, or not a snapshot.
    #[error("{path}: {what}")]
    Wrong {
        /// Which file.
        path: PathBuf,
        /// The fault.
        what: String,
    },
    /// The file is an etcd database, and damaged.
    #[error(transparent)]
    Etcd(#[from] Error),
}

/// A saved snapshot.
pub struct Image {
    path: PathBuf,
    state: State,
}

enum State {
    Etcd(Db),
    /// The raw format.
    Own(SnapshotRef),
}

impl Image {
    /// Opens a snapshot in either format. With `Hash::Checked`, it reads the whole file once to
    /// verify the hash.
    ///
    /// # Errors
    /// If it cannot be read, is damaged, or is not a snapshot.
    pub fn open(path: &Path, hash: Hash) -> Result<Image, ImageError> {
        let io = |cause| ImageError::Io { path: path.to_owned(), cause };
        let file = File::open(path).map_err(io)?;
        let mut first = [0; SECTOR_BYTES as usize];
        let read = file.read_at(&mut first, 0).map_err(io)?;
        let state = if image::is_etcd(&first[..read]) {
            State::Etcd(image::open(path, hash)?)
        } else {
            State::Own(open_own(path, file, hash)?)
        };
        Ok(Image { path: path.to_owned(), state })
    }

    /// The etcd database, if the file is one.
    #[must_use]
    pub fn db(&self) -> Option<&Db> {
        match &self.state {
            State::Etcd(db) => Some(db),
            State::Own(_) => None,
        }
    }

    /// Decodes the store, and the parts of a cluster that the store does not contain. Long values
    /// go to temporary files.
    ///
    /// # Errors
    /// If the state is inconsistent.
    pub fn read(&self) -> Result<(Store, Contents), ImageError> {
        self.read_into(Files::scratch(&std::env::temp_dir()))
    }

    /// As [`Image::read`], with the long values in these files.
    pub(crate) fn read_into(&self, files: Arc<Files>) -> Result<(Store, Contents), ImageError> {
        match &self.state {
            State::Etcd(db) => {
                Ok(image::read_into(db, files).map_err(|error| error.within(&self.path))?)
            }
            State::Own(state) => {
                let mut store = Store::new();
                store.keep_values_in(files);
                let wrong = |error: io::Error| ImageError::Wrong {
                    path: self.path.clone(),
                    what: error.to_string(),
                };
                store.restore(state).map_err(wrong)?;
                let contents = Contents::of(&store);
                Ok((store, contents))
            }
        }
    }
}

/// Opens a file in the raw format.
fn open_own(path: &Path, file: File, hash: Hash) -> Result<SnapshotRef, ImageError> {
    let io = |cause| ImageError::Io { path: path.to_owned(), cause };
    let wrong = |what: &str| ImageError::Wrong { path: path.to_owned(), what: what.to_owned() };
    let length = file.metadata().map_err(io)?.len();
    if length <= HASH_BYTES || length % SECTOR_BYTES != HASH_BYTES {
        return Err(wrong(
            "not a snapshot, or truncated: its length is wrong (save one with `synod snapshot \
             save`)",
        ));
    }
    let padded = length - HASH_BYTES;
    let (bytes, found) = measure(&file, padded).map_err(io)?;
    let mut written = [0; HASH_BYTES as usize];
    file.read_exact_at(&mut written, padded).map_err(io)?;
    if found != written && hash == Hash::Checked {
        return Err(Error::hash(path, &written, &found).into());
    }
    let Some(bytes) = bytes else { return Err(wrong("not a snapshot of Synod or etcd")) };
    Ok(SnapshotRef { at: FIRST, bytes, source: Arc::new(Source(file)) })
}

struct Source(File);

impl SnapshotSource for Source {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

/// Returns the length of the state within the first `padded` bytes, and the SHA-256 of those bytes.
///
/// The file does not store the length. The state ends where four bytes are the CRC-32C of all
/// earlier bytes, and only zeros follow. The length is `None` if there is no such place.
fn measure(file: &File, padded: u64) -> io::Result<(Option<u64>, [u8; HASH_BYTES as usize])> {
    let mut hash = Sha256::new();
    let mut sum = 0;
    let mut reader = BufReader::with_capacity(1 << 20, file.take(padded));
    // The last bytes are held back from `sum`, because the state may end anywhere among them.
    let mut last = Vec::new();
    let last_bytes = SECTOR_BYTES as usize + SUM_BYTES;
    let mut buffer = vec![0; 1 << 20];
    loop {
        let read = reader.read(&mut buffer)?;
        if read == 0 {
            break;
        }
        hash.update(&buffer[..read]);
        last.extend_from_slice(&buffer[..read]);
        let settled = last.len().saturating_sub(last_bytes);
        sum = crc32c::crc32c_append(sum, &last[..settled]);
        last.drain(..settled);
    }
    let before = padded - last.len() as u64;
    let end = (0..last.len().saturating_sub(SUM_BYTES - 1)).find(|at| {
        let (state, rest) = last.split_at(*at);
        let (written, zeros) = rest.split_at(SUM_BYTES);
        zeros.iter().all(|byte| *byte == 0)
            && crc32c::crc32c_append(sum, state).to_le_bytes() == written
    });
    Ok((end.map(|at| before + (at + SUM_BYTES) as u64), hash.finalize().into()))
}

/// Creates the data directory of one member of a new cluster from a snapshot.
///
/// # Errors
/// If the directory is not empty, the flags or the protocol do not allow a restore, the snapshot is
/// damaged, or the disk fails. A start refuses what an interrupted restore has left.
pub fn restore(
    settings: &Settings,
    image: &Image,
    revisions: Revisions,
) -> Result<(), MemberError> {
    check(settings)?;
    let load = |files| match image.read_into(files) {
        Ok((store, _)) => Ok(store),
        Err(error) => Err(MemberError::Founding(error.to_string())),
    };
    create_directory(settings, load, revisions)
}

/// As `restore`, for a store that is already loaded.
///
/// # Errors
/// As [`restore`].
pub fn found(settings: &Settings, store: Store, revisions: Revisions) -> Result<(), MemberError> {
    check(settings)?;
    create_directory(settings, |_| Ok(store), revisions)
}

/// Checks whether a cluster can be created from a state, as far as flags and disk show.
///
/// # Errors
/// If the flags are invalid or ask to join a cluster, a directory is not empty, or the protocol
/// cannot start from a snapshot.
pub fn check(settings: &Settings) -> Result<(), MemberError> {
    let refuse = |why: String| Err(MemberError::Founding(why));
    if settings.founding.state == ClusterState::Existing {
        return refuse(
            "--initial-cluster-state=existing: a snapshot creates a new cluster; a member that \
             joins a running cluster gets its data from there"
                .to_owned(),
        );
    }
    if !layout::is_vacant(&settings.data_dir) {
        return refuse(format!(
            "data-dir \"{}\" not empty or could not be read: restore into a new or empty directory",
            settings.data_dir.display()
        ));
    }
    // `Settings` has tolerated invalid `--initial-...` flags if it took the remains of an
    // interrupted restore for data. A restore needs these flags.
    if let Some(trouble) = &settings.founding.trouble {
        return refuse(trouble.to_string());
    }
    if let Some(wal_dir) = &settings.wal_dir
        && !log_move::segments(wal_dir)?.is_empty()
    {
        return refuse(format!(
            "--wal-dir={} holds a log: restore into an empty directory",
            wal_dir.display()
        ));
    }
    can_begin(settings)
}

/// Creates the data directory of a restored member, and moves its log to `--wal-dir`.
fn create_directory(
    settings: &Settings,
    load: impl FnOnce(Arc<Files>) -> Result<Store, MemberError>,
    revisions: Revisions,
) -> Result<(), MemberError> {
    let lock = LayoutLock::take(&settings.data_dir)?;
    lay_out(settings, &lock, Membership::find(settings)?, load, revisions)?;
    let paths = Paths::of(&settings.data_dir);
    Ok(log_move::run(&paths.log, settings.wal_dir.as_ref().unwrap_or(&paths.log))?)
}

/// Checks whether this protocol's log can start with a snapshot.
pub(crate) fn can_begin(settings: &Settings) -> Result<(), MemberError> {
    let founders = Membership::from_flags(settings).founding_members();
    match settings.protocol.consensus.founding(FIRST, founders) {
        Some(_) => Ok(()),
        None => Err(MemberError::Founding(format!(
            "--protocol={}: only --protocol=raft can start from a snapshot",
            settings.protocol.properties().name
        ))),
    }
}

/// Creates `member/` from the state that `load` returns, with the log in its default place. `load`
/// gets the member's files: values that it puts there are compressed once, and never read back.
/// The caller must have checked `can_begin`, or this panics.
pub(crate) fn lay_out(
    settings: &Settings,
    lock: &LayoutLock,
    membership: Membership,
    load: impl FnOnce(Arc<Files>) -> Result<Store, MemberError>,
    revisions: Revisions,
) -> Result<(), MemberError> {
    let data_dir = settings.data_dir.display();
    let refuse =
        |error: io::Error| MemberError::Founding(format!("the snapshot cannot be used: {error}"));
    let unwritten = |error: io::Error| {
        MemberError::Founding(format!("{data_dir}: the state cannot be written: {error}"))
    };
    let staging = Staging::begin(&settings.data_dir, lock)?;
    let paths = staging.paths.clone();
    let disk = Arc::new(paths.disk(RealDisk::open(&paths.state)?, &paths.log)?);
    // Values are compressed while they are still in the processor's cache.
    let options = Options { cache_bytes: 0, unsealed_bytes_max: 3 << 20, ..Options::default() };
    let files = Files::open(disk.clone(), options).map_err(unwritten)?;
    let store = load(files.clone()).inspect_err(|_| staging.abandon())?;
    let (bump, choice) = match revisions {
        Revisions::Skip => (0, u64::MAX),
        Revisions::Bump(bump) => (bump, bump),
    };
    let revision = store.revision();
    // Members with different states or revision increments must refuse each other.
    let mark = [store.digest(), choice].map(u64::to_le_bytes).concat();
    let membership = membership.beginning_with(crc32c::crc32c(&mark));
    let records = settings
        .protocol
        .consensus
        .founding(FIRST, membership.founding_members())
        .expect("it was asked before whether it can");
    let founding = store.found(FIRST, bump).map_err(refuse).inspect_err(|_| staging.abandon())?;
    while files.seal().map_err(unwritten)? {}

    let identity = Identity { cluster: membership.cluster, node: membership.member };
    let (mut log, _) = Log::open(disk, identity, LogOptions::default())?;
    let mut writer = log.snapshots().create(FIRST)?;
    founding.save(FIRST, &mut writer).map_err(unwritten)?;
    writer.finish()?;
    log.checkpoint(FIRST, &records)?.remove()?;
    log.mark()?;
    // They hold the lock of the directory.
    drop((log, files));
    let skips_revisions = revisions == Revisions::Skip;
    if skips_revisions {
        plan_skip(&paths, Some(revision))?;
    }
    // The identity file is written last, because it marks the staging directory as complete.
    Membership { paths, restored_records: Some(records.len()), skips_revisions, ..membership }
        .save()?;
    Ok(staging.commit()?)
}
