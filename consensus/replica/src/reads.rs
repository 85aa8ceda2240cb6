//! Linearizable reads: waiting reads share one fence, and are served once everything up to the fence has been
//! applied.

use std::collections::BTreeMap;

use synod_core::{Index, ReadId};

/// Reads, from the request through the fence to the answer.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// Requested since the last flush; they share the next fence.
    asked: Vec<ReadId>,
    /// Fences that the protocol has not answered yet, with the reads that share each.
    fences: BTreeMap<ReadId, Vec<ReadId>>,
    /// Reads with a fence, by the position that must be applied first.
    fenced: BTreeMap<Index, Vec<ReadId>>,
    fences_made: u64,
}

impl Reads {
    pub(crate) fn ask(&mut self, read: ReadId) {
        self.asked.push(read);
    }

    /// Returns the fence that all reads since the last one share, or `None` if there are no reads.
    pub(crate) fn next_fence(&mut self) -> Option<ReadId> {
        if self.asked.is_empty() {
            return None;
        }
        self.fences_made += 1;
        let fence = ReadId(self.fences_made);
        self.fences.insert(fence, std::mem::take(&mut self.asked));
        Some(fence)
    }

    /// The protocol has answered a fence: its reads must see everything up to `at`.
    pub(crate) fn fenced(&mut self, fence: ReadId, at: Index) {
        if let Some(reads) = self.fences.remove(&fence) {
            self.fenced.entry(at).or_default().extend(reads);
        }
    }

    /// The protocol has refused a fence: returns its reads.
    pub(crate) fn refused(&mut self, fence: ReadId) -> Vec<ReadId> {
        self.fences.remove(&fence).unwrap_or_default()
    }

    /// Removes all reads that wait for a position: the deliveries up to there were undone.
    pub(crate) fn take_fenced(&mut self) -> Vec<ReadId> {
        std::mem::take(&mut self.fenced).into_values().flatten().collect()
    }

    /// Removes the reads that may be served once everything up to `applied` is in place.
    pub(crate) fn readable(&mut self, applied: Index) -> Vec<ReadId> {
        let mut readable = Vec::new();
        while let Some(entry) = self.fenced.first_entry() {
            if *entry.key() > applied {
                break;
            }
            readable.extend(entry.remove());
        }
        readable
    }
}
