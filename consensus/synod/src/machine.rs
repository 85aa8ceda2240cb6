//! The state machine that an application replicates.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::BoxError;

/// A replicated state. Every node applies the same commands in the same order, and so holds the same state.
///
/// Commands and replies are stored in the format of [`encode`].
pub trait StateMachine: Send + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// Applies a command.
    ///
    /// The new state and the reply must depend only on the old state and the command: not on the clock, on random
    /// numbers, on files, or on the iteration order of a hash map. Reject a bad command with a reply, because a panic
    /// stops every node. It runs on the node's thread, and again after a restart, so it should have no side effects.
    fn apply(&mut self, command: Self::Command) -> Self::Reply;

    /// The whole state. A snapshot replaces the log before it, and brings new or lagging nodes up to date.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state with that of a snapshot.
    ///
    /// # Errors
    /// If the snapshot cannot be decoded; the node then stops.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}

/// Encodes a value compactly, in the postcard format.
///
/// The format has no field names. You may add variants at the end of an enum, but not change the fields of a type that
/// is already stored.
///
/// # Panics
/// If the value cannot be serialized in such a format, as with `#[serde(flatten)]`.
#[must_use]
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).unwrap_or_else(|error| panic!("cannot encode a value: {error}"))
}

/// Decodes what [`encode`] has returned.
///
/// # Errors
/// If the bytes are not exactly one value of this type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    match postcard::take_from_bytes(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => {
            Err(format!("{} bytes are left after the value; has its type changed?", rest.len()).into())
        }
    }
}
