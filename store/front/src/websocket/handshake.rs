//! The opening handshake of a WebSocket (RFC 6455, 4.2).

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine;
use base64::alphabet;
use base64::engine::general_purpose::{GeneralPurpose, PAD, STANDARD};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Version, header};
use synod_api::{Method, Shape};

use crate::body::Body;
use crate::http::{Front, foreign_origin, gateway_path};

/// The only version of the protocol that is served.
const VERSION: &str = "13";

/// The length of a client's key after decoding.
const KEY_BYTES: usize = 16;

/// The constant that the server appends to the key before it hashes it (RFC 6455, 1.3).
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The decoder of keys. It ignores the unused bits of the last character, because the RFC's own
/// example sets them.
const KEY_DECODER: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// The streaming method of the gateway that a request wants to call over a WebSocket.
///
/// A POST is an ordinary call of the gateway, whatever its headers say.
pub(crate) fn requested_method<T>(front: &Front, request: &Request<T>) -> Option<Method> {
    let wants_websocket = has_token(request.headers(), header::UPGRADE, "websocket");
    if !wants_websocket || !front.scope.has_gateway() || request.method() == http::Method::POST {
        return None;
    }
    let method = Method::by_rest(&gateway_path(request.uri().path())?)?;
    (method.shape() != Shape::Unary).then_some(method)
}

/// Answers a request for a WebSocket. If the status is 101, `request` has been rewritten to the
/// POST that [`serve`](super::serve) passes to the gateway.
pub(crate) fn handshake(front: &Front, request: &mut Request<()>) -> Response<Body> {
    if let Some(refusal) =
        front.access.refuse(request, front.service.backend()).or_else(|| refuse_invalid(request))
    {
        return refusal;
    }
    let Some(key) = valid_key(request.headers()) else {
        return bad_request("expected one Sec-WebSocket-Key with 16 bytes in base64\n");
    };
    let accept = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key, KEY_SUFFIX].concat()));
    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_ACCEPT, accept);
    // A browser that has offered subprotocols fails the connection unless the server chooses one.
    if let Some(protocol) = entries(request.headers(), header::SEC_WEBSOCKET_PROTOCOL).next() {
        response = response.header(header::SEC_WEBSOCKET_PROTOCOL, protocol);
    }
    if let Some(token) = browser_token(request) {
        request.headers_mut().entry(header::AUTHORIZATION).or_insert(token);
    }
    *request.method_mut() = http::Method::POST;
    response.body(Body::empty()).expect("valid headers")
}

/// The refusal of a request whose method, headers or version are not those of a handshake (RFC
/// 6455, 4.2.1).
fn refuse_invalid(request: &Request<()>) -> Option<Response<Body>> {
    let headers = request.headers();
    if request.method() != http::Method::GET {
        let mut response =
            refusal(StatusCode::METHOD_NOT_ALLOWED, "a WebSocket handshake must use GET\n");
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, POST"));
        return Some(response);
    }
    if request.version() != Version::HTTP_11 || !headers.contains_key(header::HOST) {
        return Some(bad_request("a WebSocket handshake needs HTTP/1.1 and a Host header\n"));
    }
    if !has_token(headers, header::CONNECTION, "upgrade") {
        return Some(bad_request("a WebSocket handshake needs the header Connection: Upgrade\n"));
    }
    if !headers.contains_key(header::SEC_WEBSOCKET_VERSION) {
        return Some(bad_request(
            "a WebSocket handshake needs the header Sec-WebSocket-Version: 13\n",
        ));
    }
    if !entries(headers, header::SEC_WEBSOCKET_VERSION).eq([VERSION]) {
        let mut response =
            refusal(StatusCode::UPGRADE_REQUIRED, "only WebSocket version 13 is supported\n");
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        response.headers_mut().insert(header::UPGRADE, HeaderValue::from_static("websocket"));
        return Some(response);
    }
    None
}

fn bad_request(why: &'static str) -> Response<Body> {
    refusal(StatusCode::BAD_REQUEST, why)
}

fn refusal(status: StatusCode, why: &'static str) -> Response<Body> {
    let response = Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, "text/plain; charset=utf-8")
        .header(header::SEC_WEBSOCKET_VERSION, VERSION);
    response.body(Body::full(why)).expect("valid headers")
}

/// The client's key as it was sent, if there is exactly one and it has the required form.
fn valid_key(headers: &HeaderMap) -> Option<&[u8]> {
    let mut keys = headers.get_all(header::SEC_WEBSOCKET_KEY).into_iter();
    let key = keys.next()?.as_bytes();
    if keys.next().is_some() {
        return None;
    }
    let decoded = KEY_DECODER.decode(key).ok()?;
    (decoded.len() == KEY_BYTES).then_some(key)
}

/// The token of a browser, which cannot set `Authorization`. It sends a cookie, or a subprotocol
/// that is the token, alone or after `Bearer`.
fn browser_token(request: &Request<()>) -> Option<HeaderValue> {
    let headers = request.headers();
    // Any page can make a browser send its cookies, so they count only for this server's own pages.
    if foreign_origin(request).is_none()
        && let Some(token) =
            entries(headers, header::COOKIE).find_map(|cookie| cookie.strip_prefix("token="))
    {
        return HeaderValue::from_str(token).ok();
    }
    HeaderValue::from_str(entries(headers, header::SEC_WEBSOCKET_PROTOCOL).last()?).ok()
}

/// Whether a header that is a list has this entry, ignoring case.
fn has_token(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    entries(headers, name).any(|entry| entry.eq_ignore_ascii_case(token))
}

/// The entries of a header that is a list, separated by commas or, as cookies are, by semicolons.
fn entries(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split([',', ';'])).map(str::trim)
}
