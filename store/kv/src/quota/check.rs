//! Whether a write fits into the quotas of its keys. Only puts need room, so a deletion is never
//! refused.

use smallvec::SmallVec;

use super::ledger::{Account, Ledger};
use super::{PUT_OVERHEAD_BYTES, Quota};
use crate::error::OpError;
use crate::interval::Interval;
use crate::op::DeleteRange;
use crate::view::View;

/// The changes that a write is about to make.
#[derive(Default)]
pub(crate) struct Writes<'a> {
    /// Keys, with the length of their new values.
    pub(crate) puts: SmallVec<(&'a [u8], usize), 2>,
    pub(crate) deletes: Vec<&'a DeleteRange>,
}

/// Positions of accounts in the [`Ledger`].
pub(crate) type Places = SmallVec<usize, 4>;

/// An upper bound for the bytes that a put adds to its prefixes.
fn room_for(key: &[u8], value_bytes: usize) -> u64 {
    (key.len() + value_bytes) as u64 + PUT_OVERHEAD_BYTES
}

impl Quota {
    /// Whether there is room for `more` bytes. A limit of 0 means no limit.
    fn has_room_for_bytes(&self, more: u64) -> bool {
        self.limits.bytes == 0 || self.bytes + more <= self.limits.bytes
    }

    /// Whether there is room for `more` keys. Updates are allowed even if the limit was lowered
    /// below the current number.
    fn has_room_for_keys(&self, more: u64) -> bool {
        self.limits.keys == 0 || more == 0 || self.keys + more <= self.limits.keys
    }
}

impl Ledger {
    /// A quick check that needs no lookup of the key: whether a put fits even if it creates its
    /// key. If not, `admit` may still accept it as an update.
    pub(crate) fn has_room(&self, key: &[u8], value_bytes: usize) -> bool {
        let mut quotas = self.covering(key).map(|place| &self.accounts[place].quota);
        quotas.all(|quota| {
            quota.has_room_for_bytes(room_for(key, value_bytes)) && quota.has_room_for_keys(1)
        })
    }

    /// Refuses a write that would exceed a quota, with the error that etcd's clients know for a
    /// full store.
    pub(crate) fn admit(&mut self, view: &View, writes: &Writes<'_>) -> Result<(), OpError> {
        let places = self.exceeded_by(view, writes);
        self.count_refusals(&places);
        if places.is_empty() { Ok(()) } else { Err(OpError::NoSpace) }
    }

    /// The accounts that a write does not fit.
    pub(crate) fn exceeded_by(&self, view: &View, writes: &Writes<'_>) -> Places {
        let mut places: Places =
            writes.puts.iter().flat_map(|(key, _)| self.covering(key)).collect();
        places.sort_unstable();
        places.dedup();
        places.retain(|place| !self.accounts[*place].fits(view, writes));
        places
    }

    pub(crate) fn count_refusals(&mut self, places: &[usize]) {
        for place in places {
            self.accounts[*place].quota.refusals += 1;
        }
    }
}

impl Account {
    /// Whether a write fits this quota. Its deletions make room for keys, but not for bytes: only a
    /// compaction frees those.
    fn fits(&self, view: &View, writes: &Writes<'_>) -> bool {
        let puts = || writes.puts.iter().filter(|(key, _)| key.starts_with(&self.quota.prefix));
        let bytes = puts().map(|(key, value_bytes)| room_for(key, *value_bytes)).sum();
        if !self.quota.has_room_for_bytes(bytes) {
            return false;
        }
        // Far from the limit, no key has to be looked up.
        if self.quota.has_room_for_keys(puts().count() as u64) {
            return true;
        }
        let is_deleted = |key| writes.deletes.iter().any(|delete| delete.covers(key));
        let created = puts().filter(|(key, _)| view.live(key).is_none() || is_deleted(key)).count();
        let deleted = self.deleted_keys(view, &writes.deletes);
        self.quota.has_room_for_keys(created.saturating_sub(deleted) as u64)
    }

    /// The number of this prefix's keys that these deletions remove. They may overlap.
    fn deleted_keys(&self, view: &View, deletes: &[&DeleteRange]) -> usize {
        let mut spans = Vec::new();
        for delete in deletes {
            let deleted = Interval::of(&delete.key, &delete.range_end);
            if let Some(part) = self.interval.intersection(&deleted) {
                spans.push(view.span(&part.from, part.range_end()));
            }
        }
        spans.sort_unstable();
        let mut counted_to = view.index.first();
        let mut count = 0;
        for (from, to) in spans {
            if to > counted_to {
                count += view.count(from.max(counted_to), to, crate::live::LATEST);
                counted_to = to;
            }
        }
        count
    }
}
