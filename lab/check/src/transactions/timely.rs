//! Uses real time as a heuristic, for levels that do not require it.
//!
//! An order that satisfies more than a level requires satisfies the level, and is found much
//! sooner: most stores commit in the order of time, and real time leaves only concurrent operations
//! open. Transactions with stale reads are exempt from the beginning. If time and replies still
//! contradict each other, the few transactions in the contradiction are exempt, too, and the search
//! starts again, unless they violate the level by themselves. If that does not succeed, the search
//! runs without real time.

use super::facts::{Facts, INITIAL};
use super::piece::{Piece, with_sources};
use super::precedence::writers;
use super::search::{SearchOutcome, search};
use crate::budget::Budget;
use crate::history::{Clock, History, Time};
use crate::verdict::Level;

/// Below so many transactions a hint costs more than it saves.
const TRANSACTIONS_MIN: usize = 32;

/// How often transactions are let off.
const TRIES_MAX: usize = 200;

/// How many transactions all tries together may look at.
const WORK_MAX: usize = 8_000_000;

/// The share of the search's steps that each try has.
const SHARE: u64 = 16;

/// The share of the steps that strict serializability has here.
const STRICT_SHARE: u64 = 4;

/// Looks for an order that satisfies a level, with real time where that is asked for or helps.
/// `breaks` judges the few transactions of a contradiction by themselves.
pub(super) fn find(
    history: &History,
    facts: &Facts,
    level: Level,
    budget: &Budget<'_>,
    breaks: fn(&History, Level) -> bool,
) -> SearchOutcome {
    if level == Level::Linearizable {
        // What takes longer is left to the search that tries orders.
        let part = Budget { steps_max: budget.steps_max / STRICT_SHARE, ..*budget };
        return search(history, facts, level, Some(&vec![true; facts.len()]), &part);
    }
    // Lists spell out their order, so hardly anything is left to find.
    if facts.len() < TRANSACTIONS_MIN || history.clock == Clock::PerProcess || facts.only_lists() {
        return search(history, facts, level, None, budget);
    }
    let mut timely = fresh(history, facts);
    let tries = (WORK_MAX / facts.len()).clamp(2, TRIES_MAX);
    let part = Budget { steps_max: budget.steps_max / SHARE, ..*budget };
    for _ in 0..tries {
        let transactions = match search(history, facts, level, Some(&timely), &part) {
            SearchOutcome::Contradiction(transactions) => transactions,
            found @ SearchOutcome::Order(_) => return found,
            SearchOutcome::Exhausted(..) => break,
        };
        let late: Vec<u32> = transactions
            .iter()
            .copied()
            .filter(|transaction| timely[*transaction as usize])
            .collect();
        let piece = Piece::of(history, &with_sources(facts, transactions.clone()));
        if late.is_empty() || breaks(&piece.history, level) {
            return SearchOutcome::Contradiction(transactions);
        }
        late.into_iter().for_each(|transaction| timely[transaction as usize] = false);
    }
    search(history, facts, level, None, budget)
}

/// For each transaction whether nothing that it read had surely been replaced before it was called:
/// by a write that had completed by then and was itself called after the one that was read had
/// completed.
fn fresh(history: &History, facts: &Facts) -> Vec<bool> {
    let of = |transaction: u32| &history.operations[facts.position[transaction as usize] as usize];
    let writers = writers(facts);
    // For each key the completions of its writes, each with the latest call among those up to it.
    let mut replaced: Vec<Vec<(Time, Time)>> = Vec::with_capacity(facts.keys);
    for key in 0..facts.keys as u32 {
        let mut writes: Vec<(Time, Time)> = writers
            .row(key)
            .iter()
            .map(|writer| (of(*writer).completed, of(*writer).invoked))
            .collect();
        writes.sort_unstable();
        let mut latest = Time::MIN;
        for (_, invoked) in &mut writes {
            latest = latest.max(*invoked);
            *invoked = latest;
        }
        replaced.push(writes);
    }
    let stale = |reader: u32, key: u32, from: u32| {
        let writes = &replaced[key as usize];
        let before = writes.partition_point(|(completed, _)| *completed < of(reader).invoked);
        let written = if from == INITIAL { Time::MIN } else { of(from).completed };
        before > 0 && writes[before - 1].1 > written
    };
    (0..facts.len() as u32)
        .map(|reader| {
            !facts.reads.row(reader).iter().any(|read| stale(reader, read.key, read.from))
        })
        .collect()
}
