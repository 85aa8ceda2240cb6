//! Inbound frames: parses them and enforces the protocol.
//!
//! A stream error resets the stream; a connection error closes the connection with GOAWAY and the
//! reason as text (RFC 9113, 5.4). Everything buffered for a peer has a limit.
//!
//! [`Connection::receive`] is the entry point. HEADERS opens a stream, DATA fills its request, and
//! the request becomes a [`Job`] for the driver. Timeouts are counted in *ticks* of the driver's
//! timer, ten seconds each.
//!
//! Most unary gRPC calls take the *fast path*, which collects their one message before they start.
//! Other requests take the *general path*, whose handler reads the body while it arrives.
//!
//! (tidy: long because the rules for all kinds of frames change one state machine.)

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
use synod_kv::budget::{MemoryBudget, Share};
use tokio::io::{AsyncRead, ReadBuf};

use super::buffer::Buffer;
use super::output::{Output, put_server_preface};
use super::probe::Probe;
use super::receiving::ReceiveWindow;
use super::request::{FIELDS_MAX, HeaderReader, RequestKind, ResponseHeaders, UnaryCall};
use super::resets::Resets;
use super::stream::{Message, PartialMessage, Piece, RequestState, STREAM_WINDOW, Stream};
use super::upload::{BytesRead, Upload, UploadBody};
use crate::call::completions::{Completions, ConnectionCall, ReadyStream};
use crate::call::origin::Remote;
use crate::call::payload::PREFIX;
use crate::grpc::Deframer;
use crate::http::Scope;
use crate::status::{Code, Status};

/// The receive window of a connection, in bytes.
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
/// The time for a unary request to arrive completely after its headers. It is then refused.
const COLLECT_TICKS_MAX: u32 = 6;
/// The time for a header block to arrive completely. The connection is then closed.
const BLOCK_TICKS_MAX: u32 = 3;
/// Frames of one header block.
const BLOCK_PARTS_MAX: u32 = 64;
/// The time after which a stream is reset if its client reads nothing of a pending response;
/// watches have no limit while there is memory for their events.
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
    /// The peer violated the protocol.
    #[error("{} (HTTP/2 error {})", .0.text, .0.code)]
    Protocol(ConnectionError),
}

/// A violation that closes the whole connection (RFC 9113, 5.4.1).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionError {
    /// The error code for GOAWAY, one of [`reason`].
    code: u32,
    /// The debug data for GOAWAY.
    text: &'static str,
}

/// Returns a [`ConnectionError`] with this error code and text.
pub(super) fn violation(code: u32, text: &'static str) -> ConnectionError {
    ConnectionError { code, text }
}

/// The work that a request starts. The first field is the ID of the request's stream.
pub(super) enum Job {
    /// A unary call with its message, on the fast path.
    Call(u32, UnaryCall, Message),
    /// A request whose body is read piece by piece, on the general path.
    Route(u32, Box<http::Request<UploadBody>>, AbortRegistration),
}

