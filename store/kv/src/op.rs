//! The store's operations and their replies.
//!
//! An [`Op`] is a request that changes something: its [`Wire`](synod_core::Wire) encoding (in
//! `op_wire`) is the payload of a command. A [`RangeRequest`] reads, and goes through the log only
//! as a part of a transaction. The fields are those of etcd's messages of the same names; numbers
//! that a client may send as negative stay signed.
//!
//! The server calls the stateless checks in [`crate::validate`] before it proposes an operation.

use std::sync::Arc;

use bytes::Bytes;

use crate::auth::{AuthOp, Caller};
use crate::error::OpError;
use crate::holes::Holes;
use crate::quota::QuotaLimits;
use crate::record::KvList;
use crate::view::View;

/// A lease may live at most this many seconds.
pub const LEASE_TTL_MAX: i64 = 9_000_000_000;

/// Transactions may be nested this deep; a deeper one is refused as having too many operations.
pub const TXN_DEPTH_MAX: usize = 128;

/// Compares and operations that one level of a transaction may have, by default.
pub const TXN_OPS_MAX: usize = 128;

/// The sort order of a range's results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// As stored: ascending by key, or ascending by the target if that is not the key.
    #[default]
    None,
    /// Ascending.
    Ascend,
    /// Descending.
    Descend,
}

/// The field by which a range's results are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// The key's bytes.
    #[default]
    Key,
    /// How often the key was put since it was created.
    Version,
    /// The revision that created the key.
    Create,
    /// The revision that changed it last.
    Mod,
    /// The value's bytes.
    Value,
}

/// The parts of a range that the client wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Content {
    /// Keys and values.
    #[default]
    Full,
    /// Keys with their revisions and leases, without values.
    KeysOnly,
    /// Only the number of keys.
    CountOnly,
}

/// A read of one key or of an interval of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeRequest {
    /// The key, or the first key of the interval.
    pub key: Bytes,
    /// Empty: one key. One zero byte: no upper end. Otherwise the first key after the interval.
    pub range_end: Bytes,
    /// The maximum number of results; zero or less: no limit.
    pub limit: i64,
    /// The revision to read at; zero or less: the current one.
    pub revision: i64,
    /// The order of the results.
    pub sort_order: SortOrder,
    /// The field that is compared.
    pub sort_target: SortTarget,
    /// The parts to return.
    pub content: Content,
    /// Only keys changed at or after this revision; zero: no bound.
    pub min_mod_revision: i64,
    /// Only keys changed at or before this revision; zero: no bound.
    pub max_mod_revision: i64,
    /// Only keys created at or after this revision; zero: no bound.
    pub min_create_revision: i64,
    /// Only keys created at or before this revision; zero: no bound.
    pub max_create_revision: i64,
    /// Whether a stale answer is allowed. The store ignores it; the server uses it to decide
    /// whether a transaction needs a read barrier.
    pub serializable: bool,
}

/// The options of a put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PutFlags {
    /// Return the previous pair.
    pub prev_kv: bool,
    /// Keep the current value; the key must exist.
    pub ignore_value: bool,
    /// Keep the current lease; the key must exist.
    pub ignore_lease: bool,
}

/// Sets a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The lease; zero: none, and a previous lease is detached.
    pub lease: i64,
    /// The options.
    pub flags: PutFlags,
}

/// Deletes a key or an interval of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRange {
    /// The key, or the first key of the interval.
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`].
    pub range_end: Bytes,
    /// Return the previous pairs.
    pub prev_kv: bool,
}

/// The relation that a compare requires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompareResult {
    /// Stored = given.
    #[default]
    Equal,
    /// Stored > given.
    Greater,
    /// Stored < given.
    Less,
    /// Stored ≠ given.
    NotEqual,
    /// A relation that this release does not know (proto3 enums are open). As in etcd, it always
    /// holds, except for the value of a missing key.
    Unknown,
}

/// The compared field, with the given value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompareTarget {
    /// The key's version; 0 where it does not exist.
    Version(i64),
    /// The revision that created the key; 0 where it does not exist.
    Create(i64),
    /// The revision that changed the key last; 0 where it does not exist.
    Mod(i64),
    /// The key's value. A key that does not exist has none, and every compare of it fails.
    Value(Bytes),
    /// The key's lease; 0 if it has none, or does not exist.
    Lease(i64),
}

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The key, or the first key of the interval.
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`]; every key of the interval must satisfy the compare.
    pub range_end: Bytes,
    /// The relation.
    pub result: CompareResult,
    /// The compared field and value.
    pub target: CompareTarget,
}

