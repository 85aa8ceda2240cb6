//! Decodes requests from protobuf directly to the store's types.
//!
//! Range, Put, DeleteRange and Txn, nearly all of the traffic, have hand-written decoders, for two
//! reasons: a put allocates no intermediate message, and the store's own limit bounds the nesting
//! of transactions, with its own error. Byte strings are slices of the request. Other requests use
//! the generated messages.
//!
//! As protobuf requires, fields come in any order, the last value wins if a singular field occurs
//! twice, and unknown fields are skipped. The one difference: if a singular sub-message occurs
//! twice, the last one wins as a whole, instead of being merged. Field numbers are those of etcd's
//! `rpc.proto`.

use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use synod_kv::OpError;
use synod_kv::op::{
    Compare, CompareResult, CompareTarget, Content, DeleteRange, Put, RangeRequest, TXN_DEPTH_MAX,
    TXN_OPS_MAX, Txn, TxnOp,
};
use synod_kv::validate;

use crate::status::{self, Code, Status};

/// The operations and comparisons of a transaction with all nested ones, for each operation that
/// `--max-txn-ops` allows; a larger transaction is refused.
const TXN_PARTS_PER_OP_MAX: usize = 256;

/// A field of a message.
struct Field {
    number: u32,
    value: Value,
}

enum Value {
    Number(u64),
    Bytes(Bytes),
    /// A fixed-width number or a group, which only unknown fields have.
    Other,
}

/// The status for invalid protobuf, or a field of the wrong wire type.
fn malformed(message: &'static str) -> Status {
    Status::new(
        Code::Internal,
        format!("grpc: error unmarshalling request: {message} is malformed"),
    )
}

/// Takes the next field; `None` at the end of the message. `message` is the name of the message's
/// type, for errors.
fn next(from: &mut Bytes, message: &'static str) -> Result<Option<Field>, Status> {
    if from.is_empty() {
        return Ok(None);
    }
    let wrong = |_| malformed(message);
    let (number, wire) = decode_key(from).map_err(wrong)?;
    let value = match wire {
        WireType::Varint => Value::Number(decode_varint(from).map_err(wrong)?),
        WireType::LengthDelimited => {
            let length = decode_varint(from).map_err(wrong)?;
            if length > from.remaining() as u64 {
                return Err(malformed(message));
            }
            Value::Bytes(from.split_to(length as usize))
        }
        _ => {
            skip_field(wire, number, from, DecodeContext::default()).map_err(wrong)?;
            Value::Other
        }
    };
    Ok(Some(Field { number, value }))
}

impl Field {
    fn number(self, message: &'static str) -> Result<i64, Status> {
        match self.value {
            Value::Number(number) => Ok(number as i64),
            _ => Err(malformed(message)),
        }
    }

    fn flag(self, message: &'static str) -> Result<bool, Status> {
        self.number(message).map(|number| number != 0)
    }

    fn bytes(self, message: &'static str) -> Result<Bytes, Status> {
        match self.value {
            Value::Bytes(bytes) => Ok(bytes),
            _ => Err(malformed(message)),
        }
    }
}

/// Reads the fields of a message: number, kind, and where the value goes. Unknown ones are skipped.
macro_rules! read_fields {
    ($from:ident, $name:literal; $( $number:literal $kind:ident => $place:expr, )*) => {
        while let Some(field) = next(&mut $from, $name)? {
            match field.number {
                $( $number => $place = field.$kind($name)?, )*
                _ => {}
            }
        }
    };
}

/// Returns a decoded value if it passes `check`.
fn valid<T>(value: T, check: impl FnOnce(&T) -> Result<(), OpError>) -> Result<T, Status> {
    check(&value)?;
    Ok(value)
}

/// Decodes and checks a range request: the key before the sort options, as in etcd.
///
/// # Errors
/// Invalid protobuf, an empty key, an unknown sort option.
pub fn range(body: Bytes) -> Result<RangeRequest, Status> {
    let (range, sort) = range_fields(body)?;
    range.validate()?;
    sorted(range, sort)
}

