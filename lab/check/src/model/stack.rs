//! A last-in-first-out stack: push ([`Call::Enqueue`]) and pop ([`Call::Dequeue`], nil from an
//! empty stack). A read returns the top element, or all elements from the bottom up.

use super::Model;
use crate::history::{Call, Reply, Value};

/// One stack, empty at first.
pub(crate) struct Stack;

impl Model for Stack {
    type Call = Call;
    type Reply = Reply;
    /// The elements, with the top last.
    type State = Box<[Value]>;

    fn initial(&self) -> Self::State {
        Box::default()
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        match (call, reply) {
            (Call::Enqueue(value), _) => Some([&state[..], &[*value]].concat().into()),
            // `pop_or_peek` accepts the elements in any order.
            (Call::Read, Some(Reply::Values(all))) if all != state => None,
            _ => pop_or_peek(state, call, reply),
        }
    }

    fn held(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Read)
    }
}

pub(super) fn sorted(elements: &[Value]) -> Vec<Value> {
    let mut elements = elements.to_vec();
    elements.sort_unstable();
    elements
}

/// The elements after a dequeue or a read, in a collection that gives out its last element next;
/// `None` if the call or its reply is impossible. The priority queue uses this function too.
pub(super) fn pop_or_peek(
    state: &[Value],
    call: &Call,
    reply: Option<&Reply>,
) -> Option<Box<[Value]>> {
    let (top, rest) = match state.split_last() {
        Some((top, rest)) => (*top, rest),
        None => (Value::NIL, &[][..]),
    };
    match (call, reply) {
        (Call::Dequeue | Call::Read, Some(Reply::Value(returned))) if *returned != top => None,
        (_, Some(Reply::Values(all))) if sorted(all) != sorted(state) => None,
        (Call::Dequeue, Some(Reply::Values(_))) => Some(Box::default()),
        // A dequeue of unknown outcome also takes the top. It may never have taken effect, but the
        // search covers that case by trying to leave the operation out.
        (Call::Dequeue, _) => Some(rest.into()),
        (Call::Read, _) => Some(state.into()),
        _ => None,
    }
}
