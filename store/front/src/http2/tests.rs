//! Tests of a connection without a socket.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use synod_api::Method;
use synod_http2::frame::{self, flag, kind};
use synod_http2::hpack;
use synod_kv::budget::MemoryBudget;

use super::connection::{Connection, Job};
use super::probe::{PROBE, PROBE_BYTES};
use super::request::ResponseHeaders;
use crate::call::payload::Payload;
use crate::http::Scope;

/// What a client sends after the preface for one put with each of these messages.
fn puts(messages: &[Bytes]) -> BytesMut {
    let (mut out, mut block) = (BytesMut::new(), BytesMut::new());
    let path = Method::Put.path();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        ("content-type", "application/grpc"),
    ] {
        hpack::put_literal(&mut block, name.as_bytes(), value.as_bytes());
    }
    frame::put_settings(&mut out, &[]);
    for (stream, message) in (1..).step_by(2).zip(messages) {
        frame::put_head(&mut out, block.len(), kind::HEADERS, flag::END_HEADERS, stream);
        out.extend_from_slice(&block);
        let body = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
        let mut pieces = body.chunks(frame::PAYLOAD_MAX).peekable();
        while let Some(piece) = pieces.next() {
            let flags = if pieces.peek().is_none() { flag::END_STREAM } else { 0 };
            frame::put_head(&mut out, piece.len(), kind::DATA, flags, stream);
            out.extend_from_slice(piece);
        }
    }
    out
}

/// Messages of one frame and of many arrive whole, wherever reads cut the frames.
#[test]
fn any_reads_give_the_same_calls() {
    let message = |length: usize| (0..length).map(|at| (at % 251) as u8).collect::<Bytes>();
    let messages = [3, 0, 70_000, 300, frame::PAYLOAD_MAX - 5, frame::PAYLOAD_MAX, 1].map(message);
    let sent = puts(&messages);
    for size in (1..30).chain([1000, 16_384, 16_393, 65_536, sent.len()]) {
        let room = Arc::new(MemoryBudget::new(1 << 20));
        let mut connection = Connection::new(
            100,
            1 << 20,
            Scope::Clients,
            ResponseHeaders::Constant,
            None,
            room.clone(),
            &room,
            b"",
        );
        let mut received = Vec::new();
        for piece in sent.chunks(size) {
            connection.receive(piece);
            let among = connection.take_messages();
            for job in connection.jobs.drain(..) {
                let Job::Call(_, _, message) = job else { panic!("a put takes the fast path") };
                received.push(message.slice_of(&among));
            }
        }
        assert!(received == messages, "reads of {size}");
    }
}

/// Go's bandwidth probe is acknowledged after enough data, at the next tick, or before another
/// PING, which never waits.
#[test]
fn a_bandwidth_probe_waits_for_data() {
    let room = Arc::new(MemoryBudget::new(1 << 20));
    let begun = puts(&[Bytes::new(), Bytes::new()]);
    let mut connection = Connection::new(
        100,
        1 << 20,
        Scope::Clients,
        ResponseHeaders::Constant,
        None,
        room.clone(),
        &room,
        &begun,
    );
    let pings = |payloads: &[[u8; 8]], flags| {
        let mut out = BytesMut::new();
        payloads.iter().for_each(|payload| frame::put_ping(&mut out, *payload, flags));
        out
    };
    // What follows the responses in the next write.
    let acknowledgements = |connection: &mut Connection| {
        connection.pump();
        connection.drain_output(true);
        connection.probe.acknowledge_if_due(&mut connection.output);
        connection.output.control().split()
    };
    let response = |bytes| {
        let value = vec![0; bytes].into();
        Ok(Payload::encode(&synod_api::etcdserverpb::PutRequest { value, ..Default::default() }))
    };
    connection.receive(&pings(&[PROBE], 0));
    connection.answer(1, response(100));
    assert!(acknowledgements(&mut connection).is_empty());
    connection.answer(3, response(PROBE_BYTES as usize));
    assert_eq!(acknowledgements(&mut connection), pings(&[PROBE], flag::ACK));
    connection.receive(&pings(&[PROBE], 0));
    assert!(acknowledgements(&mut connection).is_empty());
    connection.tick().unwrap();
    assert_eq!(connection.output.control().split(), pings(&[PROBE], flag::ACK));
    connection.receive(&pings(&[PROBE, [0; 8]], 0));
    assert_eq!(connection.output.control().split(), pings(&[PROBE, [0; 8]], flag::ACK));
}
