//! The ledger of sets, lists and registers. Its audit finds the acknowledged writes that the final
//! reads lack. The checker cannot always do that, because weak consistency models allow a write
//! that is never seen. The method is our own.
//!
//! Each write of a key has a value of its own, so a final read shows which writes it has. Three
//! rules avoid false accusations:
//!
//! - A register keeps only one value. So its final read lacks a write only if it has no value, or
//!   a value that was certainly written earlier.
//! - Where reads may be stale, the newest writes may not be visible on any node yet. A write then
//!   counts as lost only if the final reads have a write that began after its end. For example,
//!   after the appends 1, 2, 3 and 4, final reads of `[1, 3]` show that 2 is lost, but 4 only late.
//! - If a read of the run has missed a write that a later read returned, the store is known to
//!   serve stale reads, perhaps key by key. Only a later write of the same key then shows a loss.
//!
//! An audit looks up each write once in each final read of its key.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::ledger::{Audit, Ledger, Origin};
use super::workload::Request;
use crate::outcome::CitedOperation;

/// What the workload stores under a key. A set is stored under key 0.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Data {
    Set,
    Lists,
    Registers,
}

/// What the workload demands of a final read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    /// It has all acknowledged writes.
    Current,
    /// It may show an earlier state.
    MayBeStale,
}

#[derive(Default)]
struct Write {
    /// Who sent the write to which node, and when. It is `None` if only reads have mentioned the
    /// value: its write is in flight, has failed, or was never sent.
    origin: Option<Origin>,
    /// Whether the write has succeeded. Otherwise it may take effect at any time, or never.
    is_acknowledged: bool,
    /// Whether any read, final or not, has returned the value.
    was_read: bool,
    /// Whether a read that began after the acknowledgement has lacked the value.
    was_missed: bool,
}

struct FinalRead {
    origin: Origin,
    /// Sorted. A register has at most one.
    values: Vec<i64>,
}

#[derive(Default)]
struct KeyRecord {
    /// The writes of the key, by their value.
    writes: BTreeMap<i64, Write>,
    /// The last final read of each node.
    final_reads: BTreeMap<usize, FinalRead>,
}

/// What the final reads of its key show of one write.
enum Presence {
    /// The key has no final read.
    Unchecked,
    Everywhere,
    /// This node lacks it, but may still get it.
    Late {
        node: usize,
    },
    /// No node has it, although it is not among the last writes. It is lost, or the reads are
    /// stale.
    Overdue {
        node: usize,
    },
    /// No node has it, and that cannot be a delay.
    Gone,
}

struct LostWrite<'a> {
    key: u64,
    value: i64,
    origin: &'a Origin,
}

/// The writes and the final reads of one run, by key.
pub(super) struct Writes {
    data: Data,
    freshness: Freshness,
    keys: BTreeMap<u64, KeyRecord>,
    /// Whether a read has returned a write that an earlier read had missed.
    has_stale_reads: bool,
}

impl Writes {
    pub(super) fn new(data: Data, freshness: Freshness) -> Writes {
        Writes { data, freshness, keys: BTreeMap::new(), has_stale_reads: false }
    }

    /// Compares the write of `value` by `origin` with the final reads of its key.
    /// `newest_survivor` is the start of the newest write that a final read of any key has
    /// returned; `None` if they have returned none.
    fn presence(
        &self,
        record: &KeyRecord,
        value: i64,
        origin: &Origin,
        newest_survivor: Option<Duration>,
    ) -> Presence {
        if record.final_reads.is_empty() {
            return Presence::Unchecked;
        }
        let reads = record.final_reads.values();
        let lacking: Vec<&FinalRead> =
            reads.filter(|read| !self.reflects(record, read, value, origin)).collect();
        let Some(first_lacking) = lacking.first() else { return Presence::Everywhere };

        // While one node has the write, the others may still get it. Even if no node has it, all
        // final reads may merely be stale. That excuse fails if the reads must be current, or if
        // they have a write that began after this one had ended.
        let is_nowhere = lacking.len() == record.final_reads.len();
        let has_later_survivor = newest_survivor.is_some_and(|start| start > origin.time.end);
        let should_be_visible = self.freshness == Freshness::Current || has_later_survivor;
        let node = first_lacking.origin.node;
        if !is_nowhere || !should_be_visible {
            Presence::Late { node }
        } else if self.has_stale_reads && newest_survivor_of(record) <= Some(origin.time.end) {
            Presence::Overdue { node }
        } else {
            Presence::Gone
        }
    }

