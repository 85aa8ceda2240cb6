//! The results of a check: levels, verdicts with their evidence, and the report.
//!
//! A level that holds comes with a [`Witness`], a violated one with [`Evidence`], and an unknown
//! one with the reason ([`Exhausted`]). A [`Finding`] is a level with its verdict, and a [`Report`]
//! has all findings on one history.
//!
//! The modules `explain` and `html` describe these results for people.

use std::collections::BTreeMap;
use std::time::Duration;

pub use crate::budget::Limit;
use crate::history::{Key, ModelKind, Warning, is_transactional};

/// A consistency level. The variants are ordered from strong to weak, so a smaller level is listed
/// earlier. Not every level implies all later ones: see [`Level::implies`].
///
/// [`causal`](crate::causal) defines the causal order.
///
/// Transactions are judged by [`Level::TRANSACTIONS`]. Three of those are also levels of single
/// operations: linearizable, sequential and causal. Of the levels of transactions, only these three
/// depend on sessions, and only linearizable on real time. This follows Adya, Liskov and O'Neil
/// (2000), and Elle, which is Jepsen's checker for transactions.
///
/// The levels of transactions use Adya's terms, and his names such as PL-2 and PL-3:
/// - [`transactions`](crate::transactions) defines dependencies and anti-dependencies.
/// - An *item* is a key. A *predicate* selects items by a condition, as a `WHERE` clause does.
///   Transactions here name the items that they access, so there are no predicates.
/// - *G0* is a cycle of overwrites. *G1* is a read of an aborted or intermediate write, or a cycle
///   of dependencies.
/// - *G2* is a cycle with an anti-dependency. It is *G2-item* if that is about an item. An example
///   is *write skew*: two transactions each overwrite an item that only the other has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// One order of all operations explains every reply, and respects real time (Herlihy and Wing
    /// 1990). For transactions this is strict serializability (PL-SS in Elle).
    Linearizable,
    /// One order of all operations explains every reply, and respects the order within each process
    /// (Lamport 1979). For transactions this is Elle's strong session serializability.
    Sequential,
    /// Transactions: one order in which each read returns the last write before it (Adya's PL-3: no
    /// G0, G1 or G2).
    Serializable,
    /// Transactions: each reads from a snapshot of committed writes, and if two write the same
    /// item, one of them sees the other. Equivalently, every cycle of dependencies has two adjacent
    /// anti-dependencies (Cerone and Gotsman 2016, without sessions).
    SnapshotIsolation,
    /// Transactions: no cycle of dependencies and anti-dependencies on items (Adya's PL-2.99: no
    /// G0, G1 or G2-item). It differs from serializable only in predicates, so here the two always
    /// have the same verdict. Write skew violates both.
    RepeatableRead,
    /// Causal convergence: causal consistency, and all processes put concurrent writes in the same
    /// order (CCv).
    CausalConvergence,
    /// Causal memory: each process can explain everything it read by one order of its own (CM).
    CausalMemory,
    /// Weak causal consistency: each read is explained by what causally precedes it (CC).
    ///
    /// For transactions it corresponds to CCv: there is one order of all writes, and a read returns
    /// the last write among those that causally precede it (Cerone et al. 2015 with sessions;
    /// Biswas and Enea 2019).
    Causal,
    /// Transactions: one that sees a write of another sees all of its writes, and gets the same
    /// value if it reads an item again (Cerone, Bernardi and Gotsman 2015, axioms INT and EXT).
    ReadAtomic,
    /// Transactions: what is read was committed and final, and no cycle of reads and overwrites
    /// forms (Adya's PL-2: no G0 or G1). An item may be read twice with two answers.
    ReadCommitted,
    /// Pipelined memory: each process sees the writes of every other process in the order in which
    /// that process made them.
    Pram,
    /// A process sees its own writes.
    ReadYourWrites,
    /// A process never sees an older state after a newer one.
    MonotonicReads,
    /// The writes of a process take effect everywhere in its order.
    MonotonicWrites,
    /// A write that followed a read is ordered after the write that was read.
    WritesFollowReads,
    /// Once the writes have stopped, all replicas come to answer alike.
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

    /// All levels of single operations, from strong to weak. It lacks the five levels that apply
    /// only to transactions.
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

    /// The level with this name, or with a common alias such as "causal" or "strict_serializable".
    /// Case does not matter, and dashes, spaces and underscores are alike.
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

    /// The level in words, as the table of a report shows it.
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

    /// Like [`Level::title`], but with the usual names for transactions if the model has them. Only
    /// the three levels that also apply to single operations have a second name.
    pub fn title_in(self, model: ModelKind) -> &'static str {
        match self {
            _ if !is_transactional(model) => self.title(),
            Level::Linearizable => "linearizable (strict serializable)",
            Level::Sequential => "strong session serializable",
            Level::Causal => "causal",
            _ => self.title(),
        }
    }

    /// Whether every history that has this level also has `weaker` (Bouajjani et al. 2017, figure
    /// 1; Brzezinski et al. 2004). Every level implies itself.
    pub fn implies(self, weaker: Level) -> bool {
        use Level::*;
        if self == weaker {
            return true;
        }
        match self {
            Linearizable => true,
            // Eventual is not implied: sequential ignores real time, so a process may read an old
            // value forever. The same holds for all levels below.
            Sequential => weaker != Linearizable && weaker != Eventual,
            // Each process explains its reads by one order that respects causality. That order also
            // keeps the writes of each process in sequence, which is what PRAM requires.
            CausalMemory => Causal.implies(weaker) || Pram.implies(weaker),
            // Unlike CC, it implies monotonic reads: all reads use the same order of concurrent
            // writes, so a process cannot read a newer write and then an older one.
            CausalConvergence => weaker == MonotonicReads || Causal.implies(weaker),
            // It does not imply causal, because its order may ignore the order of a session.
            Serializable => {
                matches!(weaker, SnapshotIsolation | RepeatableRead | ReadAtomic | ReadCommitted)
            }
            // Neither implies the other. Snapshot isolation allows write skew. Repeatable read, as
            // it is defined, allows anomalies of predicates, so it does not imply serializable
            // either, although the two agree on histories without predicates.
            SnapshotIsolation | RepeatableRead => matches!(weaker, ReadAtomic | ReadCommitted),
            ReadAtomic => weaker == ReadCommitted,
            // It does not imply monotonic reads: each read may order concurrent writes differently.
            // Read atomic and read committed follow from its meaning for transactions.
            Causal => matches!(
                weaker,
                ReadYourWrites | MonotonicWrites | WritesFollowReads | ReadAtomic | ReadCommitted
            ),
            // It does not imply writes follow reads: it keeps the order of each writer, but no
            // order between the writes of different processes.
            Pram => matches!(weaker, ReadYourWrites | MonotonicReads | MonotonicWrites),
            ReadCommitted | ReadYourWrites | MonotonicReads | MonotonicWrites
            | WritesFollowReads | Eventual => false,
        }
    }
}

