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
use super::searcher::{Advance, Frame, Searcher, SharedTables};
use super::states::lock;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::model::Model;
use crate::verdict::Limit;

/// A stack of open branches, and the order that leads to the last of them.
struct Job<const W: usize> {
    stack: Vec<Frame<W>>,
    order: Vec<u32>,
}

/// Why the search ended.
enum End {
    /// A linearization.
    Checked(Vec<u32>),
    /// This limit.
    Over(Limit),
    /// Nothing is left to search.
    NothingLeft,
}

struct Queue<const W: usize> {
    jobs: Vec<Job<W>>,
    /// Threads without a job.
    waiting: usize,
    end: Option<End>,
}

/// The state that the threads share.
struct Pool<M: Model, const W: usize> {
    tables: SharedTables<M, W>,
    /// Bytes that the threads hold for themselves.
    own_memory: AtomicUsize,
    steps: AtomicU64,
    furthest: AtomicU32,
    queue: Mutex<Queue<W>>,
    /// A job or the end has come.
    changed: Condvar,
    /// More threads wait than jobs lie in the queue.
    wanted: AtomicBool,
    /// There is an end.
    ended: AtomicBool,
    threads: usize,
}

/// Continues a search that has this stack, on all threads of the budget.
pub(super) fn resume<M: Model, const W: usize>(
    alone: Searcher<'_, M, W>,
    stack: Vec<Frame<W>>,
    budget: &Budget<'_>,
) -> Search {
    let Searcher {
        model,
        entries,
        plan,
        states,
        seen,
        hasher,
        order,
        steps,
        furthest,
        longest,
        ..
    } = alone;
    let pool = Pool {
        tables: SharedTables::new(states.into_interner()),
        own_memory: AtomicUsize::new(0),
        steps: AtomicU64::new(steps),
        furthest: AtomicU32::new(furthest),
        queue: Mutex::new(Queue { jobs: vec![Job { stack, order }], waiting: 0, end: None }),
        changed: Condvar::new(),
        wanted: AtomicBool::new(false),
        ended: AtomicBool::new(false),
        threads: budget.threads,
    };
    for at in seen.into_all() {
        pool.tables.remember(&at, &hasher);
    }
    let work = || pool.work(Searcher::joining(model, entries, plan, &pool.tables), budget);
    let mut best = (furthest, longest);
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..budget.threads).map(|_| scope.spawn(work)).collect();
        let mut results = vec![work()];
        for other in others {
            results.push(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        for (furthest, longest) in results {
            if furthest > best.0 {
                best = (furthest, longest);
            }
        }
    });
    let queue = pool.queue.into_inner().unwrap_or_else(PoisonError::into_inner);
    match queue.end {
        Some(End::Checked(order)) => Search::Linearization(order),
        Some(End::Over(limit)) => {
            Search::Exhausted { limit, passed: best.0 as usize, all: plan.returns.len() }
        }
        Some(End::NothingLeft) => {
            assert!(queue.jobs.is_empty(), "no branch is left out of a refutation");
            plan.none(best.0, best.1)
        }
        None => unreachable!("threads stop at an end only"),
    }
}

impl<M: Model, const W: usize> Pool<M, W> {
    /// One thread's work; returns how far it came, and by which order.
    fn work(&self, mut searcher: Searcher<'_, M, W>, budget: &Budget<'_>) -> (u32, Vec<u32>) {
        let _guard = PanicGuard(self);
        let (mut looked, mut held, mut bytes) = (0, 0, 0);
        while let Some(Job { mut stack, order }) = self.take() {
            searcher.order = order;
            searcher.states.catch_up();
            while !stack.is_empty() {
                if self.ended.load(Ordering::Relaxed) {
                    return (searcher.furthest, searcher.longest);
                }
                let large = searcher.states.bytes() > bytes + budget.memory_max / 64 / self.threads;
                if searcher.steps >= looked + STEPS_BETWEEN_LOOKS || large {
                    let memory = searcher.memory() + stack.capacity() * size_of::<Frame<W>>();
                    self.look(&searcher, searcher.steps - looked, held, memory, budget);
                    (looked, held, bytes) = (searcher.steps, memory, searcher.states.bytes());
                }
                if self.wanted.load(Ordering::Relaxed)
                    && let Some(job) = split(&mut stack, &searcher.order, searcher.plan)
                {
                    self.give(job);
                }
                if searcher.advance(&mut stack) == Advance::Done {
                    self.end(End::Checked(std::mem::take(&mut searcher.order)));
                }
            }
        }
        (searcher.furthest, searcher.longest)
    }

    /// Adds up what all threads have spent, and ends the search if it is too much. `held` are the
    /// bytes this thread held at its last look, `holds` those it holds now.
    fn look(
        &self,
        searcher: &Searcher<'_, M, W>,
        steps: u64,
        held: usize,
        holds: usize,
        budget: &Budget<'_>,
    ) {
        let steps = self.steps.fetch_add(steps, Ordering::Relaxed) + steps;
        self.own_memory.fetch_add(holds, Ordering::Relaxed);
        self.own_memory.fetch_sub(held, Ordering::Relaxed);
        let memory = self.tables.memory() + self.own_memory.load(Ordering::Relaxed);
        if let Some(limit) = budget.over(steps, memory) {
            self.end(End::Over(limit));
        }
        let furthest =
            self.furthest.fetch_max(searcher.furthest, Ordering::Relaxed).max(searcher.furthest);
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
        if queue.end.is_none() || matches!(end, End::Checked(_)) {
            queue.end = Some(end);
        }
        self.ended.store(true, Ordering::Relaxed);
        self.changed.notify_all();
    }
}

/// Ends the others when a model panics on this thread: they would wait for its jobs for ever.
struct PanicGuard<'a, M: Model, const W: usize>(&'a Pool<M, W>);

impl<M: Model, const W: usize> Drop for PanicGuard<'_, M, W> {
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
    let (mut given, mut kept) = (Vec::new(), Vec::new());
    for (i, frame) in stack.drain(..).enumerate() {
        if i % 2 == 0 { given.push(frame) } else { kept.push(frame) }
    }
    *stack = kept;
    let length = given.last().map_or(0, |frame| frame.order as usize);
    Some(Job { stack: given, order: order[..length].to_vec() })
}

#[cfg(test)]
#[path = "parallel_tests.rs"]
mod tests;
