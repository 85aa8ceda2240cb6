//! How much a peer may still send, on a connection or a stream (RFC 9113, 5.2).

/// The receive window of a connection or a stream.
pub(super) struct ReceiveWindow {
    /// What the peer may still send.
    window: i64,
    /// Bytes consumed from the window and not returned by WINDOW_UPDATE yet.
    owed: u32,
}

impl ReceiveWindow {
    pub(super) fn new(window: u32) -> ReceiveWindow {
        ReceiveWindow { window: i64::from(window), owed: 0 }
    }

    /// Counts received bytes; false if the peer was not allowed to send as many.
    pub(super) fn take(&mut self, length: u32) -> bool {
        self.window -= i64::from(length);
        self.window >= 0
    }

    /// Notes that bytes were consumed.
    pub(super) fn owe(&mut self, length: u32) {
        self.owed += length;
    }

    /// The bytes to return to the peer now; `None` if there are fewer than `least`.
    pub(super) fn give_back(&mut self, least: u32) -> Option<u32> {
        let owed = (self.owed >= least).then(|| std::mem::take(&mut self.owed))?;
        self.window += i64::from(owed);
        Some(owed)
    }
}
