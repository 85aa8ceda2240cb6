//! Control frames (RST_STREAM, PING, GOAWAY, PRIORITY), and the states of streams that are not open (RFC 9113, 5.1).

use std::collections::BTreeSet;

use synod_http2::frame::{self, Head, flag, reason};

use super::connection::{Checked, Connection};
use super::stream::Request;

/// Streams that a connection remembers having reset; late frames of older streams are ignored without a check.
const RESETS_MAX: usize = 128;

/// The payload of the PING with which Go's gRPC client measures the bandwidth-delay product, to size its windows.
pub(super) const PROBE: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
/// Bytes of DATA between two acknowledgements of that PING. Its windows have at least 64 KiB, and grow only when two
/// thirds of them arrive within one probe.
pub(super) const PROBE_BYTES: u64 = 32 * 1024;

/// The client's bandwidth probe.
///
/// The client sends one after any DATA, unless the last one is unacknowledged. Prompt acknowledgements would cost a
/// wake-up, a read and a write for each response and each watch event. So the acknowledgement leaves with later data,
/// or at the next tick. Other PINGs, such as keepalives, are acknowledged at once.
#[derive(Default)]
pub(super) struct Probe {
    is_waiting: bool,
    /// The connection's bytes of DATA at the last acknowledgement.
    acknowledged_at: u64,
}

/// The streams that this side has reset. The peer may have sent frames for them before it knew, and these are ignored.
/// Any other closed stream was closed by the peer, so a further frame is an error. Calls that end normally never get
/// here, which keeps the fast path free of bookkeeping.
#[derive(Default)]
pub(super) struct Resets {
    recent: BTreeSet<u32>,
    /// The highest id that was evicted from `recent`.
    evicted: u32,
}

impl Resets {
    fn insert(&mut self, id: u32) {
        self.recent.insert(id);
        if self.recent.len() > RESETS_MAX {
            self.evicted = self.evicted.max(self.recent.pop_first().unwrap_or_default());
        }
    }

    /// Whether this side may have reset the stream.
    pub(super) fn contains(&self, id: u32) -> bool {
        id <= self.evicted || self.recent.contains(&id)
    }
}

/// Checks the priority fields of a stream, which are otherwise unused (RFC 7540, 5.3.1).
pub(super) fn check_dependency(stream: u32, [parent @ .., _weight]: [u8; 5]) -> Checked {
    match u32::from_be_bytes(parent) & 0x7fff_ffff == stream {
        true => Err((reason::PROTOCOL_ERROR, "a stream depends on itself")),
        false => Ok(()),
    }
}

impl Connection {
    /// Whether the id is not that of an open or closed stream. Even ids are the server's, which opens none.
    pub(super) fn is_idle(&self, id: u32) -> bool {
        id > self.last_stream || id.is_multiple_of(2)
    }

    pub(super) fn on_reset(&mut self, head: Head) -> Checked {
        if head.length != 4 {
            return Err((reason::FRAME_SIZE_ERROR, "RST_STREAM must have four bytes"));
        }
        if self.is_idle(head.stream) {
            return Err((reason::PROTOCOL_ERROR, "RST_STREAM on an idle stream"));
        }
        self.forget(head.stream);
        Ok(())
    }

    pub(super) fn on_ping(&mut self, head: Head, payload: &[u8]) -> Checked {
        if head.stream != 0 {
            return Err((reason::PROTOCOL_ERROR, "PING on a stream"));
        }
        let payload: [u8; 8] =
            payload.try_into().map_err(|_| (reason::FRAME_SIZE_ERROR, "PING must have eight bytes"))?;
        if head.has(flag::ACK) {
            return Ok(());
        }
        // Acknowledgements keep their order.
        self.acknowledge_probe();
        match payload {
            PROBE => self.probe.is_waiting = true,
            _ => frame::put_ping(self.output.control(), payload, flag::ACK),
        }
        Ok(())
    }

    /// Acknowledges a waiting probe once enough data has been sent for it to matter.
    pub(super) fn acknowledge_probe_if_due(&mut self) {
        if self.output.data_sent - self.probe.acknowledged_at >= PROBE_BYTES {
            self.acknowledge_probe();
        }
    }

    pub(super) fn acknowledge_probe(&mut self) {
        if std::mem::take(&mut self.probe.is_waiting) {
            self.probe.acknowledged_at = self.output.data_sent;
            frame::put_ping(self.output.control(), PROBE, flag::ACK);
        }
    }

    /// The client will open no further streams; open ones continue.
    pub(super) fn on_goaway(head: Head) -> Checked {
        match head {
            Head { stream: 1.., .. } => Err((reason::PROTOCOL_ERROR, "GOAWAY on a stream")),
            Head { length: ..8, .. } => {
                Err((reason::FRAME_SIZE_ERROR, "GOAWAY must have at least eight bytes"))
            }
            _ => Ok(()),
        }
    }

    /// Errors close the connection, because the stream may be idle and then cannot be reset (RFC 9113, 6.4).
    pub(super) fn on_priority(head: Head, payload: &[u8]) -> Checked {
        if head.stream == 0 {
            return Err((reason::PROTOCOL_ERROR, "PRIORITY without a stream"));
        }
        let priority =
            payload.try_into().map_err(|_| (reason::FRAME_SIZE_ERROR, "PRIORITY must have five bytes"))?;
        check_dependency(head.stream, priority)
    }

    /// Resets a stream.
    pub(super) fn reset(&mut self, id: u32, why: u32) {
        frame::put_reset(self.output.control(), id, why);
        self.resets.insert(id);
        self.forget(id);
    }

    fn forget(&mut self, id: u32) {
        let Some(stream) = self.streams.remove(&id) else { return };
        self.output.forget(&stream);
        if let Some(abort) = stream.rest.abort {
            abort.abort();
        }
        if let Request::Uploading(upload) = stream.request {
            upload.fail();
        }
    }
}
