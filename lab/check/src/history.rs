//! A history: the clients' requests to a store, with their times and replies.
//!
//! "A history is a finite sequence of operation invocation and response events" (Herlihy and Wing,
//! 1990). Here the two events of an operation are kept together: one [`Operation`] with the process
//! that called it, the two times and the [`Outcome`]. Keys, values and process names are interned,
//! so that an operation is a few machine words and a million of them fit in about a hundred
//! megabytes; the [`History`] owns the tables that turn the small numbers back into text.
//!
//! An operation of unknown outcome may have taken effect at any time after its invocation, or never
//! (Jepsen's `:info`). A failed one did not happen.
//!
//! Importers build a history through [`Builder`](crate::builder::Builder), which reports anomalies
//! of the input as [`Warning`]s. Correctness is defined by the models and checkers.

use crate::etcd;
pub use crate::interned::{Datum, Key, NEVER, Process, Table, Time, Value};

/// A request. The operation's [`key`](Operation::key) is the object, unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// The whole object: a register's or key's value, a set's members, a list, a counter's number,
    /// all balances.
    Read,
    /// Replace the value (register write, key-value put).
    Write(Value),
    /// Replace `expected` by `new`, if `expected` is what is there.
    Cas {
        /// The value that must be there.
        expected: Value,
        /// The value that takes its place.
        new: Value,
    },
    /// Remove the key.
    Delete,
    /// Append text to the text that is there (key-value with append), or an element to a list
    /// (list-append).
    Append(Value),
    /// Put an element into a set.
    Add(Value),
    /// Take an element out of a set.
    Remove(Value),
    /// Add to a counter (negative: subtract).
    Increment(i64),
    /// Put an element at the end of a queue.
    Enqueue(Value),
    /// Take the element at the head of a queue; answered with it, or with nil when the queue was
    /// empty.
    Dequeue,
    /// Take the mutex; answered with [`Reply::Number`], the fencing token, where the lock gives
    /// one.
    Acquire,
    /// Give the mutex back.
    Release,
    /// Move money between two accounts (bank).
    Transfer(Box<Transfer>),
    /// Several accesses that take effect at once, in order; the operation's own key means nothing.
    Txn(Box<[Access]>),
    /// A request to etcd's revisioned store; the operation's own key means nothing.
    Etcd(Box<etcd::Request>),
}

/// A bank transfer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transfer {
    /// The account that pays.
    pub from: Key,
    /// The account that is paid.
    pub to: Key,
    /// How much.
    pub amount: i64,
}

/// One access of a transaction over many keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Access {
    /// The object.
    pub key: Key,
    /// What is done to it.
    pub kind: AccessKind,
}

/// What one access of a transaction does.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AccessKind {
    /// Read a register; `None` where the answer is not known.
    Read(Option<Value>),
    /// Write a register.
    Write(Value),
    /// Append an element to a list.
    Append(Value),
    /// Read a list; `None` where the answer is not known.
    ReadList(Option<Box<[Value]>>),
}

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// Success, without a value.
    Done,
    /// A value. For a read: what was read.
    Value(Value),
    /// Whether it took effect (`Flag(false)` for a cas: the comparison failed, which is also
    /// knowledge about the state).
    Flag(bool),
    /// A number: a counter's, a fencing token.
    Number(i64),
    /// The members of a set or list, or what a drain took.
    Values(Box<[Value]>),
    /// All balances of a bank.
    Balances(Box<[(Key, i64)]>),
    /// The accesses of a [`Call::Txn`] again, reads filled in.
    Txn(Box<[Access]>),
    /// The answer to a [`Call::Etcd`].
    Etcd(Box<etcd::Reply>),
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It took effect between invocation and completion, with this answer.
    Ok(Reply),
    /// It did not take effect and never will.
    Failed,
    /// The outcome is unknown: it may take effect at any time after its invocation, or never.
    /// `completed` is [`NEVER`].
    Unknown,
}

/// One operation of one process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Who called.
    pub process: Process,
    /// The object.
    pub key: Key,
    /// What was asked.
    pub call: Call,
    /// How it ended.
    pub outcome: Outcome,
    /// When it was called.
    pub invoked: Time,
    /// When the answer came; [`NEVER`] exactly when the outcome is unknown.
    pub completed: Time,
    /// The input's own number for it, or its position among the operations of the input.
    pub id: u64,
    /// The line of the input that invoked it, from 1; 0 when the input has no lines.
    pub line: u32,
}

impl Operation {
    /// Whether the operation surely took effect.
    pub fn is_ok(&self) -> bool {
        matches!(self.outcome, Outcome::Ok(_))
    }

