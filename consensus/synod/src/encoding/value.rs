//! Looks into a value of the [named format](super::tag) without its type.
//!
//! The bytes come from the writer, or the reader has accepted them. Other bytes give meaningless
//! parts, and no error.

use std::ops::Range;

use super::tag;

/// One encoded value, and its place in the outermost value.
#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    pub(super) bytes: &'a [u8],
    offset: usize,
}

/// A field of a struct, an entry of a map, or a variant with its data.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) key: Value<'a>,
    pub(super) value: Value<'a>,
}

impl Entry<'_> {
    pub(super) fn range(self) -> Range<usize> {
        self.key.offset..self.value.range().end
    }
}

/// The sort of a value, whatever its size.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Unit,
    Option,
    Bool,
    Number,
    Text,
    List,
    Map,
}

/// Whether a fingerprint depends on the order of the items in lists. A set is stored as a list.
#[derive(Clone, Copy)]
pub(super) enum ListOrder {
    Significant,
    Ignored,
}

impl<'a> Value<'a> {
    /// The counterpart of a value that has none.
    pub(super) const ABSENT: Self = Value { bytes: &[], offset: 0 };

    /// `bytes` must be exactly one value.
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Value { bytes, offset: 0 }
    }

    /// The value with which `bytes` begin.
    pub(super) fn first_of(bytes: &'a [u8]) -> Self {
        let mut rest = bytes;
        let mut open = 0usize;
        loop {
            match take_token(&mut rest) {
                [] => break,
                [tag::SOME] => continue,
                [tag::LIST | tag::MAP] => open += 1,
                [tag::END] => open = open.saturating_sub(1),
                _ => {}
            }
            if open == 0 {
                break;
            }
        }
        Value::new(&bytes[..bytes.len() - rest.len()])
    }

    pub(super) fn range(self) -> Range<usize> {
        self.offset..self.offset + self.bytes.len()
    }

    /// The value inside any number of `Some`.
    pub(super) fn unwrapped(self) -> Self {
        let wrappers = self.bytes.iter().take_while(|byte| **byte == tag::SOME).count();
        Value { bytes: &self.bytes[wrappers..], offset: self.offset + wrappers }
    }

    pub(super) fn kind(self) -> Kind {
        match self.bytes {
            [] | [tag::UNIT, ..] => Kind::Unit,
            [tag::NONE | tag::SOME, ..] => Kind::Option,
            [tag::FALSE | tag::TRUE, ..] => Kind::Bool,
            [tag::SHORT_TEXT..tag::UNIT | tag::TEXT, ..] => Kind::Text,
            [tag::BYTES | tag::BYTE_LIST | tag::LIST, ..] => Kind::List,
            [tag::MAP, ..] => Kind::Map,
            _ => Kind::Number,
        }
    }

    pub(super) fn is_empty(self) -> bool {
        begins_with_empty(self.bytes)
    }

    pub(super) fn text(self) -> Option<&'a str> {
        let text = match self.bytes {
            [tag::SHORT_TEXT..tag::UNIT, text @ ..] => text,
            [tag::TEXT, rest @ ..] => &rest[digits(rest).len()..],
            _ => return None,
        };
        str::from_utf8(text).ok()
    }

    /// The items of a list. Other values, and lists of bytes, have none.
    pub(super) fn items(self) -> impl Iterator<Item = Value<'a>> {
        self.parts(tag::LIST)
    }

    /// The entries of a map. Other values have none.
    pub(super) fn entries(self) -> impl Iterator<Item = Entry<'a>> {
        let mut parts = self.parts(tag::MAP);
        std::iter::from_fn(move || Some(Entry { key: parts.next()?, value: parts.next()? }))
    }

    fn parts(self, opening: u8) -> impl Iterator<Item = Value<'a>> {
        let mut rest = self.bytes.strip_prefix(&[opening]).unwrap_or_default();
        std::iter::from_fn(move || {
            if matches!(rest, [] | [tag::END, ..]) {
                return None;
            }
            let offset = self.range().end - rest.len();
            let bytes = Value::first_of(rest).bytes;
            rest = &rest[bytes.len()..];
            Some(Value { bytes, offset })
        })
    }

    /// A hash that does not depend on the order of any map. It takes one pass, and no allocation.
    pub(super) fn fingerprint(self, order: ListOrder) -> u64 {
        let mut rest = self.bytes;
        take_fingerprint(&mut rest, order)
    }
}

