//! The rules of primary-backup that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each mutant is a mistake that a real system shipped, or nearly did. Each rule that has one is a
//! function here; without the cargo feature `mutants` its exception is constantly false and costs
//! nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_core::{Index, NodeId, Output};

use super::agreement::Promise;
use super::message::{Accepted, Ballot, Message, Replication, View, ViewNumber};
use super::primary::LeaderState;
use super::{Options, Part, PrimaryBackup};
use crate::flow::LeaderBased as _;
use crate::options::{acknowledges, has_mutants, promises};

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
promises!(PrimaryBackup);
acknowledges!(PrimaryBackup);

/// Rules of replication.
impl PrimaryBackup {
    /// A primary counts what its own disk holds.
    pub(super) fn own_match(&self) -> Index {
        let early = self.has(Mutant::CountsItselfEarly);
        if early { self.log.last().index } else { self.disk.durable_index() }
    }

    /// What is decided if the primary has everything up to `own`, and all backups up to `others`. A
    /// synchronous primary decides what all have, an asynchronous one what it has itself while its
    /// lease holds: an old primary must never reply once another has taken over.
    pub(super) fn reached(&self, own: Index, others: Option<Index>) -> Option<Index> {
        match self.view.replication {
            Replication::Sync if self.has(Mutant::AckBeforeBackup) => Some(own),
            Replication::Sync => Some(others.map_or(own, |others| others.min(own))),
            Replication::Async => {
                (self.has_lease() || self.is_irreplaceable() || self.has(Mutant::NoFencing))
                    .then_some(own)
            }
        }
    }

    /// The asynchronous primary of two voters needs no lease: another view needs its promise, which
    /// it never gives while it leads.
    pub(super) fn is_irreplaceable(&self) -> bool {
        self.leads()
            && self.view.replication == Replication::Async
            && self.view.members.voters.len() <= 2
    }

    /// A backup confirms nothing to a primary of a view that is over.
    pub(super) fn ignore_old_primary(
        &self,
        from: NodeId,
        view: ViewNumber,
        matched: Index,
        out: &mut Output<Self>,
    ) {
        if view < self.view.number && self.has(Mutant::AcksOldViews) {
            out.send(from, Message::Replicated { view, matched });
        }
    }

    /// Only after a loss can a member's state be ahead of the primary's log.
    pub(super) fn overtakes_damaged(&self) -> bool {
        self.may_stray() && !self.has(Mutant::RepairAwaitsWrites)
    }

    /// What was applied cannot be replaced entry by entry.
    pub(super) fn is_final(&self, index: Index) -> bool {
        index <= self.delivered && !self.has(Mutant::KeepsLostWrites)
    }

    /// The number of further entries that a backup with full memory accepts from a message.
    pub(super) fn entries_when_full(&self, wanted: u64) -> u64 {
        if self.has(Mutant::FullBackupTakesOne) { 1 } else { wanted }
    }

    /// A snapshot that is older than a diverged backup's state is replaced by a later one.
    pub(super) fn replaces_older_snapshot(&self) -> bool {
        !self.has(Mutant::IgnoresOlderSnapshot)
    }
}

/// Rules of the agreement on views.
impl PrimaryBackup {
    /// What an acceptor promises must survive a crash.
    pub(super) fn vow(&self, to: NodeId, vow: Message, out: &mut Output<Self>) {
        self.send_durably(to, vow, Mutant::PromiseBeforeDisk, out);
    }

    /// A primary sends messages of a view at once only if the record of the view is durable.
    pub(super) fn may_speak(&self) -> bool {
        self.disk.holds(self.view_lsn) || self.has(Mutant::ViewBeforeDisk)
    }

    /// Whether this replica's lease to its primary forbids it to support `to` now.
    pub(super) fn is_bound(&self, to: NodeId) -> bool {
        let recent = |heard| self.now.since(heard) < self.options.election_timeout;
        // A primary that asks for another view needs no protection by its own lease.
        let has_primary = self.view.primary != Some(to)
            && self.heard.is_some_and(recent)
            && !self.suspicions.has_lost_leader();
        (self.leads() || has_primary) && !self.has(Mutant::PromisesUnderLease)
    }

