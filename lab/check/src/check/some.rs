//! Judges a few properties, each by the check that decides it.
//!
//! [`all`] may search for a long time for levels that nobody asked about, while a test harness
//! needs one answer. A property falls back on [`all`] if it has no check of its own, or if another
//! level may decide what its own check left unknown.

use std::cell::OnceCell;
use std::time::Duration;

use super::all;
use crate::budget::Budget;
use crate::history::{History, ModelKind, Withholds, is_transactional};
use crate::transactions::{self, Judge};
use crate::verdict::{Finding, Property, Report, Verdict};
use crate::workload::Workload;
use crate::{causal, convergence, doubts, eventual, guarantees, linearizable, sequential, watch};

pub(super) fn check(history: &History, wanted: &[Property], budget: &Budget<'_>) -> Report {
    let checks = Checks {
        history,
        budget,
        whole: OnceCell::new(),
        watch: OnceCell::new(),
        linearizable: OnceCell::new(),
    };
    let mut report = Report::new(history, Vec::new());
    for &property in wanted {
        let list = match property {
            _ if property.is_level() => &mut report.findings,
            _ if Property::WATCHES.contains(&property) => &mut report.watch,
            _ => &mut report.guarantees,
        };
        list.extend(checks.finding(property));
    }
    report.findings.sort_by_key(|finding| finding.property);
    report
}

/// The checks that decide several properties at once, each run on first use.
struct Checks<'a> {
    history: &'a History,
    budget: &'a Budget<'a>,
    whole: OnceCell<Report>,
    watch: OnceCell<Vec<Finding>>,
    linearizable: OnceCell<(Verdict, String)>,
}

impl Checks<'_> {
    /// `None` if the property does not apply.
    fn finding(&self, property: Property) -> Option<Finding> {
        if Property::WATCHES.contains(&property) {
            return self.watch().iter().find(|finding| finding.property == property).cloned();
        }
        let is_withheld = doubts::withheld(self.history, Withholds::AllVerdicts).is_some();
        let alone = match property {
            _ if is_withheld => None,
            _ if property.is_level() => self.level(property),
            _ => self.guarantee(property),
        };
        alone.or_else(|| self.among_all(property))
    }

    fn among_all(&self, property: Property) -> Option<Finding> {
        let report = self.whole.get_or_init(|| all::check(self.history, None, self.budget));
        let own = report.finding(property);
        // A level may hold without a verdict of its own, because a stronger level implies it.
        if report.decided(property) == Some(true)
            && own.is_none_or(|own| own.verdict.decided().is_none())
        {
            let algorithm = "implied by a stronger level".into();
            return Some(Finding {
                property,
                verdict: Verdict::holds(),
                algorithm,
                elapsed: Duration::ZERO,
            });
        }
        own.cloned()
    }

    fn watch(&self) -> &[Finding] {
        self.watch.get_or_init(|| watch::check(self.history, self.budget))
    }

    fn linearizable(&self) -> &(Verdict, String) {
        self.linearizable.get_or_init(|| {
            let (verdict, algorithm) = linearizable::check(self.history, self.budget);
            (watch::with_arrivals(self.history, verdict, || self.watch().to_vec()), algorithm)
        })
    }

    /// Checks a level without the others; `None` if that does not decide it.
    fn level(&self, level: Property) -> Option<Finding> {
        let Checks { history, budget, .. } = *self;
        let begin = budget.watcher.now();
        let is_on_registers = matches!(history.model, ModelKind::Register | ModelKind::KeyValue)
            && matches!(history.workload, Workload::Model);
        let (verdict, algorithm) = match (level, history.model) {
            // The checks below need a model. Only `all` knows the rules of the other workloads.
            _ if !history.has_model() => return None,
            (Property::Eventual, ModelKind::Set | ModelKind::Counter) => {
                (convergence::check(history, &history.final_reads), convergence::ALGORITHM.into())
            }
            (_, ModelKind::ListAppend | ModelKind::TxnRegister)
                if Property::TRANSACTIONS.contains(&level) =>
            {
                // Repeatable read differs from serializability only for reads by a predicate, such
                // as a `WHERE` clause. These transactions name their keys, so the two agree.
                let level =
                    if level == Property::RepeatableRead { Property::Serializable } else { level };
                let verdict = Judge::new(history, budget).level(level);
                verdict.decided()?;
                (verdict, transactions::ALGORITHM.into())
            }
            // The guard excludes the bank, which has a checker of its own.
            (Property::Linearizable, model) if !is_transactional(model) => {
                self.linearizable().clone()
            }
            _ if !is_on_registers || !Property::OPERATIONS.contains(&level) => return None,
            // A correct store is often linearizable, which is the fastest level to check.
            _ if self.linearizable().0.decided() == Some(true) => {
                (Verdict::holds(), "implied by linearizable".into())
            }
            (Property::Eventual, _) => {
                let (verdict, algorithm, _) = eventual::check(history);
                (verdict, algorithm)
            }
            _ => {
                let (verdict, algorithm) = if level == Property::Sequential {
                    sequential::check(history, budget)
                } else {
                    let (_, verdict, algorithm) = causal::check(history, &[level], budget).pop()?;
                    (verdict, algorithm)
                };
                verdict.decided()?;
                (verdict, algorithm)
            }
        };
        let elapsed = budget.watcher.now().saturating_sub(begin);
        Some(Finding { property: level, verdict, algorithm, elapsed })
    }

    /// Checks a guarantee that needs no verdict on a level; `None` for any other.
    fn guarantee(&self, guarantee: Property) -> Option<Finding> {
        let Checks { history, budget, .. } = *self;
        match guarantee {
            Property::StrongSessionSnapshotIsolation => {
                all::judge_session_snapshots(history, budget)
            }
            Property::ReadUncommitted if is_transactional(history.model) && history.has_model() => {
                // No level has been judged, so none can imply the verdict.
                let no_findings = Report::new(history, Vec::new());
                Some(transactions::uncommitted::judge(history, &no_findings, budget))
            }
            _ => guarantees::check(history, budget).into_iter().find(|it| it.property == guarantee),
        }
    }
}
