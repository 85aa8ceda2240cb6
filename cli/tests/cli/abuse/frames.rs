//! HTTP/2 attacks by a single client.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::{BufMut, BytesMut};
use serde_json::json;
use synod_http2::frame::{
    HEAD, flag, kind, put_head, put_ping, put_reset, put_settings, put_window_update, reason,
    setting,
};
use synod_http2::hpack::{put_indexed, put_literal, put_remembered};

use super::good::{Good, Victim};
use super::wire::{Wire, call_block, put_call, put_message};
use crate::common::grpc::field;
use crate::common::{base64, number};

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

fn put_request(key: &[u8], value: &[u8]) -> Vec<u8> {
    [field(1, key), field(2, value)].concat()
}

/// Rapid reset: two hundred thousand calls that are reset at once, puts on the fast path and
/// watches on the general one. (CVE-2023-44487.)
#[test]
fn rapid_resets() {
    Victim::stands(100, |port| {
        let message = put_request(b"reset", b"value");
        for path in [PUT, WATCH] {
            let mut wire = Wire::connect(port, &[]);
            let reading = wire.swallow();
            let mut stream = 1;
            for _ in 0..1000 {
                let mut out = BytesMut::new();
                for _ in 0..100 {
                    put_call(&mut out, stream, path);
                    put_message(&mut out, stream, &message, 0);
                    put_reset(&mut out, stream, reason::CANCEL);
                    stream += 2;
                }
                if !wire.send(&out) {
                    // The server may close the connection.
                    break;
                }
            }
            drop(wire.socket.shutdown(std::net::Shutdown::Both));
            reading.join().expect("a reader");
        }
    });
}

/// Header blocks that never end: many CONTINUATION frames, empty ones, or none.
#[test]
fn endless_header_blocks() {
    Victim::stands(100, |port| {
        for (part, words) in [
            (16_384, "a header block is longer than 65,536 bytes"),
            (0, "a header block is split into too many frames"),
        ] {
            let mut wire = Wire::connect(port, &[]);
            let mut out = BytesMut::new();
            put_head(&mut out, 0, kind::HEADERS, 0, 1);
            for _ in 0..1000 {
                put_head(&mut out, part, kind::CONTINUATION, 0, 1);
                out.put_bytes(0, part);
            }
            wire.send(&out);
            assert_eq!(wire.goaway(), (reason::ENHANCE_YOUR_CALM, words.to_owned()));
        }
        // A stalled block holds the bytes received, and nothing else.
        let slow: Vec<Wire> = (0..500)
            .map(|_| {
                let mut wire = Wire::connect(port, &[]);
                let mut out = BytesMut::new();
                put_head(&mut out, 16_384, kind::HEADERS, 0, 1);
                out.put_bytes(0, 16_000);
                assert!(wire.send(&out));
                wire
            })
            .collect();
        slow
    });
}

/// HPACK bombs: a field of 4,000 bytes is added to the table and referenced with one byte each,
/// sixteen thousand times per block. (CVE-2016-6581.)
#[test]
fn header_bombs() {
    Victim::stands(100, |port| {
        for _ in 0..20 {
            let mut wire = Wire::connect(port, &[]);
            let reading = wire.swallow();
            let mut block = BytesMut::new();
            put_remembered(&mut block, b"x", &[b'y'; 4000]);
            let mut out = BytesMut::new();
            put_head(&mut out, block.len(), kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, 1);
            out.put_slice(&block);
            for round in 1..50 {
                let mut bomb = BytesMut::new();
                (0..16_000).for_each(|_| put_indexed(&mut bomb, 62));
                put_head(
                    &mut out,
                    bomb.len(),
                    kind::HEADERS,
                    flag::END_HEADERS | flag::END_STREAM,
                    2 * round + 1,
                );
                out.put_slice(&bomb);
            }
            wire.send(&out);
            drop(wire.socket.shutdown(std::net::Shutdown::Both));
            reading.join().expect("a reader");
        }
        // Many large literal fields, which a connection could try to cache.
        let hoarders: Vec<Wire> = (0..200)
            .map(|_| {
                let mut wire = Wire::connect(port, &[]);
                for stream in 0..8u32 {
                    let mut block = call_block(RANGE);
                    put_literal(&mut block, format!("x-{stream}").as_bytes(), &[b'z'; 15_000]);
                    let mut out = BytesMut::new();
                    put_head(
                        &mut out,
                        block.len(),
                        kind::HEADERS,
                        flag::END_HEADERS,
                        2 * stream + 1,
                    );
                    out.put_slice(&block);
                    put_message(&mut out, 2 * stream + 1, &field(1, b"nothing"), flag::END_STREAM);
                    assert!(wire.send(&out));
                }
                wire
            })
            .collect();
        hoarders
    });
}

