//! Verifies why a set is not eventually consistent. The level is about the end of the whole
//! history, so each rule checks its definition there.

use synod_check::history::{Call, Outcome};

use super::template::{Rule, Term, apply};
use super::{Accepted, Case, Rejected};

pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    let first = case.cited.first().ok_or(Rejected::NoViolation)?;
    let key = case.history.key(case.op(*first).key);
    let sentence =
        sentence.replace(&format!(" of key \"{key}\""), "").replace(&format!(" of key {key}"), "");
    let counted =
        sentence.strip_suffix(" elements are missing)").and_then(|rest| rest.rsplit_once(" ("));
    apply(case, &RULES, counted.map_or(&sentence, |(story, _)| story))
        .ok_or(Rejected::FalseSentence)
}

const RULES: [Rule; 6] = [
    Rule("duplicate", "a read by {who} contains {value} twice", &[0], |case, t| {
        case.count(t[0].op, t[1].value) > 1
    }),
    Rule(
        "never written",
        "a read by {who} contains {value}, but no process added it",
        &[0],
        never_added,
    ),
    Rule(
        "aborted read",
        "a read by {who} contains {value}, but the add of it by {who} failed",
        &[0],
        |case, t| case.op(t[2].op).call == Call::Add(t[1].value) && never_added(case, t),
    ),
    Rule(
        "lost element",
        "the final read by {who} lacks {value}, which {who} had added before",
        &[0],
        |case, t| {
            case.op(t[2].op).call == Call::Add(t[1].value)
                && case.op(t[2].op).is_ok()
                && is_lost(case, t)
        },
    ),
    Rule(
        "lost element",
        "the final read by {who} lacks {value}, which {who} had read before",
        &[0],
        |case, t| case.count(t[2].op, t[1].value) > 0 && is_lost(case, t),
    ),
    Rule(
        "divergence",
        "the final read by {who} contains {value}, but the one by {who} lacks it",
        &[0, 2],
        |case, t| {
            case.count(t[0].op, t[1].value) > 0
                && case.count(t[2].op, t[1].value) == 0
                && is_final(case, t[0].op)
                && is_final(case, t[2].op)
        },
    ),
];

fn never_added(case: &Case<'_>, t: &[Term]) -> bool {
    case.count(t[0].op, t[1].value) > 0 && case.calls(t[0].op, &Call::Add(t[1].value)).is_empty()
}

fn is_lost(case: &Case<'_>, t: &[Term]) -> bool {
    case.lacks(t[0].op, t[1].value) && case.before(t[2].op, t[0].op) && is_final(case, t[0].op)
}

/// Whether a read was called after all updates of its set had been answered, or called if they
/// timed out.
fn is_final(case: &Case<'_>, read: u32) -> bool {
    let read = case.op(read);
    let mut updates =
        case.history.operations.iter().filter(|one| one.key == read.key && one.call != Call::Read);
    read.call == Call::Read
        && updates.all(|update| match update.outcome {
            Outcome::Ok(_) => update.completed < read.invoked,
            Outcome::Unknown => update.invoked < read.invoked,
            Outcome::Failed => true,
        })
}
