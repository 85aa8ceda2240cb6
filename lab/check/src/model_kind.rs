//! The kinds of objects that a history can be about.

/// The kind of object that a history is about. It selects the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ModelKind {
    /// One register for each key: read, write, cas, delete.
    Register,
    /// One register for each key, with a version that counts its writes. Replies have the version
    /// beside the value, as in Jepsen's tests of etcd.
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

/// Whether the operations of this model are transactions. They are judged by isolation levels
/// instead of the levels of single operations.
pub fn is_transactional(model: ModelKind) -> bool {
    matches!(model, ModelKind::ListAppend | ModelKind::TxnRegister | ModelKind::Bank)
}

/// Whether each operation touches only one key. Linearizability can then be judged key by key
/// (locality: Herlihy and Wing 1990, theorem 1). etcd's store is not local, although it is not
/// judged by isolation levels either: all its keys share one revision.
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
