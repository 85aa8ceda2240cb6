//! The properties that a history can have: consistency levels, and the guarantees of workloads.

use crate::history::{ModelKind, is_transactional};

/// A consistency *level*, or a *guarantee* that only some workloads have.
///
/// The levels come first, up to `Eventual`. They are ordered from strong to weak, but not every
/// level implies all later ones: see [`Property::implies`].
///
/// Transactions are judged by [`Property::TRANSACTIONS`]. Three of those are also levels of single
/// operations: linearizable, sequential and causal. Of the levels of transactions, only these three
/// depend on sessions, and only linearizable on real time. This follows Adya, Liskov and O'Neil
/// (2000), and Elle, which is Jepsen's checker for transactions.
///
/// The levels of transactions use Adya's terms, and his names such as PL-2 and PL-3:
/// - A transaction *depends* on another if it reads or overwrites a write of the other. It has an
///   *anti-dependency* on the other if it overwrites what the other has read.
/// - An *item* is a key. A *predicate* selects items by a condition, as a `WHERE` clause does.
///   Transactions here name the items that they access, so there are no predicates.
/// - *G0* is a cycle of overwrites. *G1* is a read of an aborted or intermediate write, or a cycle
///   of dependencies.
/// - *G2* is a cycle with an anti-dependency. It is *G2-item* if that is about an item. An example
///   is *write skew*: two transactions each overwrite an item that only the other has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Property {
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
    /// of its process. It needs a search of its own, so it is checked only if it is
    /// [wanted](crate::Wanted) by name.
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

impl Property {
    /// The levels that transactions are judged by, from strong to weak.
    pub const TRANSACTIONS: [Property; 8] = [
        Property::Linearizable,
        Property::Sequential,
        Property::Serializable,
        Property::SnapshotIsolation,
        Property::RepeatableRead,
        Property::Causal,
        Property::ReadAtomic,
        Property::ReadCommitted,
    ];

    /// All levels of single operations, from strong to weak. It lacks the five levels that apply
    /// only to transactions.
    pub const OPERATIONS: [Property; 11] = [
        Property::Linearizable,
        Property::Sequential,
        Property::CausalConvergence,
        Property::CausalMemory,
        Property::Causal,
        Property::Pram,
        Property::ReadYourWrites,
        Property::MonotonicReads,
        Property::MonotonicWrites,
        Property::WritesFollowReads,
        Property::Eventual,
    ];

    /// Every guarantee, whichever workload it applies to.
    pub const GUARANTEES: [Property; 19] = [
        Property::ReadUncommitted,
        Property::NoLostAdds,
        Property::UniqueIds,
        Property::Echo,
        Property::Kafka,
        Property::Delivered,
        Property::ConstantTotal,
        Property::Bank,
        Property::StrongSessionSnapshotIsolation,
        Property::Ordered,
        Property::Unique,
        Property::Atomic,
        Property::Reliable,
        Property::Resumable,
        Property::Bookmarkable,
        Property::Filter,
        Property::Previous,
        Property::Created,
        Property::LeaseTiming,
    ];

    /// The guarantees of etcd's watches and leases.
    pub const WATCHES: [Property; 10] = [
        Property::Ordered,
        Property::Unique,
        Property::Atomic,
        Property::Reliable,
        Property::Resumable,
        Property::Bookmarkable,
        Property::Filter,
        Property::Previous,
        Property::Created,
        Property::LeaseTiming,
    ];

    /// Whether this is a consistency level, and not a guarantee.
    pub fn is_level(self) -> bool {
        self <= Property::Eventual
    }

    /// Whether the property applies only to transactions.
    pub fn is_isolation_level(self) -> bool {
        matches!(self, Property::ReadUncommitted | Property::StrongSessionSnapshotIsolation)
            || (self.is_level() && !Property::OPERATIONS.contains(&self))
    }

