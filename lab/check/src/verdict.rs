//! Levels, verdicts with their evidence, and the report.
//!
//! The verdict "unknown" names the exhausted budget and how far the search got. A violation always
//! has
//! [`Evidence`]: the few operations that prove it, and the cycle among them if there is one. `explain` and
//! `html` describe it for people.

use std::time::Duration;

pub use crate::budget::Limit;
use crate::history::{Key, ModelKind, Warning, is_transactional};

/// A consistency level. From strong to weak; see [`Level::implies`] for the implications.
///
/// Transactions have levels of their own, [`Level::TRANSACTIONS`], which include four of these with
/// the meanings given here. Only the first two and causal consistency depend on sessions, and only
/// the first on real time, as in Adya, Liskov and O'Neil (2000) and in Elle. Transactions here name
/// the items that they access, so there are no predicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// One order that every process agrees on and that respects real time (Herlihy and Wing 1990).
    /// Of transactions: strict serializability (PL-SS in Elle).
    Linearizable,
    /// One order that respects each process's own (Lamport 1979).
    /// Of transactions: strong session serializability, as Elle has it.
    Sequential,
    /// Transactions: one order in which each read returns the last write before it (Adya's PL-3: no
    /// G0, G1 or G2).
    Serializable,
    /// Transactions: each reads from a snapshot of what had been committed, and of two that write
    /// one item one sees the other (Cerone and Gotsman 2016, without sessions: in each cycle of
    /// dependencies two anti-dependencies are neighbours).
    SnapshotIsolation,
    /// Transactions: no cycle of dependencies on items (Adya's PL-2.99: no G0, G1 or G2-item).
    /// Without predicates this is what makes a history serializable as well, so the two have the
    /// same verdict; write skew breaks both.
    RepeatableRead,
    /// Causal convergence: causal consistency, and all processes arbitrate concurrent writes alike
    /// (CCv).
    CausalConvergence,
    /// Causal memory: each process can explain everything it read by one order of its own (CM).
    CausalMemory,
    /// Weak causal consistency: each read is explained by what causally precedes it (CC).
    /// Of transactions: a read returns the last write among what causally precedes it, in one order
    /// of all writes (Cerone et al. 2015 with sessions; Biswas and Enea 2019), which is how CCv
    /// reads for them.
    Causal,
    /// Transactions: a transaction that sees one write of another sees all of them, and reads an
    /// item once (Cerone, Bernardi and Gotsman 2015, axioms INT and EXT).
    ReadAtomic,
    /// Transactions: what is read was committed and final, and no cycle of reads and overwrites
    /// forms (Adya's PL-2: no G0 or G1). An item may be read twice with two answers.
    ReadCommitted,
    /// Pipelined memory: each process sees every other process's writes in that one's order.
    Pram,
    /// A process sees its own writes.
    ReadYourWrites,
    /// A process never sees an older state after a newer one.
    MonotonicReads,
    /// The writes of a process take effect everywhere in its order.
    MonotonicWrites,
    /// A write that followed a read is ordered after the write that was read.
    WritesFollowReads,
    /// After quiescence all replicas answer alike.
    Eventual,
}

impl Level {
    /// The levels that transactions are judged by, from strong to weak.
    pub const TRANSACTIONS: [Level; 8] = [
        Level::Linearizable,
        Level::Sequential,
        Level::Serializable,
        Level::SnapshotIsolation,
        Level::RepeatableRead,
        Level::Causal,
        Level::ReadAtomic,
        Level::ReadCommitted,
    ];

    /// All levels of single operations from strong to weak.
    pub const ALL: [Level; 11] = [
        Level::Linearizable,
        Level::Sequential,
        Level::CausalConvergence,
        Level::CausalMemory,
        Level::Causal,
        Level::Pram,
        Level::ReadYourWrites,
        Level::MonotonicReads,
        Level::MonotonicWrites,
        Level::WritesFollowReads,
        Level::Eventual,
    ];

