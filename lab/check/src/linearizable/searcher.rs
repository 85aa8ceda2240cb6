//! One thread's part of the [`search`](super::search) for a linearization: configurations, and the
//! rules that expand them.

use std::hash::BuildHasher;
use std::mem::take;
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};

use super::entry::{Entry, Search};
use super::plan::Plan;
use super::states::{Interner, NONE, States, lock};
use super::tables::{Visited, remember, table_bytes};
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::model::Model;

/// So many that threads seldom meet at one.
const SHARDS: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Configuration<const W: usize> {
    level: u32,
    state: u32,
    /// The state before the last operation, if its outcome is unknown (rule 3), else `NONE`.
    before: u32,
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
}

impl<const W: usize> Frame<W> {
    /// Whether it has unexplored branches.
    pub(super) fn is_open(&self, plan: &Plan) -> bool {
        (self.branch as usize) < plan.branches(self.at.level)
    }
}

/// A configuration that is being expanded.
pub(super) struct Frame<const W: usize> {
    at: Configuration<W>,
    /// The next branch: first the open entries, then the classes of unknown outcome.
    branch: u32,
    /// How long the order was when we came here.
    pub(super) order: u32,
}

/// The search of one thread.
pub(super) struct Searcher<'a, M: Model, const W: usize> {
    pub(super) model: &'a M,
    pub(super) entries: &'a [Entry<'a, M>],
    pub(super) plan: &'a Plan,
    pub(super) states: States<'a, M>,
    /// What was met before, in a search alone.
    pub(super) seen: Visited<Configuration<W>>,
    /// What all threads of a parallel search know.
    shared: Option<&'a SharedTables<M, W>>,
    pub(super) hasher: FixedState,
    /// For each read, once asked for: the changes that could make it come true from anywhere.
    resets: HashMap<u32, Vec<u32>, FixedState>,
    /// The entries placed on the way to the configuration in hand.
    pub(super) order: Vec<u32>,
    pub(super) steps: u64,
    /// Completions passed at best.
    pub(super) furthest: u32,
    /// The order that passed them first.
    pub(super) longest: Vec<u32>,
}

enum Settled {
    /// Every completion is behind us.
    Done,
    /// Branch from here.
    New,
    /// Met before.
    Seen,
}

/// The result of one more branch.
#[derive(PartialEq, Eq)]
pub(super) enum Advance {
    /// Every completion is behind us; the order is the searcher's.
    Done,
    /// Not yet.
    Open,
}

impl<'a, M: Model, const W: usize> Searcher<'a, M, W> {
    pub(super) fn new(model: &'a M, entries: &'a [Entry<'a, M>], plan: &'a Plan) -> Self {
        Searcher {
            model,
            entries,
            plan,
            states: States::new(plan.classes, None),
            seen: Visited::new(),
            shared: None,
            hasher: FixedState::default(),
            resets: HashMap::default(),
            order: Vec::new(),
            steps: 0,
            furthest: 0,
            longest: Vec::new(),
        }
    }

    /// One of the threads of a parallel search.
    pub(super) fn joining(
        model: &'a M,
        entries: &'a [Entry<'a, M>],
        plan: &'a Plan,
        shared: &'a SharedTables<M, W>,
    ) -> Self {
        let states = States::new(plan.classes, Some(&shared.states));
        Searcher { states, shared: Some(shared), ..Searcher::new(model, entries, plan) }
    }

    /// Searches on this thread. If others should join in after `alone` steps, returns the stack to
    /// continue with.
    pub(super) fn run(
        &mut self,
        alone: u64,
        budget: &Budget<'_>,
    ) -> ControlFlow<Search, Vec<Frame<W>>> {
        let state = self.states.intern(self.model.initial());
        let mut first = Configuration { level: 0, state, before: NONE, placed: [0; W] };
        if let Settled::Done = self.settle(&mut first) {
            return ControlFlow::Break(Search::Linearization(take(&mut self.order)));
        }
        let mut stack = vec![Frame { at: first, branch: 0, order: self.order.len() as u32 }];
        let mut next_look = STEPS_BETWEEN_LOOKS;
        let mut held = 0;
        let alone = if budget.threads > 1 { alone } else { u64::MAX };
        while !stack.is_empty() {
            // Large states can fill the memory between two looks.
            if self.steps >= next_look || self.states.bytes() > held + budget.memory_max / 64 {
                next_look = self.steps + STEPS_BETWEEN_LOOKS;
                held = self.states.bytes();
                let memory = self.memory() + stack.capacity() * size_of::<Frame<W>>();
                if let Some(limit) = budget.over(self.steps, memory) {
                    return ControlFlow::Break(Search::Exhausted {
                        limit,
                        passed: self.furthest as usize,
                        all: self.plan.returns.len(),
                    });
                }
                budget.watcher.progress(
                    "search",
                    u64::from(self.furthest),
                    self.plan.returns.len() as u64,
                );
            }
            if self.steps >= alone {
                return ControlFlow::Continue(stack);
            }
            if self.advance(&mut stack) == Advance::Done {
                return ControlFlow::Break(Search::Linearization(take(&mut self.order)));
            }
        }
        ControlFlow::Break(self.plan.none(self.furthest, take(&mut self.longest)))
    }

