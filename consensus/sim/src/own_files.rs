//! The interface of a state machine that keeps files of its own, and repairs them while it runs.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Index, NodeId, Rng, Time};

use crate::disk::SimDisk;

/// Bytes of a file that the state needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilePart {
    /// The name of the file.
    pub file: String,
    /// The bytes in that file; never empty.
    pub range: Range<u64>,
    /// The revisions whose values the part may hold. They mean the same on every member.
    pub revisions: RangeInclusive<i64>,
}

impl FilePart {
    /// Flips a bit of the part, or makes one of its bytes unreadable.
    pub(crate) fn damage(&self, disk: &SimDisk, rng: &mut Rng) {
        let offset = rng.between(self.range.start, self.range.end - 1) as usize;
        if rng.chance(0.5) {
            disk.make_unreadable(&self.file, offset)
        } else {
            disk.flip(&self.file, offset * 8)
        }
    }
}

/// What a step of the repair asks of its member.
#[derive(Debug, Default)]
pub struct RepairEffects {
    /// Messages for the state machines of peers.
    pub messages: Vec<(NodeId, Bytes)>,
    /// Whether a new snapshot must replace the last one.
    pub rewrites_files: bool,
    /// Whether this step has seen the last damage gone.
    pub has_ended: bool,
    /// Describes data that the repair has given up although the member's log had a copy. That is a
    /// violation.
    pub wrongly_lost: Option<String>,
}

/// The files of a state machine.
pub trait OwnFiles {
    /// Returns the parts that the state needs, for the simulator to damage. With `after`, it
    /// returns only parts written after the snapshot at that position, which must be repairable
    /// without a peer.
    fn parts(&mut self, after: Option<Index>) -> Vec<FilePart>;

    /// Reads all files, and returns whether the state or its snapshot has damage.
    fn scrub(&mut self) -> bool;

    /// Whether the repair needs further steps.
    fn is_repairing(&self) -> bool;

    /// Runs the next step of the repair. `interval` is the time between steps, and `peers` are the
    /// members that may be asked for copies.
    fn step(&mut self, now: Time, interval: Duration, peers: &[NodeId]) -> RepairEffects;

    /// Receives a message from a peer's state machine. The simulator calls `step` soon afterwards.
    fn receive(&mut self, from: NodeId, message: Bytes);
}
