//! Speeds up the `search` for an order of transactions by assuming real time, for levels that do
//! not require it.
//!
//! An order that also respects real time satisfies the level, and is found much sooner: most stores
//! commit in the order of time, and only concurrent transactions are left to order. A transaction
//! is *timely* while real time is assumed for it, and is *let off* when that assumption is dropped.
//!
//! For example, R is invoked after W2 has replaced W1's value, but still reads W1's value.
//! Serializability allows that, so R is let off, and all others stay timely. Such stale readers are
//! let off from the start. If the search still finds a contradiction, its transactions are let off
//! too, and the search is tried again. A contradiction is reported only if it needs no real time.
//!
//! This heuristic is our own. It costs a limited number of searches with a part of the budget each.
//! If none decides, the search runs without real time and with the whole budget.

use super::facts::{Facts, INITIAL, Read};
use super::piece::{Piece, with_sources};
use super::search::{SearchOutcome, search};
use crate::budget::Budget;
use crate::history::{Clock, History, Time};
use crate::verdict::Property;

/// Fewer transactions are searched without real time, because repeated tries would cost more than
/// they save. The exact number affects only how the time is spent.
const TRANSACTIONS_MIN: usize = 32;

/// How often transactions are let off. More tries help a history with many stale reads, and delay
/// the search without real time.
const TRIES_MAX: usize = 200;

/// How many transactions all tries together may look at. Each try builds the whole graph again, so
/// a long history gets fewer tries.
const WORK_MAX: usize = 8_000_000;

/// Each try gets the budget's steps divided by this. A try that needs more is no shortcut.
const TRY_BUDGET_DIVISOR: u64 = 16;

/// Strict serializability, which is `Property::Linearizable`, gets the budget's steps divided by
/// this. If they do not suffice, the caller turns to the general search for a linearization.
const STRICT_BUDGET_DIVISOR: u64 = 4;

/// Says whether a small history certainly violates a level. It must not assume real time itself.
pub(super) type PieceCheck = fn(&History, Property, &Budget<'_>) -> bool;

/// Looks for an order that satisfies a level, with real time where that is required or helps.
/// `piece_check` judges the transactions of a contradiction by themselves. Without it, real time is
/// used only if the level requires it.
pub(super) fn find(
    history: &History,
    facts: &Facts,
    level: Property,
    budget: &Budget<'_>,
    piece_check: Option<PieceCheck>,
) -> SearchOutcome {
    // This level requires real time, so nobody is let off.
    if level == Property::Linearizable {
        let share = Budget { steps_max: budget.steps_max / STRICT_BUDGET_DIVISOR, ..*budget };
        return search(history, facts, level, Some(&vec![true; facts.len()]), &share);
    }
    // Without a shared clock, the times of different processes cannot be compared. And real time is
    // not needed if all reads are of lists, the keys to which values are appended. Such a read
    // shows the order of the appends, so hardly anything is left to search.
    let time_helps = facts.len() >= TRANSACTIONS_MIN
        && history.clock == Clock::Shared
        && !facts.reads_only_lists();
    let violates = match piece_check {
        Some(violates) if time_helps => violates,
        _ => return search(history, facts, level, None, budget),
    };

    let mut timely = without_stale_reads(history, facts);
    // Even the longest history gets a second try, after some transactions were let off.
    let tries = (WORK_MAX / facts.len()).clamp(2, TRIES_MAX);
    let share = Budget { steps_max: budget.steps_max / TRY_BUDGET_DIVISOR, ..*budget };
    for _ in 0..tries {
        let transactions = match search(history, facts, level, Some(&timely), &share) {
            SearchOutcome::Contradiction(transactions) => transactions,
            found @ SearchOutcome::Order(_) => return found,
            // There is no contradiction to say whom to let off, so another try would only repeat
            // this one.
            SearchOutcome::Exhausted(..) => break,
        };
        // A contradiction that is only due to the assumed real time would be a false violation.
        // Real time played no part if all of its transactions were let off already.
        let may_need_time = transactions.iter().any(|&one| timely[one as usize]);
        if !may_need_time {
            return SearchOutcome::Contradiction(transactions);
        }
        // The contradiction is also real if its transactions violate the level as a piece. The
        // piece needs the writers that they read from, or their reads would be erased from it.
        let piece = Piece::of(history, &with_sources(facts, transactions.clone()));
        if violates(&piece.history, level, budget) {
            return SearchOutcome::Contradiction(transactions);
        }
        // The assumption may be to blame, so the next try does without it for these transactions.
        for transaction in transactions {
            timely[transaction as usize] = false;
        }
    }
    search(history, facts, level, None, budget)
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
