//! The payload of a proposal: a [`Header`] in the postcard format, and the application's commands.
//!
//! Commands that wait at the same time form one *group*, so that the protocol's work is shared
//! among them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_core::MemberAttributes;

use crate::RequestId;
use crate::encoding::Format;

/// The bytes of memory that a waiting command takes in addition to its encoding.
const COMMAND_OVERHEAD: usize = 64;

/// The body of a [`Header::Compare`], by which peers know to use [`Format::Sorted`].
pub(crate) const FULLY_SORTED: &[u8] = &[1];

/// The part of a request ID that precedes its command.
type ClientAndSequence = (u64, u64);

/// The kind of a payload. Postcard stores a variant by its number, so new variants go at the end.
#[derive(Serialize, Deserialize)]
pub(crate) enum Header {
    /// One command in the postcard format follows. Only old logs have it.
    Apply,
    /// As `Apply`, for a command with a request ID.
    ApplyOnce(ClientAndSequence),
    Noop,
    /// Sets the attributes of the member with this ID. An [initial state](super::initial) may
    /// follow.
    Publish(u64, Attributes),
    /// Deletes the attributes of the member with this ID.
    Forget(u64),
    /// Adds a mark with this number to the cluster's [`Lineage`](synod_core::Lineage).
    Mark(u64),
    /// `count` commands in the named format follow, each after its optional request ID and its
    /// length. They need the feature level `level`. The `issued` number of each request ID comes
    /// after the last command, where an older member ignores it.
    Group {
        level: u64,
        count: u32,
    },
    /// Every node sends a digest of its state to the proposer, with this number.
    Compare(u64),
    /// The [guards](super::guards) begin.
    EnableGuards,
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
    /// What follows the last command.
    pub(crate) trailer: Vec<u8>,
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
            (id, length) => {
                let head = (id.map(|id| (id.client, id.sequence)), length);
                postcard::to_extend(&head, &mut self.body).expect("numbers can be encoded");
                if let Some(id) = id {
                    postcard::to_extend(&id.issued, &mut self.trailer).expect("it is a number");
                }
            }
        }
        self.body.extend_from_slice(command);
        self.count += 1;
    }

    pub(crate) fn payload(&self) -> Bytes {
        let header = Header::Group { level: self.level, count: self.count }.with(&[]);
        [&header[..], &self.body, &self.trailer].concat().into()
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
            Header::ApplyOnce((client, sequence)) => {
                Some(Commands { id: Some(RequestId { client, sequence, issued: 0 }), ..single })
            }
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
        // Only a group with a request ID has a trailer to look for.
        let mut trailer = None;
        (0..self.count).rev().map(move |later_commands| {
            if self.format == Format::Postcard {
                return (self.id, rest);
            }
            let (id, command) = take_command(&mut rest);
            let id = id.map(|(client, sequence)| {
                let trailer = trailer.get_or_insert_with(|| skip_commands(rest, later_commands));
                // A group that 0.6 has proposed has no trailer.
                let issued;
                (issued, *trailer) = postcard::take_from_bytes(trailer).unwrap_or_default();
                RequestId { client, sequence, issued }
            });
            (id, command)
        })
    }
}

#[inline]
fn take_command<'a>(rest: &mut &'a [u8]) -> (Option<ClientAndSequence>, &'a [u8]) {
    let command;
    (command, *rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    command
}

fn skip_commands(mut rest: &[u8], count: usize) -> &[u8] {
    for _ in 0..count {
        take_command(&mut rest);
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Logs store these bytes, and an older member reads all but the last two.
    #[test]
    fn the_encoding_of_a_group_never_changes() {
        let id = |client, issued| Some(RequestId { client, sequence: 2, issued });
        let commands = [(id(1, 30), &b"a"[..]), (None, b"b"), (id(3, 40), b"c")];
        let mut group = GroupBuilder::default();
        for (id, command) in commands {
            group.push(id, command);
        }
        let payload = group.payload();
        assert_eq!(
            payload[..],
            *b"\x06\x00\x03\x01\x01\x02\x01a\x00\x01b\x01\x03\x02\x01c\x1e\x28"
        );
        assert!(Commands::of(&payload).unwrap().iter().eq(commands));

        let old = Commands::of(&payload.slice(..payload.len() - 2)).unwrap();
        assert!(old.iter().map(|(id, _)| id).eq([id(1, 0), None, id(3, 0)]));
        assert_eq!(Header::EnableGuards.with(&[])[..], [8]);
    }
}
