//! Admission of writes. The *window* limits the work in flight in the node. Further writes wait in
//! a fair queue, by *flow*: their user, connection and key prefix. A full queue refuses the newest
//! write of a flow that holds at least an equal share of it.

use std::time::{Duration, Instant};

use synod_kv::op::{Op, Txn, TxnOp};
use synod_net::descriptors::PortKind;

use super::flow::Flow;
use super::queue::FairQueue;
use super::window::{Sample, Window, WorkKind};

/// Writes that wait for admission, or one for each connection if that is more; 8 operations
/// count as one, and so do 8 KiB, or less under a memory limit.
const WAITING_WRITES_MAX: usize = 32_768;
/// The units of work that take one place in the queue.
const WORK_PER_SPACE: u32 = 8;

/// The time that a write waits for admission on a fast disk; it is refused if its turn comes later.
const ADMISSION_WAIT_MAX: Duration = Duration::from_secs(5);

/// Once a write has waited this long, the queue is kept shorter until it has been empty. Otherwise
/// a slow member would spend its time on writes whose clients are about to give up.
const STANDING_WAIT: Duration = Duration::from_secs(1);
/// The places in the queue while it is kept shorter.
const STANDING_SPACE: usize = 10_000;

/// A slow disk lengthens `ADMISSION_WAIT_MAX` and `STANDING_WAIT` by the time of this many syncs.
/// Growing the window and creating segments of the log can take that long, which is no overload.
const GRACE_SYNCS: u32 = 25;

/// The time by which a slow disk lengthens the wait of a write for admission.
const DISK_GRACE_MAX: Duration = Duration::from_secs(10);

/// A write with at least this many units of work per operation counts as `WorkKind::Bytes`.
const LARGE_VALUE_WORK: usize = 8;

/// Bytes that are as much work as one more put.
const WORK_BYTES: usize = 1 << 10;

/// Returns the places in the queue. There is at least one for each connection: clients that each
/// wait for one response are no overload, and would retry at once.
fn space_max() -> usize {
    WAITING_WRITES_MAX.max(PortKind::Client.open())
}

/// What a write takes of the window, and of the queue.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The write's part of the window: one unit for each operation and each KiB.
    work: u32,
    /// The write's places in the queue.
    space: u32,
    kind: WorkKind,
}

impl Cost {
    /// The cost of an operation whose payload has this length.
    #[must_use]
    pub fn of(op: &Op, bytes: usize) -> Cost {
        fn operations(txn: &Txn) -> usize {
            let of = |op: &TxnOp| if let TxnOp::Txn(inner) = op { operations(inner) } else { 1 };
            let success: usize = txn.success.iter().map(of).sum();
            let failure: usize = txn.failure.iter().map(of).sum();
            // Only one branch runs.
            success.max(failure).max(1)
        }
        let count = match op {
            Op::Signed(signed) => return Cost::of(&signed.op, bytes),
            Op::Txn(txn) => operations(txn),
            _ => 1,
        };
        let work = count + bytes / WORK_BYTES;
        let kind =
            if work >= count * LARGE_VALUE_WORK { WorkKind::Bytes } else { WorkKind::Operations };
        let work = work as u32;
        Cost { work, space: work.div_ceil(WORK_PER_SPACE), kind }
    }
}

/// What to do with a write that has waited.
pub enum Decision<T> {
    /// Propose the write. It counts as in flight already, so call [`Admission::leave`] with this
    /// cost once it has an outcome.
    Admit(T, Cost),
    /// Answer "too many requests".
    Refuse(T),
}

/// The writes of a member's clients, in flight or waiting.
pub struct Admission<T> {
    window: Window,
    /// The number of writes in flight.
    count: usize,
    /// The work of the writes in flight. The last admitted write may take it beyond the window.
    work: usize,
    probe: Option<Probe>,
    queue: FairQueue<QueuedWrite<T>>,
    /// The number of writes in `queue`.
    waiting: usize,
    /// Whether a write has waited for [`STANDING_WAIT`] since the queue was last empty.
    is_standing: bool,
    /// The bytes of a write that take one place in the queue.
    place_bytes: usize,
}

struct QueuedWrite<T> {
    write: T,
    cost: Cost,
    since: Instant,
}

/// The write whose latency is being measured: one in each round trip, so that few writes read the
/// clock.
struct Probe {
    since: Instant,
    /// The work that was in flight when this write entered.
    ahead: usize,
    cost: Cost,
    /// The number of writes that must complete until this one has. The node serves in order of
    /// arrival, so counting identifies it.
    left: usize,
}

impl<T> Default for Admission<T> {
    fn default() -> Self {
        Admission {
            window: Window::default(),
            count: 0,
            work: 0,
            probe: None,
            queue: FairQueue::default(),
            waiting: 0,
            is_standing: false,
            place_bytes: WORK_PER_SPACE as usize * WORK_BYTES,
        }
    }
}

impl<T> Admission<T> {
    /// An admission whose waiting writes take at most half of the memory budget for clients' buffers.
    #[must_use]
    pub fn within(budget_bytes: usize) -> Admission<T> {
        let place_bytes = (budget_bytes / 2 / WAITING_WRITES_MAX).max(1);
        Admission { place_bytes, ..Admission::default() }
    }

