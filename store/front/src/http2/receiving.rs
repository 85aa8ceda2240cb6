//! How much a peer may still send, on a connection or a stream (RFC 9113, 5.2).

/// The receive window of a connection or a stream.
///
/// Bytes leave the window when they arrive, are *consumed* once the server has room for more, and
/// return to the window with a WINDOW_UPDATE.
pub(super) struct ReceiveWindow {
    /// The bytes that the peer may still send.
    window: i64,
    /// The bytes that are consumed, and not yet returned by a WINDOW_UPDATE.
    consumed: u32,
}

impl ReceiveWindow {
    pub(super) fn new(window: u32) -> ReceiveWindow {
        ReceiveWindow { window: i64::from(window), consumed: 0 }
    }

    /// Counts bytes that have arrived.
    pub(super) fn receive(&mut self, length: u32) {
        self.window -= i64::from(length);
    }

    /// Whether the peer has sent more than it was allowed to.
    pub(super) fn is_exceeded(&self) -> bool {
        self.window < 0
    }

    /// Notes that the server has room for this many bytes again.
    pub(super) fn consume(&mut self, length: u32) {
        self.consumed += length;
    }

    /// Adds the consumed bytes to the window, and returns their number, which the caller must send
    /// in a WINDOW_UPDATE. Returns `None` for fewer than `bytes_min`, which are not worth a frame.
    pub(super) fn replenish(&mut self, bytes_min: u32) -> Option<u32> {
        if self.consumed < bytes_min {
            return None;
        }
        let increment = std::mem::take(&mut self.consumed);
        self.window += i64::from(increment);
        Some(increment)
    }
}
