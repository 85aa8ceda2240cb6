//! Continues a long [`search`](super::search) for a linearization on all threads.
//!
//! The search is depth-first, so its unexplored branches are on a stack. A *job* is such a stack,
//! with the order of operations that leads to it. Each thread takes a job, and searches it as a
//! single thread would. While another thread is idle, it splits its stack: of the frames a, b, c
//! and d it gives away a and c as a new job. This is the plain form of parallel depth-first search
//! (Rao and Kumar, 1987). Lowe (2017) and Horn and Kroening (FORTE 2015) search on one thread.
//!
//! Each *frame* of a stack has a configuration. The threads share the set of visited configurations
//! and the numbering of the model's states. The budget limits the memory and the steps of all
//! threads together.
//!
//! `W` is the number of 64-bit words in which a configuration marks the operations in progress.
//!
//! The verdict equals that of a single thread. The thread that first visits a configuration puts it
//! on its stack, so each is expanded exactly once. If all threads are idle and no job is left,
//! every reachable configuration has been expanded, and there is no linearization. What is
//! reachable does not depend on the order of visits, so the completion that no order gets past is
//! the same too.
//!
//! Three things may differ from run to run: which linearization is found, which longest order is
//! shown, and how far the search comes within a budget, and so whether it decides just in time.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};

use super::entry::Search;
use super::plan::Plan;
use super::searcher::{Advance, Frame, MEMORY_CHECKS, Progress, Searcher, SharedTables};
use super::tables::lock;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::verdict::Limit;

/// A stack with unexplored branches, and the order that leads to its top frame.
struct Job<const W: usize> {
    stack: Vec<Frame<W>>,
    order: Vec<u32>,
}

/// Why the search ended.
enum End {
    /// A thread has found this order.
    Linearization(Vec<u32>),
    /// The search reached this limit of the budget.
    Exhausted(Limit),
    /// All branches are explored, so there is no linearization.
    Refuted,
}

/// What one thread has used of the budget.
#[derive(Default)]
struct Usage {
    steps: u64,
    /// All bytes that the thread holds for itself.
    memory: usize,
    /// The part of `memory` that can grow fast, which the thread watches between two reports.
    state_bytes: usize,
}

/// The jobs that no thread has taken yet, and the result once there is one.
struct Queue<const W: usize> {
    jobs: Vec<Job<W>>,
    idle_threads: usize,
    end: Option<End>,
}

/// The state that the threads share.
struct Pool<'a, const W: usize> {
    threads: usize,
    tables: SharedTables<'a, W>,
    /// The sum of the bytes that the threads hold for themselves, as last reported.
    thread_memory: AtomicUsize,
    /// The sum of the steps that the threads have reported.
    steps: AtomicU64,
    /// The most completions that any thread has reported as passed. It is only shown as progress.
    furthest_stage: AtomicU32,
    queue: Mutex<Queue<W>>,
    /// Wakes idle threads when the queue gets a job or its end.
    queue_changed: Condvar,
    /// Whether there are more idle threads than queued jobs. Threads read this at every step, so it
    /// is outside the lock.
    needs_jobs: AtomicBool,
    /// Whether the queue has its `end`. It is outside the lock for the same reason.
    has_ended: AtomicBool,
}

