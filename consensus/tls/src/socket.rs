//! A TCP or Unix socket that can move to another thread, and the TLS stream over it.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

use crate::names;
use crate::revocable::{OpenConnections, Revocable};

/// The size of one read. TLS asks for a few thousand bytes at a time, and each read costs a system
/// call.
const READ_MAX: usize = 32 * 1024;
/// How TLS begins: the type of a record with a handshake.
const HANDSHAKE: u8 = 0x16;

thread_local! {
    /// The buffer for reads from the system, shared by all sockets of a thread.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_MAX]);
}

/// The system's socket.
#[derive(Debug)]
pub(crate) enum Inner {
    Tcp(TcpStream),
    Unix(UnixStream),
    /// The socket was closed by a failed move to another thread.
    Gone,
}

/// Forwards a non-blocking call to the TCP or Unix socket, through a shared reference.
macro_rules! shared {
    ($this:ident, $call:ident($($given:expr),*)) => {
        match $this {
            Inner::Tcp(stream) => stream.$call($($given),*),
            Inner::Unix(stream) => stream.$call($($given),*),
            Inner::Gone => Err(io::ErrorKind::NotConnected.into()),
        }
    };
}

impl Inner {
    pub(crate) fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        shared!(self, try_read(buffer))
    }

    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        shared!(self, try_write(bytes))
    }

    pub(crate) fn try_write_vectored(&self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        shared!(self, try_write_vectored(parts))
    }

    pub(crate) async fn readable(&self) -> io::Result<()> {
        match self {
            Inner::Tcp(stream) => stream.readable().await,
            Inner::Unix(stream) => stream.readable().await,
            Inner::Gone => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    pub(crate) async fn writable(&self) -> io::Result<()> {
        match self {
            Inner::Tcp(stream) => stream.writable().await,
            Inner::Unix(stream) => stream.writable().await,
            Inner::Gone => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

/// A socket with a read-ahead buffer.
#[derive(Debug)]
pub struct Socket {
    inner: Inner,
    ahead: Vec<u8>,
    /// The number of bytes at the start of `ahead` that have been consumed.
    taken: usize,
}

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Socket {
        Socket { inner: Inner::Tcp(stream), ahead: Vec::new(), taken: 0 }
    }
}

impl From<UnixStream> for Socket {
    fn from(stream: UnixStream) -> Socket {
        Socket { inner: Inner::Unix(stream), ahead: Vec::new(), taken: 0 }
    }
}

impl Socket {
    /// Waits for the first bytes and returns whether they begin a TLS handshake, or `None` if the
    /// other side closes first. Later reads return these bytes again.
    ///
    /// # Errors
    /// The socket's.
    pub async fn begins_tls(&mut self) -> io::Result<Option<bool>> {
        let mut first = Vec::with_capacity(READ_MAX / 8);
        if self.read_buf(&mut first).await? == 0 {
            return Ok(None);
        }
        let is_tls = first[0] == HANDSHAKE;
        first.extend_from_slice(&self.ahead[self.taken..]);
        self.ahead = first;
        self.taken = 0;
        Ok(Some(is_tls))
    }

    /// Registers the socket with the current thread's runtime instead of its previous one.
    pub(crate) fn move_here(&mut self) -> io::Result<()> {
        self.inner = match std::mem::replace(&mut self.inner, Inner::Gone) {
            Inner::Tcp(stream) => Inner::Tcp(TcpStream::from_std(stream.into_std()?)?),
            Inner::Unix(stream) => Inner::Unix(UnixStream::from_std(stream.into_std()?)?),
            Inner::Gone => return Err(io::ErrorKind::NotConnected.into()),
        };
        Ok(())
    }

    /// The TCP connection below, if it is one.
    #[must_use]
    pub fn tcp(&self) -> Option<&TcpStream> {
        match &self.inner {
            Inner::Tcp(stream) => Some(stream),
            Inner::Unix(_) | Inner::Gone => None,
        }
    }

    /// The system's socket, and what was read ahead.
    pub(crate) fn into_parts(self) -> (Inner, Vec<u8>) {
        (self.inner, self.ahead[self.taken..].to_vec())
    }

    fn has_more(&self) -> bool {
        self.taken < self.ahead.len()
    }

    fn poll_inner(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.inner {
            Inner::Tcp(stream) => Pin::new(stream).poll_read(context, buffer),
            Inner::Unix(stream) => Pin::new(stream).poll_read(context, buffer),
            Inner::Gone => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_more() {
            if buffer.remaining() >= READ_MAX {
                return self.poll_inner(context, buffer);
            }
            // Read a large block into the thread's buffer, and keep only what the caller has no
            // room for.
            let read = SCRATCH.with_borrow_mut(|scratch| {
                let mut room = ReadBuf::new(scratch);
                if self.poll_inner(context, &mut room)?.is_pending() {
                    return Poll::Pending;
                }
                let now = room.filled().len().min(buffer.remaining());
                let (now, later) = room.filled().split_at(now);
                buffer.put_slice(now);
                self.taken = 0;
                self.ahead = later.to_vec();
                Poll::Ready(Ok(()))
            });
            return read;
        }
        let count = (self.ahead.len() - self.taken).min(buffer.remaining());
        buffer.put_slice(&self.ahead[self.taken..self.taken + count]);
        self.taken += count;
        if !self.has_more() {
            // Free the buffer, so that thousands of idle connections hold no memory here.
            self.ahead = Vec::new();
            self.taken = 0;
        }
        Poll::Ready(Ok(()))
    }
}

/// Passes the same call on to whichever socket there is.
macro_rules! pass {
    ($this:ident, $call:ident($($given:expr),*)) => {
        match &mut $this.inner {
            Inner::Tcp(stream) => Pin::new(stream).$call($($given),*),
            Inner::Unix(stream) => Pin::new(stream).$call($($given),*),
            Inner::Gone => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    };
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        pass!(self, poll_write(context, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pass!(self, poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pass!(self, poll_shutdown(context))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        pass!(self, poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }
}

/// A connection after its handshake. Written bytes may stay in its buffer, however few they are, so
/// the caller must flush. Reads and writes fail once the other side's certificate is revoked.
#[derive(Debug)]
pub struct TlsStream {
    pub(crate) inner: tokio_rustls::TlsStream<Socket>,
    pub(crate) revocable: Revocable,
}

impl TlsStream {
    /// `connections` are those to which the revocation lists of the handshake apply, if it had any.
    pub(crate) fn new(
        inner: tokio_rustls::TlsStream<Socket>,
        connections: Option<&OpenConnections>,
    ) -> TlsStream {
        let revocable = match (connections, inner.get_ref().1.peer_certificates()) {
            (Some(connections), Some(chain)) => connections.add(chain),
            _ => Revocable::default(),
        };
        TlsStream { inner, revocable }
    }

    /// The common name in the certificate that the other side has shown, if it has.
    #[must_use]
    pub fn common_name(&self) -> Option<String> {
        let shown = self.inner.get_ref().1.peer_certificates()?;
        names::common_name(shown.first()?)
    }

    /// The hosts that the other side's certificate is for; none if it has shown no certificate.
    #[must_use]
    pub fn hosts(&self) -> Option<(Vec<String>, Vec<std::net::IpAddr>)> {
        let shown = self.inner.get_ref().1.peer_certificates()?;
        Some(names::hosts(shown.first()?))
    }

    /// The socket below.
    #[must_use]
    pub fn socket(&self) -> &Socket {
        self.inner.get_ref().0
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.revocable.check_and_wake(context)?;
        // In TLS 1.3 a client learns only here that its certificate was refused.
        Pin::new(&mut self.inner).poll_read(context, buffer).map_err(crate::refusal::explain)
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.revocable.check()?;
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.revocable.check()?;
        Pin::new(&mut self.inner).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.revocable.check()?;
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
