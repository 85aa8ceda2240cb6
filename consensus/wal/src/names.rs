//! The names of the files in a data directory.
//!
//! ```text
//! lock                         held while the directory is in use
//! log-0000000000000007         segment 7 of the log
//! snapshot-00000000000003e8    the state after delivery 1000
//! outline                      what the log holds, without the commands
//! log.reserve, data.reserve    zeros, which a start on a full volume deletes
//! *.tmp                        an incomplete file; deleted when the directory is opened
//! ```
//!
//! Files with other names are ignored.

use synod_core::Index;

use crate::disk::{Entry, EntryKind};
use crate::error::LogError;

/// The suffix of an incomplete file; it is renamed once it is complete and durable.
pub(crate) const TEMPORARY: &str = ".tmp";

/// The file that keeps room for a start on a full volume. It lies beside the segments.
pub const RESERVE: &str = "log.reserve";
/// The same for the other files, if the log is on a volume of its own.
pub(crate) const DATA_RESERVE: &str = "data.reserve";

pub(crate) fn segment(number: u64) -> String {
    format!("log-{number:016x}")
}

pub(crate) fn snapshot(at: Index) -> String {
    format!("snapshot-{:016x}", at.0)
}

/// The temporary name of a snapshot that is being received from a peer.
pub(crate) fn incoming(at: Index) -> String {
    format!("incoming-{:016x}{TEMPORARY}", at.0)
}

/// The log's files in a directory, each list in ascending order.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) segments: Vec<u64>,
    pub(crate) snapshots: Vec<Index>,
    pub(crate) temporaries: Vec<String>,
}

/// Parses the number in a file name that begins with `prefix`.
fn number(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    // Only exact names count: "log-+1" or "log-00001" would otherwise be taken for another file.
    let is_exact = digits.len() == 16
        && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    if !is_exact {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}

/// The log's files on a disk.
pub(crate) fn list(disk: &dyn crate::Disk) -> Result<Contents, LogError> {
    let entries = disk
        .list()
        .map_err(|error| LogError::io("listing the data directory", disk.path(""), error))?;
    classify(&entries, |name| disk.path(name))
}

/// Lists the log's files in a directory. An entry with such a name must be a regular file.
fn classify(entries: &[Entry], path: impl Fn(&str) -> String) -> Result<Contents, LogError> {
    let mut contents = Contents::default();
    for entry in entries {
        let name = entry.name.as_str();
        let ours = ["log-", "snapshot-", "incoming-"].iter().any(|prefix| name.starts_with(prefix));
        if let Some(number) = number(name, "log-") {
            contents.segments.push(number);
        } else if let Some(at) = number(name, "snapshot-") {
            contents.snapshots.push(Index(at));
        } else if ours && name.ends_with(TEMPORARY) {
            contents.temporaries.push(name.to_owned());
        } else {
            continue;
        }
        let what = match entry.kind {
            EntryKind::File => continue,
            EntryKind::Folder => "a directory",
            EntryKind::Link => "a symbolic link",
            EntryKind::Special => "a pipe, a socket or a device",
        };
        return Err(LogError::NotAFile { file: path(name), what });
    }
    contents.segments.sort_unstable();
    contents.snapshots.sort_unstable();
    Ok(contents)
}

/// Whether a disk holds a segment of a log. Opening one that does not creates an empty log.
///
/// # Errors
/// If the disk cannot be listed.
pub fn has_log(disk: &dyn crate::Disk) -> std::io::Result<bool> {
    Ok(disk.list()?.iter().any(|entry| number(&entry.name, "log-").is_some()))
}

/// The indexes of a disk's snapshots, including those that this member is still writing, but not
/// those that it is receiving from a peer.
///
/// # Errors
/// If the disk cannot be listed.
pub fn snapshots_on(disk: &dyn crate::Disk) -> std::io::Result<Vec<Index>> {
    let position =
        |entry: &Entry| number(entry.name.trim_end_matches(TEMPORARY), "snapshot-").map(Index);
    Ok(disk.list()?.iter().filter_map(position).collect())
}

/// The size of the log's segments on a disk.
///
/// # Errors
/// If the disk cannot be listed.
pub fn log_bytes_on(disk: &dyn crate::Disk) -> std::io::Result<u64> {
    bytes_on(disk, "log-")
}

/// The size of the complete snapshots on a disk.
///
/// # Errors
/// If the disk cannot be listed.
pub fn snapshot_bytes_on(disk: &dyn crate::Disk) -> std::io::Result<u64> {
    bytes_on(disk, "snapshot-")
}

fn bytes_on(disk: &dyn crate::Disk, prefix: &str) -> std::io::Result<u64> {
    Ok(disk
        .list()?
        .iter()
        .filter(|entry| number(&entry.name, prefix).is_some())
        .map(|entry| entry.length)
        .sum())
}
