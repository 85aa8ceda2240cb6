//! Linearizability: chooses the fastest algorithm for a history.
//!
//! "A history is linearizable if each operation appears to take effect at one moment between its
//! invocation and its completion" (Herlihy and Wing, TOPLAS 1990). The property is local: objects
//! can be judged one by one (their theorem 1), so registers, keys, sets, counters, queues and
//! mutexes are checked key by key, in parallel. For each key the cheapest applicable algorithm is
//! used, and named:
//! - `unique-values`, `append-order`, `growing-set`: near n log n, by [`blocks`], if replies
//!   determine the write that they saw;
//! - `revision-order` for etcd's store, near n log n, if replies contain revisions ([`revisions`]);
//! - `dependencies` for transactions over lists and registers, near n log n, if reads determine the
//!   order of writes;
//! - `wing-gong-lowe`: the [`search`], for everything else; a long one continues on many threads
//!   (`parallel.rs`).

mod any_model;
mod append;
pub mod blocks;
mod dependencies;
mod elements;
mod entry;
mod gaps;
mod growing;
mod parallel;
mod part;
mod parts;
mod plan;
pub mod revisions;
pub mod search;
mod searcher;
mod sets;
mod states;
mod tables;
mod transitions;
mod unique;
mod versions;

pub use any_model::search_part;
pub use part::{Algorithm, check_part};
pub use parts::PartVerdict;

use crate::budget::Budget;
pub use crate::history::is_local;
use crate::history::{Clock, History};
use crate::sort;
use crate::verdict::{Exhausted, Limit, Verdict};

/// Whether the history is linearizable, and the names of the algorithms that decided.
pub fn check(history: &History, budget: &Budget<'_>) -> (Verdict, String) {
    let (verdict, algorithm, _) = check_parts(history, budget);
    (verdict, algorithm)
}

/// The same, with the verdict on each part, worst first.
pub fn check_parts(history: &History, budget: &Budget<'_>) -> (Verdict, String, Vec<PartVerdict>) {
    if history.clock == Clock::PerProcess {
        let progress =
            "the history records no real time, only the order inside each process".to_string();
        return (
            Verdict::Unknown(Exhausted { limit: Limit::NoSharedClock, progress }),
            "none".into(),
            Vec::new(),
        );
    }
    let mut parts = if is_local(history.model) {
        parts::check(history, budget)
    } else {
        let all: Vec<u32> = (0..history.operations.len() as u32).collect();
        let (verdict, algorithm) = check_part(history, &all, budget);
        vec![PartVerdict { key: None, operations: all.len(), verdict, algorithm }]
    };
    let algorithm = names(&parts);
    // Violations first, then what is unknown; a linearization of the whole exists because the
    // property is local.
    sort::by_key(&mut parts, |part| match part.verdict {
        Verdict::Violated(_) => 0,
        Verdict::Unknown(_) => 1,
        Verdict::Holds(_) => 2,
    });
    let verdict = match parts.first().map(|part| &part.verdict) {
        Some(Verdict::Holds(_)) | None => Verdict::Holds(parts::merge(history, &parts)),
        Some(worst) => worst.clone(),
    };
    (verdict, algorithm, parts)
}

/// The distinct algorithms that decided the parts, joined by " + ".
fn names(parts: &[PartVerdict]) -> String {
    let mut names: Vec<Algorithm> = parts.iter().map(|part| part.algorithm).collect();
    names.sort_unstable();
    names.dedup();
    if names.is_empty() {
        return "none needed".into();
    }
    names.iter().map(Algorithm::to_string).collect::<Vec<_>>().join(" + ")
}
