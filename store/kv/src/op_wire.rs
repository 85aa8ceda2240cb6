//! The encoding of operations as the payload of commands.
//!
//! One byte gives the operation, then its fields follow in the order of their declaration: numbers
//! as varints (negative ones as their 64-bit pattern), byte strings with their length, lists with
//! their count, flags together in one byte. What a transaction may contain is in `txn_wire`.

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::wire::{Reader, put_bytes, put_u64};
use synod_core::{Wire, WireError};

use crate::auth::{AuthOp, Caller};
use crate::fields::{i64_from, put_i64, put_tagged, put_text, text_from, unknown};
use crate::op::{
    Alarm, AlarmAction, AlarmKind, ClientId, ClientRequest, MemberAttributes, Once, Op, Signed,
};
use crate::quota::QuotaLimits;
use crate::record::{KeyValue, take_slice, take_varint};
use crate::txn_wire::{
    DELETE_RANGE, LIST_MAX, PUT, TXN, decode_delete, decode_put, decode_txn, encode_delete,
    encode_put, encode_txn, txn_size_hint,
};

// The tags of operations; the others are in `txn_wire`. Logs store them, so none may be renumbered.
const COMPACT: u8 = 4;
const LEASE_GRANT: u8 = 5;
const LEASE_REVOKE: u8 = 6;
const LEASE_CHECKPOINT: u8 = 7;
const ALARM: u8 = 8;
const MEMBER_PUBLISH: u8 = 9;
const MEMBER_FORGET: u8 = 10;
const SET_QUOTA: u8 = 11;
const ONCE: u8 = 14;
pub(crate) const AUTH: u8 = 15;
pub(crate) const SIGNED: u8 = 16;
/// The tag of a `NodeCommand::Mark`, at which members compare their histories. It is not an `Op`:
/// the store handles it before decoding, and only members propose it.
pub(crate) const MARK: u8 = 17;
pub(crate) const PREFIX_QUOTA: u8 = 18;
const SKIP_REVISIONS: u8 = 19;

// The tags of a [`ClientRequest`].
const OP: u8 = 0;
const LEASE: u8 = 1;
const LEASES: u8 = 2;

/// The size of a put without its key and value.
const PUT_HEAD_BYTES_MAX: usize = 32;

pub(crate) fn encode_alarm(alarm: Alarm, out: &mut BytesMut) {
    put_u64(out, alarm.member);
    out.put_u8(match alarm.kind {
        AlarmKind::NoSpace => 1,
        AlarmKind::Corrupt => 2,
    });
}

pub(crate) fn decode_alarm(from: &mut Reader) -> Result<Alarm, WireError> {
    let member = from.u64("alarm member")?;
    let kind = match from.u8("alarm kind")? {
        1 => AlarmKind::NoSpace,
        2 => AlarmKind::Corrupt,
        other => return Err(unknown("alarm kind", other)),
    };
    Ok(Alarm { member, kind })
}

fn put_texts(out: &mut BytesMut, texts: &[String]) {
    put_u64(out, texts.len() as u64);
    for text in texts {
        put_text(out, text);
    }
}

fn texts_from(from: &mut Reader, what: &'static str) -> Result<Vec<String>, WireError> {
    let mut texts = Vec::new();
    for _ in 0..from.count(what, LIST_MAX)? {
        texts.push(text_from(from, what)?);
    }
    Ok(texts)
}

/// A member's attributes in the store's encoding.
pub(crate) struct WireAttributes(pub(crate) MemberAttributes);

impl Wire for WireAttributes {
    fn encode(&self, out: &mut BytesMut) {
        put_text(out, &self.0.name);
        put_texts(out, &self.0.client_urls);
        put_texts(out, &self.0.peer_urls);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(WireAttributes(MemberAttributes {
            name: text_from(from, "member name")?,
            client_urls: texts_from(from, "client urls")?,
            peer_urls: texts_from(from, "peer urls")?,
        }))
    }
}

