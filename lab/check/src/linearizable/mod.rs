//! Linearizability: checks each object of a history with the fastest algorithm that applies.
//!
//! A history is linearizable if each operation appears to take effect at one moment between its
//! invocation and its completion (Herlihy and Wing, TOPLAS 1990). The resulting order of the
//! operations is a *linearization*. For example, a read that is invoked after a write of 1 has
//! completed cannot return the value from before that write.
//!
//! The property is local: a history is linearizable exactly if the operations of each object are
//! (their theorem 1). So the history is cut into *parts*, one for each key, which are checked in
//! parallel. If the model's operations span keys, the whole history is one part.
//!
//! The general problem is NP-complete. Most histories allow a *shortcut* of near n log n, because
//! their replies reveal the order of the writes. If a shortcut does not apply, it *declines*, and
//! the [`search`] decides. The terms of the search are defined there, and those of blocks in
//! [`blocks`]. The report names the algorithms that decided:
//!
//! | algorithm | applies to | module |
//! |---|---|---|
//! | `unique-values` | registers, if no value is written twice | `unique`, [`blocks`] |
//! | `version-order` | registers whose replies contain versions | `versions`, [`blocks`] |
//! | `append-order` | texts that are put and appended | `append`, [`blocks`] |
//! | `growing-set` | sets without removals | `growing`, [`blocks`] |
//! | `element-by-element` | sets whose members are never read | `elements` |
//! | `distinct-elements` | sets, queues and stacks of unique elements | `sets`, `containers` |
//! | `revision-order` | etcd's store, if replies contain revisions | [`revisions`] |
//! | `dependencies` | transactions, if reads determine the order of writes | `dependencies` |
//! | `wing-gong-lowe` | other registers | `register_search`, `stale_read` |
//! | `wing-gong-lowe` | everything else, in exponential time at worst | [`search`] |

mod any_model;
mod append;
mod append_texts;
pub(crate) mod blocks;
mod configuration;
mod dependencies;
mod drains;
mod elements;
mod entry;
mod evidence;
mod gaps;
mod growing;
mod merge;
mod parallel;
mod part;
mod parts;
mod plan;
mod ranking;
mod register_plan;
mod register_search;
mod replay;
pub(crate) mod revisions;
#[cfg(test)]
mod revisions_tests;
pub(crate) mod search;
mod searcher;
mod set_lifetimes;
mod set_linearization;
mod set_reads;
mod sets;
mod stale_read;
mod states;
mod tables;
mod transitions;
mod unique;
mod versions;
mod waiting;

pub(crate) use any_model::search_part;
pub(crate) use part::{Algorithm, check_part};
pub(crate) use parts::PartVerdict;

use crate::budget::Budget;
pub(crate) use crate::history::is_local;
use crate::history::{Clock, History};
use crate::sort;
use crate::verdict::{Exhausted, Limit, Verdict};

/// Whether the history is linearizable, and the names of the algorithms that decided.
pub(crate) fn check(history: &History, budget: &Budget<'_>) -> (Verdict, String) {
    let (verdict, algorithms, _) = check_parts(history, budget);
    (verdict, algorithms)
}

/// Like [`check`], and also returns the verdict on each part: first the violated parts, then the
/// undecided ones, then those that hold. A violated or undecided history gets the verdict of the
/// first part in that list.
pub(crate) fn check_parts(
    history: &History,
    budget: &Budget<'_>,
) -> (Verdict, String, Vec<PartVerdict>) {
    // Comparing the times of different clocks could report a violation that never happened.
    if history.clock == Clock::PerProcess {
        let progress =
            "the history records no real time, only the order inside each process".to_string();
        let verdict = Verdict::Unknown(Exhausted { limit: Limit::NoSharedClock, progress });
        return (verdict, "none".into(), Vec::new());
    }
    let mut parts = if is_local(history.model) {
        parts::check(history, budget)
    } else {
        let all: Vec<u32> = (0..history.operations.len() as u32).collect();
        let (verdict, algorithm) = check_part(history, &all, budget);
        vec![PartVerdict { key: None, verdict, algorithm }]
    };
    let algorithms = algorithm_names(&parts);
    // The worst part decides: one violation refutes the history even if other parts are undecided.
    sort::by_key(&mut parts, |part| match part.verdict {
        Verdict::Violated(_) => 0,
        Verdict::Unknown(_) => 1,
        Verdict::Holds(_) => 2,
    });
    let verdict = match parts.first().map(|part| &part.verdict) {
        // If even the worst part holds, all do. A history without operations may have no parts.
        Some(Verdict::Holds(_)) | None => Verdict::Holds(parts::witness(history, &parts)),
        Some(worst) => worst.clone(),
    };
    (verdict, algorithms, parts)
}

/// The distinct algorithms that decided the parts, joined by " + ". There are none only if the
/// history has no operations.
fn algorithm_names(parts: &[PartVerdict]) -> String {
    let mut algorithms: Vec<Algorithm> = parts.iter().map(|part| part.algorithm).collect();
    algorithms.sort_unstable();
    algorithms.dedup();
    if algorithms.is_empty() {
        return "none needed".into();
    }
    let names: Vec<String> = algorithms.iter().map(Algorithm::to_string).collect();
    names.join(" + ")
}
