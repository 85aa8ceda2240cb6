//! The functions of operations: the `read` of `:f :read`.
//!
//! Tools have different names for one function, such as `read`, `get` and `r`. This file has the
//! built-in names, and the [`Mapping`] with which a user adds more. An unknown name is an error,
//! because skipping its operations could change the verdict.

use super::form::{Form, Malformed};
use crate::history::ModelKind;

/// What an operation does. There may be at most 32 functions, because `super::survey` records
/// which of them occur in a history as the bits of a `u32`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub(super) enum Function {
    Read,
    Write,
    /// Compare-and-set.
    Cas,
    Delete,
    Append,
    /// Adds to a set, a counter or a priority queue, depending on the model.
    Add,
    Remove,
    /// Requests a unique ID.
    Generate,
    Increment,
    Decrement,
    Enqueue,
    /// Takes one element from a queue, or polls a Kafka-style log.
    Dequeue,
    /// Takes elements from a queue until it is empty.
    Drain,
    Push,
    Pop,
    Insert,
    /// Takes the least element from a priority queue.
    TakeMin,
    Acquire,
    Release,
    Transfer,
    Txn,
    /// A request to etcd's store. Such an operation has the field `request` instead of `f`, so no
    /// input can name this function. It exists so that an error can say what the etcd model takes.
    Etcd,
    /// Asks a service to return the value that it is sent.
    Echo,
    /// Appends a message to a Kafka-style log.
    Send,
    /// Chooses the logs that a process polls.
    Assign,
    /// Like `Assign`, but the server distributes the logs among its subscribers.
    Subscribe,
    /// An operation that has no effect on the verdict and is skipped.
    Ignore,
}

use Function::*;

/// The built-in names. Messages use the first name of each function.
const NAMES: [(Function, &str); 62] = [
    (Read, "read"),
    (Read, "r"),
    (Read, "get"),
    (Read, "final-read"),
    (Read, "read-init"),
    (Write, "write"),
    (Write, "w"),
    (Write, "put"),
    (Write, "set"),
    (Cas, "cas"),
    (Cas, "compare-and-set"),
    (Cas, "compare-and-swap"),
    (Delete, "delete"),
    (Delete, "del"),
    (Append, "append"),
    (Add, "add"),
    // Maelstrom's broadcast test is checked as a set, to which each message is added.
    (Add, "broadcast"),
    (Remove, "remove"),
    (Generate, "generate"),
    (Increment, "increment"),
    (Increment, "inc"),
    (Increment, "incr"),
    (Decrement, "decrement"),
    (Decrement, "dec"),
    (Decrement, "decr"),
    (Enqueue, "enqueue"),
    (Enqueue, "enq"),
    (Enqueue, "offer"),
    (Dequeue, "dequeue"),
    (Dequeue, "deq"),
    (Dequeue, "poll"),
    (Drain, "drain"),
    (Push, "push"),
    (Pop, "pop"),
    (Insert, "insert"),
    (TakeMin, "delete-min"),
    (TakeMin, "deletemin"),
    (TakeMin, "extract-min"),
    (TakeMin, "remove-min"),
    (TakeMin, "pop-min"),
    (TakeMin, "take-min"),
    (Acquire, "acquire"),
    (Acquire, "lock"),
    (Release, "release"),
    (Release, "unlock"),
    (Transfer, "transfer"),
    (Txn, "txn"),
    (Txn, "transaction"),
    (Etcd, "request"),
    (Echo, "echo"),
    (Send, "send"),
    (Assign, "assign"),
    (Subscribe, "subscribe"),
    (Ignore, "ignore"),
    // Jepsen's Kafka test uses these two to restart a client and to collect diagnostics.
    (Ignore, "crash"),
    (Ignore, "debug-topic-partitions"),
    // Some of the names above, with underscores for their dashes.
    (Read, "final_read"),
    (Cas, "compare_and_set"),
    (Cas, "compare_and_swap"),
    (TakeMin, "delete_min"),
    (TakeMin, "extract_min"),
    (TakeMin, "remove_min"),
];

impl Function {
    /// The list of functions that messages offer to the user.
    const KNOWN: &'static str = "read, write, cas, delete, append, add, remove, generate, \
        increment, decrement, enqueue, dequeue, drain, push, pop, insert, delete-min, acquire, \
        release, transfer, txn, send, poll, assign, subscribe, echo or ignore";

    /// The function with this built-in name, in upper or lower case.
    fn by_name(name: &str) -> Option<Function> {
        match NAMES.iter().find(|(_, known)| known.eq_ignore_ascii_case(name))? {
            // The name "request" is only for messages.
            (Etcd, _) => None,
            (function, _) => Some(*function),
        }
    }

