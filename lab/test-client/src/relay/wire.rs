//! The two encodings of a call, gRPC and the JSON gateway: where a message ends, and what it holds.

use std::io::Read;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, Response, StatusCode, header};
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor};
use serde_json::{Value, json};
use synod_api::Method;

/// The largest message that `synod test-client` relays.
pub(super) const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// A gRPC message begins with a compression flag, and its length in four bytes.
const GRPC_PREFIX: usize = 5;

// The status codes of gRPC that the relay acts on.
const CANCELED: u64 = 1;
const DEADLINE_EXCEEDED: u64 = 4;
const UNAVAILABLE: u64 = 14;

/// The error with which a call has ended.
#[derive(Debug, PartialEq)]
pub(super) struct CallError {
    code: u64,
    pub(super) message: String,
}

impl CallError {
    /// The error in the headers or trailers of a gRPC response.
    pub(super) fn from_headers(headers: &HeaderMap) -> Option<CallError> {
        let text = |name| headers.get(name)?.to_str().ok();
        let code = text("grpc-status")?.parse().ok().filter(|code| *code != 0)?;
        Some(CallError { code, message: text("grpc-message").unwrap_or_default().to_owned() })
    }

    fn from_json(object: &Value) -> Option<CallError> {
        // Within a stream, the fields are one level deeper.
        let nested = object.get("error")?;
        let error = if nested.is_object() { nested } else { object };
        let message = error["message"].as_str()?.to_owned();
        Some(CallError { code: error["code"].as_u64()?, message })
    }

    pub(super) fn is_unavailable(&self) -> bool {
        self.code == UNAVAILABLE
    }

    /// Whether the client has asked for this end, by a deadline or a cancellation.
    pub(super) fn is_requested(&self) -> bool {
        matches!(self.code, CANCELED | DEADLINE_EXCEEDED)
    }
}

/// What a message holds.
#[derive(Debug, PartialEq)]
pub(super) enum Content {
    Protobuf(Bytes),
    Error(CallError),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Encoding {
    Grpc,
    Json,
}

impl Encoding {
    /// The method that a path calls. It is `None` for a page such as `/version`.
    pub(super) fn route(path: &str) -> Option<(Method, Encoding)> {
        if let Some(method) = Method::by_path(path) {
            return Some((method, Encoding::Grpc));
        }
        let method = Method::by_rest(&path.replacen("/v3beta/", "/v3/", 1))?;
        Some((method, Encoding::Json))
    }

    /// Removes the first message from the buffer, if it is complete. The result can be forwarded.
    pub(super) fn split(self, buffer: &mut BytesMut) -> Option<Bytes> {
        match self {
            Encoding::Grpc => {
                let [_, length @ ..] = *buffer.first_chunk::<GRPC_PREFIX>()?;
                let end = GRPC_PREFIX + u32::from_be_bytes(length) as usize;
                if buffer.len() < end {
                    return None;
                }
                Some(buffer.split_to(end).freeze())
            }
            Encoding::Json => {
                let mut values = serde_json::Deserializer::from_slice(buffer).into_iter::<Value>();
                values.next()?.ok()?;
                let end = values.byte_offset();
                // Some clients rely on each chunk of a stream being exactly one line.
                Some([buffer.split_to(end).trim_ascii(), b"\n"].concat().into())
            }
        }
    }

    /// Decodes one message. It returns `None` for an invalid message, which the store will refuse.
    pub(super) fn open(self, message: &Bytes, descriptor: MessageDescriptor) -> Option<Content> {
        match self {
            Encoding::Grpc => {
                let ([is_compressed, ..], payload) = message.split_first_chunk::<GRPC_PREFIX>()?;
                if *is_compressed == 0 {
                    return Some(Content::Protobuf(message.slice(GRPC_PREFIX..)));
                }
                let mut plain = Vec::new();
                let gzip = flate2::bufread::MultiGzDecoder::new(payload);
                gzip.take(MESSAGE_BYTES_MAX as u64).read_to_end(&mut plain).ok()?;
                Some(Content::Protobuf(plain.into()))
            }
            Encoding::Json => {
                let mut object: Value = serde_json::from_slice(message).ok()?;
                if let Some(error) = CallError::from_json(&object) {
                    return Some(Content::Error(error));
                }
                if let Some(result) = object.get_mut("result") {
                    object = result.take();
                }
                remove_line_breaks(&mut object);
                let options = DeserializeOptions::new().deny_unknown_fields(false);
                let message =
                    DynamicMessage::deserialize_with_options(descriptor, object, &options);
                Some(Content::Protobuf(message.ok()?.encode_to_vec().into()))
            }
        }
    }

