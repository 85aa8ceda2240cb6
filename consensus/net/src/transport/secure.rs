//! TLS between members: dialled and accepted connections, plain or encrypted.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::BytesMut;
use parking_lot::Mutex;
use synod_tls::client::ClientSide;
use synod_tls::pipe::Pipe;
use synod_tls::socket::{Socket, TlsStream};
use synod_tls::{TlsError, handshake};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpSocket, TcpStream, UnixStream, tcp, unix};
use tokio_util::either::Either;

use super::CONNECT_MAX;
use crate::{Address, PeerTls, TlsPort};

/// How long data sent to a peer may stay unacknowledged. The link then dials again, instead of waiting for TCP's
/// retransmission back-off after a network partition.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MAX: std::time::Duration = std::time::Duration::from_secs(5);

/// The certificates for connections between members.
#[derive(Debug, Default)]
pub struct PeerSecurity {
    settings: PeerTls,
    /// For accepted connections.
    port: Option<TlsPort>,
    /// For dialled connections; opened at the first `https` address.
    dialled: Mutex<Option<Arc<ClientSide>>>,
}

impl PeerSecurity {
    /// For dialling only.
    pub fn dialling(settings: &PeerTls) -> PeerSecurity {
        PeerSecurity { settings: settings.clone(), ..PeerSecurity::default() }
    }

    /// For dialling and accepting.
    ///
    /// # Errors
    /// One sentence that names the file that cannot be used.
    pub fn open(settings: &PeerTls) -> Result<PeerSecurity, TlsError> {
        let port =
            settings.port.as_ref().map(|port| port.files()?.open().map(|side| TlsPort::new(side, "peer")));
        let security = PeerSecurity { port: port.transpose()?, ..PeerSecurity::dialling(settings) };
        // A file that cannot be used stops the start, instead of every later connection.
        if security.port.is_some() && settings.dialled.rules.authorities.is_some() {
            security.side()?;
        }
        Ok(security)
    }

    fn side(&self) -> Result<Arc<ClientSide>, TlsError> {
        let mut dialled = self.dialled.lock();
        if let Some(side) = &*dialled {
            return Ok(side.clone());
        }
        let side =
            Arc::new(self.settings.dialled.clone().open_with_revocations(self.settings.revoked.clone())?);
        *dialled = Some(side.clone());
        Ok(side)
    }

    /// Connects to a member.
    pub(crate) async fn dial(&self, address: &Address) -> io::Result<PeerStream> {
        let is_tls = address.scheme.is_tls();
        let socket = if let Some(path) = address.path() {
            let stream = UnixStream::connect(path).await?;
            if !is_tls {
                return Ok(Either::Right(Either::Left(stream)));
            }
            Socket::from(stream)
        } else {
            let stream = match self.settings.local {
                None => TcpStream::connect(address.authority()).await?,
                Some(local) => connect_from(local, &address.authority()).await?,
            };
            stream.set_nodelay(true)?;
            #[cfg(target_os = "linux")]
            socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))?;
            if !is_tls {
                return Ok(Either::Left(stream));
            }
            Socket::from(stream)
        };
        let config = self.side().map_err(io::Error::other)?.current();
        let sealed = handshake::connect(socket, config, address.certified_host(), CONNECT_MAX).await;
        sealed.map(|stream| Either::Right(Either::Right(Box::new(stream)))).map_err(|error| {
            match error.kind() {
                io::ErrorKind::UnexpectedEof => io::Error::other(
                    "the peer closed the connection in the TLS handshake: is its port plain text (http://)?",
                ),
                _ => error,
            }
        })
    }

    /// The server's part of TLS, and the check of the peer's certificate against its address: `from` is its name in the
    /// log, `ip` is missing for a Unix socket. `None` if the handshake failed, which is logged already.
    pub(super) async fn accept(
        &self,
        stream: Socket,
        from: &str,
        ip: Option<IpAddr>,
        members: Vec<String>,
    ) -> io::Result<Option<TlsStream>> {
        let Some(port) = &self.port else { return Err(io::ErrorKind::Unsupported.into()) };
        let accepted = port.accept(stream, from, CONNECT_MAX).await;
        let Some(stream) = accepted else { return Ok(None) };
        if self.settings.checks_hosts
            && let Some(ip) = ip
            && let Some((names, addresses)) = stream.hosts()
        {
            check_hosts(&names, &addresses, ip, members).await?;
        }
        Ok(Some(stream))
    }
}

