//! Writes the clients' history as a file for `synod check` (docs/reference/history-format.md).
//!
//! With a total order of final decisions the lines use the model of etcd's store, including
//! revisions. Otherwise each key is a register, and the clocks of different processes are not
//! compared: a write of two keys becomes two consecutive writes.

use std::fmt::Write;

use serde_json::{Value, json};
use synod_check::history::ModelKind;
use synod_kv::OpError;

use super::ask::{LIST_END, page_start};
use super::{Answer, Ask, Ended, Pair, Record, SCRAP_KEYS, Said};

/// Returns the whole file: a header line, and one line of JSON for each operation.
#[must_use]
pub fn lines(name: &str, records: &[Record], model: ModelKind) -> String {
    let is_store = model == ModelKind::Etcd;
    let (word, clock) = if is_store { ("etcd", "shared") } else { ("register", "per-process") };
    let head = json!({ "synod": "history", "version": 1, "name": name, "model": word, "clock": clock, "initial": null });
    let mut out = format!("{head}\n");
    for record in records {
        let record = &match record.ended {
            Ended::Said(Said { answer: Answer::Unreported, .. }) => {
                Record { ended: Ended::Unknown, ..*record }
            }
            _ => *record,
        };
        let operations = if is_store { Vec::from_iter(store(record)) } else { registers(record) };
        for line in operations {
            let _ = writeln!(out, "{line}");
        }
    }
    out
}

fn key(key: u64) -> String {
    format!("k{key}")
}

/// Adds process and times, and the type for operations without a reply.
fn frame(record: &Record, mut line: Value) -> Value {
    line["process"] = json!(record.process);
    line["start"] = json!(record.invoked.0);
    match record.ended {
        Ended::Said(_) => line["end"] = json!(record.completed.0),
        Ended::Refused => {
            line["end"] = json!(record.completed.0);
            line["type"] = json!("fail");
        }
        Ended::Unknown => line["type"] = json!("info"),
    }
    line
}

/// Returns the lines of a record in the model of registers.
fn registers(record: &Record) -> Vec<Value> {
    // A register has no error replies, so a write that the store has refused counts as failed.
    if matches!(record.ended, Ended::Said(Said { answer: Answer::Error(_), .. })) {
        return registers(&Record { ended: Ended::Refused, ..*record });
    }
    match record.ask {
        Ask::Put { key, .. } | Ask::Delete { key } if key >= SCRAP_KEYS => Vec::new(),
        Ask::Get { key: of } => {
            // A read without a value in its reply gives no evidence.
            let Ended::Said(Said { answer: Answer::Read(pair), .. }) = record.ended else {
                return Vec::new();
            };
            vec![frame(
                record,
                json!({ "f": "read", "key": key(of), "value": pair.map(|pair| pair.value) }),
            )]
        }
        Ask::Put { key: of, value, .. } => {
            vec![frame(record, json!({ "f": "write", "key": key(of), "value": value }))]
        }
        Ask::Delete { key: of } => vec![frame(record, json!({ "f": "delete", "key": key(of) }))],
        Ask::Both { first, second, value } => {
            let one = json!({ "f": "write", "key": key(first), "value": value });
            let other = json!({ "f": "write", "key": key(second), "value": value + 1 });
            let mut one = frame(record, one);
            let mut other = frame(record, other);
            // The operations of one process must not overlap.
            if one.get("end").is_some() {
                one["end"] = json!(record.invoked.0);
                other["start"] = json!(record.invoked.0 + 1);
            }
            vec![one, other]
        }
        _ => Vec::new(),
    }
}