/// The state of a connection, without the socket and futures, which belong to the driver.
///
/// Invariants:
///
/// - Each ID in `streams` is odd and at most `last_stream`. No ID is used twice.
/// - Each byte of DATA is returned to `receiving` once, also if it is discarded. Otherwise the
///   client's window would shrink until it can send nothing.
/// - Once `error` is set, no further frame is processed.
pub(super) struct Connection {
    streams_max: usize,
    /// The largest message of a unary call, in bytes.
    message_max: usize,
    /// This connection's part of the memory budget for incomplete requests.
    requests_budget: Arc<MemoryBudget>,
    reader: HeaderReader,
    /// The first bytes of a frame whose end has not arrived.
    partial_frame: Vec<u8>,
    pub(super) output: Output,
    pub(super) streams: HashMap<u32, Stream, FixedState>,
    /// The bytes that handlers have read from request bodies, and that the client may send again.
    pub(super) bytes_read: BytesRead,
    /// The requests that the driver has yet to take.
    pub(super) jobs: Vec<Job>,
    /// The messages of the jobs that arrived in one frame each. They share one allocation.
    messages: Vec<u8>,
    /// The queue through which the node reports watch events and the outcomes of writes.
    pub(super) completions: Arc<Completions>,
    /// The watch streams that have events.
    pub(super) ready: VecDeque<ReadyStream>,
    /// The highest stream ID that the client has used.
    pub(super) last_stream: u32,
    /// The streams that the server has reset recently.
    pub(super) resets: Resets,
    /// The client's bandwidth probe: a PING whose acknowledgement is delayed.
    pub(super) probe: Probe,
    block: Option<PartialBlock>,
    pub(super) receiving: ReceiveWindow,
    /// Whether the client's first SETTINGS frame has arrived.
    pub(super) has_settings: bool,
    /// Whether the server is stopping, and has sent GOAWAY.
    is_retiring: bool,
    /// Whether the client has closed its side of the socket.
    is_closed_by_peer: bool,
    /// This connection's share of the memory budget for queued responses.
    pub(super) answers_share: Share,
    /// The number of SETTINGS frames since the last tick.
    pub(super) recent_settings: u32,
    /// The client's first connection error.
    error: Option<ConnectionError>,
    /// The age of the connection, in ticks.
    pub(super) ticks: u32,
    /// The tick at which bytes last arrived.
    last_received: u32,
    bytes_received: u64,
}

/// A header block that waits for further CONTINUATION frames.
struct PartialBlock {
    stream: u32,
    /// Whether the HEADERS frame had END_STREAM.
    is_last: bool,
    /// The number of frames so far.
    parts: u32,
    bytes: Vec<u8>,
    /// The tick at which the HEADERS frame arrived.
    since: u32,
}

/// The result of processing a frame. A stream error is `Ok`, because the connection continues.
pub(super) type FrameResult = Result<(), ConnectionError>;

/// Checks the priority fields of a stream, which are otherwise unused (RFC 7540, 5.3.1).
pub(super) fn check_dependency(stream: u32, [parent @ .., _weight]: [u8; 5]) -> FrameResult {
    // The highest bit is the flag "exclusive".
    let parent = u32::from_be_bytes(parent) & 0x7fff_ffff;
    if parent == stream {
        return Err(violation(reason::PROTOCOL_ERROR, "a stream depends on itself"));
    }
    Ok(())
}

