//! The output of `--json`: one object for each history, with the verdicts first.
//!
//! Each level's name is a field of its own, `true`, `false` or `"unknown"`, next to `strongest`,
//! `algorithm` and `time_ms`; `levels` contains the details. Operations are identified by `id` and
//! `line` of the input. The order of fields is fixed; what an [`Assessment`] adds to a report comes
//! last, also in `levels`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::assessment::{Assessment, Requirement};
use crate::explain;
use crate::guarantees::GuaranteeFinding;
use crate::history::{Datum, History};
use crate::reading;
use crate::transactions::{Anomaly, is_transactional};
use crate::verdict::{Evidence, Finding, KeyReport, Level, Report, Staleness, Verdict};
use crate::watch::WatchFinding;

/// How many operations of a piece of evidence are listed; the rest is counted.
const EVIDENCE_LISTED_MAX: usize = 100;

/// `true`, `false` or `"unknown"`.
#[derive(Serialize)]
#[serde(untagged)]
enum Truth {
    Known(bool),
    Unknown(&'static str),
}

fn truth(verdict: &Verdict) -> Truth {
    verdict.decided().map_or(Truth::Unknown("unknown"), Truth::Known)
}

#[derive(Serialize)]
struct Object<'a> {
    name: &'a str,
    format: &'a str,
    model: &'a str,
    operations: usize,
    processes: usize,
    linearizable: Truth,
    sequential: Truth,
    ccv: Truth,
    cm: Truth,
    cc: Truth,
    pram: Truth,
    read_your_writes: Truth,
    monotonic_reads: Truth,
    monotonic_writes: Truth,
    writes_follow_reads: Truth,
    eventual: Truth,
    #[serde(flatten)]
    transactions: Option<TransactionLevels>,
    strongest: &'static str,
    strongest_all: Vec<&'static str>,
    algorithm: &'a str,
    time_ms: f64,
    levels: Vec<LevelObject<'a>>,
    keys: Vec<KeyObject>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    watch: Vec<WatchObject<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    staleness: Option<StalenessObject<'a>>,
    warnings: Vec<WarningObject<'a>>,
    read_as: String,
    unanswered: usize,
}

/// A report with the additions of an assessment.
#[derive(Serialize)]
struct AssessmentObject<'a> {
    #[serde(flatten)]
    report: Object<'a>,
    #[serde(flatten)]
    single_access: Option<TransactionLevels>,
    /// Each guarantee that applies, by its name.
    #[serde(flatten)]
    guarantees: BTreeMap<&'static str, Truth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    assumed_initial: Option<serde_json::Value>,
}

/// The levels that only transactions have.
#[derive(Serialize)]
struct TransactionLevels {
    strict_serializable: Truth,
    serializable: Truth,
    snapshot_isolation: Truth,
    repeatable_read: Truth,
    causal: Truth,
    read_atomic: Truth,
    read_committed: Truth,
}

#[derive(Serialize)]
struct LevelObject<'a> {
    level: &'static str,
    holds: Truth,
    algorithm: &'a str,
    time_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    evidence: Option<EvidenceObject<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown: Option<UnknownObject<'a>>,
}

#[derive(Serialize)]
struct EvidenceObject<'a> {
    reason: &'a str,
    sentence: String,
    sufficient: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    anomaly: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    operations: Vec<OperationObject>,
    count: usize,
    cycle: Vec<EdgeObject>,
}

#[derive(Serialize)]
struct OperationObject {
    id: u64,
    line: u32,
    process: String,
}

#[derive(Serialize)]
struct EdgeObject {
    before: u64,
    after: u64,
    why: String,
}

#[derive(Serialize)]
struct UnknownObject<'a> {
    limit: &'static str,
    progress: &'a str,
}

#[derive(Serialize)]
struct KeyObject {
    key: String,
    operations: usize,
    strongest: &'static str,
    linearizable: Truth,
}

#[derive(Serialize)]
struct WatchObject<'a> {
    guarantee: &'static str,
    holds: Truth,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

#[derive(Serialize)]
struct StalenessObject<'a> {
    fresh: u64,
    stale: u64,
    oldest: i64,
    histogram: &'a [(i64, u64)],
}

#[derive(Serialize)]
struct WarningObject<'a> {
    kind: &'static str,
    line: u32,
    message: &'a str,
    count: u64,
}

/// The report as one line of JSON.
pub fn line(history: &History, report: &Report) -> String {
    // Serialising strings, numbers and lists of them cannot fail.
    serde_json::to_string(&object(history, report)).unwrap_or_default()
}

/// The assessment as one line of JSON: the fields of [`line()`], followed by its own.
pub fn assessment_line(assessment: &Assessment<'_>) -> String {
    let Assessment { recording, report, isolation, guarantees } = assessment;
    let history = &recording.history;
    let mut report = Object { read_as: recording.read_as(), ..object(history, report) };
    report.transactions.take_if(|_| !recording.has_model());
    report.levels.extend(isolation.iter().map(|finding| level(history, finding)));
    report.levels.extend(guarantees.iter().map(|finding| guarantee(history, finding)));
    let holds = |level| {
        assessment
            .decided(Requirement::Level(level))
            .map_or(Truth::Unknown("unknown"), Truth::Known)
    };
    let named = |finding: &GuaranteeFinding| (finding.guarantee.name(), truth(&finding.verdict));
    let object = AssessmentObject {
        report,
        single_access: (!isolation.is_empty()).then(|| transaction_levels(holds)),
        guarantees: guarantees.iter().map(named).collect(),
        assumed_initial: recording.assumed_initial().map(|initial| match initial {
            Datum::Int(number) => (*number).into(),
            _ => serde_json::Value::Null,
        }),
    };
    serde_json::to_string(&object).unwrap_or_default()
}

