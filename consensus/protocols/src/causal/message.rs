//! The messages and log records of causal broadcast.
//!
//! The main message is a *cast*: a batch with its vector timestamp (Birman, Schiper, Stephenson
//! 1991, section 5.1) and its hybrid logical clock. *Have* reports what a replica has on disk: it
//! acknowledges, it asks for what is missing, and it promises that all future casts of this replica
//! have higher clocks.

use std::fmt;
use std::sync::Arc;

use synod_core::{Batch, NodeId, Stamp, Vector};

use super::clock;
use super::membership::Membership;

/// A broadcast message.
#[derive(Clone, PartialEq, Eq)]
pub struct Cast {
    /// The replica that created the cast.
    pub origin: NodeId,
    /// Its place among its origin's casts, from 1.
    pub number: u64,
    /// The clock of its first command; each further command's is one more.
    pub clock: u64,
    /// What its origin had accepted from others before: with `number` this is the vector timestamp.
    pub past: Vector,
    /// Its content.
    pub body: Body,
}

/// The content of a cast.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Commands.
    Batch(Batch),
    /// A membership change, with the whole set as its origin knows it.
    Members(Membership),
}

impl Cast {
    /// The clock of its last command.
    #[must_use]
    pub fn last_clock(&self) -> u64 {
        match &self.body {
            Body::Batch(batch) => self.clock.saturating_add(batch.len().max(1) as u64 - 1),
            Body::Members(_) => self.clock,
        }
    }

    /// The stamp by which the state machine orders concurrent writes. `floor` is a clock that all
    /// future deliveries exceed (see `stability`).
    pub(super) fn stamp(&self, floor: u64) -> Stamp {
        Stamp { origin: self.origin, number: self.number, clock: self.clock, floor }
    }
}

/// Short for traces: `n1:2 at 10ms after [n2:1] [n1#1=x]`.
impl fmt::Debug for Cast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?}:{} at {} after {:?} ",
            self.origin,
            self.number,
            clock::show(self.clock),
            self.past
        )?;
        match &self.body {
            Body::Batch(batch) => write!(f, "{batch:?}"),
            Body::Members(members) => write!(f, "{members:?}"),
        }
    }
}

/// The messages of causal broadcast.
#[derive(Clone, PartialEq, Eq)]
pub enum Message {
    /// A sequence of casts.
    Cast {
        /// The casts, in an order that respects causality.
        casts: Vec<Arc<Cast>>,
        /// The requested reply.
        then: Then,
    },
    /// What the sender has.
    Have {
        /// The delivered casts, which are durable.
        vector: Vector,
        /// The highest clock in them: the sender's casts beyond `vector` have higher ones.
        clock: u64,
        /// The casts that the sender no longer keeps, because only its state contains them.
        forgot: Vector,
        /// The number of deliveries in its newest snapshot.
        saved: u64,
    },
    /// Describes the snapshot that is sent with it.
    State {
        /// The included deliveries.
        vector: Vector,
        /// The highest clock among them.
        clock: u64,
        /// The members according to them.
        members: Membership,
    },
}

/// The reply that the sender of casts requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// None: the next round of gossip is enough.
    Nothing,
    /// A Have, once these are durable: there is more to send.
    Tell,
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Cast { casts, then: Then::Nothing } => write!(f, "Cast {casts:?}"),
            Message::Cast { casts, then: Then::Tell } => write!(f, "Cast {casts:?} and tell"),
            Message::Have { vector, clock, forgot, .. } if forgot.is_empty() => {
                write!(f, "Have {vector:?} up to {}", clock::show(*clock))
            }
            Message::Have { vector, clock, forgot, saved } => {
                write!(
                    f,
                    "Have {vector:?} up to {}, forgot {forgot:?}, saved {saved}",
                    clock::show(*clock)
                )
            }
            Message::State { vector, clock, members } => {
                write!(f, "State {vector:?} up to {}, {members:?}", clock::show(*clock))
            }
        }
    }
}

/// A log record.
#[derive(Clone, PartialEq, Eq)]
pub enum Record {
    /// A summary of the casts that were dropped from the log; the first record of a checkpoint. The
    /// casts that follow are kept for peers, and those after the snapshot are delivered again after
    /// a restart.
    Base {
        /// The number of dropped casts of each origin.
        vector: Vector,
        /// The highest clock of the dropped casts.
        clock: u64,
        /// The members after the dropped casts.
        members: Membership,
    },
    /// The next cast in this replica's order of delivery.
    Cast(Arc<Cast>),
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Base { vector, clock, members } => {
                write!(f, "Base {vector:?} up to {}, {members:?}", clock::show(*clock))
            }
            Record::Cast(cast) => write!(f, "Cast {cast:?}"),
        }
    }
}
