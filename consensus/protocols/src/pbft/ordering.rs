//! The normal case (4.2): pre-prepare, prepare, commit.
//!
//! Two promises make it safe. In one view no two requests prepare at one sequence number, because
//! two quorums share a correct replica, which accepts only one proposal and has that on disk. And a
//! request that is committed at a correct replica has durably prepared at so many others that every
//! quorum of view changes reports it.

use std::sync::Arc;

use synod_core::{Index, NodeId, Output, mutant};

use super::keys::Digest;
use super::message::{Claim, Message, Proposal, Record, Request, View};
use super::slot::Slot;
use super::{Mutant, Pbft, Phase};

impl Pbft {
    /// Phase 1, at the primary: assigns sequence numbers to pending requests.
    pub(super) fn propose_pooled(&mut self, out: &mut Output<Self>) {
        if !self.is_primary() {
            return;
        }
        loop {
            let at = self.next;
            // Requests that have to wait here share the next proposal, and with it the cost of
            // three phases.
            let in_flight = at.0.saturating_sub(self.head.point.at.0 + 1);
            if in_flight >= self.options.inflight_max || at > self.high_watermark() {
                return;
            }
            let requests = self.pool.take(self.options.proposal_bytes_max);
            if requests.is_empty() {
                return;
            }
            self.next = at.next();
            let proposal = Arc::new(Proposal::new(requests));
            // The record comes first. A primary that forgot the number in a crash would assign it
            // twice.
            self.accept(at, proposal.clone(), out);
            self.multicast(&Message::PrePrepare { view: self.view, at, proposal }, out);
        }
    }

    /// The last sequence number that may be used before the next checkpoint is stable (the paper's
    /// H).
    pub(super) fn high_watermark(&self) -> Index {
        Index(self.stable.point.at.0 + self.options.window)
    }

    /// Whether a sequence number lies between the watermarks.
    pub(super) fn is_in_window(&self, at: Index) -> bool {
        at > self.stable.point.at && at <= self.high_watermark()
    }

    /// The view in which this replica may vote; `None` during a view change. A later vote in the
    /// old view would be missing from its view change, so the next view could overlook a decision.
    fn active_view(&self) -> Option<View> {
        if self.phase == Phase::Changing {
            mutant!(self, StaysInOldView => return self.view.0.checked_sub(1).map(View));
            return None;
        }
        Some(self.view)
    }

    /// Phase 1, at a backup: accepts the proposal if a correct primary could have sent it.
    pub(super) fn on_pre_prepare(
        &mut self,
        from: NodeId,
        view: View,
        at: Index,
        proposal: Arc<Proposal>,
        out: &mut Output<Self>,
    ) {
        if self.active_view() != Some(view) || from != self.primary_of(view) {
            return;
        }
        // A faulty primary could otherwise exhaust the sequence numbers by choosing a huge one.
        if !self.is_in_window(at) {
            return;
        }

        let accepted = self.slots.get(&at).and_then(|slot| slot.accepted_in(view));
        if accepted.is_some_and(|accepted| accepted.digest() == proposal.digest()) {
            return; // A retransmission.
        }
        // Two proposals with one sequence number prove that the primary is faulty. If backups
        // accepted both, both could prepare.
        mutant!(self, EquivocationUnchecked => let accepted = None);
        if accepted.is_some() {
            self.leave_for(self.view.next(), out);
            return;
        }

        if let Some(selected) = self.selection.get(&at) {
            // An earlier view may have decided the selected proposal. Only a faulty primary departs
            // from its own NewView.
            if *selected != proposal.digest() {
                self.leave_for(self.view.next(), out);
                return;
            }
        } else {
            // The selection has no gaps, so a lower number that it lacks is covered by a stable
            // checkpoint.
            let was_stable = self.selection.last_key_value().is_some_and(|(last, _)| at < *last);
            if was_stable || !self.is_valid(&proposal) {
                return;
            }
        }
        self.accept(at, proposal, out);
    }

    /// Whether the current primary may make this proposal as a new one. Repeated requests are
    /// allowed: execution skips them.
    fn is_valid(&self, proposal: &Proposal) -> bool {
        if proposal.requests.is_empty() {
            return false; // An empty proposal is only valid in a view change.
        }
        proposal.requests.iter().all(|request| {
            // A request for a single view is only valid in that view, and from its primary.
            let fits_view = request
                .only_in
                .is_none_or(|view| view == self.view && request.origin == self.primary_of(view));
            self.voters.contains(&request.origin) && fits_view && self.is_authentic(request)
        })
    }

    /// Whether the request's origin has signed it. Otherwise a liar could invent commands in the
    /// name of another replica's clients.
    pub(super) fn is_authentic(&self, request: &Request) -> bool {
        mutant!(self, UnsignedRequests => return true);
        request.is_valid(&self.keys)
    }

    /// Accepts a proposal: a promise to accept no other one with this number in this view.
    pub(super) fn accept(&mut self, at: Index, proposal: Arc<Proposal>, out: &mut Output<Self>) {
        let view = self.active_view().unwrap_or(self.view);
        let digest = proposal.digest();
        for request in &proposal.requests {
            // Pooled requests are timed, so a primary that does not get them executed is replaced.
            self.pool.add_proposed(request, &self.head.executed);
        }
        self.slots.entry(at).or_default().accept(view, proposal.clone());
        let record = Record::PrePrepare { view, at, proposal };
        if self.is_primary() {
            // The primary's pre-prepare counts as its prepare.
            out.record(record);
        } else {
            self.record_and_prepare(Claim { at, view, digest }, record, out);
        }
        // The votes of others may have arrived before the proposal.
        self.consider_prepared(at, out);
        self.consider_committed(at, out);
    }