/// One step of a transaction's branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOp {
    /// A read; sees the transaction's earlier writes, unless it names a revision.
    Range(RangeRequest),
    /// A write.
    Put(Put),
    /// A deletion.
    DeleteRange(DeleteRange),
    /// A nested transaction; its compares see the state before the outermost one.
    Txn(Txn),
    /// A request without content: refused with "key not found", as in etcd.
    Empty,
}

/// Runs `success` if all compares hold, otherwise `failure`; atomically, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// The conditions.
    pub compare: Vec<Compare>,
    /// The operations if all conditions hold.
    pub success: Vec<TxnOp>,
    /// The operations otherwise.
    pub failure: Vec<TxnOp>,
}

/// The kinds of alarms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AlarmKind {
    /// The store's quota is exceeded, or the member's disk is nearly full.
    NoSpace,
    /// The member's data differ from the others'.
    Corrupt,
}

/// An active alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// The member that raised it.
    pub member: u64,
    /// Its kind.
    pub kind: AlarmKind,
}

/// What to do with alarms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmAction {
    /// Raises an alarm.
    Activate(Alarm),
    /// Clears an alarm; an inactive one is not an error.
    Deactivate(Alarm),
}

pub use synod_core::MemberAttributes;

/// A request that goes through the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// See [`Put`].
    Put(Put),
    /// See [`DeleteRange`].
    DeleteRange(DeleteRange),
    /// See [`Txn`].
    Txn(Txn),
    /// Compacts the history below a revision.
    Compact {
        /// The lowest revision that stays readable.
        revision: i64,
    },
    /// Creates a lease.
    LeaseGrant {
        /// The lease's ID, chosen by the proposer; never 0.
        id: i64,
        /// The time to live in seconds, with the minimum already applied by the proposer.
        ttl: i64,
    },
    /// Revokes a lease and deletes its keys.
    LeaseRevoke {
        /// The lease.
        id: i64,
    },
    /// Stores the remaining time of leases, so that a new leader need not renew them in full.
    LeaseCheckpoint {
        /// Leases and their remaining seconds; 0 renews the lease, and removes an earlier
        /// checkpoint. Unknown leases are skipped.
        remaining: Vec<(i64, i64)>,
    },
    /// Raises or clears an alarm.
    Alarm(AlarmAction),
    /// Publishes a member's name and addresses.
    MemberPublish {
        /// The member.
        node: u64,
        /// Its attributes.
        attributes: MemberAttributes,
    },
    /// Removes the attributes and alarms of a removed member.
    MemberForget {
        /// The member.
        node: u64,
    },
    /// Sets the quota. It is replicated, because members with different quotas would apply
    /// different writes; the leader proposes its own setting if it differs.
    SetQuota {
        /// The quota in bytes; 0: none.
        bytes: u64,
    },
    /// Raises the revision and compacts there, after a recovery that may have lost revisions which
    /// clients have seen. Only a new or recovered cluster proposes it, before it serves anybody, so
    /// it needs no feature level.
    SkipRevisions {
        /// The operation has no effect at or above this revision. Each founder may propose it, and
        /// only the first proposal counts.
        if_below: i64,
        /// The new revision.
        to: i64,
    },
    /// Sets or removes the quota of a prefix.
    PrefixQuota {
        /// The prefix.
        prefix: Bytes,
        /// Its limits; [`QuotaLimits::NONE`] removes the quota.
        limits: QuotaLimits,
    },
    /// A request that is applied once, however often it is ordered.
    Once(Box<Once>),
    /// Changes users and roles.
    Auth(AuthOp),
    /// An operation with its user's name. Every client's operation is wrapped so while
    /// authentication is enabled. No cryptographic signature is involved.
    Signed(Box<Signed>),
}

/// Who may request an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Clients, also in an exactly-once request.
    Clients,
    /// Administrators of users, roles and quotas.
    Administrators,
    /// Members, for their own purposes. Such an operation needs no user name.
    Members,
    /// The operation only wraps another one, which decides.
    Wrapped,
}

impl Op {
    pub(crate) fn source(&self) -> Source {
        match self {
            Op::Put(_)
            | Op::DeleteRange(_)
            | Op::Txn(_)
            | Op::Compact { .. }
            | Op::LeaseGrant { .. }
            | Op::LeaseRevoke { .. } => Source::Clients,
            Op::Auth(_) | Op::PrefixQuota { .. } => Source::Administrators,
            Op::LeaseCheckpoint { .. }
            | Op::Alarm(_)
            | Op::MemberPublish { .. }
            | Op::MemberForget { .. }
            | Op::SetQuota { .. }
            | Op::SkipRevisions { .. } => Source::Members,
            Op::Once(_) | Op::Signed(_) => Source::Wrapped,
        }
    }
}

