//! The interface for checking durability: whether acknowledged writes are still there in the end.
//!
//! No isolation level below strict serializability forbids losing a commit. Those levels ignore
//! real time, so a transaction that nobody ever sees can be explained as the last one in the serial
//! order. The checker of consistency therefore accepts such a run, and durability needs a check of
//! its own.
//!
//! `writes` has the ledger of sets, lists and registers, and `bank` has that of the bank.

use std::ops::Range;
use std::time::Duration;

use serde_json::Value;

use super::workload::Request;
use crate::outcome::CitedOperation;

/// Who sent a request to which node, and when it was in flight.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) node: usize,
    /// The number in the client's name: 7 for `c7`.
    pub(crate) client: u64,
    /// From the request to its reply or timeout, counted from the start of the run.
    pub(crate) time: Range<Duration>,
}

/// What the final reads show of the writes. An acknowledged write is read back, lost or late,
/// unless its key got no final read. A lost write proves a bug, whereas a late one may only need
/// more time.
#[derive(Default)]
pub(crate) struct Audit {
    /// The writes that have succeeded. Each write of a transaction counts.
    pub(crate) acknowledged: u64,
    /// Acknowledged writes that all final reads of their key have. In a register, a later write may
    /// have replaced them.
    pub(crate) read_back: u64,
    /// Acknowledged writes that no node has any more.
    pub(crate) lost: u64,
    /// Writes without an acknowledgement that a read has returned, and that no node has any more.
    /// No client was promised that they would last, so they are reported apart from `lost`.
    pub(crate) vanished: u64,
    /// Acknowledged writes that some final read lacks, but that may still reach its node.
    pub(crate) late: u64,
    /// Whether the final reads differ between nodes, or lack a write that is not among the last
    /// ones.
    pub(crate) is_unsettled: bool,
    /// One of the nodes that lack a late write or differ from another, for the report to name.
    pub(crate) lagging_node: Option<usize>,
    /// The first loss, as a sentence for the verdict; `None` if no write is lost.
    pub(crate) loss: Option<String>,
    /// The operations that show the first loss: the write, and then a final read that lacks it. It
    /// is empty for a bank, whose balances do not show which transfer is lost.
    pub(crate) cited: Vec<CitedOperation>,
}

/// The record of a workload's writes and final reads.
pub(crate) trait Ledger {
    /// Records a request that has succeeded with `result`, or whose outcome is unknown (`None`).
    /// Requests that certainly failed are not passed. A node's repeated final read replaces its
    /// earlier one, because the reads are repeated to give late writes time to arrive.
    fn record(&mut self, request: &Request, result: Option<&Value>, origin: &Origin);

    /// Compares the writes with the final reads. `nodes` has the names of the nodes.
    fn audit(&self, nodes: &[String]) -> Audit;
}
