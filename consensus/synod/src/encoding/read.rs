//! Reads the [named format](super::tag). It drops no data: an unknown field is an error unless its
//! value is empty.

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, Visitor};
use serde::forward_to_deserialize_any;

use super::tag::{self, Error};
use super::value::begins_with_empty;

/// Levels of nesting in a command of the library; a deeper one is refused.
const DEPTH_MAX: usize = 256;

#[derive(Clone)]
pub(super) struct Reader<'de> {
    pub(super) rest: &'de [u8],
    depth: usize,
    /// Whether the type may have ignored a field or a variant, as is possible with tagged enums,
    /// `flatten` and `other`.
    pub(super) has_unchecked_fields: bool,
    /// Whether unknown fields of structs are passed to the type, and not refused.
    is_lenient: bool,
    /// Whether the next value is the name that a struct with `#[serde(tag)]` writes and ignores.
    is_at_struct_tag: bool,
}

impl<'de> Reader<'de> {
    #[inline]
    pub(super) fn new(bytes: &'de [u8]) -> Self {
        Reader {
            rest: bytes,
            depth: 0,
            has_unchecked_fields: false,
            is_lenient: false,
            is_at_struct_tag: false,
        }
    }

    pub(super) fn lenient(bytes: &'de [u8]) -> Self {
        Reader { is_lenient: true, ..Reader::new(bytes) }
    }

    #[inline]
    fn take(&mut self, count: usize) -> Result<&'de [u8], Error> {
        self.rest
            .split_off(..count)
            .ok_or_else(|| Error::new("the data ends in the middle of a value"))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        Ok(self.take(N)?.try_into().expect("it has this length"))
    }

    #[inline]
    fn is_at(&self, tag: u8) -> bool {
        self.rest.first() == Some(&tag)
    }

    /// Takes this tag, if it is next.
    #[inline]
    fn skip(&mut self, tag: u8) -> bool {
        if !self.is_at(tag) {
            return false;
        }
        self.rest = &self.rest[1..];
        true
    }

    /// Reads a number in LEB128: seven bits in each byte, the lowest first.
    #[inline]
    fn number(&mut self) -> Result<u128, Error> {
        let mut number = 0;
        for shift in (0..u128::BITS).step_by(7) {
            let [byte] = self.array()?;
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Error::new("a number is too long"))
    }

    /// Reads a length, and then that many bytes.
    #[inline]
    fn bytes(&mut self) -> Result<&'de [u8], Error> {
        let length = self.number()?;
        self.take(length.try_into().unwrap_or(usize::MAX))
    }

    /// Reads a string with its tag.
    fn text(&mut self) -> Result<&'de str, Error> {
        let bytes = match self.array()? {
            [tag @ tag::SHORT_TEXT..tag::UNIT] => self.take((tag - tag::SHORT_TEXT).into())?,
            [tag::TEXT] => self.bytes()?,
            _ => return Err(Error::new("expected the name of a field or of a variant")),
        };
        str::from_utf8(bytes).map_err(Error::new)
    }

    fn is_at_text(&self) -> bool {
        matches!(self.rest, [tag::SHORT_TEXT..tag::UNIT | tag::TEXT, ..])
    }

    /// Runs `read` one level deeper. The depth is limited so that no input overflows the stack.
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.depth == DEPTH_MAX {
            return Err(Error::new(format_args!("it is nested more than {DEPTH_MAX} levels deep")));
        }
        self.depth += 1;
        let value = read(self)?;
        self.depth -= 1;
        Ok(value)
    }

    /// Reads the content of a list or a map, and its end.
    fn enclosed<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let value = self.nested(read)?;
        if self.skip(tag::END) { Ok(value) } else { Err(too_many_items()) }
    }

    #[inline]
    fn byte_list<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        let mut list = ByteList(self.bytes()?);
        let value = visitor.visit_seq(&mut list)?;
        if list.0.is_empty() { Ok(value) } else { Err(too_many_items()) }
    }

    /// Fails if the next value would be lost because the struct `name` does not have this field.
    fn check_unknown_field(&mut self, name: &str, field: &str) -> Result<(), Error> {
        if self.is_lenient || begins_with_empty(self.rest) {
            return Ok(());
        }
        self.is_at_struct_tag = self.clone().text().is_ok_and(|value| value == name);
        if self.is_at_struct_tag { Ok(()) } else { Err(Error::unknown_field(field)) }
    }
}

/// Refuses a number that an `f32` cannot hold exactly. Serde would round it silently.
pub(super) fn narrow(wide: f64) -> Result<f32, Error> {
    if wide.is_nan() || f64::from(wide as f32) == wide {
        return Ok(wide as f32);
    }
    Err(Error::new(format_args!("{wide:e} does not fit into an f32")))
}

