//! The encoding of the whole replicated state.
//!
//! The encoding is canonical: two replicas at the same position write the same bytes, even if one
//! still has compacted versions in memory. That does not hold for linked snapshots, which name a
//! member's own files, or for convergent stores. The records come first, in the order of the
//! history, as they are in memory, so that writing and reading them is copying. Then come the keys
//! in order, each with the numbers of its records, so that the index is built without a search. A
//! CRC-32C ends it.
//!
//! ```text
//! magic 4 · format 1 · applied · revision · compacted + 1 · quota · the sections of the format
//! alarms: count, (member, kind) · members: count, (node, attributes) · leases: count, (ID, TTL, remaining)
//! records: count, (record as in the arena) · keys: count, (count, record numbers ascending) · CRC-32C of all before, 4
//! ```
//!
//! A number after a field is its size in bytes. The other numbers are varints, and a member's
//! attributes begin with their length. `compacted + 1` is a sum, which stores "never compacted"
//! (-1) as 0.
//!
//! A store writes the lowest format that can hold its state. So an older release can read the
//! snapshot until the cluster uses a newer feature.
//!
//! | format | written by a store that | sections, each with its length |
//! |---|---|---|
//! | 1 | uses none of the features below | |
//! | 3 | has applied exactly-once requests | clients |
//! | 4 | has ever had users or roles | clients, users |
//! | 6 | has a [lineage](synod_core::Lineage) | clients, users, lineage |
//! | 7 | has ever had a [quota](crate::quota) | clients, users, lineage (may be empty), quotas |
//!
//! Format 5 wraps one of the others: see [`linked`](crate::linked). Format 2 is for a convergent
//! store. Its only section has the marks of the last writes, each a clock and an origin:
//!
//! ```text
//! whose history · vector: count, (origin, deliveries, commands) · floor
//! keys' marks: count, (key, mark) · ranges' marks: count, (key, end, mark) · members' marks: count, (node, mark)
//! ```
//!
//! The input is not trusted: lengths and counts are bounded by the bytes that are there, and every
//! invariant of the store is checked.
//!
//! Read `write` and `read` first; both use `stream`. `receive` handles a peer's snapshot, and
//! `remains` a damaged one.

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
const FORMAT_CLIENTS: u8 = 3;

/// The format of a store with a total order that has users: see `auth`.
const FORMAT_AUTH: u8 = 4;

/// The format that names the files of long values, around one of the others.
pub(crate) const FORMAT_LINKED: u8 = 5;

/// The format of a store with a lineage, by which members check that they have applied the same
/// commands.
const FORMAT_LINEAGE: u8 = 6;
/// The format of a store that has ever had a quota for a prefix.
const FORMAT_QUOTAS: u8 = 7;

/// Whether a format has the table of exactly-once requests.
fn has_clients(format: u8) -> bool {
    format == FORMAT_CLIENTS || has_users(format)
}

/// Whether a format has users and roles.
fn has_users(format: u8) -> bool {
    format == FORMAT_AUTH || has_lineage(format)
}

/// Whether a format has a section for the lineage.
fn has_lineage(format: u8) -> bool {
    format == FORMAT_LINEAGE || format == FORMAT_QUOTAS
}

/// The CRC-32C at the end.
pub(crate) const CHECKSUM_BYTES: usize = 4;

/// The largest revision: beyond it, arithmetic on revisions could overflow.
pub(crate) const REVISION_MAX: i64 = i64::MAX / 4;

/// The replicated state at one moment, to be written on another thread.
#[derive(Clone, Debug)]
pub struct FrozenStore {
    pub(crate) view: View,
    /// The ID, TTL and remaining seconds of each lease. Its keys follow from the records.
    pub(crate) leases: Vec<(i64, i64, i64)>,
    pub(crate) alarms: BTreeSet<Alarm>,
    pub(crate) members: BTreeMap<u64, MemberAttributes>,
    /// The limit of the whole store in bytes; 0 for no limit.
    pub(crate) quota: u64,
    /// The limits of prefixes; `None` if they were never used.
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

    /// The log position of the last command that the state contains.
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
    /// Whether the snapshot holds long values that this member now also has in its files. The store
    /// then asks for a new, linked snapshot, which only names them.
    pub(crate) can_be_linked: bool,
    /// Identifies the snapshot that this state was read from, or last saved as.
    pub(crate) origin: Fingerprint,
    pub(crate) convergent: Option<Convergent>,
}

/// The length and the checksum of a snapshot, by which it is recognized without being read again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fingerprint {
    bytes: u64,
    crc: u32,
}

/// The error for a snapshot whose content is invalid.
pub(crate) fn invalid(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("snapshot: {what}"))
}
