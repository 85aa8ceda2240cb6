//! The library's encoding of an application's types.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Has each kind of value that serde knows.
#[derive(Serialize, Deserialize)]
enum Value {
    Unit,
    Numbers(u8, i64, u128, i128, f32, f64),
    Bytes(Vec<u8>, [u8; 3]),
    List(Vec<Value>),
    Map(BTreeMap<String, Value>),
    Struct { letter: char, next: Option<Box<Value>> },
    Tagged(Tagged),
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Empty,
    Flag { on: bool },
}

/// Decodes the bytes in the named format. What it accepts must survive being encoded and decoded
/// again.
pub fn encoding(bytes: &[u8]) {
    let mut named = synod::encode(&());
    // Leaves the mark of the format.
    named.pop();
    named.extend_from_slice(bytes);
    let _ = synod::decode::<serde::de::IgnoredAny>(&named);
    if let Ok(value) = synod::decode::<Value>(&named) {
        let encoded = synod::encode(&value);
        assert_eq!(
            synod::encode(&synod::decode::<Value>(&encoded).expect("it was just encoded")),
            encoded
        );
    }
}