/// Whether two values differ at most in the order of their maps and lists, so that nothing is lost.
pub(super) fn is_reordered(one: &[u8], other: &[u8]) -> bool {
    let fingerprint = |bytes| Value::new(bytes).fingerprint(ListOrder::Ignored);
    one.len() == other.len() && (one == other || fingerprint(one) == fingerprint(other))
}

/// Whether the first value in `bytes` is what `Default` gives for the standard types.
pub(super) fn begins_with_empty(bytes: &[u8]) -> bool {
    use tag::{BYTE, BYTE_LIST, BYTES, END, F32, F64, FALSE, LIST, MAP, NONE, SHORT_TEXT, UNIT};
    matches!(
        bytes,
        [0 | SHORT_TEXT | UNIT | NONE | FALSE, ..]
            | [BYTE | BYTES | BYTE_LIST, 0, ..]
            | [LIST | MAP, END, ..]
            | [F32, 0, 0, 0, 0, ..]
            | [F64, 0, 0, 0, 0, 0, 0, 0, 0, ..]
    )
}

/// Takes a value that has no parts, or one of the tags `SOME`, `LIST`, `MAP` and `END`.
fn take_token<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let length = match *rest {
        [short @ tag::SHORT_TEXT..tag::UNIT, ..] => 1 + usize::from(short - tag::SHORT_TEXT),
        [tag::BYTE, ..] => 2,
        [tag::F32, ..] => 5,
        [tag::F64, ..] => 9,
        [tag::POSITIVE | tag::NEGATIVE, number @ ..] => 1 + digits(number).len(),
        [tag::TEXT | tag::BYTES | tag::BYTE_LIST, after @ ..] => {
            let digits = digits(after);
            let count = digits.iter().rfold(0, |high, low| (high << 7) | usize::from(low & 0x7f));
            count.saturating_add(1 + digits.len())
        }
        _ => 1,
    };
    let (token, after) = rest.split_at(length.min(rest.len()));
    *rest = after;
    token
}

/// The number in LEB128 with which `bytes` begin.
fn digits(bytes: &[u8]) -> &[u8] {
    let last = bytes.iter().position(|byte| *byte < 0x80);
    last.map_or(bytes, |last| &bytes[..=last])
}

fn take_fingerprint(rest: &mut &[u8], order: ListOrder) -> u64 {
    let opening = match take_token(rest) {
        [tag::SOME] => return mix(tag::SOME.into(), take_fingerprint(rest, order)),
        [opening @ (tag::LIST | tag::MAP)] => *opening,
        token => return hash(token),
    };
    let mut content = 0u64;
    while !matches!(rest, [] | [tag::END, ..]) {
        let part = take_fingerprint(rest, order);
        content = match (opening, order) {
            (tag::MAP, _) => content.wrapping_add(mix(part, take_fingerprint(rest, order))),
            (_, ListOrder::Ignored) => content.wrapping_add(part),
            (_, ListOrder::Significant) => mix(content, part),
        };
    }
    take_token(rest);
    mix(opening.into(), content)
}

/// A fast hash that is the same in every build, so that all members reach the same verdict.
pub(super) fn hash(bytes: &[u8]) -> u64 {
    // The checksum is several times faster on long data, but slow to start.
    if bytes.len() > 64 {
        return mix(bytes.len() as u64, crc32c::crc32c(bytes).into());
    }
    let (words, tail) = bytes.as_chunks();
    let mut state = bytes.len() as u64;
    for word in words {
        state = mix(state, u64::from_le_bytes(*word));
    }
    mix(state, tail.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)))
}

/// Combines two hashes. Their order matters.
pub(super) fn mix(first: u64, second: u64) -> u64 {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    let scramble = |number: u64| {
        let product = u128::from(number ^ GOLDEN_RATIO) * u128::from(GOLDEN_RATIO);
        (product >> 64) as u64 ^ product as u64
    };
    scramble(scramble(first) ^ second)
}