/// The sort options of a range as they were sent. They are validated after the key, so that a
/// request with both errors gets the same one as from etcd.
struct RawSort {
    order: i64,
    target: i64,
}

/// Validates the sort options, and adds them to the range.
fn sorted(
    mut range: RangeRequest,
    RawSort { order, target }: RawSort,
) -> Result<RangeRequest, Status> {
    // -1 is no valid option, so a number beyond 32 bits is refused like any unknown one.
    let number = |number| i32::try_from(number).unwrap_or(-1);
    range.sort_order = validate::sort_order(number(order))?;
    range.sort_target = validate::sort_target(number(target))?;
    Ok(range)
}

fn range_fields(mut from: Bytes) -> Result<(RangeRequest, RawSort), Status> {
    let mut range = RangeRequest::default();
    let mut sort = RawSort { order: 0, target: 0 };
    let mut keys_only = false;
    let mut count_only = false;
    read_fields! { from, "RangeRequest";
        1 bytes => range.key,
        2 bytes => range.range_end,
        3 number => range.limit,
        4 number => range.revision,
        5 number => sort.order,
        6 number => sort.target,
        7 flag => range.serializable,
        8 flag => keys_only,
        9 flag => count_only,
        10 number => range.min_mod_revision,
        11 number => range.max_mod_revision,
        12 number => range.min_create_revision,
        13 number => range.max_create_revision,
    }
    range.content = match (count_only, keys_only) {
        (true, _) => Content::CountOnly,
        (false, true) => Content::KeysOnly,
        (false, false) => Content::Full,
    };
    Ok((range, sort))
}

/// Decodes and checks a put.
///
/// # Errors
/// Invalid protobuf, and the errors of [`Put::validate`].
pub fn put(body: Bytes) -> Result<Put, Status> {
    valid(put_fields(body)?, Put::validate)
}

fn put_fields(mut from: Bytes) -> Result<Put, Status> {
    let mut put = Put::default();
    read_fields! { from, "PutRequest";
        1 bytes => put.key,
        2 bytes => put.value,
        3 number => put.lease,
        4 flag => put.flags.prev_kv,
        5 flag => put.flags.ignore_value,
        6 flag => put.flags.ignore_lease,
    }
    Ok(put)
}

/// Decodes and checks a deletion.
///
/// # Errors
/// Invalid protobuf, and an empty key.
pub fn delete_range(body: Bytes) -> Result<DeleteRange, Status> {
    valid(delete_fields(body)?, DeleteRange::validate)
}

fn delete_fields(mut from: Bytes) -> Result<DeleteRange, Status> {
    let mut delete = DeleteRange::default();
    read_fields! { from, "DeleteRangeRequest";
        1 bytes => delete.key,
        2 bytes => delete.range_end,
        3 flag => delete.prev_kv,
    }
    Ok(delete)
}

/// Decodes and checks a transaction. `ops_max` limits the longest of its three lists. A nested
/// transaction may use only what its parents leave of that limit.
///
/// # Errors
/// Invalid protobuf, and the errors of [`Txn::validate`].
pub fn txn(body: Bytes, ops_max: usize) -> Result<Txn, Status> {
    let mut allowance = Allowance { ops_max, parts_left: txn_parts_max(ops_max) };
    let txn = txn_fields(body, 1, &mut allowance)?;
    txn.validate(ops_max)?;
    Ok(txn)
}

/// The most operations and comparisons of a transaction with all nested ones. Nesting multiplies
/// what `ops_max` allows, so without this limit a valid request could have a million of them.
pub(crate) fn txn_parts_max(ops_max: usize) -> usize {
    ops_max.max(TXN_OPS_MAX).saturating_mul(TXN_PARTS_PER_OP_MAX)
}

/// What the rest of a transaction may contain. Two bytes can encode a part that takes over a
/// hundred bytes of memory, so the parts are counted before they are decoded.
struct Allowance {
    ops_max: usize,
    parts_left: usize,
}

