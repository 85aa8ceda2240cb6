//! One thread's part of the [`search`](super::search) for a linearization: configurations, and the
//! rules that expand them.
//!
//! The search is depth-first, with a stack of its own so that threads can split it. The numbers of
//! the rules are those in the opening of `search.rs`.

use std::hash::BuildHasher;
use std::mem::take;
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};

use super::entry::Search;
use super::plan::Plan;
use super::states::{NONE, SharedStates, StateSpace, lock};
use super::tables::{Visited, remember, table_bytes};
use super::transitions::Transitions;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};

/// The parts of the shared table of configurations: so many that threads seldom want the same lock.
const SHARDS: usize = 256;

/// A point of the search. Orders that lead to the same configuration have the same continuations.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Configuration<const W: usize> {
    /// How many completions have been passed.
    level: u32,
    /// The number of the model's state.
    state: u32,
    /// The state before the last operation, if its outcome is unknown (rule 3), else `NONE`.
    before: u32,
    /// The open entries that have been placed, as one bit for each slot.
    placed: [u64; W],
}

impl<const W: usize> Configuration<W> {
    fn has(&self, slot: u16) -> bool {
        self.placed[slot as usize / 64] & (1 << (slot % 64)) != 0
    }

    fn set(&mut self, slot: u16) {
        self.placed[slot as usize / 64] |= 1 << (slot % 64);
    }

    fn clear(&mut self, slot: u16) {
        self.placed[slot as usize / 64] &= !(1 << (slot % 64));
    }

    /// Whether an entry has been placed. The entry need not be open at this level.
    fn is_placed(&self, plan: &Plan, entry: u32) -> bool {
        let entry = entry as usize;
        if plan.entries.level[entry] < self.level {
            return true;
        }
        // Before the entry's invocation its slot may belong to another entry.
        let now = plan.entries.completed[plan.returns[self.level as usize] as usize];
        plan.entries.invoked[entry] <= now && self.has(plan.entries.slot[entry])
    }
}

/// A configuration that is being expanded.
pub(super) struct Frame<const W: usize> {
    at: Configuration<W>,
    /// The next branch: first the open entries, then the classes of unknown outcome.
    branch: u32,
    /// How many entries of the searcher's order lead to this configuration.
    pub(super) order_len: u32,
}

impl<const W: usize> Frame<W> {
    /// Whether the frame has unexplored branches.
    pub(super) fn is_open(&self, plan: &Plan) -> bool {
        (self.branch as usize) < plan.branches(self.at.level)
    }
}

/// The furthest that a search has come.
#[derive(Default)]
pub(super) struct Progress {
    /// The most completions that any order has passed.
    pub(super) level: u32,
    /// The order that passed them first.
    pub(super) order: Vec<u32>,
}

/// The search of one thread, for up to `64 * W` open entries.
pub(super) struct Searcher<'a, const W: usize> {
    pub(super) plan: &'a Plan,
    pub(super) transitions: Transitions<'a>,
    /// The visited configurations, unless the search is parallel.
    pub(super) seen: Visited<Configuration<W>>,
    /// What all threads of a parallel search know.
    shared: Option<&'a SharedTables<'a, W>>,
    pub(super) hasher: FixedState,
    /// A cache of [`StateSpace::resets`], by read.
    resets: HashMap<u32, Vec<u32>, FixedState>,
    /// The entries placed on the way to the current configuration.
    pub(super) order: Vec<u32>,
    /// How often this thread has tried to place an entry.
    pub(super) steps: u64,
    pub(super) best: Progress,
}

/// What becomes of a configuration once its forced moves are made.
enum Prospect {
    /// All completions are passed.
    Done,
    /// Its branches must be explored.
    New,
    /// It was visited before, or is a dead end.
    Pruned,
}

/// The result of one more branch.
#[derive(PartialEq, Eq)]
pub(super) enum Advance {
    /// All completions are passed: the searcher's order is a linearization.
    Done,
    /// The search continues, unless the stack is empty.
    Open,
}

impl<'a, const W: usize> Searcher<'a, W> {
    pub(super) fn new(plan: &'a Plan, states: Box<dyn StateSpace<'a> + 'a>) -> Self {
        Searcher {
            plan,
            transitions: Transitions::new(states, plan.classes),
            seen: Visited::new(),
            shared: None,
            hasher: FixedState::default(),
            resets: HashMap::default(),
            order: Vec::new(),
            steps: 0,
            best: Progress::default(),
        }
    }

    /// One of the threads of a parallel search.
    pub(super) fn joining(plan: &'a Plan, shared: &'a SharedTables<'a, W>) -> Self {
        Searcher { shared: Some(shared), ..Searcher::new(plan, shared.states.join()) }
    }

