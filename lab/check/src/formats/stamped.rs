//! Matches reads with writes if the store adds a version to the values of a register.
//!
//! For example, a call writes the *plain* value `"red"`. Its `:ok`, the event that reports its
//! success, has the *stamped* value `{:text "red", :revision 7}`, and reads return that too. Taken
//! literally, every read would return a value that nobody wrote. So either the writes get their
//! stamped values, or the reads get the plain ones.
//!
//! A write that timed out has no `:ok`, and the `:ok` of a compare-and-set often lacks the version.
//! The stamped value of such a write shows only as an *orphan*: a value that was read, and that is
//! in no call and no `:ok`. If one [`Field`] of the stamped values holds the plain value, an orphan
//! needs a write of that field's value. Otherwise a timed-out write counts as a possible *source*
//! of an orphan whose text contains its plain value.
//!
//! The method is our own. It costs O(n log n) for n operations, and a bounded number of comparisons
//! of texts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::late;
use super::stamp_field::Field;
use crate::builder::Builder;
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
pub(super) fn reconcile(builder: &mut Builder, stamps: &Stamps) {
    let history = builder.history_mut();
    // Orphans are given to the writes in the order of their invocation.
    history.operations.sort_by_key(|operation| operation.invoked);
    let unexplained = values_read_but_in_no_call(history);
    let mut plain_values = plain_values_of_completed_writes(history, stamps);
    let orphans: Vec<(Key, Value)> =
        unexplained.iter().copied().filter(|read| !plain_values.contains_key(read)).collect();
    let by_field = plain_values_by_field(builder, stamps, &plain_values, &orphans);
    let history = builder.history_mut();
    let sources = match &by_field {
        Some(of_orphans) => {
            plain_values.extend(of_orphans);
            BTreeSet::new()
        }
        None => match_by_text(history, &orphans, &mut plain_values),
    };
    let by_field = by_field.unwrap_or_default();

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
    if has_cas || has_completed_source(history, stamps, &by_field) {
        remove_stamps(history, &plain_values);
        // Without an orphan, nothing shows that a timed-out write of nil lacks its value.
        if !values_read_but_in_no_call(history).is_empty() {
            infer_missing_values(history);
        }
    } else {
        stamp_timed_out_writes(history, &by_field);
        stamp_writes(history, stamps, &sources);
        infer_missing_values(history);
    }
}

/// The value that an operation has found in its register. A compare-and-set that may have swapped
/// has found its expected value.
fn value_seen(operation: &Operation) -> Option<Value> {
    match operation.call {
        Call::Cas { expected, .. } if operation.value_written().is_some() => Some(expected),
        _ => operation.value_read(),
    }
}

