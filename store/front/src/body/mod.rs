//! The body of a response: empty, plain bytes, one gRPC message, or a stream of messages.
//!
//! The body owns a stream's handler and polls it. This gives backpressure and cancellation without
//! a task: the handler runs only while the client reads, and is dropped with the body when the
//! client disconnects.

mod pieces;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue};
use http_body::{Body as HttpBody, Frame, SizeHint};
use synod_api::Method;
use synod_kv::OpError;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use self::pieces::BackgroundPieces;
pub(crate) use self::pieces::FULL_BATCH_BYTES;
use crate::call::clients::Load;
use crate::call::payload::{Payload, Pieces, put_prefix};
use crate::call::session;
use crate::call::stream::{Handler, Outbox};
use crate::metrics::Tally;
use crate::service::Service;
use crate::status::{Code, Status};

/// The body of a request, over any transport.
pub trait Upload: HttpBody<Data = Bytes, Error: Send> + Send + Unpin + 'static {}

impl<T: HttpBody<Data = Bytes, Error: Send> + Send + Unpin + 'static> Upload for T {}

/// A body has failed after its HTTP status was sent. The transport must abort the response, or the
/// client would take the part that it has received for the whole.
#[derive(Debug, thiserror::Error)]
#[error("the response was cut short")]
pub struct CutShort;

/// The body of a response.
pub struct Body {
    kind: Kind,
    /// The permit of a call of the JSON gateway, which limits its concurrent calls. It is released
    /// with the body.
    _turn: Option<OwnedSemaphorePermit>,
}

impl From<Kind> for Body {
    fn from(kind: Kind) -> Body {
        Body { kind, _turn: None }
    }
}

/// The part of a body that has not been sent yet.
enum Kind {
    Done,
    /// Plain bytes.
    Full(Bytes),
    /// One gRPC message and the trailers of success.
    Unary(Bytes),
    /// One gRPC message that is encoded piece by piece, and then trailers.
    Pieces {
        /// gRPC's message prefix, until it has been sent.
        prefix: Option<Bytes>,
        pieces: BackgroundPieces,
        /// The bytes that the prefix has announced and that `pieces` has yet to deliver.
        missing_bytes: usize,
    },
    /// Plain bytes that are produced piece by piece, without trailers.
    Plain {
        pieces: BackgroundPieces,
        /// Set by the source with its last piece, unless it has failed.
        is_complete: Arc<AtomicBool>,
    },
    /// Only the error [`CutShort`].
    Aborting,
    /// Only the trailers of success.
    Trailers,
    Streaming(Box<MessageStream>),
}

/// Frames that wait to be sent.
pub(crate) type FrameQueue = VecDeque<Frame<Bytes>>;

/// How the messages of a stream are encoded: as gRPC or as JSON.
pub trait Form: Send {
    /// Encodes a message. It either appends the result to `frames` and returns `None`, or continues
    /// on a background thread and returns the channel on which the bytes will arrive.
    fn message(
        &mut self,
        payload: Payload,
        frames: &mut FrameQueue,
    ) -> Option<oneshot::Receiver<Bytes>>;
    /// Encodes the end of the stream, with its status.
    fn end(&mut self, result: &Result<(), Status>, frames: &mut FrameQueue);
    /// Whether that status is in trailers, which clients check. Otherwise it is only more data.
    fn has_trailers(&self) -> bool {
        false
    }
}

/// A stream of messages and the handler that produces them.
struct MessageStream {
    /// `None` once the handler has returned.
    handler: Option<Handler>,
    outbox: Outbox,
    form: Box<dyn Form>,
    /// The message that is being encoded in the background.
    rendering: Option<oneshot::Receiver<Bytes>>,
    /// The handler's result, until the end of the stream has been encoded.
    ended: Option<Result<(), Status>>,
    frames: FrameQueue,
    /// Counts the call in the metrics. `None` once the stream has ended.
    tally: Option<Tally>,
    is_endless: bool,
    /// Whether the response is aborted after its last frame.
    is_cut_short: bool,
}

impl Body {
    /// An empty body.
    #[must_use]
    pub fn empty() -> Body {
        Kind::Done.into()
    }

    /// Plain bytes.
    #[must_use]
    pub fn full(bytes: impl Into<Bytes>) -> Body {
        let bytes = bytes.into();
        if bytes.is_empty() { Kind::Done.into() } else { Kind::Full(bytes).into() }
    }

