//! How an application's types are stored: with the names of their fields and variants, so that they
//! can change.
//!
//! Old logs and snapshots are in the postcard format, which has no names. It is still read.

pub(crate) mod defaults;
mod format;
mod loss;
mod pairing;
pub(crate) mod preview;
mod probe;
mod read;
pub(crate) mod restored;
mod sampling;
mod tag;
#[cfg(test)]
mod tests;
mod value;
mod write;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::format::{Format, MAGIC, PostcardError, postcard_failure};
use self::format::{from_named, from_postcard};
use self::read::Reader;
use crate::BoxError;

/// Encodes a value with the names of its fields and variants, so that a later version of its type
/// can read it.
///
/// While a state machine replays a command in the postcard format, this writes that format too, so
/// that the command has the same effect as when it was first applied.
///
/// # Panics
/// If the value's `Serialize` fails.
#[must_use]
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    // Postcard cannot encode every type. No old data has such a type, so the named format is
    // safe for it.
    let encoded = Format::current().encode(value).or_else(|_| Format::Named.encode(value));
    encoded.unwrap_or_else(|error| panic!("{error}"))
}

/// Decodes what [`encode`] of this or an earlier release has returned.
///
/// # Errors
/// If the bytes are not exactly one value of this type, or have a value for a field that a struct
/// no longer has. Inside an internally tagged or untagged enum, or with `flatten`, this function
/// cannot see such a field; the node checks commands and the snapshots of a
/// [`StateMachine`](crate::StateMachine) for it.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    let Some(named) = bytes.strip_prefix(MAGIC) else { return from_postcard(bytes) };
    let mut reader = Reader::new(named);
    let value = from_named(&mut reader)?;
    if reader.has_unchecked_fields {
        restored::note::<T>(named);
    }
    Ok(value)
}
