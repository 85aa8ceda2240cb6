//! Renders a recorded run as one HTML page that works offline: the verdict, the [story], and a
//! picture of all events.
//!
//! In the picture replicas are lines and time runs to the right. Zoomed out, it shows the leaders,
//! the faults, and how much is sent, lost and applied. Zoomed in, every message is an arrow, as in
//! Lamport's space-time diagrams, and every event is described in [words](crate::phrasebook). Only
//! the visible part is drawn, so the page copes with a million events.
//!
//! `page.html` is the template; `data.js` reads the [columns], `picture.js` draws, and `page.js`
//! handles the user's input.

pub mod columns;
pub mod external;
pub mod story;
pub mod timeline;

use std::collections::BTreeMap;

use serde_json::json;
use synod_core::NodeId;

use crate::oracle::Violation;
use crate::phrasebook::{Phrase, Phrasebook};
use crate::trace::{Filter, TraceEvent, TraceKind};
use columns::{Column, Texts};
use story::Line;
use timeline::{Timeline, is_leader};

/// A recorded run.
#[derive(Clone, Copy)]
pub struct RecordedRun<'a> {
    /// The protocol.
    pub protocol: &'a str,
    /// The command that repeats the run.
    pub command: &'a str,
    /// Formats a term, ballot or view in the protocol's words, such as "term 3".
    pub term: fn(u64) -> String,
    /// The violated property, if any.
    pub violation: Option<&'a Violation>,
    /// All events.
    pub happenings: &'a [TraceEvent],
}

/// The kinds of events on the page, as `data.js` numbers them: messages first.
const KINDS: [&str; 10] = [
    "message",
    "lost",
    "applied",
    "synced",
    "records",
    "stands",
    "client",
    "fault",
    "note",
    "violation",
];

/// Renders the page for a run. The filter selects the events of the picture; the story always
/// covers the whole run.
#[must_use]
pub fn page(run: &RecordedRun<'_>, filter: &Filter) -> String {
    page_with_phrases(run, filter, &[])
}

/// As [`page`], with phrases for the operations and replies of the run's state machine.
#[must_use]
pub fn page_with_phrases(run: &RecordedRun<'_>, filter: &Filter, phrases: &[Phrase]) -> String {
    fill(&data(run, filter, &Phrasebook::new(phrases)))
}

/// The template, filled with a run's data.
fn fill(data: &serde_json::Value) -> String {
    // A text may contain "</script>", which would end the element that holds the data. In JSON, "<"
    // occurs only in strings, where it can be escaped.
    let data = data.to_string().replace('<', "\\u003c");
    let template = include_str!("page.html");
    let mut page = String::with_capacity(template.len() + data.len() + 64 * 1024);
    for (place, part) in template.split("{{").enumerate() {
        let (name, rest) =
            if place == 0 { ("", part) } else { part.split_once("}}").unwrap_or(("", part)) };
        match name {
            "style" => page.push_str(include_str!("page.css")),
            "data" => page.push_str(&data),
            "script" => {
                page.push_str(include_str!("data.js"));
                page.push_str(include_str!("picture.js"));
                page.push_str(include_str!("page.js"));
            }
            _ => {}
        }
        page.push_str(rest);
    }
    page
}

/// Returns everything that the page shows, as `data.js` reads it. Row 0 stands for the whole
/// cluster, and times are in nanoseconds.
fn data(run: &RecordedRun<'_>, filter: &Filter, book: &Phrasebook) -> serde_json::Value {
    let timeline = Timeline::of(run.happenings);
    let story = story::tell(run, &timeline);
    let row = |node: Option<NodeId>| {
        node.and_then(|node| timeline.nodes.binary_search(&node).ok())
            .map_or(0, |place| place as u64 + 1)
    };
    let mut columns = Columns::default();
    for event in events(run, filter, book) {
        columns.push(
            event.at,
            event.kind,
            (row(event.node), row(event.to)),
            event.took,
            &event.text,
        );
    }
    let period = |period: &timeline::RolePeriod| {
        let timeline::RolePeriod { node, role, term, from, to } = period;
        // Leaders have rank 2, candidates 1, and all others 0.
        let rank = if is_leader(role) { 2 } else { u64::from(role.ends_with("Candidate")) };
        json!([row(Some(*node)), from.0, to.0, rank, role, (run.term)(*term)])
    };
    let fault = |fault: &timeline::FaultPeriod| {
        json!([row(fault.node), fault.from.0, fault.to.0, fault.kind.name()])
    };
    let line = |line: &Line| json!([line.text, line.at.map(|(from, to)| [from.0, to.0])]);
    let mut data = json!({
        "protocol": run.protocol,
        "command": run.command,
        "verdict": story.verdict,
        "evidence": story.evidence,
        "violation": run.violation.map(|violation| violation.at.0),
        "story": story.lines.iter().map(line).collect::<Vec<_>>(),
        "nodes": timeline.nodes.iter().map(|node| format!("{node:?}")).collect::<Vec<_>>(),
        "end": timeline.end.0,
        "leaders": timeline.has_leaders,
        "reigns": timeline.reigns.iter().map(period).collect::<Vec<_>>(),
        "standings": timeline.roles.iter().map(period).collect::<Vec<_>>(),
        "faults": timeline.faults.iter().map(fault).collect::<Vec<_>>(),
        "kinds": KINDS,
        "happenings": run.happenings.len(),
        "complete": run.happenings.iter().all(|happening| filter.shows(happening)),
    });
    columns.add_to(&mut data);
    data
}

