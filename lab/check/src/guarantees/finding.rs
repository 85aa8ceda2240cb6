//! The list of guarantees, and the finding on one of them: its verdict, and the text that explains
//! a violation.
//!
//! A guarantee is reported beside the consistency levels, and can be required like one.

use std::fmt::Write as _;
use std::time::Duration;

use crate::budget::Budget;
use crate::evidence::without_success;
use crate::explain::words;
use crate::history::History;
use crate::verdict::{Evidence, Finding, Level, Verdict, WatchFinding};

/// A guarantee that only some workloads have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Guarantee {
    /// Transactions: no cycle in which each transaction overwrites a write of the previous one.
    /// Adya calls that anomaly G0, and this level PL-1. Read committed implies it.
    ReadUncommitted,
    /// Sets: the last read contains every element whose add was acknowledged, or that some read had
    /// returned, before that last read began (Jepsen's `set-full`).
    NoLostAdds,
    /// ID generators: no ID is returned twice.
    UniqueIds,
    /// Echo: every request is answered with its own value.
    Echo,
    /// Logs: no message is lost, skipped, duplicated or reordered (Jepsen's `kafka`).
    Kafka,
    /// Logs: every acknowledged message is polled in the end.
    Delivered,
    /// Banks: all reads have the same total.
    ConstantTotal,
    /// Banks: the total is constant and no read has a negative balance (Jepsen's `bank`).
    Bank,
    /// Transactions: snapshot isolation, in which each snapshot contains the earlier transactions
    /// of its process. It needs a search of its own, so an assessment has it only after
    /// [`include`](crate::assessment::Assessment::include).
    StrongSessionSnapshotIsolation,
    /// Watches: events come in the order of their revisions.
    Ordered,
    /// Watches: no change is delivered twice.
    Unique,
    /// Watches: the events of one revision come in one response.
    Atomic,
    /// Watches: the events are exactly the changes from the first event to the last.
    Reliable,
    /// Watches: a stream begins with the first change from its start revision on.
    Resumable,
    /// Watches: a progress notification comes after all changes up to its revision.
    Bookmarkable,
    /// Watches: every event is about a watched key, from the start revision on.
    Filter,
    /// Watches: an event has the right previous value.
    Previous,
    /// Watches: an event says "created" exactly if its key did not exist.
    Created,
    /// Leases: none ends early, and none is renewed after it was revoked.
    LeaseTiming,
}

impl Guarantee {
    /// Every guarantee, whichever workload it applies to.
    pub const ALL: &'static [Guarantee] = &[
        Guarantee::ReadUncommitted,
        Guarantee::NoLostAdds,
        Guarantee::UniqueIds,
        Guarantee::Echo,
        Guarantee::Kafka,
        Guarantee::Delivered,
        Guarantee::ConstantTotal,
        Guarantee::Bank,
        Guarantee::StrongSessionSnapshotIsolation,
        Guarantee::Ordered,
        Guarantee::Unique,
        Guarantee::Atomic,
        Guarantee::Reliable,
        Guarantee::Resumable,
        Guarantee::Bookmarkable,
        Guarantee::Filter,
        Guarantee::Previous,
        Guarantee::Created,
        Guarantee::LeaseTiming,
    ];

    /// The name in `--json` and `--require`.
    pub fn name(self) -> &'static str {
        self.names().0
    }

    /// The name for people, as the report's table shows it.
    pub fn title(self) -> &'static str {
        self.names().1
    }

    /// The guarantee with this [`name`](Guarantee::name). Case is ignored, and dashes or spaces may
    /// stand for underscores.
    pub fn by_name(name: &str) -> Option<Guarantee> {
        let name = name.to_ascii_lowercase().replace(['-', ' '], "_");
        Guarantee::ALL.iter().copied().find(|guarantee| guarantee.name() == name)
    }

    /// The name for machines, and the title for people.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Guarantee::ReadUncommitted => ("read_uncommitted", "read uncommitted"),
            Guarantee::NoLostAdds => ("no_lost_adds", "no lost adds"),
            Guarantee::UniqueIds => ("unique_ids", "unique IDs"),
            Guarantee::Echo => ("echo", "echo"),
            Guarantee::Kafka => ("kafka", "Kafka invariants"),
            Guarantee::Delivered => ("delivered", "delivery of all messages"),
            Guarantee::ConstantTotal => ("constant_total", "constant total"),
            Guarantee::Bank => ("bank", "bank invariants"),
            Guarantee::StrongSessionSnapshotIsolation => {
                ("strong_session_snapshot_isolation", "strong session snapshot isolation")
            }
            Guarantee::Ordered => ("ordered", "the watch guarantee \"ordered\""),
            Guarantee::Unique => ("unique", "the watch guarantee \"unique\""),
            Guarantee::Atomic => ("atomic", "the watch guarantee \"atomic\""),
            Guarantee::Reliable => ("reliable", "the watch guarantee \"reliable\""),
            Guarantee::Resumable => ("resumable", "the watch guarantee \"resumable\""),
            Guarantee::Bookmarkable => ("bookmarkable", "the watch guarantee \"bookmarkable\""),
            Guarantee::Filter => ("filter", "the watch guarantee \"filter\""),
            Guarantee::Previous => ("previous", "the watch guarantee \"previous\""),
            Guarantee::Created => ("created", "the watch guarantee \"created\""),
            Guarantee::LeaseTiming => ("lease_timing", "lease timing"),
        }
    }
}

