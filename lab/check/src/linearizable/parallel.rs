//! Parallel search for a linearization.
//!
//! The [`search`](super::search) of most keys ends quickly. A longer one continues here with its
//! present stack, on all threads. A job is a stack of open branches with the order that leads to
//! them. Each thread takes a job, searches it as a single thread would, and while another thread is
//! idle gives away every other open branch.
//!
//! Threads share the visited configurations, in shards with a lock each, and the numbering of the
//! states, of which each thread keeps a copy. Steps and memory are counted over all threads and
//! shards together.
//!
//! Why the verdict equals that of a single thread: the thread that first visits a configuration
//! records it and has it on its stack, so each is expanded exactly once. If a branch succeeds there
//! is a linearization. If all threads are idle and no job is left, every reachable configuration
//! has been expanded, and there is none. What can be reached does not depend on the order of
//! visits, so the completion that none gets past is the same one too. What may differ from run to
//! run: which linearization is found, which longest order is shown, and, where a budget runs out,
//! how far the search had come (so also whether it was decided just before).
//!
//! Lowe ("Testing for linearizability", 2017) and Horn and Kroening (FORTE 2015) search on one
//! thread. The way of sharing work is the plain one of parallel depth-first search (Rao and Kumar,
//! 1987): split the stack.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};

use super::entry::Search;
use super::plan::Plan;
use super::searcher::{Advance, Frame, Progress, Searcher, SharedTables};
use super::states::lock;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::verdict::Limit;

/// A stack of open branches, and the order that leads to the last of them.
struct Job<const W: usize> {
    stack: Vec<Frame<W>>,
    order: Vec<u32>,
}

/// Why the search ended.
enum End {
    /// A thread has found this order.
    Linearization(Vec<u32>),
    /// The budget ran out.
    Over(Limit),
    /// Nothing is left to search.
    NothingLeft,
}

/// What one thread has used of the budget.
#[derive(Default)]
struct Usage {
    steps: u64,
    /// All bytes that the thread holds.
    memory: usize,
    /// The part of `memory` that the thread watches between two reports.
    state_bytes: usize,
}

/// The jobs that no thread has taken yet, and the result once there is one.
struct Queue<const W: usize> {
    jobs: Vec<Job<W>>,
    /// Threads without a job.
    waiting: usize,
    end: Option<End>,
}

/// The state that the threads share.
struct Pool<'a, const W: usize> {
    tables: SharedTables<'a, W>,
    /// Bytes that the threads hold for themselves.
    own_memory: AtomicUsize,
    steps: AtomicU64,
    furthest: AtomicU32,
    queue: Mutex<Queue<W>>,
    /// A job or the end has come.
    changed: Condvar,
    /// More threads wait than jobs lie in the queue.
    wanted: AtomicBool,
    /// Whether the queue has its `end`. Threads read this at every step, without the lock.
    ended: AtomicBool,
    threads: usize,
}

/// Continues a search that has this stack, on all threads of the budget.
pub(super) fn resume<const W: usize>(
    alone: Searcher<'_, W>,
    stack: Vec<Frame<W>>,
    budget: &Budget<'_>,
) -> Search {
    let Searcher { plan, transitions, seen, hasher, order, steps, mut best, .. } = alone;
    let pool = Pool {
        tables: SharedTables::new(transitions.into_states().share()),
        own_memory: AtomicUsize::new(0),
        steps: AtomicU64::new(steps),
        furthest: AtomicU32::new(best.level),
        queue: Mutex::new(Queue { jobs: vec![Job { stack, order }], waiting: 0, end: None }),
        changed: Condvar::new(),
        wanted: AtomicBool::new(false),
        ended: AtomicBool::new(false),
        threads: budget.threads,
    };
    for at in seen.into_all() {
        pool.tables.remember(&at, &hasher);
    }
    let work = || pool.work(Searcher::joining(plan, &pool.tables), budget);
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..budget.threads).map(|_| scope.spawn(work)).collect();
        let mut results = vec![work()];
        for other in others {
            results.push(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        for progress in results {
            if progress.level > best.level {
                best = progress;
            }
        }
    });
    let queue = pool.queue.into_inner().unwrap_or_else(PoisonError::into_inner);
    match queue.end {
        Some(End::Linearization(order)) => Search::Linearization(order),
        Some(End::Over(limit)) => plan.exhausted(limit, best.level),
        Some(End::NothingLeft) => {
            assert!(queue.jobs.is_empty(), "no branch is left out of a refutation");
            plan.none(best.level, best.order)
        }
        None => unreachable!("threads stop at an end only"),
    }
}

