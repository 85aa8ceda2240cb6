//! Admission control: limits requests in flight, and refuses the rest at once.
//!
//! With an unbounded queue, all requests would time out under overload, and the work on them would be wasted. The limit
//! is half a second's worth of work at the measured throughput, and a quarter of a second's if the queue has not been
//! short for a second (after CoDel: Nichols and Jacobson, Controlling Queue Delay, 2012, which judges a queue by its
//! minimum length). While nothing completes at all (an election, a stalled disk), the last throughput stands, because
//! clients would rather wait then.
//!
//! As many requests as there are connections are always let in, or ten thousand clients that each wait for their answer
//! would be told to try again at once.
//!
//! Proposals and reads have separate limits: a slow disk delays only the former.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::outcome::Failure;

/// Proposals in flight; further ones are refused.
pub const PROPOSALS_MAX: usize = 50_000;
/// Bytes of proposals in flight; further ones are refused.
pub const PROPOSAL_BYTES_MAX: usize = 256 << 20;
/// Reads in flight; further ones are refused.
pub const READS_MAX: usize = 200_000;
/// Up to this many requests are always admitted.
const CROWD: usize = 1000;
/// The expected wait, at the measured throughput, above which a request is refused during a burst.
const BURST_MAX: Duration = Duration::from_millis(500);
/// The same for a standing queue, which waiting does not shorten.
const STANDING_MAX: Duration = Duration::from_millis(250);
/// A standing queue may always be this long: so many clients that share connections may each have one proposal in flight,
/// and would retry a refused one at once.
const STANDING_CROWD: usize = 10_000;
/// The throughput is measured over the last [`WINDOWS`] intervals of this length.
const WINDOW: Duration = Duration::from_millis(100);
const WINDOWS: usize = 10;
/// After a pause longer than this without completions, the elapsed time is no measure of throughput.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Completions between two looks at the clock.
const UNTIMED: usize = 64;

/// The open connections of clients, on all listeners of the process.
static CLIENTS: AtomicUsize = AtomicUsize::new(0);

/// A connected client, until it is dropped.
pub(crate) struct Client(());

