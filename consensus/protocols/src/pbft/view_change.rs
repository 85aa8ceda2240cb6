//! View changes and new views (4.4): replacing a primary without losing its decisions.
//!
//! A replica that leaves a view signs a report of its state: its last stable checkpoint with the
//! proof, and the later proposals that it accepted and that prepared. From then on it takes no part
//! in earlier views, so the report stays true. The primary of the next view publishes a quorum of
//! these reports and the resulting selection ([`super::selection`]); all others compute the same,
//! so they need not trust it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_core::{Index, NodeId, Output, Refusal, mutant};

use super::keys::{Digest, Signature, Subject};
use super::message::{Claim, Message, NewView, Proposal, Record, View, ViewChange};
use super::options::WINDOW_MAX;
use super::selection::{Rules, ViewStart, choose};
use super::{Mutant, Pbft, Phase};

/// The largest number of pre-prepared proposals that a correct replica reports for one sequence
/// number (`SEEN_MAX` in `slot`). Only a report's total is checked against it.
const CLAIMS_AT_ONE_PLACE_MAX: usize = 8;

impl Pbft {
    /// Stops voting in the current view, and asks all replicas to begin `view`.
    pub(super) fn leave_for(&mut self, view: View, out: &mut Output<Self>) {
        debug_assert!(view > self.view, "views only rise");
        if self.phase == Phase::Changing {
            // The last view never began, perhaps because the timeout is too short for this network.
            // Double it (4.5.2).
            self.patience = (self.patience * 2).min(self.options.view_timeout * 4);
        }
        self.view = view;
        self.phase = Phase::Changing;
        self.new_view = None;
        self.selection.clear();
        self.view_due = None;
        self.catch_up.begin_view();
        self.catch_up.forget_found();
        self.pool.begin_view(view);
        // The report waits for this record: a crash must not bring the replica back into the old
        // view.
        out.record(Record::View(view));
        let view_change = Arc::new(self.own_view_change());
        self.view_changes.insert(self.id, view_change.clone());
        self.multicast(&Message::ViewChange(view_change), out);
        self.start_view_change_timer();
        self.consider_new_view(out);
    }

    /// Builds and signs this replica's report on all sequence numbers above its stable checkpoint.
    pub(super) fn own_view_change(&self) -> ViewChange {
        let mut prepared = Vec::new();
        let mut pre_prepared = Vec::new();
        for (&at, slot) in &self.slots {
            // This replica has sent a commit for the proposal, so another may have executed it.
            if let Some((view, digest)) = slot.prepared {
                prepared.push(Claim { at, view, digest });
            }
            // These confirm the claims of others, which have no proof of their own.
            for (view, proposal) in &slot.seen {
                pre_prepared.push(Claim { at, view: *view, digest: proposal.digest() });
            }
        }
        mutant!(self, DropsPrepared => prepared.clear());
        let mut own = ViewChange {
            view: self.view,
            replica: self.id,
            stable: (*self.stable).clone(),
            prepared,
            pre_prepared,
            // A placeholder: the signed digest does not cover this field.
            signature: Signature([0; 64]),
        };
        own.signature = self.keys.sign(Subject::ViewChange, own.digest());
        own
    }

    /// Keeps another replica's report, and joins the view change if there is reason to.
    pub(super) fn on_view_change(
        &mut self,
        from: NodeId,
        report: Arc<ViewChange>,
        out: &mut Output<Self>,
    ) {
        if report.replica != from {
            return;
        }
        if let Some(new_view) = &self.new_view
            && report.view <= new_view.view
        {
            // The sender waits for a view that has begun already.
            self.send(from, Message::NewView(new_view.clone()), out);
            return;
        }
        let is_news = self.view_changes.get(&from).is_none_or(|known| known.view < report.view);
        if !is_news || report.view < self.view || !self.is_well_formed(&report) {
            return;
        }
        let view = report.view;
        self.view_changes.insert(from, report);
        if self.phase == Phase::Active
            && view == self.view.next()
            && from == self.primary_of(self.view)
        {
            // The primary itself wants to be replaced, which harms no other replica.
            self.leave_for(view, out);
            return;
        }
        // If f + 1 replicas are in later views, one of them is correct: join them without waiting
        // for the timer (4.5.2). Liars alone cannot cause this. Only the smallest of their views is
        // certain to have been reached by a correct replica.
        let later_views =
            self.view_changes.values().map(|report| report.view).filter(|view| *view > self.view);
        if later_views.clone().count() >= self.quorums.weak()
            && let Some(smallest) = later_views.min()
        {
            self.leave_for(smallest, out);
            return;
        }
        self.start_view_change_timer();
        self.consider_new_view(out);
    }

