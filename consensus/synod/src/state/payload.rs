//! The payload of a proposal: a [`Header`] in the postcard format, and the application's commands.
//!
//! Commands that wait at the same time form one *group*, so that the protocol's work is shared
//! among them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_core::MemberAttributes;

use super::sessions::RequestId;
use crate::encoding::Format;

/// The memory that a waiting command takes beyond its bytes.
const COMMAND_OVERHEAD: usize = 64;

/// New variants go at the end.
#[derive(Serialize, Deserialize)]
pub(crate) enum Header {
    /// This and the next are followed by one command in the postcard format, for nodes of 0.2.
    Apply,
    ApplyOnce(RequestId),
    Noop,
    Publish(u64, Attributes),
    Forget(u64),
    Mark(u64),
    /// Followed by so many commands in the named format, each after its optional request ID and its
    /// length.
    Group {
        level: u64,
        count: u32,
    },
    /// Every node sends a digest of its state to the proposer, with this number.
    Compare(u64),
}

impl Header {
    pub(crate) fn with(&self, body: &[u8]) -> Bytes {
        let header = postcard::to_stdvec(self).expect("a header can be encoded");
        [&header, body].concat().into()
    }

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
    pub(crate) fn single(level: u64, id: Option<RequestId>, command: &[u8]) -> Bytes {
        let mut group = GroupBuilder { level, ..GroupBuilder::default() };
        group.push(id, command);
        group.payload()
    }

    pub(crate) fn push(&mut self, id: Option<RequestId>, command: &[u8]) {
        match (id, command.len()) {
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
    /// That of a single command in the postcard format.
    id: Option<RequestId>,
    body: Bytes,
}

impl Commands {
    /// `None` for a command of the node itself.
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

    pub(crate) fn of(payload: &Bytes) -> Option<Commands> {
        Header::split(payload).and_then(|(header, body)| Commands::new(&header, body))
    }

    /// The memory that they take while they wait.
    pub(crate) fn load(&self) -> usize {
        self.body.len() + (self.count + 2) * COMMAND_OVERHEAD
    }

    /// Each with its request ID. One that is cut off is empty, which no type decodes.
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
