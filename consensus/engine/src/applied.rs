//! The file `applied`: the last applied index, for the next start from this directory.
//!
//! Each batch in the log records the index applied before it; only this file covers the last
//! batches. The log's thread overwrites it as the index advances, and syncs it only at a clean
//! shutdown. So a killed process loses only the index of its last moment. After a power failure the
//! file may be older than the log's own index, and the higher one counts.
//!
//! An index is written once all records up to it are durable, together with the log's sequence
//! number at its last sync. So a log that ends before that number has lost records: the member is
//! repaired from its peers, or refuses to start. `synod recover` reads what is left.

#![expect(clippy::disallowed_methods, reason = "only the start and the log's thread use the file")]

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use synod_core::{Index, Lsn};
use synod_node::workers::{AppliedNote, AppliedTracker};

const NAME: &str = "applied";
/// The index, the log's next sequence number, and the CRC-32C of both.
const BYTES: usize = 20;

/// The open file, which belongs to the log's thread.
pub struct AppliedFile {
    file: File,
    progress: Arc<AppliedProgress>,
    /// The log's next sequence number at its last sync.
    sequence: u64,
    /// The index and the sequence number that this process has written last.
    saved: Option<(Index, u64)>,
    /// Whether a write has failed, so that only the first failure is logged.
    failed: bool,
}

/// The index that is to be saved, shared by the node's and the log's thread. Its lock is never held
/// during a file call, so a disk that hangs cannot block the node.
pub(crate) struct AppliedProgress(Mutex<Progress>);

struct Progress {
    tracker: AppliedTracker,
    /// Whether the index has advanced in this process. Until then the file stays as it is, because
    /// it may be the only proof that the log has lost records.
    has_advanced: bool,
}

impl AppliedProgress {
    /// Notes that the state machine has applied up to `at`, which depends on the log's records up
    /// to `written`. Returns whether the index can be saved now; if not, their sync saves it.
    pub(crate) fn applied(&self, at: Index, written: Lsn) -> bool {
        let mut progress = self.0.lock();
        let has_advanced = progress.tracker.applied(at, written).is_some();
        progress.has_advanced |= has_advanced;
        has_advanced
    }
}

impl AppliedFile {
    /// Opens or creates the file, for a log whose next record has the number `sequence`. Also
    /// returns the applied index in the file, or zero if it has no valid one.
    ///
    /// # Errors
    /// If the file cannot be opened or created.
    pub fn open(directory: &Path, sequence: u64) -> io::Result<(AppliedFile, Index)> {
        let path = directory.join(NAME);
        let open = || {
            File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .open(&path)
        };
        let file = match open().and_then(|file| file.read_at(&mut [0; BYTES], 0).map(|_| file)) {
            // A write to a part of an unreadable sector would fail too.
            Err(error) if synod_wal::is_media_error(&error) => {
                std::fs::remove_file(&path).and_then(|()| open())?
            }
            opened => opened?,
        };
        let at = position(&file, sequence);
        let tracker = AppliedTracker::new(AppliedNote { at, sequence }, sequence);
        let progress = Progress { tracker, has_advanced: false };
        let progress = Arc::new(AppliedProgress(Mutex::new(progress)));
        Ok((AppliedFile { file, progress, sequence, saved: None, failed: false }, at))
    }

    /// The index in the file, for a log that continues with `sequence`; zero if there is none or it
    /// is invalid.
    #[must_use]
    pub fn read(directory: &Path, sequence: u64) -> Index {
        File::open(directory.join(NAME)).map_or(Index::ZERO, |file| position(&file, sequence))
    }

    /// All records before this sequence number were durable once; zero if the file is missing or
    /// invalid.
    #[must_use]
    pub fn synced_before(directory: &Path) -> u64 {
        File::open(directory.join(NAME))
            .ok()
            .and_then(|file| content(&file))
            .map_or(0, |(_, sequence)| sequence)
    }

    /// The part that the node's thread updates.
    pub(crate) fn progress(&self) -> Arc<AppliedProgress> {
        self.progress.clone()
    }

