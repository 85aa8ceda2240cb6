//! The faults of the nodes' disks: power loss, slow syncs, I/O errors, a full disk, and lost or
//! damaged files. It also tells what these faults have exercised, because a fault that reaches no
//! data proves nothing.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use synod_core::Rng;
use synod_rig::disk::{Activity, Condition, Disk, Failing};
use synod_rig::host::empty_directory;

use super::nemesis::ArmedFault;
use super::node::Stage;
use super::run::{Phase, ProgramRun, Step};
use crate::events::Kind;
use crate::outcome::{TrialVerdict, Validity, counted};
use crate::schedule::{Aim, FaultKind};

/// The range of the time that a `slow-disk` fault adds to each sync.
const SLOW_SYNC: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// While a power loss waits for a sync, syncs take long enough to be hit.
const AWAITED_SYNC: Duration = Duration::from_millis(200);

/// While a power loss waits for an acknowledgement, syncs take long enough for other writes to
/// arrive meanwhile.
const SYNC_BEFORE_ACK: Duration = Duration::from_millis(50);

/// How long a power loss lets further acknowledgements follow the first, while no sync completes.
const ACK_WINDOW: Duration = Duration::from_millis(80);

/// What the syncs and writes of a `disk-error` fault do. Each entry is equally likely.
const FAILURES: [Failing; 4] =
    [Failing::EveryOtherSync, Failing::EveryOtherSync, Failing::Syncs, Failing::SyncsAndWrites];

const REACH: &str = "disk faults reach only a node's directory ($SYNOD_DATA_DIR)";

/// What the disk faults of a run have tested.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub(super) struct DiskExercise {
    pub(super) faults: u64,
    /// The faults that delayed or failed a call, or hit a node that had stored data.
    pub(super) faults_reached: u64,
    /// The bytes that were not durable when power failed.
    pub(super) unsynced_bytes: u64,
    pub(super) lost_writes: u64,
    pub(super) failed_calls: u64,
}

impl fmt::Display for DiskExercise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} reached data",
            self.faults_reached,
            counted(self.faults, "disk fault")
        )?;
        write!(f, ", with {} at risk", counted(self.unsynced_bytes, "unsynced byte"))?;
        if self.failed_calls > 0 {
            write!(f, " and {}", counted(self.failed_calls, "failed call"))?;
        }
        Ok(())
    }
}

/// The space that a full disk has left. With some room, the error comes in the middle of the
/// program's work.
fn draw_free_bytes(rng: &mut Rng) -> u64 {
    if rng.chance(0.5) { 0 } else { 1 << rng.below(10) }
}

fn awaits_sync(armed: &ArmedFault) -> bool {
    armed.fault.kind == FaultKind::Power && armed.fault.aim == Aim::MidWrite
}

fn awaits_ack(armed: &ArmedFault) -> bool {
    armed.fault.kind == FaultKind::Power && armed.fault.aim == Aim::Ack
}

