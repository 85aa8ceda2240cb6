//! Converts JSON to protobuf by the message descriptors; `render` is the inverse.
//!
//! Both follow etcd's gateway: field names as in the `.proto` files, 64-bit numbers as strings,
//! bytes in standard base64, zero and empty fields omitted, enums by name. Input may also use
//! URL-safe or line-wrapped base64; unknown fields and enum names are ignored. The nesting limit is
//! serde_json's (128 levels).

use bytes::{Buf, Bytes, BytesMut};
use prost_reflect::prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, Kind, MessageDescriptor};
use serde_json::Value;

use super::json_numbers;
use crate::status::{Code, Status};

/// Encodes a JSON text as protobuf; an empty text is an empty message.
///
/// # Errors
/// InvalidArgument, with the reason and the position.
pub(super) fn to_protobuf(text: &[u8], descriptor: MessageDescriptor) -> Result<Bytes, Status> {
    if text.iter().all(u8::is_ascii_whitespace) {
        return Ok(Bytes::new());
    }
    let text = json_numbers::without_rounding(text);
    // The rare spellings need a slower way, so they are tried second.
    let message = match read(&text, descriptor.clone()) {
        Err(error) if error.is_data() => read_leniently(&text, descriptor).ok_or(error),
        strict => strict,
    };
    let message = message.map_err(|error| Status::new(Code::InvalidArgument, error.to_string()))?;
    Ok(message.encode_to_vec().into())
}

fn read(text: &[u8], descriptor: MessageDescriptor) -> serde_json::Result<DynamicMessage> {
    let mut parser = serde_json::Deserializer::from_slice(text);
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let message = DynamicMessage::deserialize_with_options(descriptor, &mut parser, &options)?;
    parser.end()?;
    Ok(message)
}

/// Parses a text whose base64 is wrapped into lines, as many libraries write it. Go's decoder, and
/// so etcd, ignores line breaks. It also takes a whole number in quotes, such as `"30.0"`.
fn read_leniently(text: &[u8], descriptor: MessageDescriptor) -> Option<DynamicMessage> {
    let mut value = serde_json::from_slice(text).ok()?;
    respell(&mut value, &descriptor);
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    DynamicMessage::deserialize_with_options(descriptor, value, &options).ok()
}

/// Removes line breaks from all base64 values, and makes whole numbers in quotes plain integers.
fn respell(object: &mut Value, descriptor: &MessageDescriptor) {
    for (name, value) in object.as_object_mut().into_iter().flatten() {
        let field =
            descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name));
        let Some(field) = field.filter(|field| !field.is_map()) else { continue };
        let each = match value {
            Value::Array(all) => &mut all[..],
            one => std::slice::from_mut(one),
        };
        for value in each {
            match (field.kind(), value) {
                (Kind::Bytes, Value::String(text)) => {
                    text.retain(|sign| !matches!(sign, '\r' | '\n'))
                }
                (Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64, Value::String(text)) => {
                    if let Some(integer) = json_numbers::exact(text) {
                        *text = integer;
                    }
                }
                (Kind::Message(message), value) => respell(value, &message),
                _ => {}
            }
        }
    }
}

