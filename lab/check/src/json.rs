//! The output of `--json`: one object for each history, with the verdicts first.
//!
//! Each level's name is a field of its own, `true`, `false` or `"unknown"`, next to `strongest`,
//! `algorithm` and `time_ms`; `levels` contains the details. Operations are identified by `id` and
//! `line` of the input.
//!
//! The structs in this file are the schema. Scripts depend on the names and the order of their
//! fields.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::explain;
use crate::history::{Datum, History, Skipped, Warning, is_transactional};
use crate::transactions::Anomaly;
use crate::verdict::{Edge, Evidence, Finding, KeyReport, Property, Report, Staleness, Verdict};

/// How many operations of a piece of evidence are listed; the rest is counted.
const EVIDENCE_LISTED_MAX: usize = 100;

/// `true`, `false` or `"unknown"`.
#[derive(Serialize)]
#[serde(untagged)]
enum Truth {
    Known(bool),
    Unknown(&'static str),
}

impl Truth {
    fn new(decided: Option<bool>) -> Truth {
        match decided {
            Some(holds) => Truth::Known(holds),
            None => Truth::Unknown("unknown"),
        }
    }

    fn of(verdict: &Verdict) -> Truth {
        Truth::new(verdict.decided())
    }

    /// The verdict on a level among `findings`. A level without a finding is unknown.
    fn of_level(findings: &[Finding], level: Property) -> Truth {
        let finding = findings.iter().find(|finding| finding.property == level);
        Truth::new(finding.and_then(|finding| finding.verdict.decided()))
    }
}

/// The fields of the levels, with which a line begins.
#[derive(Serialize)]
struct ReportObject<'a> {
    name: &'a str,
    format: &'a str,
    model: &'a str,
    operations: usize,
    processes: usize,
    linearizable: Truth,
    sequential: Truth,
    /// Causal convergence.
    ccv: Truth,
    /// Causal memory.
    cm: Truth,
    /// Weak causal consistency.
    cc: Truth,
    /// Pipelined memory.
    pram: Truth,
    read_your_writes: Truth,
    monotonic_reads: Truth,
    monotonic_writes: Truth,
    writes_follow_reads: Truth,
    eventual: Truth,
    /// The isolation levels, if the operations are transactions.
    #[serde(flatten)]
    transactions: Option<TransactionLevels>,
    /// The first level that holds in the order from strong to weak, or "none". Another level may
    /// hold that this one does not imply, so there is also `strongest_all`.
    strongest: &'static str,
    /// Every level that holds and is not implied by another that holds.
    strongest_all: Vec<&'static str>,
    /// The algorithm that judged linearizability.
    algorithm: &'a str,
    time_ms: f64,
    levels: Vec<LevelObject<'a>>,
    /// The verdicts on single keys, worst first; empty unless several keys were judged separately.
    keys: Vec<KeyObject>,
    /// The verdicts on etcd's watches and leases. Only a history that has those gets the field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    watch: Vec<WatchObject<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    staleness: Option<StalenessObject<'a>>,
    warnings: Vec<WarningObject<'a>>,
    /// The kind of object that the operations were taken to be about, in words.
    read_as: String,
    /// The number of operations of unknown outcome.
    unanswered: usize,
}

/// The top-level object.
#[derive(Serialize)]
struct LineObject<'a> {
    #[serde(flatten)]
    report: ReportObject<'a>,
    /// The isolation levels, if each read or write of a register was also judged as a transaction
    /// of a single access. `report.transactions` is then `None`, so no field appears twice.
    #[serde(flatten)]
    single_access: Option<TransactionLevels>,
    /// Each guarantee that applies, by its name.
    #[serde(flatten)]
    guarantees: BTreeMap<&'static str, Truth>,
    /// The initial value of the registers, if nobody declared it: a number, or `null` for nil.
    #[serde(skip_serializing_if = "Option::is_none")]
    assumed_initial: Option<serde_json::Value>,
    /// The numbers of the input's entries that are no operations.
    skipped: Skipped,
}

/// The verdicts on transactions, under the names that are usual for isolation levels.
#[derive(Serialize)]
struct TransactionLevels {
    /// Linearizability under its name for transactions.
    strict_serializable: Truth,
    serializable: Truth,
    snapshot_isolation: Truth,
    repeatable_read: Truth,
    causal: Truth,
    read_atomic: Truth,
    read_committed: Truth,
}

/// An entry of `levels`: the details of the verdict on a level or a guarantee.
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

