//! Settings and flow control, in both directions (RFC 9113, 5.2 and 6.9).

use synod_http2::frame::{self, FrameHeader, WINDOW_MAX, flag, reason, setting};

use super::connection::{CONNECTION_WINDOW, Connection, FrameResult};

/// SETTINGS frames of a connection within ten seconds; with more it is closed.
const SETTINGS_MAX: u32 = 1000;

impl Connection {
    pub(super) fn on_settings(&mut self, head: FrameHeader, payload: &[u8]) -> FrameResult {
        if head.stream != 0 {
            return Err((reason::PROTOCOL_ERROR, "SETTINGS on a stream"));
        }
        if !head.length.is_multiple_of(6) || (head.has(flag::ACK) && head.length > 0) {
            return Err((
                reason::FRAME_SIZE_ERROR,
                "SETTINGS must have six bytes per setting, and none with ACK",
            ));
        }
        self.greeted = true;
        if head.has(flag::ACK) {
            return Ok(());
        }
        self.settings += 1;
        if self.settings > SETTINGS_MAX {
            return Err((reason::ENHANCE_YOUR_CALM, "too many SETTINGS"));
        }
        let before = self.output.stream_window;
        for (name, value) in frame::settings(payload) {
            match name {
                setting::HEADER_TABLE_SIZE => self.output.set_table(value),
                setting::ENABLE_PUSH if value > 1 => {
                    return Err((reason::PROTOCOL_ERROR, "ENABLE_PUSH must be 0 or 1"));
                }
                setting::INITIAL_WINDOW_SIZE => {
                    if i64::from(value) > WINDOW_MAX {
                        return Err((
                            reason::FLOW_CONTROL_ERROR,
                            "a window must not exceed 2^31-1 bytes",
                        ));
                    }
                    self.output.stream_window = i64::from(value);
                }
                setting::MAX_FRAME_SIZE => match value {
                    16_384..=0xff_ffff => self.output.set_frame_max(value),
                    _ => {
                        return Err((
                            reason::PROTOCOL_ERROR,
                            "the maximum frame size must be 16,384 to 16,777,215 bytes",
                        ));
                    }
                },
                _ => {}
            }
        }
        frame::put_settings_ack(self.output.control());
        let more = self.output.stream_window - before;
        if more != 0 {
            return self.widen_streams(more);
        }
        Ok(())
    }

    /// Changes the send windows of all streams (RFC 9113, 6.9.2); they may become negative.
    fn widen_streams(&mut self, more: i64) -> FrameResult {
        for (id, stream) in &mut self.streams {
            stream.sending.window += more;
            if stream.sending.window > WINDOW_MAX {
                return Err((reason::FLOW_CONTROL_ERROR, "a window is too large"));
            }
            if more > 0 && !stream.sending.pieces.is_empty() {
                self.output.queue(*id, stream);
            }
        }
        Ok(())
    }

    pub(super) fn on_window_update(&mut self, head: FrameHeader, payload: &[u8]) -> FrameResult {
        let increment: [u8; 4] = payload
            .try_into()
            .map_err(|_| (reason::FRAME_SIZE_ERROR, "WINDOW_UPDATE must have four bytes"))?;
        let increment = u32::from_be_bytes(increment) & 0x7fff_ffff;
        if head.stream == 0 {
            if increment == 0 {
                return Err((reason::PROTOCOL_ERROR, "a window increment must be at least 1"));
            }
            let fits = self.output.widen(increment);
            return if fits {
                Ok(())
            } else {
                Err((reason::FLOW_CONTROL_ERROR, "a window is too large"))
            };
        }
        let Some(stream) = self.streams.get_mut(&head.stream) else {
            let begun = !self.is_idle(head.stream);
            return if begun {
                Ok(())
            } else {
                Err((reason::PROTOCOL_ERROR, "WINDOW_UPDATE on an idle stream"))
            };
        };
        stream.sending.window += i64::from(increment);
        if increment == 0 || stream.sending.window > WINDOW_MAX {
            self.reset(
                head.stream,
                if increment == 0 { reason::PROTOCOL_ERROR } else { reason::FLOW_CONTROL_ERROR },
            );
        } else if !stream.sending.pieces.is_empty() {
            self.output.queue(head.stream, stream);
        }
        Ok(())
    }

    /// Returns consumed bytes to the peer's windows.
    pub(super) fn give_back_windows(&mut self) {
        let taken = std::mem::take(&mut *self.taken.lock());
        for (id, bytes) in taken {
            self.receiving.owe(bytes as u32);
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.receiving.owe(bytes as u32);
            stream.give_back(id, self.output.control());
        }
        if let Some(owed) = self.receiving.give_back(CONNECTION_WINDOW / 4) {
            frame::put_window_update(self.output.control(), 0, owed);
        }
    }
}
