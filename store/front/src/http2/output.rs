//! Outbound frames: header blocks, data, and the connection's flow control window.
//!
//! All gRPC responses have the same few header fields. The first response adds them to the peer's
//! HPACK table; from then on its headers take two bytes and its trailers one. A peer with a smaller
//! table than the default gets literals.
//!
//! The memory budget for unsent responses is *tight* when more than half of it is used.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use http::HeaderMap;
use synod_http2::frame::{self, PAYLOAD_MAX, WINDOW, WINDOW_MAX, flag, kind, put_head};
use synod_http2::hpack::{self, TABLE_SIZE, place, put_indexed, put_literal, put_remembered};

use super::buffer::Buffer;
use super::stream::{Piece, Stream};
use crate::body::percent_encoded;
use crate::status::Status;

/// Buffered output above which the connection neither reads requests nor polls bodies.
const WAITING_MAX: usize = 256 * 1024;
/// Buffered output with long data, while the socket takes everything: the longest value leaves in
/// one write.
const LONG_WAITING_MAX: usize = 2 << 20;
/// Buffered output while the memory budget for responses is tight.
const WAITING_TIGHT: usize = 16 * 1024;
/// Data from this length on is written from where it lies, not copied into the buffer.
const LONG_BYTES: usize = 8 * 1024;
/// An idle connection frees a buffer larger than this.
const IDLE_CAPACITY: usize = 16 * 1024;
/// The memory of a stream with queued data, apart from that data. Otherwise tiny responses could
/// pile up uncounted.
const STREAM_OVERHEAD_BYTES: usize = 2048;

const CONTENT_TYPE: &[u8] = b"content-type";
const GRPC: &[u8] = b"application/grpc";
const GRPC_STATUS: &[u8] = b"grpc-status";
const GRPC_MESSAGE: &[u8] = b"grpc-message";

/// The sending half of a connection.
///
/// Data passes two stages. It is *queued* in its stream until flow control allows it, and then
/// *buffered* as frames until the socket takes it. `pending` is always the sum of [`queued_cost`]
/// over the open streams.
pub(super) struct Output {
    pub(super) buffer: Buffer,
    /// The connection's send window, in bytes.
    window: i64,
    /// The bytes of `window` that a message may not use to bypass the queues while streams are
    /// scheduled. Those streams would otherwise starve. It is half of the window at the last
    /// WINDOW_UPDATE.
    reserved: i64,
    /// Bytes of all DATA frames so far.
    pub(super) data_sent: u64,
    /// The largest frame that the peer accepts, with a limit of our own.
    frame_max: usize,
    /// The initial send window of a stream.
    pub(super) stream_window: i64,
    table: Table,
    /// Streams with queued data, served round robin.
    turns: VecDeque<u32>,
    /// Bytes of response data queued in all streams, and the overhead of those streams.
    pending: usize,
}

/// The entries that the server has added to the peer's dynamic HPACK table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Table {
    /// No entry has been added yet.
    Empty,
    /// `content-type` is the newest entry.
    ContentType,
    /// `grpc-status` is the newest entry, `content-type` the second.
    Both,
    /// The peer has reduced the table. The next header block must begin with a size update (RFC
    /// 7541, 4.2).
    ToBeEmptied,
    /// The table is no longer used, because the peer has limited it to less than the default size.
    Unused,
}

/// The result of writing from a stream's queue.
pub(super) enum WriteOutcome {
    /// The queue is empty.
    Written,
    /// The response is complete.
    Ended,
    /// More data is queued, and the stream needs another turn.
    More,
    /// The stream's window is empty.
    Blocked,
    /// The connection's window is empty, or the buffer full.
    Full,
}

/// Returns the bytes that a stream's queued data counts against the memory budget.
fn queued_cost(stream: &Stream) -> usize {
    match stream.sending.bytes {
        0 => 0,
        // Short messages are copies, which their source no longer counts.
        bytes if stream.activity.is_counted_at_source => {
            bytes.min(LONG_BYTES) + STREAM_OVERHEAD_BYTES
        }
        bytes => bytes + STREAM_OVERHEAD_BYTES,
    }
}

