//! Operators who change the members as clients of the server do, and the oracles for membership.
//!
//! Requests go to any member, and often contradict one that another member gets at the same moment.
//! A new machine starts as soon as the latest configuration of any member names it.
//!
//! An argument `draw` is a random number. Separate choices use different bits of it.

use std::collections::BTreeSet;

use synod_core::{Index, Managed as _, Members, NodeId, Role};
use synod_node::{Application as _, Edit, Guard, MemberChange, MemberRequest};

use super::nemesis::{MACHINES_MAX, VOTERS_MAX};
use super::node::JoinMethod;
use super::{Event, World};
use crate::faults::{Cue, FaultKind};
use crate::machine::{Auditable as _, mix};
use crate::oracle::ledger::Judging;
use crate::subject::Subject;
use crate::swarm::Changes;
use crate::trace::FaultDuration;

/// The history of the decided configurations.
#[derive(Default)]
pub(super) struct Membership {
    /// The position of the latest decided configuration.
    at: Index,
    /// The members of the latest decided configuration.
    present: BTreeSet<NodeId>,
    /// The learners among `present`.
    learners: BTreeSet<NodeId>,
    /// The members of earlier configurations that are not `present`.
    removed: BTreeSet<NodeId>,
    /// The members whose removal was requested directly from the protocol. They must not be reused
    /// as spare machines: views can add and remove a member before any log entry shows it.
    pub(super) dismissed: BTreeSet<NodeId>,
}

impl Membership {
    pub(super) fn founded_by(founders: u64) -> Membership {
        Membership { present: (1..=founders).map(NodeId).collect(), ..Membership::default() }
    }
}

impl<S: Subject> World<S> {
    /// Whether operators send membership requests in this run.
    pub(super) fn has_requests(&self) -> bool {
        self.plan.changes_members() && self.plan.changes != Changes::Direct
    }

    /// Returns a random member that serves clients and is not paused, with its configuration.
    pub(super) fn any_open(&mut self, draw: u64) -> Option<(NodeId, Members)> {
        let mut open: Vec<NodeId> =
            self.nodes.iter().map(|node| node.id).filter(|id| self.is_open(*id)).collect();
        open.retain(|id| self.paused(*id).is_none());
        let id = *open.get(draw as usize % open.len().max(1))?;
        Some((id, self.node(id).running.as_ref()?.replica().status().members))
    }

    /// Sends one random membership request, or two that conflict: the removal and promotion of one
    /// learner, or two additions at one address.
    pub(super) fn request_changes(&mut self, draw: u64) {
        let Some((_, members)) = self.any_open(draw >> 16) else { return };
        let pick = |from: &BTreeSet<NodeId>| {
            from.iter().copied().nth((draw >> 8) as usize % from.len().max(1))
        };
        // A cluster with a witness stays close to a pair.
        let (voters_min, voters_max) =
            if self.plan.witness_delay.is_some() { (1, 3) } else { (2, VOTERS_MAX) };
        let can_grow = self.nodes.len() + 2 < MACHINES_MAX && members.voters.len() < voters_max;
        let edits = match (draw % 8, pick(&members.learners), pick(&members.voters)) {
            (0 | 1, Some(learner), _) => vec![Edit::Promote(learner)],
            (2, Some(learner), _) => vec![Edit::Remove(learner), Edit::Promote(learner)],
            (0..=3, ..) if can_grow => vec![self.addition(None, draw % 8 != 3, draw)],
            (4, ..) if can_grow => {
                let first = self.addition(None, draw & 8 == 0, draw);
                let twin = self.addition(Some(first.member()), true, draw);
                vec![first, twin]
            }
            (7, ..) if self.plan.is_automatic && members.voters.len() > 2 => {
                self.scale_down(&members, draw >> 8);
                return;
            }
            (.., Some(voter))
                if self.plan.changes == Changes::Demotions && members.voters.len() > 2 =>
            {
                vec![Edit::Demote(voter)]
            }
            (.., Some(voter)) if members.voters.len() > voters_min => vec![Edit::Remove(voter)],
            _ => return,
        };
        for (number, edit) in (1..).zip(edits) {
            self.request(FaultKind::Members, edit, mix(number, draw));
        }
    }

