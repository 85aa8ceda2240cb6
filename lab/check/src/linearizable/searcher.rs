//! The main loop of the [`search`](super::search) for a linearization, on one thread.
//!
//! The search is depth-first over configurations. Each *branch* of a configuration places one more
//! open entry. The searcher then *settles* the result: it makes all moves that need no choice. The
//! stack is explicit, so that threads can split it, and so that a long history cannot overflow the
//! thread's own stack.
//!
//! States are numbers, and `NO_STATE` stands for none. The rules that prune branches are explained
//! where they apply, with the numbers that they have in `search.rs`.

use std::mem::take;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::configuration::Configuration;
use super::entry::Search;
use super::plan::{NO_STAGE, Plan};
use super::states::{NO_STATE, SharedStates, StateSpace};
use super::tables::{SharedVisited, Visited};
use super::transitions::Transitions;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};

/// Large states could fill the memory between two regular checks of the budget. So the budget is
/// also checked whenever the states have grown by the memory limit divided by this number.
pub(super) const MEMORY_CHECKS: usize = 64;

/// A configuration on the stack, whose branches are being explored.
pub(super) struct Frame<const W: usize> {
    at: Configuration<W>,
    /// The number of the next branch to explore. See [`Plan::branches`].
    next_branch: u32,
    /// How many entries of the searcher's order lead to this configuration.
    pub(super) order_len: u32,
}

impl<const W: usize> Frame<W> {
    pub(super) fn has_branches_left(&self, plan: &Plan) -> bool {
        (self.next_branch as usize) < plan.branches(self.at.stage)
    }
}

/// The furthest that a search has come. If there is no linearization, this locates the violation.
#[derive(Default)]
pub(super) struct Progress {
    /// The most completions that any order has passed.
    pub(super) stage: u32,
    /// The order that passed them first.
    pub(super) order: Vec<u32>,
}

/// What the threads of a parallel search have in common.
pub(super) struct SharedTables<'a, const W: usize> {
    pub(super) states: Box<dyn SharedStates + 'a>,
    pub(super) visited: SharedVisited<Configuration<W>>,
}

/// The search of one thread, for up to `64 * W` open entries.
pub(super) struct Searcher<'a, const W: usize> {
    pub(super) plan: &'a Plan,
    pub(super) transitions: Transitions<'a>,
    /// The visited configurations, unless the search is parallel.
    pub(super) visited: Visited<Configuration<W>>,
    /// The configurations that any thread has visited, if the search is parallel.
    shared_visited: Option<&'a SharedVisited<Configuration<W>>>,
    /// A cache of [`StateSpace::resets`], by read.
    resets: HashMap<u32, Vec<u32>, FixedState>,
    /// The entries placed on the way to the current configuration.
    pub(super) order: Vec<u32>,
    /// How often this thread has tried to place an entry. The budget limits this count.
    pub(super) steps: u64,
    pub(super) furthest: Progress,
}

/// How the search on a single thread ended.
pub(super) enum SoloRun<const W: usize> {
    Finished(Search),
    /// The search is long, and should continue from this stack on all threads.
    NeedsThreads(Vec<Frame<W>>),
}

/// The result of exploring one more branch.
#[derive(PartialEq, Eq)]
pub(super) enum Advance {
    /// All completions are passed: the searcher's order is a linearization.
    Linearized,
    /// The search continues, unless the stack is empty.
    Undecided,
}

/// What a configuration turns out to be once it is settled.
enum Settled {
    /// All completions are passed.
    Linearized,
    /// Its branches must be explored.
    New,
    /// It was visited before, or is a dead end.
    Pruned,
}

impl<'a, const W: usize> Searcher<'a, W> {
    pub(super) fn new(plan: &'a Plan, states: Box<dyn StateSpace<'a> + 'a>) -> Self {
        Searcher {
            plan,
            transitions: Transitions::new(states, plan.classes),
            visited: Visited::new(),
            shared_visited: None,
            resets: HashMap::default(),
            order: Vec::new(),
            steps: 0,
            furthest: Progress::default(),
        }
    }

    /// A searcher for one of the threads of a parallel search.
    pub(super) fn joining(plan: &'a Plan, shared: &'a SharedTables<'a, W>) -> Self {
        let searcher = Searcher::new(plan, shared.states.join());
        Searcher { shared_visited: Some(&shared.visited), ..searcher }
    }

