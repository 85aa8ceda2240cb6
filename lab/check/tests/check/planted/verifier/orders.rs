//! Tries all orders of a few operations on registers, sets, queues or stacks, or of a few
//! transactions.
//!
//! A depth-first search places one operation after another, if its reply fits the state. If two
//! orders place the same operations and reach the same state, only one is continued, but the cost
//! is still exponential. The meaning of each call is written out here, and not taken from the
//! checker's models.
//!
//! The operations are usually a part of a longer history. A read must not look impossible only
//! because its write was left out, so the writes that were left out serve as *excuses*: each may
//! set the register just before an operation.

use std::collections::{BTreeMap, HashSet};

use synod_check::history::{
    Access, AccessKind, Call, History, Key, ModelKind, Operation, Reply, Value,
};

/// How many operations fit into a set of placed ones.
pub(super) const OPERATIONS_MAX: usize = 128;

/// The content of each object; a register holds one element.
pub(super) type State = BTreeMap<Key, Vec<Value>>;

/// A set of operations, with a bit for each.
type Placed = u128;

fn is_placed(placed: Placed, i: usize) -> bool {
    placed & (1 << i) != 0
}

/// Operations, none of them failed, and the constraints on their order.
pub(super) struct Orders<'a> {
    pub(super) history: &'a History,
    pub(super) operations: &'a [Operation],
    /// Whether one operation must come before another, by their positions in `operations`.
    pub(super) must_precede: &'a dyn Fn(usize, usize) -> bool,
    /// The excuses: further writes of the only register. Each may take effect any number of times,
    /// wherever real time allows. That is more than a real write can do, so if no order exists
    /// here, none exists with the real writes.
    pub(super) excuses: &'a [&'a Operation],
}

impl Orders<'_> {
    /// Whether some order explains all replies. Operations of unknown outcome may be left out.
    pub(super) fn exist(&self) -> bool {
        let excuses: Vec<Vec<&Operation>> =
            self.operations.iter().map(|one| self.excuses_of(one)).collect();
        let mut seen = HashSet::new();
        let mut pending: Vec<(Placed, State)> = vec![(0, State::new())];
        while let Some((placed, state)) = pending.pop() {
            if self.required(placed).next().is_none() {
                return true;
            }
            for (i, operation) in self.operations.iter().enumerate() {
                if !self.may_be_next(placed, i) {
                    continue;
                }
                // The operation runs on the current state, or right after one of its excuses.
                let mut outcomes = vec![self.step(&state, operation)];
                for write in excuses[i].iter().filter(|write| self.is_in_time(placed, write)) {
                    let content = write.value_written().into_iter().collect();
                    outcomes.push(self.step(&State::from([(write.key, content)]), operation));
                }
                for after in outcomes.into_iter().flatten() {
                    let next = (placed | 1 << i, after);
                    if seen.insert(next.clone()) {
                        pending.push(next);
                    }
                }
            }
        }
        false
    }

    /// The answered operations that are still to be placed.
    fn required(&self, placed: Placed) -> impl Iterator<Item = usize> {
        (0..self.operations.len())
            .filter(move |&i| !is_placed(placed, i) && self.operations[i].is_ok())
    }

    /// Whether operation `i` is not placed yet, and no answered operation must still come before
    /// it. One of unknown outcome holds nothing back, because it may never take effect.
    fn may_be_next(&self, placed: Placed, i: usize) -> bool {
        !is_placed(placed, i)
            && !self.required(placed).any(|other| other != i && (self.must_precede)(other, i))
    }

    /// Whether real time lets an excuse take effect after the placed operations and before the
    /// rest.
    fn is_in_time(&self, placed: Placed, write: &Operation) -> bool {
        let is_too_early =
            self.required(placed).any(|i| self.operations[i].completed < write.invoked);
        let is_too_late = (0..self.operations.len())
            .any(|i| is_placed(placed, i) && write.completed < self.operations[i].invoked);
        !is_too_early && !is_too_late
    }

    /// The excuses whose value an operation can still find. An excuse is certainly overwritten if
    /// another one was called after it had completed, and itself completed before the operation was
    /// called.
    fn excuses_of(&self, operation: &Operation) -> Vec<&Operation> {
        let earlier = self.excuses.iter().filter(|write| write.completed < operation.invoked);
        let last_call = earlier.map(|write| write.invoked).max();
        self.excuses.iter().copied().filter(|write| Some(write.completed) >= last_call).collect()
    }

    /// The state after an operation; `None` if its reply contradicts the state before it.
    fn step(&self, state: &State, operation: &Operation) -> Option<State> {
        let mut state = state.clone();
        if let Call::Txn(accesses) = &operation.call {
            return accesses
                .iter()
                .all(|access| apply(self.history, &mut state, access))
                .then_some(state);
        }
        let content = state.entry(operation.key).or_insert_with(|| match self.history.model {
            ModelKind::Register => vec![self.history.initial],
            _ => Vec::new(),
        });
        // An add or a removal may report whether it changed the set. If it does, that must be
        // right.
        let flag_allows =
            |right: bool| !matches!(operation.reply(), Some(Reply::Flag(said)) if *said != right);
        let possible = match (&operation.call, operation.reply()) {
            (Call::Read, Some(Reply::Value(value))) => content[..] == [*value],
            (Call::Read, Some(Reply::Values(members))) => {
                members.len() == content.len()
                    && content.iter().all(|member| members.contains(member))
            }
            // A read without a result fits every state.
            (Call::Read, _) => true,
            // The comparison is false, so the reply must say so or be missing.
            (Call::Cas { expected, .. }, reply) if content[0] != *expected => {
                matches!(reply, None | Some(Reply::Flag(false)))
            }
            (Call::Write(_) | Call::Cas { .. } | Call::Delete, _) => {
                content[0] = operation.value_written()?;
                true
            }
            (Call::Add(value) | Call::Remove(value), _) => {
                let was_there = content.contains(value);
                let adds = operation.call == Call::Add(*value);
                content.retain(|member| member != value);
                if adds {
                    content.push(*value);
                }
                // Equal sets must be equal states.
                content.sort_unstable();
                flag_allows(was_there != adds)
            }
            (Call::Enqueue(value), _) => {
                // Elements leave at the end of the vector.
                let at = if self.history.model == ModelKind::Stack { content.len() } else { 0 };
                content.insert(at, *value);
                true
            }
            (Call::Dequeue, reply) => {
                let taken = Reply::Value(content.pop().unwrap_or(Value::NIL));
                reply.is_none_or(|reply| *reply == taken)
            }
            (call, _) => panic!("no definition of {call:?}"),
        };
        possible.then_some(state)
    }
}

/// Applies an access of a transaction; false if it is a read that contradicts the state.
pub(super) fn apply(history: &History, state: &mut State, access: &Access) -> bool {
    let content = state.get(&access.key).cloned().unwrap_or_default();
    let content = match &access.kind {
        AccessKind::Read(read) => {
            let current = content.first().copied().unwrap_or(history.initial);
            return read.is_none_or(|read| read == current);
        }
        AccessKind::ReadList(read) => {
            return read.as_ref().is_none_or(|read| read[..] == content);
        }
        AccessKind::Write(value) => vec![*value],
        AccessKind::Append(value) => [&content[..], &[*value]].concat(),
    };
    state.insert(access.key, content);
    true
}
