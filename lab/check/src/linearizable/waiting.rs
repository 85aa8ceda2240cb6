//! Places the operations on etcd's store whose revision does not determine their place.
//!
//! A refusal has no revision. A compaction, and a grant or revocation of a lease without keys,
//! creates none. Such an operation *waits* from the first point at which it may take effect:
//!
//! - One that changes nothing is placed as soon as the store would give its reply. No other
//!   operation can notice that.
//! - Any other is *forced* as late as possible, when an operation follows that it must precede. A
//!   later compaction leaves more revisions readable, and a later grant outlives more revocations.
//!
//! A forced refusal may need a cause: a compaction or a grant that has not been placed yet. These
//! rules take no backtracking. In the few cases where they may miss an order, a failure is no proof
//! of a violation, and they set [`Replay::has_guessed`].

use super::ranking::{Binds, Role};
use super::replay::Replay;
use crate::etcd::{ReplyBody, Request};
use crate::model::store::{Cause, Store};
use crate::verdict::Evidence;

impl Replay<'_> {
    /// Whether an answered operation may have to wait.
    pub(super) fn may_wait(&self, i: u32, role: Role) -> bool {
        role == Role::Floating
            || self.refusal(i).is_some()
            || matches!(
                self.request(i),
                Request::Compact { .. } | Request::LeaseGrant { .. } | Request::LeaseRevoke { .. }
            )
    }

    /// Adds an operation to the waiting ones, and places it at once if it fits.
    pub(super) fn offer(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        if self.fits_now(store, i) {
            return self.replay_answered(store, i);
        }
        self.waiting.push(i);
        Ok(())
    }

    /// Places each waiting operation that fits, after a change of the store.
    pub(super) fn place_fitting(&mut self, store: &mut Store) -> Result<(), Evidence> {
        // An operation is offered after all that precede it, so one pass suffices.
        for i in std::mem::take(&mut self.waiting) {
            self.steps += 1;
            if !self.is_placed[i as usize] {
                self.offer(store, i)?;
            }
        }
        Ok(())
    }

    /// Whether an operation can be placed now without a disadvantage to any other.
    fn fits_now(&mut self, store: &Store, i: u32) -> bool {
        let request = self.request(i);
        let fits = match (self.refusal(i), request) {
            (Some(refusal), _) => match store.cause(&self.names, request, refusal) {
                Cause::Present => true,
                // The lease need not expire if it has yet to be granted.
                Cause::Expiry(lease) => {
                    let is_new = !store.knows_lease(lease)
                        && self.clues.is_granted(lease)
                        && !self.old_leases.contains(&lease);
                    self.new_leases.extend(is_new.then_some(lease));
                    is_new
                }
                Cause::Absent => false,
            },
            // This read has no header.
            (None, Request::Range(range)) => range.revision <= store.revision,
            (None, _) => false,
        };
        if fits && self.is_held_back(i) {
            self.was_held_back.insert(i);
            return false;
        }
        fits
    }

    fn is_held_back(&self, i: u32) -> bool {
        self.waiting.iter().any(|&other| self.must_precede(other, i))
    }

    /// Forces the waiting operations for which `is_due` is true, and those that precede them.
    pub(super) fn force(
        &mut self,
        store: &mut Store,
        is_due: &dyn Fn(&Self, u32) -> bool,
    ) -> Result<(), Evidence> {
        loop {
            let completed = |&i: &u32| (self.history.operations[i as usize].completed, i);
            let due = self.waiting.iter().copied().filter(|&i| is_due(self, i));
            let Some(mut next) = due.min_by_key(completed) else { return Ok(()) };
            while let Some(&earlier) = self.waiting.iter().find(|&&i| self.must_precede(i, next)) {
                next = earlier;
            }
            let result = self.force_one(store, next);
            if result.is_err() && self.may_fit_elsewhere(next) {
                self.has_guessed = true;
            }
            result?;
            self.place_fitting(store)?;
        }
    }

    /// Forces the waiting operations that must precede the operation `i`.
    pub(super) fn force_before(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        self.force(store, &|replay, other| replay.must_precede(other, i))
    }

    /// Whether a forced operation may have failed only because these rules chose its place.
    fn may_fit_elsewhere(&self, i: u32) -> bool {
        // The cause of a refusal may have been possible while the comparisons chose another branch.
        let needed_cause_in_time = matches!(self.request(i), Request::Txn(txn) if !txn.compares.is_empty())
            && match self.refusal(i) {
                Some(ReplyBody::Compacted) => !self.clues.compactions_after(0).is_empty(),
                refusal => refusal == Some(&ReplyBody::LeaseRefused),
            };
        // Without real time, nothing says which of two processes' operations is more urgent.
        let has_no_urgency = self.binds == Binds::Session && self.clues.has_compactions_or_leases();
        needed_cause_in_time || has_no_urgency || self.was_held_back.contains(&i)
    }

    fn force_one(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        let request = self.request(i);
        match (self.refusal(i), request) {
            (Some(refusal @ ReplyBody::Compacted), _) => {
                // The lowest sufficient compaction leaves the most revisions readable.
                let mut trial = store.clone();
                for &(revision, compaction) in self.clues.compactions_after(store.compacted) {
                    trial.compacted = revision;
                    if revision <= store.revision
                        && self.is_ready(store, compaction)
                        && trial.cause(&self.names, request, refusal) == Cause::Present
                    {
                        self.compact(store, compaction, revision)?;
                        break;
                    }
                }
            }
            (None, Request::Compact { revision }) => self.compact_below(store, *revision)?,
            (Some(_), Request::LeaseGrant { id, .. }) | (None, Request::LeaseRevoke { id })
                if store.is_revoked(*id) =>
            {
                let mut grants = self.clues.grants_of(*id).iter().copied();
                if let Some(grant) = grants.find(|&grant| self.may_be_next(store, grant)) {
                    self.place(store, grant)?;
                }
            }
            // A concurrent revocation may have ended an earlier lease with this ID.
            (None, Request::LeaseGrant { id, .. }) if !store.is_revoked(*id) => {
                self.place_revocation(store, *id)?;
            }
            // After an expiry, a concurrent revocation could not succeed any more.
            (Some(refusal @ ReplyBody::LeaseRefused), _) => {
                if let Cause::Expiry(lease) = store.cause(&self.names, request, refusal) {
                    self.place_revocation(store, lease)?;
                }
            }
            _ => {}
        }
        // Placing a cause also places the refusals that it explains.
        if self.is_placed[i as usize] { Ok(()) } else { self.replay_answered(store, i) }
    }

    /// Places a waiting revocation of a lease, if one has succeeded and may be next.
    fn place_revocation(&mut self, store: &mut Store, id: i64) -> Result<(), Evidence> {
        let revocation = self.waiting.iter().copied().find(|&other| {
            *self.request(other) == Request::LeaseRevoke { id }
                && self.refusal(other).is_none()
                && self.may_be_next(store, other)
        });
        revocation.map_or(Ok(()), |revocation| self.place(store, revocation))
    }

    /// Places an operation that others may be waiting for, and then those.
    fn place(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        self.replay_answered(store, i)?;
        self.place_fitting(store)
    }

    /// Executes a compaction that is ready, after the lower ones.
    fn compact(&mut self, store: &mut Store, i: u32, revision: i64) -> Result<(), Evidence> {
        self.compact_below(store, revision)?;
        // etcd fills in the header of a compaction afterwards, so it may have a later revision. The
        // ranking has compared that revision with the other replies.
        store.apply(&self.names, self.request(i), None).expect("it has no reply to contradict");
        self.append(i);
        self.place_fitting(store)
    }

    /// Executes the answered compactions below `revision`, which would be refused after it.
    fn compact_below(&mut self, store: &mut Store, revision: i64) -> Result<(), Evidence> {
        // A store that was never compacted accepts a compaction at zero, too.
        let refused_upto =
            |store: &Store| if store.compacted == 0 { i64::MIN } else { store.compacted };
        for &(lower, i) in self.clues.compactions_after(refused_upto(store)) {
            if lower >= revision.min(store.revision + 1) {
                break;
            }
            let is_answered = self.history.operations[i as usize].is_ok();
            if is_answered && lower > refused_upto(store) && self.is_ready(store, i) {
                self.compact(store, i, lower)?;
            }
        }
        Ok(())
    }

    /// Whether an operation is not placed, and all that must precede it are.
    fn is_ready(&self, store: &Store, i: u32) -> bool {
        let is_in_the_way =
            |other: u32| !self.is_placed[other as usize] && self.must_precede(other, i);
        !self.is_placed[i as usize]
            && self.ranking.earliest(i) <= store.revision
            && !self.waiting.iter().any(|&other| is_in_the_way(other))
            && !self.members.iter().any(|member| is_in_the_way(member.operation))
    }

    /// Like [`Replay::is_ready`], for an operation whose header must have the store's revision.
    fn may_be_next(&self, store: &Store, i: u32) -> bool {
        let header = self.reply(i).map_or(store.revision, |reply| reply.revision);
        header == store.revision && self.is_ready(store, i)
    }
}
