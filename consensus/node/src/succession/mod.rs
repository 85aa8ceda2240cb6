//! The membership changes that a leader makes by itself: it replaces members that lost their data,
//! promotes learners, and [scales](scaling) the cluster.
//!
//! A process without data applies under a new ID. The leader commits a [`Vacancy`] for its address,
//! and then takes one step at a time: remove the old member, add the new member as a learner,
//! promote it, delete the vacancy. A second application for the address overwrites the vacancy, and
//! inherits its vote.
//!
//! | failure | prevented by |
//! |---|---|
//! | a member votes again after it has forgotten its votes and entries | it returns under a new ID |
//! | a failover leaves a replacement half done | each step follows from the replicated state, so any leader continues |
//! | a replacement costs the quorum, or two members share an address | the old member, which no longer votes, is removed first |
//! | a new voter that lags holds up commits | it stays a learner until it keeps up |
//! | a process with wrong flags evicts a healthy member | a member that any voter hears keeps its place |
//!
//! Every step is an ordinary membership change, so safety does not rest on judging who is alive.

mod scaling;
#[cfg(test)]
mod tests;

use synod_core::{Coordinator, NodeCommand, NodeId, Peer, Properties, Time};

use crate::effects::{Effect, Effects};
use crate::liveness::Liveness;
use crate::machine_watch::MachineGoal;
use crate::vacancy::{Vacancy, overlap};
use crate::view::View;
use crate::{Applicant, Decline, Edit, Guard, MEMBERS_MAX, MemberChange};

/// Whether members can replace themselves, be promoted and be scaled under this protocol.
#[must_use]
pub fn manages_members(protocol: &Properties) -> bool {
    protocol.changes_members && protocol.coordinator == Coordinator::Leader
}

/// What a leader keeps in memory for replacements, promotions and scaling. The next leader needs
/// none of it.
#[derive(Default)]
pub(crate) struct Succession {
    /// When to look for a step again.
    check_at: Time,
    /// Whether a step is expected, so that the node must wake up at `check_at`.
    has_work: bool,
    inherited: Option<InheritedLog>,
    round: Option<CatchUpRound>,
    /// The learners that have completed the last round in time.
    kept_up: Vec<NodeId>,
}

/// The end of the log when the leader of `term` first looked for a step.
#[derive(Clone, Copy)]
struct InheritedLog {
    term: u64,
    last_index: u64,
}

/// A test of the learners: within an election timeout their logs must reach the index `goal`, and
/// their state machines `machine_goal`.
#[derive(Clone, Copy)]
struct CatchUpRound {
    began_at: Time,
    goal: u64,
    machine_goal: MachineGoal,
}

/// One step of a replacement or a promotion.
enum Step {
    Commit(NodeCommand),
    Change(Edit),
}

impl Succession {
    /// Processes a request to join. It succeeds once the applicant is a member; see
    /// [`MemberRequest::Join`](crate::MemberRequest::Join) for the meaning of each refusal.
    pub(crate) fn on_application(
        &mut self,
        view: &View,
        liveness: &Liveness,
        applicant: Applicant,
        out: &mut Effects,
    ) -> Result<(), Decline> {
        let Applicant { id, name, peer_urls, is_verified } = applicant;
        let roster = view.roster;
        let holder = roster.member_at(&peer_urls);
        if holder == Some(id) {
            return Ok(());
        }
        let open = roster.vacancies().find(|open| overlap(&open.peer_urls, &peer_urls));
        if open.as_ref().is_some_and(|open| open.successor == id) {
            return Err(Decline::Busy);
        }
        self.note_leadership(view);
        if !self.may_step(view) {
            return Err(Decline::Busy);
        }
        // Zero is not a valid member ID.
        let is_new_id = id.0 != 0 && !roster.is_member(id) && !roster.has_left(id);
        if !is_new_id || peer_urls.is_empty() {
            return Err(Decline::NoMember);
        }
        if let Some(old) = holder {
            check_replaceable(view, liveness, old, &name)?;
        }
        let vacancy = if let Some(open) = open {
            // The holder may be an earlier successor that is still a learner. Only the vacancy
            // knows whether the address had a vote.
            Vacancy { successor: id, is_claimed: true, ..open }
        } else if let Some(old) = holder {
            let has_vote = roster.in_force().is_voter(old);
            Vacancy {
                peer_urls: roster.addresses(old).to_vec(),
                successor: id,
                has_vote,
                is_claimed: true,
            }
        } else {
            scaling::check_newcomer(view, &peer_urls)?;
            Vacancy { peer_urls, successor: id, has_vote: true, is_claimed: true }
        };
        // This check is the last, because its refusal says that nothing else is missing.
        if !is_verified {
            return Err(Decline::NotReady);
        }
        assert!(
            view.leads() && holder != Some(view.me),
            "only a leader admits, and never in its own place"
        );
        tracing::info!(name, member = %id, replaces = holder.map(tracing::field::display), "admitting a member without data");
        self.commit(vacancy.store(), out);
        // The applicant repeats its request until `settle` has added it.
        Err(Decline::Busy)
    }

