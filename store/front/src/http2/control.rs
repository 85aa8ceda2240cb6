//! Control frames (RST_STREAM, PING, GOAWAY, PRIORITY), and the states of streams that are not open
//! (RFC 9113, 5.1).

use synod_http2::frame::{self, FrameHeader, flag, reason};

use super::connection::{Connection, FrameResult, check_dependency, violation};
use super::probe::PROBE;
use super::stream::RequestState;

impl Connection {
    /// Whether a stream is idle: neither open nor closed. Even IDs belong to the server, which
    /// opens no streams.
    pub(super) fn is_idle(&self, id: u32) -> bool {
        id > self.last_stream || id.is_multiple_of(2)
    }

    /// Handles RST_STREAM, with which the client cancels a request (RFC 9113, 6.4).
    pub(super) fn on_reset(&mut self, header: FrameHeader) -> FrameResult {
        if header.length != 4 {
            return Err(violation(reason::FRAME_SIZE_ERROR, "RST_STREAM must have four bytes"));
        }
        if self.is_idle(header.stream) {
            return Err(violation(reason::PROTOCOL_ERROR, "RST_STREAM on an idle stream"));
        }
        self.forget(header.stream);
        Ok(())
    }

    /// Acknowledges a PING (RFC 9113, 6.7). If it is the bandwidth probe of a gRPC client, the
    /// acknowledgement is delayed; `probe.rs` explains why.
    pub(super) fn on_ping(&mut self, header: FrameHeader, payload: &[u8]) -> FrameResult {
        if header.stream != 0 {
            return Err(violation(reason::PROTOCOL_ERROR, "PING on a stream"));
        }
        let payload: [u8; 8] = payload
            .try_into()
            .map_err(|_| violation(reason::FRAME_SIZE_ERROR, "PING must have eight bytes"))?;
        if header.has(flag::ACK) {
            return Ok(());
        }
        // A probe that still waits is acknowledged first, so that acknowledgements keep their
        // order.
        self.probe.acknowledge(&mut self.output);
        match payload {
            PROBE => self.probe.is_waiting = true,
            _ => frame::put_ping(self.output.control(), payload, flag::ACK),
        }
        Ok(())
    }

    /// Validates GOAWAY (RFC 9113, 6.8). It needs no reaction, because open streams continue.
    pub(super) fn on_goaway(header: FrameHeader) -> FrameResult {
        match header {
            FrameHeader { stream: 1.., .. } => {
                Err(violation(reason::PROTOCOL_ERROR, "GOAWAY on a stream"))
            }
            FrameHeader { length: ..8, .. } => {
                Err(violation(reason::FRAME_SIZE_ERROR, "GOAWAY must have at least eight bytes"))
            }
            _ => Ok(()),
        }
    }

    /// Validates PRIORITY, which is otherwise ignored. Errors close the connection, because the
    /// stream may be idle and then cannot be reset (RFC 9113, 6.4).
    pub(super) fn on_priority(header: FrameHeader, payload: &[u8]) -> FrameResult {
        if header.stream == 0 {
            return Err(violation(reason::PROTOCOL_ERROR, "PRIORITY without a stream"));
        }
        let priority = payload
            .try_into()
            .map_err(|_| violation(reason::FRAME_SIZE_ERROR, "PRIORITY must have five bytes"))?;
        check_dependency(header.stream, priority)
    }

    /// Sends RST_STREAM with this error code, and closes the stream.
    pub(super) fn reset(&mut self, id: u32, code: u32) {
        frame::put_reset(self.output.control(), id, code);
        self.resets.insert(id);
        self.forget(id);
    }

    /// Removes a stream, and cancels its handler on the general path. A call on the fast path
    /// continues, and its response is dropped.
    fn forget(&mut self, id: u32) {
        let Some(stream) = self.streams.remove(&id) else { return };
        self.output.forget(&stream);
        if let Some(abort) = stream.source.abort {
            abort.abort();
        }
        if let RequestState::Uploading(upload) = stream.request {
            upload.fail();
        }
    }
}
