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

use synod_core::{
    Change, Coordinator, Managed as _, MemberAttributes, Members, NodeCommand, NodeId, Order,
    Refusal, Time, mutant,
};

use super::Node;
use crate::checks::{CheckOutcome, check, keeps_quorum};
use crate::effects::Origin;
use crate::machine_watch::MachineGoal;
use crate::mutants::Mutant;
use crate::vacancy::Vacancy;
use crate::waiters::Writer;
use crate::{
    Application, Decline, Edit, Failure, Guard, Host, MemberChange, MemberReply, Settings,
};

/// Waiting membership changes; further ones are refused.
const CHANGING_MAX: usize = 16;
/// A learner may be promoted once its log has this many percent of the leader's, as in etcd.
const READY_PERCENT: u64 = 90;

/// The waiting changes; only the first makes progress.
#[derive(Default)]
pub(super) struct ChangeQueue {
    queue: VecDeque<QueuedChange>,
    /// The earliest time for the next step, so that a refused step is not repeated in every flush.
    step_at: Time,
    /// When the first change was last looked at.
    settled_at: Time,
}

struct QueuedChange {
    change: MemberChange,
    origin: Origin,
    deadline: Time,
    stage: Stage,
    /// `None` until the empty command is proposed.
    attempt: Option<Attempt>,
    /// Whether the protocol was asked to make the change.
    is_tried: bool,
    /// Whether the protocol has begun the change, so that it is too late to refuse it as unhealthy.
    is_accepted: bool,
}

/// The leader's term and the time at which the empty command was proposed.
#[derive(Clone, Copy)]
struct Attempt {
    term: u64,
    began_at: Time,
    /// What the state machines must reach on which the changed cluster relies.
    machine_goal: MachineGoal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The change needs its empty command.
    New,
    /// The change waits for the command with this number.
    Committing(u64),
    /// The last command is applied, and the change can be checked.
    Ready,
}

/// The result of a step that has not refused the change.
enum Progress {
    Waiting,
    Ended(MemberReply),
}

impl ChangeQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// When the first change must be looked at again; `None` if no change waits.
    pub(super) fn deadline(&self, settings: &Settings) -> Option<Time> {
        if self.is_empty() { None } else { Some(self.settled_at + settings.retry_interval()) }
    }

    /// A command of the first change has been applied, or has failed.
    pub(super) fn on_step(&mut self, number: u64, outcome: Result<(), Failure>) {
        let Some(first) = self.queue.front_mut() else { return };
        if first.stage != Stage::Committing(number) {
            return;
        }
        if outcome.is_ok() {
            first.stage = Stage::Ready;
            self.step_at = Time::ZERO;
        } else {
            first.stage = Stage::New;
        }
    }
}

