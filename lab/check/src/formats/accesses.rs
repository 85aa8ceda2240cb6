//! Parses and converts the accesses of transactions.
//!
//! Jepsen and Elle record a transaction as a list of accesses:
//! `[[:append x 1] [:r x [1]] [:w y 2]]`.
//!
//! The value of a `:txn` can only be a list of accesses, so it is parsed at once. One question
//! stays open until the model is known: `[:r x [1]]` may have read a list with one appended
//! element, or a register whose value is `[1]`. It is parsed as a list, and so is a set.
//! `lists_to_values` corrects that in a history of registers, and `restore_registers` in a history
//! that has lists too.
//!
//! `[:r x nil]` is ambiguous too. In an invocation, nil is a placeholder for the result. In a
//! reply, it is the result: an unwritten register or an empty list. It is parsed as `Read(None)`,
//! a read with an unknown result, and `resolve_nil_reads` corrects that in replies.

use super::error::Expected;
use super::form::{Form, Kind, Malformed, datum};
use super::function::Mapping;
use super::raw::{RawValue, is_set};
use super::survey::{SetReads, Survey};
use crate::builder::Builder;
use crate::history::*;

const EXPECTED: &str = "accesses [[f key value] ..], with f one of r, w, append";

/// Parses the value of a transaction, and notes the kinds of its accesses in the survey. `text` is
/// the text that `value` was parsed from.
pub(super) fn from_form(
    builder: &mut Builder,
    survey: &mut Survey,
    mapping: &Mapping,
    value: &Form<'_>,
    text: &str,
) -> Result<Box<[Access]>, Malformed> {
    let forms = value.seq().ok_or_else(|| value.expected(EXPECTED))?;
    forms.iter().map(|form| access_from_form(builder, survey, mapping, form, text)).collect()
}

/// Parses `[f key value]`, or `[r key]`, which means the same as `[r key nil]`.
fn access_from_form(
    builder: &mut Builder,
    survey: &mut Survey,
    mapping: &Mapping,
    access: &Form<'_>,
    text: &str,
) -> Result<Access, Malformed> {
    let (f, key, value) = match access.seq() {
        Some([f, key, value]) => (f, key, Some(value)),
        Some([f, key]) => (f, key, None),
        _ => return Err(access.expected(EXPECTED)),
    };
    // The user may have declared other names for the three kinds of access, with `--map`.
    let name = f.name().map(|name| mapping.access_name(name));
    // A write or an append without its value says nothing about what was stored.
    if value.is_none() && !matches!(name, Some("r" | "read")) {
        return Err(access.expected(EXPECTED));
    }
    let key = builder.key(datum(key));
    let Some(value) = value else { return Ok(Access { key, kind: AccessKind::Read(None) }) };

    let mut intern = |form: &Form<'_>| RawValue::from_form(builder, form, text).into_value(builder);
    let kind = match (name, &value.kind) {
        (Some("r" | "read"), Kind::Nil) => AccessKind::Read(None),
        // A set is parsed as a list too, because the model is not known yet.
        (Some("r" | "read"), Kind::Seq(members)) => {
            survey.has_txn_list_reads = true;
            let members: Box<[Value]> = members.iter().map(intern).collect();
            if is_set(value, text) {
                survey.set_reads.insert((key, members.clone()));
            }
            AccessKind::ReadList(Some(members))
        }
        (Some("r" | "read"), _) => AccessKind::Read(Some(intern(value))),
        (Some("w" | "write"), _) => {
            survey.has_txn_writes = true;
            AccessKind::Write(intern(value))
        }
        (Some("append"), _) => {
            survey.has_txn_appends = true;
            AccessKind::Append(intern(value))
        }
        _ => {
            let what = "r, w or append; --map NAME=read, write or append declares another name";
            return Err(f.expected(what));
        }
    };
    Ok(Access { key, kind })
}

/// Converts a value that was not known to hold accesses when it was parsed. Jepsen's long-fork
/// test, for example, calls its transactions `:read` and `:write`.
pub(super) fn from_raw(builder: &mut Builder, raw: RawValue) -> Result<Box<[Access]>, Expected> {
    let RawValue::List(list) = raw else { return Err(EXPECTED.into()) };
    list.into_iter().map(|access| access_from_raw(builder, access)).collect()
}

