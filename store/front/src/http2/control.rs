//! Control frames (RST_STREAM, PING, GOAWAY, PRIORITY), and the states of streams that are not open
//! (RFC 9113, 5.1).

use synod_http2::frame::{self, FrameHeader, flag, reason};

use super::connection::{Connection, FrameResult, check_dependency};
use super::probe::PROBE;
use super::stream::Request;

impl Connection {
    /// Whether the id is not that of an open or closed stream. Even ids are the server's, which
    /// opens none.
    pub(super) fn is_idle(&self, id: u32) -> bool {
        id > self.last_stream || id.is_multiple_of(2)
    }

    pub(super) fn on_reset(&mut self, head: FrameHeader) -> FrameResult {
        if head.length != 4 {
            return Err((reason::FRAME_SIZE_ERROR, "RST_STREAM must have four bytes"));
        }
        if self.is_idle(head.stream) {
            return Err((reason::PROTOCOL_ERROR, "RST_STREAM on an idle stream"));
        }
        self.forget(head.stream);
        Ok(())
    }

    pub(super) fn on_ping(&mut self, head: FrameHeader, payload: &[u8]) -> FrameResult {
        if head.stream != 0 {
            return Err((reason::PROTOCOL_ERROR, "PING on a stream"));
        }
        let payload: [u8; 8] = payload
            .try_into()
            .map_err(|_| (reason::FRAME_SIZE_ERROR, "PING must have eight bytes"))?;
        if head.has(flag::ACK) {
            return Ok(());
        }
        // Acknowledgements keep their order.
        self.probe.acknowledge(&mut self.output);
        match payload {
            PROBE => self.probe.is_waiting = true,
            _ => frame::put_ping(self.output.control(), payload, flag::ACK),
        }
        Ok(())
    }

    /// The client will open no further streams; open ones continue.
    pub(super) fn on_goaway(head: FrameHeader) -> FrameResult {
        match head {
            FrameHeader { stream: 1.., .. } => Err((reason::PROTOCOL_ERROR, "GOAWAY on a stream")),
            FrameHeader { length: ..8, .. } => {
                Err((reason::FRAME_SIZE_ERROR, "GOAWAY must have at least eight bytes"))
            }
            _ => Ok(()),
        }
    }

    /// Errors close the connection, because the stream may be idle and then cannot be reset (RFC
    /// 9113, 6.4).
    pub(super) fn on_priority(head: FrameHeader, payload: &[u8]) -> FrameResult {
        if head.stream == 0 {
            return Err((reason::PROTOCOL_ERROR, "PRIORITY without a stream"));
        }
        let priority = payload
            .try_into()
            .map_err(|_| (reason::FRAME_SIZE_ERROR, "PRIORITY must have five bytes"))?;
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