/// The proof of a violation.
#[derive(Serialize)]
struct EvidenceObject<'a> {
    /// The pattern that was found, in the checker's words.
    reason: &'a str,
    /// The violation in the terms of this history. For a guarantee it equals `reason`.
    sentence: String,
    /// Whether the operations of the evidence violate the level without the rest of the history.
    sufficient: bool,
    /// The name of the anomaly of transactions, if `reason` names one.
    #[serde(skip_serializing_if = "Option::is_none")]
    anomaly: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The first `EVIDENCE_LISTED_MAX` operations of the evidence.
    operations: Vec<OperationObject>,
    /// The number of operations in the evidence, including those that are not listed.
    count: usize,
    /// Unlike `operations`, it is listed in full, so it may name operations that are not listed
    /// there. It is empty if the violation is not about an order.
    cycle: Vec<EdgeObject>,
}

#[derive(Serialize)]
struct OperationObject {
    id: u64,
    /// The line of the input that invoked the operation, from 1; 0 if the input has no lines.
    line: u32,
    process: String,
}

/// One constraint in a cycle of constraints that no order can satisfy: `before` must precede
/// `after`. It names the two operations by their `id`. `why` is the name of a variant of `Why`,
/// such as "RealTime".
#[derive(Serialize)]
struct EdgeObject {
    before: u64,
    after: u64,
    why: String,
}

/// Why a verdict is unknown: the limit that was reached, and how far the check got.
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
    guarantee: String,
    holds: Truth,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

/// How many reads returned a current value, and how many an overwritten one. Ages are in the
/// history's ticks. `oldest` is the largest age, and `histogram` has pairs of an upper bound on
/// ages and a count.
#[derive(Serialize)]
struct StalenessObject<'a> {
    fresh: u64,
    stale: u64,
    oldest: i64,
    histogram: &'a [(i64, u64)],
}

/// An oddity of the input. `line` and `message` describe the first of its `count` occurrences.
#[derive(Serialize)]
struct WarningObject<'a> {
    kind: &'static str,
    line: u32,
    message: &'a str,
    count: u64,
}

/// The report as one line of JSON, without a line break at its end.
pub fn line(history: &History, report: &Report) -> String {
    let mut ladder = report_object(history, report);
    let further = report.isolation.iter().chain(&report.guarantees);
    ladder.levels.extend(further.map(|finding| level_object(history, finding)));
    // The findings on single accesses are in two lists: linearizability is among the levels, and
    // the isolation levels are in `isolation`. `Report::decided` searches both.
    let holds = |level| Truth::new(report.decided(level));
    let by_name = |finding: &Finding| (finding.property.name(), Truth::of(&finding.verdict));
    to_line(&LineObject {
        report: ladder,
        single_access: (!report.isolation.is_empty()).then(|| transaction_levels(holds)),
        guarantees: report.guarantees.iter().map(by_name).collect(),
        assumed_initial: history.assumed_initial().map(number_or_null),
        skipped: history.skipped,
    })
}

fn to_line(object: &impl Serialize) -> String {
    // Serializing strings, numbers and lists of them cannot fail.
    serde_json::to_string(object).unwrap_or_default()
}

/// The JSON for an assumed initial value. The importers assume only 0 or nil.
fn number_or_null(datum: &Datum) -> serde_json::Value {
    match datum {
        Datum::Int(number) => (*number).into(),
        _ => serde_json::Value::Null,
    }
}

fn transaction_levels(holds: impl Fn(Property) -> Truth) -> TransactionLevels {
    TransactionLevels {
        strict_serializable: holds(Property::Linearizable),
        serializable: holds(Property::Serializable),
        snapshot_isolation: holds(Property::SnapshotIsolation),
        repeatable_read: holds(Property::RepeatableRead),
        causal: holds(Property::Causal),
        read_atomic: holds(Property::ReadAtomic),
        read_committed: holds(Property::ReadCommitted),
    }
}