impl Allowance {
    /// Counts one more element of `list`.
    fn take<T>(&mut self, list: &[T]) -> Result<(), Status> {
        if list.len() >= self.ops_max || self.parts_left == 0 {
            return Err(status::too_many_ops());
        }
        self.parts_left -= 1;
        Ok(())
    }
}

/// Decodes a transaction at a level of nesting, counted from 1. The limit keeps a request from
/// overflowing the stack.
fn txn_fields(mut from: Bytes, depth: usize, allowance: &mut Allowance) -> Result<Txn, Status> {
    const NAME: &str = "TxnRequest";
    // One level more than allowed is decoded, so that the store's validation reports the error in
    // its own order.
    if depth > TXN_DEPTH_MAX + 1 {
        return Err(status::too_many_ops());
    }
    let mut txn = Txn::default();
    while let Some(field) = next(&mut from, NAME)? {
        match field.number {
            1 => {
                allowance.take(&txn.compare)?;
                txn.compare.push(compare(field.bytes(NAME)?)?);
            }
            number @ (2 | 3) => {
                let branch = if number == 2 { &mut txn.success } else { &mut txn.failure };
                allowance.take(branch)?;
                branch.push(request_op(field.bytes(NAME)?, depth, allowance)?);
            }
            _ => {}
        }
    }
    Ok(txn)
}

/// Decodes one operation of a transaction at `depth`. If none is set, it returns `TxnOp::Empty`,
/// which validation refuses.
fn request_op(mut from: Bytes, depth: usize, allowance: &mut Allowance) -> Result<TxnOp, Status> {
    const NAME: &str = "RequestOp";
    let mut op = TxnOp::Empty;
    while let Some(field) = next(&mut from, NAME)? {
        op = match field.number {
            1 => {
                let (range, sort) = range_fields(field.bytes(NAME)?)?;
                // Validation reports an empty key later, in the order of the transaction's keys.
                TxnOp::Range(if range.key.is_empty() { range } else { sorted(range, sort)? })
            }
            2 => TxnOp::Put(put_fields(field.bytes(NAME)?)?),
            3 => TxnOp::DeleteRange(delete_fields(field.bytes(NAME)?)?),
            4 => TxnOp::Txn(txn_fields(field.bytes(NAME)?, depth + 1, allowance)?),
            _ => continue,
        };
    }
    Ok(op)
}

fn compare(mut from: Bytes) -> Result<Compare, Status> {
    const NAME: &str = "Compare";
    let mut result = 0;
    let mut target = 0;
    let mut key = Bytes::new();
    let mut range_end = Bytes::new();
    // Fields 4 to 8 are a `oneof` with the operand, so the last of them counts.
    let mut operand_field = 0;
    let mut number = 0;
    let mut value = Bytes::new();
    while let Some(field) = next(&mut from, NAME)? {
        match field.number {
            1 => result = field.number(NAME)?,
            2 => target = field.number(NAME)?,
            3 => key = field.bytes(NAME)?,
            at @ (4 | 5 | 6 | 8) => {
                number = field.number(NAME)?;
                operand_field = at;
                value = Bytes::new();
            }
            7 => {
                value = field.bytes(NAME)?;
                operand_field = 7;
            }
            64 => range_end = field.bytes(NAME)?,
            _ => {}
        }
    }
    // As in etcd, an operand that is missing or does not fit the target counts as 0 or empty.
    let given = |field| if operand_field == field { number } else { 0 };
    let target = match target {
        0 => CompareTarget::Version(given(4)),
        1 => CompareTarget::Create(given(5)),
        2 => CompareTarget::Mod(given(6)),
        3 => CompareTarget::Value(value),
        4 => CompareTarget::Lease(given(8)),
        _ => {
            return Err(Status::new(
                Code::InvalidArgument,
                "etcdserver: unknown compare target in txn request",
            ));
        }
    };
    let result = match result {
        0 => CompareResult::Equal,
        1 => CompareResult::Greater,
        2 => CompareResult::Less,
        3 => CompareResult::NotEqual,
        // etcd accepts an unknown operator, so it is no error here either.
        _ => CompareResult::Unknown,
    };
    Ok(Compare { key, range_end, result, target })
}
