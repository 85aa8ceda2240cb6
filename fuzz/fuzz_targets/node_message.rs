//! Fuzz target: a line that a node of `synod test` prints.
#![no_main]

// The module is private to its crate, and needs only serde.
#[allow(dead_code)]
#[path = "../../crates/harness/src/nodes/message.rs"]
mod message;

libfuzzer_sys::fuzz_target!(|line: &str| {
    if let Ok(parsed) = message::Message::parse(line) {
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(line).is_ok(), "only JSON is accepted");
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(parsed.body).is_ok(), "the body is one value");
        message::label(parsed.body);
    }
});
