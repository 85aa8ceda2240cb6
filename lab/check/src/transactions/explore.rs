//! Judges a level for one history, and where several writes explain a read, tries each of them.

use super::anomaly::FactsError;
use super::facts::{Choice, Chosen, Facts, Snapshots};
use super::piece::with_sources;
use super::search::SearchOutcome;
use super::{timely, weak};
use crate::budget::Budget;
use crate::history::History;
use crate::verdict::{Exhausted, Level, Limit};

/// How often what is read may be explained in another way before the matter is left open.
const EXPLANATIONS_MAX: usize = 2_000;

/// How many operations all the attempts to explain reads in other ways may look at.
const EXPLAINED_OPERATIONS_MAX: usize = 20_000_000;

/// Search steps for each trial with a piece.
const PIECE_STEPS_MAX: u64 = 100_000;

/// The result for one level; positions are those in the history.
pub(super) enum Outcome {
    Holds(Vec<u32>),
    Violated(Vec<u32>),
    Unknown(Exhausted),
}

/// Whether a small history breaks a level.
pub(super) fn breaks(history: &History, level: Level) -> bool {
    breaks_with(history, level, Snapshots::AnyAge)
}

/// Like [`breaks`], with a rule for the age of snapshots.
pub(super) fn breaks_with(history: &History, level: Level, snapshots: Snapshots) -> bool {
    let budget = Budget { steps_max: PIECE_STEPS_MAX, ..Budget::default() };
    match Facts::of(history, &Chosen::default()) {
        Err(FactsError::Contradiction(_)) => true,
        Err(FactsError::Unclear(_)) => false,
        Ok(facts) if facts.unrepeatable.is_some() && level != Level::ReadCommitted => true,
        Ok(facts) => {
            let facts = Facts { snapshots, ..facts };
            matches!(explore(history, &facts, level, &budget), Outcome::Violated(_))
        }
    }
}

/// Judges a level, and where several writes explain a read that a contradiction needs, tries each
/// of them.
pub(super) fn explore(
    history: &History,
    facts: &Facts,
    level: Level,
    budget: &Budget<'_>,
) -> Outcome {
    let mut left =
        EXPLANATIONS_MAX.min(EXPLAINED_OPERATIONS_MAX / (history.operations.len() + 1)).max(2);
    explore_from(history, facts, level, budget, &mut Chosen::default(), &mut left)
}

fn explore_from(
    history: &History,
    facts: &Facts,
    level: Level,
    budget: &Budget<'_>,
    chosen: &mut Chosen,
    left: &mut usize,
) -> Outcome {
    let found = match level {
        Level::ReadCommitted | Level::ReadAtomic | Level::Causal => {
            weak::check(history, facts, level, budget)
        }
        _ => timely::find(history, facts, level, budget, breaks),
    };
    let transactions = match found {
        SearchOutcome::Order(order) => {
            return Outcome::Holds(
                order.iter().map(|transaction| facts.position[*transaction as usize]).collect(),
            );
        }
        SearchOutcome::Exhausted(limit, steps) => {
            let progress = format!("{steps} steps into an order of {} transactions", facts.len());
            return Outcome::Unknown(Exhausted { limit, progress });
        }
        SearchOutcome::Contradiction(transactions) => transactions,
    };
    let mut positions = with_sources(facts, transactions);
    let open = |choice: &&Choice| {
        positions.binary_search(&choice.read.0).is_ok() && !chosen.contains_key(&choice.read)
    };
    let Some(choice) = facts.choices.iter().find(open).cloned() else {
        return Outcome::Violated(positions);
    };
    let mut unknown = None;
    for writer in choice.writers {
        let Some(less) = left.checked_sub(1) else {
            let progress =
                "a value that was read was written more than once, and there are too many explanations"
                    .into();
            return Outcome::Unknown(Exhausted { limit: Limit::AmbiguousReads, progress });
        };
        *left = less;
        chosen.insert(choice.read, writer);
        let outcome = match Facts::of(history, chosen) {
            Ok(explained) => {
                let explained = Facts { snapshots: facts.snapshots, ..explained };
                explore_from(history, &explained, level, budget, chosen, left)
            }
            Err(_) => Outcome::Violated(Vec::new()),
        };
        chosen.remove(&choice.read);
        match outcome {
            Outcome::Holds(order) => return Outcome::Holds(order),
            Outcome::Violated(more) => positions.extend(more),
            Outcome::Unknown(exhausted) => unknown = Some(exhausted),
        }
    }
    positions.sort_unstable();
    positions.dedup();
    unknown.map_or(Outcome::Violated(positions), Outcome::Unknown)
}