/// The verdict on one guarantee.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GuaranteeFinding {
    /// The guarantee that was judged.
    pub guarantee: Guarantee,
    /// Whether it holds. The reason of a violation is a complete sentence.
    pub verdict: Verdict,
    /// The name of the algorithm that decided, or a phrase such as "implied by read_committed".
    pub algorithm: &'static str,
    /// The duration of the check. It is zero if the [`Budget`] has no clock.
    pub elapsed: Duration,
}

impl GuaranteeFinding {
    /// Runs and times a check. If no operation succeeded, the verdict is unknown without a check,
    /// because a store that is down would pass it.
    pub(crate) fn of(
        guarantee: Guarantee,
        algorithm: &'static str,
        history: &History,
        budget: &Budget<'_>,
        check: impl FnOnce(&History) -> Verdict,
    ) -> GuaranteeFinding {
        let begin = budget.watcher.now();
        let verdict = without_success(history).unwrap_or_else(|| check(history));
        let elapsed = budget.watcher.now().saturating_sub(begin);
        GuaranteeFinding { guarantee, verdict, algorithm, elapsed }
    }

    /// The finding on a guarantee of watches or leases; `None` if `findings` do not have it.
    pub(crate) fn among(findings: &[WatchFinding], guarantee: Guarantee) -> Option<Self> {
        let mut findings = findings.iter();
        let found =
            findings.find(|found| Guarantee::by_name(found.guarantee) == Some(guarantee))?;
        let verdict = found.verdict.clone();
        Some(GuaranteeFinding { guarantee, verdict, algorithm: "watches", elapsed: Duration::ZERO })
    }

    /// Copies the verdict into a finding on a consistency level that requires this guarantee. For
    /// example, a log that violates the Kafka invariants is not linearizable, for the same reason.
    pub(crate) fn as_finding(&self, level: Level) -> Finding {
        Finding {
            level,
            verdict: self.verdict.clone(),
            algorithm: self.algorithm.into(),
            elapsed: self.elapsed,
        }
    }

    /// Several lines of text with the reason of the violation and its operations, or `None` if the
    /// verdict is no violation. `history` must be the history that was judged.
    pub fn explain(&self, history: &History) -> Option<String> {
        let Verdict::Violated(evidence) = &self.verdict else { return None };
        Some(describe(history, &format!("Violates {}", self.guarantee.title()), evidence))
    }
}

/// The text for a violation: `heading`, the reason, and one line for each operation of the
/// evidence. That line has the operation's ID and line number, by which the user finds it in the
/// input.
pub(crate) fn describe(history: &History, heading: &str, evidence: &Evidence) -> String {
    let mut out = format!("{heading}: {}.\n", evidence.reason);
    let shown = evidence.operations.len();
    // Writing to a string cannot fail.
    _ = writeln!(out, "  Operations ({shown} of {}):", history.operations.len());
    for &position in &evidence.operations {
        let operation = &history.operations[position as usize];
        let who = words::who(history, operation);
        let did = words::did(history, operation);
        _ = writeln!(out, "    {who} {did}   (id {}, line {})", operation.id, operation.line);
    }
    out
}
