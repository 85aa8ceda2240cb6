//! Agreement on the next view: view n + 1 is decided once and durably, by a majority of the members
//! of view n.
//!
//! The papers leave this to a view service (Budhiraja et al.), to the view-change algorithm (Oki
//! and Liskov) or to a configuration manager (PacificA, "using Paxos"). Here it is part of the
//! protocol: one instance of Paxos for each view, with the voters of the previous view as
//! acceptors. A replica keeps promises about the next view alone: once that is decided and known,
//! they are obsolete.
//!
//! A message from an old view is answered with the view that followed it, and a Prepare carries the
//! view that it builds on, so that an acceptor that missed it catches up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_core::quorum::majority;
use synod_core::{Lsn, NodeId, Output, Time};

use super::message::{Accepted, Ballot, Message, Position, Record, View, ViewNumber};
use super::{Part, PrimaryBackup};
use crate::flow::Compacting as _;

/// An acceptor's state for the view after the one it knows.
#[derive(Clone, Debug, Default)]
pub(super) struct Register {
    /// Lower ballots are refused.
    pub(super) promised: Ballot,
    /// The last accepted view.
    pub(super) accepted: Option<Accepted>,
    /// The record with both.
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

/// A proposer's attempt.
pub(super) struct Proposal {
    ballot: Ballot,
    /// When to resend to members that have not answered.
    resend_due: Time,
    stage: Stage,
}

enum Stage {
    Preparing {
        promises: BTreeMap<NodeId, Promise>,
        /// Set once a majority has answered: the time until which the others may still answer, so
        /// that slow members are not left out.
        gather_until: Option<Time>,
    },
    Accepting {
        next: Arc<View>,
        accepted: BTreeSet<NodeId>,
    },
}

/// An acceptor's promise.
#[derive(Clone, Debug)]
pub(super) struct Promise {
    pub(super) accepted: Option<Accepted>,
    /// The end of its log; `None` if it cannot lead.
    pub(super) last: Option<Position>,
}

impl Proposal {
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
        self.ask(out);
    }

    fn promise(&mut self, ballot: Ballot, out: &mut Output<Self>) {
        self.register.promised = ballot;
        self.register.lsn = out.record(Record::Promised(ballot));
    }

