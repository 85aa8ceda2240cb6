//! The state of a stream: the request received and the response to send.
//!
//! Most unary calls take the *fast path*, which collects their one message here. Other requests
//! take the *general path*: a future reads the request's body, and returns a response body to poll.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::AbortHandle;
use http::HeaderMap;
use synod_http2::frame;
use synod_kv::budget::Share;
use synod_kv::watch::StreamId;

use super::receiving::ReceiveWindow;
use super::request::UnaryCall;
use super::upload::Upload;
use super::urgency::Urgency;
use crate::body::Body;
use crate::call::stream::no_request;
use crate::grpc::{self, Deframer};
use crate::status::Status;

/// The receive window of a stream: a request of the usual size fits in.
pub(super) const STREAM_WINDOW: u32 = 1 << 20;

/// A stream, from HEADERS until both sides have closed.
pub(super) struct Stream {
    pub request: RequestState,
    pub receiving: ReceiveWindow,
    pub sending: SendState,
    pub source: ResponseSource,
    pub activity: Activity,
}

/// The part of a response that exists and has not been sent.
pub(super) struct SendState {
    /// The send window, in bytes. It is negative if SETTINGS has reduced it below what was sent.
    pub window: i64,
    /// The pieces that wait for flow control or for room in the buffer.
    pub pieces: VecDeque<Piece>,
    /// The bytes of data in `pieces`.
    pub bytes: usize,
    /// Whether the stream is scheduled to write.
    pub is_queued: bool,
}

/// The times from which a stream's timeouts are counted. A *tick* is one of the connection's
/// periodic checks of its timeouts.
pub(super) struct Activity {
    /// The tick at which the stream was opened.
    pub opened: u32,
    /// The tick at which response data last left the queue, or began to wait in an empty queue.
    pub last_read: u32,
    /// Whether the response may stay open indefinitely, so that its client has no read timeout.
    pub is_endless: bool,
    /// Whether the memory of the response's data counts against the budget at its source.
    pub is_counted_at_source: bool,
}

/// Where the rest of a response comes from.
#[derive(Default)]
pub(super) struct ResponseSource {
    /// The body, while it waits for room in the queue. It is boxed, because most streams have none.
    pub body: Option<Box<Body>>,
    /// Aborts the future that is running for this stream: the request's handler, or the poll for
    /// the body's next frame.
    pub abort: Option<AbortHandle>,
    /// A watch stream that has more events. They are fetched once `SendState::pieces` is empty.
    pub watch: Option<StreamId>,
    /// The request's class, which selects the queue from which the body is polled.
    pub urgency: Urgency,
}

/// The state of the request.
pub(super) enum RequestState {
    /// A unary call whose client has not ended the stream yet, with the data received so far.
    Collecting(UnaryCall, Option<Box<PartialMessage>>),
    /// A body that is read piece by piece.
    Uploading(Arc<Upload>),
    /// Complete, or no longer needed.
    Done {
        /// Whether the peer has closed its side.
        closed: bool,
    },
}

/// The message of a unary call.
pub(super) enum Message {
    /// A range of [`Connection::take_messages`](super::connection::Connection::take_messages):
    /// nearly all calls arrive in one frame, and many with one read.
    Shared(Range<usize>),
    /// A message that arrived in several frames.
    Separate(Bytes),
}

impl Message {
    /// Returns the message in a buffer of its own.
    pub(super) fn copy_from(self, messages: &Bytes) -> Bytes {
        match self {
            Message::Shared(range) => Bytes::copy_from_slice(&messages[range]),
            Message::Separate(message) => message,
        }
    }

    /// Returns the message without a copy. It keeps all of `messages` in memory, so use it briefly.
    pub(super) fn slice_of(self, messages: &Bytes) -> Bytes {
        match self {
            Message::Shared(range) => messages.slice(range),
            Message::Separate(message) => message,
        }
    }
}

/// A unary call's message that arrives in several frames.
pub(super) struct PartialMessage {
    pub deframer: Deframer,
    /// The part of the server's memory budget that this message holds.
    pub share: Share,
    /// The complete message, until the client closes the stream.
    pub message: Option<Bytes>,
}

impl PartialMessage {
    /// Adds the data of a frame, and counts it against the memory budget.
    ///
    /// # Errors
    /// For an invalid message or an exhausted memory budget; the call fails at once.
    pub(super) fn push(&mut self, data: &[u8]) -> Result<(), Status> {
        self.deframer.push_copy(data);
        while let Some(message) = self.deframer.next()? {
            if self.message.is_some() {
                return Err(grpc::several_messages());
            }
            self.message = Some(message.into_plain()?);
        }
        let bytes = self.deframer.allocated() + self.message.as_ref().map_or(0, Bytes::len);
        Ok(self.share.set(bytes)?)
    }

    /// Returns the message, after the client has closed its side.
    pub(super) fn finish(self) -> Result<Bytes, Status> {
        if self.deframer.unfinished() > 0 {
            return Err(grpc::cut_message());
        }
        self.message.ok_or_else(no_request)
    }
}

/// A piece of a response.
pub(super) enum Piece {
    /// The headers of a gRPC response.
    GrpcHead,
    /// The trailers of a successful gRPC response.
    GrpcOk,
    /// A complete failed gRPC response.
    Failure(Box<Status>),
    /// Other headers or trailers; only headers have a status.
    Fields { status: Option<u16>, fields: Box<HeaderMap>, is_last: bool },
    /// Bytes of the body, for one or more DATA frames.
    Data { bytes: Bytes, is_last: bool },
}

impl Stream {
    pub(super) fn new(request: RequestState, send_window: i64, now: u32) -> Stream {
        Stream {
            request,
            receiving: ReceiveWindow::new(STREAM_WINDOW),
            sending: SendState {
                window: send_window,
                pieces: VecDeque::new(),
                bytes: 0,
                is_queued: false,
            },
            source: ResponseSource::default(),
            activity: Activity {
                opened: now,
                last_read: now,
                is_endless: false,
                is_counted_at_source: false,
            },
        }
    }

    /// Whether the peer has closed its side.
    pub(super) fn is_closed_by_peer(&self) -> bool {
        match &self.request {
            RequestState::Collecting(..) => false,
            RequestState::Uploading(upload) => upload.has_ended(),
            RequestState::Done { closed } => *closed,
        }
    }

    /// Appends a WINDOW_UPDATE to `control` once half of the receive window has been consumed,
    /// unless the client has finished sending.
    pub(super) fn replenish(&mut self, id: u32, control: &mut BytesMut) {
        if !self.is_closed_by_peer()
            && let Some(increment) = self.receiving.replenish(STREAM_WINDOW / 2)
        {
            frame::put_window_update(control, id, increment);
        }
    }
}
