//! Checks every level of a history, and finds the strongest one that holds, for the whole and key
//! by key.
//!
//! The levels form a *ladder* ([`Property::implies`]): if one holds, so do those below it, and if
//! one is violated, so are those above it. A verdict that follows in this way needs no check, and
//! is marked, for example as "implied by sequential". The order of the checks is chosen to save
//! work:
//!
//! 1. Linearizability. It implies every other level, so a correct store needs no further search.
//! 2. The causal levels and session guarantees. They take polynomial time, and a violation refutes
//!    sequential consistency with smaller evidence than its own search would give.
//! 3. Sequential consistency, which may need exponential time.
//! 4. Eventual consistency, which only linearizability implies.
//!
//! These are the levels of single operations, `Property::OPERATIONS`. Transactions have a ladder of
//! their own, [`Property::TRANSACTIONS`], which is checked from strong to weak.
//!
//! This module only orders the checks; their algorithms are in the modules that it calls.

use std::time::Duration;

use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::balances;
use crate::history::{
    Call, Clock, History, Key, ModelKind, Warning, WarningKind, Withholds, is_transactional,
};
use crate::linearizable::revisions::{self, Binds};
use crate::linearizable::{self, PartVerdict};
use crate::registers::{self, Registers};
use crate::transactions::Judge;
use crate::verdict::{
    Exhausted, Finding, KEYS_LISTED_MAX, KeyReport, Limit, Property, Report, Staleness, Verdict,
};
use crate::{bank, causal, doubts, eventual, sequential, sort, transactions, watch};

/// Keys with more operations in all than this are judged for linearizability alone, not for every
/// level. It bounds the time that the details on single keys add to the check of the whole history.
/// The operations are counted over the listed keys, worst first; a key that no longer fits is
/// skipped.
const KEY_LEVELS_OPERATIONS_MAX: usize = 200_000;

/// Checks every level of a history.
pub(crate) fn check(history: &History, budget: &Budget<'_>) -> Report {
    let begin = budget.watcher.now();
    // If no operation succeeded and some got no answer, the history shows nothing, and every level
    // is unknown. But if every operation failed, it is certain that nothing happened, and every
    // level holds. Knossos, Jepsen's checker of linearizability, says the same.
    if let Some(unknown) = without_success(history)
        && history.unanswered() > 0
    {
        return with_same_verdict_on_all_levels(history, &unknown);
    }
    if let Some(unknown) = doubts::withheld(history, Withholds::AllVerdicts) {
        let watch = watch::check(history, budget);
        return Report { watch, ..with_same_verdict_on_all_levels(history, &unknown) };
    }
    if is_transactional(history.model) {
        return of_transactions(history, budget);
    }
    let mut ladder = Ladder::new(&Property::OPERATIONS, budget);
    let (verdict, algorithm, key_verdicts) = linearizable::check_parts(history, budget);
    let watch = watch::check(history, budget);
    let verdict = watch::with_arrivals(history, verdict, || watch.clone());
    ladder.record(Property::Linearizable, verdict, algorithm, begin);
    ladder.judge_causal_and_sequential(history);
    let staleness = ladder.judge_eventual(history);
    for finding in &mut ladder.findings {
        if let Verdict::Violated(evidence) = &mut finding.verdict {
            registers::explain_wrong_number(history, evidence);
        }
    }
    Report {
        keys: key_reports(history, key_verdicts, budget),
        watch,
        staleness,
        elapsed: budget.watcher.now().saturating_sub(begin),
        ..Report::new(history, ladder.finish())
    }
}

fn with_same_verdict_on_all_levels(history: &History, verdict: &Verdict) -> Report {
    let levels: &[Property] = if is_transactional(history.model) {
        &Property::TRANSACTIONS
    } else {
        &Property::OPERATIONS
    };
    let findings = levels.iter().map(|&level| unchecked(level, verdict.clone()));
    Report::new(history, findings.collect())
}

/// The finding on a level for which no algorithm ran.
fn unchecked(level: Property, verdict: Verdict) -> Finding {
    Finding { property: level, verdict, algorithm: "none".into(), elapsed: Duration::ZERO }
}

/// The report on a workload that is only judged for linearizability, such as a Kafka-style log or
/// an echo service. Its other levels are unknown. `model` is the workload's name for the report,
/// because `history.model` only says how the operations are stored.
pub(crate) fn of_one_verdict(
    history: &History,
    model: &'static str,
    linearizable: Finding,
) -> Report {
    // The finding is not passed to `record`, which would mark the weaker levels as implied. They
    // are not defined for a log or an echo service.
    let ladder = Ladder {
        levels: &Property::OPERATIONS,
        budget: &Budget::default(),
        findings: vec![linearizable],
    };
    Report { model, ..Report::new(history, ladder.finish()) }
}

