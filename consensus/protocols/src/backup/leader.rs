//! Primary-backup as a protocol with a leader: what [`crate::flow`] asks of it, for linearizable
//! reads at the primary (PacificA 2.3), proposals and snapshots.
//!
//! A read must see everything decided before it began. The primary knows that position once
//! everything that it took over is decided again in its own *reign*, the series of views that it
//! leads without interruption. A round of heartbeats, or a lease, confirms that it still *is* the
//! primary: while a majority has made no promise to another proposer, no other view can have begun.
//! A backup asks its primary for the index, and serves the read itself.

use synod_core::{Batch, Delivery, Index, Members, NodeId, Output, Time, mutant};

use super::message::{Body, Message, Position, Replication, ViewNumber};
use super::primary::BackupProgress;
use super::{Mutant, Options, Part, PrimaryBackup};
use crate::flow::{
    InstallsSnapshots, LeaderBased, Requests, TakesHints, UNSPACED_ROUNDS_MAX, leader_based,
    request_messages,
};

impl LeaderBased for PrimaryBackup {
    type Term = ViewNumber;
    type Leader = ViewNumber;
    type Peer = BackupProgress;

    leader_based!(Primary, Backup, LeaseByOldClock HintEndsLease ForwardTwice);

    fn term(&self) -> ViewNumber {
        self.view.number
    }

    fn leader(&self) -> Option<(NodeId, ViewNumber)> {
        self.leader.map(|primary| (primary, self.view.number))
    }

    /// What a member said in an earlier view of this reign still holds, because it has followed no
    /// other primary since.
    fn leads_in(&self, view: ViewNumber) -> bool {
        let Part::Primary(leading) = &self.part else { return false };
        (leading.reign..=self.view.number).contains(&view)
    }

    fn configuration(&self) -> &Members {
        &self.view.members
    }

    fn last(&self) -> Index {
        self.log.last().index
    }

    /// Returns the delivery at `at`. If the current primary created the entry, also returns the
    /// view in which it took over: proposals to earlier primaries that were not delivered by now
    /// never will be. That conclusion is wrong if a failover can lose writes. It is also wrong for
    /// earlier views of the same primary, which still takes their proposals.
    fn decision(&self, at: Index) -> Option<(Delivery, Option<ViewNumber>)> {
        let entry = self.log.entry(at)?;
        let is_proof =
            entry.view >= self.succeeded_in && !self.may_diverge() && !self.is_asynchronous();
        Some((entry.body.decided(at), is_proof.then_some(self.succeeded_in)))
    }

    fn may_ever_campaign(&self) -> bool {
        self.is_voter()
    }

    /// A new primary has all decided entries, but does not know which they are until it has decided
    /// the first entry of its reign. An earlier read could miss an acknowledged write.
    fn knows_what_is_decided(&self) -> bool {
        let Part::Primary(leading) = &self.part else { return false };
        mutant!(self, ReadTooEarly => return true);
        self.decided >= leading.begins_at
    }

    /// A replaced primary would serve stale reads. So a read waits for a round of heartbeats,
    /// unless the primary knows that no successor can exist.
    fn needs_no_round(&self) -> bool {
        mutant!(self, ReadUnfenced => return true);
        // An asynchronous primary already relies on a lease for its writes.
        let trusts_leases = self.options.lease_reads || self.view.replication == Replication::Async;
        let holds_lease = trusts_leases && self.has_lease();
        holds_lease || self.is_irreplaceable()
    }

    fn is_busy(&self) -> bool {
        self.log.bytes() >= self.snapshots.busy_bytes(self.options.backlog_bytes_max)
    }

    fn send_round(&mut self, out: &mut Output<Self>) {
        self.send_heartbeats(out);
    }

    fn order(&mut self, batch: Batch, out: &mut Output<Self>) {
        self.append_own(Body::Batch(batch), out);
    }

    fn other_timeouts(&mut self, out: &mut Output<Self>) {
        self.proposal_timeout(out);
    }
}

impl TakesHints for PrimaryBackup {
    fn term_number(&self) -> u64 {
        self.view.number.0
    }

    fn has_leases(&self) -> bool {
        self.options.lease_reads || self.is_asynchronous()
    }

    fn leader_heard_at(&self) -> Option<Time> {
        self.heard
    }

    /// An election is in progress if this replica proposes a view, or has voted for a rival of the
    /// primary.
    fn is_electing(&self) -> bool {
        self.proposal.is_some()
            || self.view.primary.is_some_and(|primary| self.register.rival_of(primary).is_some())
    }
}

impl Requests for PrimaryBackup {
    // The argument for counting the asker is about terms, and does not cover a change of views.
    const COUNTS_ASKER: bool = false;
    const ROUNDS_IN_FLIGHT: usize = UNSPACED_ROUNDS_MAX;

    request_messages!(view, reads { view });
}

impl InstallsSnapshots for PrimaryBackup {
    fn installing(view: ViewNumber, last: &Position) -> Message {
        Message::InstallSnapshot { view, last: *last }
    }
}
