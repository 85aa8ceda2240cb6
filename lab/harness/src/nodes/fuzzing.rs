//! The fuzz entry points for the lines and the packets that a node of `synod test` sends. A node
//! under test may send any bytes, and none must crash the test. `lab/fuzz` calls these functions.

use serde::de::IgnoredAny;
use synod_rig::host::Frame;

use crate::message;

/// Parses any bytes as a line of a node's output.
///
/// # Panics
/// If the parser accepts a line that is not JSON, or returns a body that is not one JSON value.
pub fn line(bytes: &[u8]) {
    let line = String::from_utf8_lossy(bytes);
    if let Ok(parsed) = message::Message::parse(&line) {
        assert!(serde_json::from_str::<IgnoredAny>(&line).is_ok(), "only JSON is accepted");
        assert!(serde_json::from_str::<IgnoredAny>(parsed.body).is_ok(), "the body is one value");
        // `label` guesses the message's `type` without parsing the body. Any guess is acceptable,
        // so this only checks that the call does not panic.
        message::label(parsed.body);
    }
}

/// Parses any bytes as an Ethernet frame from a server.
///
/// # Panics
/// If the parser returns a payload that is not the end of the frame. It must only strip headers
/// from the front.
pub fn frame(bytes: &[u8]) {
    if let Some(Frame::Packet(packet)) = Frame::parse(bytes) {
        assert!(bytes.ends_with(packet.payload), "the data is the end of the frame");
    }
}