/// Floods of PING and SETTINGS whose acknowledgements are not read, and more SETTINGS than any
/// client needs.
#[test]
fn ping_and_settings_floods() {
    Victim::stands(100, |port| {
        let mut pings = BytesMut::new();
        (0..10_000).for_each(|_| put_ping(&mut pings, *b"12345678", 0));
        let deaf: Vec<Wire> = (0..20)
            .map(|_| {
                let mut wire = Wire::connect(port, &[]);
                wire.socket
                    .set_write_timeout(Some(std::time::Duration::from_millis(200)))
                    .expect("a timeout");
                // Until the member stops reading, because its output is not read.
                (0..1000).take_while(|_| wire.send(&pings)).count();
                wire
            })
            .collect();
        let mut wire = Wire::connect(port, &[]);
        let mut out = BytesMut::new();
        (0..2000u32)
            .for_each(|round| put_settings(&mut out, &[(setting::INITIAL_WINDOW_SIZE, round)]));
        wire.send(&out);
        assert_eq!(wire.goaway(), (reason::ENHANCE_YOUR_CALM, "too many SETTINGS".to_owned()));
        deaf
    });
}

/// Large responses are requested without opening a window: the memory for all of them is bounded,
/// and small requests are served. (CVE-2019-9511, CVE-2019-9517.)
#[test]
fn closed_windows() {
    let victim = Victim::start();
    let large = "v".repeat(1_000_000);
    victim.client().put("large", &large).expect("a large value");
    let before = victim.peak();
    let good = Good::at(victim.port);
    let greedy: Vec<Wire> = (0..10)
        .map(|_| {
            let mut wire = Wire::connect(victim.port, &[(setting::INITIAL_WINDOW_SIZE, 0)]);
            for round in 0..200 {
                let mut out = BytesMut::new();
                put_call(&mut out, 2 * round + 1, RANGE);
                put_message(&mut out, 2 * round + 1, &field(1, b"large"), flag::END_STREAM);
                assert!(wire.send(&out));
            }
            wire
        })
        .collect();
    // Two gigabytes were requested. Most of those calls wait for room, and a small one passes them.
    for mut wire in greedy {
        let mut out = BytesMut::new();
        put_call(&mut out, 1001, RANGE);
        put_window_update(&mut out, 1001, 1000);
        put_message(&mut out, 1001, &field(1, b"nothing"), flag::END_STREAM);
        wire.send(&out);
        let has_ended = std::iter::from_fn(|| wire.next()).any(|came| {
            let head = came.head;
            head.stream == 1001 && head.kind == kind::HEADERS && head.has(flag::END_STREAM)
        });
        assert!(has_ended);
    }
    good.was_served();
    // 256 MB of responses, and the allocator's overhead.
    victim.has_stood_it(before, 450);
}