    /// When [`Succession::settle`] must be called at the latest.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.has_work.then_some(self.check_at)
    }

    /// Takes the next step, if one is due.
    pub(crate) fn settle(&mut self, view: &View, liveness: &Liveness, out: &mut Effects) {
        if view.now < self.check_at || !manages_members(view.protocol) {
            return;
        }
        self.check_at = view.now + view.settings.heartbeat * 2;
        self.has_work = false;
        if view.leads() {
            self.note_leadership(view);
            let may_promote =
                view.settings.promotes_learners && view.roster.future_voters().next().is_some();
            self.has_work = may_promote || view.roster.vacancies().next().is_some();
        }
        if !self.has_work {
            self.round = None;
            self.kept_up.clear();
            return;
        }
        self.judge_learners(view);
        if !self.may_step(view) {
            return;
        }
        match self.due_steps(view, liveness).into_iter().next() {
            Some(Step::Commit(command)) => self.commit(command, out),
            Some(Step::Change(Edit::Promote(id))) => {
                // A refused promotion waits for the next round, and lets the other steps pass.
                self.kept_up.retain(|other| *other != id);
                change_members(Edit::Promote(id), Guard::Quorum, out);
            }
            // The step removes a lost member or adds a learner. No working quorum includes either,
            // so it needs no guard.
            Some(Step::Change(edit)) => change_members(edit, Guard::None, out),
            None => {}
        }
    }

    /// Whether a change that this leader has queued is still right, now that all earlier commands
    /// are applied.
    pub(crate) fn is_still_due(
        &self,
        view: &View,
        liveness: &Liveness,
        change: &MemberChange,
    ) -> bool {
        match (&change.edit, change.guard) {
            (Edit::Promote(id), _) => !view.roster.is_read_replica(*id),
            // Only scaling removes a member with this guard.
            (Edit::Remove(id), Guard::Quorum) => {
                !scaling::is_wanted(view, view.roster.addresses(*id))
                    && !view.roster.is_read_replica(*id)
            }
            (edit, _) => {
                let steps = self.due_steps(view, liveness);
                steps.iter().any(|step| matches!(step, Step::Change(due) if due == edit))
            }
        }
    }

    /// Remembers the end of the log, at the first call in each term.
    fn note_leadership(&mut self, view: &View) {
        let term = view.status.term;
        if self.inherited.is_none_or(|inherited| inherited.term != term) {
            self.inherited = Some(InheritedLog { term, last_index: view.last_index });
        }
    }

    /// Whether this leader's state shows the result of all earlier changes, including those of its
    /// predecessors. Otherwise it could repeat or contradict a step that is in flight.
    fn may_step(&self, view: &View) -> bool {
        self.inherited.is_some_and(|inherited| view.status.applied >= inherited.last_index)
            && !view.roster.is_changing()
            && !view.is_reorganizing
    }

    /// Proposes a change to a vacancy or to the wanted URLs, and keeps the node looking for steps.
    fn commit(&mut self, command: NodeCommand, out: &mut Effects) {
        self.has_work = true;
        out.push(Effect::ProposeAsLeader(command));
        out.push(Effect::Flush);
    }

    /// Ends a round whose time is over, and begins the next. A learner has kept up if it gets
    /// within an election timeout what the log held before (Ongaro's thesis, 4.2.1).
    fn judge_learners(&mut self, view: &View) {
        let timeout = view.settings.election_timeout;
        if self.round.is_some_and(|round| view.now.since(round.began_at) < timeout) {
            return;
        }
        if let Some(round) = self.round {
            let has_kept_up = |peer: &&Peer| {
                view.roster.future_voters().any(|id| id == peer.id)
                    && peer.matched.0 >= round.goal
                    && view.machines.has_reached(view.roster, peer.id, round.machine_goal)
                    && peer.silent.is_some_and(|silent| silent < timeout)
                    && view.roster.has_started(peer.id)
                    && view.is_connected(peer.id)
            };
            self.kept_up = view.followers.iter().filter(has_kept_up).map(|peer| peer.id).collect();
        }
        self.round = Some(CatchUpRound {
            began_at: view.now,
            goal: view.last_index,
            machine_goal: view.machines.goal(view.now),
        });
    }

    /// All steps that could be taken now, with replacements before other promotions.
    fn due_steps(&self, view: &View, liveness: &Liveness) -> Vec<Step> {
        let vacancies = view.roster.vacancies();
        let mut steps: Vec<Step> =
            vacancies.filter_map(|vacancy| self.step_for(view, liveness, vacancy)).collect();
        if view.settings.promotes_learners {
            steps.extend(self.kept_up.iter().map(|id| Step::Change(Edit::Promote(*id))));
        }
        steps
    }

    /// The next step that fills a vacancy; `None` while it has to wait.
    fn step_for(&self, view: &View, liveness: &Liveness, vacancy: Vacancy) -> Option<Step> {
        let id = vacancy.successor;
        let members = view.roster.in_force();
        if vacancy.has_vote && members.learners.contains(&id) && !view.roster.is_read_replica(id) {
            return self.kept_up.contains(&id).then_some(Step::Change(Edit::Promote(id)));
        }
        // The vacancy is filled, or an operator has removed the successor.
        if members.contains(id) || view.roster.has_left(id) {
            return Some(Step::Commit(vacancy.delete()));
        }
        match view.roster.member_at(&vacancy.peer_urls) {
            // The old member is back with its data, and keeps its place.
            Some(old) if is_alive(view, liveness, old) => {
                Some(Step::Commit(Vacancy { successor: old, ..vacancy }.store()))
            }
            Some(old) => {
                assert!(
                    old != id && old != view.me,
                    "neither the successor nor the leader is replaced"
                );
                Some(Step::Change(Edit::Remove(old)))
            }
            None if members.all().count() >= MEMBERS_MAX => None,
            None => {
                Some(Step::Change(Edit::Add { id, peer_urls: vacancy.peer_urls, is_learner: true }))
            }
        }
    }
}

