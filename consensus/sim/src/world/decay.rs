//! Damage that a cluster must repair by itself, on any number of replicas at once.
//!
//! Unlike after other corruption, a repaired replica must keep its promises, and the liveness phase
//! needs all replicas back. What is damaged has a copy: each entry on another replica or in the
//! newest snapshot.
//!
//! The *outline* is a file beside the log that says which entries the log had, so that a replica
//! knows what it has lost. The *scrub* is a running member's check of its own files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_core::outline::{Epoch, Fact, Layout};
use synod_core::repair::Condition;
use synod_core::{Index, NodeId, Rng};
use synod_wal::{Identity, Log, LogOptions, OnDamage};

use super::node::Mount;
use super::{CLUSTER, Health, World};
use crate::disk::{Loss, SimDisk};
use crate::family::Finality;
use crate::faults::FaultKind;
use crate::subject::Subject;
use crate::trace::FaultDuration;

/// A batch of a log on disk.
#[derive(Clone, Debug)]
pub struct StoredBatch {
    /// Its file.
    pub file: String,
    /// Its bytes in that file.
    pub range: Range<usize>,
    /// Its entries.
    pub entries: Vec<(Index, Epoch)>,
}

fn identity(node: NodeId) -> Identity {
    Identity { cluster: CLUSTER, node }
}

/// Returns the names and lengths of the non-empty files with this prefix.
pub(super) fn files(disk: &SimDisk, prefix: &str) -> Vec<(String, usize)> {
    disk.files()
        .into_iter()
        .filter(|(name, length)| name.starts_with(prefix) && *length > 0)
        .collect()
}

/// Draws a bit within this range of bytes, and returns its offset in the file, in bits.
fn any_bit(bytes: &Range<usize>, rng: &mut Rng) -> usize {
    bytes.start * 8 + rng.below(bytes.len() as u64 * 8) as usize
}

/// Flips a bit of a file, truncates it, or deletes it.
pub(super) fn spoil(disk: &SimDisk, (name, length): &(String, usize), rng: &mut Rng) {
    match rng.below(3) {
        0 => disk.flip(name, rng.below(*length as u64 * 8) as usize),
        1 => disk.truncate(name, (rng.below(*length as u64) as usize) >> rng.below(6)),
        _ => disk.delete(name),
    }
}

impl<S: Subject> World<S> {
    /// The valid batches of a replica's log.
    #[must_use]
    pub fn stored_batches(&self, id: NodeId) -> Vec<StoredBatch> {
        let entry = |bytes: &Bytes| {
            let record = (self.plan.family.protocol().decode_record)(bytes.clone()).ok()?;
            match (self.plan.family.protocol().repair?.fact)(&record, &Bytes::new()) {
                Fact::Entry(entry) => Some((entry.at, entry.epoch)),
                _ => None,
            }
        };
        let mut stored = Vec::new();
        for (file, batches) in
            synod_wal::batches_on(&self.disk(id).copy(0), identity(id)).unwrap_or_default()
        {
            stored.extend(batches.into_iter().map(|batch| StoredBatch {
                file: file.clone(),
                entries: batch.records.iter().filter_map(entry).collect(),
                range: batch.range,
            }));
        }
        stored
    }

    /// Returns a replica's damage, or what its repair waits for; `None` if the replica is down or
    /// not in repair.
    #[must_use]
    pub fn repair_status(&self, id: NodeId) -> Option<&str> {
        self.nodes[id.0 as usize - 1].running.as_ref()?.replica().repair_status()
    }

    /// Stops a replica for the duration `down`, so that the caller can damage its disk. Unsynced
    /// writes are kept. The replica is expected to repair the damage.
    pub fn stop_for_damage(&mut self, id: NodeId, down: Duration) {
        let noted = self.node(id).running.as_ref().map(|running| running.storage.noted());
        self.crash(id, Some(Loss::Nothing), down);
        let node = self.node(id);
        node.noted = noted.unwrap_or_default();
        node.is_decayed = true;
    }

    /// Whether the run has damage that must be repaired.
    pub(super) fn has_repairs(&self) -> bool {
        self.plan.faults.has(FaultKind::Decay) || self.plan.faults.has(FaultKind::ReadError)
    }