fn report_object<'a>(history: &History, report: &'a Report) -> ReportObject<'a> {
    let holds = |level| Truth::of_level(&report.findings, level);
    // A Kafka-style log is only stored as transactions, and has no isolation levels.
    let has_transactions = is_transactional(history.model) && history.has_model();
    let transactions = has_transactions.then(|| transaction_levels(holds));
    ReportObject {
        name: &report.name,
        format: report.format,
        model: report.model,
        operations: report.operations,
        processes: history.processes.len(),
        linearizable: holds(Property::Linearizable),
        sequential: holds(Property::Sequential),
        ccv: holds(Property::CausalConvergence),
        cm: holds(Property::CausalMemory),
        cc: holds(Property::Causal),
        pram: holds(Property::Pram),
        read_your_writes: holds(Property::ReadYourWrites),
        monotonic_reads: holds(Property::MonotonicReads),
        monotonic_writes: holds(Property::MonotonicWrites),
        writes_follow_reads: holds(Property::WritesFollowReads),
        eventual: holds(Property::Eventual),
        transactions,
        strongest: name_or_none(report.strongest()),
        strongest_all: report.maximal().into_iter().map(Property::name).collect(),
        algorithm: report
            .finding(Property::Linearizable)
            .map_or("none", |finding| &finding.algorithm),
        time_ms: milliseconds(report.elapsed),
        levels: report.findings.iter().map(|finding| level_object(history, finding)).collect(),
        keys: report.keys.iter().map(|key| key_object(history, key)).collect(),
        watch: report.watch.iter().map(watch_object).collect(),
        staleness: report.staleness.as_ref().map(staleness_object),
        warnings: report.warnings.iter().map(warning_object).collect(),
        read_as: history.read_as(),
        unanswered: history.unanswered(),
    }
}

fn name_or_none(level: Option<Property>) -> &'static str {
    level.map_or("none", Property::name)
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// The entry of `levels` for a level or a guarantee.
fn level_object<'a>(history: &History, finding: &'a Finding) -> LevelObject<'a> {
    let Finding { property, verdict, algorithm, elapsed } = finding;
    let mut object = LevelObject {
        level: property.name(),
        holds: Truth::of(verdict),
        algorithm,
        time_ms: milliseconds(*elapsed),
        evidence: None,
        unknown: None,
    };
    match verdict {
        Verdict::Holds(_) => {}
        Verdict::Violated(evidence) => {
            let level = property.is_level().then_some(*property);
            object.evidence = Some(evidence_object(history, level, evidence));
        }
        Verdict::Unknown(why) => {
            object.unknown =
                Some(UnknownObject { limit: why.limit.name(), progress: &why.progress });
        }
    }
    object
}

/// `level` is the violated level, or `None` for the evidence against a guarantee.
fn evidence_object<'a>(
    history: &History,
    level: Option<Property>,
    evidence: &'a Evidence,
) -> EvidenceObject<'a> {
    let sentence = match level {
        Some(level) => explain::headline(history, level, evidence),
        None => evidence.reason.clone(),
    };
    let listed = evidence.operations.iter().take(EVIDENCE_LISTED_MAX);
    EvidenceObject {
        reason: &evidence.reason,
        sentence,
        sufficient: evidence.sufficient,
        anomaly: Anomaly::of(&evidence.reason).map(Anomaly::name),
        key: evidence.key.map(|key| history.key(key).to_string()),
        operations: listed.map(|&position| operation_object(history, position)).collect(),
        count: evidence.operations.len(),
        cycle: evidence.cycle.iter().map(|edge| edge_object(history, edge)).collect(),
    }
}

fn operation_object(history: &History, position: u32) -> OperationObject {
    let operation = &history.operations[position as usize];
    let process = history.process(operation.process).to_string();
    OperationObject { id: operation.id, line: operation.line, process }
}

fn edge_object(history: &History, edge: &Edge) -> EdgeObject {
    EdgeObject {
        before: history.operations[edge.before as usize].id,
        after: history.operations[edge.after as usize].id,
        why: format!("{:?}", edge.why),
    }
}

fn key_object(history: &History, report: &KeyReport) -> KeyObject {
    KeyObject {
        key: history.key(report.key).to_string(),
        operations: report.operations,
        strongest: name_or_none(report.strongest()),
        linearizable: Truth::of_level(&report.findings, Property::Linearizable),
    }
}

fn watch_object(finding: &Finding) -> WatchObject<'_> {
    let reason = match &finding.verdict {
        Verdict::Violated(evidence) => Some(&*evidence.reason),
        _ => None,
    };
    WatchObject {
        guarantee: finding.property.name().replace('_', "-"),
        holds: Truth::of(&finding.verdict),
        reason,
    }
}

fn warning_object(warning: &Warning) -> WarningObject<'_> {
    WarningObject {
        kind: warning.kind.name(),
        line: warning.line,
        message: &warning.message,
        count: warning.count,
    }
}

fn staleness_object(staleness: &Staleness) -> StalenessObject<'_> {
    StalenessObject {
        fresh: staleness.fresh,
        stale: staleness.stale,
        oldest: staleness.oldest,
        histogram: &staleness.histogram,
    }
}