    /// Takes one step towards a cluster with this many voters. It lets a new machine apply by
    /// itself, promotes a learner, or adds a learner.
    pub(super) fn grow(&mut self, voters: usize, draw: u64) {
        let Some((_, members)) = self.any_open(draw) else { return };
        let edit = match members.learners.first() {
            _ if members.voters.len() >= voters => return,
            _ if self.plan.is_automatic && self.nodes.len() < voters => {
                let id = self.new_applicant(std::time::Duration::ZERO);
                self.record_fault(Some(id), FaultKind::Growth, FaultDuration::AMoment, || {
                    "applies".to_owned()
                });
                return;
            }
            Some(learner) => Edit::Promote(*learner),
            None if self.nodes.len() + 2 < MACHINES_MAX => self.addition(None, true, draw),
            None => return,
        };
        self.request(FaultKind::Growth, edit, draw);
    }

    /// Creates a machine that stays down for now, and returns the edit that adds it. With a `twin`
    /// it gets that machine's address, so the cluster must not add both.
    pub(super) fn addition(&mut self, twin: Option<NodeId>, is_learner: bool, draw: u64) -> Edit {
        let id = NodeId(self.nodes.len() as u64 + 1);
        self.add_machine(id, JoinMethod::Requested);
        let is_older =
            self.plan.faults.has(FaultKind::OlderRelease) && (draw >> 32).is_multiple_of(4);
        let node = self.node(id);
        node.address = twin.unwrap_or(id);
        node.held_down = true;
        if is_older {
            node.level = super::releases::OLDER_LEVEL;
        }
        Edit::Add { id, peer_urls: node.urls(), is_learner }
    }

    /// Sends an edit to a random serving member. One request in four waives the quorum guard.
    fn request(&mut self, kind: FaultKind, edit: Edit, draw: u64) {
        let Some((id, _)) = self.any_open(draw >> 24) else { return };
        let guard = if draw.is_multiple_of(4) { Guard::None } else { Guard::Quorum };
        self.record_fault(Some(id), kind, FaultDuration::AMoment, || {
            format!("is asked for {edit:?}")
        });
        let request =
            MemberRequest::Change(MemberChange { edit, guard, learners_max: 2, is_repeat: false });
        self.with_member(id, |member, now| member.request(now, request, None));
        self.asked_for = Some(FaultKind::Members);
        self.cue(Cue::Asked, self.leader().unwrap_or(id));
    }

    /// Starts the requested machines that this configuration names for the first time.
    pub(super) fn start_added(&mut self, latest: &Members) {
        for id in latest.all() {
            if self.node(id).joined == JoinMethod::Requested
                && self.node(id).known.addresses.is_empty()
            {
                self.introduce(id, latest);
                self.node(id).held_down = false;
                self.events.push(self.now, Event::Start { node: id });
            }
        }
    }

    /// Tells a machine the addresses of these members, and its own.
    pub(super) fn introduce(&mut self, id: NodeId, members: &Members) {
        let addresses =
            members.all().chain([id]).map(|other| (other, self.node(other).urls())).collect();
        self.node(id).known.addresses = addresses;
    }

    /// Checks and records a newly decided configuration: no removed member returns, and no two
    /// members share an address.
    pub(super) fn judge_configuration(&mut self, at: Index, members: &Members) {
        if self.ledger.judging() != Judging::Places || at <= self.membership.at {
            return;
        }
        let present: BTreeSet<NodeId> = members.all().collect();
        // The node enforces this rule, so changes that go directly to the protocol are exempt.
        let returned = present.intersection(&self.membership.removed).next().copied();
        if self.has_requests()
            && let Some(back) = returned
        {
            self.report_violation((
                "a removed member never returns",
                format!("{back:?} is a member again at {at:?}"),
            ));
        }
        let addresses: BTreeSet<NodeId> =
            present.iter().map(|id| self.nodes[id.0 as usize - 1].address).collect();
        if addresses.len() < present.len() {
            let what = format!("two of {present:?} have one address at {at:?}");
            self.report_violation(("every member has an address of its own", what));
        }
        self.judge_promotions(at, members);
        let Membership { present: before, mut removed, dismissed, .. } =
            std::mem::take(&mut self.membership);
        removed.extend(before);
        removed.retain(|id| !present.contains(id));
        self.membership =
            Membership { at, present, learners: members.learners.clone(), removed, dismissed };
    }

