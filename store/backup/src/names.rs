//! Positions in a cluster's history, and the names of objects. A listing alone shows what can be
//! restored.
//!
//! ```text
//! CLUSTER/changes/INDEX_RUN_FROM_TO  the commands between two positions; INDEX has two levels of directories
//! CLUSTER/changes/INDEX_RUN_AT       a marker: the cluster has reached this position
//! CLUSTER/parts/RUN_AT_NONCE/NUMBER  the state at a position, in parts
//! CLUSTER/bases/RUN_AT_NONCE_BYTES   written after the last part
//! CLUSTER/bases/horizon-INDEX        earlier objects have expired
//! ```
//! `FROM`, `TO` and `AT` are positions, written `TIME-INDEX-REVISION-DIGEST`. Format 1, which
//! is only read, has `changes/GROUP/RUN_FROM_TO`, and one object
//! `head` instead of markers and horizons.

use synod_core::{Index, wire_enum, wire_struct};
use synod_kv::Store;

use crate::Timestamp;

pub(crate) const HEAD: &str = "head";
pub(crate) const BASES: &str = "bases";
pub(crate) const PARTS: &str = "parts";
pub(crate) const CHANGES: &str = "changes";

/// The size of a part of a base before compression.
pub(crate) const PART_BYTES: usize = 8 << 20;
/// In format 1, the changes of five minutes share a directory.
const GROUP_MS: u64 = 300_000;

/// The state of a store between two batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The log index of the last applied batch.
    pub(crate) index: Index,
    /// When the last batch was applied, by the clock of the member that uploaded it.
    pub time: Timestamp,
    /// The store's revision.
    pub revision: u64,
    /// [`Store::digest`], or 0 while a large deletion makes that expensive.
    pub(crate) digest: u64,
}

wire_struct!(Position { index, time, revision, digest });

impl Position {
    pub(crate) fn of(store: &Store, time: Timestamp) -> Position {
        let digest = if store.is_deleting() { 0 } else { store.digest() };
        Position { index: store.applied(), time, revision: store.revision().unsigned_abs(), digest }
    }

    /// Whether both describe the same state, whatever their times. A digest of 0 matches any other.
    pub(crate) fn matches(&self, other: &Position) -> bool {
        let digests_agree = self.digest == other.digest || self.digest == 0 || other.digest == 0;
        self.index == other.index && self.revision == other.revision && digests_agree
    }

    fn name(&self) -> String {
        format!("{}-{}-{}-{:x}", self.time.0, self.index.0, self.revision, self.digest)
    }

    pub(crate) fn parse(name: &str) -> Option<Position> {
        let [time, index, revision, digest] = name.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Position {
            index: Index(index.parse().ok()?),
            time: Timestamp(time.parse().ok()?),
            revision: revision.parse().ok()?,
            digest: u64::from_str_radix(digest, 16).ok()?,
        })
    }
}

/// A base, a sequence of changes, or a marker. Objects sort by log index, which no clock and no
/// deposed leader affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Object {
    /// The state that it leads to.
    pub(crate) to: Position,
    /// The number of the object's run: a sequence of objects without a gap, under one key. A gap or
    /// a new key begins a run with a higher number.
    pub(crate) run: u64,
    pub(crate) kind: Kind,
}

wire_struct!(Object { run, to, kind });

/// A state of the store, and an object from which it can be restored.
#[derive(Clone, Copy)]
pub(crate) struct StoredState {
    pub(crate) object: Object,
    pub(crate) position: Position,
}

/// The kind of an object. The order of the variants matters: of the objects that end in one state,
/// the base sorts last, so that a restore prefers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// An empty object, which shows that the cluster has reached its position.
    Marker,
    /// Changes of format 1.
    GroupedChanges { from: Position },
    /// The batches after the position `from`.
    Changes { from: Position },
    /// A whole state, of `bytes` before compression. The nonce keeps the parts of two attempts at
    /// the same position apart.
    Base { nonce: u64, bytes: u64 },
}

wire_enum!(Kind { 0 GroupedChanges { from }, 1 Base { nonce, bytes }, 2 Changes { from }, 3 Marker });

impl Object {
    pub(crate) fn is_base(&self) -> bool {
        matches!(self.kind, Kind::Base { .. })
    }

    /// The oldest state that it covers.
    pub(crate) fn start(&self) -> Position {
        match self.kind {
            Kind::Changes { from } | Kind::GroupedChanges { from } => from,
            Kind::Base { .. } | Kind::Marker => self.to,
        }
    }

    /// The newest state that the object covers.
    pub(crate) fn end(&self) -> StoredState {
        StoredState { object: *self, position: self.to }
    }

