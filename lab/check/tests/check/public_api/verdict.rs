//! The public items of the modules `verdict` and `budget` in release 0.3.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use synod_check::budget::{Budget, Limit, Nobody, Watcher};
use synod_check::history::{Key, ModelKind, Warning};
use synod_check::verdict::{
    Edge, Evidence, Exhausted, Finding, KeyReport, Level, Report, Staleness, Verdict, WatchFinding,
    Why, Witness,
};
use synod_check::{budget, verdict};

use super::AutoTraits;

const _: usize = verdict::KEYS_LISTED_MAX;

fn level_variants(value: Level) {
    match value {
        Level::Linearizable
        | Level::Sequential
        | Level::Serializable
        | Level::SnapshotIsolation
        | Level::RepeatableRead
        | Level::CausalConvergence
        | Level::CausalMemory
        | Level::Causal
        | Level::ReadAtomic
        | Level::ReadCommitted
        | Level::Pram
        | Level::ReadYourWrites
        | Level::MonotonicReads
        | Level::MonotonicWrites
        | Level::WritesFollowReads
        | Level::Eventual => {}
    }
}

fn level_traits(
    value: Level,
) -> impl Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + AutoTraits {
    value
}

fn level_methods() {
    let _: [Level; 8] = Level::TRANSACTIONS;
    let _: [Level; 11] = Level::ALL;
    let _: fn(Level) -> &'static str = Level::name;
    let _: fn(&str) -> Option<Level> = Level::by_name;
    let _: fn(Level) -> &'static str = Level::title;
    let _: fn(Level, ModelKind) -> &'static str = Level::title_in;
    let _: fn(Level, Level) -> bool = Level::implies;
}

fn verdict_variants(value: Verdict) {
    match value {
        Verdict::Holds(..) | Verdict::Violated(..) | Verdict::Unknown(..) => {}
    }
    let _: fn(Witness) -> Verdict = Verdict::Holds;
    let _: fn(Evidence) -> Verdict = Verdict::Violated;
    let _: fn(Exhausted) -> Verdict = Verdict::Unknown;
}

fn verdict_traits(value: Verdict) -> impl Clone + Debug + AutoTraits {
    value
}

fn verdict_methods() {
    let _: fn() -> Verdict = Verdict::holds;
    let _: fn(&Verdict) -> Option<bool> = Verdict::decided;
}

fn witness_fields(order: Vec<u32>) -> Witness {
    Witness { order }
}

fn witness_traits(value: Witness) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn evidence_fields(
    operations: Vec<u32>,
    cycle: Vec<Edge>,
    reason: String,
    key: Option<Key>,
    sufficient: bool,
) -> Evidence {
    Evidence { operations, cycle, reason, key, sufficient }
}

fn evidence_traits(value: Evidence) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn edge_fields(before: u32, after: u32, why: Why) -> Edge {
    Edge { before, after, why }
}

fn edge_traits(value: Edge) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn why_variants(value: Why) {
    match value {
        Why::RealTime
        | Why::Session
        | Why::ReadsFrom
        | Why::Overwrites
        | Why::WriteOrder
        | Why::Revision
        | Why::Causality => {}
    }
}

fn why_traits(value: Why) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn exhausted_fields(limit: Limit, progress: String) -> Exhausted {
    Exhausted { limit, progress }
}

fn exhausted_traits(value: Exhausted) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn finding_fields(level: Level, verdict: Verdict, algorithm: String, elapsed: Duration) -> Finding {
    Finding { level, verdict, algorithm, elapsed }
}

fn finding_traits(value: Finding) -> impl Clone + Debug + AutoTraits {
    value
}

fn watch_finding_fields(guarantee: &'static str, verdict: Verdict) -> WatchFinding {
    WatchFinding { guarantee, verdict }
}

fn watch_finding_traits(value: WatchFinding) -> impl Clone + Debug + AutoTraits {
    value
}

fn key_report_fields(key: Key, operations: usize, findings: Vec<Finding>) -> KeyReport {
    KeyReport { key, operations, findings }
}

fn key_report_traits(value: KeyReport) -> impl Clone + Debug + AutoTraits {
    value
}

fn key_report_methods() {
    let _: fn(&KeyReport) -> Option<Level> = KeyReport::strongest;
}

fn report_fields(
    name: String,
    format: &'static str,
    model: &'static str,
    operations: usize,
    findings: Vec<Finding>,
    keys: Vec<KeyReport>,
    watch: Vec<WatchFinding>,
    staleness: Option<Staleness>,
    warnings: Vec<Warning>,
    elapsed: Duration,
) -> Report {
    Report { name, format, model, operations, findings, keys, watch, staleness, warnings, elapsed }
}

fn report_traits(value: Report) -> impl Clone + Debug + AutoTraits {
    value
}

fn report_methods() {
    let _: fn(&Report, Level) -> Option<&Finding> = Report::finding;
    let _: fn(&Report, Level) -> Option<bool> = Report::decided;
    let _: fn(&Report) -> Option<Level> = Report::strongest;
    let _: fn(&Report) -> Vec<Level> = Report::maximal;
}

fn staleness_fields(fresh: u64, stale: u64, histogram: Vec<(i64, u64)>, oldest: i64) -> Staleness {
    Staleness { fresh, stale, histogram, oldest }
}

fn staleness_traits(
    value: Staleness,
) -> impl Clone + Debug + Default + PartialEq + Eq + AutoTraits {
    value
}

const _: u64 = budget::STEPS_BETWEEN_LOOKS;

fn nobody_fields() -> Nobody {
    Nobody
}

fn nobody_traits(value: Nobody) -> impl Watcher + AutoTraits {
    value
}

fn limit_variants(value: Limit) {
    match value {
        Limit::Steps
        | Limit::Memory
        | Limit::Time
        | Limit::Cancelled
        | Limit::NoSharedClock
        | Limit::AmbiguousReads
        | Limit::Unsupported => {}
    }
}

fn limit_traits(value: Limit) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn limit_methods() {
    let _: fn(Limit) -> &'static str = Limit::name;
}

fn budget_fields<'a>(
    steps_max: u64,
    memory_max: usize,
    deadline: Option<Duration>,
    threads: usize,
    watcher: &'a dyn Watcher,
) -> Budget<'a> {
    Budget { steps_max, memory_max, deadline, threads, watcher }
}

fn budget_traits(value: Budget<'_>) -> impl Clone + Copy + Send + Sync + Unpin {
    value
}

fn budget_is_default(value: Budget<'static>) -> impl Default {
    value
}

fn budget_methods<'a>() {
    let _: fn(&Budget<'a>, u64, usize) -> Option<Limit> = Budget::over;
}
