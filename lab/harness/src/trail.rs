//! Leads from a verdict to its cause: for each of its operations, the messages and faults that
//! concern it.
//!
//! The protocol is unknown, so a message concerns a write if it has the key and the value as
//! numbers, or if it was sent while the write was in progress.

use std::collections::HashSet;

use serde_json::{Value, json};
use synod_sim::diagram::external::{Event, Kind};

use crate::outcome::{CitedOperation, InjectedFault};

/// How many messages, and how many events of faults, the page of `synod test` lists for an
/// operation of the verdict.
const TRAIL_EVENTS_MAX: usize = 24;

/// Numbers in these fields are not data.
const ENVELOPE_FIELDS: [&str; 4] = ["msg_id", "in_reply_to", "id", "term"];

/// Adds the links to a page of these events, which are in the order of time.
pub(crate) fn script(
    operations: &[CitedOperation],
    events: &[Event],
    faults: &[InjectedFault],
) -> String {
    if operations.is_empty() {
        return String::new();
    }
    let trail = |operation: &CitedOperation| {
        let mut found = messages(operation, events);
        found.extend(causes(operation, operations, events, faults));
        let is_own =
            |event: &Event| event.kind == Kind::Operation && event.at == operation.completed;
        let own = events.iter().position(is_own);
        found.extend(own);
        found.sort_unstable();
        let time = operation.completed.as_nanos() as u64;
        json!({"text": operation.text, "time": time, "writes": !operation.written.is_empty(), "own": own, "events": found})
    };
    let trails =
        operations.iter().map(trail).collect::<Value>().to_string().replace('<', "\\u003c");
    let (style, code) = (include_str!("trail.css"), include_str!("trail.js"));
    format!(
        r#"<style>{style}</style><script id="trails" type="application/json">{trails}</script><script>{code}</script>"#
    )
}

/// The first message of each type and fate on each link. Later ones mostly repeat it.
fn messages(operation: &CitedOperation, events: &[Event]) -> Vec<usize> {
    let start = events.partition_point(|event| event.at < operation.invoked);
    let mut seen = HashSet::new();
    let concerns = |position: &usize| {
        let event = &events[*position];
        let carries = || {
            operation
                .written
                .iter()
                .any(|write| write.iter().all(|word| mentions(&event.text, word)))
        };
        matches!(event.kind, Kind::Message | Kind::Lost) && {
            let carries = carries();
            (carries || event.at <= operation.completed)
                && seen.insert((
                    event.row,
                    event.to,
                    event.kind == Kind::Lost,
                    carries,
                    event.text.split(' ').next(),
                ))
        }
    };
    (start..events.len()).filter(concerns).take(TRAIL_EVENTS_MAX).collect()
}

fn mentions(text: &str, word: &str) -> bool {
    // With these marks it is part of an address, a decimal or a length.
    let is_joined = |letter: char| letter.is_alphanumeric() || ".$*/".contains(letter);
    text.match_indices(word).any(|(at, _)| {
        let field =
            text[..at].trim_end().strip_suffix("\":").and_then(|before| before.rsplit('"').next());
        !text[..at].ends_with(is_joined)
            && !text[at + word.len()..].starts_with(is_joined)
            && !field.is_some_and(|field| ENVELOPE_FIELDS.contains(&field))
    })
}

/// The events of the faults during an operation. For a write, also the next fault of each kind
/// before the symptom.
fn causes(
    operation: &CitedOperation,
    all: &[CitedOperation],
    events: &[Event],
    faults: &[InjectedFault],
) -> Vec<usize> {
    let symptom = all.iter().map(|other| other.completed).max().unwrap_or_default();
    let mut kinds = HashSet::new();
    let mut found = Vec::new();
    for fault in faults
        .iter()
        .filter(|it| it.effect.is_some() && it.to >= operation.invoked && it.from <= symptom)
    {
        let is_next = kinds.insert(fault.title.split(':').next()) && !operation.written.is_empty();
        if fault.from <= operation.completed || is_next {
            let during = events.partition_point(|it| it.at < fault.from)
                ..events.partition_point(|it| it.at <= fault.to);
            let is_of_fault = |event: &Event| {
                event.kind == Kind::Fault && (fault.row.is_none() || event.row == fault.row)
            };
            found.extend(during.filter(|&position| is_of_fault(&events[position])));
        }
    }
    found.sort_unstable();
    found.dedup();
    found.truncate(TRAIL_EVENTS_MAX);
    found
}
