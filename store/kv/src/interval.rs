//! An interval of keys that owns its bounds.

use std::ops::Bound;

/// The end of a range in requests: empty for one key, one zero byte for an open end.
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

impl Interval {
    /// The interval of a request's key and range end, which must not be empty.
    pub(crate) fn of(key: &[u8], range_end: &[u8]) -> Interval {
        let to = match range_end {
            [] => Some(successor(key)),
            NO_END => None,
            end => Some(end.into()),
        };
        Interval { from: key.into(), to }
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
