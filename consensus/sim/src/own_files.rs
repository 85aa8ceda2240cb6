//! The interface of a state machine that keeps files of its own, and repairs them while it runs.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Index, NodeId, Time};

/// What a step of the repair asks of its member.
#[derive(Debug, Default)]
pub struct RepairEffects {
    /// Messages for the state machines of peers.
    pub messages: Vec<(NodeId, Bytes)>,
    /// Whether a new snapshot must replace the last one.
    pub rewrites_files: bool,
    /// Describes data that the repair has given up although the member's log had a copy. That is a
    /// violation.
    pub wrongly_lost: Option<String>,
}

/// The files of a state machine.
pub trait OwnFiles {
    /// Returns the file names and byte ranges that the state needs, for the simulator to damage. No
    /// range may be empty. With `after`, it returns only ranges written after the snapshot at that
    /// position, which must be repairable without a peer.
    fn parts(&mut self, after: Option<Index>) -> Vec<(String, Range<u64>)>;

    /// Reads all files, and returns whether the state has damage.
    fn scrub(&mut self) -> bool;

    /// Whether the repair needs further steps.
    fn is_repairing(&self) -> bool;

    /// Runs the next step of the repair. `interval` is the time between steps, and `peers` are the
    /// members that may be asked for copies.
    fn step(&mut self, now: Time, interval: Duration, peers: &[NodeId]) -> RepairEffects;

    /// Receives a message from a peer's state machine. The simulator calls `step` soon afterwards.
    fn receive(&mut self, from: NodeId, message: Bytes);
}
