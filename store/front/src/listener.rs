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
use hyper::body::Incoming;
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
use crate::http::{Front, Scope, date, route};
use crate::tls::{self, PlainText, Stream};
use crate::websocket;

/// The pause after a failed `accept`: usually the process is out of file descriptors, and a retry
/// at once would spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// On shutdown, an idle client may still send a request for this long.
const LAST_WORD: Duration = Duration::from_millis(200);

/// TCP keepalive starts after this idle time, and repeats every [`ASKING`].
const IDLE: Duration = Duration::from_secs(60);
const ASKING: Duration = Duration::from_secs(10);

/// An HTTP/1 connection is closed when its client has read nothing of a pending response for this
/// long, because the response holds memory. HTTP/2 has timeouts for its own streams.
#[cfg(target_os = "linux")]
const UNTAKEN: Duration = Duration::from_secs(600);

/// Bytes of one read from an HTTP/1 connection. hyper doubles its buffer whenever a read fills it,
/// up to 400 KiB, and the memory budget for incomplete requests does not count that buffer.
const HTTP1_READ_MAX: usize = 16_000;

/// A listening socket with its TLS settings.
#[derive(Debug)]
pub struct Port {
    /// The socket.
    pub listener: Listener,
    /// None: plain text.
    pub tls: Option<Arc<TlsPort>>,
    /// With TLS: whether plain text is served as well.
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
        while connections.try_join_next().is_some() {}
        let Some(slot) = kind.admit(&peer, connections.len(), front.limits.connections_max) else {
            return;
        };
        let (front, tls, stopping) = (front.clone(), tls.clone(), serving.clone());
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
        let asking = TcpKeepalive::new().with_time(IDLE).with_interval(ASKING).with_retries(3);
        let _ = SockRef::from(stream).set_tcp_keepalive(&asking);
    }
    let socket = match (stream, &tls) {
        (Accepted::Tcp(stream), None) => {
            return serve_stream(front, stream, None, &peer, stopping).await;
        }
        (Accepted::Tcp(stream), Some(_)) => Socket::from(stream),
        (Accepted::Unix(stream), _) => Socket::from(stream),
    };
    let Some(tls) = tls else {
        return serve_stream(front, Either::Left(socket), None, &peer, stopping).await;
    };
    let secured = tokio::select! {
        secured = tls::secure(&tls, socket, &peer, front.limits.header_timeout, plain) => secured,
        () = last_word(&mut stopping) => return,
    };
    if let Some(stream) = secured {
        let name = tls::common_name(&stream);
        let front =
            if matches!(stream, Either::Right(_)) { &Arc::new(front.over_tls()) } else { front };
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
    let mut said = Vec::new();
    let deciding =
        tokio::time::timeout(front.limits.header_timeout, speaks_http2(&mut stream, &mut said));
    let decided = tokio::select! {
        decided = deciding => decided,
        // On shutdown, a new client gets a moment to send its first request; an idle one does not
        // delay the shutdown.
        () = last_word(&mut stopping) => return,
    };
    let remote = Remote::new(&front.service.clients, peer, certificate_name);
    let outcome = match decided {
        // Closes a connection that does not begin with a known protocol in time.
        Err(_) | Ok(Err(_)) => return,
        Ok(Ok(true)) => {
            let begun = said.split_off(PREFACE.len());
            // `begun` holds the bytes read so far. The HTTP/2 connection reads the rest, and yields
            // to other tasks itself.
            let serving = crate::http2::serve(front, stream, remote, &begun, stopping);
            tokio::task::unconstrained(serving).await.map_err(|fault| fault.to_string())
        }
        // Closed without a response, as by etcd: a client with an invalid HTTP/2 preface could not
        // read one of HTTP/1.
        Ok(Ok(false)) if is_other_protocol(&said) => return,
        Ok(Ok(false)) => {
            tls::log_refused_tls(&said, peer);
            serve_http1(front, PrefixedStream { said: said.into(), stream }, remote, stopping).await
        }
    };
    if let Err(error) = outcome {
        tracing::debug!(%peer, error, "a client connection failed");
    }
}

/// Resolves at shutdown, after a moment for clients that are about to send a request.
async fn last_word(stopping: &mut watch::Receiver<bool>) {
    drop(stopping.wait_for(|stop| *stop).await);
    tokio::time::sleep(LAST_WORD).await;
}

/// Reads until the HTTP version is known; `said` gets the bytes read.
async fn speaks_http2(
    stream: &mut (impl AsyncRead + Unpin),
    said: &mut Vec<u8>,
) -> io::Result<bool> {
    loop {
        if stream.read_buf(said).await? == 0 {
            return Ok(false);
        }
        let seen = said.len().min(PREFACE.len());
        if said[..seen] != PREFACE[..seen] {
            return Ok(false);
        }
        if seen == PREFACE.len() {
            return Ok(true);
        }
    }
}

/// Whether the bytes begin with a complete line of text that is not an HTTP/1 request.
fn is_other_protocol(said: &[u8]) -> bool {
    let line =
        said.trim_ascii_start().split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    let is_text = line.ends_with(b"\n")
        && line.trim_ascii_end().iter().all(|byte| matches!(byte, b' '..=b'~'));
    is_text && !line.windows(8).any(|part| part == b" HTTP/1.")
}

async fn serve_http1(
    front: &Arc<Front>,
    stream: PrefixedStream<impl Stream>,
    remote: Arc<Remote>,
    mut stopping: watch::Receiver<bool>,
) -> Result<(), String> {
    #[cfg(target_os = "linux")]
    if let Some(socket) = stream.stream.tcp() {
        let _ = SockRef::from(socket).set_tcp_user_timeout(Some(UNTAKEN));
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
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(remote.clone());
        async {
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
            Ok::<_, std::convert::Infallible>(response)
        }
    });
    let mut builder = http1::Builder::new();
    // `route` sets Date, because it works with a simulated clock as well.
    builder
        .auto_date_header(false)
        .timer(TokioTimer::new())
        .header_read_timeout(front.limits.header_timeout);
    let mut connection =
        std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
    tokio::select! {
        biased;
        ended = connection.as_mut() => ended.map_err(|error| error.to_string())?,
        () = last_word(&mut stopping) => {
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
    last_word(stopping).await;
    tokio::time::sleep(front.limits.drain).await;
}

/// An HTTP/1 stream whose first bytes were read already.
struct PrefixedStream<S> {
    said: Bytes,
    stream: S,
}

impl<S: Stream> AsyncRead for PrefixedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.said.is_empty() {
            let mut part =
                ReadBuf::new(buffer.initialize_unfilled_to(buffer.remaining().min(HTTP1_READ_MAX)));
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
            let read = part.filled().len();
            buffer.advance(read);
            return Poll::Ready(Ok(()));
        }
        let now = self.said.len().min(buffer.remaining());
        buffer.put_slice(&self.said.split_to(now));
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
