//! Linearizability of a set whose members are never read: each element is checked by itself.
//!
//! An add or a remove affects one element, and its reply depends only on that element. For example,
//! "add 1 was new" says nothing about 2. So each element is an object of its own, and the history
//! is linearizable exactly if it is for each object (Herlihy and Wing, theorem 1).
//!
//! Each element goes to the [`search`](super::search). That is exponential only in the number of
//! concurrent operations on one element, not on the whole set.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::any_model::search_with_model;
use super::merge::Merger;
use crate::budget::Budget;
use crate::describe::words;
use crate::history::{Call, History, Outcome, Reply, Value};
use crate::verdict::{Evidence, Verdict};

/// Judges the operations of one set, whose positions in the history are `part`. Returns `None` if
/// one of them concerns more than one element, such as a read that shows the members.
pub(super) fn judge(history: &History, part: &[u32], budget: &Budget<'_>) -> Option<Verdict> {
    let mut by_element: HashMap<Value, Vec<u32>, FixedState> = HashMap::default();
    // A verdict that holds comes with one order of all operations. The merger interleaves the
    // orders of the single elements so that the result respects real time.
    let mut merger = Merger::with_capacity(0);
    for &i in part {
        let operation = &history.operations[i as usize];
        match (&operation.call, &operation.outcome) {
            // These change nothing and show nothing.
            (_, Outcome::Failed) | (Call::Read, Outcome::Unknown) => {}
            (Call::Add(value) | Call::Remove(value), _) => {
                by_element.entry(*value).or_default().push(i);
            }
            // A read whose result was not recorded belongs to no element, and fits anywhere. Unlike
            // a read of unknown outcome it certainly happened, so it goes into the merged order.
            (Call::Read, Outcome::Ok(Reply::Done)) => merger.add(history, &[i]),
            _ => return None,
        }
    }
    let mut elements: Vec<Vec<u32>> = by_element.into_values().collect();
    // Only the first violation is reported, and which one that is must not depend on the hash
    // table. So the elements are checked in the order of their first operations.
    elements.sort_unstable_by_key(|operations| operations[0]);

    let mut undecided = None;
    for operations in elements {
        if let Some(evidence) = new_twice(history, &operations) {
            return Some(Verdict::Violated(evidence));
        }
        match search_with_model(history, &operations, budget) {
            Verdict::Holds(witness) => merger.add(history, &witness.order),
            violated @ Verdict::Violated(_) => return Some(violated),
            // Continue, because a later element may still show a violation.
            unknown @ Verdict::Unknown(_) => undecided = Some(unknown),
        }
    }
    // No element is violated, but the set is known to be linearizable only if all were decided.
    Some(undecided.unwrap_or_else(|| Verdict::Holds(merger.finish())))
}

/// Finds two adds that both reported their element as new, although nothing removes it.
/// `operations` are those of one element. The search would find this too, but explain it less well.
fn new_twice(history: &History, operations: &[u32]) -> Option<Evidence> {
    let operation = |i: u32| &history.operations[i as usize];
    // After a remove, the element may rightly be new again.
    if operations.iter().any(|&i| matches!(operation(i).call, Call::Remove(_))) {
        return None;
    }
    let was_new = Outcome::Ok(Reply::Flag(true));
    let mut new_adds = operations.iter().copied().filter(|&i| operation(i).outcome == was_new);
    let first = new_adds.next()?;
    let second = new_adds.next()?;
    // Without removes, all operations of the element are adds, so this always matches.
    let Call::Add(value) = operation(first).call else { return None };
    let reason = format!(
        "{} was new twice, to {} and to {}",
        words::short(history.value(value)),
        words::who(history, operation(first)),
        words::who(history, operation(second))
    );
    Some(Evidence {
        operations: vec![first, second],
        reason,
        key: Some(operation(first).key),
        // These two adds show the violation even without the rest of the history.
        sufficient: true,
        cycle: Vec::new(),
    })
}
