//! Machines without data that join by themselves, and scaling.
//!
//! An *applicant* is a machine without data that asks the leader to make it a member. A wiped
//! machine continues as an applicant with a new ID at the same address. It may be wiped again
//! meanwhile, and sometimes the old disk was only detached, and returns.

use std::time::Duration;

use synod_core::{Members, NodeId};
use synod_node::start::{
    self, Answer, Contents, Evidence, Peer, Reply, Request, Source, Start, StateFiles,
};
use synod_node::{Applicant, MemberRequest};

use super::nemesis::MACHINES_MAX;
use super::starts::plain_request;
use super::{Event, Health, JoinMethod, Loss, World};
use crate::faults::{Cue, FaultKind};
use crate::network::NODES_MAX;
use crate::subject::Subject;
use crate::trace::{FaultDuration, TraceKind};

/// How many times a request to scale is sent. At four requests per election timeout, they cover six
/// timeouts.
const SCALE_REPEATS: u32 = 24;

/// A scheduled step of an applicant, or of an operator who scales the cluster.
pub(super) enum Step {
    /// This machine starts if it has become a member, and otherwise asks to join again.
    Apply(NodeId),
    /// This machine's disk is attached again.
    Return(NodeId),
    /// Asks for a cluster of the members with these peer URLs. The number says how many times the
    /// request is still sent.
    Scale(Vec<String>, u32),
}

impl<S: Subject> World<S> {
    /// Returns the machine that now has this machine's address.
    pub(super) fn occupant(&self, id: NodeId) -> NodeId {
        self.occupants.get(&self.nodes[id.0 as usize - 1].address).copied().unwrap_or(id)
    }

    /// Wipes a machine's disk, and lets an applicant take its address after `down`. Does nothing if
    /// the run is close to its limit of machines.
    pub(super) fn wipe_and_apply(&mut self, id: NodeId, down: Duration) {
        let machines_max = if self.operator.is_some() { NODES_MAX } else { MACHINES_MAX };
        if self.nodes.len() + 2 >= machines_max {
            return;
        }
        self.record_fault(Some(id), FaultKind::Wipe, FaultDuration::AMoment, || {
            "the disk is replaced by an empty one".to_owned()
        });
        if self.node(id).has_published && self.operator.is_none() && self.rng.chance(0.25) {
            let at = self.now + self.rng.span(down, down + self.plan.election * 3);
            self.events.push(at, Event::Applicant(Step::Return(id)));
        }
        self.replace_by_applicant(id, down);
    }

    /// Stops the machine `old`, and lets a new machine apply at its address after the given delay.
    pub(super) fn replace_by_applicant(&mut self, old: NodeId, after: Duration) {
        self.detach(old);
        let id = self.new_applicant(after);
        let address = self.node(old).address;
        self.node(id).address = address;
        self.occupants.insert(address, id);
    }

    /// Stops a machine and marks it as lost. Its disk keeps all data, so that `Step::Return` can
    /// bring it back.
    fn detach(&mut self, id: NodeId) {
        self.crash(id, Some(Loss::Nothing), Duration::ZERO);
        self.node(id).health = Health::Dead("its disk is gone".to_owned());
    }

    /// Adds a machine with an address of its own, which begins to apply after this delay.
    pub(super) fn new_applicant(&mut self, after: Duration) -> NodeId {
        let id = NodeId(self.nodes.len() as u64 + 1);
        self.add_machine(id, JoinMethod::Applied);
        self.node(id).held_down = true;
        self.events.push(self.now + after, Event::Applicant(Step::Apply(id)));
        id
    }

    /// Asks the leader to shrink the cluster by the one or two voters with the lowest IDs.
    pub(super) fn scale_down(&mut self, members: &Members, draw: u64) {
        let kept: Vec<NodeId> =
            members.voters.iter().copied().skip(1 + draw as usize % 2).collect();
        self.record_fault(None, FaultKind::Members, FaultDuration::AMoment, || {
            format!("the cluster is scaled to {kept:?}")
        });
        let urls = kept.into_iter().flat_map(|id| self.node(id).urls()).collect();
        self.step_applicant(Step::Scale(urls, SCALE_REPEATS));
    }