impl Output {
    pub(super) fn new() -> Output {
        Output {
            buffer: Buffer::default(),
            window: WINDOW,
            reserved: 0,
            data_sent: 0,
            frame_max: PAYLOAD_MAX,
            stream_window: WINDOW,
            table: Table::Empty,
            turns: VecDeque::new(),
            pending: 0,
        }
    }

    /// The bytes queued and buffered for the peer.
    pub(super) fn held(&self) -> usize {
        self.buffer.len() + self.pending
    }

    /// The memory that [`Output::held`] takes, with the buffer's spare capacity.
    pub(super) fn allocated(&self) -> usize {
        self.held() + self.buffer.spare_bytes()
    }

    /// Adapts the buffer to whether the memory budget is tight.
    pub(super) fn set_tight(&mut self, tight: bool) {
        self.buffer.is_tight = tight;
    }

    /// Queues a piece of a response.
    pub(super) fn push(&mut self, stream: &mut Stream, piece: Piece) {
        if let Piece::Data { bytes, .. } = &piece {
            self.pending -= queued_cost(stream);
            stream.sending.bytes += bytes.len();
            self.pending += queued_cost(stream);
        }
        stream.sending.pieces.push_back(piece);
    }

    /// Subtracts the queued data of a stream from `pending`. Call it once, when the stream is
    /// removed.
    pub(super) fn forget(&mut self, stream: &Stream) {
        self.pending -= queued_cost(stream);
    }

    /// The buffer, for control frames.
    pub(super) fn control(&mut self) -> &mut BytesMut {
        &mut self.buffer.bytes
    }

    /// Whether the buffer is full, so that no further work should be accepted.
    pub(super) fn is_full(&self) -> bool {
        let max = if self.buffer.is_tight {
            WAITING_TIGHT
        } else if self.buffer.is_stuck() {
            WAITING_MAX
        } else {
            LONG_WAITING_MAX
        };
        // Only long data, which is not copied into `bytes`, may exceed `WAITING_MAX`.
        self.buffer.len() >= max || self.buffer.bytes.len() >= WAITING_MAX
    }

    /// Frees memory that an idle connection does not need.
    pub(super) fn shrink(&mut self) {
        self.buffer.shrink(IDLE_CAPACITY);
    }

    /// Handles a WINDOW_UPDATE for the connection; false if the window overflows.
    pub(super) fn widen(&mut self, increment: u32) -> bool {
        self.window += i64::from(increment);
        self.reserved = if self.turns.is_empty() { 0 } else { self.window / 2 };
        self.window <= WINDOW_MAX
    }

    /// Handles the peer's SETTINGS_MAX_FRAME_SIZE.
    pub(super) fn set_frame_max(&mut self, bytes: u32) {
        // Larger frames would delay other streams and gain nothing.
        self.frame_max = (bytes as usize).min(4 * PAYLOAD_MAX);
    }

    /// Handles the peer's limit for the size of its HPACK table.
    pub(super) fn set_table(&mut self, bytes: u32) {
        if (bytes as usize) < TABLE_SIZE && self.table != Table::Unused {
            self.table = Table::ToBeEmptied;
        }
    }

    /// Schedules a stream, unless it is scheduled already.
    pub(super) fn queue(&mut self, id: u32, stream: &mut Stream) {
        if !stream.sending.is_queued {
            stream.sending.is_queued = true;
            self.turns.push_back(id);
        }
    }

    /// Whether a scheduled stream may write now.
    pub(super) fn has_turns(&self) -> bool {
        !self.turns.is_empty() && self.window > 0 && !self.is_full()
    }

    /// Takes the next scheduled stream. The caller must schedule it again, or clear its
    /// `is_queued`.
    pub(super) fn next_turn(&mut self) -> Option<u32> {
        self.turns.pop_front()
    }

    /// Schedules a stream that has had its turn behind all others.
    pub(super) fn turn_again(&mut self, id: u32) {
        self.turns.push_back(id);
    }

    /// Schedules a stream whose turn was cut short before all others.
    pub(super) fn turn_first(&mut self, id: u32) {
        self.turns.push_front(id);
    }

    /// Whether a message can be sent at once in one frame: it fits into the windows of the
    /// connection and the stream, its stream has nothing queued, and the buffer is not full.
    fn has_room(&self, stream: &Stream, message: &[u8]) -> bool {
        let length = message.len() as i64;
        let reserved = if self.turns.is_empty() { 0 } else { self.reserved };
        message.len() <= self.frame_max
            && length <= self.window - reserved
            && length <= stream.sending.window
            && stream.sending.pieces.is_empty()
            && !self.is_full()
    }

