//! Evaluates the compares of a transaction, with etcd's semantics.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::arena::Record;
use crate::error::OpError;
use crate::leaf::Leaf;
use crate::op::{Compare, CompareResult, CompareTarget};
use crate::prefetched::PrefetchedValues;
use crate::view::View;

/// Reads the value of a record that keeps it in a file.
type ReadValue<'a> = &'a mut dyn FnMut(&Record<'_>) -> Result<Bytes, OpError>;

/// Whether all compares hold, so that the `success` branch runs. Fails if a value cannot be read.
pub(crate) fn all_hold(
    view: &View,
    values: &PrefetchedValues,
    compares: &[Compare],
) -> Result<bool, OpError> {
    for compare in compares {
        if !holds(view, compare, &mut |record| values.value(view, record))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether every key in the interval of a compare satisfies it.
fn holds(view: &View, compare: &Compare, read: ReadValue<'_>) -> Result<bool, OpError> {
    if compare.range_end.is_empty() {
        return satisfies(read, compare, view.live(&compare.key));
    }
    let mut has_keys = false;
    // Of a leaf that satisfies the compare as a whole, one key is still read, to set `has_keys`.
    let one_is_enough = |leaf: &Leaf| leaf_satisfies(compare, leaf);
    for at in view.live_sample(&compare.key, &compare.range_end, one_is_enough) {
        has_keys = true;
        if !satisfies(read, compare, Some(view.arena.record(at)))? {
            return Ok(false);
        }
    }
    // As in etcd, an interval without keys is compared like a missing key.
    if has_keys { Ok(true) } else { satisfies(read, compare, None) }
}

/// Whether the leaf's summary shows that all its keys satisfy a compare. So the usual guards of a
/// large deletion, such as "nothing was modified since", need not read every key.
fn leaf_satisfies(compare: &Compare, leaf: &Leaf) -> bool {
    // The bounds of the compared field over the leaf's existing keys. Revisions and versions are at
    // least 1. A leaf's lease is 0 unless all its keys are known to share one.
    let (lowest, highest, given) = match compare.target {
        CompareTarget::Create(given) | CompareTarget::Mod(given) => (1, leaf.newest, given),
        CompareTarget::Version(given) => (1, i64::MAX, given),
        CompareTarget::Lease(given) if leaf.lease != 0 => (leaf.lease, leaf.lease, given),
        CompareTarget::Lease(_) | CompareTarget::Value(_) => return false,
    };
    match compare.result {
        CompareResult::Equal => lowest == given && highest == given,
        CompareResult::NotEqual => given < lowest || highest < given,
        CompareResult::Greater => lowest > given,
        CompareResult::Less => highest < given,
        CompareResult::Unknown => true,
    }
}

/// Whether a compare must read a version's value. A different checksum proves a different value
/// without a read.
pub(crate) fn needs_value(compare: &Compare, record: &Record<'_>) -> bool {
    let CompareTarget::Value(given) = &compare.target else { return false };
    let is_equality = matches!(compare.result, CompareResult::Equal | CompareResult::NotEqual);
    !is_equality || record.has_value(given)
}

/// Whether one key satisfies a compare. `record` is `None` for a missing key.
fn satisfies(
    read: ReadValue<'_>,
    compare: &Compare,
    record: Option<Record<'_>>,
) -> Result<bool, OpError> {
    // All numbers of a missing key are 0. Clients rely on that to test whether a key exists.
    let pair = record.map(|record| record.stored()).unwrap_or_default();
    let order = match &compare.target {
        CompareTarget::Version(given) => pair.version.cmp(given),
        CompareTarget::Create(given) => pair.create.cmp(given),
        CompareTarget::Mod(given) => pair.modified.cmp(given),
        CompareTarget::Lease(given) => pair.lease.cmp(given),
        CompareTarget::Value(given) => match record {
            // In etcd, every compare of a missing key's value fails, even "not equal".
            None => return Ok(false),
            Some(record) if record.inline().is_some() => pair.value.cmp(given),
            // The values differ, so any order but `Equal` will do.
            Some(record) if !needs_value(compare, &record) => Ordering::Less,
            Some(record) => read(&record)?.cmp(given),
        },
    };
    Ok(match compare.result {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
        // etcd accepts a relation that it does not know.
        CompareResult::Unknown => true,
    })
}