/// The events of a page, as `data.js` reads them.
#[derive(Default)]
struct Columns {
    count: usize,
    /// The time of the last event, in nanoseconds.
    last: u64,
    at: Column,
    kind: Column,
    from: Column,
    to: Column,
    took: Column,
    texts: Texts,
}

impl Columns {
    /// Appends an event that is not earlier than the last one. Only a message has a second row and
    /// a flight time.
    fn push(&mut self, at: u64, kind: u64, (from, to): (u64, u64), took: u64, text: &str) {
        self.count += 1;
        // The difference from the previous time takes fewer bytes than the time itself.
        self.at.push(at - self.last);
        self.last = at;
        self.kind.push(kind);
        self.from.push(from);
        if kind < MESSAGES {
            self.to.push(to);
            self.took.push(took);
        }
        self.texts.push(text);
    }

    fn add_to(&self, data: &mut serde_json::Value) {
        data["count"] = json!(self.count);
        data["forms"] = json!(self.texts.forms());
        let columns = [&self.at, &self.kind, &self.from, &self.to, &self.took, &self.texts.column];
        for (name, column) in ["at", "kind", "from", "to", "took", "texts"].into_iter().zip(columns)
        {
            data[name] = column.encoded().into();
        }
    }
}

/// An event of the picture: a message from sending to arrival, or a mark on one row. Times are in
/// nanoseconds, and `kind` is an index into `KINDS`.
struct Event {
    at: u64,
    kind: u64,
    node: Option<NodeId>,
    to: Option<NodeId>,
    took: u64,
    text: String,
}

/// The number of leading `KINDS` that are messages: arrived and lost.
const MESSAGES: u64 = 2;

/// The events to draw, by time. A message is drawn if any of its events passes the filter.
fn events(run: &RecordedRun<'_>, filter: &Filter, book: &Phrasebook) -> Vec<Event> {
    struct Flight {
        /// The index of the message in `events`.
        place: usize,
        /// Whether the message has arrived or was lost.
        is_over: bool,
        is_shown: bool,
    }
    let mut flights: BTreeMap<u64, Flight> = BTreeMap::new();
    // Each event, and whether it is shown. A hidden message stays in the list, because its arrival
    // or loss may yet pass the filter.
    let mut events: Vec<(Event, bool)> = Vec::with_capacity(run.happenings.len() / 2);
    for happening in run.happenings {
        let at = happening.at.0;
        let shows = filter.shows(happening);
        match &happening.what {
            TraceKind::Sent { flight, to, text } => {
                flights.insert(
                    *flight,
                    Flight { place: events.len(), is_over: false, is_shown: shows },
                );
                let text = book.message(text);
                let event = Event {
                    at,
                    kind: kind(&happening.what),
                    node: happening.node,
                    to: Some(*to),
                    took: 0,
                    text,
                };
                events.push((event, shows));
            }
            TraceKind::Arrived { flight, .. } | TraceKind::Lost { flight, .. } => {
                let Some(flight) = flights.get_mut(flight) else { continue };
                flight.is_shown |= shows;
                let mut place = flight.place;
                if flight.is_over {
                    // The network delivers some messages twice. Each copy gets its own arrow, whose
                    // kind and flight time are set below.
                    let (first, _) = &events[place];
                    let text = first.text.split(" (lost: ").next().unwrap_or_default().to_owned();
                    let again = Event { text, kind: 0, took: 0, ..*first };
                    place = events.len();
                    events.push((again, true));
                }
                flight.is_over = true;
                let (event, is_shown) = &mut events[place];
                *is_shown = flight.is_shown;
                event.took = at - event.at;
                event.kind = kind(&happening.what);
                if let TraceKind::Lost { why, .. } = &happening.what {
                    event.text = format!("{} (lost: {why})", event.text);
                }
            }
            what => {
                let text = book.event(what, run.term);
                events.push((
                    Event { at, kind: kind(what), node: happening.node, to: None, took: 0, text },
                    shows,
                ));
            }
        }
    }
    for flight in flights.values().filter(|flight| !flight.is_over) {
        events[flight.place].0.text.push_str(" (no arrival is recorded)");
    }
    let mut events: Vec<Event> =
        events.into_iter().filter_map(|(event, shows)| shows.then_some(event)).collect();
    events.sort_by_key(|event| event.at);
    events
}

