//! The encoding of the replies to exactly-once requests (see `once`). Their receiver trusts no
//! single replica and compares the replies of several, so equal replies must have equal bytes on
//! every replica. A reply must be complete (`OpReply::read`) before it is encoded.
//!
//! One byte gives the kind, then the fields follow in the order of their declaration, as in
//! `op_wire`. Errors are encoded as their index in [`ERRORS`], which may only be extended at its
//! end.

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::wire::{Reader, put_bytes, put_u64};
use synod_core::{Wire, WireError};

use crate::error::OpError;
use crate::fields::{i64_from, put_tagged, unknown};
use crate::op::{
    DeleteReply, OpReply, PutReply, RangeReply, Reply, TXN_DEPTH_MAX, TxnOpReply, TxnReply,
};
use crate::record::KvList;

/// Elements of one list in a reply; more are malformed.
const LIST_MAX: u64 = 1 << 24;

/// The errors of applying with a total order, by their numbers.
const ERRORS: &[OpError] = &[
    OpError::EmptyKey,
    OpError::KeyNotFound,
    OpError::ValueProvided,
    OpError::LeaseProvided,
    OpError::TooManyOps,
    OpError::DuplicateKey,
    OpError::InvalidSortOption,
    OpError::Compacted,
    OpError::FutureRevision,
    OpError::NoSpace,
    OpError::LeaseNotFound,
    OpError::LeaseExists,
    OpError::LeaseTtlTooLarge,
    OpError::MemberNotFound,
    OpError::Corrupt,
    OpError::StreamSort,
    OpError::StreamFilter,
    OpError::Malformed,
    OpError::AlreadyDone,
    OpError::AnswerTooLarge,
    OpError::UserEmpty,
    OpError::UserExists,
    OpError::UserNotFound,
    OpError::RoleEmpty,
    OpError::RoleExists,
    OpError::RoleNotFound,
    OpError::RoleNotGranted,
    OpError::PermissionNotGranted,
    OpError::PermissionDenied,
    OpError::AuthRevisionOld,
    OpError::InvalidAuthManagement,
    OpError::AuthNotEnabled,
    OpError::RootUserMissing,
    OpError::RootRoleMissing,
    OpError::Unnamed,
];

// The tags of the kinds of replies. `RANGE` occurs only within a transaction.
const FAILED: u8 = 0;
const PUT: u8 = 1;
const DELETE_RANGE: u8 = 2;
const TXN: u8 = 3;
const COMPACT: u8 = 4;
const LEASE_GRANT: u8 = 5;
const LEASE_REVOKE: u8 = 6;
const LEASE: u8 = 7;
const LEASES: u8 = 8;
const RANGE: u8 = 9;
/// Replies that are never sent: see
/// [`ClientRequest::is_a_clients`](crate::once::ClientRequest::is_a_clients).
const OTHER: u8 = 10;

fn put_list(out: &mut BytesMut, list: &KvList) {
    put_u64(out, list.len() as u64);
    put_bytes(out, list.fields());
}

/// Reads a list of pairs, and checks that each has the protobuf field tag `tag`.
fn list(from: &mut Reader, tag: u8) -> Result<KvList, WireError> {
    let count = from.u64("pairs")?;
    let bytes = from.bytes("pairs")?;
    usize::try_from(count)
        .ok()
        .and_then(|count| KvList::checked(bytes, count, tag))
        .ok_or(unknown("pairs", count))
}

fn encode_put(reply: &PutReply, out: &mut BytesMut) {
    put_u64(out, reply.revision as u64);
    out.put_u8(reply.prev_kv.is_some().into());
    if let Some(pair) = &reply.prev_kv {
        put_bytes(out, pair);
    }
}

fn decode_put(from: &mut Reader) -> Result<PutReply, WireError> {
    let revision = i64_from(from, "revision")?;
    let prev_kv = if from.flag("pair")? { Some(from.bytes("pair")?) } else { None };
    Ok(PutReply { revision, prev_kv, ..PutReply::default() })
}

fn encode_delete(reply: &DeleteReply, out: &mut BytesMut) {
    put_u64(out, reply.revision as u64);
    put_u64(out, reply.deleted as u64);
    put_list(out, &reply.prev_kvs);
}

