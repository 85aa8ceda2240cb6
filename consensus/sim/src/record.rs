//! An operation of a simulated client, as it goes into the history.

use synod_core::{NodeId, Time};

/// One operation of the history, as its client knows it.
#[derive(Clone, Copy, Debug)]
pub struct Record<A, R> {
    /// Its sequential process in the history.
    pub process: u32,
    /// The replica that was asked.
    pub node: NodeId,
    /// The request.
    pub ask: A,
    /// The outcome.
    pub ended: Ended<R>,
    /// The time of the request.
    pub invoked: Time,
    /// The time of the reply.
    pub completed: Time,
    /// The greatest position in any reply before this request.
    pub floor: i64,
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended<R> {
    /// A reply.
    Said(R),
    /// The operation did not take effect, and never will.
    Refused,
    /// Unknown: it may have taken effect.
    Unknown,
}
