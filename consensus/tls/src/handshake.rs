//! Handshakes, on a thread of their own.
//!
//! A signature takes a millisecond of work, and a client may take seconds to say its part: neither
//! is to hold a member's own thread, on which everything else happens. The connection moves to the
//! other thread for its handshake, and back.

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
use crate::socket::{Socket, TlsStream};

/// Handshakes at once; further ones wait for their turn, within their time.
const HANDSHAKES_MAX: usize = 4096;

static TURNS: Semaphore = Semaphore::const_new(HANDSHAKES_MAX);

/// The thread's runtime; none if there is no thread to be had, and then handshakes are made where
/// they are asked for.
static THREAD: LazyLock<Option<Handle>> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build().ok()?;
    let handle = runtime.handle().clone();
    let work = move || runtime.block_on(std::future::pending::<()>());
    std::thread::Builder::new().name("handshakes".to_owned()).spawn(work).ok()?;
    Some(handle)
});

fn late() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake took too long")
}

/// Does the server's part, as far as `within` allows.
///
/// # Errors
/// Why there is no connection: in the words of TLS, or the socket's.
pub async fn accept(
    socket: Socket,
    config: Arc<ServerConfig>,
    within: Duration,
) -> io::Result<TlsStream> {
    elsewhere(socket, within, move |socket| async move {
        TlsAcceptor::from(config).accept(socket).await.map(tokio_rustls::TlsStream::from)
    })
    .await
}

/// Does the client's part, with the server named `host`: a name, or an address without brackets.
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
    elsewhere(socket, within, move |socket| async move {
        TlsConnector::from(config).connect(name, socket).await.map(tokio_rustls::TlsStream::from)
    })
    .await
}

async fn elsewhere<F>(
    mut socket: Socket,
    within: Duration,
    shake: impl FnOnce(Socket) -> F + Send + 'static,
) -> io::Result<TlsStream>
where
    F: Future<Output = io::Result<tokio_rustls::TlsStream<Socket>>> + Send + 'static,
{
    let work = async move {
        let _turn = TURNS.acquire().await;
        socket.move_here()?;
        shake(socket).await
    };
    let work = async move { tokio::time::timeout(within, work).await.map_err(|_| late())? };
    // Ends with its connection.
    let mut task = JoinSet::new();
    match &*THREAD {
        Some(thread) => task.spawn_on(work, thread),
        None => task.spawn(work),
    };
    let done = task.join_next().await.ok_or_else(late)?;
    let mut stream = done.map_err(io::Error::other)?.map_err(explain)?;
    stream.get_mut().0.move_here()?;
    Ok(TlsStream(stream))
}
