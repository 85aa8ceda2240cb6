//! How much a replica batches, queues and applies at a time.

use crate::compaction::CompactionPolicy;
use crate::transfer::TransferLimits;

/// The limits of a replica.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Commands in one batch, at most.
    pub batch_commands_max: usize,
    /// Bytes of payload in one batch; a single command may be larger and then travels alone.
    pub batch_bytes_max: usize,
    /// Commands waiting for the next flush; beyond it `Replica::submit` refuses with `Busy`.
    pub pending_max: usize,
    /// Commands applied in one flush; a long one counts once for each KiB. The next flush is then
    /// due at once and applies more. This keeps heartbeats and answers going while a replica
    /// catches up.
    pub applies_max: usize,
    /// When snapshots are taken.
    pub compaction: CompactionPolicy,
    /// The bytes of memory that writes may hold while they wait for the disk. Beyond it, the
    /// replica drops its peers' protocol messages and refuses commands until the disk has caught
    /// up.
    pub unsynced_bytes_max: usize,
    /// How snapshots are sent to peers.
    pub transfer: TransferLimits,
}

/// Bytes of writes that wait for the disk; a member with more accepts nothing new until the disk
/// has caught up.
const DISK_QUEUE_BYTES_MAX: usize = 128 << 20;

impl Default for Limits {
    fn default() -> Self {
        Limits {
            batch_commands_max: 1024,
            batch_bytes_max: 1 << 20,
            pending_max: 100_000,
            applies_max: 1024,
            compaction: CompactionPolicy::default(),
            unsynced_bytes_max: DISK_QUEUE_BYTES_MAX,
            transfer: TransferLimits::default(),
        }
    }
}
