//! Matches a sentence against a template, and resolves its holes to the cited operations.
//!
//! A *template* is a sentence with *holes*, such as "{did}, which was never written". A hole
//! matches the spelling of a cited operation or of a part of one, and the match is called a *term*.
//! Two operations may be spelt alike, so a sentence can have several *readings*; all are tried.
//!
//! | hole | stands for |
//! |---|---|
//! | `{did}` | an operation: "process 1 read 2" |
//! | `{last}` | an operation: "process 1 last read 2" |
//! | `{the}` | an operation: "process 1's read of 2" |
//! | `{own}` | an operation: "read of 2" |
//! | `{who}` | an operation, by its process: "process 1" |
//! | `{value}`, `{assignment}` | a value in a cited operation: `2`, `x=2` |
//! | `{txn}` | a transaction: "process 1", "process 1 (line 7)" |
//! | `{read}`, `{wrote}`, `{write}` | an access of the transaction named last |
//! | `{read@0}` | a read of the transaction named first |

use synod_check::explain::words;
use synod_check::history::{Access, AccessKind, Call, Key, Operation, Outcome, Reply, Value};

use super::{Accepted, Case, UNNAMED};

/// How many operations a sentence lists before it says "and 2 more", if it names no anomaly and
/// only says that no order explains them. The number must be the checker's.
const OPERATIONS_LISTED: usize = 6;

/// How many consecutive elements of a long list a sentence shows. The number must be the checker's.
const ELEMENTS_SHOWN: usize = 8;

/// What a hole stands for: an operation, or a value or an access in it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Term {
    /// The position of the operation in the history.
    pub(super) op: u32,
    pub(super) key: Key,
    /// The value that the hole names; nil if it names a whole operation or a list.
    pub(super) value: Value,
    /// The position of an access in its transaction; 0 if the term is no access.
    pub(super) at: usize,
}

/// A kind of sentence, and what must be true for it to be accepted.
pub(super) struct Rule {
    /// The name of the anomaly that a sentence of this kind describes.
    pub(super) anomaly: &'static str,
    pub(super) template: &'static str,
    /// The holes, counted from 0, whose operations the sentence blames.
    pub(super) blamed: &'static [usize],
    /// Whether the sentence is true, given a term for each hole.
    pub(super) claim: fn(&Case<'_>, &[Term]) -> bool,
}

/// The terms of a template with `N` holes, as an array, so that a claim can name them.
pub(super) fn holes<const N: usize>(terms: &[Term]) -> [Term; N] {
    terms.try_into().expect("a claim names every hole of its template")
}

/// Accepts a sentence by the first rule that it matches and whose claim holds.
pub(super) fn apply<'r>(
    case: &Case<'_>,
    rules: impl IntoIterator<Item = &'r Rule>,
    text: &str,
) -> Option<Accepted> {
    for rule in rules {
        for terms in whole(case, rule.template, text) {
            if (rule.claim)(case, &terms) {
                let accused = rule.blamed.iter().map(|&hole| terms[hole].op).collect();
                return Some(Accepted { anomaly: rule.anomaly, accused });
            }
        }
    }
    None
}

/// Every way to read all of a text as the template.
pub(super) fn whole(case: &Case<'_>, template: &str, text: &str) -> Vec<Vec<Term>> {
    prefixes(case, template, text)
        .into_iter()
        .filter(|(_, rest)| rest.is_empty())
        .map(|(terms, _)| terms)
        .collect()
}

/// Every way to read the beginning of a text as the template, with the rest of the text.
pub(super) fn prefixes<'t>(
    case: &Case<'_>,
    template: &str,
    text: &'t str,
) -> Vec<(Vec<Term>, &'t str)> {
    let mut readings = vec![(Vec::new(), text)];
    for (position, part) in template.split(['{', '}']).enumerate() {
        // Literal text and names of holes alternate.
        let is_literal = position % 2 == 0;
        let mut next = Vec::new();
        for (terms, rest) in readings {
            if is_literal {
                if let Some(rest) = rest.strip_prefix(part) {
                    next.push((terms, rest));
                }
                continue;
            }
            for (spelling, term) in spellings(case, part, &terms) {
                if let Some(rest) = rest.strip_prefix(&spelling) {
                    next.push(([&terms[..], &[term]].concat(), rest));
                }
            }
        }
        readings = next;
    }
    readings
}

/// Accepts the sentence that only lists the cited operations: "A, B and C", or the first six "and 2
/// more".
pub(super) fn unnamed(case: &Case<'_>, sentence: &str) -> Option<Accepted> {
    let text = sentence.strip_prefix("no order of the operations explains that ")?;
    let listed = case.cited.iter().take(OPERATIONS_LISTED);
    let mut clauses: Vec<String> = listed.map(|&i| did(case, i, "")).collect();
    if case.cited.len() > OPERATIONS_LISTED {
        clauses.push(format!("{} more", case.cited.len() - OPERATIONS_LISTED));
    }
    let last = clauses.pop().unwrap_or_default();
    let list = if clauses.is_empty() { last } else { format!("{} and {last}", clauses.join(", ")) };
    if text != list {
        return None;
    }
    Some(Accepted { anomaly: UNNAMED, accused: case.cited.to_vec() })
}

/// An operation as a clause, with an adverb before its verb: "process 1 last read 2".
fn did(case: &Case<'_>, i: u32, adverb: &str) -> String {
    format!(
        "{} {adverb}{}",
        words::who(case.history, case.op(i)),
        words::did(case.history, case.op(i))
    )
}

