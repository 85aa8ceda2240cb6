//! Membership changes, one at a time at the coordinator, so that each is checked against the result
//! of all earlier ones.
//!
//! 1. An empty command is committed. Everything that was proposed before, also by a former leader
//!    or for a request that has timed out, is then decided or lost.
//! 2. The change is checked, again before every later step.
//! 3. A new address is committed to the store. It stays there if the change fails: the change may
//!    still be decided later, and an address without a member is harmless.
//! 4. The protocol changes the configuration. It reports only that it did *not* begin; the change
//!    is complete when it is in force.

use std::collections::VecDeque;

use synod_core::{Change, Coordinator, Members, NodeId, Order, Refusal, Time};
use synod_core::{Managed as _, MemberAttributes, NodeCommand};

use crate::checks::{Verdict, check, keeps_quorum};
use crate::mutants::Mutant;
use crate::waiters::Writer;
use crate::{
    Application, Decline, Edit, Failure, Guard, Host, MemberChange, MemberReply, MemberRequest,
    Node,
};

/// Waiting membership changes; further ones are refused.
const CHANGING_MAX: usize = 16;
/// A learner may be promoted once its log has this many percent of the leader's, as in etcd.
const READY_PERCENT: u64 = 90;

/// Who waits for a response, with the number of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Here(u64),
    Peer(NodeId, u64),
    /// A peer that has published the address itself, and knows fewer reasons for a refusal.
    OlderPeer(NodeId, u64),
    /// Nobody: the leader makes the change [by itself](crate::succession).
    Leader,
}

/// The waiting changes; only the first makes progress.
#[derive(Default)]
pub(crate) struct Changes {
    queue: VecDeque<Pending>,
    /// The earliest time for the next step, and when the queue was last looked at.
    step_at: Time,
    settled_at: Time,
}

struct Pending {
    change: MemberChange,
    origin: Origin,
    deadline: Time,
    stage: Stage,
    /// The leader's term when the empty command was proposed, and that time.
    begun: Option<(u64, Time)>,
    /// Whether the protocol was asked, and whether it has accepted the change.
    is_tried: bool,
    is_accepted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    New,
    /// Waits for the command with this number.
    Committing(u64),
    /// Waits for the response of a leader of an older release.
    Forwarded,
    Ready,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// A command of the first change has been applied, or has failed.
    pub(crate) fn on_step(&mut self, number: u64, outcome: Result<(), Failure>) {
        if let Some(first) =
            self.queue.front_mut().filter(|first| first.stage == Stage::Committing(number))
        {
            first.stage = if outcome.is_ok() { Stage::Ready } else { Stage::New };
            if outcome.is_ok() {
                self.step_at = Time::ZERO;
            }
        }
    }
}