/// Converts `[f key value]`.
///
/// Unlike `access_from_form`, this accepts neither `[r key]` nor the user's names for `f`: the
/// survey would not have recognized a value with those as a list of accesses. And a list that was
/// read is a single value here, because the survey infers a model of registers for such a history.
fn access_from_raw(builder: &mut Builder, access: RawValue) -> Result<Access, Expected> {
    let parts: Vec<RawValue> = match access {
        // All parts are scalars, as in `[:r x 1]`.
        RawValue::Values(parts) => parts.iter().copied().map(RawValue::One).collect(),
        // Some part is a collection, as in `[:r x [1 2]]`.
        RawValue::List(parts) => parts.into_vec(),
        _ => return Err(EXPECTED.into()),
    };
    let Ok([RawValue::One(f), key, value]) = <[RawValue; 3]>::try_from(parts) else {
        return Err(EXPECTED.into());
    };
    // The function and the key were interned as values, like every scalar of a raw value. Keys
    // have a table of their own, so the key is looked up and interned again.
    let name = builder.history_mut().value(f).to_string();
    let key = key.into_value(builder);
    let key_name = builder.history_mut().value(key).clone();
    let key = builder.key(key_name);
    let kind = match name.as_str() {
        "r" | "read" if value.is_nil() => AccessKind::Read(None),
        "r" | "read" => AccessKind::Read(Some(value.into_value(builder))),
        "w" | "write" => AccessKind::Write(value.into_value(builder)),
        "append" => AccessKind::Append(value.into_value(builder)),
        _ => return Err(EXPECTED.into()),
    };
    Ok(Access { key, kind })
}

/// Turns each list that was read into a single value, for a history of registers.
pub(super) fn lists_to_values(builder: &mut Builder, accesses: &mut [Access], sets: &SetReads) {
    for access in accesses {
        if let AccessKind::ReadList(Some(members)) = &mut access.kind {
            let collection = collection(access.key, std::mem::take(members), sets);
            access.kind = AccessKind::Read(Some(collection.into_value(builder)));
        }
    }
}

/// The set or the list that was read from `key`, as a write of it is parsed.
fn collection(key: Key, members: Box<[Value]>, sets: &SetReads) -> RawValue {
    let read = (key, members);
    if sets.contains(&read) { RawValue::Set(read.1) } else { RawValue::Values(read.1) }
}

/// Gives the reads of nil in a reply their result: nil for a register, no elements for a list.
/// Left as unknown results, they would agree with every state, and hide a stale read.
pub(super) fn resolve_nil_reads(accesses: &mut [Access], model: ModelKind) {
    for access in accesses {
        match access.kind {
            AccessKind::Read(None) if model == ModelKind::ListAppend => {
                access.kind = AccessKind::ReadList(Some(Box::default()));
            }
            AccessKind::Read(None) => access.kind = AccessKind::Read(Some(Value::NIL)),
            AccessKind::ReadList(None) => access.kind = AccessKind::ReadList(Some(Box::default())),
            _ => {}
        }
    }
}

/// Turns the lists that were read from registers into values, and the empty ones back into nil.
///
/// A history with the model `ListAppend` may have registers too: keys that are written, and never
/// appended to. Only the whole history shows which keys those are. `resolve_nil_reads` sees one
/// reply at a time, so it has made an empty list of every read of nil.
pub(super) fn restore_registers(builder: &mut Builder, sets: &SetReads) {
    let history = builder.history_mut();
    let mut is_written = vec![false; history.keys.len()];
    let mut is_appended_to = vec![false; history.keys.len()];
    for operation in &history.operations {
        let Call::Txn(accesses) = &operation.call else { continue };
        for access in accesses {
            match access.kind {
                AccessKind::Write(_) => is_written[access.key.0 as usize] = true,
                AccessKind::Append(_) => is_appended_to[access.key.0 as usize] = true,
                AccessKind::Read(_) | AccessKind::ReadList(_) => {}
            }
        }
    }
    // A history of lists alone is the common case, and needs no further pass.
    let initial = history.initial;
    if initial == Value::NIL && !is_written.contains(&true) {
        return;
    }
    let empty_list = history.values.find(&Datum::text("[]")).map(Value);
    // The operations are taken out, because the builder interns values while they are changed.
    let mut operations = std::mem::take(&mut history.operations);
    if let Some(key) = (0..is_written.len()).find(|&key| is_written[key] && is_appended_to[key]) {
        warn_of_mixed_key(builder, Key(key as u32));
    }
    for access in operations.iter_mut().flat_map(all_accesses) {
        let key = access.key.0 as usize;
        if is_appended_to[key] {
            continue;
        }
        match &access.kind {
            AccessKind::ReadList(Some(members)) => {
                let value = match collection(access.key, members.clone(), sets) {
                    RawValue::Values(list) if list.is_empty() => Value::NIL,
                    collection => collection.into_value(builder),
                };
                // A key that nobody changes is a register if a read returns the initial value.
                if is_written[key] || (value == initial && value != Value::NIL) {
                    access.kind = AccessKind::Read(Some(value));
                }
            }
            // The reads of this value become nil, and must still match their write.
            AccessKind::Write(value) if Some(*value) == empty_list => {
                access.kind = AccessKind::Write(Value::NIL);
            }
            // The string "[]" is the same value.
            AccessKind::Read(Some(value)) if Some(*value) == empty_list => {
                access.kind = AccessKind::Read(Some(Value::NIL));
            }
            _ => {}
        }
    }
    builder.history_mut().operations = operations;
}

