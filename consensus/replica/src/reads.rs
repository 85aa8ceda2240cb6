//! Linearizable reads: waiting reads share one read barrier, and are served once everything up to
//! the read barrier has been applied.

use std::collections::BTreeMap;

use synod_core::{Index, ReadId};

/// Reads, from the request through the read barrier to the answer.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// Requested since the last flush; they share the next read barrier.
    asked: Vec<ReadId>,
    /// Read barriers that the protocol has not answered yet, with the reads that share each.
    barriers: BTreeMap<ReadId, Vec<ReadId>>,
    /// Reads with a read barrier, by the position that must be applied first.
    confirmed: BTreeMap<Index, Vec<ReadId>>,
    /// The number of read barriers so far, which is also the ID of the last barrier.
    barriers_made: u64,
}

impl Reads {
    pub(crate) fn ask(&mut self, read: ReadId) {
        self.asked.push(read);
    }

    /// Returns the read barrier that all reads since the last one share, or `None` if there are no
    /// reads.
    pub(crate) fn next_barrier(&mut self) -> Option<ReadId> {
        if self.asked.is_empty() {
            return None;
        }
        self.barriers_made += 1;
        let barrier = ReadId(self.barriers_made);
        self.barriers.insert(barrier, std::mem::take(&mut self.asked));
        Some(barrier)
    }

    /// The protocol has answered a read barrier: its reads must see everything up to `at`.
    pub(crate) fn confirmed(&mut self, barrier: ReadId, at: Index) {
        if let Some(reads) = self.barriers.remove(&barrier) {
            self.confirmed.entry(at).or_default().extend(reads);
        }
    }

    /// The protocol has refused a read barrier: returns its reads.
    pub(crate) fn refused(&mut self, barrier: ReadId) -> Vec<ReadId> {
        self.barriers.remove(&barrier).unwrap_or_default()
    }

    /// Removes all reads that wait for a position: the deliveries up to there were undone or lost.
    pub(crate) fn take_confirmed(&mut self) -> Vec<ReadId> {
        std::mem::take(&mut self.confirmed).into_values().flatten().collect()
    }

    /// Removes the reads that may be served once everything up to `applied` is in place.
    pub(crate) fn readable(&mut self, applied: Index) -> Vec<ReadId> {
        let mut readable = Vec::new();
        while let Some(entry) = self.confirmed.first_entry() {
            if *entry.key() > applied {
                break;
            }
            readable.extend(entry.remove());
        }
        readable
    }
}