/// Judges the levels of transactions, strong to weak.
fn of_transactions(history: &History, budget: &Budget<'_>) -> Report {
    let begin = budget.watcher.now();
    let mut ladder = Ladder::new(&Property::TRANSACTIONS, budget);
    // A `Judge` derives the dependencies between transactions from what they read. A bank's
    // transfers contain no reads, so banks have another checker. One judge serves all levels,
    // because it remembers the few transactions that violated a level, and tries those first on the
    // next level.
    let is_bank = history.model == ModelKind::Bank;
    let mut judge = if is_bank { None } else { Some(Judge::new(history, budget)) };
    for level in Property::TRANSACTIONS {
        if ladder.decided(level).is_some() {
            continue;
        }
        // The time for creating the judge is charged to the first level.
        let since = if ladder.findings.is_empty() { begin } else { budget.watcher.now() };
        let (verdict, algorithm) = if level == Property::RepeatableRead
            && let Some(serializable) = ladder.finding(Property::Serializable)
        {
            // Repeatable read differs from serializability only for reads by a predicate, such as a
            // `WHERE` clause. These transactions name their keys, so the two agree. Serializability
            // is earlier in the list, so its finding exists by now.
            (serializable.verdict.clone(), "as serializable".into())
        } else if let Some(judge) = &mut judge {
            let by_dependencies = judge.level(level);
            or_search_for_linearization(history, level, by_dependencies, budget)
        } else {
            bank::judge(history, level, budget)
        };
        ladder.record(level, verdict, algorithm, since);
    }
    // If the transactions are linearizable or sequential, one order of all of them respects the
    // order within each process. That also proves the weaker levels of single operations, such as
    // monotonic reads, so a user may require those too.
    let proves_total_order = |finding: &Finding| {
        // Levels compare from strong to weak, so these are linearizable and sequential.
        finding.property <= Property::Sequential && finding.verdict.decided() == Some(true)
    };
    if ladder.findings.iter().any(proves_total_order) {
        ladder.fill_in_implied(&Property::OPERATIONS);
    }
    // The loop has left a finding on every level of transactions, so `finish` would add none.
    let mut report = Report::new(history, ladder.into_sorted());
    if is_bank {
        report.warnings.extend(overdraft_warning(history));
    }
    report.elapsed = budget.watcher.now().saturating_sub(begin);
    report
}

/// Returns `by_dependencies`, the verdict from the dependencies between transactions, with its
/// algorithm's name. If that verdict leaves linearizability unknown, the general search for an
/// order may decide instead.
fn or_search_for_linearization(
    history: &History,
    level: Property,
    by_dependencies: Verdict,
    budget: &Budget<'_>,
) -> (Verdict, String) {
    if level == Property::Linearizable && search_may_decide(history, &by_dependencies) {
        let verdict = linearizable::search_part(history, &all_positions(history), budget);
        let algorithm = "wing-gong-lowe (the reads do not determine the order of some writes)";
        return (verdict, algorithm.into());
    }
    (by_dependencies, transactions::ALGORITHM.to_string())
}

/// Whether the search for a linearization may decide what the check of dependencies left unknown.
///
/// The search is worth a try after two of the reasons for an unknown `verdict`:
/// - `AmbiguousReads`: the check could not tell which write a read saw, for example because two
///   transactions appended the same element. The search does not need to know that, because it
///   executes the transactions in each order that it tries.
/// - `Steps`: the check ran out of steps. The search gets the full number of steps again.
///
/// The other limits, such as the deadline or a missing clock, apply to the search as well.
fn search_may_decide(history: &History, verdict: &Verdict) -> bool {
    let Verdict::Unknown(why) = verdict else { return false };
    // The check of dependencies also reports `AmbiguousReads` if some operation is not a
    // transaction, such as a plain read in a history that a caller built by hand. The search's
    // model cannot execute that operation in any order, and would report a false violation. So the
    // verdict stays unknown unless all operations are transactions.
    matches!(why.limit, Limit::AmbiguousReads | Limit::Steps)
        && history.operations.iter().all(|operation| matches!(operation.call, Call::Txn(_)))
}

/// A warning if a balance was negative. No level forbids that, so it would otherwise go unnoticed.
fn overdraft_warning(history: &History) -> Option<Warning> {
    let overdraft = balances::negative_balance(history)?;
    // The evidence has one operation: the first read that shows a negative balance.
    let line = history.operations[overdraft.operations[0] as usize].line;
    let message =
        format!("{}; the levels allow overdrafts, --require bank does not", overdraft.reason);
    Some(Warning { kind: WarningKind::Assumption, line, message, count: 1 })
}

