//! The named anomalies of transactions, and how to classify a cycle of dependencies.
//!
//! The names are those of Adya, Liskov and O'Neil (2000) if they have one, otherwise Elle's. Codes
//! such as G0 and G1a are Adya's.
//!
//! Some anomalies are cycles of dependencies and anti-dependencies; the others are a single read
//! that no order can explain.

use crate::history::Key;
use crate::verdict::Why;

/// A pattern of reads and writes that some isolation level forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Anomaly {
    /// Two transactions overwrote each other's writes.
    DirtyWrite,
    /// A read returned a write of a transaction that failed.
    Aborted,
    /// A read returned a write that its own transaction overwrote before it committed.
    Intermediate,
    /// Transactions form a cycle in which each read or overwrote a write of the previous one.
    CircularFlow,
    /// Two transactions replaced the same version.
    LostUpdate,
    /// A reader saw a transaction, but missed a write that it made or depended on.
    ReadSkew,
    /// Two transactions each read what the other replaced, and both wrote.
    WriteSkew,
    /// Two readers saw two independent writes in different orders.
    LongFork,
    /// A longer cycle in which transactions did not see one another.
    AntiDependencies,
    /// A transaction did not see its own writes.
    Internal,
    /// A transaction saw a value that was written only later.
    FutureRead,
    /// A transaction read one key twice and got two answers.
    Unrepeatable,
    /// A value was read that was never written.
    NeverWritten,
    /// Two reads of a list, or a read and real time, put writes in different orders.
    TwoOrders,
    /// An element that was appended once is in a list twice.
    Duplicate,
    /// A read missed a write that had completed before it was called.
    StaleRead,
    /// A session did not see what it had seen or done before.
    Session,
}

impl Anomaly {
    /// Every anomaly, in the order of declaration.
    pub const ALL: [Anomaly; 17] = [
        Anomaly::DirtyWrite,
        Anomaly::Aborted,
        Anomaly::Intermediate,
        Anomaly::CircularFlow,
        Anomaly::LostUpdate,
        Anomaly::ReadSkew,
        Anomaly::WriteSkew,
        Anomaly::LongFork,
        Anomaly::AntiDependencies,
        Anomaly::Internal,
        Anomaly::FutureRead,
        Anomaly::Unrepeatable,
        Anomaly::NeverWritten,
        Anomaly::TwoOrders,
        Anomaly::Duplicate,
        Anomaly::StaleRead,
        Anomaly::Session,
    ];

    /// The anomaly's name, with which the reason of a violation ends.
    pub fn name(self) -> &'static str {
        match self {
            Anomaly::DirtyWrite => "dirty write (G0)",
            Anomaly::Aborted => "aborted read (G1a)",
            Anomaly::Intermediate => "intermediate read (G1b)",
            Anomaly::CircularFlow => "circular information flow (G1c)",
            Anomaly::LostUpdate => "lost update",
            Anomaly::ReadSkew => "read skew (G-single)",
            Anomaly::WriteSkew => "write skew (G2-item)",
            Anomaly::LongFork => "long fork",
            Anomaly::AntiDependencies => "circle of anti-dependencies (G2-item)",
            Anomaly::Internal => "internal inconsistency",
            Anomaly::FutureRead => "future read",
            Anomaly::Unrepeatable => "non-repeatable read",
            Anomaly::NeverWritten => "read of a value that was never written",
            Anomaly::TwoOrders => "incompatible order",
            Anomaly::Duplicate => "duplicate element",
            Anomaly::StaleRead => "stale read",
            Anomaly::Session => "broken session order",
        }
    }

    /// The anomaly whose name follows the last colon of a violation's reason, if there is one.
    pub fn of(reason: &str) -> Option<Anomaly> {
        let (_, name) = reason.rsplit_once(": ")?;
        Anomaly::ALL.into_iter().find(|anomaly| anomaly.name() == name)
    }
}

/// An anomaly that shows in the reads of one key, without a cycle. It violates every level, except
/// that read committed allows [`Anomaly::Unrepeatable`].
#[derive(Clone, Debug)]
pub(super) struct Contradiction {
    pub(super) anomaly: Anomaly,
    /// The positions of the transactions in the history, each once. The reader is the first,
    /// because the sentence that describes the anomaly is built around that transaction's read.
    pub(super) operations: Vec<u32>,
    pub(super) key: Key,
}

