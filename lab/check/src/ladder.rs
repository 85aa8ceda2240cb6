//! Checks every level of a history, and finds the strongest one that holds, for the whole and key
//! by key.
//!
//! Linearizability comes first, since it implies all others; if it fails, the causal levels, which
//! are polynomial and whose violation refutes sequential consistency with smaller evidence; then
//! sequential consistency. Implied verdicts are filled in and marked as such ("implied by
//! sequential").

use std::time::Duration;

use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::balances;
use crate::history::{Call, Clock, History, Key, ModelKind, Time, Warning, WarningKind};
use crate::html::report_of;
use crate::linearizable::revisions::{self, Binds};
use crate::linearizable::{self, PartVerdict};
use crate::registers::{self, Registers};
use crate::sort;
use crate::transactions::{self, Judge, is_transactional};
use crate::verdict::{
    Exhausted, Finding, KEYS_LISTED_MAX, KeyReport, Level, Limit, Report, Verdict,
};
use crate::{causal, eventual, reading, sequential, watch};

/// Keys with more operations in all than this are judged for linearizability alone, not for every
/// level.
const KEY_LEVELS_OPERATIONS_MAX: usize = 200_000;

/// Checks every level of a history.
///
/// ```
/// use synod_check::{budget::Budget, formats, ladder, verdict::Level};
///
/// let text = r#"
/// {"process":0,"f":"write","key":"x","value":4,"start":0,"end":10}
/// {"process":1,"f":"read","key":"x","value":null,"start":20,"end":30}
/// "#;
/// let history = formats::read_all(text.as_bytes(), "stale", &formats::Options::default()).unwrap().remove(0);
/// let report = ladder::check(&history, &Budget::default());
/// assert_eq!(report.finding(Level::Linearizable).unwrap().verdict.decided(), Some(false));
/// assert_eq!(report.strongest(), Some(Level::Sequential));
/// ```
pub fn check(history: &History, budget: &Budget<'_>) -> Report {
    check_with_final_reads(history, &[], budget)
}

/// The same, with the invocation times of the reads that are marked as final.
pub(crate) fn check_with_final_reads(
    history: &History,
    marked: &[Time],
    budget: &Budget<'_>,
) -> Report {
    let begin = budget.watcher.now();
    // Without a successful operation, unanswered ones leave every level unknown. But if every
    // operation failed, nothing happened, and every level holds. Knossos says the same.
    if let Some(verdict) = without_success(history)
        && reading::unanswered(history) > 0
    {
        let levels: &[Level] =
            if is_transactional(history.model) { &Level::TRANSACTIONS } else { &Level::ALL };
        let unknown = |&level| Finding {
            level,
            verdict: verdict.clone(),
            algorithm: "none".into(),
            elapsed: Duration::ZERO,
        };
        return report_of(history, levels.iter().map(unknown).collect());
    }
    if is_transactional(history.model) {
        return of_transactions(history, budget);
    }
    let mut ladder = Ladder { budget, findings: Vec::new() };
    let (verdict, algorithm, parts) = linearizable::check_parts(history, budget);
    ladder.record(Level::Linearizable, verdict, algorithm, begin);
    ladder.judge_weaker(history);
    let begin_eventual = budget.watcher.now();
    let registers = registers::of(history);
    let judged = registers.as_ref().map_or(history, |registers| &registers.history);
    let (mut verdict, algorithm, staleness) = match history.model {
        // It is implied, and only registers have staleness.
        ModelKind::Set | ModelKind::Counter if ladder.decided(Level::Eventual).is_some() => {
            (Verdict::holds(), String::new(), None)
        }
        _ => eventual::check_with_final_reads(judged, marked),
    };
    if let Some(registers) = &registers {
        translate_from_registers(&mut verdict, registers);
    }
    if ladder.decided(Level::Eventual).is_none() {
        ladder.record(Level::Eventual, verdict, algorithm, begin_eventual);
    }
    Report {
        keys: key_reports(history, parts, budget),
        watch: watch::check(history),
        staleness,
        elapsed: budget.watcher.now().saturating_sub(begin),
        ..report_of(history, ladder.finish())
    }
}

/// The report on a workload that is only judged for linearizability.
pub(crate) fn of_one_verdict(
    history: &History,
    model: &'static str,
    linearizable: Finding,
) -> Report {
    let ladder = Ladder { budget: &Budget::default(), findings: vec![linearizable] };
    Report { model, ..report_of(history, ladder.finish()) }
}

