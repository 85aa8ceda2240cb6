//! The named anomalies of transactions, and how to classify a cycle of dependencies.
//!
//! The names are those of Adya, Liskov and O'Neil (2000) if they have one, otherwise Elle's.

use crate::history::Key;
use crate::verdict::Why;

/// An anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Anomaly {
    /// Two transactions overwrote each other's writes.
    DirtyWrite,
    /// What a failed transaction wrote was read.
    Aborted,
    /// What a transaction wrote and then overwrote itself was read.
    Intermediate,
    /// Each of several transactions saw the next.
    CircularFlow,
    /// Two transactions replaced the same version.
    LostUpdate,
    /// One transaction was seen in part, or with something older than what it had seen.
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
    /// All of them.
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

    /// The name that a sentence about it ends with.
    ///
    /// ```
    /// use synod_check::transactions::Anomaly;
    ///
    /// assert_eq!(Anomaly::WriteSkew.name(), "write skew (G2-item)");
    /// assert_eq!(Anomaly::of("both saw the old value and both wrote: write skew (G2-item)"), Some(Anomaly::WriteSkew));
    /// ```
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

    /// The anomaly that a sentence of evidence names.
    pub fn of(reason: &str) -> Option<Anomaly> {
        let (_, name) = reason.rsplit_once(": ")?;
        Anomaly::ALL.into_iter().find(|anomaly| anomaly.name() == name)
    }
}

/// Replies that contradict each other at every level, or at all but one.
#[derive(Clone, Debug)]
pub(super) struct Contradiction {
    pub(super) anomaly: Anomaly,
    /// Positions in the history; the reader first.
    pub(super) operations: Vec<u32>,
    pub(super) key: Key,
}

impl Contradiction {
    pub(super) fn new(anomaly: Anomaly, operations: &[u32], key: u32) -> Contradiction {
        let mut all: Vec<u32> = Vec::new();
        operations.iter().for_each(|i| {
            if !all.contains(i) {
                all.push(*i);
            }
        });
        Contradiction { anomaly, operations: all, key: Key(key) }
    }
}

/// Why the facts cannot be extracted.
pub(super) enum FactsError {
    /// The answers contradict each other at every level.
    Contradiction(Contradiction),
    /// What was read does not say enough.
    Unclear(&'static str),
}

impl From<Contradiction> for FactsError {
    fn from(contradiction: Contradiction) -> FactsError {
        FactsError::Contradiction(contradiction)
    }
}

/// A step of a cycle: a transaction precedes another, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) before: u32,
    pub(super) after: u32,
    pub(super) why: Why,
    /// The key that it is about, if it is about one.
    pub(super) key: Option<Key>,
    /// Whether it is an order of writes that follows from the level's rules, not from reads or real
    /// time.
    pub(super) inferred: bool,
}

impl Step {
    pub(super) fn new(before: u32, after: u32, why: Why, key: Option<Key>) -> Step {
        Step { before, after, why, key, inferred: false }
    }
}

/// The anomaly that a cycle is.
pub(super) fn of_cycle(cycle: &[Step]) -> Anomaly {
    let count = |wanted: Why| cycle.iter().filter(|step| step.why == wanted).count();
    // Each write is seen by one reader and missed by the other.
    let forks = |at: usize| {
        let (missed, seen) = (cycle[at], cycle[(at + 1) % cycle.len()]);
        missed.why == Why::Overwrites && seen.why == Why::ReadsFrom && missed.key == seen.key
    };
    match (count(Why::Overwrites), count(Why::ReadsFrom), cycle) {
        _ if count(Why::Session) > 0 => Anomaly::Session,
        (0, 0, _) if count(Why::RealTime) > 0 => Anomaly::TwoOrders,
        (0, _, _) if count(Why::RealTime) > 0 => Anomaly::FutureRead,
        _ if count(Why::RealTime) > 0 => Anomaly::StaleRead,
        (0, 0, _) => Anomaly::DirtyWrite,
        (0, _, _) => Anomaly::CircularFlow,
        (1, _, _) => Anomaly::ReadSkew,
        (_, _, [one, other]) if one.key == other.key => Anomaly::LostUpdate,
        (_, _, [_, _]) => Anomaly::WriteSkew,
        (_, _, [_, _, _, _]) if (0..4).filter(|&at| forks(at)).count() == 2 => Anomaly::LongFork,
        _ => Anomaly::AntiDependencies,
    }
}
