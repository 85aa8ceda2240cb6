//! The order of a history's keys and values, for the model of etcd's store.
//!
//! etcd's ranges follow the bytes of the keys' names, but a [`Key`] is only an index into the
//! history's table. So the names are sorted once. A key's position in that order is its *rank*, and
//! a range of keys is a range of ranks.

use std::cmp::Ordering;

use crate::etcd::{CompareResult, CompareTarget, RangeEnd, Request, TxnOp};
use crate::history::{Call, Datum, History, Key, Table, Value};

/// The order of key names, which ranges follow.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Names {
    /// For each key, its rank.
    rank: Vec<u32>,
    /// For each rank, its key.
    key: Vec<Key>,
    /// For each value, its position in the order of the bytes. It is empty unless a transaction
    /// asks whether a value is greater or less than another.
    value_rank: Vec<u32>,
    /// Whether the history has a watch, or a read that names a revision.
    looks_back: bool,
}

impl Names {
    /// Sorts the keys of a history by the bytes of their names.
    pub(crate) fn new(history: &History) -> Names {
        let mut looks_back = !history.watches.is_empty();
        let mut orders_values = false;
        for operation in &history.operations {
            let Call::Etcd(request) = &operation.call else { continue };
            match &**request {
                Request::Range(range) => looks_back |= range.revision > 0,
                Request::Txn(txn) => {
                    let mut steps = txn.then.iter().chain(&txn.otherwise);
                    looks_back |=
                        steps.any(|step| matches!(step, TxnOp::Range(range) if range.revision > 0));
                    orders_values |= txn.compares.iter().any(|compare| {
                        matches!(compare.target, CompareTarget::Value(_))
                            && matches!(
                                compare.result,
                                CompareResult::Greater | CompareResult::Less
                            )
                    });
                }
                _ => {}
            }
        }
        let (sorted, rank) = by_bytes(&history.keys);
        let value_rank = if orders_values { by_bytes(&history.values).1 } else { Vec::new() };
        Names { rank, key: sorted.into_iter().map(Key).collect(), value_rank, looks_back }
    }

    pub(super) fn looks_back(&self) -> bool {
        self.looks_back
    }

    /// How the bytes of two values compare; `None` unless the history has such a comparison.
    pub(super) fn compare_values(&self, one: Value, other: Value) -> Option<Ordering> {
        Some(self.value_rank.get(one.0 as usize)?.cmp(self.value_rank.get(other.0 as usize)?))
    }

    /// All keys, by rank.
    pub(super) fn keys(&self) -> &[Key] {
        &self.key
    }

    pub(super) fn rank(&self, key: Key) -> usize {
        self.rank[key.0 as usize] as usize
    }

    /// The ranks of the keys from `from` up to `end`. The bounds of a range are keys of the history
    /// too, so they have ranks even if the store never held them.
    pub(super) fn ranks(&self, from: Key, end: RangeEnd) -> std::ops::Range<usize> {
        let start = self.rank(from);
        match end {
            RangeEnd::Single => start..start + 1,
            // The end is exclusive. A request may name an end before its start. `max` makes that
            // range empty, because slicing with a reversed range would panic.
            RangeEnd::Until(key) => start..self.rank(key).max(start),
            RangeEnd::Open => start..self.key.len(),
        }
    }
}

/// The IDs of a table in the order of their bytes, and the position of each ID in that order. etcd
/// knows only bytes, so a number is sorted as a text: 10 comes before 9.
fn by_bytes(table: &Table) -> (Vec<u32>, Vec<u32>) {
    let mut sorted: Vec<u32> = (0..table.len() as u32).collect();
    sorted.sort_by_cached_key(|&id| match table.get(id) {
        Datum::Nil => String::new(),
        other => other.to_string(),
    });
    let mut rank = vec![0; sorted.len()];
    for (position, &id) in (0..).zip(&sorted) {
        rank[id as usize] = position;
    }
    (sorted, rank)
}
