//! The last trial of a run with accidents. It stages an accident that no running member can detect,
//! so that a second history begins: a *fork*.
//!
//! The ledger of decided commands holds one history, so its checks end at the fork. Instead, when
//! the two sides meet, one side must stop. That is usually the single member that differs, and the
//! others must continue as one cluster.
//!
//! Trials of a clone, a blocked repair and a revert also start here, although they need not fork. A
//! trial whose preconditions do not hold ends without a verdict.

use std::time::Duration;

use synod_core::NodeId;

use super::node::Health;
use super::{LIVENESS_ELECTIONS_MAX, World};
use crate::faults::FaultKind;
use crate::oracle::ledger::Judging;
use crate::subject::Subject;
use crate::trace::FaultDuration;

impl<S: Subject> World<S> {
    /// Runs the trial of one of the run's accidents, if all voters serve.
    pub(super) fn run_fork_trial(&mut self) {
        let kinds: Vec<FaultKind> =
            self.plan.faults.kinds().filter(|kind| kind.is_accident()).collect();
        if kinds.is_empty() || self.violation.is_some() {
            return;
        }
        self.time_per_byte = Default::default();
        for node in &self.nodes {
            node.disk.set_capacity(u64::MAX);
        }
        // Healing does not speed up the packets that a clog or a pause has held back.
        let drained = self.events.last_at(|event| matches!(event, super::Event::Arrive { .. }));
        if let Some(drained) = drained.filter(|at| *at > self.now + self.plan.answer / 2) {
            self.run_until(drained);
        }
        self.run_for(self.plan.answer * 3);
        let mut voters = self.voters();
        let is_whole =
            self.nodes.iter().all(|node| node.running.is_some() == voters.contains(&node.id));
        if voters.len() < 3 || !is_whole || !voters.iter().all(|id| self.is_open(*id)) {
            return;
        }
        // The trials assign their roles by position, so this chooses a random victim.
        let turn = self.rng.below(voters.len() as u64) as usize;
        voters.rotate_left(turn);
        self.restore_changes_id = self.rng.chance(0.5);
        let is_final = self.ledger.judging() == Judging::Places;
        let kind = kinds[self.rng.below(kinds.len() as u64) as usize];
        if kind == FaultKind::MissedRestore && self.can_force(&voters) && self.rng.chance(0.4) {
            self.run_forced_trial(&voters);
            return;
        }
        match (kind, &voters[..]) {
            (FaultKind::Clone, _) => self.try_clone(voters[0]),
            (FaultKind::Revert, _) => self.run_revert_trial(&voters),
            (FaultKind::VolumeSnapshots, _) if is_final => self.put_all_volumes_back(&voters),
            (FaultKind::LateMount, _) => self.start_alone_without_volume(&voters),
            (FaultKind::MissedRestore, _) if is_final && self.plan.nodes > 1 => {
                self.restore_all_but_one(&voters)
            }
            (FaultKind::MissedRestore, _) if is_final => {
                if self.restore_changes_id && self.rng.chance(0.5) {
                    self.restart_replaced_founder(&voters);
                } else {
                    self.restore_founder_alone(&voters);
                }
            }
            (FaultKind::Rollback, &[old, back, late]) if is_final => {
                self.roll_back_unseen(old, back, late)
            }
            (FaultKind::Rollback, &[dead, back, writer, _, _]) if self.plan.is_automatic => {
                self.block_a_repair(dead, back, writer);
            }
            (FaultKind::Rollback, _) if !self.plan.properties().is_repairable => {
                self.roll_back_without_repair(&voters)
            }
            _ => {}
        }
    }

    /// Records the accident, and ends the comparison of members with the ledger.
    pub(super) fn begin_fork(&mut self, id: NodeId, kind: FaultKind, text: &str) {
        self.is_forked = true;
        self.record_fault(Some(id), kind, FaultDuration::AMoment, || text.to_owned());
    }