    /// Phase 2: a backup records the proposal that it has accepted, and announces that to all.
    fn record_and_prepare(&mut self, claim: Claim, record: Record, out: &mut Output<Self>) {
        let Claim { at, view, digest } = claim;
        let slot = self.slots.entry(at).or_default();
        mutant!(self.options, EquivocationUnchecked => slot.forget_prepare(self.id, view));
        slot.prepare(self.id, view, digest);
        // The prepare waits for the disk. A backup that forgot it in a crash could accept a second
        // proposal, and so act as one more liar.
        let prepare = Message::Prepare { view, at, digest };
        mutant!(self, PrepareBeforeDisk => return self.prepare_early(&prepare, record, out));
        out.record(record);
        self.multicast(&prepare, out);
    }

    /// Counts a backup's prepare. One for a later view is kept: it may have overtaken the NewView.
    pub(super) fn on_prepare(&mut self, from: NodeId, claim: Claim, out: &mut Output<Self>) {
        let Claim { at, view, digest } = claim;
        if !self.is_in_window(at) || self.is_far_ahead(view) {
            return;
        }
        // The primary has voted with its pre-prepare, and must not count twice.
        if from == self.primary_of(view) {
            return;
        }
        let slot = self.slots.entry(at).or_default();
        mutant!(self.options, EquivocationUnchecked => slot.forget_prepare(from, view));
        slot.prepare(from, view, digest);
        self.consider_prepared(at, out);
    }

    /// Whether a vote is for a view so distant that it is useless. Only the latest vote of each
    /// replica is kept, so it would displace that replica's useful ones.
    fn is_far_ahead(&self, view: View) -> bool {
        view.0 > self.view.0 + 1024
    }

    /// Phase 3: sends a commit, if the accepted proposal has just become prepared.
    ///
    /// It is too early to execute. This replica may be the only one that has seen the quorum of
    /// prepares, and a view change without it could then give the number to another proposal.
    fn consider_prepared(&mut self, at: Index, out: &mut Output<Self>) {
        let Some(view) = self.active_view() else { return };
        let Some(slot) = self.slots.get(&at) else { return };
        let Some(proposal) = slot.accepted_in(view) else { return };
        let digest = proposal.digest();
        let has_sent_commit = slot.prepared == Some((view, digest));
        if has_sent_commit || !self.is_prepared(slot, view, digest) {
            return;
        }
        self.slots.entry(at).or_default().prepared = Some((view, digest));

        // A commit promises to report the proposal as prepared in view changes, also after a crash.
        // So it waits for the disk, and so does this replica's own count of it.
        let claim = Claim { at, view, digest };
        mutant!(self, CommitBeforeDisk => return self.commit_early(claim, out));
        let lsn = out.record(Record::Prepared { view, at, digest });
        self.multicast(&Message::Commit { view, at, digest }, out);
        self.own_commits.push(lsn, claim);
    }

    /// Whether a quorum has accepted this proposal in this view: the paper's *prepared*.
    fn is_prepared(&self, slot: &Slot, view: View, digest: Digest) -> bool {
        let primary = self.primary_of(view);
        // A prepare binds its sender for one view only. In another view it may accept another
        // proposal.
        let backups = slot.prepares(view, digest, primary);
        mutant!(self, CountsOldViews => let backups = slot.prepares_ever(digest, primary));
        // Two smaller groups might share only liars, which vote for both proposals.
        let needed = self.quorums.strong();
        mutant!(self, PreparedByFewer => let needed = needed - 1);
        let with_primary = backups + 1;
        with_primary >= needed
    }

    /// Counts another replica's commit.
    pub(super) fn on_commit(&mut self, from: NodeId, claim: Claim, out: &mut Output<Self>) {
        let Claim { at, view, digest } = claim;
        if !self.is_in_window(at) || self.is_far_ahead(view) {
            return;
        }
        let slot = self.slots.entry(at).or_default();
        mutant!(self.options, EquivocationUnchecked => slot.forget_commit(from, view));
        slot.commit(from, view, digest);
        self.consider_committed(at, out);
    }

    /// Counts this replica's commits whose records have become durable.
    pub(super) fn count_own_commits(&mut self, out: &mut Output<Self>) {
        while let Some(Claim { at, view, digest }) = self.own_commits.pop(self.durable) {
            // A stable checkpoint may have dropped the slot meanwhile.
            let Some(slot) = self.slots.get_mut(&at) else { continue };
            mutant!(self.options, EquivocationUnchecked => slot.forget_commit(self.id, view));
            slot.commit(self.id, view, digest);
            self.consider_committed(at, out);
        }
    }

    /// Decides the proposal that a quorum has committed in one view, if there is one. No later view
    /// can undo that, so this replica's own view and phase do not matter.
    pub(super) fn consider_committed(&mut self, at: Index, out: &mut Output<Self>) {
        if self.is_decided(at) {
            return;
        }
        let Some(slot) = self.slots.get(&at) else { return };
        // With fewer, a quorum of view changes might include no correct replica that has committed.
        let needed = self.quorums.strong();
        mutant!(self, CommitsByFewer => let needed = needed - 1);
        let committed = slot.committed(needed);
        mutant!(self, CountsOldViews => let committed = slot.committed_ever(needed));
        let Some(digest) = committed else { return };
        // Commits carry only the digest. Missing contents come with the pre-prepare, or by catching
        // up.
        let Some(proposal) = slot.proposal(digest).cloned() else { return };
        out.record(Record::Decided { at, digest });
        self.decide(at, proposal);
    }
}
