//! The connections of the HTTP client. ureq's own take no `ClientConfig`, which the tests of TLS
//! need, and cannot be opened ahead of a request.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport,
};

/// The size of each of a connection's two buffers. Some tests open thousands of connections.
const BUFFER_BYTES: usize = 32 << 10;

/// A socket, plain or encrypted.
trait Stream: Read + Write + Send + Sync + std::fmt::Debug {}

impl<T: Read + Write + Send + Sync + std::fmt::Debug> Stream for T {}

/// Opens the connections of one client.
#[derive(Clone, Debug)]
pub(super) struct Dialler {
    pub(super) address: SocketAddr,
    /// The limit on connecting, and on each read and write.
    pub(super) timeout: Duration,
    pub(super) tls: Option<Arc<ClientConfig>>,
    slot: Arc<Mutex<Slot>>,
}

/// Where the client's one connection is.
#[derive(Debug, Default)]
enum Slot {
    #[default]
    Closed,
    /// It was opened ahead of a request.
    Ready(Box<dyn Stream>),
    /// ureq has it.
    InUse,
}

impl Dialler {
    pub(super) fn new(
        address: SocketAddr,
        timeout: Duration,
        tls: Option<Arc<ClientConfig>>,
    ) -> Dialler {
        Dialler { address, timeout, tls, slot: Arc::default() }
    }

    /// Opens the connection for the next request, unless it is open.
    pub(super) fn connect_ahead(&self) -> io::Result<()> {
        let mut slot = self.slot.lock();
        if matches!(*slot, Slot::Closed) {
            *slot = Slot::Ready(self.dial()?);
        }
        Ok(())
    }

    fn dial(&self) -> io::Result<Box<dyn Stream>> {
        let socket = TcpStream::connect_timeout(&self.address, self.timeout)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        socket.set_nodelay(true)?;
        let Some(config) = &self.tls else { return Ok(Box::new(socket)) };
        let session = ClientConnection::new(config.clone(), self.address.ip().into());
        Ok(Box::new(StreamOwned::new(session.map_err(io::Error::other)?, socket)))
    }
}

impl Connector for Dialler {
    type Out = Connection;

    fn connect(
        &self,
        _: &ConnectionDetails,
        _: Option<()>,
    ) -> Result<Option<Connection>, ureq::Error> {
        let mut slot = self.slot.lock();
        let stream = match std::mem::take(&mut *slot) {
            Slot::Ready(stream) => stream,
            Slot::Closed | Slot::InUse => self.dial()?,
        };
        *slot = Slot::InUse;
        let buffers = LazyBuffers::new(BUFFER_BYTES, BUFFER_BYTES);
        Ok(Some(Connection { stream, buffers, unsent: Vec::new(), slot: self.slot.clone() }))
    }
}

/// A connection that ureq has. Its socket has the timeouts.
#[derive(Debug)]
pub(super) struct Connection {
    stream: Box<dyn Stream>,
    buffers: LazyBuffers,
    /// A request is sent in one write. A server that refuses a head before its body has arrived may
    /// close the connection, and the outcome of a test would then depend on timing.
    unsent: Vec<u8>,
    slot: Arc<Mutex<Slot>>,
}

impl Transport for Connection {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, _: NextTimeout) -> Result<(), ureq::Error> {
        self.unsent.extend_from_slice(&self.buffers.output()[..amount]);
        Ok(())
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, ureq::Error> {
        if !self.unsent.is_empty() {
            self.stream.write_all(&std::mem::take(&mut self.unsent))?;
            self.stream.flush()?;
        }
        let amount = loop {
            match self.stream.read(self.buffers.input_append_buf()) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    /// Tests check that a connection survives, so a closed one must fail the next request.
    fn is_open(&mut self) -> bool {
        true
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        *self.slot.lock() = Slot::Closed;
    }
}