    /// etcd's response when it cannot say whether a write was applied.
    pub(super) fn timeout(self) -> Response<Bytes> {
        let message = "etcdserver: request timed out";
        let response = match self {
            Encoding::Grpc => Response::builder()
                .header(header::CONTENT_TYPE, "application/grpc")
                .header("grpc-status", UNAVAILABLE)
                .header("grpc-message", message)
                .body(Bytes::new()),
            Encoding::Json => {
                let body = json!({"error": message, "message": message, "code": UNAVAILABLE});
                Response::builder()
                    .status(StatusCode::SERVICE_UNAVAILABLE)
                    .header(header::CONTENT_TYPE, "application/json")
                    .body(body.to_string().into())
            }
        };
        response.expect("the headers are valid")
    }
}

/// etcd accepts base64 that is wrapped into lines.
fn remove_line_breaks(value: &mut Value) {
    match value {
        Value::String(text) => text.retain(|letter| !matches!(letter, '\r' | '\n')),
        Value::Array(items) => items.iter_mut().for_each(remove_line_breaks),
        Value::Object(fields) => fields.values_mut().for_each(remove_line_breaks),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_api::etcdserverpb::PutRequest;

    use super::*;

    fn contents(encoding: Encoding, body: &[u8], piece_length: usize) -> Vec<Option<Content>> {
        let mut buffer = BytesMut::new();
        let mut contents = Vec::new();
        for piece in body.chunks(piece_length) {
            buffer.extend_from_slice(piece);
            while let Some(message) = encoding.split(&mut buffer) {
                contents.push(encoding.open(&message, Method::Put.input()));
            }
        }
        contents
    }

    /// Every spelling of a request gives the same message, however the network divides it.
    #[test]
    fn spellings_of_a_request() {
        let put = PutRequest { key: "abcd".into(), lease: 7, ..Default::default() }.encode_to_vec();
        let mut gzip = Vec::new();
        let mut encoder = flate2::read::GzEncoder::new(&put[..], flate2::Compression::fast());
        encoder.read_to_end(&mut gzip).unwrap();
        let framed =
            |flag, payload: &[u8]| [&[flag, 0, 0, 0, payload.len() as u8], payload].concat();
        for (encoding, body) in [
            (Encoding::Grpc, framed(0, &put)),
            (Encoding::Grpc, framed(1, &gzip)),
            (Encoding::Json, br#"{"key":"YWJjZA==","lease":"7"}"#.to_vec()),
            (
                Encoding::Json,
                b" {\"key\": \"YWJj\\nZA==\",\r\n\"lease\": 7, \"x\": \"}\"}\n".to_vec(),
            ),
        ] {
            let expected = [(); 2].map(|()| Some(Content::Protobuf(put.clone().into())));
            for piece_length in 1..=2 * body.len() {
                assert_eq!(contents(encoding, &body.repeat(2), piece_length), expected);
            }
        }
    }

    proptest! {
        /// No body causes a panic, and the pieces of a gRPC body do not change its messages.
        #[test]
        fn any_body(body in r#"(\x00{3}|[\x00-\x09{}\[\]:,1]|"(key|error|result|code)"|.){0,40}"#) {
            contents(Encoding::Json, body.as_bytes(), 3);
            let whole = contents(Encoding::Grpc, body.as_bytes(), usize::MAX);
            prop_assert_eq!(contents(Encoding::Grpc, body.as_bytes(), 1), whole);
        }
    }
}
