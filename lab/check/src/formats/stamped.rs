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

/// The value that an operation has seen in its register, if any.
type Seen = fn(&Operation) -> Option<Value>;

/// Makes writes and reads agree on their values, if the reads return stamped values. Returns
/// `false` if the stamps are no values of the register, but results such as the value that a write
/// replaced.
pub(super) fn reconcile(builder: &mut Builder, stamps: &Stamps) -> bool {
    let history = builder.history_mut();
    // Orphans are given to the writes in the order of their invocation.
    history.operations.sort_by_key(|operation| operation.invoked);
    let plain_values = plain_values_of_completed_writes(history, stamps);
    match plain_values_by_field(builder, stamps, &plain_values) {
        Some(orphans) => {
            reconcile_by_field(builder.history_mut(), stamps, plain_values, &orphans);
            true
        }
        None => reconcile_by_text(builder.history_mut(), stamps, plain_values),
    }
}

/// `orphans` has the plain values of the orphans that some write may explain.
fn reconcile_by_field(
    history: &mut History,
    stamps: &Stamps,
    mut plain_values: PlainValues,
    orphans: &PlainValues,
) {
    plain_values.extend(orphans);
    // A reply may have a version although the reads return plain values.
    let seen = unexplained_values(history, value_read_or_expected);
    if !seen.iter().any(|&(_, value)| is_collection(history, value)) {
        return;
    }
    if has_cas(history) || has_completed_source(history, stamps, orphans) {
        remove_stamps(history, &plain_values);
        // Unless a value still lacks its write, a timed-out write of nil may really write nil.
        if !unexplained_values(history, value_certainly_held).is_empty() {
            infer_missing_values(history);
        }
    } else {
        stamp_timed_out_writes(history, orphans);
        stamp_writes(history, stamps, &BTreeSet::new());
        infer_missing_values(history);
    }
}

/// Comparing texts is only a guess, so it is not extended to the values that are merely expected.
fn reconcile_by_text(
    history: &mut History,
    stamps: &Stamps,
    mut plain_values: PlainValues,
) -> bool {
    let unexplained = unexplained_values(history, Operation::value_read);
    let contain_their_values = plain_values.iter().all(|(&(_, stamp), &plain)| {
        is_collection(history, stamp)
            && history.value(stamp).to_string().contains(&history.value(plain).to_string())
    });
    let mut orphans = unexplained.clone();
    orphans.retain(|read| !plain_values.contains_key(read));
    let sources = match_by_text(history, &orphans, &mut plain_values);
    // An `:ok` may also carry something that is never stored, such as a count. Taking that for the
    // written value would turn every correct read into a violation. So nothing changes unless some
    // read has returned a stamped value.
    if !unexplained.iter().any(|read| plain_values.contains_key(read)) {
        return contain_their_values;
    }
    if has_cas(history) {
        remove_stamps(history, &plain_values);
    } else {
        stamp_writes(history, stamps, &sources);
        infer_missing_values(history);
    }
    true
}

/// A stamped value with fields is a map or a list, which the history holds as its text.
fn is_collection(history: &History, value: Value) -> bool {
    matches!(history.value(value), Datum::Text(text) if text.starts_with(['{', '[']))
}

/// Stamped values tell two writes of the same plain value apart, so they are preferred. But a
/// compare-and-set may expect a plain value, which a register of stamped values would never hold.
/// A history with a compare-and-set is therefore converted to plain values.
fn has_cas(history: &History) -> bool {
    history.operations.iter().any(|operation| matches!(operation.call, Call::Cas { .. }))
}

/// The result of a read, or the expected value of a compare-and-set that may have swapped.
fn value_read_or_expected(operation: &Operation) -> Option<Value> {
    match operation.call {
        Call::Cas { expected, .. } if operation.value_written().is_some() => Some(expected),
        _ => operation.value_read(),
    }
}

/// A compare-and-set that timed out does not show that the register held its expected value.
fn value_certainly_held(operation: &Operation) -> Option<Value> {
    if operation.is_ok() { value_read_or_expected(operation) } else { None }
}

