//! Reduces a history that is not linearizable to a small counter-example, for any model.
//!
//! An operation *meets* a state if some order tries it in that state, and its reply *fits* the
//! state if the model allows it there.
//!
//! Shrinking is delta debugging (Zeller and Hildebrandt, 2002) with conditions of our own. Removing
//! operations at will is misleading: without its write, every read is impossible. So the accused
//! operation is chosen first: the earliest reply that no order explains. A smaller history is
//! accepted only if it *fails alike*:
//! - the accused reply is still the first impossible one;
//! - the accused operation meets only states that it also meets in the whole history;
//! - if its reply fitted an earlier state, as a stale read's does, it still does.
//!
//! For example, `write 1`, `write 2`, `read 1` keeps all three. Without `write 1`, the read would
//! no longer be stale, but a read of a value that was never written. And `write 1`, `read 7` keeps
//! the write: without it, the read would meet the initial state, which it cannot meet in the whole
//! history.
//!
//! A *probe* is a search that records the states that the accused operation meets. Each trial of a
//! smaller history is a probe; two limits bound its steps, and the work of all trials. Before the
//! trials, the beginning of the history is replaced by the state that it leads to.

use std::sync::{Mutex, PoisonError};

use hashbrown::HashSet;

use super::{Operations, entry};
use crate::budget::Budget;
use crate::history::Time;
use crate::linearizable::search::{Entry, Search, search};
use crate::model::Model;
use crate::reduce::{WorkLimit, remove_chunks, without};
use crate::sort;

/// Search steps for each trial with a smaller history. A trial that needs more is rejected.
const TRIAL_STEPS_MAX: u64 = 200_000;

/// How many operations all trials together may look at. It trades the time of shrinking against the
/// size of the counter-example.
const WORK_MAX: usize = 4_000_000;

/// The few operations that show why a history is not linearizable. Numbers are indexes of the
/// operations given.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CounterExample<S> {
    /// The operations, by invocation. From [`start`](Self::start) they are not linearizable by
    /// themselves.
    pub operations: Vec<usize>,
    /// The state that earlier operations lead to; `None` if the operations start from the initial
    /// state.
    pub start: Option<S>,
    /// The operation whose reply is the first that no order explains.
    pub accused: usize,
    /// The states that it can meet in the whole history; none of them allows its reply. Empty if
    /// the budget did not suffice to find them: then nothing was shrunk, and `accused` is only
    /// where the search stopped.
    pub states: Vec<S>,
}

/// The result of a search that found no linearization. Numbers are indexes of the operations given.
pub(super) struct Failure {
    /// The operation whose completion the search could not pass.
    pub(super) accused: usize,
    /// The longest order that it found until then.
    pub(super) longest: Vec<usize>,
}

type States<S> = HashSet<S, foldhash::fast::FixedState>;

/// Finds a counter-example among `members`, the operations of one partition (one object) by
/// invocation. `first` is how their search failed. Also returns their longest order before the
/// accused operation.
pub(super) fn shrink<M: Model>(
    model: &M,
    all: &Operations<M>,
    members: &[usize],
    first: Failure,
    budget: &Budget<'_>,
) -> (CounterExample<M::State>, Vec<usize>) {
    let mut case = Case { model, all, accused: first.accused };
    // If the budget runs out, no smaller history can be compared with the whole, so the whole
    // partition is the counter-example.
    let Some((Failure { accused, longest }, states)) = case.settle_accused(members, budget) else {
        let operations = members.to_vec();
        let accused = first.accused;
        let unshrunk = CounterExample { operations, start: None, accused, states: Vec::new() };
        return (unshrunk, first.longest);
    };

    // Skip the beginning of the longest order, and start from the state that it leads to. Skipping
    // stops at the last state that the accused reply fits, because the operations after that state
    // made the reply stale. Of `write 5`, `write 1`, `write 2` and the accused `read 1`, the first
    // two are skipped, and the start is the state 1. If the reply fits no state, the whole order is
    // skipped.
    let last_fit = case.last_fit(&model.initial(), &longest);
    let skipped = &longest[..last_fit.unwrap_or(longest.len())];
    // `replay` yields at least its starting state, so the fallback goes unused.
    let after_skipped =
        replay(model, all, model.initial(), skipped).last().unwrap_or_else(|| model.initial());
    let remaining = remaining_operations::<M>(all, members, skipped, accused);

    let mut trials = Trials {
        case: &case,
        accused,
        states: &states,
        is_stale: last_fit.is_some(),
        // A trial is too short to gain from more threads.
        budget: Budget { steps_max: TRIAL_STEPS_MAX.min(budget.steps_max), threads: 1, ..*budget },
        work: WorkLimit::new(WORK_MAX, budget),
    };
    let mut operations = trials.smallest(&after_skipped, remaining);
    let mut start = None;
    // If the skipped operations lead back to the initial state, no starting state need be shown.
    if after_skipped != model.initial() {
        // For a reader, an operation is easier to follow than a starting state. So try to put the
        // last skipped change, `write 1` in the example, in place of that state. This works if the
        // change alone leads to the state, as a write does and an increment usually does not.
        let last_change = case.last_change(skipped, &after_skipped);
        let mut with_change: Vec<usize> =
            last_change.into_iter().chain(operations.iter().copied()).collect();
        // The search needs its operations in order of invocation.
        sort::by_key(&mut with_change, |&i| all[i].invoked);
        if trials.fails_alike(&model.initial(), &with_change) {
            operations = trials.smallest(&model.initial(), with_change);
        } else {
            start = Some(after_skipped);
        }
    }
    (CounterExample { operations, start, accused, states: states.into_iter().collect() }, longest)
}