/// The JSON of an error. etcd 3.4 and 3.5 name the text `error`, and later versions `message`, so
/// both are sent. The fields have the order of the older versions.
pub(super) fn failure(status: &Status) -> Vec<u8> {
    let text = serde_json::Value::from(status.message.as_ref());
    format!(r#"{{"error":{text},"message":{text},"code":{}}}"#, status.code as u8).into_bytes()
}

/// The JSON of an error within a stream, with the field names of old and new versions.
pub(super) fn stream_failure(status: &Status) -> Vec<u8> {
    let http = http::StatusCode::from_u16(status.code.http()).ok();
    let line = serde_json::json!({ "error": {
        "grpc_code": status.code as u8,
        "http_code": status.code.http(),
        "http_status": http.and_then(|code| code.canonical_reason()).unwrap_or_default(),
        "code": status.code as u8,
        "message": status.message,
    }});
    let mut line = line.to_string().into_bytes();
    line.push(b'\n');
    line
}

/// Splits a body into its JSON objects as it arrives, in one pass.
///
/// It only counts the brackets outside of strings. Validation is left to the parser.
pub(super) struct ObjectSplitter {
    buffer: BytesMut,
    /// The number of bytes of `buffer` already scanned.
    scanned: usize,
    /// Whether `buffer` is the end of a larger allocation.
    is_remainder: bool,
    /// The number of open braces and brackets.
    depth: usize,
    in_string: bool,
    /// Whether the last byte was a backslash that escapes the next one.
    escaped: bool,
    object_max: usize,
}

impl ObjectSplitter {
    /// A splitter that refuses objects longer than `object_max`.
    pub(super) fn new(object_max: usize) -> ObjectSplitter {
        ObjectSplitter {
            buffer: BytesMut::new(),
            scanned: 0,
            is_remainder: false,
            depth: 0,
            in_string: false,
            escaped: false,
            object_max,
        }
    }

    /// Adds received data.
    pub(super) fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// Takes the next complete object, or returns `None` if more data is needed.
    ///
    /// # Errors
    /// For anything but an object, and for an object that is too long.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, Status> {
        while let Some(&byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            if self.in_string {
                match byte {
                    _ if self.escaped => self.escaped = false,
                    b'\\' => self.escaped = true,
                    b'"' => self.in_string = false,
                    _ => {}
                }
                continue;
            }
            match byte {
                b'{' => self.depth += 1,
                b'[' if self.depth > 0 => self.depth += 1,
                _ if self.depth == 0 && byte.is_ascii_whitespace() => {
                    self.buffer.advance(self.scanned);
                    self.scanned = 0;
                    self.is_remainder = true;
                }
                _ if self.depth == 0 => {
                    return Err(Status::new(Code::InvalidArgument, "expected a JSON object"));
                }
                b'}' | b']' => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        let object = self.buffer.split_to(self.scanned).freeze();
                        self.scanned = 0;
                        self.is_remainder = true;
                        self.check_length(object.len())?;
                        return Ok(Some(object));
                    }
                }
                b'"' => self.in_string = true,
                _ => {}
            }
        }
        if self.is_remainder {
            // The copy frees the memory of earlier objects, which `allocated` would not count.
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.is_remainder = false;
        }
        self.check_length(self.buffer.len())?;
        Ok(None)
    }

    /// The buffered bytes of an incomplete object.
    pub(super) fn unfinished(&self) -> usize {
        self.buffer.len()
    }

    /// The memory for an incomplete object.
    pub(super) fn allocated(&self) -> usize {
        self.buffer.capacity()
    }

    fn check_length(&self, length: usize) -> Result<(), Status> {
        if length > self.object_max { Err(too_large(length, self.object_max)) } else { Ok(()) }
    }
}

