//! The rules of PBFT that tests leave out, one at a time, to see whether tests and simulations
//! notice.
//!
//! Search for a mutant's name to find the rule that it breaks. Without the cargo feature `mutants`
//! they are compiled out.

use synod_core::Output;

use super::Pbft;
use super::message::{Claim, Message, Record};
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

/// Wrong behaviour that does not fit on a mutant's line. A correct replica calls none of this.
impl Pbft {
    /// For [`Mutant::PrepareBeforeDisk`].
    pub(super) fn prepare_early(&self, prepare: &Message, record: Record, out: &mut Output<Self>) {
        self.multicast_early(prepare, out);
        out.record(record);
    }

    /// For [`Mutant::CommitBeforeDisk`].
    pub(super) fn commit_early(&mut self, claim: Claim, out: &mut Output<Self>) {
        let Claim { at, view, digest } = claim;
        self.slots.entry(at).or_default().commit(self.id, view, digest);
        self.multicast_early(&Message::Commit { view, at, digest }, out);
        out.record(Record::Prepared { view, at, digest });
        self.consider_committed(at, out);
    }
}
