//! Finds the groups of watchers that match a key.
//!
//! Most watchers name one key or a prefix, so these are hashed: a key is looked up itself, and its
//! prefix of each length that has watchers. Watchers with an open end are sorted by their
//! beginning, and a key matches all that begin at or before it. The remaining intervals are in
//! [`Ranges`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

pub(super) use super::ranges::GroupId;
use super::ranges::Ranges;
use crate::interval::{NO_END, prefix_end};

/// The interval of a watcher.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Span {
    Key(Bytes),
    Prefix(Bytes),
    /// All keys from this one on.
    From(Bytes),
    /// The keys from a start up to, and without, an end.
    Range(Bytes, Bytes),
}

type Ids = SmallVec<GroupId, 2>;

/// The groups by their intervals.
#[derive(Debug, Default)]
pub(super) struct Spans {
    keys: HashMap<Bytes, Ids, FixedState>,
    prefixes: HashMap<Bytes, Ids, FixedState>,
    /// The number of watched prefixes of each length, so that a key is looked up only at those
    /// lengths.
    lengths: BTreeMap<usize, usize>,
    froms: BTreeMap<Bytes, Ids>,
    ranges: Ranges,
}

impl Span {
    /// The interval of a request's key and range end; `None` for an empty one.
    pub(super) fn of(key: &Bytes, range_end: &Bytes) -> Option<Span> {
        // A copy, because the request's bytes are a slice of a large buffer.
        let own = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        // In etcd, an empty key is no error here. It means the lowest key, one zero byte.
        let key = if key.is_empty() { own(NO_END) } else { own(key) };
        if range_end.is_empty() {
            return Some(Span::Key(key));
        }
        if range_end == NO_END {
            return Some(Span::From(key));
        }
        if *range_end <= key {
            return None;
        }
        Some(if prefix_end(&key).as_deref() == Some(range_end) {
            Span::Prefix(key)
        } else {
            Span::Range(key, own(range_end))
        })
    }

    /// The interval as the key and the range end of a request.
    pub(super) fn bounds(&self) -> (&[u8], Cow<'_, [u8]>) {
        match self {
            Span::Key(key) => (key, Cow::Borrowed(&[])),
            Span::From(key) => (key, Cow::Borrowed(NO_END)),
            Span::Range(key, end) => (key, Cow::Borrowed(end)),
            Span::Prefix(key) => (key, prefix_end(key).map_or(Cow::Borrowed(NO_END), Cow::Owned)),
        }
    }
}

impl Spans {
    pub(super) fn insert(&mut self, span: &Span, id: GroupId) {
        let ids = match span {
            Span::Key(key) => self.keys.entry(key.clone()).or_default(),
            Span::Prefix(prefix) => {
                let ids = self.prefixes.entry(prefix.clone()).or_default();
                if ids.is_empty() {
                    *self.lengths.entry(prefix.len()).or_default() += 1;
                }
                ids
            }
            Span::From(key) => self.froms.entry(key.clone()).or_default(),
            Span::Range(key, end) => return self.ranges.insert(key, end, id),
        };
        ids.push(id);
    }

    /// Removes a group, and its interval if no other group has it, so that writes stop checking it.
    pub(super) fn remove(&mut self, span: &Span, id: GroupId) {
        let ids = match span {
            Span::Key(key) => self.keys.get_mut(key),
            Span::Prefix(prefix) => self.prefixes.get_mut(prefix),
            Span::From(key) => self.froms.get_mut(key),
            Span::Range(key, end) => return self.ranges.remove(key, end, id),
        };
        let ids = ids.expect("what is removed was inserted");
        ids.retain(|other| *other != id);
        if !ids.is_empty() {
            return;
        }
        match span {
            Span::Key(key) => drop(self.keys.remove(key)),
            Span::From(key) => drop(self.froms.remove(key)),
            Span::Range(..) => unreachable!("it was removed above"),
            Span::Prefix(prefix) => {
                self.prefixes.remove(prefix);
                let count = self.lengths.get_mut(&prefix.len()).expect("every length is counted");
                *count -= 1;
                if *count == 0 {
                    self.lengths.remove(&prefix.len());
                }
            }
        }
    }

    /// Calls `found` for each group that matches `key`.
    pub(super) fn matching(&self, key: &[u8], mut found: impl FnMut(GroupId)) {
        if !self.keys.is_empty()
            && let Some(ids) = self.keys.get(key)
        {
            ids.iter().copied().for_each(&mut found);
        }
        for length in self.lengths.range(..=key.len()).map(|(length, _)| *length) {
            if let Some(ids) = self.prefixes.get(&key[..length]) {
                ids.iter().copied().for_each(&mut found);
            }
        }
        let until = (Bound::Unbounded, Bound::Included(key));
        for (_, ids) in self.froms.range::<[u8], _>(until) {
            ids.iter().copied().for_each(&mut found);
        }
        self.ranges.matching(key, found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For every key and every pair of bounds over a small alphabet, the groups found are exactly
    /// those whose interval contains the key.
    #[test]
    fn spans_agree_with_their_definition() {
        let letters =
            [&b""[..], b"\0", b"a", b"ab", b"abc", b"b", b"a\xff", b"\xff", b"\xff\xff", b"c"];
        let mut spans = Spans::default();
        let mut all = Vec::new();
        for key in letters {
            for end in letters {
                let Some(span) = Span::of(&Bytes::from_static(key), &Bytes::from_static(end))
                else {
                    continue;
                };
                spans.insert(&span, all.len() as GroupId);
                all.push((span, if key.is_empty() { b"\0" } else { key }, end));
            }
        }
        for round in 0..2 {
            for key in letters.iter().filter(|key| !key.is_empty()) {
                let mut found = Vec::new();
                spans.matching(key, |id| found.push(id));
                found.sort_unstable();
                let holds = |(id, (_, start, end)): (usize, &(Span, &[u8], &[u8]))| {
                    let inside = match *end {
                        b"" => key == start,
                        b"\0" => key >= start,
                        end => key >= start && **key < *end,
                    };
                    (inside && (round == 0 || id % 2 == 0)).then_some(id as GroupId)
                };
                let expected: Vec<GroupId> = all.iter().enumerate().filter_map(holds).collect();
                assert_eq!(found, expected, "key {key:?}");
            }
            for (id, (span, _, _)) in
                all.iter().enumerate().filter(|(id, _)| round == 0 && id % 2 == 1)
            {
                spans.remove(span, id as GroupId);
            }
        }
    }

    /// The end of a prefix carries over 0xff bytes, and a prefix of such bytes alone has none.
    #[test]
    fn prefixes_end() {
        assert_eq!(prefix_end(b"ab"), Some(b"ac".to_vec()));
        assert_eq!(prefix_end(b"a\xff\xff"), Some(b"b".to_vec()));
        assert_eq!(prefix_end(b"\xff\xff"), None);
        assert_eq!(prefix_end(b""), None);
    }
}
