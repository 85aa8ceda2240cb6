//! The file `applied`: the last applied index, for the next start from this directory.
//!
//! Each batch in the log records the index applied before it; only this file covers the last
//! batches. It is overwritten as the index advances, and synced only at a clean shutdown. So it
//! survives a killed process; after a power failure it may be older than the log's own index, and
//! the higher one counts.
//!
//! An index is written once all records up to it are durable, together with the log's sequence
//! number at that time. So a log that ends before that number has lost records: the member is
//! repaired from its peers, or refuses to start. `synod recover` reads what is left.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use parking_lot::Mutex;
use synod_core::{Index, Lsn};
use synod_node::workers::{AppliedNote, AppliedTracker};

const NAME: &str = "applied";
/// The index, the log's next sequence number, and the CRC-32C of both.
const BYTES: usize = 20;

/// The file, shared by the node's and the log's thread.
pub struct AppliedFile(Mutex<State>);

struct State {
    file: File,
    tracker: AppliedTracker,
    /// Whether a write has failed, so that only the first failure is logged.
    failed: bool,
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
        let state = State { file, tracker, failed: false };
        Ok((AppliedFile(Mutex::new(state)), at))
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

    /// Notes that the state machine has applied up to `at`. The index is written to the file once
    /// the log's records up to `written` are durable.
    pub(crate) fn applied(&self, at: Index, written: Lsn) {
        let mut state = self.0.lock();
        if let Some(note) = state.tracker.applied(at, written) {
            state.write(note);
        }
    }

    /// Notes that the records up to `upto` are durable, and writes an index that has waited for
    /// them. `sequence` is the number of the log's next record.
    pub(crate) fn durable(&self, upto: Lsn, sequence: u64) {
        let mut state = self.0.lock();
        if let Some(note) = state.tracker.durable(upto, sequence) {
            state.write(note);
        }
    }

    /// Syncs the file, for a clean shutdown.
    pub(crate) fn sync(&self) {
        // A failure is harmless: a restart then uses the log's own index.
        let _ = self.0.lock().file.sync_data();
    }

    /// The highest applied index whose records are all durable.
    pub(crate) fn noted(&self) -> Index {
        self.0.lock().tracker.note().at
    }
}

impl State {
    fn write(&mut self, note: AppliedNote) {
        let Err(error) = self.file.write_all_at(&encode(note.at, note.sequence), 0) else { return };
        if !self.failed {
            self.failed = true;
            tracing::warn!(%error, file = NAME, "cannot record the applied index; it will be recorded with the next log write");
        }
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
        let (file, at) = open(1);
        assert_eq!(at, Index::ZERO);
        file.applied(Index(5), Lsn(3));
        assert_eq!(open(9).1, Index::ZERO, "its records are still on their way");
        file.durable(Lsn(3), 4);
        file.applied(Index(6), Lsn(3));
        assert_eq!((file.noted(), open(4).1, open(3).1), (Index(6), Index(6), Index::ZERO));
        assert_eq!(AppliedFile::synced_before(directory.path()), 4);
        let path = directory.path().join(NAME);
        let mut bytes = std::fs::read(&path).expect("read");
        bytes[0] ^= 1;
        std::fs::write(&path, bytes).expect("written");
        assert_eq!(open(4).1, Index::ZERO);
    }
}