    /// The next primary comes from the last view.
    pub(super) fn successor(&self, promises: &BTreeMap<NodeId, Promise>) -> Option<NodeId> {
        if self.has(Mutant::PrimaryFromOutside) {
            let able = promises.iter().filter(|(_, promise)| promise.last.is_some());
            return able.map(|(node, _)| *node).min_by_key(|node| (*node != self.id, *node));
        }
        self.furthest(promises)
    }

    /// The view in which writes may be lost is marked.
    pub(super) fn loss(&self, next: ViewNumber, may_lose: bool) -> ViewNumber {
        if may_lose && !self.has(Mutant::HidesLoss) { next } else { self.view.loss }
    }

    /// A member joins the view once it has all that this primary took over, and all that it decided
    /// since.
    pub(super) fn may_join(&self, leading: &LeaderState, node: NodeId) -> bool {
        let needed = match self.view.replication {
            Replication::Sync => self.decided,
            // No decision waits for it: nearly caught up is enough.
            Replication::Async => leading.decided_before,
        };
        let has_it =
            |peer: &super::primary::BackupProgress| peer.matched >= needed.max(leading.begins_at);
        leading.peers.get(&node).is_some_and(has_it) || self.has(Mutant::JoinsEarly)
    }

    /// A restarted primary does not continue in its old view.
    pub(super) fn stay_backup(&mut self) {
        if self.has(Mutant::LeadsAfterRestart) && self.view.primary == Some(self.id) {
            self.part = Part::Primary(LeaderState::new(self.view.number, self.now));
            self.leader = Some(self.id);
            self.meet_members();
        }
    }

    /// A proposer without any answer keeps its ballot.
    pub(super) fn may_raise_ballot(&self) -> bool {
        !self.is_unheard() || self.has(Mutant::UnheardOutbids)
    }

    /// Any backup of a synchronous view is a better successor than the primary that has just
    /// failed. A backup of an asynchronous view may lack decisions, so the primary first gets
    /// further tries.
    pub(super) fn prefers_backups(&self) -> bool {
        match self.view.replication {
            Replication::Sync => !self.has(Mutant::PrimarySucceedsItself),
            Replication::Async => {
                self.reinstated.are_exhausted(self.decided) && !self.has(Mutant::ReinstatesForEver)
            }
        }
    }

    /// A member confirms no primary that it may have helped to replace.
    pub(super) fn rival_of(&self, primary: NodeId) -> Option<Ballot> {
        let is_excused = |promised: &Ballot| {
            promised.node == primary && self.has(Mutant::ConfirmsReplacedPrimary)
        };
        self.register.rival_of(primary).filter(|promised| !is_excused(promised))
    }
}

impl Options {
    /// A view that was accepted already may be decided: then no other view may be.
    pub(super) fn forced<'a>(
        &self,
        promises: impl Iterator<Item = &'a Promise>,
    ) -> Option<Arc<View>> {
        let accepted: Option<&Accepted> = promises
            .filter_map(|promise| promise.accepted.as_ref())
            .max_by_key(|(ballot, _)| *ballot);
        accepted.filter(|_| !self.has(Mutant::IgnoresAccepted)).map(|(_, next)| next.clone())
    }
}

/// Rules of reads.
impl PrimaryBackup {
    /// After a loss the log may never reach a read index of an earlier view.
    pub(super) fn revoke_reads_before(&self, next: &View, out: &mut Output<Self>) {
        if next.loss > self.view.loss && !self.has(Mutant::ReadAwaitsLostEntries) {
            out.revoke_reads();
        }
    }

    /// Before it has decided an entry in its own reign, a primary does not know the decided
    /// position.
    pub(super) fn has_decided_in_its_reign(&self) -> bool {
        let Part::Primary(leading) = &self.part else { return false };
        self.decided >= leading.begins_at || self.has(Mutant::ReadTooEarly)
    }

    /// A read needs a round of heartbeats or a lease. Asynchronous primaries have one, because they
    /// need it for their writes.
    pub(super) fn may_read_at_once(&self) -> bool {
        let by_lease = self.options.lease_reads || self.view.replication == Replication::Async;
        by_lease && self.has_lease() || self.is_irreplaceable() || self.has(Mutant::ReadUnfenced)
    }
}
