//! The batches and reads of a replica's clients that wait for a slot.
//!
//! Each slot costs two round trips, so batches that have piled up are joined into one value.

use std::collections::VecDeque;

use synod_core::{Batch, Command, ReadId, Time, batch_bytes};

/// Batches and reads that wait for a slot.
#[derive(Default)]
pub(super) struct Queue {
    batches: VecDeque<Batch>,
    bytes: usize,
    /// Reads without a read barrier, and since when they wait.
    pub(super) reads: Vec<(ReadId, Time)>,
}

/// The largest number of commands in a value that is joined from several batches.
const BATCH_COMMANDS_MAX: usize = 8192;

impl Queue {
    /// The size of the waiting batches, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.bytes += batch_bytes(&batch);
        self.batches.push_back(batch);
    }

    /// Returns a batch that has lost its slot to the front, so that it gets the next one.
    pub(super) fn put_back(&mut self, batch: Batch) {
        self.bytes += batch_bytes(&batch);
        self.batches.push_front(batch);
    }

    /// Takes the first batch, whatever its size, joined with as many later batches as `bytes_max`
    /// and `BATCH_COMMANDS_MAX` allow.
    pub(super) fn take(&mut self, bytes_max: usize) -> Option<Batch> {
        let first = self.batches.pop_front()?;
        let mut bytes = batch_bytes(&first);
        self.bytes -= bytes;
        // This stays empty until a second batch joins, so that a single batch is not copied.
        let mut commands: Vec<Command> = Vec::new();
        while let Some(next) = self.batches.front() {
            let more = batch_bytes(next);
            let count = commands.len().max(first.len()) + next.len();
            if bytes + more > bytes_max || count > BATCH_COMMANDS_MAX {
                break;
            }
            if commands.is_empty() {
                commands.extend_from_slice(&first);
            }
            commands.extend_from_slice(next);
            bytes += more;
            self.bytes -= more;
            self.batches.pop_front();
        }
        Some(if commands.is_empty() { first } else { Batch::from(commands) })
    }

    /// Removes all batches, so that they can be refused.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Batch> + '_ {
        self.bytes = 0;
        self.batches.drain(..)
    }

    pub(super) fn has_batches(&self) -> bool {
        !self.batches.is_empty()
    }
}
