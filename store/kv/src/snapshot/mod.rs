//! The encoding of the whole replicated state.
//!
//! The encoding is canonical: two replicas at the same position write the same bytes, even if one
//! still has compacted versions in memory. The records come first, in the order of the history, as
//! they are in memory, so that writing and reading them is copying. Then come the keys in order,
//! each with the numbers of its records, so that the index is built without a search. A CRC-32C
//! ends it.
//!
//! ```text
//! magic 4 · format 1 · applied · revision · compacted + 1 · quota
//! alarms: count, (member, kind) · members: count, (node, attributes) · leases: count, (name, length, remaining)
//! records: count, (record as in the arena) · keys: count, (count, record numbers ascending) · CRC-32C of all before, 4
//! ```
//! A convergent store has format 2, with the marks of its last writes after the quota:
//! ```text
//! whose history · vector: count, (origin, deliveries, commands) · floor
//! keys' marks: count, (key, mark) · ranges' marks: count, (key, end, mark) · members' marks: count, (node, mark)
//! ```
//! A store that has applied exactly-once requests has format 3, with their table and its length
//! after the quota. A store that has ever had users has format 4: the same, with an empty table if
//! there were no such requests, and then users and roles, with their length. A mark is a clock and
//! an origin. Numbers are varints; the attributes carry their length. The input is not trusted:
//! lengths and counts are bounded by the bytes that are there, and every invariant of the store is
//! checked. Format 5 is in [`linked`](crate::linked). Format 6 is format 4, with the
//! [lineage](synod_core::Lineage) and its length after the users. Format 7 is format 6, whose
//! lineage may be empty, and then the [quotas](crate::quota) with their length.

mod marks;
mod read;
mod receive;
pub(crate) mod remains;
mod stream;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use synod_core::{Index, SavedLineage};

use crate::auth::{Auth, AuthState};
use crate::lease::Leases;
use crate::marks::Convergent;
use crate::mvcc::Mvcc;
use crate::once::Clients;
use crate::op::{Alarm, MemberAttributes};
use crate::quota::QuotaTable;
use crate::view::View;

pub(crate) const MAGIC: &[u8; 4] = b"SYKV";

/// The format of a store with a total order.
const FORMAT: u8 = 1;

/// The format of a convergent store.
const FORMAT_CONVERGENT: u8 = 2;

/// The format of a store with a total order that has applied exactly-once requests: see `once`.
const FORMAT_WISHES: u8 = 3;

/// The form of a store with a total order that has users: see `auth`.
const FORMAT_AUTH: u8 = 4;

/// The format that names the files of long values, around one of the others.
pub(crate) const FORMAT_LINKED: u8 = 5;

/// The format of a store whose history has an identity.
const FORMAT_LINEAGE: u8 = 6;
/// The format of a store that has ever had a quota for a prefix.
const FORMAT_QUOTAS: u8 = 7;

/// The CRC-32C at the end.
pub(crate) const CHECKSUM_BYTES: usize = 4;

/// The largest revision: beyond it, arithmetic on revisions could overflow.
pub(crate) const REVISION_MAX: i64 = i64::MAX / 4;

/// The replicated state at one moment, to be written on another thread.
#[derive(Clone, Debug)]
pub struct FrozenStore {
    pub(crate) view: View,
    pub(crate) leases: Vec<(i64, i64, i64)>,
    pub(crate) alarms: BTreeSet<Alarm>,
    pub(crate) members: BTreeMap<u64, MemberAttributes>,
    pub(crate) quota: u64,
    pub(crate) quotas: Option<QuotaTable>,
    pub(crate) applied: Index,
    pub(crate) lineage: Option<SavedLineage>,
    pub(crate) clients: Clients,
    pub(crate) auth: Arc<Auth>,
    pub(crate) convergent: Option<Convergent>,
}

impl FrozenStore {
    /// Reads every long value from the disk, and checks it.
    ///
    /// # Errors
    /// For the first block that cannot be read, or is damaged.
    pub fn verify_values(&self) -> io::Result<()> {
        self.view.arena.values.verify()
    }

    /// The position of the last command that it contains.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.applied
    }
}

/// A state that was read from a snapshot.
pub struct State {
    pub(crate) mvcc: Mvcc,
    pub(crate) leases: Leases,
    pub(crate) alarms: BTreeSet<Alarm>,
    pub(crate) members: BTreeMap<u64, MemberAttributes>,
    pub(crate) quota: u64,
    pub(crate) applied: Index,
    pub(crate) lineage: Option<SavedLineage>,
    pub(crate) clients: Clients,
    pub(crate) auth: AuthState,
    /// Whether the snapshot holds many values that a linked one would only name.
    pub(crate) can_be_linked: bool,
    /// The length and the checksum of the snapshot.
    pub(crate) origin: (u64, u32),
    pub(crate) convergent: Option<Convergent>,
}

pub(crate) fn bad(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("snapshot: {what}"))
}
