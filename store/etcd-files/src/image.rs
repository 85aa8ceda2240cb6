//! Saved snapshots: the storage file and its SHA-256, as `etcdctl snapshot save` leaves them.
//!
//! A storage file consists of whole pages. So, as in `etcdutl`, a file counts as ending with a hash
//! if its length is 32 more than a multiple of 512.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashSet;
use sha2::{Digest, Sha256};
use synod_core::{Frozen, SnapshotSource};
use synod_kv::Store;
use synod_kv::history::{Builder, History};
use synod_kv::record::KeyValue;
use synod_kv::snapshot::FrozenStore;
use synod_kv::values::Files;
use synod_kv::view::View;

use crate::bolt::{self, Bucket, Db, Pairs, Writer};
use crate::contents::Contents;
use crate::error::Error;
use crate::schema;

const HASH_BYTES: u64 = 32;
const SECTOR_BYTES: u64 = 512;

/// What to do about the hash at the end of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// It must be there, and right.
    Checked,
    /// It need not be there, and is not looked at (`--skip-hash-check`): for a storage file that
    /// was copied out of a data directory.
    Skipped,
}

/// Whether a file's first bytes are those of a storage file of etcd, saved or copied.
#[must_use]
pub fn is_etcd(first: &[u8]) -> bool {
    bolt::is_bolt(first)
}

/// Opens a snapshot.
///
/// # Errors
/// If the file cannot be read, is not a snapshot, is in use or truncated, or its hash is missing or
/// wrong. The error names the file.
pub fn open(path: &Path, hash: Hash) -> Result<Db, Error> {
    let opened = File::open(path).map_err(Error::Io).and_then(|file| open_file(file, hash));
    opened.map_err(|error| error.within(path))
}

/// As [`open`], for a file that is open already.
///
/// # Errors
/// As [`open`], but the error does not name the file.
pub fn open_file(file: File, hash: Hash) -> Result<Db, Error> {
    // etcd holds an exclusive lock as long as it runs. A file system without locks passes.
    if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return Err(Error::unfit(
            "a running etcd writes to this file: stop it first, or save a snapshot (`etcdctl snapshot save`)",
        ));
    }
    let length = file.metadata()?.len();
    open_source(Arc::new(OnDisk(file)), length, hash)
}

/// Opens a snapshot of `length` bytes from any source.
///
/// # Errors
/// As [`open`], but the error names no file, and no lock is checked.
pub fn open_source(source: Arc<dyn SnapshotSource>, length: u64, hash: Hash) -> Result<Db, Error> {
    let has_hash = length % SECTOR_BYTES == HASH_BYTES;
    let length = if has_hash { length - HASH_BYTES } else { length };
    let db = Db::open(source.clone(), length)?;
    if hash == Hash::Skipped {
        return Ok(db);
    }
    if !has_hash {
        return Err(Error::unfit(
            "the snapshot has no hash at its end: it is incomplete, or was copied from a data directory \
             (then use --skip-hash-check)",
        ));
    }
    check_hash(source.as_ref(), length)?;
    Ok(db)
}

/// Compares the SHA-256 of the first `length` bytes with the hash that follows them.
fn check_hash(source: &dyn SnapshotSource, length: u64) -> Result<(), Error> {
    let mut written = [0; HASH_BYTES as usize];
    source.read_at(length, &mut written)?;
    let mut found = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    let mut at = 0;
    while at < length {
        let piece = &mut buffer[..(length - at).min(1 << 20) as usize];
        source.read_at(at, piece)?;
        found.update(&*piece);
        at += piece.len() as u64;
    }
    let found = found.finalize();
    if found[..] != written {
        return Err(Error::hash("the snapshot", &written, &found));
    }
    Ok(())
}

/// A snapshot source that reads a file on demand.
pub(crate) struct OnDisk(pub(crate) File);

impl SnapshotSource for OnDisk {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

/// The values that `etcdutl snapshot status` prints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// CRC-32C of all buckets' names, keys and values.
    pub hash: u32,
    /// The revision of the newest put or deletion in the file.
    pub revision: i64,
    /// How many keys exist.
    pub total_keys: u64,
    /// The size in bytes of all pages, including the free ones.
    pub total_size: u64,
    /// The storage's version; empty before 3.6.
    pub version: String,
}