    /// Searches on this thread. If others should join in after `alone` steps, returns the stack to
    /// continue with.
    pub(super) fn run(
        &mut self,
        alone: u64,
        budget: &Budget<'_>,
    ) -> ControlFlow<Search, Vec<Frame<W>>> {
        let state = self.transitions.initial();
        let mut first = Configuration { level: 0, state, before: NONE, placed: [0; W] };
        if let Prospect::Done = self.settle(&mut first) {
            return ControlFlow::Break(Search::Linearization(take(&mut self.order)));
        }
        let mut stack = vec![self.frame(first)];
        let mut next_look = STEPS_BETWEEN_LOOKS;
        let mut bytes_at_look = 0;
        let alone = if budget.threads > 1 { alone } else { u64::MAX };
        while !stack.is_empty() {
            // Large states can fill the memory between two regular looks at the budget.
            let has_grown = self.transitions.state_bytes() > bytes_at_look + budget.memory_max / 64;
            if self.steps >= next_look || has_grown {
                next_look = self.steps + STEPS_BETWEEN_LOOKS;
                bytes_at_look = self.transitions.state_bytes();
                if let Some(limit) = budget.over(self.steps, self.memory(stack.capacity())) {
                    return ControlFlow::Break(self.plan.exhausted(limit, self.best.level));
                }
                let completions = self.plan.returns.len() as u64;
                budget.watcher.progress("search", u64::from(self.best.level), completions);
            }
            if self.steps >= alone {
                return ControlFlow::Continue(stack);
            }
            let outcome = self.advance(&mut stack);
            if outcome == Advance::Done {
                return ControlFlow::Break(Search::Linearization(take(&mut self.order)));
            }
        }
        ControlFlow::Break(self.plan.none(self.best.level, take(&mut self.best.order)))
    }

    /// Goes into the next branch of the last frame, which leaves the stack when it has none.
    #[inline]
    pub(super) fn advance(&mut self, stack: &mut Vec<Frame<W>>) -> Advance {
        let Some(frame) = stack.last_mut() else { return Advance::Open };
        let Frame { at, branch, order_len } = *frame;
        frame.branch += 1;
        // Undo what the previous branch has placed.
        self.order.truncate(order_len as usize);
        let Some(mut to) = self.branch(&at, branch) else {
            if branch as usize >= self.plan.branches(at.level) {
                stack.pop();
            }
            return Advance::Open;
        };
        match self.settle(&mut to) {
            Prospect::Done => return Advance::Done,
            Prospect::New => stack.push(self.frame(to)),
            Prospect::Pruned => {}
        }
        Advance::Open
    }

    /// A frame for the configuration that the current order leads to.
    fn frame(&self, at: Configuration<W>) -> Frame<W> {
        Frame { at, branch: 0, order_len: self.order.len() as u32 }
    }

    /// Places the entry that branch number `branch` stands for, and returns the next configuration.
    /// Returns `None` if the model or a rule forbids that.
    fn branch(&mut self, at: &Configuration<W>, branch: u32) -> Option<Configuration<W>> {
        let open = self.plan.open_at(at.level);
        let branch = branch as usize;
        let is_unknown = branch >= open.len();
        let entry =
            if is_unknown { self.next_unknown(at, branch - open.len())? } else { open[branch] };
        let slot = self.plan.entries.slot[entry as usize];
        if at.has(slot) {
            return None;
        }
        self.steps += 1;
        let to = self.step(at.state, entry);
        if to == NONE {
            return None;
        }
        // An entry of unknown outcome need not be placed, so it is not spent without an effect.
        if is_unknown && to == at.state {
            return None;
        }
        // Rule 3: another branch reaches this state without spending the previous entry.
        if at.before != NONE && self.step(at.before, entry) == to {
            return None;
        }
        let mut next = *at;
        next.set(slot);
        next.state = to;
        next.before = if is_unknown { at.state } else { NONE };
        self.order.push(entry);
        Some(next)
    }

    /// Rule 2: the earliest unplaced entry of a class of unknown outcome, if it has been invoked.
    fn next_unknown(&self, at: &Configuration<W>, class: usize) -> Option<u32> {
        let slots = &self.plan.entries.slot;
        let entries = self.plan.optional.get(class)?;
        let &(open_from, entry) =
            entries.iter().find(|&&(_, entry)| !at.has(slots[entry as usize]))?;
        (open_from <= at.level).then_some(entry)
    }

    /// The state after `entry`; `NONE` if its reply is impossible in the state `from`.
    #[inline]
    fn step(&mut self, from: u32, entry: u32) -> u32 {
        self.transitions.step(from, self.plan.entries.class[entry as usize], entry)
    }