/// The members that are not `skipped`, and were called in time to affect the accused reply.
fn remaining_operations<M: Model>(
    all: &Operations<M>,
    members: &[usize],
    skipped: &[usize],
    accused: usize,
) -> Vec<usize> {
    // The search got stuck at the completion of the accused operation, so it has one.
    let end = all[accused].completed().unwrap_or(Time::MAX);
    let skipped: HashSet<usize, foldhash::fast::FixedState> = skipped.iter().copied().collect();
    members.iter().copied().filter(|i| !skipped.contains(i) && all[*i].invoked <= end).collect()
}

/// The state `start`, and then the state after each operation of an order.
pub(super) fn replay<'a, M: Model>(
    model: &'a M,
    all: &'a Operations<M>,
    start: M::State,
    order: &'a [usize],
) -> impl Iterator<Item = M::State> + use<'a, M> {
    let mut order = order.iter().map(|&i| &all[i]);
    std::iter::successors(Some(start), move |state| {
        let operation = order.next()?;
        model.step(state, &operation.call, operation.reply())
    })
}

/// A history with its model, and the operation that is accused in it.
struct Case<'a, M: Model> {
    model: &'a M,
    all: &'a Operations<M>,
    accused: usize,
}

impl<M: Model> Case<'_, M> {
    /// Probes the whole partition, and corrects the accused operation if necessary. Returns `None`
    /// if the budget runs out.
    fn settle_accused(
        &mut self,
        members: &[usize],
        budget: &Budget<'_>,
    ) -> Option<(Failure, States<M::State>)> {
        let (failure, states) = self.probe(&self.model.initial(), members, budget)?;
        if failure.accused == self.accused {
            return Some((failure, states));
        }
        // The first search accused an innocent operation. That happens if the model looks ahead,
        // and so stops the search before that reply. A probe does not look ahead, so it has found
        // the right operation. But it recorded the states of the innocent one, and must run again.
        self.accused = failure.accused;
        self.probe(&self.model.initial(), members, budget)
    }

    /// Searches the `kept` operations from the state `start`. Returns how they fail, and the states
    /// that the accused operation met; `None` if they are linearizable, or the budget runs out.
    fn probe(
        &self,
        start: &M::State,
        kept: &[usize],
        budget: &Budget<'_>,
    ) -> Option<(Failure, States<M::State>)> {
        let probe =
            Probe { model: self.model, start: Mutex::new(start.clone()), met: Mutex::default() };
        let calls: Vec<(&M::Call, bool)> =
            kept.iter().map(|&i| (&self.all[i].call, i == self.accused)).collect();
        let mut entries = Vec::with_capacity(kept.len());
        for (&i, call) in kept.iter().zip(&calls) {
            let Entry { reply, invoked, completed, .. } = entry::<M>(&self.all[i]);
            entries.push(Entry { call, reply, invoked, completed });
        }
        let Search::None { stuck, longest, .. } = search(&probe, &entries, budget) else {
            return None;
        };
        // The search's numbers are indexes into `kept`.
        let longest = longest.into_iter().map(|i| kept[i as usize]).collect();
        let met = probe.met.into_inner().unwrap_or_else(PoisonError::into_inner);
        Some((Failure { accused: kept[stuck as usize], longest }, met))
    }

    /// After how many operations of an order the accused reply was last possible, if it ever was.
    fn last_fit(&self, start: &M::State, order: &[usize]) -> Option<usize> {
        let accused = &self.all[self.accused];
        let mut last_fit = None;
        for (placed, state) in replay(self.model, self.all, start.clone(), order).enumerate() {
            if self.model.step(&state, &accused.call, accused.reply()).is_some() {
                last_fit = Some(placed);
            }
        }
        last_fit
    }

    /// The last operation that changes the state, in an order that leads from the initial state to
    /// `end`. All operations after it start from `end`, so it is the last that starts from another
    /// state. Returns `None` if no operation changes the state.
    fn last_change(&self, order: &[usize], end: &M::State) -> Option<usize> {
        let states_before = replay(self.model, self.all, self.model.initial(), order);
        let mut last_change = None;
        for (state, &operation) in states_before.zip(order) {
            if state != *end {
                last_change = Some(operation);
            }
        }
        last_change
    }
}

