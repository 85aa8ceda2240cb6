//! Background threads for work that would block the member's event loop, and with it clients, peers
//! and the disk.
//!
//! [`run_long`] starts a thread for work that may take seconds. [`run_short`] queues small pieces
//! of work, such as the next piece of a large response, to a small pool, so that ten thousand
//! clients with large reads do not need ten thousand threads. [`run_reading`] has a larger pool,
//! for work that may wait for the disk. [`run_upkeep`] has one thread, for work that no client
//! waits for. All of them run at a lower priority than the event loop.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread::Thread;

use synod_net::priority;
use tokio::sync::oneshot;

use crate::status::{Code, Status};

/// Requests and responses larger than this are converted on a background thread.
pub const AT_ONCE_BYTES: usize = 16 * 1024;

/// The event loop handles at most this many leases, or keys of a lease, before it yields.
pub const AT_A_TIME: usize = 1000;

/// The niceness of all background threads except the upkeep thread.
const NICENESS: i32 = 5;

/// The niceness of the upkeep thread. The thread still gets about a tenth of a contended core, so a
/// busy member continues to free disk space.
const UPKEEP_NICENESS: i32 = 10;

/// The size of the pool for small pieces of work, on a machine with that many cores. One event loop
/// cannot keep more threads busy.
const THREADS_MAX: usize = 16;

/// The pool is backlogged if more pieces of work than this wait for a thread.
const BACKLOG: usize = 4;

/// The number of threads for work that may wait for the disk.
const READERS: usize = 16;

/// The INTERNAL status for background work that has failed, usually by a panic, which is a bug.
pub fn failed(error: impl std::fmt::Display) -> Status {
    Status::new(Code::Internal, format!("synod: a long read failed: {error}"))
}

/// Runs `work` on a thread of its own. If the system refuses a new thread, the work waits for the
/// [reserved one](synod_net::threads::reserve_blocking_thread).
///
/// # Errors
/// If `work` panics, which is a bug.
pub async fn run_long<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(|| {
        lower_priority();
        work()
    });
    done.await.map_err(failed)
}

/// Runs a small piece of work on the pool. The work runs even if the receiver is dropped. The
/// channel closes without a result if the work panics, which is a bug.
pub fn run_short<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    POOL.run(work)
}

/// As [`run_short`], for work without a result.
pub(crate) fn run_detached(work: impl FnOnce() + Send + 'static) {
    POOL.submit(Box::new(work));
}

/// As [`run_short`], for work that may wait for the disk.
pub fn run_reading<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    READING.run(work)
}

/// As [`run_short`], for long work that no client waits for, such as hashing a compacted revision.
/// One piece runs at a time.
pub fn run_upkeep<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    UPKEEP.run(work)
}

/// Runs `work` with [`run_short`] if its input is larger than [`AT_ONCE_BYTES`], and inline
/// otherwise.
///
/// # Errors
/// If `work` panics, which is a bug.
pub async fn run_if_large<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    if bytes <= AT_ONCE_BYTES {
        return Ok(work());
    }
    run_short(work).await.map_err(failed)
}

/// Drops a value on a background thread: it may be the last reference to a large amount of memory.
pub fn drop_later<T: Send + 'static>(last: T) {
    run_detached(move || drop(last));
}

/// Whether any pool has work that waits or runs. The pools have a lower priority, so a thread that
/// busy-polls would take the CPU from them.
#[must_use]
pub fn has_short_work() -> bool {
    UNFINISHED.load(Relaxed) > 0
}

/// Whether a new piece of work for [`run_short`] would wait behind several others.
pub(crate) fn is_backlogged() -> bool {
    POOL.queue().work.len() > BACKLOG
}

/// Whether background work can run at the same time as the event loop.
pub(crate) fn has_second_core() -> bool {
    *CORES > 1
}

/// The number of pieces of work that all pools have accepted and not finished.
static UNFINISHED: AtomicUsize = AtomicUsize::new(0);

type Work = Box<dyn FnOnce() + Send>;

/// The number of cores that this process may use.
#[expect(clippy::disallowed_methods, reason = "`prepare` reads it before a member is ready")]
static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

