//! Fuzz target for the gateway's JSON: valid input survives a round trip.

use prost_reflect::MessageDescriptor;

use super::json::{ObjectSplitter, to_protobuf};
use super::render::from_protobuf;

/// Bytes of a JSON object; longer ones are refused.
const OBJECT_BYTES: usize = 1 << 16;

/// Parses a request body, whole and in pieces.
pub(crate) fn json(text: &[u8], descriptor: MessageDescriptor) {
    if let Ok(message) = to_protobuf(text, descriptor.clone()) {
        let mut written = Vec::new();
        from_protobuf(message.clone(), descriptor.clone(), &mut written);
        let again = to_protobuf(&written, descriptor).expect("our own JSON");
        assert_eq!(again, message, "what was written means the same");
    }
    let mut objects = ObjectSplitter::new(OBJECT_BYTES);
    for piece in text.chunks(7) {
        objects.push(piece);
        loop {
            match objects.next() {
                Ok(Some(object)) => assert!(object.len() <= OBJECT_BYTES),
                Ok(None) => break,
                Err(status) => return assert!(!status.message.is_empty()),
            }
        }
        // The limit may be exceeded by one piece, which has 7 bytes.
        assert!(objects.unfinished() <= OBJECT_BYTES + 7);
    }
}
