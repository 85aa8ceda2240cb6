//! Puts operations, keys and values into words, so that all checkers name them alike.
//!
//! An operation has two forms. As a *clause* it is [`who`] and [`did`]: "process 4 read x=1". As a
//! *noun* it is [`the`]: "process 2's write of x=2". Long values and lists are shortened, so that a
//! sentence stays readable. If a history has only one, unnamed object, its key is left out.
//!
//! The texts come from an input file and go to a terminal, which would obey control characters in
//! them. So the control characters in keys, values and process names are escaped.

use crate::etcd::{ReplyBody, Request};
use crate::history::{
    Access, AccessKind, Call, Datum, History, Key, ModelKind, Operation, Outcome, Reply, Value,
};

/// How many characters of a value are spelt out.
const VALUE_CHARACTERS_MAX: usize = 40;

/// How many operations one sentence lists.
const LISTED_MAX: usize = 6;

/// How many members or balances of a reply are spelt out.
const MEMBERS_SHOWN: usize = 8;

/// Who did an operation: "process 4".
pub fn who(history: &History, operation: &Operation) -> String {
    format!("process {}", escaped(history.process(operation.process)))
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
    let Some(last) = clauses.pop() else { return String::new() };
    if clauses.is_empty() {
        return last;
    }
    format!("{} and {last}", clauses.join(", "))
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
pub fn did(history: &History, operation: &Operation) -> String {
    let action = Phrase { history, operation }.action();
    match operation.outcome {
        Outcome::Ok(_) => action,
        Outcome::Failed => format!("{action} (failed)"),
        Outcome::Unknown => format!("{action} (outcome unknown)"),
    }
}

/// An operation that is being put into words.
struct Phrase<'a> {
    history: &'a History,
    operation: &'a Operation,
}

