//! How responses are written for programs: the JSON of `synod`, `-w fields` and `-w protobuf`.

use std::fmt::Write as _;
use std::sync::LazyLock;

use anyhow::Result;
use prost::Message;
use prost_reflect::{DynamicMessage, ReflectMessage, SerializeOptions, Value as Field};
use serde_json::{Value, json};
use synod_api::Method;
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

use super::etcdctl_json;
use super::style::{Format, Style};
use super::usage::{Usage, etcdctl_status, with_status};

/// Encodes a response for standard output, in the format that `-w` selects.
pub(super) fn written(method: Method, answer: &impl Message) -> Result<Vec<u8>> {
    let text = match Style::get().format {
        Format::Protobuf => return Ok(answer.encode_to_vec()),
        Format::Fields if Style::get().is_etcdctl => {
            return Ok(fields(method, answer)?.into_bytes());
        }
        Format::Fields => fields(method, answer)?.trim_end_matches('\n').to_owned(),
        _ if Style::get().is_etcdctl => etcdctl_json::response(method, answer)?,
        _ => text(method, answer)?,
    };
    Ok((text + "\n").into_bytes())
}

/// Encodes the responses of several endpoints, each with its endpoint. In JSON, `name` is the key
/// of each response.
pub(super) fn written_of_each(
    name: &str,
    method: Method,
    answers: &[(String, impl Message)],
) -> Result<Vec<u8>> {
    let text = match Style::get().format {
        Format::Protobuf => {
            let why = "protobuf is not supported as output format of several endpoints";
            return Err(with_status(etcdctl_status::BAD_FEATURE, Usage(why.to_owned()).into()));
        }
        Format::Fields => {
            let each = answers.iter().map(|(endpoint, answer)| {
                // The endpoint follows the header.
                let lines = fields(method, answer)?;
                let header = lines
                    .find("\"RaftTerm\"")
                    .and_then(|at| Some(at + lines[at..].find('\n')? + 1));
                let (header, rest) = lines.split_at(header.unwrap_or(0));
                Ok(format!("{header}\"Endpoint\" : {}\n{rest}\n", quoted(endpoint.as_bytes())))
            });
            each.collect::<Result<String>>()?
        }
        _ if Style::get().is_etcdctl => {
            let each = answers.iter().map(|(endpoint, answer)| {
                let members = [
                    ("Endpoint", etcdctl_json::string(endpoint)),
                    (name, etcdctl_json::response(method, answer)?),
                ];
                Ok(etcdctl_json::object(members))
            });
            let each = each.collect::<Result<Vec<_>>>()?;
            if each.is_empty() { "null\n".to_owned() } else { etcdctl_json::array(each) + "\n" }
        }
        _ => {
            let each = answers.iter().map(|(endpoint, answer)| {
                Ok(json!({ "Endpoint": endpoint, name: value(method, answer)? }))
            });
            Value::Array(each.collect::<Result<_>>()?).to_string() + "\n"
        }
    };
    Ok(text.into_bytes())
}

/// Encodes a response as a line of JSON. Responses about leases, transactions and watches go
/// through `value`. The others are serialized directly, which keeps the order of their fields.
fn text(method: Method, answer: &impl Message) -> Result<String> {
    let is_reshaped = matches!(
        method,
        Method::LeaseGrant
            | Method::LeaseKeepAlive
            | Method::LeaseTimeToLive
            | Method::LeaseLeases
            | Method::Txn
            | Method::Watch
    );
    if is_reshaped || Style::get().hex {
        return Ok(value(method, answer)?.to_string());
    }
    let mut line = Vec::new();
    let message = DynamicMessage::decode(method.output(), &answer.encode_to_vec()[..])?;
    message.serialize_with_options(&mut serde_json::Serializer::new(&mut line), &options())?;
    Ok(String::from_utf8(line)?)
}

fn options() -> SerializeOptions {
    SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false)
}

