//! The membership changes that a leader makes by itself: it replaces members that lost their data,
//! and promotes learners.
//!
//! A process without data applies under a new ID. The leader commits a [`Vacancy`] for its address,
//! and from then on each step follows from the replicated state: remove the old member, add the new
//! one as a learner, promote it, delete the vacancy. A second application for the address
//! overwrites the vacancy, and inherits its vote.
//!
//! The old member goes first: it no longer votes, so its removal never costs a quorum, and no two
//! members ever share an address. Every step is an ordinary [change](crate::changes), so safety
//! does not rest on judging who is alive.

use synod_core::{Coordinator, Managed as _, NodeCommand, NodeId, Time};

use crate::changes::Origin;
use crate::vacancy::{Vacancy, overlap};
use crate::{Applicant, Application, Decline, Edit, Guard, Host, MEMBERS_MAX, MemberChange, Node};

/// Whether members can replace themselves, be promoted and be scaled under this protocol.
#[must_use]
pub fn manages_members(protocol: &synod_core::Properties) -> bool {
    protocol.changes_members && protocol.coordinator == Coordinator::Leader
}

/// What a leader keeps in memory for these changes.
#[derive(Default)]
pub(crate) struct Succession {
    /// When to look for a step again, and whether one is expected.
    check_at: Time,
    has_work: bool,
    /// The term, and the end of the log when this leader first looked.
    inherited: Option<(u64, u64)>,
    /// When the present round of catching up began, and the end of the log then.
    round: Option<(Time, u64)>,
    /// The learners that have completed the last round in time.
    kept_up: Vec<NodeId>,
}

enum Step {
    Commit(NodeCommand),
    Change(Edit),
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Whether this leader's state shows the result of all earlier steps, also of its
    /// predecessors'.
    pub(crate) fn may_step(&mut self) -> bool {
        let status = self.seen.status;
        self.succession.inherited.take_if(|(term, _)| *term != status.term);
        let (_, inherited) =
            *self.succession.inherited.get_or_insert((status.term, self.seen.last));
        status.applied >= inherited
            && !self.roster.is_changing()
            && self.changes.is_empty()
            && self.handover.is_none()
    }

    /// Succeeds once the applicant is a member; see
    /// [`MemberRequest::Join`](crate::MemberRequest::Join).
    pub(crate) fn on_application(
        &mut self,
        now: Time,
        applicant: Applicant,
    ) -> Result<(), Decline> {
        let Applicant { id, name, peer_urls, is_verified } = applicant;
        let holder = self.roster.member_at(&peer_urls);
        if holder == Some(id) {
            return Ok(());
        }
        let open = self.roster.vacancies().find(|open| overlap(&open.peer_urls, &peer_urls));
        if open.as_ref().is_some_and(|open| open.successor == id) || !self.may_step() {
            return Err(Decline::Busy);
        }
        if id.0 == 0
            || peer_urls.is_empty()
            || self.roster.is_member(id)
            || self.roster.has_left(id)
        {
            return Err(Decline::NoMember);
        }
        let (peer_urls, has_vote) = match (holder, open) {
            (Some(old), _) if self.is_alive(now, old) => return Err(Decline::UrlTaken),
            (Some(old), _)
                if self
                    .roster
                    .attributes(old)
                    .is_some_and(|it| it.has_started() && it.name != name) =>
            {
                return Err(Decline::NoMember);
            }
            (_, Some(open)) => (open.peer_urls, open.has_vote),
            (Some(old), None) => {
                (self.roster.addresses(old).to_vec(), self.roster.in_force().is_voter(old))
            }
            (None, None) => self.check_newcomer(&peer_urls).map(|()| (peer_urls, true))?,
        };
        if !is_verified {
            return Err(Decline::NotReady);
        }
        assert!(
            self.leads() && holder != Some(self.id()),
            "only a leader admits, and never in its own place"
        );
        tracing::info!(name, member = %id, replaces = holder.map(tracing::field::display), "admitting a member without data");
        self.commit_own(now, Vacancy { peer_urls, successor: id, has_vote }.store());
        Err(Decline::Busy)
    }

    /// Whether a member runs, as far as this leader or another voter knows.
    fn is_alive(&self, now: Time, id: NodeId) -> bool {
        let hears_it = |voter: &NodeId| {
            self.beat_of(now, *voter).is_some_and(|it| !it.unreachable.contains(&id))
        };
        // The voters may not know a new learner yet, and do not miss it then.
        let voters = &self.roster.in_force().voters;
        self.roster.connected_for(now, id).is_some()
            || voters.contains(&id) && voters.iter().any(hears_it)
    }

