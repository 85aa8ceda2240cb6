//! Groups the operations of a history into *units*, which may be removed to shrink a violating
//! history to a small counter-example.
//!
//! A removal must not turn a possible history into an impossible one, or the smaller history would
//! prove nothing. For example, without `enqueue 1`, a correct `dequeue 1` looks wrong. These units
//! are safe to remove:
//!
//! - A read, or a dequeue that found nothing, is a unit by itself: it changes nothing.
//! - In a set, queue, bag, stack or priority queue, all operations on one element are a unit,
//!   because the other elements behave the same without it. But an element stays as long as a
//!   remaining read or drain returns it: without the element's addition, that reply would look
//!   wrong.
//!
//! All other operations stay. A dequeue of unknown outcome could have taken any element. A change
//! of a counter, bank, key-value store or versioned register affects later replies.
//!
//! Plain registers need no units, because [`piece`](super::piece) has a rule of its own for them.

use hashbrown::{HashMap, HashSet};

use crate::history::{Call, History, ModelKind, Operation, Outcome, Reply, Value};
use crate::reduce::{WorkLimit, remove_chunks};

/// Groups of operations, by position in the history, that can only be removed as a whole.
pub(super) struct Units {
    groups: Vec<Vec<u32>>,
}

impl Units {
    /// The units among `kept`, the positions of the operations that have not been removed yet.
    /// Returns `None` for the models that are not listed above, such as a mutex: no rule is
    /// implemented for what can safely be removed from them.
    pub(super) fn of(history: &History, kept: &[u32]) -> Option<Units> {
        let has_elements = match history.model {
            ModelKind::Queue
            | ModelKind::Bag
            | ModelKind::Stack
            | ModelKind::PriorityQueue
            | ModelKind::Set => true,
            // Only the reads of these objects are units.
            ModelKind::Counter | ModelKind::Bank | ModelKind::KeyValue | ModelKind::Versioned => {
                false
            }
            _ => return None,
        };
        let observed = observed_elements(history, kept);
        let mut groups: Vec<Vec<u32>> = Vec::new();
        // An element's position in `groups`. Equal elements of different objects share a unit,
        // which only means that they are removed together.
        let mut group_of: HashMap<Value, usize, foldhash::fast::FixedState> = HashMap::default();
        for &i in kept {
            let operation = &history.operations[i as usize];
            if only_observes(operation) {
                groups.push(vec![i]);
                continue;
            }
            // An operation that is skipped here joins no unit, and so stays in the history.
            let Some(element) = element_of(operation) else { continue };
            let is_removable = has_elements && !observed.contains(&element);
            if !is_removable {
                continue;
            }
            // The first operation on an element starts a new group at the end of the list.
            let group = *group_of.entry(element).or_insert(groups.len());
            if group == groups.len() {
                groups.push(Vec::new());
            }
            groups[group].push(i);
        }
        Some(Units { groups })
    }

    /// Removes units from `kept` as long as `trial` finds that the rest still violates. Returns
    /// whether any was removed. `remove_chunks` proposes the units to try: a `chunk` is a range of
    /// neighbouring units, first half of them, and in the end a single one.
    pub(super) fn shrink(
        mut self,
        kept: &mut Vec<u32>,
        work: &WorkLimit<'_>,
        trial: &mut dyn FnMut(&[u32]) -> bool,
    ) -> bool {
        let len_before = kept.len();
        remove_chunks(&mut self.groups, |groups, chunk| {
            if work.is_reached() {
                return false;
            }
            let removed: HashSet<u32, foldhash::fast::FixedState> =
                groups[chunk.clone()].iter().flatten().copied().collect();
            let rest: Vec<u32> = kept.iter().copied().filter(|i| !removed.contains(i)).collect();
            if !trial(&rest) {
                return false;
            }
            *kept = rest;
            groups.drain(chunk);
            true
        });
        kept.len() < len_before
    }
}

/// The elements that the `kept` reads and drains returned.
fn observed_elements(
    history: &History,
    kept: &[u32],
) -> HashSet<Value, foldhash::fast::FixedState> {
    let mut all = HashSet::default();
    for &i in kept {
        let operation = &history.operations[i as usize];
        match (&operation.call, operation.reply()) {
            // A drain, or a read of the whole container.
            (_, Some(Reply::Values(elements))) => all.extend(elements.iter().copied()),
            // A read of the next element, which leaves it in the container.
            (Call::Read, Some(Reply::Value(element))) => {
                all.insert(*element);
            }
            // A dequeue of one element does not force that element to stay. It belongs to the
            // element's unit, and is removed together with the enqueue.
            _ => {}
        }
    }
    all
}

/// Whether an operation changes nothing. A dequeue returns nil if it found the container empty.
fn only_observes(operation: &Operation) -> bool {
    match operation.call {
        Call::Read => true,
        Call::Dequeue => operation.outcome == Outcome::Ok(Reply::Value(Value::NIL)),
        _ => false,
    }
}

/// The element that an operation puts in or takes out, if that is known.
fn element_of(operation: &Operation) -> Option<Value> {
    match (&operation.call, operation.reply()) {
        (Call::Enqueue(value) | Call::Add(value) | Call::Remove(value), _) => Some(*value),
        (Call::Dequeue, Some(Reply::Value(value))) => Some(*value),
        _ => None,
    }
}
