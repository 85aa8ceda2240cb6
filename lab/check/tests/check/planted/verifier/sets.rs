//! The sentences about sets that are not linearizable, and what each of them claims.
//!
//! An element may be added and removed several times, so a claim about "the add" must hold for
//! every add of the element that did not fail.

use synod_check::history::{Call, Reply, Value};

use super::Case;
use super::template::{Rule, holes};

pub(super) const RULES: [Rule; 9] = [
    Rule {
        anomaly: "never written",
        template: "{did} with {value}, which was never added",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element] = holes(terms);
            let adds = case.calls(read.op, &Call::Add(element.value));
            case.occurrences(read.op, element.value) > 0 && adds.is_empty()
        },
    },
    Rule {
        anomaly: "aborted read",
        template: "{did} with {value}, which only a failed operation of {who} added",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, failed] = holes(terms);
            let adds = case.calls(read.op, &Call::Add(element.value));
            case.occurrences(read.op, element.value) > 0
                && case.op(failed.op).call == Call::Add(element.value)
                && adds.is_empty()
        },
    },
    Rule {
        anomaly: "future read",
        template: "{did} with {value} before {did}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, late_add] = holes(terms);
            let adds = case.calls(read.op, &Call::Add(element.value));
            case.occurrences(read.op, element.value) > 0
                && adds.contains(&late_add.op)
                && adds.iter().all(|&add| case.before(read.op, add))
        },
    },
    Rule {
        anomaly: "duplicate",
        template: "{did} with {value} twice",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element] = holes(terms);
            case.occurrences(read.op, element.value) > 1
        },
    },
    Rule {
        anomaly: "lost element",
        template: "{did} without {value}, which had been added before by {who}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, add] = holes(terms);
            case.op(add.op).call == Call::Add(element.value)
                && case.before(add.op, read.op)
                && case.lacks(read.op, element.value)
        },
    },
    Rule {
        anomaly: "vanished element",
        template: "{did} without {value}, which had been read before by {who}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, earlier] = holes(terms);
            case.occurrences(earlier.op, element.value) > 0
                && case.before(earlier.op, read.op)
                && case.lacks(read.op, element.value)
        },
    },
    Rule {
        anomaly: "stale read",
        template: "{did} with {value}, which had been removed before by {who}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, remove] = holes(terms);
            let adds = case.calls(read.op, &Call::Add(element.value));
            case.occurrences(read.op, element.value) > 0
                && case.op(remove.op).call == Call::Remove(element.value)
                && case.before(remove.op, read.op)
                && adds.iter().all(|&add| case.before(add, remove.op))
        },
    },
    Rule {
        anomaly: "reordering",
        template: "{did} with {value} but without {value}, although {did} before {did}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, element, missing, first_add, second_add] = holes(terms);
            let adds = case.calls(read.op, &Call::Add(element.value));
            case.occurrences(read.op, element.value) > 0
                && case.lacks(read.op, missing.value)
                && case.op(first_add.op).call == Call::Add(missing.value)
                && adds.contains(&second_add.op)
                && adds.iter().all(|&add| case.before(first_add.op, add))
        },
    },
    Rule {
        anomaly: "fork",
        template: "{did} without {value} and {did} without {value}, \
            but each read has the element that the other lacks",
        blamed: &[0, 2],
        claim: |case, terms| {
            let [one, missing_in_one, other, missing_in_other] = holes(terms);
            case.lacks(one.op, missing_in_one.value)
                && case.occurrences(other.op, missing_in_one.value) > 0
                && case.lacks(other.op, missing_in_other.value)
                && case.occurrences(one.op, missing_in_other.value) > 0
        },
    },
];

impl Case<'_> {
    /// How often a read of a set returned an element.
    pub(super) fn occurrences(&self, read: u32, value: Value) -> usize {
        let Some(Reply::Values(members)) = self.op(read).reply() else { return 0 };
        members.iter().filter(|member| **member == value).count()
    }

    /// Whether a read of a set lacks an element, and no removal explains that: every removal of the
    /// element was called only after the read had completed.
    pub(super) fn lacks(&self, read: u32, value: Value) -> bool {
        let Some(Reply::Values(members)) = self.op(read).reply() else { return false };
        let removes = self.calls(read, &Call::Remove(value));
        !members.contains(&value) && removes.iter().all(|&remove| self.before(read, remove))
    }
}
