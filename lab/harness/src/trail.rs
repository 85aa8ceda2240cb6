//! Leads from a verdict to its cause. For each operation that the verdict cites, the page of the
//! run offers a *trail*: the messages and faults that may concern the operation.
//!
//! The protocol under test is unknown, so a trail is a guess, and never affects the verdict. A
//! message concerns an operation if it was sent while the operation was in progress, or if it was
//! sent later and has the key and the value of one of its writes. For a lost write of 6 to key 3,
//! the trail may show that `{"key":3,"value":6}` was dropped on its way to n2, and the power loss
//! that followed.
//!
//! An event is identified by its position in the page's list of events. `trail.js` shows the
//! trails in the browser.

use std::collections::HashSet;
use std::time::Duration;

use serde_json::{Value, json};
use synod_sim::diagram::external::{Event, Kind};

use crate::outcome::{CitedOperation, InjectedFault};

/// How many messages, and how many events of faults, the page of `synod test` lists for an
/// operation of the verdict.
const TRAIL_EVENTS_MAX: usize = 24;

/// Fields whose numbers are not data. They are small counters, so they often equal a written value
/// by chance.
const ENVELOPE_FIELDS: [&str; 4] = ["msg_id", "in_reply_to", "id", "term"];

/// The HTML that adds the trails of these operations to a page. `events` are the page's events, in
/// the order of time.
pub(crate) fn script(
    operations: &[CitedOperation],
    events: &[Event],
    faults: &[InjectedFault],
) -> String {
    // The violation is evident once the last cited operation has completed, so later faults cannot
    // be its cause. A verdict that cites no operation, such as a crash, has no trails.
    let Some(violation_time) = operations.iter().map(|operation| operation.completed).max() else {
        return String::new();
    };
    let trails: Value = operations
        .iter()
        .map(|operation| trail(operation, violation_time, events, faults))
        .collect();
    // An operation's text may contain `</script>`, which would end the element.
    let trails = trails.to_string().replace('<', "\\u003c");
    let style = include_str!("trail.css");
    let code = include_str!("trail.js");
    format!(
        r#"<style>{style}</style><script id="trails" type="application/json">{trails}</script><script>{code}</script>"#
    )
}

/// The trail of one operation, as `trail.js` reads it. `time` is in nanoseconds. `writes` lets the
/// page open the trail of the last write first, which is the write that was lost or overlooked.
fn trail(
    operation: &CitedOperation,
    violation_time: Duration,
    events: &[Event],
    faults: &[InjectedFault],
) -> Value {
    // Events have no operation ID, so the operation's own event is found by its time of completion.
    // There is no match if the page omits the event, or if the operation's outcome is unknown.
    let own_event = events
        .iter()
        .position(|event| event.kind == Kind::Operation && event.at == operation.completed);
    let mut positions = messages(operation, events);
    positions.extend(fault_events(operation, violation_time, events, faults));
    positions.extend(own_event);
    positions.sort_unstable();
    json!({
        "text": operation.text,
        "time": operation.completed.as_nanos() as u64,
        "writes": !operation.written.is_empty(),
        "own": own_event,
        "events": positions,
    })
}

/// The properties by which messages are grouped into classes. A trail has only the first message of
/// each class, because later ones are mostly retransmissions and heartbeats.
#[derive(PartialEq, Eq, Hash)]
struct MessageClass<'a> {
    sender: Option<usize>,
    receiver: Option<usize>,
    /// A lost message is often the cause, so a delivered copy of it must not hide it.
    is_lost: bool,
    /// Likewise, an earlier message of the same type must not hide the one with the write.
    carries_write: bool,
    /// The first word of the event's text.
    message_type: Option<&'a str>,
}