/// A response as JSON, with the field names of the protocol, and numbers as numbers.
pub(super) fn value(method: Method, answer: &impl Message) -> Result<Value> {
    let message = DynamicMessage::decode(method.output(), &answer.encode_to_vec()[..])?;
    let mut value = message.serialize_with_options(serde_json::value::Serializer, &options())?;
    reshape(method, &mut value);
    if Style::get().hex {
        write_ids_in_hex(&mut value);
    }
    Ok(value)
}

/// Makes the IDs of clusters, members and leases hexadecimal strings, as commands take them. Tools
/// such as jq would round them as numbers.
fn write_ids_in_hex(value: &mut Value) {
    const IDS: [&str; 7] = ["ID", "id", "cluster_id", "member_id", "memberID", "leader", "lease"];
    match value {
        Value::Array(items) => items.iter_mut().for_each(write_ids_in_hex),
        Value::Object(fields) => {
            for (name, field) in fields {
                match field.as_u64().or(field.as_i64().map(i64::cast_unsigned)) {
                    Some(id) if IDS.contains(&name.as_str()) => *field = format!("{id:x}").into(),
                    _ => write_ids_in_hex(field),
                }
            }
        }
        _ => {}
    }
}

/// Adds etcdctl's field names to a response about leases, beside the protocol's names, so that a
/// script can use either.
fn reshape(method: Method, value: &mut Value) {
    let Value::Object(fields) = value else { return };
    if !matches!(
        method,
        Method::LeaseGrant | Method::LeaseKeepAlive | Method::LeaseTimeToLive | Method::LeaseLeases
    ) {
        return;
    }
    if let Some(Value::Object(header)) = fields.get("header").cloned() {
        fields.extend(header);
    }
    if method == Method::LeaseGrant {
        fields.entry("Error").or_insert(json!(""));
    }
    if method == Method::LeaseTimeToLive {
        for (old, new, otherwise) in [
            ("ID", "id", json!(0)),
            ("TTL", "ttl", json!(0)),
            ("grantedTTL", "granted-ttl", json!(0)),
            ("keys", "keys", Value::Null),
        ] {
            fields.insert(new.to_owned(), fields.get(old).cloned().unwrap_or(otherwise));
        }
    }
    if let Some(Value::Array(leases)) = fields.get_mut("leases") {
        for lease in leases.iter_mut().filter_map(Value::as_object_mut) {
            lease.insert("id".to_owned(), lease.get("ID").cloned().unwrap_or(json!(0)));
        }
    }
}

/// A response as lines of `"Name" : value`.
pub(super) fn fields(method: Method, answer: &impl Message) -> Result<String> {
    let message = DynamicMessage::decode(method.output(), &answer.encode_to_vec()[..])?;
    let mut lines = String::new();
    write_fields(&mut lines, "", &message);
    Ok(lines)
}

/// Appends a message in the layout of etcdctl's `-w fields`. Nested messages are flattened, and
/// `prefix` goes before each field name.
fn write_fields(lines: &mut String, prefix: &str, message: &DynamicMessage) {
    let descriptor = message.descriptor();
    let is_etcdctl = Style::get().is_etcdctl;
    let mut all: Vec<_> = descriptor.fields().collect();
    // As in etcdctl, an event's previous key-value pair is printed before the new one.
    if descriptor.name() == "Event" {
        all.sort_by_key(|field| match field.name() {
            "type" => 0,
            "prev_kv" => 1,
            _ => 2,
        });
    }
    for field in all {
        let value = message.get_field(&field);
        let is_unset = field.supports_presence() && !message.has_field(&field);
        match (field.name(), &*value) {
            ("header", Field::Message(header)) => write_header(lines, header),
            // etcdctl does not print these fields.
            (
                "error" | "watch_id" | "fragment" | "created" | "canceled" | "compact_revision"
                | "cancel_reason",
                _,
            ) => {}
            (_, _) if is_unset => {}
            ("roles", Field::List(roles))
                if is_etcdctl && descriptor.name() == "AuthRoleListResponse" =>
            {
                let roles = roles
                    .iter()
                    .filter_map(Field::as_str)
                    .map(|role| format!(" {}", quoted(role.as_bytes())));
                lines.push_str(&format!("\"Roles\" :{}\n", roles.collect::<String>()));
            }
            (name, Field::Message(inner)) => write_fields(lines, prefix_of(name, prefix), inner),
            (name, Field::List(list)) => {
                for item in list {
                    match item {
                        Field::Message(inner) => {
                            write_fields(lines, prefix_of(name, prefix), inner);
                            if matches!(name, "members" | "alarms") {
                                lines.push('\n');
                            }
                        }
                        plain => {
                            // Each item gets a line under the singular name: `keys` becomes `Key`.
                            write_field(lines, prefix, name.trim_end_matches('s'), plain, None)
                        }
                    }
                }
            }
            (name, plain) => {
                let kind = field.kind();
                write_field(lines, prefix, name, plain, kind.as_enum());
            }
        }
    }
}

