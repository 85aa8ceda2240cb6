//! Verifies why transactions violate a level.
//!
//! A sentence is a *story* followed by the name of an anomaly: "process 1 read x=7, which no
//! transaction wrote: read of a value that was never written". First the cited transactions must
//! violate the level by brute force (`isolation`). Then the story must be true and fit the name.
//! The stories that need no cycle of dependencies are verified here, and the others in `cycles`.

use synod_check::explain::Anomaly;
use synod_check::history::{AccessKind, Call, History, Key, Outcome, Reply, Value};

use super::template::{Rule, Term, accesses, apply, holes, result, unnamed};
use super::{Accepted, Case, Rejected, cycles};

/// Accepts a true sentence about transactions, and returns its anomaly and the accused ones.
pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    let named = sentence.rsplit_once(": ").and_then(|(story, name)| {
        Some((story, Anomaly::ALL.into_iter().find(|anomaly| anomaly.name() == name)?))
    });
    let without_cycle = named.and_then(|(story, _)| apply(case, &RULES, story));
    // Two reads of a list, of which neither is a prefix of the other, contradict every level. Brute
    // force may not see that, because it ignores the elements whose appends are not cited. So the
    // rule's own claim is the proof here.
    let has_two_orders =
        without_cycle.as_ref().is_some_and(|found| found.anomaly == Anomaly::TwoOrders.name());
    if !has_two_orders && !case.violates(case.level).ok_or(Rejected::Unsupported)? {
        return Err(Rejected::NoViolation);
    }
    match (named, without_cycle) {
        (Some((_, anomaly)), Some(found)) if found.anomaly == anomaly.name() => Ok(found),
        (Some(_), Some(_)) => Err(Rejected::WrongName),
        (Some((story, anomaly)), None) => cycles::verify(case, story, anomaly),
        // A sentence without a name must be the plain list of the cited transactions.
        (None, _) => unnamed(case, sentence).ok_or(Rejected::FalseSentence),
    }
}

const NEVER_WRITTEN: &str = "read of a value that was never written";

const RULES: [Rule; 9] = [
    Rule {
        anomaly: "aborted read (G1a)",
        template: "{txn} read {read}, but {txn}'s {write} failed",
        blamed: &[0],
        claim: |case, terms| {
            let [_, read, _, write] = holes(terms);
            case.observes(read, write) && case.sources(write.key, write.value).is_empty()
        },
    },
    Rule {
        anomaly: "intermediate read (G1b)",
        template: "{txn} read {read}, but {txn} {wrote} and then {wrote} in one transaction",
        blamed: &[0],
        claim: |case, terms| {
            let [reader, read, writer, first, second] = holes(terms);
            reader.op != writer.op
                && first.key == second.key
                && first.at < second.at
                && case.observes(read, first)
                && !case.observes(read, second)
        },
    },
    Rule {
        anomaly: NEVER_WRITTEN,
        template: "{txn} read {read}, which no transaction wrote",
        blamed: &[0],
        claim: |case, terms| {
            let [_, read] = holes(terms);
            !case.is_initial(read.value) && case.sources(read.key, read.value).is_empty()
        },
    },
    Rule {
        anomaly: NEVER_WRITTEN,
        template: "{txn} read {read} with {value}, which no transaction appended",
        blamed: &[0],
        claim: |case, terms| {
            let [_, read, element] = holes(terms);
            case.result(read).contains(&element.value)
                && case.sources(read.key, element.value).is_empty()
        },
    },
    Rule {
        anomaly: "internal inconsistency",
        template: "{txn} {wrote} and then read {read}",
        blamed: &[0],
        claim: |case, terms| {
            let [_, write, read] = holes(terms);
            // A list keeps every append, but a register only the transaction's last write.
            let must_be_seen =
                case.is_list(write.key) || case.own_writes(read).last() == Some(&write.value);
            write.key == read.key
                && write.at < read.at
                && must_be_seen
                && !case.observes(read, write)
        },
    },
    Rule {
        anomaly: "future read",
        template: "{txn} read {read} and only then {wrote}",
        blamed: &[0],
        claim: |case, terms| {
            let [_, read, write] = holes(terms);
            read.at < write.at
                && case.observes(read, write)
                && !case.own_writes(read).contains(&write.value)
        },
    },
    Rule {
        anomaly: "non-repeatable read",
        template: "{txn} read {read} and then {read}",
        blamed: &[0],
        claim: |case, terms| {
            // A difference that the transaction's own writes cause is no anomaly.
            let [_, first, second] = holes(terms);
            first.key == second.key
                && first.at < second.at
                && case.is_external(second)
                && case.result_of_others(first) != case.result_of_others(second)
        },
    },
    Rule {
        anomaly: "duplicate element",
        template: "{txn} {wrote} once, but {txn} read {read} with {value} twice",
        blamed: &[0, 2],
        claim: |case, terms| {
            let [writer, append, _, read, element] = holes(terms);
            let copies = case.result(read).iter().filter(|value| **value == append.value).count();
            append.key == read.key
                && append.value == element.value
                && case.sources(append.key, append.value) == [writer.op]
                && copies > 1
        },
    },
    Rule {
        anomaly: "incompatible order",
        template: "{txn} read {read}, but {txn} read {read}",
        blamed: &[0, 2],
        claim: |case, terms| {
            let [_, one, _, other] = holes(terms);
            one.key == other.key
                && case.reads_list(one)
                && case.reads_list(other)
                && !case.result(one).starts_with(case.result(other))
                && !case.result(other).starts_with(case.result(one))
        },
    },
];