/// Tries smaller histories against the way in which the whole history fails.
struct Trials<'a, M: Model> {
    case: &'a Case<'a, M>,
    /// The first impossible reply of the whole history.
    accused: usize,
    /// The states that the accused operation meets in the whole history.
    states: &'a States<M::State>,
    /// Whether the accused reply fitted an earlier state of the whole history.
    is_stale: bool,
    /// The budget of each trial.
    budget: Budget<'a>,
    work: WorkLimit<'a>,
}

impl<M: Model> Trials<'_, M> {
    /// Whether the `kept` operations, from the state `start`, fail as the whole history does.
    fn fails_alike(&mut self, start: &M::State, kept: &[usize]) -> bool {
        if !self.work.admit(kept.len()) {
            return false;
        }
        let Some((failure, met)) = self.case.probe(start, kept, &self.budget) else { return false };
        // These are the three conditions from the top of the file. The first also keeps the accused
        // operation itself from being removed.
        failure.accused == self.accused
            && met.is_subset(self.states)
            && (!self.is_stale || self.case.last_fit(start, &failure.longest).is_some())
    }

    /// Removes operations while the rest fails alike, until no single one can be removed. After one
    /// removal another may become possible, so the passes repeat. Once `work` is used up, every
    /// trial is rejected, which ends them too.
    fn smallest(&mut self, start: &M::State, mut kept: Vec<usize>) -> Vec<usize> {
        loop {
            let len_before = kept.len();
            remove_chunks(&mut kept, |kept, chunk| {
                let rest = without(kept, chunk);
                if !self.fails_alike(start, &rest) {
                    return false;
                }
                *kept = rest;
                true
            });
            if kept.len() == len_before {
                return kept;
            }
        }
    }
}

/// A model that starts in a given state and records the states in which the accused operation is
/// tried. It deliberately does not forward the model's methods for looking ahead (`can_lead_to` and
/// `resets_to`), so the search stops exactly at the first impossible reply.
struct Probe<'a, M: Model> {
    model: &'a M,
    /// This never changes. It is locked because a model must be `Sync`, and a state need not be.
    start: Mutex<M::State>,
    met: Mutex<States<M::State>>,
}

impl<'a, M: Model> Model for Probe<'a, M> {
    /// The call, and whether it is the accused one.
    type Call = (&'a M::Call, bool);
    type Reply = M::Reply;
    type State = M::State;

    fn initial(&self) -> M::State {
        self.start.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn step(
        &self,
        state: &M::State,
        &(call, is_accused): &Self::Call,
        reply: Option<&M::Reply>,
    ) -> Option<M::State> {
        if is_accused {
            self.met.lock().unwrap_or_else(PoisonError::into_inner).insert(state.clone());
        }
        self.model.step(state, call, reply)
    }

    fn held(state: &M::State) -> usize {
        M::held(state)
    }

    fn reads_only(&self, (call, _): &Self::Call, reply: Option<&M::Reply>) -> bool {
        self.model.reads_only(call, reply)
    }
}
