//! Operators' accidents with data directories, among all other faults: an older copy, a volume that
//! is mounted late, a clone.
//!
//! An older copy or an empty directory is mounted only if every other voter is an *informant*: its
//! file `peers` has a record of the member that exposes the directory as wrong. So all properties
//! must hold, however the network behaves. The accidents that no running member can detect are in
//! [`forks`](super::forks).

use std::collections::VecDeque;
use std::time::Duration;

use synod_core::{Index, Members, NodeId};
use synod_node::{Credentials, KnownPeers, PeerRecord, PromisedPosition, Stop, read_peer_records};
use synod_wal::sim_disk::{Loss, SimDisk};

use super::node::{Health, JoinMethod, Mount, Volume};
use super::storage::{AppliedNote, DurableLog};
use super::{Event, World};
use crate::faults::FaultKind;
use crate::subject::Subject;
use crate::trace::{FaultDuration, TraceKind};

/// A copy of a running member's directory.
pub(super) struct VolumeCopy {
    pub(super) volume: Volume,
    /// The ID of the process that ran when the copy was taken.
    pub(super) process: u64,
    /// The end of the member's log at that time. The copy holds no more than this.
    pub(super) end: PromisedPosition,
    /// The voters when the copy was taken.
    pub(super) voters: Vec<NodeId>,
}

/// The scheduled second half of an accident.
pub(super) enum Step {
    /// Replaces the machine's directory by this older copy.
    PutBack(NodeId, Box<VolumeCopy>),
    /// Gives the machine its own directory back.
    Mount(NodeId),
}

impl<S: Subject> World<S> {
    /// Begins an accident. `lasts` is the time until a copy is put back, the machine is reverted,
    /// or a missing volume is mounted. `draw` is a random number.
    pub(super) fn accident(&mut self, id: NodeId, kind: FaultKind, lasts: Duration, draw: u64) {
        match kind {
            FaultKind::Clone => _ = self.start_clone(id),
            // Where peers may lie, one informant is not enough.
            FaultKind::Rollback if self.plan.properties().liars_max(self.voters().len()) == 0 => {
                let Some(copy) = self.copy_volume(id) else { return };
                self.events
                    .push(self.now + lasts, Event::Accident(Step::PutBack(id, Box::new(copy))));
                // Peers must recognize the copy both within one run of the member and across a
                // restart.
                if draw.is_multiple_of(2) {
                    self.crash(id, None, lasts / 8);
                }
            }
            FaultKind::Revert => self.plan_revert(id, lasts, draw),
            FaultKind::LateMount => {
                // Only a founder could create a second cluster from an empty directory. Machine 1
                // is always a founder.
                let id = if self.node(id).joined == JoinMethod::AtFirst { id } else { NodeId(1) };
                if self.is_remembered(id, |_| true) {
                    self.record_fault(
                        Some(id),
                        kind,
                        FaultDuration::Until(self.now + lasts),
                        || "restarts without its volume".to_owned(),
                    );
                    let empty = self.empty_volume();
                    self.mount_stray(id, empty, Index::ZERO, lasts);
                }
            }
            _ => {}
        }
    }

    /// Completes an accident. A copy is put back only during the safety phase, which is epoch 0.
    pub(super) fn step_accident(&mut self, step: Step) {
        match step {
            Step::PutBack(id, copy) if self.epoch == 0 => _ = self.put_back(id, *copy),
            Step::Mount(id) => self.mount_own(id),
            Step::PutBack(..) => {}
        }
    }

    /// Copies a running member's directory, if its log is idle and all other voters know its
    /// current process.
    pub(super) fn copy_volume(&mut self, id: NodeId) -> Option<VolumeCopy> {
        let seed = self.disk_rng.next_u64();
        let voters = self.voters();
        let process = self.greeting(id, id).credentials?.process;
        // If all peers know this process now, any other process that they remember afterwards is
        // newer than the copy. `put_back` relies on that.
        if !self.is_remembered(id, |seen| seen.run.process == process) {
            return None;
        }
        let node = self.node(id);
        let running = node.running.as_ref().filter(|running| running.storage.is_idle())?;
        let volume = Volume {
            disk: node.disk.copy(seed),
            known: node.known.clone(),
            noted: running.storage.noted(),
            kept: node.kept,
            has_run: true,
            first_number: node.first_number,
            promised: VecDeque::new(),
        };
        Some(VolumeCopy { volume, process, end: running.member.log_end(), voters })
    }

