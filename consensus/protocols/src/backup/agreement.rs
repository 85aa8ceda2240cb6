//! Agreement on the next view: view n + 1 is decided once and durably, by a majority of the members
//! of view n.
//!
//! The papers leave this to a view service (Budhiraja et al.), to the view-change algorithm (Oki
//! and Liskov) or to a configuration manager (PacificA, "using Paxos"). Here it is part of the
//! protocol: one instance of Paxos for each view, with the voters of the previous view as
//! acceptors. A replica keeps promises about the next view alone: once that is decided and known,
//! they are obsolete.
//!
//! A message from an old view is answered with the receiver's current view. A Prepare carries the
//! view that it builds on, so that an acceptor that missed that view catches up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_core::quorum::majority;
use synod_core::{Lsn, NodeId, Output, Time, mutant};

use super::message::{Accepted, Ballot, Message, Position, Record, View, ViewNumber};
use super::{Mutant, Part, PrimaryBackup};
use crate::flow::{Compacting as _, LeaderBased as _};

/// An acceptor's state for the view after the one it knows.
///
/// Invariant: the accepted ballot is at most `promised`.
#[derive(Clone, Debug, Default)]
pub(super) struct Register {
    /// The highest promised ballot; round zero if there is none. Lower ballots are refused.
    pub(super) promised: Ballot,
    /// The last accepted view.
    pub(super) accepted: Option<Accepted>,
    /// The log record of the last change. This replica's own vote counts once it is durable.
    pub(super) lsn: Lsn,
}

impl Register {
    /// The promised ballot, if this acceptor may have helped another replica to replace `primary`.
    pub(super) fn rival_of(&self, primary: NodeId) -> Option<Ballot> {
        let has_promised = self.promised.round > 0 && self.promised.node != primary;
        // An accepted view may be decided, also if the primary has since got a promise for a higher
        // ballot.
        let has_accepted =
            self.accepted.as_ref().is_some_and(|(_, next)| next.primary != Some(primary));
        (has_promised || has_accepted).then_some(self.promised)
    }
}

/// A proposer's attempt to get the next view decided, with one ballot.
pub(super) struct Proposal {
    ballot: Ballot,
    /// When to resend to members that have not answered.
    resend_due: Time,
    stage: Stage,
}

/// The phase of Paxos that an attempt is in, with the answers so far.
enum Stage {
    /// Phase 1: shut out lower ballots, and learn what they may have decided.
    Preparing {
        promises: PromisesByVoter,
        /// Set once a majority has answered: the time until which the others may still answer, so
        /// that slow members are not left out.
        gather_until: Option<Time>,
    },
    /// Phase 2: `next` is decided once a majority has accepted it.
    Accepting { next: Arc<View>, accepted: BTreeSet<NodeId> },
}

/// What an acceptor reports with its promise.
#[derive(Clone, Debug)]
pub(super) struct AcceptorReport {
    /// The view that the acceptor has accepted under a lower ballot.
    pub(super) accepted: Option<Accepted>,
    /// The end of the acceptor's log; `None` if it cannot lead.
    pub(super) last: Option<Position>,
}

/// The promises that one ballot has received.
pub(super) type PromisesByVoter = BTreeMap<NodeId, AcceptorReport>;

/// Returns the view with the highest ballot that any of these acceptors has accepted.
fn last_accepted(promises: &PromisesByVoter) -> Option<Arc<View>> {
    let accepted = promises.values().filter_map(|promise| promise.accepted.as_ref());
    let (_, view) = accepted.max_by_key(|(ballot, _)| *ballot)?;
    Some(view.clone())
}

impl Proposal {
    /// When the proposer next resends its request, or stops waiting for slow voters.
    pub(super) fn deadline(&self) -> Time {
        match &self.stage {
            Stage::Preparing { gather_until: Some(due), .. } => self.resend_due.min(*due),
            _ => self.resend_due,
        }
    }
}

impl PrimaryBackup {
    /// Starts an attempt at the next view.
    pub(super) fn campaign(&mut self, out: &mut Output<Self>) {
        let round = self.register.promised.round.max(self.seen_round) + 1;
        let ballot = Ballot { round, node: self.id };
        self.promise(ballot, out);
        let stage = Stage::Preparing { promises: BTreeMap::new(), gather_until: None };
        self.proposal =
            Some(Proposal { ballot, resend_due: self.now + self.options.heartbeat, stage });
        self.ask_voters(out);
    }

    /// Records the promise to refuse all lower ballots.
    fn promise(&mut self, ballot: Ballot, out: &mut Output<Self>) {
        self.register.promised = ballot;
        self.register.lsn = out.record(Record::Promised(ballot));
    }