impl Phrase<'_> {
    /// The verb and its objects, without a remark on the outcome.
    fn action(&self) -> String {
        let history = self.history;
        match (&self.operation.call, self.operation.reply()) {
            (Call::Read, _) => self.read(),
            // A versioned register replies to a write with the version that it assigned.
            (Call::Write(new), Some(Reply::Number(version))) => {
                format!("wrote {} (version {version})", self.assignment(*new))
            }
            (Call::Write(new), _) => format!("wrote {}", self.assignment(*new)),
            // The flag `false` means that the store answered, but refused: here because the
            // comparison failed, and for `Acquire` below because the lock was held.
            (Call::Cas { expected, new }, Some(Reply::Flag(false))) => {
                format!("failed to replace {} by {}", self.assignment(*expected), self.value(*new))
            }
            (Call::Cas { expected, new }, _) => {
                format!("replaced {} by {}", self.assignment(*expected), self.value(*new))
            }
            // Most phrases simply omit an unnamed key: "acquired with token 7". Where that would
            // leave a bare verb, a word replaces the key: "deleted it", "acquired the lock".
            (Call::Delete, _) => format!("deleted {}", self.key_or("it")),
            (Call::Append(new), _) => format!("appended {}{}", self.value(*new), self.key("to ")),
            (Call::Add(new), _) => format!("added {}{}", self.value(*new), self.key("to ")),
            (Call::Remove(old), _) => format!("removed {}{}", self.value(*old), self.key("from ")),
            (Call::Increment(by), _) => format!("incremented{} by {by}", self.key("")),
            (Call::Enqueue(new), _) => self.enqueue(*new),
            (Call::Dequeue, _) => self.dequeue(),
            (Call::Acquire, Some(Reply::Flag(false))) => format!("found{} taken", self.key("")),
            (Call::Acquire, Some(Reply::Number(token))) => {
                format!("acquired{} with token {token}", self.key(""))
            }
            (Call::Acquire, _) => format!("acquired {}", self.key_or("the lock")),
            (Call::Release, _) => format!("released {}", self.key_or("the lock")),
            // An account is printed as the input names it, without quotes or shortening, so that it
            // looks the same as in a list of balances: "{a: 5, b: 3}".
            (Call::Transfer(transfer), _) => format!(
                "transferred {} from {} to {}",
                transfer.amount,
                bare_key(history, transfer.from),
                bare_key(history, transfer.to)
            ),
            // Prefer the accesses of the reply, whose reads have their values.
            (Call::Txn(_), Some(Reply::Txn(accesses))) | (Call::Txn(accesses), _) => {
                format!("did {}", spell_accesses(history, accesses))
            }
            // `spell_etcd` does not shorten its keys, so the whole phrase is shortened.
            (Call::Etcd(request), reply) => clip(&spell_etcd(history, request, reply)),
        }
    }

    fn read(&self) -> String {
        match self.operation.reply() {
            // A versioned register replies with `[version value]`.
            Some(Reply::Values(pair)) if self.history.model == ModelKind::Versioned => {
                // A reply that is not a pair is malformed, and has no value to show.
                let [version, value] = pair[..] else { return "read".to_string() };
                format!("read {} (version {})", self.assignment(value), self.value(version))
            }
            Some(reply) => format!("read {}", self.result(reply)),
            // The read failed or has an unknown outcome, so it has no result.
            None => format!("called read{}", self.key("")),
        }
    }

    fn enqueue(&self, element: Value) -> String {
        let (put, _) = container_verbs(self.history);
        let preposition = match self.history.model {
            ModelKind::Stack => "on ",
            ModelKind::PriorityQueue => "into ",
            _ => "in ",
        };
        format!("{put} {}{}", self.value(element), self.key(preposition))
    }

    fn dequeue(&self) -> String {
        let (_, took) = container_verbs(self.history);
        match self.operation.reply() {
            Some(Reply::Value(Value::NIL)) => format!("found nothing{}", self.key("in ")),
            Some(reply) => {
                format!("{took} {}{}", spell_reply(self.history, reply), self.key("from "))
            }
            None => format!("called to take an element{}", self.key("from ")),
        }
    }

    /// "write of x=2".
    fn noun(&self) -> String {
        match (&self.operation.call, self.operation.reply()) {
            // `result` would show the reply of a versioned register as the list `[version value]`.
            // Such a read takes the last arm, where `did` tells the version from the value.
            (Call::Read, Some(reply)) if self.history.model != ModelKind::Versioned => {
                format!("read of {}", self.result(reply))
            }
            (Call::Write(new), _) => format!("write of {}", self.assignment(*new)),
            (Call::Delete, _) => format!("deletion{}", self.key("of ")),
            (Call::Cas { expected, new }, _) => {
                format!("replacing {} by {}", self.assignment(*expected), self.value(*new))
            }
            (Call::Append(new), _) => format!("append of {}", self.assignment(*new)),
            (Call::Add(new), _) => format!("addition of {}", self.assignment(*new)),
            (Call::Remove(old), _) => format!("removal of {}", self.assignment(*old)),
            // The other calls have no noun of their own: "operation (enqueued 3)".
            _ => format!("operation ({})", did(self.history, self.operation)),
        }
    }

    fn value(&self, value: Value) -> String {
        short(self.history.value(value))
    }

    /// A value with the operation's key: "x=1".
    fn assignment(&self, value: Value) -> String {
        assignment(self.history, self.operation.key, value)
    }

    /// A reply with the operation's key: "x=[1 2]".
    fn result(&self, reply: &Reply) -> String {
        of_key(self.history, self.operation.key, &spell_reply(self.history, reply))
    }

    /// The operation's key after a space and a preposition: " to x". Empty if it has no name.
    fn key(&self, preposition: &str) -> String {
        match named(self.history, self.operation.key) {
            Some(key) => format!(" {preposition}{key}"),
            None => String::new(),
        }
    }

    /// The name of the operation's key, or `fallback` if it has none.
    fn key_or(&self, fallback: &str) -> String {
        named(self.history, self.operation.key).unwrap_or_else(|| fallback.to_string())
    }
}

/// The name of a key; `None` for the only object of a history that names none. Sentences then say
/// "read 1" instead of "read register=1".
pub(crate) fn named(history: &History, key: Key) -> Option<String> {
    // A bank is one object, although its accounts are keys of the history too.
    let is_one_object = history.keys.len() == 1 || history.model == ModelKind::Bank;
    // Operations without a key are imported with the key "register".
    let is_placeholder = matches!(history.key(key), Datum::Text(text) if &**text == "register");
    if is_one_object && is_placeholder {
        return None;
    }
    Some(self::key(history, key))
}

/// A key as sentences show it. Text is quoted only if it could be mistaken for something else, such
/// as `"3"`.
pub fn key(history: &History, key: Key) -> String {
    match history.key(key) {
        Datum::Text(text) if is_plain_name(text) => clip(text),
        other => short(other),
    }
}

/// A key as the input names it, without quotes, and with its control characters escaped.
fn bare_key(history: &History, key: Key) -> String {
    escaped(history.key(key))
}

