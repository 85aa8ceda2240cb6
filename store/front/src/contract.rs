//! The contract of a protocol: which guarantees it gives, and the error message for each that it
//! lacks.
//!
//! A protocol states what it lacks once, in its [`Offer`]. A handler calls [`Contract::check`]
//! first, and `synod contract` prints the result of the same function for every [`Call`] and
//! [`Level`]. A guarantee that a protocol cannot give is refused with the reason, never silently
//! weakened.

use crate::status::{Code, Status};

/// Whether a protocol gives a guarantee: one cell of the table that `synod contract` prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cell {
    /// Yes, as in etcd.
    Yes,
    /// Yes, with a restriction or remark.
    Noted(&'static str),
    /// No; the text says what the protocol lacks, for example
    /// `there is no single order to read up to`.
    No(&'static str),
}

/// The guarantees of a protocol. Protocols list only their differences from [`Offer::EVERYTHING`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// Writes; the remark says what an acknowledgement is worth.
    pub writes: Cell,
    /// Linearizable reads.
    pub linearizable: Cell,
    /// Sequentially consistent reads, which include the client's own writes.
    pub sequential: Cell,
    /// Causally consistent reads.
    pub causal: Cell,
    /// Transactions with comparisons, atomic on all replicas.
    pub compares: Cell,
    /// Transactions of several writes without comparisons.
    pub groups: Cell,
    /// Global revisions: the same revision is the same state on all replicas. Needed for reads and
    /// watches at a revision, and for compaction.
    pub revisions: Cell,
    /// Leases: keys expire when their lease is not renewed, never early.
    pub leases: Cell,
    /// Membership changes.
    pub reconfigure: Cell,
    /// Leadership transfer on request.
    pub transfer: Cell,
    /// Cluster-wide alarms: a member over its quota, or with corrupt data, stops all writes.
    pub alarms: Cell,
    /// Users, roles and permissions.
    pub users: Cell,
    /// The number of confirming blocks, including its own, at which a write is acknowledged; `None`
    /// if commits are final. Responses to writes carry it as `synod-confirmations`.
    pub confirmations: Option<u64>,
}

impl Offer {
    /// Everything that etcd guarantees.
    pub const EVERYTHING: Offer = Offer {
        writes: Cell::Yes,
        linearizable: Cell::Yes,
        sequential: Cell::Yes,
        causal: Cell::Yes,
        compares: Cell::Yes,
        groups: Cell::Yes,
        revisions: Cell::Yes,
        leases: Cell::Yes,
        reconfigure: Cell::Yes,
        transfer: Cell::Yes,
        alarms: Cell::Yes,
        users: Cell::Yes,
        confirmations: None,
    };
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The local state, possibly stale.
    Eventual,
    /// Includes everything that the client's session tokens cover, with its causal dependencies.
    Causal,
    /// As causal, in one total order for all clients.
    Sequential,
    /// Includes every write acknowledged before the read began.
    Linearizable,
}

impl Level {
    /// All levels, the strongest first.
    pub const ALL: [Level; 4] =
        [Level::Linearizable, Level::Sequential, Level::Causal, Level::Eventual];

    /// The name, as in `synod-consistency`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Level::Linearizable => "linearizable",
            Level::Sequential => "sequential",
            Level::Causal => "causal",
            Level::Eventual => "eventual",
        }
    }

    /// The level with this name.
    #[must_use]
    pub fn named(name: &[u8]) -> Option<Level> {
        Level::ALL.into_iter().find(|level| level.name().as_bytes() == name)
    }
}

