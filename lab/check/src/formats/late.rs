//! Writes whose value is only in the reply, without a reply.
//!
//! Some clients choose the value when they send it, so the call has none and the reply contains it.
//! Without a reply, only a read can show the value: one that was read and that no other operation
//! wrote came from such a write. Any of them will do, as long as those that were called first are
//! used first. Values that were never read get a unique one.

use hashbrown::{HashMap, HashSet};

use crate::history::*;

/// Gives each write, add or enqueue of unknown value and outcome the value that it must have had.
pub(super) fn name_values(history: &mut History) {
    let mut written: HashSet<(Key, Value), foldhash::fast::FixedState> = HashSet::default();
    let mut waiting: HashMap<Key, Vec<u32>, foldhash::fast::FixedState> = HashMap::default();
    for (i, operation) in history.operations.iter().enumerate() {
        match brought(&operation.call) {
            Some(Value::NIL) if operation.is_unknown() => {
                waiting.entry(operation.key).or_default().push(i as u32);
            }
            Some(value) if operation.outcome != Outcome::Failed => {
                written.insert((operation.key, value));
            }
            _ => {}
        }
    }
    if waiting.is_empty() {
        return;
    }
    // The values that no other operation wrote, by when the first answer with them was complete.
    let mut orphans: Vec<(Time, Key, Value)> = Vec::new();
    for operation in &history.operations {
        let shown = match (&operation.call, operation.reply()) {
            (Call::Read | Call::Dequeue, Some(Reply::Value(value))) => std::slice::from_ref(value),
            (Call::Read, Some(Reply::Values(members))) => members,
            _ => &[],
        };
        let orphaned = |value: &&Value| {
            **value != history.initial && !written.contains(&(operation.key, **value))
        };
        orphans.extend(
            shown.iter().filter(orphaned).map(|value| (operation.completed, operation.key, *value)),
        );
    }
    orphans.sort_unstable();
    for (completed, key, value) in orphans {
        if !written.insert((key, value)) {
            continue;
        }
        let Some(writes) = waiting.get_mut(&key) else { continue };
        if writes
            .first()
            .is_some_and(|&write| history.operations[write as usize].invoked <= completed)
        {
            let write = writes.remove(0);
            bring(&mut history.operations[write as usize].call, value);
        }
    }
    for write in waiting.into_values().flatten() {
        let line = history.operations[write as usize].line;
        let value = history.values.intern(Datum::text(format!("what line {line} wrote")));
        bring(&mut history.operations[write as usize].call, Value(value));
    }
}

/// The value that a call writes, adds or puts in.
fn brought(call: &Call) -> Option<Value> {
    match call {
        Call::Write(value)
        | Call::Add(value)
        | Call::Enqueue(value)
        | Call::Cas { new: value, .. } => Some(*value),
        _ => None,
    }
}

fn bring(call: &mut Call, new: Value) {
    if let Call::Write(value) | Call::Add(value) | Call::Enqueue(value) = call {
        *value = new;
    }
}
