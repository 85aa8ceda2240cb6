//! The memory budget for everything that a member buffers for its clients.
//!
//! A client may withhold the last byte of each request, ask for large responses and read none, or
//! stop reading its watches. Incomplete requests, unsent responses and watch events therefore count
//! against one budget. Each kind has a *part* of it, which leaves room for the other kinds. Requests
//! that arrive complete and responses that are sent at once, the usual case, are not counted.
//!
//! Memory is counted in two ways. A [`Share`] reserves it beforehand, and can be refused.
//! [`MemoryBudget::count`] follows a buffer that exists already, until its last copy is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;

/// The budget has no room for a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted;

/// A share of at most this many bytes is not counted, so small calls work even when the budget is
/// exhausted.
pub const UNCOUNTED: usize = 16 * 1024;

/// A budget of bytes for all connections.
#[derive(Debug)]
pub struct MemoryBudget {
    /// The sum of the bytes of all shares.
    held: AtomicUsize,
    bytes_max: usize,
    /// The budget that this one is a part of. Its bytes count in both.
    whole: Option<Arc<MemoryBudget>>,
}

/// The bytes held for one request or connection; returned to the budget when dropped.
#[derive(Debug)]
pub struct Share {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

struct CountedBuffer {
    buffer: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for CountedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl MemoryBudget {
    /// A budget of `bytes_max` bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> MemoryBudget {
        MemoryBudget { held: AtomicUsize::new(0), bytes_max, whole: None }
    }

    /// Creates a budget within this one, for example for one connection. The part may reserve more
    /// until it holds four times what is still free. A single flood thus leaves about a fifth for
    /// others.
    #[must_use]
    pub fn part(self: &Arc<Self>) -> Arc<MemoryBudget> {
        self.part_up_to(self.bytes_max)
    }

    /// As [`MemoryBudget::part`], with a limit of its own.
    #[must_use]
    pub fn part_up_to(self: &Arc<Self>, bytes_max: usize) -> Arc<MemoryBudget> {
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

    fn add(&self, bytes: usize) {
        self.held.fetch_add(bytes, Relaxed);
        if let Some(whole) = &self.whole {
            whole.add(bytes);
        }
    }

    fn release(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Relaxed);
        if let Some(whole) = &self.whole {
            whole.release(bytes);
        }
    }

    /// The size of the budget, in bytes.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// The bytes that are not in use.
    #[must_use]
    pub fn room(&self) -> usize {
        let own = self.bytes_max.saturating_sub(self.held.load(Relaxed));
        self.whole.as_ref().map_or(own, |whole| own.min(whole.room()))
    }

    /// Whether nothing counts against this budget.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.held.load(Relaxed) == 0
    }

    /// Whether less than half of the budget is free, so that each client should get smaller buffers.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.room() < self.bytes_max / 2
    }

    /// Counts a buffer for as long as any copy or slice of the result exists, even beyond the
    /// budget. Clients that share the buffer are thus charged once. One huge buffer counts as half
    /// of the budget, so that it does not stop all other clients.
    #[must_use]
    pub fn count(self: &Arc<Self>, buffer: Bytes) -> Bytes {
        let bytes = buffer.len();
        self.count_as(buffer, bytes)
    }

    /// As [`MemoryBudget::count`], for a buffer that takes `bytes` with its spare capacity.
    #[must_use]
    pub fn count_as(self: &Arc<Self>, buffer: Bytes, bytes: usize) -> Bytes {
        let bytes = bytes.min(self.bytes_max / 2);
        self.add(bytes);
        Bytes::from_owner(CountedBuffer { buffer, _share: Share { budget: self.clone(), bytes } })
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
    /// If the budget would be exceeded; the share stays as it was.
    pub fn set(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let bytes = if bytes > UNCOUNTED { bytes } else { 0 };
        if bytes > self.bytes {
            let fits = self.budget.try_reserve(bytes - self.bytes);
            if !fits {
                return Err(Exhausted);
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

    /// See [`MemoryBudget::is_tight`].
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

    const BYTES_MAX: usize = 256 << 20;

    /// A counted buffer takes its room from the part and the whole, once, until its last slice goes.
    #[test]
    fn a_shared_buffer_counts_once() {
        let whole = Arc::new(MemoryBudget::new(1000));
        let [events, responses] = [(); 2].map(|()| whole.part_up_to(800));
        let buffer = events.count(vec![0; 300].into());
        let slice = buffer.slice(..1);
        drop(buffer);
        assert_eq!((events.room(), responses.room()), (500, 700));
        drop(slice);
        assert_eq!(whole.room(), 1000);
    }

    /// The budget is shared, a refusal takes nothing from it, and dropped shares are returned.
    #[test]
    fn the_bound_holds() {
        let budget = Arc::new(MemoryBudget::new(BYTES_MAX));
        let mut large = budget.share();
        large.set(BYTES_MAX - UNCOUNTED).unwrap();
        let mut other = budget.share();
        other.set(UNCOUNTED).unwrap();
        assert_eq!(other.set(UNCOUNTED + 1), Err(Exhausted));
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
