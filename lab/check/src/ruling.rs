//! The verdict on a single requirement.
//!
//! An [`Assessment`] judges every level, and may search for a long time for levels that nobody
//! asked about. A test harness needs one answer, so a [`Ruling`] runs only the check that gives it.

use std::time::Duration;

use crate::assessment::{Assessment, Recording, Requirement, judge_session_snapshots};
use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::{self, Guarantee};
use crate::history::{ModelKind, is_transactional};
use crate::html::report_of;
use crate::transactions::{self, Judge};
use crate::verdict::{Evidence, Finding, Level, Report, Verdict};
use crate::{convergence, explain, linearizable};

/// Whether a recording meets one requirement, and why not.
///
/// ```
/// use synod_check::{assessment::Requirement, budget::Budget, formats::Reader, ruling::Ruling};
///
/// let text = r#"{"process":0,"f":"add","value":7,"start":0,"end":5}
///               {"process":1,"f":"read","value":[],"start":6,"end":9}"#;
/// let recording = Reader::default().read_all(text.as_bytes(), "set")?.remove(0);
/// let ruling = Ruling::of(&recording, Requirement::by_name("eventual").unwrap(), &Budget::default());
/// assert_eq!(ruling.holds, Some(false));
/// assert!(ruling.sentence.starts_with("not eventually consistent: the final read by process 1 lacks 7"));
/// # Ok::<(), synod_check::formats::ImportError>(())
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Ruling {
    /// Whether it holds; `None` if that is unknown, or if the requirement does not apply.
    pub holds: Option<bool>,
    /// The verdict in one sentence.
    pub sentence: String,
    /// For a violation, the lines that explain the sentence.
    pub explanation: String,
    /// For a violation, the positions of its operations in the history.
    pub operations: Vec<u32>,
    /// For a level, the report from which [`html::page`](crate::html::page) draws it.
    pub report: Option<Report>,
}

impl Ruling {
    /// Checks the requirement.
    pub fn of(recording: &Recording, requirement: Requirement, budget: &Budget<'_>) -> Ruling {
        let history = &recording.history;
        let (title, verdict) = match requirement {
            Requirement::Level(level) => {
                (level.title_in(history.model), level_verdict(recording, level, budget))
            }
            Requirement::Guarantee(guarantee) => {
                (guarantee.title(), guarantee_verdict(recording, guarantee, budget))
            }
        };
        let mut ruling = Ruling {
            holds: None,
            sentence: String::new(),
            explanation: String::new(),
            operations: Vec::new(),
            report: None,
        };
        let Some(verdict) = without_success(history).or(verdict) else {
            return Ruling {
                sentence: format!("{title} does not apply to {}", recording.read_as()),
                ..ruling
            };
        };
        if let (Verdict::Holds(_), Some(doubt)) = (&verdict, recording.doubt()) {
            return Ruling { sentence: format!("cannot decide {title}: {doubt}"), ..ruling };
        }
        ruling.holds = verdict.decided();
        match (&verdict, requirement) {
            (Verdict::Holds(_), Requirement::Level(_)) => ruling.sentence = title.to_owned(),
            (Verdict::Holds(_), Requirement::Guarantee(_)) => {
                ruling.sentence = format!("satisfies {title}")
            }
            (Verdict::Unknown(why), _) => {
                ruling.sentence = format!("cannot decide {title}: {}", why.progress)
            }
            (Verdict::Violated(evidence), _) => {
                ruling.describe_violation(recording, requirement, title, evidence);
            }
        }
        ruling
    }

    /// Fills in the sentence, explanation, operations and report for a violated requirement.
    fn describe_violation(
        &mut self,
        recording: &Recording,
        requirement: Requirement,
        title: &str,
        evidence: &Evidence,
    ) {
        let history = &recording.history;
        self.operations.clone_from(&evidence.operations);
        let explanation = match requirement {
            Requirement::Level(level) if recording.has_model() => {
                self.sentence =
                    format!("not {title}: {}", explain::headline(history, level, evidence));
                if let Some(narrowed) = explain::piece::narrowed(history, level, evidence) {
                    self.operations = narrowed.operations;
                }
                let finding = Finding {
                    level,
                    verdict: Verdict::Violated(evidence.clone()),
                    algorithm: String::new(),
                    elapsed: Duration::ZERO,
                };
                self.report = Some(report_of(history, vec![finding.clone()]));
                explain::explain(history, &finding)
            }
            _ => {
                self.sentence = format!("violates {title}: {}", evidence.reason);
                guarantees::finding::describe(history, title, evidence)
            }
        };
        // The first line repeats the sentence.
        let lines = explanation.lines().skip(1).map(|line| line.strip_prefix("  ").unwrap_or(line));
        self.explanation = lines.collect::<Vec<_>>().join("\n");
    }
}

/// The verdict on a level: by its own check if it has one, and otherwise by a whole [`Assessment`].
/// `None` if the level does not apply.
fn level_verdict(recording: &Recording, level: Level, budget: &Budget<'_>) -> Option<Verdict> {
    let history = &recording.history;
    let direct = match (level, history.model) {
        _ if !recording.has_model() => None,
        (Level::Eventual, ModelKind::Set | ModelKind::Counter) => {
            Some(convergence::check(history, &recording.final_reads))
        }
        (_, ModelKind::ListAppend | ModelKind::TxnRegister)
            if Level::TRANSACTIONS.contains(&level) =>
        {
            // Without predicates the two forbid the same cycles.
            let level = if level == Level::RepeatableRead { Level::Serializable } else { level };
            match Judge::new(history, budget).level(level) {
                // A stronger level that holds may still decide it.
                Verdict::Unknown(_) => None,
                decided => Some(decided),
            }
        }
        (Level::Linearizable, model) if !is_transactional(model) => {
            Some(linearizable::check(history, budget).0)
        }
        _ => None,
    };
    direct.or_else(|| {
        let assessment = Assessment::of(recording, budget);
        match assessment.decided(Requirement::Level(level)) {
            Some(true) => Some(Verdict::holds()),
            _ => assessment.finding(level).map(|finding| finding.verdict.clone()),
        }
    })
}

/// The same for a guarantee.
fn guarantee_verdict(
    recording: &Recording,
    guarantee: Guarantee,
    budget: &Budget<'_>,
) -> Option<Verdict> {
    let history = &recording.history;
    if guarantee == Guarantee::StrongSessionSnapshotIsolation {
        return judge_session_snapshots(recording, budget).map(|finding| finding.verdict);
    }
    if guarantee == Guarantee::ReadUncommitted
        && is_transactional(history.model)
        && recording.has_model()
    {
        return Some(
            transactions::uncommitted::judge(history, &report_of(history, Vec::new()), budget)
                .verdict,
        );
    }
    let direct = guarantees::check(recording, budget)
        .into_iter()
        .find(|finding| finding.guarantee == guarantee);
    let finding =
        direct.or_else(|| Assessment::of(recording, budget).guarantee(guarantee).cloned())?;
    Some(finding.verdict)
}
