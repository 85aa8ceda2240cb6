//! Converts a history in which a process continues after a write has timed out.
//!
//! Such a write follows the earlier operations of its process, but need not precede the later
//! ones. A session is one sequence, so it cannot say that. [`ReadsFrom`](crate::reads_from) moves
//! the write to a session of its own, which loses the first half. [`forked`] keeps both halves: the
//! process writes a *marker* to a new key, and a new process reads the marker and then writes.

use super::plain::Registers;
use crate::history::{Call, Datum, History, Key, Operation, Outcome, Process, Reply, Value};
use crate::reads_from::ReadsFrom;

/// The history with a marker for each write that `reads_from` has taken out of its session; `None`
/// if there is no such write. The origin of a marker's write is the answered operation before it.
pub(crate) fn forked(history: &History, reads_from: &ReadsFrom) -> Option<Registers> {
    let mut detached = reads_from.detached().to_vec();
    if detached.is_empty() {
        return None;
    }
    detached.sort_unstable();
    let mut forked = history.restricted(&[]);
    let mut origin = Vec::new();
    let mut last_answered = vec![None; history.processes.len()];
    for (position, operation) in (0..).zip(&history.operations) {
        let last = &mut last_answered[operation.process.0 as usize];
        let mut operation = operation.clone();
        if operation.is_ok() {
            *last = Some(position);
        } else if let Some(previous) = *last
            && detached.binary_search(&position).is_ok()
        {
            // No input has a name that starts with a zero byte and ends with this position.
            let name = Datum::text(format!("\0marker {position}"));
            let key = Key(forked.keys.intern(name.clone()));
            let value = Value(forked.values.intern(name.clone()));
            let process = Process(forked.processes.intern(name));
            let marker = Operation { key, completed: operation.invoked, ..operation.clone() };
            let written = Outcome::Ok(Reply::Done);
            let read = Outcome::Ok(Reply::Value(value));
            forked.operations.extend([
                Operation { call: Call::Write(value), outcome: written, ..marker.clone() },
                Operation { call: Call::Read, outcome: read, process, ..marker },
            ]);
            origin.extend([previous, position]);
            operation.process = process;
        }
        forked.operations.push(operation);
        origin.push(position);
    }
    Some(Registers { history: forked, origin, cut: 0 })
}

/// The history in which each of those writes was answered, and so also precedes the later
/// operations of its process. A level that holds for it holds for the original.
pub(crate) fn answered(history: &History, reads_from: &ReadsFrom) -> History {
    let mut answered = history.clone();
    for &position in reads_from.detached() {
        let write = &mut answered.operations[position as usize];
        write.outcome = Outcome::Ok(Reply::Done);
        write.completed = write.invoked;
    }
    answered
}
