//! Endpoints that are reached over TLS.
//!
//! Which ones these are is known before the first connection, from the command line, and is the same for the whole
//! process; so it is registered once instead of being passed through every workload.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, PoisonError, RwLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use synod_tls::client::ClientSide;
use synod_tls::handshake;
use synod_tls::socket::{Socket, TlsStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// How long a handshake may take.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// The endpoints with TLS, each with the host that its certificate must be for.
static ENDPOINTS: RwLock<Vec<(SocketAddr, String, Arc<ClientSide>)>> = RwLock::new(Vec::new());

/// Uses TLS for all further connections to these addresses of `host`.
pub fn register(addresses: &[SocketAddr], host: &str, side: &Arc<ClientSide>) {
    let mut known = ENDPOINTS.write().unwrap_or_else(PoisonError::into_inner);
    for address in addresses {
        known.retain(|(other, _, _)| other != address);
        known.push((*address, host.to_owned(), side.clone()));
    }
}

/// Uses no TLS any more for connections to this address: another server may get its port.
pub(crate) fn forget(address: SocketAddr) {
    ENDPOINTS.write().unwrap_or_else(PoisonError::into_inner).retain(|(other, _, _)| *other != address);
}

/// The socket of a connection, plain or encrypted.
pub(crate) enum Stream {
    Plain(TcpStream),
    Sealed(Box<TlsStream>),
}

impl Stream {
    /// The client's part of TLS, if the endpoint has it.
    pub(crate) async fn secure(socket: TcpStream, endpoint: SocketAddr) -> io::Result<Stream> {
        let found = {
            let known = ENDPOINTS.read().unwrap_or_else(PoisonError::into_inner);
            let found = known.iter().find(|(address, _, _)| *address == endpoint);
            found.map(|(_, host, side)| (host.clone(), side.clone()))
        };
        let Some((host, side)) = found else { return Ok(Stream::Plain(socket)) };
        let stream = handshake::connect(Socket::from(socket), side.current(), &host, HANDSHAKE_MAX).await;
        stream.map(|stream| Stream::Sealed(Box::new(stream)))
    }

    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Sealed(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }

    /// Writes, and sends what was written.
    pub(crate) fn poll_write(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Sealed(stream) => {
                let written = ready!(Pin::new(&mut *stream).poll_write(context, bytes))?;
                // What cannot be sent now is sent with the next call; the socket wakes the task for it.
                let _ = Pin::new(stream).poll_flush(context)?;
                Poll::Ready(Ok(written))
            }
        }
    }

    /// Sends what an earlier write has left.
    pub(crate) fn flush(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self {
            Stream::Plain(_) => Ok(()),
            Stream::Sealed(stream) => match Pin::new(stream).poll_flush(context) {
                Poll::Ready(outcome) => outcome,
                Poll::Pending => Ok(()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_tls::client::ClientFiles;
    use tokio::net::TcpListener;

    use super::*;

    /// A server without TLS may get the port of one that had it.
    #[tokio::test]
    async fn a_port_can_be_used_again() -> io::Result<()> {
        let server = TcpListener::bind("127.0.0.1:0").await?;
        let address = server.local_addr()?;
        let side = ClientFiles { trusts_everybody: true, ..ClientFiles::default() }.open();
        register(&[address], "127.0.0.1", &Arc::new(side.expect("no files are needed")));
        forget(address);
        let stream = Stream::secure(TcpStream::connect(address).await?, address).await?;
        assert!(matches!(stream, Stream::Plain(_)));
        Ok(())
    }
}
