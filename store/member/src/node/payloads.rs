//! Encodes proposals side by side in shared blocks.
//!
//! A payload stays in the protocol's log for a while, and is read for each peer, for the disk and
//! for the store. In a block it needs no allocation of its own, and a batch is read in the order of
//! memory. The log drops payloads in the order in which they came, so a block is freed soon after
//! its first payload.

use std::cell::RefCell;

use bytes::{Bytes, BytesMut};
use synod_core::Wire;

const BLOCK_BYTES: usize = 32 << 10;
/// A longer payload gets its own allocation, so that little of a block stays unused.
const SHORT_BYTES: usize = BLOCK_BYTES / 16;

thread_local! {
    /// The unused rest of the current block.
    static BLOCK: RefCell<BytesMut> = RefCell::default();
}

/// The same bytes as [`Wire::to_bytes`].
pub(super) fn encode(op: &impl Wire) -> Bytes {
    let length = op.size_hint();
    if !(1..=SHORT_BYTES).contains(&length) {
        return op.to_bytes();
    }
    BLOCK.with_borrow_mut(|block| {
        if block.capacity() < length {
            *block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        op.encode(block);
        block.split().freeze()
    })
}

#[cfg(test)]
mod tests {
    use synod_kv::op::{Op, Put};

    use super::*;

    /// Payloads of every length stay as they are while later ones fill their blocks.
    #[test]
    fn neighbours_do_not_overlap() {
        let put = |length| Put {
            key: "k".into(),
            value: vec![length as u8; length].into(),
            ..Put::default()
        };
        let ops: Vec<Op> = (0..2 * SHORT_BYTES).step_by(7).map(put).map(Op::Put).collect();
        let payloads: Vec<Bytes> = ops.iter().map(encode).collect();
        assert_eq!(payloads, ops.iter().map(Op::to_bytes).collect::<Vec<_>>());
        assert_eq!(payloads[0].as_ptr_range().end, payloads[1].as_ptr());
    }
}