    /// Whether a correct replica could have sent this report. Its claims may still be lies, which
    /// the selection allows for.
    fn is_well_formed(&self, report: &ViewChange) -> bool {
        // A claim beyond the window would make the selection arbitrarily long.
        let low = report.stable.point.at;
        let in_window = |claim: &Claim| claim.at > low && claim.at.0 <= low.0 + self.options.window;
        let fits = |claims: &[Claim]| {
            claims.iter().all(|claim| in_window(claim) && claim.view < report.view)
        };
        // The selection finds claims by binary search.
        let ascending = report.prepared.is_sorted_by(|a, b| a.at < b.at)
            && report.pre_prepared.is_sorted_by(|a, b| a.at <= b.at);
        let is_bounded = report.prepared.len() as u64 <= WINDOW_MAX
            && report.pre_prepared.len() <= WINDOW_MAX as usize * CLAIMS_AT_ONE_PLACE_MAX;
        // Signatures come last, because they are expensive.
        self.voters.contains(&report.replica)
            && is_bounded
            && ascending
            && fits(&report.prepared)
            && fits(&report.pre_prepared)
            && self.keys.verify(
                report.replica,
                Subject::ViewChange,
                report.digest(),
                &report.signature,
            )
            && self.proves(&report.stable)
    }

    /// Starts the timer of the next view once a quorum has left for that view or a later view
    /// (4.5.2). Replicas in later views count, because their reports for this view may be lost and
    /// are not sent again. Otherwise two groups in different views could wait for each other.
    fn start_view_change_timer(&mut self) {
        if self.phase != Phase::Changing || self.view_due.is_some() {
            return;
        }
        // A replica that has left alone must wait, or it would run ever further ahead of the
        // others.
        let left = self.view_changes.values().filter(|report| report.view >= self.view).count();
        if left >= self.quorums.strong() {
            self.view_due = Some(self.now + self.patience);
        }
    }

    /// The primary of the next view begins it, once the view changes determine the selection.
    pub(super) fn consider_new_view(&mut self, out: &mut Output<Self>) {
        let view = self.view;
        if self.phase != Phase::Changing || self.primary_of(view) != self.id {
            return;
        }
        let view_changes: Vec<Arc<ViewChange>> =
            self.view_changes.values().filter(|report| report.view == view).cloned().collect();
        let Some(start) = self.select(&view_changes) else { return };
        // Reports carry only digests. The primary must have the selected proposals themselves, to
        // send them to the backups (condition A3 in the paper of 2002).
        let is_missing = |(at, digest): &(Index, Digest)| self.proposal_of(*at, *digest).is_none();
        let missing: BTreeSet<(Index, Digest)> =
            numbered_selection(&start).filter(is_missing).collect();
        if !missing.is_empty() {
            for (at, digest) in &missing {
                // A question promises nothing.
                self.multicast_early(&Message::FetchProposal { at: *at, digest: *digest }, out);
            }
            self.catch_up.wait_for(missing);
            return;
        }
        let selection = start.selection.clone();
        let mut new_view = NewView { view, view_changes, selection, signature: Signature([0; 64]) };
        new_view.signature = self.keys.sign(Subject::NewView, new_view.digest());
        let new_view = Arc::new(new_view);
        out.record(Record::NewView(new_view.clone()));
        self.multicast(&Message::NewView(new_view.clone()), out);
        self.begin(new_view, start, out);
    }

    /// Computes the start of a view from these reports; `None` while they leave it open.
    fn select(&self, view_changes: &[Arc<ViewChange>]) -> Option<ViewStart> {
        let reports: Vec<&ViewChange> = view_changes.iter().map(AsRef::as_ref).collect();
        let rules = Rules::All;
        mutant!(self, ClaimsUnchecked => let rules = Rules::AnyClaim);
        choose(&reports, self.quorums, rules)
    }

    /// Enters a view whose NewView is valid. The message proves itself, so any replica may forward
    /// it, and the receiver need not have taken part in the view change.
    pub(super) fn on_new_view(&mut self, new_view: Arc<NewView>, out: &mut Output<Self>) {
        let has_begun = new_view.view == self.view && self.phase == Phase::Active;
        if new_view.view < self.view || has_begun {
            return;
        }
        let Some(start) = self.verify_new_view(&new_view) else { return };
        out.record(Record::NewView(new_view.clone()));
        self.begin(new_view, start, out);
    }

