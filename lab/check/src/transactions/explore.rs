//! Judges one isolation level, also if some reads can have seen more than one write.
//!
//! If two transactions wrote x=1, a read of x=1 may have seen either. The `search` for snapshot
//! isolation and the stronger levels chooses the writers of such reads itself.
//!
//! The weaker levels have no search, and assume one writer. A contradiction may be the fault of
//! that assumption. The search may then still find an order, as it does for a store whose snapshots
//! lag. Otherwise, if a reader in the contradiction has an ambiguous read, the level is judged
//! again with each possible writer. It holds if it holds with any of them, and is violated only if
//! it is violated with all. This is plain backtracking, so the number of attempts is limited.

use super::anomaly::FactsError;
use super::extract::{facts_of, facts_with};
use super::facts::{Ambiguity, ChosenWriters, Facts, ReadId, Snapshots};
use super::piece::with_sources;
use super::precedence::is_weak;
use super::search::SearchOutcome;
use super::timely::{self, PieceCheck};
use super::weak;
use crate::budget::Budget;
use crate::history::History;
use crate::verdict::{Exhausted, Limit, Property};

/// The number of attempts after which the verdict is unknown. An attempt judges the level with one
/// more choice of a writer for an ambiguous read.
const EXPLANATIONS_MAX: u64 = 2_000;

/// Each attempt processes the whole history, and counts as this many steps for each transaction.
const STEPS_PER_TRANSACTION: u64 = 10;

/// For a weak level, the search gets the budget's steps divided by this. It cannot refute the level.
const SEARCH_DIVISOR: u64 = 4;

/// Search steps for each trial with a piece. A piece is a small part of a violating history. To
/// shorten the evidence, transactions are removed from it, and a trial judges the rest after each
/// removal. That takes many trials, so a hard one is given up. A higher limit may give shorter
/// evidence.
const PIECE_STEPS_MAX: u64 = 100_000;

/// The attempts for each trial with a piece. Each attempt may make trials of its own, so their
/// numbers multiply.
const PIECE_EXPLANATIONS_MAX: u64 = 64;

/// The result for one level. Transactions are named by their positions in the history.
pub(super) enum Outcome {
    /// An order that satisfies the level. It is empty for read committed, read atomic and causal
    /// consistency, which are decided without building an order.
    Holds(Vec<u32>),
    /// The transactions that prove the violation, ascending.
    Violated(Vec<u32>),
    Unknown(Exhausted),
}

/// Whether a piece, or another small history, certainly violates a level. It is false if the
/// verdict is unknown, because callers take `true` as a proof.
/// Snapshot isolation is judged in its plain form, without the order within a process.
pub(super) fn violates(history: &History, level: Property, budget: &Budget<'_>) -> bool {
    violates_with(history, level, Snapshots::AnyAge, budget)
}

/// Like [`violates`]. `snapshots` says whether a snapshot must contain the earlier transactions of
/// its process.
pub(super) fn violates_with(
    history: &History,
    level: Property,
    snapshots: Snapshots,
    budget: &Budget<'_>,
) -> bool {
    is_violated(history, level, snapshots, budget, Some(violates_without_time))
}

/// Like [`violates`], but the search never assumes real time. `timely` judges its pieces with this.
/// A piece can be as large as its history, so assuming real time again could recurse without end.
fn violates_without_time(history: &History, level: Property, budget: &Budget<'_>) -> bool {
    is_violated(history, level, Snapshots::AnyAge, budget, None)
}

fn is_violated(
    history: &History,
    level: Property,
    snapshots: Snapshots,
    budget: &Budget<'_>,
    piece_check: Option<PieceCheck>,
) -> bool {
    if budget.has_expired() {
        return false;
    }
    let facts = match facts_of(history) {
        Ok(facts) => Facts { snapshots, ..facts },
        // No write explains some read, which violates every level.
        Err(FactsError::Contradiction(_)) => return true,
        // The checker cannot judge this history, so the verdict is unknown.
        Err(FactsError::Unclear(_)) => return false,
    };
    // `explore` does not look for a transaction that read one key twice and saw two writes.
    if facts.unrepeatable_read_at(level).is_some() {
        return true;
    }
    let budget = Budget { steps_max: PIECE_STEPS_MAX, ..*budget };
    let outcome = judge(history, &facts, level, &budget, piece_check, PIECE_EXPLANATIONS_MAX);
    matches!(outcome, Outcome::Violated(_))
}

/// Judges a level. `facts` must assume the likeliest writer for each ambiguous read.
pub(super) fn explore(
    history: &History,
    facts: &Facts,
    level: Property,
    budget: &Budget<'_>,
) -> Outcome {
    judge(history, facts, level, budget, Some(violates_without_time), EXPLANATIONS_MAX)
}