    /// One gRPC message and the trailers of success.
    #[must_use]
    pub fn unary(payload: Payload) -> Body {
        let kind = match payload {
            Payload::Whole(framed) => Kind::Unary(framed.framed()),
            Payload::Parts(parts) => return Body::unary(Payload::Pieces(parts.into())),
            Payload::Pieces(Pieces { length, pieces, is_from_disk, is_frugal }) => {
                let mut prefix = BytesMut::new();
                put_prefix(&mut prefix, length);
                Kind::Pieces {
                    prefix: Some(prefix.freeze()),
                    pieces: BackgroundPieces::new(pieces, is_from_disk, is_frugal),
                    missing_bytes: length,
                }
            }
        };
        kind.into()
    }

    /// Plain bytes, produced piece by piece on background threads. `is_from_disk` says whether the
    /// iterator may wait for the disk. If it ends without having set `is_complete`, the response is
    /// aborted.
    #[must_use]
    pub fn pieces(
        pieces: impl Iterator<Item = Bytes> + Send + 'static,
        is_from_disk: bool,
        is_frugal: bool,
        is_complete: Arc<AtomicBool>,
    ) -> Body {
        let pieces = BackgroundPieces::new(Box::new(pieces), is_from_disk, is_frugal);
        Kind::Plain { pieces, is_complete }.into()
    }

    /// Keeps a permit until the body has been sent or dropped.
    #[must_use]
    pub fn holding(self, turn: Option<OwnedSemaphorePermit>) -> Body {
        Body { kind: self.kind, _turn: turn }
    }

    /// The messages that `handler` puts into `outbox`, encoded by `form`.
    #[must_use]
    pub fn streaming(
        method: Method,
        handler: Handler,
        outbox: Outbox,
        form: Box<dyn Form>,
        tally: Tally,
    ) -> Body {
        let streaming = MessageStream {
            handler: Some(handler),
            outbox,
            form,
            rendering: None,
            ended: None,
            frames: VecDeque::new(),
            tally: Some(tally),
            is_endless: method.is_endless(),
            is_cut_short: false,
        };
        Kind::Streaming(Box::new(streaming)).into()
    }

    /// Takes the next frame if it is ready. The fuzzer uses this, because it has no runtime.
    pub(crate) fn next_now(&mut self) -> Option<Result<Frame<Bytes>, CutShort>> {
        let mut context = Context::from_waker(std::task::Waker::noop());
        match Pin::new(self).poll_frame(&mut context) {
            Poll::Ready(frame) => frame,
            Poll::Pending => None,
        }
    }

    /// Whether this is a stream that stays open until one side ends it, such as a watch. Finite
    /// streams, such as a snapshot, are not endless.
    #[must_use]
    pub fn is_endless(&self) -> bool {
        matches!(&self.kind, Kind::Streaming(streaming) if streaming.is_endless)
    }

    /// Makes the next poll fail. The pause lets the transport send the frames that it has buffered.
    fn abort<T>(&mut self, context: &Context<'_>) -> Poll<T> {
        self.kind = Kind::Aborting;
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = CutShort;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, CutShort>>> {
        let frame = match &mut self.kind {
            Kind::Streaming(streaming) => match ready!(streaming.poll(context)) {
                None if streaming.is_cut_short => return self.abort(context),
                frame => frame,
            },
            Kind::Aborting => {
                self.kind = Kind::Done;
                return Poll::Ready(Some(Err(CutShort)));
            }
            Kind::Done => None,
            Kind::Full(bytes) => {
                let bytes = std::mem::take(bytes);
                self.kind = Kind::Done;
                Some(Frame::data(bytes))
            }
            Kind::Unary(bytes) => {
                let bytes = std::mem::take(bytes);
                self.kind = Kind::Trailers;
                Some(Frame::data(bytes))
            }
            Kind::Pieces { prefix, pieces, missing_bytes } => {
                if let Some(prefix) = prefix.take() {
                    Some(Frame::data(prefix))
                } else if let Some(piece) = ready!(pieces.poll_next(context)) {
                    *missing_bytes -= piece.len();
                    Some(Frame::data(piece))
                } else {
                    // The pieces end early if a value cannot be read from disk.
                    let trailers = if *missing_bytes == 0 {
                        success()
                    } else {
                        failure(&OpError::Unreadable.into())
                    };
                    self.kind = Kind::Done;
                    Some(Frame::trailers(trailers))
                }
            }
            Kind::Plain { pieces, is_complete } => match ready!(pieces.poll_next(context)) {
                Some(piece) => Some(Frame::data(piece)),
                None if !is_complete.load(Relaxed) => return self.abort(context),
                None => {
                    self.kind = Kind::Done;
                    None
                }
            },
            Kind::Trailers => {
                self.kind = Kind::Done;
                Some(Frame::trailers(success()))
            }
        };
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.kind, Kind::Done)
    }

