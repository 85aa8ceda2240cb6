//! How an application's types are stored: with the names of their fields and variants, so that they
//! can change.
//!
//! Release 0.2 used postcard, which has no names. That is still read, and written while a node of
//! 0.2 is in the cluster.

mod read;
mod tag;
mod write;

use std::any::type_name;
use std::cell::Cell;
use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::read::Reader;
use self::write::Writer;
use crate::BoxError;

/// The first bytes of what [`encode`] returns in the named format, with its version.
pub(crate) const MAGIC: &[u8] = b"\xffsynod\x01\xff";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// The format of Synod 0.2, without names.
    Postcard,
    /// The format with the names of fields and variants: see [`tag`].
    Named,
    /// Named, with equal bytes for equal hash maps and hash sets.
    Sorted,
}

thread_local! {
    /// The format that `encode` writes on this thread; `Format::scope` sets it.
    static FORMAT: Cell<Format> = const { Cell::new(Format::Named) };
}

impl Format {
    /// Runs the application's code, in which [`encode`] then writes this format.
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

    /// Encodes a value for [`decode`], which recognizes the named format by [`MAGIC`].
    pub(crate) fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, BoxError> {
        self.append(value, if self == Format::Postcard { Vec::new() } else { MAGIC.to_vec() })
    }

    /// Appends the encoding of a value to `out`, without [`MAGIC`].
    pub(crate) fn append<T: Serialize>(self, value: &T, out: Vec<u8>) -> Result<Vec<u8>, BoxError> {
        let failed = |error: String| format!("cannot encode a `{}`: {error}", type_name::<T>());
        if self == Format::Postcard {
            return Ok(postcard::to_extend(value, out).map_err(|error| failed(error.to_string()))?);
        }
        let mut writer = Writer { out, sorts: self == Format::Sorted };
        value.serialize(&mut writer).map_err(|error| failed(error.to_string()))?;
        Ok(writer.out)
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
            check_fields(bytes, &self.append(&command, Vec::new())?).map_err(undecodable::<T>)?;
        }
        Ok(command)
    }
}

/// Fails if a value has lost a field by being decoded and encoded `again`.
fn check_fields(original: &[u8], again: &[u8]) -> Result<(), tag::Error> {
    if original == again {
        return Ok(());
    }
    let mut before = BTreeSet::new();
    Reader::new(original).names(&mut before)?;
    let mut after = BTreeSet::new();
    Reader::new(again).names(&mut after)?;
    // If the value has gained a name, a missing name may be its alias, and prove no loss.
    if !after.is_subset(&before) {
        return Ok(());
    }
    let lost = before.difference(&after).next();
    lost.map_or(Ok(()), |name| Err(tag::Error::unknown_field(name)))
}

fn from_named<T: DeserializeOwned>(reader: &mut Reader<'_>) -> Result<T, BoxError> {
    let value = T::deserialize(&mut *reader).map_err(undecodable::<T>)?;
    match reader.rest.len() {
        0 => Ok(value),
        left => Err(undecodable::<T>(format!("{left} bytes are left after the value"))),
    }
}

fn from_postcard<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    let error = match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => return Ok(value),
        Ok((_, rest)) => format!("{} bytes are left after the value", rest.len()),
        Err(error) => error.to_string(),
    };
    Err(undecodable::<T>(format!(
        "{error} (it is damaged, or is data of Synod 0.2, which needs the type as it was)"
    )))
}

fn undecodable<T>(error: impl std::fmt::Display) -> BoxError {
    format!("cannot decode a `{}`: {error}", type_name::<T>()).into()
}

/// Encodes a value with the names of its fields and variants, so that a later version of its type
/// can read it.
///
/// Inside a state machine it writes the postcard format as long as the cluster has a node of Synod
/// 0.2.
///
/// # Panics
/// If the value's `Serialize` fails.
#[must_use]
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    // Postcard cannot encode every type. A node of 0.2 cannot have used such a type, so the named
    // format is safe for it.
    let encoded = FORMAT.get().encode(value).or_else(|_| Format::Named.encode(value));
    encoded.unwrap_or_else(|error| panic!("{error}"))
}

/// Decodes what [`encode`] of this or an earlier release has returned.
///
/// # Errors
/// If the bytes are not exactly one value of this type, or have a value for a field that a struct
/// no longer has.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    match bytes.strip_prefix(MAGIC) {
        Some(named) => from_named(&mut Reader::new(named)),
        None => from_postcard(bytes),
    }
}
