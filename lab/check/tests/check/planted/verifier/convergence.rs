//! Verifies why a set is not eventually consistent.
//!
//! The level is about the end of the whole history, so no order of the cited operations is tried.
//! Instead each rule checks its definition in the whole history.

use synod_check::history::{Call, Outcome};

use super::template::{Rule, Term, apply, holes};
use super::{Accepted, Case, Rejected};

pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    let first = case.cited.first().ok_or(Rejected::NoViolation)?;
    let key = case.history.key(case.op(*first).key);
    // A sentence may name the key of the set, and end with the number of missing elements. The
    // templates have neither, so remove both. That number is not verified.
    let sentence =
        sentence.replace(&format!(" of key \"{key}\""), "").replace(&format!(" of key {key}"), "");
    let counted =
        sentence.strip_suffix(" elements are missing)").and_then(|rest| rest.rsplit_once(" ("));
    let story = counted.map_or(sentence.as_str(), |(story, _)| story);
    apply(case, &RULES, story).ok_or(Rejected::FalseSentence)
}

const RULES: [Rule; 6] = [
    Rule {
        anomaly: "duplicate",
        template: "a read by {who} contains {value} twice",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element] = holes(terms);
            case.occurrences(read.op, element.value) > 1
        },
    },
    Rule {
        anomaly: "never written",
        template: "a read by {who} contains {value}, but no process added it",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element] = holes(terms);
            has_unadded(case, read, element)
        },
    },
    Rule {
        anomaly: "aborted read",
        template: "a read by {who} contains {value}, but the add of it by {who} failed",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, add] = holes(terms);
            case.op(add.op).call == Call::Add(element.value) && has_unadded(case, read, element)
        },
    },
    Rule {
        anomaly: "lost element",
        template: "the final read by {who} lacks {value}, which {who} had added before",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, add] = holes(terms);
            case.op(add.op).call == Call::Add(element.value)
                && case.op(add.op).is_ok()
                && is_lost(case, read, element, add)
        },
    },
    Rule {
        anomaly: "lost element",
        template: "the final read by {who} lacks {value}, which {who} had read before",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, earlier] = holes(terms);
            case.occurrences(earlier.op, element.value) > 0 && is_lost(case, read, element, earlier)
        },
    },
    Rule {
        anomaly: "divergence",
        template: "the final read by {who} contains {value}, but the one by {who} lacks it",
        blamed: &[0, 2],
        claim: |case, terms| {
            let [with, element, without] = holes(terms);
            case.occurrences(with.op, element.value) > 0
                && case.occurrences(without.op, element.value) == 0
                && is_final(case, with.op)
                && is_final(case, without.op)
        },
    },
];

/// Whether a read contains an element whose adds, if there are any, all failed.
fn has_unadded(case: &Case<'_>, read: Term, element: Term) -> bool {
    case.occurrences(read.op, element.value) > 0
        && case.calls(read.op, &Call::Add(element.value)).is_empty()
}

/// Whether a final read lacks an element that nothing can have removed, although it followed the
/// `witness`: an add or a read that shows that the element was in the set.
fn is_lost(case: &Case<'_>, read: Term, element: Term, witness: Term) -> bool {
    case.lacks(read.op, element.value)
        && case.before(witness.op, read.op)
        && is_final(case, read.op)
}

/// Whether a read was called after all updates of its set had been answered. An update that timed
/// out is never answered, so it need only have been called before; otherwise one timeout would
/// leave no read final.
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