/// The *unexplained* values: those that a read returned, but that no call may have written. Each is
/// either a stamped value or a real violation.
fn values_read_but_in_no_call(history: &History) -> BTreeSet<(Key, Value)> {
    let mut values = BTreeSet::new();
    for read in &history.operations {
        let Some(value) = value_seen(read) else { continue };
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

/// The plain values of the orphans that a write without a stamp may have written. `None` if there
/// is no orphan, or no field holds the plain value in all of the `known` stamped values.
fn plain_values_by_field(
    builder: &mut Builder,
    stamps: &Stamps,
    known: &PlainValues,
    orphans: &[(Key, Value)],
) -> Option<PlainValues> {
    if orphans.is_empty() {
        return None;
    }
    let examples = known.iter().map(|(&(_, stamped), &plain)| (stamped, plain));
    let field = Field::learn(builder, examples)?;
    let mut unstamped = BTreeSet::new();
    for write in &builder.history_mut().operations {
        if !stamps.contains_key(&write.completed) {
            unstamped.extend(write.value_written().map(|plain| (write.key, plain)));
        }
    }
    let mut plain_values = PlainValues::new();
    for &(key, stamped) in orphans {
        let Some(plain) = field.of(builder, stamped) else { continue };
        // A write of nil may be one whose value was not recorded, and so fits every orphan.
        if unstamped.contains(&(key, plain)) || unstamped.contains(&(key, Value::NIL)) {
            plain_values.insert((key, stamped), plain);
        }
    }
    Some(plain_values)
}

/// Whether an orphan may come from a write whose `:ok` lacks the version. If several such writes
/// have one plain value, nothing shows which of them was read, so they cannot be stamped.
fn has_completed_source(history: &History, stamps: &Stamps, orphans: &PlainValues) -> bool {
    let needed: BTreeSet<(Key, Value)> =
        orphans.iter().map(|(&(key, _), &plain)| (key, plain)).collect();
    history.operations.iter().any(|write| {
        let is_needed = |plain| needed.contains(&(write.key, plain));
        write.is_ok()
            && write.value_written().is_some_and(is_needed)
            && !stamps.contains_key(&write.completed)
    })
}

/// Gives each orphan to a timed-out write of its plain value. As in [`late`], the orphan that was
/// read first goes to the write that was invoked first.
fn stamp_timed_out_writes(history: &mut History, orphans: &PlainValues) {
    let mut writes: BTreeMap<(Key, Value), VecDeque<usize>> = BTreeMap::new();
    let mut reads = Vec::new();
    for (position, operation) in history.operations.iter().enumerate() {
        match (&operation.call, operation.value_read()) {
            (Call::Write(plain), _) if operation.is_unknown() => {
                writes.entry((operation.key, *plain)).or_default().push_back(position);
            }
            (_, Some(stamped)) if let Some(&plain) = orphans.get(&(operation.key, stamped)) => {
                reads.push((operation.completed, operation.key, stamped, plain));
            }
            _ => {}
        }
    }
    reads.sort_unstable();
    let mut seen = BTreeSet::new();
    for (read_completed, key, stamped, plain) in reads {
        let is_first_read = seen.insert((key, stamped));
        // A write that began after the read cannot explain it, but may explain a later one.
        if is_first_read
            && let Some(writes) = writes.get_mut(&(key, plain))
            && let Some(&earliest) = writes.front()
            && history.operations[earliest].invoked <= read_completed
        {
            history.operations[earliest].call = Call::Write(stamped);
            writes.pop_front();
        }
    }
}

/// Adds the orphans that a timed-out write explains to `plain_values`. Returns the invocation times
/// of the writes that may be the source of an orphan.
fn match_by_text(
    history: &History,
    orphans: &[(Key, Value)],
    plain_values: &mut PlainValues,
) -> BTreeSet<Time> {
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
        for &(key, stamped) in orphans {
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
            // In a timed-out write, nil marks the value as missing, for `infer_missing_values`.
            *value = Value::NIL;
        }
    }
}

/// Gives the remaining orphans to the timed-out writes that have no value.
fn infer_missing_values(history: &mut History) {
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

    /// The verdict on operations that run in turn, each as `function argument type result`.
    fn is_linearizable(operations: &[(&str, &str, &str, &str)]) -> Option<bool> {
        let mut text = String::new();
        for (process, (f, argument, end, result)) in operations.iter().enumerate() {
            text += &format!("{{:process {process} :type :invoke :f :{f} :value {argument}}}\n");
            text += &format!("{{:process {process} :type :{end} :f :{f} :value {result}}}\n");
        }
        let histories = formats::read_all(text.as_bytes(), "test", &Options::default()).unwrap();
        linearizable::check(&histories[0], &Budget::default()).0.decided()
    }

    const WRITE_7: (&str, &str, &str, &str) = ("write", "7", "ok", "{:value 7 :version 1}");

    fn timed_out(value: &str) -> (&str, &str, &str, &str) {
        ("write", value, "info", "nil")
    }

    fn read(value: &str) -> (&str, &str, &str, &str) {
        ("read", "nil", "ok", value)
    }

    #[test]
    fn a_version_is_not_taken_for_a_written_value() {
        let write_1 = ("write", "1", "ok", "{:value 1 :version 1}");
        for first in [WRITE_7, write_1] {
            let judged = |value| is_linearizable(&[first, timed_out("2"), read(value)]);
            assert_eq!(judged("{:value 9 :version 2}"), Some(false));
            assert_eq!(judged("{:value 2 :version 2}"), Some(true));
        }
        let in_list = |value| [("write", "7", "ok", "[1 7]"), timed_out("2"), read(value)];
        assert_eq!(is_linearizable(&in_list("[2 9]")), Some(false));
        assert_eq!(is_linearizable(&in_list("[3 2]")), Some(true));
    }

    #[test]
    fn a_timed_out_write_explains_one_version_of_its_own_value() {
        let [five, six] = [read("{:value 5 :version 2}"), read("{:value 6 :version 3}")];
        let [write_5, write_6] = [timed_out("5"), timed_out("6")];
        assert_eq!(is_linearizable(&[WRITE_7, write_6, write_5, five, six]), Some(true));
        assert_eq!(is_linearizable(&[WRITE_7, write_6, five, write_5, six]), Some(false));
        let again = read("{:value 5 :version 4}");
        assert_eq!(is_linearizable(&[WRITE_7, write_5, five, again]), Some(false));
        assert_eq!(is_linearizable(&[WRITE_7, write_5, write_5, five, again]), Some(true));
    }

    #[test]
    fn a_reply_may_lack_the_version() {
        let stamped = "[{:value 7 :version 1} 8]";
        for change in [
            ("cas", "[7 8]", "ok", "[7 8]"),
            ("cas", stamped, "ok", stamped),
            ("write", "8", "ok", "8"),
        ] {
            let judged = |value| is_linearizable(&[WRITE_7, change, read(value)]);
            assert_eq!(judged("{:value 8 :version 2}"), Some(true), "{change:?}");
            assert_eq!(judged("{:value 9 :version 8}"), Some(false), "{change:?}");
            assert_eq!(judged("{:value 7 :version 1}"), Some(false), "{change:?}");
        }
    }

    #[test]
    fn a_compare_and_set_may_expect_what_a_valueless_write_stored() {
        let swapped = "[{:value 8 :version 2} {:value 9 :version 3}]";
        let cas = ("cas", "[{:value 8 :version 2} 9]", "ok", swapped);
        let last = read("{:value 9 :version 3}");
        assert_eq!(is_linearizable(&[WRITE_7, timed_out("nil"), cas, last]), Some(true));
        assert_eq!(is_linearizable(&[WRITE_7, cas, last]), Some(false));
    }
}