    /// Searches from the start. If the budget has more threads, it stops after `steps_alone` steps.
    pub(super) fn run(&mut self, steps_alone: u64, budget: &Budget<'_>) -> SoloRun<W> {
        let mut initial = Configuration::initial(self.transitions.initial());
        // The start may also be a dead end. It is explored all the same, which finds no order.
        if let Settled::Linearized = self.settle(&mut initial) {
            return SoloRun::Finished(Search::Linearization(take(&mut self.order)));
        }
        let mut stack = vec![self.frame(initial)];
        let steps_alone = if budget.threads > 1 { steps_alone } else { u64::MAX };
        let growth_between_checks = budget.memory_max / MEMORY_CHECKS;
        let mut next_check = STEPS_BETWEEN_LOOKS;
        let mut checked_bytes = 0;
        while !stack.is_empty() {
            let has_grown = self.transitions.state_bytes() > checked_bytes + growth_between_checks;
            if self.steps >= next_check || has_grown {
                next_check = self.steps + STEPS_BETWEEN_LOOKS;
                checked_bytes = self.transitions.state_bytes();
                if let Some(limit) = budget.over(self.steps, self.memory(stack.capacity())) {
                    return SoloRun::Finished(self.plan.exhausted(limit, self.furthest.stage));
                }
                let completions = self.plan.completions.len() as u64;
                budget.watcher.progress("search", u64::from(self.furthest.stage), completions);
            }
            if self.steps >= steps_alone {
                return SoloRun::NeedsThreads(stack);
            }
            if self.advance(&mut stack) == Advance::Linearized {
                return SoloRun::Finished(Search::Linearization(take(&mut self.order)));
            }
        }
        SoloRun::Finished(self.plan.refuted(self.furthest.stage, take(&mut self.furthest.order)))
    }

    /// Explores the next branch of the top frame, or pops that frame if it has no branch left.
    #[inline]
    pub(super) fn advance(&mut self, stack: &mut Vec<Frame<W>>) -> Advance {
        // The callers stop at an empty stack, so there is always a frame.
        let Some(frame) = stack.last_mut() else { return Advance::Undecided };
        let Frame { at, next_branch: branch, order_len } = *frame;
        frame.next_branch += 1;
        // Undo what the previous branch has placed.
        self.order.truncate(order_len as usize);
        let Some(mut next) = self.take_branch(&at, branch as usize) else {
            // The branch is either forbidden, or past the last one. Only the latter ends the frame.
            if branch as usize >= self.plan.branches(at.stage) {
                stack.pop();
            }
            return Advance::Undecided;
        };
        match self.settle(&mut next) {
            Settled::Linearized => return Advance::Linearized,
            Settled::New => stack.push(self.frame(next)),
            Settled::Pruned => {}
        }
        Advance::Undecided
    }

    /// A frame for the configuration that the current order leads to.
    fn frame(&self, at: Configuration<W>) -> Frame<W> {
        Frame { at, next_branch: 0, order_len: self.order.len() as u32 }
    }

    /// Places the entry that this branch stands for, and returns the next configuration. Returns
    /// `None` if there is no such branch, or if the model or a rule forbids it.
    fn take_branch(&mut self, at: &Configuration<W>, branch: usize) -> Option<Configuration<W>> {
        let open = self.plan.open_at(at.stage);
        // The first branches are the open entries. Each further branch is a class of entries of
        // unknown outcome.
        let is_unknown = branch >= open.len();
        let entry =
            if is_unknown { self.next_unknown(at, branch - open.len())? } else { open[branch] };
        let slot = self.plan.entries.slot[entry as usize];
        if at.has_placed(slot) {
            return None;
        }
        self.steps += 1;
        let state = self.state_after(at.state, entry);
        if state == NO_STATE {
            return None;
        }
        // An entry of unknown outcome need not be placed. If it has no effect now, keep it for
        // later.
        if is_unknown && state == at.state {
            return None;
        }
        // Rule 3: drop the branch if the previous entry has an unknown outcome, and makes no
        // difference to this one. For example, a write of 1 of unknown outcome is overwritten at
        // once by a write of 2. Another branch places only the write of 2, and reaches the same
        // state with the write of 1 still available. `state_before_unknown` is the state before the
        // previous entry if that entry has an unknown outcome, and `NO_STATE` otherwise.
        let previous_is_needless = at.state_before_unknown != NO_STATE
            && self.state_after(at.state_before_unknown, entry) == state;
        if previous_is_needless {
            return None;
        }
        let mut next = *at;
        next.place(slot);
        next.state = state;
        next.state_before_unknown = if is_unknown { at.state } else { NO_STATE };
        self.order.push(entry);
        Some(next)
    }