impl Case<'_> {
    /// The value that a read returned, or the elements if it read a list.
    pub(super) fn result(&self, read: Term) -> &[Value] {
        result(&accesses(self.op(read.op))[read.at]).unwrap_or_default()
    }

    /// The result of a read without nil and without the transaction's own earlier writes.
    fn result_of_others(&self, read: Term) -> Vec<Value> {
        let own = self.own_writes(read);
        let mut values = self.result(read).to_vec();
        values.retain(|value| !own.contains(value) && *value != Value::NIL);
        values
    }

    fn reads_list(&self, read: Term) -> bool {
        matches!(accesses(self.op(read.op))[read.at].kind, AccessKind::ReadList(_))
    }

    /// Whether a read returned the value of a write.
    pub(super) fn observes(&self, read: Term, write: Term) -> bool {
        read.key == write.key && self.result(read).contains(&write.value)
    }

    pub(super) fn is_initial(&self, value: Value) -> bool {
        value == Value::NIL || value == self.history.initial
    }

    /// Whether any transaction of the history appends to this key.
    pub(super) fn is_list(&self, key: Key) -> bool {
        let mut all = self.all().flat_map(|i| accesses(self.op(i)));
        all.any(|access| access.key == key && matches!(access.kind, AccessKind::Append(_)))
    }

    /// The values that a transaction wrote to a key before its access number `until`.
    pub(super) fn written(&self, transaction: u32, key: Key, until: usize) -> Vec<Value> {
        let of_key =
            accesses(self.op(transaction)).iter().take(until).filter(|access| access.key == key);
        let values = of_key.filter_map(|access| match access.kind {
            AccessKind::Write(value) | AccessKind::Append(value) => Some(value),
            _ => None,
        });
        values.collect()
    }

    /// The values that the transaction of a read had written to its key before the read.
    fn own_writes(&self, read: Term) -> Vec<Value> {
        self.written(read.op, read.key, read.at)
    }

    /// Whether a read shows what other transactions wrote. A read of a list always does. A read of
    /// a register does not once its own transaction has written that register.
    pub(super) fn is_external(&self, read: Term) -> bool {
        self.is_list(read.key) || self.own_writes(read).is_empty()
    }

    /// The transactions that wrote a value and did not fail.
    pub(super) fn sources(&self, key: Key, value: Value) -> Vec<u32> {
        let wrote = |&i: &u32| {
            self.op(i).outcome != Outcome::Failed
                && self.written(i, key, usize::MAX).contains(&value)
        };
        self.all().filter(wrote).collect()
    }

    /// The cited transactions as a history. What they read from other transactions is ignored, so
    /// that leaving those out cannot create a violation. A value that nothing wrote stays, since
    /// reading it is a violation in the whole history too.
    pub(super) fn cited_history(&self) -> History {
        let mut alone = self.history.restricted(self.cited);
        for (operation, &op) in alone.operations.iter_mut().zip(self.cited) {
            let Outcome::Ok(Reply::Txn(accesses)) = &mut operation.outcome else { continue };
            for (at, access) in accesses.iter_mut().enumerate() {
                let key = access.key;
                let Some(read) = result(access) else { continue };
                let is_cited = |value: &Value| {
                    self.sources(key, *value).iter().all(|i| self.cited.contains(i))
                };
                access.kind = match read {
                    _ if self.is_list(key) => {
                        let elements = read.iter().copied().filter(|value| *value != Value::NIL);
                        AccessKind::ReadList(Some(elements.filter(is_cited).collect()))
                    }
                    // A read after the transaction's own write depends on no other one, and stays.
                    [value] if !self.is_external(Term { op, key, value: *value, at }) => continue,
                    // A read without a result constrains nothing.
                    [value] if !is_cited(value) => AccessKind::Read(None),
                    // Nil and the empty list both stand for a register that was never written.
                    [] | [Value::NIL] => AccessKind::Read(Some(self.history.initial)),
                    _ => continue,
                };
            }
            operation.call = Call::Txn(accesses.clone());
        }
        alone
    }
}
