//! The encoding of hashes, headers and 256-bit numbers: their bytes as they are.

use bytes::BytesMut;
use synod_core::wire::Reader;
use synod_core::{Wire, WireError, wire_array};

use super::header::{Hash, Header};
use super::work::U256;

wire_array!(Hash, "hash");

impl Wire for Header {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.to_array());
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Header::from_array(&from.array("block header")?))
    }
}

impl Wire for U256 {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.to_le_bytes());
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(U256::from_le_bytes(from.array("256-bit number")?))
    }
}
