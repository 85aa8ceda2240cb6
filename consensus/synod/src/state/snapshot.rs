//! The format of a node's snapshots: a [`SnapshotHead`] in the postcard format, and then what the
//! application has written.
//!
//! The first line names the version. Versions 1 and 2 are only read: their head has the members and
//! the sessions, and in version 2 the lineage before them. Version 3 has the length of its head
//! after the first line. Version 4 is written only while a large initial state is
//! [being sent](super::founding): its head begins with the parts so far. Version 5 is written
//! once the cluster uses the [guards](super::guards): the sessions' checksums precede the parts.

use std::io::{self, Read};

use serde::{Deserialize, Serialize};
use synod_core::SnapshotRef;

use super::payload::Attributes;
use super::position::Position;
use super::sessions::Sessions;
use crate::encoding::{PostcardError, postcard_failure};

const MAGIC_1: &[u8] = b"synod-state 1\n";
const MAGIC_2: &[u8] = b"synod-state 2\n";
const MAGIC_3: &[u8] = b"synod-state 3\n";
const MAGIC_4: &[u8] = b"synod-state 4\n";
const MAGIC_5: &[u8] = b"synod-state 5\n";

/// The part of the state that the protocol's thread keeps.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct ClusterPart {
    /// The encoded identity of the cluster's history, if it has one.
    pub(crate) lineage: Option<Vec<u8>>,
    pub(crate) members: Vec<(u64, Attributes)>,
    /// Whether the named format is in use.
    pub(crate) is_named: bool,
    /// The parts of initial states, which versions 4 and 5 store.
    #[serde(skip)]
    pub(crate) parts: Vec<Vec<u8>>,
}

/// The part that the applier keeps.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct AppliedPart {
    pub(crate) sessions: Sessions,
    /// The highest feature level of a command so far.
    pub(crate) level: u64,
    /// The position of the application's state, which may be ahead of the rest of the snapshot.
    pub(crate) position: Position,
}

/// Everything in a snapshot except the application's state.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub(crate) cluster: ClusterPart,
    pub(crate) applied: AppliedPart,
    /// False if the application's state is in its own files.
    pub(crate) has_state: bool,
}

fn postcard(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("a head can be encoded")
}

impl SnapshotHead {
    /// Encodes the lowest version from 3 on that holds the head.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let sessions = &self.applied.sessions;
        let (magic, head) = match &self.cluster.parts[..] {
            parts if sessions.has_guards => {
                (MAGIC_5, postcard(&(sessions.checksums(), parts, self)))
            }
            [] => (MAGIC_3, postcard(self)),
            parts => (MAGIC_4, postcard(&(parts, self))),
        };
        [magic, &(head.len() as u64).to_le_bytes(), &head].concat()
    }

    /// Returns the head, and the application's part.
    pub(crate) fn read(snapshot: &SnapshotRef) -> io::Result<(SnapshotHead, SnapshotReader)> {
        let mut reader = SnapshotReader { snapshot: snapshot.clone(), offset: 0, error: None };
        let mut magic = [0; MAGIC_3.len()];
        reader.read_exact(&mut magic)?;
        // Versions 1 and 2 store no length, so the whole snapshot is read to parse their head.
        let mut length = [0xff; 8];
        match &magic[..] {
            MAGIC_3 | MAGIC_4 | MAGIC_5 => reader.read_exact(&mut length)?,
            MAGIC_1 | MAGIC_2 => {}
            _ => {
                let why = "it was written by another program, or by a later release of Synod";
                return Err(io::Error::new(io::ErrorKind::Unsupported, why));
            }
        }
        let bytes = snapshot
            .read(reader.offset, u64::from_le_bytes(length).try_into().unwrap_or(usize::MAX))?;
        let (head, rest) = SnapshotHead::parse(&magic, &bytes, snapshot.at.0).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, postcard_failure(&error))
        })?;
        reader.offset += (bytes.len() - rest.len()) as u64;
        Ok((head, reader))
    }

    /// Decodes the head of the snapshot at `index`, and returns the bytes after it.
    fn parse<'a>(
        magic: &[u8],
        bytes: &'a [u8],
        index: u64,
    ) -> Result<(SnapshotHead, &'a [u8]), PostcardError> {
        let (lineage, rest) = match magic {
            MAGIC_5 => {
                let ((checksums, parts, mut head), rest) =
                    postcard::take_from_bytes::<(_, _, SnapshotHead)>(bytes)?;
                head.cluster.parts = parts;
                head.applied.sessions.has_guards = true;
                head.applied.sessions.set_checksums(checksums);
                return Ok((head, rest));
            }
            MAGIC_4 => {
                let ((parts, mut head), rest) =
                    postcard::take_from_bytes::<(_, SnapshotHead)>(bytes)?;
                head.cluster.parts = parts;
                return Ok((head, rest));
            }
            MAGIC_3 => return postcard::take_from_bytes(bytes),
            MAGIC_2 => {
                postcard::take_from_bytes(bytes).map(|(lineage, rest)| (Some(lineage), rest))?
            }
            _ => (None, bytes),
        };
        let ((members, sessions), rest) = postcard::take_from_bytes(rest)?;
        let cluster = ClusterPart { lineage, members, ..ClusterPart::default() };
        // These versions store no position. This one comes after every command at `index`.
        let position = Position { index, part: u64::MAX, digest: 0 };
        let applied = AppliedPart { sessions, level: 0, position };
        Ok((SnapshotHead { cluster, applied, has_state: true }, rest))
    }
}

