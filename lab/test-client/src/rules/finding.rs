//! The rules' names and fixes, and what a rule reports.

use std::time::Duration;

use bytes::Bytes;

use super::excerpt::Excerpt;

/// A mistake that a program can make. Failures come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Rule {
    DeadWatch,
    WatchGap,
    DeadLease,
    DeadToken,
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
            Rule::DeadToken => "dead-token",
            Rule::LostKey => "lost-key",
            Rule::DoubleWrite => "double-write",
            Rule::SilentWatch => "silent-watch",
        }
    }

    /// Whether the rule fails the test by default. The others are warnings: a correct program may
    /// break them.
    fn is_failure(self) -> bool {
        matches!(self, Rule::DeadWatch | Rule::WatchGap | Rule::DeadLease | Rule::DeadToken)
    }

    /// The usual fix.
    pub(super) fn fix(self) -> &'static str {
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
            Rule::DeadToken => {
                "When a call fails with \"invalid auth token\", log in again, and repeat the call with \
                 the new token. A watch needs a new stream, because a stream keeps its first token."
            }
            Rule::LostKey => {
                "When the lease ends, grant a new one and put the key again. Ignore this warning if \
                 the key is a lock, and its holder has stopped its work."
            }
            Rule::DoubleWrite => {
                "A write that timed out may have been applied. Write a unique request ID in the \
                 transaction, and read it before you retry. If the second write is harmless or a \
                 new change, pass --allow double-write."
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
    pub(crate) fix: &'static str,
    pub(crate) excerpt: Excerpt,
    /// Whether it fails the test, or is a warning.
    pub(crate) is_failure: bool,
}

impl Finding {
    /// A finding that names no key and no revision.
    pub(super) fn new(rule: Rule, summary: String, excerpt: &Excerpt) -> Finding {
        Finding {
            rule,
            key: None,
            revisions: Vec::new(),
            summary,
            fix: rule.fix(),
            excerpt: excerpt.clone(),
            is_failure: rule.is_failure(),
        }
    }
}

/// The user's settings for the rules.
#[derive(Clone)]
pub(crate) struct Policy {
    /// What has not happened after this duration counts as never happening.
    pub(crate) timeout: Duration,
    /// The rules that are not reported.
    pub(crate) allowed: Vec<Rule>,
    /// The warnings that count as failures.
    pub(crate) denied: Vec<Rule>,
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
        !self.is_waiting || self.findings.iter().any(|finding| finding.is_failure)
    }

    /// Keeps the run going for `duration` after `since`, but no longer than the timeout.
    pub(super) fn wait(&mut self, since: Duration, duration: Duration) {
        self.is_waiting |= self.now < since + duration.min(self.policy.timeout);
    }

    /// Reports a problem that began at `since` if it has lasted for the timeout. Until then, the
    /// program may still recover.
    pub(super) fn suspect(
        &mut self,
        rule: Rule,
        since: Duration,
        finding: impl FnOnce() -> Finding,
    ) {
        if self.now >= since + self.policy.timeout {
            self.report(finding());
        } else if !self.policy.allowed.contains(&rule) {
            self.is_waiting = true;
        }
    }

    pub(super) fn report(&mut self, mut finding: Finding) {
        finding.is_failure |= self.policy.denied.contains(&finding.rule);
        if !self.policy.allowed.contains(&finding.rule) {
            self.findings.push(finding);
        }
    }
}
