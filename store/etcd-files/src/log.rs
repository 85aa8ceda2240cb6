//! etcd's write-ahead log, record by record.
//!
//! ```text
//! file `SEQUENCE-INDEX.wal`: records, then zeros
//! record: length 8 (highest byte: 0x80 + padding, if there is any) · walpb.Record · padding to 8 bytes
//! ```
//! Each record carries a CRC-32C of all data of the log up to it. A file begins with three records:
//! the checksum of the earlier files, the member and cluster IDs, and (except in the first file)
//! Raft's hard state.
//!
//! A crash can leave the last record of the last file half written: some of its sectors are still
//! zeros, or the file ends within it. etcd truncates such a record, so it is ignored here. Anything
//! else that is wrong is damage, and an error.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;

use crate::error::Error;
use crate::proto::{Entry, HardState, Metadata, Record, Saved};

// The kinds of record, numbered as in etcd.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CRC: i64 = 4;
const SNAPSHOT: i64 = 5;

const SECTOR_BYTES: usize = 512;
const LENGTH_BYTES: usize = 8;

/// The largest record: no request is larger.
const RECORD_BYTES_MAX: u64 = 2 << 30;

/// A decoded record of the log.
pub(crate) enum LogItem {
    /// The member and cluster that the log belongs to.
    Metadata(Metadata),
    /// A log entry. It replaces any earlier entries with the same or a higher index.
    Entry(Entry),
    /// Raft's state from here on.
    State(HardState),
    /// A snapshot was saved.
    Snapshot(Saved),
}

/// The files of a log. Invariant: there is at least one, and their sequence numbers are
/// consecutive.
pub(crate) struct Log {
    files: Vec<Segment>,
}

struct Segment {
    path: PathBuf,
    sequence: u64,
    /// The index in the file's name: the next entry's index when the file was created, or 0 for a
    /// log's first file.
    first: u64,
}

impl Log {
    /// Lists the log's files in `directory`. Returns `None` if there are none.
    pub(crate) fn find(directory: &Path) -> Result<Option<Log>, Error> {
        let entries = match std::fs::read_dir(directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::Io(error).within(directory)),
        };
        let mut files = Vec::new();
        for entry in entries {
            let path = entry.map_err(|error| Error::Io(error).within(directory))?.path();
            if let Some((sequence, first)) =
                path.file_name().and_then(|name| parse_file_name(name.to_str()?))
            {
                files.push(Segment { path, sequence, first });
            }
        }
        files.sort_by_key(|segment| segment.sequence);
        for pair in files.windows(2) {
            if pair[0].sequence + 1 != pair[1].sequence {
                return Err(Error::unfit("a file of the log is missing before this one")
                    .within(&pair[1].path));
            }
        }
        Ok((!files.is_empty()).then_some(Log { files }))
    }

    /// Calls `each` with every record, beginning with the file that has the entry `index`, or with
    /// the first file if `index` is `None`.
    pub(crate) fn read(
        &self,
        index: Option<u64>,
        mut each: impl FnMut(LogItem) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let from = match index {
            None => 0,
            Some(index) => {
                self.files.iter().rposition(|segment| segment.first <= index).ok_or_else(|| {
                    let first = &self.files[0];
                    let what = format!(
                        "the log begins with entry {}, but the entries after {index} are needed",
                        first.first
                    );
                    Error::unfit(what).within(&first.path)
                })?
            }
        };
        let mut crc = 0;
        for (number, segment) in self.files.iter().enumerate().skip(from) {
            let is_last = number + 1 == self.files.len();
            let read = read_file(&segment.path, is_last, &mut crc, &mut each);
            read.map_err(|error| error.within(&segment.path))?;
        }
        Ok(())
    }
}

/// Parses the two hexadecimal numbers of `SEQUENCE-INDEX.wal`.
fn parse_file_name(name: &str) -> Option<(u64, u64)> {
    let (sequence, first) = name.strip_suffix(".wal")?.split_once('-')?;
    Some((u64::from_str_radix(sequence, 16).ok()?, u64::from_str_radix(first, 16).ok()?))
}

/// Calls `each` with the records of one file. `crc` carries the running checksum from file to file,
/// and is 0 before the first file that is read.
fn read_file(
    path: &Path,
    is_last: bool,
    crc: &mut u32,
    each: &mut impl FnMut(LogItem) -> Result<(), Error>,
) -> Result<(), Error> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut reader = BufReader::with_capacity(1 << 20, file);
    let mut offset = 0;
    loop {
        let wrong = |what: String| Error::Log { offset, what };
        let left = length - offset;
        // A crash can cut only the last file short. In any other file, that is damage.
        let torn = |what: &str| if is_last { Ok(()) } else { Err(wrong(what.to_owned())) };
        if left == 0 {
            return Ok(());
        }
        if left < LENGTH_BYTES as u64 {
            return torn("the file ends within a record's length");
        }
        let mut field = [0; LENGTH_BYTES];
        reader.read_exact(&mut field)?;
        let field = u64::from_le_bytes(field);
        // etcd preallocates its files, so zeros follow the last record.
        if field == 0 {
            return Ok(());
        }
        let bytes = field & (u64::MAX >> 8);
        let padding = if field >> 63 == 1 { field >> 56 & 7 } else { 0 };
        if bytes + padding > left - LENGTH_BYTES as u64 {
            return torn("the file ends within a record");
        }
        if bytes > RECORD_BYTES_MAX {
            return Err(wrong(format!("a record of {bytes} bytes, more than any request has")));
        }
        let mut frame = vec![0; (bytes + padding) as usize];
        reader.read_exact(&mut frame)?;
        let frame = Bytes::from(frame);
        let is_torn = || is_last && has_empty_sector(&frame, offset as usize + LENGTH_BYTES);
        let record = match Record::decode(frame.slice(..bytes as usize)) {
            Ok(record) => record,
            Err(_) if is_torn() => return Ok(()),
            Err(error) => return Err(wrong(format!("not a record: {error}"))),
        };
        if record.kind == CRC {
            // The first file that is read has no predecessor to compare with.
            if *crc != 0 && *crc != record.crc {
                return Err(wrong(
                    "it does not continue the file before it: the checksum differs".to_owned(),
                ));
            }
            *crc = record.crc;
        } else {
            *crc = crc32c::crc32c_append(*crc, &record.data);
            if *crc != record.crc {
                return if is_torn() {
                    Ok(())
                } else {
                    Err(wrong("a record's checksum is wrong".to_owned()))
                };
            }
            let item = match record.kind {
                METADATA => Message::decode(record.data).map(LogItem::Metadata),
                ENTRY => Message::decode(record.data).map(LogItem::Entry),
                STATE => Message::decode(record.data).map(LogItem::State),
                SNAPSHOT => Message::decode(record.data).map(LogItem::Snapshot),
                other => return Err(wrong(format!("a record of unknown kind {other}"))),
            };
            let item =
                item.map_err(|error| wrong(format!("a record's data is corrupt: {error}")))?;
            each(item).map_err(|error| match error {
                Error::Unfit(what) => wrong(what),
                other => other,
            })?;
        }
        offset += LENGTH_BYTES as u64 + bytes + padding;
    }
}

/// Whether the record at `offset` is all zeros within some sector. A crash leaves that when only
/// some sectors of a write reach the disk.
fn has_empty_sector(frame: &[u8], offset: usize) -> bool {
    let (first, rest) = frame.split_at((SECTOR_BYTES - offset % SECTOR_BYTES).min(frame.len()));
    let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR_BYTES));
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}
