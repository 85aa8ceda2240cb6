//! Measures what a run with servers has exercised. A history without concurrency satisfies every
//! isolation level, and so shows nothing.

use serde_json::json;

use super::run::ProgramRun;
use crate::outcome::{Figure, InjectedFault, TrialVerdict, Validity, counted};
use crate::workloads::Name;

/// With fewer overlapping operations than this, a run gets a warning.
const FEW_OVERLAPS: u64 = 10;

impl ProgramRun<'_> {
    /// Maelstrom's nodes keep Maelstrom's verdicts, and an echo shares no data with another.
    pub(super) fn needs_overlap(&self) -> bool {
        !self.servers.is_empty() && self.program.workload.name != Name::Echo
    }

    /// What to change so that more operations overlap.
    fn overlap_advice(&self) -> &'static str {
        if self.program.clients <= self.nodes.len() {
            "raise --concurrency, for example to 4n"
        } else if self.extra_clients.is_empty() {
            "a client process that answers one at a time cannot overlap its requests; raise client-processes in the server file"
        } else if self.extra_clients.iter().all(|client| client.retry_at.is_some()) {
            "only one client process of each node worked (see node-logs/); if the client has threads and cannot run twice, set client-processes: 1 in the server file"
        } else {
            "raise --time-limit, --rate or --concurrency, or lower --key-count"
        }
    }

    pub(super) fn overlap_objection(&self) -> Option<TrialVerdict> {
        if !self.needs_overlap() || self.overlaps.count > 0 {
            return None;
        }
        let finding = "no two successful operations on the same key overlapped, so concurrency was not tested";
        Some(TrialVerdict::new(Validity::Unknown, format!("{finding}; {}", self.overlap_advice())))
    }

    pub(super) fn overlap_warning(&self) -> Option<String> {
        let count = self.overlaps.count;
        if !self.needs_overlap() || !(1..FEW_OVERLAPS).contains(&count) {
            return None;
        }
        Some(format!(
            "only {count} operations on the same keys overlapped; {}",
            self.overlap_advice()
        ))
    }

    /// Lost transfers may cancel each other out, or hide behind those of unknown outcome.
    pub(super) fn durability_warning(&self) -> Option<String> {
        let has_disk_faults = self.trial.schedule.0.iter().any(|fault| fault.kind.is_of_disk());
        let warning = "the workload bank can miss lost transfers, because it sees only balances; use -w g-set to test durability";
        (has_disk_faults && self.program.workload.name == Name::Bank).then(|| warning.to_owned())
    }

    /// What a run with servers has exercised, as one phrase for each measure.
    pub(super) fn exercise_figure(&self, faults: &[InjectedFault]) -> Option<Figure> {
        if self.servers.is_empty() {
            return None;
        }
        let mut lines = Vec::new();
        if self.needs_overlap() {
            lines.push(format!(
                "{} overlapped on the same keys",
                counted(self.overlaps.count, "operation")
            ));
        }
        let hits = faults.iter().filter(|fault| fault.effect.is_some()).count();
        if faults.is_empty() {
            lines.push("no faults were injected".to_owned());
        } else {
            lines.push(format!("{hits} of {} hit", counted(faults.len() as u64, "fault")));
        }
        let weak = faults
            .iter()
            .filter(|fault| fault.effect.is_some() && !fault.shortcomings.is_empty())
            .count();
        if weak > 0 {
            lines.push(format!("{weak} of those tested too little"));
        }
        let disk = self.disk_exercise();
        lines.extend(disk.as_ref().map(ToString::to_string));
        let json = json!({
            "overlapping_operations": self.overlaps.count,
            "faults": faults.len(),
            "faults_hit": hits,
            "faults_hit_with_shortcomings": weak,
            "disk": disk,
        });
        Some(Figure { name: "exercised", lines, json })
    }
}