fn decode_delete(from: &mut Reader) -> Result<DeleteReply, WireError> {
    Ok(DeleteReply {
        revision: i64_from(from, "revision")?,
        deleted: i64_from(from, "deleted")?,
        prev_kvs: list(from, KvList::DELETE_PREV_KVS)?,
    })
}

fn encode_txn(reply: &TxnReply, out: &mut BytesMut) {
    put_u64(out, reply.revision as u64);
    out.put_u8(reply.succeeded.into());
    put_u64(out, reply.responses.len() as u64);
    for response in &reply.responses {
        match response {
            TxnOpReply::Range(range) => {
                out.put_u8(RANGE);
                put_u64(out, range.revision as u64);
                put_list(out, &range.kvs);
                out.put_u8(range.more.into());
                put_u64(out, range.count as u64);
            }
            TxnOpReply::Put(put) => put_tagged(out, PUT, put, encode_put),
            TxnOpReply::DeleteRange(delete) => put_tagged(out, DELETE_RANGE, delete, encode_delete),
            TxnOpReply::Txn(inner) => put_tagged(out, TXN, inner, encode_txn),
            TxnOpReply::Unread(_) => unreachable!("who answers for others does not put reads off"),
        }
    }
}

fn decode_txn(from: &mut Reader, depth: usize) -> Result<TxnReply, WireError> {
    if depth > TXN_DEPTH_MAX {
        return Err(unknown("depth", depth as u64));
    }
    let revision = i64_from(from, "revision")?;
    let succeeded = from.flag("succeeded")?;
    let mut responses = Vec::new();
    for _ in 0..from.count("responses", LIST_MAX)? {
        responses.push(match from.u8("response")? {
            RANGE => TxnOpReply::Range(RangeReply {
                revision: i64_from(from, "revision")?,
                kvs: list(from, KvList::RANGE_KVS)?,
                more: from.flag("more")?,
                count: i64_from(from, "count")?,
            }),
            PUT => TxnOpReply::Put(decode_put(from)?),
            DELETE_RANGE => TxnOpReply::DeleteRange(decode_delete(from)?),
            TXN => TxnOpReply::Txn(decode_txn(from, depth + 1)?),
            other => return Err(unknown("response", other)),
        });
    }
    Ok(TxnReply { revision, succeeded, responses })
}

/// Decodes a lease's TTL and keys, or that the lease does not exist.
fn decode_lease(from: &mut Reader) -> Result<OpReply, WireError> {
    let exists = from.flag("lease")?;
    if !exists {
        return Ok(OpReply::Lease(None));
    }
    let ttl = i64_from(from, "seconds")?;
    let count = from.count("keys", LIST_MAX)?;
    let keys: Result<Vec<Bytes>, _> = (0..count).map(|_| from.bytes("key")).collect();
    Ok(OpReply::Lease(Some((ttl, keys?))))
}

