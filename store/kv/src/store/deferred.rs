//! Work that is done in small steps between commands: tombstones of large deletions (see
//! `deletion`), events for lagging watchers, and freeing memory. No reply depends on its progress.

use std::collections::{BTreeSet, VecDeque};

use synod_core::{Audience, Time, mutant};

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
///
/// Invariant: `revoked` has one entry for each of the view's deletions that names a lease (lease 0
/// means the deletion of a range), in the same order.
#[derive(Debug)]
pub(super) struct DeferredWork {
    /// The number of keys above which a deletion is deferred.
    pub(super) keys_max: usize,
    /// The remaining keys of each deferred revocation, oldest first.
    revoked: VecDeque<Keys>,
    /// Keys of revoked leases that only have to be freed. Dropping a large set at once would stall
    /// the event loop.
    garbage: Vec<Keys>,
    pace: CleanupPace,
}

impl Default for DeferredWork {
    fn default() -> DeferredWork {
        DeferredWork {
            keys_max: DELETED_AT_ONCE_MAX,
            revoked: VecDeque::new(),
            garbage: Vec::new(),
            pace: CleanupPace::default(),
        }
    }
}

impl DeferredWork {
    /// Gives up the revocations in progress, because a snapshot has replaced their state.
    pub(super) fn abandon(&mut self) {
        self.garbage.extend(self.revoked.drain(..));
    }

    /// Frees up to `budget` keys.
    fn free(&mut self, budget: usize) {
        let Some(keys) = self.garbage.last_mut() else { return };
        for _ in 0..budget.max(1).min(keys.len()) {
            keys.pop_first();
        }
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

    /// Removes a lease. As in etcd, its keys are deleted in sorted order, all at one revision.
    pub(super) fn lease_revoke(&mut self, id: i64) -> Result<OpReply, OpError> {
        let lease = self.leases.revoke(id).ok_or(OpError::LeaseNotFound)?;
        self.lessor.revoked(id);
        self.counts.count_revocation(lease.weight.keys);
        mutant!(LeaseLeavesKeys => return Ok(OpReply::LeaseRevoke));
        let is_large = self.mvcc.view.defers(lease.weight, self.deferred.keys_max);
        // A deferred deletion hides keys by the lease in their records. After an import, it could
        // hide a key that names this lease but is not attached to it.
        if is_large && self.leases.has_all_keys(id) {
            self.defer_revocation(id, lease);
        } else {
            self.write(Audience::None, |writer| {
                for key in &lease.keys {
                    writer.delete(key);
                }
            });
        }
        Ok(OpReply::LeaseRevoke)
    }

    /// Deletes the keys of a revoked lease, and leaves their tombstones to later steps.
    fn defer_revocation(&mut self, id: i64, lease: Lease) {
        let View { arena, index, .. } = &self.mvcc.view;
        let weigh = |key: &[u8]| {
            Weight::of(&arena.record(index.get(arena, key).expect("a lease's key").head))
        };
        let weight = self.leases.attached_weight(&lease, weigh);
        let keys = match (lease.keys.first(), lease.keys.last()) {
            (Some(first), Some(last)) if weight.keys > 0 => {
                Interval { from: first.clone(), to: Some(successor(last)) }
            }
            // Deferred deletions of ranges have removed all its keys, so there is no new revision.
            _ => {
                self.deferred.garbage.push(lease.keys);
                return;
            }
        };
        self.deferred.revoked.push_back(lease.keys);
        self.write(Audience::None, |writer| writer.defer(keys, id, weight));
    }

    /// Passes the write that was just applied to the watchers. A deferred deletion has no events
    /// yet, so the watchers of its keys are held back. They get the whole revision from the history
    /// once its tombstones are written.
    pub(super) fn publish(&mut self, changes: &[Change]) {
        let view = &self.mvcc.view;
        let newest_first = view.deletions.iter().rev();
        for deletion in newest_first.take_while(|deletion| deletion.rev.main == view.revision) {
            // The interval of a revocation also spans keys of other leases, so its own keys decide.
            let lease_keys = if deletion.lease == 0 { None } else { self.deferred.revoked.back() };
            self.hub.hold(view, |watched| match lease_keys {
                Some(keys) => keys.range::<[u8], _>(watched.bounds()).next().is_some(),
                None => deletion.keys.overlaps(watched),
            });
        }
        self.hub.publish(view, changes);
    }

    /// Writes the next tombstones of the oldest deferred deletion, visiting at most `budget` keys.
    fn write_tombstones(&mut self, budget: usize) {
        let Some(deletion) = self.mvcc.view.deletions.front() else { return };
        let is_revocation = deletion.lease != 0;
        let deletions_before = self.mvcc.view.deletions.len();
        let lease_keys = if is_revocation { self.deferred.revoked.front_mut() } else { None };
        self.mvcc.write_tombstones(budget, lease_keys, |deleted| {
            // A revoked lease is gone, so its keys need not be detached.
            if !is_revocation {
                self.leases.detach(deleted);
            }
        });
        self.hub.extend_hold();

        let is_complete = self.mvcc.view.deletions.len() < deletions_before;
        if !is_complete {
            return;
        }
        if is_revocation {
            self.deferred.garbage.extend(self.deferred.revoked.pop_front());
        } else {
            self.leases.end_detaching();
        }
    }

    /// Sends events to watchers that lag behind, reading about `budget` versions. Returns true if
    /// there is more to do.
    pub fn catch_up(&mut self, budget: usize) -> bool {
        if self.hub.is_lagging() {
            // A watcher cannot pass a revision whose tombstones are missing.
            self.write_tombstones(budget);
        }
        self.hub.catch_up(&self.mvcc.view, budget)
    }

    /// Completes large deletions and frees compacted versions: one step that reads `budget` keys,
    /// or moves the live records of a few chunks. Returns true if there is more to do. No reply
    /// depends on it.
    pub fn scrub(&mut self, budget: usize) -> bool {
        if self.is_deleting() {
            // These come first, because no version may be removed or moved during a deletion.
            self.write_tombstones(budget);
        } else if !self.deferred.garbage.is_empty() {
            self.deferred.free(budget);
        } else if !self.hub.pins_history() {
            self.scrub.step(&mut self.mvcc, budget);
        } else if !self.scrub.is_idle() {
            // Watchers still need compacted versions. Serving them lets the scrub continue.
            self.hub.catch_up(&self.mvcc.view, budget);
        }
        self.is_scrubbing()
    }

    /// Runs [`Store::scrub`], or returns false during a pause that leaves the CPU to clients.
    pub(super) fn scrub_paced(&mut self, now: Time, budget: usize) -> bool {
        // Watchers may be waiting for tombstones, and a scrub that is slower than the compactions
        // would let memory grow.
        let is_urgent = self.is_deleting() || self.scrub.is_behind();
        if is_urgent || self.scrub.is_idle() {
            self.deferred.pace = CleanupPace::default();
            return self.scrub(budget);
        }
        let is_allowed = self.deferred.pace.allows_step(now, self.mvcc.view.revision);
        if !is_allowed {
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
