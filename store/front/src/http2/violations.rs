//! Tests of the reaction to frames that RFC 9113 calls errors.

use std::sync::Arc;

use bytes::BytesMut;
use synod_http2::frame::flag::{ACK, END_HEADERS, END_STREAM};
use synod_http2::frame::reason::{FRAME_SIZE_ERROR, PROTOCOL_ERROR, STREAM_CLOSED};
use synod_http2::frame::{self, FrameHeader, HEAD, flag, kind};
use synod_http2::hpack;
use synod_kv::budget::MemoryBudget;

use super::connection::{CONNECTION_WINDOW, Connection};
use super::request::ResponseHeaders;
use crate::body::Body;
use crate::http::Scope;
use crate::status;

#[derive(Debug, PartialEq)]
enum Reaction {
    Reset(u32),
    GoAway(u32),
}
use Reaction::{GoAway, Reset};

fn raw(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> BytesMut {
    let mut out = BytesMut::new();
    frame::put_head(&mut out, payload.len(), kind, flags, stream);
    out.extend_from_slice(payload);
    out
}

fn headers(stream: u32, flags: u8, fields: &[(&str, &str)]) -> BytesMut {
    let mut block = BytesMut::new();
    fields.iter().for_each(|(name, value)| {
        hpack::put_literal(&mut block, name.as_bytes(), value.as_bytes())
    });
    raw(kind::HEADERS, END_HEADERS | flags, stream, &block)
}

const GENERAL: &[(&str, &str)] = &[("synod-session", "")];

/// A gRPC put; with [`GENERAL`] it takes the general path.
fn put(stream: u32, flags: u8, more: &[(&str, &str)]) -> BytesMut {
    let path = synod_api::Method::Put.path();
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        ("content-type", "application/grpc"),
    ];
    headers(stream, flags, &[&fields, more].concat())
}

/// DATA with an empty message, which has five bytes.
fn data(stream: u32, flags: u8) -> BytesMut {
    raw(kind::DATA, flags, stream, &[0; 5])
}

fn connection() -> Connection {
    let budget = Arc::new(MemoryBudget::new(1 << 20));
    let settings = raw(kind::SETTINGS, 0, 0, &[]);
    Connection::new(
        100,
        1 << 20,
        Scope::Clients,
        ResponseHeaders::Constant,
        None,
        budget.clone(),
        &budget,
        &settings,
    )
}

/// The errors that a connection sends in reaction to these frames.
fn react(connection: &mut Connection, frames: &[BytesMut]) -> Vec<Reaction> {
    connection.drain_output(true);
    connection.receive(&frames.concat());
    let (mut sent, mut reactions) = (&connection.output.control()[..], Vec::new());
    while let Some(head) = FrameHeader::read(sent) {
        let code =
            |at: usize| u32::from_be_bytes(*sent[HEAD + at..].first_chunk().expect("a code"));
        match head.kind {
            kind::RST_STREAM => reactions.push(Reset(code(0))),
            kind::GOAWAY => reactions.push(GoAway(code(4))),
            _ => {}
        }
        sent = &sent[HEAD + head.length..];
    }
    reactions
}

#[track_caller]
fn expect(frames: &[BytesMut], reactions: &[Reaction]) {
    assert_eq!(react(&mut connection(), frames), reactions);
}

/// Control frames on the wrong stream, of the wrong length or with a forbidden value close the
/// connection.
#[test]
fn invalid_control_frames() {
    let on_itself = [0x80, 0, 0, 1, 16];
    for (frame, code) in [
        (raw(kind::PING, 0, 1, &[0; 8]), PROTOCOL_ERROR),
        (raw(kind::GOAWAY, 0, 1, &[0; 8]), PROTOCOL_ERROR),
        (raw(kind::GOAWAY, 0, 0, &[0; 7]), FRAME_SIZE_ERROR),
        (raw(kind::SETTINGS, 0, 1, &[]), PROTOCOL_ERROR),
        (raw(kind::SETTINGS, ACK, 0, &[0; 6]), FRAME_SIZE_ERROR),
        (raw(kind::SETTINGS, 0, 0, &[0, 2, 0, 0, 0, 2]), PROTOCOL_ERROR),
        (raw(kind::PRIORITY, 0, 0, &on_itself), PROTOCOL_ERROR),
        (raw(kind::PRIORITY, 0, 1, &on_itself), PROTOCOL_ERROR),
        (raw(kind::PRIORITY, 0, 3, &on_itself[..4]), FRAME_SIZE_ERROR),
        (raw(kind::HEADERS, END_HEADERS | flag::PRIORITY, 1, &on_itself), PROTOCOL_ERROR),
    ] {
        expect(&[frame], &[GoAway(code)]);
    }
    expect(
        &[raw(kind::PRIORITY, 0, 3, &on_itself), raw(kind::GOAWAY, 0, 0, &[0; 8]), put(1, 0, &[])],
        &[],
    );
}