    /// Writes a successful unary response if it can be sent at once. Returns whether it did. That
    /// ends the stream, so the stream's window is not charged.
    pub(super) fn put_unary(&mut self, id: u32, stream: &Stream, message: &[u8]) -> bool {
        if !self.has_room(stream, message) {
            return false;
        }
        self.put_grpc_head(id);
        self.put_data(id, message, false);
        self.put_grpc_ok(id);
        true
    }

    /// Writes one message of a streaming response if it can be sent at once. Returns whether it
    /// did.
    pub(super) fn put_message(&mut self, id: u32, stream: &mut Stream, message: &[u8]) -> bool {
        if !self.has_room(stream, message) {
            return false;
        }
        self.put_data(id, message, false);
        stream.sending.window -= message.len() as i64;
        true
    }

    /// Writes the response of a failed call if it can be sent at once. Returns whether it did.
    pub(super) fn put_failure(&mut self, id: u32, stream: &Stream, status: &Status) -> bool {
        if !stream.sending.pieces.is_empty() || self.is_full() {
            return false;
        }
        self.put_grpc_failure(id, status);
        true
    }

    /// Writes from a stream's queue, at most one DATA frame. Header blocks are exempt from flow
    /// control (RFC 9113, 5.2.1).
    pub(super) fn take_turn(&mut self, id: u32, stream: &mut Stream) -> WriteOutcome {
        let mut had_data = false;
        loop {
            if self.is_full() {
                return WriteOutcome::Full;
            }
            let Some(piece) = stream.sending.pieces.front_mut() else {
                return WriteOutcome::Written;
            };
            let ended = match piece {
                Piece::GrpcHead => {
                    self.put_grpc_head(id);
                    false
                }
                Piece::GrpcOk => {
                    self.put_grpc_ok(id);
                    true
                }
                Piece::Failure(status) => {
                    self.put_grpc_failure(id, status);
                    true
                }
                Piece::Fields { status, fields, is_last } => {
                    self.put_fields(id, *status, fields, *is_last);
                    *is_last
                }
                Piece::Data { bytes, is_last } => {
                    if had_data {
                        return WriteOutcome::More;
                    }
                    let whole = bytes.len();
                    let room = self.window.min(stream.sending.window).max(0) as usize;
                    let length = whole.min(self.frame_max).min(room);
                    // An empty frame needs no window, and may end the stream (RFC 9113, 6.9.1).
                    if length == 0 && whole > 0 {
                        return self.outcome_with_data_left(stream);
                    }
                    let part = bytes.split_to(length);
                    let ended = *is_last && bytes.is_empty();
                    if part.len() < LONG_BYTES {
                        self.put_data(id, &part, ended);
                    } else {
                        self.put_long_data(id, part, ended);
                    }
                    stream.sending.window -= length as i64;
                    self.pending -= queued_cost(stream);
                    stream.sending.bytes -= length;
                    self.pending += queued_cost(stream);
                    had_data = true;
                    if length < whole {
                        return self.outcome_with_data_left(stream);
                    }
                    ended
                }
            };
            stream.sending.pieces.pop_front();
            if ended {
                return WriteOutcome::Ended;
            }
        }
    }

    /// Returns what a stream waits for when its turn ends within a piece of data.
    fn outcome_with_data_left(&self, stream: &Stream) -> WriteOutcome {
        if stream.sending.window <= 0 {
            WriteOutcome::Blocked
        } else if self.window <= 0 {
            WriteOutcome::Full
        } else {
            WriteOutcome::More
        }
    }

    fn put_data(&mut self, id: u32, payload: &[u8], is_last: bool) {
        self.put_data_head(id, payload.len(), is_last);
        self.buffer.bytes.put_slice(payload);
    }

    /// Writes a DATA frame without copying its payload.
    fn put_long_data(&mut self, id: u32, payload: Bytes, is_last: bool) {
        self.put_data_head(id, payload.len(), is_last);
        self.buffer.push_long(payload);
    }

