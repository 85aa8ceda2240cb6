//! Trials of a pair with a witness. The liveness phase heals both members, so it would pass with a
//! witness that never grants anything.

use std::time::Duration;

use synod_core::{Index, Managed as _, NodeCommand, NodeId};
use synod_node::{
    Application, Edit, Guard, MemberChange, MemberRequest, WitnessObstacle, WitnessState,
};

use super::accidents::VolumeCopy;
use super::decay::files;
use super::node::Mount;
use super::{Calling, Event, LIVENESS_ELECTIONS_MAX, World};
use crate::faults::FaultKind;
use crate::machine::Audited;
use crate::subject::Subject;
use crate::trace::TraceKind;

const CONTINUES: &str = "one member of a pair continues";
pub(super) const RECOVERS: &str = "a pair can lose a member again";

impl<S: Subject> World<S> {
    /// Takes one voter down in whatever state the faults have left, and heals the rest. If the
    /// witness allows either voter to continue alone, that voter must do so.
    pub(super) fn try_lone_survivor(&mut self) {
        let mut voters = self.voters();
        let is_damaged = self.nodes.iter().any(|node| node.is_decayed);
        if self.plan.witness_delay.is_none() || voters.len() != 2 || is_damaged {
            return;
        }
        self.calling = Calling::No;
        self.heal_everything();
        self.network.rates = self.plan.calm;
        voters.rotate_left(self.rng.below(2) as usize);
        for (survivor, lost) in [(voters[0], voters[1]), (voters[1], voters[0])] {
            self.take_down(lost);
            self.bring_up(survivor);
            let decided = self.ledger.len() as u64;
            self.expect(CONTINUES, |world| {
                // The clients' history is checked later, and would not explain a real write.
                let noop = <Audited<S::Machine> as Application>::State::encode(NodeCommand::Noop);
                world.with_member(survivor, |member, now| member.propose(now, noop, (None, None)));
                let has_reason_to_wait = match world.witness_status(survivor).state {
                    WitnessState::Alone(holder) => holder == lost,
                    WitnessState::Both | WitnessState::Unused(WitnessObstacle::Unread) => false,
                    WitnessState::Unused(_) | WitnessState::Unconfigured => true,
                };
                has_reason_to_wait || world.stands_behind(survivor) > Some(decided)
            });
            self.node(lost).held_down = false;
            if self.witness_status(survivor).state != WitnessState::Alone(lost) {
                return;
            }
        }
    }

    /// Makes the recovered cluster a pair, lets it lose a member, and ends with one accident.
    /// Returns `None` if a trial has failed, or cannot run.
    pub(super) fn run_witness_trials(&mut self) -> Option<()> {
        let [first, second] = self.form_pair()?;
        self.lose_and_regain(first, second)?;
        match self.rng.below(20) {
            0 => self.put_witness_back(second, first),
            1 => self.put_holder_back(second, first),
            2 => self.put_peer_back(second, first),
            3 => self.destroy_holders_log(second, first),
            4 => self.replace_peer(second, first),
            5..8 => self.lose_peer_during_release(second, first),
            8..11 => self.change_voters_behind_cut([first, second]),
            11 => self.add_second_voter(second, first),
            12 | 13 => self.clone_witness([first, second]),
            14 => self.make_witness_read_only(first),
            15 => self.hide_object(second, first),
            16 => self.move_to_mistyped_location([first, second]),
            17 => self.delete_holders_object(second, first),
            _ => self.force_loser([first, second]),
        }
    }

    /// Gives all members one witness, and removes all voters but two, which it returns.
    pub(super) fn form_pair(&mut self) -> Option<[NodeId; 2]> {
        self.carriers.heal();
        // Requests from the time of the faults may still change the voters or the witness.
        let is_late = |event: &Event<S>| matches!(event, Event::Witness(_) | Event::Arrive { .. });
        self.run_until(self.events.last_at(is_late).unwrap_or(self.now));
        for (id, _) in std::mem::take(&mut self.carriers.moves) {
            self.crash(id, None, self.plan.election / 10);
        }
        self.expect(RECOVERS, |world| {
            let voters = world.voters();
            let learner = world.ledger.members().and_then(|members| members.learners.first());
            match voters.get(2).or(learner).copied() {
                Some(extra) => world.ask_leaders(&change(Edit::Remove(extra))),
                None => return voters.len() < 2 || world.can_lose_member(),
            }
            false
        })?;
        let mut pair: [NodeId; 2] = self.voters().try_into().ok()?;
        pair.rotate_left(self.rng.below(2) as usize);
        Some(pair)
    }

