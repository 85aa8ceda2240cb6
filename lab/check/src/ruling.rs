//! The verdict on a single *requirement*: a consistency level, or a guarantee of a workload.
//!
//! An [`Assessment`] judges every level, and may search for a long time for levels that nobody
//! asked about. A test harness needs one answer, so a [`Ruling`] runs only the check that gives it.
//! If the requirement has no check of its own, the ruling falls back on a whole assessment.
//!
//! Two workloads have no model: an echo service and a Kafka-style log. Their operations are stored
//! like those of a model, but only for display, so a check by the model must first ask `has_model`.

use std::time::Duration;

use crate::assessment::{Assessment, Recording, Requirement, judge_session_snapshots};
use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::{self, Guarantee};
use crate::history::{History, ModelKind, is_transactional};
use crate::html::report_of;
use crate::transactions::{self, Judge};
use crate::verdict::{Evidence, Finding, Level, Report, Verdict};
use crate::{convergence, explain, linearizable, watch};

/// Whether a recording meets one requirement, and why not.
///
/// ```
/// use synod_check::{assessment::Requirement, budget::Budget, formats::Reader, ruling::Ruling};
///
/// let text = r#"{"process":0,"f":"add","value":7,"start":0,"end":5}
///               {"process":1,"f":"read","value":[],"start":6,"end":9}"#;
/// let recording = Reader::default().read_all(text.as_bytes(), "set")?.remove(0);
/// let eventual = Requirement::by_name("eventual").unwrap();
/// let ruling = Ruling::of(&recording, eventual, &Budget::default());
/// assert_eq!(ruling.holds, Some(false));
/// let beginning = "not eventually consistent: the final read by process 1 lacks 7";
/// assert!(ruling.sentence.starts_with(beginning));
/// # Ok::<(), synod_check::formats::ImportError>(())
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Ruling {
    /// Whether the requirement is met; `None` if that is unknown, or if it does not apply.
    pub holds: Option<bool>,
    /// The verdict in one sentence.
    pub sentence: String,
    /// For a violation, the lines that explain the sentence.
    pub explanation: String,
    /// For a violation, the positions of its operations in the history.
    pub operations: Vec<u32>,
    /// For a violated level, the report from which [`html::page`](crate::html::page) draws it. It
    /// is `None` if the workload has no model.
    pub report: Option<Report>,
}

impl Ruling {
    /// Checks one requirement. A history in which nothing succeeded meets no requirement: the
    /// ruling is then unknown.
    pub fn of(recording: &Recording, requirement: Requirement, budget: &Budget<'_>) -> Ruling {
        let history = &recording.history;
        let title = match requirement {
            Requirement::Level(level) => level.title_in(history.model),
            Requirement::Guarantee(guarantee) => guarantee.title(),
        };
        let verdict = match requirement {
            Requirement::Level(level) => level_verdict(recording, level, budget),
            Requirement::Guarantee(guarantee) => guarantee_verdict(recording, guarantee, budget),
        };
        // A dead store would pass every check. So if no operation succeeded, the unknown verdict of
        // `without_success` replaces `verdict`. If both are `None`, the requirement does not apply.
        let Some(verdict) = without_success(history).or(verdict) else {
            return Ruling::new(None, format!("{title} does not apply to {}", recording.read_as()));
        };
        match (verdict, requirement) {
            (Verdict::Unknown(why), _) => {
                Ruling::new(None, format!("cannot decide {title}: {}", why.progress))
            }
            // A history that shows too little can refute a requirement, but cannot confirm it. For
            // example, a store that refused all writes had nothing to lose.
            (Verdict::Holds(_), _) if let Some(doubt) = recording.doubt() => {
                Ruling::new(None, format!("cannot decide {title}: {doubt}"))
            }
            (Verdict::Holds(_), Requirement::Level(_)) => Ruling::new(Some(true), title.to_owned()),
            (Verdict::Holds(_), Requirement::Guarantee(_)) => {
                Ruling::new(Some(true), format!("satisfies {title}"))
            }
            // Only a model has the terms in which `explain` describes a violated level.
            (Verdict::Violated(evidence), Requirement::Level(level)) if recording.has_model() => {
                Ruling::violated_level(history, level, title, &evidence, budget)
            }
            (Verdict::Violated(evidence), _) => Ruling::violated_rule(history, title, &evidence),
        }
    }

    /// A ruling that consists of one sentence.
    fn new(holds: Option<bool>, sentence: String) -> Ruling {
        Ruling { holds, sentence, explanation: String::new(), operations: Vec::new(), report: None }
    }

    /// The ruling on a violated level, explained in the terms of the history's model.
    fn violated_level(
        history: &History,
        level: Level,
        title: &str,
        evidence: &Evidence,
        budget: &Budget<'_>,
    ) -> Ruling {
        let sentence = format!("not {title}: {}", explain::headline(history, level, evidence));
        // Evidence against linearizability may be a long stretch of the history. Prefer a small
        // piece that shows the violation by itself, if there is one.
        let operations = match explain::piece::narrowed_within(history, level, evidence, budget) {
            Some(narrowed) => narrowed.operations,
            None => evidence.operations.clone(),
        };
        // `explain` and the report take a finding. A ruling keeps neither algorithm nor duration.
        let finding = Finding {
            level,
            verdict: Verdict::Violated(evidence.clone()),
            algorithm: String::new(),
            elapsed: Duration::ZERO,
        };
        Ruling {
            holds: Some(false),
            sentence,
            explanation: without_heading(&explain::explain_within(history, &finding, budget)),
            operations,
            report: Some(report_of(history, vec![finding])),
        }
    }