/// Returns the prefix for the fields of a nested message: etcdctl prints `prev_kv.key` as
/// `PrevKey`.
fn prefix_of<'a>(name: &str, prefix: &'a str) -> &'a str {
    if name.starts_with("prev_kv") { "Prev" } else { prefix }
}

fn write_header(lines: &mut String, header: &DynamicMessage) {
    for field in header.descriptor().fields() {
        let value = header.get_field(&field);
        if field.name() != "revision" || value.as_i64() != Some(0) {
            write_field(lines, "", field.name(), &value, None);
        }
    }
}

/// Appends one scalar field under etcdctl's name for it. `kind` names the values of an enum.
fn write_field(
    lines: &mut String,
    prefix: &str,
    name: &str,
    value: &Field,
    kind: Option<&prost_reflect::EnumDescriptor>,
) {
    let upper = |part: &str| {
        let mut letters = part.chars();
        letters.next().map_or(String::new(), |first| first.to_uppercase().chain(letters).collect())
    };
    let name: String = match name {
        "cluster_id" => "ClusterID".to_owned(),
        "member_id" => "MemberID".to_owned(),
        "alarm" => "AlarmType".to_owned(),
        other => other.split('_').map(upper).collect(),
    };
    let is_id = name.ends_with("ID") || name == "Lease";
    let text = match value {
        Field::Bytes(bytes) => quoted(bytes),
        Field::String(text) => quoted(text.as_bytes()),
        Field::I64(id) if is_id && Style::get().hex => format!("{id:016x}"),
        Field::U64(id) if is_id && Style::get().hex => format!("{id:x}"),
        Field::EnumNumber(number) => kind
            .and_then(|kind| kind.get_value(*number))
            .map_or_else(|| number.to_string(), |value| value.name().to_owned()),
        Field::I64(number) => number.to_string(),
        Field::U64(number) => number.to_string(),
        Field::I32(number) => number.to_string(),
        Field::U32(number) => number.to_string(),
        Field::Bool(truth) => truth.to_string(),
        other => format!("{other:?}"),
    };
    // etcdctl prints two spaces before this one value.
    let gap = if name == "PermType" && Style::get().is_etcdctl { "  " } else { " " };
    lines.push_str(&format!("\"{prefix}{name}\" :{gap}{text}\n"));
}

/// Bytes between quotes, escaped as Go's `%q` does.
pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::new();
    push_quoted(&mut text, bytes);
    text
}

pub(super) fn push_quoted(text: &mut String, bytes: &[u8]) {
    text.push('"');
    for chunk in bytes.utf8_chunks() {
        let mut rest = chunk.valid();
        let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && byte != b'"' && byte != b'\\';
        while let Some(at) = rest.bytes().position(|byte| !is_plain(byte)) {
            text.push_str(&rest[..at]);
            let mut letters = rest[at..].chars();
            push_letter(text, letters.next().expect("a byte was found there"));
            rest = letters.as_str();
        }
        text.push_str(rest);
        chunk.invalid().iter().for_each(|byte| push_escaped(text, *byte));
    }
    text.push('"');
}