impl Connection {
    /// Creates a connection and queues the server's SETTINGS. `already_read` holds the bytes that
    /// arrived behind the client's preface.
    pub(super) fn new(
        streams_max: u32,
        message_max: usize,
        scope: Scope,
        response_headers: ResponseHeaders,
        remote: Option<Arc<Remote>>,
        requests_budget: Arc<MemoryBudget>,
        answers_budget: &Arc<MemoryBudget>,
        already_read: &[u8],
    ) -> Connection {
        let mut output = Output::new();
        let mut settings = vec![
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW),
            (setting::MAX_HEADER_LIST_SIZE, FIELDS_MAX as u32),
        ];
        // `u32::MAX` means no limit, which HTTP/2 expresses by omitting the setting.
        if streams_max < u32::MAX {
            settings.push((setting::MAX_CONCURRENT_STREAMS, streams_max));
        }
        put_server_preface(output.control(), &settings, CONNECTION_WINDOW);
        let mut connection = Connection {
            streams_max: streams_max as usize,
            message_max,
            requests_budget,
            reader: HeaderReader::new(scope, response_headers, remote),
            partial_frame: Vec::new(),
            output,
            streams: HashMap::default(),
            bytes_read: BytesRead::default(),
            jobs: Vec::new(),
            messages: Vec::new(),
            completions: Arc::default(),
            ready: VecDeque::new(),
            last_stream: 0,
            resets: Resets::default(),
            probe: Probe::default(),
            block: None,
            receiving: ReceiveWindow::new(CONNECTION_WINDOW),
            has_settings: false,
            is_retiring: false,
            is_closed_by_peer: false,
            answers_share: answers_budget.share(),
            recent_settings: 0,
            error: None,
            ticks: 0,
            last_received: 0,
            bytes_received: 0,
        };
        connection.receive(already_read);
        connection
    }

    /// Reads from the socket once, and processes the frames. Returns whether data or the end of the
    /// input arrived.
    pub(super) fn poll_read(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
    ) -> io::Result<bool> {
        // Even a PING causes output. A client that does not read is therefore not read from either,
        // or it could grow the output without limit.
        if self.is_closed_by_peer || self.error.is_some() || self.output.is_full() {
            return Ok(false);
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            match Pin::new(socket).poll_read(context, &mut buffer)? {
                Poll::Pending => return Ok(false),
                Poll::Ready(()) if buffer.filled().is_empty() => self.is_closed_by_peer = true,
                Poll::Ready(()) => {
                    self.last_received = self.ticks;
                    self.bytes_received += buffer.filled().len() as u64;
                    self.receive(buffer.filled());
                }
            }
            Ok(true)
        })
    }

    /// Returns the sum of all bytes received and of the response data sent, as a measure of work.
    pub(super) fn bytes_moved(&self) -> u64 {
        self.bytes_received + self.output.data_sent
    }

    /// The frames that wait for the socket.
    pub(super) fn buffer(&mut self) -> &mut Buffer {
        &mut self.output.buffer
    }

    /// The bytes buffered for the peer.
    pub(super) fn held(&self) -> usize {
        self.partial_frame.len() + self.output.held()
    }

    /// Discards the output if the peer `reads`. Tests and the fuzzer call this in place of a
    /// socket.
    pub(super) fn drain_output(&mut self, reads: bool) {
        if reads {
            self.output.control().clear();
        }
    }

    /// Begins a graceful shutdown: open streams continue, and new ones are refused. GOAWAY tells
    /// the client which requests it can safely repeat elsewhere (RFC 9113, 6.8).
    pub(super) fn retire(&mut self) {
        if self.is_retiring {
            return;
        }
        self.is_retiring = true;
        frame::put_goaway(
            self.output.control(),
            self.last_stream,
            reason::NO_ERROR,
            "the server is stopping",
        );
    }

    /// Whether the connection should close: the client has closed its side or violated the
    /// protocol, or the last stream has ended during a shutdown.
    pub(super) fn is_finished(&self) -> bool {
        let is_drained = self.is_retiring && self.streams.is_empty();
        self.is_closed_by_peer || self.error.is_some() || is_drained
    }

    /// Returns the client's connection error, if there was one.
    pub(super) fn outcome(&self) -> Result<(), Fault> {
        self.error.map_or(Ok(()), |error| Err(Fault::Protocol(error)))
    }

    /// Checks timeouts and frees spare memory. The driver calls this once per tick.
    pub(super) fn tick(&mut self) -> Result<(), Fault> {
        self.ticks += 1;
        let silent = self.ticks - self.last_received;
        if silent >= SILENT_TICKS_MAX {
            return Err(Fault::Io(io::ErrorKind::TimedOut.into()));
        }
        if silent == PING_TICKS {
            frame::put_ping(self.output.control(), *b"alive???", 0);
        }
        self.output.shrink();
        self.probe.acknowledge(&mut self.output);
        self.partial_frame.shrink_to_fit();
        self.recent_settings = 0;
        if self.block.as_ref().is_some_and(|block| self.ticks - block.since >= BLOCK_TICKS_MAX) {
            self.fail(violation(reason::ENHANCE_YOUR_CALM, "a header block took too long"));
        }
        self.refuse_late_requests();
        self.reset_stalled_streams();
        Ok(())
    }

    /// Fails the unary calls whose message has been incomplete for too long, because they hold a
    /// part of the budget that all clients share.
    fn refuse_late_requests(&mut self) {
        let late = self.streams_where(|stream| {
            matches!(stream.request, RequestState::Collecting(..))
                && self.ticks - stream.activity.opened >= COLLECT_TICKS_MAX
        });
        for id in late {
            self.refuse(
                id,
                Status::new(Code::DeadlineExceeded, "grpc: the request did not arrive in time"),
            );
        }
    }

    /// Resets the streams whose client has stopped reading. An unread response holds its own memory
    /// and the memory of its source, such as a frozen view of the store.
    fn reset_stalled_streams(&mut self) {
        let stalled = self.streams_where(|stream| {
            !stream.activity.is_endless
                && !stream.sending.pieces.is_empty()
                && self.ticks - stream.activity.last_read >= STALL_TICKS_MAX
        });
        for id in stalled {
            self.reset(id, reason::ENHANCE_YOUR_CALM);
        }
    }

    pub(super) fn streams_where(&self, is_wanted: impl Fn(&Stream) -> bool) -> Vec<u32> {
        self.streams.iter().filter(|(_, stream)| is_wanted(stream)).map(|(id, _)| *id).collect()
    }

    /// Closes the connection if too many of its `running` calls have lost their stream.
    ///
    /// A reset frees the stream at once, while a call on the fast path continues. By opening and
    /// resetting streams, a client could otherwise evade the limit of concurrent streams.
    pub(super) fn bound_orphans(&mut self, running: usize) {
        if running > self.streams.len() + ORPHANS_MAX {
            self.fail(violation(
                reason::ENHANCE_YOUR_CALM,
                "too many calls were reset while they ran",
            ));
        }
    }

    /// Processes received bytes, which may begin and end in the middle of a frame.
    pub(super) fn receive(&mut self, mut arrived: &[u8]) {
        // Only the frame that the last read has split is copied. That can take two steps, because
        // the frame's length is unknown until its header is complete.
        while !self.partial_frame.is_empty() && !arrived.is_empty() && self.error.is_none() {
            let mut partial = std::mem::take(&mut self.partial_frame);
            let length = HEAD + FrameHeader::read(&partial).map_or(0, |header| header.length);
            let (missing, after) = arrived.split_at(arrived.len().min(length - partial.len()));
            partial.extend_from_slice(missing);
            arrived = after;
            let used = self.process_frames(&partial);
            if used == 0 {
                self.partial_frame = partial;
            }
        }
        let used = self.process_frames(arrived);
        self.partial_frame.extend_from_slice(&arrived[used..]);
    }

    /// Takes the buffer that the messages of the current jobs refer to. Take it together with the
    /// jobs, before the next read.
    pub(super) fn take_messages(&mut self) -> Bytes {
        std::mem::take(&mut self.messages).into()
    }

    /// Processes the complete frames at the start of `bytes`, and returns their total length.
    fn process_frames(&mut self, bytes: &[u8]) -> usize {
        let mut used = 0;
        while self.error.is_none()
            && let Some(header) = FrameHeader::read(&bytes[used..])
        {
            if header.length > frame::PAYLOAD_MAX {
                self.fail(violation(
                    reason::FRAME_SIZE_ERROR,
                    "a frame is longer than 16,384 bytes",
                ));
                break;
            }
            let Some(payload) = bytes.get(used + HEAD..used + HEAD + header.length) else { break };
            let is_full = self.messages.capacity() - self.messages.len() < header.length;
            if header.kind == kind::DATA && header.has(flag::END_STREAM) && is_full {
                // Reserved once for all that arrived: a buffer that grows in steps is copied at
                // each step.
                self.messages.reserve(bytes.len() - used);
            }
            used += HEAD + header.length;
            if let Err(error) = self.on_frame(header, payload) {
                self.fail(error);
            }
        }
        used
    }

    /// Queues GOAWAY for the first connection error, and stops processing frames.
    fn fail(&mut self, error: ConnectionError) {
        if self.error.is_none() {
            frame::put_goaway(self.output.control(), self.last_stream, error.code, error.text);
            self.error = Some(error);
        }
    }

    fn on_frame(&mut self, header: FrameHeader, payload: &[u8]) -> FrameResult {
        // The frames of a header block are contiguous (RFC 9113, 4.3).
        if let Some(block) = &self.block {
            let continues_block =
                header.kind == kind::CONTINUATION && header.stream == block.stream;
            if !continues_block {
                return Err(violation(reason::PROTOCOL_ERROR, "a header block was interrupted"));
            }
        }
        // SETTINGS is a part of the client's preface (RFC 9113, 3.4).
        if !self.has_settings && header.kind != kind::SETTINGS {
            return Err(violation(reason::PROTOCOL_ERROR, "the first frame must be SETTINGS"));
        }
        match header.kind {
            kind::DATA => self.on_data(header, payload),
            kind::HEADERS => self.on_headers(header, payload),
            kind::CONTINUATION => self.on_continuation(header, payload),
            kind::RST_STREAM => self.on_reset(header),
            kind::SETTINGS => self.on_settings(header, payload),
            kind::PING => self.on_ping(header, payload),
            kind::WINDOW_UPDATE => self.on_window_update(header, payload),
            kind::GOAWAY => Self::on_goaway(header),
            kind::PRIORITY => Self::on_priority(header, payload),
            kind::PUSH_PROMISE => Err(violation(reason::PROTOCOL_ERROR, "clients must not push")),
            // Unknown frame types are ignored (RFC 9113, 5.5).
            _ => Ok(()),
        }
    }

    /// Handles the first frame of a header block (RFC 9113, 6.2).
    fn on_headers(&mut self, header: FrameHeader, payload: &[u8]) -> FrameResult {
        if header.stream.is_multiple_of(2) {
            return Err(violation(reason::PROTOCOL_ERROR, "a client's stream IDs must be odd"));
        }
        let mut block = frame::unpadded(header, payload)
            .ok_or(violation(reason::PROTOCOL_ERROR, "the padding is longer than the payload"))?;
        if header.has(flag::PRIORITY) {
            let (priority, rest) = block
                .split_first_chunk()
                .ok_or(violation(reason::FRAME_SIZE_ERROR, "HEADERS is too short"))?;
            check_dependency(header.stream, *priority)?;
            block = rest;
        }
        let is_last = header.has(flag::END_STREAM);
        if header.has(flag::END_HEADERS) {
            return self.on_block(header.stream, is_last, block);
        }
        self.block = Some(PartialBlock {
            stream: header.stream,
            is_last,
            parts: 1,
            bytes: block.to_vec(),
            since: self.ticks,
        });
        Ok(())
    }

    /// Handles a further frame of a header block (RFC 9113, 6.10).
    fn on_continuation(&mut self, header: FrameHeader, payload: &[u8]) -> FrameResult {
        let Some(mut block) = self.block.take() else {
            return Err(violation(reason::PROTOCOL_ERROR, "CONTINUATION without a header block"));
        };
        if block.bytes.len() + payload.len() > BLOCK_MAX {
            return Err(violation(
                reason::ENHANCE_YOUR_CALM,
                "a header block is longer than 65,536 bytes",
            ));
        }
        // Empty frames would never reach the limit of bytes.
        block.parts += 1;
        if block.parts > BLOCK_PARTS_MAX {
            return Err(violation(
                reason::ENHANCE_YOUR_CALM,
                "a header block is split into too many frames",
            ));
        }
        block.bytes.extend_from_slice(payload);
        if header.has(flag::END_HEADERS) {
            return self.on_block(block.stream, block.is_last, &block.bytes);
        }
        self.block = Some(block);
        Ok(())
    }

    /// Handles a complete header block. `is_last` says that the client ends the stream with it.
    ///
    /// Every block is decoded, even if its stream is closed or refused: it may change the HPACK
    /// table, on which later blocks depend (RFC 9113, 4.3).
    fn on_block(&mut self, id: u32, is_last: bool, block: &[u8]) -> FrameResult {
        if id > self.last_stream {
            self.on_request(id, is_last, block)
        } else {
            self.on_trailers(id, is_last, block)
        }
    }

    /// Handles a header block on a stream that is not new. Only trailers are valid there, and they
    /// must end the stream (RFC 9113, 8.1).
    fn on_trailers(&mut self, id: u32, is_last: bool, block: &[u8]) -> FrameResult {
        let is_valid = self.reader.trailers(block).map_err(compression_error)?;
        match self.streams.get(&id) {
            // The client may have sent them before it learned of the reset.
            None if self.resets.contains(id) => {}
            None => {
                return Err(violation(
                    reason::PROTOCOL_ERROR,
                    "HEADERS on a stream that is closed or was skipped",
                ));
            }
            Some(stream) if stream.is_closed_by_peer() => self.reset(id, reason::STREAM_CLOSED),
            Some(_) if is_last && is_valid => self.on_end(id),
            Some(_) => self.reset(id, reason::PROTOCOL_ERROR),
        }
        Ok(())
    }

    /// Opens a stream for a new request, or refuses the request.
    fn on_request(&mut self, id: u32, is_last: bool, block: &[u8]) -> FrameResult {
        self.last_stream = id;
        let request = self.reader.request(block).map_err(compression_error)?;
        // REFUSED_STREAM promises that nothing was executed, so the client can safely retry (RFC
        // 9113, 8.7).
        if self.is_retiring || self.streams.len() >= self.streams_max {
            self.reset(id, reason::REFUSED_STREAM);
            return Ok(());
        }
        match request {
            RequestKind::Malformed => self.reset(id, reason::PROTOCOL_ERROR),
            // The content-length announces a body, but the stream has ended.
            RequestKind::General(_, Some(1..)) if is_last => self.reset(id, reason::PROTOCOL_ERROR),
            RequestKind::TooLarge => {
                self.open(id, RequestState::Done { closed: is_last });
                self.push(
                    id,
                    Piece::Fields { status: Some(431), fields: Box::default(), is_last: true },
                );
            }
            RequestKind::Call(call) => {
                self.open(id, RequestState::Collecting(call, None));
                if is_last {
                    self.on_end(id);
                }
            }
            RequestKind::General(..) if self.is_hoarding() => {
                self.reset(id, reason::REFUSED_STREAM)
            }
            RequestKind::General(request, length) => {
                self.open_general(id, *request, length, is_last)
            }
        }
        Ok(())
    }

    /// Opens a stream on the general path. Its handler starts without waiting for the body.
    fn open_general(
        &mut self,
        id: u32,
        request: http::Request<()>,
        content_length: Option<u64>,
        is_last: bool,
    ) {
        let (upload, body) =
            Upload::new(id, content_length, &self.bytes_read, self.requests_budget.share());
        if is_last {
            upload.end();
        }
        self.open(id, RequestState::Uploading(upload));
        let (abort, registration) = AbortHandle::new_pair();
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.source.abort = Some(abort);
        }
        let mut request = Box::new(request.map(|()| body));
        // With this address, a watch has its events sent by the connection itself.
        request
            .extensions_mut()
            .insert(ConnectionCall { completions: self.completions.clone(), call: id });
        self.jobs.push(Job::Route(id, request, registration));
    }

    fn open(&mut self, id: u32, request: RequestState) {
        let stream = Stream::new(request, self.output.stream_window, self.ticks);
        self.streams.insert(id, stream);
    }

    /// Adds a DATA frame to the request of its stream (RFC 9113, 6.1).
    fn on_data(&mut self, header: FrameHeader, payload: &[u8]) -> FrameResult {
        let id = header.stream;
        if self.is_idle(id) {
            return Err(violation(reason::PROTOCOL_ERROR, "DATA on an idle stream"));
        }
        // Padding counts for flow control (RFC 9113, 6.9.1).
        let length = header.length as u32;
        self.receiving.receive(length);
        if self.receiving.is_exceeded() {
            return Err(violation(
                reason::FLOW_CONTROL_ERROR,
                "more DATA than the connection's window",
            ));
        }
        let data = frame::unpadded(header, payload)
            .ok_or(violation(reason::PROTOCOL_ERROR, "the padding is longer than the payload"))?;
        let Some(stream) = self.streams.get_mut(&id) else {
            self.receiving.consume(length);
            if !self.resets.contains(id) {
                self.reset(id, reason::STREAM_CLOSED);
            }
            return Ok(());
        };
        stream.receiving.receive(length);
        if stream.receiving.is_exceeded() {
            self.reject_data(header, reason::FLOW_CONTROL_ERROR);
            return Ok(());
        }
        let is_last = header.has(flag::END_STREAM);
        if let RequestState::Collecting(call, _) = &mut stream.request
            && let Err(code) = call.receive(data.len(), is_last)
        {
            self.reject_data(header, code);
            return Ok(());
        }
        match &mut stream.request {
            RequestState::Collecting(call, None) if is_last && is_one_message(data) => {
                // The usual case: the complete request is in one frame.
                let from = self.messages.len();
                self.messages.extend_from_slice(&data[PREFIX..]);
                self.jobs.push(Job::Call(
                    id,
                    call.clone(),
                    Message::Shared(from..self.messages.len()),
                ));
                stream.request = RequestState::Done { closed: true };
                self.receiving.consume(length);
                return Ok(());
            }
            RequestState::Collecting(_, partial) => {
                // A message can be larger than the windows, so they reopen before it is complete.
                // The memory budget is the limit instead.
                self.receiving.consume(length);
                stream.receiving.consume(length);
                let partial = partial.get_or_insert_with(|| {
                    let deframer = Deframer::new(self.message_max);
                    Box::new(PartialMessage {
                        deframer,
                        share: self.requests_budget.share(),
                        message: None,
                    })
                });
                if let Err(status) = partial.push(data) {
                    stream.request = RequestState::Done { closed: is_last };
                    self.answer(id, Err(status));
                    return Ok(());
                }
                stream.replenish(id, self.output.control());
            }
            RequestState::Uploading(upload) => {
                if let Err(code) = upload.push(data, is_last) {
                    self.reject_data(header, code);
                    return Ok(());
                }
                // The data itself returns to the windows only once the handler has read it.
                let padding = length - data.len() as u32;
                self.receiving.consume(padding);
                stream.receiving.consume(padding);
            }
            RequestState::Done { closed: true } => {
                self.reject_data(header, reason::STREAM_CLOSED);
                return Ok(());
            }
            // The request was answered early, and its remainder is discarded.
            RequestState::Done { closed: false } => self.receiving.consume(length),
        }
        if is_last {
            self.on_end(id);
        }
        Ok(())
    }

    /// Discards a DATA frame, and resets its stream with this error code.
    fn reject_data(&mut self, header: FrameHeader, code: u32) {
        self.receiving.consume(header.length as u32);
        self.reset(header.stream, code);
    }

    /// Completes a request whose client has closed its side of the stream. A request that is
    /// shorter than its content-length is malformed (RFC 9113, 8.1.1).
    fn on_end(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if let RequestState::Uploading(upload) = &stream.request {
            if upload.is_complete() {
                upload.end();
            } else {
                self.reset(id, reason::PROTOCOL_ERROR);
            }
            return;
        }
        match std::mem::replace(&mut stream.request, RequestState::Done { closed: true }) {
            RequestState::Collecting(call, _) if !call.is_complete() => {
                self.reset(id, reason::PROTOCOL_ERROR)
            }
            RequestState::Collecting(call, partial) => {
                let message = match partial {
                    Some(partial) => partial.finish(),
                    None => Err(crate::call::stream::no_request()),
                };
                match message {
                    Ok(message) => self.jobs.push(Job::Call(id, call, Message::Separate(message))),
                    Err(status) => self.answer(id, Err(status)),
                }
            }
            // The request was answered early.
            RequestState::Done { .. } | RequestState::Uploading(_) => {}
        }
    }
}

fn compression_error(error: synod_http2::hpack::HpackError) -> ConnectionError {
    tracing::debug!(%error, "a header block cannot be read");
    violation(reason::COMPRESSION_ERROR, "a header block cannot be read")
}

/// Whether the data of a frame is exactly one uncompressed gRPC message.
fn is_one_message(data: &[u8]) -> bool {
    let Some([flag, length @ ..]) = data.first_chunk::<PREFIX>() else { return false };
    *flag == 0 && u32::from_be_bytes(*length) as usize == data.len() - PREFIX
}
