//! Why a request fails, and why a member stops.

use synod_core::{NodeId, Refusal, wire_enum};
use synod_replica::Halt;

use crate::Decline;

/// Why a node cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum Stop {
    /// The member was removed from the cluster.
    #[error("this member was removed from the cluster")]
    Removed,
    /// The member's state machine cannot follow the log.
    #[error("{0}")]
    Halted(#[from] Halt),
    /// The member's data directory must not be used.
    #[error("{0}")]
    Excluded(Exclusion),
    /// This peer is connected to another process of the same member.
    #[error(
        "another process runs as this member, and member {0} is connected to it: this data directory or machine is a copy. To add a member, give it a new ID and an empty data directory"
    )]
    Duplicate(NodeId),
    /// The member's machine was reverted or cloned together with its memory.
    #[error(
        "this machine was reverted or cloned together with its memory, so this member has forgotten what it has told its peers. Start it again, and it is repaired from them. If the machine is a clone, leave the member stopped"
    )]
    Reverted,
    /// The member's repair waits for a peer that is gone, and the others can replace the member.
    /// The text says what the repair waits for.
    #[error("the repair stays blocked: {0}")]
    RepairBlocked(String),
}

/// Why a data directory must not be used, with the peer that has shown it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// The directory has committed commands that are not in the cluster's history.
    #[error(
        "this member is on another history than member {0}: a data directory was wiped, not mounted, put back from a copy, or missed by a restore"
    )]
    OtherHistory(NodeId),
    /// The directory is new, and the member has run on another directory before.
    #[error(
        "this member has started with an empty data directory, but member {0} knows that it has run before, so it must not vote"
    )]
    LostData(NodeId),
    /// The directory is an older copy or its machine was reverted, and the protocol has no repair.
    #[error(
        "this member's data directory is older than what it has promised to member {0}, so it must not vote"
    )]
    RolledBack(NodeId),
    /// The member was removed, or another member was forced to continue alone.
    #[error("member {0} knows that this member was removed from the cluster")]
    Removed(NodeId),
    /// A restored cluster serves at a peer's address.
    #[error(
        "this member is on another history than member {0}, which was restored from a backup and serves without it"
    )]
    Superseded(NodeId),
    /// The directory was restored as a cluster of one, in the place of a member whose cluster still
    /// serves.
    #[error(
        "this member was restored as a cluster of one, but member {0} and a quorum of the old cluster still serve"
    )]
    OldClusterServes(NodeId),
}

wire_enum!(Exclusion {
    0 OtherHistory(peer), 1 LostData(peer), 2 RolledBack(peer), 3 Removed(peer), 4 Superseded(peer), 5 OldClusterServes(peer)
});

impl Exclusion {
    /// The peer that has shown the reason.
    #[must_use]
    pub fn peer(self) -> NodeId {
        let (Self::OtherHistory(peer)
        | Self::LostData(peer)
        | Self::RolledBack(peer)
        | Self::Removed(peer)
        | Self::Superseded(peer)
        | Self::OldClusterServes(peer)) = self;
        peer
    }

    /// Whether the fault may have been the peer's, for example a wrong volume there. A later start
    /// may then continue if the peers accept this member again.
    pub(crate) fn may_be_lifted(self) -> bool {
        matches!(self, Self::OtherHistory(_) | Self::Removed(_) | Self::Superseded(_))
    }
}

impl From<Exclusion> for Stop {
    fn from(why: Exclusion) -> Stop {
        if let Exclusion::Removed(_) = why { Stop::Removed } else { Stop::Excluded(why) }
    }
}

/// Why the node could not carry out a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// There is no known leader.
    NoLeader,
    /// Only the leader can do this.
    NotLeader,
    /// This member reaches neither a leader nor a quorum; the command was not proposed.
    Isolated,
    /// The outcome is unknown, usually because the leader changed. A command also fails this way if
    /// a snapshot has replaced its entry, or if the machine was reverted.
    LeaderChanged,
    /// Too many proposals are in flight; this one was not queued.
    Busy,
    /// This member is stopping, or was removed from the cluster.
    Stopped,
    /// No outcome in time; the command may still be applied.
    TimedOut(Cause),
    /// The transfer target cannot become leader.
    BadTransferee,
    /// The leadership transfer timed out.
    TransferTimedOut,
    /// The change would leave too few voters, or too few running ones.
    NotEnoughStarted,
    /// The change would leave no quorum of connected members.
    Unhealthy,
    /// The learner's log is too far behind for a promotion.
    LearnerNotReady,
    /// The member to promote is not a learner.
    NoLearner,
    /// The member does not exist.
    NoMember,
    /// Another member has one of these peer URLs.
    UrlTaken,
    /// The cluster has as many learners as it may.
    TooManyLearners,
    /// The cluster has as many members as it may.
    TooManyMembers,
    /// The member with this ID may run a release that does not know the command, which was not
    /// proposed.
    OlderMember(NodeId),
    /// The command exceeds the log's record size.
    TooLarge,
    /// This member's disk is nearly full; the command was not proposed.
    NoSpace,
    /// The protocol does not support this; the text says what it lacks.
    Unsupported(&'static str),
    /// This replica did not reach the session's position in time.
    Behind,
    /// The session's position belongs to another protocol.
    BadPlace(String),
    /// Too few members gave the same answer in time; the text lists the answers.
    NoAgreement(String),
    /// Reading or writing the disk or a snapshot failed.
    Io(String),
}

/// The probable reason for a proposal's or read barrier's timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Unknown.
    Plain,
    /// The leader was lost meanwhile.
    LeaderLost,
    /// A quorum was unreachable throughout.
    ConnectionLost,
    /// The command was committed, but not applied in time.
    Applying,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        match refusal {
            Refusal::NoLeader => Failure::NoLeader,
            Refusal::NotLeader { .. } => Failure::NotLeader,
            Refusal::LeaderChanged => Failure::LeaderChanged,
            Refusal::Busy => Failure::Busy,
            Refusal::Stopped => Failure::Stopped,
            Refusal::Unsupported(what) => Failure::Unsupported(what),
            Refusal::Invalid(_) => Failure::BadTransferee,
        }
    }
}

impl From<Decline> for Failure {
    fn from(decline: Decline) -> Failure {
        match decline {
            Decline::Busy => Failure::TimedOut(Cause::Plain),
            Decline::NotEnoughStarted => Failure::NotEnoughStarted,
            Decline::Unsupported => {
                Failure::Unsupported("synod: this protocol does not support that membership change")
            }
            Decline::NotReady => Failure::LearnerNotReady,
            Decline::NoLearner => Failure::NoLearner,
            Decline::Unhealthy => Failure::Unhealthy,
            Decline::NoMember => Failure::NoMember,
            Decline::UrlTaken => Failure::UrlTaken,
            Decline::TooManyLearners => Failure::TooManyLearners,
            Decline::TooManyMembers => Failure::TooManyMembers,
        }
    }
}
