//! Memory budgets for slow clients, shared by all connections.
//!
//! A client may open many streams and withhold the last byte of each request, or ask for large responses and read none.
//! Incomplete requests and unsent responses therefore count against a budget, and are refused beyond it. Requests that
//! arrive complete and responses that are sent at once, the usual case, are not counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::status::{self, Status};

/// Bytes of incomplete requests.
pub const REQUESTS_BYTES_MAX: usize = 256 << 20;

/// Bytes of responses that wait for their clients.
pub const ANSWERS_BYTES_MAX: usize = 256 << 20;

/// Smaller shares are not counted.
const UNCOUNTED: usize = 16 * 1024;

/// A budget of bytes for all connections.
#[derive(Debug)]
pub struct MemoryBudget {
    held: AtomicUsize,
    bytes_max: usize,
}

/// The bytes held for one request or connection; returned to the budget when dropped.
#[derive(Debug)]
pub struct Share {
    intake: Arc<MemoryBudget>,
    bytes: usize,
}

impl MemoryBudget {
    /// A budget of `bytes_max` bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> MemoryBudget {
        MemoryBudget { held: AtomicUsize::new(0), bytes_max }
    }

    /// Whether more than half of the budget is in use, so that each connection should buffer less.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.held.load(Relaxed) > self.bytes_max / 2
    }

    /// A new, empty share.
    #[must_use]
    pub fn share(self: &Arc<Self>) -> Share {
        Share { intake: self.clone(), bytes: 0 }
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
            let more = bytes - self.bytes;
            if self.intake.held.fetch_add(more, Relaxed) + more > self.intake.bytes_max {
                self.intake.held.fetch_sub(more, Relaxed);
                return Err(status::too_many_requests());
            }
        } else if bytes < self.bytes {
            self.intake.held.fetch_sub(self.bytes - bytes, Relaxed);
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Share {
    /// The counted size of the share.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether more than half of the budget is in use.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.intake.is_tight()
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.intake.held.fetch_sub(self.bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The budget is shared, a refusal takes nothing from it, and dropped shares are returned.
    #[test]
    fn the_bound_holds() {
        let intake = Arc::new(MemoryBudget::new(REQUESTS_BYTES_MAX));
        let mut large = intake.share();
        large.set(REQUESTS_BYTES_MAX - UNCOUNTED).unwrap();
        let mut other = intake.share();
        other.set(UNCOUNTED).unwrap();
        assert_eq!(other.set(UNCOUNTED + 1), Err(status::too_many_requests()));
        large.set(0).unwrap();
        other.set(UNCOUNTED + 1).unwrap();
        drop(other);
        assert_eq!(intake.held.load(Relaxed), 0);
    }
}
