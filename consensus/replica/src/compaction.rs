//! The compaction policy: when a snapshot is due.
//!
//! A snapshot costs as much as the whole state; the log that it replaces costs disk space and restart time.
//! Both the number of entries and their bytes since the last snapshot must reach a minimum, and the bytes must
//! also reach a multiple of the last snapshot's size. So snapshots write at most a constant factor of what
//! clients wrote.
//!
//! Overwritten values that wait for their compaction would only be copied from the log into the snapshot: that
//! frees no disk space, and saves a restart little time. So the bytes must reach that multiple of what single
//! writes have overwritten, too, and the snapshot follows the compaction.
//!
//! A long value takes the same time to read at a restart from the log as from a snapshot. So a long write
//! counts only in part: otherwise a store of long values would be written twice without a gain. A command that
//! may hold many writes counts fully.

use synod_core::{Batch, Command, Index, batch_bytes};

/// This many bytes of a single write count fully towards [`CompactionPolicy::bytes_min`].
const WHOLE_BYTES_MAX: usize = 1 << 10;
/// Beyond those, one byte in so many counts, so that the log's size stays bounded.
const LONG_BYTES_PER_BYTE: usize = 8;

/// When a snapshot is due; all conditions must hold.
#[derive(Clone, Copy, Debug)]
pub struct CompactionPolicy {
    /// At least this many deliveries since the last snapshot (etcd's `--snapshot-count`).
    pub deliveries_min: u64,
    /// At least this many bytes of batches since the last snapshot, long writes counted in part.
    pub bytes_min: u64,
    /// The bytes must also reach this multiple of the last snapshot's size. A higher factor writes the state
    /// less often, and leaves more log to replay at a restart.
    pub per_snapshot_byte: u64,
    /// Whether they must also reach that multiple of the overwritten values that the state still holds.
    pub counts_superseded: bool,
}

impl CompactionPolicy {
    /// A snapshot after every so many deliveries, whatever their size.
    #[must_use]
    pub fn every(deliveries: u64) -> Self {
        CompactionPolicy {
            deliveries_min: deliveries,
            bytes_min: 0,
            per_snapshot_byte: 0,
            counts_superseded: false,
        }
    }
}

impl Default for CompactionPolicy {
    fn default() -> Self {
        CompactionPolicy {
            deliveries_min: 10_000,
            bytes_min: 64 << 20,
            per_snapshot_byte: 2,
            counts_superseded: true,
        }
    }
}

/// The deliveries and bytes since the last snapshot.
#[derive(Debug)]
pub(crate) struct Growth {
    policy: CompactionPolicy,
    since: Index,
    bytes: u64,
    /// The bytes that a restart would not have to replay after a snapshot.
    replayed: u64,
    /// The bytes of single writes.
    single: u64,
    snapshot_bytes: u64,
}

impl Growth {
    pub(crate) fn new(policy: CompactionPolicy) -> Growth {
        Growth { policy, since: Index::ZERO, bytes: 0, replayed: 0, single: 0, snapshot_bytes: 0 }
    }

    /// Counts an applied batch, and returns its size.
    pub(crate) fn applied(&mut self, batch: &Batch, is_one_write: impl Fn(&Command) -> bool) -> usize {
        let bytes = batch_bytes(batch);
        let mut long = 0;
        for command in batch.iter().filter(|command| is_one_write(command)) {
            self.single += command.bytes() as u64;
            long += command.payload.len().saturating_sub(WHOLE_BYTES_MAX);
        }
        self.bytes += bytes as u64;
        self.replayed += (bytes - long + long / LONG_BYTES_PER_BYTE) as u64;
        bytes
    }

    /// Resets the counters: a snapshot at `at` is being taken, or was installed.
    pub(crate) fn restart(&mut self, at: Index) {
        self.since = at;
        self.bytes = 0;
        self.replayed = 0;
        self.single = 0;
    }

    /// Records the size of a snapshot that was saved or installed.
    pub(crate) fn measured(&mut self, snapshot_bytes: u64) {
        self.snapshot_bytes = snapshot_bytes;
    }

    /// Whether a snapshot of the state at `applied` is due, if it holds so many `superseded` bytes.
    pub(crate) fn is_due(&self, applied: Index, superseded: impl FnOnce() -> u64) -> bool {
        let policy = self.policy;
        if applied.0.saturating_sub(self.since.0) < policy.deliveries_min.max(1)
            || self.replayed < policy.bytes_min
        {
            return false;
        }
        let held = if policy.counts_superseded { superseded().min(self.single) } else { 0 };
        self.bytes >= self.snapshot_bytes.max(held).saturating_mul(policy.per_snapshot_byte)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_core::{CommandId, NodeId};

    use super::*;

    /// The MiB of commands of this length that are applied before a snapshot is due, unless that takes 4 GiB. The
    /// state holds `kept_mib` of overwritten values at most.
    fn mib_until_due(payload_bytes: usize, is_one_write: bool, kept_mib: u64) -> Option<u64> {
        let id = CommandId { origin: NodeId(1), number: 1 };
        let batch: Batch = [Command { id, payload: Bytes::from(vec![0; payload_bytes]) }].into();
        let mut growth = Growth::new(CompactionPolicy { deliveries_min: 1, ..CompactionPolicy::default() });
        let written = |at: u64| at * payload_bytes as u64;
        let due = (1..).take_while(|at| written(*at) < 4 << 30).find(|at| {
            growth.applied(&batch, |_| is_one_write);
            growth.is_due(Index(*at), || written(*at).min(kept_mib << 20))
        });
        due.map(|due| written(due) >> 20)
    }

    /// Short writes and transactions trigger a snapshot by their bytes; long writes later, but before the log fills a disk.
    #[test]
    fn long_writes_ask_for_fewer_snapshots() {
        let lengths = [256, 1 << 10, 4 << 10, 64 << 10, 1 << 20];
        assert_eq!(lengths.map(|bytes| mib_until_due(bytes, true, 0)), [46, 58, 174, 456, 509].map(Some));
        assert_eq!(lengths.map(|bytes| mib_until_due(bytes, false, 0)), [46, 58, 62, 63, 64].map(Some));
    }

    /// Overwritten values that are no more than the last snapshot held, as with regular compactions, delay nothing.
    #[test]
    fn steady_compaction_delays_no_snapshot() {
        let id = CommandId { origin: NodeId(1), number: 1 };
        let batch: Batch = [Command { id, payload: Bytes::from(vec![0; 1 << 10]) }].into();
        let due = |superseded: u64| {
            let mut growth = Growth::new(CompactionPolicy::default());
            growth.measured(100 << 20);
            (1..).find(|at| {
                growth.applied(&batch, |_| true);
                growth.is_due(Index(*at), || superseded)
            })
        };
        assert_eq!(due(100 << 20), due(0));
        assert!(due(101 << 20) > due(0));
    }

    /// Single writes ask for no snapshot while the state holds more than half of their bytes; transactions do.
    #[test]
    fn a_snapshot_follows_the_compaction_of_single_writes() {
        let kept_mib = [10, 100, 1000, 4096];
        assert_eq!(
            kept_mib.map(|kept| mib_until_due(1 << 10, true, kept)),
            [Some(58), Some(182), Some(1828), None]
        );
        assert_eq!(kept_mib.map(|kept| mib_until_due(1 << 10, false, kept)), [Some(58); 4]);
    }
}