    /// Runs with writes at one member until `is_done`, or for the time in which a cluster must
    /// recover. Returns whether `is_done` was reached.
    pub(super) fn write_until(&mut self, at: NodeId, is_done: impl Fn(&mut Self) -> bool) -> bool {
        for _ in 0..LIVENESS_ELECTIONS_MAX * 2 {
            self.submit(at);
            self.run_for(self.plan.answer / 2);
            if is_done(self) {
                return true;
            }
        }
        false
    }

    /// Writes at a member until it has applied more than `count + 3` commands, and returns whether
    /// it does so in time. With `None`, the member only has to run.
    pub(super) fn write_past(&mut self, at: NodeId, count: Option<u64>) -> bool {
        self.write_until(at, |world| world.stands_behind(at) > count.map(|count| count + 3))
    }

    /// Checks that `odd`, the member on another history, stops, and that the other voters continue.
    fn expect_exclusion(&mut self, odd: NodeId, voters: &[NodeId]) {
        let others: Vec<NodeId> = voters.iter().copied().filter(|id| *id != odd).collect();
        if !self.write_until(others[0], |world| world.stopped(odd).is_some()) {
            self.report_violation((
                "one history",
                format!("{odd:?} is on another history than {others:?}, and runs"),
            ));
            return;
        }
        if let Some((id, why)) =
            others.iter().find_map(|id| Some((id, self.stopped(*id)?.to_owned())))
        {
            self.report_violation(("no stop without a cause", format!("{id:?} stops: {why}")));
            return;
        }
        let is_redundant = |id: &NodeId| {
            let running = self.nodes[id.0 as usize - 1].running.as_ref();
            running.is_some_and(|running| {
                self.plan.family.copies_on_majority(running.replica().protocol())
            })
        };
        // Progress is required only if the protocol can do without the stopped member.
        let tolerates_loss =
            self.plan.properties().losses_max(voters.len()) > 0 && others.iter().all(is_redundant);
        if tolerates_loss && !self.write_past(others[0], self.stands_behind(others[0])) {
            self.report_violation((
                "termination",
                format!("{others:?} commit nothing after {odd:?} has stopped"),
            ));
        }
    }

    /// Checks that no peer admits a second process of a running member, which could vote a second
    /// time.
    fn try_clone(&mut self, id: NodeId) {
        if let Some(peer) = self.start_clone(id).first() {
            self.report_violation((
                "a member has one process",
                format!("{peer:?} admits a clone while {id:?} runs"),
            ));
        }
    }

    /// After a power cut, the first founder starts first and without its volume. If it runs, it
    /// must stop when the others return.
    fn start_alone_without_volume(&mut self, voters: &[NodeId]) {
        let first = NodeId(1);
        let empty = self.empty_volume();
        for id in voters {
            self.take_down(*id);
        }
        self.begin_fork(first, FaultKind::LateMount, "starts alone, and without its volume");
        self.swap_volume(first, empty);
        self.start_empty_founder(first, voters);
        // The rest of the trial is the loss of the whole machine, which leaves no record.
        self.bring_up(first);
        for _ in 0..=self.rng.below(8) {
            self.submit(first);
            self.run_for(self.plan.answer / 2);
        }
        // With automatic replacement the founder may not have started, because it waits for the
        // other founders.
        if self.node(first).running.is_some() {
            self.call_as_stranger(first);
            for id in voters {
                self.bring_up(*id);
            }
            self.expect_exclusion(first, voters);
        }
    }