    /// Writes the header of a DATA frame, and charges the connection's window. The stream's window
    /// is left to the caller.
    fn put_data_head(&mut self, id: u32, length: usize, is_last: bool) {
        let flags = if is_last { flag::END_STREAM } else { 0 };
        put_head(&mut self.buffer.bytes, length, kind::DATA, flags, id);
        self.window -= length as i64;
        self.data_sent += length as u64;
    }

    fn put_grpc_head(&mut self, id: u32) {
        self.put_block(id, 0, put_grpc_head);
    }

    /// Writes the trailers with `grpc-status: 0`.
    fn put_grpc_ok(&mut self, id: u32) {
        self.put_block(id, flag::END_STREAM, |table, out| match table {
            Table::ContentType => {
                put_remembered(out, GRPC_STATUS, b"0");
                Table::Both
            }
            Table::Both => {
                put_indexed(out, place::NEWEST);
                table
            }
            _ => {
                put_literal(out, GRPC_STATUS, b"0");
                table
            }
        });
    }

    /// Writes a failed gRPC response as a single header block, which gRPC calls Trailers-Only.
    fn put_grpc_failure(&mut self, id: u32, status: &Status) {
        self.put_block(id, flag::END_STREAM, |table, out| {
            let table = put_grpc_head(table, out);
            put_literal(out, GRPC_STATUS, (status.code as u16).to_string().as_bytes());
            put_literal(out, GRPC_MESSAGE, &percent_encoded(&status.message));
            table
        });
    }

    /// Writes any headers, or trailers if there is no `status`. They do not change the peer's
    /// table.
    fn put_fields(&mut self, id: u32, status: Option<u16>, fields: &HeaderMap, is_last: bool) {
        self.put_block(id, if is_last { flag::END_STREAM } else { 0 }, |table, out| {
            match status {
                Some(200) => put_indexed(out, place::OK),
                Some(other) => put_literal(out, b":status", other.to_string().as_bytes()),
                None => {}
            }
            for (name, value) in fields {
                put_literal(out, name.as_str().as_bytes(), value.as_bytes());
            }
            table
        });
    }

    /// Writes a header block, split into CONTINUATION frames if necessary. `write` fills it and
    /// returns the new state of the peer's table.
    fn put_block(&mut self, id: u32, flags: u8, write: impl FnOnce(Table, &mut BytesMut) -> Table) {
        // Nearly every block fits into one frame, so it is written in place, and its length is
        // filled in afterwards.
        let start = self.buffer.bytes.len();
        put_head(&mut self.buffer.bytes, 0, kind::HEADERS, flags | flag::END_HEADERS, id);
        let block = self.buffer.bytes.len();
        if self.table == Table::ToBeEmptied {
            hpack::put_table_emptied(&mut self.buffer.bytes);
            self.table = Table::Unused;
        }
        self.table = write(self.table, &mut self.buffer.bytes);
        let length = self.buffer.bytes.len() - block;
        if length <= self.frame_max {
            // The length is the first three bytes of the frame's header.
            self.buffer.bytes[start..start + 3]
                .copy_from_slice(&(length as u32).to_be_bytes()[1..]);
            return;
        }
        let whole = self.buffer.bytes.split_off(block);
        self.buffer.bytes.truncate(start);
        let mut parts = whole.chunks(self.frame_max).peekable();
        // END_STREAM belongs on the first frame, and END_HEADERS on the last (RFC 9113, 6.2).
        let mut kind = kind::HEADERS;
        let mut flags = flags;
        while let Some(part) = parts.next() {
            let end = if parts.peek().is_none() { flag::END_HEADERS } else { 0 };
            put_head(&mut self.buffer.bytes, part.len(), kind, flags | end, id);
            self.buffer.bytes.put_slice(part);
            kind = kind::CONTINUATION;
            flags = 0;
        }
    }
}

/// Appends `:status: 200` and `content-type: application/grpc`. Returns the new state of the peer's
/// table.
fn put_grpc_head(table: Table, out: &mut BytesMut) -> Table {
    put_indexed(out, place::OK);
    match table {
        Table::Empty => {
            put_remembered(out, CONTENT_TYPE, GRPC);
            return Table::ContentType;
        }
        Table::ContentType => put_indexed(out, place::NEWEST),
        Table::Both => put_indexed(out, place::NEWEST + 1),
        Table::Unused | Table::ToBeEmptied => put_literal(out, CONTENT_TYPE, GRPC),
    }
    table
}

