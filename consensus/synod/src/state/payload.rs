//! The payload of a proposal: a [`Header`] in the postcard format, and the application's commands.
//!
//! Commands that wait at the same time form one *group*, so that the protocol's work is shared
//! among them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_core::MemberAttributes;

use super::sessions::RequestId;
use crate::encoding::Format;

/// The bytes of memory that a waiting command takes in addition to its encoding.
const COMMAND_OVERHEAD: usize = 64;

/// The body of a [`Header::Compare`], by which peers know to use [`Format::Sorted`].
pub(crate) const FULLY_SORTED: &[u8] = &[1];

/// The kind of a payload. Postcard stores a variant by its number, so new variants go at the end.
#[derive(Serialize, Deserialize)]
pub(crate) enum Header {
    /// One command in the postcard format follows. Only old logs have it.
    Apply,
    /// As `Apply`, for a command with a request ID.
    ApplyOnce(RequestId),
    Noop,
    /// Sets the attributes of the member with this ID. An [initial state](super::initial) may
    /// follow.
    Publish(u64, Attributes),
    /// Deletes the attributes of the member with this ID.
    Forget(u64),
    /// Adds a mark with this number to the cluster's [`Lineage`](synod_core::Lineage).
    Mark(u64),
    /// `count` commands in the named format follow, each after its optional request ID and its
    /// length. They need the feature level `level`.
    Group {
        level: u64,
        count: u32,
    },
    /// Every node sends a digest of its state to the proposer, with this number.
    Compare(u64),
}

impl Header {
    /// Returns the payload that consists of this header and `body`.
    pub(crate) fn with(&self, body: &[u8]) -> Bytes {
        let header = postcard::to_vec(self).expect("a header can be encoded");
        [&header, body].concat().into()
    }

    /// Splits a payload into header and body. Returns `None` if this release cannot read the
    /// header.
    pub(crate) fn split(payload: &Bytes) -> Option<(Header, Bytes)> {
        let (header, body) = postcard::take_from_bytes(payload).ok()?;
        Some((header, payload.slice_ref(body)))
    }
}

/// A member's name, client URLs and peer URLs.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Attributes(String, Vec<String>, Vec<String>);

impl From<MemberAttributes> for Attributes {
    fn from(MemberAttributes { name, client_urls, peer_urls }: MemberAttributes) -> Self {
        Attributes(name, client_urls, peer_urls)
    }
}

impl From<Attributes> for MemberAttributes {
    fn from(Attributes(name, client_urls, peer_urls): Attributes) -> Self {
        MemberAttributes { name, client_urls, peer_urls }
    }
}

/// A group that is being filled.
#[derive(Default)]
pub(crate) struct GroupBuilder {
    pub(crate) level: u64,
    pub(crate) count: u32,
    pub(crate) body: Vec<u8>,
}

impl GroupBuilder {
    /// Returns the payload of a group with one command.
    pub(crate) fn single(level: u64, id: Option<RequestId>, command: &[u8]) -> Bytes {
        let mut group = GroupBuilder { level, ..GroupBuilder::default() };
        group.push(id, command);
        group.payload()
    }

    /// Appends an encoded command, after its request ID and its length.
    pub(crate) fn push(&mut self, id: Option<RequestId>, command: &[u8]) {
        match (id, command.len()) {
            // The common case, as postcard encodes it: a zero for `None`, and a one-byte length.
            (None, short @ ..0x80) => self.body.extend_from_slice(&[0, short as u8]),
            head => self
                .body
                .extend_from_slice(postcard::to_slice(&head, &mut [0; 32]).expect("it fits")),
        }
        self.body.extend_from_slice(command);
        self.count += 1;
    }

    pub(crate) fn payload(&self) -> Bytes {
        Header::Group { level: self.level, count: self.count }.with(&self.body)
    }
}

/// The application's commands in one payload.
pub(crate) struct Commands {
    pub(crate) format: Format,
    /// The feature level that they need.
    pub(crate) level: u64,
    pub(crate) count: usize,
    /// The request ID of a single command in the postcard format. A group has its IDs in `body`.
    id: Option<RequestId>,
    body: Bytes,
}

impl Commands {
    /// Returns `None` if the header is that of one of the node's own commands, such as `Publish`.
    pub(crate) fn new(header: &Header, body: Bytes) -> Option<Commands> {
        let single = Commands { format: Format::Postcard, level: 0, count: 1, id: None, body };
        match *header {
            Header::Apply => Some(single),
            Header::ApplyOnce(id) => Some(Commands { id: Some(id), ..single }),
            Header::Group { level, count } => {
                Some(Commands { format: Format::Named, level, count: count as usize, ..single })
            }
            _ => None,
        }
    }

    /// Parses a payload. Returns `None` for one of the node's own commands, and for an unknown
    /// header.
    pub(crate) fn of(payload: &Bytes) -> Option<Commands> {
        Header::split(payload).and_then(|(header, body)| Commands::new(&header, body))
    }

    /// Estimates the memory that the commands take while they wait, in bytes. The proposal itself
    /// counts as two more commands.
    pub(crate) fn load(&self) -> usize {
        self.body.len() + (self.count + 2) * COMMAND_OVERHEAD
    }

    /// Yields the request ID and the encoding of each command. A truncated command is yielded as
    /// empty bytes, which no type decodes.
    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Option<RequestId>, &[u8])> {
        let mut rest = &self.body[..];
        (0..self.count).map(move |_| {
            if self.format == Format::Postcard {
                return (self.id, rest);
            }
            let command;
            (command, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
            command
        })
    }
}
