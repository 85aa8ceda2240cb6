//! The replicated part of leases: which exist, their time to live, and their keys.
//!
//! Expiry is not part of it: only the leader's clock decides that (`lessor`), and revokes the lease
//! through the log. A key's record contains its lease, so the keys of each lease are rebuilt from
//! the records when a snapshot is read.
//!
//! A deferred deletion of a range detaches its keys only as it writes their tombstones. Until then
//! they are *stale*: still in [`Lease::keys`], but skipped by [`Leases::keys_after`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use crate::arena::{Record, mix};
use crate::error::OpError;
use crate::interval::Interval;
use crate::op::LEASE_TTL_MAX;
use crate::weight::Weight;

/// A lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// The lease's time to live in seconds, as granted.
    pub ttl: i64,
    /// The remaining seconds at the last checkpoint; 0 if there was none since it was renewed.
    pub remaining: i64,
    /// The attached keys, in order. Includes deleted ones while
    /// [`Store::is_deleting`](crate::Store::is_deleting).
    pub keys: BTreeSet<Box<[u8]>>,
    /// The number of `keys`, and the size of their versions, so that a revocation need not read
    /// them.
    pub(crate) weight: Weight,
}

impl Lease {
    /// The elements of [`Lease::keys`] after `key`, in order.
    pub fn keys_after(&self, key: &[u8]) -> impl Iterator<Item = &[u8]> {
        self.keys.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded)).map(|key| &**key)
    }
}

/// All leases.
///
/// Invariant: a key is attached to at most one lease, which its current record names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases {
    leases: BTreeMap<i64, Lease>,
    /// The wrapping sum of the leases' digests. Their keys count in the digest of the records
    /// instead.
    digest: u64,
    /// The deferred deletions of ranges, oldest first.
    detaching: VecDeque<DetachingRange>,
    /// Leases that an imported history names in a key, but does not have.
    missing: BTreeSet<i64>,
}

/// A deleted range whose keys are not all detached yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DetachingRange {
    keys: Interval,
    /// Keys in the range that were put with a lease after the deletion, and so are not stale.
    newer: BTreeSet<Box<[u8]>>,
}

fn digest_of(id: i64, lease: &Lease) -> u64 {
    mix(mix(mix(id as u64).wrapping_add(lease.ttl as u64)).wrapping_add(lease.remaining as u64))
}

