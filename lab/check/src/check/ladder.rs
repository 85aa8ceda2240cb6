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
//! [`Effort`] repeats these steps in rounds, so that a hard search comes after all cheap verdicts.
//! This module only orders the checks; `level` chooses their algorithms.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use super::effort::{Effort, Round, not_required};
use super::level::{check_eventual, check_sequential, check_transactions, limit_of};
use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::balances;
use crate::history::{
    Clock, History, Key, ModelKind, Warning, WarningKind, Withholds, is_transactional,
};
use crate::linearizable::{self, PartVerdict};
use crate::registers::{self, Registers};
use crate::transactions::Judge;
use crate::verdict::{
    Exhausted, Finding, KEYS_LISTED_MAX, KeyReport, Limit, Property, Report, Verdict,
};
use crate::{causal, doubts, sort, watch};

/// Keys with more operations in all than this are judged for linearizability alone, not for every
/// level. It bounds the time that the details on single keys add to the check of the whole history.
/// The operations are counted over the listed keys, worst first; a key that no longer fits is
/// skipped.
const KEY_LEVELS_OPERATIONS_MAX: usize = 200_000;

/// Checks every level of a history.
pub(super) fn check(history: &History, effort: &Effort<'_>) -> Report {
    let budget = &effort.budget;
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
        return of_transactions(history, effort);
    }
    let watch = watch::check(history, budget);
    let registers = OnceLock::new();
    let registers = || registers.get_or_init(|| registers::of(history)).as_ref();
    let mut ladder = Ladder::new(&Property::OPERATIONS, effort);
    let mut key_verdicts = Vec::new();
    let mut eventual = None;
    for round in effort.rounds() {
        // The check of eventual consistency runs even if the level is implied, because it also
        // measures the staleness. Sets and counters have no such measure.
        let measures_staleness = effort.for_extras().is_some()
            && !matches!(history.model, ModelKind::Set | ModelKind::Counter);
        let check_eventual = || check_eventual(history, registers(), budget);
        let mut check_others = || {
            if let Some(budget) = ladder.attempt(round, Property::Linearizable) {
                let since = budget.watcher.now();
                let (verdict, algorithm, parts) = linearizable::check_parts(history, &budget);
                let verdict = watch::with_arrivals(history, verdict, || watch.clone());
                ladder.record(Property::Linearizable, verdict, algorithm, since);
                key_verdicts = parts;
            }
            ladder.judge_causal_and_sequential(round, history, &registers);
        };
        if measures_staleness && eventual.is_none() {
            eventual = Some(join(effort, check_others, check_eventual).1);
        } else {
            check_others();
        }
        if ladder.attempt(round, Property::Eventual).is_some() {
            ladder.add(eventual.get_or_insert_with(check_eventual).0.clone());
        }
    }
    ladder.mark_not_required();
    for finding in &mut ladder.findings {
        if let Verdict::Violated(evidence) = &mut finding.verdict {
            registers::explain_wrong_number(history, evidence);
        }
    }
    Report {
        keys: key_reports(history, key_verdicts, effort),
        watch,
        staleness: eventual.and_then(|(_, staleness)| staleness),
        elapsed: budget.watcher.now().saturating_sub(begin),
        ..Report::new(history, ladder.finish())
    }
}