/// Continues the search of `alone`, which has this stack, on all threads of the budget.
pub(super) fn resume<const W: usize>(
    alone: Searcher<'_, W>,
    stack: Vec<Frame<W>>,
    budget: &Budget<'_>,
) -> Search {
    let Searcher { plan, transitions, visited, order, steps, mut furthest, .. } = alone;
    let pool = Pool {
        threads: budget.threads,
        tables: SharedTables {
            states: transitions.into_states().share(),
            visited: visited.share(),
        },
        thread_memory: AtomicUsize::new(0),
        steps: AtomicU64::new(steps),
        furthest_stage: AtomicU32::new(furthest.stage),
        queue: Mutex::new(Queue { jobs: vec![Job { stack, order }], idle_threads: 0, end: None }),
        queue_changed: Condvar::new(),
        needs_jobs: AtomicBool::new(false),
        has_ended: AtomicBool::new(false),
    };
    // The furthest point that any thread has reached locates a violation. The threads count their
    // progress from 0, so the point that the search had reached alone is compared too.
    for progress in pool.run_threads(plan, budget) {
        if progress.stage > furthest.stage {
            furthest = progress;
        }
    }
    let queue = pool.queue.into_inner().unwrap_or_else(PoisonError::into_inner);
    match queue.end {
        Some(End::Linearization(order)) => Search::Linearization(order),
        Some(End::Exhausted(limit)) => plan.exhausted(limit, furthest.stage),
        Some(End::Refuted) => {
            assert!(queue.jobs.is_empty(), "no branch is left out of a refutation");
            plan.refuted(furthest.stage, furthest.order)
        }
        None => unreachable!("threads stop at an end only"),
    }
}

impl<const W: usize> Pool<'_, W> {
    /// Works on all threads, including this one, until the search ends. Returns how far each came.
    fn run_threads(&self, plan: &Plan, budget: &Budget<'_>) -> Vec<Progress> {
        let work = || self.work(Searcher::joining(plan, &self.tables), budget);
        std::thread::scope(|scope| {
            let others: Vec<_> = (1..self.threads).map(|_| scope.spawn(work)).collect();
            let mut results = vec![work()];
            for other in others {
                match other.join() {
                    Ok(progress) => results.push(progress),
                    Err(panic) => std::panic::resume_unwind(panic),
                }
            }
            results
        })
    }

    /// Takes jobs and searches them until the search ends. Returns how far this thread came.
    fn work(&self, mut searcher: Searcher<'_, W>, budget: &Budget<'_>) -> Progress {
        let _guard = PanicGuard(self);
        // A few large states could fill the memory between two regular reports. So a thread also
        // reports when its states have grown by a fraction of the limit. All threads grow at once,
        // so that fraction is divided among them.
        let growth_between_reports = budget.memory_max / MEMORY_CHECKS / self.threads;
        let mut reported = Usage::default();
        while let Some(Job { mut stack, order }) = self.take_job() {
            searcher.order = order;
            // The job comes from another thread, so its frames may have numbers of states that this
            // thread does not know yet.
            searcher.transitions.catch_up();
            while !stack.is_empty() {
                if self.has_ended.load(Ordering::Relaxed) {
                    return searcher.furthest;
                }
                let state_bytes = searcher.transitions.state_bytes();
                let has_grown = state_bytes > reported.state_bytes + growth_between_reports;
                if searcher.steps >= reported.steps + STEPS_BETWEEN_LOOKS || has_grown {
                    let memory = searcher.memory(stack.capacity());
                    let usage = Usage { steps: searcher.steps, memory, state_bytes };
                    self.check_budget(&reported, &usage, budget);
                    self.show_progress(&searcher, budget);
                    reported = usage;
                }
                if self.needs_jobs.load(Ordering::Relaxed)
                    && let Some(job) = split(&mut stack, &searcher.order, searcher.plan)
                {
                    self.add_job(job);
                }
                // After `end`, this thread leaves like the others: by `has_ended` or `take_job`.
                if searcher.advance(&mut stack) == Advance::Linearized {
                    self.end(End::Linearization(std::mem::take(&mut searcher.order)));
                }
            }
        }
        searcher.furthest
    }

    /// Adds a thread's usage since its last report to the totals, and ends the search if those
    /// exceed the budget.
    fn check_budget(&self, reported: &Usage, usage: &Usage, budget: &Budget<'_>) {
        let new_steps = usage.steps - reported.steps;
        let steps = self.steps.fetch_add(new_steps, Ordering::Relaxed) + new_steps;
        // A thread's memory can shrink, so its old figure is replaced as a whole.
        self.thread_memory.fetch_add(usage.memory, Ordering::Relaxed);
        self.thread_memory.fetch_sub(reported.memory, Ordering::Relaxed);
        let shared_memory = self.tables.visited.memory() + self.tables.states.memory();
        let memory = shared_memory + self.thread_memory.load(Ordering::Relaxed);
        if let Some(limit) = budget.over(steps, memory) {
            self.end(End::Exhausted(limit));
        }
    }

    /// Reports the progress of the furthest thread, so that the figure does not jump back and
    /// forth.
    fn show_progress(&self, searcher: &Searcher<'_, W>, budget: &Budget<'_>) {
        let own = searcher.furthest.stage;
        let furthest = self.furthest_stage.fetch_max(own, Ordering::Relaxed).max(own);
        let completions = searcher.plan.completions.len() as u64;
        budget.watcher.progress("search", u64::from(furthest), completions);
    }

    /// Waits for the next job. Returns `None` when the search has ended.
    fn take_job(&self) -> Option<Job<W>> {
        let mut queue = lock(&self.queue);
        loop {
            if queue.end.is_some() {
                return None;
            }
            if let Some(job) = queue.jobs.pop() {
                self.update_needs_jobs(&queue);
                return Some(job);
            }
            queue.idle_threads += 1;
            // Only a thread with a job can create another job. If all wait, none will ever come.
            if queue.idle_threads == self.threads {
                // `end` takes the lock itself.
                drop(queue);
                self.end(End::Refuted);
                return None;
            }
            self.update_needs_jobs(&queue);
            queue = self.queue_changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
            queue.idle_threads -= 1;
        }
    }

    fn add_job(&self, job: Job<W>) {
        let mut queue = lock(&self.queue);
        queue.jobs.push(job);
        self.update_needs_jobs(&queue);
        self.queue_changed.notify_one();
    }

    fn update_needs_jobs(&self, queue: &Queue<W>) {
        self.needs_jobs.store(queue.idle_threads > queue.jobs.len(), Ordering::Relaxed);
    }

    /// Ends the search on all threads. The first end counts, except that a linearization replaces a
    /// limit that was reached at the same time.
    fn end(&self, end: End) {
        let mut queue = lock(&self.queue);
        if queue.end.is_none() || matches!(end, End::Linearization(_)) {
            queue.end = Some(end);
        }
        self.has_ended.store(true, Ordering::Relaxed);
        self.queue_changed.notify_all();
    }
}

