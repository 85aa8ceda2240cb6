//! Divides the effort among the levels of a history, so that no answer waits for a search that it
//! does not need.
//!
//! The levels are judged in *rounds*. A *quick* round gives each level a number of steps that is
//! linear in the length of the history, which suffices unless its search is hard. A *full* round
//! gives the whole budget to the levels that are still undecided.
//!
//! | wanted | rounds |
//! |---|---|
//! | all levels | quick, full |
//! | some *required* levels | quick, then full, until the required levels are decided |
//!
//! In the second case, a round for the required levels is followed by one for the *related* levels,
//! which may decide them by implication. The other levels get only a quick round, and only in a
//! short history: in a long one, each would cost as much as the answer.

use crate::budget::{Budget, Limit};
use crate::history::{History, is_local};
use crate::verdict::{Exhausted, Property, Verdict};
use crate::workload::Workload;

/// Up to this many operations, a quick round of all levels takes some milliseconds.
const SHORT_HISTORY_MAX: usize = 2_000;

/// A quick round has this many steps for each level, and some more for each operation.
const QUICK_STEPS: u64 = 1_000_000;
const QUICK_STEPS_PER_OPERATION: u64 = 250;

/// The levels that a round judges, unless they are decided.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Levels {
    All,
    Required,
    Related,
}

#[derive(Clone, Copy)]
pub(super) struct Round {
    levels: Levels,
    steps_max: u64,
}

impl Round {
    /// A round that judges every level.
    pub(super) fn of_all(steps_max: u64) -> Round {
        Round { levels: Levels::All, steps_max }
    }
}

/// The effort for one history.
pub(super) struct Effort<'a> {
    /// The whole budget.
    pub(super) budget: Budget<'a>,
    /// The levels that must be decided; `None` for all.
    required: Option<Vec<Property>>,
    is_short: bool,
    quick_steps: u64,
    /// The number of keys, if each is searched for a linearization on its own; otherwise 1.
    parts: u64,
}

impl<'a> Effort<'a> {
    /// `required` has levels and guarantees, or is `None` if all are wanted alike.
    pub(super) fn new(
        history: &History,
        required: Option<&[Property]>,
        budget: &Budget<'a>,
    ) -> Effort<'a> {
        let operations = history.operations.len();
        let levels = |required: &[Property]| {
            required.iter().flat_map(|&property| levels_for(history, property)).collect()
        };
        Effort {
            budget: *budget,
            required: required.map(levels),
            is_short: operations <= SHORT_HISTORY_MAX,
            quick_steps: (QUICK_STEPS + QUICK_STEPS_PER_OPERATION * operations as u64)
                .min(budget.steps_max),
            parts: if is_local(history.model) { history.keys.len().max(1) as u64 } else { 1 },
        }
    }

    /// The budget for what nobody has required, such as the statistics and the levels of single
    /// keys; `None` if that is left out.
    pub(super) fn for_extras(&self) -> Option<Budget<'a>> {
        match self.required {
            None => Some(self.budget),
            Some(_) => {
                self.is_short.then_some(Budget { steps_max: self.quick_steps, ..self.budget })
            }
        }
    }

    /// Whether a second thread is allowed, and would save more time than its start takes.
    pub(super) fn has_second_thread(&self) -> bool {
        self.budget.threads > 1 && !self.is_short
    }

    pub(super) fn rounds(&self) -> Vec<Round> {
        let quick = |levels| Round { levels, steps_max: self.quick_steps };
        let full = |levels| Round { levels, steps_max: self.budget.steps_max };
        let Some(required) = &self.required else {
            return vec![quick(Levels::All), full(Levels::All)];
        };
        let mut rounds = Vec::new();
        if self.is_short {
            rounds.push(quick(Levels::All));
        }
        // No other level can confirm linearizability, so its search need not pause for them.
        if !required.contains(&Property::Linearizable) {
            rounds.extend([quick(Levels::Required), quick(Levels::Related)]);
        }
        rounds.extend([full(Levels::Required), quick(Levels::Related), full(Levels::Related)]);
        rounds
    }

    /// The budget of a level in a round; `None` if the round leaves it out. `is_open` says whether
    /// a required level is still undecided.
    pub(super) fn in_round(
        &self,
        round: Round,
        level: Property,
        is_open: impl Fn(Property) -> bool,
    ) -> Option<Budget<'a>> {
        let mut open = self.required.iter().flatten().copied().filter(|&one| is_open(one));
        let is_quick = round.steps_max < self.budget.steps_max;
        let is_by_keys = level == Property::Linearizable && self.parts > 1;
        let is_included = match round.levels {
            Levels::All => true,
            // Key by key, linearizability is the cheapest level, and a correct store has it.
            Levels::Required if is_by_keys && is_quick => open.next().is_some(),
            Levels::Required => open.any(|one| one == level),
            Levels::Related => open.any(|one| one.implies(level) || level.implies(one)),
        };
        // Each key counts its own steps, so the keys share those of a quick round.
        let steps_max = match is_by_keys && is_quick && !self.is_short {
            true => round.steps_max / self.parts,
            false => round.steps_max,
        };
        is_included.then_some(Budget { steps_max, ..self.budget })
    }
}

/// The verdict on a property that got less than the whole budget, and is undecided.
pub(super) fn not_required() -> Verdict {
    let progress = "not checked in full, because another property was required".to_string();
    Verdict::Unknown(Exhausted { limit: Limit::NotRequired, progress })
}

/// The levels from whose findings a property gets its verdict.
fn levels_for(history: &History, property: Property) -> Vec<Property> {
    let is_single_access = matches!(history.workload, Workload::SingleAccess);
    match property {
        Property::NoLostAdds => vec![Property::Linearizable],
        _ if !property.is_level() => Vec::new(),
        // See `single_access`, which judges these levels itself.
        _ if is_single_access && property.is_isolation_level() => Vec::new(),
        Property::Causal if is_single_access => vec![property, Property::CausalConvergence],
        Property::RepeatableRead => vec![Property::Serializable],
        _ => vec![property],
    }
}