/// The accesses of a transaction's call, and then those of its reply.
fn all_accesses(operation: &mut Operation) -> impl Iterator<Item = &mut Access> {
    let called = match &mut operation.call {
        Call::Txn(accesses) => &mut accesses[..],
        _ => &mut [],
    };
    let replied = match &mut operation.outcome {
        Outcome::Ok(Reply::Txn(accesses)) => &mut accesses[..],
        _ => &mut [],
    };
    called.iter_mut().chain(replied)
}

/// The models have no key that is both a register and a list, so a reported violation may be false.
fn warn_of_mixed_key(builder: &mut Builder, key: Key) {
    let name = builder.history_mut().key(key).to_string();
    let message = format!(
        "key {name} is both written and appended to; a write makes it a register, so a later \
         append counts as a violation"
    );
    builder.warn_separately(0, &message);
}

/// If every transaction has exactly one access, converts the history to plain reads and writes of
/// registers, which more checkers understand. Returns whether it did.
pub(super) fn convert_to_registers(history: &mut History) -> bool {
    let all_are_single = history.operations.iter().all(|op| single_access(&op.call).is_some());
    // `all` is true of an empty history too, but nothing there speaks for registers.
    if history.operations.is_empty() || !all_are_single {
        return false;
    }
    // A register has no append, and the conversion would turn one into a read.
    let is_append = |access: &Access| matches!(access.kind, AccessKind::Append(_));
    if history.operations.iter().filter_map(|op| single_access(&op.call)).any(is_append) {
        return false;
    }
    history.model = ModelKind::Register;
    for operation in &mut history.operations {
        // The check above has shown that every operation has such an access.
        let Some(access) = single_access(&operation.call) else { continue };
        operation.key = access.key;
        operation.call = match access.kind {
            AccessKind::Write(value) => Call::Write(value),
            // Appends were ruled out above.
            _ => Call::Read,
        };
        if let Outcome::Ok(reply) = &mut operation.outcome {
            *reply = register_reply(reply);
        }
    }
    true
}

/// The access of a transaction that has exactly one.
pub(super) fn single_access(call: &Call) -> Option<&Access> {
    match call {
        Call::Txn(accesses) if accesses.len() == 1 => accesses.first(),
        _ => None,
    }
}

/// The reply to a transaction of one access, as the reply to a plain read or write.
fn register_reply(reply: &Reply) -> Reply {
    // Only a reply with accesses can hold the result of a read.
    let Reply::Txn(accesses) = reply else { return Reply::Done };
    match accesses.first().map(|access| &access.kind) {
        Some(AccessKind::Read(Some(value))) => Reply::Value(*value),
        // A write has no result. A read whose result was not recorded gets `Done` too, which agrees
        // with every state. A result of nil would claim that the register was unwritten.
        _ => Reply::Done,
    }
}

#[cfg(test)]
mod tests {
    use crate::describe::words;
    use crate::formats::{Options, Reader};

    /// In a history with lists and registers, a read of nil is an empty list only for a list.
    #[test]
    fn a_register_among_lists_is_read_as_nil() {
        let text = "
            {:process 0 :type :invoke :f :txn :value [[:r :x nil] [:r :z nil]]}
            {:process 0 :type :ok :f :txn :value [[:r :x nil] [:r :z nil]]}
            {:process 0 :type :invoke :f :txn :value [[:append :x 1] [:w :z 2]]}
            {:process 0 :type :ok :f :txn :value [[:append :x 1] [:w :z 2]]}";
        let history = Reader::default().read_all(text.as_bytes(), "mixed").unwrap().remove(0);
        let reads = words::did(&history, &history.operations[0]);
        assert!(reads.contains("x=[]") && !reads.contains("z=[]"), "{reads}");
    }

