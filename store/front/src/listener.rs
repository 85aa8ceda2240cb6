//! Connections: accepts them, detects HTTP/2 or HTTP/1.1, and shuts them down gracefully.
//!
//! The limits stop abuse without harm to regular clients: cancelling thousands of calls a second is
//! regular use, a connection that never sends a request is not.

use std::io;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, StatusCode, header};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use synod_http2::frame::PREFACE;
use synod_net::descriptors::PortKind;
use synod_net::{Accepted, Listener, Throttle, TlsPort};
use synod_tls::socket::Socket;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::either::Either;

use crate::call::origin::Remote;
use crate::call::stream::poll_once;
use crate::http::half_close::{EndOfInput, HalfClosable};
use crate::http::{Front, Scope, date, route};
use crate::stalled::Impatient;
use crate::tls::{self, PlainText, Stream};
use crate::websocket;

/// The pause after a failed `accept`: usually the process is out of file descriptors, and a retry
/// at once would spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// On shutdown, an idle client may still send a request for this long.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(200);

/// TCP keepalive starts after a connection has been idle this long.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// An HTTP/1 connection is closed when its client has read nothing of a pending response for this
/// long, because the response holds memory. HTTP/2 has timeouts for its own streams.
#[cfg(target_os = "linux")]
const UNREAD_TIMEOUT: Duration = Duration::from_secs(600);

/// Bytes of one read from an HTTP/1 connection. hyper doubles its buffer whenever a read fills it,
/// up to 400 KiB, and the memory budget for incomplete requests does not count that buffer.
const HTTP1_READ_MAX: usize = 16_000;

/// A listening socket with its TLS settings.
#[derive(Debug)]
pub struct Port {
    /// The socket.
    pub listener: Listener,
    /// The TLS configuration, or `None` for a port with only plain text.
    pub tls: Option<Arc<TlsPort>>,
    /// Whether a port with TLS serves plain text as well.
    pub plain: PlainText,
}

impl From<TcpListener> for Port {
    fn from(listener: TcpListener) -> Port {
        Port { listener: Listener::Tcp(listener), tls: None, plain: PlainText::Served }
    }
}

/// Checks that HTTP can express the time of the system clock. Call it before starting a server.
///
/// hyper's HTTP/1 server formats the date even with its `Date` header off, and panics if it cannot.
///
/// # Errors
/// The clock is before 1970 or after 9999.
pub fn check_system_clock() -> io::Result<()> {
    match date(SystemTime::now()) {
        Some(_) => Ok(()),
        None => Err(io::Error::other(
            "the system clock is before 1970 or after 9999; set the correct time",
        )),
    }
}

/// Accepts connections until shutdown, then drains the open ones, each for at most the drain time.
pub fn serve_listener(
    front: Arc<Front>,
    port: Port,
    stopping: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    // The code of an `async fn` is generated in each crate that polls it. The box keeps the code of
    // the whole client port in this crate.
    Box::pin(accept_connections(front, port, stopping))
}