impl<const W: usize> Pool<'_, W> {
    /// Takes jobs and searches them until the search ends. Returns how far this thread came.
    fn work(&self, mut searcher: Searcher<'_, W>, budget: &Budget<'_>) -> Progress {
        let _guard = PanicGuard(self);
        // Large states can fill the memory between two regular looks at the budget.
        let growth_max = budget.memory_max / 64 / self.threads;
        let mut reported = Usage::default();
        while let Some(Job { mut stack, order }) = self.take() {
            searcher.order = order;
            searcher.transitions.catch_up();
            while !stack.is_empty() {
                if self.ended.load(Ordering::Relaxed) {
                    return searcher.best;
                }
                let state_bytes = searcher.transitions.state_bytes();
                let has_grown = state_bytes > reported.state_bytes + growth_max;
                if searcher.steps >= reported.steps + STEPS_BETWEEN_LOOKS || has_grown {
                    let memory = searcher.memory(stack.capacity());
                    let usage = Usage { steps: searcher.steps, memory, state_bytes };
                    self.check_budget(&searcher, &reported, &usage, budget);
                    reported = usage;
                }
                if self.wanted.load(Ordering::Relaxed) {
                    let job = split(&mut stack, &searcher.order, searcher.plan);
                    if let Some(job) = job {
                        self.give(job);
                    }
                }
                let outcome = searcher.advance(&mut stack);
                if outcome == Advance::Done {
                    self.end(End::Linearization(std::mem::take(&mut searcher.order)));
                }
            }
        }
        searcher.best
    }

    /// Adds a thread's usage since its last report to the totals, and ends the search if those
    /// exceed the budget.
    fn check_budget(
        &self,
        searcher: &Searcher<'_, W>,
        reported: &Usage,
        usage: &Usage,
        budget: &Budget<'_>,
    ) {
        let new_steps = usage.steps - reported.steps;
        let steps = self.steps.fetch_add(new_steps, Ordering::Relaxed) + new_steps;
        self.own_memory.fetch_add(usage.memory, Ordering::Relaxed);
        self.own_memory.fetch_sub(reported.memory, Ordering::Relaxed);
        let memory = self.tables.memory() + self.own_memory.load(Ordering::Relaxed);
        if let Some(limit) = budget.over(steps, memory) {
            self.end(End::Over(limit));
        }
        let furthest = self
            .furthest
            .fetch_max(searcher.best.level, Ordering::Relaxed)
            .max(searcher.best.level);
        budget.watcher.progress("search", u64::from(furthest), searcher.plan.returns.len() as u64);
    }

    /// The next job; waits for one while others still search, and `None` when the search is over.
    fn take(&self) -> Option<Job<W>> {
        let mut queue = lock(&self.queue);
        loop {
            if queue.end.is_some() {
                return None;
            }
            if let Some(job) = queue.jobs.pop() {
                self.update_wanted(&queue);
                return Some(job);
            }
            queue.waiting += 1;
            // Only a thread with a job can create another job.
            if queue.waiting == self.threads {
                drop(queue);
                self.end(End::NothingLeft);
                return None;
            }
            self.update_wanted(&queue);
            queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
            queue.waiting -= 1;
        }
    }

    fn give(&self, job: Job<W>) {
        let mut queue = lock(&self.queue);
        queue.jobs.push(job);
        self.update_wanted(&queue);
        self.changed.notify_one();
    }

    fn update_wanted(&self, queue: &Queue<W>) {
        self.wanted.store(queue.waiting > queue.jobs.len(), Ordering::Relaxed);
    }

    /// Ends the search on all threads. A linearization counts even if a limit was reached at the
    /// same time.
    fn end(&self, end: End) {
        let mut queue = lock(&self.queue);
        if queue.end.is_none() || matches!(end, End::Linearization(_)) {
            queue.end = Some(end);
        }
        self.ended.store(true, Ordering::Relaxed);
        self.changed.notify_all();
    }
}

/// Ends the others when a model panics on this thread: they would wait for its jobs for ever.
struct PanicGuard<'a, const W: usize>(&'a Pool<'a, W>);

impl<const W: usize> Drop for PanicGuard<'_, W> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.end(End::Over(Limit::Cancelled));
        }
    }
}

/// Takes every other open branch off a stack, the first included: those near the root lead to most.
fn split<const W: usize>(stack: &mut Vec<Frame<W>>, order: &[u32], plan: &Plan) -> Option<Job<W>> {
    stack.retain(|frame| frame.is_open(plan));
    if stack.len() < 2 {
        return None;
    }
    let mut given = Vec::new();
    let mut kept = Vec::new();
    for (i, frame) in stack.drain(..).enumerate() {
        if i % 2 == 0 { given.push(frame) } else { kept.push(frame) }
    }
    *stack = kept;
    let length = given.last().map_or(0, |frame| frame.order_len as usize);
    Some(Job { stack: given, order: order[..length].to_vec() })
}

#[cfg(test)]
#[path = "parallel_tests.rs"]
mod tests;
