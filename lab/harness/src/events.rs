//! Records the events of a run of `synod test` in bounded memory, for the diagram on the run's
//! page.
//!
//! The diagram has a *row* for each node, followed by rows for others, such as the clients and the
//! services. All times count from the start of the run.
//!
//! Messages, log lines and all other events each have their own *quota*, so that a flood of one
//! class does not displace the others. A full quota keeps the start and the end of the run.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use synod_sim::diagram::external::Event;
pub use synod_sim::diagram::external::Kind;

/// How many messages, how many log lines and how many other events the page of `synod test` shows.
const PAGE_EVENTS_MAX: usize = 60_000;

/// How many bytes of a message or a log line `synod test` shows on the page and in reports.
const EXCERPT_BYTES_MAX: usize = 300;

/// How a request ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    Ok,
    /// An error that promises that the request had no effect.
    Refused,
    /// Any other error, or no reply.
    Unknown,
}

/// A client's request to a node, and how it ended. The report uses these to show which nodes still
/// served reads and writes during each fault.
pub(crate) struct Exchange {
    /// The node's number, which is also its row.
    pub(crate) node: usize,
    pub(crate) is_write: bool,
    pub(crate) answer: Answer,
    /// From the request to its reply or timeout.
    pub(crate) time: Range<Duration>,
}

/// The first and the last events of one class. Each end gets half of [`PAGE_EVENTS_MAX`].
#[derive(Default)]
struct Quota {
    first: Vec<Event>,
    last: VecDeque<Event>,
    /// How many events between `first` and `last` were dropped.
    omitted: u64,
}

impl Quota {
    fn push(&mut self, event: Event) {
        if self.first.len() < PAGE_EVENTS_MAX / 2 {
            self.first.push(event);
            return;
        }
        if self.last.len() == PAGE_EVENTS_MAX / 2 {
            self.last.pop_front();
            self.omitted += 1;
        }
        self.last.push_back(event);
    }
}

/// What happened in a run, for its page and for the report on each fault.
#[derive(Default)]
pub struct EventLog {
    /// The name of each row.
    pub(crate) rows: Vec<String>,
    /// The row, the start and the end of each period in which a node was down.
    pub(crate) downtimes: Vec<(usize, Duration, Duration)>,
    /// All requests. They have no quota, because the report must count them all. They take less
    /// memory than the history of operations, which the checker loads as a whole anyway.
    pub(crate) exchanges: Vec<Exchange>,
    messages: Quota,
    log_lines: Quota,
    other_events: Quota,
}

impl EventLog {
    /// The number of the row with this name. The row is added if it is new.
    pub fn row(&mut self, name: &str) -> usize {
        if let Some(row) = self.rows.iter().position(|known| known == name) {
            return row;
        }
        self.rows.push(name.to_owned());
        self.rows.len() - 1
    }

    /// Records a message. `rows` are those of its sender and its receiver, and `kind` is
    /// [`Kind::Message`] or [`Kind::Lost`]. For a lost message, `arrived` is when it was dropped.
    pub fn message(
        &mut self,
        kind: Kind,
        rows: (usize, usize),
        sent: Duration,
        arrived: Duration,
        text: &str,
    ) {
        let (sender, receiver) = rows;
        self.push(Event {
            at: sent,
            kind,
            row: Some(sender),
            to: Some(receiver),
            took: arrived.saturating_sub(sent),
            text: excerpt(text),
        });
    }

    /// Records an event without a duration. With `None` as its row it concerns the whole cluster.
    pub fn mark(&mut self, kind: Kind, row: Option<usize>, at: Duration, text: &str) {
        self.push(Event { at, kind, row, to: None, took: Duration::ZERO, text: excerpt(text) });
    }

    /// Records that the node of a row was down. Record the periods of a node in the order of their
    /// starts, because the page draws it as running from the end of one to the start of the next.
    pub fn down(&mut self, row: usize, from: Duration, to: Duration) {
        self.downtimes.push((row, from, to));
    }

    fn push(&mut self, event: Event) {
        let quota = match event.kind {
            Kind::Message | Kind::Lost => &mut self.messages,
            Kind::Stderr => &mut self.log_lines,
            _ => &mut self.other_events,
        };
        quota.push(event);
    }

    /// How many events were dropped because their quota was full.
    pub(crate) fn omitted(&self) -> u64 {
        self.messages.omitted + self.log_lines.omitted + self.other_events.omitted
    }

    /// Empties the quotas, and returns their events class by class, not sorted by time. This also
    /// resets the count of `omitted`, so read that first.
    pub(crate) fn take(&mut self) -> Vec<Event> {
        let mut events = Vec::new();
        for quota in [&mut self.messages, &mut self.log_lines, &mut self.other_events] {
            let Quota { first, last, .. } = std::mem::take(quota);
            events.extend(first);
            events.extend(last);
        }
        events
    }
}

/// The start of a text, with `…` if more follows. Control characters are escaped, so that a node's
/// output cannot garble the user's terminal.
pub fn excerpt(text: &str) -> String {
    let start = &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)];
    let mut out = String::with_capacity(start.len() + '…'.len_utf8());
    // This runs for every message. Unlike `all`, a fold has no early exit and can be vectorized.
    let is_printable_ascii =
        start.bytes().fold(true, |so_far, byte| so_far & (b' '..=b'~').contains(&byte));
    if is_printable_ascii {
        out.push_str(start);
    } else {
        for letter in start.chars() {
            // A tab only moves the cursor along the line, so it is kept.
            if letter.is_control() && letter != '\t' {
                out.extend(letter.escape_default());
            } else {
                out.push(letter);
            }
        }
    }
    if start.len() < text.len() {
        out.push('…');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A flood of log lines keeps its first and last line, and displaces no other event.
    #[test]
    fn floods_are_bounded() {
        let mut log = EventLog::default();
        for number in 0..PAGE_EVENTS_MAX as u64 + 7 {
            log.mark(Kind::Stderr, None, Duration::from_nanos(number), &number.to_string());
            if number == PAGE_EVENTS_MAX as u64 / 2 {
                log.mark(Kind::Fault, None, Duration::ZERO, &"é\u{1b}".repeat(1000));
            }
        }
        assert_eq!(log.omitted(), 7);
        let events = log.take();
        assert_eq!((&*events[0].text, &*events[PAGE_EVENTS_MAX - 1].text), ("0", "60006"));
        assert_eq!(events[PAGE_EVENTS_MAX].text, "é\\u{1b}".repeat(100) + "…");
    }
}
