//! Verifies why transactions violate a level: the cited ones by brute force, and anomalies that
//! need no cycle.

use synod_check::history::{AccessKind, Call, History, Key, Outcome, Reply, Value};
use synod_check::transactions::Anomaly;

use super::template::{Rule, Term, accesses, apply, result, unnamed};
use super::{Accepted, Case, Rejected, cycles};

pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    let named = sentence.rsplit_once(": ").and_then(|(story, name)| {
        Some((story, Anomaly::ALL.into_iter().find(|anomaly| anomaly.name() == name)?))
    });
    let plain = named.and_then(|(story, _)| apply(case, &RULES, story));
    // Lists that are not prefixes of each other contradict every level, whatever else was appended.
    let forked = plain.as_ref().is_some_and(|found| found.anomaly == Anomaly::TwoOrders.name());
    if !forked && !case.violates(case.level).ok_or(Rejected::Unsupported)? {
        return Err(Rejected::NoViolation);
    }
    match (named, plain) {
        (Some((_, anomaly)), Some(found)) if found.anomaly == anomaly.name() => Ok(found),
        (Some(_), Some(_)) => Err(Rejected::WrongName),
        (Some((story, anomaly)), None) => cycles::verify(case, story, anomaly),
        (None, _) => unnamed(case, sentence).ok_or(Rejected::FalseSentence),
    }
}

const NEVER_WRITTEN: &str = "read of a value that was never written";

const RULES: [Rule; 9] = [
    Rule("aborted read (G1a)", "{txn} read {read}, but {txn}'s {write} failed", &[0], |case, t| {
        case.has(t[1], t[3]) && case.sources(t[3].key, t[3].value).is_empty()
    }),
    Rule(
        "intermediate read (G1b)",
        "{txn} read {read}, but {txn} {wrote} and then {wrote} in one transaction",
        &[0],
        |case, t| {
            t[0].op != t[2].op
                && t[3].key == t[4].key
                && t[3].at < t[4].at
                && case.has(t[1], t[3])
                && !case.has(t[1], t[4])
        },
    ),
    Rule(NEVER_WRITTEN, "{txn} read {read}, which no transaction wrote", &[0], |case, t| {
        !case.is_initial(t[1].value) && case.sources(t[1].key, t[1].value).is_empty()
    }),
    Rule(
        NEVER_WRITTEN,
        "{txn} read {read} with {value}, which no transaction appended",
        &[0],
        |case, t| {
            case.result(t[1]).contains(&t[2].value) && case.sources(t[1].key, t[2].value).is_empty()
        },
    ),
    Rule("internal inconsistency", "{txn} {wrote} and then read {read}", &[0], |case, t| {
        let is_last = case.is_list(t[1].key) || case.own(t[2]).last() == Some(&t[1].value);
        t[1].key == t[2].key && t[1].at < t[2].at && is_last && !case.has(t[2], t[1])
    }),
    Rule("future read", "{txn} read {read} and only then {wrote}", &[0], |case, t| {
        t[1].at < t[2].at && case.has(t[1], t[2]) && !case.own(t[1]).contains(&t[2].value)
    }),
    Rule("non-repeatable read", "{txn} read {read} and then {read}", &[0], |case, t| {
        let of_others = |read: Term| -> Vec<Value> {
            let own = case.own(read);
            case.result(read)
                .iter()
                .copied()
                .filter(|value| !own.contains(value) && *value != Value::NIL)
                .collect()
        };
        t[1].key == t[2].key
            && t[1].at < t[2].at
            && case.is_external(t[2])
            && of_others(t[1]) != of_others(t[2])
    }),
    Rule(
        "duplicate element",
        "{txn} {wrote} once, but {txn} read {read} with {value} twice",
        &[0, 2],
        |case, t| {
            (t[1].key, t[1].value) == (t[3].key, t[4].value)
                && case.sources(t[1].key, t[1].value) == [t[0].op]
                && case.result(t[3]).iter().filter(|value| **value == t[1].value).count() > 1
        },
    ),
    Rule("incompatible order", "{txn} read {read}, but {txn} read {read}", &[0, 2], |case, t| {
        let (one, other) = (case.result(t[1]), case.result(t[3]));
        let is_list = |read: Term| {
            matches!(accesses(case.op(read.op))[read.at].kind, AccessKind::ReadList(_))
        };
        t[1].key == t[3].key
            && is_list(t[1])
            && is_list(t[3])
            && !one.starts_with(other)
            && !other.starts_with(one)
    }),
];

impl Case<'_> {
    pub(super) fn result(&self, read: Term) -> &[Value] {
        result(&accesses(self.op(read.op))[read.at]).unwrap_or_default()
    }

    /// Whether a read returned the value of a write.
    pub(super) fn has(&self, read: Term, write: Term) -> bool {
        read.key == write.key && self.result(read).contains(&write.value)
    }

    pub(super) fn is_initial(&self, value: Value) -> bool {
        value == Value::NIL || value == self.history.initial
    }

    pub(super) fn is_list(&self, key: Key) -> bool {
        let mut all = self.all().flat_map(|i| accesses(self.op(i)));
        all.any(|access| access.key == key && matches!(access.kind, AccessKind::Append(_)))
    }

    /// What a transaction wrote to a key in its first accesses.
    pub(super) fn written(&self, transaction: u32, key: Key, until: usize) -> Vec<Value> {
        let of_key =
            accesses(self.op(transaction)).iter().take(until).filter(|access| access.key == key);
        let values = of_key.filter_map(|access| match access.kind {
            AccessKind::Write(value) | AccessKind::Append(value) => Some(value),
            _ => None,
        });
        values.collect()
    }

    /// What the transaction of a read had written to its key before.
    fn own(&self, read: Term) -> Vec<Value> {
        self.written(read.op, read.key, read.at)
    }

    /// Whether a read shows what other transactions wrote.
    pub(super) fn is_external(&self, read: Term) -> bool {
        self.is_list(read.key) || self.own(read).is_empty()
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
    /// that leaving those out cannot create a violation.
    pub(super) fn alone(&self) -> History {
        let mut alone = self.history.restricted(self.cited);
        for (operation, &op) in alone.operations.iter_mut().zip(self.cited) {
            let Outcome::Ok(Reply::Txn(accesses)) = &mut operation.outcome else { continue };
            for (at, access) in accesses.iter_mut().enumerate() {
                let (key, Some(read)) = (access.key, result(access)) else { continue };
                let is_cited = |value: &Value| {
                    self.sources(key, *value).iter().all(|i| self.cited.contains(i))
                };
                access.kind = match read {
                    _ if self.is_list(key) => {
                        let elements = read.iter().copied().filter(|value| *value != Value::NIL);
                        AccessKind::ReadList(Some(elements.filter(is_cited).collect()))
                    }
                    [value] if !self.is_external(Term { op, key, value: *value, at }) => continue,
                    [value] if !is_cited(value) => AccessKind::Read(None),
                    [] | [Value::NIL] => AccessKind::Read(Some(self.history.initial)),
                    _ => continue,
                };
            }
            operation.call = Call::Txn(accesses.clone());
        }
        alone
    }
}