    /// The entry to try for a class of unknown outcome; `None` if there is no such class, or if all
    /// its entries are placed or not yet invoked.
    ///
    /// Rule 2: only the earliest unplaced entry is tried, because it can stand in for any later
    /// one. Trying the others too would turn k equal entries into 2^k configurations.
    fn next_unknown(&self, at: &Configuration<W>, class: usize) -> Option<u32> {
        let slots = &self.plan.entries.slot;
        let class = self.plan.unknown_classes.get(class)?;
        let earliest =
            class.iter().find(|unknown| !at.has_placed(slots[unknown.entry as usize]))?;
        if earliest.open_from <= at.stage { Some(earliest.entry) } else { None }
    }

    /// The state after `entry`; [`NO_STATE`] if its reply is impossible in the state `from`.
    #[inline]
    fn state_after(&mut self, from: u32, entry: u32) -> u32 {
        self.transitions.step(from, self.plan.entries.class[entry as usize], entry)
    }

    /// Makes the moves that need no choice: it passes the completions of placed entries, and places
    /// reads. Then it records the configuration as visited.
    fn settle(&mut self, at: &mut Configuration<W>) -> Settled {
        loop {
            // Progress is recorded before any pruning, because a dead end has come this far too.
            if at.stage > self.furthest.stage {
                self.furthest.stage = at.stage;
                self.furthest.order.clone_from(&self.order);
            }
            let Some(&completing) = self.plan.completions.get(at.stage as usize) else {
                return Settled::Linearized;
            };
            let slot = self.plan.entries.slot[completing as usize];
            if at.has_placed(slot) {
                at.pass_completion(slot);
                continue;
            }
            // The completing entry may be among these reads, so the loop tests it again.
            let placed_any = self.place_reads(at);
            if !placed_any {
                break;
            }
        }
        if self.is_dead_end(at) {
            return Settled::Pruned;
        }
        let is_new = match self.shared_visited {
            Some(shared) => shared.insert(*at),
            None => self.visited.insert(*at),
        };
        if is_new { Settled::New } else { Settled::Pruned }
    }

    /// Rule 1: places every open read that agrees with the state. Returns whether there was one.
    ///
    /// This needs no branch, because a linearization that places such a read later stays valid if
    /// the read is moved here. The read is open, so everything that must precede it is placed, and
    /// it changes no state, so no other entry notices the move. Branching would turn k such reads
    /// into 2^k configurations.
    fn place_reads(&mut self, at: &mut Configuration<W>) -> bool {
        let mut placed_any = false;
        for &entry in self.plan.open_at(at.stage) {
            let slot = self.plan.entries.slot[entry as usize];
            if !self.plan.entries.reads_only[entry as usize] || at.has_placed(slot) {
                continue;
            }
            self.steps += 1;
            // A read leaves the state as it is if its reply agrees, and gives `NO_STATE` if not.
            if self.state_after(at.state, entry) == at.state {
                at.place(slot);
                // The read may have seen the effect of the previous entry. Rule 3 must then not
                // drop that entry as needless, even if the next entry overwrites it.
                at.state_before_unknown = NO_STATE;
                self.order.push(entry);
                placed_any = true;
            }
        }
        placed_any
    }

    /// The look-ahead: whether the next read has become impossible, because the state cannot lead
    /// to its reply and every entry that could reset the state is placed already. Without this, the
    /// search would notice only at the read's completion, after trying all orders in between.
    fn is_dead_end(&mut self, at: &Configuration<W>) -> bool {
        let Some(read) = self.next_unplaced_read(at) else { return false };
        let states = self.transitions.states();
        // For example, appends can turn the text "a" into a reply of "ab". For a reply of "b" it
        // takes a reset, such as a write of "b".
        if states.can_lead_to(at.state, read) {
            return false;
        }
        let plan = self.plan;
        let resets = self.resets.entry(read).or_insert_with(|| states.resets(&plan.changes, read));
        resets.iter().all(|&reset| at.has_placed_entry(plan, reset))
    }

    /// Of the reads that are not placed, the one that completes first. For a long history the plan
    /// lists no reads, which turns the look-ahead off.
    fn next_unplaced_read(&self, at: &Configuration<W>) -> Option<u32> {
        let mut stage = self.plan.next_read[at.stage as usize];
        while stage != NO_STAGE {
            let read = self.plan.completions[stage as usize];
            if !at.has_placed_entry(self.plan, read) {
                return Some(read);
            }
            stage = self.plan.next_read[stage as usize + 1];
        }
        None
    }

    /// The bytes that this thread holds, if its stack has room for `frames` frames.
    pub(super) fn memory(&self, frames: usize) -> usize {
        // The order counts twice, because `furthest` has a copy.
        let orders = 2 * self.order.capacity() * size_of::<u32>();
        let stack = frames * size_of::<Frame<W>>();
        self.visited.memory() + self.transitions.memory() + orders + stack
    }
}
