//! Infers the values of writes that record their value only in the reply, and got no reply.
//!
//! Some clients choose a value only when they send the request. The call is then recorded as
//! `write nil`, and the reply has the *late* value. If such a write times out, it is *valueless*.
//! It may have taken effect, and a read of its value would look like a read of something that
//! nobody wrote. Adds to sets and enqueues count as writes here.
//!
//! An *orphan* is a value that was read, and that no operation is known to have written. It must
//! come from a valueless write of its key. In `write nil (timed out), read 7`, for example, the
//! write gets the value 7.
//!
//! A valueless write may take effect at any time after its invocation, so an earlier write can
//! explain every read that a later write can. The orphan that was read first has the fewest writes
//! to choose from. So it goes to the write that was invoked first, and so on.
//! Versions say more about the order of the writes, so [`late_versions`] matches those first.
//!
//! The method is our own. Its cost is that of sorting the reads of orphans, and of removing the
//! first entry from a key's list of valueless writes for each orphan.

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};

use super::late_versions;
use crate::history::*;

/// Gives each valueless write the value that it must have had. The operations must be sorted by
/// their invocation.
pub(super) fn infer_values(history: &mut History) {
    if history.model == ModelKind::Versioned {
        late_versions::infer_values(history);
    }
    infer_values_except(history, &[]);
}

/// Like [`infer_values`], but no write gets one of the `excluded` values. This serves a caller that
/// has not chosen `history.initial` yet, and excludes the candidates, nil and 0. A read of the
/// initial value would otherwise look like an orphan, and use up a real orphan's write.
pub(super) fn infer_values_except(history: &mut History, excluded: &[Value]) {
    let mut written: HashSet<(Key, Value), FixedState> = HashSet::default();
    // The positions of each key's valueless writes, in the order of their invocation.
    let mut valueless: HashMap<Key, Vec<u32>, FixedState> = HashMap::default();
    for (position, operation) in history.operations.iter().enumerate() {
        // A compare-and-set names its values in the call, so its nil is really nil.
        let may_be_late = !matches!(operation.call, Call::Cas { .. });
        match stored_value(&operation.call) {
            Some(Value::NIL) if may_be_late && operation.is_unknown() => {
                valueless.entry(operation.key).or_default().push(position as u32);
            }
            // A write that succeeded or timed out explains a read of its value. A failed write took
            // no effect, so its value can still be an orphan.
            Some(value) if operation.outcome != Outcome::Failed => {
                written.insert((operation.key, value));
            }
            _ => {}
        }
    }
    if valueless.is_empty() {
        return;
    }

    for (read_completed, key, orphan) in reads_of_orphans(history, &written) {
        if excluded.contains(&orphan) {
            continue;
        }
        // One write explains all reads of an orphan.
        let is_first_read = written.insert((key, orphan));
        if !is_first_read {
            continue;
        }
        // If the key has no valueless write left, the orphan stays unexplained, and the checker
        // will report its read.
        let Some(writes) = valueless.get_mut(&key) else { continue };
        let Some(&earliest) = writes.first() else { continue };
        let write = &mut history.operations[earliest as usize];
        // A write that began after the read had completed cannot explain it, and the other writes
        // began later still. The checker will report that read. The write stays in the list,
        // because it may explain an orphan that was read later.
        if write.invoked <= read_completed {
            set_stored_value(&mut write.call, orphan);
            writes.remove(0);
        }
    }

    // Nobody read the values of the remaining writes. Left as `write nil`, such a write could
    // explain a stale read of the initial nil, and so hide a violation. So each gets a value that
    // no read has returned.
    for position in valueless.into_values().flatten() {
        let write = &mut history.operations[position as usize];
        let unique = history.values.intern(Datum::text(format!("what line {} wrote", write.line)));
        set_stored_value(&mut write.call, Value(unique));
    }
}

