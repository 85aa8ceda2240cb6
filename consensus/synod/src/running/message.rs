//! Messages between library nodes, beside the protocol's. Any of them may be lost.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// How a node has understood each command of a payload: the command decoded and encoded again, or
/// `None` if that gives the same value. An error says why a command cannot be decoded.
pub(super) type Readings = Result<Vec<Option<Vec<u8>>>, String>;

/// A message in the postcard format, which stores a variant by its number. New variants go at the
/// end.
#[derive(Serialize, Deserialize)]
pub(super) enum Message<'a> {
    /// The sender's state machine is far behind its log.
    Congested,
    /// Asks how the receiver would read this payload. The number identifies the question.
    Preview(u64, &'a [u8]),
    /// Answers the `Preview` with this number.
    Previewed(u64, Readings),
    /// The sender's answer in the comparison with this number.
    Digest(u64, Result<u32, String>),
}

impl Message<'_> {
    pub(super) fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a message can be encoded").into()
    }
}