/// Checks all pages of a snapshot, and computes its status.
///
/// # Errors
/// If the file cannot be read or is damaged.
pub fn status(db: &Db) -> Result<Status, Error> {
    let mut status = Status { total_size: db.size(), ..Status::default() };
    let mut keys: HashSet<Box<[u8]>, foldhash::fast::FixedState> = HashSet::default();
    db.walk(|bucket, entry| {
        let Some(entry) = entry else {
            status.hash = crc32c::crc32c_append(status.hash, bucket);
            return Ok(());
        };
        status.hash = crc32c::crc32c_append(status.hash, &entry.key);
        status.hash = crc32c::crc32c_append(status.hash, &entry.value);
        if bucket == b"meta" && entry.key == "storageVersion" {
            status.version = String::from_utf8_lossy(&entry.value).into_owned();
        }
        if bucket != schema::KEY.as_bytes() {
            return Ok(());
        }
        let wrong = |what: &str| Error::entry(bucket, &entry.key, what);
        let (main, _, tombstone) =
            schema::revision_of(&entry.key).ok_or_else(|| wrong("not a revision"))?;
        status.revision = main;
        let pair = schema::pair_of(&entry.value).map_err(|error| wrong(&error.to_string()))?;
        let key =
            KeyValue::parse(&pair).ok_or_else(|| wrong("its value is not a key-value pair"))?.key;
        if tombstone {
            keys.remove(key);
        } else if !keys.contains(key) {
            keys.insert(key.into());
        }
        Ok(())
    })?;
    status.total_keys = keys.len() as u64;
    Ok(status)
}

/// Reads a snapshot: the store with all versions that are kept, and everything that the store does
/// not hold. Long values go to temporary files.
///
/// # Errors
/// If the file cannot be read, is damaged or is not etcd's, or a temporary file cannot be written.
pub fn read(db: &Db) -> Result<(Store, Contents), Error> {
    read_into(db, Files::scratch(&std::env::temp_dir()))
}

/// As [`read`], with the long values in these files.
///
/// # Errors
/// As [`read`].
pub fn read_into(db: &Db, files: Arc<Files>) -> Result<(Store, Contents), Error> {
    let mut builder = Builder::new(Some(files));
    let contents = schema::read(db, |written| Ok(builder.push(&written)?))?;
    let store = builder.finish(contents.rest())?;
    Ok((store, contents))
}

/// Reads all but the keys: the leases, the users and so on.
///
/// # Errors
/// If the file cannot be read, is damaged or is not etcd's.
pub fn read_without_keys(db: &Db) -> Result<Contents, Error> {
    schema::read(db, |_| Ok(()))
}

/// One moment's state, to be written as a storage file of etcd.
#[derive(Clone, Debug)]
pub struct Image {
    view: Arc<View>,
    contents: Arc<Contents>,
}

impl Image {
    /// All versions of a frozen view, and everything else from `contents`.
    #[must_use]
    pub fn new(view: Arc<View>, contents: Contents) -> Image {
        Image { view, contents: Arc::new(contents) }
    }

    /// All of a frozen store, whose last command was of this term.
    #[must_use]
    pub fn of(frozen: FrozenStore, term: u64) -> Image {
        let index = frozen.applied().0;
        let (view, rest, members) = frozen.into_parts();
        Image::new(Arc::new(view), Contents { index, term, ..Contents::from_parts(rest, members) })
    }

    /// Streams the storage file without a hash.
    #[must_use]
    pub fn writer(&self) -> Writer {
        let in_memory =
            |(name, pairs)| Bucket { name, pairs: Box::new(InMemoryPairs { pairs, next: 0 }) };
        let mut buckets: Vec<Bucket> = self.contents.buckets().into_iter().map(in_memory).collect();
        let versions = Versions {
            history: History::new(self.view.clone()).measuring(),
            key: Default::default(),
        };
        buckets.push(Bucket { name: schema::KEY, pairs: Box::new(versions) });
        buckets.sort_by_key(|bucket| bucket.name);
        Writer::new(buckets)
    }

    /// Streams the storage file and then its hash, as `etcdctl snapshot save` does.
    #[must_use]
    pub fn saved(&self) -> Saved {
        Saved { writer: self.writer(), hash: Some(Sha256::new()), rest: Bytes::new() }
    }