    fn lose_and_regain(&mut self, survivor: NodeId, lost: NodeId) -> Option<()> {
        match self.rng.below(5) {
            0 => {
                self.note_trial("one member is down, and then the holder loses power");
                self.take_down(lost);
                self.expect_write(survivor)?;
                self.expect_write(survivor)?;
                self.take_down(survivor);
                self.bring_up(survivor);
                self.expect_write(survivor)?;
                self.bring_up(lost);
            }
            1 => {
                self.note_trial("the disk of the follower hangs");
                let leader = self.leader()?;
                let follower = if leader == survivor { lost } else { survivor };
                let until = self.now + self.plan.election * 6;
                self.node(follower).stuck_until = until;
                self.expect_write(leader)?;
                if self.now >= until {
                    self.report_violation((
                        CONTINUES,
                        format!("{leader:?} has waited for the disk"),
                    ));
                }
            }
            2 => {
                self.note_trial("one member sends, and receives nothing");
                self.break_witness(lost, FaultKind::WitnessDeaf);
                self.part_one_way(survivor, lost);
                self.expect_write(survivor)?;
            }
            3 => {
                self.note_trial("one member receives, and sends nothing");
                self.break_witness(lost, FaultKind::WitnessCut);
                self.part_one_way(lost, survivor);
                self.expect_write(survivor)?;
            }
            _ => {
                self.note_trial("the link is cut");
                self.part(survivor, lost);
                let holder = self.expect_holder([survivor, lost])?;
                self.expect_write(holder)?;
            }
        }
        self.heal_links();
        self.carriers.heal();
        self.expect_regrowth()
    }

    /// The holder needs the grant again while its release may still be in flight. Neither a read
    /// nor the late answer to that release may give it the grant.
    fn lose_peer_during_release(&mut self, holder: NodeId, peer: NodeId) -> Option<()> {
        self.note_trial("the peer fails again during a late release");
        self.take_down(peer);
        self.expect_write(holder)?;
        let lasts = self.plan.election * 10;
        self.hit_witness(holder, FaultKind::WitnessLate, lasts, 0);
        self.bring_up(peer);
        self.expect(RECOVERS, |world| !world.witness_status(holder).decides_alone)?;
        self.take_down(peer);
        self.carriers.heal();
        // Any write of the holder that arrives first makes the release fail, and so harmless.
        match self.rng.below(3) {
            0 => self.hit_witness(holder, FaultKind::WitnessCut, lasts, 0),
            1 => self.carriers.loses_writes_of = Some(holder),
            _ => {}
        }
        self.run_for(lasts);
        self.carriers.heal();
        self.expect_write(holder)
    }

    /// A peer that has seen the claim must not believe an older copy of the witness.
    fn put_witness_back(&mut self, one: NodeId, other: NodeId) -> Option<()> {
        self.note_trial("the witness is put back while the link is cut");
        self.part(one, other);
        let holder = self.expect_holder([one, other])?;
        self.expect_write(holder)?;
        self.take_down(holder);
        self.carriers.put_first_copy_back(holder);
        self.keep_writing(&[one, other]);
        self.heal_links();
        self.bring_up(holder);
        self.expect_regrowth()
    }

    /// A copy from before the run in which a member has written alone must not claim.
    fn put_holder_back(&mut self, holder: NodeId, peer: NodeId) -> Option<()> {
        self.note_trial("the holder's directory is put back while its peer is down");
        let copy = self.copy_volume(holder)?;
        self.take_down(peer);
        self.crash(holder, None, self.plan.election / 10);
        self.expect_write(holder)?;
        self.mount_older_copy(holder, copy);
        self.keep_writing(&[holder]);
        Some(())
    }

    /// The holder repairs an older copy of its peer.
    fn put_peer_back(&mut self, holder: NodeId, peer: NodeId) -> Option<()> {
        self.note_trial("the directory of the holder's peer is put back");
        let copy = self.copy_volume(peer)?;
        self.crash(peer, None, self.plan.election / 10);
        self.expect_regrowth()?;
        self.take_down(peer);
        self.expect_write(holder)?;
        self.mount_older_copy(peer, copy);
        self.bring_up(peer);
        self.expect_regrowth()
    }

    fn mount_older_copy(&mut self, id: NodeId, copy: VolumeCopy) {
        self.swap_volume(id, copy.volume);
        self.node(id).mounted = Mount::older_copy(copy.end.index);
        self.node(id).shown_upto = Index::ZERO;
    }

    /// A holder that has lost its log had the only copy of some writes. The pair must wait for an
    /// operator, and must not continue from the peer's log.
    fn destroy_holders_log(&mut self, holder: NodeId, peer: NodeId) -> Option<()> {
        self.note_trial("the holder loses its log");
        self.take_down(peer);
        self.expect_write(holder)?;
        self.take_down(holder);
        let disk = self.disk(holder).clone();
        for (name, _) in
            ["log-", "outline", "snapshot-"].iter().flat_map(|prefix| files(&disk, prefix))
        {
            disk.truncate(&name, 1);
        }
        self.node(holder).is_decayed = true;
        self.node(holder).harmed = true;
        self.node(holder).shown_upto = Index::ZERO;
        self.bring_up(holder);
        self.bring_up(peer);
        self.keep_writing(&[holder, peer]);
        Some(())
    }

