//! Flushes a member, and handles the effects: its state goes to the oracles, its writes to the
//! disk, its packets to the network, and its replies to clients.
//!
//! A member buffers the results of its inputs until it is *flushed*. The *trail* is the list of
//! commands that it has applied in one flush. The *ledger* is the one history that all correct
//! replicas must apply.

use std::time::Duration;

use synod_core::{NodeId, Role, Time};
use synod_node::Stop;

use super::node::End;
use super::outside::OwnedReport;
use super::{World, foresight};
use crate::family::Finality;
use crate::faults::{Cue, Side};
use crate::machine::Auditable as _;
use crate::machine::{Applied, mix};
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The number of writes that may wait for a disk beyond a member's limit. It allows for the writes
/// that the member's own timers cause.
const QUEUE_SLACK: usize = 64;
/// The fewest bytes that a member counts against its limit for one write.
const WRITE_BYTES_MIN: usize = 256;
/// A member that asks for more flushes than this, while no time passes, would never stop.
const ENDLESS_FLUSHES: u32 = 100_000;

impl<S: Subject> World<S> {
    pub(super) fn flush(&mut self, id: NodeId) {
        self.flush_and_judge(id, false);
    }

    /// Flushes a member until it asks for no further flush, and checks and executes the effects.
    ///
    /// `expects_nothing` is set after a sync for which the member said that it was not waiting.
    /// Such a notification may be delayed, so any effect of the first flush is a violation.
    pub(super) fn flush_and_judge(&mut self, id: NodeId, mut expects_nothing: bool) {
        let now = self.now;
        // A repair changes the state between flushes, which may release a snapshot in the next one.
        // That explains a checkpoint in the log, but no message and no answer.
        let has_repair_news = std::mem::take(&mut self.node(id).has_repair_news);
        for flushes in 0.. {
            if flushes == ENDLESS_FLUSHES {
                self.report_violation((
                    "termination",
                    format!("{id:?} asks for one flush after another"),
                ));
                return;
            }
            let node = &mut self.nodes[id.0 as usize - 1];
            let own = node.clock.shows(now);
            let Some(running) = &mut node.running else { return };
            running.member.set_sync_time(if node.slow_until > now {
                node.slow
            } else {
                Duration::ZERO
            });
            if !expects_nothing {
                crate::machine::Auditable::tend_volume(&mut running.member.machine_mut().inner);
                running.member.machine_mut().inner.pass_time(now, Time::ZERO + self.plan.safety);
            }
            if running.replica().machine().inner.has_failed() {
                let text = || TraceKind::Fault("its state machine fails".to_owned());
                self.recorder.note(now, Some(id), text);
                self.crash(id, None, self.plan.election);
                return;
            }
            let outcome = running.member.flush(own);
            for write in running.member.host_mut().run_writes.drain(..) {
                // A server repeats a failed write until its disk works again. Here that disk ends
                // the process, and a peer that still runs stops the next process again.
                _ = write.apply_or_log(&node.disk);
            }
            let is_removed = match outcome {
                Ok(()) => false,
                Err(Stop::Removed) => true,
                Err(Stop::Halted(halt)) => {
                    self.halted(id, &halt);
                    return;
                }
                Err(stop) => {
                    self.stop_for_directory(id, &stop);
                    return;
                }
            };
            // The state machine may have written files of its own.
            if node.disk.died_at().is_some() {
                self.disk_failed_with(id, "the power is off");
                return;
            }
            // A deadline of zero asks for another flush at once.
            let again = running.member.deadline() == Some(Time::ZERO);
            // The member gets the emptied buffers of the last flush, so their allocations are
            // reused.
            std::mem::swap(&mut self.effects, running.member.host_mut());
            let writes_log = !self.effects.log.is_empty() && !has_repair_news;
            if expects_nothing && (writes_log || self.effects.is_audible()) {
                let what = format!(
                    "{id:?} said that it did not wait for its disk, and acts upon its news"
                );
                self.report_violation(("waiting", what));
            }
            expects_nothing = false;
            if self.is_judged(id) {
                self.take_reports(id);
                self.observe(id);
                self.judge_shown(id);
                self.wake_watchers(id);
            } else {
                self.observe_unjudged(id);
            }
            self.note_successor(id);
            self.execute_effects(id);
            if is_removed {
                self.depart(id);
                return;
            }
            if !again || self.violation.is_some() {
                break;
            }
        }
        // Reads take no time here, so a batch that waits for one has met damage.
        if self.node(id).running.as_ref().is_some_and(|running| running.replica().awaits_read()) {
            self.start_due_repairs(&[id]);
        }
        self.start_workers(id);
        self.ask_for_wake_up(id);
        self.serve_waiting_reads(id);
    }

