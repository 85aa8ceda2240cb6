//! Speeds up the `search` for an order of transactions by assuming real time or the order of
//! sessions, for levels that do not require it.
//!
//! An order that also respects real time satisfies the level, and is found much sooner: most stores
//! commit in the order of time, and only concurrent transactions are left to order. Without times,
//! the order within each process helps in the same way. A transaction is *let off* when the
//! assumption is dropped for it.
//!
//! For example, R is invoked after W2 has replaced W1's value, but still reads W1's value.
//! Serializability allows that, so R is let off, and all others stay timely. Such stale readers are
//! let off from the start. If the search still finds a contradiction, its transactions are let off
//! too, and the search is tried again. A contradiction is reported only if it needs no assumption.
//!
//! This heuristic is our own. It costs a few searches with a part of the budget each. If none
//! decides, the search runs without an assumption and with the whole budget.

use super::facts::{Facts, INITIAL, Read};
use super::piece::{Piece, with_sources};
use super::precedence::{Assumption, requires_sessions};
use super::search::{SearchOutcome, search};
use crate::budget::Budget;
use crate::history::{Clock, History, Time};
use crate::verdict::Property;

/// Fewer transactions are searched without an assumption, because repeated tries would cost more
/// than they save. The exact number affects only how the time is spent.
const TRANSACTIONS_MIN: usize = 32;

/// How often the search is tried with one kind of assumption. Each try builds the graph again, so
/// their number must not grow with the history.
const TRIES_MAX: u64 = 8;

/// The first try gets the budget's steps divided by this, and the others divided by `TRIES_MAX`.
const FIRST_TRY_DIVISOR: u64 = 2;

/// A store that contradicts the assumption this often probably does so throughout. So the search
/// without an assumption comes next, with as many steps as the first try.
const TRIES_BEFORE_DOUBT: u64 = 2;

/// Strict serializability, which is `Property::Linearizable`, gets the budget's steps divided by
/// this. If they do not suffice, the caller turns to the general search for a linearization.
const STRICT_BUDGET_DIVISOR: u64 = 4;

/// Says whether a small history certainly violates a level. It must make no assumption itself.
pub(super) type PieceCheck = fn(&History, Property, &Budget<'_>) -> bool;

/// Looks for an order that satisfies a level, with an assumption where that helps. `piece_check`
/// judges the transactions of a contradiction by themselves. Without it, nothing is assumed.
pub(super) fn find(
    history: &History,
    facts: &Facts,
    level: Property,
    budget: &Budget<'_>,
    piece_check: Option<PieceCheck>,
) -> SearchOutcome {
    if level == Property::Linearizable {
        let share = Budget { steps_max: budget.steps_max / STRICT_BUDGET_DIVISOR, ..*budget };
        return search(history, facts, level, Assumption::Nothing, &share);
    }
    // A read of a list shows the order of its appends, so hardly anything is left to search.
    if let Some(violates) = piece_check
        && facts.len() >= TRANSACTIONS_MIN
        && !facts.reads_only_lists()
    {
        let mut tries = Tries { history, facts, level, budget, violates, has_doubted: false };
        if history.clock == Clock::Shared
            && let Some(outcome) =
                tries.run(without_stale_reads(history, facts), |marks| Assumption::RealTime(marks))
        {
            return outcome;
        }
        if !requires_sessions(facts, level)
            && let Some(outcome) =
                tries.run(vec![true; facts.len()], |marks| Assumption::Sessions(marks))
        {
            return outcome;
        }
    }
    search(history, facts, level, Assumption::Nothing, budget)
}

struct Tries<'a> {
    history: &'a History,
    facts: &'a Facts,
    level: Property,
    budget: &'a Budget<'a>,
    violates: PieceCheck,
    /// Whether the search without an assumption has been tried.
    has_doubted: bool,
}