impl Wire for Reply {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.revision as u64);
        match &self.result {
            Err(error) => {
                out.put_u8(FAILED);
                // An error that is not listed gets a number that no receiver accepts.
                let place = ERRORS.iter().position(|known| known == error);
                put_u64(out, place.unwrap_or(ERRORS.len()) as u64);
            }
            Ok(OpReply::Put(reply)) => put_tagged(out, PUT, reply, encode_put),
            Ok(OpReply::DeleteRange(reply)) => put_tagged(out, DELETE_RANGE, reply, encode_delete),
            Ok(OpReply::Txn(reply)) => put_tagged(out, TXN, reply, encode_txn),
            Ok(OpReply::Compact) => out.put_u8(COMPACT),
            Ok(OpReply::LeaseGrant { id, ttl }) => {
                out.put_u8(LEASE_GRANT);
                put_u64(out, *id as u64);
                put_u64(out, *ttl as u64);
            }
            Ok(OpReply::LeaseRevoke) => out.put_u8(LEASE_REVOKE),
            Ok(OpReply::Lease(lease)) => {
                out.put_u8(LEASE);
                out.put_u8(lease.is_some().into());
                if let Some((ttl, keys)) = lease {
                    put_u64(out, *ttl as u64);
                    put_u64(out, keys.len() as u64);
                    for key in keys {
                        put_bytes(out, key);
                    }
                }
            }
            Ok(OpReply::Leases(ids)) => {
                out.put_u8(LEASES);
                put_u64(out, ids.len() as u64);
                for id in ids {
                    put_u64(out, *id as u64);
                }
            }
            Ok(OpReply::Silent | OpReply::LeaseCheckpoint | OpReply::Alarm(_) | OpReply::Done) => {
                out.put_u8(OTHER);
            }
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let revision = i64_from(from, "revision")?;
        let result = match from.u8("reply")? {
            FAILED => {
                let place = from.u64("error")?;
                let known = usize::try_from(place).ok().and_then(|place| ERRORS.get(place));
                Err(*known.ok_or(unknown("error", place))?)
            }
            PUT => Ok(OpReply::Put(decode_put(from)?)),
            DELETE_RANGE => Ok(OpReply::DeleteRange(decode_delete(from)?)),
            TXN => Ok(OpReply::Txn(decode_txn(from, 1)?)),
            COMPACT => Ok(OpReply::Compact),
            LEASE_GRANT => Ok(OpReply::LeaseGrant {
                id: i64_from(from, "lease")?,
                ttl: i64_from(from, "seconds")?,
            }),
            LEASE_REVOKE => Ok(OpReply::LeaseRevoke),
            LEASE => Ok(decode_lease(from)?),
            LEASES => {
                let count = from.count("leases", LIST_MAX)?;
                let ids: Result<Vec<i64>, _> =
                    (0..count).map(|_| i64_from(from, "lease")).collect();
                Ok(OpReply::Leases(ids?))
            }
            OTHER => Ok(OpReply::Done),
            other => return Err(unknown("reply", other)),
        };
        Ok(Reply { revision, result })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields::refuses_damage;
    use crate::op::{DeleteRange, Op, Put, PutFlags, RangeRequest, Txn, TxnOp};
    use crate::store::Store;
    use synod_core::{Audience, NodeId};

    fn samples() -> Vec<Reply> {
        let mut store = Store::new();
        let flags = PutFlags { prev_kv: true, ..PutFlags::default() };
        let put = |value: &'static str| Put {
            key: "k".into(),
            value: value.into(),
            flags,
            ..Put::default()
        };
        let range =
            RangeRequest { key: "a".into(), range_end: "z".into(), ..RangeRequest::default() };
        let delete = DeleteRange { key: "k".into(), range_end: bytes::Bytes::new(), prev_kv: true };
        let inner = Txn { success: vec![TxnOp::Range(range.clone())], ..Txn::default() };
        let txn = Txn {
            success: vec![TxnOp::Put(put("c")), TxnOp::Range(range), TxnOp::Txn(inner)],
            ..Txn::default()
        };
        let ops = [
            Op::Put(put("a")),
            Op::Put(put("b")),
            Op::Txn(txn),
            Op::DeleteRange(delete),
            Op::LeaseGrant { id: -5, ttl: 60 },
            Op::LeaseRevoke { id: -5 },
            Op::LeaseRevoke { id: 6 },
            Op::Compact { revision: 3 },
        ];
        let mut replies: Vec<Reply> =
            ops.iter().map(|op| store.apply_op(op, NodeId(1), Audience::Client)).collect();
        let extra = [
            OpReply::Lease(None),
            OpReply::Lease(Some((9, vec!["x".into()]))),
            OpReply::Leases(vec![-1, i64::MAX]),
        ];
        replies.extend(extra.map(|reply| Reply { revision: 7, result: Ok(reply) }));
        replies.extend(ERRORS.iter().map(|error| Reply { revision: 7, result: Err(*error) }));
        replies
    }

    /// Every reply survives encoding; a truncated one is refused, and a flipped bit never panics.
    #[test]
    fn replies_round_trip() {
        for reply in samples() {
            assert_eq!(Reply::decode_all(reply.to_bytes()).as_ref(), Ok(&reply));
            refuses_damage(&reply);
        }
    }
}