/// Judges the levels of transactions, strong to weak.
///
/// A level that holds decides all levels that it implies. The few transactions that violate a level
/// are tried on the next level, which they may violate as well.
fn of_transactions(history: &History, budget: &Budget<'_>) -> Report {
    let begin = budget.watcher.now();
    let mut ladder = Ladder { budget, findings: Vec::new() };
    let mut judge = (history.model != ModelKind::Bank).then(|| Judge::new(history, budget));
    for level in Level::TRANSACTIONS {
        if ladder.decided(level).is_some() {
            continue;
        }
        let since = if ladder.findings.is_empty() { begin } else { budget.watcher.now() };
        let serializable =
            ladder.findings.iter().find(|finding| finding.level == Level::Serializable);
        if let (Level::RepeatableRead, Some(same)) = (level, serializable) {
            // Where there are no predicates the two forbid the same cycles.
            let verdict = same.verdict.clone();
            ladder.record_among(
                &Level::TRANSACTIONS,
                level,
                verdict,
                "as serializable".into(),
                since,
            );
            continue;
        }
        let (mut verdict, mut algorithm) = match &mut judge {
            Some(judge) => (judge.level(level), transactions::ALGORITHM.to_string()),
            None => transactions::bank::judge(history, level, budget),
        };
        if level == Level::Linearizable && judge.is_some() && search_may_decide(history, &verdict) {
            let all: Vec<u32> = (0..history.operations.len() as u32).collect();
            verdict = linearizable::search_part(history, &all, budget);
            algorithm =
                "wing-gong-lowe (the reads do not determine the order of some writes)".into();
        }
        ladder.record_among(&Level::TRANSACTIONS, level, verdict, algorithm, since);
    }
    // One order for all, in which sessions are kept, is every level of single operations too.
    let is_total_order = |finding: &Finding| {
        finding.level <= Level::Sequential && finding.verdict.decided() == Some(true)
    };
    if ladder.findings.iter().any(is_total_order) {
        ladder.imply(&Level::ALL);
    }
    let mut report = report_of(history, ladder.into_sorted());
    if history.model == ModelKind::Bank
        && let Some(overdraft) = balances::negative_balance(history)
    {
        let line = history.operations[overdraft.operations[0] as usize].line;
        let message =
            format!("{}; the levels allow overdrafts, --require bank does not", overdraft.reason);
        report.warnings.push(Warning { kind: WarningKind::Assumption, line, message, count: 1 });
    }
    Report { elapsed: budget.watcher.now().saturating_sub(begin), ..report }
}

/// Whether the search for a linearization may decide what the check of dependencies left unknown.
/// The search does not need to know which write each read saw.
fn search_may_decide(history: &History, verdict: &Verdict) -> bool {
    let Verdict::Unknown(why) = verdict else { return false };
    matches!(why.limit, Limit::AmbiguousReads | Limit::Steps)
        && history.operations.iter().all(|operation| matches!(operation.call, Call::Txn(_)))
}

/// The findings so far. Each new verdict also decides the levels that follow from it, so that
/// those need no check of their own.
struct Ladder<'a, 'b> {
    budget: &'a Budget<'b>,
    findings: Vec<Finding>,
}

impl Ladder<'_, '_> {
    /// Notes the verdict on a level of single operations, whose check began at `since`.
    fn record(&mut self, level: Level, verdict: Verdict, algorithm: String, since: Duration) {
        self.record_among(&Level::ALL, level, verdict, algorithm, since);
    }

    /// Notes a verdict, and what it implies for the levels that a history is judged by.
    fn record_among(
        &mut self,
        levels: &[Level],
        level: Level,
        verdict: Verdict,
        algorithm: String,
        since: Duration,
    ) {
        let elapsed = self.budget.watcher.now().saturating_sub(since);
        self.findings.push(Finding { level, verdict, algorithm, elapsed });
        self.imply(levels);
    }

    /// Whether a level holds; `None` if it has not been judged, or is unknown.
    fn decided(&self, level: Level) -> Option<bool> {
        self.findings
            .iter()
            .find(|finding| finding.level == level)
            .and_then(|finding| finding.verdict.decided())
    }

    /// Fills in what follows from what is known: down from what holds, up from what is violated.
    fn imply(&mut self, levels: &[Level]) {
        for &level in levels {
            if self.decided(level).is_some() {
                continue;
            }
            let from = self.findings.iter().find_map(|known| match &known.verdict {
                Verdict::Holds(_) if known.level.implies(level) => {
                    Some((Verdict::holds(), format!("implied by {}", known.level.name())))
                }
                Verdict::Violated(evidence) if level.implies(known.level) => Some((
                    Verdict::Violated(evidence.clone()),
                    format!("implied by {}", known.level.name()),
                )),
                _ => None,
            });
            if let Some((verdict, algorithm)) = from {
                // This may replace an unknown verdict; the time spent on that still counts.
                let elapsed = self
                    .findings
                    .iter()
                    .find(|finding| finding.level == level)
                    .map(|finding| finding.elapsed);
                self.findings.retain(|finding| finding.level != level);
                self.findings.push(Finding {
                    level,
                    verdict,
                    algorithm,
                    elapsed: elapsed.unwrap_or_default(),
                });
            }
        }
    }