    /// Makes the moves that need no choice: passes the completions of placed entries, and places
    /// reads. Then records the configuration as visited.
    fn settle(&mut self, at: &mut Configuration<W>) -> Prospect {
        loop {
            if at.level > self.best.level {
                self.best.level = at.level;
                self.best.order.clone_from(&self.order);
            }
            let Some(&returning) = self.plan.returns.get(at.level as usize) else {
                return Prospect::Done;
            };
            let slot = self.plan.entries.slot[returning as usize];
            if at.has(slot) {
                // An entry that is invoked later reuses the slot.
                at.clear(slot);
                at.level += 1;
                continue;
            }
            let placed_any = self.place_reads(at);
            if !placed_any {
                break;
            }
        }
        if self.is_dead_end(at) {
            return Prospect::Pruned;
        }
        let is_new = match self.shared {
            Some(shared) => shared.remember(at, &self.hasher),
            None => self.seen.remember(*at, &self.hasher),
        };
        if is_new { Prospect::New } else { Prospect::Pruned }
    }

    /// Rule 1: places every open read that agrees with the state. Returns whether there was one.
    fn place_reads(&mut self, at: &mut Configuration<W>) -> bool {
        let mut placed_any = false;
        for &entry in self.plan.open_at(at.level) {
            let slot = self.plan.entries.slot[entry as usize];
            if !self.plan.entries.reads_only[entry as usize] || at.has(slot) {
                continue;
            }
            self.steps += 1;
            if self.step(at.state, entry) == at.state {
                at.set(slot);
                // The read may depend on the previous entry, so rule 3 no longer applies to that.
                at.before = NONE;
                self.order.push(entry);
                placed_any = true;
            }
        }
        placed_any
    }

    /// The look-ahead: whether the next read has become impossible, because the state cannot lead
    /// to its reply and every entry that could reset the state is spent.
    fn is_dead_end(&mut self, at: &Configuration<W>) -> bool {
        let Some(read) = self.next_unplaced_read(at) else { return false };
        let states = self.transitions.states();
        if states.can_lead_to(at.state, read) {
            return false;
        }
        let plan = self.plan;
        let resets = self.resets.entry(read).or_insert_with(|| states.resets(&plan.changes, read));
        resets.iter().all(|&change| at.is_placed(plan, change))
    }

    /// Of the reads that are not placed, the one that completes first.
    fn next_unplaced_read(&self, at: &Configuration<W>) -> Option<u32> {
        let mut level = self.plan.next_read[at.level as usize];
        while level != NONE {
            let read = self.plan.returns[level as usize];
            if !at.is_placed(self.plan, read) {
                return Some(read);
            }
            level = self.plan.next_read[level as usize + 1];
        }
        None
    }

    /// The bytes that this thread holds, with a stack that has room for so many frames.
    pub(super) fn memory(&self, frames: usize) -> usize {
        let path = self.order.capacity() * 8 + frames * size_of::<Frame<W>>();
        self.seen.memory() + self.transitions.memory() + path
    }
}

/// The states and configurations that any thread of a parallel search has met.
pub(super) struct SharedTables<'a, const W: usize> {
    states: Box<dyn SharedStates + 'a>,
    seen: Vec<Mutex<HashTable<Configuration<W>>>>,
    /// Bytes that `seen` holds.
    seen_memory: AtomicUsize,
}

impl<'a, const W: usize> SharedTables<'a, W> {
    pub(super) fn new(states: Box<dyn SharedStates + 'a>) -> Self {
        SharedTables {
            states,
            seen: (0..SHARDS).map(|_| Mutex::new(HashTable::new())).collect(),
            seen_memory: AtomicUsize::new(0),
        }
    }

    /// Remembers a configuration; true for the one thread that came first.
    pub(super) fn remember(&self, at: &Configuration<W>, hasher: &FixedState) -> bool {
        let hash = hasher.hash_one(*at);
        // Tables use the lowest and the highest bits.
        let mut shard = lock(&self.seen[(hash >> 40) as usize % SHARDS]);
        let before = table_bytes::<Configuration<W>>(shard.capacity());
        let new = remember(&mut shard, *at, hash, hasher);
        let grown = table_bytes::<Configuration<W>>(shard.capacity()) - before;
        if grown > 0 {
            self.seen_memory.fetch_add(grown, Ordering::Relaxed);
        }
        new
    }

    /// Bytes of both tables.
    pub(super) fn memory(&self) -> usize {
        self.seen_memory.load(Ordering::Relaxed) + self.states.memory()
    }
}
