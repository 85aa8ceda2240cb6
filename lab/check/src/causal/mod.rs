//! Checks causal consistency in its three meanings, pipelined memory and the session guarantees.
//!
//! *Reads-from* leads from a write to each read that returned its value. The *causal order* is the
//! transitive closure of that and program order. A [`ReadsFrom`] holds both. The levels here depend
//! only on these orders, not on real time. The *past* of an operation is all that must come before
//! it. A *group* is the writes of one session to one key. The rules of a level *derive* further
//! edges: if a process writes x=1 and then reads x=2, the write of 1 must precede the write of 2.
//!
//! - *Weak causal consistency* (CC): no read returns a value that was overwritten in its causal
//!   past.
//! - *Causal convergence* (CCv): in addition, all processes agree on one order of the writes.
//! - *Causal memory* (CM): in addition to CC, each process keeps to one order of its own.
//! - *Pipelined memory* (PRAM): like CM, but a process need respect only program order and its own
//!   reads.
//!
//! Checking one history is NP-complete in general. It is polynomial if every value is written once,
//! because a history then violates a level exactly when it contains one of a few *bad patterns*
//! ("On verifying causal consistency": Bouajjani, Enea, Guerraoui, Hamza, POPL'17). For example, p
//! writes x=1 and then x=2, and q reads x=2 and then x=1: a newer write causally precedes the read
//! of an older one. Orders are stored as vector clocks instead of relations, as in "AWDIT: an
//! optimal weak database isolation tester" (Møldrup and Pavlogiannis, 2025).
//!
//! Each of these modules has its patterns and their cost:
//! - `patterns`: CC and CCv
//! - `memory`: CM and PRAM, by means of `one_session` and [`saturate`]
//! - `session`: the four session guarantees, such as read your writes
//!
//! They build on [`clocks`] and [`order`]. `unfold` finds the operations behind a derived edge.

pub(crate) mod clocks;
pub(crate) mod order;
pub(crate) mod saturate;

mod analysis;
mod extra;
mod indexes;
mod memory;
mod one_session;
mod patterns;
mod session;
pub(crate) mod shrink;
mod unfold;
pub(crate) mod violation;

use crate::budget::Budget;
use crate::history::History;
use crate::reads_from::{ReadsFrom, Undecidable};
use crate::registers::timeouts;
use crate::verdict::{Evidence, Exhausted, Limit, Property, Verdict};

pub(crate) use analysis::Analysis;
pub(crate) use patterns::{convergence, weak_causal};
pub(crate) use unfold::unfold;
use violation::BadPattern;

/// The levels that this module checks, strong to weak: all levels of single operations except
/// linearizability, sequential consistency and eventual consistency. They are cut out of
/// `Property::OPERATIONS`, so that compilation fails if that list changes its length or its ends.
pub(crate) const LEVELS: [Property; 8] = {
    let [Property::Linearizable, Property::Sequential, levels @ .., Property::Eventual] =
        Property::OPERATIONS
    else {
        panic!()
    };
    levels
};

impl Analysis<'_> {
    /// Finds a pattern that violates `level`. Returns `None` if the level holds, or is not one of
    /// [`LEVELS`]. A read of a value that was never written violates every level.
    pub(crate) fn find(
        &self,
        level: Property,
        budget: &Budget,
    ) -> Result<Option<BadPattern>, Exhausted> {
        // This comes first, because the checks below ignore a read of a value that nobody wrote.
        if let Some(read) = self.reads_from.thin_air() {
            let name = "ThinAirRead: a read returned a value that nobody wrote";
            return Ok(Some(BadPattern::single(name, read)));
        }
        // CCv and CM add patterns to those of CC, and their checks assume that CC holds.
        match level {
            Property::Causal => Ok(weak_causal(self)),
            Property::CausalConvergence => Ok(weak_causal(self).or_else(|| convergence(self))),
            Property::CausalMemory => match weak_causal(self) {
                Some(pattern) => Ok(Some(pattern)),
                None => memory::causal_memory(self, budget),
            },
            Property::Pram => memory::pipelined(self, budget),
            _ => {
                // One pass judges all four session guarantees, so its result is kept.
                let violations = self.session_violations.get_or_init(|| session::violations(self));
                Ok(violations.get(&level).cloned())
            }
        }
    }
}

/// Whether a history violates one of [`LEVELS`]. It prepares no evidence.
#[cfg(test)]
pub(crate) fn violates(
    reads_from: &ReadsFrom,
    level: Property,
    budget: &Budget,
) -> Result<bool, Exhausted> {
    let analysis = Analysis::of(reads_from, budget)?;
    Ok(analysis.find(level, budget)?.is_some())
}

