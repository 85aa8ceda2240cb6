//! Decodes header blocks into requests.
//!
//! A client sends the same fields with each call of a method, except for `grpc-timeout` and
//! `content-length`. So a connection remembers its last calls, and a known one costs a comparison
//! of the fields instead of a header map. A client whose timeout is constant even sends identical
//! blocks, of some ten bytes, and these are not decoded at all.

use std::sync::Arc;
use std::time::Duration;

use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri, Version, header};
use synod_api::{Method, Shape};
use synod_http2::hpack::{Decoder, Field, HpackError};

use crate::call::metadata::{Metadata, parse_timeout};
use crate::call::origin::Remote;
use crate::grpc;
use crate::http::Scope;
use crate::service::says_confirmations;

/// Uncompressed bytes of a request's headers; more get status 431.
pub(super) const FIELDS_MAX: usize = 64 * 1024;

/// Cached calls of a connection.
const KNOWN_MAX: usize = 8;
/// Longer blocks and header lists are not cached.
const KNOWN_BYTES_MAX: usize = 2048;

/// A unary gRPC call.
#[derive(Clone)]
pub(super) struct Call {
    pub method: Method,
    /// Shared by the calls with the same headers, which keeps their streams small.
    pub metadata: Arc<Metadata>,
    /// `grpc-timeout`, which is not in `metadata`, because it differs from call to call.
    pub timeout: Option<Duration>,
    /// What is still to come of the `content-length`.
    pub length: Option<u64>,
    /// The uncompressed size of its headers, which bounds the memory of `metadata`.
    pub header_bytes: u32,
}

impl Call {
    /// Counts data of the request; false if it exceeds the `content-length`.
    pub(super) fn receive(&mut self, bytes: usize) -> bool {
        let Some(left) = &mut self.length else { return true };
        left.checked_sub(bytes as u64).map(|rest| *left = rest).is_some()
    }

    /// Whether the request may end here (RFC 9113, 8.1.1).
    pub(super) fn is_complete(&self) -> bool {
        self.length.is_none_or(|left| left == 0)
    }
}

/// A cached call.
struct KnownCall {
    fields: Box<[Field]>,
    /// The position of `grpc-timeout` among the fields.
    timeout_at: Option<usize>,
    /// The position of `content-length`, if there is exactly one.
    length_at: Option<usize>,
    /// The last block of this call, while the HPACK table is unchanged; otherwise empty.
    block: Vec<u8>,
    call: Call,
}

impl KnownCall {
    /// Whether these are the call's fields, with any valid timeout and length. If so, the call gets
    /// those.
    fn adopts(&mut self, fields: &[Field]) -> bool {
        let is_same = |(at, (known, field)): (usize, (&Field, &Field))| {
            (known.value == field.value
                || Some(at) == self.timeout_at
                || Some(at) == self.length_at)
                && known.name == field.name
        };
        if self.fields.len() != fields.len()
            || !self.fields.iter().zip(fields).enumerate().all(is_same)
        {
            return false;
        }
        let timeout = self.timeout_at.map(|at| parse_timeout(&fields[at].value)).transpose();
        let length = self.length_at.map(|at| parse_length(&fields[at].value));
        let (Ok(timeout), None | Some(Some(_))) = (timeout, length) else { return false };
        self.call.timeout = timeout;
        self.call.length = length.unwrap_or(self.call.length);
        true
    }

    /// The call; `block` is remembered if it will mean the same again.
    fn sent_as(&mut self, block: &[u8], is_repeatable: bool) -> RequestKind {
        self.block.clear();
        if is_repeatable && block.len() <= KNOWN_BYTES_MAX {
            self.block.extend_from_slice(block);
        }
        RequestKind::Call(self.call.clone())
    }
}

/// The request in a header block.
pub(super) enum RequestKind {
    /// A unary gRPC call for the fast path.
    Call(Call),
    /// Any other request, for the general path, with its content-length.
    Plain(Box<Request<()>>, Option<u64>),
    /// The headers exceed the limit.
    TooLarge,
    /// Not a valid request (RFC 9113, 8.1.1).
    Malformed,
}

/// Whether all successful responses have the same headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heads {
    /// Yes.
    Alike,
    /// No: responses to writes carry the number of confirmations.
    Various,
}

/// A header block decoder with its cache; one per connection.
pub(super) struct Reader {
    decoder: Decoder,
    scope: Scope,
    heads: Heads,
    remote: Option<Arc<Remote>>,
    known: Vec<KnownCall>,
    fields: Vec<Field>,
}

