//! The complete verdict on a recorded workload: its consistency levels, and the [`Guarantee`]s that
//! apply to it.
//!
//! [`ladder::check`] judges a [`History`] by its model. An input can say more than that: which
//! reads are final, that its single operations were transactions, or that it is a workload without
//! a model, such as a Kafka-style log. A [`Recording`] keeps this, and an [`Assessment`] uses it.
//!
//! ```
//! use synod_check::assessment::{Assessment, Requirement};
//! use synod_check::{budget::Budget, formats::Reader};
//!
//! let text = r#"{"process":0,"f":"generate","value":"a1","start":0,"end":5}
//!               {"process":1,"f":"generate","value":"a1","start":6,"end":9}"#;
//! let recording = Reader::default().read_all(text.as_bytes(), "ids")?.remove(0);
//! let assessment = Assessment::of(&recording, &Budget::default());
//! assert_eq!(assessment.decided(Requirement::by_name("unique-ids").unwrap()), Some(false));
//! assert_eq!(assessment.summary(), r#"not linearizable: process 0 and process 1 both generated the ID "a1""#);
//! # Ok::<(), synod_check::formats::ImportError>(())
//! ```

use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::{self, Guarantee, GuaranteeFinding};
use crate::history::{History, ModelKind, is_transactional};
pub use crate::recording::Recording;
use crate::recording::Workload;
use crate::verdict::{Finding, Level, Report, Verdict};
use crate::{convergence, doubts, explain, ladder, transactions};

/// Something that a history can be required to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A consistency level.
    Level(Level),
    /// Another guarantee.
    Guarantee(Guarantee),
}

impl Requirement {
    /// The level or guarantee of that name; dashes and underscores are alike.
    pub fn by_name(name: &str) -> Option<Requirement> {
        Level::by_name(name)
            .map(Requirement::Level)
            .or_else(|| Guarantee::by_name(name).map(Requirement::Guarantee))
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Requirement::Level(level) => level.name(),
            Requirement::Guarantee(guarantee) => guarantee.name(),
        }
    }

    /// Whether only transactions are judged by it.
    pub fn is_isolation_level(self) -> bool {
        match self {
            Requirement::Level(level) => !Level::ALL.contains(&level),
            Requirement::Guarantee(guarantee) => matches!(
                guarantee,
                Guarantee::ReadUncommitted | Guarantee::StrongSessionSnapshotIsolation
            ),
        }
    }
}

/// All verdicts on a recording.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Assessment<'a> {
    /// What was judged.
    pub recording: &'a Recording,
    /// The consistency levels.
    pub report: Report,
    /// For transactions of one access: the isolation levels, which `report` lacks because it judges
    /// them as registers.
    pub isolation: Vec<Finding>,
    /// The guarantees that apply to this workload.
    pub guarantees: Vec<GuaranteeFinding>,
}

/// Corrects a finding of the ladder by what only the recording knows.
fn amend(finding: &mut Finding, recording: &Recording, guarantees: &[GuaranteeFinding]) {
    match finding.verdict.decided() {
        // A stronger level says nothing about updates that no read came after.
        Some(true)
            if finding.level == Level::Eventual
                && matches!(recording.workload, Workload::Model) =>
        {
            if let Some(unknown) =
                convergence::without_final_read(&recording.history, &recording.final_reads)
            {
                finding.verdict = unknown;
                finding.algorithm = convergence::ALGORITHM.into();
            }
        }
        // Where totals differ, the declared one says which read is wrong.
        Some(false)
            if recording.total.is_some()
                && guarantees::balances::wrong_total(&recording.history).is_some() =>
        {
            if let Some(total) =
                guarantees.iter().find(|found| found.guarantee == Guarantee::ConstantTotal)
            {
                finding.verdict = total.verdict.clone();
            }
        }
        _ => {}
    }
}

/// The consistency levels. A log, an echo, and IDs with a duplicate are judged only for
/// linearizability, by their own rules; all other workloads go through the [`ladder`].
fn judge_levels(
    recording: &Recording,
    guarantees: &[GuaranteeFinding],
    budget: &Budget<'_>,
) -> Report {
    let history = &recording.history;
    match (&recording.workload, guarantees.first()) {
        (Workload::Log(log), Some(kafka)) => {
            ladder::of_one_verdict(history, "kafka-log", log.linearizable(history, kafka))
        }
        (Workload::Echo, Some(_)) => {
            ladder::of_one_verdict(history, "echo", guarantees::replies::echo_linearizable(history))
        }
        (Workload::UniqueIds, Some(ids)) if ids.verdict.decided() == Some(false) => {
            ladder::of_one_verdict(
                history,
                history.model.name(),
                ids.as_finding(Level::Linearizable),
            )
        }
        _ => ladder::check_with_final_reads(history, &recording.final_reads, budget),
    }
}

