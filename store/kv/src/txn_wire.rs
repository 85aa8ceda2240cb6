//! The encoding of reads, writes and transactions.
//!
//! Decoding is bounded: nesting by [`TXN_DEPTH_MAX`], counts by the input's length. Keys and values
//! are slices of the payload.

use bytes::{BufMut, BytesMut};
use synod_core::WireError;
use synod_core::wire::{Reader, put_bytes, put_u64};

use crate::fields::{flags_from, i64_from, one_of, put_i64, put_tagged, unknown};
use crate::op::{
    Compare, CompareResult, CompareTarget, Content, DeleteRange, Put, PutFlags, RangeRequest,
    SortOrder, SortTarget, TXN_DEPTH_MAX, Txn, TxnOp,
};

/// Elements of one list in a command; more are malformed, independent of the server's limits.
pub(crate) const LIST_MAX: u64 = 1 << 20;

// The tags of operations that occur alone or in a transaction. Logs store them, so none may be
// renumbered.
pub(crate) const PUT: u8 = 1;
pub(crate) const DELETE_RANGE: u8 = 2;
pub(crate) const TXN: u8 = 3;
// The tags that occur only in a transaction.
const RANGE: u8 = 12;
const EMPTY: u8 = 13;

pub(crate) fn encode_put(put: &Put, out: &mut BytesMut) {
    put_bytes(out, &put.key);
    put_bytes(out, &put.value);
    put_i64(out, put.lease);
    let PutFlags { prev_kv, ignore_value, ignore_lease } = put.flags;
    out.put_u8(u8::from(prev_kv) | u8::from(ignore_value) << 1 | u8::from(ignore_lease) << 2);
}

pub(crate) fn decode_put(from: &mut Reader) -> Result<Put, WireError> {
    let key = from.bytes("put key")?;
    let value = from.bytes("put value")?;
    let lease = i64_from(from, "put lease")?;
    let bits = flags_from(from, "put flags", 0b111)?;
    let flags = PutFlags {
        prev_kv: bits & 1 != 0,
        ignore_value: bits & 2 != 0,
        ignore_lease: bits & 4 != 0,
    };
    Ok(Put { key, value, lease, flags })
}

pub(crate) fn encode_delete(delete: &DeleteRange, out: &mut BytesMut) {
    put_bytes(out, &delete.key);
    put_bytes(out, &delete.range_end);
    out.put_u8(u8::from(delete.prev_kv));
}

pub(crate) fn decode_delete(from: &mut Reader) -> Result<DeleteRange, WireError> {
    let key = from.bytes("delete key")?;
    let range_end = from.bytes("delete range end")?;
    Ok(DeleteRange { key, range_end, prev_kv: from.flag("delete prev_kv")? })
}

fn encode_range(range: &RangeRequest, out: &mut BytesMut) {
    put_bytes(out, &range.key);
    put_bytes(out, &range.range_end);
    put_i64(out, range.limit);
    put_i64(out, range.revision);
    out.put_u8(range.sort_order as u8);
    out.put_u8(range.sort_target as u8);
    out.put_u8(range.content as u8);
    put_i64(out, range.min_mod_revision);
    put_i64(out, range.max_mod_revision);
    put_i64(out, range.min_create_revision);
    put_i64(out, range.max_create_revision);
    out.put_u8(u8::from(range.serializable));
}

// A value is encoded as its discriminant, so these lists must have the order of the enums.
const SORT_ORDERS: [SortOrder; 3] = [SortOrder::None, SortOrder::Ascend, SortOrder::Descend];
const SORT_TARGETS: [SortTarget; 5] =
    [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];
const CONTENTS: [Content; 3] = [Content::Full, Content::KeysOnly, Content::CountOnly];
const COMPARE_RESULTS: [CompareResult; 5] = [
    CompareResult::Equal,
    CompareResult::Greater,
    CompareResult::Less,
    CompareResult::NotEqual,
    CompareResult::Unknown,
];

fn decode_range(from: &mut Reader) -> Result<RangeRequest, WireError> {
    Ok(RangeRequest {
        key: from.bytes("range key")?,
        range_end: from.bytes("range end")?,
        limit: i64_from(from, "range limit")?,
        revision: i64_from(from, "range revision")?,
        sort_order: one_of(from, "sort order", &SORT_ORDERS)?,
        sort_target: one_of(from, "sort target", &SORT_TARGETS)?,
        content: one_of(from, "range content", &CONTENTS)?,
        min_mod_revision: i64_from(from, "min mod revision")?,
        max_mod_revision: i64_from(from, "max mod revision")?,
        min_create_revision: i64_from(from, "min create revision")?,
        max_create_revision: i64_from(from, "max create revision")?,
        serializable: from.flag("range serializable")?,
    })
}

