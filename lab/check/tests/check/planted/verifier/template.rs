//! Matches a sentence against a template, and resolves its holes to the cited operations.
//!
//! | hole | stands for |
//! |---|---|
//! | `{did}`, `{last}`, `{the}`, `{own}`, `{who}` | an operation: "process 1 read 2", "process 1 last read 2", "process 1's read of 2", "read of 2", "process 1" |
//! | `{value}`, `{assignment}` | a value in a cited operation: `2`, `x=2` |
//! | `{txn}` | a transaction: "process 1", "process 1 (line 7)" |
//! | `{read}`, `{wrote}`, `{write}` | an access of the transaction named last, or with `@0` of the one named first |

use synod_check::explain::words;
use synod_check::history::{Access, AccessKind, Call, Key, Operation, Outcome, Reply, Value};

use super::{Accepted, Case, UNNAMED};

/// What a hole stands for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Term {
    pub(super) op: u32,
    pub(super) key: Key,
    pub(super) value: Value,
    /// The position of an access in its transaction.
    pub(super) at: usize,
}

/// A kind of sentence: its anomaly, its template, the terms that it blames, and what it claims.
pub(super) struct Rule(
    pub(super) &'static str,
    pub(super) &'static str,
    pub(super) &'static [usize],
    pub(super) fn(&Case<'_>, &[Term]) -> bool,
);

/// The first rule that the sentence matches and whose claims hold.
pub(super) fn apply<'r>(
    case: &Case<'_>,
    rules: impl IntoIterator<Item = &'r Rule>,
    text: &str,
) -> Option<Accepted> {
    rules.into_iter().find_map(|Rule(anomaly, template, blamed, claim)| {
        let terms = whole(case, template, text).into_iter().find(|terms| claim(case, terms))?;
        Some(Accepted { anomaly, accused: blamed.iter().map(|&at| terms[at].op).collect() })
    })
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
        let mut next = Vec::new();
        for (terms, rest) in readings {
            if position % 2 == 0 {
                next.extend(rest.strip_prefix(part).map(|rest| (terms, rest)));
                continue;
            }
            for (spelling, term) in spellings(case, part, &terms) {
                next.extend(
                    rest.strip_prefix(&spelling).map(|rest| ([&terms[..], &[term]].concat(), rest)),
                );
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
    let mut clauses: Vec<String> = case.cited.iter().take(6).map(|&i| did(case, i, "")).collect();
    clauses.extend((case.cited.len() > 6).then(|| format!("{} more", case.cited.len() - 6)));
    let last = clauses.pop().unwrap_or_default();
    let list = if clauses.is_empty() { last } else { format!("{} and {last}", clauses.join(", ")) };
    (text == list).then(|| Accepted { anomaly: UNNAMED, accused: case.cited.to_vec() })
}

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

fn spellings(case: &Case<'_>, hole: &str, terms: &[Term]) -> Vec<(String, Term)> {
    let (hole, owner) =
        hole.strip_suffix("@0").map_or((hole, terms.last()), |hole| (hole, terms.first()));
    if let ("read" | "wrote" | "write", Some(owner)) = (hole, owner) {
        return access_spellings(case, hole, owner.op);
    }
    let (history, mut out) = (case.history, Vec::new());
    for &op in case.cited {
        let operation = case.op(op);
        let term = Term { op, key: operation.key, value: Value::NIL, at: 0 };
        let (who, the) = (words::who(history, operation), || words::the(history, operation));
        match hole {
            "did" => out.push((did(case, op, ""), term)),
            "last" => out.push((did(case, op, "last "), term)),
            "the" => out.push((the(), term)),
            "own" => out.push((the()[who.len() + "'s ".len()..].to_string(), term)),
            "who" => out.push((who, term)),
            "txn" => {
                let places = [
                    format!(" (line {})", operation.line),
                    format!(" (id {})", operation.id),
                    String::new(),
                ];
                out.extend(places.map(|place| (format!("{who}{place}"), term)));
            }
            "value" | "assignment" => {
                for value in values(operation) {
                    let (key, text) =
                        (words::key(history, operation.key), words::value(history, value));
                    out.extend(
                        (hole == "assignment")
                            .then(|| (format!("{key}={text}"), Term { value, ..term })),
                    );
                    out.push((text, Term { value, ..term }));
                }
            }
            _ => panic!("unknown hole {hole}"),
        }
    }
    out
}

fn access_spellings(case: &Case<'_>, hole: &str, op: u32) -> Vec<(String, Term)> {
    let mut out = Vec::new();
    for (at, access) in accesses(case.op(op)).iter().enumerate() {
        let (key, text) = (words::key(case.history, access.key), |value: &Value| {
            words::value(case.history, *value)
        });
        let mut add = |spelling, value: &Value| {
            out.push((spelling, Term { op, key: access.key, value: *value, at }))
        };
        match (hole, &access.kind) {
            ("wrote", AccessKind::Write(value)) => {
                add(format!("wrote {key}={}", text(value)), value)
            }
            ("write", AccessKind::Write(value)) => {
                add(format!("write of {key}={}", text(value)), value)
            }
            ("wrote", AccessKind::Append(value)) => {
                add(format!("appended {} to {key}", text(value)), value)
            }
            ("write", AccessKind::Append(value)) => {
                add(format!("append of {} to {key}", text(value)), value)
            }
            ("read", AccessKind::Read(Some(value))) => add(format!("{key}={}", text(value)), value),
            ("read", AccessKind::ReadList(Some(list))) => {
                // Any eight consecutive elements, with an ellipsis for the rest.
                for start in 0..=list.len().saturating_sub(8) {
                    let end = list.len().min(start + 8);
                    let (head, tail) = (
                        if start > 0 { "… " } else { "" },
                        if end < list.len() { " …" } else { "" },
                    );
                    let shown: Vec<String> = list[start..end].iter().map(text).collect();
                    add(format!("{key}=[{head}{}{tail}]", shown.join(" ")), &Value::NIL);
                }
            }
            _ => {}
        }
    }
    out
}
