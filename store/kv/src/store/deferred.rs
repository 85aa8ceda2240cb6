//! Work that is done in small steps between commands: tombstones of large deletions (see
//! `deletion`), events for lagging watchers, and freeing memory. No reply depends on its progress.

use std::collections::{BTreeSet, VecDeque};

use synod_core::{Audience, Time};

use super::Store;
use super::cleanup_pace::CleanupPace;
use crate::error::OpError;
use crate::interval::{Interval, successor};
use crate::lease::Lease;
use crate::mutants::Mutant;
use crate::mvcc::Change;
use crate::op::OpReply;
use crate::tombstones::DELETED_AT_ONCE_MAX;
use crate::view::View;
use crate::weight::Weight;

type Keys = BTreeSet<Box<[u8]>>;

/// The store's part of deferred deletions.
#[derive(Debug)]
pub(super) struct Deferred {
    /// Keys that a deletion removes at once.
    pub(super) keys_max: usize,
    /// The remaining keys of each deferred revocation, oldest first.
    revoked: VecDeque<Keys>,
    /// Keys of revoked leases that only have to be freed.
    garbage: Vec<Keys>,
    pace: CleanupPace,
}

impl Default for Deferred {
    fn default() -> Deferred {
        Deferred {
            keys_max: DELETED_AT_ONCE_MAX,
            revoked: VecDeque::new(),
            garbage: Vec::new(),
            pace: CleanupPace::default(),
        }
    }
}

impl Deferred {
    /// The state that the deletions belong to was replaced.
    pub(super) fn abandon(&mut self) {
        self.garbage.extend(self.revoked.drain(..));
    }

    /// Frees up to `budget` keys.
    fn free(&mut self, budget: usize) {
        let Some(keys) = self.garbage.last_mut() else { return };
        (0..budget.clamp(1, keys.len().max(1))).for_each(|_| drop(keys.pop_first()));
        if keys.is_empty() {
            self.garbage.pop();
        }
    }
}

impl Store {
    /// Sets how many keys of one revision are handled in one step, by a deletion and for lagging
    /// watchers. Results do not depend on it; a small number lets tests reach the deferred work.
    pub fn limit_keys_at_once(&mut self, keys_max: usize) {
        self.deferred.keys_max = keys_max;
        self.hub.limit_versions_at_once(keys_max);
    }

    pub(super) fn lease_revoke(&mut self, id: i64) -> Result<OpReply, OpError> {
        let lease = self.leases.revoke(id).ok_or(OpError::LeaseNotFound)?;
        self.lessor.revoked(id);
        if Mutant::LeaseLeavesKeys.is_on() {
            return Ok(OpReply::LeaseRevoke);
        }
        if self.mvcc.view.defers(lease.weight, self.deferred.keys_max)
            && self.leases.has_all_keys(id)
        {
            self.defer_revocation(id, lease);
        } else {
            self.write(Audience::None, |writer| {
                lease.keys.iter().for_each(|key| writer.delete(key))
            });
        }
        Ok(OpReply::LeaseRevoke)
    }

    fn defer_revocation(&mut self, id: i64, lease: Lease) {
        let View { arena, index, .. } = &self.mvcc.view;
        let weigh = |key: &[u8]| {
            Weight::of(&arena.record(index.get(arena, key).expect("a lease's key").head))
        };
        let weight = self.leases.attached_weight(&lease, weigh);
        let (Some(first), Some(last), 1..) = (lease.keys.first(), lease.keys.last(), weight.keys)
        else {
            return self.deferred.garbage.push(lease.keys);
        };
        let keys = Interval { from: first.clone(), to: Some(successor(last)) };
        self.deferred.revoked.push_back(lease.keys);
        self.write(Audience::None, |writer| writer.defer(keys, id, weight));
    }

    /// Passes the write that was just applied to the watchers. Those that a deferred deletion
    /// concerns get the whole revision from the history, once it is there.
    pub(super) fn publish(&mut self, changes: &[Change]) {
        let view = &self.mvcc.view;
        for deletion in view.deletions.iter().rev().take_while(|it| it.rev.main == view.revision) {
            let of_lease = self.deferred.revoked.back().filter(|_| deletion.lease != 0);
            self.hub.hold(view, |watched| match of_lease {
                Some(keys) => keys.range::<[u8], _>(watched.bounds()).next().is_some(),
                None => deletion.keys.overlaps(watched),
            });
        }
        self.hub.publish(view, changes);
    }

    /// One step of the oldest deferred deletion.
    fn write_tombstones(&mut self, budget: usize) {
        let Some(lease) = self.mvcc.view.deletions.front().map(|deletion| deletion.lease) else {
            return;
        };
        let before = self.mvcc.view.deletions.len();
        let candidates = self.deferred.revoked.front_mut().filter(|_| lease != 0);
        self.mvcc.write_tombstones(budget, candidates, |deleted| {
            if lease == 0 {
                self.leases.detach(deleted);
            }
        });
        self.hub.extend_hold();
        match (self.mvcc.view.deletions.len() < before, lease) {
            (false, _) => {}
            (true, 0) => self.leases.end_detaching(),
            (true, _) => self.deferred.garbage.extend(self.deferred.revoked.pop_front()),
        }
    }

    /// Sends events to watchers that lag behind, reading about `budget` versions. Returns true if
    /// there is more to do.
    pub fn catch_up(&mut self, budget: usize) -> bool {
        if self.hub.is_lagging() {
            // They may wait for these.
            self.write_tombstones(budget);
        }
        self.hub.catch_up(&self.mvcc.view, budget)
    }

    /// Completes large deletions and frees compacted versions: one step that reads `budget` keys,
    /// or moves about a megabyte at most. Returns true if there is more to do. No reply depends on
    /// it.
    pub fn scrub(&mut self, budget: usize) -> bool {
        if self.is_deleting() {
            self.write_tombstones(budget);
        } else if !self.deferred.garbage.is_empty() {
            self.deferred.free(budget);
        } else if !self.hub.pins_history() {
            self.scrub.step(&mut self.mvcc, budget);
        } else if !self.scrub.is_idle() {
            self.hub.catch_up(&self.mvcc.view, budget);
        }
        self.is_scrubbing()
    }

    /// As [`Store::scrub`], but returns false during a pause. There is none if watchers wait for
    /// tombstones, or if the next compaction has come already.
    pub(super) fn scrub_paced(&mut self, now: Time, budget: usize) -> bool {
        if self.scrub.is_idle() || self.scrub.is_behind() || self.is_deleting() {
            self.deferred.pace = CleanupPace::default();
        } else if !self.deferred.pace.allows_step(now, self.mvcc.view.revision) {
            return false;
        }
        self.scrub(budget)
    }

    /// Whether [`Store::scrub`] has work to do.
    #[must_use]
    pub fn is_scrubbing(&self) -> bool {
        self.is_deleting() || !self.deferred.garbage.is_empty() || !self.scrub.is_idle()
    }

    /// Whether tombstones of a large deletion are still to be written. [`Store::digest`] is
    /// expensive until they are.
    #[must_use]
    pub fn is_deleting(&self) -> bool {
        !self.mvcc.view.deletions.is_empty()
    }
}
