//! Matches reads with writes if the store adds a version to the values of a register.
//!
//! For example, a call writes the *plain* value `"red"`. Its `:ok`, the event that reports its
//! success, has the *stamped* value `{:text "red", :revision 7}`, and reads return that too. Taken
//! literally, every read would return a value that nobody wrote. So either the writes get their
//! stamped values, or the reads get the plain ones.
//!
//! A write that timed out has no `:ok`. Its stamped value shows only as an *orphan*: a value that
//! was read, and that is in no call and no `:ok`. Such a write counts as a possible source of an
//! orphan whose text contains its plain value.
//!
//! The method is our own. It costs O(n log n) for n operations, and a bounded number of comparisons
//! of texts.

use std::collections::{BTreeMap, BTreeSet};

use super::late;
use crate::history::{Call, Datum, History, Key, Operation, Outcome, Reply, Time, Value};

/// How many pairs of an orphan and a timed-out write may be compared, since their number grows
/// quadratically. With more pairs, none is compared, and every timed-out write counts as a possible
/// source.
const COMPARISONS: usize = 1_000_000;

/// The stamped value of each write whose `:ok` differs from its call, by the time of that `:ok`.
/// The builder gives every event its own time, so a time identifies a write.
pub(super) type Stamps = BTreeMap<Time, Value>;

/// The plain value for a key and a stamped value.
type PlainValues = BTreeMap<(Key, Value), Value>;

/// Makes writes and reads agree on their values, if the reads return stamped values.
pub(super) fn reconcile(history: &mut History, stamps: &Stamps) {
    let unexplained = values_read_but_in_no_call(history);
    let mut plain_values = plain_values_of_completed_writes(history, stamps);
    let sources = match_timed_out_writes(history, &unexplained, &mut plain_values);

    // An `:ok` may also carry something that is never stored, such as `"OK"`. Taking that for the
    // written value would turn every correct read into a violation. So nothing changes unless some
    // read has returned a stamped value.
    let reads_return_stamps = unexplained.iter().any(|read| plain_values.contains_key(read));
    if !reads_return_stamps {
        return;
    }
    // Stamped values tell two writes of the same plain value apart, so they are preferred. But a
    // compare-and-set may expect a plain value, which a register of stamped values would never
    // hold. A history with a compare-and-set is therefore converted to plain values.
    let has_cas = history.operations.iter().any(|op| matches!(op.call, Call::Cas { .. }));
    if has_cas {
        remove_stamps(history, &plain_values);
    } else {
        stamp_writes(history, stamps, &sources);
    }
}

/// The *unexplained* values: those that a read returned, but that no call may have written. Each is
/// either a stamped value or a real violation.
fn values_read_but_in_no_call(history: &History) -> BTreeSet<(Key, Value)> {
    let mut values = BTreeSet::new();
    for read in &history.operations {
        let Some(value) = read.value_read() else { continue };
        // Nil and the initial value need no write to explain them, so they are not stamped values.
        if value != Value::NIL && value != history.initial {
            values.insert((read.key, value));
        }
    }
    for write in &history.operations {
        if let Some(plain) = write.value_written() {
            values.remove(&(write.key, plain));
        }
    }
    values
}

fn plain_values_of_completed_writes(history: &History, stamps: &Stamps) -> PlainValues {
    let mut plain_values = PlainValues::new();
    for write in &history.operations {
        let Some(plain) = write.value_written() else { continue };
        // A write has no stamp if it timed out, or if its `:ok` only repeated the plain value.
        if let Some(stamped) = stamps.get(&write.completed) {
            plain_values.insert((write.key, *stamped), plain);
        }
    }
    plain_values
}

