//! The requests of simulated clients, their conversion to the store's operations, and the replies.
//! Every written value is unique.

use bytes::Bytes;
use synod_core::Wire;
use synod_kv::OpError;
use synod_kv::op::{
    Compare, CompareResult, CompareTarget, DeleteRange, Op, OpReply, Put, RangeReply, RangeRequest,
    Reply, Txn, TxnOp, TxnOpReply,
};
use synod_kv::quota::QuotaLimits;
use synod_kv::record::KeyValue;

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Reads a key; does not go through the log.
    Get {
        /// The key.
        key: u64,
    },
    /// Reads the next key of a list of all keys; does not go through the log.
    Page {
        /// The key of the previous page; `None` for the first page.
        after: Option<u64>,
        /// The revision of the list.
        revision: i64,
    },
    /// Writes a unique value.
    Put {
        /// The key.
        key: u64,
        /// The value.
        value: u64,
        /// The lease; 0: none.
        lease: i64,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: u64,
    },
    /// Compares and swaps: writes if the key has the expected value, otherwise reads it.
    Swap {
        /// The key.
        key: u64,
        /// The expected value.
        expected: u64,
        /// The new value.
        value: u64,
    },
    /// Writes two keys in one transaction.
    Both {
        /// The first.
        first: u64,
        /// The second.
        second: u64,
        /// The value of the first key; the second gets the next number.
        value: u64,
    },
    /// Reads a key at an old revision and writes it, in one transaction: if the revision is
    /// compacted, neither happens.
    Look {
        /// The key.
        key: u64,
        /// The revision to read.
        revision: i64,
        /// The new value.
        value: u64,
    },
    /// Compacts the history.
    Compact {
        /// The lowest revision that stays readable.
        revision: i64,
    },
    /// Grants a lease.
    Grant {
        /// Its ID.
        id: i64,
        /// Its time to live in seconds.
        ttl: i64,
    },
    /// Revokes a lease.
    Revoke {
        /// The lease.
        id: i64,
    },
    /// Deletes a range of keys.
    Sweep {
        /// The first.
        first: u64,
        /// The end, exclusive.
        end: u64,
    },
    /// Sets or removes a quota.
    Quota {
        /// The key whose name is the prefix.
        prefix: u64,
        /// Its limits.
        limits: QuotaLimits,
    },
    /// Renews a lease: done by the leader alone, without the log.
    KeepAlive {
        /// The lease.
        id: i64,
    },
}

/// Keys from this one on are written and deleted, and never read.
pub const SCRAP_KEYS: u64 = 1000;

/// The store's key for a number.
#[must_use]
pub fn key_name(key: u64) -> Bytes {
    Bytes::from(format!("k{key}"))
}

/// The end of a list: the first name after all keys.
pub(super) const LIST_END: &str = "l";

/// The first name that a page can have.
pub(super) fn page_start(after: Option<u64>) -> String {
    after.map_or("k".to_owned(), |key| format!("k{key}\0"))
}

fn value_name(value: u64) -> Bytes {
    Bytes::from(value.to_string())
}

/// Parses a decimal number, and ignores any padding after a space.
fn number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text.split(|byte| *byte == b' ').next()?).ok()?.parse().ok()
}

/// The number of a store's key.
#[must_use]
pub fn key_number(name: &[u8]) -> Option<u64> {
    number(name.strip_prefix(b"k")?)
}

impl Ask {
    /// The store's operation; `None` for requests that do not go through the log.
    #[must_use]
    pub fn op(self) -> Option<Op> {
        let put = |key, value, lease| Put {
            key: key_name(key),
            value: value_name(value),
            lease,
            ..Put::default()
        };
        Some(match self {
            Ask::Get { .. } | Ask::Page { .. } | Ask::KeepAlive { .. } => return None,
            Ask::Put { key, value, lease } => Op::Put(put(key, value, lease)),
            Ask::Delete { key } => {
                Op::DeleteRange(DeleteRange { key: key_name(key), ..DeleteRange::default() })
            }
            Ask::Swap { key, expected, value } => Op::Txn(Txn {
                compare: vec![Compare {
                    key: key_name(key),
                    range_end: Bytes::new(),
                    result: CompareResult::Equal,
                    target: CompareTarget::Value(value_name(expected)),
                }],
                success: vec![TxnOp::Put(put(key, value, 0))],
                failure: vec![TxnOp::Range(RangeRequest {
                    key: key_name(key),
                    ..RangeRequest::default()
                })],
            }),
            Ask::Both { first, second, value } => Op::Txn(Txn {
                compare: Vec::new(),
                success: vec![
                    TxnOp::Put(put(first, value, 0)),
                    TxnOp::Put(put(second, value + 1, 0)),
                ],
                failure: Vec::new(),
            }),
            Ask::Look { key, revision, value } => Op::Txn(Txn {
                compare: Vec::new(),
                success: vec![
                    TxnOp::Range(RangeRequest {
                        key: key_name(key),
                        revision,
                        ..RangeRequest::default()
                    }),
                    TxnOp::Put(put(key, value, 0)),
                ],
                failure: Vec::new(),
            }),
            Ask::Sweep { first, end } => Op::DeleteRange(DeleteRange {
                key: key_name(first),
                range_end: key_name(end),
                ..DeleteRange::default()
            }),
            Ask::Compact { revision } => Op::Compact { revision },
            Ask::Quota { prefix, limits } => Op::PrefixQuota { prefix: key_name(prefix), limits },
            Ask::Grant { id, ttl } => Op::LeaseGrant { id, ttl },
            Ask::Revoke { id } => Op::LeaseRevoke { id },
        })
    }

