//! How an application's types are stored: with the names of their fields and variants, so that they
//! can change.
//!
//! Release 0.2 used postcard, which has no names. That is still read, and written while a node of
//! 0.2 is in the cluster.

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
/// Inside a state machine it writes the postcard format as long as the cluster has a node of Synod
/// 0.2.
///
/// # Panics
/// If the value's `Serialize` fails.
#[must_use]
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    // Postcard cannot encode every type. A node of 0.2 cannot have used such a type, so the named
    // format is safe for it.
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
