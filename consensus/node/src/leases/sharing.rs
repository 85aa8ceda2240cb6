//! Renewals without a sync: the leader sends its peers a *notice*, and they raise their
//! [bounds](super::timers) in memory.
//!
//! Invariant: a member's bounds cover every acknowledged renewal up to its last notice. A member
//! that has missed a notice assumes that all leases were renewed just now, which is always safe,
//! until the leader has sent it their remaining times.
//!
//! A renewal is acknowledged when a quorum has noted it, and a read barrier has shown afterwards
//! that no successor was elected before. So a successor has all renewals if a quorum has no later
//! notice than itself, which it asks in a *survey*. If the survey fails, every lease gets its full
//! TTL.

use std::collections::{BTreeMap, BTreeSet};

use synod_core::{NodeId, Time, mutant};

use super::notice::{LeaseMessage, NoticeId};
use super::timers::TimerChange;
use super::{Leases, RENEWALS_PER_COMMAND, RenewalBatch, RenewalRequest};
use crate::MemberReply;
use crate::effects::{Effect, Effects};
use crate::mutants::Mutant;
use crate::view::View;
use crate::waiters::BarrierPurpose;

/// Leases whose remaining times a leader sends to a peer; at that peer, further ones count as just
/// renewed.
const TIMES_SENT_MAX: usize = 100_000;

/// This member's place in the stream of notices, and what it waits for as leader.
#[derive(Default)]
pub(super) struct Sharing {
    /// The last notice that this member has sent or noted; `None` if it cannot vouch for its place.
    last: Option<NoticeId>,
    /// The highest value that `last` has had. A delayed notice must not give this member an earlier
    /// place.
    highest: Option<NoticeId>,
    /// After a missed notice, when to ask for the remaining times.
    ask_at: Option<Time>,
    /// The number of notices that this run has sent.
    sent: u64,
    /// When the next notice is due, with or without renewals.
    notify_at: Time,
    /// The last notice that each peer has noted.
    noted: BTreeMap<NodeId, NoticeId>,
    /// Renewals that wait for the next notice.
    unsent: Vec<RenewalRequest>,
    /// Renewals that wait for a quorum to note them.
    unnoted: BTreeMap<NoticeId, SentNotice>,
    /// Renewals that wait for their read barrier, by the number of their notice.
    unconfirmed: BTreeMap<u64, RenewalBatch>,
    survey: Option<Survey>,
}

/// The renewals of a notice that was sent at `at`.
struct SentNotice {
    at: Time,
    batch: RenewalBatch,
}

/// A new leader's question whether it has missed a renewal.
struct Survey {
    term: u64,
    /// When the leader stops waiting for answers, and gives every lease its full TTL.
    until: Time,
    /// The peers that have no later notice.
    covered: BTreeSet<NodeId>,
}

/// Whether this member sends and reads notices. Under PBFT they would save nothing, because a read
/// barrier needs the log anyway.
pub(super) fn uses_notices(view: &View) -> bool {
    view.protocol.peers_are_honest && !view.replica.may_lose_decisions()
}

/// Sends a message to all other members that this member has met.
fn broadcast(view: &View, message: &LeaseMessage, out: &mut Effects) {
    for id in view.roster.latest().all() {
        if id != view.me && view.roster.has_met(id) {
            out.push(Effect::SendLeaseMessage(id, message.clone()));
        }
    }
}

impl Leases {
    /// Sends the notices for the renewals since the last flush.
    pub(crate) fn share_renewals(&mut self, view: &View, out: &mut Effects) {
        let requests = std::mem::take(&mut self.sharing.unsent);
        if self.sharing.is_informed_leader(view) {
            for chunk in requests.chunks(RENEWALS_PER_COMMAND) {
                self.sharing.notify(view, chunk.to_vec(), out);
            }
        } else {
            for request in requests {
                out.push(Effect::Respond(request.origin, MemberReply::NotLeader));
            }
        }
    }

    /// When the survey times out, or the next notice is due. Without leases there are no notices.
    pub(crate) fn notice_deadline(&self, view: &View) -> Option<Time> {
        if let Some(survey) = &self.sharing.survey {
            return Some(survey.until);
        }
        let sends_notices = self.revocation_deadline(view).is_some() && uses_notices(view);
        sends_notices.then_some(self.sharing.notify_at)
    }

    /// Gives up an overdue survey, or sends an empty notice if a notice is due.
    pub(crate) fn meet_notice_deadline(&mut self, view: &View, out: &mut Effects) {
        if self.notice_deadline(view).is_none_or(|due| due > view.now) {
            return;
        }
        if self.sharing.is_surveying() {
            self.sharing.give_full_ttls(view, out);
        } else {
            // An empty notice makes up for a lost notice, and gives a restarted peer its place.
            self.sharing.notify(view, Vec::new(), out);
        }
    }

