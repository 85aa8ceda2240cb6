//! What a state machine with files of its own reports about their volume.

/// How much room the files have, from most to least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    /// The volume has enough free space.
    #[default]
    Ample,
    /// Only the reserve is left, which is needed to reclaim space and to write a snapshot.
    Reserve,
    /// The volume is full: new data waits in memory, or soon will.
    Full,
    /// So much data waits in memory that the member must accept no more from its peers.
    Overflowing,
}

/// The state of the volume that holds a state machine's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpaceStatus {
    /// How much room is left.
    pub room: Room,
    /// Whether all members should refuse writes: room is short, and the log, on another volume,
    /// would accept more.
    pub needs_alarm: bool,
    /// Whether a snapshot would free space that is needed.
    pub needs_snapshot: bool,
    /// Counts the deleted files that were not empty, which shows whether snapshots help.
    pub files_deleted: u64,
}

/// The state of a member's alarm for lack of space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceAlarm {
    /// All members refuse writes that need space.
    Raised,
    /// This member's alarm blocks no writes.
    Cleared,
}
