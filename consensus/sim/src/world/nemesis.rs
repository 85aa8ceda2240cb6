//! Injects the faults of the plan, and ends temporary ones.
//!
//! A fault starts at its planned time, or waits from then on for a [`Cue`] such as the next
//! election, because a timer alone rarely hits the critical moments. A fault that does not fit the
//! cluster's state, such as a kill of a stopped process, is skipped.

use std::time::Duration;

use synod_core::{Change, Members, NodeId, Order, Time};

use super::node::Sends;
use super::words;
use super::{Event, Health, JoinMethod, Loss, World};
use crate::disk::Damage;
use crate::faults::{Cue, Fault, FaultKind, Target, Until};
use crate::network::NODES_MAX;
use crate::partition::Shape;
use crate::subject::Subject;
use crate::trace::{FaultDuration, Links, TraceKind};

/// The scheduled end of a temporary fault. It is ignored if the world's `epoch` has changed, which
/// means that all faults were healed in between.
pub(super) struct PendingHeal {
    epoch: u64,
    what: Heal,
}

enum Heal {
    /// Restores these links.
    Links(Links),
    /// Restores the links that the fault with this index in the plan has cut, unless an election
    /// has scheduled that already.
    Apart(usize),
    /// Toggles the links now, and this many times more at this interval.
    Flap(Links, Phase, u32, Duration),
    /// Lifts the limit on this machine's disk space.
    Room(NodeId),
}

/// The state of flapping links before their next toggle.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Cut,
    Mended,
}

/// The limit on the machines of a run, replaced ones included. Long runs, which have an operator,
/// use `NODES_MAX` instead. Faults stop adding machines two short of the limit.
pub(super) const MACHINES_MAX: usize = 40;

/// The most faults that wait for the same cue. Further faults start at their planned time.
const LURKING_MAX: usize = 3;

/// The most faults that one occurrence of a cue starts.
const STRIKES_MAX: usize = 2;

/// The number of voters at which random configuration changes stop adding machines.
pub(super) const VOTERS_MAX: usize = 7;

impl<S: Subject> World<S> {
    /// Returns the machine that a target means at this moment.
    fn resolve(&self, target: Target) -> Option<NodeId> {
        let draw = match target {
            Target::Node(node) => return Some(self.occupant(node)),
            Target::Leader(draw) => match self.leader() {
                Some(leader) => return Some(leader),
                None => draw,
            },
            Target::Any(draw) => draw,
        };
        let up: Vec<NodeId> =
            self.nodes.iter().filter(|node| node.running.is_some()).map(|node| node.id).collect();
        if up.is_empty() {
            return None;
        }
        Some(up[(draw % up.len() as u64) as usize])
    }

    fn schedule_heal(&mut self, after: Duration, what: Heal) {
        let epoch = self.epoch;
        self.events.push(self.now + after, Event::Heal(PendingHeal { epoch, what }));
    }

    /// Starts the fault with this index in the plan, or lets it wait for its cue.
    pub(super) fn fault_is_due(&mut self, number: usize) {
        let cue = self.plan.planned[number].cue;
        let waiting =
            self.awaiting_cue.iter().filter(|other| self.plan.planned[**other].cue == cue).count();
        if cue != Cue::Clock && waiting < LURKING_MAX {
            self.awaiting_cue.push(number);
        } else {
            self.inject_fault(number, None);
        }
    }

    /// Schedules the faults and heals that wait for this cue, which has just occurred at `node`.
    pub(super) fn cue(&mut self, cue: Cue, node: NodeId) {
        if cue == Cue::Lead {
            for (_, after, cuts) in std::mem::take(&mut self.partitions_until_election) {
                self.schedule_heal(after, Heal::Links(cuts));
            }
        }
        for _ in 0..STRIKES_MAX {
            let waits = |number: &usize| self.plan.planned[*number].cue == cue;
            let Some(place) = self.awaiting_cue.iter().position(waits) else { return };
            let number = self.awaiting_cue.remove(place);
            let at = self.now + self.plan.planned[number].after;
            self.events.push(at, Event::Strike { number, node });
        }
    }