    /// The holder replaces a peer that has lost its disk, and the new pair gets a witness.
    fn replace_peer(&mut self, holder: NodeId, peer: NodeId) -> Option<()> {
        self.note_trial("the holder's peer is wiped");
        self.replace_by_applicant(peer, self.plan.election);
        self.expect_write(holder)?;
        self.expect_regrowth()
    }

    /// An operator replaces the peer by a voter, not by a learner. Writes continue until it runs.
    fn add_second_voter(&mut self, holder: NodeId, peer: NodeId) -> Option<()> {
        self.note_trial("the holder's peer is removed, and a voter is added");
        self.take_down(peer);
        self.expect(CONTINUES, |world| {
            world.ask_leaders(&change(Edit::Remove(peer)));
            world.voters() == [holder]
        })?;
        let addition = self.addition(None, false, u64::MAX);
        let added = addition.member();
        self.part(holder, added);
        self.expect(CONTINUES, |world| {
            world.ask_leaders(&change(addition.clone()));
            world.ledger.members().is_some_and(|members| members.contains(added))
        })?;
        self.expect_write(holder)?;
        self.heal_links();
        self.expect_regrowth()
    }

    /// Changes the voters, and cuts the follower off just before or after the retirement. The
    /// follower must not decide beside the new voters.
    fn change_voters_behind_cut(&mut self, pair: [NodeId; 2]) -> Option<()> {
        self.note_trial("the follower is cut off during a change of the voters");
        let leader = self.leader()?;
        let follower = pair.into_iter().find(|id| *id != leader)?;
        let edit = if self.rng.chance(0.5) {
            Edit::Remove(follower)
        } else {
            self.addition(None, false, u64::MAX)
        };
        let changed = edit.member();
        let log_end = |world: &mut Self| {
            Some(world.node(follower).running.as_ref()?.member.log_end().index.0)
        };
        // An empty command comes first, then the address of a new member, then the retirement.
        let before_retirement = if changed == follower { 1 } else { 2 };
        let last_received = log_end(self)? + before_retirement + self.rng.below(2);
        // Otherwise the leader could claim first, or close the object.
        self.hit_witness(leader, FaultKind::WitnessCut, self.plan.election * 10, 0);
        self.ask_leaders(&change(edit));
        let limit = self.now + self.plan.election;
        while log_end(self)? < last_received && self.now < limit {
            self.run_for(Duration::from_micros(100));
        }
        self.part_one_way(leader, follower);
        self.part_one_way(changed, follower);
        self.run_for(self.plan.election);
        self.keep_writing(&pair);
        Some(())
    }

    /// Gives the oracles something to judge, at members that may have to refuse.
    pub(super) fn keep_writing(&mut self, members: &[NodeId]) {
        for _ in 0..8 {
            for id in members {
                self.submit(*id);
            }
            self.run_for(self.plan.election);
        }
    }

    pub(super) fn can_lose_member(&self) -> bool {
        self.voters().iter().all(|id| self.witness_status(*id).can_lose_member)
    }

    pub(super) fn expect_regrowth(&mut self) -> Option<()> {
        self.expect(RECOVERS, |world| world.can_lose_member())
    }

    /// Waits until both members know which of them decides alone, and returns that member.
    pub(super) fn expect_holder(&mut self, pair: [NodeId; 2]) -> Option<NodeId> {
        let holder = |world: &Self| match pair.map(|id| world.witness_status(id).state) {
            [WitnessState::Alone(one), WitnessState::Alone(other)] if one == other => Some(one),
            _ => None,
        };
        self.expect(CONTINUES, |world| holder(world).is_some())?;
        holder(self)
    }

    /// Waits until this member has committed a write by itself.
    pub(super) fn expect_write(&mut self, at: NodeId) -> Option<()> {
        let mut decided = None;
        self.expect(CONTINUES, |world| {
            if world.witness_status(at).decides_alone || world.voters() == [at] {
                decided.get_or_insert(world.ledger.len() as u64);
            }
            world.submit(at);
            decided.is_some() && world.stands_behind(at) > decided
        })
    }

    /// Runs until `is_done`, and reports a violation of `property` if that takes too long.
    pub(super) fn expect(
        &mut self,
        property: &'static str,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Option<()> {
        for _ in 0..LIVENESS_ELECTIONS_MAX * 4 {
            self.run_for(self.plan.election / 4);
            if self.violation.is_some() {
                return None;
            }
            if is_done(self) {
                return Some(());
            }
        }
        let views: Vec<_> =
            self.voters().into_iter().map(|id| (id, self.witness_status(id))).collect();
        let what =
            format!("after {LIVENESS_ELECTIONS_MAX} election timeouts, the voters see {views:?}");
        self.report_violation((property, what));
        None
    }

    pub(super) fn note_trial(&mut self, what: &str) {
        self.recorder.note(self.now, None, || TraceKind::Fault(format!("trial: {what}")));
    }
}

fn change(edit: Edit) -> MemberRequest {
    MemberRequest::Change(MemberChange {
        edit,
        guard: Guard::None,
        learners_max: 2,
        is_repeat: true,
    })
}
