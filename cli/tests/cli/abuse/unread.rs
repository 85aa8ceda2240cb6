//! Clients that send and never read: the member stops reading from them, instead of queueing
//! responses.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use bytes::BytesMut;
use synod_http2::frame::{flag, kind, put_head, setting};
use synod_http2::hpack::put_literal;

use super::good::Victim;
use super::wire::{Wire, put_call, put_message};
use crate::common::grpc::field;

/// A flood ends after this many bytes, even if the member keeps reading.
const FLOOD_BYTES: usize = 100 << 20;

/// The growth in MB that a flood may cause: well below what its responses would take.
const GROWTH_MB: u64 = 40;

const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Sends `opening` once, and then `unit` repeatedly until the member stops reading. Returns the
/// open connection.
fn flood(port: u16, opening: &str, unit: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    socket.set_write_timeout(Some(Duration::from_millis(500))).expect("a timeout");
    socket.write_all(opening.as_bytes()).expect("the opening");
    let chunk = unit.repeat((64 << 10) / unit.len());
    for _ in 0..FLOOD_BYTES / chunk.len() {
        if socket.write_all(&chunk).is_err() {
            break;
        }
    }
    socket
}

fn websocket_handshake(path: &str) -> String {
    format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    )
}

/// A short WebSocket frame with a mask of zeros.
fn websocket_frame(first_byte: u8, payload: &[u8]) -> Vec<u8> {
    [&[first_byte, 0x80 | payload.len() as u8, 0, 0, 0, 0], payload].concat()
}

/// Pings and requests on WebSockets.
#[test]
fn websocket_floods() {
    Victim::stands(GROWTH_MB, |port| {
        let ping = websocket_frame(0x89, &[b'x'; 125]);
        let invalid_watch = websocket_frame(0x81, br#"{"create_request":{"start_revision":-1}}"#);
        [ping, invalid_watch].map(|unit| flood(port, &websocket_handshake("/v3/watch"), &unit))
    });
}

/// Pipelined requests for pages over HTTP/1.1.
#[test]
fn pipelined_requests() {
    Victim::stands(GROWTH_MB, |port| {
        let request = |path| format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        ["/metrics", "/dashboard"].map(|path| flood(port, "", request(path).as_bytes()))
    });
}

/// Sends requests on a gRPC watch stream whose window for responses stays closed, as far as the
/// member's window allows. Returns the connection and the number of requests.
fn flood_watch_stream(port: u16, request: &[u8]) -> (Wire, usize) {
    const BATCH: usize = 1000;
    const BATCHES: usize = 2000;
    let mut wire = Wire::connect(port, &[(setting::INITIAL_WINDOW_SIZE, 0)]);
    wire.socket.set_read_timeout(Some(Duration::from_millis(500))).expect("a timeout");
    let mut out = BytesMut::new();
    put_call(&mut out, 1, WATCH);
    put_message(&mut out, 1, &field(1, &field(1, b"key")), 0);
    wire.send(&out.split());
    for _ in 0..BATCH {
        put_message(&mut out, 1, request, 0);
    }
    let batch_bytes = BATCH * (request.len() + 5);
    // The protocol's initial window, less the first request. The member's SETTINGS may raise it.
    let mut window = 65_000;
    for batches in 0..BATCHES {
        while window < batch_bytes {
            let Some(frame) = wire.next() else { return (wire, batches * BATCH) };
            window += stream_credit(frame.head.kind, frame.head.stream, &frame.payload);
        }
        assert!(wire.send(&out), "the connection stays open");
        window -= batch_bytes;
    }
    (wire, BATCHES * BATCH)
}

/// The bytes that a frame adds to the window of stream 1.
fn stream_credit(frame_kind: u8, stream: u32, payload: &[u8]) -> usize {
    let number = |bytes: &[u8]| u32::from_be_bytes(bytes.try_into().expect("four bytes")) as usize;
    if frame_kind == kind::WINDOW_UPDATE && stream == 1 {
        return number(payload);
    }
    if frame_kind == kind::SETTINGS {
        for entry in payload.chunks(6) {
            if entry[..2] == setting::INITIAL_WINDOW_SIZE.to_be_bytes() {
                return number(&entry[2..]) - 65_535;
            }
        }
    }
    0
}

/// Progress requests, and watches that are refused or created, on gRPC streams.
#[test]
fn watch_request_floods() {
    let progress = field(3, b"");
    let empty_range = field(1, &[field(1, b"b"), field(2, b"a")].concat());
    let valid = field(1, &field(1, b"key"));
    Victim::stands(GROWTH_MB, |port| {
        [progress, empty_range, valid].map(|request| {
            let (wire, requests) = flood_watch_stream(port, &request);
            assert!(
                requests < 1_000_000,
                "the member has read {requests} requests without sending a reply"
            );
            wire
        })
    });
}

/// A client that has made the member stop reading gets every reply once it reads.
#[test]
fn a_paused_watch_stream_continues() {
    const REQUESTS: usize = 5000;
    let victim = Victim::start();
    let mut wire = Wire::connect(victim.port, &[(setting::INITIAL_WINDOW_SIZE, 0)]);
    let mut out = BytesMut::new();
    put_call(&mut out, 1, WATCH);
    for _ in 0..REQUESTS {
        put_message(&mut out, 1, &field(1, &field(1, b"key")), 0);
    }
    wire.send(&out.split());
    let watchers =
        || victim.cluster.members[0].metric("etcd_debugging_mvcc_watcher_total").expect("a metric");
    crate::common::until("the queue of replies is full", || watchers() >= 1024);
    assert!(watchers() < REQUESTS as u64);

    synod_http2::frame::put_window_update(&mut out, 0, 1 << 30);
    synod_http2::frame::put_window_update(&mut out, 1, 1 << 30);
    wire.send(&out);
    let mut received = Vec::new();
    let mut replies = 0;
    while replies < REQUESTS {
        let frame = wire.next().expect("more replies");
        if frame.head.kind == kind::DATA {
            received.extend(frame.payload);
        }
        // A reply is shorter than 256 bytes, so the last byte of its prefix is its length.
        while received.len() >= 5 && received.len() >= 5 + usize::from(received[4]) {
            received.drain(..5 + usize::from(received[4]));
            replies += 1;
        }
    }
}

/// Streams that each ask for a page over HTTP/2, without a window for the responses.
#[test]
fn page_floods() {
    let mut block = BytesMut::new();
    let fields = [
        (":method", "GET"),
        (":scheme", "http"),
        (":path", "/dashboard"),
        (":authority", "localhost"),
    ];
    for (name, value) in fields {
        put_literal(&mut block, name.as_bytes(), value.as_bytes());
    }
    // The budget for responses is 256 MB. Without a limit, these streams would take more than 900
    // MB.
    Victim::stands(256, |port| {
        let mut wire = Wire::connect(port, &[(setting::INITIAL_WINDOW_SIZE, 0)]);
        wire.socket.set_write_timeout(Some(Duration::from_millis(500))).expect("a timeout");
        let mut out = BytesMut::new();
        for stream in (1..500_000).step_by(2) {
            put_head(
                &mut out,
                block.len(),
                kind::HEADERS,
                flag::END_HEADERS | flag::END_STREAM,
                stream,
            );
            out.extend_from_slice(&block);
        }
        wire.send(&out);
        wire
    });
}