/// The positions of the messages that concern an operation. The search continues past the
/// operation's end, because a write may be replicated after its acknowledgement.
fn messages(operation: &CitedOperation, events: &[Event]) -> Vec<usize> {
    let start = events.partition_point(|event| event.at < operation.invoked);
    let mut seen = HashSet::new();
    let mut positions = Vec::new();
    for (position, event) in events.iter().enumerate().skip(start) {
        if !matches!(event.kind, Kind::Message | Kind::Lost) {
            continue;
        }
        let carries_write = operation.written.iter().any(|write| carries(&event.text, write));
        let is_during_operation = event.at <= operation.completed;
        if !carries_write && !is_during_operation {
            continue;
        }
        let is_first_of_class = seen.insert(MessageClass {
            sender: event.row,
            receiver: event.to,
            is_lost: event.kind == Kind::Lost,
            carries_write,
            message_type: event.text.split(' ').next(),
        });
        if is_first_of_class {
            positions.push(position);
        }
        if positions.len() == TRAIL_EVENTS_MAX {
            break;
        }
    }
    positions
}

/// Whether a message has all the words of a write: its key, if it has one, and its value.
fn carries(message: &str, write: &[String]) -> bool {
    write.iter().all(|word| mentions(message, word))
}

/// Whether a message has a word as data of its own: 6 is in `[6,7]`, but not in `16` or `"term":6`.
fn mentions(message: &str, word: &str) -> bool {
    // Next to one of these marks, a number is part of something else: an address or a decimal, as
    // in `10.0.0.6/24`, or a length in Redis's protocol, as in `$6` and `*6`.
    let joins = |letter: char| letter.is_alphanumeric() || ".$*/".contains(letter);
    for (at, _) in message.match_indices(word) {
        let before = &message[..at];
        let after = &message[at + word.len()..];
        let stands_alone = !before.ends_with(joins) && !after.starts_with(joins);
        if stands_alone && !ends_with_envelope_field(before) {
            return true;
        }
    }
    false
}

/// Whether a text ends with the name of an envelope field and a colon, such as `"msg_id":`.
fn ends_with_envelope_field(text: &str) -> bool {
    let Some(up_to_name) = text.trim_end().strip_suffix("\":") else { return false };
    up_to_name.rsplit('"').next().is_some_and(|name| ENVELOPE_FIELDS.contains(&name))
}

/// The positions of the events of those faults that may have affected an operation.
fn fault_events(
    operation: &CitedOperation,
    violation_time: Duration,
    events: &[Event],
    faults: &[InjectedFault],
) -> Vec<usize> {
    let is_write = !operation.written.is_empty();
    let mut kinds_seen = HashSet::new();
    let mut positions = Vec::new();
    for fault in faults {
        // A fault is no cause if it did nothing, was over before the request was sent, or began
        // only after the violation.
        let is_too_early = fault.to < operation.invoked;
        let is_too_late = fault.from > violation_time;
        if fault.effect.is_none() || is_too_early || is_too_late {
            continue;
        }
        let is_during_operation = fault.from <= operation.completed;
        // A title is the kind, perhaps followed by the shape of a partition: `partition:halves`.
        let kind = fault.title.split(':').next();
        let is_first_of_kind = kinds_seen.insert(kind);
        // A write can also be lost after its acknowledgement, as in the next power loss. So its
        // trail also has later faults. To stay short, it takes only the kinds that it lacks.
        if is_during_operation || (is_write && is_first_of_kind) {
            positions.extend(events_of(fault, events));
        }
    }
    // Faults that overlap can share events.
    positions.sort_unstable();
    positions.dedup();
    positions.truncate(TRAIL_EVENTS_MAX);
    positions
}

/// The positions of the events that a fault may have caused: those of the kind `Fault` during it,
/// on the row of the node that it hit. If it did not hit exactly one node, all rows count.
fn events_of(fault: &InjectedFault, events: &[Event]) -> impl Iterator<Item = usize> {
    let start = events.partition_point(|event| event.at < fault.from);
    let end = events.partition_point(|event| event.at <= fault.to);
    (start..end).filter(move |&position| {
        let event = &events[position];
        event.kind == Kind::Fault && (fault.row.is_none() || event.row == fault.row)
    })
}
