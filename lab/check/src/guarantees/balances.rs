//! The invariants of Jepsen's bank workload: every read has the same total, and no balance is negative.
//!
//! Each needs one pass over the reads, however many transfers timed out. A history does not record the intended total,
//! so the total of most reads is taken to be the right one.

use crate::evidence::{evidence, who};
use crate::explain::words::quoted;
use crate::history::{History, Key, Reply};
use crate::verdict::{Evidence, Exhausted, Limit, Verdict};

/// The position and the balances of each successful read.
fn reads(history: &History) -> impl Iterator<Item = (u32, &[(Key, i64)])> {
    (0u32..).zip(&history.operations).filter_map(|(i, operation)| match operation.reply() {
        Some(Reply::Balances(balances)) => Some((i, &**balances)),
        _ => None,
    })
}

pub(super) fn constant_total(history: &History) -> Verdict {
    verdict(history, wrong_total(history))
}

pub(super) fn invariants(history: &History) -> Verdict {
    verdict(history, wrong_total(history).or_else(|| negative_balance(history)))
}

fn verdict(history: &History, violation: Option<Evidence>) -> Verdict {
    match violation {
        Some(evidence) => Verdict::Violated(evidence),
        None if reads(history).next().is_some() => Verdict::holds(),
        None => {
            Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress: "no read succeeded".into() })
        }
    }
}

/// The first read whose total differs from that of most reads.
pub(crate) fn wrong_total(history: &History) -> Option<Evidence> {
    let sum =
        |balances: &[(Key, i64)]| balances.iter().map(|(_, balance)| i128::from(*balance)).sum::<i128>();
    let mut totals: Vec<(i128, u32)> = reads(history).map(|(i, balances)| (sum(balances), i)).collect();
    totals.sort_unstable();
    let groups = totals.chunk_by(|one, other| one.0 == other.0);
    let (usual, right) = groups.max_by_key(|group| (group.len(), std::cmp::Reverse(group[0].1)))?[0];
    let &(total, wrong) = totals.iter().filter(|(total, _)| *total != usual).min_by_key(|(_, i)| *i)?;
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
        let reason = format!("{} read a negative balance of {balance} in account {account}", who(history, i));
        Some(Evidence { sufficient: true, ..evidence([i], reason) })
    })
}
