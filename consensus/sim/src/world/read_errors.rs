//! Unreadable sectors, and the repair of a state machine's own files while its member runs.
//!
//! All damaged data has a copy: on the peers, or in the member's own log. So no member may stop or
//! give up a value, and in the end every value must be readable. A running member finds damage by
//! its *scrub*, which reads and verifies its files.

use std::time::Duration;

use bytes::Bytes;
use synod_core::{Index, NodeId, Rng};
use synod_node::Envelope;

use super::decay::files;
use super::{Event, LIVENESS_ELECTIONS_MAX, World};
use crate::family::Finality;
use crate::faults::FaultKind;
use crate::machine::Auditable;
use crate::own_files::OwnFiles;
use crate::subject::Subject;
use crate::trace::FaultDuration;

/// The name of the property that this file checks.
const NEVER_LOST: &str = "a value with an intact copy is never lost";
/// The number of repair steps in an election timeout. It is low, so that snapshots and crashes
/// occur between the steps.
const STEPS_PER_ELECTION: u32 = 10;

/// Where the copies of damaged values are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Copies {
    OnPeers,
    InOwnLog,
}

impl<S: Subject> World<S> {
    /// Damages one member that its peers can repair, or else values that each voter's own log still
    /// holds.
    pub(super) fn read_error(&mut self, draw: u64, down: Duration) {
        let mut rng = Rng::new(draw);
        let voters = self.voters();
        let has_peers = self.plan.properties().is_repairable
            && voters.len() > 2
            && self.can_repair_from_peers(&voters);
        // Where a failover may lose decisions, the peers may never have had a value.
        let is_final = self.plan.finality() == Finality::Certain;
        let one = voters[rng.below(voters.len() as u64) as usize];
        match rng.below(5) {
            0 if has_peers => self.unreadable_at_start(one, down, &mut rng),
            1 if has_peers => self.unreadable_while_running(one, &mut rng),
            2 if has_peers && is_final => self.damage_values(one, Copies::OnPeers, &mut rng),
            _ => {
                for id in voters {
                    self.damage_values(id, Copies::InOwnLog, &mut rng);
                }
            }
        }
    }

    /// Restarts a member with unreadable sectors, which recovery must treat as damage to repair.
    fn unreadable_at_start(&mut self, id: NodeId, down: Duration, rng: &mut Rng) {
        self.stop_for_damage(id, down);
        let disk = self.disk(id).clone();
        let share = [0.2, 0.5, 1.0][rng.below(3) as usize];
        for (name, length) in ["log-", "snapshot-", "values-", "outline"]
            .iter()
            .flat_map(|prefix| files(&disk, prefix))
        {
            if rng.chance(share) {
                disk.make_unreadable(&name, (rng.below(length as u64) >> rng.below(4)) as usize);
            }
        }
        self.excuse_lost_end(id);
        self.note_read_error(id, "sectors of its files are unreadable");
    }

    /// Makes a sector of a running member's log or snapshot unreadable. The scrub must find it, and
    /// the member then rewrites its files.
    fn unreadable_while_running(&mut self, id: NodeId, rng: &mut Rng) {
        let Some(snapshot) = self.snapshot_if_idle(id) else { return };
        let batches = self.stored_batches(id).into_iter().filter(|batch| !batch.entries.is_empty());
        let mut places: Vec<_> = batches.map(|batch| (batch.file, batch.range.start)).collect();
        if rng.chance(0.5) {
            places = files(self.disk(id), &format!("snapshot-{:016x}", snapshot.0));
            for (_, length) in &mut places {
                *length /= 2;
            }
        }
        let Some((name, offset)) = places.get(rng.below(places.len().max(1) as u64) as usize)
        else {
            return;
        };
        self.disk(id).make_unreadable(name, *offset);
        // The member may crash before it has rewritten its files, and then recovers from the
        // damaged log.
        self.excuse_lost_end(id);
        self.note_read_error(id, &format!("a sector of {name} becomes unreadable"));
        match self.scrub(id) {
            Some(_) => self.with_member(id, |member, _| member.rewrite_files()),
            None => self.report_violation((
                "the scrub is right",
                format!("{id:?} does not find the damage in {name}"),
            )),
        }
    }

    /// Damages blocks of the state machine's own files while its member runs, and starts their
    /// repair.
    fn damage_values(&mut self, id: NodeId, copies: Copies, rng: &mut Rng) {
        let Some(snapshot) = self.snapshot_if_idle(id) else { return };
        let disk = self.disk(id).clone();
        let share = [0.1, 0.5, 1.0][rng.below(3) as usize];
        let Some(own) = self.own_files(id) else { return };
        let mut parts = own.parts((copies == Copies::InOwnLog).then_some(snapshot));
        parts.retain(|_| rng.chance(share));
        if parts.is_empty() {
            return;
        }
        for part in &parts {
            part.damage(&disk, rng);
        }
        self.note_read_error(
            id,
            &format!("{} blocks of its values are damaged; copies: {copies:?}", parts.len()),
        );
        self.schedule_repair_step(id);
        // Snapshots would seldom meet a repair by themselves: one begins just before the scrub, or
        // just after it.
        let moment = rng.below(3);
        if moment == 0 {
            self.with_member(id, |member, _| member.rewrite_files());
        }
        let is_missed = self.own_files(id).is_some_and(|own| !own.scrub());
        if is_missed && moment > 0 {
            self.report_violation((
                "the scrub is right",
                format!("{id:?} does not find its damaged values"),
            ));
            return;
        }
        if moment == 1 {
            self.with_member(id, |member, _| member.rewrite_files());
        }
    }