    /// The name that messages use. Every function is in `NAMES`, so it is never empty.
    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(function, _)| *function == self).map_or("", |(_, name)| name)
    }

    /// Whether a call passes nothing but a key. If such an operation has a value, that is its
    /// result: the 3 of `read 3` was returned, while the 3 of `write 3` was passed.
    pub(super) fn has_no_argument(self) -> bool {
        matches!(self, Read | Generate | Dequeue | Drain | Pop | TakeMin | Acquire | Release)
    }

    /// Whether a successful call returns data, which its completion has as its value.
    pub(super) fn is_read(self) -> bool {
        self.has_no_argument() && !matches!(self, Acquire | Release)
    }

    /// Whether an operation is refused if its line has no value. This is not the opposite of
    /// `has_no_argument`: an increment, for example, may have an amount, and adds 1 without one.
    pub(super) fn requires_value(self) -> bool {
        matches!(
            self,
            Write | Cas | Append | Add | Remove | Enqueue | Push | Insert | Transfer | Txn | Send
        )
    }

    /// The functions of a Kafka-style log; `poll` is a name of `Dequeue`. A log is not a
    /// `ModelKind`, so `of_model` cannot list them.
    pub(super) const OF_LOG: &'static [Function] = &[Send, Dequeue, Assign, Subscribe, Txn];

    /// The functions that a model has, in the order in which messages list them. Some lists have
    /// several functions for one operation, because histories differ in what they call it: a
    /// stack's `push` may be recorded as `enqueue`, and a counter's `increment` as `add`.
    pub(super) fn of_model(model: ModelKind) -> &'static [Function] {
        match model {
            ModelKind::Register => &[Read, Write, Cas, Delete],
            ModelKind::Versioned => &[Read, Write, Cas, Delete],
            ModelKind::KeyValue => &[Read, Write, Cas, Delete, Append],
            ModelKind::Etcd => &[Etcd],
            // Issuing a unique ID is checked as adding a new element to a set.
            ModelKind::Set => &[Read, Add, Remove, Generate],
            ModelKind::Counter => &[Read, Increment, Decrement, Add],
            // A read looks into a container without taking anything out.
            ModelKind::Queue | ModelKind::Bag => &[Read, Enqueue, Dequeue, Drain],
            ModelKind::Stack => &[Read, Push, Pop, Enqueue, Dequeue, Drain],
            ModelKind::PriorityQueue => {
                &[Read, Insert, TakeMin, Enqueue, Dequeue, Drain, Add, Push, Pop]
            }
            // A read of a lock is accepted, but its result is not checked.
            ModelKind::Mutex => &[Read, Acquire, Release],
            // Transactions may mix lists and registers, so both models accept writes and appends.
            ModelKind::ListAppend => &[Read, Write, Append, Txn],
            ModelKind::TxnRegister => &[Read, Write, Append, Txn],
            ModelKind::Bank => &[Read, Transfer],
        }
    }
}

/// The user's names for operations, each with the known operation that it stands for.
#[derive(Clone, Debug, Default)]
pub struct Mapping {
    /// Newest first, so that a later mapping of a name overrides an earlier one.
    names: Vec<(String, Function)>,
}

/// The target of a mapping is not a known operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a known operation; use {known}", known = Function::KNOWN)]
pub struct MappingError(String);

impl Mapping {
    /// Reads the operation `name` as `operation`, or skips it if that is `ignore`. Case and a
    /// leading colon do not matter. A mapped name takes precedence over a built-in one.
    pub fn insert(&mut self, name: &str, operation: &str) -> Result<(), MappingError> {
        let Some(function) = Function::by_name(bare(operation)) else {
            return Err(MappingError(operation.into()));
        };
        self.names.insert(0, (bare(name).to_string(), function));
        Ok(())
    }

    /// The function that the user has declared for a name.
    fn declared(&self, name: &str) -> Option<Function> {
        let (_, function) = self.names.iter().find(|(own, _)| own.eq_ignore_ascii_case(name))?;
        Some(*function)
    }

    /// The function for a name of the user's, or else for a built-in name.
    pub(super) fn lookup(&self, name: &str) -> Option<Function> {
        self.declared(name).or_else(|| Function::by_name(name))
    }

    /// Like [`Mapping::lookup`], with an error that says what was expected.
    pub(super) fn function(&self, name: &str) -> Result<Function, String> {
        self.lookup(name).ok_or_else(|| {
            format!(
                "a known function instead of {name:?}; if it is your name for one (such as :read, \
                 :write or :cas), pass --map {name}=FUNCTION. Known functions: {}",
                Function::KNOWN
            )
        })
    }

    /// The function that the field `f` of an operation names.
    pub(super) fn function_in(&self, f: &Form<'_>) -> Result<Function, Malformed> {
        let Some(name) = f.name() else {
            return Err(f.expected("the name of a function (read, write, cas, ..)"));
        };
        self.function(name).map_err(|expected| f.expected(expected))
    }

    /// Translates the user's name for a step of a transaction, such as the `r` of `[:r x 1]`. With
    /// `--map load=read`, "load" becomes "read". A name that the user has not declared is returned
    /// as it is, and the caller decides whether that names a read, a write or an append.
    pub(super) fn access_name<'a>(&self, name: &'a str) -> &'a str {
        self.declared(name).map_or(name, |function| function.name())
    }
}

/// A name without the colon of an EDN keyword. A user may copy `:read` from a history, but the
/// parser delivers that name as `read`.
fn bare(name: &str) -> &str {
    name.trim().trim_start_matches(':')
}