/// Checks that the member `old` is gone, and that the applicant at its address has its name.
fn check_replaceable(
    view: &View,
    liveness: &Liveness,
    old: NodeId,
    name: &str,
) -> Result<(), Decline> {
    if is_alive(view, liveness, old) {
        return Err(Decline::UrlTaken);
    }
    let attributes = view.roster.attributes(old);
    if attributes.is_some_and(|stored| stored.has_started() && stored.name != name) {
        return Err(Decline::NoMember);
    }
    Ok(())
}

/// Whether a member runs, as far as this leader or another voter knows.
fn is_alive(view: &View, liveness: &Liveness, id: NodeId) -> bool {
    if view.roster.connected_for(view.now, id).is_some() {
        return true;
    }
    let hears_it = |voter: &NodeId| {
        liveness.beat_of(view, *voter).is_some_and(|beat| !beat.unreachable.contains(&id))
    };
    // Beats prove nothing about a learner: a voter that does not know it yet does not miss it.
    let voters = &view.roster.in_force().voters;
    voters.contains(&id) && voters.iter().any(hears_it)
}

/// Queues a change. The operator's limit on learners does not apply to the leader's own changes.
fn change_members(edit: Edit, guard: Guard, out: &mut Effects) {
    let change = MemberChange { edit, guard, learners_max: MEMBERS_MAX, is_repeat: false };
    out.push(Effect::ChangeMembers(change));
}