    /// Whether the cluster could repair new damage now. Otherwise none is injected, since a failed
    /// repair would show no bug.
    pub(super) fn can_repair_from_peers(&self, voters: &[NodeId]) -> bool {
        // A repair may need an answer from every voter, and a member that knows no peer refuses a
        // damaged log.
        let is_ready = |id: &NodeId| {
            let node = &self.nodes[id.0 as usize - 1];
            node.has_run && node.health == Health::Fine && node.known.addresses.len() > 1
        };
        // During a configuration change, the intact copies may be on members that are about to
        // leave.
        let is_stable = self.nodes.iter().filter(|node| voters.contains(&node.id)).all(|node| {
            let protocol = node.running.as_ref().map(|running| running.replica().protocol());
            let latest = protocol
                .filter(|protocol| self.plan.family.copies_on_majority(*protocol))
                .map(|protocol| protocol.status().members);
            !self.plan.changes_members()
                || latest
                    .is_some_and(|members| !members.is_joint() && members.voters.iter().eq(voters))
        });
        // Earlier damage must be repaired first, because it has already destroyed copies.
        voters.len() > 1
            && is_stable
            && voters.iter().all(is_ready)
            && !self.nodes.iter().any(|node| node.is_decayed)
    }

    /// Damages the log of one running replica, any files of a minority, or parts of all voters'
    /// files.
    pub(super) fn decay(&mut self, draw: u64, down: Duration) {
        let mut rng = Rng::new(draw);
        let voters = self.voters();
        if !self.can_repair_from_peers(&voters) {
            return;
        }
        let one = self.leader().filter(|id| voters.contains(id) && rng.chance(0.4));
        let one = one.unwrap_or(voters[rng.below(voters.len() as u64) as usize]);
        match rng.below(5) {
            0 if voters.len() > 2 => self.decay_while_running(one, &mut rng),
            // An asynchronous pair promises no write, so either member may lose its log.
            0..=2 if voters.len() == 2 && self.plan.finality() == Finality::Revocable => {
                self.decay_log(one, down, &mut rng);
            }
            1 | 2 if voters.len() > 2 => {
                let others = voters.iter().copied().filter(|id| *id != one && rng.chance(0.5));
                let minority: Vec<NodeId> =
                    [one].into_iter().chain(others).take((voters.len() - 1) / 2).collect();
                for id in minority {
                    self.decay_anything(id, down, &mut rng);
                }
            }
            _ => self.decay_everywhere(&voters, down, &mut rng),
        }
    }

    /// Damages the last segment of a replica's log, in any way.
    fn decay_log(&mut self, id: NodeId, down: Duration, rng: &mut Rng) {
        self.stop_for_damage(id, down);
        let disk = self.disk(id).clone();
        if let Some(segment) = files(&disk, "log-").last() {
            spoil(&disk, segment, rng);
        }
        self.excuse_lost_end(id);
        self.record_fault(Some(id), FaultKind::Decay, FaultDuration::AMoment, || {
            "its log is changed, truncated or deleted".to_owned()
        });
    }

    /// Damages any files of one replica, in any way.
    fn decay_anything(&mut self, id: NodeId, down: Duration, rng: &mut Rng) {
        self.stop_for_damage(id, down);
        let disk = self.disk(id).clone();
        let share = [0.2, 0.5, 1.0][rng.below(3) as usize];
        let batches = self.stored_batches(id);
        let is_found = || self.salvage(id, &disk).is_some();
        for batch in batches.iter().rev().take(rng.below(4) as usize) {
            let bit = any_bit(&batch.range, rng);
            disk.flip(&batch.file, bit);
            // Undo a flip that recovery does not recognize as damage: it would start no repair.
            if !is_found() {
                disk.flip(&batch.file, bit);
            }
        }
        for file in ["log-", "snapshot-", "values-", "outline"]
            .iter()
            .flat_map(|prefix| files(&disk, prefix))
        {
            // Spare the outline if only it exposes the damage. Without it, some losses at the end
            // of a log look like a power failure.
            let is_evidence = file.0 == "outline"
                && Log::examine(Arc::new(disk.copy(0)), identity(id)).is_ok()
                && is_found();
            if rng.chance(share) && !is_evidence {
                spoil(&disk, &file, rng);
            }
        }
        self.excuse_lost_end(id);
        self.record_fault(Some(id), FaultKind::Decay, FaultDuration::AMoment, || {
            "its files are changed, truncated or deleted".to_owned()
        });
    }