impl Reader {
    pub(super) fn new(scope: Scope, heads: Heads, remote: Option<Arc<Remote>>) -> Reader {
        let (known, fields) = (Vec::new(), Vec::new());
        Reader { decoder: Decoder::default(), scope, heads, remote, known, fields }
    }

    /// Decodes the header block of a request.
    pub(super) fn request(&mut self, block: &[u8]) -> Result<RequestKind, HpackError> {
        if let Some(known) =
            self.known.iter().find(|known| known.block == block && !block.is_empty())
        {
            return Ok(RequestKind::Call(known.call.clone()));
        }
        let decoded = self.decode(block)?;
        if decoded.cut {
            self.fields = Vec::new();
            return Ok(RequestKind::TooLarge);
        }
        if let Some(known) =
            self.known.iter_mut().find_map(|known| known.adopts(&self.fields).then_some(known))
        {
            self.fields.clear();
            return Ok(known.sent_as(block, decoded.repeatable));
        }
        let fields = std::mem::take(&mut self.fields);
        let Some(request) = assemble(&fields) else { return Ok(RequestKind::Malformed) };
        let lengths = request.headers().get_all(header::CONTENT_LENGTH).iter().count();
        let length = content_length(request.headers());
        if lengths > 0 && length.is_none() {
            return Ok(RequestKind::Malformed);
        }
        let header_bytes = fields.iter().map(Field::size).sum::<usize>();
        let Some(call) = self.call(&request, length, header_bytes as u32) else {
            return Ok(RequestKind::Plain(Box::new(request), length));
        };
        // A call with a span is never sent again.
        if call.metadata.parent.is_some() || header_bytes > KNOWN_BYTES_MAX {
            return Ok(RequestKind::Call(call));
        }
        if self.known.len() == KNOWN_MAX {
            self.known.remove(0);
        }
        // Of several timeouts the last one counts, also under the gateway's prefix.
        let is_timeout = |field: &Field| {
            matches!(&field.name[..], b"grpc-timeout" | b"grpc-metadata-grpc-timeout")
        };
        let timeout_at = fields.iter().rposition(is_timeout);
        let length_at =
            fields.iter().position(|field| lengths == 1 && field.name == "content-length");
        let mut known =
            KnownCall { fields: fields.into(), length_at, timeout_at, block: Vec::new(), call };
        let asked = known.sent_as(block, decoded.repeatable);
        // Most connections make one kind of call.
        self.known.reserve_exact(1);
        self.known.push(known);
        Ok(asked)
    }

    /// Decodes trailers; whether they are valid. Their fields are not used, but the HPACK table
    /// must stay in sync.
    pub(super) fn trailers(&mut self, block: &[u8]) -> Result<bool, HpackError> {
        self.decode(block)?;
        Ok(std::mem::take(&mut self.fields).iter().all(|field| regular(field).is_some()))
    }

    fn decode(&mut self, block: &[u8]) -> Result<synod_http2::hpack::Decoded, HpackError> {
        self.fields.clear();
        let decoded = self.decoder.decode(block, FIELDS_MAX, &mut self.fields)?;
        if !decoded.repeatable {
            // The table has changed, so the same bytes may mean other fields now.
            self.known.iter_mut().for_each(|known| known.block.clear());
        }
        Ok(decoded)
    }

    /// The request as a call for the fast path; `None` if anything about it is unusual.
    fn call(&self, request: &Request<()>, length: Option<u64>, header_bytes: u32) -> Option<Call> {
        if !self.scope.has_calls()
            || request.method() != http::Method::POST
            || !grpc::is_grpc(request)
        {
            return None;
        }
        let method = Method::by_path(request.uri().path())?;
        let identity =
            request.headers().get("grpc-encoding").is_none_or(|encoding| encoding == "identity");
        let mut metadata = Metadata::read(request.headers()).ok()?.over_grpc(self.remote.as_ref());
        // A session token is sent in the response headers, which are constant on the fast path.
        let plain = !metadata.extensions.wants_token
            && (self.heads == Heads::Alike || !says_confirmations(method));
        // A call without a time limit must be cancelled when its client disconnects, which the fast
        // path does not do.
        let short =
            identity && plain && method.shape() == Shape::Unary && !method.waits_for_others();
        let timeout = metadata.timeout.take();
        short.then(|| Call { method, metadata: Arc::new(metadata), timeout, length, header_bytes })
    }
}

