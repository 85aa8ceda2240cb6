//! Verifies why registers violate a level below linearizability.
//!
//! Real time does not count here. "A must come before B" is true if a path of sessions and reads
//! leads from A to B. The cited operations are judged by `crate::referees::brute`, which tries the
//! definition of the level and is not one of the algorithms under test.

use crate::referees::brute;
use synod_check::history::{Clock, Outcome};
use synod_check::verdict::Property;

use super::registers::{TIMELESS, value_found};
use super::template::{Rule, Term, apply, holes, unnamed};
use super::{Accepted, Case, Rejected};

pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    // A sentence may name the failed write of a value, which the proof does not need.
    let failed = case.all().filter(|&i| case.op(i).outcome == Outcome::Failed);
    let named: Vec<u32> = case.cited.iter().copied().chain(failed).collect();
    // `TIMELESS` has the sentences that are shared with linearizability, such as "never written".
    let timeless = || apply(&Case { cited: &named, ..*case }, &TIMELESS, sentence);
    // This level is about the end of the whole history, so the rule itself checks its definition.
    if case.level == Property::Eventual {
        return apply(case, [&DIVERGENCE], sentence)
            .or_else(timeless)
            .ok_or(Rejected::FalseSentence);
    }
    // A read that is cited without the write of its value would violate every level, and prove
    // nothing. So all such writes must be cited.
    let sources =
        |&i: &u32| value_found(case.op(i)).map_or(Vec::new(), |value| case.writers(i, value));
    let is_complete = case.cited.iter().flat_map(sources).all(|write| case.cited.contains(&write));
    // Linearizability gets here only without a shared clock, where sessions are all that is known.
    // It is then checked as sequential consistency. Levels are ordered from strong to weak, so
    // `max` changes no other level.
    let level = case.level.max(Property::Sequential);
    let holds =
        brute::holds(&case.history.restricted(case.cited), level).ok_or(Rejected::Unsupported)?;
    if holds || !is_complete {
        return Err(Rejected::NoViolation);
    }
    unnamed(case, sentence)
        .or_else(|| apply(case, &RULES, sentence))
        .or_else(timeless)
        .ok_or(Rejected::FalseSentence)
}

/// The sentence about eventual consistency: two processes end with different values of one key.
const DIVERGENCE: Rule = Rule {
    anomaly: "divergence",
    template: "when all writes had completed, {last} and {last}",
    blamed: &[0, 1],
    claim: |case, terms| {
        let [one, other] = holes(terms);
        one.key == other.key
            && value_found(case.op(one.op)) != value_found(case.op(other.op))
            && is_final(case, one)
            && is_final(case, other)
    },
};

/// Whether a read is the last of its process on its key, and, if there is a shared clock, follows
/// all writes of that key.
fn is_final(case: &Case<'_>, read: Term) -> bool {
    let mut on_key = case.all().filter(|&i| case.op(i).key == read.key);
    on_key.all(|i| match case.op(i).value_written() {
        Some(_) => case.before(i, read.op) || case.history.clock != Clock::Shared,
        None => !case.in_session(read.op, i) || case.op(i).value_read().is_none(),
    })
}

const RULES: [Rule; 5] = [
    Rule {
        anomaly: "stale read",
        template: "{did} after its own {own}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, write] = holes(terms);
            case.in_session(write.op, read.op) && case.replaces(write.op, read.op)
        },
    },
    Rule {
        anomaly: "stale read",
        template: "{did} after it had read the newer {assignment}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, newer] = holes(terms);
            let writers = case.writers(newer.op, newer.value);
            case.in_session(newer.op, read.op)
                && case.op(newer.op).value_read() == Some(newer.value)
                && writers.iter().any(|&write| case.replaces(write, read.op))
        },
    },
    Rule {
        anomaly: "stale read",
        template: "{did} although {the} must come before that",
        blamed: &[0],
        claim: |case, terms| {
            let [read, write] = holes(terms);
            case.causes(write.op, read.op) && case.replaces(write.op, read.op)
        },
    },
    Rule {
        anomaly: "future read",
        template: "{did} although {the} must come after that",
        blamed: &[0],
        claim: |case, terms| {
            let [read, write] = holes(terms);
            case.reads_from(write.op, read.op) && case.causes(read.op, write.op)
        },
    },
    Rule {
        anomaly: "stale read",
        template: "{did} again after {assignment}",
        blamed: &[0],
        claim: returns_to_old_value,
    },
];

/// One process found a value, then another value, and then the first one again.
fn returns_to_old_value(case: &Case<'_>, terms: &[Term]) -> bool {
    let [read, between] = holes(terms);
    let repeated = value_found(case.op(read.op));
    let found_it_first = |&i: &u32| {
        case.in_session(i, between.op)
            && case.op(i).key == read.key
            && value_found(case.op(i)) == repeated
    };
    between.key == read.key
        && value_found(case.op(between.op)) == Some(between.value)
        && repeated != Some(between.value)
        && case.in_session(between.op, read.op)
        && case.cited.iter().any(found_it_first)
}

impl Case<'_> {
    /// Whether `write` is the only operation that can have written the value that `read` found.
    fn reads_from(&self, write: u32, read: u32) -> bool {
        value_found(self.op(read)).is_some_and(|value| self.writers(read, value) == [write])
    }

    /// Whether a path of sessions and reads leads from `first` to `last`.
    fn causes(&self, first: u32, last: u32) -> bool {
        self.has_path(first, last, &|one, other| {
            self.in_session(one, other) || self.reads_from(one, other)
        })
    }

    /// Whether `write` has another value than `read` found, and causally follows every write of the
    /// value found.
    fn replaces(&self, write: u32, read: u32) -> bool {
        let (Some(old), Some(new)) = (value_found(self.op(read)), self.op(write).value_written())
        else {
            return false;
        };
        self.op(read).key == self.op(write).key
            && old != new
            && self.writers(read, old).iter().all(|&source| self.causes(source, write))
    }
}
