//! Writes the [named format](super::tag).

use serde::ser::{self, Serialize};

use super::tag::{self, Error};
use super::value::Value;

type WriteResult = Result<(), Error>;

pub(super) struct Writer {
    pub(super) out: Vec<u8>,
    pub(super) sorting: Sorting,
}

/// What is sorted, so that equal values have equal bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sorting {
    None,
    /// Only hash tables, whose order means nothing. Decoding gives the same value as with `None`.
    HashTables,
    /// Maps, hash sets, binary heaps and iterators of hash tables. Members compare these bytes, so
    /// they must never change.
    All,
}

impl Sorting {
    /// Whether a list that comes from an `I` is sorted. Serde has no notion of a set, so unordered
    /// collections are recognized by the names of their types.
    #[inline]
    fn applies_to<I>(self) -> bool {
        if self == Sorting::None {
            return false;
        }
        let name = std::any::type_name::<I>().split('<').next().unwrap_or_default();
        let is_iterator = name.contains("::hash::set::") || name.contains("::hash::map::");
        if self == Sorting::HashTables {
            // The path excludes tables that keep their order of insertion, such as `LinkedHashSet`.
            return is_iterator || name.contains("hashbrown::");
        }
        name.ends_with("HashSet") || name.ends_with("BinaryHeap") || is_iterator
    }

    /// Whether a map or a set that comes from an `I` is sorted.
    #[inline]
    fn applies_to_collection<I>(self) -> bool {
        match self {
            Sorting::None | Sorting::HashTables => self.applies_to::<I>(),
            Sorting::All => true,
        }
    }
}

impl Writer {
    #[inline]
    fn byte(&mut self, byte: u8) -> WriteResult {
        self.out.push(byte);
        Ok(())
    }