    /// Whether this object begins exactly where `earlier` ends, in the same run.
    pub(crate) fn continues(&self, earlier: &Object) -> bool {
        self.run == earlier.run && self.start() == earlier.to
    }

    pub(crate) fn name(&self) -> String {
        let run = self.run;
        let to = self.to.name();
        match self.kind {
            Kind::Marker => format!("{}_{run}_{to}", by_index(self.to.index)),
            Kind::Changes { from } => {
                format!("{}_{run}_{}_{to}", by_index(self.to.index), from.name())
            }
            Kind::GroupedChanges { from } => {
                format!("{}/{run}_{}_{to}", group(self.to.time), from.name())
            }
            Kind::Base { nonce, bytes } => format!("{BASES}/{run}_{to}_{nonce}_{bytes}"),
        }
    }

    /// Parses a name from a listing. `None` unless [`Object::name`] gives exactly that name back.
    pub(crate) fn parse(name: &str) -> Option<Object> {
        let (run, to, kind) = match name.split(['/', '_']).collect::<Vec<_>>()[..] {
            [CHANGES, _, _, _, run, to] => (run, to, Kind::Marker),
            [CHANGES, _, _, _, run, from, to] => {
                (run, to, Kind::Changes { from: Position::parse(from)? })
            }
            [CHANGES, _, run, from, to] => {
                (run, to, Kind::GroupedChanges { from: Position::parse(from)? })
            }
            [BASES, run, to, nonce, bytes] => {
                (run, to, Kind::Base { nonce: nonce.parse().ok()?, bytes: bytes.parse().ok()? })
            }
            _ => return None,
        };
        let object = Object { run: run.parse().ok()?, to: Position::parse(to)?, kind };
        // Changes must move forward, or a search for their predecessors might never end.
        let ascends =
            object.is_base() || kind == Kind::Marker || object.start().index < object.to.index;
        (ascends && object.name() == name).then_some(object)
    }

    /// The size of a base before compression; 0 for changes and markers.
    pub(crate) fn base_bytes(&self) -> u64 {
        if let Kind::Base { bytes, .. } = self.kind { bytes } else { 0 }
    }

    /// The directory of a base's parts.
    pub(crate) fn directory(&self) -> String {
        let nonce = if let Kind::Base { nonce, .. } = self.kind { nonce } else { 0 };
        format!("{PARTS}/{}_{}_{nonce}", self.run, self.to.name())
    }

    pub(crate) fn part(&self, number: u64) -> String {
        format!("{}/{number:06}", self.directory())
    }

    /// The names of a base's parts.
    pub(crate) fn parts(self) -> impl Iterator<Item = String> {
        (0..self.base_bytes().div_ceil(PART_BYTES as u64)).map(move |number| self.part(number))
    }
}

/// The start of the names of changes that end at this index. These names sort by index, and after
/// those of format 1.
pub(crate) fn by_index(Index(index): Index) -> String {
    format!(
        "{CHANGES}/i{:08}/{:04}/{:04}",
        index / 100_000_000,
        index / 10_000 % 10_000,
        index % 10_000
    )
}

pub(crate) fn horizon(index: Index) -> String {
    format!("{BASES}/horizon-{:016}", index.0)
}

pub(crate) fn parse_horizon(name: &str) -> Option<Index> {
    name.strip_prefix(BASES)?.strip_prefix("/horizon-")?.parse().ok().map(Index)
}

/// The directory of a part, and the position of its base.
pub(crate) fn parse_part(name: &str) -> Option<(&str, Position)> {
    let (directory, _number) = name.rsplit_once('/')?;
    let position = Position::parse(name.split('_').nth(1)?)?;
    Some((directory, position))
}

/// In format 1, the directory of the changes that end at this time. These names sort by time.
fn group(time: Timestamp) -> String {
    format!("{CHANGES}/{:013}", time.0 - time.0 % GROUP_MS)
}

/// A name just before `group(time)`, to start a listing after. SeaweedFS would skip the group's
/// directory if a listing started after that directory's own name.
pub(crate) fn before_group(time: Timestamp) -> String {
    format!("{CHANGES}/{:013}", (time.0 - time.0 % GROUP_MS).saturating_sub(1))
}

/// The body of format 1's `head`, which is never encrypted. It may lag behind the changes in its
/// tip's group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Format1Head {
    pub(crate) run: u64,
    /// Where the uploaded changes end.
    pub(crate) tip: Position,
    /// The ID of the run's key.
    pub(crate) key: Option<u64>,
    /// Objects from before this time have expired, and do not count as lost.
    pub(crate) horizon: Timestamp,
    /// The work of replaying the changes since the last base, in bytes.
    pub(crate) replay_bytes: u64,
}

wire_struct!(Format1Head { run, tip, key, horizon, replay_bytes });
