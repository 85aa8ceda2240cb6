//! The faults of the nodes' disks: power loss, slow syncs, I/O errors, a full disk, and lost or
//! damaged files. [`synod_rig::disk`] simulates a disk; this file decides when and how it fails.
//!
//! A power loss shows a bug only if it finds unsynced data, so it can be armed: it then waits for a
//! sync in progress (the aim `mid-write`), or for an acknowledgement (the aim `ack`).
//!
//! The aim `ack` looks for a mistake in group commits. A server starts a sync for write A, appends
//! write B during that sync, and then acknowledges both, although the sync covers only A. Three
//! steps catch that:
//!
//! 1. While the fault is armed, syncs are slowed, so that a B arrives during one.
//! 2. At the acknowledgement of A, the node's `power_due` is set to a moment later. Until then its
//!    syncs are held back, so that B stays unsynced while it is acknowledged.
//! 3. At `power_due` the power fails, and B is lost.
//!
//! The durations in this file are rules of thumb. Longer delays widen the window that a fault aims
//! at, but let fewer requests through.

use std::time::Duration;

use anyhow::Context;
use synod_core::Rng;
use synod_rig::disk::{Activity, Condition, Disk, Failing};
use synod_rig::host::empty_directory;

use super::nemesis::ArmedFault;
use super::node::Stage;
use super::run::{Phase, ProgramRun, Step};
use crate::events::Kind;
use crate::schedule::{Aim, FaultKind};

/// The shortest and the longest time that a `slow-disk` fault adds to each sync.
const SHORTEST_SLOW_SYNC: Duration = Duration::from_millis(100);
const LONGEST_SLOW_SYNC: Duration = Duration::from_secs(2);

/// While a power loss waits for a sync, syncs take long enough to be hit.
const AWAITED_SYNC: Duration = Duration::from_millis(200);

/// While a power loss waits for an acknowledgement, syncs take long enough for other writes to
/// arrive meanwhile.
const SYNC_BEFORE_ACK: Duration = Duration::from_millis(50);

/// How long a power loss lets further acknowledgements follow the first, while no sync completes.
const ACK_WINDOW: Duration = Duration::from_millis(80);

/// A power loss ignores acknowledgements while client processes are starting. Once all of them have
/// started, it waits at least this long for one.
const WAIT_AFTER_CLIENTS_START: Duration = Duration::from_secs(1);

/// What the syncs and writes of a `disk-error` fault do. Each entry is equally likely.
/// `EveryOtherSync` has twice the weight. It lets the retry of a failed sync succeed, which exposes
/// a program that trusts such a retry.
const FAILURES: [Failing; 4] =
    [Failing::EveryOtherSync, Failing::EveryOtherSync, Failing::Syncs, Failing::SyncsAndWrites];

/// The space that a full disk has left: nothing, or a power of two up to 512 bytes. With some room,
/// the error comes in the middle of the program's work.
fn draw_free_bytes(rng: &mut Rng) -> u64 {
    if rng.chance(0.5) { 0 } else { 1 << rng.below(10) }
}

/// Whether this is a power loss that waits for a sync in progress.
fn awaits_sync(armed: &ArmedFault) -> bool {
    armed.fault.kind == FaultKind::Power && armed.fault.aim == Aim::MidWrite
}

/// Whether this is a power loss that waits for an acknowledgement.
fn awaits_ack(armed: &ArmedFault) -> bool {
    armed.fault.kind == FaultKind::Power && armed.fault.aim == Aim::Ack
}

