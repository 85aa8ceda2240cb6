//! Names of operations: "process 4 read x=1", "process 2's write of x=2".

use crate::history::{
    Access, AccessKind, Call, Datum, History, Key, ModelKind, Operation, Outcome, Reply, Value,
};

/// How many characters of a value are spelt out.
const VALUE_CHARACTERS_MAX: usize = 40;

/// How many operations one sentence lists.
const LISTED_MAX: usize = 6;

/// Who did an operation: "process 4".
pub fn who(history: &History, operation: &Operation) -> String {
    format!("process {}", history.process(operation.process))
}

/// The process and what it did: "process 4 read x=1".
pub(crate) fn clause(history: &History, position: u32) -> String {
    let operation = &history.operations[position as usize];
    format!("{} {}", who(history, operation), did(history, operation))
}

/// Several operations: "process 0 wrote 1, process 1 read 1 and process 2 read nil".
pub(crate) fn listed(history: &History, positions: &[u32]) -> String {
    let mut clauses: Vec<String> =
        positions.iter().take(LISTED_MAX).map(|&i| clause(history, i)).collect();
    if positions.len() > LISTED_MAX {
        clauses.push(format!("{} more", positions.len() - LISTED_MAX));
    }
    match &clauses[..] {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => clauses.concat(),
    }
}

/// The verbs for putting an element into a container and for taking one out, in the past tense.
pub(crate) fn container_verbs(history: &History) -> (&'static str, &'static str) {
    match history.model {
        ModelKind::Stack => ("pushed", "popped"),
        ModelKind::PriorityQueue => ("inserted", "removed"),
        _ => ("enqueued", "dequeued"),
    }
}

/// What was done, for a sentence with a subject: "read x=1", "wrote x=2", "replaced x=1 by 2".
///
/// ```
/// use synod_check::{explain::words, generate::Script};
///
/// let history = Script::new().write("4", "x", 1).cas("4", "x", 1, 2).history();
/// assert_eq!(words::did(&history, &history.operations[0]), "wrote x=1");
/// assert_eq!(words::did(&history, &history.operations[1]), "replaced x=1 by 2");
/// ```
pub fn did(history: &History, operation: &Operation) -> String {
    let value = |value: &Value| short(history.value(*value));
    let is = |value: String| of_key(history, operation.key, &value);
    let key = |mark: &str| {
        named(history, operation.key).map_or(String::new(), |key| format!(" {mark}{key}"))
    };
    let (put, take) = container_verbs(history);
    let puts = match history.model {
        ModelKind::Stack => "on ",
        ModelKind::PriorityQueue => "into ",
        _ => "in ",
    };
    let what = match (&operation.call, operation.reply()) {
        (Call::Read, Some(Reply::Values(read))) if history.model == ModelKind::Versioned => {
            match read[..] {
                [version, read] => {
                    format!("read {} (version {})", is(value(&read)), value(&version))
                }
                _ => "read".to_string(),
            }
        }
        (Call::Read, Some(reply)) => format!("read {}", is(answer(history, reply))),
        (Call::Read, None) => format!("called read{}", key("")),
        (Call::Write(new), Some(Reply::Number(version))) => {
            format!("wrote {} (version {version})", is(value(new)))
        }
        (Call::Write(new), _) => format!("wrote {}", is(value(new))),
        (Call::Cas { expected, new }, Some(Reply::Flag(false))) => {
            format!("failed to replace {} by {}", is(value(expected)), value(new))
        }
        (Call::Cas { expected, new }, _) => {
            format!("replaced {} by {}", is(value(expected)), value(new))
        }
        (Call::Delete, _) => {
            format!("deleted{}", named(history, operation.key).map_or(" it".into(), |_| key("")))
        }
        (Call::Append(new), _) => format!("appended {}{}", value(new), key("to ")),
        (Call::Add(new), _) => format!("added {}{}", value(new), key("to ")),
        (Call::Remove(old), _) => format!("removed {}{}", value(old), key("from ")),
        (Call::Increment(by), _) => format!("incremented{} by {by}", key("")),
        (Call::Enqueue(new), _) => format!("{put} {}{}", value(new), key(puts)),
        (Call::Dequeue, Some(Reply::Value(Value::NIL))) => format!("found nothing{}", key("in ")),
        (Call::Dequeue, Some(reply)) => {
            format!("{take} {}{}", answer(history, reply), key("from "))
        }
        (Call::Dequeue, None) => format!("called to take an element{}", key("from ")),
        (Call::Acquire, Some(Reply::Flag(false))) => format!("found{} taken", key("")),
        (Call::Acquire, Some(reply @ Reply::Number(_))) => {
            format!("acquired{} with token {}", key(""), answer(history, reply))
        }
        (Call::Acquire, _) => {
            format!("acquired {}", named(history, operation.key).unwrap_or("the lock".into()))
        }
        (Call::Release, _) => {
            format!("released {}", named(history, operation.key).unwrap_or("the lock".into()))
        }
        (Call::Transfer(transfer), _) => format!(
            "transferred {} from {} to {}",
            transfer.amount,
            history.key(transfer.from),
            history.key(transfer.to)
        ),
        (Call::Txn(_), Some(Reply::Txn(accesses))) => {
            format!("did {}", accesses_of(history, accesses))
        }
        (Call::Txn(accesses), _) => format!("did {}", accesses_of(history, accesses)),
        (Call::Etcd(request), reply) => clip(&spell_etcd(history, request, reply)),
    };
    match operation.outcome {
        Outcome::Ok(_) => what,
        Outcome::Failed => format!("{what} (failed)"),
        Outcome::Unknown => format!("{what} (outcome unknown)"),
    }
}

