//! Renders encoded protobuf messages as JSON, in one pass over their bytes and without an
//! intermediate tree.
//!
//! `json` describes the format. Each message descriptor is compiled once into a table by field
//! number. Fields keep their order, which is ascending in messages encoded here, with the elements
//! of a list adjacent. Types that no etcd message has (maps, floating point) are rendered through a
//! tree.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::encoding::WireType;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind as ProtoKind, MessageDescriptor, SerializeOptions,
};

/// The field tables of a message, at index 0, and of all messages that it can contain.
struct Schema(Vec<FieldTable>);

/// The fields of a message, by number.
#[derive(Default)]
struct FieldTable(Vec<Option<Field>>);

struct Field {
    /// The JSON text before the value: `"name":`.
    name: Box<[u8]>,
    kind: Kind,
    is_list: bool,
    /// Whether a zero or empty value is written.
    has_presence: bool,
}

impl Field {
    /// Whether protobuf encodes the field as a varint. A list of such values may be packed.
    fn is_number(&self) -> bool {
        !matches!(self.kind, Kind::Bytes | Kind::Text | Kind::Message(_))
    }

    /// Whether JSON omits this value. As in etcd, zero and empty fields are omitted, but not the
    /// elements of a list.
    fn omits(&self, value: &Value<'_>) -> bool {
        if self.has_presence {
            return false;
        }
        match value {
            Value::Number(0) => self.is_number() && !self.is_list,
            // For numbers, this is a packed list without elements.
            Value::Bytes([]) => self.is_number() || !self.is_list,
            _ => false,
        }
    }
}

enum Kind {
    Bool,
    /// A signed 32-bit number; 64-bit numbers are written as strings.
    Int32,
    Int64,
    Uint32,
    Uint64,
    Bytes,
    Text,
    Enum(HashMap<i32, Box<str>>),
    /// A nested message, with the index of its table in the [`Schema`].
    Message(usize),
}

/// The highest field number of etcd's messages is below this.
const FIELD_NUMBER_MAX: u32 = 1000;

/// Appends an encoded message as JSON to `out`. It panics on invalid protobuf, so pass only
/// messages that this server has encoded.
pub(super) fn from_protobuf(message: Bytes, descriptor: MessageDescriptor, out: &mut Vec<u8>) {
    match schema(&descriptor) {
        Some(schema) => {
            let written = write_message(&schema, &schema.0[0], &message, out);
            written.expect("what the service encoded, its own description decodes");
        }
        None => by_tree(message, descriptor, out),
    }
}

/// Renders any message, more slowly, by decoding it into a tree first.
fn by_tree(message: Bytes, descriptor: MessageDescriptor, out: &mut Vec<u8>) {
    let message = DynamicMessage::decode(descriptor, message)
        .expect("what the service encoded, its own description decodes");
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(true);
    let mut writer = serde_json::Serializer::new(out);
    message
        .serialize_with_options(&mut writer, &options)
        .expect("writing into memory does not fail");
}

/// The tables of a message; `None` if it has types that they do not support.
fn schema(descriptor: &MessageDescriptor) -> Option<Arc<Schema>> {
    static KNOWN: LazyLock<Mutex<HashMap<String, Option<Arc<Schema>>>>> =
        LazyLock::new(Mutex::default);
    let mut known = KNOWN.lock();
    if let Some(schema) = known.get(descriptor.full_name()) {
        return schema.clone();
    }
    let mut indices = HashMap::new();
    let mut tables = Vec::new();
    let schema = add_table(descriptor, &mut indices, &mut tables).map(|_| Arc::new(Schema(tables)));
    known.insert(descriptor.full_name().to_owned(), schema.clone());
    schema
}

/// Adds the tables of a message and of the messages in it. Returns its index, or `None` for an
/// unsupported type.
fn add_table(
    descriptor: &MessageDescriptor,
    indices: &mut HashMap<String, usize>,
    tables: &mut Vec<FieldTable>,
) -> Option<usize> {
    if let Some(index) = indices.get(descriptor.full_name()) {
        return Some(*index);
    }
    // The index is reserved first, because a message can contain itself, as a transaction does.
    let index = tables.len();
    indices.insert(descriptor.full_name().to_owned(), index);
    tables.push(FieldTable::default());
    // The well-known types have their own JSON forms.
    if descriptor.full_name().starts_with("google.protobuf.") {
        return None;
    }
    let mut fields = Vec::new();
    for field in descriptor.fields() {
        let number = field.number() as usize;
        if field.number() > FIELD_NUMBER_MAX || field.is_map() {
            return None;
        }
        fields.resize_with(fields.len().max(number + 1), || None);
        fields[number] = Some(describe(&field, indices, tables)?);
    }
    tables[index] = FieldTable(fields);
    Some(index)
}