/// `piece_check` is for [`timely::find`], and `attempts_max` limits the backtracking.
fn judge(
    history: &History,
    facts: &Facts,
    level: Property,
    budget: &Budget<'_>,
    piece_check: Option<PieceCheck>,
    attempts_max: u64,
) -> Outcome {
    let open_facts = || derive_again(history, Ambiguity::LeaveOpen, facts.snapshots);
    let search = |facts: &Facts, budget: &Budget<'_>| {
        outcome_of(facts, timely::find(history, facts, level, budget, piece_check))
    };
    if !is_weak(level) {
        let open = (!facts.ambiguous.is_empty()).then(open_facts);
        return search(open.as_ref().unwrap_or(facts), budget);
    }

    let check = |facts: &Facts| outcome_of(facts, weak::check(history, facts, level, budget));
    let proof = match check(facts) {
        Outcome::Violated(proof) => proof,
        other => return other,
    };
    let Some(choice) = choice_to_blame(facts, &ChosenWriters::default(), &proof) else {
        return Outcome::Violated(proof);
    };
    // `weak` ignores open reads, so a violation that remains needs no backtracking.
    let open = open_facts();
    if let violated @ Outcome::Violated(_) = check(&open) {
        return violated;
    }
    let share = Budget { steps_max: budget.steps_max / SEARCH_DIVISOR, ..*budget };
    if let holds @ Outcome::Holds(_) = search(&open, &share) {
        return holds;
    }
    drop(open);
    backtrack(history, level, budget, attempts_max, choice, proof)
}

/// The facts of a history for which they have been derived before.
fn derive_again(history: &History, ambiguity: Ambiguity<'_>, snapshots: Snapshots) -> Facts {
    let Ok(facts) = facts_with(history, ambiguity) else {
        unreachable!("the facts were derived before");
    };
    Facts { snapshots, ..facts }
}

/// Replaces transaction numbers by positions in the history.
fn outcome_of(facts: &Facts, found: SearchOutcome) -> Outcome {
    match found {
        SearchOutcome::Order(order) => {
            Outcome::Holds(order.iter().map(|&number| facts.position[number as usize]).collect())
        }
        SearchOutcome::Exhausted(limit, passed) => {
            let progress = format!("ordered {passed} of {} transactions", facts.len());
            Outcome::Unknown(Exhausted { limit, progress })
        }
        // The proof also needs the writers that these transactions read from.
        SearchOutcome::Contradiction(found) => Outcome::Violated(with_sources(facts, found)),
    }
}

/// An ambiguous read, and the positions of the writers that have not been tried, ascending.
struct Choice {
    read: ReadId,
    writers: Vec<u32>,
}

/// An ambiguous read whose assumed writer may have caused the violation that `proof` shows.
///
/// Another writer for a read outside the proof would leave the proof intact. A read whose writer is
/// chosen already has its other writers tried in turn.
fn choice_to_blame(facts: &Facts, chosen: &ChosenWriters, proof: &[u32]) -> Option<Choice> {
    let mut reads = proof.iter().flat_map(|&position| facts.ambiguous_reads_of(position));
    let ambiguous = reads.find(|ambiguous| !chosen.contains_key(&ambiguous.read))?;
    // This includes the writer that the facts assumed. It has failed once, but the fault may lie
    // with another ambiguous read, which is varied once this one is chosen.
    let mut writers = facts.ambiguous_writers.row(ambiguous.writers).to_vec();
    writers.retain(|&writer| writer != ambiguous.read.reader);
    Some(Choice { read: ambiguous.read, writers })
}

/// Judges a weak level with each possible writer of a read, and then of the further reads that are
/// to blame. If all fail, the violation is proved only by all cases together, so their proofs are
/// added to `proof`.
fn backtrack(
    history: &History,
    level: Property,
    budget: &Budget<'_>,
    attempts_max: u64,
    first: Choice,
    mut proof: Vec<u32>,
) -> Outcome {
    let mut chosen = ChosenWriters::default();
    let mut stack = vec![first];
    let mut attempts = 0;
    while let Some(choice) = stack.last_mut() {
        let Some(writer) = choice.writers.pop() else {
            chosen.remove(&choice.read);
            stack.pop();
            continue;
        };
        let steps = attempts * history.operations.len() as u64 * STEPS_PER_TRANSACTION;
        let too_many = (attempts == attempts_max).then_some(Limit::AmbiguousReads);
        if let Some(limit) = too_many.or_else(|| budget.over(steps, 0)) {
            let progress = "a value that was read was written more than once, and there are too \
                            many explanations";
            return Outcome::Unknown(Exhausted { limit, progress: progress.into() });
        }
        attempts += 1;

        chosen.insert(choice.read, writer);
        let facts = derive_again(history, Ambiguity::Assume(&chosen), Snapshots::AnyAge);
        let positions = match outcome_of(&facts, weak::check(history, &facts, level, budget)) {
            Outcome::Violated(positions) => positions,
            other => return other,
        };
        stack.extend(choice_to_blame(&facts, &chosen, &positions));
        proof.extend(positions);
    }
    proof.sort_unstable();
    proof.dedup();
    Outcome::Violated(proof)
}