/// Connects from a local address.
async fn connect_from(local: IpAddr, authority: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::other(format!("{authority} has no address in the same family as {local}"));
    for address in tokio::net::lookup_host(authority).await? {
        if address.is_ipv4() != local.is_ipv4() {
            continue;
        }
        let socket = if local.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.bind((local, 0).into())?;
        match socket.connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Compares the hosts of a peer's certificate with the address that it dials from. A wildcard is checked
/// by the hosts of known members that it covers.
async fn check_hosts(
    names: &[String],
    addresses: &[IpAddr],
    from: IpAddr,
    members: Vec<String>,
) -> io::Result<()> {
    if addresses.contains(&from) || (names.is_empty() && addresses.is_empty()) {
        return Ok(());
    }
    let covered = |host: &&String| names.iter().any(|name| synod_tls::covers(name, host));
    let plain = names.iter().filter(|name| !name.starts_with('*'));
    for host in plain.chain(members.iter().filter(covered)) {
        let found = tokio::net::lookup_host((host.as_str(), 0)).await;
        if found.is_ok_and(|mut found| found.any(|found| found.ip().to_canonical() == from)) {
            return Ok(());
        }
    }
    Err(io::Error::other(format!(
        "the peer's certificate is for {names:?} and {addresses:?}, none of which is {from} \
         (--peer-skip-client-san-verification turns this check off)"
    )))
}

/// A connection to a member: plain over TCP, plain over a Unix socket, or TLS over either.
pub(crate) type PeerStream = Either<TcpStream, Either<UnixStream, Box<TlsStream>>>;

/// Both directions, to be used at the same time.
pub(super) fn split(stream: PeerStream) -> io::Result<(PeerReader, PeerWriter)> {
    match stream {
        Either::Left(stream) => {
            let (reader, writer) = stream.into_split();
            Ok((PeerReader::Plain(reader), PeerWriter::Plain(writer)))
        }
        Either::Right(Either::Left(stream)) => {
            let (reader, writer) = stream.into_split();
            Ok((PeerReader::Unix(reader), PeerWriter::Unix(writer)))
        }
        Either::Right(Either::Right(stream)) => {
            let pipe = Arc::new(Pipe::new(*stream)?);
            Ok((PeerReader::Sealed(pipe.clone()), PeerWriter::Sealed(pipe)))
        }
    }
}

/// What a peer sends.
pub(super) enum PeerReader {
    Plain(tcp::OwnedReadHalf),
    Unix(unix::OwnedReadHalf),
    Sealed(Arc<Pipe>),
}

impl PeerReader {
    pub(super) async fn read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self {
            PeerReader::Plain(reader) => reader.read_buf(buffer).await,
            PeerReader::Unix(reader) => reader.read_buf(buffer).await,
            PeerReader::Sealed(pipe) => pipe.read(buffer).await,
        }
    }
}

/// What is sent to a peer, from any thread.
pub(super) enum PeerWriter {
    Plain(tcp::OwnedWriteHalf),
    Unix(unix::OwnedWriteHalf),
    Sealed(Arc<Pipe>),
}

impl PeerWriter {
    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            PeerWriter::Plain(writer) => writer.try_write(bytes),
            PeerWriter::Unix(writer) => writer.try_write(bytes),
            PeerWriter::Sealed(pipe) => pipe.try_write(bytes),
        }
    }

    /// Whether written bytes are still to be sent; an empty write sends them.
    pub(super) fn has_unsent(&self) -> bool {
        match self {
            PeerWriter::Plain(_) | PeerWriter::Unix(_) => false,
            PeerWriter::Sealed(pipe) => pipe.has_unsent(),
        }
    }

    pub(super) async fn writable(&self) -> io::Result<()> {
        match self {
            PeerWriter::Plain(writer) => writer.writable().await,
            PeerWriter::Unix(writer) => writer.writable().await,
            PeerWriter::Sealed(pipe) => pipe.writable().await,
        }
    }
}