    #[test]
    fn an_append_is_not_converted_to_a_read() {
        use crate::history::{Access, AccessKind, Call, Value};

        let mut history = crate::referees::generate::Script::new().write("p", "x", 1).history();
        let append =
            Access { key: history.operations[0].key, kind: AccessKind::Append(Value::NIL) };
        history.operations[0].call = Call::Txn(vec![append].into());
        assert!(!super::convert_to_registers(&mut history));
        assert!(matches!(history.operations[0].call, Call::Txn(_)));
    }

    /// A register may hold a set or a list, whether or not the history has appends too.
    #[test]
    fn the_read_of_a_collection_matches_its_write() {
        use crate::history::{AccessKind, Reply};

        let cases = [
            ("#{1 2}", "#{2 1}", true),
            ("#{}", "#{}", true),
            ("[1 2]", "[1 2]", true),
            ("[1 [2]]", "[1 [2]]", true),
            ("#{1 2}", "#{1}", false),
            ("[1 2]", "[2 1]", false),
        ];
        for other in ["[:w :y 1]", "[:append :y 1]"] {
            for (written, read, is_same) in cases {
                let text = format!(
                    "{{:process 0 :type :invoke :f :txn :value [[:w :x {written}] [:r :x nil] {other}]}}
                     {{:process 0 :type :ok :f :txn :value [[:w :x {written}] [:r :x {read}] {other}]}}"
                );
                let histories = Reader::default().read_all(text.as_bytes(), "test");
                let history = histories.unwrap().remove(0);
                let Some(Reply::Txn(accesses)) = history.operations[0].reply() else { panic!() };
                let (AccessKind::Write(wrote), AccessKind::Read(Some(saw))) =
                    (&accesses[0].kind, &accesses[1].kind)
                else {
                    panic!("{text}: {accesses:?}")
                };
                assert_eq!(wrote == saw, is_same, "{text}");
            }
        }
    }

    /// Only the key's own writes decide whether a set is a value or the elements of a list.
    #[test]
    fn a_set_is_read_as_its_key_requires() {
        let text = "
            {:process 0 :type :invoke :f :write :key :z :value #{1 2}}
            {:process 0 :type :ok :f :write :key :z :value #{1 2}}
            {:process 0 :type :invoke :f :txn :value [[:append :x 1] [:w :y 1]]}
            {:process 0 :type :ok :f :txn :value [[:append :x 1] [:w :y 1]]}
            {:process 0 :type :invoke :f :txn :value [[:r :x nil] [:r :z nil]]}
            {:process 0 :type :ok :f :txn :value [[:r :x #{1}] [:r :z #{2 1}]]}
            {:process 0 :type :invoke :f :read :key :z :value nil}
            {:process 0 :type :ok :f :read :key :z :value #{1 2}}";
        let history = Reader::default().read_all(text.as_bytes(), "mixed").unwrap().remove(0);
        let verdict = crate::linearizable::check(&history, &crate::budget::Budget::default()).0;
        assert_eq!(verdict.decided(), Some(true));
    }

    /// Runs the transactions in turn. Each appends to the list y too.
    fn beside_appends(transactions: &[&str], options: &Options) -> crate::history::History {
        let mut text = String::new();
        for (element, access) in transactions.iter().enumerate() {
            for event in ["invoke", "ok"] {
                let value = format!("[{access} [:append :y {element}]]");
                text += &format!("{{:process 0 :type :{event} :f :txn :value {value}}}\n");
            }
        }
        Reader::new(options.clone()).read_all(text.as_bytes(), "test").unwrap().remove(0)
    }

    #[test]
    fn a_register_among_lists_may_be_emptied_or_start_with_a_list() {
        let holds = |transactions: &[&str], options: &Options| {
            let history = beside_appends(transactions, options);
            crate::linearizable::check(&history, &Default::default()).0.decided()
        };
        let plain = Options::default();
        assert_eq!(holds(&["[:w :x [1]]", "[:w :x []]", "[:r :x []]"], &plain), Some(true));
        assert_eq!(holds(&[r#"[:w :x "[]"]"#, r#"[:r :x "[]"]"#], &plain), Some(true));
        assert_eq!(holds(&["[:w :x []]", "[:w :x [1]]", "[:r :x []]"], &plain), Some(false));
        let initial = Options { initial: Some(crate::history::Datum::text("[1 2]")), ..plain };
        assert_eq!(holds(&["[:r :x [1 2]]"], &initial), Some(true));
        assert_eq!(holds(&["[:r :x [1]]"], &initial), Some(false));
    }

    #[test]
    fn a_key_that_is_written_and_appended_to_gets_a_warning() {
        let history = beside_appends(&["[:w :y [1 2]]"], &Options::default());
        assert!(history.warnings[0].message.starts_with("key y is both written and appended to"));
    }
}
