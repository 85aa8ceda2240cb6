//! The entry point: chooses the checks for the properties that are wanted.
//!
//! - `all` judges every property that applies, and `ladder` orders its checks of the levels.
//! - `effort` divides the budget among the levels.
//! - `some` runs only the checks that a few properties need.
//! - `single_access` derives the isolation levels of transactions that have one access each.

mod all;
mod effort;
mod ladder;
mod level;
mod single_access;
mod some;

use crate::budget::Budget;
use crate::doubts;
use crate::history::History;
use crate::verdict::{Property, Report};

/// The properties that [`check`] is to judge.
#[derive(Clone, Copy, Debug)]
pub enum Wanted<'a> {
    /// Every property that applies to the history. It leaves out strong session snapshot isolation,
    /// which needs a search of its own.
    All,
    /// The same, and this property in any case. The report lists a guarantee that is wanted by name
    /// in [`Report::guarantees`].
    AllAnd(Property),
    /// These properties with the whole budget, and the others with a small share of it. In a long
    /// history, the others are decided only by implication. If they stay unknown, their limit is
    /// [`Limit::NotRequired`](crate::budget::Limit::NotRequired).
    Required(&'a [Property]),
    /// Only these properties. That spares the searches for levels that nobody asked about. The
    /// report lacks a property that does not apply.
    Only(&'a [Property]),
}

/// Judges a history. Some checks are searches that may take exponential time, so a verdict is
/// unknown if the `budget` is used up.
///
/// ```
/// use synod_check::{Wanted, budget::Budget, check, formats::Reader, verdict::Property};
///
/// let text = r#"{"process":0,"f":"write","key":"x","value":4,"start":0,"end":10}
///               {"process":1,"f":"read","key":"x","value":null,"start":20,"end":30}"#;
/// let history = Reader::default().read_all(text.as_bytes(), "stale")?.remove(0);
/// let report = check(&history, Wanted::All, &Budget::default());
/// assert_eq!(report.strongest(), Some(Property::Sequential));
///
/// let report = check(&history, Wanted::Only(&[Property::Linearizable]), &Budget::default());
/// assert_eq!(report.decided(Property::Linearizable), Some(false));
/// # Ok::<(), synod_check::formats::ImportError>(())
/// ```
pub fn check(history: &History, wanted: Wanted<'_>, budget: &Budget<'_>) -> Report {
    let begin = budget.watcher.now();
    let mut report = match wanted {
        Wanted::All => all::check(history, None, budget),
        Wanted::Required(properties) => {
            let mut report = all::check(history, Some(properties), budget);
            for &property in properties {
                all::include(history, &mut report, property, budget);
            }
            report
        }
        Wanted::AllAnd(property) => {
            let mut report = all::check(history, None, budget);
            all::include(history, &mut report, property, budget);
            report
        }
        Wanted::Only(properties) => some::check(history, properties, budget),
    };
    report.warnings.extend(doubts::few_successes(history));
    if history.has_model() {
        report.warnings.extend(doubts::unrecorded(history));
    }
    report.caveats = doubts::caveats(history);
    report.elapsed = budget.watcher.now().saturating_sub(begin);
    report
}
