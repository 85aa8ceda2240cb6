//! The verdict, as a pure function of the recorded events and the time.
//!
//! A [`Judge`] folds the events into a small state, so that a run can ask for the verdict many times
//! a second, and end as soon as the program has recovered. Every rule applies in every scenario.
//!
//! A false accusation costs more than a missed bug. So where a correct and a wrong program send the
//! same messages, the rules assume the correct program.

mod excerpt;
mod finding;
mod leases;
#[cfg(test)]
mod tests;
mod tokens;
mod watches;
mod writes;

use std::time::Duration;

use synod_api::Method;

use self::excerpt::Excerpt;
pub(crate) use self::finding::{Assessment, Finding, Policy, Rule};
use self::leases::Leases;
use self::tokens::Tokens;
use self::watches::Watches;
use self::writes::{WriteCounts, Writes};
use crate::event::{Event, Record, WriteKind, WriteRank};

/// The kinds of requests that a program has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    pub(crate) has_called: bool,
    /// Whether the store has answered some call without an error.
    pub(crate) has_succeeded: bool,
    pub(crate) has_logged_in: bool,
    /// The watches so far, and how many of them are still open.
    pub(crate) created_watches: usize,
    pub(crate) open_watches: usize,
    /// `None` if the program has no lease.
    pub(crate) longest_ttl: Option<Duration>,
    /// `None` if no write was applied.
    pub(crate) riskiest_write: Option<WriteKind>,
    /// The riskiest kind of write that has changed a key twice, with the most repetitions of that kind.
    pub(crate) repeated_write: Option<WriteRank>,
}

impl Activity {
    fn observe(&mut self, event: &Event) {
        self.has_called = true;
        let is_request = matches!(event, Event::KeepAlive { .. } | Event::WatchClosed { .. });
        self.has_succeeded |= !is_request && event.error().is_none();
        match event {
            Event::Other { method: Method::Authenticate, error: None } => self.has_logged_in = true,
            Event::WatchCreated(_) => self.created_watches += 1,
            Event::LeaseGranted { ttl, .. } | Event::KeepAliveResponse { ttl, .. } => {
                self.longest_ttl = self.longest_ttl.max(Some(*ttl));
            }
            Event::Write(write) if write.is_applied() => {
                self.riskiest_write = self.riskiest_write.max(Some(write.kind));
            }
            _ => {}
        }
    }
}

/// The state of all rules.
#[derive(Default)]
pub(crate) struct Judge {
    pub(crate) activity: Activity,
    pub(crate) watches: Watches,
    pub(crate) leases: Leases,
    pub(crate) write_counts: WriteCounts,
    pub(crate) last_error: Option<Event>,
    writes: Writes,
    tokens: Tokens,
    faults: Excerpt,
    last_record_at: Duration,
}

impl Judge {
    /// Adds the next event.
    pub(crate) fn observe(&mut self, record: &Record) {
        assert!(record.at >= self.last_record_at, "records are in the order of time");
        self.last_record_at = record.at;
        self.activity.observe(&record.event);
        self.watches.observe(record);
        self.activity.open_watches = self.watches.open_count();
        self.leases.observe(record);
        self.writes.observe(record);
        self.tokens.observe(record);
        if matches!(record.event, Event::WatchCreated(_) | Event::Write(_)) {
            self.watches.follow_moves(|old, new| self.leases.is_replaced_by(old, new));
        }
        match &record.event {
            Event::Write(write) => {
                let rank =
                    WriteRank { kind: write.kind, repetitions: self.write_counts.add(write) };
                if rank.repetitions > 0 {
                    self.activity.repeated_write = self.activity.repeated_write.max(Some(rank));
                }
            }
            Event::Fault(_) => self.faults.push(record),
            event if event.error().is_some() => self.last_error = Some(event.clone()),
            _ => {}
        }
    }

    /// The verdict at the time `now`, with failures before warnings.
    pub(crate) fn assess(&self, now: Duration, policy: &Policy) -> Assessment {
        assert!(now >= self.last_record_at, "a verdict follows its records");
        let mut assessment = Assessment::new(now, policy.clone());
        self.watches.assess(&mut assessment);
        self.leases.assess(&mut assessment);
        self.writes.assess(&mut assessment);
        self.tokens.assess(&mut assessment);
        for finding in &mut assessment.findings {
            finding.excerpt.ensure_faults(&self.faults);
        }
        assessment.findings.sort_by_key(|finding| (!finding.is_failure, finding.rule));
        assessment
    }
}