fn too_many_items() -> Error {
    Error::new("it has more items than this type")
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_at_text() {
            return visitor.visit_borrowed_str(self.text()?);
        }
        match self.array::<1>()?[0] {
            small @ ..tag::SHORT_TEXT => visitor.visit_u64(small.into()),
            tag::UNIT => visitor.visit_unit(),
            tag::NONE => visitor.visit_none(),
            tag::SOME => self.nested(|reader| visitor.visit_some(reader)),
            tag @ (tag::FALSE | tag::TRUE) => visitor.visit_bool(tag == tag::TRUE),
            tag::BYTE => visitor.visit_u8(self.array::<1>()?[0]),
            tag::POSITIVE => match self.number()? {
                wide if wide > u128::from(u64::MAX) => visitor.visit_u128(wide),
                number => visitor.visit_u64(number as u64),
            },
            tag::NEGATIVE => match !i128::try_from(self.number()?).map_err(Error::new)? {
                wide if wide < i128::from(i64::MIN) => visitor.visit_i128(wide),
                number => visitor.visit_i64(number as i64),
            },
            tag::F32 => visitor.visit_f32(f32::from_le_bytes(self.array()?)),
            tag::F64 => visitor.visit_f64(f64::from_le_bytes(self.array()?)),
            tag::BYTES => visitor.visit_borrowed_bytes(self.bytes()?),
            tag::BYTE_LIST => self.byte_list(visitor),
            tag::LIST => self.enclosed(|reader| visitor.visit_seq(reader)),
            tag::MAP => {
                self.has_unchecked_fields = true;
                self.enclosed(|reader| visitor.visit_map(reader))
            }
            other => Err(Error::new(format_args!("no value begins with the byte {other:#04x}"))),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_at(tag::F32) {
            return self.deserialize_any(visitor);
        }
        visitor.visit_f32(narrow(f64::deserialize(self)?)?)
    }

    /// A map keeps all its entries, so it needs no further check.
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.skip(tag::MAP) {
            return self.deserialize_any(visitor);
        }
        self.enclosed(|reader| visitor.visit_map(reader))
    }

    /// A struct with `flatten` asks for a map, too, but reads the keys as identifiers.
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.has_unchecked_fields = true;
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.has_unchecked_fields |= !self.is_at_struct_tag;
        self.is_at_struct_tag = false;
        self.deserialize_any(visitor)
    }

    /// A value may have become optional since it was written.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.skip(tag::NONE) {
            return visitor.visit_none();
        }
        self.skip(tag::SOME);
        self.nested(|reader| visitor.visit_some(reader))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let has_bytes = self.skip(tag::BYTE_LIST) || self.skip(tag::BYTES);
        if has_bytes { self.byte_list(visitor) } else { self.deserialize_any(visitor) }
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        if self.skip(tag::BYTE_LIST) {
            self.byte_list(visitor)
        } else {
            self.deserialize_any(visitor)
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if !self.skip(tag::MAP) {
            return self.deserialize_any(visitor);
        }
        self.enclosed(|reader| visitor.visit_map(Fields { reader, name, fields }))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.skip(tag::MAP) {
            return self.enclosed(|reader| visitor.visit_enum(reader));
        }
        let variant = self.text()?;
        self.has_unchecked_fields |= !variants.contains(&variant);
        visitor.visit_enum(BorrowedStrDeserializer::new(variant))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f64 char str string bytes byte_buf unit unit_struct
        tuple_struct
    }
}

impl<'de> de::SeqAccess<'de> for Reader<'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        if self.is_at(tag::END) { Ok(None) } else { seed.deserialize(self).map(Some) }
    }
}

impl<'de> de::MapAccess<'de> for Reader<'de> {
    type Error = Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Reader<'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        Ok((seed.deserialize(BorrowedStrDeserializer::new(self.text()?))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Reader<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Deserialize::deserialize(self)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_struct("", fields, visitor)
    }
}

/// The content of a struct.
struct Fields<'a, 'de> {
    reader: &'a mut Reader<'de>,
    name: &'static str,
    fields: &'static [&'static str],
}

impl<'de> de::MapAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        if self.reader.is_at(tag::END) {
            return Ok(None);
        }
        let field = self.reader.text()?;
        if !self.fields.contains(&field) {
            self.reader.check_unknown_field(self.name, field)?;
        }
        seed.deserialize(BorrowedStrDeserializer::new(field)).map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }
}

/// The remaining items of a list of `u8`, which are stored without tags.
struct ByteList<'de>(&'de [u8]);

impl<'de> de::SeqAccess<'de> for ByteList<'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.0.split_off_first().map(|byte| seed.deserialize(Byte(*byte))).transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.0.len())
    }
}

/// One item of a [`ByteList`].
struct Byte(u8);

impl<'de> Deserializer<'de> for Byte {
    type Error = Error;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u8(self.0)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct seq
        tuple tuple_struct map struct enum identifier ignored_any
    }
}