/// Checks `levels`, which are among [`LEVELS`], in their order. Each verdict comes with
/// the name of its algorithm. All verdicts are unknown if the history does not show which write
/// each read saw, or if the vector clocks do not fit into the budget's memory.
pub(crate) fn check(
    history: &History,
    levels: &[Property],
    budget: &Budget,
) -> Vec<(Property, Verdict, String)> {
    let reads_from = match ReadsFrom::of(history) {
        Ok(reads_from) => reads_from,
        Err(reason) => {
            let limit = match reason {
                // Several writes wrote the value that some read returned.
                Undecidable::Ambiguous { .. } => Limit::AmbiguousReads,
                // The history is too long, or has operations that are not about registers.
                _ => Limit::Unsupported,
            };
            return all_unknown(levels, &Exhausted { limit, progress: reason.words(history) });
        }
    };
    let mut verdicts = check_reads_from(history, &reads_from, levels, budget);
    if let Some(forked) = timeouts::forked(history, &reads_from) {
        let answered = timeouts::answered(history, &reads_from);
        let [exact, strict] = [&forked.history, &answered].map(|converted| {
            let reads_from = ReadsFrom::of(converted).expect("its reads have the same sources");
            check_reads_from(converted, &reads_from, levels, budget)
        });
        for (((level, verdict, _), exact), strict) in verdicts.iter_mut().zip(exact).zip(strict) {
            // A marker makes the write depend on a read, which PRAM and the session guarantees
            // treat unlike the order of a session. These levels are decided if it makes no
            // difference whether the write is free of its session, or is fixed in it.
            if level.implies(Property::Causal) {
                *verdict = forked.without_markers(exact.1, history);
            } else if verdict.decided() != strict.1.decided() && verdict.decided().is_some() {
                let progress = "it depends on when a write that timed out took effect".to_string();
                *verdict = Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
            }
        }
    }
    verdicts
}

fn check_reads_from(
    history: &History,
    reads_from: &ReadsFrom,
    levels: &[Property],
    budget: &Budget,
) -> Vec<(Property, Verdict, String)> {
    let analysis = match Analysis::of(reads_from, budget) {
        Ok(analysis) => analysis,
        Err(exhausted) => return all_unknown(levels, &exhausted),
    };
    let mut verdicts: Vec<(Property, Verdict, String)> = Vec::new();
    for &level in levels {
        let implies_level = |(stronger, verdict, _): &(Property, Verdict, String)| {
            stronger.implies(level) && verdict.decided() == Some(true)
        };
        if verdicts.iter().any(implies_level) {
            verdicts.push((level, Verdict::holds(), algorithm(level).to_string()));
            continue;
        }
        budget.watcher.progress(level.name(), verdicts.len() as u64, levels.len() as u64);
        let verdict = match analysis.find(level, budget) {
            Err(exhausted) => Verdict::Unknown(exhausted),
            Ok(Some(pattern)) => {
                Verdict::Violated(evidence(reads_from, history, level, pattern, budget))
            }
            Ok(None) => holds(reads_from),
        };
        verdicts.push((level, verdict, algorithm(level).to_string()));
    }
    verdicts
}

fn all_unknown(levels: &[Property], reason: &Exhausted) -> Vec<(Property, Verdict, String)> {
    let unknown = |level| (level, Verdict::Unknown(reason.clone()), algorithm(level).to_string());
    levels.iter().copied().map(unknown).collect()
}

/// The verdict for a level of which no violation was found. A compare-and-set whose comparison
/// failed does not say which value it read, so `reads_from` leaves it out. If there is one, the
/// verdict is unknown, because it may violate the level.
pub(crate) fn holds(reads_from: &ReadsFrom) -> Verdict {
    match reads_from.left_out() {
        0 => Verdict::holds(),
        count => Verdict::Unknown(Exhausted {
            limit: Limit::AmbiguousReads,
            progress: format!(
                "it holds without the {count} compare-and-sets that failed their comparison, which do not say what they read"
            ),
        }),
    }
}

fn algorithm(level: Property) -> &'static str {
    match level {
        Property::CausalConvergence => "bad patterns: acyclic causality and conflict",
        Property::CausalMemory | Property::Pram => {
            "bad patterns: happened-before saturation for each process"
        }
        Property::Causal => "bad patterns: causality by vector clocks",
        _ => "session patterns by vector clocks",
    }
}

/// The evidence for a pattern, cut down to the fewest operations that still violate `level`.
fn evidence(
    reads_from: &ReadsFrom,
    history: &History,
    level: Property,
    pattern: BadPattern,
    budget: &Budget,
) -> Evidence {
    // Shrinking removes operations, and calls `find` to see whether the remaining part still
    // violates the level. A part that exhausts the budget proves nothing, and so gives `None`.
    let mut find = |part: &ReadsFrom| {
        let analysis = Analysis::of(part, budget).ok()?;
        analysis.find(level, budget).ok()?
    };
    shrink::evidence(reads_from, history, pattern, budget, &mut find)
}
