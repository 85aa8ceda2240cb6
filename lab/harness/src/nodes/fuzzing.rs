//! The fuzz entry point for the lines that a node of `synod test` prints.

use serde::de::IgnoredAny;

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