/// The values that an operation has `seen`, but that no call may have written. Each is either a
/// stamped value or a real violation.
fn unexplained_values(history: &History, seen: Seen) -> BTreeSet<(Key, Value)> {
    let mut values = BTreeSet::new();
    for read in &history.operations {
        let Some(value) = seen(read) else { continue };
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

/// The plain values of the orphans that a write without a stamp may have written. `None` if no
/// field holds the plain value in all of the `known` stamped values, or an orphan lacks that field.
fn plain_values_by_field(
    builder: &mut Builder,
    stamps: &Stamps,
    known: &PlainValues,
) -> Option<PlainValues> {
    let examples = known.iter().map(|(&(_, stamped), &plain)| (stamped, plain));
    let field = Field::learn(builder, examples)?;
    let history = builder.history_mut();
    let mut orphans = unexplained_values(history, value_read_or_expected);
    orphans.retain(|seen| !known.contains_key(seen) && is_collection(history, seen.1));

    let mut written = BTreeSet::new();
    let mut unstamped = BTreeSet::new();
    let mut keys_of_valueless = BTreeSet::new();
    for write in &history.operations {
        let Some(plain) = write.value_written() else { continue };
        written.insert((write.key, plain));
        if write.call == Call::Write(Value::NIL) && write.is_unknown() {
            keys_of_valueless.insert(write.key);
        } else if !stamps.contains_key(&write.completed) {
            unstamped.insert((write.key, plain));
        }
    }
    let mut plain_values = PlainValues::new();
    for (key, stamped) in orphans {
        let plain = field.of(builder, stamped)?;
        // A write whose value was not recorded fits every orphan. But `late` gives it only a value
        // that no other write has, so an orphan with a repeated value must keep its stamp.
        let fits_valueless = keys_of_valueless.contains(&key) && !written.contains(&(key, plain));
        if unstamped.contains(&(key, plain)) || fits_valueless {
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
    orphans: &BTreeSet<(Key, Value)>,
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
    use crate::formats::Reader;
    use crate::linearizable;
    use crate::referees::generate::Random;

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
        let histories = Reader::default().read_all(text.as_bytes(), "test").unwrap();
        assert_eq!(linearizable::check(&histories[0], &Budget::default()).0.decided(), Some(true));
    }

    /// The verdict on operations that run in turn, each as `function argument type result`.
    fn is_linearizable(operations: &[(&str, &str, &str, &str)]) -> Option<bool> {
        let mut text = String::new();
        for (process, (f, argument, end, result)) in operations.iter().enumerate() {
            text += &format!("{{:process {process} :type :invoke :f :{f} :value {argument}}}\n");
            text += &format!("{{:process {process} :type :{end} :f :{f} :value {result}}}\n");
        }
        let histories = Reader::default().read_all(text.as_bytes(), "test").unwrap();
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

    #[test]
    fn a_valueless_write_may_repeat_a_value_or_write_nil() {
        let cas = ("cas", "[7 8]", "ok", "[7 8]");
        let repeated = read("{:value 7 :version 3}");
        assert_eq!(is_linearizable(&[WRITE_7, cas, timed_out("nil"), repeated]), Some(true));
        assert_eq!(is_linearizable(&[WRITE_7, timed_out("nil"), repeated]), Some(true));
        let [first, in_vain] = [read(WRITE_7.3), ("cas", "[3 4]", "info", "nil")];
        let emptied = [WRITE_7, first, in_vain, timed_out("nil"), read("nil")];
        assert_eq!(is_linearizable(&emptied), Some(true));
    }

    #[test]
    fn a_status_is_not_a_stamped_value() {
        let [write, delete] = [("write", "1", "ok", "\"OK\""), ("delete", "nil", "info", "nil")];
        assert_eq!(is_linearizable(&[write, delete, ("cas", "[5 6]", "ok", "[5 6]")]), Some(false));
        let [cas, write] = [("cas", "[0 1]", "ok", "[0 1]"), ("write", "5", "ok", "0")];
        assert_eq!(is_linearizable(&[cas, write, read("5")]), Some(true));
    }

    #[test]
    fn texts_are_compared_if_no_field_fits() {
        let colour = [WRITE_7, timed_out("\"#f00\""), read("{:value \"#f00\" :version 2}")];
        assert_eq!(is_linearizable(&colour), Some(true));
        let quoting = ("write", "1", "ok", "{:value \"1\" :version 1}");
        let quoted = read("{:value \"5\" :version 2}");
        assert_eq!(is_linearizable(&[quoting, timed_out("5"), quoted]), Some(true));
    }

    /// The operations of a correct store that adds versions. Values repeat and look like versions,
    /// writes time out with or without an effect, and some replies lack the version.
    fn correct_operations(random: &mut Random) -> Vec<[String; 4]> {
        let kinds = 4 + random.below(3);
        let mut value = 7;
        let mut version = 1;
        let stamp = |value, version| format!("{{:value {value} :version {version}}}");
        let mut operations = vec![<[&str; 4]>::from(WRITE_7).map(str::to_owned)];
        for _ in 0..8 {
            let kind = random.below(kinds);
            // A write without a value explains only a value that no other write has.
            let new = if kind == 3 { 10 + version } else { 1 + random.below(4) };
            let swap = format!("[{value} {new}]");
            let (f, argument, end, result) = match kind {
                0 => ("read", "nil".to_owned(), "ok", stamp(value, version)),
                1 => ("write", new.to_string(), "ok", stamp(new, version + 1)),
                2 => ("write", new.to_string(), "info", "nil".to_owned()),
                3 => ("write", "nil".to_owned(), "info", "nil".to_owned()),
                4 => ("write", new.to_string(), "ok", new.to_string()),
                _ => ("cas", swap.clone(), "ok", swap),
            };
            let has_effect = f != "read" && (end == "ok" || random.below(2) == 0);
            if has_effect {
                value = new;
                version += 1;
            }
            operations.push([f.to_owned(), argument, end.to_owned(), result]);
        }
        operations.push(<[&str; 4]>::from(read(&stamp(value, version))).map(str::to_owned));
        operations
    }

    #[test]
    fn a_correct_store_with_versions_is_never_accused() {
        for seed in 0..500 {
            let operations = correct_operations(&mut Random::new(seed));
            let borrowed: Vec<_> = operations
                .iter()
                .map(|parts| parts.each_ref().map(String::as_str).into())
                .collect();
            assert_eq!(is_linearizable(&borrowed), Some(true), "seed {seed}: {operations:?}");
        }
    }
}
