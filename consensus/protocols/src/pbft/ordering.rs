//! The normal case (4.2): pre-prepare, prepare, commit.
//!
//! Two promises make it safe. In one view no two requests prepare at one sequence number, because
//! two quorums share a correct replica, which accepts only one proposal and has that on disk. And a
//! request that is committed at a correct replica has durably prepared at so many others that every
//! quorum of view changes reports it.

use std::sync::Arc;

use synod_core::{Index, NodeId, Output};

use super::Pbft;
use super::message::{Claim, Message, Proposal, Record, View};
use super::slot::VoteKind;

impl Pbft {
    /// The primary assigns sequence numbers to pending requests, up to the limit.
    pub(super) fn propose_pooled(&mut self, out: &mut Output<Self>) {
        if !self.is_primary() {
            return;
        }
        loop {
            let at = self.next;
            let ahead = at.0.saturating_sub(self.head.point.at.0 + 1);
            if ahead >= self.options.inflight_max || at > self.high_watermark() {
                return;
            }
            let requests = self.pool.take(self.options.proposal_bytes_max);
            if requests.is_empty() {
                return;
            }
            self.next = at.next();
            let proposal = Arc::new(Proposal::new(requests));
            self.accept(at, proposal.clone(), out);
            self.multicast(&Message::PrePrepare { view: self.view, at, proposal }, out);
        }
    }

    /// The last sequence number that may be used (H).
    pub(super) fn high_watermark(&self) -> Index {
        Index(self.stable.point.at.0 + self.options.window)
    }

    /// Whether a sequence number lies between the watermarks.
    pub(super) fn is_in_window(&self, at: Index) -> bool {
        at > self.stable.point.at && at <= self.high_watermark()
    }

    pub(super) fn on_pre_prepare(
        &mut self,
        from: NodeId,
        view: View,
        at: Index,
        proposal: Arc<Proposal>,
        out: &mut Output<Self>,
    ) {
        if self.works_in() != Some(view) || from != self.primary_of(view) {
            return;
        }
        if !self.is_in_window(at) {
            return;
        }
        if let Some(accepted) = self.slots.get(&at).and_then(|slot| slot.accepted_in(view)) {
            if accepted.digest() == proposal.digest() {
                return;
            }
            if self.resents_second_proposals() {
                // Two proposals with one sequence number: the primary is faulty, and this replica
                // leaves the view at once.
                return self.leave_for(self.view.next(), out);
            }
        }
        match self.selection.get(&at) {
            Some(selected) if *selected != proposal.digest() => {
                return self.leave_for(self.view.next(), out);
            }
            Some(_) => {}
            // The selection covers all sequence numbers up to its end; missing ones were stable.
            None if self.selection.last_key_value().is_some_and(|(last, _)| at < *last) => return,
            None if !self.is_valid(&proposal) => return,
            None => {}
        }
        self.accept(at, proposal, out);
    }

    /// Whether all requests are signed by their origins, and none is repeated.
    fn is_valid(&self, proposal: &Proposal) -> bool {
        if proposal.requests.is_empty() {
            return false; // An empty proposal is only valid in a view change.
        }
        proposal.requests.iter().all(|request| {
            self.voters.contains(&request.origin)
                // A request for a single view is only valid in a proposal of that view, whose
                // primary is its origin.
                && request.only_in.is_none_or(|view| view == self.view && request.origin == self.primary_of(view))
                && self.is_authentic(request)
        })
    }

    /// Accepts a proposal: for a backup, a promise to accept no other one with this number in this
    /// view.
    pub(super) fn accept(&mut self, at: Index, proposal: Arc<Proposal>, out: &mut Output<Self>) {
        let (view, digest) = (self.works_in().unwrap_or(self.view), proposal.digest());
        let is_primary = self.is_primary();
        for request in &proposal.requests {
            // Starts the timers for its requests, so that a primary that does not get them executed
            // is replaced.
            self.pool.add_proposed(request, &self.head.executed);
        }
        let slot = self.slots.entry(at).or_default();
        slot.accept(view, proposal.clone());
        let prepare = Message::Prepare { view, at, digest };
        if is_primary {
            out.record(Record::PrePrepare { view, at, proposal });
        } else {
            self.hear_again(self.id, view, at, VoteKind::Prepare);
            self.slots.entry(at).or_default().prepare(self.id, view, digest);
            self.record_and_prepare(&prepare, Record::PrePrepare { view, at, proposal }, out);
        }
        self.consider_prepared(at, out);
        self.consider_committed(at, out);
    }

    pub(super) fn on_prepare(&mut self, from: NodeId, claim: Claim, out: &mut Output<Self>) {
        let Claim { at, view, digest } = claim;
        // Messages of a future view are kept. The primary's pre-prepare counts as its prepare.
        if !self.is_in_window(at) || from == self.primary_of(view) || self.is_far_ahead(view) {
            return;
        }
        self.hear_again(from, view, at, VoteKind::Prepare);
        self.slots.entry(at).or_default().prepare(from, view, digest);
        self.consider_prepared(at, out);
    }

    pub(super) fn on_commit(&mut self, from: NodeId, claim: Claim, out: &mut Output<Self>) {
        let Claim { at, view, digest } = claim;
        if !self.is_in_window(at) || self.is_far_ahead(view) {
            return;
        }
        self.hear_again(from, view, at, VoteKind::Commit);
        self.slots.entry(at).or_default().commit(from, view, digest);
        self.consider_committed(at, out);
    }

    /// Only the latest message of each replica is kept, so a message of a far future view would
    /// displace its earlier ones. (A liar would only silence itself, but such messages are
    /// useless.)
    fn is_far_ahead(&self, view: View) -> bool {
        view.0 > self.view.0 + 1024
    }

    /// Checks for prepared: a pre-prepare and enough prepares in this view (4.2).
    pub(super) fn consider_prepared(&mut self, at: Index, out: &mut Output<Self>) {
        let Some(view) = self.works_in() else { return };
        let Some(slot) = self.slots.get(&at) else { return };
        let Some(digest) = slot.accepted_in(view).map(|proposal| proposal.digest()) else { return };
        if slot.prepared == Some((view, digest)) || !self.is_prepared(slot, view, digest) {
            return;
        }
        self.slots.entry(at).or_default().prepared = Some((view, digest));
        self.record_and_commit(view, at, digest, out);
    }

    pub(super) fn count_own_commits(&mut self, out: &mut Output<Self>) {
        while let Some((view, at, digest)) = self.own_commits.pop(self.durable) {
            self.hear_again(self.id, view, at, VoteKind::Commit);
            if let Some(slot) = self.slots.get_mut(&at) {
                slot.commit(self.id, view, digest);
                self.consider_committed(at, out);
            }
        }
    }

    /// Checks for committed: prepared at a quorum. That holds for ever, in any view.
    pub(super) fn consider_committed(&mut self, at: Index, out: &mut Output<Self>) {
        if at <= self.head.point.at || self.decided.contains_key(&at) {
            return;
        }
        let Some(slot) = self.slots.get(&at) else { return };
        let Some(digest) = self.committed(slot) else { return };
        if let Some(proposal) = slot.proposal(digest).cloned() {
            out.record(Record::Decided { at, digest });
            self.decide(at, proposal);
        }
    }
}
