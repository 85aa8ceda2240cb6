//! Asks a type what it does with one part of a stored value, by decoding altered copies.
//!
//! Serde buffers the content of tagged and untagged enums and of `flatten`, so the reader never
//! sees which fields the type knows there. But a struct refuses a known field that occurs twice,
//! and a map refuses a value of the wrong type. A key that provokes neither error is ignored.

use std::ops::Range;

use serde::de::DeserializeOwned;

use super::read::Reader;
use super::tag::{self, ErrorLog};
use super::value::{Entry, Value, is_reordered};

/// A value that no ordinary type accepts, not even `serde_json::Value`.
const UNREADABLE: &[u8] =
    &[tag::LIST, tag::MAP, tag::UNIT, tag::BYTES, 1, 0xff, tag::END, tag::END];

/// A variant that no enum has, as an enum's value and as an internal tag. Neither is a text, which
/// a `String` would accept, too.
const UNKNOWN_VARIANTS: [&[u8]; 2] = [
    &[tag::MAP, tag::SHORT_TEXT + 1, 0, tag::UNIT, tag::END],
    &[tag::POSITIVE, 0xff, 0xff, 0xff, 0x7f],
];

/// Returns whether a type accepts these bytes.
pub(super) type Accepts = fn(&[u8]) -> bool;

/// Decodes bytes as some type, and encodes the result again.
pub(super) type Rewrite = fn(&[u8]) -> Option<Vec<u8>>;

pub(super) fn accepts<T: DeserializeOwned>(bytes: &[u8]) -> bool {
    T::deserialize(&mut Reader::lenient(bytes)).is_ok()
}

/// What a type does with a stored name.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum NameUse {
    /// It names a field, perhaps as an alias. This holds the field's own name; an untagged enum
    /// gives one for each variant that it has tried.
    Field(Vec<&'static str>),
    /// It is read as something else: the key of a map, the name of a variant, or a text.
    Data,
    Ignored,
}

pub(super) struct Prober<'a> {
    stored: &'a [u8],
    rewritten: &'a [u8],
    accepts: Accepts,
    /// `None` for a snapshot, whose type may not implement `Serialize`.
    rewrite: Option<Rewrite>,
    /// The number of errors that the type suppresses while it decodes the unaltered value.
    usual_errors: Option<usize>,
}

impl<'a> Prober<'a> {
    pub(super) fn new(
        stored: &'a [u8],
        rewritten: &'a [u8],
        accepts: Accepts,
        rewrite: Option<Rewrite>,
    ) -> Self {
        Prober { stored, rewritten, accepts, rewrite, usual_errors: None }
    }

    /// Finds out what the type does with the key of this entry.
    pub(super) fn key(&mut self, entry: Entry<'_>) -> NameUse {
        let twice = self.stored[entry.range()].repeat(2);
        let (is_noticed, log) = self.alter(entry.range(), &twice);
        if !log.duplicates.is_empty() {
            // If the duplicate had no effect, only a rejected variant of an untagged enum has it.
            return if is_noticed { NameUse::Field(log.duplicates) } else { NameUse::Ignored };
        }
        if is_noticed || self.is_read(entry.value) { NameUse::Data } else { NameUse::Ignored }
    }

    /// Finds out whether `text` names a variant that only `#[serde(other)]` accepts. Any unknown
    /// variant then gives the same result.
    pub(super) fn variant(&mut self, text: Value<'_>) -> NameUse {
        let is_like_unknown = UNKNOWN_VARIANTS.iter().any(|unknown| {
            self.has_same_result(&self.altered(text.range(), unknown)) == Some(true)
        });
        if is_like_unknown && self.is_read(text) { NameUse::Ignored } else { NameUse::Data }
    }

    fn is_read(&mut self, value: Value<'_>) -> bool {
        let (is_noticed, _) = self.alter(value.range(), UNREADABLE);
        is_noticed
    }

    /// Decodes an altered copy. Returns whether the type has noticed that, and its errors.
    fn alter(&mut self, range: Range<usize>, replacement: &[u8]) -> (bool, ErrorLog) {
        let altered = self.altered(range, replacement);
        let (is_accepted, log) = ErrorLog::record(|| (self.accepts)(&altered));
        // An untagged enum suppresses the error, and may succeed with its next variant. That adds
        // an error, unless the abandoned variant would have suppressed errors of its own.
        let is_noticed = !is_accepted
            || log.count > self.usual_errors()
            || (log.count > 0 && self.has_same_result(&altered) == Some(false));
        (is_noticed, log)
    }

    /// Whether an altered copy decodes to the same value as the original, if that can be known.
    fn has_same_result(&self, altered: &[u8]) -> Option<bool> {
        let rewrite = self.rewrite?;
        Some(rewrite(altered).is_some_and(|result| is_reordered(&result, self.rewritten)))
    }

    fn usual_errors(&mut self) -> usize {
        *self.usual_errors.get_or_insert_with(|| {
            let (_, log) = ErrorLog::record(|| (self.accepts)(self.stored));
            log.count
        })
    }

    fn altered(&self, range: Range<usize>, replacement: &[u8]) -> Vec<u8> {
        [&self.stored[..range.start], replacement, &self.stored[range.end..]].concat()
    }
}
