//! Responses: splits them into pieces, which wait in their streams for flow control.
//!
//! A small unary response that fits into the flow control windows is sent at once and never queued.
//! Queued data counts against a budget for all connections (`synod_kv::budget`). When more than half of
//! it is used, the budget is *tight*, and bodies are read one piece at a time. When it is
//! exhausted, a response that was built as a whole is dropped with an error to its client.
//!
//! A call on the *fast path* delivers its response as one message. A request on the *general path*
//! delivers headers, and a body that is polled for frames.

use bytes::Bytes;
use futures_util::future::{AbortHandle, AbortRegistration};
use http::Response;
use http_body::{Body as HttpBody, Frame};
use synod_http2::frame::reason;

use super::connection::Connection;
use super::output::WriteOutcome;
use super::stream::{Piece, RequestState};
use crate::body::{Body, CutShort};
use crate::call::completions::ReadyStream;
use crate::call::payload::Payload;
use crate::status::{self, Status};

/// A body is read only while less than this of it is queued.
const BODY_WAITING_MAX: usize = 64 * 1024;

/// While the budget is tight, a connection that holds more bytes of output than this has its new
/// requests refused.
const HOARD_BYTES: usize = 1 << 20;

impl Connection {
    /// Fails a call before its request is complete.
    pub(super) fn refuse(&mut self, id: u32, status: Status) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.request = RequestState::Done { closed: false };
        }
        self.answer(id, Err(status));
    }

    /// Whether this connection's new requests are refused, because it holds much unread output
    /// while the budget is tight.
    pub(super) fn is_hoarding(&self) -> bool {
        self.answers_share.is_tight() && self.output.held() > HOARD_BYTES
    }

    /// Sends or queues the response of a call on the fast path. Does nothing if the stream was
    /// reset.
    pub(super) fn answer(&mut self, id: u32, answer: Result<Payload, Status>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match answer {
            Ok(pieces @ Payload::Pieces(_)) => {
                stream.activity.is_counted_at_source = true;
                self.output.push(stream, Piece::GrpcHead);
                stream.source.body = Some(Box::new(Body::unary(pieces)));
            }
            Ok(complete) => {
                if let Payload::Whole(framed) = &complete {
                    let is_sent = self.output.put_unary(id, stream, framed.as_ref());
                    if is_sent {
                        self.streams.remove(&id);
                        return;
                    }
                }
                let reserved = self.answers_share.set(self.output.held() + complete.len());
                if reserved.is_err() {
                    self.answer(id, Err(status::not_taken()));
                    return;
                }
                self.output.push(stream, Piece::GrpcHead);
                for bytes in complete.framed() {
                    self.output.push(stream, Piece::Data { bytes, is_last: false });
                }
                self.output.push(stream, Piece::GrpcOk);
            }
            Err(status) => {
                // A client that is still sending also needs a reset, which `pump` adds.
                if stream.is_closed_by_peer() {
                    let is_sent = self.output.put_failure(id, stream, &status);
                    if is_sent {
                        self.streams.remove(&id);
                        return;
                    }
                }
                self.output.push(stream, Piece::Failure(Box::new(status)));
            }
        }
        stream.activity.last_read = self.ticks;
        self.output.queue(id, stream);
    }

    /// Queues the response headers of a request on the general path, and keeps the body to be
    /// polled.
    pub(super) fn respond(&mut self, id: u32, response: Response<Body>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let (head, body) = response.into_parts();
        let is_last = body.is_end_stream();
        let status = Some(head.status.as_u16());
        self.output.push(stream, Piece::Fields { status, fields: Box::new(head.headers), is_last });
        stream.activity.last_read = self.ticks;
        stream.activity.is_endless = body.is_endless();
        stream.activity.is_counted_at_source = body.is_endless();
        stream.source.body = if is_last { None } else { Some(Box::new(body)) };
        self.output.queue(id, stream);
    }

    /// Queues the next frame of a response body. `frame` is `None` at the end of the body.
    pub(super) fn on_body_frame(
        &mut self,
        id: u32,
        body: Body,
        frame: Option<Result<Frame<Bytes>, CutShort>>,
    ) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Ok(frame) = frame.transpose() else {
            self.reset(id, reason::INTERNAL_ERROR);
            return;
        };
        let is_last = frame.is_none() || body.is_end_stream();
        // The time in which the client had nothing to read does not count as a stall.
        if stream.sending.pieces.is_empty() {
            stream.activity.last_read = self.ticks;
        }
        match frame.map(Frame::into_data) {
            None => self.output.push(stream, Piece::Data { bytes: Bytes::new(), is_last }),
            Some(Ok(bytes)) => {
                let reserved = self.answers_share.set(self.output.held() + bytes.len());
                // A source that counts its data waits for the budget, so it needs no reset.
                let is_too_much = bytes.len() > HOARD_BYTES || self.output.held() > HOARD_BYTES;
                if reserved.is_err() && !stream.activity.is_counted_at_source && is_too_much {
                    self.reset(id, reason::ENHANCE_YOUR_CALM);
                    return;
                }
                self.output.push(stream, Piece::Data { bytes, is_last });
            }
            Some(Err(frame)) => {
                let fields = frame.into_trailers().unwrap_or_default();
                // The usual trailers have a shorter encoding.
                let is_plain_success = fields.len() == 1
                    && fields.get("grpc-status").is_some_and(|status| status == "0");
                let piece = if is_plain_success {
                    Piece::GrpcOk
                } else {
                    Piece::Fields { status: None, fields: Box::new(fields), is_last: true }
                };
                self.output.push(stream, piece);
            }
        }
        stream.source.body = if is_last { None } else { Some(Box::new(body)) };
        self.output.queue(id, stream);
    }

    /// Resets the streams whose clients have read nothing for a whole tick. Call it while other
    /// clients wait for the memory that they hold. etcd's clients resume their watches after this error.
    pub(super) fn evict_stalled_streams(&mut self) {
        let stalled = self.streams_where(|stream| {
            !stream.sending.pieces.is_empty() && self.ticks - stream.activity.last_read > 1
        });
        for id in stalled {
            self.reset(id, reason::INTERNAL_ERROR);
        }
    }

    /// Whether some queued data may be sent.
    pub(super) fn has_turns(&self) -> bool {
        self.output.has_turns()
    }

    /// Takes the next watch stream that has events and no queued data. Returns `None` while the
    /// buffer is full.
    pub(super) fn next_ready(&mut self) -> Option<ReadyStream> {
        while !self.output.is_full() {
            let (watched, id) = self.ready.pop_front()?;
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            if stream.sending.pieces.is_empty() {
                return Some((watched, id));
            }
            // The events stay in the hub, which limits their memory, until `pump` has emptied the
            // queue.
            stream.source.watch = Some(watched);
        }
        None
    }

    /// Sends or queues one message of a streaming response. Returns whether it was queued.
    pub(super) fn put_message(&mut self, id: u32, payload: Payload) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        if let Payload::Whole(framed) = &payload {
            let is_sent = self.output.put_message(id, stream, framed.as_ref());
            if is_sent {
                stream.activity.last_read = self.ticks;
                return false;
            }
        }
        // The time in which the client had nothing to read does not count as a stall.
        if stream.sending.pieces.is_empty() {
            stream.activity.last_read = self.ticks;
        }
        for bytes in payload.framed() {
            self.output.push(stream, Piece::Data { bytes, is_last: false });
        }
        self.output.queue(id, stream);
        true
    }

    /// Queues one piece of a response, and schedules its stream.
    pub(super) fn push(&mut self, id: u32, piece: Piece) {
        if let Some(stream) = self.streams.get_mut(&id) {
            self.output.push(stream, piece);
            self.output.queue(id, stream);
        }
    }

    /// Moves queued data into the buffer, one frame of each stream in turn, so that a large
    /// response does not delay small ones. Returns the bodies whose streams have room for more,
    /// with their stream IDs.
    pub(super) fn pump(&mut self) -> Vec<(u32, Body, AbortRegistration)> {
        let mut wanted = Vec::new();
        // Data over the budget is bounded in other ways: by the number of streams and the queue of
        // each.
        let fits = self.answers_share.set(self.output.allocated()).is_ok();
        let tight = !fits || self.answers_share.is_tight();
        self.output.set_tight(tight);
        // A body is polled while fewer bytes than this are queued, so 1 demands an empty queue.
        let enough = if tight { 1 } else { BODY_WAITING_MAX };
        while !self.output.is_full()
            && let Some(id) = self.output.next_turn()
        {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let before = stream.sending.bytes;
            let turn = self.output.take_turn(id, stream);
            if stream.sending.bytes < before {
                stream.activity.last_read = self.ticks;
            }
            match turn {
                WriteOutcome::More => self.output.turn_again(id),
                WriteOutcome::Full => {
                    self.output.turn_first(id);
                    break;
                }
                // New data or a WINDOW_UPDATE schedules the stream again.
                WriteOutcome::Written | WriteOutcome::Blocked => stream.sending.is_queued = false,
                WriteOutcome::Ended if stream.is_closed_by_peer() => {
                    self.output.forget(stream);
                    self.streams.remove(&id);
                    continue;
                }
                WriteOutcome::Ended => {
                    // The rest of the request is not needed, which is no error (RFC 9113, 8.1).
                    self.reset(id, reason::NO_ERROR);
                    continue;
                }
            }
            if stream.sending.pieces.is_empty()
                && let Some(watched) = stream.source.watch.take()
            {
                self.ready.push_back((watched, id));
            }
            if stream.sending.bytes < enough
                && let Some(body) = stream.source.body.take()
            {
                let (abort, registration) = AbortHandle::new_pair();
                stream.source.abort = Some(abort);
                wanted.push((id, *body, registration));
            }
        }
        wanted
    }
}
