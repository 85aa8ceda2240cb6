//! The events of a run for its page, in bounded memory.
//!
//! Messages, log lines and operations each have their own quota, so that a flood of one does not
//! displace the others. A full quota keeps the start and the end of the run. All times count from
//! the start of the run.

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

/// A request to a node, and how it ended.
pub(crate) struct Exchange {
    pub(crate) node: usize,
    pub(crate) is_write: bool,
    pub(crate) answer: Answer,
    /// From the request to its reply or timeout.
    pub(crate) time: Range<Duration>,
}

/// The first and the last events of one class.
#[derive(Default)]
struct Quota {
    first: Vec<Event>,
    last: VecDeque<Event>,
    omitted: u64,
}

/// The events of a run. A row is a line of the diagram: a node, the clients, a service.
#[derive(Default)]
pub struct EventLog {
    pub(crate) rows: Vec<String>,
    pub(crate) downtimes: Vec<(usize, Duration, Duration)>,
    /// All requests. They take less memory than the history, which has a limit.
    pub(crate) exchanges: Vec<Exchange>,
    quotas: [Quota; 3],
}

impl EventLog {
    /// The row with this name, which is added if it is new.
    pub fn row(&mut self, name: &str) -> usize {
        self.rows.iter().position(|known| known == name).unwrap_or_else(|| {
            self.rows.push(name.to_owned());
            self.rows.len() - 1
        })
    }

    /// Records a message from one row to another. `kind` is [`Kind::Message`] or [`Kind::Lost`].
    pub fn message(
        &mut self,
        kind: Kind,
        rows: (usize, usize),
        sent: Duration,
        arrived: Duration,
        text: &str,
    ) {
        let (row, to, took) = (Some(rows.0), Some(rows.1), arrived.saturating_sub(sent));
        self.push(Event { at: sent, kind, row, to, took, text: excerpt(text) });
    }

    /// Records an event of one row, or of the whole cluster.
    pub fn mark(&mut self, kind: Kind, row: Option<usize>, at: Duration, text: &str) {
        self.push(Event { at, kind, row, to: None, took: Duration::ZERO, text: excerpt(text) });
    }

    /// Records that the node of a row was down. Call it in the order of time.
    pub fn down(&mut self, row: usize, from: Duration, to: Duration) {
        self.downtimes.push((row, from, to));
    }

    fn push(&mut self, event: Event) {
        let quota = &mut self.quotas[match event.kind {
            Kind::Message | Kind::Lost => 0,
            Kind::Stderr => 1,
            _ => 2,
        }];
        if quota.first.len() < PAGE_EVENTS_MAX / 2 {
            return quota.first.push(event);
        }
        if quota.last.len() == PAGE_EVENTS_MAX / 2 {
            quota.last.pop_front();
            quota.omitted += 1;
        }
        quota.last.push_back(event);
    }

    /// How many events were not kept.
    pub(crate) fn omitted(&self) -> u64 {
        self.quotas.iter().map(|quota| quota.omitted).sum()
    }

    pub(crate) fn take(&mut self) -> Vec<Event> {
        let quotas = std::mem::take(&mut self.quotas);
        quotas.into_iter().flat_map(|quota| quota.first.into_iter().chain(quota.last)).collect()
    }
}

/// The start of a text, with control characters escaped so that it is safe to print.
pub fn excerpt(text: &str) -> String {
    let start = &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)];
    let mut out = String::with_capacity(start.len() + 3);
    if start.bytes().fold(true, |plain, byte| plain & (b' '..=b'~').contains(&byte)) {
        out.push_str(start);
    } else {
        for letter in start.chars() {
            match letter.is_control() && letter != '\t' {
                true => out.extend(letter.escape_default()),
                false => out.push(letter),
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
