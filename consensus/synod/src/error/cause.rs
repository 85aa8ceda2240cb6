//! The description of a failure, with the error of the state machine or of the system behind it.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, io};

use synod_wal::LogError;

use crate::BoxError;

/// What has failed. If the state machine or the system has reported an error,
/// [`source`](Error::source) returns it, so you can downcast it.
///
/// Two causes are equal if their messages are.
#[derive(Clone)]
pub struct Cause(Arc<Parts>);

struct Parts {
    message: String,
    source: Option<Arc<dyn Error + Send + Sync>>,
}

impl Cause {
    /// A cause with the message `what: source`.
    pub(crate) fn new(what: impl fmt::Display, source: impl Into<BoxError>) -> Cause {
        let source = source.into();
        let message = format!("{what}: {source}");
        let source = match find::<Cause>(&*source) {
            Some(inner) => inner.0.source.clone(),
            None => Some(source.into()),
        };
        Cause(Arc::new(Parts { message, source }))
    }

    /// A cause without a source.
    pub(crate) fn text(message: impl fmt::Display) -> Cause {
        Cause(Arc::new(Parts { message: message.to_string(), source: None }))
    }

    /// Describes an error of this crate, and keeps the source of the cause in it, if there is one.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Cause {
        find::<Cause>(error).map_or_else(|| Cause::text(error), |inner| inner.reworded(error))
    }

    /// Describes an error of the log. The source is the system's `io::Error`, because programs
    /// cannot name the type `LogError`.
    pub(crate) fn of_log(error: &LogError) -> Cause {
        let source: Option<Arc<dyn Error + Send + Sync>> = match error {
            LogError::Io { source, .. } => Some(source.clone()),
            LogError::NoSpace { .. } => Some(Arc::new(io::Error::from(io::ErrorKind::StorageFull))),
            _ => None,
        };
        Cause(Arc::new(Parts { message: error.to_string(), source }))
    }

    /// The same source under another message.
    pub(crate) fn reworded(&self, message: impl fmt::Display) -> Cause {
        Cause(Arc::new(Parts { message: message.to_string(), source: self.0.source.clone() }))
    }
}

/// Downcasts an error, also through the `io::Error`s that have carried it.
pub(crate) fn find<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    error.downcast_ref().or_else(|| find(error.downcast_ref::<io::Error>()?.get_ref()?))
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl fmt::Debug for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0.message, f)
    }
}

impl Error for Cause {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.0.source.as_deref()?)
    }
}

impl PartialEq for Cause {
    fn eq(&self, other: &Cause) -> bool {
        self.0.message == other.0.message
    }
}

impl Eq for Cause {}