impl ProgramRun<'_> {
    /// Starts a fault that waits for this acknowledgement of an update.
    ///
    /// A group commit acknowledges several writes at once, and the first one is the most likely to
    /// be durable. So a power loss waits for the others, if there are any.
    pub(super) fn acknowledged(&mut self, node: usize) -> Step {
        // Without the other clients there would be no group.
        if self.nodes[node].power_due.is_some() || self.awaits_extra_clients() {
            return self.strike(&Aim::Ack, node, |armed| !awaits_ack(armed));
        }
        let clients = self.clients.all.iter().filter(|client| client.node == node);
        let has_updates = clients
            .filter_map(|client| client.pending.as_ref())
            .any(|pending| pending.request.is_update);
        if has_updates && !self.servers.is_empty() && self.nemesis.armed.iter().any(awaits_ack) {
            self.nodes[node].power_due = Some(self.now() + ACK_WINDOW);
            return self.update_disks();
        }
        self.strike(&Aim::Ack, node, |_| true)
    }

    /// Starts the power losses whose [`ACK_WINDOW`] has passed.
    pub(super) fn cut_power_after_acks(&mut self, now: Duration) -> Step {
        let is_starting = self.awaits_extra_clients();
        for armed in self.nemesis.armed.iter_mut().filter(|armed| awaits_ack(armed)) {
            if is_starting {
                armed.latest = armed.latest.max(now + Duration::from_secs(1));
            } else if self.nodes.iter().any(|node| node.power_due.is_some()) {
                armed.latest = armed.latest.max(now + ACK_WINDOW);
            }
        }
        for node in 0..self.nodes.len() {
            if self.nodes[node].power_due.take_if(|due| *due <= now).is_some() {
                self.strike(&Aim::Ack, node, awaits_ack)?;
            }
        }
        Ok(())
    }

    pub(super) fn disk_activity(&self, node: usize) -> Activity {
        self.nodes[node].disk.as_ref().map(Disk::activity).unwrap_or_default()
    }

    /// Gives each disk the condition that the present faults demand, and counts the calls that they
    /// affect.
    pub(super) fn update_disks(&mut self) -> Step {
        let awaited = self.busiest().filter(|_| self.nemesis.armed.iter().any(awaits_sync));
        for (number, node) in self.nodes.iter_mut().enumerate() {
            let Some(disk) = &node.disk else { continue };
            let before = std::mem::replace(&mut node.disk_activity, disk.activity());
            let serves = self
                .servers
                .get(number)
                .map_or(node.stage == Stage::Ready, |server| server.has_served);
            let is_under_load = self.phase != Phase::Startup && serves;
            let mut condition = Condition { is_under_load, ..Condition::default() };
            if let Some(slow) = self.nemesis.holding(FaultKind::SlowDisk, number) {
                let fault = &mut self.nemesis.started[slow];
                condition.sync_delay = fault.rng.clone().span(SLOW_SYNC.0, SLOW_SYNC.1);
                fault.disk_calls += node.disk_activity.syncs - before.syncs;
            } else if awaited == Some(number) {
                condition.sync_delay = AWAITED_SYNC;
            } else if !self.servers.is_empty() && self.nemesis.armed.iter().any(awaits_ack) {
                condition.sync_delay = SYNC_BEFORE_ACK;
            }
            if node.power_due.is_some() {
                condition.sync_delay += SLOW_SYNC.1;
            }
            if let Some(failing) = self.nemesis.holding(FaultKind::DiskError, number) {
                let fault = &mut self.nemesis.started[failing];
                condition.failing =
                    FAILURES[fault.rng.clone().below(FAILURES.len() as u64) as usize];
                fault.disk_calls += node.disk_activity.errors - before.errors;
            }
            if let Some(full) = self.nemesis.holding(FaultKind::DiskFull, number) {
                let fault = &mut self.nemesis.started[full];
                condition.free_bytes = Some(draw_free_bytes(&mut fault.rng.clone()));
                fault.disk_calls += node.disk_activity.errors - before.errors;
            }
            disk.set_condition(condition);
        }
        match awaited.filter(|&node| self.nodes[node].disk_activity.syncing > 0) {
            Some(node) => self.strike(&Aim::MidWrite, node, awaits_sync),
            None => Ok(()),
        }
    }

    /// Whether a node has got an I/O error since it last lost power. To exit is then a correct
    /// reaction.
    pub(super) fn had_disk_error(&self, node: usize) -> bool {
        self.disk_activity(node).errors > self.nodes[node].errors_at_boot
    }

    /// Kills a node and rolls back its unsynced changes, as an effect of the fault with this
    /// number.
    pub(super) fn cut_power(&mut self, node: usize, number: usize) -> Step {
        self.nemesis.started[number].requests += self.kill_node(node)?;
        let activity = self.disk_activity(node);
        self.nodes[node].errors_at_boot = activity.errors;
        self.switch.machines.reboot(node)?;
        let now = self.now();
        let fault = &mut self.nemesis.started[number];
        let disk = self.nodes[node].disk.as_ref().expect("a run with disk faults has disks");
        let loss = disk.lose_power(&mut fault.rng);
        let loss = loss
            .with_context(|| format!("cannot roll back the files of {}", self.nodes[node].name))?;
        fault.report.to = fault.report.to.max(now);
        fault.loss.writes += loss.writes;
        fault.loss.names += loss.names;
        fault.loss.unsynced_bytes += loss.unsynced_bytes;
        // During the first start, the files that the server sets up are what the fault tests.
        let has_files = activity.writes > 0 || loss.names > 0;
        fault.loss.had_data |= loss.had_data || (self.phase == Phase::Startup && has_files);
        loss.details.iter().for_each(|line| self.events.mark(Kind::Fault, Some(node), now, line));
        Ok(())
    }

    /// Empties the directory and the temporary directories of a node that is down. Returns the
    /// number of entries.
    pub(super) fn erase_files(&mut self, node: usize) -> anyhow::Result<u64> {
        self.switch.machines.reboot(node)?;
        let node = &self.nodes[node];
        let failure = || format!("cannot empty the directory of {}", node.name);
        // No later power loss must bring a file back.
        node.disk.iter().for_each(Disk::sync);
        empty_directory(&node.directory, &[]).with_context(failure)
    }

    /// Kills a node and empties its directory, as an effect of the fault with this number.
    pub(super) fn wipe_node(&mut self, node: usize, number: usize) -> Step {
        self.nemesis.started[number].requests += self.kill_node(node)?;
        self.nemesis.started[number].disk_calls += self.erase_files(node)?;
        Ok(())
    }

    /// Kills a node and damages one of its files, as an effect of the fault with this number.
    /// Returns the damage.
    pub(super) fn corrupt_node(&mut self, node: usize, number: usize) -> Step<Option<String>> {
        self.nemesis.started[number].requests += self.kill_node(node)?;
        let now = self.now();
        let fault = &mut self.nemesis.started[number];
        let disk = self.nodes[node].disk.as_ref().expect("a run with disk faults has disks");
        let damage = disk.corrupt(&mut fault.rng);
        let damage =
            damage.with_context(|| format!("cannot damage a file of {}", self.nodes[node].name))?;
        if let Some(damage) = &damage {
            fault.disk_calls += 1;
            self.events.mark(Kind::Fault, Some(node), now, damage);
        }
        Ok(damage)
    }

    fn disk_activities(&self) -> Vec<Activity> {
        self.nodes.iter().filter_map(|node| node.disk.as_ref()).map(Disk::activity).collect()
    }

    /// What the disk faults have tested; `None` if none has started.
    pub(super) fn disk_exercise(&self) -> Option<DiskExercise> {
        let mut exercise = DiskExercise::default();
        for fault in self.nemesis.started.iter().filter(|fault| fault.kind.is_of_disk()) {
            exercise.faults += 1;
            exercise.faults_reached += u64::from(fault.disk_calls > 0 || fault.loss.had_data);
            exercise.unsynced_bytes += fault.loss.unsynced_bytes;
            exercise.lost_writes += fault.loss.writes;
        }
        exercise.failed_calls = self.disk_activities().iter().map(|activity| activity.errors).sum();
        (exercise.faults > 0).then_some(exercise)
    }

    /// Everything that kept the disk faults from doing all their work.
    pub(super) fn disk_warnings(&self) -> Vec<String> {
        let activities = self.disk_activities();
        let mut warnings =
            Vec::from_iter(misplaced_data(&activities).or_else(|| outside_files(&activities)));
        let reasons: BTreeSet<&String> =
            activities.iter().flat_map(|activity| &activity.untracked).collect();
        for reason in reasons {
            warnings.push(format!("some unsynced changes were treated as synced: {reason}"));
        }
        warnings
    }

    /// Why the disk faults of a run prove nothing, if that is so.
    pub(super) fn disk_objection(&self) -> Option<TrialVerdict> {
        let exercise = self.disk_exercise()?;
        let activities = self.disk_activities();
        if let Some(reason) = misplaced_data(&activities) {
            // Only a Maelstrom node can do without files, by using services.
            let needs_files = !self.servers.is_empty() || outside_files(&activities).is_some();
            return needs_files.then(|| TrialVerdict::new(Validity::Unknown, reason));
        }
        let reason = "no disk fault reached the data: none delayed or failed a call, or came after a write; \
                      use a longer --time-limit, a higher --rate, or the fault power";
        (exercise.faults_reached == 0).then(|| TrialVerdict::new(Validity::Unknown, reason))
    }
}

