//! The rules' names and fixes, and what a rule reports.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::event::Record;

/// The messages that a finding of `synod test-client` quotes.
const QUOTED_MESSAGES_MAX: usize = 10;

/// A mistake that a program can make. Failures come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    DeadWatch,
    WatchGap,
    DeadLease,
    LostKey,
    DoubleWrite,
    SilentWatch,
}

impl Rule {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Rule::DeadWatch => "dead-watch",
            Rule::WatchGap => "watch-gap",
            Rule::DeadLease => "dead-lease",
            Rule::LostKey => "lost-key",
            Rule::DoubleWrite => "double-write",
            Rule::SilentWatch => "silent-watch",
        }
    }

    /// Whether the rule fails the test. The others are warnings: a correct program may break them.
    pub(crate) fn is_failure(self) -> bool {
        matches!(self, Rule::DeadWatch | Rule::WatchGap | Rule::DeadLease)
    }

    /// The usual fix.
    pub(crate) fn fix(self) -> &'static str {
        match self {
            Rule::DeadWatch => {
                "Watch in a loop. When the watch ends, list the keys again, and watch from the \
                 list's revision plus 1."
            }
            Rule::WatchGap => {
                "Resume from the last event's revision plus 1, not from now or from the revision of \
                 \"created\". After a compaction, list the keys again. If the program needs only live \
                 events, pass --allow-gaps."
            }
            Rule::DeadLease => {
                "Check each keep-alive response: a TTL of 0, or none, means that the lease has ended. \
                 Stop the work that the lease protects, then grant a new lease."
            }
            Rule::LostKey => {
                "When the lease ends, grant a new one and put the key again. Ignore this warning if \
                 the key is a lock, and its holder has stopped its work."
            }
            Rule::DoubleWrite => {
                "A write that timed out may have been applied. Write a unique request ID in the \
                 transaction, and read it before you retry. Ignore this warning if the second write \
                 is a new change."
            }
            Rule::SilentWatch => {
                "Require a leader, and watch again when the watch ends. In Go, use \
                 clientv3.WithRequireLeader. Elsewhere, send the gRPC metadata \"hasleader: true\" or \
                 the HTTP header \"Grpc-Metadata-hasleader: true\"."
            }
        }
    }
}

/// One violation of a rule.
#[derive(Debug)]
pub(crate) struct Finding {
    pub(crate) rule: Rule,
    /// The key, or the start of the range. It is `None` for a lease without keys.
    pub(crate) key: Option<Bytes>,
    /// The revisions that `summary` names.
    pub(crate) revisions: Vec<i64>,
    pub(crate) summary: String,
    pub(crate) messages: Vec<String>,
}

/// The last messages about one watch, lease or write.
#[derive(Clone, Default)]
pub(super) struct Excerpt(VecDeque<Record>);

impl Excerpt {
    pub(super) fn push(&mut self, record: &Record) {
        if self.0.len() == QUOTED_MESSAGES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(record.clone());
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.0.iter().map(Record::to_string).collect()
    }
}

/// The user's settings for the rules.
#[derive(Clone, Copy)]
pub(crate) struct Policy {
    /// What has not happened after this duration counts as never happening.
    pub(crate) timeout: Duration,
    pub(crate) allows_gaps: bool,
}

/// The verdict at one moment.
pub(crate) struct Assessment {
    pub(crate) findings: Vec<Finding>,
    /// Whether a rule still waits for the program's reaction.
    pub(crate) is_waiting: bool,
    pub(super) policy: Policy,
    now: Duration,
}

impl Assessment {
    pub(super) fn new(now: Duration, policy: Policy) -> Assessment {
        Assessment { findings: Vec::new(), is_waiting: false, policy, now }
    }

    /// Whether the run may end: the program has failed, or has nothing left to recover from.
    pub(crate) fn is_decided(&self) -> bool {
        !self.is_waiting || self.findings.iter().any(|finding| finding.rule.is_failure())
    }

    /// Keeps the run going for `duration` after `since`, but no longer than the timeout.
    pub(super) fn wait(&mut self, since: Duration, duration: Duration) {
        self.is_waiting |= self.now < since + duration.min(self.policy.timeout);
    }

    /// Reports a problem that began at `since` if it has lasted for the timeout. Until then, the
    /// program may still recover.
    pub(super) fn suspect(&mut self, since: Duration, finding: impl FnOnce() -> Finding) {
        if self.now < since + self.policy.timeout {
            self.is_waiting = true;
        } else {
            self.findings.push(finding());
        }
    }
}