    /// Returns the start of a view; `None` if its NewView is forged, or its selection is wrong.
    fn verify_new_view(&self, new_view: &NewView) -> Option<ViewStart> {
        let NewView { view, view_changes, selection, signature } = new_view;
        let signers = view_changes.iter().map(|report| report.replica);
        if view_changes.len() > self.voters.len() || !self.are_distinct(signers) {
            return None;
        }
        if !self.keys.verify(self.primary_of(*view), Subject::NewView, new_view.digest(), signature)
        {
            return None;
        }
        // A report for an earlier view lacks what its sender has prepared since.
        if !view_changes.iter().all(|report| report.view == *view && self.is_well_formed(report)) {
            return None;
        }
        // A faulty primary could replace a decided proposal, so repeat its computation.
        let mut start = self.select(view_changes)?;
        mutant!(self, NewViewUnchecked => start.selection.clone_from(selection));
        (start.selection == *selection).then_some(start)
    }

    /// Begins a view: its primary repeats the selected proposals, and the backups accept them.
    fn begin(&mut self, new_view: Arc<NewView>, start: ViewStart, out: &mut Output<Self>) {
        self.view = new_view.view;
        self.phase = Phase::Active;
        self.new_view = Some(new_view);
        self.view_due = None;
        self.catch_up.begin_view();
        self.pool.begin_view(self.view);
        self.view_changes.retain(|_, report| report.view > self.view);
        let end = Index(start.stable.point.at.0 + start.selection.len() as u64);
        self.next = end.next();
        self.selection = numbered_selection(&start).collect();
        self.stabilise(Arc::new(start.stable), out);
        // Stable proposals need not be accepted again, if this replica is ahead of those that began
        // the view.
        self.selection = self.selection.split_off(&self.stable.point.at.next());
        self.next = self.next.max(self.stable.point.at.next());
        // Executed proposals go through the phases again too: other replicas may need the votes.
        for (at, digest) in self.selection.clone() {
            // The NewView counts as the pre-prepare; the primary sends the content to replicas that
            // lack it.
            let Some(proposal) = self.proposal_of(at, digest) else { continue };
            self.accept(at, proposal.clone(), out);
            if self.is_primary() {
                self.multicast(&Message::PrePrepare { view: self.view, at, proposal }, out);
            }
        }
        self.catch_up.forget_found();
    }

    /// Restores a view's selection after a restart, without verifying it again.
    pub(super) fn restore_selection(&mut self, new_view: &NewView) {
        let stable = new_view
            .view_changes
            .iter()
            .map(|report| report.stable.point.at)
            .max()
            .unwrap_or_default();
        let numbered = (stable.0 + 1..).map(Index);
        let selection: BTreeMap<Index, Digest> =
            numbered.zip(new_view.selection.iter().copied()).collect();
        let end = Index(stable.0 + selection.len() as u64);
        self.selection =
            selection.into_iter().filter(|(at, _)| *at > self.stable.point.at).collect();
        self.next = end.next().max(self.stable.point.at.next());
    }

    /// The proposal with this digest, from any place where it is kept.
    pub(super) fn proposal_of(&self, at: Index, digest: Digest) -> Option<Arc<Proposal>> {
        let null = Proposal::null();
        if digest == null.digest() {
            return Some(Arc::new(null));
        }
        let slot = self.slots.get(&at).and_then(|slot| slot.proposal(digest));
        let decided = || self.decided.get(&at).filter(|proposal| proposal.digest() == digest);
        slot.or_else(decided).or_else(|| self.catch_up.fetched(at, digest)).cloned()
    }

    /// Hands over to the primary of the next view, at an operator's request.
    pub(super) fn transfer(&mut self, to: NodeId, out: &mut Output<Self>) {
        let next = self.primary_of(self.view.next());
        if !self.is_primary() {
            out.decline(Refusal::NotLeader { leader: self.known_primary() });
        } else if to != next {
            out.decline(Refusal::Invalid(format!(
                "the next primary is {next}: the order of primaries is fixed, and views cannot be skipped"
            )));
        } else {
            self.leave_for(self.view.next(), out);
        }
    }
}

/// The selected proposals, with their sequence numbers.
fn numbered_selection(start: &ViewStart) -> impl Iterator<Item = (Index, Digest)> {
    let first = start.stable.point.at.0 + 1;
    (first..).map(Index).zip(start.selection.iter().copied())
}