impl ProgramRun<'_> {
    /// Handles a node's acknowledgement of an update. An armed fault of any kind with the aim `ack`
    /// starts now, but a power loss may wait for the rest of a group commit.
    pub(super) fn on_acknowledgement(&mut self, node: usize) -> Step {
        // A power loss ignores this acknowledgement in two cases. Either it has chosen its time
        // already, or client processes are still starting, so that too few writes arrive together.
        let has_power_loss_due = self.nodes[node].power_due.is_some();
        if has_power_loss_due || self.awaits_extra_clients() {
            return self.trigger_fault(&Aim::Ack, node, |armed| !awaits_ack(armed));
        }
        // The first write of a group commit is the one that its sync covers. So the power fails
        // only after the node has had the time to acknowledge its other updates, if it has any.
        let has_more_updates = self
            .clients
            .all
            .iter()
            .any(|client| client.node == node && client.has_pending_update());
        if has_more_updates && self.is_server_power_loss_awaiting_ack() {
            self.nodes[node].power_due = Some(self.now() + ACK_WINDOW);
            return self.update_disks();
        }
        self.trigger_fault(&Aim::Ack, node, |_| true)
    }

    /// Whether a power loss waits for an acknowledgement in a run with `--server`. Only such a run
    /// gets the search for mistakes in group commits. With `--bin` the power fails at the first
    /// acknowledgement, before the node's next message is routed. That also catches a node that
    /// acknowledges before it replicates.
    fn is_server_power_loss_awaiting_ack(&self) -> bool {
        !self.servers.is_empty() && self.nemesis.armed.iter().any(awaits_ack)
    }

    /// Starts the power losses whose [`ACK_WINDOW`] has passed.
    pub(super) fn cut_power_after_acks(&mut self, now: Duration) -> Step {
        self.extend_waits_for_ack(now);
        for node in 0..self.nodes.len() {
            if self.nodes[node].power_due.is_some_and(|due| due <= now) {
                self.nodes[node].power_due = None;
                self.trigger_fault(&Aim::Ack, node, awaits_ack)?;
            }
        }
        Ok(())
    }

    /// Postpones the deadlines of power losses in the two cases in which `on_acknowledgement` holds
    /// them back. At its deadline, an armed fault stops waiting and starts anyway.
    fn extend_waits_for_ack(&mut self, now: Duration) {
        let are_clients_starting = self.awaits_extra_clients();
        for armed in self.nemesis.armed.iter_mut().filter(|armed| awaits_ack(armed)) {
            if are_clients_starting {
                armed.deadline = armed.deadline.max(now + WAIT_AFTER_CLIENTS_START);
            } else if self.nodes.iter().any(|node| node.power_due.is_some()) {
                armed.deadline = armed.deadline.max(now + ACK_WINDOW);
            }
        }
    }

    /// The calls that a node's disk has seen. All counts are 0 in a run without disk faults.
    pub(super) fn disk_activity(&self, node: usize) -> Activity {
        self.nodes[node].disk.as_ref().map(Disk::activity).unwrap_or_default()
    }

    /// Gives each disk the condition that the present faults demand, and counts the calls that they
    /// affect. Starts a power loss that waits for a sync, if its target is syncing.
    pub(super) fn update_disks(&mut self) -> Step {
        let is_sync_awaited = self.nemesis.armed.iter().any(awaits_sync);
        // The target is the busiest node, because that node is probably the leader.
        let sync_target = if is_sync_awaited { self.busiest() } else { None };
        for node in 0..self.nodes.len() {
            let Some(disk) = &self.nodes[node].disk else { continue };
            let activity = disk.activity();
            self.count_affected_calls(node, &activity);
            self.nodes[node].counted_activity = activity;
            self.disk_of(node).set_condition(self.disk_condition(node, sync_target));
        }
        if let Some(node) = sync_target
            && self.nodes[node].counted_activity.syncing > 0
        {
            self.trigger_fault(&Aim::MidWrite, node, awaits_sync)?;
        }
        Ok(())
    }

    pub(super) fn disk_of(&self, node: usize) -> &Disk {
        self.nodes[node].disk.as_ref().expect("a run with disk faults has disks")
    }

    /// Adds a node's new syncs and errors to the faults that have delayed or caused them, for the
    /// report. A disk has only totals, so `counted_activity` keeps the totals of the last call.
    fn count_affected_calls(&mut self, node: usize, activity: &Activity) {
        let before = &self.nodes[node].counted_activity;
        if let Some(fault_index) = self.nemesis.active_fault(FaultKind::SlowDisk, node) {
            self.nemesis.started[fault_index].disk_calls += activity.syncs - before.syncs;
        }
        for kind in [FaultKind::DiskError, FaultKind::DiskFull] {
            if let Some(fault_index) = self.nemesis.active_fault(kind, node) {
                self.nemesis.started[fault_index].disk_calls += activity.errors - before.errors;
            }
        }
    }

    /// How a node's disk must behave now. `sync_target` is the node whose sync a power loss awaits.
    fn disk_condition(&self, node: usize, sync_target: Option<usize>) -> Condition {
        // The disk counts calls under load separately, because what a node writes while it starts
        // may be only settings, and does not show that it keeps its data here.
        // With `--server`, `stage` is that of the node's client process, which may be restarting
        // while the server works. So it is enough that it has been ready since its last start.
        let is_serving = match self.servers.get(node) {
            Some(server) => server.has_served,
            None => self.nodes[node].stage == Stage::Ready,
        };
        let is_under_load = self.phase != Phase::Startup && is_serving;
        let mut condition = Condition { is_under_load, ..Condition::default() };

        if let Some(mut rng) = self.rng_of_active_fault(FaultKind::SlowDisk, node) {
            // This delay is long enough for an armed power loss too, so it takes precedence.
            condition.sync_delay = rng.span(SHORTEST_SLOW_SYNC, LONGEST_SLOW_SYNC);
        } else if sync_target == Some(node) {
            condition.sync_delay = AWAITED_SYNC;
        } else if self.is_server_power_loss_awaiting_ack() {
            // This slows every node, because any of them may send the next acknowledgement.
            condition.sync_delay = SYNC_BEFORE_ACK;
        }
        // A sync that completes before the power fails would hide an early acknowledgement. The
        // added delay only has to be much longer than `ACK_WINDOW`.
        if self.nodes[node].power_due.is_some() {
            condition.sync_delay += LONGEST_SLOW_SYNC;
        }
        if let Some(mut rng) = self.rng_of_active_fault(FaultKind::DiskError, node) {
            condition.failing = FAILURES[rng.below(FAILURES.len() as u64) as usize];
        }
        if let Some(mut rng) = self.rng_of_active_fault(FaultKind::DiskFull, node) {
            condition.free_bytes = Some(draw_free_bytes(&mut rng));
        }
        condition
    }

    /// A copy of the generator of a node's active fault. Each copy draws the same values, so the
    /// fault keeps its delay or its kind of error while it lasts.
    fn rng_of_active_fault(&self, kind: FaultKind, node: usize) -> Option<Rng> {
        let fault_index = self.nemesis.active_fault(kind, node)?;
        Some(self.nemesis.started[fault_index].rng.clone())
    }

    /// Whether a node has got an I/O error since it last lost power. To exit is then a correct
    /// reaction.
    pub(super) fn had_disk_error(&self, node: usize) -> bool {
        self.disk_activity(node).errors > self.nodes[node].errors_at_boot
    }

    /// Kills a node and rolls back its unsynced changes, as an effect of this fault.
    pub(super) fn cut_power(&mut self, node: usize, fault_index: usize) -> Step {
        self.kill_node_by_fault(node, fault_index)?;
        let activity = self.disk_activity(node);
        // The machine boots again. Earlier I/O errors no longer excuse an exit of the node, and its
        // temporary directories are emptied.
        self.nodes[node].errors_at_boot = activity.errors;
        self.switch.machines.reboot(node)?;
        let now = self.now();
        let fault = &mut self.nemesis.started[fault_index];
        let disk = self.nodes[node].disk.as_ref().expect("a run with disk faults has disks");
        let loss = disk.lose_power(&mut fault.rng);
        let loss = loss
            .with_context(|| format!("cannot roll back the files of {}", self.nodes[node].name))?;
        // Killing a node takes time, and the report must not end the fault before its effect.
        fault.report.to = fault.report.to.max(now);
        // One fault may hit several nodes, so the losses add up. `names` counts the creations,
        // removals and renames that were rolled back.
        fault.loss.writes += loss.writes;
        fault.loss.names += loss.names;
        fault.loss.unsynced_bytes += loss.unsynced_bytes;
        // `had_data` says that the fault has tested something. The disk sets it only after a write
        // or a sync under load. But a power loss before the load is meant to test the files that a
        // node creates at its first start, so there any file counts.
        let has_files = activity.writes > 0 || loss.names > 0;
        let has_hit_first_start = self.phase == Phase::Startup && has_files;
        fault.loss.had_data |= loss.had_data || has_hit_first_start;
        for line in &loss.details {
            self.events.mark(Kind::Fault, Some(node), now, line);
        }
        Ok(())
    }

    /// Empties the directory and the temporary directories of a node that is down. Returns the
    /// number of entries that it has removed from the directory.
    pub(super) fn erase_files(&mut self, node: usize) -> anyhow::Result<u64> {
        self.switch.machines.reboot(node)?;
        let node = &self.nodes[node];
        // The disk is synced first. Otherwise a later power loss would roll back the unsynced
        // changes from before the erasure, and could so bring a file back.
        if let Some(disk) = &node.disk {
            disk.sync();
        }
        empty_directory(&node.directory, &[])
            .with_context(|| format!("cannot empty the directory of {}", node.name))
    }

    /// Kills a node and empties its directory, as an effect of this fault.
    pub(super) fn wipe_node(&mut self, node: usize, fault_index: usize) -> Step {
        self.kill_node_by_fault(node, fault_index)?;
        let removed = self.erase_files(node)?;
        let fault = &mut self.nemesis.started[fault_index];
        // For a wipe or a corruption, `disk_calls` counts the files that were hit.
        fault.disk_calls += removed;
        // Wiping an empty directory destroys nothing. It must not count as an effect, because an
        // effect excuses the server's later exits.
        if fault.disk_calls > 0 {
            fault.report.effect = Some("emptied its directory".to_owned());
        }
        Ok(())
    }

    /// Kills a node and damages one of its files, as an effect of this fault. If no file holds
    /// data, the fault has no effect.
    pub(super) fn corrupt_node(&mut self, node: usize, fault_index: usize) -> Step {
        self.kill_node_by_fault(node, fault_index)?;
        let now = self.now();
        let fault = &mut self.nemesis.started[fault_index];
        let disk = self.nodes[node].disk.as_ref().expect("a run with disk faults has disks");
        let damage = disk.corrupt(&mut fault.rng);
        let damage =
            damage.with_context(|| format!("cannot damage a file of {}", self.nodes[node].name))?;
        if let Some(damage) = damage {
            fault.disk_calls += 1;
            self.events.mark(Kind::Fault, Some(node), now, &damage);
            fault.report.effect = Some(damage);
        }
        Ok(())
    }
}
