//! Inbound frames: parses them and enforces the protocol.
//!
//! A stream error resets the stream; a connection error closes the connection with GOAWAY and the
//! reason as text (RFC 9113, 5.4). Everything buffered for a peer has a limit.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use foldhash::fast::FixedState;
use futures_util::future::{AbortHandle, AbortRegistration};
use hashbrown::HashMap;
use synod_http2::frame::{self, FrameHeader, HEAD, flag, kind, reason, setting};
use tokio::io::{AsyncRead, ReadBuf};

use super::buffer::Buffer;
use super::output::{Output, put_greeting};
use super::probe::Probe;
use super::receiving::ReceiveWindow;
use super::request::{Call, FIELDS_MAX, Heads, Reader, RequestKind};
use super::resets::Resets;
use super::stream::{Message, PartialMessage, Piece, Request, STREAM_WINDOW, Stream};
use super::upload::{BytesRead, Upload, UploadBody};
use crate::call::budget::{MemoryBudget, Share};
use crate::call::completions::{Completions, ConnectionCall, ReadyStream};
use crate::call::origin::Remote;
use crate::call::payload::PREFIX;
use crate::grpc::Deframer;
use crate::http::Scope;
use crate::status::{Code, Status};

/// The receive window of a connection.
pub(super) const CONNECTION_WINDOW: u32 = 8 << 20;
/// Bytes of a request's compressed header block.
const BLOCK_MAX: usize = FIELDS_MAX;
/// Calls that still run after their client reset the stream; with more, the connection is closed.
const ORPHANS_MAX: usize = 4096;
/// A peer that was silent for this many ticks gets a PING.
const PING_TICKS: u32 = 6;
/// The time after which a connection without a frame from its client, not even an answer to PING,
/// is closed.
const SILENT_TICKS_MAX: u32 = 9;
/// The time for a unary request to arrive completely after its headers.
const COLLECT_TICKS_MAX: u32 = 6;
/// The time for a header block to arrive completely.
const BLOCK_TICKS_MAX: u32 = 3;
/// Frames of one header block.
const BLOCK_PARTS_MAX: u32 = 64;
/// The time after which a stream is reset if its client reads nothing of a pending response;
/// watches have no limit.
const STALL_TICKS_MAX: u32 = 6;
/// Bytes of one read from a connection.
const READ_MAX: usize = 64 * 1024;

thread_local! {
    /// The read buffer, shared by all connections of a thread, so that idle ones need none.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_MAX]);
}

/// Why a connection failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// The socket failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The peer violated the protocol: error code and reason.
    #[error("{1} (HTTP/2 error {0})")]
    Protocol(u32, &'static str),
}

/// The work that a request starts.
pub(super) enum Job {
    /// A unary call with its message, on the fast path.
    Call(u32, Call, Message),
    /// A request whose body is read piece by piece, on the general path.
    Route(u32, Box<http::Request<UploadBody>>, AbortRegistration),
}