    fn size_hint(&self) -> SizeHint {
        match &self.kind {
            Kind::Done => SizeHint::with_exact(0),
            Kind::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            _ => SizeHint::default(),
        }
    }
}

impl MessageStream {
    /// Returns the next frame.
    ///
    /// A message moves from `handler` through `outbox` and `rendering` to `frames`. A stage runs
    /// only when all later ones are empty. That keeps the messages in order, and the status last.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Frame<Bytes>>> {
        loop {
            if let Some(frame) = self.frames.pop_front() {
                return Poll::Ready(Some(frame));
            }
            if let Some(rendering) = &mut self.rendering {
                let rendered = ready!(Pin::new(rendering).poll(context));
                self.frames
                    .push_back(Frame::data(rendered.expect("dressing a message does not fail")));
                self.rendering = None;
                continue;
            }
            if let Some(payload) = self.outbox.take() {
                if let Some(tally) = &self.tally {
                    let load = Load { sent_bytes: payload.len() as u64, ..Load::default() };
                    tally.record.origin.add(load);
                }
                self.rendering = self.form.message(payload, &mut self.frames);
                continue;
            }
            if let Some(handler) = &mut self.handler {
                match handler.as_mut().poll(context) {
                    // The handler may have sent something before it returned pending.
                    Poll::Pending if self.outbox.is_empty() => return Poll::Pending,
                    Poll::Pending => {}
                    Poll::Ready(result) => {
                        self.handler = None;
                        self.ended = Some(result);
                    }
                }
                continue;
            }
            let Some(result) = self.ended.take() else { return Poll::Ready(None) };
            self.form.end(&result, &mut self.frames);
            // An endless stream always ends with an error, which its client expects.
            self.is_cut_short = result.is_err() && !self.is_endless && !self.form.has_trailers();
            if let Some(tally) = self.tally.take() {
                tally.end(result.map_or_else(|status| status.code, |()| Code::Ok));
            }
        }
    }
}

/// The trailers of a successful call.
fn success() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    trailers
}

/// The trailers of a failed call.
#[must_use]
pub fn failure(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    trailers.insert("grpc-status", HeaderValue::from(status.code as u16));
    let message = HeaderValue::from_bytes(&percent_encoded(&status.message));
    trailers.insert("grpc-message", message.expect("printable ASCII is a header's value"));
    trailers
}

/// Percent-encodes a status message as gRPC requires: everything but printable ASCII, and the
/// percent sign.
pub(crate) fn percent_encoded(message: &str) -> Cow<'_, [u8]> {
    let plain = |byte: u8| matches!(byte, b' '..=b'~') && byte != b'%';
    if message.bytes().all(plain) {
        return Cow::Borrowed(message.as_bytes());
    }
    let mut out = Vec::with_capacity(message.len() * 2);
    for byte in message.bytes() {
        if plain(byte) {
            out.push(byte);
        } else {
            out.extend_from_slice(format!("%{byte:02X}").as_bytes());
        }
    }
    Cow::Owned(out)
}

/// The gRPC encoding of a stream.
pub(crate) struct GrpcForm {
    pub(crate) service: Arc<Service>,
    /// Whether the trailers have a session token.
    pub(crate) sends_token: bool,
}

impl Form for GrpcForm {
    fn message(
        &mut self,
        payload: Payload,
        frames: &mut FrameQueue,
    ) -> Option<oneshot::Receiver<Bytes>> {
        self.service.metrics().sent_bytes.fetch_add(payload.len() as u64, Relaxed);
        frames.extend(payload.framed().map(Frame::data));
        None
    }

    fn end(&mut self, result: &Result<(), Status>, frames: &mut FrameQueue) {
        let mut trailers = match result {
            Ok(()) => success(),
            Err(status) => failure(status),
        };
        if self.sends_token {
            trailers.insert(session::HEADER, self.service.token());
        }
        frames.push_back(Frame::trailers(trailers));
    }

    fn has_trailers(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Status messages with line breaks, percent signs and non-ASCII characters are valid header
    /// values.
    #[test]
    fn messages_are_percent_encoded() {
        assert_eq!(*percent_encoded("etcdserver: no leader"), *b"etcdserver: no leader");
        assert_eq!(*percent_encoded("100% ü\n"), *b"100%25 %C3%BC%0A");
    }
}