/// Counts the cores. That reads files, so it must not be left to the first request.
pub(crate) fn prepare() {
    LazyLock::force(&CORES);
}

/// The pool for small pieces of work, shared by all members of this process.
static POOL: LazyLock<Pool> =
    LazyLock::new(|| Pool::start(&POOL, "short", THREADS_MAX.min(*CORES), NICENESS));

/// The pool for work that may wait for the disk.
static READING: LazyLock<Pool> = LazyLock::new(|| Pool::start(&READING, "read", READERS, NICENESS));

/// The thread for upkeep.
static UPKEEP: LazyLock<Pool> =
    LazyLock::new(|| Pool::start(&UPKEEP, "upkeep", 1, UPKEEP_NICENESS));

#[derive(Default)]
struct Pool {
    queue: Mutex<Queue>,
    /// Whether any thread could be started; if not, work goes to the runtime's blocking pool.
    has_threads: bool,
}

#[derive(Default)]
struct Queue {
    work: VecDeque<Work>,
    /// The parked threads. The one that has worked last is at the end, and is woken first: the
    /// allocator keeps megabytes for each thread that has worked, so a light load should use few.
    idle: Vec<Thread>,
}

impl Pool {
    /// Initializes the static `pool`. Its threads block on that static until this function has
    /// returned.
    fn start(pool: &'static LazyLock<Pool>, name: &str, count: usize, niceness: i32) -> Pool {
        let mut has_threads = false;
        for number in 0..count {
            let builder = std::thread::Builder::new().name(format!("{name}-{number}"));
            let spawned = builder.spawn(move || pool.work(niceness));
            // Fewer threads than planned are enough.
            has_threads |= spawned.is_ok();
        }
        Pool { has_threads, ..Pool::default() }
    }

    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, done) = oneshot::channel();
        // The receiver may be gone.
        self.submit(Box::new(move || drop(sender.send(work()))));
        done
    }

    fn submit(&self, work: Work) {
        if !self.has_threads {
            match tokio::runtime::Handle::try_current() {
                Ok(runtime) => drop(runtime.spawn_blocking(work)),
                // A thread outside a runtime serves no connections, so it may block.
                Err(_) => work(),
            }
            return;
        }
        UNFINISHED.fetch_add(1, Relaxed);
        let mut queue = self.queue();
        queue.work.push_back(work);
        let idle = queue.idle.pop();
        drop(queue);
        if let Some(thread) = idle {
            thread.unpark();
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the next piece of work.
    fn take(&self) -> Work {
        let this = std::thread::current();
        loop {
            let mut queue = self.queue();
            // After a spurious wake-up the thread is still listed.
            queue.idle.retain(|thread| thread.id() != this.id());
            if let Some(work) = queue.work.pop_front() {
                return work;
            }
            queue.idle.push(this.clone());
            drop(queue);
            std::thread::park();
        }
    }

    /// The main loop of each of the pool's threads.
    fn work(&self, niceness: i32) {
        priority::lower(niceness);
        loop {
            let work = self.take();
            // The thread survives a panic. The panic hook has reported it, and the receiver sees a
            // closed channel.
            let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            UNFINISHED.fetch_sub(1, Relaxed);
        }
    }
}

/// Lowers this thread's priority, unless an earlier call has. Tokio reuses its blocking threads.
fn lower_priority() {
    thread_local! {
        static LOWERED: Cell<bool> = const { Cell::new(false) };
    }
    if !LOWERED.get() {
        LOWERED.set(true);
        priority::lower(NICENESS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All pieces complete although there are more of them than threads; a panic fails its own
    /// piece only.
    #[tokio::test]
    async fn pieces_take_turns() {
        let done: Vec<_> = (0..100).map(|number| run_short(move || number * 2)).collect();
        let bad: Vec<_> = (0..10).map(|_| run_short(|| -> u8 { panic!("a test") })).collect();
        for (number, done) in done.into_iter().enumerate() {
            assert_eq!(done.await, Ok(number * 2));
        }
        for bad in bad {
            assert!(bad.await.is_err());
        }
        assert_eq!(run_if_large(AT_ONCE_BYTES + 1, || 7).await, Ok(7));
        assert_eq!(run_short(has_short_work).await, Ok(true));
    }
}