/// Ends the search if a model panics on this thread. The other threads would otherwise wait for
/// ever for this one to become idle.
struct PanicGuard<'a, const W: usize>(&'a Pool<'a, W>);

impl<const W: usize> Drop for PanicGuard<'_, W> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // No caller sees this limit, because `run_threads` passes the panic on.
            self.0.end(End::Exhausted(Limit::Cancelled));
        }
    }
}

/// Moves every second frame that has branches left from `stack` into a new job. Frames near the
/// root lead to the most work, so alternating divides it more evenly than a cut in the middle.
/// Each frame has its whole configuration, so it can be explored without the frames below it.
fn split<const W: usize>(stack: &mut Vec<Frame<W>>, order: &[u32], plan: &Plan) -> Option<Job<W>> {
    // A frame without branches holds no work, so it must not count as a share of the work.
    stack.retain(|frame| frame.has_branches_left(plan));
    // This thread must keep a frame for itself.
    if stack.len() < 2 {
        return None;
    }
    let mut given = Vec::new();
    let mut kept = Vec::new();
    for (depth, frame) in stack.drain(..).enumerate() {
        if depth % 2 == 0 {
            given.push(frame);
        } else {
            kept.push(frame);
        }
    }
    *stack = kept;
    // The order of each frame is a prefix of the order of the frames above it. So the order of the
    // job's top frame serves the whole job. `given` has at least the frame at depth 0.
    let order_len = given.last().map_or(0, |frame| frame.order_len as usize);
    Some(Job { stack: given, order: order[..order_len].to_vec() })
}

#[cfg(test)]
#[path = "parallel_tests.rs"]
mod tests;
