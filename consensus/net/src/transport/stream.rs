//! A connection to a member, and its two directions.

use std::io;
use std::net::SocketAddr;
#[cfg(feature = "any-tls")]
use std::sync::Arc;

use bytes::BytesMut;
#[cfg(feature = "any-tls")]
use synod_tls::{pipe::Pipe, socket::TlsStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::{tcp, unix};
use tokio::sync::Mutex;
use tokio_util::either::Either;

use super::supplied::SuppliedStream;
use crate::connect::PlainStream;

/// How long data sent to a peer may stay unacknowledged, on Linux. The connection is then closed
/// and dialled again.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MAX: std::time::Duration = std::time::Duration::from_secs(5);

/// A socket to a member, in plain text or with TLS.
#[cfg(feature = "any-tls")]
pub(crate) type SocketStream = Either<PlainStream, Box<TlsStream>>;
#[cfg(not(feature = "any-tls"))]
pub(crate) type SocketStream = PlainStream;

/// A connection to a member: a socket, or a stream of the application.
pub(crate) type PeerStream = Either<SocketStream, SuppliedStream>;

/// The comparison of an accepted peer's certificate with its address. It may need lookups.
pub(super) type HostCheck = std::pin::Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// Wraps a socket without TLS.
pub(super) fn unencrypted(plain: PlainStream) -> PeerStream {
    #[cfg(feature = "any-tls")]
    let plain = Either::Left(plain);
    Either::Left(plain)
}

/// Sets the options of a dialled socket.
pub(super) fn configure(stream: &PlainStream) -> io::Result<()> {
    match stream {
        #[cfg(target_os = "linux")]
        Either::Left(tcp) => {
            socket2::SockRef::from(tcp).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))
        }
        _ => Ok(()),
    }
}

/// Writes and flushes `bytes`. Without the flush, TLS may hold some of them back.
pub(super) async fn send(stream: &mut PeerStream, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// The address at the other end of a TCP connection.
pub(super) fn remote_address(stream: &PlainStream) -> Option<SocketAddr> {
    match stream {
        Either::Left(tcp) => tcp.peer_addr().ok(),
        Either::Right(_) => None,
    }
}

/// Splits a connection into halves that can be used at the same time.
pub(super) fn split(stream: PeerStream) -> io::Result<(PeerReader, PeerWriter)> {
    let stream = match stream {
        Either::Left(socket) => socket,
        Either::Right(supplied) => {
            let (reader, writer) = tokio::io::split(supplied);
            return Ok((PeerReader::Supplied(reader), PeerWriter::Supplied(Mutex::new(writer))));
        }
    };
    #[cfg(feature = "any-tls")]
    let stream = match stream {
        Either::Left(plain) => plain,
        Either::Right(stream) => {
            let pipe = Arc::new(Pipe::new(*stream)?);
            return Ok((PeerReader::Tls(pipe.clone()), PeerWriter::Tls(pipe)));
        }
    };
    match stream {
        Either::Left(stream) => {
            let (reader, writer) = stream.into_split();
            Ok((PeerReader::Plain(reader), PeerWriter::Plain(writer)))
        }
        Either::Right(stream) => {
            let (reader, writer) = stream.into_split();
            Ok((PeerReader::Unix(reader), PeerWriter::Unix(writer)))
        }
    }
}

/// The reading half of a connection.
pub(super) enum PeerReader {
    Plain(tcp::OwnedReadHalf),
    Unix(unix::OwnedReadHalf),
    Supplied(ReadHalf<SuppliedStream>),
    #[cfg(feature = "any-tls")]
    Tls(Arc<Pipe>),
}

impl PeerReader {
    pub(super) async fn read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self {
            PeerReader::Plain(reader) => reader.read_buf(buffer).await,
            PeerReader::Supplied(reader) => reader.read_buf(buffer).await,
            PeerReader::Unix(reader) => reader.read_buf(buffer).await,
            #[cfg(feature = "any-tls")]
            PeerReader::Tls(pipe) => pipe.read(buffer).await,
        }
    }
}

/// The writing half of a connection, which any thread may use.
pub(super) enum PeerWriter {
    Plain(tcp::OwnedWriteHalf),
    Unix(unix::OwnedWriteHalf),
    /// Only the link's task writes to this stream, because the application's code may need the
    /// runtime. To other threads it always looks full.
    Supplied(Mutex<WriteHalf<SuppliedStream>>),
    #[cfg(feature = "any-tls")]
    Tls(Arc<Pipe>),
}

impl PeerWriter {
    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            PeerWriter::Plain(writer) => writer.try_write(bytes),
            PeerWriter::Unix(writer) => writer.try_write(bytes),
            PeerWriter::Supplied(_) => Err(io::ErrorKind::WouldBlock.into()),
            #[cfg(feature = "any-tls")]
            PeerWriter::Tls(pipe) => pipe.try_write(bytes),
        }
    }

    /// Whether written bytes are still to be sent; an empty write sends them.
    pub(super) fn has_unsent(&self) -> bool {
        match self {
            PeerWriter::Plain(_) | PeerWriter::Unix(_) | PeerWriter::Supplied(_) => false,
            #[cfg(feature = "any-tls")]
            PeerWriter::Tls(pipe) => pipe.has_unsent(),
        }
    }

    pub(super) async fn writable(&self) -> io::Result<()> {
        match self {
            PeerWriter::Plain(writer) => writer.writable().await,
            PeerWriter::Unix(writer) => writer.writable().await,
            PeerWriter::Supplied(_) => std::future::pending().await,
            #[cfg(feature = "any-tls")]
            PeerWriter::Tls(pipe) => pipe.writable().await,
        }
    }
}