/// The finding on strong session snapshot isolation, if the recording has transactions on lists or
/// registers.
pub(crate) fn judge_session_snapshots(
    recording: &Recording,
    budget: &Budget<'_>,
) -> Option<GuaranteeFinding> {
    let history = &recording.history;
    if !recording.has_model()
        || !matches!(history.model, ModelKind::ListAppend | ModelKind::TxnRegister)
    {
        return None;
    }
    let guarantee = Guarantee::StrongSessionSnapshotIsolation;
    let check = |history: &History| transactions::session_snapshot_isolation(history, budget);
    Some(GuaranteeFinding::of(guarantee, transactions::ALGORITHM, history, budget, check))
}

impl<'a> Assessment<'a> {
    /// Checks every level and guarantee that applies.
    pub fn of(recording: &'a Recording, budget: &Budget<'_>) -> Assessment<'a> {
        let begin = budget.watcher.now();
        let history = &recording.history;
        let mut guarantees = guarantees::check(recording, budget);
        let mut report = judge_levels(recording, &guarantees, budget);
        for finding in &mut report.findings {
            amend(finding, recording, &guarantees);
        }
        let mut isolation = Vec::new();
        if matches!(recording.workload, Workload::SingleAccess) {
            let (findings, uncommitted) = transactions::single::judge(history, &report, budget);
            isolation = findings;
            guarantees.push(uncommitted);
        } else if is_transactional(history.model) && recording.has_model() {
            guarantees.insert(0, transactions::uncommitted::judge(history, &report, budget));
        } else if history.model == ModelKind::Set && guarantees.is_empty() {
            let check = |history: &History| convergence::no_lost_adds(history, &report);
            guarantees.push(GuaranteeFinding::of(
                Guarantee::NoLostAdds,
                "last read",
                history,
                budget,
                check,
            ));
        }
        report.warnings.extend(doubts::few_successes(history));
        report.elapsed = budget.watcher.now().saturating_sub(begin);
        Assessment { recording, report, isolation, guarantees }
    }

    /// Also checks a guarantee that [`Assessment::of`] leaves out because it needs a search of its
    /// own. Only strong session snapshot isolation does; other guarantees change nothing.
    pub fn include(&mut self, guarantee: Guarantee, budget: &Budget<'_>) {
        if guarantee == Guarantee::StrongSessionSnapshotIsolation
            && self.guarantee(guarantee).is_none()
        {
            self.guarantees.extend(judge_session_snapshots(self.recording, budget));
        }
    }

    /// The finding on a level.
    pub fn finding(&self, level: Level) -> Option<&Finding> {
        self.report.findings.iter().chain(&self.isolation).find(|finding| finding.level == level)
    }

    /// The finding on a guarantee; `None` if it does not apply to this workload.
    pub fn guarantee(&self, guarantee: Guarantee) -> Option<&GuaranteeFinding> {
        self.guarantees.iter().find(|finding| finding.guarantee == guarantee)
    }

    /// Whether a requirement holds; `None` if that is unknown, if it does not apply to this
    /// workload, or if the history shows too little: no read or no write succeeded, or a reply does
    /// not match its call.
    pub fn decided(&self, requirement: Requirement) -> Option<bool> {
        if without_success(&self.recording.history).is_some() {
            return None;
        }
        let decided = match requirement {
            Requirement::Level(Level::Eventual) if let Some(finding) = self.convergence() => {
                finding.verdict.decided()
            }
            Requirement::Level(level) => {
                let judged = self.finding(level).and_then(|finding| finding.verdict.decided());
                if judged.is_none() && self.recording.has_model() {
                    self.report.decided(level)
                } else {
                    judged
                }
            }
            Requirement::Guarantee(guarantee) => self.guarantee(guarantee)?.verdict.decided(),
        };
        // A history that shows too little can refute a requirement, but cannot confirm it.
        if decided == Some(true) && self.recording.doubt().is_some() {
            return None;
        }
        decided
    }

    /// The verdict in one sentence.
    pub fn summary(&self) -> String {
        let history = &self.recording.history;
        if !self.recording.has_model()
            && let Some(finding) = self.finding(Level::Linearizable)
        {
            return match &finding.verdict {
                Verdict::Holds(_) => format!("linearizable{}", self.exception()),
                Verdict::Violated(evidence) => format!("not linearizable: {}", evidence.reason),
                Verdict::Unknown(why) => {
                    format!("whether it is linearizable is unknown: {}", why.progress)
                }
            };
        }
        let brief = || explain::in_brief(history, &self.report);
        if self.report.decided(Level::Linearizable) != Some(false) {
            return format!("{}{}", brief(), self.exception());
        }
        match self.convergence().map(|finding| &finding.verdict) {
            Some(Verdict::Violated(evidence)) => {
                format!("not linearizable, and not even eventually consistent: {}", evidence.reason)
            }
            Some(Verdict::Holds(_)) => format!("{}; it is eventually consistent", brief()),
            _ => brief(),
        }
    }

    /// Why the history shows too little for any requirement to count as met, such as "none of the 5
    /// reads succeeded".
    pub fn caveat(&self) -> Option<String> {
        match without_success(&self.recording.history) {
            Some(Verdict::Unknown(why)) => Some(why.progress),
            _ => self.recording.doubt(),
        }
    }

    /// What the levels alone would hide, as the end of a sentence that reports no violation so far.
    fn exception(&self) -> String {
        let linearizable = self.report.decided(Level::Linearizable);
        if linearizable.is_some()
            && let Some(Verdict::Unknown(why)) = without_success(&self.recording.history)
        {
            return format!("; but {}", why.progress);
        }
        if linearizable.is_none()
            && self.decided(Requirement::Guarantee(Guarantee::Bank)) == Some(true)
        {
            return "; the bank's invariants hold".into();
        }
        let reason = self.guarantees.iter().find_map(|finding| match &finding.verdict {
            Verdict::Violated(evidence) => Some(&evidence.reason),
            _ => None,
        });
        reason
            .cloned()
            .or_else(|| self.recording.doubt())
            .map_or(String::new(), |reason| format!("; but {reason}"))
    }

    /// The finding on the final reads of a set or a counter.
    fn convergence(&self) -> Option<&Finding> {
        let applies = matches!(self.recording.history.model, ModelKind::Set | ModelKind::Counter);
        if applies { self.finding(Level::Eventual) } else { None }
    }

    /// Explains a violation with its operations: that of `required` if it is violated, otherwise
    /// that of the next level above the strongest one that holds.
    pub fn explanation(&self, required: Option<Requirement>) -> Option<String> {
        let history = &self.recording.history;
        let of_required = match required {
            Some(Requirement::Guarantee(guarantee)) => {
                self.guarantee(guarantee).and_then(|one| one.explain(history))
            }
            Some(Requirement::Level(level)) => {
                self.finding(level).and_then(|finding| self.explain_level(finding))
            }
            None => None,
        };
        of_required
            .or_else(|| self.explain_level(self.next_violation()?))
            .or_else(|| self.guarantees.iter().find_map(|finding| finding.explain(history)))
    }

    /// The violation to explain if none was asked for: final reads that have not converged, or else
    /// the nearest violated level above the strongest level that holds.
    fn next_violation(&self) -> Option<&Finding> {
        if is_transactional(self.recording.history.model) {
            return transactions::next(&self.report);
        }
        let is_violated = |finding: &&Finding| finding.verdict.decided() == Some(false);
        if let Some(divergence) = self.convergence().filter(is_violated) {
            return Some(divergence);
        }
        let strongest = self.report.strongest().unwrap_or(Level::Eventual);
        let violations = || self.report.findings.iter().filter(is_violated);
        violations().rfind(|finding| finding.level < strongest).or_else(|| violations().next())
    }

    /// Explains a finding; `None` unless it is a violation.
    fn explain_level(&self, finding: &Finding) -> Option<String> {
        let history = &self.recording.history;
        let Verdict::Violated(evidence) = &finding.verdict else { return None };
        let is_isolation = self.isolation.iter().any(|other| other.level == finding.level);
        if self.recording.has_model() && !is_isolation {
            return Some(explain::explain(history, finding));
        }
        let title = format!("Not {}", finding.level.title());
        Some(guarantees::finding::describe(history, &title, evidence))
    }
}