    /// The directory of a founder before its first start.
    pub(super) fn empty_volume(&mut self) -> Volume {
        let addresses =
            (1..=self.plan.nodes).map(NodeId).map(|id| (id, self.node(id).urls())).collect();
        Volume {
            disk: SimDisk::new(self.disk_rng.next_u64()),
            known: KnownPeers { addresses, ..KnownPeers::default() },
            noted: AppliedNote::default(),
            kept: DurableLog::default(),
            has_run: false,
            first_number: 0,
            promised: VecDeque::new(),
        }
    }

    /// Whether every other voter has a record of this member that passes `test`, while no accident,
    /// repair or configuration change is in progress.
    ///
    /// This also makes the `peers` files that it reads durable, so that a later power failure
    /// cannot destroy the evidence.
    pub(super) fn is_remembered(&mut self, id: NodeId, test: impl Fn(&PeerRecord) -> bool) -> bool {
        let voters = self.voters();
        let members = Members::of(voters.iter().copied());
        let is_calm = self.nodes.iter().all(|node| node.has_own_volume());
        let has_grown =
            !self.plan.faults.has(FaultKind::Growth) || voters.len() >= self.plan.grown_voters();
        let mut machines = self.nodes.iter().filter(|node| voters.contains(&node.id));
        is_calm
            && has_grown
            && voters.len() > 1
            && voters.contains(&id)
            && machines.all(|node| {
                let Some(replica) = node.running.as_ref().map(|running| running.replica()) else {
                    return false;
                };
                let Some(file) = node.disk.contents("peers") else { return false };
                // An empty edit makes the file durable, as the operating system's writeback would.
                node.disk.edit("peers", |_| ());
                let disk = SimDisk::new(0);
                disk.edit("peers", |content| *content = file);
                replica.repair_status().is_none()
                    && replica.status().members == members
                    && (node.id == id || read_peer_records(&disk).get(&id).is_some_and(&test))
            })
    }

    /// Replaces a member's directory by an older copy, and returns whether it has done so. That
    /// requires unchanged voters, other copies of the member's entries, and that all other voters
    /// have seen the member after the copy was taken.
    pub(super) fn put_back(&mut self, id: NodeId, copy: VolumeCopy) -> bool {
        let family = self.plan.family;
        let is_later =
            |seen: &PeerRecord| seen.run.process != copy.process || seen.promise > copy.end;
        let protocol = self.node(id).running.as_ref().map(|running| running.replica().protocol());
        // The member loses entries that it has acknowledged, so other members must have them.
        let has_spare_copies = protocol.is_some_and(|protocol| family.copies_on_majority(protocol))
            && copy.voters.len() > 2;
        if !has_spare_copies || copy.voters != self.voters() || !self.is_remembered(id, is_later) {
            return false;
        }
        self.record_fault(Some(id), FaultKind::Rollback, FaultDuration::AMoment, || {
            "an older copy of its directory is put back".to_owned()
        });
        // Without repair the member cannot rejoin, so its own directory must return later.
        if !self.plan.properties().is_repairable {
            self.mount_stray(id, copy.volume, copy.end.index, self.plan.election * 3);
            return true;
        }
        self.swap_volume(id, copy.volume);
        let node = self.node(id);
        node.mounted = Mount::older_copy(copy.end.index);
        node.shown_upto = Index::ZERO;
        true
    }

    /// Restarts a machine with another directory, and returns the one that it had.
    pub(super) fn swap_volume(&mut self, id: NodeId, mut volume: Volume) -> Volume {
        self.crash(id, Some(Loss::Nothing), self.plan.election / 10);
        let flights = self.flights;
        let node = self.node(id);
        node.disk.disarm();
        node.disk.set_capacity(u64::MAX);
        std::mem::swap(&mut node.disk, &mut volume.disk);
        std::mem::swap(&mut node.known, &mut volume.known);
        std::mem::swap(&mut node.noted, &mut volume.noted);
        std::mem::swap(&mut node.kept, &mut volume.kept);
        std::mem::swap(&mut node.has_run, &mut volume.has_run);
        std::mem::swap(&mut node.first_number, &mut volume.first_number);
        std::mem::swap(&mut node.promised, &mut volume.promised);
        node.left = None;
        node.flights_void = flights;
        node.health = Health::Fine;
        volume
    }

