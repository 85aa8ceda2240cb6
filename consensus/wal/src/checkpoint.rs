//! Writes records into buffers and checkpoints, and deletes the files that a checkpoint replaces.
//!
//! `log.rs` explains when a checkpoint takes effect, and what a crash leaves of it.

use std::sync::Arc;

use bytes::BytesMut;
use synod_core::{Encode, Index, mutant};

use crate::disk::{Disk, DiskFile};
use crate::error::LogError;
use crate::mutants::Mutant;
use crate::names;
use crate::retired::Retired;
use crate::segment::{
    BATCH_HEADER_BYTES, HEADER_BYTES, Header, Kind, RECORD_HEADER_BYTES, RecordRange, seal_batch,
};

/// The largest record of the log; a larger one is refused.
pub const RECORD_BYTES_MAX: usize = 256 << 20;
/// The largest batch of records; [`Log::append`](crate::Log::append) refuses a larger one.
pub const BATCH_BYTES_MAX: usize = 1 << 30;
/// A checkpoint is written in pieces of about this size.
const CHECKPOINT_BATCH_BYTES: usize = 1 << 20;

/// The files that a checkpoint has replaced. Dropping this value deletes them, which can be slow,
/// so the caller may move it to another thread first. Files that remain, after a crash or a failed
/// deletion, are deleted at the next start.
pub struct Superseded {
    disk: Arc<dyn Disk>,
    segments: Vec<u64>,
    /// The index of the checkpoint's snapshot, or zero for none. Older snapshots are deleted.
    snapshot: Index,
    /// The old segment whose name the checkpoint has taken. Dropping it frees its space.
    replaced: Option<Retired>,
}

impl Superseded {
    pub(crate) fn new(disk: Arc<dyn Disk>, segments: Vec<u64>, snapshot: Index) -> Superseded {
        Superseded { disk, segments, snapshot, replaced: None }
    }

    pub(crate) fn with_replaced(mut self, segment: Option<Retired>) -> Superseded {
        self.replaced = segment;
        self
    }

    /// Deletes the files and reports the first failure, which does not harm the log.
    ///
    /// # Errors
    /// [`LogError::Io`] for the first file that could not be deleted.
    pub fn remove(mut self) -> Result<(), LogError> {
        self.remove_all()
    }

    /// Deletes the files; a second call does nothing. The directory needs no sync, because recovery
    /// starts from the newest checkpoint and ignores older files that a crash brings back.
    fn remove_all(&mut self) -> Result<(), LogError> {
        let mut names: Vec<String> = self.segments.drain(..).map(names::segment).collect();
        let snapshot = std::mem::replace(&mut self.snapshot, Index::ZERO);
        if snapshot > Index::ZERO {
            for at in names::list(&*self.disk)?.snapshots {
                // A restart needs the checkpoint's own snapshot, and a newer one may be waiting for
                // its checkpoint.
                let is_replaced = at < snapshot;
                mutant!(LogRemovesItsSnapshot => let is_replaced = true);
                if is_replaced {
                    names.push(names::snapshot(at));
                }
            }
        }
        for name in names {
            let _freed_afterwards = self.disk.retire(&name);
            match self.disk.remove(&name) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(LogError::io("removing", self.disk.path(&name), error));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Drop for Superseded {
    fn drop(&mut self) {
        let _ = self.remove_all();
    }
}

/// Why a segment could not be created.
pub(crate) enum CreateError {
    Disk(std::io::Error),
    /// A record of the checkpoint is too large.
    Refused(LogError),
}

impl From<std::io::Error> for CreateError {
    fn from(error: std::io::Error) -> Self {
        CreateError::Disk(error)
    }
}

/// Appends a record with its length prefix. Leaves `buffer` unchanged if the record is too large,
/// or would make the batch too large.
pub(crate) fn put_record(
    buffer: &mut BytesMut,
    encode: impl FnOnce(&mut BytesMut),
) -> Result<(), LogError> {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; RECORD_HEADER_BYTES]);
    encode(buffer);
    let length = buffer.len() - start - RECORD_HEADER_BYTES;
    let too_large = if length > RECORD_BYTES_MAX {
        Some(("a record", length, RECORD_BYTES_MAX))
    } else if buffer.len() >= BATCH_BYTES_MAX {
        Some(("a batch of records", buffer.len(), BATCH_BYTES_MAX))
    } else {
        None
    };
    if let Some((what, bytes, max)) = too_large {
        buffer.truncate(start);
        return Err(LogError::TooLarge { what, bytes: bytes as u64, max: max as u64 });
    }
    buffer[start..start + RECORD_HEADER_BYTES].copy_from_slice(&(length as u32).to_le_bytes());
    Ok(())
}

/// Writes a checkpoint's records after the space reserved for the header; returns their size in
/// bytes.
pub(crate) fn write_checkpoint<R: Encode>(
    header: &Header,
    file: &dyn DiskFile,
    records: &[R],
    applied: Index,
) -> Result<u64, CreateError> {
    let salt = header.salt();
    let mut buffer = BytesMut::zeroed(BATCH_HEADER_BYTES);
    let mut batch = RecordRange { first: header.first, count: 0 };
    let mut at = HEADER_BYTES as u64;
    for (i, record) in records.iter().enumerate() {
        put_record(&mut buffer, |out| record.encode_to(out)).map_err(CreateError::Refused)?;
        batch.count += 1;
        if buffer.len() >= CHECKPOINT_BATCH_BYTES || i + 1 == records.len() {
            seal_batch(&mut buffer, Kind::Checkpoint, batch, applied, salt, at);
            file.write_at(at, &buffer)?;
            at += buffer.len() as u64;
            batch = RecordRange { first: batch.next(), count: 0 };
            buffer.clear();
            buffer.resize(BATCH_HEADER_BYTES, 0);
        }
    }
    Ok(at - HEADER_BYTES as u64)
}
