//! Detects a dead server with TCP probes, and a frozen one with HTTP/2 pings.

use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::anyhow;
use h2::{Ping, PingPong};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use crate::CallError;

/// The shortest interval between pings, as in gRPC's own clients. Servers close a connection that
/// pings too often.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// The idle time before a probe, and the timeout of a probe.
static KEEP_ALIVE: OnceLock<(Duration, Duration)> = OnceLock::new();

/// Probes all further connections after `idle` without traffic, and closes those that do not answer
/// within `timeout`. Only the first call has an effect.
pub fn set_keep_alive(idle: Duration, timeout: Duration) {
    let _ = KEEP_ALIVE.set((idle, timeout));
}

/// Enables TCP's probes, if [`set_keep_alive`] was called.
pub(crate) fn configure(socket: &TcpStream) {
    const PROBES: u32 = 3;
    let Some((idle, timeout)) = KEEP_ALIVE.get() else { return };
    // TCP's keepalive options are whole seconds, and must not be 0.
    let whole = |duration: Duration| duration.max(Duration::from_secs(1));
    let probes =
        TcpKeepalive::new().with_time(whole(*idle)).with_interval(whole(*timeout / PROBES));
    // If this fails, a lost connection is only noticed later.
    let _ = SockRef::from(socket).set_tcp_keepalive(&probes.with_retries(PROBES));
}

/// Detects a frozen server during a call: its kernel still answers TCP's probes, but nothing
/// answers a PING.
pub(crate) struct Pinger {
    idle: Duration,
    timeout: Duration,
    /// Expires when the next PING is due or, while `is_waiting`, when its answer is overdue.
    timer: Pin<Box<Sleep>>,
    /// Whether a PING was sent, and nothing was received since.
    is_waiting: bool,
}

impl Pinger {
    /// Returns `None` if [`set_keep_alive`] was not called, or was given an idle time of zero.
    pub(crate) fn new() -> Option<Pinger> {
        let (idle, timeout) = *KEEP_ALIVE.get()?;
        if idle.is_zero() {
            return None;
        }
        let idle = idle.max(PING_INTERVAL);
        let timeout = timeout.max(Duration::from_secs(1));
        Some(Pinger { idle, timeout, timer: Box::pin(sleep(idle)), is_waiting: false })
    }

    /// Queues a PING if one is due. Fails if the server has sent nothing within `timeout` of a
    /// PING. `has_received` says whether response data has arrived since the last call.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        pings: &mut PingPong,
        mut has_received: bool,
    ) -> Result<(), CallError> {
        while let Poll::Ready(Ok(_)) = pings.poll_pong(context) {
            has_received = true;
        }
        if has_received {
            self.is_waiting = false;
            self.timer.as_mut().reset(Instant::now() + self.idle);
        }
        while self.timer.as_mut().poll(context).is_ready() {
            if self.is_waiting {
                return Err(CallError::Lost(anyhow!("the server did not answer a keepalive ping")));
            }
            self.is_waiting = true;
            // Fails only if an earlier PING is still in flight, whose answer serves as well.
            let _ = pings.send_ping(Ping::opaque());
            self.timer.as_mut().reset(Instant::now() + self.timeout);
        }
        Ok(())
    }
}
