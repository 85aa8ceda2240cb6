//! A TLS connection that several threads can write to without waiting for the socket. The links
//! between members use it.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::BytesMut;
use rustls::Connection;

use crate::refusal::sentence;
use crate::revocable::Revocable;
use crate::socket::{Inner, TlsStream};

/// Bytes that are read from the socket at a time.
const READ_MAX: usize = 32 * 1024;

/// A TLS connection that is read and written through shared references.
///
/// Invariant: the session is never locked while waiting for the socket.
#[derive(Debug)]
pub struct Pipe {
    socket: Inner,
    session: Mutex<Connection>,
    revocable: Revocable,
}

/// Adapts the non-blocking socket to the `Write` trait that rustls needs.
struct SocketWriter<'a>(&'a Inner);

impl io::Write for SocketWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Pipe {
    /// Takes over a connection after its handshake.
    ///
    /// # Errors
    /// If the bytes that were read ahead are not valid TLS, or contain a fatal alert.
    pub fn new(stream: TlsStream) -> io::Result<Pipe> {
        let (socket, mut session) = match stream.inner {
            tokio_rustls::TlsStream::Client(stream) => {
                let (socket, session) = stream.into_inner();
                (socket, Connection::from(session))
            }
            tokio_rustls::TlsStream::Server(stream) => {
                let (socket, session) = stream.into_inner();
                (socket, Connection::from(session))
            }
        };
        let (socket, ahead) = socket.into_parts();
        let mut ahead = &ahead[..];
        while !ahead.is_empty() {
            // After the peer's `close_notify`, rustls consumes nothing, so the rest is dropped.
            if session.read_tls(&mut ahead)? == 0 {
                break;
            }
            session.process_new_packets().map_err(|error| io::Error::other(sentence(&error)))?;
        }
        Ok(Pipe { socket, session: Mutex::new(session), revocable: stream.revocable })
    }

    fn session(&self) -> MutexGuard<'_, Connection> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Encrypts and writes as much as the socket accepts now, and returns the number of bytes
    /// consumed. The last of them may still be buffered: see [`Pipe::has_unsent`].
    ///
    /// # Errors
    /// `WouldBlock` when nothing can be taken; else the socket's.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.revocable.check()?;
        let mut session = self.session();
        let mut taken = 0;
        loop {
            while session.wants_write() {
                match session.write_tls(&mut SocketWriter(&self.socket)) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock && taken > 0 => {
                        return Ok(taken);
                    }
                    Err(error) => return Err(error),
                }
            }
            if taken == bytes.len() {
                return Ok(taken);
            }
            taken += io::Write::write(&mut session.writer(), &bytes[taken..])?;
        }
    }

    /// Whether encrypted bytes are still waiting for the socket. An empty write sends them.
    pub fn has_unsent(&self) -> bool {
        self.session().wants_write()
    }

    /// Waits until the socket may take something.
    ///
    /// # Errors
    /// The socket's.
    pub async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    /// Waits for data and appends it to `out`. Returns the number of bytes, which is 0 at the end
    /// of the stream.
    ///
    /// # Errors
    /// The socket's, or those of TLS.
    pub async fn read(&self, out: &mut BytesMut) -> io::Result<usize> {
        loop {
            // The session may already hold data that arrived with the handshake.
            let read = self.decrypt(&[], out)?;
            if read > 0 {
                return Ok(read);
            }
            tokio::select! {
                biased;
                error = self.revocable.revoked() => return Err(error),
                readable = self.socket.readable() => readable?,
            }
            let mut arrived = vec![0; READ_MAX];
            match self.socket.try_read(&mut arrived) {
                Ok(0) => return Ok(0),
                Ok(count) => {
                    let read = self.decrypt(&arrived[..count], out)?;
                    if read > 0 {
                        return Ok(read);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Feeds received bytes to the session, and appends all available plain text to `out`. Returns
    /// the number of bytes appended.
    fn decrypt(&self, mut arrived: &[u8], out: &mut BytesMut) -> io::Result<usize> {
        let mut session = self.session();
        let before = out.len();
        loop {
            let state = session
                .process_new_packets()
                .map_err(|error| io::Error::other(sentence(&error)))?;
            let available = state.plaintext_bytes_to_read();
            let at = out.len();
            out.resize(at + available, 0);
            io::Read::read_exact(&mut session.reader(), &mut out[at..])?;
            if arrived.is_empty() {
                return Ok(out.len() - before);
            }
            // After the peer's `close_notify`, rustls consumes nothing. The rest must be ignored
            // (RFC 8446, section 6.1).
            if session.read_tls(&mut arrived)? == 0 {
                return Ok(out.len() - before);
            }
        }
    }
}
