//! Reverts a running machine to a snapshot that includes its memory, so that the same process
//! continues from an earlier moment.
//!
//! The reverted process is on a history of its own, so the ledger ignores it. Three properties must
//! hold:
//!
//! - It gives no false answer. Probes ask it for writes and reads from the moment of the revert.
//! - It gets nothing from its peers, which [`World::judge_mounted`] checks.
//! - Its peers take nothing from it, which their ledger shows.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{Index, NodeId, Time};
use synod_node::{PeerRecord, Stop};

use super::accidents::VolumeCopy;
use super::memory_copies::Moment;
use super::node::{Connections, Mount, Revert};
use super::outside::Answer;
use super::{Event, World};
use crate::family::{Clocks, Reads};
use crate::faults::FaultKind;
use crate::machine::digest;
use crate::oracle::ledger::Judging;
use crate::subject::{Route, Subject};
use crate::trace::{FaultDuration, TraceKind};

/// The client index in the tickets of probes, which no real client has. In place of an operation
/// number, the ticket of a write has the digest of its payload.
const PROBE: usize = usize::MAX;

/// The number of writes and reads that probe a reverted process.
const PROBES: usize = 3;

/// The snapshot of a machine.
pub(super) struct MachineSnapshot {
    pub(super) id: NodeId,
    pub(super) moment: Moment,
    files: VolumeCopy,
    /// What the machine's clock showed.
    clock: Time,
    /// The process's count of exchanges with each other voter. Peers echo this count, so an echo
    /// above it exposes a revert.
    exchanges: Vec<(NodeId, u64)>,
}

impl<S: Subject> World<S> {
    /// Takes a snapshot of a machine now, and reverts to it after `lasts`. In between, the member
    /// may restart.
    pub(super) fn plan_revert(&mut self, id: NodeId, lasts: Duration, draw: u64) {
        let Some(snapshot) = self.snapshot_machine(id) else { return };
        self.events.push(self.now + lasts, Event::Revert(Box::new(snapshot)));
        if draw.is_multiple_of(4) {
            self.crash(id, None, lasts / 8);
        }
    }

    /// Reverts a machine while the other faults of the run continue.
    pub(super) fn revert_among_faults(&mut self, snapshot: MachineSnapshot) {
        // Only one revert is allowed, because each repeats the run, including the earlier reverts.
        let is_first = !self.counts.faults.contains_key(&FaultKind::Revert);
        let is_safety_phase = self.epoch == 0;
        if is_first && is_safety_phase && self.is_outlived(&snapshot) {
            self.revert(snapshot, Connections::Broken);
        }
    }

    /// Takes the snapshot of a machine, if its member runs, its log is idle, and all other voters
    /// know its current process.
    pub(super) fn snapshot_machine(&mut self, id: NodeId) -> Option<MachineSnapshot> {
        // Where peers may lie, one peer's evidence of a revert is not enough. During the safety
        // phase (epoch 0), the other peers may be down.
        if self.plan.properties().liars_max(self.voters().len()) > 0 && self.epoch == 0 {
            return None;
        }
        let files = self.copy_volume(id)?;
        let mut exchanges = Vec::new();
        for peer in self.voters() {
            if peer != id {
                exchanges.push((peer, self.greeting(id, peer).credentials?.exchanges?.count));
            }
        }
        let now = self.now;
        let clock = self.node(id).clock.shows(now);
        let moment = self.note_moment(id)?;
        Some(MachineSnapshot { id, moment, files, clock, exchanges })
    }

    /// Returns whether a revert to this snapshot is detectable and loses no decision. Every other
    /// voter must have seen the member after the snapshot, and remember that across a restart. The
    /// voters must be unchanged, and have other copies of the member's entries.
    pub(super) fn is_outlived(&mut self, snapshot: &MachineSnapshot) -> bool {
        let family = self.plan.family;
        let MachineSnapshot { id, files, .. } = snapshot;
        let is_later =
            |seen: &PeerRecord| seen.run.process != files.process || seen.promise > files.end;
        let running = self.node(*id).running.as_ref();
        let copies_on_majority =
            running.is_some_and(|running| family.copies_on_majority(running.replica().protocol()));
        let has_spare_copies = copies_on_majority && files.voters.len() > 2;
        if !has_spare_copies || files.voters != self.voters() || !self.is_remembered(*id, is_later)
        {
            return false;
        }
        snapshot.exchanges.iter().all(|(peer, count)| {
            let credentials = self.greeting(*peer, *id).credentials;
            let Some(theirs) = credentials.and_then(|credentials| credentials.exchanges) else {
                return false;
            };
            theirs.echoed_process != files.process || theirs.echo > *count
        })
    }