    /// Relaxes the check of promises if damage has destroyed the end of a replica's log. The
    /// replica may then forget what nobody relies on, such as its own candidacy or an undecided
    /// entry. Only promises about decided entries are still checked.
    pub(super) fn excuse_lost_end(&mut self, id: NodeId) {
        if self.salvage(id, self.disk(id)) == Some(false) {
            let decided = self.nodes.iter().map(|node| node.shown_upto).max().unwrap_or_default();
            self.node(id).promised.retain(|promise| {
                promise.place.is_none() && promise.holds.is_some_and(|(at, _)| at <= decided)
            });
        }
    }

    /// Recovers a copy of the disk. If that finds a damaged log, returns whether the replica knows
    /// all that it has lost.
    fn salvage(&self, id: NodeId, disk: &SimDisk) -> Option<bool> {
        let options = LogOptions { on_damage: OnDamage::Salvage, ..LogOptions::default() };
        match Log::open(Arc::new(disk.copy(0)), identity(id), options).ok()?.1.condition {
            Condition::Damaged(salvage) => Some(salvage.is_complete),
            _ => None,
        }
    }

    /// Stops all voters, and damages batches and snapshots of each, as long as one copy of every
    /// entry is left.
    fn decay_everywhere(&mut self, voters: &[NodeId], down: Duration, rng: &mut Rng) {
        for id in voters {
            self.stop_for_damage(*id, down);
        }
        let logs: Vec<(NodeId, Vec<StoredBatch>)> =
            voters.iter().map(|id| (*id, self.stored_batches(*id))).collect();
        let snapshot_of = |id: NodeId| {
            let found = Log::examine(Arc::new(self.disk(id).copy(0)), identity(id)).ok();
            found
                .and_then(|(found, _)| found.snapshot)
                .map_or(Index::ZERO, |snapshot| snapshot.at())
        };
        let Some((mut covered, keeper)) = voters.iter().map(|id| (snapshot_of(*id), *id)).max()
        else {
            return;
        };
        // Where a failover may lose decisions, the newest snapshot may belong to an abandoned
        // history. It then counts as a copy of no entry.
        if self.plan.finality() != Finality::Certain {
            covered = Index::ZERO;
        }
        let mut holders = self.batches_by_entry(&logs);
        // The newest snapshot, which `keeper` has, stays intact. For each later entry, one batch is
        // spared.
        holders.retain(|(at, _), _| *at > covered);
        let spared: BTreeSet<(NodeId, usize)> = holders
            .values()
            .map(|batches| batches[rng.below(batches.len() as u64) as usize])
            .collect();
        let share = [0.05, 0.3, 1.0][rng.below(3) as usize];
        for (id, batches) in logs {
            let disk = self.disk(id).clone();
            let mut flips: Vec<(String, usize)> = Vec::new();
            for (number, StoredBatch { file, range, .. }) in batches.into_iter().enumerate() {
                let bit = any_bit(&range, rng);
                let is_drawn = rng.chance(share);
                if is_drawn && !spared.contains(&(id, number)) {
                    flips.push((file, bit));
                }
            }
            for (file, bit) in &flips {
                disk.flip(file, *bit);
            }
            // The last writes may be in no outline yet. A majority that loses those cannot know
            // what it has decided. So undo the last flips until the replica knows what it has lost.
            while self.salvage(id, &disk) != Some(true) && !flips.is_empty() {
                for (file, bit) in flips.drain(flips.len() * 3 / 4..) {
                    disk.flip(&file, bit);
                }
            }
            let loses_state = id != keeper && covered > Index::ZERO && rng.chance(0.4);
            let prefix = if rng.chance(0.5) { "snapshot-" } else { "values-" };
            let state_files = files(&disk, prefix);
            if loses_state {
                for file in &state_files {
                    spoil(&disk, file, rng);
                }
            }
            let state = if loses_state { ", and so is its state" } else { "" };
            let text = || format!("{} batches of its log are damaged{state}", flips.len());
            self.record_fault(Some(id), FaultKind::Decay, FaultDuration::AMoment, text);
        }
    }