    /// Sends the request of the current phase to every voter that has not answered.
    fn ask_voters(&self, out: &mut Output<Self>) {
        let Some(proposal) = &self.proposal else { return };
        for &to in self.view.members.voters.iter().filter(|to| **to != self.id) {
            match &proposal.stage {
                // Waits for the disk: a crash must not let this ballot be reused for another
                // attempt.
                Stage::Preparing { promises, .. } if !promises.contains_key(&to) => {
                    out.send(
                        to,
                        Message::Prepare { view: self.view.clone(), ballot: proposal.ballot },
                    );
                }
                // Early: a proposal promises nothing, and its ballot has been durable since
                // phase 1.
                Stage::Accepting { next, accepted } if !accepted.contains(&to) => {
                    let view = self.view.number;
                    let ballot = proposal.ballot;
                    out.send_early(to, Message::Accept { view, ballot, next: next.clone() });
                }
                _ => {}
            }
        }
    }

    /// Returns whether a message belongs to the current view. If the sender is in an older view,
    /// also sends it the current one.
    pub(super) fn check_view(
        &self,
        from: NodeId,
        view: ViewNumber,
        out: &mut Output<Self>,
    ) -> bool {
        if view < self.view.number {
            // This need not wait for the disk: a decided view is durable at a majority.
            out.send_early(from, Message::NewView { view: self.view.clone() });
        }
        view == self.view.number
    }

    // The acceptor.

    /// Phase 1: promises to refuse lower ballots, and reports what this replica has accepted.
    pub(super) fn on_prepare(
        &mut self,
        from: NodeId,
        view: Arc<View>,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        let number = view.number;
        // This replica may have missed the view that the proposer builds on.
        self.learn(view, out);
        if !self.check_view(from, number, out) || !self.is_voter() {
            return;
        }
        // Ballots are unique only if each voter uses its own.
        if ballot.node != from || !self.view.members.voters.contains(&from) {
            return;
        }
        if self.protects_primary_from(from) {
            return;
        }
        if ballot < self.register.promised {
            self.outbid(from, out);
            return;
        }
        // An equal ballot is a repeated request, which needs only the answer again.
        if ballot > self.register.promised {
            self.promise(ballot, out);
            // Give that proposer time to finish, instead of competing with it.
            self.proposal = None;
            self.reset_election_timer();
        }
        let accepted = self.register.accepted.clone();
        let promise =
            Message::Promise { view: number, ballot, accepted, last: self.eligible_log_end() };
        self.send_vote(from, promise, out);
    }

    /// Whether this replica must ignore `proposer`, because the primary may hold a lease. With a
    /// lease the primary answers clients without asking anyone, so no other primary may exist yet.
    fn protects_primary_from(&self, proposer: NodeId) -> bool {
        mutant!(self, PromisesUnderLease => return false);
        if self.leads() {
            return true;
        }
        // A primary that asks for another view needs no protection by its own lease.
        if self.view.primary == Some(proposer) {
            return false;
        }
        let is_recent = |heard| self.now.since(heard) < self.options.election_timeout;
        self.heard.is_some_and(is_recent) && !self.suspicions.has_lost_leader()
    }

    /// Sends an acceptor's answer once its record is durable. An acceptor that forgot its vote in a
    /// crash could help to decide a second view with the same number.
    fn send_vote(&self, to: NodeId, vote: Message, out: &mut Output<Self>) {
        mutant!(self, PromiseBeforeDisk => return out.send_early(to, vote));
        out.send(to, vote);
    }

    /// The end of this replica's log; `None` if it lacks the state before the log, and so cannot
    /// lead.
    fn eligible_log_end(&self) -> Option<Position> {
        if self.lacks_snapshot() { None } else { Some(self.log.last()) }
    }

    /// Notifies a proposer of the ballot that it has to exceed.
    fn outbid(&self, to: NodeId, out: &mut Output<Self>) {
        // Early: it reports a promise and makes none. If the promise were lost, the other proposer
        // would only have retried for nothing.
        out.send_early(
            to,
            Message::Outbid { view: self.view.number, promised: self.register.promised },
        );
    }

    /// Phase 2: accepts the proposed view, unless this replica has promised a higher ballot.
    pub(super) fn on_accept(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        ballot: Ballot,
        next: Arc<View>,
        out: &mut Output<Self>,
    ) {
        let is_well_formed = ballot.node == from && next.number == view.next();
        if !self.check_view(from, view, out) || !self.is_voter() || !is_well_formed {
            return;
        }
        if ballot < self.register.promised || !self.view.members.voters.contains(&from) {
            self.outbid(from, out);
            return;
        }
        // The proposer has the promises of a majority, which no longer confirms this primary.
        if matches!(self.part, Part::Primary(_)) {
            self.resign();
        }
        let is_repeated =
            self.register.accepted.as_ref().is_some_and(|(known, _)| *known == ballot);
        if !is_repeated {
            // To accept is also to promise: this replica may have missed the Prepare.
            self.register.promised = ballot;
            self.register.accepted = Some((ballot, next.clone()));
            self.register.lsn = out.record(Record::Accepted { ballot, next });
            if self.proposal.as_ref().is_some_and(|own| own.ballot < ballot) {
                self.proposal = None;
            }
            self.reset_election_timer();
        }
        self.send_vote(from, Message::Accepted { view, ballot }, out);
    }

