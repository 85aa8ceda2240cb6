//! Finds the writes that must stay when [`piece`](super::piece) shrinks a history of registers.
//!
//! A part of a history proves a violation only if every linearization of the whole would also be
//! one of the part. Without its write, a correct read would look wrong. So:
//! - a read, or a compare-and-set that may have succeeded, needs each write that it can have seen;
//! - a *failed comparison*, which is a compare-and-set that found another value than it expected,
//!   needs all writes of its key. Its reply does not say which value it found.
//!
//! A read cannot have seen a write that was certainly overwritten before the read was called. If
//! `write 1`, `write 2`, `write 1` and `read 1` follow one another, it needs only the last write.

use hashbrown::{HashMap, HashSet};

use crate::history::{Call, History, Key, Operation, Outcome, Reply, Time, Value};

type Map<K, V> = HashMap<K, V, foldhash::fast::FixedState>;

/// The `wanted` operations and all writes that they need, ascending. Writes are taken only from
/// `present`, the operations that shrinking has not removed yet. All are positions in the history.
pub(super) fn with_needed_writes(history: &History, present: &[u32], wanted: Vec<u32>) -> Vec<u32> {
    let writes = Writes::among(history, present);
    let mut kept: HashSet<u32, foldhash::fast::FixedState> = wanted.iter().copied().collect();
    // A needed write may be a compare-and-set, which needs further writes.
    let mut pending = wanted;
    while let Some(i) = pending.pop() {
        for write in writes.needed_by(&history.operations[i as usize]) {
            if kept.insert(write) {
                pending.push(write);
            }
        }
    }
    let mut kept: Vec<u32> = kept.into_iter().collect();
    kept.sort_unstable();
    kept
}

/// The value that a read saw, or that a compare-and-set must have seen if it took effect.
pub(super) fn needed_value(operation: &Operation) -> Option<Value> {
    match &operation.call {
        Call::Read => operation.value_read(),
        Call::Cas { expected, .. } if operation.value_written().is_some() => Some(*expected),
        _ => None,
    }
}

/// An index of the writes that took effect or may have.
struct Writes<'a> {
    history: &'a History,
    by_key: Map<Key, Vec<u32>>,
    by_value: Map<(Key, Value), Vec<u32>>,
    /// For each key, one entry for each acknowledged write, sorted by completion. They answer by
    /// binary search which writes had been overwritten when a read was called.
    barriers: Map<Key, Vec<Barrier>>,
}

/// From the time `completed` on, every write that completed before `latest_call` is overwritten.
/// For example, a write runs from time 10 to 20. It replaces every write that completed before 10,
/// so a read that is called after 20 cannot see those.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Barrier {
    /// When an acknowledged write completed.
    completed: Time,
    /// The latest invocation among the acknowledged writes that had completed by then.
    latest_call: Time,
}

impl<'a> Writes<'a> {
    fn among(history: &'a History, present: &[u32]) -> Writes<'a> {
        let mut writes = Writes {
            history,
            by_key: Map::default(),
            by_value: Map::default(),
            barriers: Map::default(),
        };
        for &i in present {
            let write = &history.operations[i as usize];
            let Some(value) = write.value_written() else { continue };
            writes.by_key.entry(write.key).or_default().push(i);
            writes.by_value.entry((write.key, value)).or_default().push(i);
            // A write of unknown outcome may never have happened, so it overwrites nothing.
            if write.is_ok() {
                let barrier = Barrier { completed: write.completed, latest_call: write.invoked };
                writes.barriers.entry(write.key).or_default().push(barrier);
            }
        }
        // So far each barrier has only the invocation of its own write. But a write that completed
        // earlier may have been called later, and then overwrites more: writes from 20 to 30 and
        // from 10 to 50 both get the `latest_call` 20.
        for barriers in writes.barriers.values_mut() {
            barriers.sort_unstable();
            let mut latest_call = Time::MIN;
            for barrier in barriers {
                latest_call = latest_call.max(barrier.latest_call);
                barrier.latest_call = latest_call;
            }
        }
        writes
    }

    /// The writes that must stay as long as `operation` stays.
    fn needed_by(&self, operation: &Operation) -> Vec<u32> {
        let is_failed_comparison = matches!(operation.outcome, Outcome::Ok(Reply::Flag(false)));
        if is_failed_comparison {
            return self.by_key.get(&operation.key).cloned().unwrap_or_default();
        }
        let Some(value) = needed_value(operation) else { return Vec::new() };
        // A value without a writer is the initial value, or was never written.
        let Some(writers) = self.by_value.get(&(operation.key, value)) else { return Vec::new() };

        let at = |write: u32| &self.history.operations[write as usize];
        // The operation cannot have seen a write that was called after it had completed.
        let called_in_time =
            writers.iter().copied().filter(|&write| at(write).invoked <= operation.completed);
        // Nor can it have seen a write that had been overwritten. A write of unknown outcome never
        // completes and may take effect at any time, so it passes every cutoff.
        let cutoff = self.overwritten_before(operation);
        let readable: Vec<u32> =
            called_in_time.clone().filter(|&write| at(write).completed >= cutoff).collect();
        if !readable.is_empty() {
            return readable;
        }
        // Every write of the value that was called in time had been overwritten, so the read is
        // stale. Keep the last of these writes, or the explanation would say that the value was
        // never written. There is none if all writes of the value were called too late.
        let last = called_in_time.max_by_key(|&write| at(write).completed);
        last.into_iter().collect()
    }

    /// A write that completed before this time had been overwritten when `read` was called. It is
    /// `Time::MIN`, which excludes no write, if no write of the key had been acknowledged by then.
    fn overwritten_before(&self, read: &Operation) -> Time {
        let Some(barriers) = self.barriers.get(&read.key) else { return Time::MIN };
        let passed = barriers.partition_point(|barrier| barrier.completed < read.invoked);
        barriers[..passed].last().map_or(Time::MIN, |barrier| barrier.latest_call)
    }
}
