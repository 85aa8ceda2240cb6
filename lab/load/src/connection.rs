//! A connection with its socket.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use socket2::{SockRef, TcpKeepalive};
use synod_http2::frame;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use crate::tls::Stream;
use crate::wire::{Received, Wire, written};

/// Bytes of one read.
const READ_MAX: usize = 256 * 1024;
thread_local! {
    /// The read buffer, shared by all connections of a thread.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_MAX]);
}

/// How long connecting may take.
const CONNECT_MAX: Duration = Duration::from_secs(10);

/// When a silent connection is probed, and how long a lost one may go unnoticed; see [`set_keep_alive`].
static KEEP_ALIVE: OnceLock<(Duration, Duration)> = OnceLock::new();

/// Probes all further connections after `idle` without traffic, and gives them up `patience` later.
pub fn set_keep_alive(idle: Duration, patience: Duration) {
    // The first call counts.
    let _ = KEEP_ALIVE.set((idle, patience));
}

fn keep_alive(socket: &TcpStream) {
    const PROBES: u32 = 3;
    let Some((idle, patience)) = KEEP_ALIVE.get() else { return };
    // TCP counts seconds.
    let whole = |span: Duration| span.max(Duration::from_secs(1));
    let probes = TcpKeepalive::new().with_time(whole(*idle)).with_interval(whole(*patience / PROBES));
    // Without it, a lost connection is noticed late.
    let _ = SockRef::from(socket).set_tcp_keepalive(&probes.with_retries(PROBES));
}

/// Servers close a connection that pings more often, so gRPC's clients keep this interval.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// Detects a frozen server during a call: its kernel still answers TCP's probes, but nothing answers a PING.
pub(crate) struct Pinger {
    idle: Duration,
    patience: Duration,
    timer: Pin<Box<Sleep>>,
    is_waiting: bool,
}

impl Pinger {
    /// Nothing unless [`set_keep_alive`] has asked for probes.
    pub(crate) fn new() -> Option<Pinger> {
        let (idle, patience) = *KEEP_ALIVE.get().filter(|(idle, _)| !idle.is_zero())?;
        let (idle, patience) = (idle.max(PING_INTERVAL), patience.max(Duration::from_secs(1)));
        Some(Pinger { idle, patience, timer: Box::pin(sleep(idle)), is_waiting: false })
    }

    /// The server has sent something.
    pub(crate) fn reset(&mut self) {
        self.is_waiting = false;
        self.timer.as_mut().reset(Instant::now() + self.idle);
    }

    /// Queues a PING if one is due, and returns whether it did. Fails if the last one is unanswered.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>, wire: &mut Wire) -> Result<bool> {
        if self.timer.as_mut().poll(context).is_pending() {
            return Ok(false);
        }
        if std::mem::replace(&mut self.is_waiting, true) {
            bail!("the server did not answer a keepalive ping");
        }
        frame::put_ping(wire.out(), [0; 8], 0);
        self.timer.as_mut().reset(Instant::now() + self.patience);
        Ok(true)
    }
}

/// A connection with its socket.
pub(crate) struct Connection {
    pub(crate) endpoint: SocketAddr,
    socket: Stream,
    pub(crate) wire: Wire,
}

impl Connection {
    /// Opens a connection, without a user.
    pub(crate) async fn open(endpoint: SocketAddr) -> Result<Connection> {
        let socket = tokio::time::timeout(CONNECT_MAX, TcpStream::connect(endpoint))
            .await
            .map_err(|_| anyhow!("{endpoint} does not take connections"))?
            .with_context(|| format!("cannot connect to {endpoint}"))?;
        socket.set_nodelay(true)?;
        keep_alive(&socket);
        let socket = Stream::secure(socket, endpoint)
            .await
            .with_context(|| format!("there is no TLS connection to {endpoint}"))?;
        let wire = Wire::new(endpoint.to_string());
        Ok(Connection { endpoint, socket, wire })
    }

    /// Reads the available data; whether there was any.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        received: &mut impl FnMut(Received<'_>),
    ) -> Result<bool> {
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            match self.socket.poll_read(context, &mut buffer)? {
                Poll::Pending => Ok(false),
                Poll::Ready(()) if buffer.filled().is_empty() => bail!("the server closed the connection"),
                Poll::Ready(()) => {
                    self.wire.take(buffer.filled(), received).map_err(|why| anyhow!(why))?;
                    Ok(true)
                }
            }
        })
    }

    pub(crate) fn poll_write(&mut self, context: &mut Context<'_>) -> Result<()> {
        while !self.wire.out().is_empty() {
            match self.socket.poll_write(context, self.wire.out())? {
                Poll::Pending => break,
                Poll::Ready(bytes) => written(self.wire.out(), bytes),
            }
        }
        self.socket.flush(context)?;
        Ok(())
    }
}
