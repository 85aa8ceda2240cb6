//! Simulated time, and the tasks that wait for it.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use parking_lot::Mutex;
use synod_backup::host::Host;
use synod_backup::{Error, Timestamp};
use synod_core::Rng;

/// The true time at the start of a run.
const EPOCH_MS: u64 = 1_767_225_600_000;

/// The time and the randomness of one run.
pub(crate) struct Scheduler {
    now_ms: AtomicU64,
    timers: Mutex<BTreeMap<TimerKey, Waker>>,
    next_timer: AtomicU64,
    pub(crate) rng: Mutex<Rng>,
}

/// Orders timers by their time, and then by their creation, so that a run is deterministic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimerKey {
    due_ms: u64,
    number: u64,
}

/// A sleep in progress. Dropping it cancels its timer.
struct Timer {
    scheduler: Arc<Scheduler>,
    key: TimerKey,
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.scheduler.timers.lock().remove(&self.key);
    }
}

/// Says whether the future of [`Scheduler::block_on`] must be polled again.
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl Scheduler {
    pub(crate) fn new(seed: u64) -> Arc<Scheduler> {
        let (now_ms, timers, next_timer) = Default::default();
        Arc::new(Scheduler { now_ms, timers, next_timer, rng: Mutex::new(Rng::new(seed)) })
    }

    pub(crate) fn elapsed(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Relaxed))
    }

    pub(crate) fn true_time(&self) -> Timestamp {
        Timestamp(EPOCH_MS + self.now_ms.load(Relaxed))
    }

    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.rng.lock().below(bound)
    }

    pub(crate) fn chance(&self, probability: f64) -> bool {
        self.rng.lock().chance(probability)
    }

    pub(crate) fn pick<T: Clone>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    pub(crate) fn sleep_ms(
        self: &Arc<Self>,
        milliseconds: u64,
    ) -> impl Future<Output = ()> + use<> {
        let key = TimerKey {
            due_ms: self.now_ms.load(Relaxed) + milliseconds,
            number: self.next_timer.fetch_add(1, Relaxed),
        };
        let timer = Timer { scheduler: self.clone(), key };
        poll_fn(move |context| {
            let Timer { scheduler, key } = &timer;
            if scheduler.now_ms.load(Relaxed) >= key.due_ms {
                return Poll::Ready(());
            }
            scheduler.timers.lock().insert(*key, context.waker().clone());
            Poll::Pending
        })
    }

    /// Runs a future, and advances the time whenever it waits.
    pub(crate) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let woken = Arc::new(WakeFlag(AtomicBool::new(false)));
        let waker = Waker::from(woken.clone());
        loop {
            if let Poll::Ready(outcome) = work.as_mut().poll(&mut Context::from_waker(&waker)) {
                return outcome;
            }
            while !woken.0.swap(false, Relaxed) {
                let (key, waker) =
                    self.timers.lock().pop_first().expect("a task waits for a timer");
                self.now_ms.fetch_max(key.due_ms, Relaxed);
                waker.wake();
            }
        }
    }
}

/// A machine whose wall clock can be wrong.
pub(crate) struct Machine {
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) clock_error_ms: AtomicI64,
}

impl Machine {
    pub(crate) fn new(scheduler: &Arc<Scheduler>) -> Arc<Machine> {
        Arc::new(Machine { scheduler: scheduler.clone(), clock_error_ms: AtomicI64::new(0) })
    }
}

impl Host for Machine {
    fn now(&self) -> Timestamp {
        Timestamp(
            self.scheduler.true_time().0.saturating_add_signed(self.clock_error_ms.load(Relaxed)),
        )
    }

    fn uptime(&self) -> Duration {
        self.scheduler.elapsed()
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()> {
        Box::pin(self.scheduler.sleep_ms(duration.as_micros().div_ceil(1000) as u64))
    }

    fn random(&self) -> u64 {
        self.scheduler.rng.lock().next_u64()
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> Result<(), Error> {
        work();
        Ok(())
    }

    fn queue_capacity(&self) -> usize {
        1 << 20
    }
}