    /// Marks the acknowledged writes of `key` that a read lacks. A set needs no such marks, because
    /// its final reads wait until the replicas agree.
    fn note_missed(&mut self, key: u64, read: &FinalRead) {
        let Some(record) = self.keys.get(&key).filter(|_| self.data != Data::Set) else { return };
        let is_missed = |(value, write): &(&i64, &Write)| {
            write.origin.as_ref().is_some_and(|origin| {
                write.is_acknowledged
                    && origin.time.end < read.origin.time.start
                    && !self.reflects(record, read, **value, origin)
            })
        };
        let missed: Vec<i64> =
            record.writes.iter().filter(is_missed).map(|(value, _)| *value).collect();
        let writes = &mut self.keys.entry(key).or_default().writes;
        for value in missed {
            writes.entry(value).or_default().was_missed = true;
        }
    }

    /// Whether a final read has the write of `value` by `origin`, or a value that may have replaced
    /// it.
    fn reflects(&self, record: &KeyRecord, read: &FinalRead, value: i64, origin: &Origin) -> bool {
        if self.data != Data::Registers {
            return read.values.binary_search(&value).is_ok();
        }
        // Nothing deletes a register, so one without a value has lost all its writes.
        let Some(final_value) = read.values.first() else { return false };
        // The final value proves a loss only if it is certainly older than this write, which needs
        // an acknowledgement: without one, the final value may have taken effect at any later time.
        // A value that nobody wrote proves no loss either, and is left to the checker.
        let Some(Write { origin: Some(final_write), is_acknowledged: true, .. }) =
            record.writes.get(final_value)
        else {
            return true;
        };
        // Where reads may be stale, a store may order the writes of different nodes by logical
        // clocks, so an earlier write on another node may rightly win. Two writes on the same node
        // are still expected to keep their order.
        let must_keep_order =
            self.freshness == Freshness::Current || final_write.node == origin.node;
        // This is false if the two writes overlap, and so also if they are the same write.
        let final_value_is_older = final_write.time.end < origin.time.start;
        let proves_write_missing = must_keep_order && final_value_is_older;
        !proves_write_missing
    }

    /// A *survivor* is a write that some final read has returned. This is the time at which the
    /// newest survivor of any key was sent; `None` if there is none. A stale read is taken to show
    /// the whole store as it was at some earlier time. So even stale final reads should have the
    /// writes of all keys that had ended by then.
    fn start_of_newest_survivor(&self) -> Option<Duration> {
        self.keys.values().filter_map(newest_survivor_of).max()
    }

    /// Describes a lost write in the audit, and cites it with a final read that lacks it.
    fn describe_loss(&self, audit: &mut Audit, lost: &LostWrite<'_>, nodes: &[String]) {
        let LostWrite { key, value, origin } = *lost;
        let action = match self.data {
            Data::Set => format!("added {value}"),
            Data::Lists => format!("appended {value} to key {key}"),
            Data::Registers => format!("wrote {value} to key {key}"),
        };
        let mut write = cite(origin, &action, nodes);
        // The run's page shows the messages between nodes that contain all these words. Messages
        // about a set have no key, so its key 0 is left out.
        let words = match self.data {
            Data::Set => vec![value.to_string()],
            Data::Lists | Data::Registers => vec![key.to_string(), value.to_string()],
        };
        write.written.push(words);
        let seconds = origin.time.end.as_secs_f64();
        audit.loss =
            Some(format!("{} at {seconds:.2} s, but every final read lacks it", write.text));
        audit.cited.push(write);
        // Every final read of the key lacks the write, so any of them serves as the evidence.
        if let Some(read) = self.keys[&key].final_reads.values().next() {
            let action = format!("made a final read without {value}");
            audit.cited.push(cite(&read.origin, &action, nodes));
        }
    }
}

/// The time at which the newest write was sent that a final read of this key has returned.
fn newest_survivor_of(record: &KeyRecord) -> Option<Duration> {
    let survivors = record.final_reads.values().flat_map(|read| &read.values);
    survivors.filter_map(|value| Some(record.writes.get(value)?.origin.as_ref()?.time.start)).max()
}