fn is_in_force(change: Change, members: &Members) -> bool {
    !members.is_joint()
        && match change {
            Change::AddLearner(node) => members.contains(node),
            Change::AddVoter(node) => members.voters.contains(&node),
            Change::Remove(node) => !members.contains(node),
        }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// The checks that need no quorum, at the member that the client uses: without one, the call
    /// would time out.
    pub(crate) fn check_early(&self, now: Time, change: &MemberChange) -> Result<(), Decline> {
        if !self.replica.properties().changes_members {
            return Err(Decline::Unsupported);
        }
        match change.edit {
            Edit::Promote(id) if !self.roster.in_force().learners.contains(&id) => return Ok(()),
            Edit::Promote(id) if !self.roster.has_started(id) => return Err(Decline::NotReady),
            _ => {}
        }
        let guarded = change.edit.change().filter(|_| change.guard == Guard::Quorum);
        match guarded.is_none_or(|change| keeps_quorum(&self.roster, now, change, |_| false)) {
            true => Ok(()),
            false => Err(Decline::Unhealthy),
        }
    }

    pub(crate) fn queue_change(&mut self, now: Time, change: MemberChange, origin: Origin) {
        if self.changes.queue.iter().any(|pending| pending.origin == origin) {
            return;
        }
        let early = Mutant::ChecksChangesEarly
            .is_on()
            .then(|| check(&self.roster, &change).err())
            .flatten();
        if let Some(why) =
            early.or((self.changes.queue.len() >= CHANGING_MAX).then_some(Decline::Busy))
        {
            return self.respond(origin, MemberReply::Declined(why));
        }
        tracing::info!(change = ?change.edit, "membership change requested");
        let (deadline, stage) = (now + self.settings.request_timeout, Stage::New);
        let pending = Pending {
            change,
            origin,
            deadline,
            stage,
            begun: None,
            is_tried: false,
            is_accepted: false,
        };
        self.changes.queue.push_back(pending);
        assert!(self.changes.queue.len() <= CHANGING_MAX, "the queue of changes is bounded");
        self.is_flush_due = true;
    }

    /// Advances the first change, and answers it when it is in force or impossible.
    pub(crate) fn settle_changes(&mut self, now: Time) {
        let declined = self.outside.declined.take();
        let Some(mut first) = self.changes.queue.pop_front() else { return };
        self.changes.settled_at = now;
        match self.advance(now, &mut first, declined) {
            None => self.changes.queue.push_front(first),
            Some(reply) => self.end_change(&first, reply),
        }
    }

    fn end_change(&mut self, pending: &Pending, reply: MemberReply) {
        tracing::info!(change = ?pending.change.edit, ?reply, "membership change finished");
        (self.changes.step_at, self.bury_at, self.is_flush_due) = (Time::ZERO, Time::ZERO, true);
        self.respond(pending.origin, reply);
    }

    pub(crate) fn on_forwarded_change(&mut self, outcome: Result<MemberReply, Failure>) {
        if let Some(first) =
            self.changes.queue.pop_front_if(|first| first.stage == Stage::Forwarded)
        {
            self.end_change(&first, outcome.unwrap_or(MemberReply::Declined(Decline::Busy)));
        }
    }

    pub(crate) fn changes_deadline(&self) -> Option<Time> {
        (!self.changes.is_empty()).then(|| self.changes.settled_at + self.settings.retry_interval())
    }

    /// Takes the next step; returns the response if the change has ended.
    fn advance(
        &mut self,
        now: Time,
        first: &mut Pending,
        declined: Option<Refusal>,
    ) -> Option<MemberReply> {
        let decline = |why| Some(MemberReply::Declined(why));
        let has_leader = self.replica.properties().coordinator == Coordinator::Leader;
        if first.stage == Stage::Forwarded {
            return None;
        }
        if first.is_tried {
            first.is_accepted |= declined.is_none() && self.handover.is_none();
            if first
                .change
                .edit
                .change()
                .is_some_and(|change| is_in_force(change, self.roster.in_force()))
            {
                return Some(MemberReply::Changed);
            }
        }
        let is_for_older_leader =
            matches!(first.origin, Origin::Here(_)) && self.change_handler() == Some(self.id());
        if has_leader && !self.leads() && !is_for_older_leader {
            return Some(MemberReply::NotLeader);
        }
        match declined.filter(|_| first.is_tried) {
            Some(Refusal::Unsupported(_)) => return decline(Decline::Unsupported),
            // No voter would remain, or, if the protocol checks that itself, no quorum.
            Some(Refusal::Invalid(_)) => {
                let changes = Vec::from_iter(first.change.edit.change());
                let is_possible = self.roster.in_force().enter_joint(&changes).is_ok();
                return decline(if is_possible {
                    Decline::Unhealthy
                } else {
                    Decline::NotEnoughStarted
                });
            }
            _ => {}
        }
        if now >= first.deadline {
            if let Edit::Add { id, .. } = first.change.edit
                && Mutant::TimeoutForgetsAddress.is_on()
            {
                self.submit_anywhere(M::State::encode(NodeCommand::Forget(id)));
            }
            return decline(Decline::Busy);
        }
        let term = if has_leader { self.seen.status.term } else { 0 };
        if first.begun.is_some_and(|(begun_in, _)| begun_in != term) {
            (first.stage, first.is_accepted) = (Stage::New, false);
        }
        match first.stage {
            _ if now < self.changes.step_at || self.handover.is_some() => None,
            Stage::New if self.replica.properties().order == Order::Total => {
                first.begun = Some((term, now));
                self.commit_step(now, first, NodeCommand::Noop);
                None
            }
            Stage::New | Stage::Ready if self.is_settled() => {
                self.check_and_step(now, first).unwrap_or_else(decline)
            }
            _ => None,
        }
    }

    fn commit_step(&mut self, now: Time, first: &mut Pending, command: NodeCommand) {
        let payload = M::State::encode(command);
        first.stage =
            Stage::Committing(self.submit_own(now, payload, Some(Writer::ChangeStep)).number);
        self.changes.step_at = now + self.settings.retry_interval();
    }

    fn check_and_step(
        &mut self,
        now: Time,
        first: &mut Pending,
    ) -> Result<Option<MemberReply>, Decline> {
        assert!(self.is_settled(), "a change is checked against the result of all earlier ones");
        if matches!(first.origin, Origin::OlderPeer(..)) {
            self.complete_older(&mut first.change.edit)?;
        }
        if !Mutant::ChecksChangesEarly.is_on()
            && check(&self.roster, &first.change)? == Verdict::Done
        {
            return Ok(Some(MemberReply::Changed));
        }
        if first.origin == Origin::Leader
            && !first.is_accepted
            && !self.is_still_due(now, &first.change)
        {
            return Err(Decline::Busy);
        }
        if !first.is_accepted && !self.is_healthy(now, first)? {
            return Ok(None);
        }
        if let Edit::Add { id, peer_urls, .. } | Edit::Update { id, peer_urls } = &first.change.edit
        {
            let stored = self.roster.attributes(*id).cloned().unwrap_or_default();
            if stored.peer_urls != *peer_urls {
                let attributes = MemberAttributes { peer_urls: peer_urls.clone(), ..stored };
                self.commit_step(now, first, NodeCommand::Publish(*id, attributes));
                return Ok(None);
            }
        }
        let Some(change) = first.change.edit.change() else {
            return Ok(Some(MemberReply::Changed));
        };
        if self.replica.properties().coordinator == Coordinator::Leader && !self.leads() {
            let request = MemberRequest::Reconfigure(change, first.change.guard);
            let number = self.outside.waiters.add_request(now, request, None);
            first.stage = Stage::Forwarded;
            self.route(now, number);
        } else {
            self.replica.reconfigure(now, vec![change]);
            (first.is_tried, self.is_flush_due) = (true, true);
            self.changes.step_at = now + self.settings.heartbeat / 2;
        }
        Ok(None)
    }

    /// An older peer publishes the address itself, and asks alike for a new voter and for a
    /// promotion.
    fn complete_older(&self, edit: &mut Edit) -> Result<(), Decline> {
        let Edit::Add { id, peer_urls, is_learner } = edit else { return Ok(()) };
        if !*is_learner && self.roster.in_force().learners.contains(id) {
            *edit = Edit::Promote(*id);
            return Ok(());
        }
        *peer_urls = self.roster.attributes(*id).ok_or(Decline::NoMember)?.peer_urls.clone();
        Ok(())
    }

    /// Whether a learner has caught up and a quorum of connected members remains; false while that
    /// is unknown.
    fn is_healthy(&self, now: Time, first: &Pending) -> Result<bool, Decline> {
        let Some(change) = first.change.edit.change() else { return Ok(true) };
        let peer = |id| self.seen.peers.iter().find(|peer| peer.id == id);
        if let Edit::Promote(id) = first.change.edit
            && peer(id).is_some_and(|it| {
                it.matched.0.saturating_mul(100) < self.seen.last.saturating_mul(READY_PERCENT)
            })
        {
            // The empty command may be all that the learner lacks.
            let is_fresh =
                first.begun.is_some_and(|(_, since)| now.since(since) < self.settings.heartbeat);
            return if is_fresh { Ok(false) } else { Err(Decline::NotReady) };
        }
        if first.change.guard == Guard::None {
            return Ok(true);
        }
        if !keeps_quorum(&self.roster, now, change, |_| false) {
            return Err(Decline::Unhealthy);
        }
        let Some((_, since)) = first.begun.filter(|_| self.leads()) else { return Ok(true) };
        // A connection may outlive its peer. A leader hears from all live members regularly, so
        // those count that it has heard from since the change began.
        let waited = now.since(since);
        let is_silent = |id| {
            id != self.id()
                && peer(id).and_then(|it| it.silent).is_none_or(|silent| silent >= waited)
        };
        match keeps_quorum(&self.roster, now, change, is_silent) {
            false if waited >= self.settings.election_timeout => Err(Decline::Unhealthy),
            is_heard => Ok(is_heard),
        }
    }
}
