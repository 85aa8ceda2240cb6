//! The verdict, as a pure function of the recorded events and the time.
//!
//! A [`Judge`] folds the events into a small state, so that a run can ask for the verdict many times
//! a second, and end as soon as the program has recovered. Every rule applies in every scenario.
//!
//! A false accusation costs more than a missed bug. So where a correct and a wrong program send the
//! same messages, the rules assume the correct program.

mod finding;
mod leases;
#[cfg(test)]
mod tests;
mod watches;
mod writes;

use std::time::Duration;

pub(crate) use self::finding::{Assessment, Finding, Policy};
use self::leases::Leases;
use self::watches::Watches;
use self::writes::Writes;
use crate::event::{Event, Record, WriteKind};

/// The kinds of requests that a program has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    pub(crate) has_called: bool,
    /// The watches so far, and how many of them are still open.
    pub(crate) created_watches: usize,
    pub(crate) open_watches: usize,
    /// `None` if the program has no lease.
    pub(crate) longest_ttl: Option<Duration>,
    /// `None` if no write was applied.
    pub(crate) riskiest_write: Option<WriteKind>,
}

impl Activity {
    fn observe(&mut self, event: &Event) {
        self.has_called = true;
        match event {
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
    writes: Writes,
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
    }

    /// The verdict at the time `now`, with failures before warnings.
    pub(crate) fn assess(&self, now: Duration, policy: Policy) -> Assessment {
        assert!(now >= self.last_record_at, "a verdict follows its records");
        let mut assessment = Assessment::new(now, policy);
        self.watches.assess(&mut assessment);
        self.leases.assess(&mut assessment);
        self.writes.assess(&mut assessment);
        assessment.findings.sort_by_key(|finding| finding.rule);
        assessment
    }
}
