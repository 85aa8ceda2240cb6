//! The memory that waits for the disk.
//!
//! A protocol bounds its undecided entries. But it may deliver and drop an entry that the others
//! have made durable, while this replica's own record of it still waits in the disk's queue.

use std::collections::VecDeque;

use synod_core::Lsn;

/// The bytes that stay in memory until a record is durable.
///
/// Invariant: `held` ascends by record, and `bytes` is the sum of its sizes.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    held: VecDeque<(Lsn, usize)>,
    bytes: usize,
    /// Whether the state machine holds too much data in memory because its own volume is full.
    pub(crate) is_overflowing: bool,
}

impl Unsynced {
    /// The bytes that are counted for a record apart from its commands: an estimate for the record
    /// itself and the messages that wait for it.
    pub(crate) const RECORD_BYTES: usize = 256;

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts bytes until the record `written` is durable. `written` must not decrease between
    /// calls.
    pub(crate) fn add(&mut self, written: Lsn, bytes: usize) {
        self.bytes += bytes;
        match self.held.back_mut() {
            Some((last, held)) if *last == written => *held += bytes,
            _ => self.held.push_back((written, bytes)),
        }
    }

    /// Every record up to `durable` is on disk.
    pub(crate) fn release(&mut self, durable: Lsn) {
        while let Some((_, bytes)) = self.held.pop_front_if(|(written, _)| *written <= durable) {
            self.bytes -= bytes;
        }
    }
}