    /// Starts the read barriers of the renewals that a quorum has noted, and refuses the renewals
    /// that cannot wait any longer.
    pub(crate) fn settle_notices(&mut self, view: &View, out: &mut Effects) {
        let sharing = &mut self.sharing;
        while let Some(oldest) = sharing.unnoted.first_entry() {
            let id = *oldest.key();
            let is_noted = view.is_quorum_with(|peer| sharing.noted.get(&peer) >= Some(&id));
            let is_overdue = view.now.since(oldest.get().at) >= view.settings.request_timeout;
            if is_noted {
                mutant!(RenewsInOneRound => {
                    oldest.remove().batch.answer(view, true, out);
                    continue;
                });
                sharing.unconfirmed.insert(id.number, oldest.remove().batch);
                out.push(Effect::ReadBarrier(BarrierPurpose::Notice(id.number)));
            } else if is_overdue || !view.leads() {
                oldest.remove().batch.answer(view, false, out);
            } else {
                return;
            }
        }
    }

    /// The read barrier after the notice with this number has passed, or has failed.
    pub(crate) fn on_notice_barrier(
        &mut self,
        view: &View,
        number: u64,
        has_passed: bool,
        out: &mut Effects,
    ) {
        if let Some(batch) = self.sharing.unconfirmed.remove(&number) {
            batch.answer(view, has_passed, out);
        }
    }

    /// Forgets this member's place. Quorums of different configurations need not overlap, so a
    /// survey of the new voters could miss a notice that a quorum of the old voters has noted.
    pub(crate) fn on_members_changed(&mut self, view: &View, out: &mut Effects) {
        self.sharing.last = None;
        self.sharing.notify_at = view.now;
        if self.sharing.is_surveying() {
            self.sharing.give_full_ttls(view, out);
        }
    }

    /// Asks whether this new leader has missed a notice. Its predecessor led `previous_term`.
    pub(super) fn begin_survey(&mut self, view: &View, previous_term: u64, out: &mut Effects) {
        mutant!(TrustsOwnRenewals => return);
        if !uses_notices(view) {
            return;
        }
        // The answers are compared with this member's last notice from its predecessor. Without
        // such a notice, or without a peer that must answer, a survey would prove nothing.
        let has_heard_predecessor =
            self.sharing.last.is_some_and(|last| last.term == previous_term);
        let is_quorum_alone = view.is_quorum_with(|_| false);
        if !has_heard_predecessor || is_quorum_alone {
            self.sharing.give_full_ttls(view, out);
            return;
        }
        let term = view.status.term;
        let until = view.now + view.settings.election_timeout / 2;
        self.sharing.survey = Some(Survey { term, until, covered: BTreeSet::new() });
        broadcast(view, &LeaseMessage::Ask(term), out);
    }

    /// Processes a peer's message about renewals.
    pub(crate) fn on_message(
        &mut self,
        view: &View,
        from: NodeId,
        message: LeaseMessage,
        out: &mut Effects,
    ) {
        if !uses_notices(view) {
            return;
        }
        let sharing = &mut self.sharing;
        match message {
            LeaseMessage::Notice { id, previous, leases } => {
                sharing.on_notice(view, from, id, previous, leases, out);
            }
            LeaseMessage::Noted(id) => {
                let known = sharing.noted.entry(from).or_insert(id);
                *known = id.max(*known);
            }
            LeaseMessage::Missed => sharing.send_times_left(view, from, out),
            LeaseMessage::TimesLeft { last, applied, leases } => {
                // The times lower the bounds, and must not undo a later notice or command.
                let is_current =
                    last.is_some() && last == sharing.last && view.replica.applied().0 <= applied;
                if is_current {
                    sharing.ask_at = None;
                    out.push(Effect::ChangeTimers(TimerChange::TimesLeft(leases)));
                }
            }
            LeaseMessage::Ask(term) => {
                let answer = LeaseMessage::Last { term, last: sharing.last };
                out.push(Effect::SendLeaseMessage(from, answer));
            }
            LeaseMessage::Last { term, last } => {
                sharing.on_survey_answer(view, from, term, last, out)
            }
        }
    }
}

impl Sharing {
    pub(super) fn is_surveying(&self) -> bool {
        self.survey.is_some()
    }

    /// Whether any renewal waits for a quorum to note it.
    pub(super) fn has_unnoted(&self) -> bool {
        !self.unnoted.is_empty()
    }