    /// Whether the outcome is unknown.
    pub fn is_unknown(&self) -> bool {
        matches!(self.outcome, Outcome::Unknown)
    }

    /// The answer, if there was one.
    pub fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Failed | Outcome::Unknown => None,
        }
    }

    /// The value that a completed read returned, if this is one and it says.
    pub fn value_read(&self) -> Option<Value> {
        match (&self.call, &self.outcome) {
            (Call::Read, Outcome::Ok(Reply::Value(value))) => Some(*value),
            _ => None,
        }
    }

    /// The value that this operation writes, wherever it took effect or may have.
    pub fn value_written(&self) -> Option<Value> {
        match (&self.call, &self.outcome) {
            (_, Outcome::Failed) | (Call::Cas { .. }, Outcome::Ok(Reply::Flag(false))) => None,
            (Call::Write(value), _) => Some(*value),
            (Call::Cas { new, .. }, _) => Some(*new),
            (Call::Delete, _) => Some(Value::NIL),
            _ => None,
        }
    }

    /// Whether this operation had completed before `other` was invoked: the real-time order of
    /// linearizability.
    pub fn precedes(&self, other: &Operation) -> bool {
        self.completed < other.invoked
    }
}

/// What the times of a history mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clock {
    /// One clock for all processes: an operation that completed before another was invoked precedes
    /// it.
    Shared,
    /// Only the order inside each process is known (dbcop, the POPL'17 examples); real-time order
    /// must not be used.
    PerProcess,
}

/// The sequential specification of the operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ModelKind {
    /// One register for each key: read, write, cas, delete.
    Register,
    /// One register for each key whose answers count the writes: the version comes with the value,
    /// as in Jepsen's tests of etcd.
    Versioned,
    /// A text for each key: get, put, append.
    KeyValue,
    /// etcd's store: one revision for all keys.
    Etcd,
    /// A set for each key: add, remove, read of all members.
    Set,
    /// A counter for each key: increment, read.
    Counter,
    /// A first-in-first-out queue for each key.
    Queue,
    /// A queue without order for each key.
    Bag,
    /// A last-in-first-out stack for each key.
    Stack,
    /// A priority queue for each key: the least element comes out first.
    PriorityQueue,
    /// A mutex for each key, with fencing tokens that grow.
    Mutex,
    /// Lists under transactions over many keys: append, read.
    ListAppend,
    /// Registers under transactions over many keys: read, write.
    TxnRegister,
    /// Accounts with balances: transfer, read of all.
    Bank,
}

crate::names::named! {
    /// Every model with the name that `--model` and histories use.
    ModelKind: Register = "register", Versioned = "versioned-register", KeyValue = "kv", Etcd = "etcd",
        Set = "set", Counter = "counter", Queue = "queue", Bag = "unordered-queue", Stack = "stack",
        PriorityQueue = "priority-queue", Mutex = "mutex", ListAppend = "list-append",
        TxnRegister = "txn-register", Bank = "bank",
}

/// Whether histories of this model are transactions, which have a ladder of their own.
pub fn is_transactional(model: ModelKind) -> bool {
    matches!(model, ModelKind::ListAppend | ModelKind::TxnRegister | ModelKind::Bank)
}

/// Whether the model's objects can be judged key by key.
pub fn is_local(model: ModelKind) -> bool {
    match model {
        ModelKind::Register
        | ModelKind::Versioned
        | ModelKind::KeyValue
        | ModelKind::Set
        | ModelKind::Counter
        | ModelKind::Queue
        | ModelKind::Bag
        | ModelKind::Stack
        | ModelKind::PriorityQueue
        | ModelKind::Mutex => true,
        ModelKind::Etcd | ModelKind::ListAppend | ModelKind::TxnRegister | ModelKind::Bank => false,
    }
}

/// An anomaly of the input that affects how the verdict is to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The kind, for counting and for machines.
    pub kind: WarningKind,
    /// The line of the input it was first seen at, from 1; 0 when the input has no lines.
    pub line: u32,
    /// One sentence.
    pub message: String,
    /// How often this kind occurred in all; later ones are counted, not listed.
    pub count: u64,
}

/// The kinds of warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WarningKind {
    /// Two writes of one key wrote the same value, so a read does not say which it saw.
    ValueNotUnique,
    /// A completion lies before its invocation, or event times run backwards.
    ClockAnomaly,
    /// A process invoked an operation before its last one had completed.
    OverlappingProcess,
    /// Two operations have the same id.
    DuplicateId,
    /// A completion without an invocation, or another event that had to be left out.
    Ignored,
    /// An assumption about what the format means, which an option could change.
    Assumption,
}

