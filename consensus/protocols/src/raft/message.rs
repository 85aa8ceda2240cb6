//! The messages and log records of Raft.
//!
//! Each of the paper's two RPCs is a pair of messages here: RequestVote and Vote, and Append and
//! Appended (or Rejected). The paper's heartbeat is an empty append. Here it is a message of its
//! own, because it is answered at once, while Appended waits for the disk. InstallSnapshot contains
//! the log's metadata; the state itself is sent before it.

use std::fmt;
use std::sync::Arc;

pub(super) use synod_core::wire::NUMBER_MAX;
use synod_core::{Index, Members, NodeId, Time};

pub use crate::flow::Value as Body;
use crate::flow::{Value, epoch, log_entries, messages};

epoch! {
    /// A period with at most one leader (Raft 5.1).
    Term = "t"
}
log_entries!(term: Term);

impl Position {
    /// Whether a log that ends here is at least as up-to-date as one that ends at `other` (Raft
    /// 5.4.1). The last term counts before the length, because a deposed leader can have a long log
    /// that was never committed.
    pub(super) fn is_up_to_date_with(self, other: Position) -> bool {
        (self.term, self.index) >= (other.term, other.index)
    }
}

/// Short for traces: `t2[n1#1=x]`.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Batch(batch) => write!(f, "{:?}{batch:?}", self.term),
            Body::Members(members) => write!(f, "{:?} {members:?}", self.term),
        }
    }
}

/// The reason for a vote request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// A pre-vote: whether an election could be won, without a commitment.
    Probe,
    /// An election.
    Election,
    /// An election that the leader has asked for, so a live leader is no reason to refuse.
    Transfer,
}

messages! {
    /// The messages of Raft.
    pub enum Message {
        /// A candidate asks for a vote.
        1 RequestVote {
            /// The candidate's term; for a pre-vote, the one that it would start.
            term: Term,
            /// The end of the candidate's log.
            last: Position,
            /// The reason.
            purpose: Purpose,
        },
        /// A voter grants or refuses its vote.
        2 Vote {
            /// The voter's term; for a granted pre-vote, the requested term.
            term: Term,
            /// As in the request.
            purpose: Purpose,
            /// Whether the vote is granted.
            granted: bool,
        },
        /// The leader's entries after a position.
        3 Append {
            /// The leader's term.
            term: Term,
            /// The position before the entries.
            previous: Position,
            /// The entries, in order; empty to only check the position.
            entries: Vec<Entry>,
            /// The leader's commit index.
            commit: Index,
        },
        /// The follower's durable log matches the leader's up to here. With index zero it also
        /// reports a later term to the sender of an outdated heartbeat.
        4 Appended {
            /// The follower's term.
            term: Term,
            /// The last matching index.
            matched: Index,
        },
        /// The follower refuses an Append: it has a different entry at `previous` or none, or it is
        /// in a later term.
        5 Rejected {
            /// The follower's term.
            term: Term,
            /// The index of `previous` in the refused Append.
            probe: Index,
            /// The last position at which the logs may match, as far as the follower knows.
            hint: Position,
        },
        /// The leader is alive.
        6 Heartbeat {
            /// The leader's term.
            term: Term,
            /// The leader's commit index.
            commit: Index,
            /// The latest round of reads to confirm.
            round: u64,
            /// The leader's clock at sending; only the leader reads it.
            sent: Time,
        },
        /// The reply to a heartbeat of the follower's own term.
        7 HeartbeatAck {
            /// The follower's term.
            term: Term,
            /// As in the heartbeat.
            round: u64,
            /// As in the heartbeat.
            sent: Time,
            /// The follower's in-memory log matches the leader's up to here.
            received: Index,
            /// The follower's durable log matches the leader's up to here.
            durable: Index,
        },
        /// The leader has committed up to here, and has no entries to send.
        8 Committed {
            /// The leader's term.
            term: Term,
            /// The leader's commit index.
            commit: Index,
        },
        /// Sent with a snapshot of the state.
        9 InstallSnapshot {
            /// The leader's term.
            term: Term,
            /// The last entry that the snapshot covers.
            last: Position,
            /// The configuration at that entry.
            members: Arc<Members>,
        },
        /// The follower's state is older than the beginning of its log: it needs a snapshot.
        10 NeedSnapshot {
            /// The follower's term.
            term: Term,
            /// The snapshot must reach at least this index.
            from: Index,
        },
        /// The leader asks the receiver to start an election at once.
        14 TimeoutNow {
            /// The leader's term.
            term: Term,
        },
    }
    requests { 11, 12, 13 } of term: Term
}

/// A record on a replica's disk: the state that must survive a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The current term, and the vote in it.
    Vote {
        /// The current term.
        term: Term,
        /// The candidate that got the vote.
        voted_for: Option<NodeId>,
    },
    /// An entry, which replaces everything at its index and after it.
    Entry {
        /// Its index.
        at: Index,
        /// The entry.
        entry: Entry,
    },
    /// The log begins after a snapshot. Entries after `last` from earlier records stay only if the
    /// log has the same entry at `last`.
    SnapshotBase {
        /// The last entry that the snapshot covers.
        last: Position,
        /// The configuration at that entry.
        members: Arc<Members>,
    },
    /// The number of this incarnation, which grows with each restart.
    Life(u64),
}

impl Message {
    /// The term in the message, if any. It is the sender's term, except in a pre-vote and its
    /// grant.
    pub(super) fn term(&self) -> Option<Term> {
        match self {
            Message::RequestVote { term, .. }
            | Message::Vote { term, .. }
            | Message::Append { term, .. }
            | Message::Appended { term, .. }
            | Message::Rejected { term, .. }
            | Message::Heartbeat { term, .. }
            | Message::HeartbeatAck { term, .. }
            | Message::Committed { term, .. }
            | Message::InstallSnapshot { term, .. }
            | Message::NeedSnapshot { term, .. }
            | Message::Forward { term, .. }
            | Message::TimeoutNow { term } => Some(*term),
            Message::RequestIndex { .. } | Message::ReadIndex { .. } => None,
        }
    }
}
