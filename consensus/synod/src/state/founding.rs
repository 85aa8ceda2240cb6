//! How the log gets the [initial state](super::initial).
//!
//! A member publishes its attributes before it proposes a command. The first publication in the log
//! *founds* the state: its body describes the publisher's value. The other members let the creator of
//! the cluster publish first, whoever leads, because only the creator may have data.
//!
//! A small value is in the body itself. A large value precedes the publication in *parts*, each in
//! the body of an empty command, because one large command could cause an election. A publisher
//! may fail before its last part, so the log can have parts of several values.
//!
//! An old log may have a publication without a body, or with a checksum but no parts.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_core::{NodeId, mutant};
use synod_node::FoundingStep;

use super::initial::{Checksum, InitialState, OwnValue};
use super::mutants::Mutant;
use super::payload::Header;

/// The length of a part.
const PART_BYTES: usize = 1 << 20;

/// The body of a publication, in the postcard format. New variants go at the end.
#[derive(Serialize, Deserialize)]
enum Body<'a> {
    /// A snapshot of the value.
    Copy(&'a [u8]),
    /// The checksum of a snapshot in the sorted format. The [`PartHeader::copy`] of the value's
    /// parts follows, if the log has parts.
    Checksum(Checksum),
}

/// What precedes the bytes of a part, in the postcard format.
#[derive(Serialize, Deserialize)]
struct PartHeader {
    /// The checksum of the whole snapshot, which identifies it.
    copy: Checksum,
    /// The number of the snapshot's bytes before this part.
    offset: u64,
}

/// A publication has a body that a later release has written.
pub(super) struct UnknownBody;

/// Whose value becomes the initial state, as one member sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Creator {
    /// This member has created the cluster.
    Me,
    /// Another member has.
    Another,
    /// The directory records no creator, so the first leader's value counts. Without a leader, each
    /// voter may publish.
    #[default]
    Leader,
}

/// A member's knowledge while the log has yet to found the state.
pub(crate) struct Founding {
    me: NodeId,
    pub(crate) creator: Creator,
    /// Whether this member has created the cluster with data, which no other value may replace.
    pub(crate) has_import: bool,
    /// This process's value, with the checksum of its copy; `None` if its `snapshot` fails.
    own: Option<(OwnValue, Checksum)>,
    part_bytes: usize,
    /// The committed parts of each snapshot, from its beginning and without gaps.
    parts: BTreeMap<Checksum, Vec<Bytes>>,
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("numbers and bytes can be encoded")
}

impl Founding {
    pub(crate) fn new(me: NodeId, creator: Creator, own: Option<OwnValue>) -> Founding {
        let own = own.map(|own| {
            let copy = Checksum::of(&own.copy);
            (own, copy)
        });
        Founding {
            me,
            creator,
            has_import: false,
            own,
            part_bytes: PART_BYTES,
            parts: BTreeMap::new(),
        }
    }

    /// Lets the simulator divide a small value into so many parts. The checksum then matches no
    /// value, as for a hash map in JSON, so that it cannot hide a missing part.
    #[cfg(feature = "sim")]
    pub(crate) fn in_parts(mut self, count: usize) -> Founding {
        if let Some((own, _)) = &mut self.own {
            self.part_bytes = own.copy.len().div_ceil(count);
            own.sorted = Checksum { bytes: u64::MAX, sum: 0 };
        }
        self
    }

    pub(super) fn me(&self) -> NodeId {
        self.me
    }

    /// Whether the state machine could take a snapshot at the start.
    pub(super) fn has_own_value(&self) -> bool {
        self.own.is_some()
    }

    /// The number of a snapshot's bytes that are committed.
    fn received(&self, copy: Checksum) -> u64 {
        self.parts.get(&copy).into_iter().flatten().map(|part| part.len() as u64).sum()
    }

    /// What this member must do before it may publish.
    pub(super) fn step(&self, leader: Option<NodeId>) -> FoundingStep {
        let creator = self.creator;
        mutant!(LeaderFounds => let creator = Creator::Leader);
        let is_first =
            creator == Creator::Me || (creator == Creator::Leader && leader == Some(self.me));
        if !is_first {
            return FoundingStep::Wait;
        }
        let Some((own, copy)) = &self.own else { return FoundingStep::Publish };
        let offset = self.received(*copy);
        if own.copy.len() <= self.part_bytes || offset >= copy.bytes {
            return FoundingStep::Publish;
        }
        let rest = &own.copy[offset as usize..];
        let part = &rest[..rest.len().min(self.part_bytes)];
        let header = encode(&PartHeader { copy: *copy, offset });
        FoundingStep::Propose(Header::Noop.with(&[&header, part].concat()))
    }

