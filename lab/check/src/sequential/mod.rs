//! Sequential consistency: one order of all operations that agrees with each process's own.
//!
//! "The result of any execution is the same as if the operations of all the processors were
//! executed in some sequential order, and the operations of each individual processor appear in
//! this sequence in the order specified by its program" (Lamport, 1979). Unlike linearizability,
//! this allows a stale read, as long as one order explains all reads. [`check`] has an example.
//!
//! If no value is written twice, each read names the write that it saw; `ReadsFrom` holds that
//! relation. [`causal`](crate::causal) defines bad patterns and saturation.
//!
//! Checking one history is NP-complete even if each read names its write (Gibbons and Korach,
//! 1997). So cheap steps come first, and mostly decide, as in "Gradual consistency checking"
//! (Zennou, Bouajjani, Enea, Erradi, CAV'19):
//!
//! 1. Guess that the writes of each key took effect in order of invocation, and verify the guess
//!    (`witness`). This is the only use of real time.
//! 2. Look for the bad patterns of weak causality and of causal convergence. Sequential consistency
//!    implies both levels, so such a pattern refutes it.
//! 3. Saturate: derive all orders between operations that follow from the reads. If those orders
//!    form a cycle, the history is not sequentially consistent.
//! 4. Guess that the writes follow a topological order of that graph, and verify the guess.
//! 5. Search for an order with backtracking, within the budget (`search`). Only this step can take
//!    exponential time.
//!
//! The order that a step finds is replayed through the model's specification.

mod all_orders;
mod execution;
mod no_goods;
mod search;
mod waits;
mod witness;

use crate::budget::Budget;
use crate::causal::order::{Readers, View};
use crate::causal::saturate::{Ending, Rules};
use crate::causal::violation::BadPattern;
use crate::causal::{Analysis, convergence, holds, shrink, unfold, weak_causal};
use crate::history::{Clock, History, ModelKind};
use crate::model::specification::{Respects, confirm};
use crate::model::{Register, Versioned};
use crate::reads_from::{Op, ReadsFrom, Undecidable};
use crate::registers::{Registers, timeouts};
use crate::verdict::{Exhausted, Limit, Verdict, Witness};

/// With ambiguous reads, every order is tried, which is feasible for up to this many operations.
const OPERATIONS_MAX: usize = 16;

/// The name that reports give to the last step.
const SEARCH_STEP: &str = "saturation, then search";

/// The name that reports give to [`all_orders`].
const ALL_ORDERS: &str = "all orders";

