//! The interface for comparing the final reads with the acknowledged writes.
//!
//! No isolation level below strict serializability forbids losing a commit: a transaction that
//! nobody sees may simply come last in the order. So durability needs a check of its own.

use std::ops::Range;
use std::time::Duration;

use serde_json::Value;

use super::workload::Request;
use crate::outcome::CitedOperation;

/// Who sent a request, and when it was in flight.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) node: usize,
    /// The number in the client's name.
    pub(crate) client: u64,
    pub(crate) time: Range<Duration>,
}

/// What the final reads show of the writes.
#[derive(Default)]
pub(crate) struct Audit {
    pub(crate) acknowledged: u64,
    /// Acknowledged writes that all final reads of their key have, or have a successor of.
    pub(crate) read_back: u64,
    /// Acknowledged writes that no node has any more.
    pub(crate) lost: u64,
    /// Writes without an acknowledgement that were read once, and that no node has any more.
    pub(crate) vanished: u64,
    /// Acknowledged writes that some final read lacks, but that may only be late.
    pub(crate) late: u64,
    /// A node that lacks a late write.
    pub(crate) lagging_node: Option<usize>,
    /// The first loss, as a sentence.
    pub(crate) loss: Option<String>,
    /// The operations that show the first loss.
    pub(crate) cited: Vec<CitedOperation>,
}

/// The record of a workload's writes and final reads.
pub(crate) trait Ledger {
    /// Notes a request that has succeeded with `result`, or whose outcome is unknown. A repeated
    /// final read replaces the earlier one.
    fn record(&mut self, request: &Request, result: Option<&Value>, origin: &Origin);

    /// Compares the writes with the final reads. `nodes` has the names of the nodes.
    fn audit(&self, nodes: &[String]) -> Audit;
}