    /// The body of this member's publication.
    pub(super) fn body(&self) -> Vec<u8> {
        match &self.own {
            None => Vec::new(),
            Some((own, _)) if own.copy.len() <= self.part_bytes => encode(&Body::Copy(&own.copy)),
            Some((own, copy)) => encode(&(Body::Checksum(own.sorted), copy)),
        }
    }

    /// Keeps the part in the body of a committed empty command, if it has one.
    pub(super) fn add_part(&mut self, body: &Bytes) {
        let Ok((PartHeader { copy, offset }, part)) = postcard::take_from_bytes(body) else {
            return;
        };
        // A part is proposed again after a timeout, and may then be committed twice.
        if offset == self.received(copy) {
            self.parts.entry(copy).or_default().push(body.slice_ref(part));
        }
    }

    /// The bodies of all parts so far, for a snapshot that replaces their commands.
    pub(super) fn saved_parts(&self) -> Vec<Vec<u8>> {
        let mut saved = Vec::new();
        mutant!(SnapshotDropsParts => return saved);
        for (copy, parts) in &self.parts {
            let mut offset = 0;
            for part in parts {
                saved.push([&encode(&PartHeader { copy: *copy, offset }), &part[..]].concat());
                offset += part.len() as u64;
            }
        }
        saved
    }

    /// Reads the body of the first publication; `None` if it has no body.
    pub(super) fn read_body(
        &self,
        publisher: NodeId,
        body: &Bytes,
    ) -> Result<Option<InitialState>, UnknownBody> {
        if body.is_empty() {
            return Ok(None);
        }
        let (sorted, rest) = match postcard::take_from_bytes(body).map_err(|_| UnknownBody)? {
            (Body::Copy(copy), _) => {
                return Ok(Some(InitialState::Copy(vec![body.slice_ref(copy)])));
            }
            (Body::Checksum(sorted), rest) => (sorted, rest),
        };
        // Parts are missing only after a snapshot of version 3 or lower, which stores none.
        let copy = postcard::from_bytes::<Checksum>(rest).ok();
        let complete = copy.filter(|copy| self.received(*copy) == copy.bytes);
        Ok(Some(match complete.and_then(|copy| self.parts.get(&copy)) {
            Some(parts) => InitialState::Copy(parts.clone()),
            None => InitialState::Checksum { sorted, is_own: publisher == self.me },
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);

    fn founder(copy: &'static [u8]) -> Founding {
        let own = OwnValue { copy: copy.into(), sorted: Checksum { bytes: 3, sum: 4 } };
        Founding { part_bytes: 2, ..Founding::new(ME, Creator::Me, Some(own)) }
    }

    fn next_part(founding: &Founding) -> Bytes {
        let FoundingStep::Propose(payload) = founding.step(Some(ME)) else { panic!("no part") };
        Header::split(&payload).unwrap().1
    }

    /// Logs store these bytes, so they must never change.
    #[test]
    fn the_encoding_never_changes() {
        assert_eq!(founder(&[7, 200]).body(), [0, 2, 7, 200]);
        let large = founder(b"123456789");
        let copy = [9, 0x83, 0xa5, 0x9a, 0x98, 0x0e];
        assert_eq!(large.body(), [&[1, 3, 4][..], &copy].concat());
        assert_eq!(next_part(&large), [&copy[..], &[0], b"12"].concat());
    }

    /// Repeated parts and those of another leader's value do not change the copy.
    #[test]
    fn parts_of_two_values_are_kept_apart() {
        let mut founding = founder(b"abc");
        let other = next_part(&founder(b"xyz"));
        for _ in 0..2 {
            let part = next_part(&founding);
            for body in [&part, &other, &part] {
                founding.add_part(body);
            }
        }
        assert_eq!(founding.step(Some(ME)), FoundingStep::Publish);
        assert_eq!(founding.step(Some(NodeId(2))), FoundingStep::Publish);
        founding.creator = Creator::Another;
        assert_eq!(founding.step(Some(ME)), FoundingStep::Wait);
        let read = founding.read_body(ME, &founding.body().into());
        assert!(matches!(read, Ok(Some(InitialState::Copy(parts))) if parts.concat() == b"abc"));
    }
}