/// The place of an event's kind in [`KINDS`]. A message counts as lost until it arrives.
fn kind(what: &TraceKind) -> u64 {
    let name = match what {
        TraceKind::Arrived { .. } => "message",
        TraceKind::Sent { .. } => "lost",
        TraceKind::Violated(_) => "violation",
        what => what.kind(),
    };
    KINDS.iter().position(|kind| *kind == name).unwrap_or_default() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_core::Time;

    fn happenings() -> Vec<TraceEvent> {
        let happening =
            |at, node, what| TraceEvent { at: Time(at), node: Some(NodeId(node)), what };
        let (from, to, text) = (NodeId(1), NodeId(2), || "Vote <b>{ term: 3 }".to_owned());
        vec![
            happening(1_000, 1, TraceKind::Sent { flight: 1, to, text: text() }),
            happening(1_500, 1, TraceKind::Sent { flight: 2, to, text: text() }),
            happening(1_600, 1, TraceKind::Sent { flight: 3, to, text: text() }),
            happening(2_000, 1, TraceKind::Lost { flight: 1, from, to, why: "cut" }),
            happening(3_000, 2, TraceKind::Arrived { flight: 2, from, text: text() }),
            happening(4_000, 2, TraceKind::Arrived { flight: 2, from, text: text() }),
            happening(5_000, 2, TraceKind::Stands { role: "Leader".to_owned(), term: 3 }),
        ]
    }

    /// Each message is there once for each arrival, a lost one with its reason, and marks follow by
    /// time.
    #[test]
    fn messages_meet_their_ends() {
        let run = RecordedRun {
            protocol: "raft",
            command: "",
            term: |term| format!("term {term}"),
            violation: None,
            happenings: &happenings(),
        };
        let book = Phrasebook::new(&[]);
        let events = events(&run, &Filter::default(), &book);
        let told: Vec<_> = events
            .iter()
            .map(|it| (it.at, it.took, KINDS[it.kind as usize], it.text.as_str()))
            .collect();
        let text = "Vote <b>{ term: 3 }";
        assert_eq!(
            told,
            [
                (1_000, 1_000, "lost", "Vote <b>{ term: 3 } (lost: cut)"),
                (1_500, 1_500, "message", text),
                (1_500, 2_500, "message", text),
                (1_600, 0, "lost", "Vote <b>{ term: 3 } (no arrival is recorded)"),
                (5_000, 0, "stands", "is the leader in term 3"),
            ]
        );
        let arrived = Filter { kinds: vec!["arrived".to_owned()], ..Filter::default() };
        assert_eq!(super::events(&run, &arrived, &book).len(), 2);
    }

    /// The page loads nothing, and what comes from a run or a command line cannot end its script.
    #[test]
    fn the_page_is_closed() {
        let run = RecordedRun {
            protocol: "raft",
            command: "synod simulate --option x=</script><img src=x>",
            term: |term| format!("term {term}"),
            violation: None,
            happenings: &happenings(),
        };
        let page = page(&run, &Filter::default());
        assert!(
            page.starts_with("<!doctype html>") && !page.contains("{{") && !page.contains("http:")
        );
        assert_eq!(
            page.matches("</script>").count(),
            include_str!("page.html").matches("</script>").count()
        );
        assert!(!page.contains("<img") && !page.contains("<b>"));
    }
}