    /// Goes into the next branch of the last frame, which leaves the stack when it has none.
    #[inline]
    pub(super) fn advance(&mut self, stack: &mut Vec<Frame<W>>) -> Advance {
        let Some(frame) = stack.last_mut() else { return Advance::Open };
        self.order.truncate(frame.order as usize);
        let (at, branch) = (frame.at, frame.branch);
        frame.branch += 1;
        let Some(mut to) = self.branch(&at, branch) else {
            if branch as usize >= self.plan.branches(at.level) {
                stack.pop();
            }
            return Advance::Open;
        };
        match self.settle(&mut to) {
            Settled::Done => return Advance::Done,
            Settled::New => stack.push(Frame { at: to, branch: 0, order: self.order.len() as u32 }),
            Settled::Seen => {}
        }
        Advance::Open
    }

    /// The configuration after placing the entry that branch number `branch` stands for, if it may
    /// be placed.
    fn branch(&mut self, at: &Configuration<W>, branch: u32) -> Option<Configuration<W>> {
        let open = self.plan.open_at(at.level);
        let (entry, unknown) = match open.get(branch as usize) {
            Some(&entry) => (entry, false),
            None => {
                let class = self.plan.optional.get(branch as usize - open.len())?;
                let &(from, entry) = class
                    .iter()
                    .find(|&&(_, entry)| !at.has(self.plan.entries.slot[entry as usize]))?;
                if from > at.level {
                    return None;
                }
                (entry, true)
            }
        };
        let slot = self.plan.entries.slot[entry as usize];
        if at.has(slot) {
            return None;
        }
        self.steps += 1;
        let class = self.plan.entries.class[entry as usize];
        let to = self.states.step(self.model, at.state, class, &self.entries[entry as usize]);
        if to == NONE || (unknown && to == at.state) {
            return None;
        }
        if at.before != NONE
            && self.states.step(self.model, at.before, class, &self.entries[entry as usize]) == to
        {
            return None;
        }
        let mut next = *at;
        next.set(slot);
        next.state = to;
        next.before = if unknown { at.state } else { NONE };
        self.order.push(entry);
        Some(next)
    }

    /// Puts behind us every completion that can be, places what only reads (rule 1), and looks
    /// whether we have been here.
    fn settle(&mut self, at: &mut Configuration<W>) -> Settled {
        loop {
            if at.level > self.furthest {
                self.furthest = at.level;
                self.longest.clone_from(&self.order);
            }
            let Some(&returning) = self.plan.returns.get(at.level as usize) else {
                return Settled::Done;
            };
            let slot = self.plan.entries.slot[returning as usize];
            if at.has(slot) {
                at.clear(slot);
                at.level += 1;
                continue;
            }
            let mut placed = false;
            for &entry in self.plan.open_at(at.level) {
                let slot = self.plan.entries.slot[entry as usize];
                if !self.plan.entries.pure[entry as usize] || at.has(slot) {
                    continue;
                }
                self.steps += 1;
                let class = self.plan.entries.class[entry as usize];
                if self.states.step(self.model, at.state, class, &self.entries[entry as usize])
                    == at.state
                {
                    at.set(slot);
                    at.before = NONE;
                    self.order.push(entry);
                    placed = true;
                }
            }
            if !placed {
                break;
            }
        }
        if self.is_dead_end(at) {
            return Settled::Seen;
        }
        let new = match self.shared {
            Some(shared) => shared.remember(at, &self.hasher),
            None => self.seen.remember(*at, &self.hasher),
        };
        if new { Settled::New } else { Settled::Seen }
    }

    /// Whether the next read to complete, of those not placed, cannot come true any more.
    fn is_dead_end(&mut self, at: &Configuration<W>) -> bool {
        let mut level = at.level;
        let read = loop {
            level = self.plan.next_read[level as usize];
            if level == NONE {
                return false;
            }
            let read = self.plan.returns[level as usize];
            if !self.is_placed(at, read) {
                break read;
            }
            level += 1;
        };
        let entry = &self.entries[read as usize];
        let Some(reply) = entry.reply else { return false };
        let model = self.model;
        if model.can_lead_to(self.states.get(at.state), entry.call, reply) {
            return false;
        }
        if !self.resets.contains_key(&read) {
            let helps = |&change: &u32| {
                let other = &self.entries[change as usize];
                other.invoked <= entry.completed && model.resets_to(other.call, entry.call, reply)
            };
            let resets = self.plan.changes.iter().copied().filter(helps).collect();
            self.resets.insert(read, resets);
        }
        self.resets[&read].iter().all(|&change| self.is_placed(at, change))
    }

    /// Whether an entry has been placed, wherever it completes.
    fn is_placed(&self, at: &Configuration<W>, entry: u32) -> bool {
        let level = self.plan.entries.level[entry as usize];
        if level < at.level {
            return true;
        }
        // Its slot is its own from its invocation on; before that another may hold it.
        let now = self.plan.returns[at.level as usize];
        let invoked = self.entries[entry as usize].invoked <= self.entries[now as usize].completed;
        invoked && at.has(self.plan.entries.slot[entry as usize])
    }

    pub(super) fn memory(&self) -> usize {
        self.seen.memory() + self.states.memory() + self.order.capacity() * 8
    }
}

/// The states and configurations that any thread of a parallel search has met.
pub(super) struct SharedTables<M: Model, const W: usize> {
    states: Mutex<Interner<M>>,
    seen: Vec<Mutex<HashTable<Configuration<W>>>>,
    /// Bytes that `seen` holds.
    seen_memory: AtomicUsize,
}

impl<M: Model, const W: usize> SharedTables<M, W> {
    pub(super) fn new(states: Interner<M>) -> Self {
        SharedTables {
            states: Mutex::new(states),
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
        self.seen_memory.load(Ordering::Relaxed) + lock(&self.states).memory()
    }
}
