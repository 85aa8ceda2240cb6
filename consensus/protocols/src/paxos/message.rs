//! The messages and log records of Paxos.
//!
//! Prepare/Promise and Accept/Accepted are the paper's two phases (2.2). Refused lets a proposer
//! abandon a lost ballot early, and Chosen informs the learners (2.3). Have, Learn and Known update
//! lagging replicas; InstallSnapshot does the same for those that need more than is kept.

use std::fmt;
use std::sync::Arc;

pub(super) use synod_core::wire::NUMBER_MAX;
use synod_core::{Batch, Index, Members, NodeId, batch_bytes};

use crate::shown::shown;

/// A proposal number: totally ordered, and never used by two proposers or by one proposer for two
/// values of a slot.
///
/// In the paper every proposer has a set of numbers of its own, and durably stores the highest one
/// that it ever used (2.5). Here the replica's ID makes the sets disjoint, and its incarnation
/// (`life`), counted and recorded at every start, replaces the stored number: a restarted replica
/// never reuses a ballot, even if it has forgotten it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ballot {
    /// The round, which is compared first: a proposer preempts another with a higher round.
    pub round: u64,
    /// The replica that owns it.
    pub node: NodeId,
    /// The incarnation of that replica.
    pub life: u64,
}

impl Ballot {
    /// Below every ballot: no promise.
    pub const ZERO: Ballot = Ballot { round: 0, node: NodeId(0), life: 0 };
}

/// Short for traces: `b2n1` is round 2 of n1; an incarnation other than the first is appended.
impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b{}{:?}", self.round, self.node)?;
        if self.life > 1 { write!(f, "'{}", self.life) } else { Ok(()) }
    }
}

/// The approximate size of a configuration in memory, in bytes.
const MEMBERS_BYTES: usize = 256;

/// The value of a slot.
#[derive(Clone, PartialEq, Eq)]
pub enum Value {
    /// A batch of commands; empty for a no-op.
    Batch(Batch),
    /// The configuration of the slots from [`ALPHA`](super::ALPHA) further on. Void unless the
    /// latest configuration decided before is still the one at `after`, so that concurrent changes
    /// do not undo one another.
    Members {
        /// The slot of the configuration from which this one was derived; 0 for the initial one.
        after: Index,
        /// The configuration.
        members: Arc<Members>,
    },
}

impl Value {
    /// Whether two values that were proposed in one slot are the same. Batches are compared by
    /// their length and the unique ID of their first command, so all empty batches are equal.
    pub(super) fn is(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Batch(one), Value::Batch(other)) => {
                one.len() == other.len()
                    && one.first().map(|command| command.id)
                        == other.first().map(|command| command.id)
            }
            _ => self == other,
        }
    }

    /// The value's approximate size in memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Value::Batch(batch) => batch_bytes(batch),
            Value::Members { .. } => MEMBERS_BYTES,
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Batch(batch) => write!(f, "{batch:?}"),
            Value::Members { after, members } => write!(f, "after {after:?} {members:?}"),
        }
    }
}

/// A value with the ballot in which it was proposed.
#[derive(Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The ballot.
    pub ballot: Ballot,
    /// The value.
    pub value: Value,
}

shown!(Proposal = "{:?}={:?}", ballot, value);

/// Configurations in the order of their decision, each with its slot (0 for the initial one). The
/// first is in force where the list begins, the others take effect later.
pub type Configurations = Vec<(Index, Arc<Members>)>;

/// The messages of Paxos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Phase 1a: asks for a promise to accept no lower ballot, and for the accepted proposal.
    Prepare {
        /// The instance.
        slot: Index,
        /// The proposal number.
        ballot: Ballot,
    },
    /// Phase 1b: the promise.
    Promise {
        /// As in Prepare.
        slot: Index,
        /// As in Prepare.
        ballot: Ballot,
        /// The highest-numbered accepted proposal.
        accepted: Option<Proposal>,
    },
    /// Phase 2a: asks an acceptor to accept a value.
    Accept {
        /// The instance.
        slot: Index,
        /// The proposal number.
        ballot: Ballot,
        /// The proposed value.
        value: Value,
    },
    /// Phase 2b: the value is accepted, durably.
    Accepted {
        /// As in Accept.
        slot: Index,
        /// As in Accept.
        ballot: Ballot,
    },
    /// Neither promised nor accepted, because a higher ballot was promised.
    Refused {
        /// The instance.
        slot: Index,
        /// The refused ballot.
        ballot: Ballot,
        /// The promised ballot.
        promised: Ballot,
    },
    /// A majority has accepted this ballot's value. An acceptor that accepted it, or a later one
    /// (with the same value, by P2), has learned it.
    Chosen {
        /// The instance.
        slot: Index,
        /// The ballot.
        ballot: Ballot,
    },
    /// All slots up to here are decided, as far as the sender knows; sent regularly.
    Have {
        /// The last decided slot.
        decided: Index,
    },
    /// Requests the chosen values after this slot.
    Learn {
        /// The last known slot.
        after: Index,
    },
    /// Chosen values: the reply to a Learn, and to a Prepare or Accept for a slot whose value is
    /// known.
    Known {
        /// The first value's slot; the others follow without gaps.
        first: Index,
        /// The values.
        values: Vec<Value>,
        /// The sender's decided position, for further requests.
        decided: Index,
    },
    /// Sent with a snapshot of the state.
    InstallSnapshot {
        /// The last slot that the snapshot covers.
        at: Index,
        /// The configurations from there on.
        configurations: Configurations,
    },
}

impl Message {
    /// The largest slot or ballot number that the receiver calculates with. The receiver drops the
    /// message if that could overflow.
    pub(super) fn largest(&self) -> u64 {
        match self {
            Message::Prepare { slot, ballot }
            | Message::Accepted { slot, ballot }
            | Message::Chosen { slot, ballot }
            | Message::Accept { slot, ballot, .. } => slot.0.max(ballot.round).max(ballot.life),
            Message::Promise { slot, ballot, accepted } => {
                let accepted = accepted.as_ref().map_or(0, |accepted| accepted.ballot.round);
                slot.0.max(ballot.round).max(accepted)
            }
            Message::Refused { slot, ballot, promised } => {
                slot.0.max(ballot.round).max(promised.round)
            }
            Message::Have { decided } => decided.0,
            Message::Learn { after } => after.0,
            Message::Known { first, decided, .. } => first.0.max(decided.0),
            Message::InstallSnapshot { at, .. } => at.0,
        }
    }
}

/// A log record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The number of this incarnation.
    Life(u64),
    /// The acceptor refuses lower ballots in this slot from now on.
    Promised {
        /// The instance.
        slot: Index,
        /// The ballot.
        ballot: Ballot,
    },
    /// The acceptor accepted this proposal.
    Accepted {
        /// The instance.
        slot: Index,
        /// The ballot, which is promised with it.
        ballot: Ballot,
        /// The value.
        value: Value,
    },
    /// The last accepted value was chosen. No message depends on this record: it saves requests
    /// after a restart.
    Chosen {
        /// The instance.
        slot: Index,
    },
    /// This value was chosen, and is not the value that this replica last accepted in the slot.
    Learned {
        /// The instance.
        slot: Index,
        /// The value.
        value: Value,
    },
    /// A snapshot covers the slots up to `at`.
    Base {
        /// The last slot covered.
        at: Index,
        /// This acceptor has forgotten its promises up to here, and never replies there again. At
        /// least `at`, and more only after a snapshot was lost.
        floor: Index,
        /// The configurations as of `floor`.
        configurations: Configurations,
    },
}