/// Returns the table entry of a field, or `None` for an unsupported type.
fn describe(
    field: &FieldDescriptor,
    indices: &mut HashMap<String, usize>,
    tables: &mut Vec<FieldTable>,
) -> Option<Field> {
    let kind = match field.kind() {
        ProtoKind::Bool => Kind::Bool,
        ProtoKind::Int32 => Kind::Int32,
        ProtoKind::Int64 => Kind::Int64,
        ProtoKind::Uint32 => Kind::Uint32,
        ProtoKind::Uint64 => Kind::Uint64,
        ProtoKind::Bytes => Kind::Bytes,
        ProtoKind::String => Kind::Text,
        ProtoKind::Enum(names) => {
            Kind::Enum(names.values().map(|value| (value.number(), value.name().into())).collect())
        }
        ProtoKind::Message(message) => Kind::Message(add_table(&message, indices, tables)?),
        _ => return None,
    };
    let name = format!("\"{}\":", field.name()).into_bytes().into();
    Some(Field { name, kind, is_list: field.is_list(), has_presence: field.supports_presence() })
}

/// The encoded value of a field.
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Writes a message with its braces; `None` for invalid protobuf.
fn write_message(
    schema: &Schema,
    table: &FieldTable,
    mut bytes: &[u8],
    out: &mut Vec<u8>,
) -> Option<()> {
    out.push(b'{');
    let empty = out.len();
    // The field number of the list whose bracket is open; 0 for none.
    let mut list = 0;
    while !bytes.is_empty() {
        // A field's key has the wire type in its low three bits, and the field number above them.
        let key = take_varint(&mut bytes)?;
        let value = take_value(key & 7, &mut bytes)?;
        let number = usize::try_from(key >> 3).ok()?;
        let Some(Some(field)) = table.0.get(number) else { continue };
        if field.omits(&value) {
            continue;
        }
        let continues_list = field.is_list && list == number;
        if continues_list {
            out.push(b',');
        } else {
            if list != 0 {
                out.push(b']');
                list = 0;
            }
            if out.len() > empty {
                out.push(b',');
            }
            out.extend_from_slice(&field.name);
            if field.is_list {
                out.push(b'[');
                list = number;
            }
        }
        match value {
            Value::Bytes(packed) if field.is_number() => {
                write_packed(schema, &field.kind, packed, out)?
            }
            value => write_value(schema, &field.kind, value, out)?,
        }
    }
    if list != 0 {
        out.push(b']');
    }
    out.push(b'}');
    Some(())
}

/// Writes the numbers of a packed list, separated by commas.
fn write_packed(schema: &Schema, kind: &Kind, mut packed: &[u8], out: &mut Vec<u8>) -> Option<()> {
    while !packed.is_empty() {
        let number = take_varint(&mut packed)?;
        write_value(schema, kind, Value::Number(number), out)?;
        if !packed.is_empty() {
            out.push(b',');
        }
    }
    Some(())
}

/// Writes one value by protobuf's JSON mapping. Returns `None` if its encoding does not fit its
/// kind.
fn write_value(schema: &Schema, kind: &Kind, value: Value<'_>, out: &mut Vec<u8>) -> Option<()> {
    match (kind, value) {
        (Kind::Bool, Value::Number(value)) => {
            out.extend_from_slice(if value == 0 { b"false" } else { b"true" });
        }
        (Kind::Int32, Value::Number(value)) => write_signed(i64::from(value as i32), out),
        (Kind::Uint32, Value::Number(value)) => write_number(u64::from(value as u32), out),
        (Kind::Int64, Value::Number(value)) => {
            out.push(b'"');
            write_signed(value as i64, out);
            out.push(b'"');
        }
        (Kind::Uint64, Value::Number(value)) => {
            out.push(b'"');
            write_number(value, out);
            out.push(b'"');
        }
        (Kind::Enum(names), Value::Number(value)) => match names.get(&(value as i32)) {
            Some(name) => {
                out.push(b'"');
                out.extend_from_slice(name.as_bytes());
                out.push(b'"');
            }
            None => write_signed(i64::from(value as i32), out),
        },
        (Kind::Bytes, Value::Bytes(value)) => write_base64(value, out),
        (Kind::Text, Value::Bytes(value)) => {
            serde_json::to_writer(out, std::str::from_utf8(value).ok()?).ok()?;
        }
        (Kind::Message(index), Value::Bytes(value)) => {
            write_message(schema, &schema.0[*index], value, out)?
        }
        _ => return None,
    }
    Some(())
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn take_value<'a>(wire_type: u64, bytes: &mut &'a [u8]) -> Option<Value<'a>> {
    let length = match WireType::try_from(wire_type).ok()? {
        WireType::Varint => return take_varint(bytes).map(Value::Number),
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => usize::try_from(take_varint(bytes)?).ok()?,
        WireType::ThirtyTwoBit => 4,
        _ => return None,
    };
    let (value, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(Value::Bytes(value))
}

