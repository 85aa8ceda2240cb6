//! Explains a read that has a written value, but the wrong revision or version.
//!
//! The conversion to plain registers replaces each value by its number. To the checkers, such a
//! read then looks like a read of a value that nobody wrote, and they say so.

use crate::describe::words;
use crate::etcd::{self, KeyValue, ReplyBody, Request, TxnOp, TxnReply};
use crate::history::{Call, Datum, History, Key, ModelKind, Operation, Outcome, Reply, Value};
use crate::verdict::Evidence;

/// A value of a key, with its revision or version if that is known.
type Numbered = (Key, Value, Option<i64>);

/// If the evidence blames a read for a value that was written, makes it name the wrong number, and
/// cite the write.
pub(crate) fn explain_wrong_number(history: &History, evidence: &mut Evidence) {
    let noun = match history.model {
        ModelKind::Etcd => "revision",
        ModelKind::Versioned => "version",
        _ => return,
    };
    let &[position] = &evidence.operations[..] else { return };
    if !evidence.reason.ends_with("a value that nobody wrote") {
        return;
    }
    let read = &history.operations[position as usize];
    for (key, value, number) in numbers_read(history, read) {
        let mut writes = Vec::new();
        for (write, operation) in (0..).zip(&history.operations) {
            let is_same = |&(other, written, _): &Numbered| (other, written) == (key, value);
            writes.extend(written(operation).into_iter().filter(is_same).map(|it| (write, it.2)));
        }
        let is_explained = writes.iter().any(|&(_, created)| created == number);
        if let (Some(&(write, created)), Some(number), false) =
            (writes.first(), number, is_explained)
        {
            let truth = match created {
                Some(created) => format!("that value was written with {noun} {created}"),
                None => format!("no write of that value can have this {noun}"),
            };
            let (who, value) = (words::who(history, read), words::quoted(history.value(value)));
            let key = words::named(history, key).map_or(String::new(), |key| format!("{key}="));
            evidence.reason = format!("{who} read {key}{value} with {noun} {number}, but {truth}");
            evidence.operations = vec![position.min(write), position.max(write)];
            evidence.operations.dedup();
            evidence.sufficient = created.is_some() && writes.len() == 1;
            return;
        }
    }
}

fn numbers_read(history: &History, operation: &Operation) -> Vec<Numbered> {
    let numbered = |pair: &KeyValue| (pair.key, pair.value, Some(pair.modified));
    match operation.reply() {
        Some(Reply::Values(pair))
            if let [version, value] = pair[..]
                && let Datum::Int(version) = history.value(version) =>
        {
            vec![(operation.key, value, Some(*version))]
        }
        Some(Reply::Etcd(reply)) => match &reply.body {
            ReplyBody::Range(found) => found.pairs.iter().map(numbered).collect(),
            ReplyBody::Txn { replies, .. } => {
                let pairs = replies.iter().flat_map(|reply| match reply {
                    TxnReply::Range(found) => &found.pairs[..],
                    TxnReply::Put | TxnReply::Deleted(_) => &[],
                });
                pairs.map(numbered).collect()
            }
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// The values that an operation may have written.
fn written(operation: &Operation) -> Vec<Numbered> {
    let (number, succeeded) = match &operation.outcome {
        Outcome::Failed => return Vec::new(),
        Outcome::Ok(Reply::Number(version)) => (Some(*version), None),
        Outcome::Ok(Reply::Etcd(reply)) => match **reply {
            _ if reply.body.is_refusal() => return Vec::new(),
            etcd::Reply { revision, body: ReplyBody::Txn { succeeded, .. } } => {
                (Some(revision), succeeded)
            }
            etcd::Reply { revision, .. } => (Some(revision), None),
        },
        _ => (None, None),
    };
    let number = number.filter(|number| *number > 0);
    let Call::Etcd(request) = &operation.call else {
        return Vec::from_iter(
            operation.value_written().map(|value| (operation.key, value, number)),
        );
    };
    match &**request {
        Request::Put(put) => vec![(put.key, put.value, number)],
        Request::Txn(txn) => {
            let branches = [true, false].into_iter().filter(|taken| succeeded != Some(!taken));
            let puts = branches.flat_map(|taken| txn.branch(taken)).filter_map(|step| match step {
                TxnOp::Put(put) => Some((put.key, put.value, number)),
                TxnOp::Range(_) | TxnOp::Delete(_) => None,
            });
            puts.collect()
        }
        _ => Vec::new(),
    }
}
