//! JSON as etcdctl prints it, byte for byte: fields in the order of their declaration, Go's
//! escapes, and for some responses the shape of etcd's client library instead of the protocol's.

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use synod_api::Method;

use super::style::Style;

/// The members of an object; the values are JSON already.
type Members = Vec<(String, String)>;

/// Builds a JSON object in the given order. The values must be JSON already, and the names must
/// need no escaping.
pub(super) fn object<N: AsRef<str>>(members: impl IntoIterator<Item = (N, String)>) -> String {
    let members = members.into_iter().map(|(name, value)| format!("\"{}\":{value}", name.as_ref()));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

pub(super) fn array(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", items.into_iter().collect::<Vec<_>>().join(","))
}

/// Encodes a string as Go does, which also escapes HTML's special characters and Unicode's line and
/// paragraph separators.
pub(super) fn string(text: &str) -> String {
    let escape =
        |json: String, letter: char| json.replace(letter, &format!("\\u{:04x}", u32::from(letter)));
    ['<', '>', '&', '\u{2028}', '\u{2029}']
        .into_iter()
        .fold(serde_json::Value::from(text).to_string(), escape)
}

/// A response as one line.
pub(super) fn response(method: Method, response: &impl Message) -> Result<String> {
    use Method::{MemberAdd, MemberList, MemberPromote, MemberRemove, MemberUpdate};
    let message = DynamicMessage::decode(method.output(), &response.encode_to_vec()[..])?;
    // Only the member commands honour --hex.
    let hex = Style::get().hex
        && matches!(method, MemberAdd | MemberList | MemberPromote | MemberRemove | MemberUpdate);
    // Takes pairs of a protobuf name and etcdctl's name for it. These fields are printed even if
    // they have their default value.
    let renamed = |names: &[(&str, &str)]| -> Members {
        let field = |name: &str| {
            message.get_field_by_name(name).map_or("null".to_owned(), |field| value(&field, hex))
        };
        names.iter().map(|(name, printed)| ((*printed).to_owned(), field(name))).collect()
    };
    let header = message.get_field_by_name("header");
    let header = header
        .as_deref()
        .and_then(Value::as_message)
        .map(|header| members(header, hex))
        .unwrap_or_default();
    let mut all = match method {
        Method::LeaseGrant => {
            [header, renamed(&[("ID", "ID"), ("TTL", "TTL"), ("error", "Error")])].concat()
        }
        Method::LeaseKeepAlive => [header, renamed(&[("ID", "ID"), ("TTL", "TTL")])].concat(),
        Method::LeaseLeases => [header, renamed(&[("leases", "leases")])].concat(),
        Method::LeaseTimeToLive => [
            header,
            renamed(&[
                ("ID", "id"),
                ("TTL", "ttl"),
                ("grantedTTL", "granted-ttl"),
                ("keys", "keys"),
            ]),
        ]
        .concat(),
        Method::Watch => renamed(&[
            ("header", "Header"),
            ("events", "Events"),
            ("compact_revision", "CompactRevision"),
            ("canceled", "Canceled"),
            ("created", "Created"),
            ("cancel_reason", "CancelReason"),
        ]),
        _ => members(&message, hex),
    };
    // etcdctl prints these lists as `null` when they are empty, because they are nil slices in Go.
    for (name, list) in &mut all {
        let is_nil_when_empty = matches!(name.as_str(), "keys" | "Events");
        if is_nil_when_empty && list.as_str() == "[]" {
            "null".clone_into(list);
        }
    }
    Ok(object(all))
}

/// Encodes the fields that do not have their default value. With `hex`, member and cluster ids
/// become hexadecimal strings.
fn members(message: &DynamicMessage, hex: bool) -> Members {
    let descriptor = message.descriptor();
    let declared = descriptor.descriptor_proto().field.iter();
    let fields = declared.filter_map(|field| descriptor.get_field_by_name(field.name()));
    let member =
        |field: prost_reflect::FieldDescriptor| match (field.name(), &*message.get_field(&field)) {
            (name @ ("ID" | "cluster_id" | "member_id"), Value::U64(id)) if hex => {
                (name.to_owned(), format!("\"{id:x}\""))
            }
            ("ID", id) if descriptor.name() == "LeaseStatus" => ("id".to_owned(), value(id, hex)),
            (name, other) => (name.to_owned(), value(other, hex)),
        };
    fields.filter(|field| message.has_field(field)).map(member).collect()
}

fn value(field: &Value, hex: bool) -> String {
    match field {
        Value::Bool(truth) => truth.to_string(),
        Value::I32(number) | Value::EnumNumber(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::String(text) => string(text),
        Value::Bytes(bytes) => format!("\"{}\"", STANDARD.encode(bytes)),
        Value::List(items) => array(items.iter().map(|item| value(item, hex))),
        // Go represents a protobuf `oneof` as a nested object.
        Value::Message(inner) if inner.descriptor().name() == "ResponseOp" => {
            object([("Response", object(members(inner, hex)))])
        }
        Value::Message(inner) => object(members(inner, hex)),
        Value::F32(_) | Value::F64(_) | Value::Map(_) => {
            unreachable!("no response of the API has such a field")
        }
    }
}