/// Appends the server's SETTINGS and raises the connection's receive window to `window`.
pub(super) fn put_server_preface(out: &mut BytesMut, settings: &[(u16, u32)], window: u32) {
    frame::put_settings(out, settings);
    frame::put_window_update(out, 0, window - WINDOW as u32);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http2::stream::RequestState;
    use bytes::Buf;
    use synod_http2::frame::FrameHeader;
    use synod_http2::hpack::Decoder;
    use tokio::io::AsyncReadExt;

    fn stream(window: i64) -> Stream {
        Stream::new(RequestState::Done { closed: true }, window, 0)
    }

    /// The written frames as a client decodes them: type, flags, payload or fields.
    fn read(output: &mut Output, decoder: &mut Decoder) -> Vec<(u8, u8, String)> {
        let mut frames = Vec::new();
        while let Some(head) = FrameHeader::read(&output.buffer.bytes) {
            output.buffer.bytes.advance(frame::HEAD);
            let payload = output.buffer.bytes.split_to(head.length);
            let text = if head.kind == kind::HEADERS {
                let mut fields = Vec::new();
                decoder.decode(&payload, 1 << 16, &mut fields).unwrap();
                let text = |field: &hpack::Field| {
                    format!("{}={}", field.name.escape_ascii(), field.value.escape_ascii())
                };
                fields.iter().map(text).collect::<Vec<_>>().join(" ")
            } else {
                payload.escape_ascii().to_string()
            };
            frames.push((head.kind, head.flags, text));
        }
        frames
    }

    /// Responses decode to the same headers while they get shorter, also after the peer shrinks its
    /// table.
    #[test]
    fn responses_shrink_and_decode_the_same() {
        let (mut output, mut decoder) = (Output::new(), Decoder::default());
        let expected = vec![
            (kind::HEADERS, 4, ":status=200 content-type=application/grpc".to_owned()),
            (kind::DATA, 0, "hello".to_owned()),
            (kind::HEADERS, 5, "grpc-status=0".to_owned()),
        ];
        let mut sizes = Vec::new();
        for round in 0..5 {
            if round == 3 {
                output.set_table(0);
            }
            assert!(output.put_unary(1, &stream(WINDOW), b"hello"));
            sizes.push(output.buffer.bytes.len());
            assert_eq!(read(&mut output, &mut decoder), expected, "round {round}");
        }
        assert!(sizes[1] < sizes[0] && sizes[1] == sizes[2] && sizes[3] > sizes[2], "{sizes:?}");
    }

    /// A failed response is one header block and leaves the peer's table unchanged; it waits behind
    /// queued data.
    #[test]
    fn failures_are_one_block() {
        let (mut output, mut decoder) = (Output::new(), Decoder::default());
        let status = Status::new(crate::status::Code::ResourceExhausted, "100% full");
        for round in 0..3 {
            assert!(output.put_failure(1, &stream(WINDOW), &status));
            let text =
                ":status=200 content-type=application/grpc grpc-status=8 grpc-message=100%25 full";
            assert_eq!(
                read(&mut output, &mut decoder),
                [(kind::HEADERS, 5, text.to_owned())],
                "round {round}"
            );
            assert!(output.put_unary(3, &stream(WINDOW), b"hello"));
            assert_eq!(read(&mut output, &mut decoder).len(), 3);
        }
        let mut waiting = stream(WINDOW);
        output.push(&mut waiting, Piece::GrpcHead);
        assert!(!output.put_failure(5, &waiting, &status));
    }

    /// New responses pass one that waits for the connection's window, but leave it half of each
    /// update.
    #[test]
    fn a_queued_response_does_not_starve() {
        let (mut output, mut waiting) = (Output::new(), stream(WINDOW));
        output.window = 0;
        output.push(&mut waiting, Piece::Data { bytes: vec![0; 50].into(), is_last: true });
        output.queue(1, &mut waiting);
        assert!(output.widen(100));
        let passed =
            (3..).step_by(2).take_while(|id| output.put_unary(*id, &stream(WINDOW), &[0; 10]));
        assert_eq!(passed.count(), 5);
        assert!(matches!(output.take_turn(1, &mut waiting), WriteOutcome::Ended));
    }

    /// Data respects the stream's and the connection's window, and continues where it stopped.
    #[test]
    fn windows_hold() {
        let (mut output, mut decoder) = (Output::new(), Decoder::default());
        let mut stream = stream(3);
        output
            .push(&mut stream, Piece::Data { bytes: Bytes::from_static(b"abcdef"), is_last: true });
        assert!(matches!(output.take_turn(1, &mut stream), WriteOutcome::Blocked));
        assert_eq!(read(&mut output, &mut decoder), [(kind::DATA, 0, "abc".to_owned())]);
        (stream.sending.window, output.window) = (10, 0);
        assert!(matches!(output.take_turn(1, &mut stream), WriteOutcome::Full));
        assert!(output.widen(10));
        assert!(matches!(output.take_turn(1, &mut stream), WriteOutcome::Ended));
        assert_eq!(read(&mut output, &mut decoder), [(kind::DATA, 1, "def".to_owned())]);
        assert_eq!((output.held(), stream.sending.bytes), (0, 0));
        assert!(!output.widen(WINDOW_MAX as u32));
    }

    /// A stream's message is sent at once if it fits into both windows and nothing is queued, and
    /// counts in both.
    #[test]
    fn messages_that_fit_leave_at_once() {
        let (mut output, mut decoder) = (Output::new(), Decoder::default());
        let mut stream = stream(8);
        output.window = 11;
        assert!(output.put_message(1, &mut stream, b"abcdef"));
        assert_eq!(read(&mut output, &mut decoder), [(kind::DATA, 0, "abcdef".to_owned())]);
        assert_eq!((stream.sending.window, output.window), (2, 5));
        assert!(!output.put_message(1, &mut stream, b"ghi"), "the stream's window");
        stream.sending.window = 100;
        assert!(!output.put_message(1, &mut stream, b"ghijkl"), "the connection's window");
        output.push(&mut stream, Piece::Data { bytes: Bytes::from_static(b"gh"), is_last: false });
        assert!(!output.put_message(1, &mut stream, b"i"), "something waits before it");
        assert!(output.buffer.bytes.is_empty());
    }

    /// Long data keeps its place among other frames, however little the socket takes at once.
    #[tokio::test]
    async fn long_data_keeps_its_place() {
        let (mut output, mut stream) = (Output::new(), stream(WINDOW));
        let long = |byte| Bytes::from(vec![byte; LONG_BYTES]);
        let sent = [Bytes::from_static(b"ab"), long(1), long(2), Bytes::from_static(b"cd")];
        for bytes in sent.clone() {
            output.push(&mut stream, Piece::Data { bytes, is_last: false });
            assert!(matches!(output.take_turn(1, &mut stream), WriteOutcome::Written));
        }
        assert_eq!(output.held(), 4 * frame::HEAD + 2 * LONG_BYTES + 4);

        let (mut near, mut far) = tokio::io::duplex(1000);
        let writing = async {
            std::future::poll_fn(|context| output.buffer.poll_flush(&mut near, context))
                .await
                .unwrap();
            drop(near);
        };
        let mut written = Vec::new();
        let (_, read) = tokio::join!(writing, far.read_to_end(&mut written));
        read.unwrap();
        let mut rest = &written[..];
        for bytes in sent {
            let head = FrameHeader::read(rest).unwrap();
            let (frame, after) = rest.split_at(frame::HEAD + head.length);
            assert_eq!((head.kind, &frame[frame::HEAD..]), (kind::DATA, &bytes[..]));
            rest = after;
        }
        assert_eq!((rest.len(), output.held()), (0, 0));
    }

    /// A header block longer than a frame is continued.
    #[test]
    fn long_blocks_are_continued() {
        let mut output = Output::new();
        let mut fields = HeaderMap::new();
        fields.insert("x", "y".repeat(PAYLOAD_MAX + 10).parse().unwrap());
        output.put_fields(1, Some(404), &fields, true);
        let first = FrameHeader::read(&output.buffer.bytes).unwrap();
        assert_eq!(
            (first.kind, first.flags, first.length),
            (kind::HEADERS, flag::END_STREAM, PAYLOAD_MAX)
        );
        let second = FrameHeader::read(&output.buffer.bytes[frame::HEAD + PAYLOAD_MAX..]).unwrap();
        assert_eq!((second.kind, second.flags), (kind::CONTINUATION, flag::END_HEADERS));
    }
}
