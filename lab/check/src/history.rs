//! A history: the clients' requests to a store, with their times and replies.
//!
//! "A history is a finite sequence of operation invocation and response events" (Herlihy and Wing,
//! 1990). Here the two events of an operation are kept together, in one [`Operation`].
//!
//! - A *process* is a client that makes one call at a time. Its operations, in the order of their
//!   invocations, are its *session*, and that order is *program order*. *Real time* puts an
//!   operation after all that completed before it was invoked.
//! - A *key* names one object, such as a register or a queue. The [`ModelKind`] says which kind.
//! - The *position* of an operation is its index in [`History::operations`]. Checkers and evidence
//!   refer to operations by position, as a `u32`.
//! - An operation of *unknown outcome* may have taken effect at any time after its invocation, or
//!   never (Jepsen's `:info`). A *failed* operation certainly had no effect. A read's *source* is
//!   the write that it saw.
//!
//! Keys, values and process names are *interned*: each is replaced by a small number, and the
//! [`History`] owns the tables that turn the numbers back into text. So an operation is a few
//! machine words, and a million of them fit in about a hundred megabytes.
//!
//! An *access* is one read, write or append inside a transaction. A key of a transaction is a
//! *register*, which holds the last value written, or a *list* of appended elements. A *drain* is
//! one call that takes elements from a queue until it is empty.
//!
//! Importers build a history through [`Builder`](crate::builder::Builder), which reports anomalies
//! of the input as [`Warning`]s. The models and checkers decide whether a history is correct.

use crate::etcd;
pub use crate::interned::{Datum, Key, NEVER, Process, Table, Time, Value};
pub use crate::model_kind::{ModelKind, is_local, is_transactional};
use crate::workload::Workload;

/// A request. The operation's [`key`](Operation::key) is the object, unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Read the whole object: a register's value, a set's members, a list, a counter's number, or
    /// all balances of a bank.
    Read,
    /// Replace the value (register write, key-value put).
    Write(Value),
    /// Compare and set: write `new`, but only if the current value is `expected`.
    Cas {
        /// The value that the register must have.
        expected: Value,
        /// The value to write.
        new: Value,
    },
    /// Remove the key.
    Delete,
    /// Append text to a key's text (the key-value model), or an element to a list (list-append).
    Append(Value),
    /// Put an element into a set.
    Add(Value),
    /// Take an element out of a set.
    Remove(Value),
    /// Add to a counter (negative: subtract).
    Increment(i64),
    /// Put an element into a queue, a stack or a priority queue. The model decides the order.
    Enqueue(Value),
    /// Take the next element out of a queue or a stack. The reply is the element, or nil if there
    /// was none.
    Dequeue,
    /// Lock the mutex. If the lock issues fencing tokens (numbers that grow with each acquisition),
    /// the reply is a [`Reply::Number`] with the token.
    Acquire,
    /// Unlock the mutex.
    Release,
    /// Move money between two accounts (bank).
    Transfer(Box<Transfer>),
    /// A transaction: several accesses that take effect atomically, in order. Each access names its
    /// key, and the operation's key is ignored.
    Txn(Box<[Access]>),
    /// A request to etcd's store. The request names its keys, and the operation's key is ignored.
    Etcd(Box<etcd::Request>),
}

/// A bank transfer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transfer {
    /// The account that pays.
    pub from: Key,
    /// The account that is paid.
    pub to: Key,
    /// The amount that is subtracted from one balance and added to the other.
    pub amount: i64,
}

/// One access of a transaction over many keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Access {
    /// The register or list that is accessed.
    pub key: Key,
    /// The read or write, with its value.
    pub kind: AccessKind,
}

/// What one access of a transaction does.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AccessKind {
    /// Read a register. The value is `None` if the result is unknown, as it is in a call.
    Read(Option<Value>),
    /// Write a register.
    Write(Value),
    /// Append an element to a list.
    Append(Value),
    /// Read a list. The elements are `None` if the result is unknown, as it is in a call.
    ReadList(Option<Box<[Value]>>),
}

