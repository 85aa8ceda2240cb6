//! The errors of a node: of its start, of its requests, and the reasons for which it stops.

mod cause;
mod refusal;
mod start;
mod stop;

use std::fmt;
use std::path::PathBuf;

pub use synod_engine::BoxError;
use synod_node::Failure;

pub use self::cause::Cause;
pub use self::refusal::Refusal;
pub use self::start::StartError;
pub use self::stop::Stop;
pub(crate) use self::stop::{ForeignData, is_of_machine};

/// Why a request did not succeed. The variant says whether its command may have been applied.
///
/// | error | the command | what to do |
/// |---|---|---|
/// | `Unavailable`, `Busy` | had no effect | repeat the call, here or at another node |
/// | `Stopped` | had no effect | use another node |
/// | `Refused` | had no effect | see the [`Refusal`] |
/// | `InDoubt` | may have been applied | repeat it only with [`propose_once`](crate::Node::propose_once) |
/// | `Expired`, `IdReused` | may have been applied | read the state to find out |
/// | `ReplyLost` | was applied | do not repeat it |
///
/// ```
/// use synod::Error;
///
/// fn http_status(error: &Error) -> u16 {
///     match error {
///         Error::Unavailable | Error::Busy | Error::Stopped(_) => 503,
///         Error::Refused(_) => 400,
///         _ => 500,
///     }
/// }
/// ```
///
/// No variant asks for a retry that could apply a command twice. So this loop does not compile:
///
/// ```compile_fail,E0599
/// async fn pay<S: synod::StateMachine<Command = u64>>(node: synod::Node<S>) {
///     while let Err(synod::Error::Timeout) = node.propose(5).await {}
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// This node reaches no quorum, or is catching up.
    Unavailable,
    /// Too many requests are in flight, or the state machine has stayed busy.
    Busy,
    /// The request is invalid, or not allowed now.
    Refused(Refusal),
    /// The node has stopped, and did not take the request.
    Stopped(Stop),
    /// The outcome is unknown: the request may have taken effect, or may still do so.
    InDoubt {
        /// Why this node has stopped, if it has. Only another node can take a retry then.
        stop: Option<Stop>,
    },
    /// The cluster no longer knows the outcome of this [`RequestId`](crate::RequestId), because it
    /// has forgotten the client, or the client has sent a later request. Take a new client.
    Expired,
    /// A command with other content was applied under this [`RequestId`](crate::RequestId). That
    /// may be the same command, if another version of the program encodes it differently.
    IdReused,
    /// The command was applied, once, but its stored reply cannot be read.
    ReplyLost {
        /// Why not.
        cause: Cause,
    },
    /// A snapshot or a backup cannot be written. The node continues.
    Io {
        /// The backup's file, or the data directory.
        path: PathBuf,
        /// What has failed.
        cause: Cause,
    },
    /// The state machine has failed to produce a snapshot or a backup. The node continues.
    Machine {
        /// What has failed.
        cause: Cause,
    },
}

impl Error {
    /// The error of a request whose outcome has not arrived in time.
    pub(crate) const TIMED_OUT: Error = Error::InDoubt { stop: None };

    /// Whether the request may have taken effect despite this error.
    #[must_use]
    pub fn may_have_applied(&self) -> bool {
        matches!(
            self,
            Error::InDoubt { .. } | Error::Expired | Error::IdReused | Error::ReplyLost { .. }
        )
    }

    /// The error of an attempt that may be a retry. A temporary failure says nothing about the
    /// earlier attempts.
    pub(crate) fn of_retry(self) -> Error {
        match self {
            Error::Unavailable
            | Error::Busy
            | Error::Refused(Refusal::DiskFull | Refusal::MemberSilent { .. }) => Error::TIMED_OUT,
            Error::Stopped(stop) => Error::InDoubt { stop: Some(stop) },
            other => other,
        }
    }

    /// Converts the engine's failure. Returns `None` for `Stopped`, because the caller must look up
    /// why the node has stopped.
    pub(crate) fn of(failure: Failure) -> Option<Error> {
        Some(match failure {
            Failure::Stopped => return None,
            Failure::NoLeader | Failure::Isolated | Failure::OlderMember(_) => Error::Unavailable,
            Failure::Busy => Error::Busy,
            Failure::LeaderChanged
            | Failure::TimedOut(_)
            | Failure::TransferTimedOut
            | Failure::Behind => Error::TIMED_OUT,
            other => Error::Refused(Refusal::of(other)),
        })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Unavailable => f.write_str(
                "this node reaches no quorum, or is catching up; try again, or try another node",
            ),
            Error::Busy => f.write_str(
                "too many requests are in flight, or the state machine is busy; try again later",
            ),
            Error::Refused(refusal) => write!(f, "the request was refused: {refusal}"),
            Error::Stopped(stop) => write!(f, "the node has stopped: {stop}"),
            Error::InDoubt { stop: None } => {
                f.write_str("the request got no result, and may or may not take effect")
            }
            Error::InDoubt { stop: Some(stop) } => {
                write!(f, "the request may or may not take effect; the node has stopped: {stop}")
            }
            Error::Expired => f.write_str(
                "the request ID has expired, so the command may or may not have been applied \
                 earlier; take further IDs from `Node::new_client`",
            ),
            Error::IdReused => f.write_str(
                "a command with other content was applied under this request ID; call \
                 `RequestId::advance` for each new command",
            ),
            Error::ReplyLost { cause } => {
                write!(f, "the command was applied earlier, but its reply is lost: {cause}")
            }
            Error::Io { cause, .. } | Error::Machine { cause } => write!(f, "{cause}"),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Stopped(stop) | Error::InDoubt { stop: Some(stop) } => stop.source(),
            Error::ReplyLost { cause } | Error::Io { cause, .. } | Error::Machine { cause } => {
                cause.source()
            }
            _ => None,
        }
    }
}

pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("without a message")
}
