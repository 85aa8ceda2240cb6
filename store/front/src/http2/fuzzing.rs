//! Fuzz target for a connection without a socket: for any input it stays within its limits or
//! closes with a reason.

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use synod_kv::budget::MemoryBudget;

use super::connection::{Connection, Job};
use super::request::ResponseHeaders;
use crate::body::Body;
use crate::call::payload::Payload;
use crate::http::Scope;
use crate::status;

/// Bytes of a request message; longer ones are refused.
const MESSAGE_BYTES: usize = 1 << 16;

/// The most bytes that the connection may hold for its client, including queued responses.
const HELD_BYTES: usize = 4 << 20;

/// Feeds a connection the bytes that a client sends after the preface. The first byte selects how
/// they are split. The second selects the results of calls, and its highest bit whether the client
/// reads.
pub fn connection(bytes: &[u8]) {
    let &[cut, outcome, ref bytes @ ..] = bytes else { return };
    let room = || Arc::new(MemoryBudget::new(1 << 20));
    let backlog = room();
    let mut connection = Connection::new(
        1000,
        MESSAGE_BYTES,
        Scope::Clients,
        ResponseHeaders::Constant,
        None,
        room(),
        &backlog,
        b"",
    );
    // A valid client sends SETTINGS first; without it, nothing behind would be reached.
    connection.receive(&[0, 0, 0, 4, 0, 0, 0, 0, 0]);
    for (round, piece) in bytes.chunks(usize::from(cut) + 1).enumerate() {
        connection.receive(piece);
        let messages = connection.take_messages();
        for job in std::mem::take(&mut connection.jobs) {
            match job {
                Job::Call(stream, _, message) => {
                    let message = message.slice_of(&messages);
                    assert!(message.len() <= MESSAGE_BYTES);
                    let answer = match outcome % 3 {
                        0 => Ok(Payload::encode(&synod_api::etcdserverpb::PutResponse::default())),
                        1 => Ok(Payload::encode(&synod_api::etcdserverpb::PutRequest {
                            value: Bytes::from(vec![7; 100_000]),
                            ..Default::default()
                        })),
                        _ => Err(status::no_leader()),
                    };
                    connection.answer(stream, answer);
                }
                Job::Route(stream, ..) => {
                    connection.respond(stream, Response::new(Body::full("an answer")));
                }
            }
        }
        connection.replenish_windows();
        for (stream, mut body, _) in connection.pump() {
            let frame = body.next_now();
            connection.on_body_frame(stream, body, frame);
        }
        connection.drain_output(outcome & 0x80 != 0);
        assert!(connection.held() <= HELD_BYTES, "{} bytes wait", connection.held());
        if round % 64 == 63 && connection.tick().is_err() {
            return;
        }
        if connection.is_finished() {
            let _ = connection.outcome();
            return;
        }
    }
}