impl Tries<'_> {
    /// Searches with an assumption for the `marked` transactions, and lets off more of them after
    /// each failure. Returns `None` if that does not decide the level.
    fn run(
        &mut self,
        mut marked: Vec<bool>,
        assume: fn(&[bool]) -> Assumption<'_>,
    ) -> Option<SearchOutcome> {
        let Tries { history, facts, level, budget, violates, .. } = *self;
        for number in 0..TRIES_MAX {
            let divisor = if number == 0 { FIRST_TRY_DIVISOR } else { TRIES_MAX };
            let share = Budget { steps_max: budget.steps_max / divisor, ..*budget };
            if number == TRIES_BEFORE_DOUBT && !std::mem::replace(&mut self.has_doubted, true) {
                let share = Budget { steps_max: budget.steps_max / FIRST_TRY_DIVISOR, ..*budget };
                match search(history, facts, level, Assumption::Nothing, &share) {
                    SearchOutcome::Exhausted(..) => {}
                    decided => return Some(decided),
                }
            }
            let transactions = match search(history, facts, level, assume(&marked), &share) {
                SearchOutcome::Contradiction(transactions) => transactions,
                found @ SearchOutcome::Order(_) => return Some(found),
                // No contradiction says whom to let off, so another try would repeat this one.
                SearchOutcome::Exhausted(..) => return None,
            };
            // A contradiction that is only due to the assumption would be a false violation. The
            // assumption played no part if all of its transactions were let off already.
            if !transactions.iter().any(|&one| marked[one as usize]) {
                return Some(SearchOutcome::Contradiction(transactions));
            }
            // The contradiction is also real if its transactions violate the level as a piece. The
            // piece needs the writers that they read from, or their reads would be erased from it.
            let piece = Piece::of(history, &with_sources(facts, transactions.clone()));
            if violates(&piece.history, level, budget) {
                return Some(SearchOutcome::Contradiction(transactions));
            }
            // The usual cause is a store that serves read-only transactions from an old snapshot.
            // All of them are let off at once, because a long history has many such contradictions.
            let reads_only = |one: u32| facts.writes.row(one).is_empty();
            if transactions.iter().any(|&one| marked[one as usize] && reads_only(one)) {
                for (transaction, is_marked) in (0..).zip(&mut marked) {
                    *is_marked &= !reads_only(transaction);
                }
            } else {
                for transaction in transactions {
                    marked[transaction as usize] = false;
                }
            }
        }
        None
    }
}

/// For each transaction, whether none of its reads is stale. A read is stale if another write of
/// the key lies, in real time, wholly between the write that it saw and the read.
fn without_stale_reads(history: &History, facts: &Facts) -> Vec<bool> {
    let writers = facts.writers_by_key();
    let timelines: Vec<Vec<Completion>> =
        (0..facts.keys as u32).map(|key| timeline(history, facts, writers.row(key))).collect();

    let is_stale = |reader: u32, read: &Read| {
        let timeline = &timelines[read.key as usize];
        let invoked = facts.operation(history, reader).invoked;
        let completed_before = timeline.partition_point(|write| write.time < invoked);
        let seen_write_completed = match read.from {
            // The initial value is older than every write.
            INITIAL => Time::MIN,
            // A writer that timed out has the largest time here, so its value is never stale.
            from => facts.operation(history, from).completed,
        };
        // The read is stale if one of the writes that completed before it was invoked after the
        // seen write had completed. The last of their entries has the latest such invocation.
        completed_before > 0
            && timeline[completed_before - 1].latest_invocation > seen_write_completed
    };
    let is_fresh = |reader: u32| !facts.reads.row(reader).iter().any(|read| is_stale(reader, read));
    (0..facts.len() as u32).map(is_fresh).collect()
}

/// The completion of a write of some key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Completion {
    time: Time,
    /// The latest invocation among this write and the key's writes that completed before it.
    latest_invocation: Time,
}

/// The completions of the writers of one key, in the order of time.
fn timeline(history: &History, facts: &Facts, writers: &[u32]) -> Vec<Completion> {
    let mut timeline = Vec::with_capacity(writers.len());
    for &writer in writers {
        let write = facts.operation(history, writer);
        timeline.push(Completion { time: write.completed, latest_invocation: write.invoked });
    }
    // Sort by `time`, the first field. Then turn the invocations into a running maximum, so that
    // one binary search finds the latest invocation of all writes that completed before a read.
    timeline.sort_unstable();
    let mut latest = Time::MIN;
    for completion in &mut timeline {
        latest = latest.max(completion.latest_invocation);
        completion.latest_invocation = latest;
    }
    timeline
}