    /// Replaces a machine's memory, disk and clock by those of its snapshot.
    pub(super) fn revert(&mut self, snapshot: MachineSnapshot, connections: Connections) {
        let MachineSnapshot { id, moment, mut files, clock, .. } = snapshot;
        self.record_fault(Some(id), FaultKind::Revert, FaultDuration::AMoment, || {
            format!("is reverted with its memory; its connections are {connections:?}")
                .to_lowercase()
        });
        let mut copy = self.copy_process(moment);
        // The copy comes from a repetition of the run, whose scheduled events do not exist here. So
        // its timers and disk faults are cleared. It counts as closed, so that only the probes use
        // it.
        copy.running.wake_at = None;
        copy.running.mark_due = false;
        copy.running.is_open = false;
        copy.disk.disarm();
        copy.disk.set_capacity(u64::MAX);
        let peers: Vec<NodeId> = copy.running.connections.keys().copied().collect();

        files.volume.disk = copy.disk;
        let own_volume = self.swap_volume(id, files.volume);
        let now = self.now;
        let node = self.node(id);
        node.mounted = Mount::Stray(files.end.index, Box::new(own_volume));
        node.revert =
            Some(Revert { connections, admitted: BTreeSet::new(), true_clock: node.clock });
        node.clock = node.clock.set_to(now, clock);
        node.running = Some(copy.running);

        for peer in peers {
            if connections == Connections::Broken {
                let delay = self.rng.span(Duration::ZERO, self.plan.election / 4);
                self.break_silently(id, peer, delay);
            } else if self.has_peer(peer, id) {
                self.keep_open(id, peer);
                self.keep_open(peer, id);
            }
        }
        // The peers may have been slow to notice that their connections are broken.
        self.let_dial(id);
        self.probe_reverted(id);
    }

    /// Sends writes and reads to a reverted process.
    fn probe_reverted(&mut self, id: NodeId) {
        for _ in 0..PROBES {
            if let Route::Command(payload) = S::route(&self.subject.probe(&mut self.clients.rng)) {
                let ticket = Some((PROBE, digest(&payload)));
                self.with_member(id, |member, now| member.propose(now, payload, (ticket, None)));
            }
            if self.plan.family.reads() == Reads::Fenced {
                self.with_member(id, |member, _| member.read(Some((PROBE, 0))));
            }
        }
    }

    /// Whether a packet is lost because it was sent on a connection from before a revert.
    pub(super) fn is_broken_by_revert(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(revert) = &self.node(to).revert else { return false };
        !revert.has_connections() && !revert.admitted.contains(&from)
    }

    /// Checks the answers of a reverted process in its last flush.
    pub(super) fn judge_answers_after_revert(&mut self, id: NodeId) {
        let Some(revert) = &self.node(id).revert else { return };
        let has_connections = revert.has_connections();
        // Protocols without a total order of final decisions answer from one member by design.
        if self.ledger.judging() != Judging::Places {
            return;
        }
        // A read lease relies on the clock, which was reverted too.
        let checks_reads =
            !has_connections && self.plan.family.clocks(&self.plan.options) == Clocks::Free;
        let mut false_answer = None;
        for answer in &self.effects.answers {
            match answer {
                Answer::Written(Some((PROBE, payload)), _, Ok(_)) => {
                    // The process reuses command numbers, so it could take an earlier command's
                    // result for the probe's. Without connections it can commit nothing at all.
                    let is_applied = self.trail.iter().any(|applied| applied.payload == *payload);
                    if !is_applied || !has_connections {
                        false_answer = Some("acknowledges a write that the cluster does not have");
                    }
                }
                Answer::Released(Some((PROBE, _)), Ok(())) if checks_reads => {
                    false_answer = Some("serves a linearizable read from its old state");
                }
                _ => {}
            }
        }
        if let Some(what) = false_answer {
            self.report_violation((
                "a reverted member gives no false answer",
                format!("{id:?} {what}"),
            ));
        }
    }

    /// Restarts a reverted member that has stopped by itself, as a service manager would.
    pub(super) fn stop_after_revert(&mut self, id: NodeId, stop: &Stop) {
        self.counts.stopped += 1;
        self.recorder.note(self.now, Some(id), || TraceKind::Fault(format!("stops: {stop}")));
        let has_recorded_it =
            matches!(stop, Stop::Reverted) && self.node(id).disk.died_at().is_none();
        // An asynchronous primary has applied the probes by itself, and the ledger cannot follow
        // that. So it keeps the reverted directory only in a trial, where the ledger's checks may
        // end. Otherwise, or if the revert is not recorded on disk, the machine gets its own
        // directory back.
        let is_final = self.ledger.judging() == Judging::Places;
        let is_trial = self.epoch > 0;
        let may_continue = is_final || is_trial;
        if !has_recorded_it || !may_continue {
            self.mount_own(id);
            return;
        }
        self.is_forked |= !is_final;
        assert!(
            self.plan.properties().is_repairable,
            "only a member that can be repaired is asked to start again"
        );
        self.crash(id, None, self.plan.election / 10);
        self.end_revert(id);
        let is_forked = self.is_forked;
        let node = self.node(id);
        if let Mount::Stray(end, _) = node.mounted {
            node.mounted = if is_forked { Mount::Own } else { Mount::older_copy(end) };
            node.shown_upto = Index::ZERO;
        }
    }

    /// Gives a machine its true clock back, once its reverted process has ended.
    pub(super) fn end_revert(&mut self, id: NodeId) {
        let node = self.node(id);
        if let Some(revert) = node.revert.take() {
            node.clock = revert.true_clock;
        }
    }
}
