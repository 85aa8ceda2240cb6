//! Ranges of keys, and how reports show keys.

use std::fmt;

use bytes::Bytes;

/// The bytes of a key that a report of `synod test-client` shows.
const SHOWN_KEY_BYTES_MAX: usize = 200;

/// A key in quotes, with escapes for all that is not printable.
pub(crate) fn quote(key: &[u8]) -> String {
    let shown = &key[..key.len().min(SHOWN_KEY_BYTES_MAX)];
    let ellipsis = if shown.len() < key.len() { "..." } else { "" };
    match std::str::from_utf8(shown) {
        Ok(text) => format!("{text:?}{ellipsis}"),
        Err(_) => format!("\"{}\"{ellipsis}", shown.escape_ascii()),
    }
}

/// The keys from `start` up to, but without, `end`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyRange {
    start: Bytes,
    /// `None` if the range has no upper bound.
    end: Option<Bytes>,
}

impl KeyRange {
    /// The range that etcd's fields `key` and `range_end` describe.
    pub(crate) fn new(key: &[u8], range_end: &[u8]) -> KeyRange {
        // No key is empty, so both spellings of the lowest key give the same range.
        let start = if key.is_empty() { &[0] } else { key };
        let end = match range_end {
            [] => Some([start, &[0]].concat().into()),
            [0] => None,
            end => Some(Bytes::copy_from_slice(end)),
        };
        KeyRange { start: Bytes::copy_from_slice(start), end }
    }

    pub(crate) fn single(key: &[u8]) -> KeyRange {
        KeyRange::new(key, &[])
    }

    pub(crate) fn start(&self) -> &Bytes {
        &self.start
    }

    /// Whether every key of `other` is in this range.
    pub(crate) fn covers(&self, other: &KeyRange) -> bool {
        let reaches_end = match (&self.end, &other.end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(end), Some(other_end)) => end >= other_end,
        };
        self.start <= other.start && reaches_end
    }

    pub(crate) fn overlaps(&self, other: &KeyRange) -> bool {
        self.ends_after(&other.start) && other.ends_after(&self.start)
    }

    fn ends_after(&self, key: &Bytes) -> bool {
        self.end.as_ref().is_none_or(|end| end > key)
    }

    fn is_prefix(&self) -> bool {
        let Some(last) = self.start.iter().rposition(|byte| *byte != u8::MAX) else { return false };
        let mut prefix_end = self.start[..=last].to_vec();
        prefix_end[last] += 1;
        self.end.as_deref() == Some(&prefix_end)
    }
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = quote(&self.start);
        match &self.end {
            None if self.start[..] == [0] => write!(f, "all keys"),
            None => write!(f, "keys from {start}"),
            Some(_) if *self == KeyRange::single(&self.start) => write!(f, "key {start}"),
            Some(_) if self.is_prefix() => write!(f, "prefix {start}"),
            Some(end) => write!(f, "keys from {start} to {}", quote(end)),
        }
    }
}
