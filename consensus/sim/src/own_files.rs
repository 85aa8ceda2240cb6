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
    /// Data that it has given up, although the member's log had a copy.
    pub wrongly_lost: Option<String>,
}

/// The files of a state machine.
pub trait OwnFiles {
    /// The parts of files that the state needs. With a position, only those that were written after
    /// the snapshot there: their repair must succeed without a peer.
    fn parts(&mut self, after: Option<Index>) -> Vec<(String, Range<u64>)>;

    /// Reads all files, and returns whether the state has damage.
    fn scrub(&mut self) -> bool;

    /// Whether the repair needs further steps.
    fn is_repairing(&self) -> bool;

    /// Does the next step of the repair. Steps follow at this interval.
    fn step(&mut self, now: Time, interval: Duration, peers: &[NodeId]) -> RepairEffects;

    /// Takes the message of a peer's state machine; a step follows.
    fn receive(&mut self, from: NodeId, message: Bytes);
}
