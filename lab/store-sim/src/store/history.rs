//! Checks the clients' history against the consistency level of the protocol.
//!
//! With a total order the history uses the model of etcd's store, including revisions and watch
//! events; the checker then verifies linearizability by revisions, the nine watch guarantees and
//! the timing of leases. Without one, every key is a register.

use std::collections::BTreeSet;

use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::etcd::{
    Compare, CompareResult, CompareTarget, DeleteRange, KeyValue, Put, Range, RangeEnd, RangeReply,
    Reply as EtcdReply, ReplyBody, Request, Txn, TxnOp, TxnReply,
};
use synod_check::history::{
    Call, Datum, History, Key, ModelKind, Operation, Outcome, Process, Reply, Value,
};
use synod_check::verdict::{Property, Verdict};
use synod_check::{Wanted, check};
use synod_core::Time;
use synod_kv::OpError;
use synod_sim::family::Consistency;
use synod_sim::oracle::Judged;
use synod_sim::oracle::ledger::Broken;

use super::ask::{LIST_END, page_start};
pub use super::watcher::WatchRecord;
use super::{Answer, Ask, Ended, Pair, Record, SCRAP_KEYS, Said};

/// The checker's name for a consistency level.
#[must_use]
pub fn level(consistency: Consistency) -> Property {
    match consistency {
        Consistency::Linearizable => Property::Linearizable,
        Consistency::CausalConvergence => Property::CausalConvergence,
        Consistency::Eventual => Property::Eventual,
    }
}

/// The checker's model for histories of a consistency level.
#[must_use]
pub fn model(consistency: Consistency) -> ModelKind {
    if consistency == Consistency::Linearizable { ModelKind::Etcd } else { ModelKind::Register }
}

/// Whether clocks allow a check of the leases' timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseTiming {
    /// Clocks are synchronised.
    Judged,
    /// A clock ran fast: leases correctly expired early by that much.
    NotJudged,
}

/// Converts the records of clients and watchers to a history.
#[must_use]
pub fn build(name: &str, records: &[Record], watches: &[WatchRecord], model: ModelKind) -> History {
    let read = records.iter().filter_map(|record| match record.ask {
        Ask::Get { key } if key >= SCRAP_KEYS => Some(key),
        _ => None,
    });
    let mut writer =
        Writer { builder: Builder::new(name, "synod-sim", model), scrap_read: read.collect() };
    for (id, record) in records.iter().enumerate() {
        let operations = if model == ModelKind::Etcd {
            Vec::from_iter(writer.etcd(record))
        } else {
            writer.registers(record)
        };
        for (key, call, outcome) in operations {
            let process: Process = writer.builder.process(Datum::Int(i64::from(record.process)));
            writer.builder.push(Operation {
                process,
                key,
                call,
                outcome,
                invoked: record.invoked.0 as i64,
                completed: record.completed.0 as i64,
                id: id as u64,
                line: 0,
            });
        }
    }
    let streams = watches.iter().map(|watch| watch.stream(&mut writer.builder)).collect();
    writer.builder.history_mut().watches = streams;
    writer.builder.finish()
}

/// Converts the clients' records to the checker's operations.
struct Writer {
    builder: Builder,
    /// The scrap keys that an experiment reads.
    scrap_read: BTreeSet<u64>,
}

impl Writer {
    fn key(&mut self, key: u64) -> Key {
        self.builder.key(Datum::text(format!("k{key}")))
    }

    fn value(&mut self, value: u64) -> Value {
        self.builder.value(Datum::Int(value as i64))
    }

    fn optional(&mut self, value: Option<u64>) -> Value {
        value.map_or(Value::NIL, |value| self.value(value))
    }

    /// Converts a record for the model with one register for each key. A write of two keys becomes
    /// two consecutive writes.
    fn registers(&mut self, record: &Record) -> Vec<(Key, Call, Outcome)> {
        match record.ask {
            Ask::Get { key } => vec![self.register(record, key, Call::Read)],
            // These keys are never read, so there is nothing to check.
            Ask::Put { key, .. } | Ask::Delete { key }
                if key >= SCRAP_KEYS && !self.scrap_read.contains(&key) =>
            {
                Vec::new()
            }
            Ask::Put { key, value, .. } => {
                let call = Call::Write(self.value(value));
                vec![self.register(record, key, call)]
            }
            Ask::Delete { key } => vec![self.register(record, key, Call::Delete)],
            Ask::Both { first, second, value } => {
                let one = Call::Write(self.value(value));
                let other = Call::Write(self.value(value + 1));
                vec![self.register(record, first, one), self.register(record, second, other)]
            }
            _ => Vec::new(),
        }
    }