fn encode_compare(compare: &Compare, out: &mut BytesMut) {
    put_bytes(out, &compare.key);
    put_bytes(out, &compare.range_end);
    out.put_u8(compare.result as u8);
    let (target, number) = match &compare.target {
        CompareTarget::Version(number) => (0, number),
        CompareTarget::Create(number) => (1, number),
        CompareTarget::Mod(number) => (2, number),
        CompareTarget::Lease(number) => (4, number),
        CompareTarget::Value(value) => {
            out.put_u8(3);
            put_bytes(out, value);
            return;
        }
    };
    out.put_u8(target);
    put_i64(out, *number);
}

fn decode_compare(from: &mut Reader) -> Result<Compare, WireError> {
    let key = from.bytes("compare key")?;
    let range_end = from.bytes("compare range end")?;
    let result = one_of(from, "compare result", &COMPARE_RESULTS)?;
    let target = match from.u8("compare target")? {
        0 => CompareTarget::Version(i64_from(from, "compare version")?),
        1 => CompareTarget::Create(i64_from(from, "compare create revision")?),
        2 => CompareTarget::Mod(i64_from(from, "compare mod revision")?),
        3 => CompareTarget::Value(from.bytes("compare value")?),
        4 => CompareTarget::Lease(i64_from(from, "compare lease")?),
        other => return Err(unknown("compare target", other)),
    };
    Ok(Compare { key, range_end, result, target })
}

/// Estimates the bytes of an encoded transaction, seldom too low. A buffer that has to grow
/// doubles, and the log entry would keep the unused half in memory.
pub(crate) fn txn_size_hint(txn: &Txn) -> usize {
    /// The tags, lengths and numbers of one element.
    const FIELDS_BYTES: usize = 24;
    let compares = txn.compare.iter().map(|compare| {
        let value = if let CompareTarget::Value(value) = &compare.target { value.len() } else { 0 };
        compare.key.len() + compare.range_end.len() + value
    });
    let ops = txn.success.iter().chain(&txn.failure).map(|op| match op {
        TxnOp::Put(put) => put.key.len() + put.value.len(),
        TxnOp::Range(range) => range.key.len() + range.range_end.len(),
        TxnOp::DeleteRange(delete) => delete.key.len() + delete.range_end.len(),
        TxnOp::Txn(inner) => txn_size_hint(inner),
        TxnOp::Empty => 0,
    });
    compares.chain(ops).fold(FIELDS_BYTES, |sum, bytes| sum + FIELDS_BYTES + bytes)
}

pub(crate) fn encode_txn(txn: &Txn, out: &mut BytesMut) {
    put_u64(out, txn.compare.len() as u64);
    for compare in &txn.compare {
        encode_compare(compare, out);
    }
    for branch in [&txn.success, &txn.failure] {
        put_u64(out, branch.len() as u64);
        for op in branch {
            match op {
                TxnOp::Range(range) => put_tagged(out, RANGE, range, encode_range),
                TxnOp::Put(put) => put_tagged(out, PUT, put, encode_put),
                TxnOp::DeleteRange(delete) => put_tagged(out, DELETE_RANGE, delete, encode_delete),
                TxnOp::Txn(txn) => put_tagged(out, TXN, txn, encode_txn),
                TxnOp::Empty => out.put_u8(EMPTY),
            }
        }
    }
}

/// Decodes a transaction at nesting level `depth`, from 1 on. The limit keeps the recursion from
/// overflowing the stack.
pub(crate) fn decode_txn(from: &mut Reader, depth: usize) -> Result<Txn, WireError> {
    if depth > TXN_DEPTH_MAX {
        return Err(WireError::Invalid {
            what: "txn depth",
            value: depth as u64,
            allowed: synod_core::wire::WITHIN_LIMIT,
        });
    }
    let mut compare = Vec::new();
    for _ in 0..from.count("txn compares", LIST_MAX)? {
        compare.push(decode_compare(from)?);
    }
    let success = decode_branch(from, depth)?;
    let failure = decode_branch(from, depth)?;
    Ok(Txn { compare, success, failure })
}

/// The number of operations for which memory is reserved in advance; a count from the input is not
/// trusted beyond it.
const TXN_OPS_EXPECTED: usize = 128;

fn decode_branch(from: &mut Reader, depth: usize) -> Result<Vec<TxnOp>, WireError> {
    let count = from.count("txn operations", LIST_MAX)?;
    let mut ops = Vec::with_capacity(count.min(TXN_OPS_EXPECTED));
    for _ in 0..count {
        ops.push(match from.u8("txn operation")? {
            RANGE => TxnOp::Range(decode_range(from)?),
            PUT => TxnOp::Put(decode_put(from)?),
            DELETE_RANGE => TxnOp::DeleteRange(decode_delete(from)?),
            TXN => TxnOp::Txn(decode_txn(from, depth + 1)?),
            EMPTY => TxnOp::Empty,
            other => return Err(unknown("txn operation", other)),
        });
    }
    Ok(ops)
}
