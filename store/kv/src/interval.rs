//! An interval of keys that owns its bounds.

use std::ops::Bound;

/// The `range_end` that means "no upper end" in etcd's requests. An empty `range_end` means a
/// single key.
pub(crate) const NO_END: &[u8] = b"\0";

/// The keys from `from` up to, and without, `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    pub(crate) from: Box<[u8]>,
    /// `None` for an open end.
    pub(crate) to: Option<Box<[u8]>>,
}

/// The smallest key above `key`.
pub(crate) fn successor(key: &[u8]) -> Box<[u8]> {
    [key, &[0]].concat().into()
}

/// The first key above all that begin with `prefix`; `None` when there is no such key.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let kept = prefix.iter().rposition(|byte| *byte < 0xff)?;
    let mut end = prefix[..=kept].to_vec();
    end[kept] += 1;
    Some(end)
}

impl Interval {
    /// The interval of a request's key and range end. The end is not checked to be above the key.
    pub(crate) fn of(key: &[u8], range_end: &[u8]) -> Interval {
        let to = match range_end {
            [] => Some(successor(key)),
            NO_END => None,
            end => Some(end.into()),
        };
        Interval { from: key.into(), to }
    }

    /// All keys with a prefix.
    pub(crate) fn of_prefix(prefix: &[u8]) -> Interval {
        Interval { from: prefix.into(), to: prefix_end(prefix).map(Into::into) }
    }

    /// The end as the `range_end` of a request: `NO_END` if it is open.
    pub(crate) fn range_end(&self) -> &[u8] {
        self.to.as_deref().unwrap_or(NO_END)
    }

    /// The keys that are in both; `None` if there can be none.
    pub(crate) fn intersection(&self, other: &Interval) -> Option<Interval> {
        let from = (&self.from).max(&other.from);
        let to = self.to.iter().chain(&other.to).min();
        if to.is_some_and(|to| to <= from) {
            return None;
        }
        Some(Interval { from: from.clone(), to: to.cloned() })
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.ends_after(key)
    }

    pub(crate) fn ends_after(&self, key: &[u8]) -> bool {
        self.to.as_deref().is_none_or(|to| key < to)
    }

    pub(crate) fn overlaps(&self, other: &Interval) -> bool {
        self.ends_after(&other.from) && other.ends_after(&self.from)
    }

    /// The bounds for a search in an ordered set.
    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Bound::Included(&*self.from), self.to.as_deref().map_or(Bound::Unbounded, Bound::Excluded))
    }
}