    /// The name in `--json` and `--require`.
    pub fn name(self) -> &'static str {
        match self {
            Level::Linearizable => "linearizable",
            Level::Sequential => "sequential",
            Level::Serializable => "serializable",
            Level::SnapshotIsolation => "snapshot_isolation",
            Level::RepeatableRead => "repeatable_read",
            Level::CausalConvergence => "ccv",
            Level::CausalMemory => "cm",
            Level::Causal => "cc",
            Level::ReadAtomic => "read_atomic",
            Level::ReadCommitted => "read_committed",
            Level::Pram => "pram",
            Level::ReadYourWrites => "read_your_writes",
            Level::MonotonicReads => "monotonic_reads",
            Level::MonotonicWrites => "monotonic_writes",
            Level::WritesFollowReads => "writes_follow_reads",
            Level::Eventual => "eventual",
        }
    }

    /// The level of that name (dashes and underscores alike; "causal" is "cc",
    /// "strict_serializable" is "linearizable").
    pub fn by_name(name: &str) -> Option<Level> {
        let name = name.to_ascii_lowercase().replace(['-', ' '], "_");
        match name.as_str() {
            "strict_serializable" | "strictly_serializable" | "strict_serializability" => {
                Some(Level::Linearizable)
            }
            "strong_session_serializable" => Some(Level::Sequential),
            "serializability" => Some(Level::Serializable),
            "causal" | "causal_cc" => Some(Level::Causal),
            "causal_cm" => Some(Level::CausalMemory),
            "causal_ccv" => Some(Level::CausalConvergence),
            _ => {
                Level::ALL.into_iter().chain(Level::TRANSACTIONS).find(|level| level.name() == name)
            }
        }
    }

    /// In words, for the table.
    pub fn title(self) -> &'static str {
        match self {
            Level::Linearizable => "linearizable",
            Level::Sequential => "sequentially consistent",
            Level::Serializable => "serializable",
            Level::SnapshotIsolation => "snapshot isolation",
            Level::RepeatableRead => "repeatable read",
            Level::CausalConvergence => "causally convergent (CCv)",
            Level::CausalMemory => "causal memory (CM)",
            Level::Causal => "weakly causal (CC)",
            Level::ReadAtomic => "read atomic",
            Level::ReadCommitted => "read committed",
            Level::Pram => "pipelined (PRAM)",
            Level::ReadYourWrites => "read your writes",
            Level::MonotonicReads => "monotonic reads",
            Level::MonotonicWrites => "monotonic writes",
            Level::WritesFollowReads => "writes follow reads",
            Level::Eventual => "eventually consistent",
        }
    }

    /// In words, for a history of that model: some levels have another name where operations are
    /// transactions.
    pub fn title_in(self, model: ModelKind) -> &'static str {
        match self {
            _ if !is_transactional(model) => self.title(),
            Level::Linearizable => "linearizable (strict serializable)",
            Level::Sequential => "strong session serializable",
            Level::Causal => "causal",
            _ => self.title(),
        }
    }

    /// Whether every history of this level is also one of `weaker` (Bouajjani et al. 2017, figure
    /// 1; Brzezinski et al. 2004). Eventual is implied by none but linearizable: the others say
    /// nothing about when writes arrive.
    pub fn implies(self, weaker: Level) -> bool {
        use Level::*;
        self == weaker
            || match self {
                Linearizable => true,
                Sequential => weaker != Linearizable && weaker != Eventual,
                CausalMemory => {
                    matches!(weaker, Causal | Pram)
                        || Causal.implies(weaker)
                        || Pram.implies(weaker)
                }
                CausalConvergence => {
                    matches!(weaker, Causal | MonotonicReads) || Causal.implies(weaker)
                }
                // Not causal: sessions are nothing to them.
                Serializable => {
                    matches!(
                        weaker,
                        SnapshotIsolation | RepeatableRead | ReadAtomic | ReadCommitted
                    )
                }
                SnapshotIsolation | RepeatableRead => matches!(weaker, ReadAtomic | ReadCommitted),
                ReadAtomic => weaker == ReadCommitted,
                // Not monotonic reads: each read may have an order of concurrent writes of its own.
                Causal => matches!(
                    weaker,
                    ReadYourWrites
                        | MonotonicWrites
                        | WritesFollowReads
                        | ReadAtomic
                        | ReadCommitted
                ),
                Pram => matches!(weaker, ReadYourWrites | MonotonicReads | MonotonicWrites),
                ReadCommitted | ReadYourWrites | MonotonicReads | MonotonicWrites
                | WritesFollowReads | Eventual => false,
            }
    }
}

/// Whether one level holds.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// It does; with an order that shows it, where the algorithm builds one.
    Holds(Witness),
    /// It does not, and this is why.
    Violated(Evidence),
    /// The budget ran out, or the level cannot be judged for this history.
    Unknown(Exhausted),
}

impl Verdict {
    /// Holds, without an order to show.
    pub fn holds() -> Verdict {
        Verdict::Holds(Witness::default())
    }

    /// `Some(true)`, `Some(false)` or, when unknown, `None`.
    pub fn decided(&self) -> Option<bool> {
        match self {
            Verdict::Holds(_) => Some(true),
            Verdict::Violated(_) => Some(false),
            Verdict::Unknown(_) => None,
        }
    }
}

/// The proof that a level holds.
#[derive(Clone, Debug, Default)]
pub struct Witness {
    /// Positions in [`History::operations`](crate::history::History::operations) in an order that
    /// satisfies the level; empty where there is no single order, or it was not kept. Failed
    /// operations and unknown ones that need not have happened are absent.
    pub order: Vec<u32>,
}

/// The proof that a level is violated.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// Positions in the history of operations that suffice to see the violation, ascending. Small
    /// where the algorithm can say; at worst a window.
    pub operations: Vec<u32>,
    /// The cycle or contradiction as steps: why each operation must precede the next.
    pub cycle: Vec<Edge>,
    /// One sentence that names the pattern ("two writes each lie wholly before the other's read").
    pub reason: String,
    /// The key it happened on, where it is one.
    pub key: Option<Key>,
    /// Whether these operations alone, cut out of the history, still violate the level.
    pub sufficient: bool,
}