    /// Checks that a newly decided configuration promotes no learner that has never had a state.
    fn judge_promotions(&mut self, at: Index, members: &Members) {
        // The node enforces this rule, so changes that go directly to the protocol are exempt.
        if self.plan.changes == Changes::Direct {
            return;
        }
        let lacks_state = |id: &NodeId| {
            let running = self.nodes[id.0 as usize - 1].running.as_ref();
            running.is_some_and(|running| running.replica().machine().inner.lacks_state())
        };
        let mut promoted = self.membership.learners.intersection(&members.voters).copied();
        if let Some(id) = promoted.find(lacks_state) {
            let what =
                format!("{id:?} is promoted at {at:?}, and still installs its first snapshot");
            self.report_violation(("a new voter can serve", what));
        }
    }

    /// Checks that the state of a leader that is up to date has the address of every member that
    /// was requested.
    pub(super) fn judge_addresses(&mut self, id: NodeId) {
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return };
        let status = running.member.status();
        let is_current = matches!(status.role, Role::Leader | Role::Proposer)
            && status.applied == status.decided;
        if !self.has_requests() || self.ledger.judging() != Judging::Places || !is_current {
            return;
        }
        let members = running.replica().protocol().members_in_force();
        let Some(running) = &mut self.node(id).running else { return };
        let stored = running.member.machine_mut().with_state(|state| state.shared_member_table());
        let lacks = |member: &NodeId| {
            self.nodes[member.0 as usize - 1].joined == JoinMethod::Requested
                && stored.get(&member.0).is_none_or(|attributes| attributes.peer_urls.is_empty())
        };
        if let Some(member) = members.all().find(lacks) {
            self.report_violation((
                "every member has an address of its own",
                format!("{id:?} has none of {member:?}"),
            ));
        }
    }

    /// Takes down a member that stops as removed, and checks that the cluster has really removed
    /// it. If only an automatic replacement can have removed it, a new machine applies at its
    /// address.
    pub(super) fn depart(&mut self, id: NodeId) {
        // After a forced recovery, the ledger no longer knows the members.
        if self.is_forked && self.nodes.iter().any(|node| node.is_forced) {
            self.take_down(id);
            return;
        }
        if self.has_requests()
            && self.membership.present.contains(&id)
            && self.ledger.judging() == Judging::Places
        {
            self.report_violation((
                "no stop without a cause",
                format!("{id:?} stops as removed, and is a member"),
            ));
        }
        self.counts.departed += 1;
        self.take_down(id);
        if self.plan.replaces_wiped() && !self.plan.faults.has(FaultKind::Members) {
            self.replace_by_applicant(id, self.plan.election / 4);
        }
    }

    /// Returns the removed members that should have been notified of their removal, but still run.
    /// A member is exempt if the cluster has never had its attributes, or if it dials no current
    /// voter that it can reach.
    pub(super) fn removed_but_running(&self) -> Vec<NodeId> {
        let voters = self.voters();
        let is_untold = |id: &NodeId| {
            let node = &self.nodes[id.0 as usize - 1];
            let is_known = node.has_published || node.joined == JoinMethod::AtFirst;
            let reaches =
                |voter: &NodeId| self.has_peer(*id, *voter) && !self.is_parted(*id, *voter);
            is_known && voters.iter().any(reaches)
        };
        self.membership.removed.iter().copied().filter(is_untold).collect()
    }
}
