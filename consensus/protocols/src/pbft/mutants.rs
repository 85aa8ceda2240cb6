//! The rules of PBFT that tests leave out, one at a time, to see whether tests and simulations
//! notice.
//!
//! Each rule that has a mutant is a function here; without the cargo feature `mutants` its
//! exception is constantly false and costs nothing.

use std::sync::Arc;

use synod_core::{Batch, Index, NodeId, Output};

use super::keys::Digest;
use super::message::{Message, Record, Request, View};
use super::selection::Rules;
use super::slot::{Slot, VoteKind};
use super::{Pbft, Phase};
use crate::options::has_mutants;

synod_core::mutants! {
    /// A request is prepared with one agreement fewer than a quorum, the pre-prepare included.
    PreparedByFewer,
    /// A view change omits the prepared requests.
    DropsPrepared,
    /// A second pre-prepare for the same sequence number and view replaces the first, and so do
    /// second prepares and commits.
    EquivocationUnchecked,
    /// Prepares and commits of earlier views count in later ones.
    CountsOldViews,
    /// Believes what f replicas say, where one of f + 1 must be honest.
    BelievesFew,
    /// Commits with one fewer than a quorum.
    CommitsByFewer,
    /// Does not check who made a request.
    UnsignedRequests,
    /// Counts signatures, not signers.
    RepeatedSigner,
    /// Believes a primary's choice for its new view.
    NewViewUnchecked,
    /// A new primary takes what anybody claims to have prepared, without the f + 1 that must have
    /// seen it (A2).
    ClaimsUnchecked,
    /// Agrees before its disk holds what it agreed to.
    PrepareBeforeDisk,
    /// Commits, and counts itself, before its disk holds what prepared.
    CommitBeforeDisk,
    /// Executes a request as often as it is ordered.
    ExecutesTwice,
    /// Takes part in a view that it has left.
    StaysInOldView,
    /// Accepts any snapshot, with or without proof.
    UnprovenSnapshot,
    /// Digests are dropped with their contents, so only the sender of a snapshot can confirm the
    /// decisions after it.
    ForgetsDigests,
    /// Each proposal that a new primary fetches makes it request all missing ones again.
    RepliesCauseRequests,
    /// An old primary's revocation of a lease is ordered in the next view, whose primary may have
    /// renewed the lease.
    RevocationOutlivesView,
    /// A primary that adopts a snapshot stays in its view, although it has forgotten which leases
    /// it is revoking.
    LeadsAfterSnapshot,
}

has_mutants!(Pbft);

/// Rules of ordering.
impl Pbft {
    /// The view in which this replica accepts proposals: `None` once it has left for one that has
    /// not begun.
    pub(super) fn works_in(&self) -> Option<View> {
        match self.phase {
            Phase::Active => Some(self.view),
            Phase::Changing if self.has(Mutant::StaysInOldView) => {
                self.view.0.checked_sub(1).map(View)
            }
            Phase::Changing => None,
        }
    }

    /// A second proposal with one sequence number proves that the primary is faulty.
    pub(super) fn resents_second_proposals(&self) -> bool {
        !self.has(Mutant::EquivocationUnchecked)
    }

    /// Only a replica's first message in a view counts, which makes a second pre-prepare harmless
    /// even to replicas that miss it. The mutant without that check must not have this protection
    /// either.
    pub(super) fn hear_again(&mut self, from: NodeId, view: View, at: Index, which: VoteKind) {
        if self.has(Mutant::EquivocationUnchecked)
            && let Some(slot) = self.slots.get_mut(&at)
        {
            slot.take_back(from, view, which);
        }
    }

    /// Only requests that their origin has authenticated are ordered.
    pub(super) fn is_authentic(&self, request: &Request) -> bool {
        request.is_valid(&self.keys) || self.has(Mutant::UnsignedRequests)
    }

    /// A prepare is sent after its proposal was recorded.
    pub(super) fn record_and_prepare(
        &mut self,
        prepare: &Message,
        proposed: Record,
        out: &mut Output<Self>,
    ) {
        let early = self.has(Mutant::PrepareBeforeDisk);
        if early {
            self.multicast_early(prepare, out);
        }
        out.record(proposed);
        if !early {
            self.multicast(prepare, out);
        }
    }

