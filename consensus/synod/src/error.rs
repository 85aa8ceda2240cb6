//! The errors of a node.

use synod_node::Failure;

/// Any error of an application.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a node did not start, or a request did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration, the data directory or the address cannot be used.
    #[error("cannot start the node: {0}")]
    Start(String),
    /// This node reaches neither a leader nor a quorum. The request had no effect.
    #[error("this node reaches neither a leader nor a quorum; try another node")]
    Unavailable,
    /// Too many requests are in flight. The request had no effect.
    #[error("too many requests are in flight; try again later")]
    Busy,
    /// The request is invalid or not allowed now. It had no effect.
    #[error("the request was refused: {0}")]
    Refused(String),
    /// There was no result in time. The request may have taken effect, or may still do so: see
    /// [`Node::propose_once`](crate::Node::propose_once).
    #[error("the request timed out, and may or may not take effect")]
    Timeout,
    /// The command was applied, once, but its stored reply cannot be read.
    #[error("the command was applied earlier, but its reply is lost: {0}")]
    ReplyLost(String),
    /// A snapshot, a backup or a comparison has failed. The node continues.
    #[error("{0}")]
    Snapshot(String),
    /// The node has stopped, for this reason. A request in flight may still take effect on the
    /// other nodes.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

impl Error {
    pub(crate) fn start(error: impl std::fmt::Display) -> Error {
        Error::Start(error.to_string())
    }

    /// Converts the engine's failure. Returns `None` for `Stopped`, because the caller must look up
    /// why the node has stopped.
    pub(crate) fn of(failure: Failure) -> Option<Error> {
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
            Failure::Unhealthy => "no quorum would remain that has been connected for five seconds",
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
                return Some(Error::Refused(why));
            }
        };
        Some(Error::Refused(reason.to_owned()))
    }
}

pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("without a message")
}