/// Builds a request from its fields; `None` if they are invalid (RFC 9113, 8.2 and 8.3).
fn assemble(fields: &[Field]) -> Option<Request<()>> {
    let (mut method, mut scheme, mut path, mut authority) = (None, None, None, None);
    let mut headers = HeaderMap::with_capacity(fields.len());
    for field in fields {
        if field.name.first() == Some(&b':') {
            let place = match &field.name[..] {
                b":method" => &mut method,
                b":scheme" => &mut scheme,
                b":path" => &mut path,
                b":authority" => &mut authority,
                _ => return None,
            };
            // Pseudo-header fields must be unique and come first.
            if !headers.is_empty() || place.replace(field.value.clone()).is_some() {
                return None;
            }
            continue;
        }
        let (name, value) = regular(field)?;
        headers.append(name, value);
    }
    let path = path.filter(|path| path.starts_with(b"/") || path == "*")?;
    let mut uri = Uri::default().into_parts();
    uri.path_and_query = Some(PathAndQuery::from_maybe_shared(path).ok()?);
    scheme?;
    if let Some(authority) = authority {
        // Old clients send their endpoint as typed, including `http://`. It then serves as the Host
        // header, not as the authority.
        if let Ok(parsed) = Authority::from_maybe_shared(authority.clone()) {
            uri.authority = Some(parsed);
            uri.scheme = Some(Scheme::HTTP);
        } else if !headers.contains_key(header::HOST) {
            headers.insert(header::HOST, HeaderValue::from_maybe_shared(authority).ok()?);
        }
    }
    let mut request = Request::new(());
    *request.method_mut() = http::Method::from_bytes(&method?).ok()?;
    *request.uri_mut() = Uri::from_parts(uri).ok()?;
    *request.version_mut() = Version::HTTP_2;
    *request.headers_mut() = headers;
    Some(request)
}

/// A field that is not a pseudo-header; `None` if HTTP/2 does not allow it (RFC 9113, 8.2.1 and
/// 8.2.2).
fn regular(field: &Field) -> Option<(HeaderName, HeaderValue)> {
    let is_allowed = match &field.name[..] {
        b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade" => {
            false
        }
        b"te" => field.value.is_empty() || field.value.eq_ignore_ascii_case(b"trailers"),
        name => !name.iter().any(u8::is_ascii_uppercase),
    };
    let name = HeaderName::from_bytes(&field.name).ok().filter(|_| is_allowed)?;
    Some((name, HeaderValue::from_maybe_shared(field.value.clone()).ok()?))
}

/// The content-length; `None` if it is not a number, or repeated with another value.
fn content_length(headers: &HeaderMap) -> Option<u64> {
    let mut values = headers.get_all(header::CONTENT_LENGTH).iter();
    let first = values.next()?;
    parse_length(first.as_bytes()).filter(|_| values.all(|value| value == first))
}