    /// Restarts a machine with a wrong directory whose log ends at `end`, which is zero for an
    /// empty directory. The machine's own directory returns after `lasts`.
    fn mount_stray(&mut self, id: NodeId, volume: Volume, end: Index, lasts: Duration) {
        let own = self.swap_volume(id, volume);
        self.node(id).mounted = Mount::Stray(end, Box::new(own));
        self.events.push(self.now + lasts, Event::Accident(Step::Mount(id)));
    }

    /// Gives a machine with a stray directory its own again.
    pub(super) fn mount_own(&mut self, id: NodeId) {
        if !matches!(self.node(id).mounted, Mount::Stray(..)) {
            return;
        }
        self.crash(id, None, Duration::ZERO);
        self.end_revert(id);
        if let Mount::Stray(_, own) = std::mem::take(&mut self.node(id).mounted) {
            self.recorder
                .note(self.now, Some(id), || TraceKind::Fault("its own volume is back".to_owned()));
            self.swap_volume(id, *own);
        }
    }

    /// Returns whether the member is compared with the ledger of decided commands. It is not if it
    /// has a wrong directory, or if a trial has begun a second history.
    pub(super) fn is_judged(&self, id: NodeId) -> bool {
        !self.is_forked && !matches!(self.nodes[id.0 as usize - 1].mounted, Mount::Stray(..))
    }

    /// Checks that a member with a wrong directory gets nothing from its peers, except by a repair.
    pub(super) fn judge_mounted(&mut self, id: NodeId) {
        let node = &mut self.nodes[id.0 as usize - 1];
        // A process that was reverted with open connections has no handshake at which peers could
        // refuse it.
        if node.revert.as_ref().is_some_and(|revert| revert.has_connections()) {
            return;
        }
        let (Mount::OlderCopy { end, .. } | Mount::Stray(end, _)) = node.mounted else { return };
        if let Some(applied) =
            self.trail.iter().find(|applied| applied.at > end && applied.id.origin != id)
        {
            let property = if end == Index::ZERO {
                "one history"
            } else {
                "a rolled-back member takes no part"
            };
            self.report_violation((
                property,
                format!("{id:?} applies {:?} with a wrong directory", applied.id),
            ));
        }
    }

    /// Greets the other voters as a second process of member `id` would, and returns the peers that
    /// admit it. Only the handshake is simulated: no second process runs.
    pub(super) fn start_clone(&mut self, id: NodeId) -> Vec<NodeId> {
        self.record_fault(Some(id), FaultKind::Clone, FaultDuration::AMoment, || {
            "a copy of its directory is started elsewhere".to_owned()
        });
        let process = self.rng.next_u64();
        let mut peers = self.voters();
        peers.retain(|&peer| {
            let mut greeting = self.greeting(id, peer);
            let mut is_admitted = false;
            greeting.credentials =
                greeting.credentials.map(|original| Credentials { process, ..original });
            if peer != id && self.paused(peer).is_none() && greeting.credentials.is_some() {
                self.with_member(peer, |member, now| {
                    is_admitted = member.admit(now, greeting).is_ok()
                });
            }
            is_admitted
        });
        for peer in &peers {
            self.displace(id, *peer);
        }
        peers
    }

    /// Handles a member that stops because of its directory. That is expected after a revert, with
    /// a stray directory, after a fork, and when a repair is blocked. Any other such stop needs
    /// corruption as its cause.
    pub(super) fn stop_for_directory(&mut self, id: NodeId, stop: &Stop) {
        if self.node(id).revert.is_some() {
            self.stop_after_revert(id, stop);
            return;
        }
        if self.is_judged(id) && !matches!(stop, Stop::RepairBlocked(_)) {
            self.stop(id, &stop.to_string());
            return;
        }
        self.counts.stopped += 1;
        self.recorder.note(self.now, Some(id), || TraceKind::Fault(format!("stops: {stop}")));
        if matches!(stop, Stop::RepairBlocked(_)) {
            self.replace_by_applicant(id, self.plan.election / 4);
            return;
        }
        self.crash(id, None, Duration::ZERO);
        self.node(id).health = Health::Dead(stop.to_string());
    }
}