/// Window updates that overflow, or have an increment of zero, are errors.
#[test]
fn invalid_window_updates() {
    Victim::stands(100, |port| {
        let ended = |frames: &dyn Fn(&mut BytesMut)| {
            let mut wire = Wire::connect(port, &[]);
            let mut out = BytesMut::new();
            frames(&mut out);
            wire.send(&out);
            wire.goaway().0
        };
        assert_eq!(
            ended(&|out| put_window_update(out, 0, 0x7fff_ffff)),
            reason::FLOW_CONTROL_ERROR
        );
        assert_eq!(ended(&|out| put_window_update(out, 0, 0)), reason::PROTOCOL_ERROR);
        assert_eq!(
            ended(&|out| put_settings(out, &[(setting::INITIAL_WINDOW_SIZE, 0x8000_0000)])),
            reason::FLOW_CONTROL_ERROR
        );
    });
}

/// Hundreds of thousands of DATA frames with one byte or none, on a stream whose handler does not
/// read: no window limits the empty ones, and the others could cost eighty times their size.
/// (CVE-2019-9518.)
#[test]
fn tiny_data_frames() {
    Victim::stands(100, |port| {
        for payload in [0, 1] {
            let mut wire = Wire::connect(port, &[(setting::INITIAL_WINDOW_SIZE, 0)]);
            let mut out = BytesMut::new();
            put_call(&mut out, 1, WATCH);
            // The created messages are blocked by the closed window, so that the handler stops
            // reading requests.
            for _ in 0..4000 {
                put_message(&mut out, 1, &field(1, &field(1, b"k")), 0);
            }
            for _ in 0..500_000 {
                put_head(&mut out, payload, kind::DATA, 0, 1);
                out.put_bytes(0, payload);
            }
            wire.send(&out);
            put_call_and_wait(&mut wire);
        }
    });
}

/// Sends a call whose response shows that everything before was processed, unless the connection
/// has been closed.
fn put_call_and_wait(wire: &mut Wire) {
    let mut out = BytesMut::new();
    put_call(&mut out, 3, RANGE);
    put_message(&mut out, 3, &[], flag::END_STREAM);
    wire.send(&out);
    while let Some(came) = wire.next() {
        if came.head.kind == kind::GOAWAY
            || (came.head.stream == 3 && came.head.has(flag::END_STREAM))
        {
            return;
        }
    }
}

/// A put whose body is longer or shorter than its content-length is not executed, as gRPC or as
/// JSON.
#[test]
fn wrong_content_length() {
    let victim = Victim::start();
    let mut message = BytesMut::new();
    put_message(&mut message, 1, &put_request(b"k", b"v"), 0);
    let json = json!({ "key": base64("k") }).to_string();
    let mut gateway = BytesMut::new();
    for (name, value) in [(":method", "POST"), (":scheme", "http"), (":path", "/v3/kv/put")] {
        put_literal(&mut gateway, name.as_bytes(), value.as_bytes());
    }
    let mut puts = 0;
    for (block, body) in [(call_block(PUT), &message[HEAD..]), (gateway, json.as_bytes())] {
        for length in [body.len() - 1, body.len() + 1, body.len()] {
            let (mut block, mut out) = (block.clone(), BytesMut::new());
            put_literal(&mut block, b"content-length", length.to_string().as_bytes());
            put_head(&mut out, block.len(), kind::HEADERS, flag::END_HEADERS, 1);
            out.put_slice(&block);
            put_head(&mut out, body.len(), kind::DATA, flag::END_STREAM, 1);
            out.put_slice(body);
            let mut wire = Wire::connect(victim.port, &[]);
            wire.send(&out);
            let first = std::iter::from_fn(|| wire.next()).find(|came| came.head.stream == 1);
            let is_valid = length == body.len();
            assert_eq!(
                first.expect("a frame").head.kind,
                if is_valid { kind::HEADERS } else { kind::RST_STREAM }
            );
            puts += i64::from(is_valid);
            let found = victim
                .client()
                .call("/v3/kv/range", &json!({ "key": base64("k") }))
                .expect("it serves");
            assert_eq!(number(&found["kvs"][0]["version"]), puts);
        }
    }
}