    /// Whether a new write may [enter](Admission::enter) without waiting.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.work < self.window.size() && self.queue.is_empty()
    }

    /// Whether a write of this flow should be refused before it is decoded. That is so if the flow
    /// has its share of a queue that is nearly full, or that exceeds the lower limit that applies
    /// while writes wait long.
    pub fn refuses(&self, flow: impl FnOnce() -> Flow) -> bool {
        let space_max =
            if self.is_standing { STANDING_SPACE } else { WAITING_WRITES_MAX / 16 * 15 };
        self.queue.space() > space_max.max(PortKind::Client.open())
            && self.queue.has_its_share(&flow())
    }

    /// Counts a write as in flight. Call `leave` with the same cost once it has an outcome, even a
    /// failure.
    pub fn enter(&mut self, cost: Cost) {
        self.count += 1;
        self.work += cost.work as usize;
        // Of several writes that leave the queue together, the last one is measured, because only
        // that one waits for the whole window.
        let is_last = self.queue.is_empty() || self.work >= self.window.size();
        if self.probe.is_none() && is_last {
            let ahead = self.work - cost.work as usize;
            self.probe = Some(Probe { since: Instant::now(), ahead, cost, left: self.count });
        }
    }

    /// Counts a write as completed. `sync_time` returns how long this member's syncs take at
    /// present. Call [`Admission::decide`] next.
    pub fn leave(&mut self, cost: Cost, sync_time: impl FnOnce() -> Duration) {
        self.count -= 1;
        self.work -= cost.work as usize;
        let Some(probe) = &mut self.probe else { return };
        probe.left -= 1;
        if probe.left > 0 {
            return;
        }
        self.window.observe(&Sample {
            ahead: probe.ahead,
            work: probe.cost.work as usize,
            kind: probe.cost.kind,
            latency: probe.since.elapsed(),
            sync_time: sync_time(),
        });
        self.probe = None;
    }

    /// Queues a write. Call [`Admission::decide`] next.
    pub fn wait(&mut self, flow: Flow, cost: Cost, write: T) {
        let queued = QueuedWrite { write, cost, since: Instant::now() };
        let by_bytes = (cost.work as usize - 1) * WORK_BYTES / self.place_bytes;
        self.queue.push_weighted(flow, queued, cost.work, cost.space.max(by_bytes as u32));
        self.waiting += 1;
    }

    /// Takes the next write that is admitted or refused. Call it until it returns `None`. Writes
    /// whose client `is_gone` are dropped without being proposed.
    pub fn decide(&mut self, is_gone: impl Fn(&T) -> bool) -> Option<Decision<T>> {
        if self.queue.is_empty() {
            return None;
        }
        while self.work < self.window.size() {
            let QueuedWrite { write, cost, since } = self.queue.pop()?;
            self.waiting -= 1;
            let grace = DISK_GRACE_MAX.min(GRACE_SYNCS * self.window.disk_delay());
            let waited = since.elapsed().saturating_sub(grace);
            if self.queue.is_empty() {
                self.is_standing = false;
            } else if waited > STANDING_WAIT {
                self.is_standing = true;
            }
            if is_gone(&write) {
                continue;
            }
            if waited > ADMISSION_WAIT_MAX {
                return Some(Decision::Refuse(write));
            }
            self.enter(cost);
            return Some(Decision::Admit(write, cost));
        }
        if self.queue.space() <= space_max() {
            return None;
        }
        // The newest write may be a quiet client's, so a flow that has its share loses one instead.
        let evicted = self.queue.evict().expect("the queue is full");
        self.waiting -= 1;
        Some(Decision::Refuse(evicted.write))
    }

    /// The number of writes in flight.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.count
    }

    /// The number of writes that wait.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    /// The size of the window, in units of one small put or one KiB.
    #[must_use]
    pub fn window(&self) -> usize {
        self.window.size()
    }
}

#[cfg(test)]
mod tests {
    use super::super::flow::ClientId;
    use super::*;

    /// A full queue makes room for a quiet client, whose write goes next; abandoned writes are
    /// never proposed.
    #[test]
    fn a_full_queue_refuses_the_flood() {
        let [small, large] =
            [10, (1 << 20) - 1].map(|bytes| Cost::of(&Op::Compact { revision: 1 }, bytes));
        let flow = |connection| ClientId::new("", connection).flow(b"key");
        let mut admission = Admission::default();
        admission.enter(large);
        assert!(!admission.has_room());
        (0..256).for_each(|_| admission.wait(flow(1), large, "flood"));
        assert!(admission.decide(|_| false).is_none());
        assert!(admission.refuses(|| flow(1)) && !admission.refuses(|| flow(2)));
        admission.wait(flow(2), small, "quiet");
        assert!(matches!(admission.decide(|_| false), Some(Decision::Refuse("flood"))));
        admission.leave(large, || Duration::ZERO);
        assert!(matches!(admission.decide(|_| false), Some(Decision::Admit("quiet", _))));
        assert!(admission.decide(|_| true).is_none());
        assert_eq!((admission.in_flight(), admission.waiting()), (1, 0));
    }
}