/// Reads a snapshot as a stream.
pub(crate) struct SnapshotReader {
    snapshot: SnapshotRef,
    offset: u64,
    /// The disk's error, which must not be blamed on the application, or be ignored by it.
    pub(crate) error: Option<io::Error>,
}

impl Read for SnapshotReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (self.snapshot.bytes - self.offset).min(buffer.len() as u64) as usize;
        let read = self.snapshot.source.read_at(self.offset, &mut buffer[..length]);
        read.inspect_err(|error| {
            self.error = Some(io::Error::new(error.kind(), error.to_string()))
        })?;
        self.offset += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use synod_core::Index;

    use super::*;

    /// Versions 1 and 2 have no length, and the application's part follows their sessions.
    #[test]
    fn versions_1_and_2_are_read() {
        let members = b"\x01\x07\x01n\x01\x01c\x01\x01p";
        for (start, lineage) in
            [(&b"synod-state 1\n"[..], None), (b"synod-state 2\n\x02\x08\x09", Some(vec![8, 9]))]
        {
            let bytes = [start, members, &postcard(&Sessions::default()), b"state"].concat();
            let snapshot = SnapshotRef::in_memory(Index(5), bytes.into());
            let (head, rest) = SnapshotHead::read(&snapshot).unwrap();
            assert_eq!((head.cluster.lineage, head.cluster.members[0].0), (lineage, 7));
            assert_eq!((head.applied.position.index, head.cluster.is_named), (5, false));
            assert_eq!(io::read_to_string(rest).unwrap(), "state");
        }
    }

    /// The bytes of version 5 stay readable, and give the sessions their guards back.
    #[test]
    fn version_5_has_the_checksums_before_the_head_of_version_4() {
        let mut applied = AppliedPart::default();
        applied.sessions.record("1-2".parse().unwrap(), 9);
        applied.sessions.has_guards = true;
        let head = SnapshotHead { cluster: ClusterPart::default(), applied, has_state: true };
        let rest = postcard(&head);
        let length = (rest.len() as u64 + 4).to_le_bytes();
        let bytes = [&b"synod-state 5\n"[..], &length, &[1, 1, 9, 0], &rest].concat();
        assert_eq!(head.to_bytes(), bytes);
        let read = SnapshotHead::read(&SnapshotRef::in_memory(Index(1), bytes.into())).unwrap().0;
        let sessions = read.applied.sessions;
        assert!(sessions.has_guards && sessions.checksums() == [Some(9)]);
    }

    /// Only a head with parts has version 4, whose bytes stay readable.
    #[test]
    fn version_4_has_the_parts_before_the_head_of_version_3() {
        let cluster = ClusterPart::default();
        let mut head = SnapshotHead { cluster, applied: AppliedPart::default(), has_state: true };
        let rest = postcard(&head);
        assert!(head.to_bytes().starts_with(b"synod-state 3\n"));

        head.cluster.parts = vec![vec![7, 200]];
        let length = (rest.len() as u64 + 4).to_le_bytes();
        let bytes = [&b"synod-state 4\n"[..], &length, &[1, 2, 7, 200], &rest].concat();
        assert_eq!(head.to_bytes(), bytes);
        let read = SnapshotHead::read(&SnapshotRef::in_memory(Index(1), bytes.into())).unwrap().0;
        assert_eq!(read.cluster.parts, head.cluster.parts);
    }
}
