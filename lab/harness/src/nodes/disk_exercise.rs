//! Tells what the disk faults of a run have exercised. [`super::disks`] injects these faults.
//!
//! A fault that reaches no data proves nothing. A server that keeps its data outside its node's
//! directory, for example, survives every power loss. Such a run gets an objection.
//!
//! Each node's directory is on a simulated disk, whose `Activity` counts the node's system calls.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use synod_rig::disk::{Activity, Disk};

use super::run::ProgramRun;
use crate::outcome::{TrialVerdict, Validity, counted};

/// The start of each message about files that the faults cannot reach.
const REACH: &str = "disk faults reach only a node's directory ($SYNOD_DATA_DIR)";

/// How many files outside the nodes' directories a message names.
const NAMED_FILES: usize = 3;

/// What the disk faults of a run have tested.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub(super) struct DiskExercise {
    pub(super) faults: u64,
    /// The faults that delayed or failed a call, or hit a node that had stored data.
    pub(super) faults_reached: u64,
    /// The bytes that were not durable when power failed.
    pub(super) unsynced_bytes: u64,
    /// The unsynced writes that power losses rolled back.
    pub(super) lost_writes: u64,
    /// The system calls that got an injected error.
    pub(super) failed_calls: u64,
}

impl fmt::Display for DiskExercise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults = counted(self.faults, "disk fault");
        write!(f, "{} of {faults} reached data", self.faults_reached)?;
        write!(f, ", with {} at risk", counted(self.unsynced_bytes, "unsynced byte"))?;
        if self.failed_calls > 0 {
            write!(f, " and {}", counted(self.failed_calls, "failed call"))?;
        }
        Ok(())
    }
}

impl ProgramRun<'_> {
    fn disk_activities(&self) -> Vec<Activity> {
        self.nodes.iter().filter_map(|node| node.disk.as_ref()).map(Disk::activity).collect()
    }

    /// What the disk faults have tested; `None` if none has started.
    pub(super) fn disk_exercise(&self) -> Option<DiskExercise> {
        let mut exercise = DiskExercise::default();
        for fault in self.nemesis.started.iter().filter(|fault| fault.kind.is_of_disk()) {
            exercise.faults += 1;
            // `disk_calls` counts the calls that the fault has delayed or failed, and the files
            // that it has removed or damaged. A power loss sets `had_data` instead, if the node had
            // stored data. It need not roll anything back, because a correct node may have synced
            // everything.
            let has_reached_data = fault.disk_calls > 0 || fault.loss.had_data;
            exercise.faults_reached += u64::from(has_reached_data);
            exercise.unsynced_bytes += fault.loss.unsynced_bytes;
            exercise.lost_writes += fault.loss.writes;
        }
        if exercise.faults == 0 {
            return None;
        }
        // `disk_calls` mixes errors with delays and files, so the errors are taken from the disks.
        exercise.failed_calls = self.disk_activities().iter().map(|activity| activity.errors).sum();
        Some(exercise)
    }

    /// Everything that kept the disk faults from doing all their work.
    pub(super) fn disk_warnings(&self) -> Vec<String> {
        let activities = self.disk_activities();
        let mut warnings = Vec::new();
        // Files outside the nodes' directories get one warning at most. The message about misplaced
        // data names them already, so they get their own message only without it.
        warnings.extend(misplaced_data(&activities).or_else(|| outside_files(&activities)));
        // A disk lists the reasons why it could not track some changes, which a power loss then
        // cannot roll back. Several nodes may give the same reason.
        let reasons: BTreeSet<&String> =
            activities.iter().flat_map(|activity| &activity.untracked).collect();
        for reason in reasons {
            warnings.push(format!("some unsynced changes were treated as synced: {reason}"));
        }
        warnings
    }

    /// Why the disk faults of a run prove nothing, if that is so. Either the nodes keep their data
    /// where the faults cannot reach it, or no fault came at a time when it could hit data.
    pub(super) fn disk_objection(&self) -> Option<TrialVerdict> {
        let exercise = self.disk_exercise()?;
        let activities = self.disk_activities();
        if let Some(reason) = misplaced_data(&activities) {
            // A program of `--bin` that writes no file at all may keep its data in a key-value
            // store that the test provides, such as `lin-kv`. That is no mistake, and gets only a
            // warning. A server has no such store, and so must use files.
            let may_use_service = self.servers.is_empty() && outside_files(&activities).is_none();
            if may_use_service {
                return None;
            }
            return Some(TrialVerdict::new(Validity::Unknown, reason));
        }
        if exercise.faults_reached > 0 {
            return None;
        }
        let reason = "no disk fault reached the data: none delayed or failed a call, or came after a write; \
                      use a longer --time-limit, a higher --rate, or the fault power";
        Some(TrialVerdict::new(Validity::Unknown, reason))
    }
}

/// A message that names the files that the nodes have written outside their directories, if any.
fn outside_files(activities: &[Activity]) -> Option<String> {
    let files: BTreeSet<&PathBuf> =
        activities.iter().flat_map(|activity| &activity.outside).collect();
    if files.is_empty() {
        return None;
    }
    let mut names: Vec<String> =
        files.iter().take(NAMED_FILES).map(|file| file.display().to_string()).collect();
    if files.len() > names.len() {
        names.push("others".to_owned());
    }
    Some(format!("{REACH}, but a node wrote to {}", names.join(", ")))
}

/// A message if the nodes seem to keep no data in their directories. Only calls during the load
/// count, because what a node writes while it starts may be settings.
fn misplaced_data(activities: &[Activity]) -> Option<String> {
    let has_written = activities.iter().any(|disk| disk.under_load.writes > 0);
    let has_synced = activities.iter().any(|disk| disk.under_load.syncs > 0);
    let has_written_outside = activities.iter().any(|disk| disk.under_load.outside_writes > 0);
    // A file that is never synced may be only a log. It counts as data only if no node writes
    // outside its directory, where the real data might be.
    let has_data_inside = has_synced || (has_written && !has_written_outside);
    // A run without disk faults has no simulated disks, and may keep its data anywhere.
    if activities.is_empty() || has_data_inside {
        return None;
    }
    // Here the nodes have either written nothing inside, or have written both inside and outside
    // without a sync. The second case always has outside files to name.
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
