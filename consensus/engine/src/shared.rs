//! What the event loop publishes for the handles of an engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::{Mutex, RwLock};
use synod_core::{Members, NodeId};
use synod_net::{Address, PeerNumbers};
use tokio::sync::watch;

use super::clock::Clock;
use super::inbox::Inbox;
use super::{DiskNumbers, NodeStatus};

/// The state shared by the event loop and the handles.
pub(super) struct Shared<W> {
    pub(super) clock: Clock,
    pub(super) inbox: Arc<Inbox<W>>,
    pub(super) status: Mutex<NodeStatus>,
    pub(super) cluster: RwLock<Cluster>,
    pub(super) coordinator: watch::Sender<Option<NodeId>>,
    pub(super) signals: watch::Sender<Signals>,
    pub(super) counters: Counters,
    pub(super) disk: Arc<DiskNumbers>,
    pub(super) witness_outcomes: Mutex<WitnessOutcomes>,
    /// Whether a planned stop has begun, after its wait for the peer.
    pub(super) is_stopping: AtomicBool,
    /// Whether the engine was asked to stop. Unlike the inbox, this still works after a failure.
    pub(super) must_exit: AtomicBool,
}

/// The outcomes by the kind of request, so that a read does not hide why writes or tests fail.
#[derive(Default)]
pub(super) struct WitnessOutcomes {
    pub(super) read: WitnessOutcome,
    pub(super) write: WitnessOutcome,
    pub(super) setup: WitnessOutcome,
}

/// The outcome of the newest request to the witness that has ended.
#[derive(Default)]
pub(super) struct WitnessOutcome {
    /// The request's number.
    pub(super) number: u64,
    pub(super) location: String,
    pub(super) error: Option<String>,
}

/// The members and peers.
#[derive(Default)]
pub(super) struct Cluster {
    pub(super) in_force: Members,
    /// The members that are in the latest configuration, but not yet in the one in force.
    pub(super) joining: Vec<NodeId>,
    pub(super) addresses: BTreeMap<NodeId, Vec<Address>>,
    pub(super) links: Vec<(NodeId, Arc<PeerNumbers>)>,
}

/// Conditions that a program may wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signals {
    /// Whether the state is no older than before the restart, so that clients may read it.
    pub is_open: bool,
    /// Whether the cluster knows this node's name and URLs.
    pub is_published: bool,
    /// Whether the node reaches neither a leader nor a quorum: see [`NodeStatus::is_isolated`].
    pub is_isolated: bool,
}

/// Metrics of the node.
#[derive(Debug, Default)]
pub struct Counters {
    /// How often the node has begun a repair of damaged files.
    pub repairs: AtomicU64,
    /// The number of peer processes that the node has found on another history.
    pub history_conflicts: AtomicU64,
    /// How often a peer has shown this node's data directory to be an older copy.
    pub rollbacks: AtomicU64,
    /// How often the node has continued from the newest copy, after a majority was rolled back.
    pub accepted_losses: AtomicU64,
    /// The number of leaders that the node has seen.
    pub leader_changes: AtomicU64,
    /// How often the node has suspected its leader of having failed.
    pub leader_suspicions: AtomicU64,
    /// How often a peer that was suspected for its silence turned out to be alive.
    pub false_suspicions: AtomicU64,
    /// The silence after which the node suspects its leader, in microseconds.
    pub failure_timeout_micros: AtomicU64,
    /// How often the node has begun to move leadership to a better placed member.
    pub handovers: AtomicU64,
    /// The number of leases that the node has revoked because they expired.
    pub leases_expired: AtomicU64,
    /// Iterations of the event loop that took too long.
    pub slow_applies: AtomicU64,
    /// Reads of the witness's object.
    pub witness_reads: AtomicU64,
    /// Conditional writes of the witness's object.
    pub witness_writes: AtomicU64,
    /// Requests to the witness that failed or timed out.
    pub witness_failures: AtomicU64,
    /// Completed passes of the scrub.
    pub scrub_passes: AtomicU64,
    /// Bytes that the scrub has read.
    pub scrub_bytes: AtomicU64,
    /// How often the node has found damage in its files while running.
    pub damage_found: AtomicU64,
    /// Whether the last pass of the scrub has found the log or the snapshot damaged.
    pub is_log_damaged: AtomicBool,
}