    // The proposer.

    /// Counts an acceptor's answer in phase 1.
    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        ballot: Ballot,
        accepted: Option<Accepted>,
        last: Option<Position>,
        out: &mut Output<Self>,
    ) {
        let is_well_formed = accepted
            .as_ref()
            .is_none_or(|(known, next)| *known < ballot && next.number == view.next());
        if !self.check_view(from, view, out) || !is_well_formed {
            return;
        }
        if let Some(Stage::Preparing { promises, .. }) = self.stage_for(from, ballot) {
            promises.insert(from, AcceptorReport { accepted, last });
            self.advance(out);
        }
    }

    /// The stage of this replica's proposal, if the sender's vote counts for it.
    fn stage_for(&mut self, from: NodeId, ballot: Ballot) -> Option<&mut Stage> {
        let proposal = self.proposal.as_mut()?;
        // A late answer to an earlier ballot says nothing about this one.
        if proposal.ballot != ballot || !self.view.members.voters.contains(&from) {
            return None;
        }
        Some(&mut proposal.stage)
    }

    /// Counts an acceptor's answer in phase 2.
    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        if !self.check_view(from, view, out) {
            return;
        }
        if let Some(Stage::Accepting { accepted, .. }) = self.stage_for(from, ballot) {
            accepted.insert(from);
            self.advance(out);
        }
    }

    /// Abandons an attempt that a higher ballot has overtaken, and schedules another.
    pub(super) fn on_outbid(&mut self, view: ViewNumber, promised: Ballot) {
        let is_overtaken = self.proposal.as_ref().is_some_and(|own| own.ballot < promised);
        if view != self.view.number || !is_overtaken {
            return;
        }
        self.seen_round = self.seen_round.max(promised.round);
        self.proposal = None;
        let soon = self.rng.span(
            self.options.heartbeat,
            self.options.heartbeat + self.options.election_jitter / 2,
        );
        // After a delay: two proposers that preempt one another immediately might never finish.
        self.election_due = self.election_due.min(self.now + soon);
    }

    /// Counts this replica's own vote, once it is durable.
    pub(super) fn count_own_vote(&mut self, out: &mut Output<Self>) {
        let last = self.eligible_log_end();
        if !self.disk.holds(self.register.lsn) {
            return;
        }
        let Register { promised, accepted: known, .. } = &self.register;
        let Some(proposal) = &mut self.proposal else { return };
        if proposal.ballot != *promised {
            return;
        }
        match &mut proposal.stage {
            Stage::Preparing { promises, .. } => {
                promises.insert(self.id, AcceptorReport { accepted: known.clone(), last });
            }
            Stage::Accepting { accepted, .. } => {
                if known.as_ref().is_some_and(|(ballot, _)| *ballot == proposal.ballot) {
                    accepted.insert(self.id);
                }
            }
        }
        self.advance(out);
    }

    /// Ends the current phase if a majority has answered.
    fn advance(&mut self, out: &mut Output<Self>) {
        let quorum = majority(self.view.members.voters.len());
        let Some(proposal) = &self.proposal else { return };
        match &proposal.stage {
            Stage::Preparing { promises, .. } if promises.len() >= quorum => {
                self.choose_next_view(out)
            }
            Stage::Accepting { next, accepted } if accepted.len() >= quorum => {
                let next = next.clone();
                // Count how often this replica has re-elected a failed primary (see
                // `prefers_backups`).
                let reinstates = next.primary == self.view.primary && next.primary != Some(self.id);
                if reinstates {
                    self.reinstated.add(self.decided);
                }
                self.announce_view(&next, out);
                self.learn(next, out);
            }
            _ => {}
        }
    }

    /// Chooses the view for phase 2, once a majority has promised.
    fn choose_next_view(&mut self, out: &mut Output<Self>) {
        let Some(proposal) = &mut self.proposal else { return };
        let Stage::Preparing { promises, gather_until } = &mut proposal.stage else { return };
        // Slow voters get a heartbeat and one sync: the slack for slow disks is four syncs.
        let patience = self.options.heartbeat + self.suspicions.slack() / 4;
        let gather_until = *gather_until.get_or_insert(self.now + patience);

        // The central rule of Paxos: a view that some acceptor has accepted may already be decided,
        // so the proposer must propose that view instead of its own.
        let accepted = last_accepted(promises);
        mutant!(self.options, IgnoresAccepted => let accepted = None);
        let next = if accepted.is_some() {
            accepted
        } else if matches!(self.part, Part::Primary(_)) {
            self.better_view().map(Arc::new)
        } else {
            // A takeover builds the view from the voters that answered. Wait briefly for the
            // others: one of them may have the longest log.
            let may_answer = |node: &NodeId| {
                !promises.contains_key(node) && !self.suspicions.is_unreachable(*node)
            };
            if self.now < gather_until && self.view.members.voters.iter().any(may_answer) {
                return;
            }
            let promises = std::mem::take(promises);
            self.takeover(&promises).map(Arc::new)
        };
        match next {
            Some(next) => self.start_accepting(next, out),
            None => self.proposal = None,
        }
    }

    /// Begins phase 2: accepts `next` here, and asks the other voters to accept it.
    fn start_accepting(&mut self, next: Arc<View>, out: &mut Output<Self>) {
        let Some(mut proposal) = self.proposal.take() else { return };
        if let Part::Primary(leading) = &mut self.part {
            if next.primary == Some(self.id) {
                // Every possible member of the next view must hold what is decided from now on.
                leading
                    .joining
                    .extend(next.backups.iter().filter(|node| !self.view.contains(**node)));
            } else {
                // From now on another replica may lead at any moment.
                self.resign();
            }
        }
        let ballot = proposal.ballot;
        self.register.accepted = Some((ballot, next.clone()));
        self.register.lsn = out.record(Record::Accepted { ballot, next: next.clone() });
        proposal.stage = Stage::Accepting { next, accepted: BTreeSet::new() };
        // `campaign_due` adds the slack for slow disks to this time. If phase 1 has used up some of
        // the slack, phase 2 still gets all of it.
        self.election_due = self.election_due.max(self.now);
        proposal.resend_due = self.now + self.options.heartbeat;
        self.proposal = Some(proposal);
        self.ask_voters(out);
    }

    /// Sends a decided view to its members, and to the members of the current view.
    fn announce_view(&self, next: &Arc<View>, out: &mut Output<Self>) {
        let all: BTreeSet<NodeId> = self.view.members.all().chain(next.members.all()).collect();
        for to in all.into_iter().filter(|to| *to != self.id) {
            // This need not wait for the disk: a decided view is durable at a majority.
            out.send_early(to, Message::NewView { view: next.clone() });
        }
    }

    /// Resends to members that have not answered, and stops waiting for slow ones.
    pub(super) fn proposal_timeout(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        let Some(proposal) = &mut self.proposal else { return };
        let gathered = match proposal.stage {
            Stage::Preparing { gather_until: Some(due), .. } => due <= now,
            _ => false,
        };
        if proposal.resend_due <= now {
            proposal.resend_due = now + self.options.heartbeat;
            self.ask_voters(out);
        }
        if gathered {
            self.advance(out);
        }
    }

    /// Adopts a decided view, if it is newer than the current one.
    pub(super) fn learn(&mut self, view: Arc<View>, out: &mut Output<Self>) {
        if view.number > self.view.number {
            self.view_lsn = out.record(Record::View(view.clone()));
            // The view after it is decided by a fresh instance of Paxos.
            self.register = Register::default();
            self.proposal = None;
            self.seen_round = 0;
            self.enter(view, out);
        }
    }

    /// Gives up on the primary, and attempts a takeover.
    pub(super) fn election_timeout(&mut self, out: &mut Output<Self>) {
        self.leader = None;
        self.reset_election_timer();
        // A proposer that gets no answers may be the isolated one. A higher ballot would not help
        // it, and would preempt the members that can agree. It keeps resending instead.
        let keeps_ballot = self.is_unheard();
        mutant!(self, UnheardOutbids => let keeps_ballot = false);
        if self.is_voter() && !keeps_ballot {
            self.campaign(out);
        }
    }

    /// Whether this replica has an attempt that no other voter has answered.
    fn is_unheard(&self) -> bool {
        let Some(Proposal { stage: Stage::Preparing { promises, .. }, .. }) = &self.proposal else {
            return false;
        };
        self.view.members.voters.len() > 1 && promises.keys().all(|node| *node == self.id)
    }

    /// Restarts the election timeout. The jitter keeps the backups from all campaigning at once.
    pub(super) fn reset_election_timer(&mut self) {
        let jitter = self.rng.span(std::time::Duration::ZERO, self.options.election_jitter);
        self.election_due = self.now + self.options.election_timeout + jitter;
    }
}