    /// Checks a member that may be on another history than the ledger. Its commands and answers are
    /// discarded, since they would contradict the ledger without any bug.
    fn observe_unjudged(&mut self, id: NodeId) {
        let Some(running) = &mut self.nodes[id.0 as usize - 1].running else { return };
        std::mem::swap(&mut self.trail, &mut running.member.machine_mut().trail);
        self.judge_mounted(id);
        self.judge_answers_after_revert(id);
        self.trail.clear();
        for report in self.effects.reports.drain(..) {
            self.counts.accepted_losses += u64::from(matches!(report, OwnedReport::LossAccepted));
        }
        self.effects.answers.clear();
    }

    /// Passes a replica's present state to the oracles.
    pub(super) fn observe(&mut self, id: NodeId) {
        let node = &mut self.nodes[id.0 as usize - 1];
        let Some(running) = &mut node.running else { return };
        std::mem::swap(&mut self.trail, &mut running.member.machine_mut().trail);
        let (role, term) = self.plan.family.role_and_term(running.replica().protocol());
        let changed = (role, term) != (running.role, running.term);
        running.role = role;
        running.term = term;
        self.judge_mounted(id);
        let is_liar = self.plan.liars.contains(&id);
        // Where decisions may be revoked, a primary decides alone. So it must stop deciding before
        // the primary of a later term takes over.
        let newest = self.leaders.newest();
        if role == Role::Primary
            && term < newest
            && !self.trail.is_empty()
            && self.plan.finality() == Finality::Revocable
        {
            self.report_violation((
                "fencing",
                format!(
                    "{id:?} keeps deciding in term {term}, although another leads in term {newest}"
                ),
            ));
        }
        let mut trail = std::mem::take(&mut self.trail);
        self.judge_applied(id, &trail);
        // This follows the ledger's check, so that a disagreement is not blamed on the state
        // machine.
        self.poll_subject();
        self.observe_pasts(id, &trail);
        let applied = !trail.is_empty();
        trail.clear();
        self.trail = trail;
        self.judge_state(id);
        if applied {
            self.judge_addresses(id);
        }
        // The protocol promises nothing about the state of a Byzantine replica.
        if is_liar {
            return;
        }
        let has_news = changed || applied;
        if has_news
            && let Some(running) = &self.nodes[id.0 as usize - 1].running
            && let Err(what) = self.plan.family.examine(running.replica().protocol())
        {
            self.report_violation(("what a replica says of itself", format!("{id:?}: {what}")));
        }
        if changed {
            self.mix_into_hash(term << 8 | role as u64);
            self.recorder
                .note(self.now, Some(id), || TraceKind::Stands { role: format!("{role:?}"), term });
            if matches!(role, Role::Leader | Role::Primary) {
                self.note_election(id, term);
            }
        }
        self.judge_electable_logs(id);
    }

    /// Traces the commands that a replica has just applied. Unless it is Byzantine, the ledger and
    /// the subject check them.
    fn judge_applied(&mut self, id: NodeId, trail: &[Applied]) {
        let is_liar = self.plan.liars.contains(&id);
        for applied in trail {
            self.hash = mix(self.hash, applied.chain);
            if self.recorder.is_on() {
                let at = applied.at.0;
                let text = format!("{:?}", applied.id);
                self.recorder.note(self.now, Some(id), || TraceKind::Applied { at, text });
            }
            if is_liar {
                continue;
            }
            if let Err(broken) = self.ledger.apply(id, applied) {
                self.report_violation(broken);
                break;
            }
            if let Some(running) = &self.nodes[id.0 as usize - 1].running
                && let Err(broken) = self.subject.applied(
                    self.now,
                    id,
                    applied.id,
                    &running.replica().machine().inner,
                )
            {
                self.report_violation(broken);
            }
        }
    }