fn write_signed(value: i64, out: &mut Vec<u8>) {
    if value < 0 {
        out.push(b'-');
    }
    write_number(value.unsigned_abs(), out);
}

fn write_number(mut value: u64, out: &mut Vec<u8>) {
    // `u64::MAX` has 20 digits.
    let mut digits = [0; 20];
    let mut from = digits.len();
    loop {
        from -= 1;
        digits[from] = b'0' + (value % 10) as u8;
        value /= 10;
        if value == 0 {
            break;
        }
    }
    out.extend_from_slice(&digits[from..]);
}

/// Writes standard base64 with padding, in quotes.
fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digit = |bits: u32, index: u32| ALPHABET[(bits >> (6 * index) & 63) as usize];
    out.reserve(bytes.len().div_ceil(3) * 4 + 2);
    out.push(b'"');
    let (whole, rest) = bytes.as_chunks::<3>();
    for [a, b, c] in whole {
        let bits = u32::from_be_bytes([0, *a, *b, *c]);
        out.extend_from_slice(&[digit(bits, 3), digit(bits, 2), digit(bits, 1), digit(bits, 0)]);
    }
    match *rest {
        [a] => {
            let bits = u32::from_be_bytes([0, a, 0, 0]);
            out.extend_from_slice(&[digit(bits, 3), digit(bits, 2), b'=', b'=']);
        }
        [a, b] => {
            let bits = u32::from_be_bytes([0, a, b, 0]);
            out.extend_from_slice(&[digit(bits, 3), digit(bits, 2), digit(bits, 1), b'=']);
        }
        _ => {}
    }
    out.push(b'"');
}

/// Joins the JSON objects of a message's pieces into one object, and the parts of a repeated field
/// into one list.
#[derive(Default)]
pub(super) struct Joiner {
    /// Whether the opening brace is written.
    begun: bool,
    /// The list that the last piece ended with, as `"name":[`, not closed yet.
    list: Vec<u8>,
}

impl Joiner {
    /// Adds the object of one piece: either some fields, or a part of one list.
    pub(super) fn add(&mut self, object: &[u8], out: &mut Vec<u8>) {
        let Some(members) = object.strip_prefix(b"{").and_then(|rest| rest.strip_suffix(b"}"))
        else {
            return;
        };
        if members.is_empty() {
            return;
        }
        // A part of a list begins with `"name":[`. With more than two quotes before the bracket,
        // the list is not the first field.
        let list = members.windows(2).position(|pair| pair == b":[").map(|at| &members[..at + 2]);
        let list = list.filter(|name| name.iter().filter(|byte| **byte == b'"').count() == 2);
        match list {
            Some(name) if self.list == name => {
                out.push(b',');
                out.extend_from_slice(&members[name.len()..members.len() - 1]);
            }
            Some(name) => {
                self.begin(out);
                out.extend_from_slice(&members[..members.len() - 1]);
                self.list = name.to_vec();
            }
            None => {
                self.begin(out);
                out.extend_from_slice(members);
            }
        }
    }

    /// Closes the object.
    pub(super) fn end(&mut self, out: &mut Vec<u8>) {
        if !self.begun {
            out.push(b'{');
        }
        self.close_list(out);
        out.push(b'}');
    }

    /// Writes what must precede a new field.
    fn begin(&mut self, out: &mut Vec<u8>) {
        self.close_list(out);
        out.push(if self.begun { b',' } else { b'{' });
        self.begun = true;
    }

