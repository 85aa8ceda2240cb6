//! The messages by which members [share lease renewals](super::sharing).
//!
//! A *notice* names the leases that a leader has renewed. From the notices, a follower keeps a
//! *bound* for each lease: the latest time at which the lease may end.

use synod_core::{NodeId, wire_enum, wire_struct};

/// A place in the stream of all leaders' notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NoticeId {
    pub(super) term: u64,
    /// Under Multi-Paxos, two leaders may follow each other in one term.
    pub(super) leader: NodeId,
    /// Counts the notices that the leader has sent since its start.
    pub(super) number: u64,
}

/// A message about renewals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseMessage {
    /// The leader has renewed these leases since the previous notice.
    Notice {
        /// This notice.
        id: NoticeId,
        /// The notice before `id`; `None` if the leader may lack earlier renewals.
        previous: Option<NoticeId>,
        /// The IDs of the leases.
        leases: Vec<u64>,
    },
    /// The sender's bounds cover all renewals up to this notice.
    Noted(NoticeId),
    /// The sender has missed a notice, and asks for the remaining times.
    Missed,
    /// The leader's answer to [`LeaseMessage::Missed`].
    TimesLeft {
        /// The leader's last notice, which the times include.
        last: Option<NoticeId>,
        /// The leader's applied index. A receiver that has applied more ignores the times.
        applied: u64,
        /// The IDs of leases, each with its remaining milliseconds.
        leases: Vec<(u64, u64)>,
    },
    /// The new leader of this term asks for the receiver's last notice.
    Ask(u64),
    /// The answer to [`LeaseMessage::Ask`].
    Last {
        /// The term of the question.
        term: u64,
        /// The sender's last notice; `None` if it may have forgotten a notice.
        last: Option<NoticeId>,
    },
}

wire_struct!(NoticeId { term, leader, number });
wire_enum!(LeaseMessage {
    0 Notice { id, previous, leases }, 1 Noted(id), 2 Ask(term), 3 Last { term, last }, 4 Missed, 5 TimesLeft { last, applied, leases }
});