/// An operation with its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// The caller.
    pub caller: Caller,
    /// The operation; neither [`Signed`] itself nor [`Op::Once`].
    pub op: Op,
}

/// A client that trusts no single replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u128);

/// A request that is applied once, however often it is ordered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Once {
    /// The client.
    pub client: ClientId,
    /// The client's number for the request, from 1 on.
    pub number: u64,
    /// The request.
    pub request: ClientRequest,
}

/// What an exactly-once request asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientRequest {
    /// An operation that every client may request: a put, a deletion, a transaction (also a
    /// read-only one), a compaction, the grant or revocation of a lease.
    Op(Op),
    /// Reads the replicated part of a lease.
    Lease(i64),
    /// Lists the leases.
    Leases,
}

impl ClientRequest {
    /// Whether clients may request this operation: some are reserved for the members themselves.
    #[must_use]
    pub fn is_a_clients(&self) -> bool {
        match self {
            ClientRequest::Op(op) => op.source() == Source::Clients,
            ClientRequest::Lease(_) | ClientRequest::Leases => true,
        }
    }
}

/// The result of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeReply {
    /// The store's revision at the time of the read (in a transaction: with its own writes so far).
    pub revision: i64,
    /// The pairs, encoded as field 2 of a RangeResponse.
    pub kvs: KvList,
    /// Whether the limit excluded pairs that pass the filters.
    pub more: bool,
    /// The number of keys in the interval, before filters and limit.
    pub count: i64,
}

/// The result of a put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutReply {
    /// The revision of the write.
    pub revision: i64,
    /// The encoded previous pair, if requested and there was one.
    pub prev_kv: Option<Bytes>,
    /// What `prev_kv` lacks until the reply is [read](OpReply::read).
    pub holes: Holes,
}

/// The result of a deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteReply {
    /// The revision of the deletion; the store's revision if nothing was deleted.
    pub revision: i64,
    /// The number of deleted keys.
    pub deleted: i64,
    /// The previous pairs, if requested, encoded as field 3 of a DeleteRangeResponse.
    pub prev_kvs: KvList,
}

/// The result of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnReply {
    /// The revision of its writes; the store's revision if there were none.
    pub revision: i64,
    /// Whether the compares held.
    pub succeeded: bool,
    /// One result for each operation of the branch that ran.
    pub responses: Vec<TxnOpReply>,
}

/// The result of one operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOpReply {
    /// The result of a range.
    Range(RangeReply),
    /// The result of a put.
    Put(PutReply),
    /// The result of a deletion.
    DeleteRange(DeleteReply),
    /// The result of a nested transaction. Its `revision` is unused: etcd leaves that header empty.
    Txn(TxnReply),
    /// A deferred read of many keys; only from a store with
    /// [`Store::put_off_reads`](crate::Store::put_off_reads).
    Unread(Unread),
}

/// The result of an [`Op`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpReply {
    /// No client waits for the reply, so there is none.
    Silent,
    /// The result of [`Op::Put`].
    Put(PutReply),
    /// The result of [`Op::DeleteRange`].
    DeleteRange(DeleteReply),
    /// The result of [`Op::Txn`].
    Txn(TxnReply),
    /// The result of [`Op::Compact`].
    Compact,
    /// The result of [`Op::LeaseGrant`].
    LeaseGrant {
        /// The lease's ID.
        id: i64,
        /// The granted time to live in seconds.
        ttl: i64,
    },
    /// The result of [`Op::LeaseRevoke`].
    LeaseRevoke,
    /// The result of [`Op::LeaseCheckpoint`].
    LeaseCheckpoint,
    /// The result of [`Op::Alarm`]: the alarms that this request changed, as in etcd.
    Alarm(Vec<Alarm>),
    /// The result of [`Op::MemberPublish`], [`Op::MemberForget`], [`Op::SetQuota`],
    /// [`Op::SkipRevisions`], [`Op::PrefixQuota`] and [`Op::Auth`].
    Done,
    /// The result of [`ClientRequest::Lease`]: the granted seconds and the keys; `None` if it does
    /// not exist.
    Lease(Option<(i64, Vec<Bytes>)>),
    /// The result of [`ClientRequest::Leases`]: by ascending id.
    Leases(Vec<i64>),
}

/// The machine's reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The store's revision after the command, for the response header.
    pub revision: i64,
    /// The result or the error.
    pub result: Result<OpReply, OpError>,
}

/// A deferred read of a transaction: the request, and the state at that point.
#[derive(Clone, Debug)]
pub struct Unread {
    pub(crate) view: Arc<View>,
    pub(crate) request: RangeRequest,
    /// The revision to read at.
    pub(crate) revision: i64,
    /// The revision for the response header.
    pub(crate) now: i64,
}
