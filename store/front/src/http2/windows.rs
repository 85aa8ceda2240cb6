//! Settings and flow control, in both directions (RFC 9113, 5.2 and 6.9).

use synod_http2::frame::{self, FrameHeader, WINDOW_MAX, flag, reason, setting};

use super::connection::{CONNECTION_WINDOW, Connection, FrameResult, violation};

/// SETTINGS frames of a connection within ten seconds; with more it is closed.
const SETTINGS_MAX: u32 = 1000;

impl Connection {
    /// Applies and acknowledges the client's settings (RFC 9113, 6.5).
    pub(super) fn on_settings(&mut self, header: FrameHeader, payload: &[u8]) -> FrameResult {
        if header.stream != 0 {
            return Err(violation(reason::PROTOCOL_ERROR, "SETTINGS on a stream"));
        }
        let is_ack_with_payload = header.has(flag::ACK) && header.length > 0;
        if is_ack_with_payload || !header.length.is_multiple_of(6) {
            return Err(violation(
                reason::FRAME_SIZE_ERROR,
                "SETTINGS must have six bytes per setting, and none with ACK",
            ));
        }
        self.has_settings = true;
        if header.has(flag::ACK) {
            return Ok(());
        }
        // One small frame can cause a pass over all streams, so their rate is limited.
        self.recent_settings += 1;
        if self.recent_settings > SETTINGS_MAX {
            return Err(violation(reason::ENHANCE_YOUR_CALM, "too many SETTINGS"));
        }
        let before = self.output.stream_window;
        for (name, value) in frame::settings(payload) {
            self.apply_setting(name, value)?;
        }
        frame::put_settings_ack(self.output.control());
        let change = self.output.stream_window - before;
        if change != 0 {
            return self.widen_streams(change);
        }
        Ok(())
    }

    /// Validates and applies one setting. Unknown ones are ignored (RFC 9113, 6.5.2).
    fn apply_setting(&mut self, name: u16, value: u32) -> FrameResult {
        match name {
            setting::HEADER_TABLE_SIZE => self.output.set_table(value),
            setting::ENABLE_PUSH if value > 1 => {
                return Err(violation(reason::PROTOCOL_ERROR, "ENABLE_PUSH must be 0 or 1"));
            }
            setting::INITIAL_WINDOW_SIZE => {
                if i64::from(value) > WINDOW_MAX {
                    return Err(violation(
                        reason::FLOW_CONTROL_ERROR,
                        "a window must not exceed 2^31-1 bytes",
                    ));
                }
                self.output.stream_window = i64::from(value);
            }
            setting::MAX_FRAME_SIZE => {
                if !(16_384..=16_777_215).contains(&value) {
                    return Err(violation(
                        reason::PROTOCOL_ERROR,
                        "the maximum frame size must be 16,384 to 16,777,215 bytes",
                    ));
                }
                self.output.set_frame_max(value);
            }
            _ => {}
        }
        Ok(())
    }

    /// Changes the send windows of all streams (RFC 9113, 6.9.2); they may become negative.
    fn widen_streams(&mut self, change: i64) -> FrameResult {
        for (id, stream) in &mut self.streams {
            stream.sending.window += change;
            if stream.sending.window > WINDOW_MAX {
                return Err(violation(reason::FLOW_CONTROL_ERROR, "a window is too large"));
            }
            if change > 0 && !stream.sending.pieces.is_empty() {
                self.output.queue(*id, stream);
            }
        }
        Ok(())
    }

    /// Enlarges the send window of a stream, or of the connection for stream 0 (RFC 9113, 6.9).
    pub(super) fn on_window_update(&mut self, header: FrameHeader, payload: &[u8]) -> FrameResult {
        let increment: [u8; 4] = payload.try_into().map_err(|_| {
            violation(reason::FRAME_SIZE_ERROR, "WINDOW_UPDATE must have four bytes")
        })?;
        // The highest bit is reserved.
        let increment = u32::from_be_bytes(increment) & 0x7fff_ffff;
        if header.stream == 0 {
            if increment == 0 {
                return Err(violation(
                    reason::PROTOCOL_ERROR,
                    "a window increment must be at least 1",
                ));
            }
            let fits = self.output.widen(increment);
            if !fits {
                return Err(violation(reason::FLOW_CONTROL_ERROR, "a window is too large"));
            }
            return Ok(());
        }
        if self.is_idle(header.stream) {
            return Err(violation(reason::PROTOCOL_ERROR, "WINDOW_UPDATE on an idle stream"));
        }
        // The client may have sent the frame before it saw the end of the response.
        let Some(stream) = self.streams.get_mut(&header.stream) else { return Ok(()) };
        stream.sending.window += i64::from(increment);
        if increment == 0 {
            self.reset(header.stream, reason::PROTOCOL_ERROR);
        } else if stream.sending.window > WINDOW_MAX {
            self.reset(header.stream, reason::FLOW_CONTROL_ERROR);
        } else if !stream.sending.pieces.is_empty() {
            self.output.queue(header.stream, stream);
        }
        Ok(())
    }

    /// Lets the client send as many bytes again as the server has consumed. To save frames, the
    /// connection's WINDOW_UPDATE waits until a quarter of its window is due.
    pub(super) fn replenish_windows(&mut self) {
        let bytes_read = std::mem::take(&mut *self.bytes_read.lock());
        for (id, bytes) in bytes_read {
            self.receiving.consume(bytes as u32);
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.receiving.consume(bytes as u32);
            stream.replenish(id, self.output.control());
        }
        if let Some(increment) = self.receiving.replenish(CONNECTION_WINDOW / 4) {
            frame::put_window_update(self.output.control(), 0, increment);
        }
    }
}
