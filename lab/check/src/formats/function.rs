//! The names of operations: Jepsen's, and the spellings of other tools.

use crate::history::ModelKind;

/// What an operation does, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub(super) enum Function {
    Read,
    Write,
    Cas,
    Delete,
    Append,
    Add,
    Remove,
    Generate,
    Increment,
    Decrement,
    Enqueue,
    Dequeue,
    Drain,
    Push,
    Pop,
    Insert,
    TakeMin,
    Acquire,
    Release,
    Transfer,
    Txn,
    Etcd,
    Echo,
    Send,
    Assign,
    Subscribe,
    /// An operation that has no effect on the verdict and is skipped.
    Ignore,
}

use Function::*;

/// Every name; the first of each function is the one that messages use.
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
    (Ignore, "crash"),
    (Ignore, "debug-topic-partitions"),
    // Spellings that only differ in the mark between words.
    (Read, "final_read"),
    (Cas, "compare_and_set"),
    (Cas, "compare_and_swap"),
    (TakeMin, "delete_min"),
    (TakeMin, "extract_min"),
    (TakeMin, "remove_min"),
];

impl Function {
    /// The function of that name, in capitals or not.
    fn by_name(name: &str) -> Option<Function> {
        let same = |known: &&(Function, &str)| known.1.eq_ignore_ascii_case(name);
        NAMES.iter().find(same).map(|(function, _)| *function).filter(|function| *function != Etcd)
    }

    /// Its name in messages.
    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(function, _)| *function == self).map_or("", |(_, name)| name)
    }

    /// All names that are known, for messages.
    const KNOWN: &'static str = "read, write, cas, delete, append, add, remove, generate, increment, decrement, enqueue, dequeue, \
         drain, push, pop, insert, delete-min, acquire, release, transfer, txn, send, poll, assign, subscribe, echo or ignore";

    /// Whether its call contains at most a key, and no value.
    pub(super) fn asks(self) -> bool {
        matches!(self, Read | Generate | Dequeue | Drain | Pop | TakeMin | Acquire | Release)
    }

    /// The operations on a log; `poll` is a name of `Dequeue`.
    pub(super) const OF_LOG: &'static [Function] = &[Send, Dequeue, Assign, Subscribe, Txn];

    /// What a model's operations are. Reads are possible everywhere.
    pub(super) fn of(model: ModelKind) -> &'static [Function] {
        match model {
            ModelKind::Register => &[Read, Write, Cas, Delete],
            ModelKind::Versioned => &[Read, Write, Cas, Delete],
            ModelKind::KeyValue => &[Read, Write, Cas, Delete, Append],
            ModelKind::Etcd => &[Etcd],
            ModelKind::Set => &[Read, Add, Remove, Generate],
            ModelKind::Counter => &[Read, Increment, Decrement, Add],
            ModelKind::Queue | ModelKind::Bag => &[Read, Enqueue, Dequeue, Drain],
            ModelKind::Stack => &[Read, Push, Pop, Enqueue, Dequeue, Drain],
            ModelKind::PriorityQueue => {
                &[Read, Insert, TakeMin, Enqueue, Dequeue, Drain, Add, Push, Pop]
            }
            ModelKind::Mutex => &[Read, Acquire, Release],
            ModelKind::ListAppend => &[Read, Write, Append, Txn],
            ModelKind::TxnRegister => &[Read, Write, Append, Txn],
            ModelKind::Bank => &[Read, Transfer],
        }
    }
}

/// The user's names for operations, each with the known operation that it stands for.
#[derive(Clone, Debug, Default)]
pub struct Mapping {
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
        let bare = |name: &str| name.trim().trim_start_matches(':').to_string();
        let function =
            Function::by_name(&bare(operation)).ok_or_else(|| MappingError(operation.into()))?;
        self.names.insert(0, (bare(name), function));
        Ok(())
    }

    fn mapped(&self, name: &str) -> Option<Function> {
        self.names
            .iter()
            .find(|(own, _)| own.eq_ignore_ascii_case(name))
            .map(|(_, function)| *function)
    }

    /// The function of an operation, if the name is the user's or a known one.
    pub(super) fn lookup(&self, name: &str) -> Option<Function> {
        self.mapped(name).or_else(|| Function::by_name(name))
    }

    /// The function of an operation; the error says what was expected.
    pub(super) fn function(&self, name: &str) -> Result<Function, String> {
        self.lookup(name).ok_or_else(|| {
            format!(
                "a known function instead of {name:?}; if it is your name for one (such as :read, :write or :cas), \
                 pass --map {name}=FUNCTION. Known functions: {}",
                Function::KNOWN
            )
        })
    }

    /// The known name for an access of a transaction.
    pub(super) fn access<'a>(&self, name: &'a str) -> &'a str {
        self.mapped(name).map_or(name, |function| function.name())
    }
}
