//! Drains without a reply: each may have taken any number of elements.
//!
//! A completed drain is one take for each element that it took. An incomplete one took an unknown
//! number, but no more than the elements that went in and never came out; so it becomes that many
//! takes of unknown outcome.

use hashbrown::{HashMap, HashSet};

use crate::history::{Call, History, Key, Operation, Outcome, Reply, Value};

/// Turns the unanswered calls on these lines into as many takes as they can have been.
pub(super) fn spread(history: &mut History, lines: &[u32]) {
    let lines: HashSet<u32, foldhash::fast::FixedState> = lines.iter().copied().collect();
    let open = |operation: &Operation| {
        operation.is_unknown() && operation.call == Call::Dequeue && lines.contains(&operation.line)
    };
    if !history.operations.iter().any(open) {
        return;
    }
    let mut inside: HashMap<Key, usize, foldhash::fast::FixedState> = HashMap::default();
    for operation in &history.operations {
        let count = inside.entry(operation.key).or_default();
        match (&operation.call, &operation.outcome) {
            (Call::Enqueue(_), Outcome::Ok(_)) => *count += 1,
            (Call::Dequeue, Outcome::Ok(Reply::Value(value))) if *value != Value::NIL => {
                *count = count.saturating_sub(1);
            }
            _ => {}
        }
    }
    let spread = history.operations.iter().flat_map(|operation| {
        let count = if open(operation) {
            inside.get(&operation.key).copied().unwrap_or(1).max(1)
        } else {
            1
        };
        std::iter::repeat_n(operation, count).cloned()
    });
    history.operations = spread.collect();
}
