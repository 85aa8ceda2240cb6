//! Lines that a node of `synod test` prints.

// The module is private to its crate, and needs only serde.
#[allow(dead_code)]
#[path = "../../lab/harness/src/nodes/message.rs"]
mod message;

use serde::de::IgnoredAny;

/// Only JSON is accepted, and the body is one value.
pub fn line(bytes: &[u8]) {
    let line = String::from_utf8_lossy(bytes);
    if let Ok(parsed) = message::Message::parse(&line) {
        assert!(serde_json::from_str::<IgnoredAny>(&line).is_ok(), "only JSON is accepted");
        assert!(serde_json::from_str::<IgnoredAny>(parsed.body).is_ok(), "the body is one value");
        message::label(parsed.body);
    }
}
