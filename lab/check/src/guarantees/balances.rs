//! The invariants of Jepsen's bank workload: every read has the same total, and no balance is
//! negative.
//!
//! Each needs one pass over the reads, however many transfers timed out. A history does not record
//! the intended total. Unless the user declares it, it is that of most reads before the first
//! transfer, or else that of most reads.

use crate::evidence::{evidence, who};
use crate::explain::words::quoted;
use crate::history::{Call, Clock, History, Key, Reply};
use crate::verdict::{Evidence, Exhausted, Limit, Verdict};

/// The position and the balances of each successful read.
fn reads(history: &History) -> impl Iterator<Item = (u32, &[(Key, i64)])> {
    (0u32..).zip(&history.operations).filter_map(|(i, operation)| match operation.reply() {
        Some(Reply::Balances(balances)) => Some((i, &**balances)),
        _ => None,
    })
}

pub(super) fn constant_total(history: &History, declared: Option<i64>) -> Verdict {
    verdict(history, other_total(history, declared))
}

pub(super) fn invariants(history: &History, declared: Option<i64>) -> Verdict {
    verdict(history, other_total(history, declared).or_else(|| negative_balance(history)))
}

fn verdict(history: &History, violation: Option<Evidence>) -> Verdict {
    match violation {
        Some(evidence) => Verdict::Violated(evidence),
        None if reads(history).next().is_some() => Verdict::holds(),
        None => Verdict::Unknown(Exhausted {
            limit: Limit::Unsupported,
            progress: "no read succeeded".into(),
        }),
    }
}

fn sum(balances: &[(Key, i64)]) -> i128 {
    balances.iter().map(|(_, balance)| i128::from(*balance)).sum()
}

/// The first read whose total is not the declared one, or without one the inferred one.
fn other_total(history: &History, declared: Option<i64>) -> Option<Evidence> {
    let Some(declared) = declared else { return wrong_total(history) };
    let (i, balances) = reads(history).find(|(_, balances)| sum(balances) != declared.into())?;
    let total = sum(balances);
    let reason = format!(
        "{} read balances with a total of {total}, but the bank has {declared}",
        who(history, i)
    );
    Some(evidence([i], reason))
}

/// The first read whose total differs from the inferred one.
pub(crate) fn wrong_total(history: &History) -> Option<Evidence> {
    let transfer =
        history.operations.iter().find(|operation| matches!(operation.call, Call::Transfer(_)));
    let is_initial = |(_, i): &&(i128, u32)| {
        history.clock == Clock::Shared
            && transfer.is_some_and(|first| history.operations[*i as usize].precedes(first))
    };
    let mut totals: Vec<(i128, u32)> =
        reads(history).map(|(i, balances)| (sum(balances), i)).collect();
    totals.sort_unstable();
    let groups = totals.chunk_by(|one, other| one.0 == other.0);
    let (usual, right) = groups.max_by_key(|group| {
        (group.iter().filter(is_initial).count(), group.len(), std::cmp::Reverse(group[0].1))
    })?[0];
    let &(total, wrong) =
        totals.iter().filter(|(total, _)| *total != usual).min_by_key(|(_, i)| *i)?;
    let reason = format!(
        "{} read balances with a total of {total}, but {} read a total of {usual}",
        who(history, wrong),
        who(history, right)
    );
    Some(Evidence { sufficient: true, ..evidence([right, wrong], reason) })
}

/// The first read with a negative balance.
pub(crate) fn negative_balance(history: &History) -> Option<Evidence> {
    reads(history).find_map(|(i, balances)| {
        let (account, balance) = balances.iter().find(|(_, balance)| *balance < 0)?;
        let account = quoted(history.key(*account));
        let reason = format!(
            "{} read a negative balance of {balance} in account {account}",
            who(history, i)
        );
        Some(Evidence { sufficient: true, ..evidence([i], reason) })
    })
}
