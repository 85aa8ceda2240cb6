//! Measures what a run with `--server` has exercised. If no two operations on the same key
//! *overlap* in time, even a server without any locking passes, so the run shows nothing about
//! concurrency.
//!
//! Such a run gets an objection. [`super::overlaps`] counts the concurrent operations, and
//! [`super::disk_exercise`] does the same job for disk faults.

use serde_json::json;

use super::run::ProgramRun;
use crate::outcome::{Figure, InjectedFault, TrialVerdict, Validity, counted};
use crate::workloads::Name;

/// With fewer overlapping operations than this, a run gets a warning. The number is a rule of
/// thumb.
const FEW_OVERLAPS: u64 = 10;

impl ProgramRun<'_> {
    /// Whether the run must have overlapping operations to be valid. Only servers must: a program
    /// of `--bin` is written for the test tool Maelstrom, and gets the verdict of that tool, which
    /// has no such rule. The workload `echo` is exempt, because its requests share no data.
    pub(super) fn needs_overlap(&self) -> bool {
        !self.servers.is_empty() && self.program.workload.name != Name::Echo
    }

    /// What to change so that more operations overlap. Requests reach a server through client
    /// processes, each of which may handle only one at a time. So a node needs both several clients
    /// and several working processes. `extra_clients` are the processes after each node's first.
    fn overlap_advice(&self) -> &'static str {
        let has_too_few_clients = self.program.clients <= self.nodes.len();
        // Only a process that has failed has a time for its retry.
        let have_all_extra_clients_failed =
            self.extra_clients.iter().all(|client| client.retry_at.is_some());
        if has_too_few_clients {
            "raise --concurrency, for example to 4n"
        } else if self.extra_clients.is_empty() {
            "a client process that answers one at a time cannot overlap its requests; raise client-processes in the server file"
        } else if have_all_extra_clients_failed {
            "only one client process of each node worked (see node-logs/); if the client has threads and cannot run twice, set client-processes: 1 in the server file"
        } else {
            "raise --time-limit, --rate or --concurrency, or lower --key-count"
        }
    }

    /// Makes the verdict unknown if no operations overlapped.
    pub(super) fn overlap_objection(&self) -> Option<TrialVerdict> {
        if !self.needs_overlap() || self.overlaps.count > 0 {
            return None;
        }
        let finding = "no two successful operations on the same key overlapped, so concurrency was not tested";
        Some(TrialVerdict::new(Validity::Unknown, format!("{finding}; {}", self.overlap_advice())))
    }

    /// Warns if only a few operations overlapped. A run with none has an objection instead.
    pub(super) fn overlap_warning(&self) -> Option<String> {
        let count = self.overlaps.count;
        if !self.needs_overlap() || !(1..FEW_OVERLAPS).contains(&count) {
            return None;
        }
        let advice = self.overlap_advice();
        Some(format!("only {count} operations on the same keys overlapped; {advice}"))
    }

    /// Warns that the workload `bank` is a weak test of disk faults, because it reads only
    /// balances. Two lost transfers may cancel each other out, and a transfer of unknown outcome
    /// may explain the balance that a lost one leaves.
    pub(super) fn durability_warning(&self) -> Option<String> {
        let has_disk_faults = self.trial.schedule.0.iter().any(|fault| fault.kind.is_of_disk());
        if !has_disk_faults || self.program.workload.name != Name::Bank {
            return None;
        }
        let warning = "the workload bank can miss lost transfers, because it sees only balances; use -w g-set to test durability";
        Some(warning.to_owned())
    }

    /// The report's entry on what the run has exercised: a phrase for each measure, and the same
    /// numbers as JSON. It is `None` without servers.
    pub(super) fn exercise_figure(&self, faults: &[InjectedFault]) -> Option<Figure> {
        if self.servers.is_empty() {
            return None;
        }
        let mut lines = Vec::new();
        if self.needs_overlap() {
            let operations = counted(self.overlaps.count, "operation");
            lines.push(format!("{operations} overlapped on the same keys"));
        }

        // A fault has hit if it had any effect, such as a dropped packet.
        let hits = faults.iter().filter(|fault| fault.effect.is_some()).count();
        if faults.is_empty() {
            lines.push("no faults were injected".to_owned());
        } else {
            lines.push(format!("{hits} of {} hit", counted(faults.len() as u64, "fault")));
        }
        // A hit may still have tested too little, like a partition that ends before a failover.
        // Its `shortcomings` then say so.
        let weak_hits = faults
            .iter()
            .filter(|fault| fault.effect.is_some() && !fault.shortcomings.is_empty())
            .count();
        if weak_hits > 0 {
            lines.push(format!("{weak_hits} of those tested too little"));
        }

        let disk = self.disk_exercise();
        lines.extend(disk.as_ref().map(ToString::to_string));
        let json = json!({
            "overlapping_operations": self.overlaps.count,
            "faults": faults.len(),
            "faults_hit": hits,
            "faults_hit_with_shortcomings": weak_hits,
            "disk": disk,
        });
        Some(Figure { name: "exercised", lines, json })
    }
}