impl Wire for Op {
    fn size_hint(&self) -> usize {
        match self {
            Op::Put(put) => PUT_HEAD_BYTES_MAX + put.key.len() + put.value.len(),
            Op::Signed(signed) => {
                PUT_HEAD_BYTES_MAX + signed.caller.name.len() + signed.op.size_hint()
            }
            Op::Txn(txn) => txn_size_hint(txn),
            // The size is not estimated: the buffer grows as needed.
            _ => 0,
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        match self {
            Op::Put(put) => {
                out.reserve(put.key.len() + put.value.len() + 24);
                out.put_u8(PUT);
                encode_put(put, out);
            }
            Op::DeleteRange(delete) => put_tagged(out, DELETE_RANGE, delete, encode_delete),
            Op::Txn(txn) => put_tagged(out, TXN, txn, encode_txn),
            Op::Compact { revision } => {
                out.put_u8(COMPACT);
                put_i64(out, *revision);
            }
            Op::LeaseGrant { id, ttl } => {
                out.put_u8(LEASE_GRANT);
                put_i64(out, *id);
                put_i64(out, *ttl);
            }
            Op::LeaseRevoke { id } => {
                out.put_u8(LEASE_REVOKE);
                put_i64(out, *id);
            }
            Op::LeaseCheckpoint { remaining } => {
                out.put_u8(LEASE_CHECKPOINT);
                put_u64(out, remaining.len() as u64);
                for (id, seconds) in remaining {
                    put_i64(out, *id);
                    put_i64(out, *seconds);
                }
            }
            Op::Alarm(action) => {
                out.put_u8(ALARM);
                let (raise, alarm) = match action {
                    AlarmAction::Activate(alarm) => (1, alarm),
                    AlarmAction::Deactivate(alarm) => (0, alarm),
                };
                out.put_u8(raise);
                encode_alarm(*alarm, out);
            }
            Op::MemberPublish { node, attributes } => {
                out.put_u8(MEMBER_PUBLISH);
                put_u64(out, *node);
                WireAttributes(attributes.clone()).encode(out);
            }
            Op::MemberForget { node } => {
                out.put_u8(MEMBER_FORGET);
                put_u64(out, *node);
            }
            Op::SkipRevisions { if_below, to } => {
                out.put_u8(SKIP_REVISIONS);
                put_i64(out, *if_below);
                put_i64(out, *to);
            }
            Op::SetQuota { bytes } => {
                out.put_u8(SET_QUOTA);
                put_u64(out, *bytes);
            }
            Op::PrefixQuota { prefix, limits } => {
                out.put_u8(PREFIX_QUOTA);
                put_bytes(out, prefix);
                limits.encode(out);
            }
            Op::Once(once) => put_tagged(out, ONCE, once, Wire::encode),
            Op::Auth(change) => put_tagged(out, AUTH, change, Wire::encode),
            Op::Signed(signed) => put_tagged(out, SIGNED, signed, Wire::encode),
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        match from.u8("operation")? {
            ONCE => Ok(Op::Once(Box::new(Once::decode(from)?))),
            SIGNED => Ok(Op::Signed(Box::new(Signed::decode(from)?))),
            simple => decode_tagged(simple, from),
        }
    }
}

/// Decodes an operation other than [`Op::Once`] and [`Op::Signed`]. Those two cannot contain each
/// other or themselves, which bounds the recursion.
pub(crate) fn decode_simple(from: &mut Reader) -> Result<Op, WireError> {
    let tag = from.u8("operation")?;
    decode_tagged(tag, from)
}

fn decode_tagged(tag: u8, from: &mut Reader) -> Result<Op, WireError> {
    Ok(match tag {
        PUT => Op::Put(decode_put(from)?),
        DELETE_RANGE => Op::DeleteRange(decode_delete(from)?),
        TXN => Op::Txn(decode_txn(from, 1)?),
        COMPACT => Op::Compact { revision: i64_from(from, "compact revision")? },
        LEASE_GRANT => {
            Op::LeaseGrant { id: i64_from(from, "lease id")?, ttl: i64_from(from, "lease ttl")? }
        }
        LEASE_REVOKE => Op::LeaseRevoke { id: i64_from(from, "lease id")? },
        LEASE_CHECKPOINT => {
            let mut remaining = Vec::new();
            for _ in 0..from.count("lease checkpoints", LIST_MAX)? {
                remaining.push((i64_from(from, "lease id")?, i64_from(from, "remaining seconds")?));
            }
            Op::LeaseCheckpoint { remaining }
        }
        ALARM => {
            let raise = from.flag("alarm action")?;
            let alarm = decode_alarm(from)?;
            Op::Alarm(if raise {
                AlarmAction::Activate(alarm)
            } else {
                AlarmAction::Deactivate(alarm)
            })
        }
        MEMBER_PUBLISH => Op::MemberPublish {
            node: from.u64("member")?,
            attributes: WireAttributes::decode(from)?.0,
        },
        MEMBER_FORGET => Op::MemberForget { node: from.u64("member")? },
        SKIP_REVISIONS => Op::SkipRevisions {
            if_below: i64_from(from, "revision")?,
            to: i64_from(from, "new revision")?,
        },
        SET_QUOTA => Op::SetQuota { bytes: from.u64("quota")? },
        PREFIX_QUOTA => {
            Op::PrefixQuota { prefix: from.bytes("prefix")?, limits: QuotaLimits::decode(from)? }
        }
        AUTH => Op::Auth(AuthOp::decode(from)?),
        other => return Err(unknown("operation", other)),
    })
}

impl Wire for ClientId {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, (self.0 >> 64) as u64);
        put_u64(out, self.0 as u64);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let high = from.u64("client")?;
        Ok(ClientId(u128::from(high) << 64 | u128::from(from.u64("client")?)))
    }
}