/// A decision, with the name of the step that reached it.
enum Judgement {
    /// This order of all operations explains the reads.
    Order(Vec<Op>, &'static str),
    /// This pattern rules out every order.
    Violation(BadPattern, &'static str),
}

/// Whether the history is sequentially consistent, and the name of the step that decided.
pub(crate) fn check(history: &History, budget: &Budget) -> (Verdict, String) {
    let reads_from = match ReadsFrom::of(history) {
        Ok(reads_from) => reads_from,
        Err(reason) => return check_without_reads_from(history, &reason, budget),
    };
    if let Some(forked) = timeouts::forked(history, &reads_from)
        && let Ok(reads_from) = ReadsFrom::of(&forked.history)
    {
        let (verdict, step) = check_reads_from(&forked.history, &reads_from, budget);
        return (confirmed(history, forked.without_markers(verdict, history)), step);
    }
    let (verdict, step) = check_reads_from(history, &reads_from, budget);
    (confirmed(history, verdict), step)
}

/// Like [`check`], for a history that was converted to plain `registers`.
pub(crate) fn check_converted(
    history: &History,
    registers: &Registers,
    budget: &Budget,
) -> (Verdict, String) {
    let (verdict, step) = check(&registers.history, budget);
    let verdict = confirmed(history, registers.translate(verdict));
    // For the plain registers a version is only a value, so their order may ignore the versions.
    if history.model == ModelKind::Versioned && verdict.decided().is_none() {
        let verdict = all_orders::check(history, &Versioned { history }, budget);
        return (confirmed(history, verdict), ALL_ORDERS.to_string());
    }
    (verdict, step)
}

fn confirmed(history: &History, verdict: Verdict) -> Verdict {
    let all: Vec<u32> = (0..history.operations.len() as u32).collect();
    confirm(history, &all, Respects::Sessions, verdict)
}

fn check_reads_from(
    history: &History,
    reads_from: &ReadsFrom,
    budget: &Budget,
) -> (Verdict, String) {
    let clock_ranks = ranks_by_invocation(history, reads_from);
    let (verdict, step) = match judge(reads_from, clock_ranks.as_deref(), budget) {
        Ok(Judgement::Order(order, step)) => (verdict_of_order(reads_from, &order), step),
        Ok(Judgement::Violation(pattern, step)) => {
            // *Shrinking* makes the evidence short, by judging smaller and smaller parts of the
            // history. A part numbers its operations differently, so `clock_ranks` does not fit it.
            let mut find_pattern = |part: &ReadsFrom| match judge(part, None, budget) {
                Ok(Judgement::Violation(pattern, _)) => Some(pattern),
                // A part that exhausts the budget proves nothing, like one that has an order.
                _ => None,
            };
            let evidence =
                shrink::evidence(reads_from, history, pattern, budget, &mut find_pattern);
            (Verdict::Violated(evidence), step)
        }
        // The report names the last step, even if an earlier one used up the budget.
        Err(exhausted) => (Verdict::Unknown(exhausted), SEARCH_STEP),
    };
    (verdict, step.to_string())
}

/// Whether a history violates sequential consistency. It prepares no evidence, so it is faster than
/// [`check`]. The error names the limit of the budget that was reached.
#[cfg(test)]
pub(crate) fn violates(reads_from: &ReadsFrom, budget: &Budget) -> Result<bool, Exhausted> {
    Ok(matches!(judge(reads_from, None, budget)?, Judgement::Violation(..)))
}

/// The verdict if `order` explains all reads of `reads_from`. The witness has the same order, with
/// each `Op` translated to its position in the history.
fn verdict_of_order(reads_from: &ReadsFrom, order: &[Op]) -> Verdict {
    // `reads_from` leaves out compare-and-sets whose comparison failed, because they do not say
    // which value they read. If there are any, the order may not explain them, and `holds` returns
    // an unknown verdict.
    match holds(reads_from) {
        Verdict::Holds(_) => {
            let order = order.iter().map(|&op| reads_from.origin(op)).collect();
            Verdict::Holds(Witness { order })
        }
        unknown => unknown,
    }
}

/// The result for a history whose reads cannot be matched with writes, for example because a value
/// was written twice. All five steps need that matching, so only a short exercise is decided.
fn check_without_reads_from(
    history: &History,
    reason: &Undecidable,
    budget: &Budget,
) -> (Verdict, String) {
    let is_short_exercise = history.is_exercise() && history.operations.len() <= OPERATIONS_MAX;
    if is_short_exercise && history.model == ModelKind::Register {
        let verdict = all_orders::check(history, &Register { initial: history.initial }, budget);
        return (confirmed(history, verdict), ALL_ORDERS.to_string());
    }
    let limit = match reason {
        Undecidable::Ambiguous { .. } => Limit::AmbiguousReads,
        // The history is too long, or has operations that are not on registers.
        _ => Limit::Unsupported,
    };
    let verdict = Verdict::Unknown(Exhausted { limit, progress: reason.words(history) });
    (verdict, "gradual consistency checking".to_string())
}

/// For each operation a *rank*, a number that sorts like its time of invocation. Returns `None` if
/// the processes share no clock.
fn ranks_by_invocation(history: &History, reads_from: &ReadsFrom) -> Option<Vec<u64>> {
    if history.clock != Clock::Shared {
        return None;
    }
    let rank = |op: Op| {
        let invoked = history.operations[reads_from.origin(op) as usize].invoked;
        // Flipping the sign bit keeps negative times before positive ones.
        invoked.cast_unsigned() ^ (1 << 63)
    };
    Some(reads_from.ops().map(rank).collect())
}

/// Runs the five steps of the module's documentation until one decides. Step 1 needs the order of
/// invocation, so it is skipped without `clock_ranks`.
fn judge(
    reads_from: &ReadsFrom,
    clock_ranks: Option<&[u64]>,
    budget: &Budget,
) -> Result<Judgement, Exhausted> {
    // No order explains a read of a value that nobody wrote, so this comes before all steps.
    if let Some(read) = reads_from.thin_air() {
        let pattern =
            BadPattern::single("ThinAirRead: a read returned a value that nobody wrote", read);
        return Ok(Judgement::Violation(pattern, "reads-from"));
    }
    // Step 1. A wrong guess proves nothing, so the next steps follow.
    if let Some(ranks) = clock_ranks
        && let Some(order) = witness::by_rank(reads_from, &Readers::of(reads_from), ranks)
    {
        return Ok(Judgement::Order(order, "a valid order, verified"));
    }

    // Step 2. The analysis computes the causal order, which step 3 builds on too.
    let analysis = Analysis::of(reads_from, budget)?;
    if let Some(pattern) = weak_causal(&analysis) {
        return Ok(Judgement::Violation(pattern, "bad patterns of weak causality"));
    }
    if let Some(pattern) = convergence(&analysis) {
        return Ok(Judgement::Violation(pattern, "bad patterns of causal convergence"));
    }

    // Step 3, over all operations. No other write of the key may lie between a read and the write w
    // that it saw. That gives two rules: a write that precedes the read must precede w, and a write
    // that follows w must follow the read.
    let readers = &analysis.readers;
    let mut saturation = analysis.saturation();
    let ending = saturation.run(View::Everything, Rules::Both, budget)?;
    // Saturation can end in two kinds of contradiction. `unfold` turns either into a bad pattern
    // with one of these names, and returns `None` if there was no contradiction.
    let pattern_names = [
        "the reads force a cycle: no single order explains them all",
        "a read of the initial value must come after a write that the reads force before it",
    ];
    if let Some(pattern) =
        unfold(&saturation, readers, reads_from, View::Everything, &ending, pattern_names)
    {
        return Ok(Judgement::Violation(pattern, "saturation"));
    }
    assert_eq!(ending, Ending::Consistent, "every other ending unfolds to a pattern");

    // Step 4. An operation's rank is its place in a topological order of the saturated graph.
    let mut ranks = vec![0u64; reads_from.len()];
    for (rank, &op) in saturation.order.iter().enumerate() {
        ranks[op as usize] = rank as u64;
    }
    if let Some(order) = witness::by_rank(reads_from, readers, &ranks) {
        return Ok(Judgement::Order(order, "saturation, and its order verified"));
    }

    // Step 5. The search respects the derived orders, and uses the ranks as its first preference.
    match search::search(reads_from, readers, &saturation.extra, &ranks, budget)? {
        search::Ending::Order(order) => Ok(Judgement::Order(order, SEARCH_STEP)),
        search::Ending::Impossible => Ok(Judgement::Violation(no_order(reads_from), SEARCH_STEP)),
    }
}

/// The pattern for a search that found no order. It blames no operation in particular, so it cites
/// all of them, and leaves the rest to the shrinking.
fn no_order(reads_from: &ReadsFrom) -> BadPattern {
    let name = "every order of the writes was tried and none explains the reads";
    let mut pattern = BadPattern::of(name, Vec::new());
    pattern.add(&reads_from.ops().collect::<Vec<Op>>());
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::order::Extra;
    use crate::referees::brute;
    use crate::referees::generate::{Random, tiny};
    use crate::verdict::Property;

    /// The search agrees with brute force even without saturation before it. So its no-goods
    /// exclude no valid order.
    #[test]
    fn the_search_alone_is_right() {
        let histories = if cfg!(debug_assertions) { 3_000 } else { 100_000 };
        for seed in 0..histories {
            let history = tiny(&mut Random::new(seed));
            let reads_from = ReadsFrom::of(&history).expect("values are unique");
            if reads_from.thin_air().is_some() {
                continue;
            }
            let readers = Readers::of(&reads_from);
            let extra = Extra::new(reads_from.len());
            // Any ranks must work. Scrambled ones cause more wrong choices, and so more learning.
            let rank: Vec<u64> = reads_from
                .ops()
                .map(|op| u64::from(op).wrapping_mul(0x9e37_79b9 + seed) % 64)
                .collect();
            let ending = search::search(&reads_from, &readers, &extra, &rank, &Budget::default())
                .expect("tiny");
            let found = matches!(ending, search::Ending::Order(_));
            assert_eq!(Some(found), brute::holds(&history, Property::Sequential), "seed {seed}");
        }
    }
}