async fn accept_connections(front: Arc<Front>, port: Port, mut stopping: watch::Receiver<bool>) {
    let Port { listener, tls, plain } = port;
    let kind = if front.scope == Scope::Metrics { PortKind::Metrics } else { PortKind::Client };
    let mut connections = tokio::task::JoinSet::new();
    let serving = stopping.clone();
    let serve = |connections: &mut tokio::task::JoinSet<()>, stream: Accepted, peer: String| {
        // Connections that have ended must not count towards the limit.
        while connections.try_join_next().is_some() {}
        let Some(slot) = kind.admit(&peer, connections.len(), front.limits.connections_max) else {
            return;
        };
        let front = front.clone();
        let tls = tls.clone();
        let stopping = serving.clone();
        connections.spawn(async move {
            serve_connection(&front, tls, plain, stream, peer, stopping).await;
            drop(slot);
        });
    };
    loop {
        let accepted = tokio::select! {
            _ = stopping.wait_for(|stop| *stop) => break,
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next() => continue,
        };
        match accepted {
            Ok((stream, peer)) => serve(&mut connections, stream, peer),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    // The kernel has accepted more connections already. Closing them would leave their clients
    // unsure whether a request was executed.
    tokio::task::yield_now().await;
    while let Some(Ok((stream, peer))) = poll_once(listener.accept()).await {
        serve(&mut connections, stream, peer);
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Serves one connection until it closes.
async fn serve_connection(
    front: &Arc<Front>,
    tls: Option<Arc<TlsPort>>,
    plain: PlainText,
    stream: Accepted,
    peer: String,
    mut stopping: watch::Receiver<bool>,
) {
    if let Accepted::Tcp(stream) = &stream {
        // Small responses must not wait for Nagle's algorithm.
        let _ = stream.set_nodelay(true);
        // Detects clients that vanished without closing. HTTP/2 sends pings, HTTP/1 relies on TCP:
        // without it a stream with nothing to send would stay forever.
        let keepalive = TcpKeepalive::new()
            .with_time(KEEPALIVE_IDLE)
            .with_interval(KEEPALIVE_INTERVAL)
            .with_retries(3);
        let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive);
    }
    let socket = match (stream, &tls) {
        (Accepted::Tcp(stream), None) => {
            serve_stream(front, stream, None, &peer, stopping).await;
            return;
        }
        (Accepted::Tcp(stream), Some(_)) => Socket::from(stream),
        (Accepted::Unix(stream), _) => Socket::from(stream),
    };
    let Some(tls) = tls else {
        serve_stream(front, Either::Left(socket), None, &peer, stopping).await;
        return;
    };
    let secured = tokio::select! {
        secured = tls::secure(&tls, socket, &peer, front.limits.header_timeout, plain) => secured,
        () = after_shutdown_grace(&mut stopping) => return,
    };
    if let Some(stream) = secured {
        let name = tls::common_name(&stream);
        let is_tls = matches!(stream, Either::Right(_));
        let front = if is_tls { &Arc::new(front.over_tls()) } else { front };
        serve_stream(front, stream, name, &peer, stopping).await;
    }
}

/// Detects the version of HTTP, and serves it until the connection closes.
async fn serve_stream<S: Stream>(
    front: &Arc<Front>,
    mut stream: S,
    certificate_name: Option<String>,
    peer: &str,
    mut stopping: watch::Receiver<bool>,
) {
    let mut first_bytes = Vec::new();
    let deciding = tokio::time::timeout(
        front.limits.header_timeout,
        speaks_http2(&mut stream, &mut first_bytes),
    );
    let decided = tokio::select! {
        decided = deciding => decided,
        // On shutdown, a new client gets a moment to send its first request; an idle one does not
        // delay the shutdown.
        () = after_shutdown_grace(&mut stopping) => return,
    };
    let remote = Remote::new(&front.service.clients, peer, certificate_name);
    // A connection that fails or stays silent before its protocol is known is closed.
    let Ok(Ok(is_http2)) = decided else { return };
    let outcome = if is_http2 {
        let after_preface = first_bytes.split_off(PREFACE.len());
        let serving = crate::http2::serve(front, stream, remote, &after_preface, stopping);
        // The connection measures its own work and yields, so Tokio's budget is switched off.
        tokio::task::unconstrained(serving).await.map_err(|fault| fault.to_string())
    } else if is_other_protocol(&first_bytes) {
        // As in etcd, there is no response: a client with an invalid HTTP/2 preface could not read
        // one in HTTP/1.
        return;
    } else {
        tls::log_refused_tls(&first_bytes, peer);
        serve_http1(
            front,
            PrefixedStream { first_bytes: first_bytes.into(), stream },
            remote,
            stopping,
        )
        .await
    };
    if let Err(error) = outcome {
        tracing::debug!(%peer, error, "a client connection failed");
    }
}

/// Resolves at shutdown, after a moment for clients that are about to send a request.
async fn after_shutdown_grace(stopping: &mut watch::Receiver<bool>) {
    drop(stopping.wait_for(|stop| *stop).await);
    tokio::time::sleep(SHUTDOWN_GRACE).await;
}

/// Reads into `first_bytes` until it is known whether they begin with the HTTP/2 preface.
async fn speaks_http2(
    stream: &mut (impl AsyncRead + Unpin),
    first_bytes: &mut Vec<u8>,
) -> io::Result<bool> {
    loop {
        let length = stream.read_buf(first_bytes).await?;
        if length == 0 {
            return Ok(false);
        }
        let seen = first_bytes.len().min(PREFACE.len());
        if first_bytes[..seen] != PREFACE[..seen] {
            return Ok(false);
        }
        if seen == PREFACE.len() {
            return Ok(true);
        }
    }
}

/// Whether the bytes begin with a complete line of text that is not an HTTP/1 request.
fn is_other_protocol(first_bytes: &[u8]) -> bool {
    let line = first_bytes
        .trim_ascii_start()
        .split_inclusive(|byte| *byte == b'\n')
        .next()
        .unwrap_or_default();
    let is_text = line.ends_with(b"\n")
        && line.trim_ascii_end().iter().all(|byte| matches!(byte, b' '..=b'~'));
    is_text && !line.windows(8).any(|part| part == b" HTTP/1.")
}

/// Serves HTTP/1 with hyper, and then the WebSocket if a request has upgraded the connection to
/// one.
async fn serve_http1(
    front: &Arc<Front>,
    stream: PrefixedStream<impl Stream>,
    remote: Arc<Remote>,
    mut stopping: watch::Receiver<bool>,
) -> Result<(), String> {
    #[cfg(target_os = "linux")]
    if let Some(socket) = stream.stream.tcp() {
        let _ = SockRef::from(socket).set_tcp_user_timeout(Some(UNREAD_TIMEOUT));
    }
    // The clock was valid at startup, but may have jumped since. Until it is corrected, new HTTP/1
    // connections are closed before hyper can panic. HTTP/2, and so gRPC, does not use hyper.
    if let Err(error) = check_system_clock() {
        static REFUSED: Throttle = Throttle::new();
        if let Some(others) = REFUSED.event() {
            tracing::warn!(%error, others, "refused an HTTP/1 connection");
        }
        return Ok(());
    }
    let closing = stopping.clone();
    // The request that has turned the connection into a WebSocket.
    let upgrade = Mutex::new(None);
    let end = Arc::new(EndOfInput::default());
    let stream = HalfClosable { stream, end: end.clone() };
    let starving = front.service.clone();
    let stream = Impatient::new(stream, move || starving.is_starving());
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(remote.clone());
        let is_for_page = request.method().is_safe() && request.body().is_end_stream();
        // This must precede the future, because hyper reads again before it polls that.
        let hidden_end = is_for_page.then(|| end.hide());
        async {
            let _hidden_end = hidden_end;
            if let Some(method) = websocket::requested_method(front, &request) {
                let mut request = request.map(drop);
                let response = websocket::handshake(front, &mut request);
                if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                    *upgrade.lock() = Some((method, Box::new(request)));
                }
                return Ok(response);
            }
            let mut response = route(front, request).await;
            if *closing.borrow() {
                // Announces the close: without it, the client's next request could be lost.
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, !>(response)
        }
    });
    let mut builder = http1::Builder::new();
    // `route` sets the `Date` header itself, for both versions of HTTP.
    builder
        .auto_date_header(false)
        .timer(TokioTimer::new())
        .header_read_timeout(front.limits.header_timeout);
    let mut connection =
        std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
    tokio::select! {
        biased;
        ended = connection.as_mut() => ended.map_err(|error| error.to_string())?,
        () = after_shutdown_grace(&mut stopping) => {
            connection.as_mut().graceful_shutdown();
            // Requests still in flight after this are cut off.
            let _ = tokio::time::timeout(front.limits.drain, connection).await;
            return Ok(());
        }
    }
    let Some((method, request)) = upgrade.lock().take() else { return Ok(()) };
    let serving = Box::pin(websocket::serve(front, method, *request, stopping.clone()));
    tokio::select! {
        ended = serving => ended.map_err(|error| error.to_string()),
        () = drained(front, &mut stopping) => Ok(()),
    }
}

/// Resolves at shutdown, once requests in flight have had their time.
async fn drained(front: &Front, stopping: &mut watch::Receiver<bool>) {
    after_shutdown_grace(stopping).await;
    tokio::time::sleep(front.limits.drain).await;
}

/// An HTTP/1 stream whose first bytes were read to detect its protocol. It returns those bytes
/// again, and limits each later read to `HTTP1_READ_MAX`.
struct PrefixedStream<S> {
    first_bytes: Bytes,
    stream: S,
}

impl<S: Stream> AsyncRead for PrefixedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first_bytes.is_empty() {
            let mut part =
                ReadBuf::new(buffer.initialize_unfilled_to(buffer.remaining().min(HTTP1_READ_MAX)));
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
            let read = part.filled().len();
            buffer.advance(read);
            return Poll::Ready(Ok(()));
        }
        let now = self.first_bytes.len().min(buffer.remaining());
        buffer.put_slice(&self.first_bytes.split_to(now));
        Poll::Ready(Ok(()))
    }
}

impl<S: Stream> AsyncWrite for PrefixedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, buffer)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