/// The result of an operation that completed. The [`Call`] and the model determine the variant.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// Success, without a value.
    Done,
    /// The value that a read returned, or the element that a dequeue took.
    Value(Value),
    /// Whether a conditional call took effect. A compare-and-set with `Flag(false)` differs from
    /// [`Outcome::Failed`]: it proves that the register did not have the expected value.
    Flag(bool),
    /// A counter's value, a fencing token, or the version that a write created.
    Number(i64),
    /// The members of a set, the elements of a list, or the elements that a drain took. For a
    /// versioned register: the version and the value.
    Values(Box<[Value]>),
    /// All balances of a bank.
    Balances(Box<[(Key, i64)]>),
    /// The accesses of a [`Call::Txn`], with the results of its reads filled in.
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
    /// The client that made the call.
    pub process: Process,
    /// The object that the call is about. It is ignored for calls that name their own keys.
    pub key: Key,
    /// The request, with its arguments.
    pub call: Call,
    /// Whether the call took effect, and its reply if so.
    pub outcome: Outcome,
    /// The time at which the client sent the request.
    pub invoked: Time,
    /// The time at which the client got the reply. It is [`NEVER`] exactly if the outcome is
    /// unknown.
    pub completed: Time,
    /// The number by which messages name the operation: its ID in the input, or else its index
    /// among the input's operations. It need not equal the position in the history.
    pub id: u64,
    /// The line of the input that invoked it, from 1; 0 when the input has no lines.
    pub line: u32,
}

impl Operation {
    /// Whether the operation surely took effect. That includes a compare-and-set that found another
    /// value: it wrote nothing, but it did observe the register.
    pub fn is_ok(&self) -> bool {
        matches!(self.outcome, Outcome::Ok(_))
    }

    /// Whether the operation got no definite answer, so that it may take effect at any later time.
    pub fn is_unknown(&self) -> bool {
        matches!(self.outcome, Outcome::Unknown)
    }

    /// The reply; `None` if the operation failed or its outcome is unknown.
    pub fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Failed | Outcome::Unknown => None,
        }
    }

    /// The value that a successful read of a register returned; `None` for any other operation.
    pub fn value_read(&self) -> Option<Value> {
        match (&self.call, &self.outcome) {
            (Call::Read, Outcome::Ok(Reply::Value(value))) => Some(*value),
            _ => None,
        }
    }

    /// The value that this operation wrote to a register, or may have written if its outcome is
    /// unknown. A delete writes nil.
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
    /// linearizability. Equal times count as an overlap, because a clock can show the same time for
    /// events in either order. An operation of unknown outcome precedes nothing.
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
    /// Only the order inside each process is known, as in the files of the checker dbcop and in
    /// textbook examples. The times of different processes must not be compared.
    PerProcess,
}

/// An anomaly of the input that affects how the verdict is to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The category under which repetitions are counted.
    pub kind: WarningKind,
    /// The line of the input it was first seen at, from 1; 0 when the input has no lines.
    pub line: u32,
    /// A sentence about the first occurrence.
    pub message: String,
    /// The number of occurrences, including the first.
    pub count: u64,
}

/// The kinds of warnings. The builder lists a history's warnings in the order of these variants.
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
    /// The warning's `kind` in JSON output.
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

/// A part of the input that the importer could not compare with anything, and that may hide a
/// violation. Each doubt has a [`Warning`] too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub(crate) reason: String,
    pub(crate) withholds: Withholds,
}

/// The verdicts that a [`Doubt`] makes unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Withholds {
    /// A violation is real, but no property counts as met.
    Passes,
    /// The guarantees of watches and leases are unknown. The other properties are not affected.
    WatchVerdicts,
    /// The operations may have had another effect than the history says, so a violation may be
    /// false.
    AllVerdicts,
}

/// The numbers of an input's entries that were skipped, because they are no operations on the
/// store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Skipped {
    /// Events of the process `nemesis`, which injects faults.
    pub nemesis: u64,
    /// Objects without a process and a function, and the other messages of a log.
    pub notes: u64,
    /// Entries whose function is `ignore`, or is mapped to it.
    pub ignored: u64,
}