    /// Starts the fault with this index in the plan. `cued` is the replica at which its cue
    /// occurred; `None` if the fault starts by time.
    pub(super) fn inject_fault(&mut self, number: usize, cued: Option<NodeId>) {
        if self.epoch > 0 {
            return; // The safety phase is over.
        }
        let planned = self.plan.planned[number];
        let kind = planned.kind;
        let now = self.now;
        let ids: Vec<NodeId> = match self.operator {
            None => self.nodes.iter().map(|node| node.id).collect(),
            // In a long run most machines are retired.
            Some(_) => self
                .nodes
                .iter()
                .filter(|node| node.health == Health::Fine)
                .map(|node| node.id)
                .collect(),
        };
        let count = ids.len() as u64;
        match planned.fault {
            Fault::Partition { shape, lasts, until, draw } => {
                let mut rng = synod_core::Rng::new(draw);
                let cuts = shape.cuts(&ids, self.leader(), &mut rng);
                if cuts.is_empty() {
                    return;
                }
                self.record_fault(None, kind, FaultDuration::UntilMended(cuts.clone()), || {
                    format!(
                        "partition, {}: {} are cut for {lasts:.1?}",
                        shape.name(),
                        words::links(&cuts)
                    )
                });
                self.cut_all(shape, &cuts);
                match until {
                    _ if shape == Shape::Flapping => {
                        self.schedule_heal(lasts / 8, Heal::Flap(cuts, Phase::Cut, 7, lasts / 8));
                    }
                    Until::Lead => {
                        self.partitions_until_election.push((number, lasts / 8, cuts));
                        self.schedule_heal(lasts, Heal::Apart(number));
                    }
                    Until::Clock => self.schedule_heal(lasts, Heal::Links(cuts)),
                }
            }
            Fault::LeaveOut { lasts } => match (planned.cue, cued) {
                (Cue::Members, Some(_)) => self.leave_behind(number, &ids, lasts),
                (_, Some(asked)) => self.leave_out(asked, &ids, lasts),
                (_, None) => {}
            },
            Fault::Clog { draw, lasts } if count > 1 => {
                let from = ids[(draw % count) as usize];
                // An offset of 1 to `count - 1` from the sender selects any other machine.
                let to = ids[((draw % count + 1 + (draw >> 32) % (count - 1)) % count) as usize];
                self.record_fault(None, kind, FaultDuration::Until(now + lasts), || {
                    format!("{from:?} -> {to:?} is clogged for {lasts:.1?}")
                });
                self.network.clog(from, to, now + lasts);
            }
            Fault::Clog { .. } => {}
            // No replica keeps its memory, so all that was acknowledged must come from the disks.
            Fault::Blackout { loss, down } => {
                self.record_fault(None, kind, FaultDuration::AMoment, || {
                    format!("all lose their power, and {}", words::loss(loss))
                });
                for id in ids {
                    if self.node(id).running.is_some() {
                        self.crash(id, Some(loss), down);
                    }
                }
            }
            Fault::Members { draw } => {
                if !self.plan.properties().changes_members
                    || self.plan.family.order() != Order::Total
                {
                    return;
                }
                if self.has_requests() {
                    self.request_changes(draw);
                } else {
                    self.change_members(draw);
                }
                if planned.cue != Cue::Lead && draw >> 63 == 0 {
                    // In half of the cases the fault is reused, so that the next leader is asked
                    // for another change right after its election.
                    let planned = &mut self.plan.planned[number];
                    planned.cue = Cue::Lead;
                    planned.fault = Fault::Members { draw: crate::machine::mix(1, draw) };
                    self.awaiting_cue.insert(0, number);
                }
            }
            Fault::Transfer { draw } => {
                let Some(leader) = self.leader().filter(|leader| self.paused(*leader).is_none())
                else {
                    return;
                };
                let to = ids[(draw % count) as usize];
                if to != leader {
                    self.record_fault(Some(leader), kind, FaultDuration::AMoment, || {
                        format!("is asked to hand over to {to:?}")
                    });
                    self.with_member(leader, |member, now| member.move_leader(now, to, None));
                    self.note_operator_request(leader, kind);
                }
            }
            Fault::Decay { draw, down } => self.decay(draw, down),
            Fault::ReadError { draw, down } => self.read_error(draw, down),
            Fault::Grow { voters, draw } => self.grow(voters, draw),
            Fault::NewCommand { draw } => self.send_new_command(draw),
            Fault::Kill { target, .. }
            | Fault::Reset { target }
            | Fault::Accident { target, .. }
            | Fault::Witness { target, .. }
            | Fault::FalseHint { target, .. }
            | Fault::Upgrade { target, .. }
            | Fault::Power { target, .. }
            | Fault::CrashAtDisk { target, .. }
            | Fault::CrashAtSend { target, .. }
            | Fault::Pause { target, .. }
            | Fault::Jump { target, .. }
            | Fault::SlowDisk { target, .. }
            | Fault::StuckDisk { target, .. }
            | Fault::NearlyFull { target, .. }
            | Fault::FullDisk { target, .. }
            | Fault::DiskError { target, .. }
            | Fault::Harm { target, .. } => {
                self.hit_target(number, target, cued);
            }
        }
    }