    /// Runs a step, and schedules its retry. Disks return and requests to scale are sent only
    /// during the safety phase, which is epoch 0.
    pub(super) fn step_applicant(&mut self, step: Step) {
        let again = self.now + self.plan.election / 4;
        match step {
            Step::Apply(id) if self.node(id).health == Health::Fine => {
                let has_started = self.ask_for_place(id);
                if !has_started {
                    self.events.push(again, Event::Applicant(step));
                }
            }
            Step::Return(id) if self.epoch == 0 => {
                self.detach(self.occupant(id));
                self.recorder.note(self.now, Some(id), || {
                    TraceKind::Fault("its old disk is back".to_owned())
                });
                let node = self.node(id);
                node.health = Health::Fine;
                let address = node.address;
                self.occupants.insert(address, id);
                self.start(id);
            }
            Step::Scale(urls, repeats @ 1..) if self.epoch == 0 => {
                self.ask_leaders(&MemberRequest::Scale(urls.clone()));
                self.events.push(again, Event::Applicant(Step::Scale(urls, repeats - 1)));
            }
            Step::Apply(_) | Step::Return(_) | Step::Scale(..) => {}
        }
    }

    /// Takes the next step of an applicant's start, and returns whether it has become a member.
    fn ask_for_place(&mut self, id: NodeId) -> bool {
        let leader = self.leader();
        let mut evidence = Evidence::default();
        // The present leader answers first. A deposed leader gets the application too.
        let mut peers = Vec::from_iter((1..=self.nodes.len() as u64).map(NodeId));
        peers.sort_by_key(|peer| Some(*peer) != leader);
        for peer in &peers {
            let answer = self.describe_cluster(*peer, id).map_or(Answer::Absent, Answer::Member);
            evidence.peers.push(Peer { source: Source::Listed, urls: Vec::new(), answer });
        }
        let running = leader.and_then(|leader| self.node(leader).running.as_ref());
        let members = running.map(|running| running.replica().protocol().members_in_force());
        let members = members.unwrap_or_default();
        evidence.reply = members.contains(id).then_some(Reply::Admitted);

        let request = Request { replaces_itself: true, ..plain_request(id) };
        match Start::new(Contents::Lost, StateFiles::New, request).decide(&evidence) {
            Ok(start::Step::Enter { id: admitted, .. }) => {
                assert_eq!(admitted, id, "its ID is new")
            }
            Ok(start::Step::Apply(_)) => {
                let urls = self.node(id).urls();
                self.apply(id, urls);
                return false;
            }
            Ok(start::Step::Wait(_)) => return false,
            other => panic!("an applicant decides {other:?}"),
        }
        self.counts.admitted += 1;
        self.introduce(id, &members);
        self.bring_up(id);
        self.cue(Cue::Members, id);
        true
    }

    /// Asks the leaders to admit `id`, as if they had already reached the applicant at `peer_urls`.
    fn apply(&mut self, id: NodeId, peer_urls: Vec<String>) {
        self.ask_leaders(&MemberRequest::Join(Applicant {
            id,
            name: String::new(),
            peer_urls,
            is_verified: true,
        }));
    }

    /// Sends a request to every member that considers itself the leader, including deposed ones.
    pub(super) fn ask_leaders(&mut self, request: &MemberRequest) {
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            let leads = self
                .node(id)
                .running
                .as_ref()
                .is_some_and(|running| running.member.status().leader == Some(id));
            if leads && self.paused(id).is_none() {
                self.with_member(id, |member, now| member.request(now, request.clone(), None));
            }
        }
    }

    /// Returns the healthy machines that have taken over a lost member's address, but are not
    /// voters yet. The liveness phase waits until there are none.
    pub(super) fn unreplaced(&self) -> Vec<NodeId> {
        // Operators may have removed them on purpose.
        if self.plan.faults.has(FaultKind::Members) {
            return Vec::new();
        }
        let voters = self.voters();
        let lacks_vote =
            |id: &NodeId| self.is_sound(&self.nodes[id.0 as usize - 1]) && !voters.contains(id);
        self.occupants.values().copied().filter(lacks_vote).collect()
    }

    /// Checks that an applicant cannot evict a live voter by claiming its address.
    pub(super) fn impersonate(&mut self) {
        for voter in self.voters() {
            let id = NodeId(self.nodes.len() as u64 + 1);
            self.add_machine(id, JoinMethod::Applied);
            let urls = self.node(voter).urls();
            self.apply(id, urls);
            self.run_for(self.plan.election);
            if !self.voters().contains(&voter) {
                self.report_violation((
                    "a live member is never replaced",
                    format!("{voter:?} was removed"),
                ));
                return;
            }
        }
    }
}