    /// Notes that the records up to `upto` are durable, and saves that. `sequence` is the number of
    /// the log's next record.
    pub(crate) fn durable(&mut self, upto: Lsn, sequence: u64) {
        let mut progress = self.progress.0.lock();
        progress.has_advanced |= progress.tracker.durable(upto, sequence).is_some();
        drop(progress);
        self.sequence = sequence;
        self.save();
    }

    /// Writes the file, if its content has changed.
    pub(crate) fn save(&mut self) {
        let progress = self.progress.0.lock();
        let at = progress.tracker.note().at;
        if !progress.has_advanced || self.saved == Some((at, self.sequence)) {
            return;
        }
        drop(progress);
        self.saved = Some((at, self.sequence));
        let Err(error) = self.file.write_all_at(&encode(at, self.sequence), 0) else { return };
        if !self.failed {
            self.failed = true;
            tracing::warn!(%error, file = NAME, "cannot record the applied index; it will be recorded with the next log write");
        }
    }

    /// Saves and syncs the file, for a clean shutdown.
    pub(crate) fn sync(&mut self) {
        self.save();
        // A failure is harmless: a restart then uses the log's own index.
        let _ = self.file.sync_data();
    }

    /// The highest applied index whose records are all durable.
    pub(crate) fn noted(&self) -> Index {
        self.progress.0.lock().tracker.note().at
    }
}

/// Reads the applied index and the log's sequence number; `None` if the file is short or damaged.
fn content(file: &File) -> Option<(Index, u64)> {
    let mut bytes = [0; BYTES];
    file.read_exact_at(&mut bytes, 0).ok().and_then(|()| decode(&bytes))
}

/// The applied index in the file, for a log that continues with `sequence`.
fn position(file: &File, sequence: u64) -> Index {
    let Some((at, noted_sequence)) = content(file) else { return Index::ZERO };
    // A log that has become shorter may lack the records on which the index depends.
    if noted_sequence <= sequence { at } else { Index::ZERO }
}

fn encode(at: Index, sequence: u64) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[..8].copy_from_slice(&at.0.to_le_bytes());
    bytes[8..16].copy_from_slice(&sequence.to_le_bytes());
    let sum = crc32c::crc32c(&bytes[..16]);
    bytes[16..].copy_from_slice(&sum.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8; BYTES]) -> Option<(Index, u64)> {
    let (numbers, sum) = bytes.split_at(16);
    let number =
        |at: usize| u64::from_le_bytes(numbers[at..at + 8].try_into().expect("eight bytes"));
    (crc32c::crc32c(numbers).to_le_bytes() == *sum).then(|| (Index(number(0)), number(8)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An index is written once its records are durable and read back; it is ignored if the log is
    /// behind it or the file is damaged.
    #[test]
    fn positions_are_found_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let open = |sequence| AppliedFile::open(directory.path(), sequence).expect("opened");
        let (mut file, at) = open(1);
        assert_eq!(at, Index::ZERO);
        assert!(!file.progress().applied(Index(5), Lsn(3)));
        file.save();
        assert_eq!(open(9).1, Index::ZERO, "its records are still on their way");
        file.durable(Lsn(3), 4);
        assert!(file.progress().applied(Index(6), Lsn(3)));
        assert_eq!(open(4).1, Index(5), "only the log's thread writes");
        file.save();
        assert_eq!((file.noted(), open(4).1, open(3).1), (Index(6), Index(6), Index::ZERO));
        assert_eq!(AppliedFile::synced_before(directory.path()), 4);
        let (mut shortened, _) = open(2);
        shortened.durable(Lsn(1), 3);
        assert_eq!(AppliedFile::synced_before(directory.path()), 4, "the loss stays visible");
        let path = directory.path().join(NAME);
        let mut bytes = std::fs::read(&path).expect("read");
        bytes[0] ^= 1;
        std::fs::write(&path, bytes).expect("written");
        assert_eq!(open(4).1, Index::ZERO);
    }
}
