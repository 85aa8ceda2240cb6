//! What comes back on an outgoing connection, and the watchdog that closes it when nothing does.
//!
//! A firewall that forgets a connection reports no error, and an application's streams have no
//! socket options. So the link pings every second, and the peer reports its progress while it
//! receives anything. A connection that is merely slow is thus never silent.

use std::io;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::Mutex;
use synod_core::link::LinkEvent;
use synod_core::link::timers::OVERDUE_AFTER;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::frame::{self, HELLO_BYTES_MAX, Kind};
use super::link::Link;
use super::stream::PeerReader;
use super::{Inbound, SILENCE_MAX};

/// How long a connection to a peer may be silent, or ten heartbeats if that is longer. It is then
/// closed, and the peer is dialled again.
const QUIET_MAX: Duration = Duration::from_secs(5);
/// The unit in which the silence is counted.
const SILENCE_UNIT: Duration = Duration::from_millis(500);

/// The limit for the silence of a connection, for a member with this heartbeat interval. A member
/// whose operator has asked for patience must not lose its peers sooner than by its own timeouts.
pub(super) fn quiet_limit(heartbeat: Duration) -> Duration {
    (heartbeat * 10).clamp(QUIET_MAX, SILENCE_MAX)
}

/// The reader of one outgoing connection.
pub(super) struct Notices<'a> {
    pub(super) link: &'a Link,
    pub(super) inbound: &'a dyn Inbound,
    /// When the connection opened. A ping carries the time since then.
    pub(super) opened: Instant,
    /// See [`quiet_limit`].
    pub(super) quiet_limit: Duration,
    /// Notified repeatedly while the connection is overdue, but still open.
    pub(super) overdue: Notify,
    /// The shortest round trip of a ping so far.
    pub(super) round_trip: Mutex<Option<Duration>>,
    /// Called with the ticket when the peer asks to be called back.
    pub(super) call_back: &'a (dyn Fn(u64) + Sync),
}

impl Notices<'_> {
    /// Reads until the connection fails or falls silent, and returns the reason.
    pub(super) async fn read(&self, mut reader: PeerReader) -> io::Error {
        let mut buffer = BytesMut::new();
        // The silence is counted in units, so that a pause of this process is only one of them.
        let mut silence = Duration::ZERO;
        loop {
            match timeout(SILENCE_UNIT, reader.read_buf(&mut buffer)).await {
                Ok(Ok(0)) => return io::Error::other("the peer closed the connection"),
                Ok(Ok(_)) => silence = Duration::ZERO,
                Ok(Err(error)) => return error,
                Err(_) => silence += SILENCE_UNIT,
            }
            let limit = self.quiet_limit;
            if silence >= limit {
                return io::Error::other(format!("the peer was silent for {limit:?}"));
            }
            if silence >= OVERDUE_AFTER {
                self.overdue.notify_one();
            }
            if let Err(error) = self.decode(&mut buffer) {
                return error;
            }
        }
    }

    /// Removes all complete frames from `buffer`, and acts on them.
    fn decode(&self, buffer: &mut BytesMut) -> io::Result<()> {
        while let Some((kind, payload)) =
            frame::decode(buffer, HELLO_BYTES_MAX).map_err(io::Error::other)?
        {
            let number = <[u8; 8]>::try_from(&payload[..]).map(u64::from_le_bytes);
            match (kind, number) {
                (Kind::Pong, Ok(sent_nanos)) => {
                    self.link.report(self.inbound, LinkEvent::Answered);
                    let trip =
                        self.opened.elapsed().saturating_sub(Duration::from_nanos(sent_nanos));
                    self.link.numbers.round_trips.observe(trip);
                    self.link.report_round_trip(self.inbound, trip);
                    let mut shortest = self.round_trip.lock();
                    *shortest = Some(shortest.map_or(trip, |shortest| shortest.min(trip)));
                }
                // Its arrival has ended the silence.
                (Kind::Progress, _) => {}
                (Kind::CallBack, Ok(ticket)) => (self.call_back)(ticket),
                _ => {
                    let why = format!("unexpected {kind:?} on a send-only connection");
                    return Err(io::Error::other(why));
                }
            }
        }
        Ok(())
    }
}