/// "`before` must come before `after`, because `why`."
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edge {
    /// Position in the history.
    pub before: u32,
    /// Position in the history.
    pub after: u32,
    /// What orders them.
    pub why: Why,
}

/// Why one operation must come before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Why {
    /// The first had completed before the second was invoked.
    RealTime,
    /// The same process called them in this order.
    Session,
    /// The second read what the first wrote.
    ReadsFrom,
    /// The first read the initial value, or a value that the second overwrote.
    Overwrites,
    /// The second's write is later in the order of writes that the reads force.
    WriteOrder,
    /// The store's own revision numbers say so.
    Revision,
    /// It follows from the other steps.
    Causality,
}

/// Why a verdict is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exhausted {
    /// Which budget ran out, or what is missing.
    pub limit: Limit,
    /// How far it got, in one sentence ("placed 4,211 of 10,000 operations of key x").
    pub progress: String,
}

/// The verdict on one level, with the algorithm that found it.
#[derive(Clone, Debug)]
pub struct Finding {
    /// Which level.
    pub level: Level,
    /// Whether it holds.
    pub verdict: Verdict,
    /// The algorithm that decided, by name; "implied by sequential" and the like where it follows.
    pub algorithm: String,
    /// How long it took; zero without a clock in the [`Budget`](crate::budget::Budget).
    pub elapsed: Duration,
}

/// The verdict on one guarantee of watches or leases.
#[derive(Clone, Debug)]
pub struct WatchFinding {
    /// The guarantee's name.
    pub guarantee: &'static str,
    /// Whether it holds; evidence names positions of operations, and the reason the streams and
    /// revisions.
    pub verdict: Verdict,
}

/// The levels of one key.
#[derive(Clone, Debug)]
pub struct KeyReport {
    /// The key.
    pub key: Key,
    /// How many operations it has.
    pub operations: usize,
    /// A finding for each level that was judged on this key alone.
    pub findings: Vec<Finding>,
}

impl KeyReport {
    /// The strongest level that holds for this key.
    pub fn strongest(&self) -> Option<Level> {
        strongest(&self.findings)
    }
}

/// All results for one history.
#[derive(Clone, Debug)]
pub struct Report {
    /// The history's name.
    pub name: String,
    /// The format it was in.
    pub format: &'static str,
    /// The model's name.
    pub model: &'static str,
    /// How many operations.
    pub operations: usize,
    /// One finding a level, strong to weak.
    pub findings: Vec<Finding>,
    /// The same for each key, where keys can be judged alone and there is more than one; the worst
    /// first, at most [`KEYS_LISTED_MAX`] of them.
    pub keys: Vec<KeyReport>,
    /// The watch and lease guarantees, where streams were recorded.
    pub watch: Vec<WatchFinding>,
    /// The staleness of reads, if it can be determined.
    pub staleness: Option<Staleness>,
    /// What was odd about the input.
    pub warnings: Vec<Warning>,
    /// The whole time; zero without a clock.
    pub elapsed: Duration,
}

/// How many keys a report lists; the rest are judged, but only the worst are listed.
pub const KEYS_LISTED_MAX: usize = 100;

/// The staleness of reads: how long their values had been replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Staleness {
    /// Reads whose value was current at some moment of the read.
    pub fresh: u64,
    /// Reads whose value had been overwritten before they began.
    pub stale: u64,
    /// `(upper bound in ticks, reads)`: how long before the read's invocation its value had been
    /// overwritten; bounds grow by doubling.
    pub histogram: Vec<(i64, u64)>,
    /// The largest age in ticks.
    pub oldest: i64,
}

impl Report {
    /// The finding on a level.
    pub fn finding(&self, level: Level) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.level == level)
    }

    /// Whether a level holds: as it was judged, or as it follows from others that were.
    pub fn decided(&self, level: Level) -> Option<bool> {
        let judged = self.finding(level).and_then(|finding| finding.verdict.decided());
        judged.or_else(|| {
            self.findings.iter().find_map(|finding| match finding.verdict {
                Verdict::Holds(_) if finding.level.implies(level) => Some(true),
                Verdict::Violated(_) if level.implies(finding.level) => Some(false),
                _ => None,
            })
        })
    }

    /// The strongest level that holds.
    pub fn strongest(&self) -> Option<Level> {
        strongest(&self.findings)
    }

    /// Every level that holds and that no other holding level implies.
    pub fn maximal(&self) -> Vec<Level> {
        let holding: Vec<Level> = holding(&self.findings).collect();
        holding
            .iter()
            .copied()
            .filter(|&l| !holding.iter().any(|&other| other != l && other.implies(l)))
            .collect()
    }
}

fn holding(findings: &[Finding]) -> impl Iterator<Item = Level> + '_ {
    findings
        .iter()
        .filter(|finding| finding.verdict.decided() == Some(true))
        .map(|finding| finding.level)
}

fn strongest(findings: &[Finding]) -> Option<Level> {
    holding(findings).min()
}