/// A name without quotes, and with its control characters escaped.
fn escaped(name: &Datum) -> String {
    let name = name.to_string();
    if name.contains(char::is_control) { name.escape_debug().to_string() } else { name }
}

/// Whether a text is clear without quotes. It must not look like nil, a boolean or an integer, and
/// it must be one visible word, or a reader could not see where it ends.
fn is_plain_name(text: &str) -> bool {
    !matches!(text, "" | "nil" | "true" | "false")
        && text.parse::<i64>().is_err()
        && !text.contains(|letter: char| letter.is_whitespace() || letter.is_control())
}

/// A value as sentences show it: strings are quoted, and long values are shortened.
pub fn value(history: &History, value: Value) -> String {
    short(history.value(value))
}

/// A key with a value: "x=1", or "1" if there is only one object.
pub(crate) fn assignment(history: &History, key: Key, value: Value) -> String {
    of_key(history, key, &self::value(history, value))
}

/// Works like [`assignment`], for a value that is in words already.
pub(crate) fn of_key(history: &History, key: Key, value: &str) -> String {
    match named(history, key) {
        Some(key) => format!("{key}={value}"),
        None => value.to_string(),
    }
}

/// The operation as a noun: "process 2's write of x=2".
pub fn the(history: &History, operation: &Operation) -> String {
    let noun = Phrase { history, operation }.noun();
    format!("{}'s {noun}", who(history, operation))
}

fn spell_reply(history: &History, reply: &Reply) -> String {
    match reply {
        Reply::Done => "done".to_string(),
        Reply::Value(read) => value(history, *read),
        Reply::Flag(flag) => flag.to_string(),
        Reply::Number(number) => number.to_string(),
        Reply::Values(members) => {
            let shown: Vec<String> =
                members.iter().take(MEMBERS_SHOWN).map(|&member| value(history, member)).collect();
            match members.len() - shown.len() {
                0 => format!("[{}]", shown.join(" ")),
                more => format!("[{} and {more} more]", shown.join(" ")),
            }
        }
        // Omitted balances need no "and 3 more": `MEMBERS_SHOWN` balances are already longer than
        // `clip` allows, so its "…" shows that the list is incomplete.
        Reply::Balances(balances) => {
            let shown: Vec<String> = balances
                .iter()
                .take(MEMBERS_SHOWN)
                .map(|(account, amount)| format!("{}: {amount}", bare_key(history, *account)))
                .collect();
            clip(&format!("{{{}}}", shown.join(", ")))
        }
        Reply::Txn(accesses) => spell_accesses(history, accesses),
        // Only a request to etcd's store gets such a reply, and `spell_etcd` words those.
        Reply::Etcd(_) => "an answer".to_string(),
    }
}

/// The accesses of a transaction: "read x=1, append 2 to y".
fn spell_accesses(history: &History, accesses: &[Access]) -> String {
    let spelt: Vec<String> = accesses.iter().map(|access| spell_access(history, access)).collect();
    spelt.join(", ")
}

fn spell_access(history: &History, access: &Access) -> String {
    let key = key(history, access.key);
    match &access.kind {
        AccessKind::Read(None) | AccessKind::ReadList(None) => format!("read {key}"),
        AccessKind::Read(Some(read)) => format!("read {key}={}", value(history, *read)),
        AccessKind::Write(new) => format!("write {key}={}", value(history, *new)),
        AccessKind::Append(new) => format!("append {} to {key}", value(history, *new)),
        AccessKind::ReadList(Some(list)) => {
            // The latest appends are at the end of the list. So the whole list is passed to `clip`,
            // which keeps the end, instead of showing the first members as `spell_reply` does.
            let elements: Vec<String> =
                list.iter().map(|element| quoted(history.value(*element))).collect();
            format!("read {key}=[{}]", clip(&elements.join(" ")))
        }
    }
}