fn all_positions(history: &History) -> Vec<u32> {
    (0..history.operations.len() as u32).collect()
}

/// The findings so far. Each new verdict also decides the levels that follow from it, so that
/// those need no check of their own.
struct Ladder<'a, 'b> {
    /// The levels that the history is judged by.
    levels: &'static [Property],
    budget: &'a Budget<'b>,
    findings: Vec<Finding>,
}

impl<'a, 'b> Ladder<'a, 'b> {
    fn new(levels: &'static [Property], budget: &'a Budget<'b>) -> Ladder<'a, 'b> {
        Ladder { levels, budget, findings: Vec::new() }
    }

    fn finding(&self, level: Property) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.property == level)
    }

    /// Whether a level holds; `None` if it has not been judged, or is unknown.
    fn decided(&self, level: Property) -> Option<bool> {
        self.finding(level)?.verdict.decided()
    }

    /// Notes the verdict of a check that began at `since`, and what it implies for other levels.
    fn record(&mut self, level: Property, verdict: Verdict, algorithm: String, since: Duration) {
        let elapsed = self.budget.watcher.now().saturating_sub(since);
        self.findings.push(Finding { property: level, verdict, algorithm, elapsed });
        self.fill_in_implied(self.levels);
    }

    /// Decides each of `levels` that follows from a finding so far.
    fn fill_in_implied(&mut self, levels: &[Property]) {
        for &level in levels {
            if self.decided(level).is_some() {
                continue;
            }
            let Some((verdict, source)) = self.implied_verdict(level) else { continue };
            let algorithm = format!("implied by {}", source.name());
            // This may replace an unknown verdict; the time spent on that still counts.
            let elapsed = self.finding(level).map_or(Duration::ZERO, |unknown| unknown.elapsed);
            self.findings.retain(|finding| finding.property != level);
            self.findings.push(Finding { property: level, verdict, algorithm, elapsed });
        }
    }

    /// The verdict that follows for `level` from a stronger level that holds, or from a weaker one
    /// that is violated, together with that level.
    fn implied_verdict(&self, level: Property) -> Option<(Verdict, Property)> {
        for known in &self.findings {
            match &known.verdict {
                Verdict::Holds(_) if known.property.implies(level) => {
                    return Some((Verdict::holds(), known.property));
                }
                Verdict::Violated(evidence) if level.implies(known.property) => {
                    return Some((Verdict::Violated(evidence.clone()), known.property));
                }
                _ => {}
            }
        }
        None
    }

    /// Judges the levels between linearizable and eventual, except those that are decided already.
    fn judge_causal_and_sequential(&mut self, history: &History) {
        let registers = registers::of(history);
        if causal::LEVELS.iter().any(|level| self.decided(*level).is_none()) {
            self.judge_causal(history, registers.as_ref());
        }
        if self.decided(Property::Sequential).is_none() {
            let begin = self.budget.watcher.now();
            let (verdict, algorithm) = self.sequential(history, registers.as_ref());
            self.record(Property::Sequential, verdict, algorithm, begin);
        }
    }

    /// Judges the causal levels and the session guarantees. They are defined for plain registers,
    /// so a history of etcd or of versioned registers is judged by its conversion, `registers`.
    /// That is `None` for every other model.
    fn judge_causal(&mut self, history: &History, registers: Option<&Registers>) {
        let judged = registers.map_or(history, |registers| &registers.history);
        // One pass judges all these levels, so each verdict that it adds reports the whole time.
        let begin = self.budget.watcher.now();
        for (level, mut verdict, algorithm) in causal::check(judged, &causal::LEVELS, self.budget) {
            // The level may be implied already, by linearizability or by an earlier verdict of this
            // loop. History it again would give it two findings.
            if self.decided(level).is_some() {
                continue;
            }
            if let Some(registers) = registers {
                verdict = registers.translate(verdict);
            }
            self.record(level, verdict, algorithm, begin);
        }
    }

    /// Judges sequential consistency, and names the algorithm. `registers` is as for
    /// `judge_causal`.
    fn sequential(&self, history: &History, registers: Option<&Registers>) -> (Verdict, String) {
        let Some(registers) = registers else { return sequential::check(history, self.budget) };
        let all = all_positions(history);
        // etcd's revisions give the order of all writes, so prefer them to a search over the
        // conversion. The check returns `None` if the replies lack revisions, and also for
        // versioned registers, whose calls are not those of etcd.
        if let Some(verdict) = revisions::check(history, &all, Binds::Session, self.budget) {
            return (verdict, "revision-order".into());
        }
        sequential::check_converted(history, registers, self.budget)
    }

    /// Judges eventual consistency, and returns the staleness of reads. The check runs even if the
    /// level is implied, because it also measures the staleness. Sets and counters have no such
    /// measure, so for them an implied level ends the work.
    fn judge_eventual(&mut self, history: &History) -> Option<Staleness> {
        let is_implied = self.decided(Property::Eventual).is_some();
        let has_no_staleness = matches!(history.model, ModelKind::Set | ModelKind::Counter);
        if is_implied && has_no_staleness {
            return None;
        }
        let begin = self.budget.watcher.now();
        let registers = registers::of(history);
        let judged = registers.as_ref().map_or(history, |registers| &registers.history);
        let (mut verdict, algorithm, staleness) = eventual::check(judged);
        if !is_implied {
            if let Some(registers) = &registers {
                verdict = registers.translate(verdict);
            }
            self.record(Property::Eventual, verdict, algorithm, begin);
        }
        staleness
    }

    /// A finding for every level, strongest first. Levels that were never judged are unknown.
    fn finish(mut self) -> Vec<Finding> {
        for &level in self.levels {
            if self.finding(level).is_none() {
                let progress = "no checker judged it".to_string();
                let verdict = Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
                self.findings.push(unchecked(level, verdict));
            }
        }
        self.into_sorted()
    }

    /// The findings so far, strongest level first.
    fn into_sorted(mut self) -> Vec<Finding> {
        sort::by_key(&mut self.findings, |finding| finding.property as i64);
        self.findings
    }
}