    /// Returns, for each entry that a log still has, the replicas that hold it and the number of
    /// the batch in each.
    fn batches_by_entry(
        &self,
        logs: &[(NodeId, Vec<StoredBatch>)],
    ) -> BTreeMap<(Index, Epoch), Vec<(NodeId, usize)>> {
        let is_chain = self
            .plan
            .family
            .protocol()
            .repair
            .is_some_and(|repair| repair.rules.layout == Layout::Chain);
        let mut holders: BTreeMap<(Index, Epoch), Vec<(NodeId, usize)>> = BTreeMap::new();
        for (id, batches) in logs {
            let mut log: BTreeMap<Index, (Epoch, usize)> = BTreeMap::new();
            for (number, batch) in batches.iter().enumerate() {
                for &(at, epoch) in &batch.entries {
                    // In a chain, overwriting an entry also discards all entries after it.
                    if is_chain {
                        log.split_off(&at);
                    }
                    log.insert(at, (epoch, number));
                }
            }
            for (at, (epoch, number)) in log {
                holders.entry((at, epoch)).or_default().push((*id, number));
            }
        }
        holders
    }

    /// Damages the log of a running replica, whose scrub must find that.
    pub(super) fn decay_while_running(&mut self, id: NodeId, rng: &mut Rng) {
        let is_idle = self.paused(id).is_none()
            && self.node(id).running.as_ref().is_some_and(|running| running.storage.is_idle());
        let mut batches = self.stored_batches(id);
        batches.retain(|batch| is_idle && !batch.entries.is_empty());
        let Some(StoredBatch { file, range, .. }) =
            batches.get(rng.below(batches.len().max(1) as u64) as usize)
        else {
            return;
        };
        self.disk(id).flip(file, any_bit(range, rng));
        self.node(id).is_decayed = true;
        self.record_fault(Some(id), FaultKind::Decay, FaultDuration::AMoment, || {
            format!("a bit of {file} flips while it runs")
        });
        match self.scrub(id) {
            Some(_) => self.with_member(id, |member, _| member.rewrite_files()),
            None => self.report_violation((
                "the scrub is right",
                format!("{id:?} does not find the damage in {file}"),
            )),
        }
    }

    /// Scrubs a running replica's files, and returns a description of the damage, if it finds any.
    pub(super) fn scrub(&self, id: NodeId) -> Option<String> {
        let running = self.nodes[id.0 as usize - 1].running.as_ref()?;
        running.storage.scrubber().check(&mut |_| true).err()?.damage()
    }

    /// Checks at the end of a run that the scrub reports no damage on an uncorrupted disk. Runs
    /// with decay or read errors are exempt.
    pub(super) fn judge_scrubs(&mut self) {
        let mut sound = self.nodes.iter().filter(|node| !node.harmed && !self.has_repairs());
        if let Some((id, damage)) = sound.find_map(|node| Some((node.id, self.scrub(node.id)?))) {
            self.report_violation((
                "the scrub is right",
                format!("{id:?} reports damage where there is none: {damage}"),
            ));
        }
    }

    /// Checks after a checkpoint that a replica whose repair has ended still has every promise that
    /// it had made. `was_repairing` is its state before the checkpoint completed.
    pub(super) fn judge_repair(&mut self, id: NodeId, was_repairing: bool) {
        let family = self.plan.family;
        // The checkpoint need not be the repair's: it may have begun before the member found that
        // its directory is an older copy.
        if self.repair_status(id).is_some() {
            return;
        }
        if was_repairing && matches!(self.node(id).mounted, Mount::OlderCopy { .. }) {
            self.node(id).mounted = Mount::Own;
        }

        let was_damaged = was_repairing || self.node(id).is_decayed;
        if !was_damaged {
            return;
        }
        let is_still_damaged = self.scrub(id).is_some() || self.repairs_own_files(id);
        if is_still_damaged {
            return;
        }
        self.counts.repaired += 1;
        let node = self.node(id);
        node.is_decayed = false;
        // Unlike decay, other corruption may have destroyed the only record of a promise.
        if node.harmed {
            return;
        }
        let Some(running) = &node.running else { return };
        if let Some(what) = node
            .promised
            .iter()
            .find_map(|promised| family.forgot(promised, running.replica().protocol()))
        {
            self.report_violation((
                "durability",
                format!("{id:?} has forgotten a promise in its repair: {what}"),
            ));
        }
    }
}