impl Wire for ClientRequest {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            ClientRequest::Op(op) => {
                out.put_u8(OP);
                op.encode(out);
            }
            ClientRequest::Lease(id) => {
                out.put_u8(LEASE);
                put_u64(out, *id as u64);
            }
            ClientRequest::Leases => out.put_u8(LEASES),
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        match from.u8("wish")? {
            OP => Ok(ClientRequest::Op(decode_simple(from)?)),
            LEASE => Ok(ClientRequest::Lease(from.u64("lease")? as i64)),
            LEASES => Ok(ClientRequest::Leases),
            other => Err(WireError::Invalid {
                what: "wish",
                value: u64::from(other),
                allowed: "0, 1 or 2",
            }),
        }
    }
}

impl Wire for Once {
    fn encode(&self, out: &mut BytesMut) {
        self.client.encode(out);
        put_u64(out, self.number);
        self.request.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let client = ClientId::decode(from)?;
        Ok(Once {
            client,
            number: from.u64("wish's number")?,
            request: ClientRequest::decode(from)?,
        })
    }
}

impl Wire for Signed {
    fn encode(&self, out: &mut BytesMut) {
        put_text(out, &self.caller.name);
        put_u64(out, self.caller.revision);
        self.op.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let caller =
            Caller { name: text_from(from, "caller")?, revision: from.u64("caller's revision")? };
        Ok(Signed { caller, op: decode_simple(from)? })
    }
}

/// Strips the caller from the payload of an [`Op::Signed`], and returns other payloads unchanged.
/// Returns `None` if the caller is malformed.
pub(crate) fn unsigned(payload: &[u8]) -> Option<&[u8]> {
    let Some((&SIGNED, mut rest)) = payload.split_first() else { return Some(payload) };
    // Skips the caller's name and auth revision.
    take_slice(&mut rest)?;
    take_varint(&mut rest)?;
    Some(rest)
}

impl Op {
    /// The key of a put, or the first key of a deletion, found without decoding the payload. It is
    /// a hint for prefetching.
    #[must_use]
    pub fn key_of(payload: &[u8]) -> Option<&[u8]> {
        match unsigned(payload)?.split_first()? {
            (&(PUT | DELETE_RANGE), mut rest) => take_slice(&mut rest),
            _ => None,
        }
    }

