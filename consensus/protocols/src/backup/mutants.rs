//! The rules of primary-backup that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each mutant is a mistake that a real system shipped, or nearly did. Search for its name to find
//! the rule that it breaks. Without the cargo feature `mutants` they are compiled out.

use synod_core::{Index, NodeId, Output};

use super::agreement::PromisesByVoter;
use super::message::{Message, ViewNumber};
use super::primary::LeaderState;
use super::{Part, PrimaryBackup};
use crate::options::has_mutants;

synod_core::mutants! {
    /// Answers before the backups have the write, in synchronous mode.
    AckBeforeBackup,
    /// A backup confirms entries before they are on its disk.
    AckBeforeDisk,
    /// A primary counts its own entries before they are on its disk.
    CountsItselfEarly,
    /// An asynchronous primary answers without a lease: the old one continues after the takeover.
    NoFencing,
    /// A backup still confirms a primary of a view that is over: fencing by views is gone.
    AcksOldViews,
    /// Promises nothing durably: a crash forgets what was promised about the next view.
    PromiseBeforeDisk,
    /// A view begins before its record is on the primary's disk.
    ViewBeforeDisk,
    /// The first replica that answers becomes primary, of the last view or not.
    PrimaryFromOutside,
    /// Lets a replica into the view before it holds what was decided.
    JoinsEarly,
    /// A restarted primary continues in its old view.
    LeadsAfterRestart,
    /// Proposes its own view although another was accepted already.
    IgnoresAccepted,
    /// Promises to another while the primary's lease may run.
    PromisesUnderLease,
    /// Judges the lease by the clock of the last heartbeat (etcd 20418).
    LeaseByOldClock,
    /// Serves reads before everything from earlier views is decided again.
    ReadTooEarly,
    /// Serves reads without asking whether it is still primary.
    ReadUnfenced,
    /// Keeps what it applied although the new primary's history lacks it.
    KeepsLostWrites,
    /// Does not mark a takeover that may have lost decided writes.
    HidesLoss,
    /// A read keeps waiting for entries that a takeover has lost.
    ReadAwaitsLostEntries,
    /// A damaged member whose state a takeover has lost waits until clients have made the new log
    /// as long.
    RepairAwaitsWrites,
    /// A follower that suspects its leader votes at once, although the leader may still serve reads
    /// by its lease.
    HintEndsLease,
    /// Does not deduplicate forwarded batches.
    ForwardTwice,
    /// A member that gets no answers keeps raising its ballot, and preempts those that can agree on
    /// a view.
    UnheardOutbids,
    /// A synchronous primary that reaches too few backups is chosen again, because its log is the
    /// longest.
    PrimarySucceedsItself,
    /// A backup with full memory accepts one entry in each round trip, while a new view waits for
    /// all of them.
    FullBackupTakesOne,
    /// A diverged backup silently ignores a snapshot that is older than its state, and is sent the
    /// same one again.
    IgnoresOlderSnapshot,
    /// A member that has accepted the next view confirms the old primary again, once that has a
    /// higher ballot.
    ConfirmsReplacedPrimary,
    /// An asynchronous primary that reaches no majority is chosen again and again, because its log
    /// is the longest.
    ReinstatesForEver,
}

has_mutants!(PrimaryBackup);

/// Wrong behaviour that does not fit on a mutant's line. A correct replica calls none of this.
impl PrimaryBackup {
    /// For [`Mutant::AcksOldViews`].
    pub(super) fn ack_old_view(
        &self,
        from: NodeId,
        view: ViewNumber,
        matched: Index,
        out: &mut Output<Self>,
    ) {
        if view < self.view.number {
            out.send(from, Message::Replicated { view, matched });
        }
    }

    /// For [`Mutant::PrimaryFromOutside`].
    pub(super) fn any_successor(&self, promises: &PromisesByVoter) -> Option<NodeId> {
        let able = promises.iter().filter(|(_, promise)| promise.last.is_some());
        able.map(|(node, _)| *node).min_by_key(|node| (*node != self.id, *node))
    }

    /// For [`Mutant::LeadsAfterRestart`].
    pub(super) fn lead_in_old_view(&mut self) {
        if self.view.primary == Some(self.id) {
            self.part = Part::Primary(LeaderState::new(self.view.number, self.now));
            self.leader = Some(self.id);
            self.track_members();
        }
    }
}
