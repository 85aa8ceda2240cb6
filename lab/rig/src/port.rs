//! Ports on loopback that nothing else can take, not even while their server is down.
//!
//! A reserved port is bound with `SO_REUSEADDR`, but does not listen. Linux lets a server bind it
//! as well, and chooses it neither for another reservation nor for an outgoing connection. Until
//! the server listens, connections are refused.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// A free port, which is reserved until this is dropped.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    _socket: Option<TcpSocket>,
}

impl Port {
    /// Reserves any port.
    ///
    /// # Errors
    /// If there is no free port or file descriptor.
    pub fn reserve() -> io::Result<Port> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = socket.local_addr()?;
        // Other systems would not let the server bind it.
        Ok(Port { address, _socket: cfg!(target_os = "linux").then_some(socket) })
    }

    /// Its address on 127.0.0.1.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its number.
    #[must_use]
    pub fn number(&self) -> u16 {
        self.address.port()
    }
}

/// Ports that stay reserved until this process exits. Each takes a file descriptor.
///
/// # Errors
/// As [`Port::reserve`].
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let ports: Vec<Port> = (0..count).map(|_| Port::reserve()).collect::<io::Result<_>>()?;
    Ok(ports.leak().iter().map(Port::number).collect())
}