    fn close_list(&mut self, out: &mut Vec<u8>) {
        if !self.list.is_empty() {
            self.list.clear();
            out.push(b']');
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use synod_api::Method;
    use synod_api::etcdserverpb as pb;
    use synod_api::mvccpb::{Event, KeyValue};

    use super::*;

    /// The objects of a response's pieces are joined into one, and so is a list across pieces.
    #[test]
    fn pieces_are_joined() {
        let joined = |pieces: &[&str]| {
            let (mut joiner, mut out) = (Joiner::default(), Vec::new());
            pieces.iter().for_each(|piece| joiner.add(piece.as_bytes(), &mut out));
            joiner.end(&mut out);
            String::from_utf8(out).unwrap()
        };
        let pieces = [
            r#"{"header":{"revision":"2"}}"#,
            r#"{"kvs":[{"key":"YQ=="}]}"#,
            r#"{"kvs":[{"key":"Yg=="},{"key":"Yw=="}]}"#,
            r#"{"more":true,"count":"9"}"#,
            "{}",
        ];
        let whole = r#"{"header":{"revision":"2"},"kvs":[{"key":"YQ=="},{"key":"Yg=="},{"key":"Yw=="}],"more":true,"count":"9"}"#;
        assert_eq!(joined(&pieces), whole);
        assert_eq!(
            joined(&pieces[1..3]),
            r#"{"kvs":[{"key":"YQ=="},{"key":"Yg=="},{"key":"Yw=="}]}"#
        );
        assert_eq!(joined(&[]), "{}");
    }

    /// Responses have the format of etcd's gateway.
    #[test]
    fn replies_as_etcd_writes_them() {
        let pair = KeyValue {
            key: "k".into(),
            create_revision: 2,
            mod_revision: 3,
            version: 2,
            value: Bytes::from_static(&[0xfb, 0xff]),
            lease: 0,
        };
        let header =
            pb::ResponseHeader { cluster_id: u64::MAX, member_id: 1, revision: 3, raft_term: 2 };
        let reply =
            pb::RangeResponse { header: Some(header), kvs: vec![pair], more: false, count: 1 };
        let mut out = Vec::new();
        from_protobuf(reply.encode_to_vec().into(), Method::Range.output(), &mut out);
        let expected = concat!(
            r#"{"header":{"cluster_id":"18446744073709551615","member_id":"1","revision":"3","raft_term":"2"},"#,
            r#""kvs":[{"key":"aw==","create_revision":"2","mod_revision":"3","version":"2","value":"+/8="}],"count":"1"}"#
        );
        assert_eq!(String::from_utf8(out).unwrap(), expected);

        let member = pb::Member {
            id: 5,
            peer_urls: vec!["u".into()],
            is_learner: true,
            ..Default::default()
        };
        let reply = pb::MemberListResponse { header: None, members: vec![member] };
        let mut out = Vec::new();
        from_protobuf(reply.encode_to_vec().into(), Method::MemberList.output(), &mut out);
        assert_eq!(out, br#"{"members":[{"ID":"5","peerURLs":["u"],"isLearner":true}]}"#);

        let alarm = pb::AlarmMember { member_id: 5, alarm: 1 };
        let reply = pb::AlarmResponse { header: None, alarms: vec![alarm] };
        let mut out = Vec::new();
        from_protobuf(reply.encode_to_vec().into(), Method::Alarm.output(), &mut out);
        assert_eq!(out, br#"{"alarms":[{"memberID":"5","alarm":"NOSPACE"}]}"#);
    }

    /// Direct rendering equals rendering through a tree, for nested messages, lists, zero members
    /// of a oneof, unknown enum values, and characters that JSON escapes.
    #[test]
    fn rendering_equals_the_tree() {
        let pair = |number: i64| KeyValue {
            key: number.to_string().repeat(number as usize % 5).into(),
            create_revision: number,
            mod_revision: -number,
            value: vec![number as u8; number as usize].into(),
            lease: i64::MIN,
            ..Default::default()
        };
        let range =
            pb::RangeResponse { kvs: (0..9).map(pair).collect(), count: 9, ..Default::default() };
        let response = |range| pb::ResponseOp {
            response: Some(pb::response_op::Response::ResponseRange(range)),
        };
        let txn = pb::TxnResponse {
            responses: vec![response(range), response(Default::default())],
            ..Default::default()
        };
        let nested = pb::response_op::Response::ResponseTxn(pb::TxnResponse {
            header: Some(Default::default()),
            ..txn.clone()
        });
        let events = (0..3).map(|kind| Event { r#type: kind, kv: Some(pair(3)), prev_kv: None });
        let watched = pb::WatchResponse {
            watch_id: -1,
            cancel_reason: "\"a\\b\u{1}\u{fc}\n\"".to_owned(),
            events: events.collect(),
            ..Default::default()
        };
        let compare = pb::Compare {
            target_union: Some(pb::compare::TargetUnion::Version(0)),
            ..Default::default()
        };
        let status = pb::StatusResponse {
            errors: vec![String::new(), "x".to_owned()],
            is_learner: true,
            ..Default::default()
        };
        let said = [
            (
                Method::Txn.output(),
                pb::TxnResponse {
                    responses: vec![pb::ResponseOp { response: Some(nested) }],
                    ..txn
                }
                .encode_to_vec(),
            ),
            (Method::Watch.output(), watched.encode_to_vec()),
            (
                Method::Txn.input(),
                pb::TxnRequest { compare: vec![compare], ..Default::default() }.encode_to_vec(),
            ),
            (Method::Status.output(), status.encode_to_vec()),
        ];
        for (descriptor, message) in said {
            let (mut straight, mut tree) = (Vec::new(), Vec::new());
            assert!(schema(&descriptor).is_some(), "{}", descriptor.full_name());
            from_protobuf(message.clone().into(), descriptor.clone(), &mut straight);
            by_tree(message.into(), descriptor, &mut tree);
            assert_eq!(String::from_utf8(straight), String::from_utf8(tree));
        }
    }
}