/// Adds the orphans that a timed-out write explains to `plain_values`. Returns the invocation times
/// of the writes that may be the source of an orphan.
fn match_timed_out_writes(
    history: &History,
    unexplained: &BTreeSet<(Key, Value)>,
    plain_values: &mut PlainValues,
) -> BTreeSet<Time> {
    // So far, `plain_values` has only the stamped values that some `:ok` showed.
    let orphans: Vec<(Key, Value)> =
        unexplained.iter().copied().filter(|read| !plain_values.contains_key(read)).collect();
    let timed_out: Vec<&Operation> =
        history.operations.iter().filter(|operation| operation.is_unknown()).collect();
    let can_compare_all = orphans.len().saturating_mul(timed_out.len()) <= COMPARISONS;
    let mut sources = BTreeSet::new();
    for write in timed_out {
        // A read that timed out is the source of nothing.
        let Some(plain) = write.value_written() else { continue };
        // Ruling this write out without a comparison could cause a false violation, so it counts
        // as a source. The orphans get no plain values, so `remove_stamps` cannot convert them.
        if !can_compare_all {
            sources.insert(write.invoked);
            continue;
        }
        for &(key, stamped) in &orphans {
            if key == write.key && contains(history, stamped, plain) {
                // Several writes may fit one orphan. It can have only one plain value, so the first
                // is kept, but each of the writes counts as a possible source.
                plain_values.entry((key, stamped)).or_insert(plain);
                sources.insert(write.invoked);
            }
        }
    }
    sources
}

/// Whether the text of `stamped` has every word and number of `plain`. The word `nil` is exempt,
/// because a field that is nil in the call is one that the store fills in.
fn contains(history: &History, stamped: Value, plain: Value) -> bool {
    let is_separator = |letter: char| !letter.is_alphanumeric();
    let stamped = history.value(stamped).to_string();
    let plain = history.value(plain).to_string();
    let mut words = plain.split(is_separator).filter(|word| !word.is_empty() && *word != "nil");
    words.all(|word| stamped.split(is_separator).any(|other| other == word))
}

/// Lets each write store its stamped value. `sources` has the invocation times of the timed-out
/// writes that may be the source of an orphan.
fn stamp_writes(history: &mut History, stamps: &Stamps, sources: &BTreeSet<Time>) {
    for operation in &mut history.operations {
        // The caller has ruled out compare-and-sets, so only writes store a value.
        let Call::Write(value) = &mut operation.call else { continue };
        if let Some(stamped) = stamps.get(&operation.completed) {
            *value = *stamped;
        } else if sources.contains(&operation.invoked) {
            // In a timed-out write, nil marks the value as missing. It is filled in below.
            *value = Value::NIL;
        }
    }
    // `infer_values` gives the orphan that was read first to the write without a value that was
    // invoked first, and so on. It needs the operations in the order of their invocation.
    history.operations.sort_by_key(|operation| operation.invoked);
    // The initial value is not chosen yet, and may turn out to be 0. Neither 0 nor nil is a stamped
    // value, so a read of them must not use up the write that a real orphan needs.
    let mut unstamped = vec![Value::NIL];
    unstamped.extend(history.values.find(&Datum::Int(0)).map(Value));
    late::infer_values_except(history, &unstamped);
}

/// Replaces the stamped values in reads and in comparisons with the plain ones.
fn remove_stamps(history: &mut History, plain_values: &PlainValues) {
    for operation in &mut history.operations {
        let value = match (&mut operation.call, &mut operation.outcome) {
            (Call::Read, Outcome::Ok(Reply::Value(value))) => value,
            (Call::Cas { expected, .. }, _) => expected,
            _ => continue,
        };
        // A value without an entry is plain already, or no write explains it. It stays as it is.
        if let Some(plain) = plain_values.get(&(operation.key, *value)) {
            *value = *plain;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::budget::Budget;
    use crate::formats::{self, Options};
    use crate::linearizable;

    #[test]
    fn an_initial_zero_is_not_a_stamped_value() {
        let text = r#"
            {:process 1 :type :invoke :f :write :value "blue"}
            {:process 1 :type :info :f :write :value "blue"}
            {:process 0 :type :invoke :f :read :value nil}
            {:process 0 :type :ok :f :read :value 0}
            {:process 0 :type :invoke :f :write :value "red"}
            {:process 0 :type :ok :f :write :value {:text "red" :revision 1}}
            {:process 0 :type :invoke :f :read :value nil}
            {:process 0 :type :ok :f :read :value {:text "blue" :revision 2}}"#;
        let histories = formats::read_all(text.as_bytes(), "test", &Options::default()).unwrap();
        assert_eq!(linearizable::check(&histories[0], &Budget::default()).0.decided(), Some(true));
    }
}
