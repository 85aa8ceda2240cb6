//! The errors of a node.

use std::{fmt, io};

use synod_node::Failure;
use synod_wal::LogError;

use crate::error_sources;
pub(crate) use crate::error_sources::with_source;

/// Any error of an application.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The reason in [`Error::Stopped`] after a shutdown. Programs may compare it, so it has no label.
pub(crate) const SHUT_DOWN: &str = "it was shut down";

/// Why a node did not start, or a request did not succeed.
///
/// The variant says what has happened, and [`kind`](Error::kind) what to do about it. If the state
/// machine, the disk or the system has reported an error, [`source`](std::error::Error::source)
/// returns it.
///
/// ```
/// use synod::{Error, ErrorKind};
///
/// fn http_status(error: &Error) -> u16 {
///     match error.kind() {
///         ErrorKind::Retry | ErrorKind::Removed => 503,
///         ErrorKind::Never => 400,
///         _ => 500,
///     }
/// }
///
/// assert_eq!(http_status(&Error::Busy), 503);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Error {
    /// The configuration, the data directory or the address cannot be used.
    Start(String),
    /// This node reaches neither a leader nor a quorum. The request had no effect.
    Unavailable,
    /// Too many requests are in flight. The request had no effect.
    Busy,
    /// The request is invalid or not allowed now. It had no effect.
    Refused(String),
    /// There was no result in time. The request may have taken effect, or may still do so: see
    /// [`Node::propose_once`](crate::Node::propose_once).
    Timeout,
    /// The command was applied, once, but its stored reply cannot be read.
    ReplyLost(String),
    /// A snapshot, a backup or a comparison has failed. The node continues.
    Snapshot(String),
    /// The node has stopped, for this reason. A request in flight may still take effect on the
    /// other nodes.
    Stopped(String),
}

/// What a program can do about an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The same call may succeed later, or at another node. A node that has stopped may be started
    /// again. Before you repeat a command, check [`Error::may_have_applied`].
    Retry,
    /// The same call fails again, until the request, the configuration or the cluster is changed.
    Never,
    /// This node cannot take part under its ID: it was removed, has lost its data, or is on another
    /// history than its cluster.
    Removed,
    /// The disk is full or has failed, or the node's files are damaged.
    Disk,
    /// The state machine has returned an error, has panicked, or cannot use the stored data.
    Application,
}

/// The beginnings of messages that give an error its kind, because the variants have no field for
/// it. A message without a label has the kind `Never`.
const LABELS: [(ErrorKind, &str); 4] = [
    (ErrorKind::Retry, "temporary failure: "),
    (ErrorKind::Removed, "membership lost: "),
    (ErrorKind::Disk, "disk error: "),
    (ErrorKind::Application, "state machine error: "),
];

impl ErrorKind {
    /// Returns the message for an error of this kind. A message that has a kind keeps it, because
    /// the code that is closer to the failure knows better.
    pub(crate) fn label(self, message: impl fmt::Display) -> String {
        let message = message.to_string();
        let has_kind = ErrorKind::of(&message) != ErrorKind::Never;
        match LABELS.iter().find(|(kind, _)| *kind == self) {
            Some((_, label)) if !has_kind => format!("{label}{message}"),
            _ => message,
        }
    }

    /// Returns the message `what: source` for an error of this kind, and keeps the source.
    pub(crate) fn caused_by(self, what: impl fmt::Display, source: impl Into<BoxError>) -> String {
        let source = source.into();
        self.label(with_source(format!("{what}: {source}"), source))
    }

    fn of(message: &str) -> ErrorKind {
        let labelled = LABELS.iter().find(|(_, label)| message.starts_with(label));
        labelled.map_or(ErrorKind::Never, |(kind, _)| *kind)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Start(why) => write!(f, "cannot start the node: {why}"),
            Error::Unavailable => {
                f.write_str("this node reaches neither a leader nor a quorum; try another node")
            }
            Error::Busy => f.write_str("too many requests are in flight; try again later"),
            Error::Refused(why) => write!(f, "the request was refused: {why}"),
            Error::Timeout => f.write_str("the request timed out, and may or may not take effect"),
            Error::ReplyLost(why) => {
                write!(f, "the command was applied earlier, but its reply is lost: {why}")
            }
            Error::Snapshot(why) => f.write_str(why),
            Error::Stopped(why) => write!(f, "the node has stopped: {why}"),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Start(why) | Error::Snapshot(why) | Error::Stopped(why) => {
                Some(error_sources::find(why)?)
            }
            _ => None,
        }
    }
}