    fn register(&mut self, record: &Record, key: u64, call: Call) -> (Key, Call, Outcome) {
        let outcome = match record.ended {
            Ended::Said(Said { answer: Answer::Read(pair), .. }) => {
                Outcome::Ok(Reply::Value(self.optional(pair.map(|pair| pair.value))))
            }
            Ended::Said(Said { answer: Answer::Error(_), .. }) | Ended::Refused => Outcome::Failed,
            Ended::Said(_) => Outcome::Ok(Reply::Done),
            // A read without a reply has no effect and gives no evidence.
            Ended::Unknown if call == Call::Read => Outcome::Failed,
            Ended::Unknown => Outcome::Unknown,
        };
        (self.key(key), call, outcome)
    }

    /// Converts a record for the model of etcd's store. Returns `None` for a request that the
    /// history leaves out.
    fn etcd(&mut self, record: &Record) -> Option<(Key, Call, Outcome)> {
        let range =
            |key| Range { key, end: RangeEnd::Single, revision: 0, limit: 0, serializable: false };
        let (key, request) = match record.ask {
            Ask::Get { key } => (key, Request::Range(range(self.key(key)))),
            Ask::Put { key, value, lease } => {
                (key, Request::Put(Put { key: self.key(key), value: self.value(value), lease }))
            }
            Ask::Page { after, revision } => {
                let first = self.builder.key(Datum::text(page_start(after)));
                let end = RangeEnd::Until(self.builder.key(Datum::text(LIST_END)));
                (0, Request::Range(Range { end, revision, limit: 1, ..range(first) }))
            }
            Ask::Look { key, revision, value } => {
                let name = self.key(key);
                let read = TxnOp::Range(Range { revision, ..range(name) });
                let write = TxnOp::Put(Put { key: name, value: self.value(value), lease: 0 });
                let then = Box::new([read, write]);
                (key, Request::Txn(Txn { compares: Box::new([]), then, otherwise: Box::new([]) }))
            }
            Ask::Delete { key } => {
                (key, Request::Delete(DeleteRange { key: self.key(key), end: RangeEnd::Single }))
            }
            Ask::Swap { key, expected, value } => {
                let name = self.key(key);
                let target = CompareTarget::Value(self.value(expected));
                let then = TxnOp::Put(Put { key: name, value: self.value(value), lease: 0 });
                let txn = Txn {
                    compares: Box::new([Compare {
                        key: name,
                        target,
                        result: CompareResult::Equal,
                    }]),
                    then: Box::new([then]),
                    otherwise: Box::new([TxnOp::Range(range(name))]),
                };
                (key, Request::Txn(txn))
            }
            Ask::Both { first, second, value } => {
                let mut put = |key, value| {
                    TxnOp::Put(Put { key: self.key(key), value: self.value(value), lease: 0 })
                };
                let then = Box::new([put(first, value), put(second, value + 1)]);
                (first, Request::Txn(Txn { compares: Box::new([]), then, otherwise: Box::new([]) }))
            }
            // Only used without a total order, for which there is no such history.
            Ask::Sweep { .. } => return None,
            // It changes no key, and the writes that it refuses count as failed.
            Ask::Quota { .. } => return None,
            Ask::Compact { revision } => (0, Request::Compact { revision }),
            Ask::Grant { id, ttl } => (0, Request::LeaseGrant { id, ttl }),
            Ask::Revoke { id } => (0, Request::LeaseRevoke { id }),
            Ask::KeepAlive { id } => (0, Request::LeaseKeepAlive { id }),
        };
        let reads =
            matches!(record.ask, Ask::Get { .. } | Ask::Page { .. } | Ask::KeepAlive { .. });
        let outcome = match record.ended {
            // A revocation that deletes nothing has no revision of its own, so its place among the
            // reads at its revision is unknown: the checker may choose it.
            Ended::Said(Said { answer: Answer::Done, .. })
                if matches!(record.ask, Ask::Revoke { .. }) =>
            {
                Outcome::Unknown
            }
            Ended::Said(Said { answer: Answer::Unreported, .. }) => Outcome::Unknown,
            Ended::Said(said) => match self.reply(record.ask, said) {
                Some(reply) => Outcome::Ok(Reply::Etcd(Box::new(reply))),
                None => Outcome::Failed,
            },
            Ended::Refused => Outcome::Failed,
            // A read without a reply says nothing.
            Ended::Unknown if reads => Outcome::Failed,
            Ended::Unknown => Outcome::Unknown,
        };
        Some((self.key(key), Call::Etcd(Box::new(request)), outcome))
    }

