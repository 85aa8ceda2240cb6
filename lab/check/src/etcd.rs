//! The requests, replies and watch events in a recorded history of etcd. Importers produce these
//! types, and the checkers compare them with what a correct store would answer. They are compact,
//! because a history may have millions of operations.
//!
//! etcd numbers its changes. The *revision* is one counter for the whole store, which grows by one
//! with each request that changes a key. A key's *version* counts its writes since it was created.
//! A key may be attached to a *lease*, and is deleted when that lease expires or is revoked. A
//! *watch* streams the changes of a range of keys to a client. Each reply has a *header* with the
//! store's revision at that moment. A *pair* is a key with its value and revisions. A *compaction*
//! discards the revisions below a given one. A *refusal* is a reply with one of etcd's errors: a
//! revision is compacted or in the future, or a lease is missing.
//!
//! Tools differ in how much of a reply they record. So many fields have a value for "not recorded",
//! such as `UNRECORDED` or `None`, and the checkers skip a field that has this value.
//!
//! A range is `[key, end)` as in etcd's API, with [`RangeEnd`] for its three forms. Only fields
//! that the model can check are kept: no cluster IDs, no terms, no Raft indexes. Source: etcd's
//! `rpc.proto` and `kv.proto` (v3), and the operations that its robustness suite records.

use crate::interned::{Key, Time, Value};

/// A request to the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// Read keys.
    Range(Range),
    /// Write a key.
    Put(Put),
    /// Remove keys.
    Delete(DeleteRange),
    /// Run one of two lists of operations, atomically and at one revision.
    Txn(Txn),
    /// Grant a lease.
    LeaseGrant {
        /// The ID of the new lease. If the client left the choice to the server, this is the ID in
        /// the server's reply.
        id: i64,
        /// The time to live in seconds; 0 if it was not recorded.
        ttl: i64,
    },
    /// Revoke a lease: deletes its keys at one revision.
    LeaseRevoke {
        /// The ID of the lease to revoke.
        id: i64,
    },
    /// Restart a lease's time to live. It does not change the revision.
    LeaseKeepAlive {
        /// The ID of the lease to renew.
        id: i64,
    },
    /// Discard old versions of keys. Reads at an earlier revision are refused afterwards.
    Compact {
        /// The oldest revision that can still be read.
        revision: i64,
    },
    /// A request that neither reads keys nor changes anything, such as defragment or status. Only
    /// the revision in its reply's header is checked.
    Other,
}

/// Where a range ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RangeEnd {
    /// The range is its first key alone.
    Single,
    /// The range ends before this key. Keys are ordered by their text, not by their interned
    /// numbers.
    Until(Key),
    /// The range has every key from its first key on.
    Open,
}

/// A read of keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Range {
    /// The first key of the range, which need not exist.
    pub key: Key,
    /// The end of the range, or [`RangeEnd::Single`] to read one key.
    pub end: RangeEnd,
    /// The revision to read at; 0 for the current one.
    pub revision: i64,
    /// The largest number of pairs to return; 0 for no limit.
    pub limit: i64,
    /// Whether the member may answer from its local state, which can be stale.
    pub serializable: bool,
}

/// The limit of a read whose reply has a count, but no recorded pairs.
pub(crate) const COUNT_ONLY: i64 = i64::MIN;

/// A write of a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Put {
    /// The key to create or overwrite.
    pub key: Key,
    /// The key's new value.
    pub value: Value,
    /// The ID of the lease to attach the key to; 0 for none.
    pub lease: i64,
}

/// A removal of keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeleteRange {
    /// The first key of the range, which need not exist.
    pub key: Key,
    /// The end of the range, or [`RangeEnd::Single`] to delete one key.
    pub end: RangeEnd,
}

/// A transaction: an atomic if-then-else.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Txn {
    /// The conditions, which must all be true to choose `then`.
    pub compares: Box<[Compare]>,
    /// The operations to run if every comparison is true.
    pub then: Box<[TxnOp]>,
    /// The operations to run if some comparison is false.
    pub otherwise: Box<[TxnOp]>,
}

impl Txn {
    /// The operations that run if the comparisons have `succeeded`, or if they have not.
    pub(crate) fn branch(&self, succeeded: bool) -> &[TxnOp] {
        if succeeded { &self.then } else { &self.otherwise }
    }
}

/// One comparison of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Compare {
    /// The key whose current state is compared.
    pub key: Key,
    /// The field to compare, and the operand to compare it with.
    pub target: CompareTarget,
    /// The comparison operator, which etcd's API calls `result`.
    pub result: CompareResult,
}

/// The field of a key that is compared, with the operand. If the key is absent, its numbers are 0
/// and any comparison of its value is false.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CompareTarget {
    /// The number of writes since the key was created.
    Version(i64),
    /// The revision that created the key.
    Create(i64),
    /// The revision that last wrote the key.
    Mod(i64),
    /// The key's value.
    Value(Value),
    /// The ID of the key's lease; 0 for none.
    Lease(i64),
}

