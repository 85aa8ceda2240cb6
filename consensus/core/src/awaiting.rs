//! A queue of values that become available once the log records they depend on are durable.

use std::collections::VecDeque;

use crate::types::Lsn;

/// A queue of values, each tied to the record that must be durable before the value may leave.
///
/// Invariant: the sequence numbers never decrease from front to back, because records are written
/// in order.
#[derive(Debug)]
pub struct Awaiting<T> {
    queue: VecDeque<(Lsn, T)>,
}

impl<T> Default for Awaiting<T> {
    fn default() -> Self {
        Awaiting { queue: VecDeque::new() }
    }
}

impl<T> Awaiting<T> {
    /// Queues `value` until every record up to `mark` is durable. Panics if `mark` is below the
    /// mark of a value that still waits.
    pub fn push(&mut self, mark: Lsn, value: T) {
        assert!(
            self.queue.back().is_none_or(|(last, _)| *last <= mark),
            "records are written in order, so nothing may wait for an older record than what came before it"
        );
        self.queue.push_back((mark, value));
    }

    /// Removes the oldest value, if it waits for no record after `durable`.
    pub fn pop(&mut self, durable: Lsn) -> Option<T> {
        match self.queue.front() {
            Some((mark, _)) if *mark <= durable => self.queue.pop_front().map(|(_, value)| value),
            _ => None,
        }
    }

    /// Drops all waiting values: what they promised no longer holds.
    pub fn clear(&mut self) {
        self.queue.clear();
    }

    /// The number of waiting values.
    #[must_use]
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}
