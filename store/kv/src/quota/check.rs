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
    pub(crate) puts: SmallVec<[(&'a [u8], usize); 2]>,
    pub(crate) deletes: Vec<&'a DeleteRange>,
}

/// Positions of accounts in the [`Ledger`].
pub(crate) type Places = SmallVec<[usize; 4]>;

fn room_for(key: &[u8], value_bytes: usize) -> u64 {
    (key.len() + value_bytes) as u64 + PUT_OVERHEAD_BYTES
}

impl Quota {
    fn has_bytes(&self, more: u64) -> bool {
        self.limits.bytes == 0 || self.bytes + more <= self.limits.bytes
    }

    fn has_keys(&self, more: u64) -> bool {
        self.limits.keys == 0 || more == 0 || self.keys + more <= self.limits.keys
    }
}

impl Ledger {
    /// Whether a put fits even if it creates its key.
    pub(crate) fn has_room(&self, key: &[u8], value_bytes: usize) -> bool {
        let mut quotas = self.covering(key).map(|place| &self.accounts[place].quota);
        quotas.all(|quota| quota.has_bytes(room_for(key, value_bytes)) && quota.has_keys(1))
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
    fn fits(&self, view: &View, writes: &Writes<'_>) -> bool {
        let puts = || writes.puts.iter().filter(|(key, _)| key.starts_with(&self.quota.prefix));
        if !self.quota.has_bytes(puts().map(|(key, value_bytes)| room_for(key, *value_bytes)).sum())
        {
            return false;
        }
        // Far from the limit, no key has to be looked up.
        if self.quota.has_keys(puts().count() as u64) {
            return true;
        }
        let is_deleted = |key| writes.deletes.iter().any(|delete| delete.covers(key));
        let created = puts().filter(|(key, _)| view.live(key).is_none() || is_deleted(key)).count();
        self.quota.has_keys(created.saturating_sub(self.deleted_keys(view, &writes.deletes)) as u64)
    }

    /// The number of this prefix's keys that these deletions remove. They may overlap.
    fn deleted_keys(&self, view: &View, deletes: &[&DeleteRange]) -> usize {
        let parts = deletes
            .iter()
            .filter_map(|it| self.interval.intersection(&Interval::of(&it.key, &it.range_end)));
        let mut spans: Vec<_> = parts.map(|part| view.span(&part.from, part.range_end())).collect();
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