/// The kinds of calls that protocols differ in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Range, RangeStream, and a Txn without writes.
    Read,
    /// A read at a past revision.
    ReadAt,
    /// A read that is not linearizable and has `synod-max-staleness`.
    ReadBounded,
    /// Put, DeleteRange.
    Write,
    /// Put with a lease.
    WriteLeased,
    /// A Txn of writes, without comparisons.
    Group,
    /// A Txn with comparisons, even if it only reads.
    Compare,
    /// Compact.
    Compact,
    /// Watch from the current revision.
    Watch,
    /// Watch with a start revision.
    WatchFrom,
    /// LeaseGrant, LeaseRevoke, LeaseKeepAlive, LeaseTimeToLive, LeaseLeases.
    Lease,
    /// Lock, Unlock, Campaign, Proclaim, Leader, Observe, Resign: they need keys ordered by
    /// creation.
    Queue,
    /// MemberAdd, MemberRemove, MemberUpdate, MemberPromote.
    Reconfigure,
    /// MemberList.
    Members,
    /// MoveLeader.
    Transfer,
    /// Alarm.
    Alarm,
    /// The Auth service.
    Users,
    /// HashKV.
    HashKv,
    /// Status, Defragment, Hash, Snapshot, health.
    Local,
}

/// The guarantees of one protocol with its flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contract {
    /// The protocol's name.
    pub protocol: &'static str,
    /// The protocol's guarantees.
    pub offer: Offer,
}

impl Contract {
    /// The guarantee that a call needs, by name, and whether the protocol gives it. Only reads
    /// depend on the level.
    #[must_use]
    pub fn cell(&self, call: Call, level: Level) -> (&'static str, Cell) {
        let offer = &self.offer;
        let read = match level {
            Level::Linearizable => ("linearizable reads", offer.linearizable),
            Level::Sequential => ("sequential reads", offer.sequential),
            Level::Causal => ("causal reads", offer.causal),
            Level::Eventual => ("eventual reads", Cell::Yes),
        };
        let revisions = ("cluster-wide revisions", offer.revisions);
        match call {
            Call::Read => read,
            Call::ReadAt => worse(read, revisions),
            // To learn its lag, a replica asks the others, as for a linearizable read.
            Call::ReadBounded => ("a bound on staleness", offer.linearizable),
            Call::Write => ("writes", offer.writes),
            Call::WriteLeased => worse(("writes", offer.writes), ("leases", offer.leases)),
            Call::Group => ("atomic multi-key writes", offer.groups),
            Call::Compare => ("comparisons in transactions", offer.compares),
            Call::Compact | Call::WatchFrom | Call::HashKv => revisions,
            Call::Lease => ("leases", offer.leases),
            Call::Queue => {
                let compares = ("comparisons in transactions", offer.compares);
                let leases = ("leases", offer.leases);
                let reads = ("linearizable reads", offer.linearizable);
                worse(compares, worse(leases, reads))
            }
            Call::Reconfigure => ("membership changes", offer.reconfigure),
            Call::Transfer => ("leadership transfer", offer.transfer),
            Call::Alarm => ("alarms", offer.alarms),
            Call::Users => ("users and roles", offer.users),
            Call::Watch | Call::Members | Call::Local => ("this", Cell::Yes),
        }
    }

    /// Checks that the protocol supports the call.
    ///
    /// # Errors
    /// FAILED_PRECONDITION, with what the protocol lacks.
    pub fn check(&self, call: Call, level: Level) -> Result<(), Status> {
        match self.cell(call, level) {
            (_, Cell::Yes | Cell::Noted(_)) => Ok(()),
            (what, Cell::No(why)) => Err(self.refusal(what, why)),
        }
    }

    /// The error for a call that needs what the protocol lacks.
    #[cold]
    #[must_use]
    pub fn refusal(&self, what: &str, why: &str) -> Status {
        let sentence = format!("synod: protocol {} does not give {what}: {why}", self.protocol);
        Status::new(Code::FailedPrecondition, sentence)
    }

    /// Whether the protocol gives linearizable reads, and so has read barriers.
    #[must_use]
    pub fn has_read_barriers(&self) -> bool {
        !matches!(self.offer.linearizable, Cell::No(_))
    }
}

/// Combines two guarantees that a call needs. A refusal wins over a remark, and a remark over a
/// plain yes.
fn worse(one: (&'static str, Cell), other: (&'static str, Cell)) -> (&'static str, Cell) {
    match (one.1, other.1) {
        (Cell::No(_), _) | (Cell::Noted(_), Cell::Yes | Cell::Noted(_)) => one,
        _ => other,
    }
}
