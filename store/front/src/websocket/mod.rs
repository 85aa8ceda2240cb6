//! The JSON gateway over WebSocket (RFC 6455), as in etcd: one message for each request and each
//! response.
//!
//! The crate `tokio_websockets` parses frames. It answers pings and most protocol errors by itself,
//! through a queue without a limit. So the connection reads the next message only after everything
//! queued has been written: a client that does not read is not read from either.

mod handshake;

use std::future::ready;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, Stream, StreamExt, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use synod_api::{Method, Shape};
use tokio::sync::{mpsc, watch};
use tokio_websockets::proto::ProtocolError;
use tokio_websockets::{CloseCode, Error, Limits, Message, ServerBuilder, WebSocketStream};

pub(crate) use self::handshake::{handshake, requested_method};
use crate::body::Body;
use crate::http::{Front, route};

/// Bytes of a client's WebSocket message; a longer one closes the connection with the code 1009.
const WEBSOCKET_MESSAGE_BYTES_MAX: usize = 64 << 10;

/// Messages of a WebSocket that wait for its call; with more, the connection is not read.
const WEBSOCKET_REQUESTS_MAX: usize = 4;

/// The time for the closing handshake.
const CLOSING: Duration = Duration::from_secs(1);

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// The sending end of a call's request body.
type Requests = mpsc::Sender<Result<Frame<Bytes>, !>>;

/// Serves a call of `method` until either side ends it. `request` must have been accepted, and
/// rewritten to a POST, by `handshake`.
pub(crate) async fn serve(
    front: &Front,
    method: Method,
    mut request: Request<()>,
    stopping: watch::Receiver<bool>,
) -> Result<(), Error> {
    let upgraded = hyper::upgrade::on(&mut request).await.map_err(std::io::Error::other)?;
    let limits = Limits::default().max_payload_len(Some(WEBSOCKET_MESSAGE_BYTES_MAX));
    let mut socket = ServerBuilder::new().limits(limits).serve(TokioIo::new(upgraded));

    let (requests, mut received) = mpsc::channel(WEBSOCKET_REQUESTS_MAX);
    let body = StreamBody::new(stream::poll_fn(move |context| received.poll_recv(context)));
    let responses = stream::once(route(front, request.map(|()| body))).flat_map(json_objects);
    let outcome = relay(&mut socket, method, requests, responses).await;

    let is_stopping = *stopping.borrow();
    let close_frame = match &outcome {
        Ok(()) if is_stopping => {
            Message::close(Some(CloseCode::GOING_AWAY), "the server is stopping")
        }
        Ok(()) => Message::close(Some(CloseCode::NORMAL_CLOSURE), ""),
        Err(error) => Message::close(Some(close_code(error)), ""),
    };
    // The client may be gone, or may never answer.
    let _ = tokio::time::timeout(CLOSING, close(socket, close_frame)).await;
    outcome
}

/// Passes the client's messages to the call and the call's responses to the client, until one of
/// them ends.
async fn relay(
    socket: &mut Socket,
    method: Method,
    requests: Requests,
    responses: impl Stream<Item = Bytes>,
) -> Result<(), Error> {
    let mut responses = pin!(responses);
    // A request for which the call has no room yet.
    let mut waiting: Option<Bytes> = None;
    loop {
        tokio::select! {
            response = responses.next() => {
                let Some(object) = response else { return Ok(()) };
                socket.feed(Message::text(object)).await?;
            }
            room = requests.reserve(), if waiting.is_some() => {
                let request = waiting.take().expect("this branch needs a waiting request");
                // An error means that the call has dropped its request body, and reads no more
                // requests.
                if let Ok(room) = room {
                    room.send(Ok(Frame::data(request)));
                }
            }
            message = socket.next(), if waiting.is_none() => {
                let Some(message) = message else { return Ok(()) };
                waiting = request_in(message?)?;
                // A server stream reads only one request, so the excess is discarded. Waiting for
                // room would hide the client's close.
                if method.shape() == Shape::ServerStream && requests.capacity() == 0 {
                    waiting = None;
                }
            }
        }
        socket.flush().await?;
        // One read can bring thousands of tiny frames, and other connections must not wait for all
        // of them.
        tokio::task::consume_budget().await;
    }
}

/// The request in a message; `None` for a control frame.
fn request_in(message: Message) -> Result<Option<Bytes>, Error> {
    let is_text = message.is_text();
    if !is_text && !message.is_binary() {
        return Ok(None);
    }
    let payload = Bytes::from(message.into_payload());
    // The parser misses a text that ends within a character if the last fragment is empty.
    if is_text && std::str::from_utf8(&payload).is_err() {
        return Err(Error::Protocol(ProtocolError::InvalidUtf8));
    }
    Ok(Some(payload))
}

/// The JSON objects of the gateway's response. Each frame of its body is one object.
fn json_objects(response: Response<Body>) -> impl Stream<Item = Bytes> {
    let is_refused = !response.status().is_success();
    // A stream that is cut short has sent its error as the last object.
    let lines = response.into_body().into_data_stream().filter_map(|line| ready(line.ok()));
    lines.map(move |line| {
        let object = line.slice_ref(line.trim_ascii_end());
        if is_refused {
            // There is no HTTP status any more, so a refusal looks like an error within the stream.
            return Bytes::from([&b"{\"error\":"[..], &object[..], &b"}"[..]].concat());
        }
        object
    })
}

/// The close code for a failure (RFC 6455, 7.4.1).
fn close_code(error: &Error) -> CloseCode {
    match error {
        Error::PayloadTooLong { .. } => CloseCode::MESSAGE_TOO_BIG,
        Error::Protocol(ProtocolError::InvalidUtf8) => CloseCode::INVALID_FRAME_PAYLOAD_DATA,
        Error::Protocol(_) => CloseCode::PROTOCOL_ERROR,
        _ => CloseCode::INTERNAL_SERVER_ERROR,
    }
}

/// Runs the closing handshake, and waits until the client has closed the connection.
async fn close(mut socket: Socket, close_frame: Message) -> Result<(), Error> {
    match socket.send(close_frame).await {
        // The parser has queued its own close frame: the echo of the client's, or the code of a
        // protocol error.
        Ok(()) | Err(Error::AlreadyClosed) => {}
        Err(error) => return Err(error),
    }
    socket.close().await?;
    // Closing a socket with unread data resets the connection, and the client could lose the close
    // frame.
    tokio::io::copy(socket.get_mut(), &mut tokio::io::sink()).await?;
    Ok(())
}
