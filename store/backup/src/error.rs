//! Why a backup cannot be written or read.

use tokio::task::JoinError;

/// An error of the bucket, of an object in it, or of a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The object store failed or refused. The text has no credentials.
    #[error("{0}")]
    Bucket(String),
    /// The object of this name does not exist.
    #[error("{0} is missing")]
    Missing(String),
    /// An object is not what was written.
    #[error("{name} is damaged: {why}")]
    Damaged {
        /// The object.
        name: String,
        /// The check that failed.
        why: String,
    },
    /// An intact object needs another key, or none.
    #[error("{0}")]
    Key(String),
    /// Anything else; the text says what to do.
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub(crate) fn damaged(name: &str, why: impl ToString) -> Error {
        Error::Damaged { name: name.to_owned(), why: why.to_string() }
    }

    /// Whether an object is lost, so that trying again cannot help.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Error::Missing(_) | Error::Damaged { .. })
    }
}

/// The result of a task, whose panic or cancellation is an error, too.
pub(crate) fn flatten<T>(outcome: Result<Result<T, Error>, JoinError>) -> Result<T, Error> {
    outcome.map_err(|error| Error::Other(error.to_string()))?
}
