//! The objects of `synod witness` on disk: one small file each, replaced by an atomic rename.
//!
//! A file holds [`MAGIC`], a CRC-32C of the rest, the version, and the object's bytes. Numbers are
//! little-endian. A version is random, so it does not recur after a restore of the directory.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use synod_engine::witness::{OBJECT_BYTES_MAX, Object, SwapOutcome};
use synod_wal::Disk;

const MAGIC: &[u8; 8] = b"synodwt1";
/// The magic, the checksum and the version.
const HEADER_BYTES: usize = 8 + 4 + 8;
pub(crate) const SUFFIX: &str = ".object";
/// The suffix of a file that is being written.
const DRAFT_SUFFIX: &str = ".object-draft";
/// Bytes of an object's name at `synod witness`.
const NAME_BYTES_MAX: usize = 128;
/// The number of locks. When a site fails, many clusters claim at once, and their syncs overlap.
const LOCKS: usize = 16;
/// How long a successful test write counts.
const PROBE_EVERY: Duration = Duration::from_secs(5);

/// The objects in one directory. All methods block.
pub(crate) struct Objects {
    disk: Box<dyn Disk>,
    /// An object's lock is held until its write is durable, so no read returns what a power loss
    /// could undo.
    locks: [Mutex<()>; LOCKS],
    count: AtomicUsize,
    count_max: usize,
    /// Whether a rename or a sync of the directory has failed, so that the files may not be
    /// durable.
    has_failed: AtomicBool,
    /// When the last test write has succeeded.
    probed_at: Mutex<Option<Instant>>,
}

impl Objects {
    /// Opens the directory, which may hold up to `count_max` objects.
    pub(crate) fn open(disk: impl Disk + 'static, count_max: usize) -> io::Result<Objects> {
        let mut count = 0;
        for entry in disk.list()? {
            if entry.name.ends_with(DRAFT_SUFFIX) {
                disk.remove(&entry.name)?;
            }
            count += usize::from(entry.name.ends_with(SUFFIX));
        }
        // The last process may have been killed between a rename and its sync.
        disk.sync_dir()?;
        Ok(Objects {
            disk: Box::new(disk),
            locks: Default::default(),
            count: count.into(),
            count_max,
            has_failed: false.into(),
            probed_at: Mutex::default(),
        })
    }

    pub(super) fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    /// Fails if the disk is full or read-only. A healthy pair only reads its object, so without a
    /// test write nobody would notice that before a member fails.
    pub(super) fn check_writable(&self) -> io::Result<()> {
        let mut probed_at = self.probed_at.lock();
        if probed_at.is_some_and(|at| at.elapsed() < PROBE_EVERY) {
            return Ok(());
        }
        // No object's name has a plus sign.
        let probe = format!("+probe{DRAFT_SUFFIX}");
        let written = self.disk.create(&probe)?.write_at(0, MAGIC);
        self.disk.remove(&probe)?;
        written?;
        *probed_at = Some(Instant::now());
        Ok(())
    }

    pub(crate) fn read(&self, name: &str) -> io::Result<Option<Object>> {
        let _lock = self.lock(name)?;
        self.load(name)
    }

    /// Replaces an object durably if it has the version `expected`, or creates it with `None`.
    pub(crate) fn swap(
        &self,
        name: &str,
        expected: Option<&str>,
        bytes: &[u8],
    ) -> io::Result<SwapOutcome> {
        let _lock = self.lock(name)?;
        let current = self.load(name)?.map(|object| object.version);
        if current.as_deref() != expected {
            return Ok(SwapOutcome::Conflict);
        }
        if current.is_some() {
            return self.save(name, bytes);
        }
        // Count first, so that two new objects cannot both take the last place.
        let outcome = if self.count.fetch_add(1, Relaxed) < self.count_max {
            self.save(name, bytes)
        } else {
            let why =
                format!("the limit of {} objects is reached; raise --max-objects", self.count_max);
            Err(io::Error::new(io::ErrorKind::StorageFull, why))
        };
        if outcome.is_err() {
            self.count.fetch_sub(1, Relaxed);
        }
        outcome
    }

    /// Deletes an object if it exists. A power loss may undo that.
    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        let _lock = self.lock(name)?;
        if self.load(name)?.is_some() {
            self.disk.remove(&format!("{name}{SUFFIX}"))?;
            self.count.fetch_sub(1, Relaxed);
        }
        Ok(())
    }

    /// Checks that a name is safe in a file name, and locks its object.
    fn lock(&self, name: &str) -> io::Result<MutexGuard<'_, ()>> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            let why = format!("expected a name of 1 to {NAME_BYTES_MAX} letters, digits and ._-");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        let lock = self.locks[crc32c::crc32c(name.as_bytes()) as usize % LOCKS].lock();
        if self.has_failed() {
            return Err(io::Error::other("the witness's disk has failed"));
        }
        Ok(lock)
    }

    fn load(&self, name: &str) -> io::Result<Option<Object>> {
        let file_name = format!("{name}{SUFFIX}");
        let file = match self.disk.open(&file_name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let length = file.length()?.min((HEADER_BYTES + OBJECT_BYTES_MAX) as u64);
        let mut content = vec![0; length as usize];
        file.read_at(0, &mut content)?;
        let object = decode(&content);
        // A missing object grants nothing, and its members replace it without an operator.
        if object.is_none() {
            tracing::error!(
                file = self.disk.path(&file_name),
                "a damaged object counts as missing"
            );
        }
        Ok(object)
    }

    fn save(&self, name: &str, bytes: &[u8]) -> io::Result<SwapOutcome> {
        let version = RandomState::new().hash_one(bytes);
        let draft = format!("{name}{DRAFT_SUFFIX}");
        let file = self.disk.create(&draft)?;
        let written = file.write_at(0, &encode(version, bytes)).and_then(|()| file.sync_all());
        if let Err(error) = written {
            self.disk.remove(&draft)?;
            return Err(error);
        }
        let renamed = self.disk.rename(&draft, &format!("{name}{SUFFIX}"));
        if let Err(error) = renamed.and_then(|()| self.disk.sync_dir()) {
            self.has_failed.store(true, Relaxed);
            return Err(error);
        }
        Ok(SwapOutcome::Written(etag(version)))
    }
}

fn etag(version: u64) -> String {
    format!("\"{version:016x}\"")
}

fn encode(version: u64, bytes: &[u8]) -> Vec<u8> {
    let body = [&version.to_le_bytes()[..], bytes].concat();
    [&MAGIC[..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat()
}

fn decode(content: &[u8]) -> Option<Object> {
    let (checksum, body) = content.strip_prefix(MAGIC)?.split_first_chunk()?;
    if crc32c::crc32c(body) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let (version, bytes) = body.split_first_chunk()?;
    Some(Object { version: etag(u64::from_le_bytes(*version)), bytes: bytes.to_vec() })
}