    /// Chooses the victim of a fault of one machine, and starts the fault there.
    fn hit_target(&mut self, number: usize, target: Target, cued: Option<NodeId>) {
        let planned = self.plan.planned[number];
        let may_lose_disk = matches!(planned.fault, Fault::Harm { .. } | Fault::DiskError { .. });
        let mut target = match (target, cued) {
            // A fault with a cue hits the replica at which the cue occurred. Only half of the `Any`
            // targets, and all fixed targets, stay as planned.
            (Target::Leader(_), Some(node)) => Target::Node(node),
            (Target::Any(draw), Some(node)) if draw >> 63 == 0 => Target::Node(node),
            (target, _) => target,
        };
        if self.operator.is_some() && may_lose_disk {
            // A long run loses one disk at a time, so that a quorum survives.
            let is_allowed = self.may_be_harmed();
            if !is_allowed {
                return;
            }
            // The planned victim may be retired by now.
            if matches!(target, Target::Node(_)) {
                target = Target::Any(number as u64);
            }
        }
        if let Some(id) = self.resolve(target) {
            self.hit(id, planned.kind, planned.fault);
        }
    }

    /// Starts a fault of one machine.
    fn hit(&mut self, id: NodeId, kind: FaultKind, fault: Fault) {
        let now = self.now;
        let is_up = self.node(id).running.is_some();
        // Only corruption can hit a machine that is down.
        let can_be_hit = is_up || matches!(fault, Fault::Harm { .. });
        if self.node(id).health != Health::Fine || !can_be_hit {
            return;
        }
        match fault {
            // The page cache survives, so the next process reads data that is not durable yet.
            Fault::Kill { down, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || {
                    "is killed".to_owned()
                });
                self.crash(id, None, down);
            }
            // Tests that nothing was promised or acknowledged before its sync.
            Fault::Power { loss, down, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || {
                    "loses its power".to_owned()
                });
                self.crash(id, Some(loss), down);
            }
            // Tests recovery from the states between two disk operations.
            Fault::CrashAtDisk { trap, loss, down, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || words::trap(trap));
                let node = self.node(id);
                node.end = super::End { loss, down };
                node.disk.arm(trap);
            }
            // Tests a broadcast that reaches only some peers, and a message that leaves before its
            // record is durable.
            Fault::CrashAtSend { side, packets, skip, loss, down, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || {
                    words::last_packet(packets, skip)
                });
                let node = self.node(id);
                node.end.down = down;
                node.sends_left = Some(Sends { side, packets, skip, loss });
            }
            // The process resumes with outdated beliefs, for example that it is the leader.
            Fault::Pause { lasts, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::Until(now + lasts), || {
                    format!("stands still for {lasts:.1?}")
                });
                self.node(id).paused_until = now + lasts;
            }
            // The member's timers expire early.
            Fault::Jump { by, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || {
                    format!("its clock leaps ahead by {by:?}")
                });
                self.node(id).clock.leap(by);
                self.ask_for_wake_up(id);
            }
            // A slow or stuck disk widens the gap between written and durable, while messages keep
            // arriving.
            Fault::SlowDisk { extra, lasts, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::Until(now + lasts), || {
                    format!("its disk takes {extra:?} longer for {lasts:.1?}")
                });
                let node = self.node(id);
                node.slow = extra;
                node.slow_until = now + lasts;
            }
            Fault::StuckDisk { lasts, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::Until(now + lasts), || {
                    format!("its disk is stuck for {lasts:.1?}")
                });
                self.node(id).stuck_until = now + lasts;
            }
            // The member must wait for space, and must not stop.
            Fault::FullDisk { lasts, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::Until(now + lasts), || {
                    format!("its disk is full for {lasts:.1?}")
                });
                let node = self.node(id);
                node.disk.set_capacity(node.disk.used());
                self.schedule_heal(lasts, Heal::Room(id));
            }
            // Small writes succeed while large ones, such as a snapshot, fail.
            Fault::NearlyFull { lasts, free, is_log_apart, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::Until(now + lasts), || {
                    let volume = if is_log_apart { "data volume" } else { "disk" };
                    format!("its {volume} has {free} free bytes for {lasts:.1?}")
                });
                let disk = &self.node(id).disk;
                if is_log_apart {
                    disk.limit_data_volume(free)
                } else {
                    disk.set_capacity(disk.used() + free)
                }
                self.schedule_heal(lasts, Heal::Room(id));
            }
            // The member may stop, but must not treat the failed write as durable.
            Fault::DiskError { trap, down, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || words::trap(trap));
                let node = self.node(id);
                node.failing = true;
                node.end.down = down;
                node.disk.arm(trap);
            }
            Fault::Reset { .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || {
                    "its connections are reset".to_owned()
                });
                self.reset_connections(id);
            }
            // A closed connection is only a hint of a failure: safety must not depend on it.
            Fault::FalseHint { lasts, .. } => {
                self.record_fault(Some(id), kind, FaultDuration::AMoment, || {
                    "is falsely reported as gone".to_owned()
                });
                self.report_as_gone(id, lasts);
            }
            Fault::Witness { lasts, draw, .. } => self.hit_witness(id, kind, lasts, draw),
            Fault::Accident { lasts, draw, .. } => self.accident(id, kind, lasts, draw),
            Fault::Upgrade { may_roll_back, down, .. } => {
                self.change_release(id, may_roll_back, down)
            }
            Fault::Harm { damage: Damage::Wiped, down, .. }
                if self.plan.replaces_wiped()
                    && (self.operator.is_none() || self.voters().contains(&id)) =>
            {
                self.wipe_and_apply(id, down)
            }
            Fault::Harm { damage, down, .. } => self.harm(id, kind, damage, down),
            _ => {}
        }
    }

    /// Cuts the power, and corrupts the disk.
    fn harm(&mut self, id: NodeId, kind: FaultKind, damage: Damage, down: Duration) {
        let noted = self.node(id).running.as_ref().map(|running| running.storage.noted());
        if noted.is_some() {
            self.crash(id, Some(Loss::Nothing), down);
        }
        let node = self.node(id);
        if damage == Damage::ZeroedEnd {
            // The operating system has long since written the file `applied` back, so its note
            // survives. Any number of batches may be lost. So the damage counts as two lost
            // sectors, one here and one below, for which `judge_missing_records` allows any loss.
            node.noted = noted.unwrap_or(node.noted);
            node.sectors_lost += 1;
        }
        let Some(what) = node.disk.harm(damage) else { return };
        node.harmed = true;
        node.sectors_lost += usize::from(damage != Damage::Rot);
        self.record_fault(Some(id), kind, FaultDuration::AMoment, || what);
    }

    /// Cuts off a leader that has just got an operator's request. After a request for a transfer,
    /// the leader can send but not receive, so it does not learn of its successor. After a request
    /// for a configuration change, both directions are cut, so the others may not learn of the
    /// change.
    fn leave_out(&mut self, leader: NodeId, all: &[NodeId], lasts: Duration) {
        let others = || all.iter().filter(|id| **id != leader);
        let mut cuts: Links = others().map(|id| (*id, leader)).collect();
        let shape = match self.asked_for {
            Some(FaultKind::Transfer) => Shape::LeaderOneWay,
            _ => {
                cuts.extend(others().map(|id| (leader, *id)));
                Shape::OneAlone
            }
        };
        if !cuts.is_empty() {
            self.record_fault(
                Some(leader),
                FaultKind::Partition,
                FaultDuration::UntilMended(cuts.clone()),
                || format!("is left out for {lasts:.1?}: {} are cut", words::links(&cuts)),
            );
            self.cut_all(shape, &cuts);
            self.schedule_heal(lasts, Heal::Links(cuts));
        }
    }

    /// After a configuration change, partitions the leader and the newest member from the others,
    /// which may not know of the change yet, until a leader has been elected. Each side may have a
    /// quorum in its own configuration.
    fn leave_behind(&mut self, number: usize, all: &[NodeId], lasts: Duration) {
        let (Some(leader), Some(newest)) = (self.leader(), all.last().copied()) else { return };
        let ahead = |id: &NodeId| *id == leader || *id == newest;
        let pairs = all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to)));
        let cuts: Links = pairs.filter(|(from, to)| ahead(from) != ahead(to)).collect();
        if !cuts.is_empty() {
            let text = || {
                format!(
                    "the others are left behind for {lasts:.1?}: {} are cut",
                    words::links(&cuts)
                )
            };
            self.record_fault(
                Some(leader),
                FaultKind::Partition,
                FaultDuration::UntilMended(cuts.clone()),
                text,
            );
            self.cut_all(Shape::Halves, &cuts);
            self.partitions_until_election.push((number, lasts / 8, cuts));
            self.schedule_heal(lasts, Heal::Apart(number));
        }
    }

    /// Begins a partition, and schedules the faults that wait for one. `cuts` must not be empty,
    /// and `shape` is only for the statistics.
    fn cut_all(&mut self, shape: Shape, cuts: &Links) {
        *self.counts.partitions.entry((shape.name(), self.plan.nodes)).or_default() += 1;
        for (from, to) in cuts {
            self.network.cut(*from, *to);
        }
        self.cue(Cue::Apart, self.leader().unwrap_or(cuts[0].0));
    }

    /// Notes that an operator has sent a request to a leader, and schedules the faults that wait
    /// for such a request.
    fn note_operator_request(&mut self, leader: NodeId, kind: FaultKind) {
        self.asked_for = Some(kind);
        self.cue(Cue::Asked, leader);
    }

    /// Asks the protocol directly for a random configuration change, bypassing the node's
    /// membership requests.
    fn change_members(&mut self, draw: u64) {
        let asked = self.leader().or_else(|| self.proposer(draw >> 16));
        let Some(leader) = asked.filter(|leader| self.paused(*leader).is_none()) else { return };
        let Some(running) = &self.node(leader).running else { return };
        let members = running.replica().status().members;
        let voters: Vec<NodeId> = members.voters.iter().copied().collect();
        let learners: Vec<NodeId> = members.learners.iter().copied().collect();
        if members.is_joint() || voters.is_empty() {
            return;
        }
        let pick = |from: &[NodeId]| from[(draw >> 8) as usize % from.len()];
        let is_long_run = self.operator.is_some();
        if is_long_run && !self.may_be_harmed() {
            return; // Lost members must be replaced first.
        }
        let fewest = if is_long_run { 3 } else { 2 };
        let voters_max = if is_long_run { 4 } else { VOTERS_MAX };
        let most = if is_long_run { NODES_MAX } else { MACHINES_MAX };
        let can_grow = self.nodes.len() + 2 < most || self.spare().is_some();
        let changes = match draw % 8 {
            0 | 1 if !learners.is_empty() => vec![Change::AddVoter(pick(&learners))],
            0 | 1 if can_grow && voters.len() < voters_max => {
                vec![Change::AddLearner(self.candidate())]
            }
            2 if can_grow && voters.len() < voters_max => vec![Change::AddVoter(self.candidate())],
            3..6 if can_grow && voters.len() > 1 => {
                vec![Change::Remove(pick(&voters)), Change::AddVoter(self.candidate())]
            }
            6 if !learners.is_empty() => vec![Change::Remove(pick(&learners))],
            _ if voters.len() > fewest => vec![Change::Remove(pick(&voters))],
            _ => return,
        };
        if !self.may_request_change(leader, &members, &changes, draw) {
            return;
        }
        self.record_fault(Some(leader), FaultKind::Members, FaultDuration::AMoment, || {
            format!("is asked to change the members: {changes:?}")
        });
        if let [Change::Remove(id), ..] = changes[..] {
            self.membership.dismissed.insert(id);
        }
        self.with_member(leader, |member, now| member.reconfigure_unchecked(now, changes));
        self.note_operator_request(leader, FaultKind::Members);
    }

    /// Returns a machine to add to the cluster. It reuses a machine whose earlier addition has not
    /// taken effect, or else creates one.
    pub(super) fn candidate(&mut self) -> NodeId {
        let Some(spare) = self.spare() else { return self.newcomer() };
        // The members that the spare knows may all be gone, so it restarts with the current
        // addresses. A delay of zero would mean no restart.
        self.crash(spare, None, Duration::from_micros(1));
        self.introduce(spare, &Members::of(self.voters()));
        spare
    }

    /// Creates and starts a machine with an empty disk and an unused ID. It knows the voters'
    /// addresses, but is not a member yet.
    pub(super) fn newcomer(&mut self) -> NodeId {
        let id = NodeId(self.nodes.len() as u64 + 1);
        self.add_machine(id, JoinMethod::Directly);
        self.introduce(id, &Members::of(self.voters()));
        self.events.push(self.now, Event::Start { node: id });
        id
    }

    /// Ends a temporary fault, or toggles flapping links.
    pub(super) fn apply_heal(&mut self, heal: PendingHeal) {
        if heal.epoch != self.epoch {
            return;
        }
        match heal.what {
            Heal::Links(links) => {
                for (from, to) in &links {
                    self.network.mend(*from, *to);
                }
                self.recorder.note(self.now, None, || {
                    let text = format!("{} work again", words::links(&links));
                    TraceKind::Mended { links, text }
                });
            }
            Heal::Apart(number) => {
                if let Some(place) =
                    self.partitions_until_election.iter().position(|(other, ..)| *other == number)
                {
                    let (_, _, cuts) = self.partitions_until_election.remove(place);
                    self.schedule_heal(Duration::ZERO, Heal::Links(cuts));
                }
            }
            Heal::Flap(links, phase, left, every) => {
                let next = match phase {
                    Phase::Cut => {
                        for (from, to) in &links {
                            self.network.mend(*from, *to);
                        }
                        Phase::Mended
                    }
                    Phase::Mended => {
                        for (from, to) in &links {
                            self.network.cut(*from, *to);
                        }
                        Phase::Cut
                    }
                };
                self.recorder
                    .note(self.now, None, || TraceKind::Fault("the links flap".to_owned()));
                match (next, left) {
                    (_, 1..) => self.schedule_heal(every, Heal::Flap(links, next, left - 1, every)),
                    (Phase::Cut, 0) => self.schedule_heal(every, Heal::Links(links)),
                    (Phase::Mended, 0) => {}
                }
            }
            Heal::Room(id) => {
                self.node(id).disk.set_capacity(u64::MAX);
                self.recorder.note(self.now, Some(id), || {
                    TraceKind::Fault("its disk has room again".to_owned())
                });
            }
        }
    }

    /// Ends the safety phase: heals links, disks and pauses, upgrades all members, and cancels the
    /// scheduled faults and heals. Lost machines stay lost, and the caller must start the processes
    /// that it needs.
    pub(super) fn heal_everything(&mut self) {
        self.epoch += 1;
        self.network.heal_all();
        self.carriers.heal();
        self.time_per_byte = [Duration::ZERO; 2];
        self.upgrade_all();

        self.partitions_until_election.clear();
        let now = self.now;
        for node in &mut self.nodes {
            node.disk.disarm();
            node.disk.set_capacity(u64::MAX);
            node.slow_until = Time::ZERO;
            node.stuck_until = now;
            node.paused_until = now;
            node.sends_left = None;
            node.failing = false;
        }
    }
}