/// The accesses of a transaction, with the results of its reads if it committed.
pub(super) fn accesses(operation: &Operation) -> &[Access] {
    match (&operation.outcome, &operation.call) {
        (Outcome::Ok(Reply::Txn(accesses)), _) | (_, Call::Txn(accesses)) => accesses,
        _ => &[],
    }
}

/// The value that an access read from a register, or the elements that it read from a list.
pub(super) fn result(access: &Access) -> Option<&[Value]> {
    match &access.kind {
        AccessKind::Read(value) => value.as_ref().map(std::slice::from_ref),
        AccessKind::ReadList(list) => list.as_deref(),
        _ => None,
    }
}

/// The values in the call and the reply of an operation. Of a transaction, only the values that it
/// read.
fn values(operation: &Operation) -> Vec<Value> {
    let mut values = match operation.call {
        Call::Write(value) | Call::Add(value) | Call::Remove(value) | Call::Enqueue(value) => {
            vec![value]
        }
        Call::Cas { expected, new } => vec![expected, new],
        Call::Delete => vec![Value::NIL],
        _ => accesses(operation).iter().filter_map(result).flatten().copied().collect(),
    };
    match operation.reply() {
        Some(Reply::Value(value)) => values.push(*value),
        Some(Reply::Values(members)) => values.extend(members),
        _ => {}
    }
    values
}

/// Every text that can fill a hole, with its term. `earlier` has the terms of the holes before it.
fn spellings(case: &Case<'_>, hole: &str, earlier: &[Term]) -> Vec<(String, Term)> {
    // An access belongs to the transaction of the hole before it, or with `@0` of the first hole.
    let (hole, owner) = match hole.strip_suffix("@0") {
        Some(hole) => (hole, earlier.first()),
        None => (hole, earlier.last()),
    };
    if let ("read" | "wrote" | "write", Some(owner)) = (hole, owner) {
        return access_spellings(case, hole, owner.op);
    }
    let history = case.history;
    let mut out = Vec::new();
    for &op in case.cited {
        let operation = case.op(op);
        let term = Term { op, key: operation.key, value: Value::NIL, at: 0 };
        let who = words::who(history, operation);
        match hole {
            "did" => out.push((did(case, op, ""), term)),
            "last" => out.push((did(case, op, "last "), term)),
            "the" => out.push((words::the(history, operation), term)),
            "own" => {
                let with_owner = words::the(history, operation);
                out.push((with_owner[who.len() + "'s ".len()..].to_string(), term));
            }
            "who" => out.push((who, term)),
            "txn" => {
                // A process may have run several transactions, so a sentence may add the line or
                // the ID of the one that it means.
                out.push((format!("{who} (line {})", operation.line), term));
                out.push((format!("{who} (id {})", operation.id), term));
                out.push((who, term));
            }
            "value" | "assignment" => {
                for value in values(operation) {
                    let text = words::value(history, value);
                    if hole == "assignment" {
                        let key = words::key(history, operation.key);
                        out.push((format!("{key}={text}"), Term { value, ..term }));
                    }
                    // A sentence about a single register leaves out the key of an assignment.
                    out.push((text, Term { value, ..term }));
                }
            }
            _ => panic!("unknown hole {hole}"),
        }
    }
    out
}

/// Every text that can fill a hole with an access of the transaction `op`.
fn access_spellings(case: &Case<'_>, hole: &str, op: u32) -> Vec<(String, Term)> {
    let text = |value: &Value| words::value(case.history, *value);
    let mut out = Vec::new();
    for (at, access) in accesses(case.op(op)).iter().enumerate() {
        let key = words::key(case.history, access.key);
        let term = Term { op, key: access.key, value: Value::NIL, at };
        let (spelling, value) = match (hole, &access.kind) {
            ("wrote", AccessKind::Write(value)) => (format!("wrote {key}={}", text(value)), value),
            ("write", AccessKind::Write(value)) => {
                (format!("write of {key}={}", text(value)), value)
            }
            ("wrote", AccessKind::Append(value)) => {
                (format!("appended {} to {key}", text(value)), value)
            }
            ("write", AccessKind::Append(value)) => {
                (format!("append of {} to {key}", text(value)), value)
            }
            ("read", AccessKind::Read(Some(value))) => (format!("{key}={}", text(value)), value),
            ("read", AccessKind::ReadList(Some(list))) => {
                for excerpt in excerpts(case, list) {
                    out.push((format!("{key}=[{excerpt}]"), term));
                }
                continue;
            }
            _ => continue,
        };
        out.push((spelling, Term { value: *value, ..term }));
    }
    out
}

/// Every way to show a list: any run of consecutive elements, with an ellipsis for the rest.
fn excerpts(case: &Case<'_>, list: &[Value]) -> Vec<String> {
    let mut out = Vec::new();
    for start in 0..=list.len().saturating_sub(ELEMENTS_SHOWN) {
        let end = list.len().min(start + ELEMENTS_SHOWN);
        let head = if start > 0 { "… " } else { "" };
        let tail = if end < list.len() { " …" } else { "" };
        let shown: Vec<String> =
            list[start..end].iter().map(|value| words::value(case.history, *value)).collect();
        out.push(format!("{head}{}{tail}", shown.join(" ")));
    }
    out
}
