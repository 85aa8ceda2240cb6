//! Decides whether the event loop writes to a client's socket itself, or a background thread does,
//! and hands the writes over.
//!
//! Encrypting and writing take about 2.5 ms a megabyte, so one thread delivers about 400 MB a
//! second, however many cores the machine has. But handing a write to another thread adds two
//! wake-ups to its latency and its CPU time. So the choice depends on the write's length, and on
//! the output of all connections:
//!
//! | the write | is done by |
//! |---|---|
//! | short | the event loop, because handing it over costs as much as doing it |
//! | long | a background thread, because other clients would notice the delay |
//! | in between | the event loop while the output is light, and else a background thread |

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use crate::background;

/// A write below this length is short.
const SHORT_WRITE_BYTES: usize = 16 * 1024;
/// A write from this length on is long: over a millisecond with TLS.
const LONG_WRITE_BYTES: usize = 512 * 1024;

/// Output below this rate is light. It takes up to a third of the event loop's time.
const LIGHT_BYTES_PER_SECOND: f64 = 120e6;
/// Light output may run ahead of its rate by this time. That allows a burst of 240 KB, such as one
/// large event for a few watchers.
const BURST: Duration = Duration::from_millis(2);
/// Heavy output is forgotten after this time, so that light output soon gets its latency back.
const MEMORY: Duration = Duration::from_millis(100);

/// One hand-over collects writes up to this length: about half a millisecond with TLS.
pub(super) const BATCH_BYTES_MAX: usize = 256 * 1024;

/// The writes that wait for a thread. The pool has one waiting piece of work for each batch.
static BATCHES: Mutex<VecDeque<Batch>> = Mutex::new(VecDeque::new());

thread_local! {
    /// Each member has its own event loop, and so its own meter.
    static METER: Cell<OutputMeter> = Cell::default();
}

/// A leaky bucket for the writes that are not short.
#[derive(Clone, Copy, Default)]
struct OutputMeter {
    /// When the writes so far would be complete at the light rate; `None` before the first write.
    drained_at: Option<Instant>,
}

impl OutputMeter {
    /// Counts a write, and returns whether the output is heavy with it.
    fn count(&mut self, now: Instant, bytes: usize) -> bool {
        let earlier = self.drained_at.map_or(Duration::ZERO, |at| at.duration_since(now));
        let backlog = earlier + Duration::from_secs_f64(bytes as f64 / LIGHT_BYTES_PER_SECOND);
        self.drained_at = Some(now + backlog.min(MEMORY));
        backlog > BURST
    }
}

/// Whether a background thread should do this write. Call it once for each write, because it also
/// counts the bytes.
pub(super) fn is_worthwhile(bytes: usize) -> bool {
    if bytes < SHORT_WRITE_BYTES {
        return false;
    }
    let is_heavy = count(bytes);
    bytes >= LONG_WRITE_BYTES || (is_heavy && background::has_second_core())
}

/// Counts output of this event loop, and returns whether the output is heavy with it.
pub(super) fn count(bytes: usize) -> bool {
    let mut meter = METER.get();
    let is_heavy = meter.count(Instant::now(), bytes);
    METER.set(meter);
    is_heavy
}

/// Writes that one thread does in a row. It reports their results together, because a wake-up of
/// the event loop costs more than the rest of a hand-over.
struct Batch {
    bytes: usize,
    writes: Vec<Box<dyn FnOnce() -> Report + Send>>,
}

/// Passes the result of a write to its connection.
type Report = Box<dyn FnOnce()>;

fn batches() -> MutexGuard<'static, VecDeque<Batch>> {
    BATCHES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a write of length `bytes` on a background thread. The channel closes without a result if a
/// write of its batch panics, which is a bug.
pub(super) fn submit<T: Send + 'static>(
    bytes: usize,
    write: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    let (sender, done) = oneshot::channel();
    let write = Box::new(move || -> Report {
        let result = write();
        // The connection may be gone.
        Box::new(move || drop(sender.send(result)))
    });
    let mut waiting = batches();
    if let Some(batch) = waiting.back_mut().filter(|last| last.bytes + bytes <= BATCH_BYTES_MAX) {
        batch.bytes += bytes;
        batch.writes.push(write);
    } else {
        waiting.push_back(Batch { bytes, writes: vec![write] });
        drop(waiting);
        background::run_detached(write_oldest_batch);
    }
    done
}

fn write_oldest_batch() {
    let batch = batches().pop_front().expect("each batch has its own piece of work");
    let reports: Vec<Report> = batch.writes.into_iter().map(|write| write()).collect();
    for report in reports {
        report();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVENT_BYTES: usize = 20_000;

    /// Sends one event to so many watchers; returns the number of writes that count as heavy.
    fn fan_out(meter: &mut OutputMeter, now: Instant, watchers: usize) -> usize {
        (0..watchers).filter(|_| meter.count(now, EVENT_BYTES)).count()
    }

    /// Three watchers of 200 events a second stay on the event loop. A hundred leave it, and the
    /// three return to it afterwards.
    #[test]
    fn only_heavy_output_leaves_the_event_loop() {
        let mut meter = OutputMeter::default();
        let mut now = Instant::now();
        for _ in 0..1000 {
            now += Duration::from_millis(5);
            assert_eq!(fan_out(&mut meter, now, 3), 0);
        }
        now += MEMORY;
        assert!((88..=89).contains(&fan_out(&mut meter, now, 100)));
        for _ in 0..1000 {
            now += Duration::from_millis(10);
            assert_eq!(fan_out(&mut meter, now, 100), 100);
        }
        assert_eq!(fan_out(&mut meter, now + MEMORY, 3), 0);
    }

    /// Each write gets its own result, whether it shares a batch or is too long for one.
    #[tokio::test]
    async fn every_write_of_a_batch_is_reported() {
        let length = |number| if number % 50 == 0 { LONG_WRITE_BYTES } else { EVENT_BYTES };
        let done: Vec<_> = (0..500).map(|number| submit(length(number), move || number)).collect();
        for (number, done) in done.into_iter().enumerate() {
            assert_eq!(done.await, Ok(number));
        }
    }

    /// The load does not matter for short and long writes.
    #[test]
    fn the_length_decides_at_both_ends() {
        assert!(!is_worthwhile(SHORT_WRITE_BYTES));
        assert!(is_worthwhile(LONG_WRITE_BYTES));
        assert!(!is_worthwhile(SHORT_WRITE_BYTES - 1));
    }
}