/// The name of a key; `None` for the only object of a history that names none.
pub(crate) fn named(history: &History, key: Key) -> Option<String> {
    let name = history.key(key);
    // The other keys of a bank are its accounts.
    let is_one_object = history.keys.len() == 1 || history.model == ModelKind::Bank;
    let only = is_one_object && matches!(name, Datum::Text(text) if &**text == "register");
    (!only).then(|| self::key(history, key))
}

/// A key as sentences show it. Text is quoted only if it could be mistaken for something else, such
/// as `"3"`.
pub fn key(history: &History, key: Key) -> String {
    match history.key(key) {
        Datum::Text(text) if is_plain_name(text) => clip(text),
        other => short(other),
    }
}

fn is_plain_name(text: &str) -> bool {
    !matches!(text, "" | "nil" | "true" | "false")
        && text.parse::<i64>().is_err()
        && !text.contains(|letter: char| letter.is_whitespace() || letter.is_control())
}

/// A value as sentences show it: strings are quoted, and long values are shortened.
///
/// ```
/// use synod_check::{builder::Builder, explain::words, history::{Datum, ModelKind}};
///
/// let mut builder = Builder::new("values", "none", ModelKind::Set);
/// let (number, text) = (builder.value(Datum::Int(3)), builder.value(Datum::text("3")));
/// let history = builder.finish();
/// assert_eq!(words::value(&history, number), "3");
/// assert_eq!(words::value(&history, text), "\"3\"");
/// ```
pub fn value(history: &History, value: Value) -> String {
    short(history.value(value))
}

/// A key with a value: "x=1", or "1" if there is only one object.
pub(crate) fn assignment(history: &History, key: Key, value: Value) -> String {
    of_key(history, key, &self::value(history, value))
}

/// A value of a key: "x=1", or "1" where there is but one object.
pub(crate) fn of_key(history: &History, key: Key, value: &str) -> String {
    named(history, key).map_or_else(|| value.to_string(), |key| format!("{key}={value}"))
}

/// The operation as a thing: "process 2's write of x=2".
pub fn the(history: &History, operation: &Operation) -> String {
    let whose = format!("{}'s", who(history, operation));
    let is = |value: String| of_key(history, operation.key, &value);
    let value = |value: &Value| short(history.value(*value));
    match (&operation.call, operation.reply()) {
        (Call::Read, Some(reply)) if history.model != ModelKind::Versioned => {
            format!("{whose} read of {}", is(answer(history, reply)))
        }
        (Call::Write(new), _) => format!("{whose} write of {}", is(value(new))),
        (Call::Delete, _) => {
            let key =
                named(history, operation.key).map_or(String::new(), |key| format!(" of {key}"));
            format!("{whose} deletion{key}")
        }
        (Call::Cas { expected, new }, _) => {
            format!("{whose} replacing {} by {}", is(value(expected)), value(new))
        }
        (Call::Append(new), _) => format!("{whose} append of {}", is(value(new))),
        (Call::Add(new), _) => format!("{whose} addition of {}", is(value(new))),
        (Call::Remove(old), _) => format!("{whose} removal of {}", is(value(old))),
        _ => format!("{whose} operation ({})", did(history, operation)),
    }
}

fn answer(history: &History, reply: &Reply) -> String {
    let listed = |values: &[Value]| {
        let values: Vec<String> =
            values.iter().take(8).map(|value| short(history.value(*value))).collect();
        values.join(" ")
    };
    match reply {
        Reply::Done => "done".to_string(),
        Reply::Value(value) => short(history.value(*value)),
        Reply::Flag(flag) => flag.to_string(),
        Reply::Number(number) => number.to_string(),
        Reply::Values(values) if values.len() > 8 => {
            format!("[{} and {} more]", listed(values), values.len() - 8)
        }
        Reply::Values(values) => format!("[{}]", listed(values)),
        Reply::Balances(balances) => {
            let balances: Vec<String> = balances
                .iter()
                .take(8)
                .map(|(key, amount)| format!("{}: {amount}", history.key(*key)))
                .collect();
            clip(&format!("{{{}}}", balances.join(", ")))
        }
        Reply::Txn(accesses) => accesses_of(history, accesses),
        Reply::Etcd(_) => "an answer".to_string(),
    }
}

