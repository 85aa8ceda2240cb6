//! Writing a snapshot, this member's own or a peer's, chunk by chunk under a temporary name.
//!
//! `snapshot_file.rs` describes the format. Left out: resuming a partly received snapshot after a
//! restart. It is deleted, and the peer sends it again.

use std::io;
use std::sync::Arc;

use synod_core::Index;

use crate::disk::{Disk, DiskFile};
use crate::error::{LogError, is_full};
use crate::names;
use crate::snapshot_file::{
    CHUNK_BYTES, END_MAGIC, FOOTER_BYTES, SNAPSHOT_BYTES_MAX, SUM_BYTES, SnapshotFile, chunk_sum,
    encode_header,
};

/// The bytes written between two syncs. A sync of the log waits for the snapshot's unsynced bytes:
/// 30 ms for 8 MiB, but only 3 ms for this amount.
const SYNC_EVERY_BYTES: u64 = 256 << 10;

/// The `action` of the [`LogError::Io`] for a failed sync of the directory. Callers recognize that
/// error by it, because it is the only fatal error in writing a snapshot.
pub const SYNCING_DIRECTORY: &str = "syncing the directory of";

/// A snapshot that is being written; dropping it unfinished deletes it.
///
/// Pass it to [`Frozen::write_to`](synod_core::Frozen::write_to), then call
/// [`SnapshotWriter::finish`]. It is buffered already.
pub struct SnapshotWriter {
    disk: Arc<dyn Disk>,
    file: Box<dyn DiskFile>,
    /// Its temporary name; empty once there is nothing to delete.
    name: String,
    cluster: u64,
    at: Index,
    /// The header's checksum, which ties the chunks and the footer to this snapshot.
    salt: u32,
    /// The chunk that is being filled, with room for its checksum.
    chunk: Vec<u8>,
    /// The number of complete chunks.
    chunks: u64,
    /// The offset of the next chunk.
    offset: u64,
    /// The bytes that were written since the last sync.
    unsynced: u64,
    /// The bytes of the state in complete chunks.
    written: u64,
    /// The checksum of the state in complete chunks.
    sum: u32,
    /// The first error. It is final, because the file may have a hole after a failed write or sync.
    failed: Option<LogError>,
}

impl SnapshotWriter {
    /// Creates the file under the temporary `name`, replacing what an earlier attempt has left
    /// there.
    pub(crate) fn new(
        disk: &Arc<dyn Disk>,
        cluster: u64,
        at: Index,
        name: String,
    ) -> Result<SnapshotWriter, LogError> {
        let path = disk.path(&name);
        match disk.remove(&name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(LogError::io("removing an unfinished snapshot", path, error));
            }
            _ => {}
        }
        let file = disk.create(&name).map_err(|error| failure("making", &path, 0, error))?;
        let (header, salt) = encode_header(cluster, at);
        let mut writer = SnapshotWriter {
            disk: disk.clone(),
            file,
            name,
            cluster,
            at,
            salt,
            chunk: Vec::with_capacity(CHUNK_BYTES + SUM_BYTES),
            chunks: 0,
            offset: 0,
            unsynced: 0,
            written: 0,
            sum: 0,
            failed: None,
        };
        writer.put(&header)?;
        Ok(writer)
    }

    /// The bytes of the state so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written + self.chunk.len() as u64
    }

    /// Appends bytes of the state.
    ///
    /// # Errors
    /// [`LogError::NoSpace`], [`LogError::TooLarge`] or [`LogError::Io`]; every later call returns
    /// the same error.
    pub fn append(&mut self, mut bytes: &[u8]) -> Result<(), LogError> {
        self.check()?;
        let size = self.written() + bytes.len() as u64;
        if size > SNAPSHOT_BYTES_MAX {
            return self.fail(LogError::TooLarge {
                what: "a snapshot",
                bytes: size,
                max: SNAPSHOT_BYTES_MAX,
            });
        }
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.chunk.len()));
            self.chunk.extend_from_slice(now);
            bytes = later;
            if self.chunk.len() == CHUNK_BYTES {
                self.put_chunk()?;
            }
        }
        Ok(())
    }

    /// Completes the file, syncs it and renames it.
    ///
    /// # Errors
    /// As [`SnapshotWriter::append`]; the snapshot then does not exist, now or after a restart. Two
    /// steps follow the rename. If the sync of the directory fails, the snapshot may or may not
    /// survive, and the error is fatal. If the finished file cannot be opened, it remains on disk.
    pub fn finish(mut self) -> Result<SnapshotFile, LogError> {
        self.check()?;
        if !self.chunk.is_empty() {
            self.put_chunk()?;
        }
        let mut footer = [0; FOOTER_BYTES];
        footer[..8].copy_from_slice(END_MAGIC);
        footer[8..16].copy_from_slice(&self.written.to_le_bytes());
        footer[16..20].copy_from_slice(&self.sum.to_le_bytes());
        footer[20..24].copy_from_slice(&self.salt.to_le_bytes());
        let sum = crc32c::crc32c(&footer[..FOOTER_BYTES - SUM_BYTES]);
        footer[FOOTER_BYTES - SUM_BYTES..].copy_from_slice(&sum.to_le_bytes());
        self.put(&footer)?;
        let path = self.disk.path(&self.name);
        let size = self.offset;
        // Without this sync, a power failure could keep the rename and lose the content.
        self.file.sync_all().map_err(|error| failure("syncing", &path, size, error))?;
        let name = names::snapshot(self.at);
        self.disk
            .rename(&self.name, &name)
            .map_err(|error| failure("renaming", &path, size, error))?;
        self.name.clear();
        // The name must be durable before a checkpoint refers to it. Otherwise a power failure
        // could keep the checkpoint, which has discarded the old records, and lose the snapshot.
        self.disk
            .sync_dir()
            .map_err(|error| LogError::io(SYNCING_DIRECTORY, self.disk.path(&name), error))?;
        SnapshotFile::open(&self.disk, self.cluster, self.at)
    }

    fn check(&self) -> Result<(), LogError> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn fail<T>(&mut self, error: LogError) -> Result<T, LogError> {
        self.failed = Some(error.clone());
        Err(error)
    }

    /// Writes the buffered chunk with its checksum, and empties the buffer.
    fn put_chunk(&mut self) -> Result<(), LogError> {
        let plain = crc32c::crc32c(&self.chunk);
        // A second pass over the chunk takes less time than `crc32c_combine`.
        self.sum = crc32c::crc32c_append(self.sum, &self.chunk);
        self.written += self.chunk.len() as u64;
        let sum = chunk_sum(self.salt, self.chunks, plain);
        let mut chunk = std::mem::take(&mut self.chunk);
        chunk.extend_from_slice(&sum.to_le_bytes());
        self.chunks += 1;
        self.put(&chunk)?;
        chunk.clear();
        self.chunk = chunk;
        Ok(())
    }

    /// Appends bytes to the file, and syncs it after every [`SYNC_EVERY_BYTES`].
    fn put(&mut self, bytes: &[u8]) -> Result<(), LogError> {
        let path = || self.disk.path(&self.name);
        if let Err(error) = self.file.write_at(self.offset, bytes) {
            let error = failure("writing", &path(), bytes.len() as u64, error);
            return self.fail(error);
        }
        self.offset += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_EVERY_BYTES {
            self.unsynced = 0;
            if let Err(error) = self.file.sync_data() {
                let error = failure("syncing", &path(), bytes.len() as u64, error);
                return self.fail(error);
            }
        }
        Ok(())
    }
}