/// A comparison operator, with the key's field on the left and the operand on the right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CompareResult {
    /// The field equals the operand.
    Equal,
    /// The field differs from the operand.
    NotEqual,
    /// The field is greater than the operand.
    Greater,
    /// The field is less than the operand.
    Less,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TxnOp {
    /// Read keys.
    Range(Range),
    /// Write a key.
    Put(Put),
    /// Remove keys.
    Delete(DeleteRange),
}

/// A key with its value and metadata, as a reply or an event reports it. It is also called a pair.
/// Each of its numbers may be [`UNRECORDED`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyValue {
    /// The key that was found.
    pub key: Key,
    /// The value that was written at revision `modified`.
    pub value: Value,
    /// The revision that created the key.
    pub create: i64,
    /// The revision that last wrote the key.
    pub modified: i64,
    /// The number of writes since the key was created, including the first.
    pub version: i64,
    /// The ID of the key's lease; 0 for none.
    pub lease: i64,
}

/// Stands for a number that the input did not record, and that is therefore not checked. It cannot
/// be 0, which as a lease means "no lease", and as a count "no keys". The revision in a header and
/// a lease's time to live do use 0 for "not recorded", because their real values start at 1.
pub const UNRECORDED: i64 = -1;

/// The store's reply to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reply {
    /// The store's revision in the reply's header; 0 where not recorded.
    pub revision: i64,
    /// The part that depends on the kind of request.
    pub body: ReplyBody,
}

/// The content of a reply without its revision.
///
/// The three refusals are replies, and not failed operations, because they say something about the
/// store's state that can be wrong. For example, `Compacted` claims that a compaction has reached
/// the requested revision.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ReplyBody {
    /// Success without further content, as for a put.
    Nothing,
    /// The result of a read.
    Range(RangeReply),
    /// How many keys were removed, or [`UNRECORDED`].
    Deleted(i64),
    /// A transaction's branch, and the answer of each of its operations.
    Txn {
        /// Whether the compares held; `None` where not recorded.
        succeeded: Option<bool>,
        /// One for each operation of the branch; empty where not recorded.
        replies: Box<[TxnReply]>,
    },
    /// The store refused: "required revision has been compacted".
    Compacted,
    /// The store refused: "required revision is a future revision".
    FutureRevision,
    /// The store refused: the lease is not there (or, for a grant, is there already).
    LeaseRefused,
}

impl ReplyBody {
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, ReplyBody::Compacted | ReplyBody::FutureRevision | ReplyBody::LeaseRefused)
    }
}

/// The keys that a read found.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RangeReply {
    /// The pairs, in key order.
    pub pairs: Box<[KeyValue]>,
    /// The number of keys in the range, or [`UNRECORDED`]. It exceeds the number of pairs if the
    /// request's limit cut them off.
    pub count: i64,
}

/// The answer of one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TxnReply {
    /// The result of a read.
    Range(RangeReply),
    /// A put succeeded.
    Put,
    /// The number of keys that a deletion removed, or [`UNRECORDED`].
    Deleted(i64),
}

/// One recorded watch stream of one client: the request, then the responses in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchStream {
    /// The number of the client that opened the watch, for messages.
    pub client: i64,
    /// The first key of the watched range.
    pub key: Key,
    /// The end of the watched range.
    pub end: RangeEnd,
    /// The revision to start at; 0 is "from now on".
    pub revision: i64,
    /// Whether progress notifications were asked for.
    pub progress: Progress,
    /// Whether events carry the pair before the change.
    pub previous: Previous,
    /// The responses, in the order of their arrival.
    pub responses: Vec<WatchResponse>,
    /// The line of the input, from 1.
    pub line: u32,
}

/// Whether a watch asked for *progress notifications*: responses without events, which say up to
/// which revision all events have been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The request set `progress_notify`.
    Wanted,
    /// The request did not set `progress_notify`.
    NotWanted,
}

/// Whether a watch asked for the pair before each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Previous {
    /// The request set `prev_kv`.
    Wanted,
    /// The request did not set `prev_kv`.
    NotWanted,
}

/// One response of a watch stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchResponse {
    /// The events, in order.
    pub events: Vec<WatchEvent>,
    /// The revision in the header; 0 where not recorded.
    pub revision: i64,
    /// Whether it carries events or notifies of progress.
    pub kind: ResponseKind,
    /// The time at which the client received it.
    pub time: Time,
    /// An error that ended the stream, or empty.
    pub error: Box<str>,
}

/// What a watch response is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseKind {
    /// It reports changes of keys.
    Events,
    /// It has no events, but promises that all events up to its revision have been sent.
    Progress,
}

/// One change that a watch reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// The key that changed.
    pub key: Key,
    /// The key's new value, or its deletion.
    pub change: Change,
    /// The revision of the change. The changes of one request share a revision.
    pub revision: i64,
    /// Whether this change created the key; `None` if that was not recorded.
    pub created: Option<bool>,
    /// The key's pair before the change. It is `None` if that was not requested or not recorded,
    /// and `Some(None)` if the event said that there was none.
    pub previous: Option<Option<KeyValue>>,
}

/// A put or a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The key was written with this value.
    Put(Value),
    /// The key was deleted, by a request or with its lease.
    Delete,
}