    /// The causal levels and sequential consistency, where they do not follow.
    fn judge_weaker(&mut self, history: &History) {
        let registers = registers::of(history);
        let judged = registers.as_ref().map_or(history, |registers| &registers.history);
        if causal::LEVELS.iter().any(|level| self.decided(*level).is_none()) {
            let begin = self.budget.watcher.now();
            for (level, mut verdict, algorithm) in causal::check(judged, self.budget) {
                if self.decided(level).is_none() {
                    if let Some(registers) = &registers {
                        translate_from_registers(&mut verdict, registers);
                    }
                    // One pass judges them all: the time is booked on the first.
                    self.record(level, verdict, algorithm, begin);
                }
            }
        }
        if self.decided(Level::Sequential).is_none() {
            let begin = self.budget.watcher.now();
            let (verdict, algorithm) = self.sequential(history, registers.as_ref());
            self.record(Level::Sequential, verdict, algorithm, begin);
        }
    }

    /// Judges sequential consistency, and names the algorithm. An etcd history is ordered by its
    /// revisions if it has them, and is otherwise judged as `registers`.
    fn sequential(&self, history: &History, registers: Option<&Registers>) -> (Verdict, String) {
        let Some(registers) = registers else { return sequential::check(history, self.budget) };
        let all: Vec<u32> = (0..history.operations.len() as u32).collect();
        if let Some(verdict) = revisions::check(history, &all, Binds::Session, self.budget) {
            return (verdict, "revision-order".into());
        }
        let (mut verdict, algorithm) = sequential::check(&registers.history, self.budget);
        translate_from_registers(&mut verdict, registers);
        (verdict, algorithm)
    }

    /// A finding for every level, strongest first.
    fn finish(mut self) -> Vec<Finding> {
        for level in Level::ALL {
            if !self.findings.iter().any(|finding| finding.level == level) {
                let progress = "no checker judged it".to_string();
                let verdict = Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
                let elapsed = Duration::ZERO;
                self.findings.push(Finding { level, verdict, algorithm: "none".into(), elapsed });
            }
        }
        self.into_sorted()
    }

    /// The findings, strongest level first.
    fn into_sorted(mut self) -> Vec<Finding> {
        sort::by_key(&mut self.findings, |finding| finding.level as i64);
        self.findings
    }
}

/// Turns a verdict on the registers of an etcd history into a verdict on the history. A violation
/// carries over. A level that holds does not, if operations on several keys were split.
fn translate_from_registers(verdict: &mut Verdict, registers: &Registers) {
    if registers.cut > 0 && verdict.decided() == Some(true) {
        let progress = format!(
            "it holds key by key, but {} operations on several keys, or on none that is known, are not judged as a whole",
            registers.cut
        );
        *verdict = Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
        return;
    }
    translate(verdict, &registers.origin);
}

/// The levels of each key, worst first.
fn key_reports(history: &History, parts: Vec<PartVerdict>, budget: &Budget<'_>) -> Vec<KeyReport> {
    // Each key with its verdict on linearizability, which needs a shared clock.
    let mut keys: Vec<(Key, Option<PartVerdict>)> = Vec::new();
    if history.clock == Clock::PerProcess && linearizable::is_local(history.model) {
        let parts = history.by_key().into_iter().enumerate().filter(|(_, part)| !part.is_empty());
        keys.extend(parts.map(|(key, _)| (Key(key as u32), None)));
    }
    for part in parts {
        if let Some(key) = part.key {
            keys.push((key, Some(part)));
        }
    }
    // The report on a single key would repeat the report on the history.
    if keys.len() < 2 {
        return Vec::new();
    }
    keys.truncate(KEYS_LISTED_MAX);
    let by_key = history.by_key();
    let mut operations_left = KEY_LEVELS_OPERATIONS_MAX;
    let mut reports = Vec::new();
    for (key, linearizable) in keys {
        let part = &by_key[key.0 as usize];
        let mut ladder = Ladder { budget, findings: Vec::new() };
        if let Some(PartVerdict { verdict, algorithm, .. }) = linearizable {
            ladder.record(
                Level::Linearizable,
                verdict,
                algorithm.to_string(),
                budget.watcher.now(),
            );
        }
        if part.len() <= operations_left && ladder.decided(Level::Sequential).is_none() {
            operations_left -= part.len();
            // Only a verdict from before has positions in the whole history already. An unknown
            // verdict may be replaced, which changes the order of the findings.
            let was_decided = ladder.decided(Level::Linearizable).is_some();
            ladder.judge_weaker(&history.restricted(part));
            for finding in &mut ladder.findings {
                if finding.level != Level::Linearizable || !was_decided {
                    translate(&mut finding.verdict, part);
                }
            }
        }
        reports.push(KeyReport { key, operations: part.len(), findings: ladder.into_sorted() });
    }
    reports
}

/// Converts a verdict's positions in `part` to positions in the whole history.
fn translate(verdict: &mut Verdict, part: &[u32]) {
    let back = |i: &mut u32| *i = part[*i as usize];
    match verdict {
        Verdict::Holds(witness) => witness.order.iter_mut().for_each(back),
        Verdict::Violated(evidence) => {
            evidence.operations.iter_mut().for_each(back);
            for edge in &mut evidence.cycle {
                back(&mut edge.before);
                back(&mut edge.after);
            }
        }
        Verdict::Unknown(_) => {}
    }
}