    /// Writes a tag, and a number in LEB128: seven bits in each byte, the lowest first.
    #[inline]
    fn number(&mut self, tag: u8, mut number: u128) -> WriteResult {
        self.out.push(tag);
        while number >= 0x80 {
            self.out.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.byte(number as u8)
    }

    #[inline]
    fn raw(&mut self, bytes: &[u8]) -> WriteResult {
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    /// Begins a variant with data, which is a map from its name to the data.
    #[inline]
    fn variant(&mut self, name: &str) -> WriteResult {
        self.byte(tag::MAP)?;
        name.serialize(self)
    }

    /// Writes a map or a set. If the writer sorts it, the items are ordered by their encodings.
    fn collect<I: IntoIterator>(
        &mut self,
        tag: u8,
        items: I,
        write: impl Fn(I::Item, &mut Writer) -> WriteResult,
    ) -> WriteResult {
        let sorts = self.sorting.applies_to_collection::<I>();
        self.byte(tag)?;
        let start = self.out.len();
        let mut sorted = Vec::new();
        for item in items {
            write(item, self)?;
            if sorts {
                sorted.push(self.out.split_off(start));
            }
        }
        sorted.sort_unstable();
        self.out.extend(sorted.concat());
        self.byte(tag::END)
    }
}

/// Defines methods for narrow integers that forward to the method `$wide`.
macro_rules! widened {
    ($wide:ident: $($method:ident $type:ty),*) => { $(
        #[inline]
        fn $method(self, number: $type) -> WriteResult {
            self.$wide(number.into())
        }
    )* };
}

impl<'a> ser::Serializer for &'a mut Writer {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = List<'a>;
    type SerializeTuple = List<'a>;
    type SerializeTupleStruct = List<'a>;
    type SerializeTupleVariant = List<'a>;
    type SerializeMap = Map<'a>;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    widened!(serialize_u128: serialize_u16 u16, serialize_u32 u32, serialize_u64 u64);
    widened!(serialize_i128: serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64);

    #[inline]
    fn serialize_u8(self, number: u8) -> WriteResult {
        self.raw(&[tag::BYTE, number])
    }

    #[inline]
    fn serialize_u128(self, number: u128) -> WriteResult {
        if number < u128::from(tag::SHORT_TEXT) {
            self.byte(number as u8)
        } else {
            self.number(tag::POSITIVE, number)
        }
    }

    #[inline]
    fn serialize_i128(self, number: i128) -> WriteResult {
        if number < 0 {
            self.number(tag::NEGATIVE, !number as u128)
        } else {
            self.serialize_u128(number as u128)
        }
    }

    fn serialize_bool(self, value: bool) -> WriteResult {
        self.byte(if value { tag::TRUE } else { tag::FALSE })
    }

    fn serialize_f32(self, number: f32) -> WriteResult {
        self.byte(tag::F32)?;
        self.raw(&number.to_le_bytes())
    }

    fn serialize_f64(self, number: f64) -> WriteResult {
        self.byte(tag::F64)?;
        self.raw(&number.to_le_bytes())
    }

    fn serialize_char(self, letter: char) -> WriteResult {
        self.serialize_str(letter.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, text: &str) -> WriteResult {
        match text.len() {
            short @ ..32 => self.byte(tag::SHORT_TEXT + short as u8)?,
            long => self.number(tag::TEXT, long as u128)?,
        }
        self.raw(text.as_bytes())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> WriteResult {
        self.number(tag::BYTES, bytes.len() as u128)?;
        self.raw(bytes)
    }

    fn serialize_none(self) -> WriteResult {
        self.byte(tag::NONE)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> WriteResult {
        self.byte(tag::SOME)?;
        value.serialize(self)
    }

    fn serialize_unit(self) -> WriteResult {
        self.byte(tag::UNIT)
    }

    fn serialize_unit_struct(self, _: &str) -> WriteResult {
        self.byte(tag::UNIT)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> WriteResult {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> WriteResult {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> WriteResult {
        self.variant(variant)?;
        value.serialize(&mut *self)?;
        self.byte(tag::END)
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Result<List<'a>, Error> {
        self.byte(tag::LIST)?;
        Ok(List { start: self.out.len(), writer: self, has_only_bytes: true })
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<List<'a>, Error> {
        self.serialize_seq(None)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<List<'a>, Error> {
        self.serialize_seq(None)
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<List<'a>, Error> {
        self.variant(variant)?;
        self.serialize_seq(None)
    }

    #[inline]
    fn serialize_map(self, _: Option<usize>) -> Result<Map<'a>, Error> {
        let start = self.out.len();
        self.byte(tag::MAP)?;
        Ok(Map { writer: self, start })
    }

    #[inline]
    fn serialize_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        self.byte(tag::MAP).map(|()| self)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Self, Error> {
        self.variant(variant)?;
        self.byte(tag::MAP).map(|()| self)
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        entries: I,
    ) -> WriteResult {
        self.collect(tag::MAP, entries, |(key, value), writer| {
            key.serialize(&mut *writer)?;
            value.serialize(writer)
        })
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> WriteResult {
        if self.sorting.applies_to::<I>() {
            return self.collect(tag::LIST, items, |item, writer| item.serialize(writer));
        }
        let mut list = self.serialize_seq(None)?;
        if is_byte::<I::Item>() {
            list.writer.out.extend(items.into_iter().map(|item| byte_of(&item)));
        } else {
            items.into_iter().try_for_each(|item| list.push(&item))?;
        }
        list.finish()
    }
}

/// Whether items of this type can be copied as plain bytes; the compiler evaluates this. Other
/// types that serialize as `u8` give the same bytes, more slowly.
#[inline]
fn is_byte<T: ?Sized>() -> bool {
    matches!(std::any::type_name::<T>(), "u8" | "&u8")
}

/// Returns the value of an item for which [`is_byte`] holds.
#[inline]
fn byte_of<T: Serialize + ?Sized>(byte: &T) -> u8 {
    postcard::to_slice(byte, &mut [0]).expect("it is one byte")[0]
}

/// A list that is being written. While all its items are `u8`, they have no tags.
pub(super) struct List<'a> {
    writer: &'a mut Writer,
    /// The offset of the first item in the output, just after the list's tag.
    start: usize,
    has_only_bytes: bool,
}

impl List<'_> {
    #[inline]
    fn push<T: Serialize + ?Sized>(&mut self, item: &T) -> WriteResult {
        if is_byte::<T>() && self.has_only_bytes {
            return self.writer.byte(byte_of(item));
        }
        let at = self.writer.out.len();
        item.serialize(&mut *self.writer)?;
        if !self.has_only_bytes {
            return Ok(());
        }
        match &mut self.writer.out[at..] {
            // The item has turned out to be a byte, so its tag is removed.
            [first @ tag::BYTE, byte] => {
                *first = *byte;
                self.writer.out.pop();
            }
            _ => self.tag_bytes(at),
        }
        Ok(())
    }

    /// Gives the bytes before the offset `end` their tags, because an item of another type follows.
    fn tag_bytes(&mut self, end: usize) {
        self.has_only_bytes = false;
        if end > self.start {
            let out = &mut self.writer.out;
            let tagged: Vec<u8> =
                out[self.start..end].iter().flat_map(|byte| [tag::BYTE, *byte]).collect();
            out.splice(self.start..end, tagged);
        }
    }

    /// Ends the list: with `END`, or by turning it into a `BYTE_LIST` if it has only bytes or is
    /// empty.
    fn finish(&mut self) -> WriteResult {
        let start = self.start;
        let end = self.writer.out.len();
        if !self.has_only_bytes {
            return self.writer.byte(tag::END);
        }
        // The length is known only now. The new tag and the length are written after the bytes, and
        // then moved before them, in place of the tag `LIST`.
        self.writer.number(tag::BYTE_LIST, (end - start) as u128)?;
        let out = &mut self.writer.out;
        // The tag, and at most ten bytes for a 64-bit length.
        let mut header = [0; 11];
        let header = &mut header[..out.len() - end];
        header.copy_from_slice(&out[end..]);
        out.copy_within(start..end, start - 1 + header.len());
        out[start - 1..][..header.len()].copy_from_slice(header);
        out.pop();
        Ok(())
    }
}

/// Implements serde's traits for sequences. `$closing` is written after the list, and ends the map
/// around a variant.
macro_rules! lists {
    ($($trait:ident $method:ident $closing:expr;)*) => { $(
        impl ser::$trait for List<'_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, item: &T) -> WriteResult {
                self.push(item)
            }

            #[inline]
            fn end(mut self) -> WriteResult {
                self.finish()?;
                self.writer.raw(&$closing)
            }
        }
    )* };
}

lists! {
    SerializeSeq serialize_element [];
    SerializeTuple serialize_element [];
    SerializeTupleStruct serialize_field [];
    SerializeTupleVariant serialize_field [tag::END];
}

/// Implements serde's traits for structs. `$closing` ends the map of fields and, for a variant, the
/// map around it.
macro_rules! structs {
    ($($trait:ident $closing:expr;)*) => { $(
        impl ser::$trait for &mut Writer {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> WriteResult {
                name.serialize(&mut **self)?;
                value.serialize(&mut **self)
            }

            #[inline]
            fn end(self) -> WriteResult {
                self.raw(&$closing)
            }
        }
    )* };
}

structs! {
    SerializeStruct [tag::END];
    SerializeStructVariant [tag::END; 2];
}

/// A map that is being written entry by entry.
pub(super) struct Map<'a> {
    writer: &'a mut Writer,
    /// The offset of the map's tag in the output.
    start: usize,
}

impl ser::SerializeMap for Map<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> WriteResult {
        key.serialize(&mut *self.writer)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> WriteResult {
        value.serialize(&mut *self.writer)
    }

    #[inline]
    fn end(self) -> WriteResult {
        self.writer.byte(tag::END)?;
        if self.writer.sorting == Sorting::All {
            sort_entries(&mut self.writer.out[self.start..]);
        }
        Ok(())
    }
}

/// Orders the entries of an encoded map by their encodings.
fn sort_entries(map: &mut [u8]) {
    let mut entries: Vec<_> = Value::new(map).entries().map(|entry| &map[entry.range()]).collect();
    entries.sort_unstable();
    let sorted = entries.concat();
    map[1..][..sorted.len()].copy_from_slice(&sorted);
}