/// The status for a body or object that is too long.
pub(super) fn too_large(length: usize, max: usize) -> Status {
    Status::new(
        Code::ResourceExhausted,
        format!("grpc: received message larger than max ({length} vs. {max})"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    use synod_api::Method;
    use synod_api::etcdserverpb as pb;

    fn read(method: Method, text: &str) -> Result<Bytes, Status> {
        super::to_protobuf(text.as_bytes(), method.input())
    }

    /// Requests are parsed as etcd's gateway does: numbers as strings or numbers, enums by name or
    /// number, both spellings of a field, both base64 alphabets, and unknown fields ignored.
    #[test]
    fn requests_in_every_spelling() {
        let expected = pb::RangeRequest {
            key: Bytes::from_static(&[0xfb, 0xff]),
            range_end: Bytes::from_static(b"b"),
            limit: 7,
            sort_order: 2,
            sort_target: 3,
            ..Default::default()
        };
        for text in [
            r#"{"key":"+/8=","range_end":"Yg==","limit":"7","sort_order":"DESCEND","sort_target":"MOD"}"#,
            r#"{"key":"-_8","rangeEnd":"Yg","limit":7,"sortOrder":2,"sort_target":3,"nobody":{"knows":[1]}}"#,
            r#" {"key":"-_8=","range_end":"Yg==","limit":7.0,"sort_order":"DESCEND","sort_target":3} "#,
        ] {
            let bytes = read(Method::Range, text).unwrap();
            assert_eq!(pb::RangeRequest::decode(bytes).unwrap(), expected, "{text}");
        }
        assert!(read(Method::Range, "").unwrap().is_empty());
    }

    /// An ID keeps every digit in each spelling of a whole number. Any other number is refused.
    #[test]
    fn ids_are_never_rounded() {
        let id = |text: &str| {
            let message = read(Method::LeaseRevoke, &format!(r#"{{"ID":{text}}}"#)).ok()?;
            Some(pb::LeaseRevokeRequest::decode(message).unwrap().id)
        };
        for text in ["9007199254740993.0", r#""9007199254740993.0""#, "9.007199254740993e15"] {
            assert_eq!(id(text), Some(9_007_199_254_740_993), "{text}");
        }
        for text in
            ["9007199254740993.5", r#""30.5""#, "-9223372036854775809", "9223372036854775808.0"]
        {
            assert_eq!(id(text), None, "{text}");
        }
    }

    /// Base64 may contain line breaks at any depth; other invalid characters are refused with their
    /// position.
    #[test]
    fn lines_of_base64_are_joined() {
        let text = r#"{"compare":[{"key":"YW\nJj\r\n"}],"success":[{"requestPut":{"key":"YWJj\n","value":"\n"}}]}"#;
        let txn = pb::TxnRequest::decode(read(Method::Txn, text).unwrap()).unwrap();
        assert_eq!(txn.compare[0].key, "abc");
        let Some(pb::request_op::Request::RequestPut(put)) = &txn.success[0].request else {
            panic!("a put")
        };
        assert_eq!((&put.key[..], &put.value[..]), (&b"abc"[..], &b""[..]));
        let refused = read(Method::Range, r#"{"key":"YWJj\n!"}"#).unwrap_err();
        assert!(refused.message.contains("line 1 column"), "{}", refused.message);
        let name = read(Method::Campaign, r#"{"name":"YQ==\n","value":"\t"}"#).unwrap_err();
        assert_eq!(name.code, Code::InvalidArgument);
    }

    /// Invalid input is refused as a whole and never panics.
    #[test]
    fn nonsense_is_refused() {
        let deep = format!("{{\"nobody\":{}", "[".repeat(1_000_000));
        let deep_txn = "{\"success\":[{\"request_txn\":".repeat(100_000);
        for text in [
            "{\"key\":\"%%%\"}",
            "{\"key\":5}",
            "{\"limit\":1.5}",
            "{\"limit\":\"x\"}",
            "{\"limit\":\"9223372036854775808\"}",
            "{\"limit\":1e40}",
            "[]",
            "{}{}",
            "{\"key\":",
            "\u{feff}{}",
            "nul",
            &deep,
            &deep_txn,
        ] {
            let refusal =
                read(Method::Range, text).map(|_| ()).and_then(|()| read(Method::Txn, text));
            assert_eq!(refusal.unwrap_err().code, Code::InvalidArgument, "{:.40}", text);
        }
    }

    /// The same objects result for any split of the body, also with braces in strings.
    #[test]
    fn bodies_are_cut_into_objects() {
        let body = br#" {"a":"}\"{"} {"b":[{"c":1},[]]}{}"#;
        for size in 1..=body.len() {
            let mut objects = ObjectSplitter::new(100);
            let mut out = Vec::new();
            for piece in body.chunks(size) {
                objects.push(piece);
                while let Some(object) = objects.next().unwrap() {
                    out.push(object);
                }
            }
            assert_eq!(
                out,
                [&br#"{"a":"}\"{"}"#[..], br#"{"b":[{"c":1},[]]}"#, b"{}"],
                "pieces of {size}"
            );
            assert_eq!((objects.unfinished(), objects.allocated()), (0, 0));
        }
    }

    /// A body that is not a sequence of objects, or whose object exceeds the limit, is refused.
    #[test]
    fn bodies_without_end_are_refused() {
        let mut objects = ObjectSplitter::new(10);
        objects.push(b"  ]");
        assert_eq!(objects.next().unwrap_err().code, Code::InvalidArgument);
        let mut objects = ObjectSplitter::new(10);
        objects.push(b"{\"aaaaaaaaaaaaaaaa");
        assert_eq!(objects.next().unwrap_err().code, Code::ResourceExhausted);
    }
}
