//! The sentences about registers, and what each of them claims.
//!
//! An operation *finds* a value if it reads it, or if it is a successful compare-and-set that
//! expects it. It *leaves* the value that the register certainly has right after it. The claims are
//! checked in the whole history: "never written" is false if an operation that is not cited wrote
//! the value.

use synod_check::history::{Call, Operation, Value};

use super::Case;
use super::template::{Rule, Term, holes};

/// The sentences that need no real time, and so also explain the levels below linearizability.
pub(super) const TIMELESS: [Rule; 5] = [
    Rule {
        anomaly: "lost update",
        template: "{did} and {did}, but {assignment} was not written again",
        blamed: &[0, 1],
        claim: is_lost_update,
    },
    Rule {
        anomaly: "never written",
        template: "{did}, which was never written",
        blamed: &[0],
        claim: |case, terms| {
            let [read] = holes(terms);
            case.never_written(read.op)
        },
    },
    Rule {
        anomaly: "never written",
        template: "{did}, but no other operation wrote {assignment}",
        blamed: &[0],
        claim: |case, terms| {
            let [read, found] = holes(terms);
            value_found(case.op(read.op)) == Some(found.value) && case.never_written(read.op)
        },
    },
    Rule {
        anomaly: "aborted read",
        template: "{did}, which only a failed write of {who} wrote",
        blamed: &[0],
        claim: is_aborted_read,
    },
    Rule {
        anomaly: "aborted read",
        template: "{did}, which only a failed compare-and-set of {who} wrote",
        blamed: &[0],
        claim: is_aborted_read,
    },
];

/// The sentences whose "before" and "after" mean real time.
pub(super) const IN_REAL_TIME: [Rule; 4] = [
    Rule {
        anomaly: "stale read",
        template: "{did} after {assignment} had replaced it",
        blamed: &[0],
        claim: is_stale_after_write,
    },
    Rule {
        anomaly: "stale read",
        template: "{did} after {assignment} had replaced it, as {the} shows",
        blamed: &[0],
        claim: is_stale_by_witness,
    },
    Rule {
        anomaly: "future read",
        template: "{did} before it was written by {who}",
        blamed: &[0],
        claim: is_future_read,
    },
    Rule {
        anomaly: "never written",
        template: "{did}, which needs {the}, but {assignment} had not been written",
        blamed: &[0],
        claim: needs_impossible_cas,
    },
];

/// Two operations replaced a value that the register had only once.
fn is_lost_update(case: &Case<'_>, terms: &[Term]) -> bool {
    let [one, other, old] = holes(terms);
    let replaces_old = |i: u32| {
        value_found(case.op(i)) == Some(old.value) && value_left(case.op(i)) != Some(old.value)
    };
    let instances =
        case.writers(one.op, old.value).len() + usize::from(old.value == case.history.initial);
    one.op != other.op && replaces_old(one.op) && replaces_old(other.op) && instances == 1
}

/// The read found the value that the named write tried to write, and no write of it can have
/// succeeded.
fn is_aborted_read(case: &Case<'_>, terms: &[Term]) -> bool {
    let [read, write] = holes(terms);
    let (Call::Write(tried) | Call::Cas { new: tried, .. }) = case.op(write.op).call else {
        return false;
    };
    value_found(case.op(read.op)) == Some(tried) && case.never_written(read.op)
}

/// A cited write of the new value replaced the old one, and completed before the read began.
fn is_stale_after_write(case: &Case<'_>, terms: &[Term]) -> bool {
    let [read, new] = holes(terms);
    case.cited.iter().any(|&write| {
        case.op(write).value_written() == Some(new.value)
            && case.before(write, read.op)
            && case.is_newer(write, read.op)
    })
}