    /// The key and the value, if the command with this payload is a put without a lease or an
    /// option.
    pub(crate) fn plain_put(payload: &[u8]) -> Option<KeyValue<'_>> {
        let mut rest = payload.strip_prefix(&[PUT])?;
        let key = take_slice(&mut rest)?;
        let value = take_slice(&mut rest)?;
        let has_no_lease_or_flags = rest == [0, 0];
        has_no_lease_or_flags.then_some(KeyValue { key, value, ..KeyValue::default() })
    }

    /// The payload of a command with this operation.
    #[must_use]
    pub fn payload(&self) -> Bytes {
        self.to_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields::refuses_damage;
    use crate::op::{
        Compare, CompareResult, CompareTarget, Content, DeleteRange, Put, PutFlags, RangeRequest,
        SortOrder, SortTarget, Txn, TxnOp,
    };

    fn request(request: ClientRequest) -> Op {
        Op::Once(Box::new(Once { client: ClientId(u128::MAX - 5), number: 9, request }))
    }

    fn samples() -> Vec<Op> {
        let mut ops = plain_samples();
        ops.extend(crate::auth::samples().into_iter().map(Op::Auth));
        let caller = Caller { name: "anna".into(), revision: 300 };
        ops.push(Op::Signed(Box::new(Signed { caller, op: Op::Compact { revision: 5 } })));
        ops
    }

    fn plain_samples() -> Vec<Op> {
        let put = Put {
            key: "key".into(),
            value: "value".into(),
            lease: -7,
            flags: PutFlags { prev_kv: true, ignore_value: false, ignore_lease: true },
        };
        let delete = DeleteRange { key: "a".into(), range_end: "\0".into(), prev_kv: true };
        let range = RangeRequest {
            key: "k".into(),
            limit: -1,
            revision: i64::MAX,
            sort_order: SortOrder::Descend,
            sort_target: SortTarget::Value,
            content: Content::KeysOnly,
            min_create_revision: 3,
            serializable: true,
            ..RangeRequest::default()
        };
        let target = [
            CompareTarget::Version(1),
            CompareTarget::Create(-1),
            CompareTarget::Mod(0),
            CompareTarget::Value("v".into()),
            CompareTarget::Lease(9),
        ];
        let compare = |target: &CompareTarget| Compare {
            key: "c".into(),
            range_end: "d".into(),
            result: CompareResult::NotEqual,
            target: target.clone(),
        };
        let inner = Txn {
            compare: vec![],
            success: vec![TxnOp::Empty],
            failure: vec![TxnOp::Range(range)],
        };
        let txn = Txn {
            compare: target.iter().map(compare).collect(),
            success: vec![TxnOp::Put(put.clone()), TxnOp::DeleteRange(delete.clone())],
            failure: vec![TxnOp::Txn(inner)],
        };
        let alarm = Alarm { member: u64::MAX, kind: AlarmKind::Corrupt };
        let attributes = MemberAttributes {
            name: "m1".into(),
            client_urls: vec!["http://a:1".into()],
            peer_urls: vec![String::new(), "http://b:2".into()],
        };
        vec![
            Op::Put(put),
            Op::DeleteRange(delete),
            Op::Txn(txn),
            Op::Compact { revision: -1 },
            Op::LeaseGrant { id: 5, ttl: 60 },
            Op::LeaseRevoke { id: i64::MIN },
            Op::LeaseCheckpoint { remaining: vec![(5, 30), (6, 0)] },
            Op::Alarm(AlarmAction::Activate(alarm)),
            Op::Alarm(AlarmAction::Deactivate(alarm)),
            Op::MemberPublish { node: 3, attributes },
            Op::MemberForget { node: 3 },
            Op::SetQuota { bytes: 1 << 40 },
            Op::SkipRevisions { if_below: 1 << 30, to: 1 << 50 },
            Op::PrefixQuota {
                prefix: "a/".into(),
                limits: QuotaLimits { bytes: 1 << 40, keys: 7 },
            },
            request(ClientRequest::Op(Op::Compact { revision: 7 })),
            request(ClientRequest::Lease(-3)),
            request(ClientRequest::Leases),
        ]
    }

    /// Every operation comes back from its payload as it was.
    #[test]
    fn operations_round_trip() {
        for op in samples() {
            assert_eq!(Op::decode_all(op.payload()).as_ref(), Ok(&op));
        }
    }

    /// Payloads cut at every length are refused, and payloads with any one bit flipped never panic.
    #[test]
    fn damaged_payloads_are_harmless() {
        samples().iter().for_each(refuses_damage);
    }

    /// A transaction that is nested too deeply is refused instead of exhausting the stack.
    #[test]
    fn depth_is_bounded() {
        let mut payload = Vec::new();
        for _ in 0..100_000 {
            // One more level: a transaction without compares whose first branch holds one
            // operation.
            payload.extend_from_slice(&[TXN, 0, 1]);
        }
        assert!(matches!(
            Op::decode_all(payload.into()),
            Err(WireError::Invalid { what: "txn depth", .. })
        ));
    }

    /// The key found for prefetching is the one that the command writes; there is none for other
    /// commands.
    #[test]
    fn keys_ahead() {
        for op in samples() {
            let payload = op.payload();
            let wanted = match &op {
                Op::Put(put) => Some(&put.key[..]),
                Op::DeleteRange(delete) => Some(&delete.key[..]),
                _ => None,
            };
            assert_eq!(Op::key_of(&payload), wanted);
            (0..payload.len()).for_each(|end| _ = Op::key_of(&payload[..end]));
        }
    }
}