    /// The name in `--json` and `--require`.
    pub fn name(self) -> &'static str {
        match self {
            Property::Linearizable => "linearizable",
            Property::Sequential => "sequential",
            Property::Serializable => "serializable",
            Property::SnapshotIsolation => "snapshot_isolation",
            Property::RepeatableRead => "repeatable_read",
            Property::CausalConvergence => "ccv",
            Property::CausalMemory => "cm",
            Property::Causal => "cc",
            Property::ReadAtomic => "read_atomic",
            Property::ReadCommitted => "read_committed",
            Property::Pram => "pram",
            Property::ReadYourWrites => "read_your_writes",
            Property::MonotonicReads => "monotonic_reads",
            Property::MonotonicWrites => "monotonic_writes",
            Property::WritesFollowReads => "writes_follow_reads",
            Property::Eventual => "eventual",
            Property::ReadUncommitted => "read_uncommitted",
            Property::NoLostAdds => "no_lost_adds",
            Property::UniqueIds => "unique_ids",
            Property::Echo => "echo",
            Property::Kafka => "kafka",
            Property::Delivered => "delivered",
            Property::ConstantTotal => "constant_total",
            Property::Bank => "bank",
            Property::StrongSessionSnapshotIsolation => "strong_session_snapshot_isolation",
            Property::Ordered => "ordered",
            Property::Unique => "unique",
            Property::Atomic => "atomic",
            Property::Reliable => "reliable",
            Property::Resumable => "resumable",
            Property::Bookmarkable => "bookmarkable",
            Property::Filter => "filter",
            Property::Previous => "previous",
            Property::Created => "created",
            Property::LeaseTiming => "lease_timing",
        }
    }

    /// The property with this name, or with a common alias such as "causal" or
    /// "strict_serializable". Case does not matter, and dashes, spaces and underscores are alike.
    pub fn by_name(name: &str) -> Option<Property> {
        let name = name.to_ascii_lowercase().replace(['-', ' '], "_");
        match name.as_str() {
            "strict_serializable" | "strictly_serializable" | "strict_serializability" => {
                Some(Property::Linearizable)
            }
            "strong_session_serializable" => Some(Property::Sequential),
            "serializability" => Some(Property::Serializable),
            "causal" | "causal_cc" => Some(Property::Causal),
            "causal_cm" => Some(Property::CausalMemory),
            "causal_ccv" => Some(Property::CausalConvergence),
            _ => Property::OPERATIONS
                .into_iter()
                .chain(Property::TRANSACTIONS)
                .chain(Property::GUARANTEES)
                .find(|property| property.name() == name),
        }
    }

    /// The property in words, as the table of a report shows it.
    pub fn title(self) -> &'static str {
        match self {
            Property::Linearizable => "linearizable",
            Property::Sequential => "sequentially consistent",
            Property::Serializable => "serializable",
            Property::SnapshotIsolation => "snapshot isolation",
            Property::RepeatableRead => "repeatable read",
            Property::CausalConvergence => "causally convergent (CCv)",
            Property::CausalMemory => "causal memory (CM)",
            Property::Causal => "weakly causal (CC)",
            Property::ReadAtomic => "read atomic",
            Property::ReadCommitted => "read committed",
            Property::Pram => "pipelined (PRAM)",
            Property::ReadYourWrites => "read your writes",
            Property::MonotonicReads => "monotonic reads",
            Property::MonotonicWrites => "monotonic writes",
            Property::WritesFollowReads => "writes follow reads",
            Property::Eventual => "eventually consistent",
            Property::ReadUncommitted => "read uncommitted",
            Property::NoLostAdds => "no lost adds",
            Property::UniqueIds => "unique IDs",
            Property::Echo => "echo",
            Property::Kafka => "Kafka invariants",
            Property::Delivered => "delivery of all messages",
            Property::ConstantTotal => "constant total",
            Property::Bank => "bank invariants",
            Property::StrongSessionSnapshotIsolation => "strong session snapshot isolation",
            Property::Ordered => "the watch guarantee \"ordered\"",
            Property::Unique => "the watch guarantee \"unique\"",
            Property::Atomic => "the watch guarantee \"atomic\"",
            Property::Reliable => "the watch guarantee \"reliable\"",
            Property::Resumable => "the watch guarantee \"resumable\"",
            Property::Bookmarkable => "the watch guarantee \"bookmarkable\"",
            Property::Filter => "the watch guarantee \"filter\"",
            Property::Previous => "the watch guarantee \"previous\"",
            Property::Created => "the watch guarantee \"created\"",
            Property::LeaseTiming => "lease timing",
        }
    }

    /// Like [`Property::title`], but with the usual names for transactions if the model has them.
    /// Only the three levels that also apply to single operations have a second name.
    pub fn title_in(self, model: ModelKind) -> &'static str {
        match self {
            _ if !is_transactional(model) => self.title(),
            Property::Linearizable => "linearizable (strict serializable)",
            Property::Sequential => "strong session serializable",
            Property::Causal => "causal",
            _ => self.title(),
        }
    }

    /// Whether every history that has this level also has `weaker` (Bouajjani et al. 2017, figure
    /// 1; Brzezinski et al. 2004). Every property implies itself, and a guarantee nothing else.
    pub fn implies(self, weaker: Property) -> bool {
        use Property::*;
        if self == weaker {
            return true;
        }
        match self {
            Linearizable => weaker.is_level(),
            // Eventual is not implied: sequential ignores real time, so a process may read an old
            // value forever. The same holds for all levels below.
            Sequential => weaker.is_level() && weaker != Linearizable && weaker != Eventual,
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
            _ => false,
        }
    }
}
