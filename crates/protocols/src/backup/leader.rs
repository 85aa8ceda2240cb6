//! Primary-backup as a protocol with a leader: what [`crate::flow`] asks of it, for linearizable reads at the
//! primary (PacificA 2.3), proposals and snapshots.
//!
//! A read must see everything decided before it began. The primary knows that position once everything that it
//! took over is decided again in its own reign. A round of heartbeats, or a lease, confirms that it still *is* the
//! primary: while a majority has made no promise to another proposer, no other view can have begun. A backup asks
//! its primary for the index, and serves the read itself.

use synod_core::{Batch, Delivery, Index, Members, NodeId, Output, Time};

use super::message::{Body, Message, Position, ViewNumber};
use super::primary::Backed;
use super::{Options, Part, PrimaryBackup};
use crate::flow::{InstallsSnapshots, LeaderBased, Requests, leader_based, request_messages};

impl LeaderBased for PrimaryBackup {
    type Term = ViewNumber;
    type Leader = ViewNumber;
    type Peer = Backed;

    leader_based!(Primary, Backup, LeaseByOldClock ForwardTwice);

    fn term(&self) -> ViewNumber {
        self.view.number
    }

    fn leader(&self) -> Option<(NodeId, ViewNumber)> {
        self.leader.map(|primary| (primary, self.view.number))
    }

    /// What a member said in an earlier view of this reign still holds, because it has followed no other primary
    /// since.
    fn leads_in(&self, view: ViewNumber) -> bool {
        matches!(&self.part, Part::Primary(leading) if (leading.reign..=self.view.number).contains(&view))
    }

    fn configuration(&self) -> &Members {
        &self.view.members
    }

    fn last(&self) -> Index {
        self.log.last().index
    }

    /// After a failover that lost writes, entries of earlier views may still come.
    fn decision(&self, at: Index) -> Option<(Delivery, Option<ViewNumber>)> {
        self.log.entry(at).map(|entry| (entry.body.decided(at), None))
    }

    fn may_ever_campaign(&self) -> bool {
        self.is_voter()
    }

    fn knows_what_is_decided(&self) -> bool {
        self.has_decided_in_its_reign()
    }

    fn needs_no_round(&self) -> bool {
        self.may_read_at_once()
    }

    fn is_busy(&self) -> bool {
        self.log.bytes() >= self.options.backlog_bytes_max.saturating_add(self.snapshots.reserve())
    }

    fn order(&mut self, batch: Batch, out: &mut Output<Self>) {
        self.append_own(Body::Batch(batch), out);
    }

    fn other_timeouts(&mut self, out: &mut Output<Self>) {
        self.proposal_timeout(out);
    }
}

impl Requests for PrimaryBackup {
    request_messages!(view, reads { view });
}

impl InstallsSnapshots for PrimaryBackup {
    fn installing(view: ViewNumber, last: &Position) -> Message {
        Message::InstallSnapshot { view, last: *last }
    }
}
