//! The errors of a data directory: each names the file, the offset and the remedy.

use std::fmt;
use std::io;
use std::sync::Arc;

#[cfg(unix)]
use rustix::io::Errno;
use synod_core::{Index, mutant};

use crate::mutants::Mutant;

/// The error number of a failed read or write, on every Unix.
pub(crate) const EIO: i32 = 5;

/// Why the log or a snapshot cannot continue.
///
/// [`LogError::NoSpace`], [`LogError::TooLarge`], `NotAsSent`, and [`LogError::MissingSnapshot`]
/// from a checkpoint leave the log usable. So does an error in writing a snapshot, except a failed
/// sync of the directory. Every other error *ends* the log: nothing more may be written until it is
/// opened again. See [`LogError::is_fatal`].
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// The operating system returned an error.
    #[error(
        "{file}: {action} failed: {source}; nothing is retried on this file: check the disk and the file's owner and mode, then restart"
    )]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        file: String,
        /// The system's error.
        source: Arc<io::Error>,
    },
    /// There is no room for a new file. Nothing was changed, and the call may be retried.
    #[error(
        "{file}: not enough disk space for {bytes} more bytes: free some space; no data is lost"
    )]
    NoSpace {
        /// The file that could not be created or extended.
        file: String,
        /// The number of bytes that were needed.
        bytes: u64,
    },
    /// Another process uses this directory.
    #[error(
        "{folder} is in use by another process{by}: stop that process, or choose another data directory"
    )]
    InUse {
        /// The data directory.
        folder: String,
        /// " (process 123)", when it is known.
        by: String,
    },
    /// Acknowledged, durable bytes have changed.
    #[error("{0}; {DAMAGE_ADVICE}")]
    Damaged(Damage),
    /// The file belongs to another cluster.
    #[error(
        "{file} belongs to cluster {found:016x}, this is cluster {expected:016x}: point the member at its own data directory"
    )]
    WrongCluster {
        /// The file.
        file: String,
        /// The cluster that the file names.
        found: u64,
        /// The cluster that was expected.
        expected: u64,
    },
    /// The file belongs to another member of the cluster.
    #[error(
        "{file} belongs to member {found:x}, this is member {expected:x}: point the member at its own data directory"
    )]
    WrongNode {
        /// The file.
        file: String,
        /// The member that the file names.
        found: u64,
        /// The member that was expected.
        expected: u64,
    },
    /// A later version of this program wrote the file.
    #[error(
        "{file} has format version {found}, but this release supports up to {known}: start the newer release that wrote it"
    )]
    NewerFormat {
        /// The file.
        file: String,
        /// The version that the file names.
        found: u32,
        /// The newest version that can be read.
        known: u32,
    },
    /// The name of a file and the number in its header differ.
    #[error(
        "{file} has number {found} in its header: it was renamed or overwritten; restore its original name"
    )]
    Misnamed {
        /// The file.
        file: String,
        /// The number inside.
        found: u64,
    },
    /// A file's name is taken by something that is not a regular file, or the data directory is not
    /// a directory.
    #[error(
        "{file} is {what}, not a regular file: put the file back, or restore the directory from a copy"
    )]
    NotAFile {
        /// The name.
        file: String,
        /// What was found.
        what: &'static str,
    },
    /// A segment of the log is missing.
    #[error(
        "{file} is missing from the middle of the log: put it back; otherwise acknowledged records are lost, and the member must be removed from the cluster and added again"
    )]
    MissingSegment {
        /// The segment's name.
        file: String,
    },
    /// The snapshot that the log refers to is missing.
    #[error(
        "{file} is missing, but the log depends on it{others}: put it back, or remove the member from the cluster and add it again"
    )]
    MissingSnapshot {
        /// The snapshot's name.
        file: String,
        /// The snapshots that were found.
        others: String,
    },
    /// There are snapshots but no log.
    #[error(
        "{folder} holds {snapshot} but no log: a snapshot newer than the log proves that log files were lost; put them back, or remove the member from the cluster and add it again with an empty data directory"
    )]
    MissingLog {
        /// The data directory.
        folder: String,
        /// The snapshot that was found.
        snapshot: String,
    },
    /// A record, a batch of records or a snapshot exceeds its limit.
    #[error("{what} of {bytes} bytes is larger than the limit of {max}")]
    TooLarge {
        /// What is too large.
        what: &'static str,
        /// Its size.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// A received snapshot is not what its sender announced.
    #[error(
        "snapshot {at:?} was damaged in transit: {what}; it was discarded and can be sent again"
    )]
    NotAsSent {
        /// The snapshot's index.
        at: Index,
        /// What differs.
        what: String,
    },
}

