//! Memory budgets for slow clients, shared by all connections.
//!
//! A client may open many streams and withhold the last byte of each request, or ask for large
//! responses and read none. Incomplete requests and unsent responses therefore count against a
//! budget, and are refused beyond it. Requests that arrive complete and responses that are sent at
//! once, the usual case, are not counted. A watch counts as a request for as long as it exists.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::status::{self, Status};

/// Bytes of incomplete requests and of watches. Watches get at most four fifths of it, and at most a
/// quarter of the memory limit.
pub const REQUESTS_BYTES_MAX: usize = 256 << 20;

/// Bytes of responses that wait for their clients.
pub const ANSWERS_BYTES_MAX: usize = 256 << 20;

/// A share of at most this many bytes is not counted, so small calls work even when the budget is
/// exhausted.
const UNCOUNTED: usize = 16 * 1024;

/// A budget of bytes for all connections.
#[derive(Debug)]
pub struct MemoryBudget {
    /// The sum of the bytes of all shares.
    held: AtomicUsize,
    bytes_max: usize,
    /// In a budget that `part` has created for one connection, the budget of all connections.
    /// Reserved bytes count in both.
    whole: Option<Arc<MemoryBudget>>,
}

/// The bytes held for one request or connection; returned to the budget when dropped.
#[derive(Debug)]
pub struct Share {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

impl MemoryBudget {
    /// A budget of `bytes_max` bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> MemoryBudget {
        MemoryBudget { held: AtomicUsize::new(0), bytes_max, whole: None }
    }

    /// Creates a budget for one connection within this one. The connection may reserve more until
    /// it holds four times what is still free. A single flooding connection thus leaves about a
    /// fifth for others.
    pub(crate) fn part(self: &Arc<Self>) -> Arc<MemoryBudget> {
        self.part_up_to(self.bytes_max)
    }

    /// As [`MemoryBudget::part`], with a limit of its own.
    pub(crate) fn part_up_to(self: &Arc<Self>, bytes_max: usize) -> Arc<MemoryBudget> {
        Arc::new(MemoryBudget { whole: Some(self.clone()), ..MemoryBudget::new(bytes_max) })
    }

    /// Reserves bytes if they fit, and returns whether they did.
    fn try_reserve(&self, bytes: usize) -> bool {
        // Adding first keeps two threads from both taking the last free bytes.
        let held = self.held.fetch_add(bytes, Relaxed);
        let fits = match &self.whole {
            _ if held + bytes > self.bytes_max => false,
            None => true,
            Some(whole) => {
                let free = whole.bytes_max.saturating_sub(whole.held.load(Relaxed));
                if held / 4 <= free { whole.try_reserve(bytes) } else { false }
            }
        };
        if !fits {
            self.held.fetch_sub(bytes, Relaxed);
        }
        fits
    }

    fn release(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Relaxed);
        if let Some(whole) = &self.whole {
            whole.release(bytes);
        }
    }

    /// Whether more than half of the budget is in use, so that each connection should buffer less.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.held.load(Relaxed) > self.bytes_max / 2
    }

    /// A new, empty share.
    #[must_use]
    pub fn share(self: &Arc<Self>) -> Share {
        Share { budget: self.clone(), bytes: 0 }
    }
}

impl Share {
    /// Changes the share to `bytes`.
    ///
    /// # Errors
    /// "too many requests" when the budget would be exceeded; the share stays as it was.
    pub fn set(&mut self, bytes: usize) -> Result<(), Status> {
        let bytes = if bytes > UNCOUNTED { bytes } else { 0 };
        if bytes > self.bytes {
            let fits = self.budget.try_reserve(bytes - self.bytes);
            if !fits {
                return Err(status::too_many_requests());
            }
        } else if bytes < self.bytes {
            self.budget.release(self.bytes - bytes);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// The bytes that count against the budget: 0 for a share that is too small to be counted.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether more than half of the budget is in use.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.budget.is_tight()
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.budget.release(self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The budget is shared, a refusal takes nothing from it, and dropped shares are returned.
    #[test]
    fn the_bound_holds() {
        let budget = Arc::new(MemoryBudget::new(REQUESTS_BYTES_MAX));
        let mut large = budget.share();
        large.set(REQUESTS_BYTES_MAX - UNCOUNTED).unwrap();
        let mut other = budget.share();
        other.set(UNCOUNTED).unwrap();
        assert_eq!(other.set(UNCOUNTED + 1), Err(status::too_many_requests()));
        large.set(0).unwrap();
        other.set(UNCOUNTED + 1).unwrap();
        drop(other);
        assert_eq!(budget.held.load(Relaxed), 0);
    }

    /// A connection that takes all it can leaves room for another, and returns everything.
    #[test]
    fn a_connection_leaves_room() {
        let whole = Arc::new(MemoryBudget::new(100 << 20));
        let try_reserve = |part: &Arc<MemoryBudget>| {
            let mut share = part.share();
            share.set(1 << 20).ok().map(|()| share)
        };
        let greedy = whole.part();
        let held: Vec<_> = std::iter::from_fn(|| try_reserve(&greedy)).collect();
        assert!(held.len() >= 80 && try_reserve(&whole.part()).is_some());
        drop(held);
        assert_eq!(whole.held.load(Relaxed), 0);
    }
}