    /// Sends the request to every member that has not answered.
    fn ask(&self, out: &mut Output<Self>) {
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
                    let (view, ballot) = (self.view.number, proposal.ballot);
                    out.send_early(to, Message::Accept { view, ballot, next: next.clone() });
                }
                _ => {}
            }
        }
    }

    /// Whether a message belongs to the present view. An older one is answered with the new view;
    /// the record of a newer one will come.
    pub(super) fn is_of_this_view(
        &self,
        from: NodeId,
        view: ViewNumber,
        out: &mut Output<Self>,
    ) -> bool {
        if view < self.view.number {
            // Early: it is durable at a majority.
            out.send_early(from, Message::NewView { view: self.view.clone() });
        }
        view == self.view.number
    }

    // The acceptor.

    pub(super) fn on_prepare(
        &mut self,
        from: NodeId,
        view: Arc<View>,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        let number = view.number;
        if number > self.view.number {
            self.learn(view, out);
        }
        if !self.is_of_this_view(from, number, out) || !self.is_voter() {
            return;
        }
        if ballot.node != from || !self.view.members.voters.contains(&from) || self.is_bound(from) {
            return;
        }
        if ballot < self.register.promised {
            return self.outbid(from, out);
        }
        if ballot > self.register.promised {
            self.promise(ballot, out);
            self.proposal = None;
            self.wait_for_primary();
        }
        let accepted = self.register.accepted.clone();
        let promise = Message::Promise { view: number, ballot, accepted, last: self.end() };
        self.vow(from, promise, out);
    }

    /// The end of this replica's log, if it could lead.
    fn end(&self) -> Option<Position> {
        (!self.lacks_snapshot()).then(|| self.log.last())
    }

    fn outbid(&self, to: NodeId, out: &mut Output<Self>) {
        // Early: it reports a promise and makes none. If the promise were lost, the other proposer
        // would only have retried for nothing.
        out.send_early(
            to,
            Message::Outbid { view: self.view.number, promised: self.register.promised },
        );
    }

    pub(super) fn on_accept(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        ballot: Ballot,
        next: Arc<View>,
        out: &mut Output<Self>,
    ) {
        let fits = ballot.node == from && next.number == view.next();
        if !self.is_of_this_view(from, view, out) || !self.is_voter() || !fits {
            return;
        }
        if ballot < self.register.promised || !self.view.members.voters.contains(&from) {
            return self.outbid(from, out);
        }
        // A majority no longer confirms this primary, and its lease is over.
        if matches!(self.part, Part::Primary(_)) {
            self.resign();
        }
        if self.register.accepted.as_ref().is_none_or(|(known, _)| *known != ballot) {
            self.register.promised = ballot;
            self.register.accepted = Some((ballot, next.clone()));
            self.register.lsn = out.record(Record::Accepted { ballot, next });
            self.proposal.take_if(|proposal| proposal.ballot < ballot);
            self.wait_for_primary();
        }
        self.vow(from, Message::Accepted { view, ballot }, out);
    }

    // The proposer.

    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        ballot: Ballot,
        accepted: Option<Accepted>,
        last: Option<Position>,
        out: &mut Output<Self>,
    ) {
        let fits = accepted
            .as_ref()
            .is_none_or(|(known, next)| *known < ballot && next.number == view.next());
        if !self.is_of_this_view(from, view, out) || !fits {
            return;
        }
        if let Some(Stage::Preparing { promises, .. }) = self.stage_for(from, ballot) {
            promises.insert(from, Promise { accepted, last });
            self.advance(out);
        }
    }

    /// The stage of this replica's proposal, if the sender's vote counts for it.
    fn stage_for(&mut self, from: NodeId, ballot: Ballot) -> Option<&mut Stage> {
        let is_voter = self.view.members.voters.contains(&from);
        let proposal =
            self.proposal.as_mut().filter(|proposal| is_voter && proposal.ballot == ballot)?;
        Some(&mut proposal.stage)
    }

    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        if !self.is_of_this_view(from, view, out) {
            return;
        }
        if let Some(Stage::Accepting { accepted, .. }) = self.stage_for(from, ballot) {
            accepted.insert(from);
            self.advance(out);
        }
    }

    pub(super) fn on_outbid(&mut self, view: ViewNumber, promised: Ballot) {
        if view != self.view.number
            || self.proposal.as_ref().is_none_or(|own| promised <= own.ballot)
        {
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
    pub(super) fn count_own(&mut self, out: &mut Output<Self>) {
        let own = self.end();
        if !self.disk.holds(self.register.lsn) {
            return;
        }
        let Register { promised, accepted: known, .. } = &self.register;
        let Some(proposal) = self.proposal.as_mut().filter(|proposal| proposal.ballot == *promised)
        else {
            return;
        };
        match &mut proposal.stage {
            Stage::Preparing { promises, .. } => {
                promises.insert(self.id, Promise { accepted: known.clone(), last: own });
            }
            Stage::Accepting { accepted, .. } => {
                if known.as_ref().is_some_and(|(ballot, _)| *ballot == proposal.ballot) {
                    accepted.insert(self.id);
                }
            }
        }
        self.advance(out);
    }

    /// Continues once a majority has answered.
    fn advance(&mut self, out: &mut Output<Self>) {
        let (voters, now) = (&self.view.members.voters, self.now);
        let all = voters.len();
        let patience = self.options.heartbeat + self.suspicions.slack() / 4;
        let takes_over = matches!(self.part, Part::Backup);
        let Some(proposal) = &mut self.proposal else { return };
        match &mut proposal.stage {
            Stage::Preparing { promises, gather_until } if promises.len() >= majority(all) => {
                let due = *gather_until.get_or_insert(now + patience);
                let may_answer = |node: &NodeId| {
                    !promises.contains_key(node) && !self.suspicions.is_unreachable(*node)
                };
                let next = match self.options.forced(promises.values()) {
                    Some(next) => Some(next),
                    None if takes_over && now < due && voters.iter().any(may_answer) => return,
                    None if takes_over => {
                        let promises = std::mem::take(promises);
                        self.takeover(&promises).map(Arc::new)
                    }
                    None => self.wished_view().map(Arc::new),
                };
                match next {
                    Some(next) => self.start_accepting(next, out),
                    None => self.proposal = None,
                }
            }
            Stage::Accepting { next, accepted } if accepted.len() >= majority(all) => {
                let next = next.clone();
                if next.primary == self.view.primary && next.primary != Some(self.id) {
                    self.reinstated.add(self.decided);
                }
                self.proclaim(&next, out);
                self.learn(next, out);
            }
            _ => {}
        }
    }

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
        // The second phase gets its own time for slow disks.
        self.election_due = self.election_due.max(self.now);
        proposal.resend_due = self.now + self.options.heartbeat;
        self.proposal = Some(proposal);
        self.ask(out);
    }

    /// Sends the next view to the members of the last and of the next one.
    fn proclaim(&self, next: &Arc<View>, out: &mut Output<Self>) {
        let all: BTreeSet<NodeId> = self.view.members.all().chain(next.members.all()).collect();
        for to in all.into_iter().filter(|to| *to != self.id) {
            // Early: it is durable at a majority.
            out.send_early(to, Message::NewView { view: next.clone() });
        }
    }

    /// Resends to members that have not answered, and stops waiting for slow ones.
    pub(super) fn proposal_timeout(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        let Some(proposal) = &mut self.proposal else { return };
        let gathered = matches!(&proposal.stage, Stage::Preparing { gather_until: Some(due), .. } if *due <= now);
        if proposal.resend_due <= now {
            proposal.resend_due = now + self.options.heartbeat;
            self.ask(out);
        }
        if gathered {
            self.advance(out);
        }
    }

    pub(super) fn on_new_view(&mut self, view: Arc<View>, out: &mut Output<Self>) {
        self.learn(view, out);
    }

    /// This view is decided. If it is new, this replica adopts it.
    pub(super) fn learn(&mut self, view: Arc<View>, out: &mut Output<Self>) {
        if view.number > self.view.number {
            self.view_lsn = out.record(Record::View(view.clone()));
            self.register = Register::default();
            self.proposal = None;
            self.seen_round = 0;
            self.enter(view, out);
        }
    }

    /// There is no primary: starts an attempt at another view.
    pub(super) fn election_timeout(&mut self, out: &mut Output<Self>) {
        self.leader = None;
        self.wait_for_primary();
        if self.is_voter() && self.may_raise_ballot() {
            self.campaign(out);
        }
    }

    /// Whether it has an attempt without any answer. A higher ballot would not help, and would
    /// disturb members that can communicate, because this replica may be the isolated one. It keeps
    /// resending instead.
    pub(super) fn is_unheard(&self) -> bool {
        let Some(Proposal { stage: Stage::Preparing { promises, .. }, .. }) = &self.proposal else {
            return false;
        };
        self.view.members.voters.len() > 1 && promises.keys().all(|node| *node == self.id)
    }

    /// Restarts the election timeout.
    pub(super) fn wait_for_primary(&mut self) {
        let jitter = self.rng.span(std::time::Duration::ZERO, self.options.election_jitter);
        self.election_due = self.now + self.options.election_timeout + jitter;
    }
}
