//! Whether the final reads of a counter are possible.
//!
//! A final read must return the sum of the acknowledged increments, plus the sum of any subset of
//! the increments of unknown outcome. With 10 acknowledged, and +1, +1 and +5 unknown, it may
//! return 10 to 12 or 15 to 17. Each read is judged alone: an unknown increment may take effect
//! between two of them.
//!
//! That is the subset-sum problem. All sums are computed, one increment at a time, and kept as
//! ranges. Small increments merge into a few ranges, but u increments of unknown outcome can give
//! 2^u ranges if they are large, so the number r of ranges has a limit. It takes O(u r log r) time,
//! and O(r) for each final read.

use super::object::Object;
use crate::evidence::{evidence, who};
use crate::history::{Call, Datum, Outcome, Reply};
use crate::verdict::{Exhausted, Limit, Verdict};

/// How many separate ranges the possible values of a counter may form before its convergence is
/// unknown. A larger bound decides more histories, at the price of time and memory.
const COUNTER_RANGES_MAX: usize = 1 << 14;

/// The integers from `low` to `high`, inclusive. Sums of `i64` cannot overflow an `i128`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Range {
    low: i128,
    high: i128,
}

/// Judges a counter by its final reads, given as positions in the history; `None` if it has none.
pub(super) fn check(counter: &Object<'_>, final_reads: &[u32]) -> Option<Verdict> {
    if final_reads.is_empty() {
        return None;
    }
    let history = counter.history;
    // A history that declares no initial value has nil, and its counter starts at 0.
    let mut acknowledged = match history.value(history.initial) {
        Datum::Int(initial) => i128::from(*initial),
        _ => 0,
    };
    let mut unknown = Vec::new();
    for operation in counter.operations() {
        match (&operation.call, &operation.outcome) {
            (Call::Increment(by), Outcome::Ok(_)) => acknowledged += i128::from(*by),
            (Call::Increment(by), Outcome::Unknown) => unknown.push(i128::from(*by)),
            // Reads and failed increments change nothing.
            _ => {}
        }
    }

    // `possible` has the amounts that the unknown increments can have added. If there are too many
    // sums to list, it is one range, from all negative increments to all positive ones. A read
    // outside that range is still certainly wrong.
    let exact_sums = subset_sums(&mut unknown);
    let bounds = [Range {
        low: unknown.iter().filter(|by| **by < 0).sum(),
        high: unknown.iter().filter(|by| **by > 0).sum(),
    }];
    let possible = exact_sums.as_deref().unwrap_or(&bounds);
    for &read in final_reads {
        // Final reads are selected by the same code for sets and counters, so the reply could be a
        // list. Only a number says something about a counter.
        let Some(&Reply::Number(value)) = counter.at(read).reply() else { continue };
        let difference = i128::from(value) - acknowledged;
        if !possible.iter().any(|range| (range.low..=range.high).contains(&difference)) {
            return Some(wrong_read(counter, read, value, acknowledged, unknown.len()));
        }
    }
    // A read between the smallest and the largest sum may still equal no sum at all, so the bounds
    // alone cannot prove that it is right.
    if exact_sums.is_none() {
        let progress =
            format!("{} adds of unknown outcome have too many different sums", unknown.len());
        return Some(Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress }));
    }
    Some(Verdict::holds())
}

/// The violation by the final read at position `read`, which returned `value`.
fn wrong_read(
    counter: &Object<'_>,
    read: u32,
    value: i64,
    acknowledged: i128,
    unknown_count: usize,
) -> Verdict {
    let mut reason = format!(
        "the final read{} by {} returned {value}, but the acknowledged adds bring the counter to {acknowledged}",
        counter.of_key(),
        who(counter.history, read)
    );
    if unknown_count > 0 {
        reason += &format!(
            ", and no choice among the {unknown_count} of unknown outcome explains the difference"
        );
    }
    Verdict::Violated(evidence([read], reason))
}

/// The sums of all subsets, as ascending ranges; `None` if there are too many ranges.
fn subset_sums(numbers: &mut [i128]) -> Option<Vec<Range>> {
    // The order does not change the sums, but it changes the number of ranges on the way. With
    // 1, 2, 4 there is always one range. With 4, 2, 1 there are four before the 1 joins them.
    numbers.sort_unstable_by_key(|number| number.abs());
    let mut sums = vec![Range { low: 0, high: 0 }];
    for &mut number in numbers {
        // Each sum so far can be had without this number, or with it.
        for i in 0..sums.len() {
            let Range { low, high } = sums[i];
            sums.push(Range { low: low + number, high: high + number });
        }
        merge_touching(&mut sums);
        if sums.len() > COUNTER_RANGES_MAX {
            return None;
        }
    }
    Some(sums)
}

/// Sorts ranges, and joins those that overlap or have no integer between them.
fn merge_touching(ranges: &mut Vec<Range>) {
    ranges.sort();
    // `dedup_by` removes `next` if the closure returns true, so `kept` must absorb it first.
    ranges.dedup_by(|next, kept| {
        let touches = next.low <= kept.high + 1;
        if touches {
            kept.high = kept.high.max(next.high);
        }
        touches
    });
}