/// Whether `members` is a final configuration that has the result of `edit`.
fn is_in_force(edit: &Edit, members: &Members) -> bool {
    if members.is_joint() {
        return false;
    }
    if let Edit::Demote(id) = edit {
        return members.learners.contains(id);
    }
    match edit.change() {
        Some(Change::AddLearner(id)) => members.contains(id),
        Some(Change::AddVoter(id)) => members.voters.contains(&id),
        Some(Change::Remove(id)) => !members.contains(id),
        None => false,
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// The checks that need no quorum, at the member that the client uses. Without a quorum the
    /// client would get a timeout instead of the reason.
    pub(super) fn check_early(&self, now: Time, change: &MemberChange) -> Result<(), Decline> {
        if !self.protocol.changes_members {
            return Err(Decline::Unsupported);
        }
        match change.edit {
            // This member may not know the learner yet, so the coordinator decides.
            Edit::Promote(id) if !self.roster.in_force().learners.contains(&id) => return Ok(()),
            Edit::Promote(id) if !self.roster.has_started(id) => return Err(Decline::NotReady),
            _ => {}
        }
        if change.guard == Guard::Quorum
            && let Some(change) = change.edit.quorum_change()
            && !keeps_quorum(&self.roster, now, change, |_| false)
        {
            return Err(Decline::Unhealthy);
        }
        Ok(())
    }

    /// Queues a change at the coordinator, or refuses it if the queue is full.
    pub(super) fn queue_change(&mut self, now: Time, change: MemberChange, origin: Origin) {
        // A request is sent again while it has no response.
        if self.changes.queue.iter().any(|queued| queued.origin == origin) {
            return;
        }
        let refusal = (self.changes.queue.len() >= CHANGING_MAX).then_some(Decline::Busy);
        mutant!(ChecksChangesEarly => let refusal = check(&self.roster, &change).err().or(refusal));
        if let Some(why) = refusal {
            self.respond(origin, MemberReply::Declined(why));
            return;
        }
        tracing::info!(change = ?change.edit, "membership change requested");
        self.changes.queue.push_back(QueuedChange {
            change,
            origin,
            deadline: now + self.settings.request_timeout,
            stage: Stage::New,
            attempt: None,
            is_tried: false,
            is_accepted: false,
        });
        assert!(self.changes.queue.len() <= CHANGING_MAX, "the queue of changes is bounded");
        self.is_flush_due = true;
    }

    /// Advances the first change, and answers it when it is in force or impossible.
    pub(super) fn settle_changes(&mut self, now: Time) {
        let declined = self.outside.declined.take();
        let Some(mut first) = self.changes.queue.pop_front() else { return };
        self.changes.settled_at = now;
        match self.advance(now, &mut first, declined) {
            Ok(Progress::Waiting) => self.changes.queue.push_front(first),
            Ok(Progress::Ended(reply)) => self.end_change(&first, reply),
            Err(why) => self.end_change(&first, MemberReply::Declined(why)),
        }
    }

    /// Answers a change. The next change, and a removed member's tombstone, may follow at once.
    fn end_change(&mut self, ended: &QueuedChange, reply: MemberReply) {
        tracing::info!(change = ?ended.change.edit, ?reply, "membership change finished");
        self.changes.step_at = Time::ZERO;
        self.tombstones_at = Time::ZERO;
        self.is_flush_due = true;
        self.respond(ended.origin, reply);
    }

    /// Finds out whether the change has ended, and otherwise takes its next step. `declined` is the
    /// protocol's refusal in this flush, if any.
    fn advance(
        &mut self,
        now: Time,
        first: &mut QueuedChange,
        declined: Option<Refusal>,
    ) -> Result<Progress, Decline> {
        if first.is_tried {
            // During a leadership transfer, the absence of a refusal proves nothing, because
            // `settle_handover` takes the protocol's refusals first.
            first.is_accepted |= declined.is_none() && self.handover.is_none();
            if is_in_force(&first.change.edit, self.roster.in_force()) {
                return Ok(Progress::Ended(MemberReply::Changed));
            }
        }
        if self.lacks_leadership() {
            return Ok(Progress::Ended(MemberReply::NotLeader));
        }
        if first.is_tried
            && let Some(refusal) = declined
        {
            self.check_retryable(&first.change.edit, refusal)?;
        }
        if now >= first.deadline {
            mutant!(TimeoutForgetsAddress => self.forget_address(&first.change.edit));
            return Err(Decline::Busy);
        }
        self.step_if_due(now, first)
    }

    /// Whether only a leader can change the configuration, and this member is not the leader.
    fn lacks_leadership(&self) -> bool {
        self.protocol.coordinator == Coordinator::Leader && !self.leads()
    }

    /// Fails if the protocol has refused the change for a reason that a retry does not remove.
    fn check_retryable(&self, edit: &Edit, refusal: Refusal) -> Result<(), Decline> {
        match refusal {
            Refusal::Unsupported(_) => Err(Decline::Unsupported),
            // No voter would remain, or, if the protocol checks that itself, no quorum.
            Refusal::Invalid(_) => {
                let is_possible =
                    self.roster.in_force().enter_joint(edit.change().as_slice()).is_ok();
                Err(if is_possible { Decline::Unhealthy } else { Decline::NotEnoughStarted })
            }
            _ => Ok(()),
        }
    }

    /// Deletes the address of a member that is being added. Only a mutant does that.
    fn forget_address(&mut self, edit: &Edit) {
        if let Edit::Add { id, .. } = edit {
            self.submit_anywhere(M::State::encode(NodeCommand::Forget(*id)));
        }
    }

    /// Proposes the change's empty command, or continues with the checks once that is applied.
    fn step_if_due(&mut self, now: Time, first: &mut QueuedChange) -> Result<Progress, Decline> {
        let has_leader = self.protocol.coordinator == Coordinator::Leader;
        let term = if has_leader { self.status().term } else { 0 };
        // Another leader may have proposed changes since the empty command, so begin again.
        if first.attempt.is_some_and(|attempt| attempt.term != term) {
            first.stage = Stage::New;
            first.is_accepted = false;
        }
        if now < self.changes.step_at || self.handover.is_some() {
            return Ok(Progress::Waiting);
        }
        match first.stage {
            // Without a total order, an empty command would show nothing about earlier commands.
            Stage::New if self.protocol.order == Order::Total => {
                first.attempt =
                    Some(Attempt { term, began_at: now, machine_goal: self.machines.goal(now) });
                self.commit_step(now, first, NodeCommand::Noop);
                Ok(Progress::Waiting)
            }
            Stage::New | Stage::Ready if self.is_settled() => self.check_and_step(now, first),
            _ => Ok(Progress::Waiting),
        }
    }

    /// Proposes a command for which the change then waits.
    fn commit_step(&mut self, now: Time, first: &mut QueuedChange, command: NodeCommand) {
        let id = self.submit_own(now, M::State::encode(command), Some(Writer::ChangeStep));
        first.stage = Stage::Committing(id.number);
        self.changes.step_at = now + self.settings.retry_interval();
    }

    /// Checks the change, and then commits its address or passes it to the protocol.
    fn check_and_step(&mut self, now: Time, first: &mut QueuedChange) -> Result<Progress, Decline> {
        assert!(self.is_settled(), "a change is checked against the result of all earlier ones");
        let outcome = check(&self.roster, &first.change);
        mutant!(ChecksChangesEarly => let outcome = Ok(CheckOutcome::Allowed));
        if outcome? == CheckOutcome::Done {
            return Ok(Progress::Ended(MemberReply::Changed));
        }
        if !first.is_accepted {
            if first.origin == Origin::Leader && !self.is_still_due(now, &first.change) {
                return Err(Decline::Busy);
            }
            if !self.has_learner_caught_up(now, first)?
                || !self.leaves_live_quorum(now, first)?
                || !self.are_machines_ready(now, first)?
            {
                return Ok(Progress::Waiting);
            }
        }
        if let Edit::Demote(id) = first.change.edit
            && !self.prepare_demotion(now, id)?
        {
            return Ok(Progress::Waiting);
        }
        if let Some(vacancy) = self.vacancy_that_undoes(&first.change.edit) {
            self.commit_step(now, first, vacancy.delete());
            return Ok(Progress::Waiting);
        }
        if let Some(command) = self.address_command(&first.change.edit) {
            self.commit_step(now, first, command);
            return Ok(Progress::Waiting);
        }
        if let Some(vacancy) = self.defer_second_vote(&mut first.change) {
            self.commit_step(now, first, vacancy.store());
            return Ok(Progress::Waiting);
        }
        let Some(change) = first.change.edit.change() else {
            return Ok(Progress::Ended(MemberReply::Changed));
        };
        if self.witness_allows(now, change)? {
            self.replica.reconfigure(now, vec![change]);
            first.is_tried = true;
            self.is_flush_due = true;
            self.changes.step_at = now + self.settings.heartbeat / 2;
        }
        Ok(Progress::Waiting)
    }

    /// The vacancy that would promote a demoted member again, or add a removed member again. A
    /// leader that restarts before the tombstone cannot tell that a member which never ran has left.
    fn vacancy_that_undoes(&self, edit: &Edit) -> Option<Vacancy> {
        let (Edit::Demote(id) | Edit::Remove(id)) = edit else { return None };
        self.roster.vacancies().find(|vacancy| vacancy.successor == *id)
    }

    /// Takes the next step that must precede the demotion of `id`. Returns true if none is left.
    fn prepare_demotion(&mut self, now: Time, id: NodeId) -> Result<bool, Decline> {
        if id != self.id() || self.protocol.coordinator != Coordinator::Leader {
            return Ok(true);
        }
        // A learner cannot lead. The next leader gets the request again, and demotes this member.
        let mut candidates = self.responsive_voters(now);
        let to = candidates.pop().ok_or(Decline::Unhealthy)?;
        self.begin_handover(now, to, candidates, None);
        self.changes.step_at = now + self.settings.heartbeat;
        Ok(false)
    }

    /// Whether a change that the leader has queued by itself is still needed in the present state.
    fn is_still_due(&mut self, now: Time, change: &MemberChange) -> bool {
        self.drive(now, |parts, view, _| {
            parts.succession.is_still_due(view, &parts.liveness, change)
        })
    }

    /// The command that stores the peer URLs of `edit`, unless the state has them already.
    fn address_command(&self, edit: &Edit) -> Option<NodeCommand> {
        let (Edit::Add { id, peer_urls, .. } | Edit::Update { id, peer_urls }) = edit else {
            return None;
        };
        let stored = self.roster.attributes(*id).cloned().unwrap_or_default();
        if stored.peer_urls == *peer_urls {
            return None;
        }
        Some(NodeCommand::Publish(*id, MemberAttributes { peer_urls: peer_urls.clone(), ..stored }))
    }

    /// Refuses to promote a learner that lags, because commits might have to wait for it. Returns
    /// false while it is too early to tell.
    fn has_learner_caught_up(&self, now: Time, first: &QueuedChange) -> Result<bool, Decline> {
        let Edit::Promote(id) = first.change.edit else { return Ok(true) };
        let Some(learner) = self.observation.follower(id) else { return Ok(true) };
        let needed = self.observation.last_index().saturating_mul(READY_PERCENT);
        if learner.matched.0.saturating_mul(100) >= needed {
            return Ok(true);
        }
        // The empty command may be all that the learner lacks.
        let is_fresh = first
            .attempt
            .is_some_and(|attempt| now.since(attempt.began_at) < self.settings.heartbeat);
        if is_fresh { Ok(false) } else { Err(Decline::NotReady) }
    }

    /// Refuses a change that relies on a state machine which has not caught up: the state machine of
    /// a promoted learner, or of a member that the remaining quorum needs. Returns false while it
    /// is too early to tell.
    fn are_machines_ready(&self, now: Time, first: &QueuedChange) -> Result<bool, Decline> {
        let MemberChange { edit, guard, .. } = &first.change;
        let Some(change) = edit.quorum_change() else { return Ok(true) };
        let Some(attempt) = first.attempt else { return Ok(true) };
        let lags = |id| {
            if id == self.id() {
                return self.machines.is_installing();
            }
            !self.machines.has_reached(&self.roster, id, attempt.machine_goal)
        };
        let refusal = if matches!(edit, Edit::Promote(id) if lags(*id)) {
            Decline::NotReady
        } else if *guard == Guard::Quorum && !keeps_quorum(&self.roster, now, change, lags) {
            Decline::Unhealthy
        } else {
            return Ok(true);
        };
        let may_yet_report = now.since(attempt.began_at) < self.settings.election_timeout;
        if may_yet_report { Ok(false) } else { Err(refusal) }
    }

    /// Refuses a guarded change after which the live members would be no quorum. Returns false
    /// while it is too early to tell.
    fn leaves_live_quorum(&self, now: Time, first: &QueuedChange) -> Result<bool, Decline> {
        let Some(change) = first.change.edit.quorum_change() else { return Ok(true) };
        if first.change.guard == Guard::None {
            return Ok(true);
        }
        if !keeps_quorum(&self.roster, now, change, |_| false) {
            return Err(Decline::Unhealthy);
        }
        // A connection may outlive its peer. A leader hears from all live members regularly, so it
        // counts only the members that it has heard from since the change began.
        if !self.leads() {
            return Ok(true);
        }
        let Some(attempt) = first.attempt else { return Ok(true) };
        let waited = now.since(attempt.began_at);
        let is_silent = |id| {
            let silence = self.observation.follower(id).and_then(|follower| follower.silent);
            id != self.id() && silence.is_none_or(|silence| silence >= waited)
        };
        let has_heard_quorum = keeps_quorum(&self.roster, now, change, is_silent);
        if !has_heard_quorum && waited >= self.settings.election_timeout {
            return Err(Decline::Unhealthy);
        }
        Ok(has_heard_quorum)
    }
}
