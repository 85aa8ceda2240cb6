//! The operations on one set or counter, and which of its reads are final.
//!
//! A read is *final* if it was invoked after all updates of its key had ended, and the history
//! marks it with `:final? true`. In a history without such marks it must instead be its process's
//! last operation on the key. Earlier reads may be stale, which eventual consistency allows. To
//! follow the last update is not enough: the store needs time to converge, and only the mark or the
//! last place suggests that the test has waited for that.

use crate::describe::words::quoted;
use crate::history::{Call, History, Key, Operation, Outcome, Process, Reply, Time};

pub(super) type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// One set or counter.
pub(super) struct Object<'a> {
    pub(super) history: &'a History,
    pub(super) key: Key,
    /// The positions of its operations in the history, ascending.
    pub(super) positions: Vec<u32>,
}

impl Object<'_> {
    /// The operation at a position of the history.
    pub(super) fn at(&self, position: u32) -> &Operation {
        &self.history.operations[position as usize]
    }

    pub(super) fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.positions.iter().map(|&position| self.at(position))
    }

    /// The words that name this object after "a read": see [`of_key`].
    pub(super) fn of_key(&self) -> String {
        of_key(self.history, self.key)
    }

    /// The positions of the final reads. `marked` has the ascending invocation times of all reads
    /// that the history marks as final.
    pub(super) fn final_reads(&self, marked: &[Time]) -> Vec<u32> {
        // This is `None` if no update can have taken effect, and every read is then late enough.
        let updates_ended = self.operations().filter_map(end_of_update).max();
        let mut last_of_process: Map<Process, u32> = Map::default();
        for &position in &self.positions {
            last_of_process.insert(self.at(position).process, position);
        }
        let mut final_reads = Vec::new();
        for &position in &self.positions {
            let operation = self.at(position);
            // A read shows the state only if it returned the members of a set or a counter's value.
            let is_answered_read = operation.call == Call::Read
                && matches!(operation.reply(), Some(Reply::Values(_) | Reply::Number(_)));
            let is_meant_as_final = if marked.is_empty() {
                last_of_process[&operation.process] == position
            } else {
                marked.binary_search(&operation.invoked).is_ok()
            };
            let follows_updates = updates_ended.is_none_or(|ended| operation.invoked > ended);
            if is_answered_read && is_meant_as_final && follows_updates {
                final_reads.push(position);
            }
        }
        final_reads
    }
}

/// The time at which an update ended; `None` for a read, and for an update that failed.
fn end_of_update(operation: &Operation) -> Option<Time> {
    match (&operation.call, &operation.outcome) {
        (Call::Read, _) | (_, Outcome::Failed) => None,
        (_, Outcome::Ok(_)) => Some(operation.completed),
        // An update of unknown outcome never completes, so waiting for it would leave no final read
        // after a single timeout. Instead, it counts as ended at its invocation, and the checks
        // accept a final read with or without its effect.
        (_, Outcome::Unknown) => Some(operation.invoked),
    }
}

/// Words such as " of key 7". They are empty if the history has only one, unnamed object.
pub(super) fn of_key(history: &History, key: Key) -> String {
    if history.is_single_object() {
        return String::new();
    }
    format!(" of key {}", quoted(history.key(key)))
}
