//! What a history is about, where its model does not say it.
//!
//! Most workloads are fully described by their model. The others are stored as the operations of a
//! similar model. For an echo service and a Kafka-style log, that form is only for display: these
//! two have no model.

use crate::interned::{Key, Process, Time, Value};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// The kind of workload.
#[derive(Clone, Debug)]
pub(crate) enum Workload {
    /// The history's model describes the workload completely.
    Model,
    /// Transactions of one read or write each. They are stored as operations on registers, which
    /// more checkers understand, but are also checked for the isolation levels.
    SingleAccess,
    /// Requests for unique IDs, stored as adds of the returned IDs to a set.
    UniqueIds,
    /// Echo requests, stored as writes whose reply is the echoed value.
    Echo,
    /// The sends and polls of a Kafka-style log, stored as transactions on lists.
    Log(Log),
}

/// The part of a log that its operations cannot hold.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    /// This table takes the records apart again.
    pub(crate) records: Records,
    /// The `assign` and `subscribe` operations, which the importer has moved out of the history.
    pub(crate) assignments: Vec<Assignment>,
    /// Whether consumers `subscribe`, which leaves the choice of their keys to the system. It may
    /// then *rebalance*: move a consumer to another offset between any two polls.
    pub(crate) rebalances: bool,
}

/// The table of all records, in both directions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    /// The offset and the message of each record.
    pub(crate) contents: Map<Value, (i64, Value)>,
    /// The reverse of `contents`. Many polls return the same record, and this table saves
    /// formatting its text each time.
    pub(crate) by_content: Map<(i64, Value), Value>,
}

/// An `assign` operation: a process chooses the keys that it polls, and may start at any offset.
/// Assignments are kept outside the history, so their time places them among the polls.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub(crate) process: Process,
    pub(crate) invoked: Time,
    pub(crate) keys: Box<[Key]>,
}
