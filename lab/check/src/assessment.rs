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
use crate::{convergence, explain, ladder, transactions};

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
            Requirement::Guarantee(guarantee) => guarantee == Guarantee::ReadUncommitted,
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
                guarantees.iter().find(|it| it.guarantee == Guarantee::ConstantTotal)
            {
                finding.verdict = total.verdict.clone();
            }
        }
        _ => {}
    }
}

impl<'a> Assessment<'a> {
    /// Checks every level and guarantee that applies.
    pub fn of(recording: &'a Recording, budget: &Budget<'_>) -> Assessment<'a> {
        let begin = budget.watcher.now();
        let history = &recording.history;
        let mut guarantees = guarantees::check(recording, budget);
        let mut report = match (&recording.workload, guarantees.first()) {
            (Workload::Log(log), Some(kafka)) => {
                ladder::of_one_verdict(history, "kafka-log", log.linearizable(history, kafka))
            }
            (Workload::Echo, Some(_)) => ladder::of_one_verdict(
                history,
                "echo",
                guarantees::replies::echo_linearizable(history),
            ),
            (Workload::UniqueIds, Some(ids)) if ids.verdict.decided() == Some(false) => {
                ladder::of_one_verdict(
                    history,
                    history.model.name(),
                    ids.as_finding(Level::Linearizable),
                )
            }
            _ => ladder::check_with_final_reads(history, &recording.final_reads, budget),
        };
        report.findings.iter_mut().for_each(|finding| amend(finding, recording, &guarantees));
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
        report.elapsed = budget.watcher.now().saturating_sub(begin);
        Assessment { recording, report, isolation, guarantees }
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
                judged.or_else(|| self.report.decided(level).filter(|_| self.recording.has_model()))
            }
            Requirement::Guarantee(guarantee) => self.guarantee(guarantee)?.verdict.decided(),
        };
        decided.filter(|holds| !holds || self.recording.doubt().is_none())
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
        match self.convergence().map(|finding| &finding.verdict) {
            Some(Verdict::Violated(evidence))
                if self.report.decided(Level::Linearizable) == Some(false) =>
            {
                format!("not linearizable, and not even eventually consistent: {}", evidence.reason)
            }
            Some(Verdict::Holds(_)) if self.report.decided(Level::Linearizable) == Some(false) => {
                format!("{}; it is eventually consistent", explain::in_brief(history, &self.report))
            }
            _ if self.report.decided(Level::Linearizable) == Some(false) => {
                explain::in_brief(history, &self.report)
            }
            _ => format!("{}{}", explain::in_brief(history, &self.report), self.exception()),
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
        match without_success(&self.recording.history) {
            Some(Verdict::Unknown(why)) if linearizable.is_some() => {
                return format!("; but {}", why.progress);
            }
            _ if linearizable.is_none()
                && self.decided(Requirement::Guarantee(Guarantee::Bank)) == Some(true) =>
            {
                return "; the bank's invariants hold".into();
            }
            _ => {}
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
        self.finding(Level::Eventual).filter(|_| applies)
    }

    /// Explains a violation with its operations: that of `required` if it is violated, otherwise
    /// that of the next level above the strongest one that holds.
    pub fn explanation(&self, required: Option<Requirement>) -> Option<String> {
        let history = &self.recording.history;
        let is_violated = |finding: &&Finding| finding.verdict.decided() == Some(false);
        let of_required = match required {
            Some(Requirement::Guarantee(guarantee)) => {
                self.guarantee(guarantee).and_then(|one| one.explain(history))
            }
            Some(Requirement::Level(level)) => self
                .finding(level)
                .filter(is_violated)
                .and_then(|finding| self.explain_level(finding)),
            None => None,
        };
        let next = || {
            if is_transactional(history.model) {
                return transactions::next(&self.report);
            }
            let strongest = self.report.strongest().unwrap_or(Level::Eventual);
            let findings = || self.report.findings.iter();
            let above =
                findings().rev().filter(|finding| finding.level < strongest).find(is_violated);
            self.convergence()
                .filter(is_violated)
                .or(above)
                .or_else(|| findings().find(is_violated))
        };
        of_required
            .or_else(|| self.explain_level(next()?))
            .or_else(|| self.guarantees.iter().find_map(|finding| finding.explain(history)))
    }

    fn explain_level(&self, finding: &Finding) -> Option<String> {
        let history = &self.recording.history;
        let Verdict::Violated(evidence) = &finding.verdict else { return None };
        let is_isolation = self.isolation.iter().any(|other| other.level == finding.level);
        Some(match self.recording.has_model() && !is_isolation {
            true => explain::explain(history, finding),
            false => guarantees::finding::describe(
                history,
                &format!("Not {}", finding.level.title()),
                evidence,
            ),
        })
    }
}
