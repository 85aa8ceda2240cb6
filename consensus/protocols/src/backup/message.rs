//! The messages and log records of primary-backup.
//!
//! In the simplest form there are two messages: the primary replicates, a backup acknowledges. The
//! others handle failures: views and their agreement ([`Message::Prepare`] to
//! [`Message::NewView`]), repair, snapshots, reads.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

pub(super) use synod_core::wire::NUMBER_MAX;
use synod_core::{Index, Members, NodeId, Time, quorum};

pub use crate::flow::{Ballot, Value as Body};
use crate::flow::{Value, epoch, log_entries, messages};

epoch! {
    /// The number of a view. Each view has at most one primary, and only in a single incarnation.
    ViewNumber = "v"
}
log_entries!(view: ViewNumber);

/// The replication mode: when a write is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Replication {
    /// Once it is durable at every member of the view.
    #[default]
    Sync,
    /// Once it is durable at the primary, while its lease holds. A failover may lose it.
    Async,
}

/// The primary, the backups and the members, agreed on by a majority of the previous view's
/// members.
///
/// Invariants, except for view 0, which has no primary: the primary and the backups are voters, and
/// the primary is no backup. Under synchronous replication, every replica in a view has every write
/// that was decided in earlier views.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct View {
    /// The view's number, one above that of the view before it.
    pub number: ViewNumber,
    /// The primary, which orders the writes; `None` in view 0.
    pub primary: Option<NodeId>,
    /// The other replicas of the view, from which a successor is chosen. A synchronous write is
    /// decided only once they all have it; an asynchronous write does not wait for them.
    pub backups: BTreeSet<NodeId>,
    /// The configuration: a majority of its voters agrees on the next view, and its learners
    /// receive the log.
    pub members: Arc<Members>,
    /// The replication mode of this view.
    pub replication: Replication,
    /// The last view whose takeover may have lost decided writes; 0 for none.
    pub loss: ViewNumber,
}

impl View {
    /// The initial view: any member may become primary, because nothing was decided.
    pub(super) fn initial(members: &Members) -> View {
        View {
            number: ViewNumber(0),
            primary: None,
            backups: members.voters.clone(),
            members: Arc::new(members.clone()),
            replication: Replication::default(),
            loss: ViewNumber(0),
        }
    }

    /// Whether `node` is the primary or a backup. Other members receive the log too, but may lack
    /// decided writes.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.primary == Some(node) || self.backups.contains(&node)
    }

    /// The primary and the backups.
    pub(super) fn all(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.primary.into_iter().chain(self.backups.iter().copied())
    }

    /// The number of replicas that hold the decisions of this view.
    pub(super) fn copies(&self) -> usize {
        self.backups.len() + usize::from(self.primary.is_some())
    }

    /// The minimum number of copies in the next view with these members: a majority, so that any
    /// surviving majority contains a replica with all decisions. If this view has fewer copies, as
    /// when a cluster grows, its number is enough.
    pub(super) fn copies_min(&self, members: &Members) -> usize {
        quorum::majority(members.voters.len()).min(self.copies())
    }

    /// Whether the invariants hold, and the members can form a majority. Checked for everything
    /// that comes from a peer or a disk.
    pub(super) fn is_sound(&self) -> bool {
        let members = &self.members;
        let all_are_voters = self.all().all(|node| members.voters.contains(&node));
        let has_primary =
            self.primary.is_some_and(|node| node != NodeId(0) && !self.backups.contains(&node));
        let roles_are_sound = has_primary || self.number == ViewNumber(0);
        let members_are_sound =
            members.is_sound() && !members.is_joint() && !members.voters.contains(&NodeId(0));
        roles_are_sound && all_are_voters && members_are_sound && self.loss <= self.number
    }
}

/// Short for traces: `v2(n1; n2 n3)`.
impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}(", self.number)?;
        match self.primary {
            Some(primary) => write!(f, "{primary:?};")?,
            None => write!(f, "-;")?,
        }
        for backup in &self.backups {
            write!(f, " {backup:?}")?;
        }
        let outside: Vec<NodeId> =
            self.members.voters.iter().copied().filter(|node| !self.contains(*node)).collect();
        if !outside.is_empty() {
            write!(f, "; outside {outside:?}")?;
        }
        if !self.members.learners.is_empty() {
            write!(f, "; learners {:?}", self.members.learners)?;
        }
        if self.replication == Replication::Async {
            write!(f, "; async")?;
        }
        if self.loss > ViewNumber(0) {
            write!(f, "; loss in {:?}", self.loss)?;
        }
        write!(f, ")")
    }
}

/// Short for traces: `v2[n1#1=x]`.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Batch(batch) => write!(f, "{:?}{batch:?}", self.view),
            // The first entry of a view has its members.
            Body::Members(members) => {
                write!(f, "{:?} begins with {:?}", self.view, members.all().collect::<Vec<_>>())
            }
        }
    }
}

/// An accepted view, with its ballot.
pub type Accepted = (Ballot, Arc<View>);

