//! Finds the process that opened a TCP connection on loopback, through `/proc`.
//!
//! A member has one peer URL, which all other members dial, so a relay must find out who is
//! calling. The kernel knows this for every connection. The bytes do not always say it: etcd
//! forwards lease renewals without naming the sender.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;

/// The kernel lists sockets in pieces, and can skip one while others are opened and closed.
const ATTEMPTS: usize = 3;

/// An open TCP socket, as the links in `/proc/PID/fd` name it.
pub(crate) struct Socket(PathBuf);

impl Socket {
    /// The socket that connected from `source` to `destination`; `None` if it is closed already.
    pub(crate) fn find(source: SocketAddr, destination: SocketAddr) -> Option<Socket> {
        let ends = format!("{} {}", address(source)?, address(destination)?);
        let line = (0..ATTEMPTS).find_map(|_| {
            let table = BufReader::new(File::open("/proc/net/tcp").ok()?);
            table.lines().map_while(Result::ok).find(|line| line.contains(&ends))
        })?;
        let inode = line.split_whitespace().nth(9).filter(|inode| *inode != "0")?;
        Some(Socket(format!("socket:[{inode}]").into()))
    }

    /// Whether this process has the socket open.
    pub(crate) fn is_open_in(&self, pid: u32) -> bool {
        let mut descriptors =
            fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        descriptors
            .any(|descriptor| fs::read_link(descriptor.path()).is_ok_and(|link| link == self.0))
    }

    /// Whether a descendant of this process has the socket open: the program may be a script that
    /// starts the server.
    pub(crate) fn is_open_below(&self, pid: u32) -> bool {
        let children =
            fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
        let mut children = children.split_whitespace().filter_map(|child| child.parse().ok());
        children.any(|child| self.is_open_in(child) || self.is_open_below(child))
    }
}

/// An address as `/proc/net/tcp` writes it.
fn address(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else { return None };
    Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port()))
}