    /// The reply; `None` if the store refused for a reason that the checker does not model.
    fn reply(&mut self, ask: Ask, said: Said) -> Option<EtcdReply> {
        let body = match said.answer {
            Answer::Read(pair) => match ask {
                Ask::Get { key } => ReplyBody::Range(self.range(key, pair)),
                Ask::Look { key, .. } => {
                    let replies = Box::new([TxnReply::Range(self.range(key, pair)), TxnReply::Put]);
                    ReplyBody::Txn { succeeded: Some(true), replies }
                }
                _ => ReplyBody::Nothing,
            },
            Answer::Page { first, count } => {
                let pairs = first.into_iter().map(|(key, pair)| self.pair(key, pair)).collect();
                ReplyBody::Range(RangeReply { pairs, count })
            }
            Answer::Deleted(count) => ReplyBody::Deleted(count),
            Answer::Swapped(Ok(())) => {
                ReplyBody::Txn { succeeded: Some(true), replies: Box::new([TxnReply::Put]) }
            }
            Answer::Swapped(Err(pair)) => {
                let Ask::Swap { key, .. } = ask else { return None };
                let reply = TxnReply::Range(self.range(key, pair));
                ReplyBody::Txn { succeeded: Some(false), replies: Box::new([reply]) }
            }
            Answer::Done if matches!(ask, Ask::Both { .. }) => ReplyBody::Txn {
                succeeded: Some(true),
                replies: Box::new([TxnReply::Put, TxnReply::Put]),
            },
            Answer::Done => ReplyBody::Nothing,
            Answer::Error(OpError::Compacted) => ReplyBody::Compacted,
            Answer::Error(OpError::FutureRevision) => ReplyBody::FutureRevision,
            Answer::Error(OpError::LeaseNotFound | OpError::LeaseExists) => ReplyBody::LeaseRefused,
            Answer::Error(_) | Answer::Unreported => return None,
        };
        Some(EtcdReply { revision: said.revision, body })
    }

    fn range(&mut self, key: u64, pair: Option<Pair>) -> RangeReply {
        let pairs: Vec<KeyValue> = pair.into_iter().map(|pair| self.pair(key, pair)).collect();
        RangeReply { count: pairs.len() as i64, pairs: pairs.into() }
    }

    fn pair(&mut self, key: u64, pair: Pair) -> KeyValue {
        let Pair { value, create, modified, version, lease } = pair;
        KeyValue { key: self.key(key), value: self.value(value), create, modified, version, lease }
    }
}

/// Checks the records of clients and watchers.
///
/// # Errors
/// If the level or a guarantee is violated. The result "unknown" is not an error: it is counted and
/// reported.
pub fn judge(
    name: &str,
    records: &[Record],
    watches: &[WatchRecord],
    consistency: Consistency,
    leases: LeaseTiming,
) -> Result<Judged, Broken> {
    let history = build(name, records, watches, model(consistency));
    // The budget grows with the history, so that a long run can be judged, too.
    let steps_max = 3_000_000.max(records.len() as u64 * 20);
    let memory_max = (1 << 30).max(records.len() * 8192);
    let budget = Budget { steps_max, memory_max, ..Budget::default() };
    let wanted = [level(consistency)];
    let verdict = check(&history, Wanted::Only(&wanted), &budget).findings.remove(0).verdict;
    let judged = match verdict {
        Verdict::Holds(_) => Judged::Holds,
        Verdict::Unknown(_) => Judged::Unknown,
        Verdict::Violated(evidence) => {
            let shown: Vec<String> = evidence
                .operations
                .iter()
                .take(6)
                .map(|place| show(&history, records, *place))
                .collect();
            return Err((
                level(consistency).name(),
                format!("{}: {}", evidence.reason, shown.join("; ")),
            ));
        }
    };
    let of_watches = check_watches_and_leases(&history, leases)?;
    Ok(if judged == Judged::Holds { of_watches } else { judged })
}

/// Checks the guarantees of watches, and the timing of leases if the run's clocks allow that.
fn check_watches_and_leases(history: &History, leases: LeaseTiming) -> Result<Judged, Broken> {
    let mut judged = Judged::Holds;
    for finding in check(history, Wanted::Only(&Property::WATCHES), &Budget::default()).watch {
        let is_timing = finding.property == Property::LeaseTiming;
        if is_timing && leases == LeaseTiming::NotJudged {
            continue;
        }
        if finding.verdict.decided().is_none() {
            judged = Judged::Unknown;
        }
        if let Verdict::Violated(evidence) = finding.verdict {
            return Err((
                if is_timing { "lease timing" } else { "watch" },
                format!("{}: {}", finding.property.name(), evidence.reason),
            ));
        }
    }
    Ok(judged)
}

fn show(history: &History, records: &[Record], place: u32) -> String {
    let operation = &history.operations[place as usize];
    match records.get(operation.id as usize) {
        Some(record) => show_record(record),
        None => format!("{:?}", operation.call),
    }
}

/// A one-line description of an operation.
#[must_use]
pub fn show_record(record: &Record) -> String {
    let micros = |time: Time| time.0 / 1000;
    let ended = match record.ended {
        Ended::Said(said) => format!("{:?} at revision {}", said.answer, said.revision),
        Ended::Refused => "refused".to_owned(),
        Ended::Unknown => "unknown".to_owned(),
    };
    format!(
        "client {} at {:?}, {}..{} us: {:?} -> {ended}",
        record.process,
        record.node,
        micros(record.invoked),
        micros(record.completed),
        record.ask
    )
}
