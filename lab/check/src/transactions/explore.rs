//! Judges one isolation level, also if some reads can have seen more than one write.
//!
//! If two transactions wrote x=1, a read of x=1 may have seen either. The facts assume one writer,
//! and a contradiction may be the fault of that assumption. So if a reader in the contradiction has
//! an ambiguous read, the level is judged again with each possible writer. It holds if it holds
//! with any of them, and is violated only if it is violated with all.
//!
//! This is plain backtracking. It is exponential in the number of ambiguous reads, so the number of
//! attempts is limited. A history whose written values are unique needs only one.

use super::anomaly::FactsError;
use super::extract::facts_of;
use super::facts::{AmbiguousRead, ChosenWriters, Facts, Snapshots};
use super::piece::with_sources;
use super::search::SearchOutcome;
use super::timely::{self, PieceCheck};
use super::weak;
use crate::budget::Budget;
use crate::history::History;
use crate::verdict::{Exhausted, Limit, Property};

/// The number of attempts after which the verdict is unknown. An attempt judges the level with one
/// more choice of a writer for an ambiguous read. A higher limit gives fewer unknown verdicts, and
/// takes longer to give up.
const EXPLANATIONS_MAX: usize = 2_000;

/// How many operations all attempts together may look at. Each attempt processes the whole history,
/// so a long history gets fewer attempts.
const EXPLAINED_OPERATIONS_MAX: usize = 20_000_000;

/// Search steps for each trial with a piece. A piece is a small part of a violating history. To
/// shorten the evidence, transactions are removed from it, and a trial judges the rest after each
/// removal. That takes many trials, so a hard one is given up. A higher limit may give shorter
/// evidence.
const PIECE_STEPS_MAX: u64 = 100_000;

/// The attempts for each trial with a piece. Each attempt may make trials of its own, so their
/// numbers multiply.
const PIECE_EXPLANATIONS_MAX: usize = 64;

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
    let facts = match facts_of(history, &ChosenWriters::default()) {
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
    let mut explorer = Explorer::new(history, level, &budget, piece_check);
    explorer.attempts_left = explorer.attempts_left.min(PIECE_EXPLANATIONS_MAX);
    matches!(explorer.judge(&facts), Outcome::Violated(_))
}

/// Judges a level. A *chosen* writer is one that the backtracking has fixed for an ambiguous read.
/// The backtracking starts here, so `facts` must have been derived without chosen writers. They
/// then assume the likeliest writer for each such read.
pub(super) fn explore(
    history: &History,
    facts: &Facts,
    level: Property,
    budget: &Budget<'_>,
) -> Outcome {
    Explorer::new(history, level, budget, Some(violates_without_time)).judge(facts)
}

struct Explorer<'a, 'b> {
    history: &'a History,
    level: Property,
    budget: &'a Budget<'b>,
    /// The writers that the current branch of the backtracking has fixed.
    chosen: ChosenWriters,
    attempts_left: usize,
    /// How `timely` judges a piece. Without it, real time is used only if the level requires it.
    piece_check: Option<PieceCheck>,
}

impl<'a, 'b> Explorer<'a, 'b> {
    fn new(
        history: &'a History,
        level: Property,
        budget: &'a Budget<'b>,
        piece_check: Option<PieceCheck>,
    ) -> Explorer<'a, 'b> {
        // The added 1 avoids a division by zero for an empty history.
        let affordable = EXPLAINED_OPERATIONS_MAX / (history.operations.len() + 1);
        // Even the longest history may try both writers of one read.
        let attempts_left = affordable.clamp(2, EXPLANATIONS_MAX);
        let chosen = ChosenWriters::default();
        Explorer { history, level, budget, chosen, attempts_left, piece_check }
    }

    /// Judges the level with the writers chosen so far, from which `facts` were derived.
    fn judge(&mut self, facts: &Facts) -> Outcome {
        let found = match self.level {
            // For these levels the reads determine all required edges, so no search is needed.
            Property::ReadCommitted | Property::ReadAtomic | Property::Causal => {
                weak::check(self.history, facts, self.level, self.budget)
            }
            // The other levels need a search for an order. To find one sooner, `timely` may assume
            // that the order follows real time. It calls `piece_check` on the transactions of a
            // contradiction, to check that the contradiction does not depend on that assumption.
            _ => timely::find(self.history, facts, self.level, self.budget, self.piece_check),
        };
        let proof = match found {
            SearchOutcome::Order(order) => {
                // The facts number only the transactions that took effect, so their numbers differ
                // from the positions in the history.
                let positions = order.iter().map(|&number| facts.position[number as usize]);
                return Outcome::Holds(positions.collect());
            }
            SearchOutcome::Exhausted(limit, steps) => {
                let progress =
                    format!("{steps} steps into an order of {} transactions", facts.len());
                return Outcome::Unknown(Exhausted { limit, progress });
            }
            // The proof also needs the writers that these transactions read from. `with_sources`
            // adds them, and returns ascending positions, which the binary search below relies on.
            SearchOutcome::Contradiction(transactions) => with_sources(facts, transactions),
        };

        // Another writer for a read outside the proof would leave the proof intact. A read whose
        // writer is chosen already has its other writers tried further up in the recursion.
        let may_be_to_blame = |ambiguous: &&AmbiguousRead| {
            proof.binary_search(&ambiguous.read.reader).is_ok()
                && !self.chosen.contains_key(&ambiguous.read)
        };
        match facts.ambiguous.iter().find(may_be_to_blame) {
            Some(ambiguous) => self.try_each_writer(ambiguous, facts.snapshots, proof),
            None => Outcome::Violated(proof),
        }
    }

    /// Judges the level with each possible writer of a read. If all fail, the violation is proved
    /// only by all cases together, so their proofs are added to `proof`.
    fn try_each_writer(
        &mut self,
        ambiguous: &AmbiguousRead,
        snapshots: Snapshots,
        mut proof: Vec<u32>,
    ) -> Outcome {
        let mut unknown = None;
        // This includes the writer that the facts assumed. It has failed once, but the fault may
        // lie with another ambiguous read, which the recursion varies once this one is chosen.
        for &writer in &ambiguous.writers {
            if let Some(limit) = self.budget.over(0, 0) {
                let progress = "not all writers of a repeated value were tried".into();
                return Outcome::Unknown(Exhausted { limit, progress });
            }
            if self.attempts_left == 0 {
                let progress = "a value that was read was written more than once, and there are \
                                too many explanations"
                    .into();
                return Outcome::Unknown(Exhausted { limit: Limit::AmbiguousReads, progress });
            }
            self.attempts_left -= 1;

            self.chosen.insert(ambiguous.read, writer);
            let outcome = match facts_of(self.history, &self.chosen) {
                // New facts have the default for `snapshots`, so the caller's option is restored.
                Ok(facts) => self.judge(&Facts { snapshots, ..facts }),
                // This is not expected: the facts were derived once already, and whether that
                // succeeds does not depend on the chosen writers.
                Err(_) => Outcome::Violated(Vec::new()),
            };
            self.chosen.remove(&ambiguous.read);

            match outcome {
                Outcome::Holds(order) => return Outcome::Holds(order),
                Outcome::Violated(positions) => proof.extend(positions),
                Outcome::Unknown(exhausted) => unknown = Some(exhausted),
            }
        }
        // The undecided case may be the one that satisfies the level.
        if let Some(exhausted) = unknown {
            return Outcome::Unknown(exhausted);
        }
        proof.sort_unstable();
        proof.dedup();
        Outcome::Violated(proof)
    }
}