    pub(crate) fn commit_own(&mut self, now: Time, command: NodeCommand) {
        self.submit_own(now, M::State::encode(command), None);
        (self.succession.has_work, self.is_flush_due) = (true, true);
    }

    pub(crate) fn change_own(&mut self, now: Time, edit: Edit, guard: Guard) {
        let change = MemberChange { edit, guard, learners_max: MEMBERS_MAX, is_repeat: false };
        self.queue_change(now, change, Origin::Leader);
    }

    pub(crate) fn succession_deadline(&self) -> Option<Time> {
        self.succession.has_work.then_some(self.succession.check_at)
    }

    /// Takes the next step, if one is due.
    pub(crate) fn settle_succession(&mut self, now: Time) {
        if now < self.succession.check_at || !manages_members(self.replica.properties()) {
            return;
        }
        self.succession.check_at = now + self.settings.heartbeat * 2;
        let may_step = self.leads() && self.may_step();
        let promotes =
            self.settings.promotes_learners && !self.roster.in_force().learners.is_empty();
        self.succession.has_work =
            self.leads() && (promotes || self.roster.vacancies().next().is_some());
        if !self.succession.has_work {
            (self.succession.round, self.succession.kept_up) = (None, Vec::new());
            return;
        }
        self.judge_learners(now);
        match self.steps(now).into_iter().next().filter(|_| may_step) {
            Some(Step::Commit(command)) => self.commit_own(now, command),
            Some(Step::Change(Edit::Promote(id))) => {
                // A refused promotion waits for the next round, and lets the other steps pass.
                self.succession.kept_up.retain(|other| *other != id);
                self.change_own(now, Edit::Promote(id), Guard::Quorum);
            }
            // Neither a lost member nor a learner is part of a quorum.
            Some(Step::Change(edit)) => self.change_own(now, edit, Guard::None),
            None => {}
        }
    }

    /// A learner has kept up if it gets within an election timeout what the log held before
    /// (Ongaro's thesis, 4.2.1).
    fn judge_learners(&mut self, now: Time) {
        let timeout = self.settings.election_timeout;
        if self.succession.round.is_some_and(|(began, _)| now.since(began) < timeout) {
            return;
        }
        let Some((_, goal)) = self.succession.round.replace((now, self.seen.last)) else { return };
        let learners = self
            .seen
            .peers
            .iter()
            .filter(|peer| self.roster.in_force().learners.contains(&peer.id));
        self.succession.kept_up = learners
            .filter(|peer| {
                peer.matched.0 >= goal && peer.silent.is_some_and(|silent| silent < timeout)
            })
            .map(|peer| peer.id)
            .filter(|id| self.roster.has_started(*id) && self.roster.is_connected(now, *id))
            .collect();
    }

    fn steps(&self, now: Time) -> Vec<Step> {
        let promoted = self.succession.kept_up.iter().filter(|_| self.settings.promotes_learners);
        let filling = self.roster.vacancies().filter_map(|vacancy| self.step_for(now, vacancy));
        filling.chain(promoted.map(|id| Step::Change(Edit::Promote(*id)))).collect()
    }

    fn step_for(&self, now: Time, vacancy: Vacancy) -> Option<Step> {
        let (id, members) = (vacancy.successor, self.roster.in_force());
        if vacancy.has_vote && members.learners.contains(&id) {
            return self
                .succession
                .kept_up
                .contains(&id)
                .then_some(Step::Change(Edit::Promote(id)));
        }
        Some(match self.roster.member_at(&vacancy.peer_urls) {
            // Filled, or an operator has removed the successor.
            _ if members.contains(id) || self.roster.has_left(id) => Step::Commit(vacancy.delete()),
            // It is back with its data, and keeps its place.
            Some(old) if self.is_alive(now, old) => {
                Step::Commit(Vacancy { successor: old, ..vacancy }.store())
            }
            Some(old) => {
                assert!(
                    old != id && old != self.id(),
                    "neither the successor nor the leader is replaced"
                );
                Step::Change(Edit::Remove(old))
            }
            None if members.all().count() >= MEMBERS_MAX => return None,
            None => Step::Change(Edit::Add { id, peer_urls: vacancy.peer_urls, is_learner: true }),
        })
    }

    /// Whether a change that this leader has queued is still right, now that all earlier commands
    /// are applied.
    pub(crate) fn is_still_due(&self, now: Time, change: &MemberChange) -> bool {
        match (&change.edit, change.guard) {
            (Edit::Promote(_), _) => true,
            (Edit::Remove(id), Guard::Quorum) => !self.is_wanted(self.roster.addresses(*id)),
            (edit, _) => {
                self.steps(now).iter().any(|step| matches!(step, Step::Change(due) if due == edit))
            }
        }
    }
}