/// Runs two independent checks, on two threads if the effort allows it.
fn join<A, B: Send>(
    effort: &Effort<'_>,
    first: impl FnOnce() -> A,
    second: impl FnOnce() -> B + Send,
) -> (A, B) {
    if !effort.has_second_thread() {
        return (first(), second());
    }
    std::thread::scope(|scope| {
        let second = scope.spawn(second);
        (first(), second.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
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
pub(super) fn unchecked(level: Property, verdict: Verdict) -> Finding {
    Finding { property: level, verdict, algorithm: "none".into(), elapsed: Duration::ZERO }
}

/// The report on a workload that is only judged for linearizability, such as a Kafka-style log or
/// an echo service. Its other levels are unknown. `model` is the workload's name for the report,
/// because `history.model` only says how the operations are stored.
pub(super) fn of_one_verdict(
    history: &History,
    model: &'static str,
    linearizable: Finding,
) -> Report {
    // The finding is not passed to `record`, which would mark the weaker levels as implied. They
    // are not defined for a log or an echo service.
    let effort = Effort::new(history, None, &Budget::default());
    let mut ladder = Ladder::new(&Property::OPERATIONS, &effort);
    ladder.findings.push(linearizable);
    Report { model, ..Report::new(history, ladder.finish()) }
}

/// Judges the levels of transactions, strong to weak.
fn of_transactions(history: &History, effort: &Effort<'_>) -> Report {
    use Property::*;
    let budget = &effort.budget;
    let begin = budget.watcher.now();
    let mut ladder = Ladder::new(&Property::TRANSACTIONS, effort);
    // A `Judge` derives the dependencies between transactions from what they read. A bank's
    // transfers contain no reads, so banks have another checker. One judge serves all levels,
    // because it remembers the few transactions that violated a level, and tries those first on the
    // next level.
    let is_bank = history.model == ModelKind::Bank;
    let mut judge = if is_bank { None } else { Some(Judge::new(history, budget)) };
    for round in effort.rounds() {
        ladder.judge_transactions(round, &[Linearizable, Sequential], history, &mut judge);
        // Causal consistency neither implies these two levels nor follows from them.
        let searched = [Serializable, SnapshotIsolation];
        if effort.has_second_thread()
            && searched.iter().any(|&level| ladder.budget_for(round, level).is_some())
            && ladder.budget_for(round, Causal).is_some()
        {
            ladder.memory_max = budget.memory_max / 2;
            let share = ladder.attempt(round, Causal).expect("it has a budget");
            let mut second_judge = judge.clone();
            let ((), causal) = join(
                effort,
                || ladder.judge_transactions(round, &searched, history, &mut judge),
                || check_transactions(history, Causal, &mut second_judge, &share),
            );
            ladder.memory_max = budget.memory_max;
            if ladder.decided(Causal).is_none() {
                ladder.add(causal);
            }
        } else {
            ladder.judge_transactions(round, &searched, history, &mut judge);
            ladder.judge_transactions(round, &[Causal], history, &mut judge);
        }
        ladder.judge_transactions(round, &[ReadAtomic, ReadCommitted], history, &mut judge);
    }
    ladder.mark_not_required();
    ladder.copy_serializable();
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
    // Every level of transactions has a finding by now, so `finish` would add none.
    let mut report = Report::new(history, ladder.into_sorted());
    if is_bank {
        report.warnings.extend(overdraft_warning(history));
    }
    report.elapsed = budget.watcher.now().saturating_sub(begin);
    report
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

/// The findings so far. Each new verdict also decides the levels that follow from it, so that
/// those need no check of their own.
struct Ladder<'a, 'b> {
    /// The levels that the history is judged by.
    levels: &'static [Property],
    effort: &'a Effort<'b>,
    /// The memory for each check. It is less than the budget's while two checks run at once.
    memory_max: usize,
    /// The budget of each level's last check.
    attempts: BTreeMap<Property, Budget<'b>>,
    findings: Vec<Finding>,
}

impl<'a, 'b> Ladder<'a, 'b> {
    fn new(levels: &'static [Property], effort: &'a Effort<'b>) -> Ladder<'a, 'b> {
        let memory_max = effort.budget.memory_max;
        Ladder { levels, effort, memory_max, attempts: BTreeMap::new(), findings: Vec::new() }
    }

    /// The budget of a level in a round; `None` if the round leaves the level out, or if a check
    /// would end as the last one did.
    fn budget_for(&self, round: Round, level: Property) -> Option<Budget<'b>> {
        // A required level need not be one of this ladder, and then has no finding.
        let is_open =
            |level| self.decided(level).is_none() && self.implied_verdict(level).is_none();
        let budget = self.effort.in_round(round, level, is_open)?;
        let budget = Budget { memory_max: self.memory_max, ..budget };
        let may_help = match (self.finding(level), self.attempts.get(&level)) {
            (None, _) => true,
            (Some(finding), Some(last)) => {
                matches!(limit_of(&finding.verdict), Some(Limit::Steps | Limit::Memory))
                    && (budget.steps_max > last.steps_max || budget.memory_max > last.memory_max)
            }
            (Some(_), None) => false,
        };
        may_help.then_some(budget)
    }

    /// Like [`Ladder::budget_for`], for a caller that then checks the level.
    fn attempt(&mut self, round: Round, level: Property) -> Option<Budget<'b>> {
        let budget = self.budget_for(round, level)?;
        let decided = self.levels.iter().filter(|&&one| self.decided(one).is_some()).count();
        budget.watcher.progress(level.title(), decided as u64, self.levels.len() as u64);
        self.attempts.insert(level, budget);
        Some(budget)
    }

    /// Gives the true reason to each level that is undecided because it got few steps or none.
    fn mark_not_required(&mut self) {
        self.mark_cut_short();
        for &level in self.levels {
            if self.finding(level).is_none() {
                self.findings.push(unchecked(level, not_required()));
            }
        }
    }

    fn mark_cut_short(&mut self) {
        for finding in &mut self.findings {
            let last = self.attempts.get(&finding.property);
            let had_few_steps =
                last.is_some_and(|last| last.steps_max < self.effort.budget.steps_max);
            if had_few_steps && limit_of(&finding.verdict) == Some(Limit::Steps) {
                finding.verdict = not_required();
            }
        }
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
        let elapsed = self.effort.budget.watcher.now().saturating_sub(since);
        self.add(Finding { property: level, verdict, algorithm, elapsed });
    }

    /// Adds a finding, and what it implies for other levels.
    fn add(&mut self, finding: Finding) {
        self.replace(finding);
        self.fill_in_implied(self.levels);
    }

    /// A finding may replace an unknown verdict. The time spent on that still counts.
    fn replace(&mut self, mut finding: Finding) {
        finding.elapsed += self.finding(finding.property).map_or(Duration::ZERO, |old| old.elapsed);
        self.findings.retain(|old| old.property != finding.property);
        self.findings.push(finding);
    }

    /// Decides each of `levels` that follows from a finding so far.
    fn fill_in_implied(&mut self, levels: &[Property]) {
        for &level in levels {
            if self.decided(level).is_some() {
                continue;
            }
            let Some((verdict, source)) = self.implied_verdict(level) else { continue };
            let algorithm = format!("implied by {}", source.name());
            self.replace(Finding { algorithm, ..unchecked(level, verdict) });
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

    /// Judges those of some levels of transactions that a round includes.
    fn judge_transactions(
        &mut self,
        round: Round,
        levels: &[Property],
        history: &History,
        judge: &mut Option<Judge<'_, 'b>>,
    ) {
        for &level in levels {
            if let Some(budget) = self.attempt(round, level) {
                self.add(check_transactions(history, level, judge, &budget));
            }
            if level == Property::SnapshotIsolation {
                self.copy_serializable();
            }
        }
    }

    /// Repeatable read differs from serializability only for reads by a predicate, such as a
    /// `WHERE` clause. These transactions name their keys, so the two agree.
    fn copy_serializable(&mut self) {
        if self.decided(Property::RepeatableRead).is_none()
            && let Some(serializable) = self.finding(Property::Serializable)
        {
            let copy = unchecked(Property::RepeatableRead, serializable.verdict.clone());
            self.add(Finding { algorithm: "as serializable".into(), ..copy });
        }
    }

    /// Judges the levels between linearizable and eventual that a round includes. `registers` gives
    /// the argument for `judge_causal`, which takes a pass over the history.
    fn judge_causal_and_sequential<'r>(
        &mut self,
        round: Round,
        history: &History,
        registers: &dyn Fn() -> Option<&'r Registers>,
    ) {
        let (levels, budgets): (Vec<Property>, Vec<Budget<'_>>) = causal::LEVELS
            .into_iter()
            .filter_map(|level| Some((level, self.attempt(round, level)?)))
            .unzip();
        if let Some(budget) = budgets.first() {
            self.judge_causal(history, registers(), &levels, budget);
        }
        if let Some(budget) = self.attempt(round, Property::Sequential) {
            let begin = budget.watcher.now();
            let (verdict, algorithm) = check_sequential(history, registers(), &budget);
            self.record(Property::Sequential, verdict, algorithm, begin);
        }
    }

    /// Judges causal levels and session guarantees. They are defined for plain registers, so a
    /// history of etcd or of versioned registers is judged by its conversion, `registers`. That is
    /// `None` for every other model.
    fn judge_causal(
        &mut self,
        history: &History,
        registers: Option<&Registers>,
        levels: &[Property],
        budget: &Budget<'_>,
    ) {
        let judged = registers.map_or(history, |registers| &registers.history);
        // One pass judges all these levels, so each verdict that it adds reports the whole time.
        let begin = budget.watcher.now();
        for (level, mut verdict, algorithm) in causal::check(judged, levels, budget) {
            // The level may be implied by an earlier verdict of this loop.
            if self.decided(level).is_some() {
                continue;
            }
            if let Some(registers) = registers {
                verdict = registers.translate(verdict);
            }
            self.record(level, verdict, algorithm, begin);
        }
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
    effort: &Effort<'_>,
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
        let mut ladder = Ladder::new(&Property::OPERATIONS, effort);
        if let Some(PartVerdict { verdict, algorithm, .. }) = linearizable {
            // This verdict comes from the check of the whole history, so no time is charged here.
            let algorithm = algorithm.to_string();
            ladder.add(Finding { algorithm, ..unchecked(Property::Linearizable, verdict) });
        }
        // If the key is linearizable, all weaker levels are implied already, so the key needs no
        // further check and uses none of `operations_left`.
        let has_undecided_levels = ladder.decided(Property::Sequential).is_none();
        if let Some(budget) = effort.for_extras()
            && has_undecided_levels
            && positions.len() <= operations_left
        {
            operations_left -= positions.len();
            judge_one_key(&mut ladder, Round::of_all(budget.steps_max), history, positions);
            ladder.mark_cut_short();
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
fn judge_one_key(ladder: &mut Ladder<'_, '_>, round: Round, history: &History, positions: &[u32]) {
    let was_linearizability_decided = ladder.decided(Property::Linearizable).is_some();
    let of_key = history.restricted(positions);
    let registers = registers::of(&of_key);
    ladder.judge_causal_and_sequential(round, &of_key, &|| registers.as_ref());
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
