//! Reduces a history that is not linearizable to a small counter-example, for any model.
//!
//! Removing operations at will is misleading: without its write, every read is impossible. So the
//! accused operation is fixed first: the earliest reply that no order explains. A smaller history
//! is accepted only if it fails in the same way:
//! - the same reply is the first impossible one;
//! - it meets only states that it also meets in the whole history;
//! - if the reply fitted an earlier state, as a stale read does, it still does.
//!
//! A long beginning is replaced by the state that it leads to.

use std::sync::{Mutex, PoisonError};

use hashbrown::HashSet;

use super::{Operations, entry};
use crate::budget::Budget;
use crate::explain::units::thin;
use crate::history::Time;
use crate::linearizable::search::{Entry, Search, search};
use crate::model::Model;
use crate::sort;

/// Search steps for each trial with a smaller history.
const TRIAL_STEPS_MAX: u64 = 200_000;

/// How many operations all trials together may look at.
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

/// Where a search stopped, and the longest order that it found.
pub(super) struct Failure {
    pub(super) accused: usize,
    pub(super) longest: Vec<usize>,
}

type States<S> = HashSet<S, foldhash::fast::FixedState>;

/// A model that starts in a given state and records the states in which the accused operation is
/// tried. It does not look ahead, so the search stops exactly at the first impossible reply.
struct Probe<'a, M: Model> {
    model: &'a M,
    /// States need not be `Sync`.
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
        &(call, accused): &Self::Call,
        reply: Option<&M::Reply>,
    ) -> Option<M::State> {
        if accused {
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

struct Shrinker<'a, M: Model> {
    model: &'a M,
    all: &'a Operations<M>,
    accused: usize,
}

/// The counter-example among `members`, which are sorted by invocation, and their longest order.
pub(super) fn shrink<M: Model>(
    model: &M,
    all: &Operations<M>,
    members: &[usize],
    first: Failure,
    budget: &Budget<'_>,
) -> (CounterExample<M::State>, Vec<usize>) {
    let mut shrinker = Shrinker { model, all, accused: first.accused };
    let mut found = shrinker.fail(&model.initial(), members, budget);
    // The model's look-ahead can stop a search before the impossible reply.
    if let Some((failure, _)) =
        found.as_ref().filter(|(failure, _)| failure.accused != first.accused)
    {
        shrinker.accused = failure.accused;
        found = shrinker.fail(&model.initial(), members, budget);
    }
    let Some((Failure { accused, longest }, states)) = found else {
        let (operations, accused) = (members.to_vec(), first.accused);
        return (
            CounterExample { operations, start: None, accused, states: Vec::new() },
            first.longest,
        );
    };
    let end = all[accused].completed().unwrap_or(Time::MAX);
    let (fitted, skipped) = match shrinker.last_fit(&model.initial(), &longest) {
        Some(placed) => (true, &longest[..placed]),
        None => (false, &longest[..]),
    };
    let start =
        replay(model, all, model.initial(), skipped).last().unwrap_or_else(|| model.initial());
    let gone: HashSet<usize, foldhash::fast::FixedState> = skipped.iter().copied().collect();
    let kept =
        members.iter().copied().filter(|i| !gone.contains(i) && all[*i].invoked <= end).collect();

    let budget = Budget { steps_max: TRIAL_STEPS_MAX.min(budget.steps_max), threads: 1, ..*budget };
    let mut work = 0;
    let mut fails_alike = |start: &M::State, kept: &[usize]| {
        work += kept.len() + 8;
        work <= WORK_MAX
            && shrinker.fail(start, kept, &budget).is_some_and(|(failure, met)| {
                failure.accused == accused
                    && met.is_subset(&states)
                    && (!fitted || shrinker.last_fit(start, &failure.longest).is_some())
            })
    };
    let mut operations = smallest(kept, &mut |kept| fails_alike(&start, kept));
    let mut start = Some(start).filter(|start| *start != model.initial());
    // An operation is easier to follow than a state, and often the last change alone leads to that
    // state.
    if let Some(state) = &start {
        let states: Vec<bool> =
            replay(model, all, model.initial(), skipped).map(|other| other == *state).collect();
        let change = states.iter().rposition(|same| !same).map(|at| skipped[at]);
        let mut with_change: Vec<usize> =
            change.into_iter().chain(operations.iter().copied()).collect();
        sort::by_key(&mut with_change, |&i| all[i].invoked);
        if fails_alike(&model.initial(), &with_change) {
            (start, operations) =
                (None, smallest(with_change, &mut |kept| fails_alike(&model.initial(), kept)));
        }
    }
    (CounterExample { operations, start, accused, states: states.into_iter().collect() }, longest)
}

/// Removes operations until no single one can go.
fn smallest(mut kept: Vec<usize>, fails: &mut dyn FnMut(&[usize]) -> bool) -> Vec<usize> {
    loop {
        let before = kept.len();
        kept = thin(kept, |kept, some| {
            let rest = [&kept[..some.start], &kept[some.end..]].concat();
            let enough = fails(&rest);
            if enough {
                *kept = rest;
            }
            enough
        });
        if kept.len() == before {
            return kept;
        }
    }
}

impl<M: Model> Shrinker<'_, M> {
    /// How some operations fail from a state, and the states that the accused one meets; `None` if
    /// they do not.
    fn fail(
        &self,
        start: &M::State,
        kept: &[usize],
        budget: &Budget<'_>,
    ) -> Option<(Failure, States<M::State>)> {
        let probe =
            Probe { model: self.model, start: Mutex::new(start.clone()), met: Mutex::default() };
        let calls: Vec<(&M::Call, bool)> =
            kept.iter().map(|&i| (&self.all[i].call, i == self.accused)).collect();
        let entries = kept.iter().zip(&calls).map(|(&i, call)| {
            let Entry { reply, invoked, completed, .. } = entry::<M>(&self.all[i]);
            Entry { call, reply, invoked, completed }
        });
        let Search::None { stuck, longest, .. } =
            search(&probe, &entries.collect::<Vec<_>>(), budget)
        else {
            return None;
        };
        let longest = longest.into_iter().map(|i| kept[i as usize]).collect();
        let met = probe.met.into_inner().unwrap_or_else(PoisonError::into_inner);
        Some((Failure { accused: kept[stuck as usize], longest }, met))
    }

    /// After how many operations of an order the accused reply was last possible.
    fn last_fit(&self, start: &M::State, order: &[usize]) -> Option<usize> {
        let accused = &self.all[self.accused];
        let fits =
            |state: &M::State| self.model.step(state, &accused.call, accused.reply()).is_some();
        let states = replay(self.model, self.all, start.clone(), order);
        states.enumerate().filter(|(_, state)| fits(state)).map(|(placed, _)| placed).last()
    }
}

/// The start, and the state after each operation of an order.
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