messages! {
    /// The messages of primary-backup.
    pub enum Message {
        /// The primary's entries after a position.
        1 Replicate {
            /// The primary's view.
            view: ViewNumber,
            /// The position before the entries.
            previous: Position,
            /// The entries, in order; empty to only check the position.
            entries: Vec<Entry>,
            /// The last decided position that the primary knows.
            decided: Index,
        },
        /// An acknowledgement: the backup's durable log matches the primary's up to here.
        2 Replicated {
            /// The backup's view.
            view: ViewNumber,
            /// The last matching position.
            matched: Index,
        },
        /// The backup has a different entry at the position before the entries, or none.
        3 Rejected {
            /// The backup's view.
            view: ViewNumber,
            /// The checked position.
            probe: Index,
            /// The last position at which the logs may match, as far as the backup knows; after the
            /// probe if its log begins later.
            hint: Position,
            /// The last applied position.
            delivered: Index,
        },
        /// The backup has applied entries that the primary's history lacks, and needs its snapshot.
        4 Diverged {
            /// The backup's view.
            view: ViewNumber,
            /// The last applied position.
            delivered: Index,
        },
        /// The primary is alive.
        5 Heartbeat {
            /// The whole view, for members that missed its beginning.
            view: Arc<View>,
            /// The last decided position that the primary knows.
            decided: Index,
            /// The latest round of reads to confirm.
            round: u64,
            /// The primary's clock at sending; only the primary reads it.
            sent: Time,
        },
        /// The reply to a heartbeat of the member's own view.
        6 HeartbeatAck {
            /// The member's view.
            view: ViewNumber,
            /// As in the heartbeat.
            round: u64,
            /// As in the heartbeat.
            sent: Time,
            /// The member's promised ballot, if it supports another proposer or primary. The reply
            /// then confirms neither reads nor the lease.
            rival: Option<Ballot>,
            /// The member's in-memory log matches the primary's up to here.
            received: Index,
            /// The member's durable log matches the primary's up to here.
            durable: Index,
        },
        /// The primary has decided up to here, and has no entries to send.
        7 Decided {
            /// The primary's view.
            view: ViewNumber,
            /// The last decided position.
            decided: Index,
        },
        /// Phase 1 of the agreement on the view after `view`.
        8 Prepare {
            /// The last view that the proposer knows.
            view: Arc<View>,
            /// The ballot.
            ballot: Ballot,
        },
        /// The reply: no lower ballot will be accepted.
        9 Promise {
            /// The view before the one that is being decided.
            view: ViewNumber,
            /// As in the Prepare.
            ballot: Ballot,
            /// The accepted view, if any.
            accepted: Option<Accepted>,
            /// The end of the log; `None` if the state before it is lost, so that this member
            /// cannot lead.
            last: Option<Position>,
        },
        /// Phase 2: the proposer asks the voters to accept a view.
        10 Accept {
            /// The view before the one that is being decided.
            view: ViewNumber,
            /// The ballot.
            ballot: Ballot,
            /// The proposed view.
            next: Arc<View>,
        },
        /// The reply: the view is accepted.
        11 Accepted {
            /// The view before the one that is being decided.
            view: ViewNumber,
            /// The ballot.
            ballot: Ballot,
        },
        /// A higher ballot was promised already.
        12 Outbid {
            /// The view before the one that is being decided.
            view: ViewNumber,
            /// That ballot.
            promised: Ballot,
        },
        /// This view was decided.
        13 NewView {
            /// The view.
            view: Arc<View>,
        },
        /// Sent with a snapshot of the primary's state.
        14 InstallSnapshot {
            /// The primary's view.
            view: ViewNumber,
            /// The last entry in the snapshot.
            last: Position,
        },
        /// The member's state is older than the beginning of its log: it needs a snapshot.
        15 NeedSnapshot {
            /// The backup's view.
            view: ViewNumber,
            /// The snapshot must reach at least this position.
            from: Index,
        },
    }
    requests { 16, 17, 18 } of view: ViewNumber, reads of view
}

/// A log record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The number of this incarnation.
    Life(u64),
    /// This view was decided. Earlier `Promised` and `Accepted` records are obsolete.
    View(Arc<View>),
    /// About the next view: no lower ballot will be accepted.
    Promised(Ballot),
    /// About the next view: this was accepted.
    Accepted {
        /// The ballot.
        ballot: Ballot,
        /// The accepted view.
        next: Arc<View>,
    },
    /// The log begins after a snapshot. Entries after this position from earlier records stay only
    /// if the log has the same entry at this position.
    Base(Position),
    /// An entry, which replaces everything at its index and after it.
    Entry {
        /// Its index.
        at: Index,
        /// The entry.
        entry: Entry,
    },
}

impl Message {
    /// Whether the views in the message keep their invariants, and its view number cannot overflow.
    /// The decoder checks views too, but a message that is passed in memory is never decoded.
    pub(super) fn is_sound(&self) -> bool {
        let number = match self {
            Message::Heartbeat { view, .. }
            | Message::Prepare { view, .. }
            | Message::NewView { view } => {
                return view.is_sound() && view.number.0 <= NUMBER_MAX;
            }
            Message::Promise { view, accepted, .. } => {
                let sound = accepted.as_ref().is_none_or(|(_, next)| next.is_sound());
                return sound && view.0 <= NUMBER_MAX;
            }
            Message::Accept { view, ballot, next } => {
                return next.is_sound() && view.0 <= NUMBER_MAX && ballot.round <= NUMBER_MAX;
            }
            Message::Replicate { view, .. }
            | Message::Replicated { view, .. }
            | Message::Rejected { view, .. }
            | Message::Diverged { view, .. }
            | Message::HeartbeatAck { view, .. }
            | Message::Decided { view, .. }
            | Message::Accepted { view, .. }
            | Message::Outbid { view, .. }
            | Message::InstallSnapshot { view, .. }
            | Message::NeedSnapshot { view, .. }
            | Message::Forward { view, .. }
            | Message::RequestIndex { view, .. }
            | Message::ReadIndex { view, .. } => view,
        };
        number.0 <= NUMBER_MAX
    }
}