impl io::Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.name.is_empty() {
            // A file that cannot be deleted now is deleted when the directory is opened again.
            let _ = self.disk.remove(&self.name);
        }
    }
}

/// A peer's snapshot that is being received; dropping it deletes it.
pub struct Incoming {
    writer: SnapshotWriter,
    total: u64,
}

impl Incoming {
    pub(crate) fn new(writer: SnapshotWriter, total: u64) -> Incoming {
        Incoming { writer, total }
    }

    /// The last delivery that it contains.
    #[must_use]
    pub fn at(&self) -> Index {
        self.writer.at
    }

    /// The number of bytes received; an interrupted sender resumes from here.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.writer.written()
    }

    /// Writes the bytes that belong at `offset`. Bytes received already are skipped; a gap is
    /// refused.
    ///
    /// # Errors
    /// [`LogError::NotAsSent`] for a gap or for more bytes than announced; otherwise as
    /// [`SnapshotWriter::append`].
    pub fn append(&mut self, offset: u64, bytes: &[u8]) -> Result<(), LogError> {
        let at = self.at();
        let received = self.received();
        if offset > received {
            let what = format!(
                "bytes from {offset} on were sent, but only those before {received} are here"
            );
            return Err(LogError::NotAsSent { at, what });
        }
        if offset.checked_add(bytes.len() as u64).is_none_or(|end| end > self.total) {
            let what = format!(
                "{} bytes at {offset} are more than the {} announced",
                bytes.len(),
                self.total
            );
            return Err(LogError::NotAsSent { at, what });
        }
        let known = usize::try_from(received - offset).unwrap_or(usize::MAX).min(bytes.len());
        self.writer.append(&bytes[known..])
    }

    /// Completes the snapshot, if everything was received and the CRC-32C of the whole state is
    /// `sum`.
    ///
    /// # Errors
    /// [`LogError::NotAsSent`] if not; otherwise as [`SnapshotWriter::finish`].
    pub fn finish(mut self, sum: u32) -> Result<SnapshotFile, LogError> {
        let at = self.at();
        let received = self.received();
        let total = self.total;
        if received != total {
            let what = format!("{received} of {total} bytes were received");
            return Err(LogError::NotAsSent { at, what });
        }
        if !self.writer.chunk.is_empty() {
            self.writer.put_chunk()?;
        }
        if self.writer.sum != sum {
            let what = format!("its checksum is {:08x}, {sum:08x} was sent", self.writer.sum);
            return Err(LogError::NotAsSent { at, what });
        }
        self.writer.finish()
    }
}

/// Wraps an error of the disk. A full disk gets its own variant, so that the caller can retry.
fn failure(action: &'static str, path: &str, bytes: u64, error: io::Error) -> LogError {
    if is_full(&error) {
        return LogError::NoSpace { file: path.to_owned(), bytes };
    }
    LogError::io(action, path.to_owned(), error)
}
