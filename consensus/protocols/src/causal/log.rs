//! The log of casts (broadcast batches of writes), in the order in which this replica delivers
//! them.
//!
//! Casts are kept for two reasons: those after the newest snapshot are delivered again after a
//! restart, and those that some member may lack are resent. Before them is the base: the deliveries
//! that only the state contains. A member that lacks any of those gets a snapshot.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_core::{Index, Lsn, NodeId, Time, Vector, batch_bytes};

use super::membership::Membership;
use super::message::{Body, Cast};

/// A kept cast.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) cast: Arc<Cast>,
    /// The cast's log record; zero if the cast was recovered, and so is durable.
    pub(super) lsn: Lsn,
    /// When the cast was accepted or recovered. It is not resent until some time after that.
    pub(super) since: Time,
}

/// A summary of a prefix of the deliveries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Prefix {
    /// The number of casts of each origin.
    pub(super) vector: Vector,
    /// The highest clock of these casts.
    pub(super) clock: u64,
    /// The members after these casts.
    pub(super) members: Membership,
}

impl Prefix {
    /// The number of deliveries, which is their position in any replica's sequence.
    pub(super) fn at(&self) -> Index {
        Index(self.vector.total())
    }

    /// Extends the prefix by one cast.
    pub(super) fn push(&mut self, cast: &Cast) {
        self.vector.raise(cast.origin, cast.number);
        self.clock = self.clock.max(cast.last_clock());
        if let Body::Members(members) = &cast.body {
            self.members.join(members);
        }
    }

    /// Whether the cast is included.
    pub(super) fn holds(&self, origin: NodeId, number: u64) -> bool {
        self.vector.get(origin) >= number
    }
}

/// The kept casts.
///
/// Invariant: entry `i` is the delivery at `base.at() + 1 + i`; each origin's numbers follow one
/// another without gaps, from the base on.
#[derive(Clone, Debug)]
pub(super) struct Log {
    base: Prefix,
    entries: VecDeque<Entry>,
    /// The vector clock of the base and all entries together.
    accepted: Vector,
    bytes: usize,
}

/// The approximate size of a cast in memory, in bytes.
pub(super) fn bytes_of(cast: &Cast) -> usize {
    match &cast.body {
        Body::Batch(batch) => batch_bytes(batch),
        Body::Members(_) => 256,
    }
}

impl Log {
    pub(super) fn new(base: Prefix) -> Log {
        Log { accepted: base.vector.clone(), base, entries: VecDeque::new(), bytes: 0 }
    }

    pub(super) fn base(&self) -> &Prefix {
        &self.base
    }

    /// The number of casts of each origin that were accepted so far, including those in the base.
    pub(super) fn accepted(&self) -> &Vector {
        &self.accepted
    }

    /// The position of the last cast.
    pub(super) fn last(&self) -> Index {
        Index(self.base.at().0 + self.entries.len() as u64)
    }

    /// The size of all kept casts, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends a cast, which must be the next one of its origin.
    pub(super) fn push(&mut self, entry: Entry) {
        let cast = &entry.cast;
        assert_eq!(
            cast.number,
            self.accepted.get(cast.origin) + 1,
            "the casts of {:?} are accepted in their order, without gaps",
            cast.origin
        );
        self.accepted.raise(cast.origin, cast.number);
        self.bytes += bytes_of(cast);
        self.entries.push_back(entry);
    }

    /// The cast at a position.
    pub(super) fn get(&self, at: Index) -> Option<&Entry> {
        let place = at.0.checked_sub(self.base.at().0 + 1)?;
        self.entries.get(usize::try_from(place).ok()?)
    }

    /// The kept casts after a position.
    pub(super) fn after(&self, at: Index) -> impl Iterator<Item = (Index, &Entry)> {
        let first = self.base.at().0;
        let skip = usize::try_from(at.0.saturating_sub(first)).unwrap_or(usize::MAX);
        self.entries
            .iter()
            .enumerate()
            .skip(skip)
            .map(move |(i, entry)| (Index(first + 1 + i as u64), entry))
    }

    /// All kept casts.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// The summary of the prefix that ends at a position at or after the base.
    pub(super) fn past_at(&self, at: Index) -> Prefix {
        assert!(at >= self.base.at() && at <= self.last(), "{at:?} lies outside of the log");
        let mut past = self.base.clone();
        for entry in self.entries.iter().take((at.0 - self.base.at().0) as usize) {
            past.push(&entry.cast);
        }
        past
    }

    /// Drops the first cast from memory, and adds it to the summary in the base.
    pub(super) fn forget_first(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= bytes_of(&entry.cast);
            self.base.push(&entry.cast);
        }
    }

    /// Makes the deliveries of a snapshot the base. Casts that the snapshot lacks stay in their
    /// order, but get new positions.
    ///
    /// That order still respects causality: every dependency is in the snapshot, or stays before
    /// its cast.
    pub(super) fn rebase(&mut self, base: Prefix) {
        let entries = std::mem::take(&mut self.entries);
        *self = Log::new(base);
        for entry in entries {
            if !self.base.holds(entry.cast.origin, entry.cast.number) {
                self.push(entry);
            }
        }
    }
}