fn accesses_of(history: &History, accesses: &[Access]) -> String {
    let one = |access: &Access| {
        let key = key(history, access.key);
        match &access.kind {
            AccessKind::Read(None) | AccessKind::ReadList(None) => format!("read {key}"),
            AccessKind::Read(Some(value)) => format!("read {key}={}", short(history.value(*value))),
            AccessKind::Write(value) => format!("write {key}={}", short(history.value(*value))),
            AccessKind::Append(value) => {
                format!("append {} to {key}", short(history.value(*value)))
            }
            AccessKind::ReadList(Some(values)) => {
                let values: Vec<String> =
                    values.iter().map(|value| quoted(history.value(*value))).collect();
                format!("read {key}=[{}]", clip(&values.join(" ")))
            }
        }
    };
    accesses.iter().map(one).collect::<Vec<String>>().join(", ")
}

/// Requests of etcd's store: the kind, the keys that are named, and the revision that was answered.
fn spell_etcd(history: &History, request: &crate::etcd::Request, reply: Option<&Reply>) -> String {
    use crate::etcd::{ReplyBody, Request};
    let key = |key| history.key(key);
    let what = match request {
        Request::Range(range) => {
            let found = match reply {
                Some(Reply::Etcd(reply)) => match &reply.body {
                    ReplyBody::Range(found) => match &*found.pairs {
                        [] => " (nothing there)".to_string(),
                        [pair] => format!("={}", short(history.value(pair.value))),
                        pairs => format!(" ({} pairs)", pairs.len()),
                    },
                    _ => String::new(),
                },
                _ => String::new(),
            };
            format!("read {}{found}", key(range.key))
        }
        Request::Put(put) => format!("wrote {}={}", key(put.key), short(history.value(put.value))),
        Request::Delete(delete) => format!("deleted {}", key(delete.key)),
        Request::Txn(txn) => {
            format!("did a transaction of {} operations", txn.then.len() + txn.otherwise.len())
        }
        Request::LeaseGrant { id, .. } => format!("was granted lease {id}"),
        Request::LeaseRevoke { id } => format!("revoked lease {id}"),
        Request::LeaseKeepAlive { id } => format!("kept lease {id} alive"),
        Request::Compact { revision } => format!("compacted up to revision {revision}"),
        _ => "made another request".to_string(),
    };
    match reply {
        Some(Reply::Etcd(reply)) if reply.revision > 0 => {
            format!("{what} at revision {}", reply.revision)
        }
        _ => what,
    }
}

/// A value in full, with strings quoted.
pub(crate) fn quoted(datum: &Datum) -> String {
    match datum {
        Datum::Text(text) if is_string(text) => format!("{text:?}"),
        other => other.to_string(),
    }
}

/// The same, shortened if it is long.
pub(crate) fn short(datum: &Datum) -> String {
    match datum {
        Datum::Text(text) if is_string(text) => format!("{:?}", clip(text)),
        other => clip(&other.to_string()),
    }
}

/// Whether a text is a string. Collections, and numbers that are not 64-bit integers, are stored as
/// text too.
fn is_string(text: &str) -> bool {
    let collection = [("[", ']'), ("{", '}'), ("#{", '}')]
        .iter()
        .any(|(open, close)| text.starts_with(open) && text.ends_with(*close));
    let number = text.ends_with(|last: char| last.is_ascii_digit())
        && text.parse::<f64>().is_ok()
        && text.parse::<i64>().is_err();
    !(collection || number) || text.contains(char::is_control)
}

/// Several things, one after another: "3, then 4, then 5".
pub(crate) fn in_turn(things: &[String]) -> String {
    const SAID_MAX: usize = 5;
    let mut said = things.iter().take(SAID_MAX).cloned().collect::<Vec<String>>().join(", then ");
    if things.len() > SAID_MAX {
        said += &format!(", and so on with {} more", things.len() - SAID_MAX);
    }
    said
}

fn clip(text: &str) -> String {
    if text.chars().count() <= VALUE_CHARACTERS_MAX {
        return text.to_string();
    }
    // Long values mostly differ at the end.
    let tail = VALUE_CHARACTERS_MAX / 3;
    let head: String = text.chars().take(VALUE_CHARACTERS_MAX - tail - 1).collect();
    let rest = text.char_indices().rev().nth(tail - 1).map_or("", |(at, _)| &text[at..]);
    format!("{head}…{rest}")
}
