//! The ledger of sets, lists and registers, in which each write has a value of its own.
//!
//! A write is *lost* if no node's final read has it. Where reads may be stale, the newest writes
//! may only be late, so they count as lost only if the final reads show a later write.

use std::collections::BTreeMap;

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
    Current,
    MayBeStale,
}

#[derive(Default)]
struct Write {
    /// `None` until its request has completed, and if that has failed.
    origin: Option<Origin>,
    is_acknowledged: bool,
    was_read: bool,
}

struct FinalRead {
    origin: Origin,
    /// Sorted. A register has at most one.
    values: Vec<i64>,
}

#[derive(Default)]
struct KeyRecord {
    writes: BTreeMap<i64, Write>,
    /// The last final read of each node.
    final_reads: BTreeMap<usize, FinalRead>,
}

pub(super) struct Writes {
    data: Data,
    freshness: Freshness,
    keys: BTreeMap<u64, KeyRecord>,
}

impl Writes {
    pub(super) fn new(data: Data, freshness: Freshness) -> Writes {
        Writes { data, freshness, keys: BTreeMap::new() }
    }

    /// Whether a final read has a write, or a value that may have replaced it.
    fn reflects(&self, record: &KeyRecord, read: &FinalRead, value: i64, origin: &Origin) -> bool {
        if self.data != Data::Registers {
            return read.values.binary_search(&value).is_ok();
        }
        let Some(current) = read.values.first() else { return false };
        // A write without an acknowledgement may take effect at any later time.
        let Some(Write { origin: Some(other), is_acknowledged: true, .. }) =
            record.writes.get(current)
        else {
            return true;
        };
        // With logical clocks, an earlier write on another node may rightly win.
        let is_ordered = self.freshness == Freshness::Current || other.node == origin.node;
        !(is_ordered && other.time.end < origin.time.start)
    }

    /// The requests of the writes that some final read has returned.
    fn surviving_writes(&self) -> impl Iterator<Item = &Origin> {
        self.keys.values().flat_map(|record| {
            let values = record.final_reads.values().flat_map(|read| &read.values);
            values.filter_map(|value| record.writes.get(value)?.origin.as_ref())
        })
    }

    /// Describes a lost write, and cites it with a final read that lacks it.
    fn describe_loss(
        &self,
        audit: &mut Audit,
        key: u64,
        value: i64,
        write: &Origin,
        nodes: &[String],
    ) {
        let cite = |origin: &Origin, action: String, written| CitedOperation {
            text: format!("process c{}@{} {action}", origin.client, nodes[origin.node]),
            invoked: origin.time.start,
            completed: origin.time.end,
            written,
        };
        let action = match self.data {
            Data::Set => format!("added {value}"),
            Data::Lists => format!("appended {value} to key {key}"),
            Data::Registers => format!("wrote {value} to key {key}"),
        };
        let cited = cite(write, action, vec![vec![key.to_string(), value.to_string()]]);
        let seconds = write.time.end.as_secs_f64();
        audit.loss =
            Some(format!("{} at {seconds:.2} s, but every final read lacks it", cited.text));
        audit.cited.push(cited);
        if let Some(read) = self.keys[&key].final_reads.values().next() {
            audit.cited.push(cite(
                &read.origin,
                format!("made a final read without {value}"),
                Vec::new(),
            ));
        }
    }
}

/// The steps of an operation, each as whether it writes, its key and its value.
fn steps<'a>(request: &Request, value: &'a Value) -> Vec<(bool, u64, &'a Value)> {
    let key = request.key.unwrap_or(0);
    match request.kind {
        "txn" => {
            let steps = value.as_array().into_iter().flatten();
            steps.filter_map(|step| Some((step[0] != "r", step[1].as_u64()?, &step[2]))).collect()
        }
        "cas" => vec![(true, key, &value[1])],
        _ => vec![(request.is_update, key, value)],
    }
}

impl Ledger for Writes {
    fn record(&mut self, request: &Request, result: Option<&Value>, origin: &Origin) {
        for (is_write, key, value) in steps(request, result.unwrap_or(&request.value)) {
            let record = self.keys.entry(key).or_default();
            let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            let mut values: Vec<i64> = values.iter().filter_map(Value::as_i64).collect();
            for value in &values {
                let write = record.writes.entry(*value).or_default();
                if is_write {
                    write.origin = Some(origin.clone());
                    write.is_acknowledged = result.is_some();
                } else {
                    write.was_read = true;
                }
            }
            if request.is_final && result.is_some() {
                values.sort_unstable();
                record
                    .final_reads
                    .insert(origin.node, FinalRead { origin: origin.clone(), values });
            }
        }
    }

    fn audit(&self, nodes: &[String]) -> Audit {
        let newest_survivor = self.surviving_writes().map(|origin| origin.time.start).max();
        let mut audit = Audit::default();
        let mut lost = Vec::new();
        for (&key, record) in &self.keys {
            for (&value, write) in &record.writes {
                let Some(origin) = &write.origin else { continue };
                let reads = record.final_reads.values();
                let lacking: Vec<_> =
                    reads.filter(|read| !self.reflects(record, read, value, origin)).collect();
                let is_nowhere = !lacking.is_empty() && lacking.len() == record.final_reads.len();
                let may_be_late = self.freshness == Freshness::MayBeStale
                    && newest_survivor.is_none_or(|sent| sent <= origin.time.end);
                let is_gone = is_nowhere && !may_be_late;
                if !write.is_acknowledged {
                    audit.vanished += u64::from(write.was_read && is_gone);
                    continue;
                }
                audit.acknowledged += 1;
                if is_gone {
                    lost.push((key, value, origin));
                } else if let Some(read) = lacking.first() {
                    audit.late += 1;
                    audit.lagging_node.get_or_insert(read.origin.node);
                } else if !record.final_reads.is_empty() {
                    audit.read_back += 1;
                }
            }
        }
        audit.lost = lost.len() as u64;
        if let Some((key, value, origin)) =
            lost.into_iter().min_by_key(|(.., origin)| origin.time.end)
        {
            self.describe_loss(&mut audit, key, value, origin, nodes);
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
}
