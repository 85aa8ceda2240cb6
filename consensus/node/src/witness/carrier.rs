//! The interface to the *carrier*: the bucket or the server that stores a witness's object.

use bytes::Bytes;

/// A request for the carrier. The host sends it at most once, because a repeated write could
/// recreate a deleted object. It may take effect at any later time, even after a failure.
#[derive(Clone, Debug)]
pub struct WitnessRequest {
    /// The number under which [`Node::witness_answer`](crate::Node::witness_answer) expects the
    /// answer.
    pub number: u64,
    /// The carrier, as in [`Settings::witness`](crate::Settings::witness). While the witness is
    /// moved or removed, it is an earlier value of that setting.
    pub location: String,
    /// The random ID of the object. Every registration has a new one.
    pub id: u64,
    /// What to do.
    pub operation: WitnessOperation,
    /// Whether the object is the witness already.
    pub purpose: WitnessPurpose,
}

/// What a request is for. A pair tests a new object while it uses the registered object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WitnessPurpose {
    /// The use of the registered object.
    Use,
    /// The test and the creation of a new object.
    Setup,
}

impl WitnessRequest {
    /// The name of the object at its location.
    #[must_use]
    pub fn object_name(&self) -> String {
        format!("witness-{:016x}", self.id)
    }
}

/// An operation of the carrier. Reads and swaps of one object must be linearizable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WitnessOperation {
    /// Returns the object.
    Read,
    /// Replaces the object if it has the expected version.
    Swap {
        /// The version to replace. With `None`, the object must not exist.
        expected: Option<Bytes>,
        /// The new content.
        bytes: Bytes,
    },
    /// Tests that both members reach the same carrier, and that it lets only one of several
    /// concurrent swaps succeed. Both members ask at about the same time, with the same ID.
    Verify {
        /// True at exactly one of the two members.
        is_first: bool,
    },
}

/// The carrier's answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WitnessAnswer {
    /// A read has found no object.
    Missing,
    /// A read has found the object.
    Found {
        /// An opaque version, which may be a hash of the content.
        version: Bytes,
        /// The content.
        bytes: Bytes,
    },
    /// This very swap has taken effect, and is durable.
    Written {
        /// The new version.
        version: Bytes,
    },
    /// The object did not have the expected version.
    Conflict,
    /// The carrier has passed the test.
    Verified,
    /// The test has shown that the carrier is unsafe.
    Refused,
    /// The request has failed, and its outcome is unknown.
    Failed,
}