fn transaction_levels(holds: impl Fn(Level) -> Truth) -> TransactionLevels {
    TransactionLevels {
        strict_serializable: holds(Level::Linearizable),
        serializable: holds(Level::Serializable),
        snapshot_isolation: holds(Level::SnapshotIsolation),
        repeatable_read: holds(Level::RepeatableRead),
        causal: holds(Level::Causal),
        read_atomic: holds(Level::ReadAtomic),
        read_committed: holds(Level::ReadCommitted),
    }
}

fn object<'a>(history: &History, report: &'a Report) -> Object<'a> {
    let holds = |level| {
        report.finding(level).map_or(Truth::Unknown("unknown"), |finding| truth(&finding.verdict))
    };
    Object {
        name: &report.name,
        format: report.format,
        model: report.model,
        operations: report.operations,
        processes: history.processes.len(),
        linearizable: holds(Level::Linearizable),
        sequential: holds(Level::Sequential),
        ccv: holds(Level::CausalConvergence),
        cm: holds(Level::CausalMemory),
        cc: holds(Level::Causal),
        pram: holds(Level::Pram),
        read_your_writes: holds(Level::ReadYourWrites),
        monotonic_reads: holds(Level::MonotonicReads),
        monotonic_writes: holds(Level::MonotonicWrites),
        writes_follow_reads: holds(Level::WritesFollowReads),
        eventual: holds(Level::Eventual),
        transactions: is_transactional(history.model).then(|| transaction_levels(holds)),
        strongest: name(report.strongest()),
        strongest_all: report.maximal().into_iter().map(Level::name).collect(),
        algorithm: report.finding(Level::Linearizable).map_or("none", |finding| &finding.algorithm),
        time_ms: report.elapsed.as_secs_f64() * 1e3,
        levels: report.findings.iter().map(|finding| level(history, finding)).collect(),
        keys: report.keys.iter().map(|report| key(history, report)).collect(),
        watch: report.watch.iter().map(watch).collect(),
        staleness: report.staleness.as_ref().map(staleness),
        warnings: report
            .warnings
            .iter()
            .map(|warning| WarningObject {
                kind: warning.kind.name(),
                line: warning.line,
                message: &warning.message,
                count: warning.count,
            })
            .collect(),
        read_as: reading::read_as(history),
        unanswered: reading::unanswered(history),
    }
}

fn name(level: Option<Level>) -> &'static str {
    level.map_or("none", Level::name)
}

fn level<'a>(history: &History, finding: &'a Finding) -> LevelObject<'a> {
    judged(history, finding.level.name(), &finding.verdict, &finding.algorithm, finding.elapsed)
}

fn guarantee<'a>(history: &History, finding: &'a GuaranteeFinding) -> LevelObject<'a> {
    judged(history, finding.guarantee.name(), &finding.verdict, finding.algorithm, finding.elapsed)
}

fn judged<'a>(
    history: &History,
    level: &'static str,
    verdict: &'a Verdict,
    algorithm: &'a str,
    elapsed: Duration,
) -> LevelObject<'a> {
    let (evidence, unknown) = match verdict {
        Verdict::Holds(_) => (None, None),
        Verdict::Violated(found) => (Some(evidence(history, Level::by_name(level), found)), None),
        Verdict::Unknown(exhausted) => (
            None,
            Some(UnknownObject { limit: exhausted.limit.name(), progress: &exhausted.progress }),
        ),
    };
    LevelObject {
        level,
        holds: truth(verdict),
        algorithm,
        time_ms: elapsed.as_secs_f64() * 1e3,
        evidence,
        unknown,
    }
}

fn evidence<'a>(
    history: &History,
    level: Option<Level>,
    evidence: &'a Evidence,
) -> EvidenceObject<'a> {
    let id = |i: u32| history.operations[i as usize].id;
    EvidenceObject {
        reason: &evidence.reason,
        sentence: level.map_or_else(
            || evidence.reason.clone(),
            |level| explain::headline(history, level, evidence),
        ),
        sufficient: evidence.sufficient,
        anomaly: Anomaly::of(&evidence.reason).map(Anomaly::name),
        key: evidence.key.map(|key| history.key(key).to_string()),
        operations: evidence
            .operations
            .iter()
            .take(EVIDENCE_LISTED_MAX)
            .map(|&i| {
                let operation = &history.operations[i as usize];
                let process = history.process(operation.process).to_string();
                OperationObject { id: operation.id, line: operation.line, process }
            })
            .collect(),
        count: evidence.operations.len(),
        cycle: evidence
            .cycle
            .iter()
            .map(|edge| EdgeObject {
                before: id(edge.before),
                after: id(edge.after),
                why: format!("{:?}", edge.why),
            })
            .collect(),
    }
}

fn key(history: &History, report: &KeyReport) -> KeyObject {
    let linearizable = report.findings.iter().find(|finding| finding.level == Level::Linearizable);
    KeyObject {
        key: history.key(report.key).to_string(),
        operations: report.operations,
        strongest: name(report.strongest()),
        linearizable: linearizable
            .map_or(Truth::Unknown("unknown"), |finding| truth(&finding.verdict)),
    }
}

fn watch(finding: &WatchFinding) -> WatchObject<'_> {
    let reason = match &finding.verdict {
        Verdict::Violated(evidence) => Some(&*evidence.reason),
        _ => None,
    };
    WatchObject { guarantee: finding.guarantee, holds: truth(&finding.verdict), reason }
}

fn staleness(staleness: &Staleness) -> StalenessObject<'_> {
    StalenessObject {
        fresh: staleness.fresh,
        stale: staleness.stale,
        oldest: staleness.oldest,
        histogram: &staleness.histogram,
    }
}
