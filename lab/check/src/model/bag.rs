//! An unordered queue: each element comes out once, in any order (RabbitMQ, for one, requeues
//! unacknowledged elements).
//!
//! A dequeue of unknown outcome may have taken any element. A state for each choice would multiply
//! the work of the search for an order of the operations. So the model keeps all elements, and only
//! counts such dequeues. The count is needed when a later dequeue returns nil, which means that the
//! queue is empty. For example, `enqueue 1` and then `dequeue nil` are possible only if a dequeue
//! of unknown outcome took the 1.

use super::Model;
use super::stack::sorted;
use crate::history::{Call, Reply, Value};

/// An unordered queue, initially empty.
pub(crate) struct Bag;

impl Model for Bag {
    type Call = Call;
    type Reply = Reply;
    /// The elements that may be inside, ascending, so that equal contents are equal states; and how
    /// many dequeues of unknown outcome may have taken one of them.
    type State = (Box<[Value]>, u32);

    fn initial(&self) -> Self::State {
        (Box::default(), 0)
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        let (inside, unknown_dequeues) = state;
        match (call, reply) {
            (Call::Enqueue(value), _) => {
                let at = inside.partition_point(|other| other < value);
                Some(([&inside[..at], &[*value], &inside[at..]].concat().into(), *unknown_dequeues))
            }
            (Call::Dequeue | Call::Read, Some(Reply::Value(Value::NIL))) => exactly(state, &[]),
            (Call::Read, Some(Reply::Values(all))) => exactly(state, all),
            (Call::Dequeue, Some(Reply::Values(all))) => {
                exactly(state, all).map(|(_, unused)| (Box::default(), unused))
            }
            (Call::Read, Some(Reply::Value(seen))) if inside.binary_search(seen).is_err() => None,
            // The element must be inside. This dequeue got it, so the dequeues of unknown outcome
            // did not. Their count stays, because each may still have taken another element.
            (Call::Dequeue, Some(Reply::Value(taken))) => {
                let at = inside.binary_search(taken).ok()?;
                Some(([&inside[..at], &inside[at + 1..]].concat().into(), *unknown_dequeues))
            }
            // The outcome is unknown, or the element was not recorded.
            (Call::Dequeue, _) => Some((inside.clone(), unknown_dequeues + 1)),
            (Call::Read, _) => Some(state.clone()),
            _ => None,
        }
    }

    fn held((inside, _): &Self::State) -> usize {
        size_of_val(&**inside)
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Read)
    }
}

/// The state in which exactly `elements` are inside. Each other element must have gone to a dequeue
/// of unknown outcome, which is then used up.
fn exactly(state: &(Box<[Value]>, u32), elements: &[Value]) -> Option<(Box<[Value]>, u32)> {
    let (inside, unknown_dequeues) = state;
    let elements = sorted(elements);
    // Both lists are ascending, so one pass finds each element.
    let mut remaining = inside.iter();
    if !elements.iter().all(|element| remaining.any(|other| other == element)) {
        return None;
    }
    let unused = unknown_dequeues.checked_sub((inside.len() - elements.len()) as u32)?;
    Some((elements.into(), unused))
}