fn parse_length(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok().filter(|_| value.iter().all(u8::is_ascii_digit))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use synod_http2::hpack::{put_literal, put_remembered};

    fn block(fields: &[(&str, &str)]) -> BytesMut {
        let mut out = BytesMut::new();
        fields
            .iter()
            .for_each(|(name, value)| put_literal(&mut out, name.as_bytes(), value.as_bytes()));
        out
    }

    const PUT: [(&str, &str); 6] = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/etcdserverpb.KV/Put"),
        (":authority", "localhost"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];

    fn what(asked: Result<RequestKind, HpackError>) -> &'static str {
        match asked {
            Ok(RequestKind::Call(_)) => "call",
            Ok(RequestKind::Plain(..)) => "plain",
            Ok(RequestKind::TooLarge) => "too large",
            Ok(RequestKind::Malformed) => "malformed",
            Err(_) => "error",
        }
    }

    /// Unary gRPC calls take the fast path, all other requests the general one, and invalid ones
    /// are malformed.
    #[test]
    fn ways() {
        let mut reader = Reader::new(Scope::Clients, Heads::Alike, None);
        let mut read = |fields: &[(&str, &str)]| what(reader.request(&block(fields)));
        assert_eq!(read(&PUT), "call");
        assert_eq!(read(&PUT[..5]), "call");
        let with = |at: usize, field: (&'static str, &'static str)| {
            let mut fields = PUT;
            fields[at] = field;
            fields
        };
        assert_eq!(read(&with(2, (":path", "/etcdserverpb.Watch/Watch"))), "plain");
        assert_eq!(read(&with(2, (":path", "/v3lockpb.Lock/Lock"))), "plain");
        assert_eq!(read(&with(2, (":path", "/v3lockpb.Lock/Unlock"))), "call");
        assert_eq!(read(&with(2, (":path", "/health"))), "plain");
        assert_eq!(read(&with(4, ("content-type", "application/json"))), "plain");
        assert_eq!(read(&with(5, ("grpc-encoding", "gzip"))), "plain");
        assert_eq!(read(&with(5, ("grpc-timeout", "soon"))), "plain");
        assert_eq!(read(&with(5, ("synod-session", ""))), "plain");
        assert_eq!(read(&with(3, (":authority", "http://a:1"))), "call");
        assert_eq!(read(&with(5, ("TE", "trailers"))), "malformed");
        assert_eq!(read(&with(5, ("connection", "close"))), "malformed");
        assert_eq!(read(&with(5, ("keep-alive", "timeout=5"))), "malformed");
        assert_eq!(read(&with(5, ("te", "trailers, deflate"))), "malformed");
        assert_eq!(read(&with(5, ("content-length", "7"))), "call");
        assert_eq!(read(&with(5, ("content-length", "+7"))), "malformed");
        assert_eq!(
            read(&[&PUT[..], &[("content-length", "7"), ("content-length", "8")]].concat()),
            "malformed"
        );
        assert_eq!(read(&with(2, (":path", ""))), "malformed");
        assert_eq!(read(&with(5, (":path", "/"))), "malformed");
        assert_eq!(read(&with(3, (":path", "/"))), "malformed");
        assert_eq!(read(&with(3, (":strange", "x"))), "malformed");
        assert_eq!(read(&PUT[1..]), "malformed");
        let long = "x".repeat(FIELDS_MAX);
        assert_eq!(read(&[&PUT[..], &[("x", &long)]].concat()), "too large");
    }

    /// Cached blocks are dropped when the HPACK table changes.
    #[test]
    fn known_blocks_are_forgotten_with_the_table() {
        let mut reader = Reader::new(Scope::Clients, Heads::Alike, None);
        let mut first = BytesMut::new();
        PUT.iter().for_each(|(name, value)| {
            put_remembered(&mut first, name.as_bytes(), value.as_bytes())
        });
        assert_eq!(what(reader.request(&first)), "call");
        let again = [0xc3, 0xc2, 0xc1, 0xc0, 0xbf, 0xbe];
        assert_eq!(what(reader.request(&again)), "call");
        assert_eq!(reader.known.len(), 1);
        assert_eq!(what(reader.request(&again)), "call");
        let mut other = BytesMut::new();
        put_remembered(&mut other, b"x", b"y");
        reader.trailers(&other).unwrap();
        assert_eq!(what(reader.request(&again)), "malformed");
        assert_eq!(what(reader.request(&[])), "malformed");
    }

    /// Go's client adds each call's timeout to the HPACK table. Such calls share their metadata and
    /// keep their own timeouts; any other difference makes another call.
    #[test]
    fn calls_are_known_whatever_their_timeout() {
        let mut reader = Reader::new(Scope::Clients, Heads::Alike, None);
        let mut read = |timeout: &str, token: &str, is_indexed: bool| {
            let mut sent = block(&PUT);
            let put = if is_indexed { put_remembered } else { put_literal };
            put(&mut sent, b"grpc-timeout", timeout.as_bytes());
            put_literal(&mut sent, b"token", token.as_bytes());
            match reader.request(&sent) {
                Ok(RequestKind::Call(call)) => Some(call),
                _ => None,
            }
        };
        let first = read("9S", "a", true).unwrap();
        for (seconds, is_indexed) in
            [(1, true), (2, false), (2, false), (3, false), (2, false), (4, true)]
        {
            let call = read(&format!("{seconds}S"), "a", is_indexed).unwrap();
            assert_eq!(call.timeout, Some(Duration::from_secs(seconds)));
            assert!(Arc::ptr_eq(&call.metadata, &first.metadata));
        }
        assert_eq!(
            read("9S", "b", true).unwrap().metadata.credentials.token.as_ref().unwrap(),
            "b"
        );
        assert!(read("soon", "a", true).is_none(), "the general path refuses it");
    }

    /// A listener for metrics serves no calls.
    #[test]
    fn metrics_alone() {
        assert_eq!(
            what(Reader::new(Scope::Metrics, Heads::Alike, None).request(&block(&PUT))),
            "plain"
        );
    }
}