/// The state of a connection, without the socket and futures, which belong to the driver.
pub(super) struct Connection {
    streams_max: usize,
    /// Bytes of a unary call's message.
    message_max: usize,
    intake: Arc<MemoryBudget>,
    reader: Reader,
    /// An incomplete frame.
    rest: Vec<u8>,
    pub(super) output: Output,
    pub(super) streams: HashMap<u32, Stream, FixedState>,
    pub(super) taken: BytesRead,
    pub(super) jobs: Vec<Job>,
    /// The messages of calls that arrived in one frame each.
    messages: Vec<u8>,
    /// The queue of completions for this connection.
    pub(super) completions: Arc<Completions>,
    /// Watch streams that have events.
    pub(super) ready: VecDeque<ReadyStream>,
    pub(super) last_stream: u32,
    pub(super) resets: Resets,
    pub(super) probe: Probe,
    /// A header block that CONTINUATION frames complete.
    block: Option<Block>,
    pub(super) receiving: ReceiveWindow,
    pub(super) greeted: bool,
    retiring: bool,
    gone: bool,
    /// The share of the memory budget for queued responses.
    pub(super) backlog: Share,
    /// SETTINGS frames since the last tick.
    pub(super) settings: u32,
    broken: Option<(u32, &'static str)>,
    pub(super) ticks: u32,
    /// The tick of the last frame received.
    heard: u32,
    bytes_received: u64,
}

struct Block {
    stream: u32,
    is_last: bool,
    parts: u32,
    bytes: Vec<u8>,
    since: u32,
}

/// Success, or a connection error: code and reason.
pub(super) type FrameResult = Result<(), (u32, &'static str)>;

/// Checks the priority fields of a stream, which are otherwise unused (RFC 7540, 5.3.1).
pub(super) fn check_dependency(stream: u32, [parent @ .., _weight]: [u8; 5]) -> FrameResult {
    match u32::from_be_bytes(parent) & 0x7fff_ffff == stream {
        true => Err((reason::PROTOCOL_ERROR, "a stream depends on itself")),
        false => Ok(()),
    }
}

impl Connection {
    /// A connection after the preface; `begun` holds the bytes already read behind it.
    pub(super) fn new(
        streams_max: u32,
        message_max: usize,
        scope: Scope,
        heads: Heads,
        remote: Option<Arc<Remote>>,
        intake: Arc<MemoryBudget>,
        backlog: &Arc<MemoryBudget>,
        begun: &[u8],
    ) -> Connection {
        let mut output = Output::new();
        let mut settings = vec![
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW),
            (setting::MAX_HEADER_LIST_SIZE, FIELDS_MAX as u32),
        ];
        if streams_max < u32::MAX {
            settings.push((setting::MAX_CONCURRENT_STREAMS, streams_max));
        }
        put_greeting(output.control(), &settings, CONNECTION_WINDOW);
        let mut connection = Connection {
            streams_max: streams_max as usize,
            message_max,
            intake,
            reader: Reader::new(scope, heads, remote),
            rest: Vec::new(),
            output,
            streams: HashMap::default(),
            taken: BytesRead::default(),
            jobs: Vec::new(),
            messages: Vec::new(),
            completions: Arc::default(),
            ready: VecDeque::new(),
            last_stream: 0,
            resets: Resets::default(),
            probe: Probe::default(),
            block: None,
            receiving: ReceiveWindow::new(CONNECTION_WINDOW),
            greeted: false,
            retiring: false,
            gone: false,
            backlog: backlog.share(),
            settings: 0,
            broken: None,
            ticks: 0,
            heard: 0,
            bytes_received: 0,
        };
        connection.take(begun);
        connection
    }

    /// Reads once and processes the data; whether there was any.
    pub(super) fn poll_read(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
    ) -> io::Result<bool> {
        if self.gone || self.broken.is_some() || self.output.is_full() {
            return Ok(false);
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            match Pin::new(socket).poll_read(context, &mut buffer)? {
                Poll::Pending => return Ok(false),
                Poll::Ready(()) if buffer.filled().is_empty() => self.gone = true,
                Poll::Ready(()) => {
                    self.heard = self.ticks;
                    self.bytes_received += buffer.filled().len() as u64;
                    self.take(buffer.filled());
                }
            }
            Ok(true)
        })
    }

    /// The bytes received so far, and those of the response data sent.
    pub(super) fn bytes_moved(&self) -> u64 {
        self.bytes_received + self.output.data_sent
    }

    /// The frames that wait for the socket.
    pub(super) fn buffer(&mut self) -> &mut Buffer {
        &mut self.output.buffer
    }

    /// The bytes buffered for the peer.
    pub(super) fn held(&self) -> usize {
        self.rest.len() + self.output.held()
    }

    /// Discards the output, as if the peer had read it.
    pub(super) fn drain_output(&mut self, reads: bool) {
        if reads {
            self.output.control().clear();
        }
    }

    /// Accepts no further streams.
    pub(super) fn retire(&mut self) {
        if !std::mem::replace(&mut self.retiring, true) {
            frame::put_goaway(
                self.output.control(),
                self.last_stream,
                reason::NO_ERROR,
                "the server is stopping",
            );
        }
    }

    /// Whether only the flush of the output remains.
    pub(super) fn is_finished(&self) -> bool {
        self.gone || self.broken.is_some() || (self.retiring && self.streams.is_empty())
    }

    pub(super) fn outcome(&self) -> Result<(), Fault> {
        self.broken.map_or(Ok(()), |(reason, why)| Err(Fault::Protocol(reason, why)))
    }