/// Names the files outside their directories that the nodes have written.
fn outside_files(activities: &[Activity]) -> Option<String> {
    let files: BTreeSet<&PathBuf> =
        activities.iter().flat_map(|activity| &activity.outside).collect();
    let mut names: Vec<String> =
        files.iter().take(3).map(|file| file.display().to_string()).collect();
    if files.len() > names.len() {
        names.push("others".to_owned());
    }
    (!names.is_empty()).then(|| format!("{REACH}, but a node wrote to {}", names.join(", ")))
}

/// Says so if the nodes seem to keep no data in their directories. What a node writes while it
/// starts may be settings, and what it never syncs may be a log.
fn misplaced_data(activities: &[Activity]) -> Option<String> {
    let usages = || activities.iter().map(|activity| activity.under_load);
    let has_written = usages().any(|usage| usage.writes > 0);
    let has_synced = usages().any(|usage| usage.syncs > 0);
    let has_written_outside = usages().any(|usage| usage.outside_writes > 0);
    if activities.is_empty() || has_synced || (has_written && !has_written_outside) {
        return None;
    }
    let missing = if has_written { "synced a file" } else { "wrote" };
    Some(match outside_files(activities) {
        Some(outside) => {
            format!(
                "{outside}, and none {missing} in its directory during the load; store the data there"
            )
        }
        None => format!("{REACH}, and no node wrote there during the load; store the data there"),
    })
}