/// The new value was in the register before the read began, and is newer than the value read. The
/// sentence names a *witness*, an operation that left the new value, because the times of the
/// writes alone do not show this.
fn is_stale_by_witness(case: &Case<'_>, terms: &[Term]) -> bool {
    let [read, new, witness] = holes(terms);
    let leaves_new = |i: u32| value_left(case.op(i)) == Some(new.value);
    // If the register had the new value only once, one operation may show that it is newer, and
    // another that it came before the read.
    let writers = case.writers(read.op, new.value);
    let is_unique = writers.len() == 1 && new.value != case.history.initial;
    let is_known_newer =
        is_unique && (case.is_newer(witness.op, read.op) || case.is_newer(writers[0], read.op));
    let shows_replacement = |i: u32| {
        leaves_new(i) && case.before(i, read.op) && (case.is_newer(i, read.op) || is_known_newer)
    };
    leaves_new(witness.op) && case.cited.iter().any(|&i| shows_replacement(i))
}

/// The read completed before any write of its value was called.
fn is_future_read(case: &Case<'_>, terms: &[Term]) -> bool {
    let [read, write] = holes(terms);
    let Some(value) = value_found(case.op(read.op)) else { return false };
    value != case.history.initial
        && case.op(write.op).value_written() == Some(value)
        && case.writers(read.op, value).iter().all(|&writer| case.before(read.op, writer))
}

/// Only one compare-and-set can explain the read, and the value that it expects was not written in
/// time.
fn needs_impossible_cas(case: &Case<'_>, terms: &[Term]) -> bool {
    let [read, cas, needed] = holes(terms);
    let writers_in_time = |value| {
        case.writers(read.op, value).into_iter().filter(|&write| !case.before(read.op, write))
    };
    matches!(case.op(cas.op).call, Call::Cas { expected, .. } if expected == needed.value)
        && value_found(case.op(read.op)).is_some_and(|value| writers_in_time(value).eq([cas.op]))
        && writers_in_time(needed.value).next().is_none()
}

/// The value that an operation on a register certainly found there.
pub(super) fn value_found(operation: &Operation) -> Option<Value> {
    match operation.call {
        Call::Cas { expected, .. } => value_left(operation).map(|_| expected),
        _ => operation.value_read(),
    }
}

/// The value that an operation certainly left in a register.
fn value_left(operation: &Operation) -> Option<Value> {
    operation.reply().and(operation.value_written().or(operation.value_read()))
}

impl Case<'_> {
    /// The other operations that can have written a value to the register of `of`.
    pub(super) fn writers(&self, of: u32, value: Value) -> Vec<u32> {
        self.neighbours(of)
            .filter(|&i| i != of && self.op(i).value_written() == Some(value))
            .collect()
    }

    /// Whether an operation found a value that is not the initial one and that nothing else can
    /// have written.
    fn never_written(&self, read: u32) -> bool {
        value_found(self.op(read)).is_some_and(|value| {
            value != self.history.initial && self.writers(read, value).is_empty()
        })
    }

    /// Whether `newer` leaves another value than `read` found, and comes after every write that can
    /// explain the read.
    fn is_newer(&self, newer: u32, read: u32) -> bool {
        let Some(old) = value_found(self.op(read)) else { return false };
        if value_left(self.op(newer)) == Some(old) {
            return false;
        }
        // A write that was called after the read had completed cannot explain it.
        let mut sources = self.writers(read, old);
        sources.retain(|&source| !self.before(read, source));
        if sources.iter().all(|&source| self.before(source, newer)) {
            return true;
        }
        // The write of the old value overlaps `newer`, or timed out, so its times do not show that
        // it came first. It still did if `newer` is a compare-and-set that expects the old value,
        // or if some operation found that value before `newer` was called. Both arguments hold only
        // if the register had the old value once; otherwise the read may have seen a later write of
        // it.
        let is_unique = sources.len() + usize::from(old == self.history.initial) == 1;
        let replaces = matches!(self.op(newer).call, Call::Cas { expected, .. } if expected == old);
        let seen_before = self
            .cited
            .iter()
            .any(|&i| value_found(self.op(i)) == Some(old) && self.before(i, newer));
        is_unique && (replaces || seen_before)
    }
}