    /// The corresponding request for plain registers.
    #[must_use]
    pub fn as_register(self, value: u64) -> Ask {
        match self {
            Ask::Get { .. } | Ask::Delete { .. } => self,
            Ask::Put { key, value, .. } => Ask::Put { key, value, lease: 0 },
            Ask::Swap { key, .. } | Ask::Both { first: key, .. } | Ask::Look { key, .. } => {
                Ask::Put { key, value, lease: 0 }
            }
            Ask::Sweep { first: key, .. } => Ask::Delete { key },
            Ask::Quota { .. }
            | Ask::Page { .. }
            | Ask::Compact { .. }
            | Ask::Grant { .. }
            | Ask::Revoke { .. }
            | Ask::KeepAlive { .. } => Ask::Get { key: 0 },
        }
    }

    /// The corresponding request without a total order. The checker finds the write that a read
    /// returned by its value, and a deletion has none. So only keys that are never read are
    /// deleted, on which the replicas must still converge.
    #[must_use]
    pub fn as_causal(self, value: u64) -> Ask {
        let scrap = |key| SCRAP_KEYS + key;
        match self {
            Ask::Get { .. } | Ask::Both { .. } | Ask::Compact { .. } => self,
            Ask::Put { key, value, .. } => Ask::Put { key, value, lease: 0 },
            Ask::Swap { key, .. } | Ask::Look { key, .. } => {
                Ask::Put { key: scrap(key), value, lease: 0 }
            }
            Ask::Page { .. } => Ask::Get { key: 0 },
            Ask::Delete { key } => Ask::Delete { key: scrap(key) },
            Ask::Grant { .. } | Ask::Sweep { .. } => Ask::Sweep { first: scrap(0), end: scrap(4) },
            Ask::Quota { .. } | Ask::Revoke { .. } | Ask::KeepAlive { .. } => {
                Ask::Delete { key: scrap(0) }
            }
        }
    }

    /// The payload of the command.
    #[must_use]
    pub fn payload(self) -> Bytes {
        self.op().map(|op| op.to_bytes()).unwrap_or_default()
    }
}

/// A key's value and metadata, as a client sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The value.
    pub value: u64,
    /// The revision that created it.
    pub create: i64,
    /// The revision that changed it last.
    pub modified: i64,
    /// How often it was put since its creation.
    pub version: i64,
    /// Its lease.
    pub lease: i64,
}

impl Pair {
    /// Decodes a pair of the store.
    #[must_use]
    pub fn parse(encoded: &[u8]) -> Option<(u64, Pair)> {
        let pair = KeyValue::parse(encoded)?;
        let KeyValue { create, modified, version, lease, .. } = pair;
        Some((
            key_number(pair.key)?,
            Pair { value: number(pair.value)?, create, modified, version, lease },
        ))
    }
}

/// A reply of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Said {
    /// The store's revision.
    pub revision: i64,
    /// The result.
    pub answer: Answer,
}

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Success without a value.
    Done,
    /// The value of a key.
    Read(Option<Pair>),
    /// A page of a list.
    Page {
        /// Its only key, unless the list has ended.
        first: Option<(u64, Pair)>,
        /// The number of keys from this page on.
        count: i64,
    },
    /// The number of deleted keys.
    Deleted(i64),
    /// The result of a swap: success, or the present value.
    Swapped(Result<(), Option<Pair>>),
    /// A write has taken effect, but its reply needs a damaged value. A server returns an error.
    Unreported,
    /// The store refused the request, and nothing changed.
    Error(OpError),
}

pub(super) fn first_pair(range: &RangeReply) -> Option<Pair> {
    range.kvs.encoded().next().and_then(Pair::parse).map(|(_, pair)| pair)
}

impl From<Reply> for Said {
    fn from(reply: Reply) -> Said {
        let answer = match &reply.result {
            Err(error) => Answer::Error(*error),
            Ok(OpReply::DeleteRange(reply)) => Answer::Deleted(reply.deleted),
            // Of the workload's transactions, only a swap can fail or have a single response.
            Ok(OpReply::Txn(txn)) if !txn.succeeded => match txn.responses.first() {
                Some(TxnOpReply::Range(range)) => Answer::Swapped(Err(first_pair(range))),
                _ => Answer::Done,
            },
            Ok(OpReply::Txn(txn)) if txn.responses.len() == 1 => Answer::Swapped(Ok(())),
            Ok(OpReply::Txn(txn)) => match txn.responses.first() {
                Some(TxnOpReply::Range(range)) => Answer::Read(first_pair(range)),
                _ => Answer::Done,
            },
            Ok(_) => Answer::Done,
        };
        Said { revision: reply.revision, answer }
    }
}
