//! Long values that were read before a write is applied: see [`operands`](crate::operands).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::arena::{Record, Rev};
use crate::error::OpError;
use crate::view::View;

/// Bytes of values that are held for the compares and `ignore_value` puts of one batch; further
/// ones are only read into the caches.
const OPERAND_BYTES_MAX: usize = 16 << 20;

/// The long values that a batch of commands compares or keeps, by the revisions that wrote them.
#[derive(Clone, Debug, Default)]
pub(crate) struct PrefetchedValues {
    values: BTreeMap<Rev, Bytes>,
    bytes: usize,
    /// The values that could not be read. The batch must wait for their repair.
    pub(crate) unreadable: BTreeSet<Rev>,
}

impl PrefetchedValues {
    pub(crate) const NONE: &PrefetchedValues =
        &PrefetchedValues { values: BTreeMap::new(), bytes: 0, unreadable: BTreeSet::new() };

    /// Keeps a copy of a value, unless the limit is reached.
    pub(crate) fn hold(&mut self, rev: Rev, value: &[u8]) {
        if self.bytes >= OPERAND_BYTES_MAX || self.values.contains_key(&rev) {
            return;
        }
        self.bytes += value.len();
        // A slice would keep its whole block in memory.
        self.values.insert(rev, Bytes::copy_from_slice(value));
    }

    /// Keeps a value that cannot be read from the disk, whatever the limit.
    pub(crate) fn rescue(&mut self, rev: Rev, value: Bytes) {
        self.values.insert(rev, value);
    }

    pub(crate) fn has(&self, rev: Rev) -> bool {
        self.values.contains_key(&rev)
    }

    /// A version's value; waits for the disk if it is long and was not read ahead.
    pub(crate) fn value(&self, view: &View, record: &Record<'_>) -> Result<Bytes, OpError> {
        match self.values.get(&record.rev()) {
            Some(value) => Ok(value.clone()),
            None => view.arena.with_value(record, Bytes::copy_from_slice),
        }
    }
}
