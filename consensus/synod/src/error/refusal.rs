//! Why a request is invalid, or not allowed now.

use synod_node::Failure;

use super::Cause;

/// Why a request was refused. It had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The encoded command is too large.
    #[error("the command has {bytes} bytes; at most {limit} are allowed")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The largest size.
        limit: usize,
    },
    /// The command cannot be encoded, or cannot be decoded again.
    #[error("the command does not survive encoding: {cause}")]
    Encoding {
        /// What has failed.
        cause: Cause,
    },
    /// A member does not know the command's [feature level](crate::StateMachine::feature_level).
    #[error(
        "the command needs feature level {level}, which node {member} does not know; upgrade that \
         node to a program whose `FEATURE_LEVEL` is at least {level}, or remove the node. If it \
         runs your newest program, raise `FEATURE_LEVEL`"
    )]
    FeatureLevel {
        /// The command's level.
        level: u64,
        /// The member's ID.
        member: u64,
    },
    /// A member runs another version of the program, which would not read the same command.
    #[error(
        "node {member} runs another version of this program, and {cause}; upgrade all nodes first"
    )]
    OtherVersion {
        /// The member's ID.
        member: u64,
        /// What that version does with the command.
        cause: Cause,
    },
    /// A member that runs another version of the program does not answer, and might drop a field
    /// of the command without an error.
    #[error(
        "node {member} runs another version of this program and does not answer, so {cause}; \
         start, upgrade or remove that node"
    )]
    MemberSilent {
        /// The member's ID.
        member: u64,
        /// Which field it might drop.
        cause: Cause,
    },
    /// This node's disk is nearly full.
    #[error("the disk is nearly full")]
    DiskFull,
    /// The address is not a `host:port`, or is off loopback in a cluster without TLS.
    #[error("{cause}")]
    Address {
        /// What is wrong with it.
        cause: Cause,
    },
    /// Another member has the address.
    #[error("another member has that address")]
    AddressTaken,
    /// The ID is zero, or belongs to a member at another address.
    #[error("the ID {id} is zero, or belongs to a member at another address")]
    IdTaken {
        /// The ID.
        id: u64,
    },
    /// The member does not exist, or was removed.
    #[error("there is no such member, or it was removed; IDs cannot be reused")]
    NoSuchMember,
    /// The cluster has as many members as it may.
    #[error("the cluster has as many members as it may")]
    TooManyMembers,
    /// The learner has not started, or has not caught up.
    #[error("the learner has not started, or has not caught up")]
    NotCaughtUp,
    /// The change would leave too few voters that have ever run.
    #[error("too few running voters would remain")]
    TooFewVoters,
    /// The change would leave no quorum of voters that are connected and have caught up.
    #[error("no quorum would remain that has been connected for five seconds and has caught up")]
    NoQuorumLeft,
    /// Only the leader can do this.
    #[error("this node is not the leader")]
    NotLeader,
    /// That member cannot become the leader.
    #[error("that node cannot become the leader")]
    CannotLead,
    /// The protocol or the engine cannot do this.
    #[error("{cause}")]
    Unsupported {
        /// What it lacks.
        cause: Cause,
    },
}

impl Refusal {
    /// Converts a failure of the engine that had no effect, and that a retry need not remove.
    pub(super) fn of(failure: Failure) -> Refusal {
        match failure {
            Failure::NotLeader => Refusal::NotLeader,
            Failure::BadTransferee => Refusal::CannotLead,
            Failure::NotEnoughStarted => Refusal::TooFewVoters,
            Failure::Unhealthy => Refusal::NoQuorumLeft,
            Failure::LearnerNotReady => Refusal::NotCaughtUp,
            Failure::NoMember => Refusal::NoSuchMember,
            Failure::UrlTaken => Refusal::AddressTaken,
            Failure::TooManyLearners | Failure::TooManyMembers => Refusal::TooManyMembers,
            Failure::NoSpace => Refusal::DiskFull,
            Failure::Unsupported(what) => Refusal::Unsupported { cause: Cause::text(what) },
            Failure::Io(why) => Refusal::Unsupported { cause: Cause::text(why) },
            // The library's requests do not lead to the remaining failures.
            other => Refusal::Unsupported { cause: Cause::text(format_args!("{other:?}")) },
        }
    }
}