impl WarningKind {
    /// A name for machines.
    pub fn name(self) -> &'static str {
        match self {
            WarningKind::ValueNotUnique => "value-not-unique",
            WarningKind::ClockAnomaly => "clock-anomaly",
            WarningKind::OverlappingProcess => "overlapping-process",
            WarningKind::DuplicateId => "duplicate-id",
            WarningKind::Ignored => "ignored",
            WarningKind::Assumption => "assumption",
        }
    }
}

/// A history.
///
/// Invariants: `operations` are sorted by `invoked`, ties in input order, so the operations of one
/// process appear in its session order; `completed >= invoked`; `completed == NEVER` exactly for
/// unknown outcomes; every interned number is in its table.
#[derive(Clone, Debug)]
pub struct History {
    /// What to call it: the file's name, or the name or id inside the file.
    pub name: String,
    /// The format it was read from, for messages.
    pub format: &'static str,
    /// The operations, sorted as said above. An operation is named by its position here (`u32`).
    pub operations: Vec<Operation>,
    /// What the times mean.
    pub clock: Clock,
    /// The sequential specification.
    pub model: ModelKind,
    /// The value of every register and key before anything happened.
    pub initial: Value,
    /// The names of keys.
    pub keys: Table,
    /// The values.
    pub values: Table,
    /// The names of processes.
    pub processes: Table,
    /// Anomalies of the input.
    pub warnings: Vec<Warning>,
    /// Recorded watch streams, for the watch and lease checks; empty for most formats.
    pub watches: Vec<etcd::WatchStream>,
}

impl History {
    /// The accesses of a transaction, with what its reads returned if it was answered.
    pub(crate) fn accesses(&self, i: u32) -> &[Access] {
        let operation = &self.operations[i as usize];
        match (&operation.call, &operation.outcome) {
            (_, Outcome::Ok(Reply::Txn(accesses))) => accesses,
            (Call::Txn(accesses), _) => accesses,
            _ => &[],
        }
    }

    /// Whether a person wrote it in textbook notation, instead of recording it from a run.
    pub(crate) fn is_exercise(&self) -> bool {
        self.format == "textbook"
    }

    /// A history without operations.
    pub fn empty(name: impl Into<String>, format: &'static str, model: ModelKind) -> History {
        let mut values = Table::default();
        let nil = values.intern(Datum::Nil);
        assert_eq!(nil, Value::NIL.0, "nil is the first value of every table");
        History {
            name: name.into(),
            format,
            operations: Vec::new(),
            clock: Clock::Shared,
            model,
            initial: Value::NIL,
            keys: Table::default(),
            values,
            processes: Table::default(),
            warnings: Vec::new(),
            watches: Vec::new(),
        }
    }

    /// The name of a key.
    pub fn key(&self, key: Key) -> &Datum {
        self.keys.get(key.0)
    }

    /// What a value is.
    pub fn value(&self, value: Value) -> &Datum {
        self.values.get(value.0)
    }

    /// The name of a process.
    pub fn process(&self, process: Process) -> &Datum {
        self.processes.get(process.0)
    }

    /// The same history (tables, name, model) with only the given operations, which must be in
    /// ascending order.
    ///
    /// Positions in the new history are positions in `keep`: evidence found there is translated
    /// back with `keep[i]`.
    pub fn restricted(&self, keep: &[u32]) -> History {
        History {
            name: self.name.clone(),
            format: self.format,
            operations: keep.iter().map(|&i| self.operations[i as usize].clone()).collect(),
            clock: self.clock,
            model: self.model,
            initial: self.initial,
            keys: self.keys.clone(),
            values: self.values.clone(),
            processes: self.processes.clone(),
            warnings: Vec::new(),
            watches: Vec::new(),
        }
    }

    /// The positions of each key's operations, in key order. Meaningless for models whose calls
    /// span keys.
    pub fn by_key(&self) -> Vec<Vec<u32>> {
        let mut parts = vec![Vec::new(); self.keys.len()];
        for (i, operation) in self.operations.iter().enumerate() {
            parts[operation.key.0 as usize].push(i as u32);
        }
        parts
    }

    /// The positions of each process's operations, in session order.
    pub fn by_process(&self) -> Vec<Vec<u32>> {
        let mut parts = vec![Vec::new(); self.processes.len()];
        for (i, operation) in self.operations.iter().enumerate() {
            parts[operation.process.0 as usize].push(i as u32);
        }
        parts
    }
}