/// The operations of one run, with the tables that give their numbers a meaning.
///
/// Invariants: `operations` are sorted by `invoked`, with ties in input order, so the operations of
/// one process appear in its session order. No operation completes before its invocation, and
/// `completed` is [`NEVER`] exactly for unknown outcomes. Every interned number is in its table.
#[derive(Clone, Debug)]
pub struct History {
    /// The name for reports: the file's name, or a name or ID inside the file.
    pub name: String,
    /// The format it was read from, for messages.
    pub format: &'static str,
    /// The operations, sorted by invocation. An index into them is called a position.
    pub operations: Vec<Operation>,
    /// Whether the times of different processes can be compared.
    pub clock: Clock,
    /// The kind of object that each key names.
    pub model: ModelKind,
    /// The value of every register and key before anything happened.
    pub initial: Value,
    /// The name of each [`Key`].
    pub keys: Table,
    /// The content of each [`Value`]. The first entry is always nil.
    pub values: Table,
    /// The name of each [`Process`].
    pub processes: Table,
    /// Anomalies of the input.
    pub warnings: Vec<Warning>,
    /// Recorded watch streams, for the watch and lease checks; empty for most formats.
    pub watches: Vec<etcd::WatchStream>,
    /// The entries of the input that are no operations.
    pub skipped: Skipped,
    /// The sum of a bank's balances, if the user has declared it. A history does not record it.
    pub total: Option<i64>,
    pub(crate) doubts: Vec<Doubt>,
    pub(crate) workload: Workload,
    /// The invocation times of the reads that the input marks as final, ascending. A test makes
    /// such reads at its end, when the store should have converged.
    pub(crate) final_reads: Vec<Time>,
    /// Whether the importer has assumed `initial`, because nobody declared it.
    pub(crate) is_initial_assumed: bool,
    /// A time of the input, multiplied by ten to this power, is the time of an operation. It is 0
    /// unless the input has times with fractions.
    pub(crate) time_decimals: u32,
}

impl History {
    /// The accesses of the transaction at a position. If it was answered, they include the results
    /// of its reads. Other operations have no accesses.
    pub(crate) fn accesses(&self, position: u32) -> &[Access] {
        let operation = &self.operations[position as usize];
        match (&operation.call, &operation.outcome) {
            (_, Outcome::Ok(Reply::Txn(accesses))) => accesses,
            (Call::Txn(accesses), _) => accesses,
            _ => &[],
        }
    }

    /// Whether a person wrote it in textbook notation, instead of recording it from a run. Such a
    /// history is usually small enough for brute force, and need not end after its writes settled.
    pub(crate) fn is_exercise(&self) -> bool {
        self.format == "textbook"
    }