fn cite(origin: &Origin, action: &str, nodes: &[String]) -> CitedOperation {
    CitedOperation {
        text: format!("process c{}@{} {action}", origin.client, nodes[origin.node]),
        invoked: origin.time.start,
        completed: origin.time.end,
        written: Vec::new(),
    }
}

/// A read or a write of one key.
struct Access<'a> {
    is_write: bool,
    key: u64,
    /// An integer; for a read also null or a list.
    value: &'a Value,
}

/// The accesses of an operation. `value` is its result in the history, or else its argument.
fn accesses<'a>(request: &Request, value: &'a Value) -> Vec<Access<'a>> {
    // A request of a set has no key, and a transaction has its keys in its steps.
    let key = request.key.unwrap_or(0);
    match request.kind {
        // The value is a list of `[function, key, value]`.
        "txn" => {
            let mut accesses = Vec::new();
            for step in value.as_array().into_iter().flatten() {
                if let Some(key) = step[1].as_u64() {
                    accesses.push(Access { is_write: step[0] != "r", key, value: &step[2] });
                }
            }
            accesses
        }
        // The value is `[from, to]`. `from` does not count as read: it may be only a guess.
        "cas" => vec![Access { is_write: true, key, value: &value[1] }],
        _ => vec![Access { is_write: request.is_update, key, value }],
    }
}

/// The integers in a list or in a single value. Null has none.
fn integers(value: &Value) -> Vec<i64> {
    match value {
        Value::Array(items) => items.iter().filter_map(Value::as_i64).collect(),
        single => single.as_i64().into_iter().collect(),
    }
}

impl Ledger for Writes {
    fn record(&mut self, request: &Request, result: Option<&Value>, origin: &Origin) {
        // Without a result, the request's argument still shows what may have been written. Its
        // reads have null as their value, and so mark nothing as read.
        for access in accesses(request, result.unwrap_or(&request.value)) {
            let record = self.keys.entry(access.key).or_default();
            let mut values = integers(access.value);
            for value in &values {
                // A read may return a value before the request that wrote it has completed.
                let write = record.writes.entry(*value).or_default();
                if access.is_write {
                    write.origin = Some(origin.clone());
                    write.is_acknowledged = result.is_some();
                } else {
                    write.was_read = true;
                    self.has_stale_reads |= write.was_missed;
                }
            }
            // A read without a reply shows nothing, and must not count as an empty key.
            if access.is_write || result.is_none() {
                continue;
            }
            values.sort_unstable();
            let read = FinalRead { origin: origin.clone(), values };
            self.note_missed(access.key, &read);
            if request.is_final {
                self.keys.entry(access.key).or_default().final_reads.insert(origin.node, read);
            }
        }
    }