/// Whether a history has a level or a guarantee.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// The history has it. Some algorithms also give an order of the operations that proves this.
    Holds(Witness),
    /// The history violates it, as the evidence shows.
    Violated(Evidence),
    /// The budget ran out, or the level cannot be judged for this history.
    Unknown(Exhausted),
}

impl Verdict {
    /// The verdict that a level holds, with an empty witness.
    pub fn holds() -> Verdict {
        Verdict::Holds(Witness::default())
    }

    /// Whether the level holds; `None` if that is unknown.
    pub fn decided(&self) -> Option<bool> {
        match self {
            Verdict::Holds(_) => Some(true),
            Verdict::Violated(_) => Some(false),
            Verdict::Unknown(_) => None,
        }
    }

    /// Converts the positions in a verdict on a derived history to those of the original history:
    /// position `i` becomes `origin[i]`.
    pub(crate) fn translate(&mut self, origin: &[u32]) {
        match self {
            Verdict::Holds(witness) => {
                for position in &mut witness.order {
                    *position = origin[*position as usize];
                }
            }
            Verdict::Violated(evidence) => {
                for position in &mut evidence.operations {
                    *position = origin[*position as usize];
                }
                evidence.operations.sort_unstable();
                evidence.operations.dedup();
                for edge in &mut evidence.cycle {
                    edge.before = origin[edge.before as usize];
                    edge.after = origin[edge.after as usize];
                }
            }
            Verdict::Unknown(_) => {}
        }
    }
}

/// The proof that a level holds.
#[derive(Clone, Debug, Default)]
pub struct Witness {
    /// The positions of the operations, in an order that satisfies the level. It is empty if the
    /// level has no single order, or the algorithm does not keep one. It omits failed operations,
    /// and those of unknown outcome that need not have happened.
    pub order: Vec<u32>,
}

/// The proof that a level is violated.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The positions of the operations that show the violation, ascending. They are few if the
    /// algorithm can single them out, and at worst a long stretch of the history.
    pub operations: Vec<u32>,
    /// The constraints on the order of operations that contradict one another: a cycle, and
    /// the reasons for its edges ([`Evidence::cycle_and_reasons`]). It is empty if the violation is
    /// not about an order.
    pub cycle: Vec<Edge>,
    /// One sentence that names the pattern ("two writes each lie wholly before the other's read").
    pub reason: String,
    /// The key of the violation; `None` unless it concerns a single key.
    pub key: Option<Key>,
    /// Whether these operations alone, cut out of the history, still violate the level.
    pub sufficient: bool,
}