    /// The ruling on a violated guarantee, or on a level of a workload without a model, such as a
    /// Kafka-style log. The evidence has its own sentence.
    fn violated_rule(history: &History, title: &str, evidence: &Evidence) -> Ruling {
        Ruling {
            holds: Some(false),
            sentence: format!("violates {title}: {}", evidence.reason),
            explanation: without_heading(&guarantees::finding::describe(history, title, evidence)),
            operations: evidence.operations.clone(),
            report: None,
        }
    }
}

/// Removes the first line of an explanation, which repeats the ruling's sentence, and the
/// indentation of the lines under it.
fn without_heading(explanation: &str) -> String {
    let lines = explanation.lines().skip(1).map(|line| line.strip_prefix("  ").unwrap_or(line));
    lines.collect::<Vec<_>>().join("\n")
}

/// The verdict on a level: by its own check if it has one, and otherwise by a whole [`Assessment`].
/// `None` if the level does not apply.
fn level_verdict(recording: &Recording, level: Level, budget: &Budget<'_>) -> Option<Verdict> {
    if let Some(verdict) = check_level_alone(recording, level, budget) {
        return Some(verdict);
    }
    let assessment = Assessment::of(recording, budget);
    // A finding is the assessment's verdict on one level. A level may hold without having one,
    // because a stronger level implies it. In all other cases the finding is needed, for its
    // evidence or for the reason why the verdict is unknown.
    if assessment.decided(Requirement::Level(level)) == Some(true) {
        return Some(Verdict::holds());
    }
    Some(assessment.finding(level)?.verdict.clone())
}

/// Checks a level without the others. `None` means that a whole [`Assessment`] is needed.
fn check_level_alone(recording: &Recording, level: Level, budget: &Budget<'_>) -> Option<Verdict> {
    // The checks below need a model. Only the assessment knows the rules of the other workloads.
    if !recording.has_model() {
        return None;
    }
    let history = &recording.history;
    match (level, history.model) {
        // Sets and counters have a direct check. For other models the assessment decides, which may
        // first have to convert the history to plain registers.
        (Level::Eventual, ModelKind::Set | ModelKind::Counter) => {
            Some(convergence::check(history, &recording.final_reads))
        }
        (_, ModelKind::ListAppend | ModelKind::TxnRegister)
            if Level::TRANSACTIONS.contains(&level) =>
        {
            // Repeatable read differs from serializability only for reads by a predicate, such as a
            // `WHERE` clause. These transactions name their keys, so the two agree.
            let level = if level == Level::RepeatableRead { Level::Serializable } else { level };
            match Judge::new(history, budget).level(level) {
                // The assessment may still find that a stronger level holds, and so this one too.
                Verdict::Unknown(_) => None,
                decided => Some(decided),
            }
        }
        // The guard excludes the bank, the only model of transactions that the previous arm leaves.
        // A bank has a checker of its own, which the assessment runs.
        (Level::Linearizable, model) if !is_transactional(model) => {
            let (verdict, _algorithm) = linearizable::check(history, budget);
            Some(watch::with_arrivals(history, verdict, || watch::check_within(history, budget)))
        }
        _ => None,
    }
}

/// The verdict on a guarantee: by its own check if it has one, and otherwise by a whole
/// [`Assessment`]. `None` if the guarantee does not apply.
fn guarantee_verdict(
    recording: &Recording,
    guarantee: Guarantee,
    budget: &Budget<'_>,
) -> Option<Verdict> {
    let history = &recording.history;
    // This guarantee needs a search of its own, so `Assessment::of` would leave it out.
    if guarantee == Guarantee::StrongSessionSnapshotIsolation {
        return Some(judge_session_snapshots(recording, budget)?.verdict);
    }
    // `guarantees::check` leaves out read uncommitted, because it may follow from a level. Judging
    // it directly spares the checks of all levels.
    let has_transactions = is_transactional(history.model) && recording.has_model();
    if guarantee == Guarantee::ReadUncommitted && has_transactions {
        // No level has been judged, so none can imply the verdict.
        let no_findings = report_of(history, Vec::new());
        return Some(transactions::uncommitted::judge(history, &no_findings, budget).verdict);
    }
    // A workload's own guarantees, such as a bank's constant total, need no verdict on a level.
    for finding in guarantees::check(recording, budget) {
        if finding.guarantee == guarantee {
            return Some(finding.verdict);
        }
    }
    // The remaining guarantees, such as that a set loses no add, use the verdicts on the levels.
    let mut assessment = Assessment::of(recording, budget);
    assessment.include(guarantee, budget);
    Some(assessment.guarantee(guarantee)?.verdict.clone())
}