    /// Prepared (4.2): a pre-prepare, and prepares of a quorum in the same view.
    pub(super) fn is_prepared(&self, slot: &Slot, view: View, digest: Digest) -> bool {
        let primary = self.primary_of(view);
        let agreed = match self.has(Mutant::CountsOldViews) {
            true => slot.prepares_ever(digest, primary),
            false => slot.prepares(view, digest, primary),
        };
        1 + agreed >= self.quorums.strong() - usize::from(self.has(Mutant::PreparedByFewer))
    }

    /// A commit, and this replica's own count of it, waits for the record of what prepared.
    pub(super) fn record_and_commit(
        &mut self,
        view: View,
        at: Index,
        digest: Digest,
        out: &mut Output<Self>,
    ) {
        let commit = Message::Commit { view, at, digest };
        if self.has(Mutant::CommitBeforeDisk) {
            self.slots.entry(at).or_default().commit(self.id, view, digest);
            self.multicast_early(&commit, out);
            out.record(Record::Prepared { view, at, digest });
            return self.consider_committed(at, out);
        }
        let lsn = out.record(Record::Prepared { view, at, digest });
        self.multicast(&commit, out);
        self.own_commits.push(lsn, (view, at, digest));
    }

    /// Committed: commits of a quorum in the same view.
    pub(super) fn committed(&self, slot: &Slot) -> Option<Digest> {
        let needed = self.quorums.strong() - usize::from(self.has(Mutant::CommitsByFewer));
        if self.has(Mutant::CountsOldViews) {
            slot.committed_ever(needed)
        } else {
            slot.committed(needed)
        }
    }

    /// A request is executed once.
    pub(super) fn is_due(&mut self, request: &Arc<Request>) -> bool {
        self.head.executed.execute(request.name()) || self.has(Mutant::ExecutesTwice)
    }
}

/// Rules of proofs.
impl Pbft {
    /// The size of a group with at least one correct replica: f + 1.
    pub(super) fn weak(&self) -> usize {
        if self.has(Mutant::BelievesFew) { self.quorums.f.max(1) } else { self.quorums.weak() }
    }

    /// A proof needs signatures of different replicas: their number, `None` if one has signed
    /// twice.
    pub(super) fn signers(
        &self,
        signatures: impl ExactSizeIterator<Item = NodeId>,
    ) -> Option<usize> {
        let count = signatures.len();
        let different = signatures.collect::<std::collections::BTreeSet<_>>().len();
        (different == count || self.has(Mutant::RepeatedSigner)).then_some(count)
    }

    /// A peer's snapshot needs a proof.
    pub(super) fn accepts_snapshot(&self, proven: bool) -> bool {
        proven || self.has(Mutant::UnprovenSnapshot)
    }
}

/// Rules of view changes.
impl Pbft {
    /// A view change reports what prepared.
    pub(super) fn reports_prepared(&self) -> bool {
        !self.has(Mutant::DropsPrepared)
    }

    /// What a replica claims to have prepared must have been seen by f + 1 (A2).
    pub(super) fn rules(&self) -> Rules {
        if self.has(Mutant::ClaimsUnchecked) { Rules::AnyClaim } else { Rules::All }
    }

    /// The backups check the new primary's selection.
    pub(super) fn believes_selection(&self) -> bool {
        self.has(Mutant::NewViewUnchecked)
    }
}

/// Rules of catching up.
impl Pbft {
    /// A decision needs f + 1 confirmations, so its digest is reported even after its content was
    /// dropped.
    pub(super) fn confirms_dropped(&self) -> bool {
        !self.has(Mutant::ForgetsDigests)
    }

    /// A reply causes no further requests: if each one caused requests for everything still
    /// missing, the number of messages would grow without end.
    pub(super) fn requests_after_reply(&self) -> bool {
        self.has(Mutant::RepliesCauseRequests)
    }
}

/// Rules of leases, whose time the primary keeps.
impl Pbft {
    /// A primary's own commands are ordered in its view, or not at all.
    pub(super) fn propose_in_view(&mut self, batch: Batch, out: &mut Output<Self>) {
        match self.has(Mutant::RevocationOutlivesView) {
            true => self.propose(batch, out),
            false => self.propose_as_primary(batch, out),
        }
    }

    /// A primary that adopts a snapshot leaves its view.
    pub(super) fn resigns_for_snapshot(&self) -> bool {
        self.is_primary() && !self.has(Mutant::LeadsAfterSnapshot)
    }
}
