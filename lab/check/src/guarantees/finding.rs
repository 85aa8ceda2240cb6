//! The names of the guarantees, and the verdict on one of them.

use std::fmt::Write as _;
use std::time::Duration;

use crate::budget::Budget;
use crate::evidence::without_success;
use crate::explain::words;
use crate::history::History;
use crate::verdict::{Evidence, Finding, Level, Verdict};

/// A guarantee that only some workloads have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Guarantee {
    /// Transactions: no cycle of overwrites (Adya's PL-1: no G0). Read committed implies it.
    ReadUncommitted,
    /// Sets: the last read of the history contains every element that was known before it (Jepsen's
    /// `set-full`).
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
    /// of its process. An assessment has it only after
    /// [`include`](crate::assessment::Assessment::include).
    StrongSessionSnapshotIsolation,
}

impl Guarantee {
    /// All guarantees.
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
    ];

    /// The name in `--json` and `--require`.
    pub fn name(self) -> &'static str {
        self.names().0
    }

    /// The name in the table.
    pub fn title(self) -> &'static str {
        self.names().1
    }

    /// The guarantee of that name; dashes and underscores are alike.
    pub fn by_name(name: &str) -> Option<Guarantee> {
        let name = name.to_ascii_lowercase().replace(['-', ' '], "_");
        Guarantee::ALL.iter().copied().find(|guarantee| guarantee.name() == name)
    }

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
        }
    }
}

/// The verdict on one guarantee.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GuaranteeFinding {
    /// Which guarantee.
    pub guarantee: Guarantee,
    /// Whether it holds. The reason of a violation is a complete sentence.
    pub verdict: Verdict,
    /// The algorithm that decided.
    pub algorithm: &'static str,
    /// How long it took.
    pub elapsed: Duration,
}

impl GuaranteeFinding {
    /// Runs and times a check. The verdict is unknown if no operation succeeded.
    pub(crate) fn of(
        guarantee: Guarantee,
        algorithm: &'static str,
        history: &History,
        budget: &Budget<'_>,
        check: impl FnOnce(&History) -> Verdict,
    ) -> GuaranteeFinding {
        let begin = budget.watcher.now();
        let verdict = without_success(history).unwrap_or_else(|| check(history));
        GuaranteeFinding {
            guarantee,
            verdict,
            algorithm,
            elapsed: budget.watcher.now().saturating_sub(begin),
        }
    }

    /// The same verdict for a level that stands or falls with the guarantee.
    pub(crate) fn as_finding(&self, level: Level) -> Finding {
        Finding {
            level,
            verdict: self.verdict.clone(),
            algorithm: self.algorithm.into(),
            elapsed: self.elapsed,
        }
    }

    /// The violation and its operations, if there is one.
    pub fn explain(&self, history: &History) -> Option<String> {
        let Verdict::Violated(evidence) = &self.verdict else { return None };
        Some(describe(history, &format!("Violates {}", self.guarantee.title()), evidence))
    }
}

/// A violation: `heading`, the reason, and one line for each operation.
pub(crate) fn describe(history: &History, heading: &str, evidence: &Evidence) -> String {
    let mut out = format!("{heading}: {}.\n", evidence.reason);
    _ = writeln!(
        out,
        "  Operations ({} of {}):",
        evidence.operations.len(),
        history.operations.len()
    );
    for operation in evidence.operations.iter().map(|&i| &history.operations[i as usize]) {
        let (who, did) = (words::who(history, operation), words::did(history, operation));
        _ = writeln!(out, "    {who} {did}   (id {}, line {})", operation.id, operation.line);
    }
    out
}