/// Returns the line of a record in the model of etcd's store, unless the history leaves it out.
fn store(record: &Record) -> Option<Value> {
    let put = |of: u64, value: u64, lease: i64| json!({ "put": { "key": key(of), "value": value, "lease": lease } });
    let request = match record.ask {
        Ask::Get { key: of } => json!({ "range": { "key": key(of) } }),
        Ask::Put { key: of, value, lease } => put(of, value, lease),
        Ask::Page { after, revision } => {
            json!({ "range": { "key": page_start(after), "end": LIST_END, "revision": revision, "limit": 1 } })
        }
        Ask::Look { key: of, revision, value } => {
            json!({ "txn": { "then": [{ "range": { "key": key(of), "revision": revision } }, put(of, value, 0)] } })
        }
        Ask::Delete { key: of } => json!({ "delete": { "key": key(of) } }),
        Ask::Swap { key: of, expected, value } => json!({ "txn": {
            "compare": [{ "key": key(of), "target": "value", "result": "=", "to": expected }],
            "then": [put(of, value, 0)],
            "else": [{ "range": { "key": key(of) } }],
        } }),
        Ask::Both { first, second, value } => {
            json!({ "txn": { "compare": [], "then": [put(first, value, 0), put(second, value + 1, 0)], "else": [] } })
        }
        Ask::Sweep { .. } | Ask::Quota { .. } => return None,
        Ask::Compact { revision } => json!({ "compact": { "revision": revision } }),
        Ask::Grant { id, ttl } => json!({ "lease_grant": { "id": id, "ttl": ttl } }),
        Ask::Revoke { id } => json!({ "lease_revoke": { "id": id } }),
        Ask::KeepAlive { id } => json!({ "keep_alive": { "id": id } }),
    };
    let mut line = json!({ "request": request });
    if let Ended::Said(said) = record.ended {
        match (record.ask, said.answer) {
            // A revocation that deletes nothing has no revision of its own, so its place among the
            // reads at its revision is unknown.
            (Ask::Revoke { .. }, Answer::Done) => {
                let open = Record { ended: Ended::Unknown, ..*record };
                return Some(frame(&open, line));
            }
            _ => match reply(record.ask, said) {
                Some(reply) => line["reply"] = reply,
                None => return failed(record, line),
            },
        }
    }
    Some(frame(record, line))
}

/// Completes the line of an operation that had no effect.
fn failed(record: &Record, line: Value) -> Option<Value> {
    Some(frame(&Record { ended: Ended::Refused, ..*record }, line))
}

/// The reply; `None` if the store refused for a reason that the format does not cover.
fn reply(ask: Ask, said: Said) -> Option<Value> {
    let revision = said.revision;
    let pairs = |of: u64, pair: Option<Pair>| {
        let pair = pair.map(|Pair { value, create, modified, version, lease }| {
            json!({ "key": key(of), "value": value, "create": create, "mod": modified, "version": version, "lease": lease })
        });
        Vec::from_iter(pair)
    };
    let txn = |succeeded: bool, replies: Value| json!({ "revision": revision, "succeeded": succeeded, "replies": replies });
    Some(match said.answer {
        Answer::Read(pair) => match ask {
            Ask::Get { key: of } => {
                let pairs = pairs(of, pair);
                json!({ "revision": revision, "count": pairs.len(), "pairs": pairs })
            }
            Ask::Look { key: of, .. } => {
                let pairs = pairs(of, pair);
                txn(
                    true,
                    json!([{ "range": { "count": pairs.len(), "pairs": pairs } }, { "put": {} }]),
                )
            }
            _ => json!({ "revision": revision }),
        },
        Answer::Page { first, count } => {
            let pairs = first.map_or(Vec::new(), |(of, pair)| pairs(of, Some(pair)));
            json!({ "revision": revision, "count": count, "pairs": pairs })
        }
        Answer::Deleted(count) => json!({ "revision": revision, "deleted": count }),
        Answer::Swapped(Ok(())) => txn(true, json!([{ "put": {} }])),
        Answer::Swapped(Err(pair)) => {
            let Ask::Swap { key: of, .. } = ask else { return None };
            let pairs = pairs(of, pair);
            txn(false, json!([{ "range": { "count": pairs.len(), "pairs": pairs } }]))
        }
        Answer::Done if matches!(ask, Ask::Both { .. }) => {
            txn(true, json!([{ "put": {} }, { "put": {} }]))
        }
        Answer::Done => json!({ "revision": revision }),
        Answer::Error(OpError::Compacted) => json!({ "revision": revision, "error": "compacted" }),
        Answer::Error(OpError::FutureRevision) => {
            json!({ "revision": revision, "error": "future" })
        }
        Answer::Error(OpError::LeaseNotFound | OpError::LeaseExists) => {
            json!({ "revision": revision, "error": "lease" })
        }
        Answer::Error(_) | Answer::Unreported => return None,
    })
}

#[cfg(test)]
mod tests {
    use synod_core::{NodeId, Time};

    use super::*;

    #[test]
    fn a_write_with_an_error_reply_has_failed() {
        let record = Record {
            process: 0,
            node: NodeId(1),
            ask: Ask::Put { key: 0, value: 1, lease: 7 },
            ended: Ended::Said(Said { revision: 1, answer: Answer::Error(OpError::LeaseNotFound) }),
            invoked: Time::ZERO,
            completed: Time::ZERO,
            floor: 0,
        };
        assert_eq!(registers(&record)[0]["type"], "fail");
    }
}