    /// Writes the snapshot to `path`. Only its owner can read the file, and it gets its name only
    /// when it is complete.
    ///
    /// # Errors
    /// If a value cannot be read, or the file cannot be written.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        self.save_reporting(path, |_, _| {})
    }

    /// As [`Image::save`]; `progress` gets the bytes written and their total, which is 0 until it
    /// is known.
    ///
    /// # Errors
    /// As [`Image::save`].
    pub fn save_reporting(&self, path: &Path, progress: impl Fn(u64, u64)) -> io::Result<()> {
        let mut part = path.as_os_str().to_owned();
        part.push(".part");
        let part = PathBuf::from(part);
        // An existing file is not reused: it would keep its mode, and might be a symbolic link.
        let _ = std::fs::remove_file(&part);
        let created = File::options().write(true).create_new(true).mode(0o600).open(&part);
        let written = created.and_then(|mut file| {
            let mut saved = self.saved();
            let mut done = 0;
            let total = loop {
                match saved.plan(100_000)? {
                    Some(total) => break total,
                    None => progress(0, 0),
                }
            };
            for piece in saved {
                let piece = piece?;
                file.write_all(&piece)?;
                done += piece.len() as u64;
                progress(done, total);
            }
            file.sync_all()?;
            rename_durably(&part, path)
        });
        if written.is_err() {
            // A partial snapshot cannot be restored, and only takes disk space.
            let _ = std::fs::remove_file(&part);
        }
        written
    }
}

/// Renames a synced file, and syncs its directory.
///
/// # Errors
/// If the disk fails.
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to)?;
    let directory =
        to.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    match std::fs::File::open(directory).and_then(|directory| directory.sync_all()) {
        // A write-only directory cannot be opened, and some network file systems cannot sync one.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput
            ) =>
        {
            Ok(())
        }
        outcome => outcome,
    }
}

impl Frozen for Image {
    /// Writes the storage file without its hash.
    fn write_to(self, out: &mut dyn Write) -> io::Result<()> {
        let mut writer = self.writer();
        while let Some(piece) = writer.piece()? {
            out.write_all(&piece)?;
        }
        Ok(())
    }
}

/// A snapshot that is encoded on demand. Iterate over its pieces, or read it as bytes.
pub struct Saved {
    writer: Writer,
    /// The hash of all pieces so far; `None` after the last piece, which is this hash, or after an
    /// error.
    hash: Option<Sha256>,
    /// The part of the current piece that `read` has not returned yet.
    rest: Bytes,
}

impl Saved {
    /// Measures at most `versions` more versions. Returns the snapshot's length in bytes, including
    /// the hash, once all are measured.
    ///
    /// # Errors
    /// As [`Writer::plan`].
    pub fn plan(&mut self, versions: usize) -> io::Result<Option<u64>> {
        Ok(self.writer.plan(versions)?.map(|length| length + HASH_BYTES))
    }
}

impl Iterator for Saved {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<io::Result<Bytes>> {
        let mut hash = self.hash.take()?;
        match self.writer.piece() {
            Ok(Some(piece)) => {
                hash.update(&piece);
                self.hash = Some(hash);
                Some(Ok(piece))
            }
            Ok(None) => Some(Ok(Bytes::copy_from_slice(&hash.finalize()))),
            Err(error) => Some(Err(error)),
        }
    }
}

impl Read for Saved {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() {
            self.rest = self.next().transpose()?.unwrap_or_default();
        }
        let taken = self.rest.split_to(self.rest.len().min(buffer.len()));
        buffer[..taken.len()].copy_from_slice(&taken);
        Ok(taken.len())
    }
}

/// The entries of a bucket that is small enough to be encoded in advance.
struct InMemoryPairs {
    pairs: schema::Entries,
    next: usize,
}

impl Pairs for InMemoryPairs {
    fn advance(&mut self) -> io::Result<Option<(&[u8], &[u8])>> {
        self.next += 1;
        Ok(self.pairs.get(self.next - 1).map(|(key, value)| (&key[..], &value[..])))
    }

    fn rewind(&mut self) {
        self.next = 0;
    }
}

/// All versions, by their revision.
struct Versions {
    history: History,
    /// The buffer for the current key: a revision of 17 bytes, and the mark of a tombstone.
    key: [u8; 18],
}

impl Pairs for Versions {
    fn advance(&mut self) -> io::Result<Option<(&[u8], &[u8])>> {
        let Some(written) = self.history.advance()? else { return Ok(None) };
        let key = schema::revision_key(written.main, written.sub, written.tombstone, &mut self.key);
        Ok(Some((key, written.pair)))
    }

    fn rewind(&mut self) {
        self.history.rewind();
    }
}
