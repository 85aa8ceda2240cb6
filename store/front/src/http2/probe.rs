//! Delays the acknowledgement of the PING with which gRPC clients measure the bandwidth.

use synod_http2::frame::{self, flag};

use super::output::Output;

/// The payload of the PING with which Go's gRPC client measures the bandwidth-delay product, to
/// size its windows.
pub(super) const PROBE: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
/// The bytes of DATA after which a waiting probe is acknowledged. An earlier acknowledgement would
/// gain nothing: the client's windows have at least 64 KiB, and grow only when two thirds of a
/// window arrive within one probe.
pub(super) const PROBE_BYTES: u64 = 32 * 1024;

/// The client's bandwidth probe.
///
/// The client sends one after any DATA, unless the last one is unacknowledged. Prompt
/// acknowledgements would cost a wake-up, a read and a write for each response and each watch
/// event. So the acknowledgement leaves with later data, or at the connection's next check of its
/// timeouts, within ten seconds. Other PINGs, such as keepalives, are acknowledged at once.
#[derive(Default)]
pub(super) struct Probe {
    /// Whether a probe has arrived and is not acknowledged.
    pub(super) is_waiting: bool,
    /// The connection's bytes of DATA at the last acknowledgement.
    acknowledged_at: u64,
}

impl Probe {
    /// Acknowledges a waiting probe once enough data has been sent for it to matter.
    pub(super) fn acknowledge_if_due(&mut self, output: &mut Output) {
        if output.data_sent - self.acknowledged_at >= PROBE_BYTES {
            self.acknowledge(output);
        }
    }

    /// Acknowledges the waiting probe, if there is one.
    pub(super) fn acknowledge(&mut self, output: &mut Output) {
        if self.is_waiting {
            self.is_waiting = false;
            self.acknowledged_at = output.data_sent;
            frame::put_ping(output.control(), PROBE, flag::ACK);
        }
    }
}
