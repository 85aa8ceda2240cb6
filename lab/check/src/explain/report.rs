//! The verdict of a whole report in one sentence, and the violation that is most worth explaining.

use super::{describe, explain, isolation, levels_in_brief};
use crate::budget::Budget;
use crate::evidence::without_success;
use crate::history::{History, is_transactional};
use crate::verdict::{Finding, Property, Report, Verdict};

/// The verdict in one sentence, such as "not linearizable: process 1 read 1 after 2 had replaced
/// it".
pub fn in_brief(history: &History, report: &Report) -> String {
    // Without a model, linearizability is the only level, so there is no other to mention.
    if !history.has_model()
        && let Some(finding) = report.finding(Property::Linearizable)
    {
        return match &finding.verdict {
            Verdict::Holds(_) => format!("linearizable{}", exception(history, report)),
            Verdict::Violated(evidence) => format!("not linearizable: {}", evidence.reason),
            Verdict::Unknown(why) => {
                format!("whether it is linearizable is unknown: {}", why.progress)
            }
        };
    }
    let brief = || levels_in_brief(history, report);
    // Unless linearizability is violated, the sentence may read as a pass, so `exception` adds what
    // speaks against that. The sentences further below report a violation anyway.
    if report.implied(Property::Linearizable) != Some(false) {
        return format!("{}{}", brief(), exception(history, report));
    }
    // Sets and counters are often meant only to converge, so say whether they do.
    match report.convergence().map(|finding| &finding.verdict) {
        Some(Verdict::Violated(evidence)) => {
            format!("not linearizable, and not even eventually consistent: {}", evidence.reason)
        }
        Some(Verdict::Holds(_)) => format!("{}; it is eventually consistent", brief()),
        _ => brief(),
    }
}

/// The end of a sentence that has reported no violation so far, such as "; but none of the 5 reads
/// succeeded". It adds what the levels alone would hide, and may be empty.
fn exception(history: &History, report: &Report) -> String {
    let is_unknown = report.implied(Property::Linearizable).is_none();
    // The search for an order of a bank's transfers may give up. Say what is known even so.
    if is_unknown && report.decided(Property::Bank) == Some(true) {
        return "; the bank's invariants hold".into();
    }
    // A guarantee can be violated although no level is. For example, an echo service that leaves a
    // request unanswered is still linearizable.
    for finding in &report.guarantees {
        if let Verdict::Violated(evidence) = &finding.verdict {
            return format!("; but {}", evidence.reason);
        }
    }
    // If linearizability is unknown for lack of a success, the sentence has said so already.
    let is_said = is_unknown && without_success(history).is_some();
    let caveat = report.caveat(Property::Linearizable).filter(|_| !is_said);
    caveat.map_or(String::new(), |caveat| format!("; but {caveat}"))
}

/// Explains one violation with its operations; `None` if there is no violation. It prefers
/// `required`, then the next level above the strongest one that holds, then any guarantee. The
/// search for a small counter-example stops at the deadline of `budget`.
pub fn explanation(
    history: &History,
    report: &Report,
    required: Option<Property>,
    budget: &Budget<'_>,
) -> Option<String> {
    let required = required.and_then(|property| report.finding(property));
    let candidates = required.into_iter().chain(next_violation(history, report));
    let finding = candidates.chain(&report.guarantees).find(is_violated)?;
    // `explain` interprets evidence by the history's model. That is wrong for the isolation levels
    // of what the history stores as registers.
    if let Verdict::Violated(evidence) = &finding.verdict
        && report.isolation.iter().any(|other| other.property == finding.property)
    {
        return Some(describe(history, &format!("Not {}", finding.property.title()), evidence));
    }
    Some(explain(history, finding, budget))
}

fn is_violated(finding: &&Finding) -> bool {
    finding.verdict.decided() == Some(false)
}

/// The violation to explain if none was asked for: final reads that have not converged, or else
/// the nearest violated level above the strongest level that holds.
fn next_violation<'a>(history: &History, report: &'a Report) -> Option<&'a Finding> {
    // Isolation levels do not form a chain, so they have a rule of their own: it takes a
    // violated level that implies no other violated level.
    if is_transactional(history.model) {
        return isolation::next(report);
    }
    // Eventual consistency is the least that a set or counter promises, so its violation comes
    // first.
    if let Some(divergence) = report.convergence().filter(is_violated) {
        return Some(divergence);
    }
    // The findings are sorted from strong to weak, and a stronger level compares as smaller. If
    // no level holds, the weakest violated level above eventual consistency is taken.
    let strongest = report.strongest().unwrap_or(Property::Eventual);
    let mut violations = report.findings.iter().filter(is_violated);
    let nearest_above = violations.clone().rfind(|finding| finding.property < strongest);
    // If no level above `strongest` is violated, one below it still may be, because the levels
    // are no strict chain. For example, causal convergence does not imply causal memory.
    nearest_above.or_else(|| violations.next())
}