const DAMAGE_ADVICE: &str = "acknowledged records may be lost, so this member must not continue: restore the file from a copy, or \
 remove the member from the cluster and add it again with an empty data directory";

/// A place where acknowledged bytes have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: String,
    /// The first byte that cannot be trusted.
    pub offset: u64,
    /// The sequence number of the first record that is lost; every earlier one was recovered. It is
    /// 0 if the damage is not attributed to records, as for a header, a snapshot, or a finding of
    /// the scrub.
    pub from_sequence: u64,
    /// The sequence number of the next readable record; `None` if there is none.
    pub to_sequence: Option<u64>,
    /// What is wrong there, and why it is not a torn write.
    pub what: String,
}

impl Damage {
    /// Describes damage that cannot be attributed to particular records.
    pub(crate) fn of_file(file: String, offset: u64, what: String) -> Damage {
        Damage { file, offset, from_sequence: 0, to_sequence: None, what }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged at offset {}: {}", self.file, self.offset, self.what)?;
        match self.to_sequence {
            Some(to) if to > self.from_sequence => {
                write!(f, " (records {} to {} are lost)", self.from_sequence, to - 1)
            }
            _ if self.from_sequence > 0 => {
                write!(f, " (records from {} on are lost)", self.from_sequence)
            }
            _ => Ok(()),
        }
    }
}

impl LogError {
    pub(crate) fn io(action: &'static str, file: String, source: io::Error) -> LogError {
        LogError::Io { action, file, source: Arc::new(source) }
    }

    /// Describes what is damaged or missing; `None` if the error is not damage. Unlike the error's
    /// message, the text has no advice, because the caller may repair the damage itself.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        match self {
            LogError::Damaged(damage) => Some(damage.to_string()),
            LogError::MissingSegment { file } | LogError::MissingSnapshot { file, .. } => {
                Some(format!("{file} is missing"))
            }
            LogError::MissingLog { folder, .. } => Some(format!("{folder} has no log")),
            LogError::Misnamed { file, .. } => Some(format!("{file} was renamed or overwritten")),
            LogError::Io { action: "opening" | "reading" | "reading the length", file, source }
                if is_media_error(source) =>
            {
                Some(format!("{file} cannot be read: {source}"))
            }
            _ => None,
        }
    }

    /// Whether this error ends the log, if a method of the log has returned it. For the errors of a
    /// snapshot writer, see `SYNCING_DIRECTORY`.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        !matches!(
            self,
            LogError::NoSpace { .. }
                | LogError::TooLarge { .. }
                | LogError::NotAsSent { .. }
                | LogError::MissingSnapshot { .. }
        )
    }
}

/// Whether the device could not read a sector, or the file system has found its own checksums or
/// structures damaged.
#[must_use]
pub fn is_media_error(error: &io::Error) -> bool {
    mutant!(ReadErrorIsFatal => return false);
    match error.raw_os_error() {
        Some(EIO) => true,
        #[cfg(unix)]
        Some(_) => match Errno::from_io_error(error) {
            Some(Errno::BADMSG | Errno::ILSEQ) => true,
            #[cfg(target_os = "linux")]
            Some(Errno::NODATA | Errno::UCLEAN | Errno::REMOTEIO) => true,
            _ => false,
        },
        _ => false,
    }
}

/// Whether the disk or a quota is full.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl From<LogError> for io::Error {
    fn from(error: LogError) -> io::Error {
        let kind = match &error {
            LogError::Io { source, .. } if error.damage().is_none() => source.kind(),
            LogError::NoSpace { .. } => io::ErrorKind::StorageFull,
            LogError::MissingSnapshot { .. } => io::ErrorKind::NotFound,
            _ => io::ErrorKind::InvalidData,
        };
        io::Error::new(kind, error)
    }
}