    fn audit(&self, nodes: &[String]) -> Audit {
        let newest_survivor = self.start_of_newest_survivor();
        let mut audit = Audit::default();
        let mut lost = Vec::new();
        for (&key, record) in &self.keys {
            for (&value, write) in &record.writes {
                // A value without an origin was only read, so there is no write to audit.
                let Some(origin) = &write.origin else { continue };
                let presence = self.presence(record, value, origin, newest_survivor);
                // Without an acknowledgement, only a read shows that the write ever took effect.
                if !write.is_acknowledged {
                    if write.was_read && matches!(presence, Presence::Gone) {
                        audit.vanished += 1;
                    }
                    continue;
                }
                audit.acknowledged += 1;
                match presence {
                    Presence::Unchecked => {}
                    Presence::Everywhere => audit.read_back += 1,
                    Presence::Late { node } | Presence::Overdue { node } => {
                        audit.is_unsettled |= matches!(presence, Presence::Overdue { .. });
                        audit.late += 1;
                        audit.lagging_node.get_or_insert(node);
                    }
                    Presence::Gone => lost.push(LostWrite { key, value, origin }),
                }
            }
        }
        // Registers may differ without a late write: each node may have a value of its own.
        for record in self.keys.values() {
            let mut reads = record.final_reads.values();
            let Some(first) = reads.next() else { continue };
            if let Some(other) = reads.find(|other| other.values != first.values) {
                audit.is_unsettled = true;
                audit.lagging_node.get_or_insert(other.origin.node);
            }
        }
        audit.lost = lost.len() as u64;
        // The verdict describes only one loss, that of the write that was acknowledged first.
        if let Some(first) = lost.iter().min_by_key(|write| write.origin.time.end) {
            self.describe_loss(&mut audit, first, nodes);
        }
        audit
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    /// Audits consecutive transactions of one step, each as `[node, how it ended, step]`. Returns
    /// how many writes were read back, lost, late, and vanished.
    fn audit(data: Data, operations: &Value) -> [u64; 4] {
        let mut ledger = Writes::new(data, Freshness::MayBeStale);
        for (second, operation) in (0..).zip(operations.as_array().unwrap()) {
            let steps = json!([operation[2]]);
            let mut request = Request::update("txn", json!({}), steps.clone());
            request.is_final = operation[1] == "final";
            let time = Duration::from_secs(second);
            let origin = Origin {
                node: operation[0].as_u64().unwrap() as usize,
                client: 0,
                time: time..time,
            };
            ledger.record(&request, (operation[1] != "timeout").then_some(&steps), &origin);
        }
        let audit = ledger.audit(&["n1".into(), "n2".into()]);
        assert_eq!(audit.loss.is_some(), audit.lost > 0);
        [audit.read_back, audit.lost, audit.late, audit.vanished]
    }

    /// Lost writes are counted apart from late ones, and from those that were never acknowledged.
    #[test]
    fn each_append_is_counted_once() {
        let operations = json!([
            [0, "ok", ["append", 1, 1]],
            [0, "timeout", ["append", 1, 2]],
            [0, "ok", ["r", 1, [1, 2]]],
            [0, "timeout", ["append", 1, 3]],
            [0, "ok", ["append", 1, 4]],
            [0, "ok", ["append", 1, 5]],
            [0, "ok", ["append", 1, 6]],
            [0, "final", ["r", 1, [4, 5]]],
            [1, "final", ["r", 1, [4]]],
        ]);
        assert_eq!(audit(Data::Lists, &operations), [1, 1, 2, 1]);
        let nothing_visible = json!([[0, "ok", ["append", 1, 1]], [0, "final", ["r", 1, []]]]);
        assert_eq!(audit(Data::Lists, &nothing_visible), [0, 0, 1, 0]);
    }

    /// A store whose keys lag one by one has lost nothing, although a later write has survived.
    #[test]
    fn stale_final_reads_are_no_loss() {
        let stale_read = [json!([0, "ok", ["r", 1, []]]), json!([0, "ok", ["r", 1, [1]]])];
        for (reads, expected) in [(&stale_read[..], [2, 0, 1, 0]), (&[], [2, 1, 0, 0])] {
            let rest = [
                json!([0, "ok", ["append", 1, 2]]),
                json!([0, "ok", ["append", 2, 1]]),
                json!([0, "final", ["r", 1, [1]]]),
                json!([0, "final", ["r", 2, [1]]]),
            ];
            let operations = [&[json!([0, "ok", ["append", 1, 1]])], reads, &rest].concat();
            assert_eq!(audit(Data::Lists, &operations.into()), expected);
        }
    }

    /// A register's older value proves a loss only if no order of the writes explains it.
    #[test]
    fn an_older_value_is_not_always_a_loss() {
        for (node, ending, lost) in [(0, "ok", 1), (1, "ok", 0), (0, "timeout", 0)] {
            let operations = json!([
                [node, ending, ["w", 1, 1]],
                [0, "ok", ["w", 1, 2]],
                [0, "ok", ["w", 2, 1]],
                [0, "final", ["r", 1, 1]],
                [0, "final", ["r", 2, 1]],
            ]);
            assert_eq!(audit(Data::Registers, &operations)[1], lost, "{operations}");
        }
    }

    /// A lost element of a set is cited without a key, so that the page finds its messages.
    #[test]
    fn a_lost_element_has_no_key() {
        let mut ledger = Writes::new(Data::Set, Freshness::Current);
        let origin = Origin { node: 0, client: 0, time: Duration::ZERO..Duration::ZERO };
        ledger.record(&Request::update("add", json!({}), json!(7)), Some(&json!(7)), &origin);
        let read = FinalRead { origin, values: Vec::new() };
        ledger.keys.get_mut(&0).unwrap().final_reads.insert(0, read);
        assert_eq!(ledger.audit(&["n1".into()]).cited[0].written, [["7"]]);
    }
}
