//! The compaction policy: when a snapshot is due.
//!
//! A snapshot costs as much as the whole state; the log that it replaces costs disk space and
//! restart time. Both the number of entries and their bytes since the last snapshot must reach a
//! minimum, and the bytes must also reach a multiple of the last snapshot's size. So snapshots
//! write at most a constant factor of what clients wrote.

use synod_core::{Batch, Index, batch_bytes};

/// While a damaged value is missing, routine snapshots wait until the log has this size.
const HELD_LOG_BYTES_MAX: u64 = 256 << 20;

/// When a snapshot is due; all conditions must hold.
#[derive(Clone, Copy, Debug)]
pub struct CompactionPolicy {
    /// At least this many deliveries since the last snapshot (etcd's `--snapshot-count`).
    pub deliveries_min: u64,
    /// At least this many bytes of batches since the last snapshot.
    pub bytes_min: u64,
    /// The bytes must also reach this multiple of the last snapshot's size. A higher factor writes
    /// the state less often, and leaves more log to replay at a restart.
    pub per_snapshot_byte: u64,
}

impl CompactionPolicy {
    /// A snapshot after every so many deliveries, whatever their size.
    #[must_use]
    pub fn every(deliveries: u64) -> Self {
        CompactionPolicy { deliveries_min: deliveries, bytes_min: 0, per_snapshot_byte: 0 }
    }
}

impl Default for CompactionPolicy {
    fn default() -> Self {
        CompactionPolicy { deliveries_min: 10_000, bytes_min: 64 << 20, per_snapshot_byte: 2 }
    }
}

/// The deliveries and bytes since the last snapshot.
#[derive(Debug)]
pub(crate) struct Growth {
    policy: CompactionPolicy,
    /// The position of the last snapshot.
    since: Index,
    /// The bytes of the batches that were applied after `since`.
    bytes: u64,
    /// The size of the last snapshot that was saved or installed.
    snapshot_bytes: u64,
}

impl Growth {
    pub(crate) fn new(policy: CompactionPolicy) -> Growth {
        Growth { policy, since: Index::ZERO, bytes: 0, snapshot_bytes: 0 }
    }

    /// Counts an applied batch, and returns its size.
    pub(crate) fn applied(&mut self, batch: &Batch) -> usize {
        let bytes = batch_bytes(batch);
        self.bytes += bytes as u64;
        bytes
    }

    /// Resets the counters: a snapshot at `at` is being taken, or was installed.
    pub(crate) fn restart(&mut self, at: Index) {
        self.since = at;
        self.bytes = 0;
    }

    /// Records the size of a snapshot that was saved or installed.
    pub(crate) fn measured(&mut self, snapshot_bytes: u64) {
        self.snapshot_bytes = snapshot_bytes;
    }

    /// Whether the log is still short enough to postpone a snapshot, in case the log helps to
    /// repair a damaged value.
    pub(crate) fn may_hold_log(&self) -> bool {
        self.bytes < HELD_LOG_BYTES_MAX
    }

    /// Whether a snapshot of the state at `applied` is due.
    pub(crate) fn is_due(&self, applied: Index) -> bool {
        let policy = self.policy;
        let deliveries = applied.0.saturating_sub(self.since.0);
        let proportional_bytes = self.snapshot_bytes.saturating_mul(policy.per_snapshot_byte);
        deliveries >= policy.deliveries_min.max(1)
            && self.bytes >= policy.bytes_min
            && self.bytes >= proportional_bytes
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_core::{Command, CommandId, NodeId};

    use super::*;

    /// The log grows to 64 MiB, or to twice the last snapshot if that is more.
    #[test]
    fn large_snapshots_are_rarer() {
        let id = CommandId { origin: NodeId(1), number: 1 };
        let batch: Batch = [Command { id, payload: Bytes::from(vec![0; 1 << 20]) }].into();
        let mib_until_due = |snapshot_mib: u64| {
            let mut growth =
                Growth::new(CompactionPolicy { deliveries_min: 1, ..CompactionPolicy::default() });
            growth.measured(snapshot_mib << 20);
            (1..).find(|at| {
                growth.applied(&batch);
                growth.is_due(Index(*at))
            })
        };
        assert_eq!([0, 30, 100].map(mib_until_due), [64, 64, 200].map(Some));
    }
}
