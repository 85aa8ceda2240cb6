//! The invariants of Jepsen's bank workload: every read has the same total, and no balance is
//! negative.
//!
//! A transfer only moves money, so the total is the same whichever transfers took effect. These
//! checks therefore look only at the reads, and timeouts cost them nothing.
//!
//! A history does not record the intended total. Unless the user declares it, it is inferred from
//! the reads. Any two different totals are a violation; the inference only decides which read is
//! reported as the wrong one.
//!
//! Evidence is marked as `sufficient` if its operations alone show the violation. A read that
//! differs from the declared total is not marked, because the history does not contain that total.

use std::cmp::Reverse;

use crate::describe::words::quoted;
use crate::evidence::{evidence, who};
use crate::history::{Call, Clock, History, Key, Reply};
use crate::verdict::{Evidence, Exhausted, Limit, Verdict};

/// Whether every read has the `declared` total, or without one, the same total.
pub(super) fn constant_total(history: &History, declared: Option<i64>) -> Verdict {
    verdict(history, unexpected_total(history, declared))
}

/// Like [`constant_total`], and no balance may be negative. The two are separate guarantees, so
/// that a bank that allows overdrafts can still be checked.
pub(super) fn invariants(history: &History, declared: Option<i64>) -> Verdict {
    verdict(history, unexpected_total(history, declared).or_else(|| negative_balance(history)))
}

fn verdict(history: &History, violation: Option<Evidence>) -> Verdict {
    if let Some(evidence) = violation {
        return Verdict::Violated(evidence);
    }
    // Without a read nothing was tested, and any store would pass.
    if reads(history).next().is_none() {
        let progress = "no read succeeded".into();
        return Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
    }
    Verdict::holds()
}

/// The position in the history and the balances of each successful read.
fn reads(history: &History) -> impl Iterator<Item = (u32, &[(Key, i64)])> {
    (0u32..).zip(&history.operations).filter_map(|(position, operation)| match operation.reply() {
        Some(Reply::Balances(balances)) => Some((position, &**balances)),
        _ => None,
    })
}

/// The sum of a read's balances, in a type that no input can overflow.
fn sum(balances: &[(Key, i64)]) -> i128 {
    balances.iter().map(|&(_, balance)| i128::from(balance)).sum()
}

/// The first read whose total is not the declared one, or without one the inferred one.
fn unexpected_total(history: &History, declared: Option<i64>) -> Option<Evidence> {
    let Some(declared) = declared else { return wrong_total(history) };
    let (read, balances) = reads(history).find(|(_, balances)| sum(balances) != declared.into())?;
    let reader = who(history, read);
    let total = sum(balances);
    let reason =
        format!("{reader} read balances with a total of {total}, but the bank has {declared}");
    Some(evidence([read], reason))
}

/// The total that one read saw. The order of the fields matters: sorting groups equal sums, and
/// puts the earliest read first in each group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Total {
    sum: i128,
    /// The read's position in the history.
    read: u32,
}

/// The first read whose total differs from the inferred total, together with a read of the inferred
/// total. `None` if all reads agree, or if there is no read.
pub(crate) fn wrong_total(history: &History) -> Option<Evidence> {
    let mut totals: Vec<Total> =
        reads(history).map(|(read, balances)| Total { sum: sum(balances), read }).collect();
    totals.sort_unstable();
    let usual = inferred_total(history, &totals)?;
    let others = totals.iter().filter(|total| total.sum != usual.sum);
    let wrong = others.min_by_key(|total| total.read)?;
    let reason = format!(
        "{} read balances with a total of {}, but {} read a total of {}",
        who(history, wrong.read),
        wrong.sum,
        who(history, usual.read),
        usual.sum
    );
    Some(Evidence { sufficient: true, ..evidence([usual.read, wrong.read], reason) })
}

/// The first read of the total that the bank was most likely meant to have. `totals` is sorted.
///
/// A simple majority would mislead: a lost update changes the total permanently, so most reads may
/// have the wrong total. The totals are therefore ranked by:
/// 1. their reads that completed before the first transfer was invoked, when the bank was still
///    untouched. Without a shared clock or without a transfer, no read counts here;
/// 2. the number of all their reads;
/// 3. which total was read first.
fn inferred_total(history: &History, totals: &[Total]) -> Option<Total> {
    // The operations are sorted by invocation, so no other transfer began earlier.
    let first_transfer =
        history.operations.iter().find(|operation| matches!(operation.call, Call::Transfer(_)));
    let is_before_transfers = |total: &&Total| {
        let read = &history.operations[total.read as usize];
        history.clock == Clock::Shared && first_transfer.is_some_and(|first| read.precedes(first))
    };
    let groups = totals.chunk_by(|one, other| one.sum == other.sum);
    let likeliest = groups.max_by_key(|group| {
        let before_transfers = group.iter().filter(is_before_transfers).count();
        (before_transfers, group.len(), Reverse(group[0].read))
    })?;
    Some(likeliest[0])
}

/// The first read with a negative balance.
pub(crate) fn negative_balance(history: &History) -> Option<Evidence> {
    for (read, balances) in reads(history) {
        let Some(&(account, balance)) = balances.iter().find(|(_, balance)| *balance < 0) else {
            continue;
        };
        let reader = who(history, read);
        let account = quoted(history.key(account));
        let reason = format!("{reader} read a negative balance of {balance} in account {account}");
        return Some(Evidence { sufficient: true, ..evidence([read], reason) });
    }
    None
}
