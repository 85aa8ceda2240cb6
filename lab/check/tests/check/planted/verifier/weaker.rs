//! Verifies why registers violate a level below linearizability.
//!
//! Real time does not count here. "A must come before B" is true if a path of sessions and reads
//! leads from A to B.

use synod_check::brute;
use synod_check::history::{Clock, Outcome};
use synod_check::verdict::Level;

use super::linearizable::{TIMELESS, saw};
use super::template::{Rule, apply, unnamed};
use super::{Accepted, Case, Rejected};

pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    // A sentence may name the failed write of a value, which the proof does not need.
    let failed = case.all().filter(|&i| case.op(i).outcome == Outcome::Failed);
    let named: Vec<u32> = case.cited.iter().copied().chain(failed).collect();
    let timeless = || apply(&Case { cited: &named, ..*case }, &TIMELESS, sentence);
    // This level is about the end of the whole history, so the rule itself checks its definition.
    if case.level == Level::Eventual {
        return apply(case, [&DIVERGENCE], sentence)
            .or_else(timeless)
            .ok_or(Rejected::FalseSentence);
    }
    let sources = |&i: &u32| saw(case.op(i)).map_or(Vec::new(), |value| case.writers(i, value));
    let complete = case.cited.iter().flat_map(sources).all(|write| case.cited.contains(&write));
    let level = case.level.max(Level::Sequential);
    if brute::holds(&case.history.restricted(case.cited), level).ok_or(Rejected::Unsupported)?
        || !complete
    {
        return Err(Rejected::NoViolation);
    }
    unnamed(case, sentence)
        .or_else(|| apply(case, &RULES, sentence))
        .or_else(timeless)
        .ok_or(Rejected::FalseSentence)
}

const DIVERGENCE: Rule =
    Rule("divergence", "when all writes had completed, {last} and {last}", &[0, 1], |case, t| {
        let is_final = |read: u32| {
            case.all().filter(|&i| case.op(i).key == t[0].key).all(|i| {
                match case.op(i).value_written() {
                    Some(_) => case.before(i, read) || case.history.clock != Clock::Shared,
                    None => !case.in_session(read, i) || case.op(i).value_read().is_none(),
                }
            })
        };
        t[0].key == t[1].key
            && saw(case.op(t[0].op)) != saw(case.op(t[1].op))
            && is_final(t[0].op)
            && is_final(t[1].op)
    });

const RULES: [Rule; 5] = [
    Rule("stale read", "{did} after its own {own}", &[0], |case, t| {
        case.in_session(t[1].op, t[0].op) && case.replaces(t[1].op, t[0].op)
    }),
    Rule("stale read", "{did} after it had read the newer {assignment}", &[0], |case, t| {
        case.in_session(t[1].op, t[0].op)
            && case.op(t[1].op).value_read() == Some(t[1].value)
            && case.writers(t[1].op, t[1].value).iter().any(|&write| case.replaces(write, t[0].op))
    }),
    Rule("stale read", "{did} although {the} must come before that", &[0], |case, t| {
        case.causes(t[1].op, t[0].op) && case.replaces(t[1].op, t[0].op)
    }),
    Rule("future read", "{did} although {the} must come after that", &[0], |case, t| {
        case.reads_from(t[1].op, t[0].op) && case.causes(t[0].op, t[1].op)
    }),
    Rule("stale read", "{did} again after {assignment}", &[0], |case, t| {
        let (again, between) = (saw(case.op(t[0].op)), t[1].op);
        let is_first = |&i: &u32| {
            case.in_session(i, between) && case.op(i).key == t[0].key && saw(case.op(i)) == again
        };
        (t[1].key, saw(case.op(between))) == (t[0].key, Some(t[1].value))
            && again != Some(t[1].value)
            && case.in_session(between, t[0].op)
            && case.cited.iter().any(is_first)
    }),
];

impl Case<'_> {
    fn reads_from(&self, write: u32, read: u32) -> bool {
        saw(self.op(read)).is_some_and(|value| self.writers(read, value) == [write])
    }

    fn causes(&self, first: u32, last: u32) -> bool {
        self.has_path(first, last, &|one, other| {
            self.in_session(one, other) || self.reads_from(one, other)
        })
    }

    /// Whether a write causally follows the one that an operation saw.
    fn replaces(&self, write: u32, read: u32) -> bool {
        let (Some(old), Some(new)) = (saw(self.op(read)), self.op(write).value_written()) else {
            return false;
        };
        self.op(read).key == self.op(write).key
            && old != new
            && self.writers(read, old).iter().all(|&source| self.causes(source, write))
    }
}