    /// Checks a new leader, and starts the clients and faults that wait for an election.
    fn note_election(&mut self, id: NodeId, term: u64) {
        if let Some((_, before, _)) = self.elected
            && before != id
        {
            self.deposed = Some(before);
        }
        self.elected = Some((self.now, id, term));
        self.foresight_checks_left = foresight::LOOKS_MAX;
        self.examine_leader(id, term);
        self.wake_election_clients();
        self.cue(Cue::Lead, id);
    }

    /// Reports a violation that the subject's state machines have found.
    pub(super) fn poll_subject(&mut self) {
        if let Some(broken) = self.subject.violation() {
            self.report_violation(broken);
        }
    }

    /// Checks that a replica's state is the one that the ledger has after the same number of
    /// commands. That also covers a state from a peer's snapshot or from the replica's own disk.
    ///
    /// Byzantine replicas are exempt, because the ledger holds only what correct replicas have
    /// applied. A Byzantine replica may be the first to learn of a decision, and so be ahead of the
    /// ledger.
    pub(super) fn judge_state(&mut self, id: NodeId) {
        if self.plan.liars.contains(&id) || !self.is_judged(id) {
            return;
        }
        if let Some(running) = &self.nodes[id.0 as usize - 1].running
            && let Err(broken) = self.ledger.stands(id, running.replica().machine())
        {
            self.report_violation(broken);
        }
    }

    /// For protocols without a total order: checks that no command arrives with a clock that the
    /// replica considers settled, that visible state never goes back, and that commands were
    /// applied after their dependencies.
    fn observe_pasts(&mut self, id: NodeId, trail: &[Applied]) {
        let node = &mut self.nodes[id.0 as usize - 1];
        let Some(running) = &mut node.running else { return };
        let pasts = std::mem::take(&mut running.member.machine_mut().pasts);
        if let Some((clock, floor)) = running.replica().machine().late {
            let what = format!(
                "{id:?} applies what was written at {clock}, though all from {floor} on is settled"
            );
            self.report_violation(("convergence", what));
            return;
        }
        let Some(vector) = running.replica().machine().inner.vector() else { return };
        if !vector.dominates(&node.shown) {
            let what = format!("{id:?} goes back from {:?} to {vector:?}", node.shown);
            self.report_violation(("monotonic revisions", what));
            return;
        }
        node.shown = vector.clone();
        for (applied, past) in trail.iter().zip(&pasts) {
            if let Err(broken) = self.ledger.depends(id, applied.id, past) {
                self.report_violation(broken);
                return;
            }
        }
    }

    /// Checks a new leader: election safety, log matching, leader completeness.
    pub(super) fn examine_leader(&mut self, id: NodeId, term: u64) {
        if let Err(broken) = self.leaders.leads(id, term) {
            self.report_violation(broken);
            return;
        }
        let mut logs = Vec::new();
        for node in self.nodes.iter().filter(|node| node.has_own_volume()) {
            let Some(running) = &node.running else { continue };
            let mut log = Vec::new();
            self.plan.family.log(running.replica().protocol(), &mut log);
            logs.push((node.id, running.term, log, running.replica().applied()));
        }
        let mut result = Ok(());
        for (node, term, log, applied) in &logs {
            result = result.and_then(|()| self.leaders.note_committed(*node, *term, log, *applied));
        }
        if let Some((_, _, own, _)) = logs.iter().find(|(node, ..)| *node == id) {
            result = result.and_then(|()| self.leaders.complete(id, term, own));
            for (node, _, log, _) in &logs {
                result = result
                    .and_then(|()| crate::oracle::leaders::logs_match((id, own), (*node, log)));
            }
        }
        if let Err(broken) = result {
            self.report_violation(broken);
        }
    }

