//! The formats of an application's values, and the reading of commands.

use std::any::type_name;
use std::cell::Cell;

use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::loss::{self, Subject};
use super::probe::accepts;
use super::read::Reader;
use super::value::{ListOrder, Value, hash, is_reordered};
use super::write::{Sorting, Writer};
use crate::BoxError;

/// The first bytes of what `encode` returns in the named format, with its version.
pub(crate) const MAGIC: &[u8] = b"\xffsynod\x01\xff";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// The format without names, which old logs and snapshots have.
    Postcard,
    /// The format with the names of fields and variants: see [`super::tag`].
    Named,
    /// Named, with hash tables sorted. Maps that keep their order of insertion are not.
    HashesSorted,
    /// Named, with equal bytes for equal hash maps and hash sets.
    Sorted,
}

thread_local! {
    /// The format that `encode` writes on this thread; `Format::scope` sets it.
    static FORMAT: Cell<Format> = const { Cell::new(Format::Named) };
}

impl Format {
    /// The format that `encode` writes on this thread.
    #[inline]
    pub(super) fn current() -> Format {
        FORMAT.get()
    }

    /// Runs the application's code, in which `encode` then writes this format.
    pub(crate) fn scope<R>(self, work: impl FnOnce() -> R) -> R {
        struct Reset(Format);
        impl Drop for Reset {
            fn drop(&mut self) {
                FORMAT.set(self.0);
            }
        }
        let _reset = Reset(FORMAT.replace(self));
        work()
    }

    /// Encodes a value for `decode`, which recognizes the named format by [`MAGIC`].
    pub(crate) fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, BoxError> {
        self.append(value, if self == Format::Postcard { Vec::new() } else { MAGIC.to_vec() })
    }

    /// Appends the encoding of a value to `out`, without [`MAGIC`].
    pub(crate) fn append<T: Serialize>(
        self,
        value: &T,
        mut out: Vec<u8>,
    ) -> Result<Vec<u8>, BoxError> {
        let failed = |error: String| format!("cannot encode a `{}`: {error}", type_name::<T>());
        if self == Format::Postcard {
            postcard::to_extend(value, &mut out).map_err(|error| failed(error.to_string()))?;
            return Ok(out);
        }
        let sorting = match self {
            Format::Postcard | Format::Named => Sorting::None,
            Format::HashesSorted => Sorting::HashTables,
            Format::Sorted => Sorting::All,
        };
        let mut writer = Writer { out, sorting };
        value.serialize(&mut writer).map_err(|error| failed(error.to_string()))?;
        Ok(writer.out)
    }

    /// A checksum of what [`Format::append`] has written, in which the order of maps does not count.
    /// Snapshots store it, so it must never change.
    pub(crate) fn checksum(self, bytes: &[u8]) -> u64 {
        match self {
            Format::Postcard => hash(bytes),
            _ => Value::new(bytes).fingerprint(ListOrder::Significant),
        }
    }

    /// Reads what [`Format::append`] has written, and fails if `T` would ignore a part of it.
    pub(crate) fn command<T: Serialize + DeserializeOwned>(
        self,
        bytes: &[u8],
    ) -> Result<T, BoxError> {
        if self == Format::Postcard {
            return from_postcard(bytes);
        }
        let mut reader = Reader::new(bytes);
        let command = from_named(&mut reader)?;
        // With tagged enums and `flatten`, serde drops unknown fields unseen. Encoding the command
        // again reveals them.
        if reader.has_unchecked_fields {
            check_command(&command, bytes)?;
        }
        Ok(command)
    }
}

/// Fails if `command` lacks a part of the bytes from which it was decoded.
#[inline(never)]
fn check_command<T: Serialize + DeserializeOwned>(
    command: &T,
    stored: &[u8],
) -> Result<(), BoxError> {
    let unsorted = Format::Named.append(command, Vec::with_capacity(stored.len()))?;
    if is_reordered(stored, &unsorted) {
        return Ok(());
    }
    // All members must reach the same verdict, whatever the order of their hash maps.
    let rewritten = Format::Sorted.append(command, Vec::new())?;
    loss::check(Subject::Command(rewrite::<T>), accepts::<T>, stored, &rewritten)
        .map_err(undecodable::<T>)?;
    Ok(())
}

/// Decodes a value, ignoring unknown fields, and encodes it in the sorted format.
pub(super) fn rewrite<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<Vec<u8>> {
    let value: T = from_named(&mut Reader::lenient(bytes)).ok()?;
    Format::Sorted.append(&value, Vec::new()).ok()
}

#[inline(always)]
pub(super) fn from_named<T: DeserializeOwned>(reader: &mut Reader<'_>) -> Result<T, BoxError> {
    let value = T::deserialize(&mut *reader).map_err(undecodable::<T>)?;
    match reader.rest.len() {
        0 => Ok(value),
        left => Err(undecodable::<T>(format!("{left} bytes are left after the value"))),
    }
}

pub(super) fn from_postcard<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    let error = match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => return Ok(value),
        Ok((_, rest)) => format!("{} bytes are left after the value", rest.len()),
        Err(error) => postcard_failure(&error).to_owned(),
    };
    Err(undecodable::<T>(format!(
        "{error} (it is damaged, or is data of Synod 0.2, which needs the type as it was)"
    )))
}

pub(crate) type PostcardError = DeserializerError<UnexpectedEnd, !>;

/// Says why postcard could not decode a value. Its own message is only a name, such as "Pop".
pub(crate) fn postcard_failure(error: &PostcardError) -> &'static str {
    match error {
        DeserializerError::Decode(DecodeError::Pop(_)) => "the bytes end before the value does",
        DeserializerError::UnsupportedDeserAny
        | DeserializerError::UnsupportedDeserIdent
        | DeserializerError::UnsupportedDeserIgnoredAny => "the type needs a format with names",
        _ => "the bytes do not fit the type",
    }
}

pub(super) fn undecodable<T>(error: impl std::fmt::Display) -> BoxError {
    format!("cannot decode a `{}`: {error}", type_name::<T>()).into()
}
