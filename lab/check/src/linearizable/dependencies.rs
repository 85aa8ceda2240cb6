//! Linearizability of transactions over many keys, which is also called strict serializability.
//!
//! The values that transactions read give dependencies between them: for example, a transaction
//! must follow the one whose write it read. These mostly determine the order of the transactions.
//! [`transactions`](crate::transactions) has that algorithm. This file runs it as a first attempt.
//! If it does not decide, the caller runs the general [`search`](super::search) over all orders.
//!
//! The attempt has a fixed number of steps of its own, so that the search still gets a turn. The
//! caller's other limits apply to it, such as the deadline.

use crate::budget::Budget;
use crate::history::History;
use crate::transactions::Judge;
use crate::verdict::{Property, Verdict};

/// How many steps are taken before the other search has its turn. A higher limit decides more
/// histories here, and delays the search for the rest.
const STEPS_MAX: u64 = 50_000_000;

/// Judges transactions over lists and registers. Returns `None` if their dependencies do not
/// decide: the reads leave the order of some writes open, or the budget runs out.
///
/// `part` has the positions of the operations to judge. For other models it may be those of one
/// key, but here it must be the whole history, because a `Judge` always checks all transactions.
pub(super) fn judge(history: &History, part: &[u32], budget: &Budget<'_>) -> Option<Verdict> {
    debug_assert_eq!(
        part.len(),
        history.operations.len(),
        "transactions span keys, so nothing is judged in parts"
    );
    let budget = Budget { steps_max: STEPS_MAX, ..*budget };
    match Judge::new(history, &budget).level(Property::Linearizable) {
        Verdict::Unknown(_) => None,
        decided => Some(decided),
    }
}

#[cfg(test)]
mod tests {
    use crate::formats::Reader;
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_callers_deadline_stops_the_attempt() {
        let mut text = String::new();
        // The budget is checked only while the first guess at an order is repaired. That guess puts
        // the first writer of each group first, but the reader shows that it came second.
        for i in 0..3_000 {
            let (x, y) = (2 * i, 2 * i + 1);
            let group = [
                format!(r#"["w",{x},1]"#),
                format!(r#"["w",{x},2],["w",{y},2]"#),
                format!(r#"["r",{x},1],["r",{y},2]"#),
            ];
            for (process, accesses) in group.iter().enumerate() {
                let start = 10 * i + process;
                let times = format!(r#""start":{start},"end":{}"#, start + 5);
                text +=
                    &format!(r#"{{"process":{process},"f":"txn","value":[{accesses}],{times}}}"#);
                text.push('\n');
            }
        }
        let history = Reader::default().read_all(text.as_bytes(), "test").unwrap().remove(0);
        let all: Vec<u32> = (0..9_000).collect();
        assert!(judge(&history, &all, &Budget::default()).is_some());
        let expired = Budget { deadline: Some(Duration::ZERO), ..Budget::default() };
        assert!(judge(&history, &all, &expired).is_none());
    }
}