impl Leases {
    /// The lease with this ID.
    #[must_use]
    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// All leases, by ascending ID.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Lease)> {
        self.leases.iter().map(|(id, lease)| (*id, lease))
    }

    /// The leases after `id`, by ascending ID, for iteration in steps.
    pub fn after(&self, id: i64) -> impl Iterator<Item = (i64, &Lease)> {
        self.leases.range((Bound::Excluded(id), Bound::Unbounded)).map(|(id, lease)| (*id, lease))
    }

    /// Up to `count` lease IDs in ascending order: those after `last`, or the first ones if it is
    /// `None`.
    #[must_use]
    pub fn next_ids(&self, last: Option<i64>, count: usize) -> Vec<i64> {
        match last {
            Some(last) => self.after(last).map(|(id, _)| id).take(count).collect(),
            None => self.iter().map(|(id, _)| id).take(count).collect(),
        }
    }

    /// The ID, TTL and remaining seconds of each lease: what a snapshot stores.
    pub(crate) fn saved(&self) -> Vec<(i64, i64, i64)> {
        self.iter().map(|(id, lease)| (id, lease.ttl, lease.remaining)).collect()
    }

    /// The number of leases.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Whether there are no leases.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// A digest of all leases.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Creates a lease.
    ///
    /// # Errors
    /// The ID 0, a time to live above the maximum, an ID that is taken: in this order.
    pub(crate) fn grant(&mut self, id: i64, ttl: i64) -> Result<(), OpError> {
        self.check_grant(id, ttl)?;
        self.insert(id, Lease { ttl, ..Lease::default() });
        Ok(())
    }

    /// Checks whether a lease could be granted.
    pub(crate) fn check_grant(&self, id: i64, ttl: i64) -> Result<(), OpError> {
        // In a pair, 0 means "no lease".
        if id == 0 {
            return Err(OpError::LeaseNotFound);
        }
        if ttl > LEASE_TTL_MAX {
            return Err(OpError::LeaseTtlTooLarge);
        }
        if self.leases.contains_key(&id) {
            return Err(OpError::LeaseExists);
        }
        Ok(())
    }

    /// Adds a lease whose ID the caller has checked to be free.
    pub(crate) fn insert(&mut self, id: i64, lease: Lease) {
        self.digest = self.digest.wrapping_add(digest_of(id, &lease));
        let before = self.leases.insert(id, lease);
        assert!(before.is_none(), "the caller checked that the name is free");
    }

    /// Removes a lease; the caller must delete its keys.
    pub(crate) fn revoke(&mut self, id: i64) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        self.digest = self.digest.wrapping_sub(digest_of(id, &lease));
        Some(lease)
    }

    /// Stores the remaining seconds of a lease, and returns whether the lease exists.
    pub(crate) fn checkpoint(&mut self, id: i64, remaining: i64) -> bool {
        let Some(lease) = self.leases.get_mut(&id) else { return false };
        self.digest = self.digest.wrapping_sub(digest_of(id, lease));
        lease.remaining = remaining.clamp(0, lease.ttl.max(0));
        self.digest = self.digest.wrapping_add(digest_of(id, lease));
        true
    }

    /// The keys of a lease after `key`, in order; none if there is no such lease.
    pub fn keys_after<'a>(
        &'a self,
        id: i64,
        key: &[u8],
    ) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.get(id).map(|lease| self.attached(lease, Bound::Excluded(key))).into_iter().flatten()
    }

    /// The keys of a lease from a bound on, without stale ones.
    pub(crate) fn attached<'a>(
        &'a self,
        lease: &'a Lease,
        from: Bound<&[u8]>,
    ) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut keys = lease.keys.range::<[u8], _>((from, Bound::Unbounded));
        std::iter::from_fn(move || {
            loop {
                let key = &**keys.next()?;
                let Some(position) = self.stale_in(key) else { return Some(key) };
                // There may be millions of stale keys. Jumps to the next key that was attached
                // after the deletion, or else to the end of its range.
                let DetachingRange { keys: deleted, newer } = &self.detaching[position];
                let newer = newer.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded)).next();
                keys = match newer.or(deleted.to.as_ref()) {
                    Some(next) => {
                        lease.keys.range::<[u8], _>((Bound::Included(&**next), Bound::Unbounded))
                    }
                    None => Default::default(),
                };
            }
        })
    }

    /// The position of the first deletion that has made a lease's key stale.
    fn stale_in(&self, key: &[u8]) -> Option<usize> {
        self.detaching
            .iter()
            .position(|range| range.keys.contains(key) && !range.newer.contains(key))
    }

    /// The weight of a lease without its stale keys. Weighs the stale keys or the others, whichever
    /// are fewer.
    pub(crate) fn attached_weight(&self, lease: &Lease, weigh: impl Fn(&[u8]) -> Weight) -> Weight {
        let attached = || self.attached(lease, Bound::Unbounded);
        let stale = || {
            self.detaching.iter().enumerate().flat_map(|(position, range)| {
                let keys = lease.keys.range::<[u8], _>(range.keys.bounds()).map(|key| &**key);
                // Ranges may overlap, so a key counts only for the first one.
                keys.filter(move |key| self.stale_in(key) == Some(position))
            })
        };
        // `zip` stops with the shorter list, so the longer one is never walked to its end.
        let shorter_length = stale().zip(attached()).count();
        let attached_are_fewer = attached().nth(shorter_length).is_none();
        if attached_are_fewer {
            return attached().map(weigh).sum();
        }
        let mut weight = lease.weight;
        weight -= stale().map(weigh).sum();
        weight
    }

    /// Whether every existing key whose record names this lease was attached to it. That can be
    /// false only for an ID in `missing`.
    pub(crate) fn has_all_keys(&self, id: i64) -> bool {
        !self.missing.contains(&id)
    }

    /// Attaches the key of a new version to its lease, if it has one.
    #[inline]
    pub(crate) fn attach(&mut self, record: &Record<'_>) {
        let id = record.lease();
        if id == 0 {
            return;
        }
        let Some(lease) = self.leases.get_mut(&id) else {
            self.missing.insert(id);
            return;
        };
        let key = record.key();
        let is_new = lease.keys.insert(key.into());
        if is_new {
            lease.weight += Weight::of(record);
        }
        // Without this, the key would count as stale in a range that was deleted before its put.
        for detaching in self.detaching.iter_mut().filter(|range| range.keys.contains(key)) {
            detaching.newer.insert(key.into());
        }
    }

    /// Detaches the key of a version that is no longer current.
    #[inline]
    pub(crate) fn detach(&mut self, record: &Record<'_>) {
        let id = record.lease();
        if id == 0 {
            return;
        }
        let Some(lease) = self.leases.get_mut(&id) else { return };
        let was_attached = lease.keys.remove(record.key());
        if was_attached {
            lease.weight -= Weight::of(record);
        }
    }

    /// Updates the leases when `new` replaces a key's version `old`. As in etcd, a put with another
    /// lease moves the key, and a put without a lease detaches it.
    #[inline]
    pub(crate) fn replace(&mut self, old: &Record<'_>, new: &Record<'_>) {
        let id = old.lease();
        if id != new.lease() {
            self.detach(old);
            self.attach(new);
            return;
        }
        if id == 0 {
            return;
        }
        let Some(lease) = self.leases.get_mut(&id) else { return };
        // Only after an import can a key name a lease that it is not attached to.
        let is_attached = self.missing.is_empty() || lease.keys.contains(old.key());
        if is_attached {
            lease.weight += Weight::of(new);
            lease.weight -= Weight::of(old);
        }
    }

    /// Makes all keys of an interval stale, until [`Leases::end_detaching`].
    pub(crate) fn begin_detaching(&mut self, keys: Interval) {
        self.detaching.push_back(DetachingRange { keys, newer: BTreeSet::new() });
    }

    /// Forgets the oldest deleted range, once all its keys are detached.
    pub(crate) fn end_detaching(&mut self) {
        self.detaching.pop_front();
    }
}