    /// Adds a renewal to the next notice.
    pub(super) fn queue(&mut self, request: RenewalRequest) {
        self.unsent.push(request);
    }

    /// Whether this member is the leader, and its timers cover all notices of earlier leaders.
    fn is_informed_leader(&self, view: &View) -> bool {
        view.leads() && !self.is_surveying()
    }

    /// Sends the next notice, with these renewals.
    fn notify(&mut self, view: &View, requests: Vec<RenewalRequest>, out: &mut Effects) {
        assert!(self.is_informed_leader(view), "only a leader with all renewals notifies");
        let leases: Vec<u64> =
            requests.iter().map(|request| request.lease.cast_unsigned()).collect();
        // The leader counts towards the quorum, so its own bounds must cover the notice too.
        out.push(Effect::ChangeTimers(TimerChange::Renewed(leases.clone())));

        self.sent += 1;
        let id = NoticeId { term: view.status.term, leader: view.me, number: self.sent };
        let previous = self.last.replace(id);
        self.highest = self.highest.max(Some(id));
        if !requests.is_empty() {
            let batch = RenewalBatch { term: id.term, requests };
            self.unnoted.insert(id, SentNotice { at: view.now, batch });
        }
        // While clients wait, a lost notice is made up for sooner.
        let settings = view.settings;
        let pause = if self.has_unnoted() { settings.heartbeat } else { settings.election_timeout };
        self.notify_at = view.now + pause;
        broadcast(view, &LeaseMessage::Notice { id, previous, leases }, out);
    }

    /// Raises a follower's bounds so that they cover the notice `id`, and confirms that.
    fn on_notice(
        &mut self,
        view: &View,
        from: NodeId,
        id: NoticeId,
        previous: Option<NoticeId>,
        renewed: Vec<u64>,
        out: &mut Effects,
    ) {
        // A leader must not confirm a notice, because its running timers would not follow it.
        if view.leads() || self.highest >= Some(id) {
            return;
        }
        let is_next = self.last.is_some() && previous == self.last;
        if !is_next {
            self.ask_at.get_or_insert(view.now);
        }
        if view.replica.is_open() && self.ask_at.is_some_and(|at| at <= view.now) {
            self.ask_at = Some(view.now + view.settings.election_timeout);
            out.push(Effect::SendLeaseMessage(from, LeaseMessage::Missed));
        }
        let change =
            if is_next { TimerChange::Renewed(renewed) } else { TimerChange::AssumeAllRenewed };
        out.push(Effect::ChangeTimers(change));
        self.last = Some(id);
        self.highest = Some(id);
        out.push(Effect::SendLeaseMessage(from, LeaseMessage::Noted(id)));
    }

    /// Answers a follower that has missed a notice.
    fn send_times_left(&self, view: &View, to: NodeId, out: &mut Effects) {
        if !self.is_informed_leader(view) {
            return;
        }
        let times = view.replica.lease_times(view.now, TIMES_SENT_MAX);
        // The times are rounded up, because a bound must not be early.
        let leases = times
            .iter()
            .map(|(id, left)| (id.cast_unsigned(), left.as_millis() as u64 + 1))
            .collect();
        let applied = view.replica.applied().0;
        let answer = LeaseMessage::TimesLeft { last: self.last, applied, leases };
        out.push(Effect::SendLeaseMessage(to, answer));
    }

    /// Ends the survey when a quorum has no later notice, or when one peer may have.
    fn on_survey_answer(
        &mut self,
        view: &View,
        from: NodeId,
        term: u64,
        their_last: Option<NoticeId>,
        out: &mut Effects,
    ) {
        let Some(survey) = self.survey.as_mut().filter(|survey| survey.term == term) else {
            return;
        };
        // A notice of an earlier leader proves nothing. The peer may have restarted, forgotten its
        // later notices, and got this notice from a deposed leader.
        let is_covered = their_last.zip(self.last).is_some_and(|(theirs, own)| {
            theirs.term == own.term && theirs.leader == own.leader && theirs.number <= own.number
        });
        // With a witness's grant any answer would complete a quorum, even that of a learner.
        if !is_covered || view.status.witness.decides_alone {
            self.give_full_ttls(view, out);
            return;
        }
        survey.covered.insert(from);
        if view.is_quorum_with(|id| survey.covered.contains(&id)) {
            self.survey = None;
        }
    }

    /// Gives up finding out which leases were renewed. The next notice has no predecessor, so the
    /// followers raise all their bounds too.
    fn give_full_ttls(&mut self, view: &View, out: &mut Effects) {
        self.survey = None;
        self.last = None;
        let extension = view.settings.election_timeout;
        out.push(Effect::ChangeTimers(TimerChange::FullTtls { extension }));
    }
}
