//! The fuzz entry points for the lines and the packets that a node of `synod test` sends.

use serde::de::IgnoredAny;
use synod_rig::host::Frame;

use crate::message;

/// Only JSON is accepted, and the body is one value.
pub fn line(bytes: &[u8]) {
    let line = String::from_utf8_lossy(bytes);
    if let Ok(parsed) = message::Message::parse(&line) {
        assert!(serde_json::from_str::<IgnoredAny>(&line).is_ok(), "only JSON is accepted");
        assert!(serde_json::from_str::<IgnoredAny>(parsed.body).is_ok(), "the body is one value");
        message::label(parsed.body);
    }
}

/// A packet's data is the end of its frame.
pub fn frame(bytes: &[u8]) {
    if let Some(Frame::Packet(packet)) = Frame::parse(bytes) {
        assert!(bytes.ends_with(packet.payload), "the data is the end of the frame");
    }
}
