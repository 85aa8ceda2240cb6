//! The deadlines of a connection's calls, with one timer for all.
//!
//! Nearly every call has a deadline and ends long before it. So a call only adds an entry to a
//! heap: the timer moves only for an earlier deadline, and the entries of ended calls are removed
//! in bulk.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::pin::Pin;
use std::task::Context;

use tokio::time::{Instant, Sleep, sleep_until};

/// The number of entries of ended calls that is tolerated in any case, because so few are not worth
/// a pass over the heap.
const STALE_MIN: usize = 64;

/// The IDs of streams, ordered by their deadlines.
#[derive(Default)]
pub(super) struct Deadlines {
    heap: BinaryHeap<Reverse<(Instant, u32)>>,
    timer: Option<Pin<Box<Sleep>>>,
    /// The time at which the timer last fired. All deadlines up to it have passed, which is known
    /// without reading the clock.
    fired: Option<Instant>,
}

impl Deadlines {
    /// Adds a stream, if it has a deadline. Call [`Deadlines::next_expired`] afterwards, which sets
    /// the timer.
    pub(super) fn push(&mut self, stream: u32, deadline: Option<Instant>) {
        if let Some(deadline) = deadline {
            self.heap.push(Reverse((deadline, stream)));
        }
    }

    /// Takes a stream whose deadline has passed. Its call may have ended already. After `None`, the
    /// next deadline wakes the task.
    pub(super) fn next_expired(&mut self, context: &mut Context<'_>) -> Option<u32> {
        loop {
            let Reverse((first, stream)) = *self.heap.peek()?;
            let has_passed = |deadline| self.fired.is_some_and(|fired| deadline <= fired);
            if has_passed(first) {
                self.heap.pop();
                return Some(stream);
            }
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(first)));
            // A timer that is set too early stays: one needless wake-up costs less than moving it
            // for each call.
            if first < timer.deadline() || has_passed(timer.deadline()) {
                timer.as_mut().reset(first);
            }
            if timer.as_mut().poll(context).is_pending() {
                return None;
            }
            self.fired = Some(timer.deadline().max(Instant::now()));
        }
    }

    /// Removes the entries of ended calls once they outnumber the `open` calls by more than
    /// `STALE_MIN`, or no call is open.
    pub(super) fn prune(&mut self, open: usize, is_open: impl Fn(u32) -> bool) {
        if open == 0 {
            self.heap.clear();
        } else if self.heap.len() > 2 * open + STALE_MIN {
            self.heap.retain(|Reverse((_, stream))| is_open(*stream));
        }
    }

    /// Frees memory that an idle connection does not need.
    pub(super) fn shrink(&mut self) {
        self.heap.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;
    use std::time::Duration;

    use super::*;

    async fn next(deadlines: &mut Deadlines) -> u32 {
        poll_fn(|context| deadlines.next_expired(context).map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Streams expire in the order of their deadlines and never early, also when the timer is set
    /// for a later one, or for a call that has ended.
    #[tokio::test]
    async fn streams_expire_in_order() {
        let (mut deadlines, start) = (Deadlines::default(), Instant::now());
        let at = |millis: u32| start + Duration::from_millis(millis.into());
        deadlines.push(1, Some(at(3_600_000)));
        deadlines.push(3, None);
        assert_eq!(poll_fn(|context| Poll::Ready(deadlines.next_expired(context))).await, None);
        for millis in [30, 10, 20] {
            deadlines.push(millis, Some(at(millis)));
        }
        assert_eq!(next(&mut deadlines).await, 10);
        deadlines.prune(0, |_| false);
        for millis in [50, 40] {
            deadlines.push(millis, Some(at(millis)));
        }
        for millis in [40, 50] {
            assert_eq!(next(&mut deadlines).await, millis);
            assert!(Instant::now() >= at(millis));
        }
    }

    /// One call that stays open does not keep the entries of those that end.
    #[test]
    fn ended_calls_are_removed() {
        let mut deadlines = Deadlines::default();
        for stream in 0..10_000 {
            deadlines.push(stream, Some(Instant::now()));
            deadlines.prune(1, |stream| stream == 0);
            assert!(deadlines.heap.len() <= 2 + STALE_MIN);
        }
        assert!(deadlines.heap.iter().any(|Reverse((_, stream))| *stream == 0));
    }
}
