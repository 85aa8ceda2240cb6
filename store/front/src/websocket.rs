//! The JSON gateway over WebSocket (RFC 6455), as in etcd: one message for each request and each response.

use std::convert::Infallible;
use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper_util::rt::TokioIo;
use synod_api::{Method, Shape};
use tokio::sync::mpsc;
use tokio_websockets::{Error, Limits, Message, ServerBuilder};

use crate::backend::Backend;
use crate::body::Body;
use crate::http::{Front, gateway_path, route};

/// Bytes of a client's WebSocket message; a longer one closes the connection.
const WEBSOCKET_MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The time for the closing handshake.
const CLOSING: Duration = Duration::from_secs(1);

/// RFC 6455, 1.3.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The entries of a header that is a list.
fn entries(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split([',', ';'])).map(str::trim)
}

/// Whether a request asks for a streaming method of the gateway over a WebSocket.
pub(crate) fn is_requested<B, T>(front: &Front<B>, request: &Request<T>) -> bool {
    let has = |name, word| entries(request.headers(), name).any(|entry| entry.eq_ignore_ascii_case(word));
    let method = || Method::by_rest(&gateway_path(request.uri().path())?);
    request.method() == http::Method::GET
        && front.scope.has_gateway()
        && has(header::UPGRADE, "websocket")
        && has(header::CONNECTION, "upgrade")
        && method().is_some_and(|method| method.shape() != Shape::Unary)
}

/// The response to such a request. If its status is 101, `request` has become the call to [`serve`].
pub(crate) fn handshake<B>(front: &Front<B>, request: &mut Request<()>) -> Response<Body> {
    if let Some(refusal) = front.access.refuse_websocket(request) {
        return refusal;
    }
    let headers = request.headers();
    let is_known = entries(headers, header::SEC_WEBSOCKET_VERSION).eq(["13"]);
    let Some(key) = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_known) else {
        let refusal =
            Response::builder().status(StatusCode::BAD_REQUEST).header(header::SEC_WEBSOCKET_VERSION, "13");
        return refusal
            .body(Body::full("expected Sec-WebSocket-Key, and version 13\n"))
            .expect("valid headers");
    };
    let accept = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), KEY_SUFFIX].concat()));
    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_ACCEPT, accept);
    // A browser can set no other header, so it sends its token as a subprotocol, alone or after `Bearer`.
    if let Some(protocol) = entries(headers, header::SEC_WEBSOCKET_PROTOCOL).next() {
        response = response.header(header::SEC_WEBSOCKET_PROTOCOL, protocol);
    }
    // Any page can make a browser send its cookies.
    let cookie = entries(headers, header::COOKIE).find_map(|cookie| cookie.strip_prefix("token="));
    let cookie = cookie.filter(|_| crate::http::foreign_origin(request).is_none());
    let token = cookie.or(entries(headers, header::SEC_WEBSOCKET_PROTOCOL).last());
    if let Some(token) = token.and_then(|token| HeaderValue::from_str(token).ok()) {
        request.headers_mut().entry(header::AUTHORIZATION).or_insert(token);
    }
    *request.method_mut() = http::Method::POST;
    response.body(Body::empty()).expect("valid headers")
}

/// Serves the call until either side ends it.
pub(crate) async fn serve<B: Backend>(front: &Front<B>, mut request: Request<()>) -> Result<(), Error> {
    let socket = hyper::upgrade::on(&mut request).await.map_err(std::io::Error::other)?;
    let limits = Limits::default().max_payload_len(Some(WEBSOCKET_MESSAGE_BYTES_MAX));
    let (mut sink, mut messages) = ServerBuilder::new().limits(limits).serve(TokioIo::new(socket)).split();
    let (frames, mut received) = mpsc::channel::<Result<Frame<Bytes>, Infallible>>(1);
    let body = StreamBody::new(futures_util::stream::poll_fn(move |context| received.poll_recv(context)));
    let receiving = async {
        while let Some(message) = messages.next().await.transpose()? {
            if message.is_text() || message.is_binary() {
                // The handler may need no more requests.
                let _ = frames.send(Ok(Frame::data(message.into_payload().into()))).await;
            }
        }
        Ok(())
    };
    let responding = async {
        let response = route(front, request.map(|()| body)).await;
        let is_refused = !response.status().is_success();
        let mut body = response.into_body();
        // Each frame is one JSON object.
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(line) = frame.into_data() else { continue };
            let object = match is_refused {
                // There is no HTTP status any more, so it looks like an error within the stream.
                true => [b"{\"error\":", line.trim_ascii_end(), b"}"].concat().into(),
                false => line.slice_ref(line.trim_ascii_end()),
            };
            sink.send(Message::text(object)).await?;
        }
        Ok(())
    };
    let outcome = tokio::select! {
        outcome = receiving => outcome,
        outcome = responding => outcome,
    };
    // The client may be gone.
    let _ = tokio::time::timeout(CLOSING, sink.close()).await;
    outcome
}
