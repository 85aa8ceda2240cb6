//! The faults of the nodes' disks: power loss, slow syncs and I/O errors.

use std::time::Duration;

use anyhow::Context;
use synod_rig::disk::{Activity, Condition, Disk, Failing};

use super::nemesis::Armed;
use super::run::{Run, Step};
use crate::events::Kind;
use crate::outcome::{Validity, Verdict};
use crate::schedule::{Aim, FaultKind};

/// The range of the time that a `slow-disk` fault adds to each sync.
const SLOW_SYNC: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// While a power loss waits for a sync, syncs take long enough to be hit.
const AWAITED_SYNC: Duration = Duration::from_millis(200);

fn awaits_sync(armed: &Armed) -> bool {
    armed.fault.kind == FaultKind::Power && armed.fault.aim == Aim::MidWrite
}

impl Run<'_> {
    pub(super) fn disk_activity(&self, node: usize) -> Activity {
        self.nodes[node].disk.as_ref().map(Disk::activity).unwrap_or_default()
    }

    /// Gives each disk the condition that the present faults demand, and counts the calls that they affect.
    pub(super) fn update_disks(&mut self) -> Step {
        let awaited = self.busiest().filter(|_| self.nemesis.armed.iter().any(awaits_sync));
        for (number, node) in self.nodes.iter_mut().enumerate() {
            let Some(disk) = &node.disk else { continue };
            let before = std::mem::replace(&mut node.disk_activity, disk.activity());
            let mut condition = Condition::default();
            if let Some(slow) = self.nemesis.holding(FaultKind::SlowDisk, number) {
                let fault = &mut self.nemesis.started[slow];
                condition.sync_delay = fault.rng.clone().span(SLOW_SYNC.0, SLOW_SYNC.1);
                fault.disk_calls += node.disk_activity.syncs - before.syncs;
            } else if awaited == Some(number) {
                condition.sync_delay = AWAITED_SYNC;
            }
            if let Some(failing) = self.nemesis.holding(FaultKind::DiskError, number) {
                let fault = &mut self.nemesis.started[failing];
                condition.failing =
                    if fault.rng.clone().chance(0.7) { Failing::Syncs } else { Failing::SyncsAndWrites };
                fault.disk_calls += node.disk_activity.errors - before.errors;
            }
            disk.set_condition(condition);
        }
        match awaited.filter(|&node| self.nodes[node].disk_activity.syncing > 0) {
            Some(node) => self.strike(&Aim::MidWrite, node, awaits_sync),
            None => Ok(()),
        }
    }

    /// Whether a node has got an I/O error since it last lost power. To exit is then a correct reaction.
    pub(super) fn had_disk_error(&self, node: usize) -> bool {
        self.disk_activity(node).errors > self.nodes[node].errors_at_boot
    }

    /// Kills a node and rolls back its unsynced changes, as an effect of the fault with this number.
    pub(super) fn cut_power(&mut self, node: usize, number: usize) -> Step {
        self.nemesis.started[number].requests += self.kill_node(node)?;
        self.nodes[node].errors_at_boot = self.disk_activity(node).errors;
        let (now, fault) = (self.now(), &mut self.nemesis.started[number]);
        let disk = self.nodes[node].disk.as_ref().expect("a run with disk faults has disks");
        let loss = disk.lose_power(&mut fault.rng);
        let loss =
            loss.with_context(|| format!("cannot roll back the files of {}", self.nodes[node].name))?;
        fault.report.to = fault.report.to.max(now);
        fault.loss.writes += loss.writes;
        fault.loss.names += loss.names;
        loss.details.iter().for_each(|line| self.events.mark(Kind::Fault, Some(node), now, line));
        Ok(())
    }

    fn disk_activities(&self) -> impl Iterator<Item = Activity> {
        self.nodes.iter().filter_map(|node| node.disk.as_ref()).map(Disk::activity)
    }

    /// Says so if disk faults could not do all their work.
    pub(super) fn disk_warning(&self) -> Option<String> {
        const REACH: &str = "disk faults reach only a node's directory ($SYNOD_DATA_DIR)";
        if let Some(file) = self.disk_activities().find_map(|activity| activity.outside) {
            return Some(format!("{REACH}, but a node wrote to {}", file.display()));
        }
        if let Some(reason) = self.disk_activities().find_map(|activity| activity.untracked) {
            return Some(format!("some unsynced changes were treated as synced: {reason}"));
        }
        self.missed_all_files().then(|| format!("{REACH}, and no node wrote there"))
    }

    fn missed_all_files(&self) -> bool {
        self.disk_activities().map(|activity| activity.writes).max() == Some(0)
    }

    /// Data that was kept elsewhere has not been tested. Only a Maelstrom node can do without files, by using services.
    pub(super) fn disk_objection(&self) -> Option<Verdict> {
        let has_files =
            !self.servers.is_empty() || self.disk_activities().any(|activity| activity.outside.is_some());
        let reason = self.disk_warning().filter(|_| has_files && self.missed_all_files())?;
        Some(Verdict::new(Validity::Unknown, reason))
    }
}