/// Appends a character of a quoted text.
fn push_letter(text: &mut String, letter: char) {
    match letter {
        '"' | '\\' => text.extend(['\\', letter]),
        '\n' => text.push_str("\\n"),
        '\r' => text.push_str("\\r"),
        '\t' => text.push_str("\\t"),
        '\x07' => text.push_str("\\a"),
        '\x08' => text.push_str("\\b"),
        '\x0b' => text.push_str("\\v"),
        '\x0c' => text.push_str("\\f"),
        _ if letter.is_ascii_control() => push_escaped(text, letter as u8),
        _ if is_printable(letter) => text.push(letter),
        '\u{10000}'.. => _ = write!(text, "\\U{:08x}", letter as u32),
        _ => _ = write!(text, "\\u{:04x}", letter as u32),
    }
}

/// As Go's `strconv.IsPrint`, for a character that is not ASCII.
fn is_printable(letter: char) -> bool {
    use GeneralCategoryGroup::{Other, Separator};
    !matches!(letter.general_category_group(), Other | Separator)
}

/// Bytes as `--hex` prints them.
pub(super) fn hexadecimal(bytes: &[u8]) -> String {
    let mut text = vec![0; 4 * bytes.len()];
    for (place, byte) in text.as_chunks_mut().0.iter_mut().zip(bytes) {
        *place = ESCAPES[usize::from(*byte)];
    }
    String::from_utf8(text).expect("the escapes are ASCII")
}

fn push_escaped(text: &mut String, byte: u8) {
    text.push_str(str::from_utf8(&ESCAPES[usize::from(byte)]).expect("the escapes are ASCII"));
}

/// Each byte as `\xff`. Formatting them one by one would take most of the time of a long list.
static ESCAPES: LazyLock<[[u8; 4]; 256]> = LazyLock::new(|| {
    std::array::from_fn(|byte| *format!("\\x{byte:02x}").as_bytes().as_array().expect("four bytes"))
});

#[cfg(test)]
mod tests {
    use synod_api::etcdserverpb as pb;
    use synod_api::mvccpb::KeyValue;

    use super::*;

    /// Unassigned, private and invisible characters are escaped, as by etcdctl. Accents are not.
    #[test]
    fn only_printable_characters_are_quoted_as_they_are() {
        let text = "'é\u{301}語😀\u{85}\u{a0}\u{378}\u{600}\u{e000}\u{f0000}";
        let escapes = r"\u0085\u00a0\u0378\u0600\ue000\U000f0000";
        assert_eq!(quoted(text.as_bytes()), format!("\"'é\u{301}語😀{escapes}\""));
    }

    /// Fields are named and quoted as etcdctl does it.
    #[test]
    fn fields_are_etcdctls() {
        let header = pb::ResponseHeader { cluster_id: 1, member_id: 2, revision: 3, raft_term: 4 };
        let pair = KeyValue {
            key: "b".into(),
            create_revision: 12,
            mod_revision: 16,
            version: 5,
            value: (&b"x\x01\xc3\xa9\"\\\ny\xff"[..]).into(),
            lease: 0,
        };
        let answer =
            pb::RangeResponse { header: Some(header), kvs: vec![pair], more: false, count: 1 };
        let expected = "\"ClusterID\" : 1\n\"MemberID\" : 2\n\"Revision\" : 3\n\"RaftTerm\" : 4\n\"Key\" : \"b\"\n\
                        \"CreateRevision\" : 12\n\"ModRevision\" : 16\n\"Version\" : 5\n\"Value\" : \"x\\x01é\\\"\\\\\\ny\\xff\"\n\
                        \"Lease\" : 0\n\"More\" : false\n\"Count\" : 1\n";
        assert_eq!(fields(Method::Range, &answer).expect("it is one"), expected);
    }

    /// Leases are told as etcdctl's library holds them, and as before.
    #[test]
    fn leases_have_both_shapes() {
        let header = pb::ResponseHeader { revision: 3, ..pb::ResponseHeader::default() };
        let answer =
            pb::LeaseGrantResponse { header: Some(header), id: 7, ttl: 60, error: String::new() };
        let expected =
            json!({ "header": { "revision": 3 }, "revision": 3, "ID": 7, "TTL": 60, "Error": "" });
        assert_eq!(value(Method::LeaseGrant, &answer).expect("it is one"), expected);
    }
}