    /// A history without operations, with a shared clock and nil as the initial value.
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
            skipped: Skipped::default(),
            total: None,
            doubts: Vec::new(),
            workload: Workload::Model,
            final_reads: Vec::new(),
            is_initial_assumed: false,
            time_decimals: 0,
        }
    }

    /// Whether the model describes the operations. It does not for a log or an echo service, whose
    /// only level is linearizability.
    pub fn has_model(&self) -> bool {
        !matches!(self.workload, Workload::Echo | Workload::Log(_))
    }

    /// Asks for the isolation levels too, with each read or write as a transaction of one access.
    /// It has no effect unless the history consists of reads and writes of registers, because only
    /// those calls correspond to one access each.
    pub fn judge_as_transactions(&mut self) {
        let is_on_registers = self.has_model() && self.model == ModelKind::Register;
        let mut calls = self.operations.iter().map(|operation| &operation.call);
        if is_on_registers && calls.all(|call| matches!(call, Call::Read | Call::Write(_))) {
            self.workload = Workload::SingleAccess;
        }
    }

    /// Describes the objects that the operations were taken to be about: "a set, one for each key".
    /// A report must state that, because another interpretation may have another verdict.
    pub fn read_as(&self) -> String {
        // In most models, each key is an object of its own. The arms that `return` are the models
        // whose operations span keys: all keys form one object, so "one for each key" would be
        // wrong.
        let object = match self.model {
            _ if let Workload::UniqueIds = self.workload => {
                return "a generator of unique IDs".into();
            }
            _ if let Workload::Echo = self.workload => return "an echo service".into(),
            _ if let Workload::Log(_) = self.workload => {
                return "a Kafka-style log, one for each key".into();
            }
            ModelKind::Register => "a register",
            ModelKind::Versioned => "a register whose values come with their version",
            ModelKind::KeyValue => "a text that is put and appended to",
            ModelKind::Etcd => return "etcd's store".into(),
            ModelKind::Set => "a set",
            ModelKind::Counter => "a counter",
            ModelKind::Queue => "a first-in-first-out queue",
            ModelKind::Bag => "a queue without order",
            ModelKind::Stack => "a stack",
            ModelKind::PriorityQueue => "a priority queue, the least first",
            ModelKind::Mutex => "a lock",
            ModelKind::ListAppend => return "transactions on lists that are appended to".into(),
            ModelKind::TxnRegister => return "transactions on registers".into(),
            ModelKind::Bank => return "a bank, with transfers between its accounts".into(),
        };
        if self.is_single_object() { object.into() } else { format!("{object}, one for each key") }
    }

    /// Whether the input named no keys, so that messages should name none either. Importers put the
    /// operations of such an input on one key called "register".
    pub(crate) fn is_single_object(&self) -> bool {
        match self.keys.len() {
            // The history has no operations.
            0 => true,
            1 => matches!(self.keys.get(0), Datum::Text(name) if &**name == "register"),
            _ => false,
        }
    }

    /// The initial value of the registers, if nobody declared one and so it was assumed. A report
    /// shows it, because a wrong assumption can change the verdict.
    pub fn assumed_initial(&self) -> Option<&Datum> {
        // Only for registers does the importer guess, between nil and 0.
        let has_registers =
            self.has_model() && matches!(self.model, ModelKind::Register | ModelKind::TxnRegister);
        (has_registers && self.is_initial_assumed).then(|| self.value(self.initial))
    }

    /// How many operations got no answer, so that it is not known whether they took effect.
    pub fn unanswered(&self) -> usize {
        self.operations.iter().filter(|operation| operation.is_unknown()).count()
    }

    /// The name that the input gave to an interned key.
    pub fn key(&self, key: Key) -> &Datum {
        self.keys.get(key.0)
    }

    /// The content of an interned value.
    pub fn value(&self, value: Value) -> &Datum {
        self.values.get(value.0)
    }

    /// The name that the input gave to an interned process.
    pub fn process(&self, process: Process) -> &Datum {
        self.processes.get(process.0)
    }

    /// A copy with only the operations at the positions `keep`, which must be ascending so that
    /// the copy is sorted too. It has the same tables and model, so its keys and values keep their
    /// numbers. It has no warnings and no watch streams, since those describe the whole run.
    ///
    /// Position `i` of the copy is position `keep[i]` of this history.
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
            skipped: Skipped::default(),
            total: None,
            doubts: Vec::new(),
            workload: Workload::Model,
            final_reads: Vec::new(),
            is_initial_assumed: false,
            time_decimals: self.time_decimals,
        }
    }

    /// The positions of each key's operations, ascending and indexed by the key's number. It is
    /// meaningless for models whose calls span keys.
    pub fn by_key(&self) -> Vec<Vec<u32>> {
        let mut parts = vec![Vec::new(); self.keys.len()];
        for (i, operation) in self.operations.iter().enumerate() {
            parts[operation.key.0 as usize].push(i as u32);
        }
        parts
    }

    /// The positions of each process's operations, in session order and indexed by the process's
    /// number.
    pub fn by_process(&self) -> Vec<Vec<u32>> {
        let mut parts = vec![Vec::new(); self.processes.len()];
        for (i, operation) in self.operations.iter().enumerate() {
            parts[operation.process.0 as usize].push(i as u32);
        }
        parts
    }
}