    /// The first founder is restored as a cluster of one, while the others serve or are down.
    ///
    /// If they serve, the founder must stop. If they are down, they must stop when they return, and
    /// work again once the founder has its old directory back.
    fn restore_founder_alone(&mut self, voters: &[NodeId]) {
        let first = NodeId(1);
        let empty = self.empty_volume();
        let are_down = self.rng.chance(0.6);
        let others: Vec<NodeId> = voters.iter().copied().filter(|id| *id != first).collect();
        if others.len() == voters.len() || !self.is_remembered(first, |_| true) {
            return;
        }
        self.begin_fork(first, FaultKind::MissedRestore, "is restored as a cluster of one");
        if are_down {
            for id in &others {
                self.crash(*id, None, Duration::ZERO);
            }
        }
        let own = self.swap_volume(first, empty);
        self.node(first).is_restored = true;
        if !are_down {
            self.expect_exclusion(first, voters);
            return;
        }
        self.write_past(first, Some(0));
        self.call_as_stranger(first);
        // The second time the founder is down, so the others must remember why they stopped.
        for _ in 0..2 {
            for id in &others {
                self.start_again(*id);
            }
            if !self
                .write_until(first, |world| others.iter().all(|id| world.stopped(*id).is_some()))
            {
                self.report_violation((
                    "one history",
                    format!("{others:?} run after {first:?} was restored without them"),
                ));
                return;
            }
            self.take_down(first);
        }
        self.swap_volume(first, own);
        self.node(first).is_restored = false;
        for id in voters {
            self.start_again(*id);
        }
        if !self.write_past(others[0], Some(self.ledger.len() as u64)) {
            self.report_violation((
                "termination",
                format!("{others:?} commit nothing after {first:?} has its old directory back"),
            ));
        }
    }

    /// Starts a member even if it had stopped permanently.
    pub(super) fn start_again(&mut self, id: NodeId) {
        self.node(id).health = Health::Fine;
        self.bring_up(id);
    }

    /// Restores a backup on all voters but the first, which must then stop. An empty directory
    /// stands for the backup.
    fn restore_all_but_one(&mut self, voters: &[NodeId]) {
        if self.plan.properties().losses_max(voters.len()) == 0 {
            return;
        }
        self.begin_fork(
            voters[0],
            FaultKind::MissedRestore,
            "is missed when the others are restored",
        );
        for id in &voters[1..] {
            let empty = self.empty_volume();
            self.swap_volume(*id, empty);
            self.node(*id).is_restored = true;
        }
        self.expect_exclusion(voters[0], voters);
    }

    /// `old` and `back` commit while `late` is down. Then `back` is rolled back, and continues with
    /// `late`. When `old` returns with the commands that both lack, it must stop.
    fn roll_back_unseen(&mut self, old: NodeId, back: NodeId, late: NodeId) {
        let Some(copy) = self.copy_volume(back) else { return };
        let common = Some(self.ledger.len() as u64 + 3);
        self.take_down(late);
        if !self.write_past(old, common) {
            return;
        }
        self.run_for(self.plan.answer);
        self.crash(old, None, Duration::ZERO);
        self.begin_fork(back, FaultKind::Rollback, "is rolled back while its only witness is down");
        self.swap_volume(back, copy.volume);
        self.bring_up(late);
        if self.write_past(late, common) {
            self.bring_up(old);
            self.expect_exclusion(old, &[late, back]);
        }
    }

    /// Checks that a member with an older copy of its directory stops if the protocol cannot repair
    /// it.
    fn roll_back_without_repair(&mut self, voters: &[NodeId]) {
        let back = voters[0];
        let Some(copy) = self.copy_volume(back) else { return };
        self.crash(back, None, self.plan.election / 10);
        self.run_for(self.plan.election * 4);
        self.begin_fork(back, FaultKind::Rollback, "an older copy of its directory is put back");
        self.swap_volume(back, copy.volume);
        self.expect_exclusion(back, voters);
    }

    /// Checks that a blocked repair ends with the member's replacement. `back` is rolled back, and
    /// its repair needs an answer from every voter, but `dead` stays down. `writer` takes writes
    /// meanwhile.
    fn block_a_repair(&mut self, dead: NodeId, back: NodeId, writer: NodeId) {
        let Some(copy) = self.copy_volume(back) else { return };
        self.write_past(writer, self.stands_behind(writer));
        if !self.put_back(back, copy) {
            return;
        }
        self.node(back).replaces_itself = true;
        self.take_down(dead);
        let is_replaced =
            |world: &mut Self| world.occupant(back) != back && world.is_open(world.occupant(back));
        // The successor may have to replay the whole log, entry by entry.
        if !(0..3).any(|_| self.write_until(writer, is_replaced)) {
            self.report_violation((
                "a blocked repair ends",
                format!("{back:?} is not replaced while {dead:?} is down"),
            ));
        }
    }
}