impl Client {
    pub(crate) fn connected() -> Client {
        CLIENTS.fetch_add(1, Ordering::Relaxed);
        Client(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        CLIENTS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The requests in flight of one kind (proposals or reads), in number and bytes, and their limit.
pub struct Admission {
    /// The fixed limit.
    most: usize,
    count: AtomicUsize,
    bytes: AtomicUsize,
    /// The current limit, by throughput.
    room: AtomicUsize,
    answered: AtomicUsize,
    /// Whether a request was refused in the current window.
    refused: AtomicBool,
    pace: Mutex<Pace>,
    /// Proposals refused or without an outcome.
    pub failed: AtomicU64,
}

/// The measured throughput and the minimum queue length.
struct Pace {
    /// The start of the current window.
    since: Instant,
    /// All completions before the current window.
    answered: usize,
    /// The minimum queue length in the current window.
    fewest: usize,
    /// Complete windows, the newest last.
    windows: VecDeque<Window>,
    /// Whether the queue is a standing one: never short over all windows, with requests refused.
    stands: bool,
}

struct Window {
    took: Duration,
    answered: usize,
    fewest: usize,
    /// Whether a request was refused.
    refused: bool,
}

impl Admission {
    /// Admits at most `most` requests, and fewer at low throughput.
    pub fn new(most: usize) -> Admission {
        Admission {
            most,
            count: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            room: AtomicUsize::new(most),
            answered: AtomicUsize::new(0),
            refused: AtomicBool::new(false),
            pace: Mutex::new(Pace {
                since: Instant::now(),
                answered: 0,
                fewest: usize::MAX,
                windows: VecDeque::new(),
                stands: false,
            }),
            failed: AtomicU64::new(0),
        }
    }

    /// Admits a read, which counts until the result is dropped, or refuses it.
    pub fn admit(&self) -> Result<Admitted<'_>, Failure> {
        self.enter(0).map(|()| Admitted(self))
    }

    /// Admits a proposal, or refuses it.
    pub fn enter(&self, bytes: usize) -> Result<(), Failure> {
        if self.is_overloaded() {
            return Err(Failure::Busy);
        }
        // A proposal larger than the limit is admitted when it is the only one; its size has its own limit.
        if self.pending() > 0 && self.bytes.load(Ordering::Relaxed) + bytes > PROPOSAL_BYTES_MAX {
            self.note_refusal();
            return Err(Failure::Busy);
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Whether a proposal of any size would be refused. If so, it is counted as refused.
    pub fn is_overloaded(&self) -> bool {
        let clients = CLIENTS.load(Ordering::Relaxed).min(self.most);
        let is_full = self.pending() >= self.room.load(Ordering::Relaxed).max(clients);
        if is_full {
            self.note_refusal();
        }
        is_full
    }

    fn note_refusal(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
        self.refused.store(true, Ordering::Relaxed);
    }

    /// Removes a completed proposal from the count.
    pub fn leave(&self, bytes: usize) {
        let count = self.count.fetch_sub(1, Ordering::Relaxed) - 1;
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        let answered = self.answered.fetch_add(1, Ordering::Relaxed) + 1;
        if answered.is_multiple_of(UNTIMED) {
            self.look(Instant::now(), answered, count);
        }
    }

    /// Measures the throughput and adjusts the limit.
    fn look(&self, now: Instant, answered: usize, count: usize) {
        let mut pace = self.pace.lock();
        pace.fewest = pace.fewest.min(count);
        let took = now.saturating_duration_since(pace.since);
        if took < WINDOW {
            return;
        }
        let window = Window {
            took,
            answered: answered - pace.answered,
            fewest: pace.fewest,
            refused: self.refused.swap(false, Ordering::Relaxed),
        };
        (pace.since, pace.answered, pace.fewest) = (now, answered, usize::MAX);
        if count < CROWD && took > PAUSE_MAX {
            // The load is low, and the old windows are outdated.
            pace.windows.clear();
            pace.stands = false;
            self.room.store(self.most, Ordering::Relaxed);
        } else if took <= PAUSE_MAX {
            if pace.windows.len() == WINDOWS {
                pace.windows.pop_front();
            }
            pace.windows.push_back(window);
            self.room.store(pace.room(self.most), Ordering::Relaxed);
        }
        // Otherwise nothing completed for a long time, which says nothing about throughput or a standing queue.
    }

    /// The number of requests in flight.
    pub fn pending(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

/// An admitted read; dropping it removes it from the count.
pub struct Admitted<'a>(&'a Admission);

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.0.leave(0);
    }
}

impl Pace {
    /// The limit that follows from the throughput.
    fn room(&mut self, most: usize) -> usize {
        let answered: usize = self.windows.iter().map(|window| window.answered).sum();
        let took: Duration = self.windows.iter().map(|window| window.took).sum();
        let within = |span: Duration| (answered as f64 * span.as_secs_f64() / took.as_secs_f64()) as usize;
        let burst = within(BURST_MAX).max(CROWD);
        let standing = within(STANDING_MAX).max(STANDING_CROWD);
        let is_full = self.windows.len() == WINDOWS;
        if is_full && self.windows.iter().all(|window| window.fewest > standing) {
            self.stands = true;
        } else if self.windows.iter().all(|window| !window.refused) {
            self.stands = false;
        }
        let room = if self.windows.back().is_some_and(|window| window.fewest < CROWD) {
            // The queue was empty or nearly so, and the throughput measured demand, not capacity.
            most
        } else if self.stands {
            burst.min(standing)
        } else {
            burst
        };
        room.min(most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A proposal over the limit is refused at once; one completion makes room for the next.
    #[test]
    fn admission_is_bounded() {
        let admission = Admission::new(PROPOSALS_MAX);
        for _ in 0..PROPOSALS_MAX {
            assert_eq!(admission.enter(0), Ok(()));
        }
        assert_eq!(admission.enter(0), Err(Failure::Busy));
        admission.leave(0);
        assert_eq!(admission.enter(0), Ok(()));

        let admission = Admission::new(PROPOSALS_MAX);
        assert_eq!(admission.enter(PROPOSAL_BYTES_MAX * 2), Ok(()), "alone, any size may go");
        assert_eq!(admission.enter(1), Err(Failure::Busy));
        admission.leave(PROPOSAL_BYTES_MAX * 2);
        assert_eq!(admission.enter(1), Ok(()));
    }

    /// Clients that each wait for one answer are all let in, however slow the answers are.
    #[test]
    fn each_client_may_wait_for_an_answer() {
        let admission = Admission::new(PROPOSALS_MAX);
        admission.room.store(1, Ordering::Relaxed);
        let clients = [(); 3].map(|()| Client::connected());
        for _ in &clients {
            assert_eq!(admission.enter(0), Ok(()));
        }
        assert_eq!(admission.enter(0), Err(Failure::Busy), "one more than there are clients");
        drop(clients);
        admission.leave(0);
        assert_eq!(admission.enter(0), Err(Failure::Busy), "they are gone");
    }

    fn room(admission: &Admission) -> usize {
        admission.room.load(Ordering::Relaxed)
    }

    /// The limit is half a second's work; without completions, or without a queue, nothing is refused.
    #[test]
    fn admission_follows_the_pace() {
        let admission = Admission::new(PROPOSALS_MAX);
        let begun = admission.pace.lock().since;
        let at = |millis| begun + Duration::from_millis(millis);
        admission.look(at(100), 2000, 5000);
        assert_eq!(room(&admission), 10_000);
        admission.look(at(150), 2001, 5000);
        assert_eq!(room(&admission), 10_000, "too soon to tell");
        admission.look(at(200), 2010, 5000);
        assert_eq!(room(&admission), 5025, "one slow moment is not the pace");
        for moment in 3..=11 {
            admission.look(at(moment * 100), 2010 + moment as usize, 5000);
        }
        assert_eq!(room(&admission), CROWD, "it has become slow");
        admission.look(at(9000), 2030, 5000);
        assert_eq!(room(&admission), CROWD, "an election tells nothing about the pace");
        admission.look(at(9100), 4031, CROWD - 1);
        assert_eq!(room(&admission), PROPOSALS_MAX);
        for moment in 92..=102 {
            admission.look(at(moment * 100), 4031 + moment as usize, 5000);
        }
        assert_eq!(room(&admission), CROWD);
        admission.look(at(20_000), 4200, 3);
        assert_eq!(room(&admission), PROPOSALS_MAX, "with little to do there is room for a burst again");
    }

    /// The limit shrinks for a standing queue until a second passes without a refusal, and does not for bursts.
    #[test]
    fn a_standing_queue_is_shortened() {
        let admission = Admission::new(PROPOSALS_MAX);
        let begun = admission.pace.lock().since;
        let mut answered = 0;
        let mut windows = 0;
        let mut pass = |count: usize| {
            (answered, windows) = (answered + 5000, windows + 1);
            admission.look(begun + Duration::from_millis(windows * 100), answered, count);
            room(&admission)
        };
        for moment in 0..30 {
            assert_eq!(pass(if moment % 9 == 8 { 5000 } else { 20_000 }), 25_000, "it comes and goes");
        }
        (0..WINDOWS).for_each(|_| _ = pass(20_000));
        assert_eq!(pass(20_000), 12_500, "it stays");
        admission.refused.store(true, Ordering::Relaxed);
        for _ in 0..WINDOWS {
            assert_eq!(pass(12_000), 12_500, "somebody was refused less than a second ago");
        }
        assert_eq!(pass(12_000), 25_000, "nobody was");
    }
}