/// The levels of each key, worst first. `key_verdicts` are the verdicts on linearizability, which
/// come in that order.
fn key_reports(
    history: &History,
    key_verdicts: Vec<PartVerdict>,
    budget: &Budget<'_>,
) -> Vec<KeyReport> {
    let mut keys = separate_keys(history, key_verdicts);
    // The report on a single key would repeat the report on the history.
    if keys.len() < 2 {
        return Vec::new();
    }
    keys.truncate(KEYS_LISTED_MAX);
    let by_key = history.by_key();
    let mut operations_left = KEY_LEVELS_OPERATIONS_MAX;
    let mut reports = Vec::new();
    for (key, linearizable) in keys {
        let positions = &by_key[key.0 as usize];
        let mut ladder = Ladder::new(&Property::OPERATIONS, budget);
        if let Some(PartVerdict { verdict, algorithm, .. }) = linearizable {
            // This verdict comes from the check of the whole history, so no time is charged here.
            let now = budget.watcher.now();
            ladder.record(Property::Linearizable, verdict, algorithm.to_string(), now);
        }
        // If the key is linearizable, all weaker levels are implied already, so the key needs no
        // further check and uses none of `operations_left`.
        let has_undecided_levels = ladder.decided(Property::Sequential).is_none();
        if has_undecided_levels && positions.len() <= operations_left {
            operations_left -= positions.len();
            judge_one_key(&mut ladder, history, positions);
        }
        // Unlike the report on the history, a key's report omits the levels that were not judged.
        let findings = ladder.into_sorted();
        reports.push(KeyReport { key, operations: positions.len(), findings });
    }
    reports
}

/// The keys that can be judged separately, each with its verdict on linearizability if it has one.
fn separate_keys(
    history: &History,
    key_verdicts: Vec<PartVerdict>,
) -> Vec<(Key, Option<PartVerdict>)> {
    let mut keys = Vec::new();
    // Without a shared clock `key_verdicts` is empty, because linearizability needs real time. The
    // weaker levels can still be judged key by key if the model is local, which means that each
    // operation touches only one key.
    if history.clock == Clock::PerProcess && linearizable::is_local(history.model) {
        for (key, positions) in history.by_key().iter().enumerate() {
            if !positions.is_empty() {
                keys.push((Key(key as u32), None));
            }
        }
    }
    for verdict in key_verdicts {
        // A verdict without a key is on the whole history, whose operations span keys.
        if let Some(key) = verdict.key {
            keys.push((key, Some(verdict)));
        }
    }
    keys
}

/// Adds the causal and sequential levels of the operations at `positions` to a key's ladder.
fn judge_one_key(ladder: &mut Ladder<'_, '_>, history: &History, positions: &[u32]) {
    let was_linearizability_decided = ladder.decided(Property::Linearizable).is_some();
    ladder.judge_causal_and_sequential(&history.restricted(positions));
    for finding in &mut ladder.findings {
        // The new verdicts name positions in the restricted history, which has only this key's
        // operations. If linearizability was decided before, its verdict names positions in the
        // whole history already. If it was not, it may now have a copy of a new verdict's evidence.
        let names_whole_history =
            finding.property == Property::Linearizable && was_linearizability_decided;
        if !names_whole_history {
            finding.verdict.translate(positions);
        }
    }
}