impl Evidence {
    /// The edges that lead from an operation back to itself, in order, and the further edges that
    /// prove those of them which the history does not show directly. Without such a cycle, all
    /// edges are in the second list.
    pub fn cycle_and_reasons(&self) -> (Vec<Edge>, Vec<Edge>) {
        let edges = &self.cycle;
        // For each operation of the current chain of edges, the index of the edge that leaves it.
        let mut leaving = BTreeMap::new();
        for (index, edge) in edges.iter().enumerate() {
            if index > 0 && edges[index - 1].after != edge.before {
                leaving.clear();
            }
            leaving.insert(edge.before, index);
            if let Some(&first) = leaving.get(&edge.after) {
                let reasons = [&edges[..first], &edges[index + 1..]].concat();
                return (edges[first..=index].to_vec(), reasons);
            }
        }
        (Vec::new(), edges.clone())
    }
}

/// A constraint on the order of two operations: `before` must precede `after`, because of `why`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edge {
    /// The position of the operation that must come first.
    pub before: u32,
    /// The position of the operation that must come second.
    pub after: u32,
    /// The rule that requires this order.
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
    /// It follows from the other constraints of the cycle.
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
    /// The level that was judged.
    pub level: Level,
    /// Whether the level holds, with the proof.
    pub verdict: Verdict,
    /// The name of the algorithm that decided. If the verdict follows from that on another level,
    /// it is a text such as "implied by sequential".
    pub algorithm: String,
    /// How long it took; zero without a clock in the [`Budget`](crate::budget::Budget).
    pub elapsed: Duration,
}

/// The verdict on one guarantee of watches or leases.
#[derive(Clone, Debug)]
pub struct WatchFinding {
    /// One of [`GUARANTEES`](crate::watch::GUARANTEES), or "lease-timing".
    pub guarantee: &'static str,
    /// Whether the guarantee holds. A watch event is not an operation, so the evidence names
    /// streams and revisions in its reason.
    pub verdict: Verdict,
}

/// The findings on the operations of one key, judged as a history of their own.
#[derive(Clone, Debug)]
pub struct KeyReport {
    /// The key. Its name is in the history's table.
    pub key: Key,
    /// The number of operations on this key.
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
    /// The name of the format that the history was read from.
    pub format: &'static str,
    /// The model's name.
    pub model: &'static str,
    /// The number of operations in the history, including failed and unanswered ones.
    pub operations: usize,
    /// One finding for each level, from strong to weak.
    pub findings: Vec<Finding>,
    /// The findings on at most [`KEYS_LISTED_MAX`] keys, the worst first. It is empty if the keys
    /// cannot be judged separately, or there is only one.
    pub keys: Vec<KeyReport>,
    /// The watch and lease guarantees, where streams were recorded.
    pub watch: Vec<WatchFinding>,
    /// The staleness of reads, if it can be determined.
    pub staleness: Option<Staleness>,
    /// Anomalies of the input, which may affect how the verdicts are to be read.
    pub warnings: Vec<Warning>,
    /// The duration of the whole check; zero if the budget has no clock.
    pub elapsed: Duration,
}

/// How many keys a report lists; the rest are judged, but only the worst are listed.
pub const KEYS_LISTED_MAX: usize = 100;

/// How outdated the values were that reads returned. [`eventual`](crate::eventual) defines the age
/// of a read. It is in the history's unit of time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Staleness {
    /// The number of reads whose value may have been current at some moment of the read.
    pub fresh: u64,
    /// The number of reads whose value had been overwritten before they began.
    pub stale: u64,
    /// The stale reads by age, as ascending pairs of an upper bound and a count. The bounds are
    /// powers of two, and empty buckets are left out.
    pub histogram: Vec<(i64, u64)>,
    /// The largest age; 0 if no read was stale.
    pub oldest: i64,
}

impl Report {
    /// The finding on a level; `None` if the report does not list that level.
    pub fn finding(&self, level: Level) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.level == level)
    }

    /// Whether a level holds, by its own verdict or else by implication from another level's.
    /// `None` if neither decides it.
    pub fn decided(&self, level: Level) -> Option<bool> {
        if let Some(finding) = self.finding(level)
            && let Some(holds) = finding.verdict.decided()
        {
            return Some(holds);
        }
        // The level is unknown or not listed. It holds if a level that implies it holds, and is
        // violated if a level that it implies is violated.
        for other in &self.findings {
            match other.verdict {
                Verdict::Holds(_) if other.level.implies(level) => return Some(true),
                Verdict::Violated(_) if level.implies(other.level) => return Some(false),
                _ => {}
            }
        }
        None
    }

    /// The first level in the order of [`Level`] that holds. Another level that it does not imply
    /// may hold too: see [`Report::maximal`].
    pub fn strongest(&self) -> Option<Level> {
        strongest(&self.findings)
    }

    /// Every level that holds and that no other holding level implies.
    pub fn maximal(&self) -> Vec<Level> {
        let holding: Vec<Level> = holding(&self.findings).collect();
        let is_implied =
            |level: Level| holding.iter().any(|&other| other != level && other.implies(level));
        holding.iter().copied().filter(|&level| !is_implied(level)).collect()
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
