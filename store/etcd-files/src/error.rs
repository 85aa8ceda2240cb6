//! What can be wrong with a file, and where in it.

use std::io;
use std::path::PathBuf;

/// Why a file or directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed, or the file ended early.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The input is of another kind, incomplete or in use.
    #[error("{0}")]
    Unfit(String),
    /// The file's SHA-256 differs from the hash at its end. The text begins like etcd's message.
    #[error("expected sha256 {written}, got {found}: {} is damaged", file.display())]
    Hash {
        /// Which file.
        file: PathBuf,
        /// The hash at its end.
        written: String,
        /// The hash of the rest.
        found: String,
    },
    /// A page of the storage file is damaged.
    #[error("page {page}: {what}")]
    Page {
        /// Its number.
        page: u64,
        /// What is wrong with it.
        what: String,
    },
    /// An entry of the storage file is not in etcd's format.
    #[error("bucket {bucket}, key {key}: {what}")]
    Entry {
        /// The bucket that has it.
        bucket: String,
        /// Its key, with unprintable bytes escaped.
        key: String,
        /// What is wrong with it.
        what: String,
    },
    /// The write-ahead log is damaged where no crash can have damaged it.
    #[error("offset {offset}: {what}")]
    Log {
        /// Where in the file.
        offset: u64,
        /// What is wrong there.
        what: String,
    },
    /// Another error, with the path of the file that caused it.
    #[error("{path}: {cause}")]
    In {
        /// Which file.
        path: PathBuf,
        /// What is wrong. It is no `source`, or an error's chain would print it twice.
        cause: Box<Error>,
    },
}

impl Error {
    pub(crate) fn page(page: u64, what: impl Into<String>) -> Error {
        Error::Page { page, what: what.into() }
    }

    /// The error for a file whose hash is another than the one at its end.
    pub fn hash(file: impl Into<PathBuf>, written: &[u8], found: &[u8]) -> Error {
        let hex = |hash: &[u8]| hash.iter().map(|byte| format!("{byte:02x}")).collect();
        Error::Hash { file: file.into(), written: hex(written), found: hex(found) }
    }

    pub(crate) fn unfit(what: impl Into<String>) -> Error {
        Error::Unfit(what.into())
    }

    pub(crate) fn entry(bucket: &[u8], key: &[u8], what: impl Into<String>) -> Error {
        let [bucket, key] = [bucket, key].map(|name| name.escape_ascii().to_string());
        Error::Entry { bucket, key, what: what.into() }
    }

    /// Adds the file's path to the error. An [`Error::In`] keeps the path that it has.
    #[must_use]
    pub fn within(self, path: impl Into<PathBuf>) -> Error {
        match self {
            Error::In { .. } => self,
            Error::Hash { written, found, .. } => Error::Hash { file: path.into(), written, found },
            other => Error::In { path: path.into(), cause: Box::new(other) },
        }
    }
}