/// The response to HEAD ends with its headers, and a page waits for the end of its request.
#[test]
fn pages_follow_the_protocol() {
    let victim = Victim::start();
    let (mut block, mut out) = (BytesMut::new(), BytesMut::new());
    for (name, value) in [(":method", "HEAD"), (":scheme", "http"), (":path", "/version")] {
        put_literal(&mut block, name.as_bytes(), value.as_bytes());
    }
    for (stream, end) in [(1, 0), (3, flag::END_STREAM)] {
        put_head(&mut out, block.len(), kind::HEADERS, flag::END_HEADERS | end, stream);
        out.put_slice(&block);
    }
    let mut wire = Wire::connect(victim.port, &[]);
    wire.send(&out);
    let first = std::iter::from_fn(|| wire.next())
        .find(|came| came.head.stream != 0)
        .expect("a frame")
        .head;
    assert_eq!((first.stream, first.kind, first.has(flag::END_STREAM)), (3, kind::HEADERS, true));
}

/// A connection with an invalid preface is closed without a response.
#[test]
fn invalid_prefaces() {
    let victim = Victim::start();
    for preface in ["PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n", "HELLO THERE\r\n"] {
        let mut socket = TcpStream::connect(("127.0.0.1", victim.port)).expect("connected");
        socket.write_all(preface.as_bytes()).expect("sent");
        assert_eq!(socket.read(&mut [0; 64]).expect("the end"), 0, "{preface}");
    }
}

/// Invalid stream ids.
#[test]
fn invalid_stream_ids() {
    let victim = Victim::start();
    let before = victim.peak();
    let good = Good::at(victim.port);
    let ended = |frames: &dyn Fn(&mut BytesMut)| {
        let mut wire = Wire::connect(victim.port, &[]);
        let mut out = BytesMut::new();
        frames(&mut out);
        wire.send(&out);
        wire.goaway().0
    };
    let wrong = reason::PROTOCOL_ERROR;
    assert_eq!(ended(&|out| put_call(out, 2, PUT)), wrong, "an even number");
    assert_eq!(ended(&|out| put_call(out, 0, PUT)), wrong, "the connection's number");
    assert_eq!(ended(&|out| put_message(out, 7, b"x", 0)), wrong, "DATA before HEADERS");
    assert_eq!(ended(&|out| put_message(out, 0, b"x", 0)), wrong, "DATA on the connection");
    assert_eq!(ended(&|out| put_reset(out, 9, 8)), wrong, "a reset of what has not begun");
    assert_eq!(ended(&|out| put_window_update(out, 9, 8)), wrong, "a window of what has not begun");
    assert_eq!(ended(&|out| put_head(out, 0, kind::PUSH_PROMISE, 0, 1)), wrong, "a push");
    assert_eq!(
        ended(&|out| put_head(out, 0, kind::CONTINUATION, 0, 1)),
        wrong,
        "nothing is continued"
    );
    assert_eq!(
        ended(&|out| {
            put_head(out, 0, kind::HEADERS, 0, 1);
            put_ping(out, *b"12345678", 0);
        }),
        wrong,
        "a block that is interrupted"
    );
    assert_eq!(ended(&|out| put_head(out, 20_000, kind::DATA, 0, 1)), reason::FRAME_SIZE_ERROR);
    let short = |out: &mut BytesMut| {
        put_head(out, 3, kind::PING, 0, 0);
        out.put_bytes(0, 3);
    };
    assert_eq!(ended(&short), reason::FRAME_SIZE_ERROR);
    let lower =
        |out: &mut BytesMut| [5, 3].into_iter().for_each(|stream| put_call(out, stream, RANGE));
    assert_eq!(ended(&lower), wrong, "a number below an earlier one");
    let count =
        victim.client().call("/v3/kv/range", &json!({ "key": base64("k") })).expect("it serves");
    assert!(count["kvs"].is_null());
    good.was_served();
    victim.has_stood_it(before, 100);
}