/// Frames on a stream that was skipped, or that the client has closed, are errors.
#[test]
fn frames_on_streams_that_are_not_open() {
    expect(&[put(5, 0, &[]), put(3, 0, &[])], &[GoAway(PROTOCOL_ERROR)]);
    for kind in [kind::DATA, kind::RST_STREAM, kind::WINDOW_UPDATE] {
        expect(&[put(5, 0, &[]), raw(kind, 0, 2, &[0, 0, 0, 1])], &[GoAway(PROTOCOL_ERROR)]);
    }
    for path in [&[][..], GENERAL] {
        let (open, end, cancel) =
            (put(1, 0, path), data(1, END_STREAM), raw(kind::RST_STREAM, 0, 1, &[0; 4]));
        expect(&[open.clone(), end.clone(), data(1, 0), data(1, 0)], &[Reset(STREAM_CLOSED)]);
        expect(&[open.clone(), end, headers(1, END_STREAM, &[])], &[Reset(STREAM_CLOSED)]);
        expect(&[open.clone(), cancel.clone(), data(1, 0)], &[Reset(STREAM_CLOSED)]);
        expect(&[open, cancel, headers(1, END_STREAM, &[])], &[GoAway(PROTOCOL_ERROR)]);
    }
    let mut answered = connection();
    assert_eq!(react(&mut answered, &[put(1, 0, &[]), data(1, END_STREAM)]), []);
    answered.answer(1, Err(status::no_leader()));
    assert_eq!(react(&mut answered, &[put(1, 0, &[])]), [GoAway(PROTOCOL_ERROR)]);
}

/// Frames that were in flight when the server reset their stream are ignored, however many streams
/// it has reset since.
#[test]
fn late_frames_are_ignored() {
    let (mut connection, streams) = (connection(), (1..1000).step_by(2));
    let malformed: Vec<_> = streams.clone().map(|id| headers(id, 0, &[])).collect();
    assert_eq!(react(&mut connection, &malformed).len(), malformed.len());
    let late: Vec<_> = streams.flat_map(|id| [data(id, 0), headers(id, END_STREAM, &[])]).collect();
    assert_eq!(react(&mut connection, &late), []);
}

/// A body must be as long as its content-length, and trailers must be regular fields that end the
/// stream.
#[test]
fn malformed_requests() {
    for path in [&[][..], GENERAL] {
        let of = |length, flags| put(1, flags, &[path, &[("content-length", length)]].concat());
        let (trailers, malformed) =
            (headers(1, END_STREAM, &[("x", "y")]), [Reset(PROTOCOL_ERROR)]);
        expect(&[of("10", 0), data(1, 0), data(1, END_STREAM)], &[]);
        expect(&[of("5", 0), data(1, 0), trailers.clone()], &[]);
        expect(&[of("4", 0), data(1, END_STREAM)], &malformed);
        expect(&[of("9", 0), data(1, 0), data(1, 0)], &malformed);
        expect(&[of("6", 0), data(1, END_STREAM)], &malformed);
        expect(&[of("6", 0), data(1, 0), trailers], &malformed);
        expect(&[of("1", END_STREAM)], &malformed);
        // A cached call has each request's own length.
        let next = put(3, 0, &[path, &[("content-length", "6")]].concat());
        expect(&[of("5", 0), data(1, END_STREAM), next, data(3, END_STREAM)], &malformed);
        expect(
            &[put(1, 0, &[]), data(1, 0), headers(1, END_STREAM, &[(":method", "POST")])],
            &malformed,
        );
        expect(&[put(1, 0, &[]), data(1, 0), headers(1, 0, &[("x", "y")])], &malformed);
    }
}

/// A handler may refuse a request without reading its body. Data that arrives between that and the
/// end of the response must not use up the connection's window.
#[test]
fn data_after_an_early_refusal_returns_to_the_window() {
    let mut connection = connection();
    let requests = 2 * CONNECTION_WINDOW as usize / frame::PAYLOAD_MAX;
    for stream in (1..).step_by(2).take(requests) {
        connection.receive(&put(stream, 0, GENERAL));
        connection.jobs.clear();
        let late = raw(kind::DATA, END_STREAM, stream, &[0; frame::PAYLOAD_MAX]);
        assert_eq!(react(&mut connection, &[late]), [], "stream {stream}");
        connection.respond(stream, http::Response::new(Body::empty()));
        connection.pump();
        connection.replenish_windows();
    }
}