/// A request to etcd's store, with the revision of its reply: "wrote x=1 at revision 7".
///
/// It uses `bare_key`, because every key of etcd is stored as text, and the function `key` would
/// print the key 3 as `"3"`.
fn spell_etcd(history: &History, request: &Request, reply: Option<&Reply>) -> String {
    let reply = match reply {
        Some(Reply::Etcd(reply)) => Some(&**reply),
        _ => None,
    };
    let action = match request {
        Request::Range(range) => {
            let found = reply.map(|reply| spell_range_result(history, &reply.body));
            format!("read {}{}", bare_key(history, range.key), found.unwrap_or_default())
        }
        Request::Put(put) => {
            format!("wrote {}={}", bare_key(history, put.key), value(history, put.value))
        }
        Request::Delete(delete) => format!("deleted {}", bare_key(history, delete.key)),
        Request::Txn(txn) => {
            format!("did a transaction of {} operations", txn.then.len() + txn.otherwise.len())
        }
        Request::LeaseGrant { id, .. } => format!("was granted lease {id}"),
        Request::LeaseRevoke { id } => format!("revoked lease {id}"),
        Request::LeaseKeepAlive { id } => format!("kept lease {id} alive"),
        Request::Compact { revision } => format!("compacted up to revision {revision}"),
        Request::Other => "made another request".to_string(),
    };
    match reply {
        // The revision is 0 if it was not recorded.
        Some(reply) if reply.revision > 0 => format!("{action} at revision {}", reply.revision),
        _ => action,
    }
}

/// What a range request found, as the text that follows its key.
fn spell_range_result(history: &History, body: &ReplyBody) -> String {
    // The store refused the read, or its result was not recorded.
    let ReplyBody::Range(found) = body else { return String::new() };
    match &*found.pairs {
        [] => " (nothing there)".to_string(),
        [pair] => format!("={}", value(history, pair.value)),
        pairs => format!(" ({} pairs)", pairs.len()),
    }
}

/// A value in full, with strings quoted.
pub(crate) fn quoted(datum: &Datum) -> String {
    match datum {
        Datum::Text(text) if is_string(text) => format!("{text:?}"),
        other => other.to_string(),
    }
}

/// A value with strings quoted, and shortened if it is long.
pub(crate) fn short(datum: &Datum) -> String {
    match datum {
        Datum::Text(text) if is_string(text) => format!("{:?}", clip(text)),
        other => clip(&other.to_string()),
    }
}

/// Whether a text is to be quoted as a string. Collections, and numbers that are not 64-bit
/// integers, are stored as text too, and are shown as they are.
fn is_string(text: &str) -> bool {
    // Quoting escapes control characters, which would otherwise reach the terminal.
    if text.contains(char::is_control) {
        return true;
    }
    let is_collection = [("[", ']'), ("{", '}'), ("#{", '}')]
        .iter()
        .any(|(open, close)| text.starts_with(open) && text.ends_with(*close));
    // Rust also parses "inf" and "NaN" as numbers, so the text must end with a digit.
    let is_number =
        text.ends_with(|last: char| last.is_ascii_digit()) && text.parse::<f64>().is_ok();
    // The integer 3 is never stored as text, so the text "3" was a string in the input.
    let is_other_number = is_number && text.parse::<i64>().is_err();
    !is_collection && !is_other_number
}

/// Several things, one after another: "3, then 4, then 5".
pub(crate) fn in_turn(things: &[String]) -> String {
    /// How many things are spelt out.
    const SAID_MAX: usize = 5;
    if things.len() <= SAID_MAX {
        return things.join(", then ");
    }
    let said = things[..SAID_MAX].join(", then ");
    format!("{said}, and so on with {} more", things.len() - SAID_MAX)
}

/// Shortens a long text by replacing its middle with "…". The last third is taken from the end of
/// the text, because long values mostly differ there.
fn clip(text: &str) -> String {
    if text.chars().count() <= VALUE_CHARACTERS_MAX {
        return text.to_string();
    }
    let tail_length = VALUE_CHARACTERS_MAX / 3;
    // The "…" takes one character.
    let head_length = VALUE_CHARACTERS_MAX - tail_length - 1;
    let head: String = text.chars().take(head_length).collect();
    // The text is longer than its tail, so the tail's first character is always found.
    let tail = text.char_indices().rev().nth(tail_length - 1).map_or("", |(at, _)| &text[at..]);
    format!("{head}…{tail}")
}

#[cfg(test)]
mod tests {
    use crate::formats::Reader;

    #[test]
    fn control_characters_in_a_key_of_etcd_are_escaped() {
        let text = r#"{"process":1,"start":5,"request":{"delete":{"key":"\u001b[2J"}}}"#;
        let history = Reader::default().read_all(text.as_bytes(), "escape").unwrap().remove(0);
        let sentence = super::did(&history, &history.operations[0]);
        assert!(sentence.contains("[2J") && !sentence.contains('\u{1b}'), "{sentence:?}");
    }

    #[test]
    fn control_characters_in_a_process_name_are_escaped() {
        let history = crate::referees::generate::Script::new().write("\u{1b}[2J", "x", 1).history();
        assert_eq!(super::who(&history, &history.operations[0]), r"process \u{1b}[2J");
    }
}
