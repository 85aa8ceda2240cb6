//! Handshakes, on a thread of their own.
//!
//! A signature takes about a millisecond of CPU time, so many handshakes would stall the member's
//! own thread, on which everything else happens. A connection therefore moves to another thread for
//! its handshake, and back afterwards.
//!
//! A handshake first has the files of its configuration checked, and uses the new ones if they have
//! changed.

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use tokio::runtime::{Builder, Handle};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::refusal::explain;
use crate::reload::refreshed;
use crate::socket::{Socket, TlsStream};

/// Concurrent TLS handshakes; further ones wait, and the wait counts towards their timeout.
const HANDSHAKES_MAX: usize = 4096;

static PERMITS: Semaphore = Semaphore::const_new(HANDSHAKES_MAX);

/// The runtime of the handshake thread. It is `None` if the thread cannot be started; handshakes
/// then run on the caller's runtime.
static THREAD: LazyLock<Option<Handle>> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build().ok()?;
    let handle = runtime.handle().clone();
    let work = move || runtime.block_on(std::future::pending::<()>());
    std::thread::Builder::new().name("handshakes".to_owned()).spawn(work).ok()?;
    Some(handle)
});

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake took too long")
}

/// Performs the server's side of a handshake, with the timeout `within`.
///
/// # Errors
/// If the handshake or the socket fails, or `TimedOut`.
pub async fn accept(
    socket: Socket,
    config: Arc<ServerConfig>,
    within: Duration,
) -> io::Result<TlsStream> {
    on_handshake_thread(socket, within, move |socket| async move {
        let (config, connections) = refreshed(config).await;
        let stream = TlsAcceptor::from(config).accept(socket).await?;
        Ok(TlsStream::new(stream.into(), connections.as_deref()))
    })
    .await
}

/// Performs the client's side of a handshake with `host`: a name, or an IP address without
/// brackets.
///
/// # Errors
/// As [`accept`], and for a host that no certificate can be for.
pub async fn connect(
    socket: Socket,
    config: Arc<ClientConfig>,
    host: &str,
    within: Duration,
) -> io::Result<TlsStream> {
    let name = ServerName::try_from(host.to_owned()).map_err(|_| {
        io::Error::other(format!("'{host}' is not a valid host name for a certificate"))
    })?;
    on_handshake_thread(socket, within, move |socket| async move {
        let (config, connections) = refreshed(config).await;
        let stream = TlsConnector::from(config).connect(name, socket).await?;
        Ok(TlsStream::new(stream.into(), connections.as_deref()))
    })
    .await
}

/// Runs `handshake` on the handshake thread, and moves the connection back to the caller's runtime.
/// The timeout includes the wait for a permit.
async fn on_handshake_thread<F>(
    mut socket: Socket,
    within: Duration,
    handshake: impl FnOnce(Socket) -> F + Send + 'static,
) -> io::Result<TlsStream>
where
    F: Future<Output = io::Result<TlsStream>> + Send + 'static,
{
    let work = async move {
        let _permit = PERMITS.acquire().await;
        socket.move_here()?;
        handshake(socket).await
    };
    let work = async move { tokio::time::timeout(within, work).await.map_err(|_| timed_out())? };
    // A `JoinSet` aborts the handshake if the caller drops this future.
    let mut task = JoinSet::new();
    match &*THREAD {
        Some(thread) => task.spawn_on(work, thread),
        None => task.spawn(work),
    };
    let done = task.join_next().await.ok_or_else(timed_out)?;
    let mut stream = done.map_err(io::Error::other)?.map_err(explain)?;
    stream.inner.get_mut().0.move_here()?;
    Ok(stream)
}
