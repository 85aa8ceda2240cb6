//! Recorded runs: a list of events that can be read, filtered, drawn and replayed.
//!
//! A recorded run is the list of [`TraceEvent`]s of one seed. As text it has the form of the golden
//! traces' effects, one line each, with the time in front; [`crate::diagram`] draws it, and
//! [`shiviz`] exports it for ShiViz. Recording takes a line of text for each event, so a sweep does
//! not record: a failed seed is run again, with exactly the same events.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::rc::Rc;

use synod_core::{NodeId, Time};

use crate::faults::FaultKind;

/// A recorded event.
#[derive(Clone, Debug)]
pub struct TraceEvent {
    /// The simulated time.
    pub at: Time,
    /// The replica; `None` for events of the whole cluster.
    pub node: Option<NodeId>,
    /// The event.
    pub what: TraceKind,
}

/// The kinds of events.
#[derive(Clone, Debug)]
pub enum TraceKind {
    /// A packet is sent.
    Sent {
        /// Its number.
        flight: u64,
        /// The receiver.
        to: NodeId,
        /// Its description.
        text: String,
    },
    /// A packet arrives.
    Arrived {
        /// Its number.
        flight: u64,
        /// The sender.
        from: NodeId,
        /// Its description.
        text: String,
    },
    /// A packet is lost.
    Lost {
        /// Its number.
        flight: u64,
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The reason.
        why: &'static str,
    },
    /// Records are written. The simulator itself does not record this kind.
    Records(String),
    /// The log is durable up to this sequence number.
    Synced(u64),
    /// Role and term change.
    Stands {
        /// The role's name.
        role: String,
        /// The term.
        term: u64,
    },
    /// A command is applied.
    Applied {
        /// Its position.
        at: u64,
        /// The command.
        text: String,
    },
    /// A client sends a request or gets a reply.
    Client(String),
    /// A fault of the plan begins.
    Injected {
        /// Its kind.
        kind: FaultKind,
        /// Its end, as far as it is known.
        lasts: FaultDuration,
        /// Its description.
        text: String,
    },
    /// Links work again.
    Mended {
        /// The restored links. An empty list means all links, at the start of the liveness phase.
        links: Links,
        /// Their description.
        text: String,
    },
    /// The replica's process ends.
    Down(String),
    /// Other news of a fault, and what follows from it.
    Fault(String),
    /// A property is violated.
    Violated(String),
    /// The replica's process starts.
    Started(String),
    /// Other events: snapshots, checkpoints, members.
    Note(String),
    /// So many events after this one are not recorded.
    Omitted(u64),
}

/// Links: sender and receiver of each.
pub type Links = Vec<(NodeId, NodeId)>;

/// When a fault ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultDuration {
    /// The fault takes no time, or other events report its end.
    AMoment,
    /// The fault ends at this time.
    Until(Time),
    /// The fault ends when these links are [restored](TraceKind::Mended).
    UntilMended(Links),
}

impl TraceKind {
    /// The name that filters use.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            TraceKind::Sent { .. } => "sent",
            TraceKind::Arrived { .. } => "arrived",
            TraceKind::Lost { .. } => "lost",
            TraceKind::Records(_) => "records",
            TraceKind::Synced(_) => "synced",
            TraceKind::Stands { .. } => "stands",
            TraceKind::Applied { .. } => "applied",
            TraceKind::Client(_) => "client",
            TraceKind::Injected { .. }
            | TraceKind::Mended { .. }
            | TraceKind::Down(_)
            | TraceKind::Fault(_)
            | TraceKind::Violated(_) => "fault",
            TraceKind::Started(_) | TraceKind::Note(_) | TraceKind::Omitted(_) => "note",
        }
    }

    /// The description without time and replica, in the form of the golden traces.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            TraceKind::Sent { to, text, .. } => format!("-> {to:?} {text}"),
            TraceKind::Arrived { from, text, .. } => format!("<= {from:?} {text}"),
            TraceKind::Lost { to, why, .. } => format!("-> {to:?} lost ({why})"),
            TraceKind::Records(text) => format!("records {text}"),
            TraceKind::Synced(upto) => format!("synced up to lsn{upto}"),
            TraceKind::Stands { role, term } => format!("is {role} in term {term}"),
            TraceKind::Applied { at, text } => format!("applies {text} at @{at}"),
            TraceKind::Omitted(count) => format!("{count} events after this one are not recorded"),
            TraceKind::Client(text)
            | TraceKind::Injected { text, .. }
            | TraceKind::Mended { text, .. }
            | TraceKind::Down(text)
            | TraceKind::Fault(text)
            | TraceKind::Violated(text)
            | TraceKind::Started(text)
            | TraceKind::Note(text) => text.clone(),
        }
    }
}

/// Records events. The default recorder is disabled, and records nothing. Clones write into the
/// same recording, so that it survives a panic of the run.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    recording: Option<Rc<RefCell<Recording>>>,
}

#[derive(Debug, Default)]
struct Recording {
    happenings: Vec<TraceEvent>,
    /// The index of the [`TraceKind::Omitted`] that counts the missing events, once there are any.
    omitted_index: Option<usize>,
}

impl Recorder {
    /// A recorder that records.
    #[must_use]
    pub fn recording() -> Recorder {
        Recorder { recording: Some(Rc::default()) }
    }

