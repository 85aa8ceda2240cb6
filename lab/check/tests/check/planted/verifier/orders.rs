//! Tries all orders of a few operations on registers, sets, queues or stacks, or of a few
//! transactions.

use std::collections::{BTreeMap, HashSet};

use synod_check::history::{
    Access, AccessKind, Call, History, Key, ModelKind, Operation, Reply, Value,
};

/// How many operations fit into a set of placed ones.
pub(super) const OPERATIONS_MAX: usize = 128;

/// The content of each object; a register holds one element.
type State = BTreeMap<Key, Vec<Value>>;

/// Operations, none of them failed, and the constraints on their order.
pub(super) struct Orders<'a> {
    pub(super) history: &'a History,
    pub(super) operations: &'a [Operation],
    pub(super) must_precede: &'a dyn Fn(usize, usize) -> bool,
    /// Further writes of the only register, which may take effect, any number of times, wherever
    /// real time allows.
    pub(super) excuses: &'a [&'a Operation],
}

impl Orders<'_> {
    /// Whether some order explains all replies. Operations of unknown outcome may be left out.
    pub(super) fn exist(&self) -> bool {
        let all = self.operations.iter().enumerate();
        let excuses: Vec<Vec<&Operation>> =
            self.operations.iter().map(|one| self.excuses_of(one)).collect();
        let mut seen = HashSet::new();
        let mut pending = vec![(0u128, State::new())];
        while let Some((placed, state)) = pending.pop() {
            let is_placed = |i: usize| placed & (1 << i) != 0;
            let required =
                || all.clone().filter(|(i, operation)| !is_placed(*i) && operation.is_ok());
            if required().next().is_none() {
                return true;
            }
            let in_time = |write: &&&Operation| {
                !required().any(|(_, other)| other.completed < write.invoked)
                    && !all
                        .clone()
                        .any(|(i, other)| is_placed(i) && write.completed < other.invoked)
            };
            let mut next = Vec::new();
            for (i, operation) in all.clone().filter(|(i, _)| !is_placed(*i)) {
                if required().any(|(other, _)| other != i && (self.must_precede)(other, i)) {
                    continue;
                }
                next.extend(self.step(&state, operation).map(|state| (placed | 1 << i, state)));
                for write in excuses[i].iter().filter(in_time) {
                    let written =
                        State::from([(write.key, write.value_written().into_iter().collect())]);
                    next.extend(
                        self.step(&written, operation).map(|state| (placed | 1 << i, state)),
                    );
                }
            }
            pending.extend(next.into_iter().filter(|next| seen.insert(next.clone())));
        }
        false
    }

    /// The excuses that no other one had overwritten before an operation was called.
    fn excuses_of(&self, operation: &Operation) -> Vec<&Operation> {
        let earlier = self.excuses.iter().filter(|write| write.completed < operation.invoked);
        let last_call = earlier.map(|write| write.invoked).max();
        self.excuses.iter().copied().filter(|write| Some(write.completed) >= last_call).collect()
    }

    fn access(&self, state: &mut State, access: &Access) -> bool {
        let content = state.get(&access.key).cloned().unwrap_or_default();
        let content = match &access.kind {
            AccessKind::Read(read) => {
                return read.is_none_or(|read| {
                    read == content.first().copied().unwrap_or(self.history.initial)
                });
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

    fn step(&self, state: &State, operation: &Operation) -> Option<State> {
        let mut state = state.clone();
        if let Call::Txn(accesses) = &operation.call {
            return accesses.iter().all(|access| self.access(&mut state, access)).then_some(state);
        }
        let register = self.history.model == ModelKind::Register;
        let content = state
            .entry(operation.key)
            .or_insert_with(|| vec![self.history.initial; usize::from(register)]);
        let flag_is =
            |right: bool| !matches!(operation.reply(), Some(Reply::Flag(said)) if *said != right);
        let possible = match (&operation.call, operation.reply()) {
            (Call::Read, Some(Reply::Value(value))) => content[..] == [*value],
            (Call::Read, Some(Reply::Values(members))) => {
                members.len() == content.len()
                    && content.iter().all(|member| members.contains(member))
            }
            (Call::Read, _) => true,
            (Call::Cas { expected, .. }, reply) if content[0] != *expected => {
                matches!(reply, None | Some(Reply::Flag(false)))
            }
            (Call::Write(_) | Call::Cas { .. } | Call::Delete, _) => {
                content[0] = operation.value_written()?;
                true
            }
            (Call::Add(value) | Call::Remove(value), _) => {
                let (was_there, adds) =
                    (content.contains(value), operation.call == Call::Add(*value));
                content.retain(|member| member != value);
                content.extend(adds.then_some(*value));
                content.sort_unstable();
                flag_is(was_there != adds)
            }
            (Call::Enqueue(value), _) => {
                content.insert(
                    if self.history.model == ModelKind::Stack { content.len() } else { 0 },
                    *value,
                );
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
