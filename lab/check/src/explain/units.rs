//! The groups of operations that can be removed from the history of a container, set, counter or
//! bank without making a possible history impossible.
//!
//! A read, or a take that found nothing, can always be removed. An element can be removed with all
//! its operations, because a queue, stack or priority queue is the same without it; in a set only
//! if no remaining read contains it. Operations of unknown outcome that could have taken any
//! element stay. For a counter or bank only reads can be removed.

use std::ops::Range;

use hashbrown::{HashMap, HashSet};

use crate::history::{Call, History, ModelKind, Operation, Outcome, Reply, Value};

/// Groups of operations, by position in the history, that can be removed together.
pub(super) struct Units {
    groups: Vec<Vec<u32>>,
}

impl Units {
    /// The groups of these operations; `None` for models whose operations depend on one another in
    /// other ways.
    pub(super) fn of(history: &History, kept: &[u32]) -> Option<Units> {
        let of = |i: u32| &history.operations[i as usize];
        let elements = match history.model {
            ModelKind::Queue
            | ModelKind::Bag
            | ModelKind::Stack
            | ModelKind::PriorityQueue
            | ModelKind::Set => true,
            ModelKind::Counter | ModelKind::Bank | ModelKind::KeyValue | ModelKind::Versioned => {
                false
            }
            _ => return None,
        };
        let shown: HashSet<Value, foldhash::fast::FixedState> = match history.model {
            ModelKind::Set => {
                kept.iter().filter_map(|&i| of(i).reply()).flat_map(members).copied().collect()
            }
            _ => HashSet::default(),
        };
        let mut groups: Vec<Vec<u32>> = Vec::new();
        let mut by_element: HashMap<Value, usize, foldhash::fast::FixedState> = HashMap::default();
        for &i in kept {
            let operation = of(i);
            if is_look(operation) {
                groups.push(vec![i]);
            } else if let Some(element) =
                element(operation).filter(|element| elements && !shown.contains(element))
            {
                let group = *by_element.entry(element).or_insert_with(|| {
                    groups.push(Vec::new());
                    groups.len() - 1
                });
                groups[group].push(i);
            }
        }
        Some(Units { groups })
    }

    /// Leaves out as many groups as the rest can do without and still violate. Whether any went.
    pub(super) fn shrink(self, kept: &mut Vec<u32>, trial: &mut dyn FnMut(&[u32]) -> bool) -> bool {
        let before = kept.len();
        thin(self.groups, |groups, some| {
            let gone: HashSet<u32, foldhash::fast::FixedState> =
                groups[some.clone()].iter().flatten().copied().collect();
            let rest: Vec<u32> = kept.iter().copied().filter(|i| !gone.contains(i)).collect();
            if !trial(&rest) {
                return false;
            }
            *kept = rest;
            groups.drain(some);
            true
        });
        kept.len() < before
    }
}

/// Tries to do without parts of a list, from halves down to single elements; `spare` takes a part
/// out, or says that it cannot.
pub(crate) fn thin<T>(
    mut list: Vec<T>,
    mut spare: impl FnMut(&mut Vec<T>, Range<usize>) -> bool,
) -> Vec<T> {
    let mut chunk = list.len().div_ceil(2).max(1);
    loop {
        let mut at = 0;
        while at < list.len() {
            let end = (at + chunk).min(list.len());
            if !spare(&mut list, at..end) {
                at = end;
            }
        }
        if chunk == 1 {
            return list;
        }
        chunk = chunk.div_ceil(2);
    }
}

fn is_look(operation: &Operation) -> bool {
    match operation.call {
        Call::Read => true,
        Call::Dequeue => operation.outcome == Outcome::Ok(Reply::Value(Value::NIL)),
        _ => false,
    }
}

/// The element that an operation is about.
fn element(operation: &Operation) -> Option<Value> {
    match (&operation.call, operation.reply()) {
        (Call::Enqueue(value) | Call::Add(value) | Call::Remove(value), _) => Some(*value),
        (Call::Dequeue, Some(Reply::Value(value))) => Some(*value),
        _ => None,
    }
}

fn members(reply: &Reply) -> &[Value] {
    match reply {
        Reply::Values(members) => members,
        _ => &[],
    }
}