impl Contradiction {
    /// `operations` begins with the reader. It may repeat a position, as when the reader is also
    /// the writer. Repetitions are dropped without sorting, so that the reader stays first.
    pub(super) fn new(anomaly: Anomaly, operations: &[u32], key: u32) -> Contradiction {
        let mut distinct: Vec<u32> = Vec::new();
        for operation in operations {
            if !distinct.contains(operation) {
                distinct.push(*operation);
            }
        }
        Contradiction { anomaly, operations: distinct, key: Key(key) }
    }
}

/// Why the facts of a history cannot be derived.
pub(super) enum FactsError {
    /// Some read is wrong at every level.
    Contradiction(Contradiction),
    /// The history is outside what this checker can judge, for the given reason.
    Unclear(&'static str),
}

impl From<Contradiction> for FactsError {
    fn from(contradiction: Contradiction) -> FactsError {
        FactsError::Contradiction(contradiction)
    }
}

/// A step of a cycle: one transaction precedes another, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) before: u32,
    pub(super) after: u32,
    pub(super) why: Why,
    /// The key that both transactions access. It is `None` for a step of real time or a session.
    pub(super) key: Option<Key>,
    /// Whether the step orders two writes only because the level's rules require it. Neither a read
    /// nor real time shows that order.
    pub(super) inferred: bool,
}

impl Step {
    pub(super) fn new(before: u32, after: u32, why: Why, key: Option<Key>) -> Step {
        Step { before, after, why, key, inferred: false }
    }
}

/// How many steps of a cycle are of one kind.
pub(super) fn count_steps(cycle: &[Step], why: Why) -> usize {
    cycle.iter().filter(|step| step.why == why).count()
}

/// Classifies a cycle by the kinds of its steps.
pub(super) fn of_cycle(cycle: &[Step]) -> Anomaly {
    // Adya's cycles consist of dependencies alone. A cycle that closes only through real time or a
    // session (the order within one process) gets another name, because Adya's names would accuse
    // the store of a weaker isolation than it has.
    if count_steps(cycle, Why::Session) > 0 {
        return Anomaly::Session;
    }
    let anti_dependencies = count_steps(cycle, Why::Overwrites);
    let reads = count_steps(cycle, Why::ReadsFrom);
    if count_steps(cycle, Why::RealTime) > 0 {
        // The name says what contradicts real time.
        return match (anti_dependencies, reads) {
            // The cycle has no reads, so it is the order of some writes.
            (0, 0) => Anomaly::TwoOrders,
            // No read missed a write, so a read saw one that was made only later.
            (0, _) => Anomaly::FutureRead,
            // A read missed an earlier write.
            _ => Anomaly::StaleRead,
        };
    }
    // Adya counts the anti-dependencies. With none, the cycle is G0 if it has only overwrites, and
    // G1c if it has a read too. With one it is G-single, and with more it is G2-item. Three common
    // shapes of G2-item have names of their own.
    match (anti_dependencies, cycle) {
        (0, _) if reads == 0 => Anomaly::DirtyWrite,
        (0, _) => Anomaly::CircularFlow,
        (1, _) => Anomaly::ReadSkew,
        // From here on the cycle has at least two anti-dependencies. If it has only two steps, each
        // transaction missed the other's write: of the same key in a lost update, and of different
        // keys in write skew.
        (_, [one, other]) if one.key == other.key => Anomaly::LostUpdate,
        (_, [_, _]) => Anomaly::WriteSkew,
        _ if is_long_fork(cycle) => Anomaly::LongFork,
        _ => Anomaly::AntiDependencies,
    }
}

/// Whether the cycle has two writers and two readers, and each write is missed by one reader and
/// seen by the other. For example, R1 misses W1's write of x, which R2 sees. And R2 misses W2's
/// write of y, which R1 sees. The cycle is R1 → W1 → R2 → W2 → R1.
fn is_long_fork(cycle: &[Step]) -> bool {
    // The step `at` leads into a writer, and the next step out of it. The cycle may begin at any of
    // its transactions, so the index wraps around.
    let is_missed_and_seen = |at: usize| {
        let missed = cycle[at];
        let seen = cycle[(at + 1) % cycle.len()];
        missed.why == Why::Overwrites && seen.why == Why::ReadsFrom && missed.key == seen.key
    };
    cycle.len() == 4 && (0..4).filter(|&at| is_missed_and_seen(at)).count() == 2
}
