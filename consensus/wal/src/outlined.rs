//! The log of a protocol: it keeps the [file `outline`](crate::note) in step with its records.
//!
//! The outline is a second, small copy of what the member has promised: its votes, and the index
//! and term of each entry. If the log is damaged, the outline shows exactly which entries to fetch
//! from peers (Alagappan et al., *Protocol-Aware Recovery for Consensus-Based Storage*, FAST 2018).

use std::io;
use std::ops::Deref;

use bytes::{Bytes, BytesMut};
use synod_core::outline::{Fact, Layout, Outline};
use synod_core::{AnyRecord, Encode, Index, ProtocolType};

use crate::checkpoint::Superseded;
use crate::disk::DiskFile;
use crate::error::{LogError, is_full, is_media_error};
use crate::log::Log;
use crate::mutants::Mutant;
use crate::note::{NAME, Note};

/// How a protocol's records change the outline: the layout of its log, and a function from a record
/// and the promises so far to the fact that the record states.
type Meaning<R> = (Layout, fn(&R, &Bytes) -> Fact);

/// A [`Log`] of records `R`. Its methods and their errors are the log's.
pub struct OutlinedLog<R> {
    log: Log,
    /// `None` if the protocol cannot be repaired.
    meaning: Option<Meaning<R>>,
    /// The outline of all appended records, also of those that are not durable yet.
    note: Note,
    /// The open file `outline`. While this is `None`, the next write opens and syncs the file.
    file: Option<Box<dyn DiskFile>>,
    buffer: BytesMut,
}

impl<R> Deref for OutlinedLog<R> {
    type Target = Log;

    fn deref(&self) -> &Log {
        &self.log
    }
}

/// A log without an outline.
impl<R> From<Log> for OutlinedLog<R> {
    fn from(log: Log) -> Self {
        let note =
            Note { cluster: log.identity.cluster, node: log.identity.node, ..Note::default() };
        OutlinedLog { log, meaning: None, note, file: None, buffer: BytesMut::new() }
    }
}

impl OutlinedLog<AnyRecord> {
    /// Continues a log that was opened with these records.
    pub fn new(protocol: &ProtocolType, log: Log, records: &[AnyRecord]) -> Self {
        let meaning = protocol.repair.map(|repair| (repair.rules.layout, repair.fact));
        let mut outlined = OutlinedLog { meaning, ..log.into() };
        outlined.take(records, |_| true);
        outlined
    }
}

impl<R: Encode> OutlinedLog<R> {
    /// See [`Log::append`].
    pub fn append(&mut self, record: &R) -> Result<(), LogError> {
        self.log.append(record)?;
        self.take(std::slice::from_ref(record), |fact| {
            synod_core::mutant!(OutlineOmitsVotes => return !matches!(fact, Fact::Promises(_)));
            true
        });
        Ok(())
    }

    /// See [`Log::note_applied`].
    pub fn note_applied(&mut self, at: Index) {
        self.log.note_applied(at);
    }

    /// See [`Log::write`].
    pub fn write(&mut self) -> Result<(), LogError> {
        self.log.write()
    }

    /// See [`Log::sync_written`].
    pub fn sync_written(&mut self) -> Result<(), LogError> {
        self.log.sync_written().and_then(|()| self.store())
    }

    /// See [`Log::sync`].
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.log.sync().and_then(|()| self.store())
    }

    /// See [`Log::mark`].
    pub fn mark(&mut self) -> Result<(), LogError> {
        self.log.mark().and_then(|()| self.store())
    }

    /// Marks the log for a planned stop, and records that it ends here. Nothing may be appended
    /// afterwards.
    pub fn close(&mut self) -> Result<(), LogError> {
        self.note.is_closed = true;
        // The file is opened again, so that it is synced, and created if it was deleted.
        self.file = None;
        self.mark()
    }

    /// See [`Log::checkpoint`].
    pub fn checkpoint(&mut self, snapshot: Index, records: &[R]) -> Result<Superseded, LogError> {
        let superseded = self.log.checkpoint(snapshot, records)?;
        self.note.outline = Outline::default();
        self.take(records, |_| true);
        self.store().map(|()| superseded)
    }

    /// See [`Log::begin_checkpoint`].
    pub fn begin_checkpoint(&mut self) -> Result<(), LogError> {
        self.log.begin_checkpoint().and_then(|()| self.store())
    }

    /// See [`Log::finish_checkpoint`].
    pub fn finish_checkpoint(
        &mut self,
        snapshot: Index,
        records: &[R],
    ) -> Result<Option<Superseded>, LogError> {
        let Some(superseded) = self.log.finish_checkpoint(snapshot, records)? else {
            return Ok(None);
        };
        // Only the new base is applied. The other records repeat what the outline had when the
        // checkpoint began, and would undo the votes and entries that were appended since.
        let before = self.note.outline.base.at;
        self.take(records, |fact| matches!(fact, Fact::Base(base) if base.at > before));
        self.store().map(|()| Some(superseded))
    }

    /// Applies to the outline in memory those facts of `records` that `is_kept` accepts.
    fn take(&mut self, records: &[R], is_kept: impl Fn(&Fact) -> bool) {
        let Some((layout, fact)) = self.meaning else { return };
        for record in records {
            let fact = fact(record, &self.note.outline.promises);
            if is_kept(&fact) {
                self.note.outline.apply(layout, &fact);
            }
        }
    }

    /// Writes the outline, if all its records are durable. An outline that ran ahead of the log
    /// could survive a power failure that its records do not, and an intact log would look damaged.
    fn store(&mut self) -> Result<(), LogError> {
        let (Some((layout, _)), Some(end)) = (self.meaning, self.log.durable_end()) else {
            return Ok(());
        };
        self.note.end = end;
        self.note.snapshot = self.log.snapshot;
        self.note.outline.apply(layout, &Fact::Decided(self.log.applied));
        let stored = match self.write_note() {
            Err(error) if is_full(&error) || is_media_error(&error) => self.discard(),
            written => written,
        };
        stored.or_else(|error| {
            self.log.fail(LogError::io("writing", self.log.disk.path(NAME), error))
        })
    }

    /// Overwrites the file. Only the first write after opening it is synced, so that a batch costs
    /// one sync and not two.
    fn write_note(&mut self) -> io::Result<()> {
        if let Some(file) = &self.file {
            return self.note.write(&**file, &mut self.buffer);
        }
        let disk = &self.log.disk;
        let file = match disk.open(NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(NAME)?,
            opened => opened?,
        };
        self.note.write(&*file, &mut self.buffer)?;
        // Without this read, a bad sector would be found only when the outline is needed.
        file.read_at(0, &mut self.buffer)?;
        // The note of a planned stop says that the log ends there, so it must be gone before
        // anything new is acknowledged. If a power failure brought it back and the new records were
        // damaged, the salvage would take the shorter log for complete.
        file.sync_data()?;
        self.file = Some(file);
        Ok(())
    }

    /// Deletes the file, durably, because it may still hold the note of a planned stop. On a full
    /// disk or a bad sector the log continues without an outline, until the next sync creates one.
    fn discard(&mut self) -> io::Result<()> {
        self.file = None;
        match self.log.disk.remove(NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| self.log.disk.sync_dir()),
        }
    }
}
