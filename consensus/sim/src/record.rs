//! An operation of a simulated client, as it goes into the history.

use synod_core::{NodeId, Time};

/// One operation of the history, as its client knows it. `A` is the request, and `R` the reply.
#[derive(Clone, Copy, Debug)]
pub struct Record<A, R> {
    /// The client's identity in the history. The operations of one process never overlap.
    pub process: u32,
    /// The replica that was asked.
    pub node: NodeId,
    /// The request.
    pub ask: A,
    /// The outcome.
    pub ended: Ended<R>,
    /// The time of the request.
    pub invoked: Time,
    /// The time of the reply, the failure or the timeout. It equals `invoked` while the operation
    /// is open.
    pub completed: Time,
    /// The greatest position (for the store, the revision) in any client's reply before this
    /// request. With a total order of final decisions, this operation's reply must not be older. It
    /// is zero for a read that may be stale.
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