    /// Records the decided entries in a replica's log, which later leaders must have. Called before
    /// a crash discards the log in memory.
    pub(super) fn examine_committed(&mut self, id: NodeId) {
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return };
        if self.plan.liars.contains(&id) || !self.is_judged(id) {
            return;
        }
        let mut log = Vec::new();
        self.plan.family.log(running.replica().protocol(), &mut log);
        let term = running.term;
        let applied = running.replica().applied();
        if let Err(broken) = self.leaders.note_committed(id, term, &log, applied) {
            self.report_violation(broken);
        }
    }

    /// Passes what a member has reported to the oracles, before they see what it has applied.
    fn take_reports(&mut self, id: NodeId) {
        let mut reports = std::mem::take(&mut self.effects.reports);
        for report in reports.drain(..) {
            let now = self.now;
            match report {
                OwnedReport::Proposed(command, payload) => {
                    self.node(id).commands = self.node(id).commands.max(command.number);
                    self.ledger.submit(command, payload);
                }
                OwnedReport::Refused(command, reason) => {
                    self.recorder.note(now, Some(id), || {
                        TraceKind::Client(format!("refuses {command:?}: {reason:?}"))
                    });
                    if let Err(broken) = self.ledger.refuse(command) {
                        self.report_violation(broken);
                    }
                }
                OwnedReport::Declined(reason) => {
                    self.recorder
                        .note(now, Some(id), || TraceKind::Note(format!("declines: {reason:?}")));
                }
                OwnedReport::Expiring(command, lease) => {
                    let text = || {
                        TraceKind::Note(format!("lease {lease} is over: {command:?} revokes it"))
                    };
                    self.recorder.note(now, Some(id), text);
                    self.subject.expiring(command, lease);
                }
                OwnedReport::Configured(at, members) => {
                    self.mix_into_hash(at.0);
                    self.recorder.note(now, Some(id), || {
                        TraceKind::Note(format!("members at {at:?}: {members:?}"))
                    });
                    if let Err(broken) = self.ledger.configure(id, at, &members) {
                        self.report_violation(broken);
                    }
                    self.judge_configuration(at, &members);
                    self.cue(Cue::Members, id);
                    self.foresight_checks_left = foresight::LOOKS_MAX;
                }
                OwnedReport::Latest(members) => self.start_added(&members),
                OwnedReport::Published => self.node(id).has_published = true,
                // This code runs only while every committed entry has a copy. A trial that destroys
                // all copies ends these checks first.
                OwnedReport::LossAccepted => self.report_violation((
                    "durability",
                    format!("{id:?} accepts a loss, but nothing was lost"),
                )),
                OwnedReport::Suspicion => self
                    .recorder
                    .note(now, Some(id), || TraceKind::Note("suspects its leader".to_owned())),
            }
        }
        self.effects.reports = reports;
    }

    /// Passes a flush's effects to the disk, the clients and the network. A planned crash may end
    /// the process between two packets.
    fn execute_effects(&mut self, id: NodeId) {
        let mut effects = std::mem::take(&mut self.effects);
        let queued_max = self.plan.unsynced_bytes_max / WRITE_BYTES_MIN + QUEUE_SLACK;
        if let Some(running) = &mut self.node(id).running {
            running.storage.log.queue(&mut effects.log);
            running
                .storage
                .queue_snapshots(&mut effects.snapshots, &running.member.replica().machine().inner);
            if let Some((at, written)) = effects.applied.take() {
                running.storage.note_applied(at, written);
            }
            if running.storage.log.queued().len() > queued_max {
                self.report_violation((
                    "memory is bounded",
                    format!("{id:?} queues over {queued_max} writes for its disk"),
                ));
            }
        }
        if let Some((known, barred)) = effects.peers.take() {
            self.set_peers(id, known, &barred);
        }
        for text in effects.notes.drain(..) {
            self.recorder.note(self.now, Some(id), || TraceKind::Note(text));
        }
        for answered in effects.answers.drain(..) {
            self.answer(id, answered);
        }
        for request in effects.witness_requests.drain(..) {
            self.send_to_witness(id, request);
        }
        let mut ended = None;
        for (to, envelope) in effects.envelopes.drain(..) {
            if ended.is_some() {
                continue; // The sender is gone.
            }
            ended = self.ends_at_this_send(id, &envelope);
            if ended != Some(Side::Before) {
                self.send(id, to, envelope);
            }
        }
        self.effects = effects;
        if ended.is_some() {
            let End { down, .. } = self.node(id).end;
            let loss = self.node(id).sends_left.take().and_then(|sends| sends.loss);
            self.crash(id, loss, down);
        }
    }
}