/// The completion time, key and value of every read of an orphan, earliest first.
fn reads_of_orphans(
    history: &History,
    written: &HashSet<(Key, Value), FixedState>,
) -> Vec<(Time, Key, Value)> {
    let is_versioned = history.model == ModelKind::Versioned;
    let is_register = is_versioned || history.model == ModelKind::Register;
    let mut reads = Vec::new();
    for operation in &history.operations {
        // Only a register is searched for orphans in compare-and-sets. In a text with appends, the
        // expected value need not come from one write.
        let may_have_swapped = is_register && operation.value_written().is_some();
        // A read of a register, or a dequeue, returns one value. A read of a whole set or queue
        // returns many.
        let returned = match (&operation.call, operation.reply()) {
            (Call::Read | Call::Dequeue, Some(Reply::Value(value))) => std::slice::from_ref(value),
            // The reply is `[version value]`, and no write needs to explain the version.
            (Call::Read, Some(Reply::Values(pair))) if is_versioned => &pair[1..],
            (Call::Read, Some(Reply::Values(members))) => members,
            // A compare-and-set that took effect has read its expected value. If it timed out, it
            // sorts last, and so gets only a write that no certain read needs.
            (Call::Cas { expected, .. }, _) if may_have_swapped => std::slice::from_ref(expected),
            _ => &[],
        };
        for &value in returned {
            // The initial value needs no write. It is usually nil, which is also what a dequeue
            // returns for an empty queue.
            let is_orphan = value != history.initial && !written.contains(&(operation.key, value));
            if is_orphan {
                reads.push((operation.completed, operation.key, value));
            }
        }
    }
    reads.sort_unstable();
    reads
}

/// The value that a call puts into its register, set or queue.
fn stored_value(call: &Call) -> Option<Value> {
    match call {
        Call::Write(value)
        | Call::Add(value)
        | Call::Enqueue(value)
        | Call::Cas { new: value, .. } => Some(*value),
        _ => None,
    }
}

/// Sets the value of a write, add or enqueue. A compare-and-set always names its values itself.
fn set_stored_value(call: &mut Call, new: Value) {
    if let Call::Write(value) | Call::Add(value) | Call::Enqueue(value) = call {
        *value = new;
    }
}

#[cfg(test)]
mod tests {
    use crate::budget::Budget;
    use crate::formats::Reader;
    use crate::linearizable;

    /// A compare-and-set to nil that timed out does not take the value of a valueless write.
    #[test]
    fn a_compare_and_set_is_not_valueless() {
        let text = "
            {:process 0 :type :invoke :f :write :value nil}
            {:process 0 :type :ok :f :write :value 1}
            {:process 1 :type :invoke :f :cas :value [1 nil]}
            {:process 1 :type :info :f :cas :value [1 nil]}
            {:process 2 :type :invoke :f :write :value nil}
            {:process 2 :type :info :f :write :value nil}
            {:process 0 :type :invoke :f :read :value nil}
            {:process 0 :type :ok :f :read :value 7}";
        let histories = Reader::default().read_all(text.as_bytes(), "late").unwrap();
        assert_eq!(linearizable::check(&histories[0], &Budget::default()).0.decided(), Some(true));
    }

    #[test]
    fn a_compare_and_set_reads_its_expected_value() {
        let text = "
            {:process 0 :type :invoke :f :write :value nil}
            {:process 0 :type :ok :f :write :value 1}
            {:process 1 :type :invoke :f :write :value nil}
            {:process 1 :type :info :f :write :value nil}
            {:process 0 :type :invoke :f :cas :value [7 8]}
            {:process 0 :type :ok :f :cas :value [7 8]}
            {:process 0 :type :invoke :f :read :value nil}
            {:process 0 :type :ok :f :read :value 8}";
        let histories = Reader::default().read_all(text.as_bytes(), "test").unwrap();
        assert_eq!(linearizable::check(&histories[0], &Budget::default()).0.decided(), Some(true));
    }
}