impl Error {
    /// What a program can do about this error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Error::Unavailable | Error::Busy | Error::Timeout => ErrorKind::Retry,
            Error::Stopped(why) if why == SHUT_DOWN => ErrorKind::Retry,
            Error::ReplyLost(_) => ErrorKind::Application,
            Error::Start(why)
            | Error::Refused(why)
            | Error::Snapshot(why)
            | Error::Stopped(why) => ErrorKind::of(why),
        }
    }

    /// Whether the request may have taken effect despite this error. Repeat such a command only
    /// with [`Node::propose_once`](crate::Node::propose_once).
    #[must_use]
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Error::Timeout | Error::Stopped(_) | Error::ReplyLost(_))
    }

    pub(crate) fn start(error: impl fmt::Display) -> Error {
        Error::Start(error.to_string())
    }

    /// The error of a start whose data directory or log does not open.
    pub(crate) fn of_log(error: LogError) -> Error {
        let kind = match error {
            LogError::InUse { .. } => ErrorKind::Retry,
            LogError::Io { .. }
            | LogError::NoSpace { .. }
            | LogError::Damaged(_)
            | LogError::MissingSegment { .. }
            | LogError::MissingSnapshot { .. }
            | LogError::MissingLog { .. } => ErrorKind::Disk,
            _ => ErrorKind::Never,
        };
        Error::Start(kind.label(describe_log_error(&error)))
    }

    /// Converts the engine's failure. Returns `None` for `Stopped`, because the caller must look up
    /// why the node has stopped.
    pub(crate) fn of(failure: Failure) -> Option<Error> {
        let kind = match failure {
            Failure::NotLeader | Failure::Unhealthy | Failure::LearnerNotReady => ErrorKind::Retry,
            Failure::NoSpace | Failure::Io(_) => ErrorKind::Disk,
            _ => ErrorKind::Never,
        };
        let reason = match failure {
            Failure::Stopped => return None,
            Failure::NoLeader | Failure::Isolated => return Some(Error::Unavailable),
            Failure::Busy => return Some(Error::Busy),
            Failure::LeaderChanged
            | Failure::TimedOut(_)
            | Failure::TransferTimedOut
            | Failure::Behind => {
                return Some(Error::Timeout);
            }
            Failure::NotLeader => "this node is not the leader",
            Failure::BadTransferee => "that node cannot become the leader",
            Failure::NotEnoughStarted => "too few running voters would remain",
            Failure::Unhealthy => {
                "no quorum would remain that has been connected for five seconds and has caught up"
            }
            Failure::LearnerNotReady => "the learner has not caught up yet",
            Failure::NoLearner => "that node is not a learner",
            Failure::NoMember => "there is no such member, or it was removed; IDs cannot be reused",
            Failure::UrlTaken => "another member has that address",
            Failure::TooManyLearners | Failure::TooManyMembers => {
                "the cluster has as many members as it may"
            }
            Failure::OlderMember(_) => "a member runs an older release",
            Failure::NoSpace => "the disk is nearly full",
            Failure::TooLarge => "the command is too large",
            Failure::Unsupported(what) => what,
            Failure::BadPlace(why) | Failure::NoAgreement(why) | Failure::Io(why) => {
                return Some(Error::Refused(kind.label(why)));
            }
        };
        Some(Error::Refused(kind.label(reason)))
    }
}

/// Returns the message of a log's error. Its source is the system's `io::Error` if there is one,
/// because programs cannot name the type `LogError`.
pub(crate) fn describe_log_error(error: &LogError) -> String {
    let source = match error {
        LogError::Io { source, .. } => match source.raw_os_error() {
            Some(code) => io::Error::from_raw_os_error(code),
            None => io::Error::new(source.kind(), source.clone()),
        },
        LogError::NoSpace { .. } => io::ErrorKind::StorageFull.into(),
        _ => return error.to_string(),
    };
    with_source(error.to_string(), source)
}

pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("without a message")
}