    /// Whether it records; check this before formatting text.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.recording.is_some()
    }

    /// Records an event, if enabled.
    pub fn note(&mut self, at: Time, node: Option<NodeId>, what: impl FnOnce() -> TraceKind) {
        if let Some(recording) = &self.recording {
            let what = what();
            recording.borrow_mut().add(TraceEvent { at, node, what });
        }
    }

    /// All events so far.
    #[must_use]
    pub fn into_happenings(self) -> Vec<TraceEvent> {
        self.take()
    }

    /// Removes and returns the events that were recorded since the last call.
    #[must_use]
    pub fn take(&self) -> Vec<TraceEvent> {
        self.recording
            .as_ref()
            .map(|recording| std::mem::take(&mut *recording.borrow_mut()).happenings)
            .unwrap_or_default()
    }
}

impl Recording {
    /// Records an event, or only counts it if the recording is too full for events of its
    /// importance.
    fn add(&mut self, event: TraceEvent) {
        let room = match event.what {
            TraceKind::Violated(_) => usize::MAX,
            TraceKind::Stands { .. }
            | TraceKind::Injected { .. }
            | TraceKind::Mended { .. }
            | TraceKind::Down(_)
            | TraceKind::Fault(_)
            | TraceKind::Started(_) => HAPPENINGS_MAX + TURNS_MAX,
            _ => HAPPENINGS_MAX,
        };
        if self.happenings.len() < room {
            self.happenings.push(event);
            return;
        }
        let place = *self.omitted_index.get_or_insert_with(|| {
            self.happenings.push(TraceEvent { what: TraceKind::Omitted(0), ..event });
            self.happenings.len() - 1
        });
        if let Some(TraceEvent { what: TraceKind::Omitted(count), .. }) =
            self.happenings.get_mut(place)
        {
            *count += 1;
        }
    }
}

/// The most events that are recorded, which take about half a gigabyte of memory. Later events are
/// only counted, except for violations, faults, starts and changes of role.
pub const HAPPENINGS_MAX: usize = 2_000_000;

/// The number of changes of role, faults and starts that are recorded beyond [`HAPPENINGS_MAX`], so
/// that a long run's story has an end.
const TURNS_MAX: usize = 200_000;

/// The events to show.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only these replicas; empty: all.
    pub nodes: Vec<NodeId>,
    /// Only these kinds; empty: all.
    pub kinds: Vec<String>,
    /// Only from here on.
    pub from: Option<Time>,
    /// Only up to here.
    pub to: Option<Time>,
    /// Only events whose text contains this.
    pub text: Option<String>,
}

impl Filter {
    /// Whether an event is shown.
    #[must_use]
    pub fn shows(&self, event: &TraceEvent) -> bool {
        let has_node =
            self.nodes.is_empty() || event.node.is_some_and(|node| self.nodes.contains(&node));
        let has_kind =
            self.kinds.is_empty() || self.kinds.iter().any(|kind| kind == event.what.kind());
        has_node
            && has_kind
            && self.from.is_none_or(|from| event.at >= from)
            && self.to.is_none_or(|to| event.at <= to)
            && self.text.as_ref().is_none_or(|text| event.what.text().contains(text.as_str()))
    }
}

/// The events as text, one line each.
#[must_use]
pub fn text(happenings: &[TraceEvent], filter: &Filter) -> String {
    let mut out = String::new();
    for event in happenings.iter().filter(|event| filter.shows(event)) {
        let at = event.at.0;
        let node = event.node.map_or_else(|| "--".to_owned(), |node| format!("{node:?}"));
        let _ = writeln!(
            out,
            "{}.{:09} {node} {}",
            at / 1_000_000_000,
            at % 1_000_000_000,
            event.what.text()
        );
    }
    out
}

/// The events in ShiViz's format: each with a vector clock, which messages carry along.
#[must_use]
pub fn shiviz(happenings: &[TraceEvent], filter: &Filter) -> String {
    let mut clocks: BTreeMap<NodeId, BTreeMap<NodeId, u64>> = BTreeMap::new();
    let mut flights: BTreeMap<u64, BTreeMap<NodeId, u64>> = BTreeMap::new();
    // The first line is the regular expression with which ShiViz parses the events.
    let mut out = String::from("(?<host>\\S*) (?<clock>{.*})\\n(?<event>.*)\n\n");
    for event in happenings {
        let Some(node) = event.node else { continue };
        if matches!(event.what, TraceKind::Lost { .. }) {
            continue;
        }
        let clock = clocks.entry(node).or_default();
        if let TraceKind::Arrived { flight, .. } = &event.what
            && let Some(sent) = flights.get(flight)
        {
            for (peer, count) in sent {
                let known = clock.entry(*peer).or_default();
                *known = (*known).max(*count);
            }
        }
        // An event that is not shown must not advance its clock, or ShiViz misses an event.
        if filter.shows(event) {
            *clock.entry(node).or_default() += 1;
            let entries: Vec<String> =
                clock.iter().map(|(peer, count)| format!("\"{peer:?}\": {count}")).collect();
            let text = event.what.text().replace('\n', " ");
            let _ = writeln!(out, "{node:?} {{{}}}\n{text}", entries.join(", "));
        }
        if let TraceKind::Sent { flight, .. } = &event.what {
            flights.insert(*flight, clock.clone());
        }
    }
    out
}