    /// Checks timeouts, once per tick of the driver.
    pub(super) fn tick(&mut self) -> Result<(), Fault> {
        self.ticks += 1;
        let silent = self.ticks - self.heard;
        if silent >= SILENT_TICKS_MAX {
            return Err(Fault::Io(io::ErrorKind::TimedOut.into()));
        }
        if silent == PING_TICKS {
            frame::put_ping(self.output.control(), *b"alive???", 0);
        }
        self.output.shrink();
        self.probe.acknowledge(&mut self.output);
        self.rest.shrink_to_fit();
        self.settings = 0;
        if self.block.as_ref().is_some_and(|block| self.ticks - block.since >= BLOCK_TICKS_MAX) {
            self.fail((reason::ENHANCE_YOUR_CALM, "a header block took too long"));
        }
        let late = |stream: &Stream| self.ticks - stream.progress.opened >= COLLECT_TICKS_MAX;
        let late = self.streams.iter().filter(|(_, stream)| {
            matches!(stream.request, Request::Collecting(..)) && late(stream)
        });
        for id in late.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.refuse(
                id,
                Status::new(Code::DeadlineExceeded, "grpc: the request did not arrive in time"),
            );
        }
        // An unread response holds its memory, and that of its source.
        let stalled = |stream: &Stream| {
            !stream.progress.is_endless
                && !stream.sending.pieces.is_empty()
                && self.ticks - stream.progress.moved >= STALL_TICKS_MAX
        };
        let stalled = self.streams.iter().filter(|(_, stream)| stalled(stream)).map(|(id, _)| *id);
        for id in stalled.collect::<Vec<_>>() {
            self.reset(id, reason::ENHANCE_YOUR_CALM);
        }
        Ok(())
    }

    /// Closes the connection if too many calls run whose streams were reset.
    pub(super) fn bound_orphans(&mut self, running: usize) {
        if running > self.streams.len() + ORPHANS_MAX {
            self.fail((reason::ENHANCE_YOUR_CALM, "too many calls were reset while they ran"));
        }
    }

    /// Processes received bytes; keeps an incomplete frame.
    pub(super) fn take(&mut self, mut arrived: &[u8]) {
        // Only the frame that was cut is copied together: first its head, which has its length.
        while !self.rest.is_empty() && !arrived.is_empty() && self.broken.is_none() {
            let mut held = std::mem::take(&mut self.rest);
            let whole = HEAD + FrameHeader::read(&held).map_or(0, |head| head.length);
            let (missing, after) = arrived.split_at(arrived.len().min(whole - held.len()));
            held.extend_from_slice(missing);
            arrived = after;
            if self.take_frames(&held) == 0 {
                self.rest = held;
            }
        }
        let used = self.take_frames(arrived);
        self.rest.extend_from_slice(&arrived[used..]);
    }

    /// The messages that the current jobs refer to; taken before the next read.
    pub(super) fn take_messages(&mut self) -> Bytes {
        std::mem::take(&mut self.messages).into()
    }

    /// Processes complete frames; returns their length.
    fn take_frames(&mut self, bytes: &[u8]) -> usize {
        let mut used = 0;
        while self.broken.is_none()
            && let Some(head) = FrameHeader::read(&bytes[used..])
        {
            if head.length > frame::PAYLOAD_MAX {
                self.fail((reason::FRAME_SIZE_ERROR, "a frame is longer than 16,384 bytes"));
                break;
            }
            let Some(payload) = bytes.get(used + HEAD..used + HEAD + head.length) else { break };
            let is_full = self.messages.capacity() - self.messages.len() < head.length;
            if head.kind == kind::DATA && head.has(flag::END_STREAM) && is_full {
                // Reserved once for all that arrived: a buffer that grows in steps is copied at
                // each step.
                self.messages.reserve(bytes.len() - used);
            }
            used += HEAD + head.length;
            if let Err(wrong) = self.on_frame_in(head, payload) {
                self.fail(wrong);
            }
        }
        used
    }

    fn fail(&mut self, wrong: (u32, &'static str)) {
        if self.broken.is_none() {
            frame::put_goaway(self.output.control(), self.last_stream, wrong.0, wrong.1);
            self.broken = Some(wrong);
        }
    }

    fn on_frame_in(&mut self, head: FrameHeader, payload: &[u8]) -> FrameResult {
        if let Some(block) = &self.block
            && (head.kind != kind::CONTINUATION || head.stream != block.stream)
        {
            return Err((reason::PROTOCOL_ERROR, "a header block was interrupted"));
        }
        if !self.greeted && head.kind != kind::SETTINGS {
            return Err((reason::PROTOCOL_ERROR, "the first frame must be SETTINGS"));
        }
        match head.kind {
            kind::DATA => self.on_data(head, payload),
            kind::HEADERS => self.on_headers(head, payload),
            kind::CONTINUATION => self.on_continuation(head, payload),
            kind::RST_STREAM => self.on_reset(head),
            kind::SETTINGS => self.on_settings(head, payload),
            kind::PING => self.on_ping(head, payload),
            kind::WINDOW_UPDATE => self.on_window_update(head, payload),
            kind::GOAWAY => Self::on_goaway(head),
            kind::PRIORITY => Self::on_priority(head, payload),
            kind::PUSH_PROMISE => Err((reason::PROTOCOL_ERROR, "clients must not push")),
            // Unknown frame types are ignored (RFC 9113, 5.5).
            _ => Ok(()),
        }
    }

    fn on_headers(&mut self, head: FrameHeader, payload: &[u8]) -> FrameResult {
        if head.stream.is_multiple_of(2) {
            return Err((reason::PROTOCOL_ERROR, "a client's stream IDs must be odd"));
        }
        let mut block = frame::unpadded(head, payload)
            .ok_or((reason::PROTOCOL_ERROR, "the padding is longer than the payload"))?;
        if head.has(flag::PRIORITY) {
            let (priority, rest) = block
                .split_first_chunk()
                .ok_or((reason::FRAME_SIZE_ERROR, "HEADERS is too short"))?;
            check_dependency(head.stream, *priority)?;
            block = rest;
        }
        let is_last = head.has(flag::END_STREAM);
        if head.has(flag::END_HEADERS) {
            return self.on_block(head.stream, is_last, block);
        }
        let (stream, since) = (head.stream, self.ticks);
        self.block = Some(Block { stream, is_last, parts: 1, bytes: block.to_vec(), since });
        Ok(())
    }

    fn on_continuation(&mut self, head: FrameHeader, payload: &[u8]) -> FrameResult {
        let Some(mut block) = self.block.take() else {
            return Err((reason::PROTOCOL_ERROR, "CONTINUATION without a header block"));
        };
        if block.bytes.len() + payload.len() > BLOCK_MAX {
            return Err((reason::ENHANCE_YOUR_CALM, "a header block is longer than 65,536 bytes"));
        }
        block.parts += 1;
        if block.parts > BLOCK_PARTS_MAX {
            return Err((
                reason::ENHANCE_YOUR_CALM,
                "a header block is split into too many frames",
            ));
        }
        block.bytes.extend_from_slice(payload);
        if head.has(flag::END_HEADERS) {
            return self.on_block(block.stream, block.is_last, &block.bytes);
        }
        self.block = Some(block);
        Ok(())
    }

    fn on_block(&mut self, id: u32, is_last: bool, block: &[u8]) -> FrameResult {
        let wrong = |error: synod_http2::hpack::HpackError| {
            tracing::debug!(%error, "a header block cannot be read");
            (reason::COMPRESSION_ERROR, "a header block cannot be read")
        };
        if id <= self.last_stream {
            let is_valid = self.reader.trailers(block).map_err(wrong)?;
            match self.streams.get(&id) {
                None if self.resets.contains(id) => {}
                None => {
                    return Err((
                        reason::PROTOCOL_ERROR,
                        "HEADERS on a stream that is closed or was skipped",
                    ));
                }
                Some(stream) if stream.is_closed_by_peer() => self.reset(id, reason::STREAM_CLOSED),
                Some(_) if is_last && is_valid => return self.on_end(id),
                Some(_) => self.reset(id, reason::PROTOCOL_ERROR),
            }
            return Ok(());
        }
        self.last_stream = id;
        let asked = self.reader.request(block).map_err(wrong)?;
        if self.retiring || self.streams.len() >= self.streams_max {
            self.reset(id, reason::REFUSED_STREAM);
            return Ok(());
        }
        match asked {
            RequestKind::Malformed => self.reset(id, reason::PROTOCOL_ERROR),
            RequestKind::Plain(_, Some(1..)) if is_last => self.reset(id, reason::PROTOCOL_ERROR),
            RequestKind::TooLarge => {
                self.open(id, Request::Done { closed: is_last });
                self.push(
                    id,
                    Piece::Fields { status: Some(431), fields: Box::default(), is_last: true },
                );
            }
            RequestKind::Call(call) => {
                self.open(id, Request::Collecting(call, None));
                if is_last {
                    return self.on_end(id);
                }
            }
            RequestKind::Plain(..) if self.is_hoarding() => self.reset(id, reason::REFUSED_STREAM),
            RequestKind::Plain(request, announced) => {
                let (upload, body) = Upload::new(id, announced, &self.taken, self.intake.share());
                if is_last {
                    upload.end();
                }
                self.open(id, Request::Uploading(upload));
                let (abort, registration) = AbortHandle::new_pair();
                if let Some(stream) = self.streams.get_mut(&id) {
                    stream.rest.abort = Some(abort);
                }
                let mut request = Box::new(request.map(|()| body));
                request
                    .extensions_mut()
                    .insert(ConnectionCall { completions: self.completions.clone(), call: id });
                self.jobs.push(Job::Route(id, request, registration));
            }
        }
        Ok(())
    }

    fn open(&mut self, id: u32, request: Request) {
        let stream = Stream::new(request, self.output.stream_window, self.ticks);
        self.streams.insert(id, stream);
    }

    fn on_data(&mut self, head: FrameHeader, payload: &[u8]) -> FrameResult {
        let id = head.stream;
        if self.is_idle(id) {
            return Err((reason::PROTOCOL_ERROR, "DATA on an idle stream"));
        }
        // Padding counts for flow control (RFC 9113, 6.9.1).
        let length = head.length as u32;
        if !self.receiving.take(length) {
            return Err((reason::FLOW_CONTROL_ERROR, "more DATA than the connection's window"));
        }
        let data = frame::unpadded(head, payload)
            .ok_or((reason::PROTOCOL_ERROR, "the padding is longer than the payload"))?;
        let Some(stream) = self.streams.get_mut(&id) else {
            self.receiving.owe(length);
            if !self.resets.contains(id) {
                self.reset(id, reason::STREAM_CLOSED);
            }
            return Ok(());
        };
        if !stream.receiving.take(length) {
            self.receiving.owe(length);
            self.reset(id, reason::FLOW_CONTROL_ERROR);
            return Ok(());
        }
        let is_last = head.has(flag::END_STREAM);
        if let Request::Collecting(call, _) = &mut stream.request
            && (!call.receive(data.len()) || (is_last && !call.is_complete()))
        {
            self.receiving.owe(length);
            self.reset(id, reason::PROTOCOL_ERROR);
            return Ok(());
        }
        match &mut stream.request {
            Request::Collecting(call, None) if is_last && is_one_message(data) => {
                // The usual case: the complete request is in one frame.
                let from = self.messages.len();
                self.messages.extend_from_slice(&data[PREFIX..]);
                self.jobs.push(Job::Call(
                    id,
                    call.clone(),
                    Message::Among(from..self.messages.len()),
                ));
                stream.request = Request::Done { closed: true };
                self.receiving.owe(length);
                return Ok(());
            }
            Request::Collecting(_, held) => {
                self.receiving.owe(length);
                stream.receiving.owe(length);
                let held = held.get_or_insert_with(|| {
                    let deframer = Deframer::new(self.message_max);
                    Box::new(PartialMessage { deframer, share: self.intake.share(), message: None })
                });
                if let Err(status) = held.push(data) {
                    stream.request = Request::Done { closed: is_last };
                    self.answer(id, Err(status));
                    return Ok(());
                }
                stream.give_back(id, self.output.control());
            }
            Request::Uploading(upload) => {
                if let Err(why) = upload.push(data, is_last) {
                    self.receiving.owe(length);
                    self.reset(id, why);
                    return Ok(());
                }
                let padding = length - data.len() as u32;
                self.receiving.owe(padding);
                stream.receiving.owe(padding);
            }
            Request::Done { closed } => {
                self.receiving.owe(length);
                if std::mem::replace(closed, *closed || is_last) {
                    self.reset(id, reason::STREAM_CLOSED);
                    return Ok(());
                }
            }
        }
        if is_last { self.on_end(id) } else { Ok(()) }
    }

    /// The client has closed its side of a stream.
    fn on_end(&mut self, id: u32) -> FrameResult {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        if let Request::Uploading(upload) = &stream.request {
            match upload.is_complete() {
                true => upload.end(),
                false => self.reset(id, reason::PROTOCOL_ERROR),
            }
            return Ok(());
        }
        match std::mem::replace(&mut stream.request, Request::Done { closed: true }) {
            Request::Collecting(call, _) if !call.is_complete() => {
                self.reset(id, reason::PROTOCOL_ERROR)
            }
            Request::Collecting(call, held) => {
                let message = match held {
                    Some(held) => held.finish(),
                    None => Err(crate::call::stream::no_request()),
                };
                match message {
                    Ok(message) => self.jobs.push(Job::Call(id, call, Message::Apart(message))),
                    Err(status) => self.answer(id, Err(status)),
                }
            }
            // Trailers after an early response.
            Request::Done { .. } | Request::Uploading(_) => {}
        }
        Ok(())
    }
}

/// Whether a frame contains exactly one uncompressed message.
fn is_one_message(data: &[u8]) -> bool {
    let Some([flag, length @ ..]) = data.first_chunk::<PREFIX>() else { return false };
    *flag == 0 && u32::from_be_bytes(*length) as usize == data.len() - PREFIX
}