    /// Records the fault, and marks the machine as needing a repair.
    fn note_read_error(&mut self, id: NodeId, text: &str) {
        self.node(id).is_decayed = true;
        self.record_fault(Some(id), FaultKind::ReadError, FaultDuration::AMoment, || {
            text.to_owned()
        });
    }

    /// Returns the position of the snapshot after which a member's log begins, if the member can be
    /// damaged now. It must serve clients, and have no other fault or repair. Its log must be idle,
    /// and so hold all that was applied since the snapshot.
    fn snapshot_if_idle(&mut self, id: NodeId) -> Option<Index> {
        let is_busy = self.paused(id).is_some() || self.repairs_own_files(id);
        let node = self.node(id);
        let is_sound = !(is_busy || node.is_decayed || node.harmed || node.failing);
        let running = node.running.as_ref()?;
        if !is_sound || !running.is_open || !running.storage.is_idle() {
            return None;
        }
        Some(running.storage.kept().snapshot)
    }

    pub(super) fn own_files(&mut self, id: NodeId) -> Option<&mut dyn OwnFiles> {
        self.node(id).running.as_mut()?.member.machine_mut().inner.own_files()
    }

    pub(super) fn repairs_own_files(&mut self, id: NodeId) -> bool {
        self.own_files(id).is_some_and(|own| own.is_repairing())
    }

    /// Delivers a peer's message about the repair of values. A member in repair has its next step
    /// scheduled already.
    pub(super) fn on_repair_message(&mut self, from: NodeId, to: NodeId, message: Bytes) {
        if !self.repairs_own_files(to) {
            self.schedule_repair_step(to);
        }
        if let Some(own) = self.own_files(to) {
            own.receive(from, message);
        }
    }

    fn schedule_repair_step(&mut self, id: NodeId) {
        let life = self.node(id).life;
        self.events.push(
            self.now + self.plan.election / STEPS_PER_ELECTION,
            Event::RepairStep { node: id, life },
        );
    }

    /// Starts the repair of damage that a client's read has found, as a server's timer does. Until
    /// then the member takes no snapshot, and so cannot send one to a peer that lags.
    pub(super) fn start_due_repairs(&mut self, members: &[NodeId]) {
        for &id in members {
            let is_its_step =
                |event: &Event<S>| matches!(event, Event::RepairStep { node, .. } if *node == id);
            if self.repairs_own_files(id) && self.events.last_at(is_its_step).is_none() {
                self.schedule_repair_step(id);
            }
        }
    }

    /// Runs one step of the repair of a member's values, and executes its effects.
    pub(super) fn repair_step(&mut self, id: NodeId, life: u64) {
        if self.node(id).life != life {
            return;
        }
        if self.paused(id).is_some() {
            self.schedule_repair_step(id);
            return;
        }
        let node = &self.nodes[id.0 as usize - 1];
        let interval = self.plan.election / STEPS_PER_ELECTION;
        let Some(members) = node.running.as_ref().map(|running| running.replica().status().members)
        else {
            return;
        };
        let peers: Vec<NodeId> = members
            .all()
            .filter(|peer| *peer != id && self.plan.properties().is_repairable)
            .collect();
        let now = node.clock.shows(self.now);
        let Some(effects) = self.own_files(id).map(|own| own.step(now, interval, &peers)) else {
            return;
        };
        self.node(id).has_repair_news = true;
        if self.disk(id).died_at().is_some() {
            self.disk_failed_with(id, "the power is off");
            return;
        }
        if let Some(what) = effects.wrongly_lost {
            self.report_violation((
                NEVER_LOST,
                format!("{id:?} gives up {what}, which its log had"),
            ));
            return;
        }
        if self.repairs_own_files(id) {
            self.schedule_repair_step(id);
        } else if effects.has_ended {
            self.judge_repair(id, false);
        }
        for (to, message) in effects.messages {
            self.send(id, to, Envelope::Service(message));
        }
        if effects.rewrites_files {
            self.with_member(id, |member, _| member.rewrite_files());
        }
    }

    /// The number of election timeouts that repairs may take. A repair takes one file after another,
    /// so a voter with more than `usual` files of values gets one timeout for each.
    pub(super) fn repair_elections(&self, usual: u32) -> u32 {
        let file_counts =
            self.voters().into_iter().map(|id| files(self.disk(id), "values-").len() as u32);
        file_counts.fold(usual, u32::max)
    }

    /// Checks that all values become readable again on the voters of `core`, the replicas that the
    /// liveness phase has healed.
    pub(super) fn judge_own_files(&mut self, core: &[NodeId]) {
        let end = self.now + self.plan.answer * self.repair_elections(LIVENESS_ELECTIONS_MAX);
        for id in core {
            while self.plan.faults.has(FaultKind::ReadError)
                && self.violation.is_none()
                && self.voters().contains(id)
                && self.own_files(*id).is_some_and(|own| own.scrub())
            {
                if self.now >= end {
                    self.report_violation((
                        NEVER_LOST,
                        format!("{id:?} still has damaged values in the end"),
                    ));
                    return;
                }
                // This scrub may have found new damage. A server's timer would start the repair, so
                // the simulator must schedule it.
                self.schedule_repair_step(*id);
                self.run_until(self.now + self.plan.election);
            }
        }
    }
}
