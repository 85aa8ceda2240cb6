//! Why a backup cannot be written or read.

/// An error of the bucket, of an object in it, or of a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The object store has refused a request. The text has no credentials.
    #[error("{0}")]
    Bucket(String),
    /// The object store or the link has failed, and may recover.
    #[error("{0}")]
    Unavailable(String),
    /// No connection to the object store could be opened.
    #[error("{0}")]
    Unreachable(String),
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
    /// The backup does not have the requested state; the text says what it has.
    #[error("{0}")]
    Unrestorable(String),
    /// The leader has found another history in its directory.
    #[error(
        "a copy of this cluster has written to the backup, or this cluster is an older copy; continuing in a new directory"
    )]
    SharedDirectory,
    /// A bug.
    #[error("the backup has panicked; see the log")]
    Panicked,
    /// Anything else; the text says what to do.
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub(crate) fn damaged(name: &str, why: impl ToString) -> Error {
        Error::Damaged { name: name.to_owned(), why: why.to_string() }
    }

    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Error::Unavailable(_) | Error::Unreachable(_))
    }

    /// Whether an object is lost, so that trying again cannot help.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Error::Missing(_) | Error::Damaged { .. })
    }
}

/// Turns the error for a missing or damaged object into `None`, and keeps all other errors.
pub(crate) fn unless_lost<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if error.is_loss() => Ok(None),
        outcome => outcome.map(Some),
    }
}
