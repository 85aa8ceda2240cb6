//! Turns the comparison of acknowledged writes and final reads into a verdict and a figure.
//!
//! No isolation level below strict serializability forbids losing a commit, so the checker alone
//! would pass a database that forgets its data. The workload's ledger therefore records the writes,
//! and its [`Audit`] compares them with the final reads.

use serde_json::json;

use super::run::ProgramRun;
use crate::outcome::{Figure, TrialVerdict, Validity, counted};
use crate::workloads::{Audit, Name};

/// Up to this many of the last writes may be late, if all nodes agree; more make the verdict
/// unknown. Some must be tolerated, because a correct store with stale reads may show a write only
/// after further writes, and none follow the load. The number is a rule of thumb: a higher one
/// would pass more replicas that are stuck.
const TOLERATED_LATE_WRITES: u64 = 50;

impl ProgramRun<'_> {
    /// Compares the writes with the final reads. All counts are 0 if the workload has no ledger.
    pub(super) fn audit(&self) -> Audit {
        self.ledger.as_ref().map(|ledger| ledger.audit(&self.program.nodes)).unwrap_or_default()
    }

    /// Judges the writes that the final reads lack. That is needed only if the checker accepts
    /// stale final reads; otherwise the checker reports those writes itself. A lost write makes the
    /// run invalid. Late writes make it unknown, or only add a warning.
    pub(super) fn durability_objection(&mut self, audit: &Audit) -> Option<TrialVerdict> {
        if !self.program.workload.allows_stale_final_reads() {
            return None;
        }
        if let Some(loss) = &audit.loss {
            let mut verdict =
                TrialVerdict::new(Validity::Invalid("durability"), format!("not durable: {loss}"));
            // `cited` holds the operations that show the loss. The loss is evident once the last of
            // them has completed.
            verdict.at = audit.cited.last().map(|read| read.completed);
            verdict.operations.clone_from(&audit.cited);
            return Some(verdict);
        }
        let name = &self.nodes[audit.lagging_node?].name;
        let problem = match audit.late {
            0 => "still differ from those of another node",
            _ => "still lack acknowledged writes",
        };
        let sentence = format!(
            "the final reads of {name} {problem}; if it may lag longer, raise --recovery-time"
        );
        // `read_back` counts the writes that all final reads have. If it is 0, the run has shown no
        // durability, however few writes are late.
        let is_slightly_behind =
            !audit.is_unsettled && audit.read_back > 0 && audit.late <= TOLERATED_LATE_WRITES;
        if self.program.args.allow_divergence || is_slightly_behind {
            self.warnings.push(sentence);
            return None;
        }
        let sentence = format!("{sentence}; to accept that, pass --allow-divergence");
        Some(TrialVerdict::new(Validity::Unknown, sentence))
    }

    /// The counts of the writes that are gone, in words; `None` if there are none. A *vanished*
    /// write was never acknowledged, but was read once, and no node has it any more.
    pub(super) fn describe_losses(&self, audit: &Audit) -> Option<String> {
        let Audit { acknowledged, lost, vanished, .. } = *audit;
        if lost + vanished == 0 {
            return None;
        }
        // The workload `bank` reads only balances. They show that some transfer is missing, but not
        // how many.
        let bound = if self.program.workload.name == Name::Bank { "at least " } else { "" };
        let mut text =
            format!("{bound}{lost} of {} lost", counted(acknowledged, "acknowledged write"));
        if vanished > 0 {
            let writes = counted(vanished, "unacknowledged write");
            text += &format!(", {writes} appeared and then vanished");
        }
        Some(text)
    }

    /// The figure `writes` of the report; `None` without a ledger. Its first line says how many
    /// writes were read back, and may be quoted in the verdict.
    pub(super) fn writes_figure(&self, audit: &Audit) -> Option<Figure> {
        self.ledger.as_ref()?;
        let Audit { acknowledged, read_back, lost, vanished, late, .. } = *audit;
        let writes = counted(acknowledged, "acknowledged write");
        let mut lines = vec![format!("{read_back} of {writes} read back")];
        lines.extend(self.describe_losses(audit));
        let json = json!({
            "acknowledged": acknowledged,
            "read_back": read_back,
            "lost": lost,
            "late": late,
            "unacknowledged_vanished": vanished,
        });
        Some(Figure { name: "writes", lines, json })
    }
}
