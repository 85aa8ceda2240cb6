//! Configures the interfaces of a new network namespace through rtnetlink(7), so that users need no
//! `ip` program.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Ipv4Addr;

use libc::{IFF_NOARP, IFF_UP, IFLA_IFNAME, RTM_NEWLINK};

const LOOPBACK: i32 = 1;

/// The interfaces' indexes leave room for the tunnel devices that some kernels put into every
/// namespace.
const ETH0: i32 = 100;
pub(super) const CABLE: i32 = 101;

const VETH_INFO_PEER: u16 = 1;

/// Creates `eth0` with an address in a /24 network, and its other end.
pub(super) fn configure(socket: &File, address: Ipv4Addr) -> io::Result<()> {
    // The lower index is listed first, and some servers advertise the first interface.
    let peer = [link(CABLE, 0), attribute(IFLA_IFNAME, b"cable\0")].concat();
    let kind = attribute(libc::IFLA_INFO_KIND, b"veth");
    let info = [kind, attribute(libc::IFLA_INFO_DATA, &attribute(VETH_INFO_PEER, &peer))].concat();
    let pair =
        [link(ETH0, 0), attribute(IFLA_IFNAME, b"eth0\0"), attribute(libc::IFLA_LINKINFO, &info)];
    request(socket, RTM_NEWLINK, &pair)?;
    for (index, flags) in [(LOOPBACK, IFF_UP), (CABLE, IFF_UP | IFF_NOARP), (ETH0, IFF_UP)] {
        request(socket, RTM_NEWLINK, &[link(index, flags)])?;
    }
    let family = libc::AF_INET as u8;
    let header = [[family, 24, 0, 0], ETH0.to_ne_bytes()].concat();
    request(socket, libc::RTM_NEWADDR, &[header, attribute(libc::IFA_LOCAL, &address.octets())])?;
    // Multicast and broadcast need a route, here 224.0.0.0/3. All other networks stay unreachable.
    let kind = [libc::RT_TABLE_MAIN, libc::RTPROT_BOOT, libc::RT_SCOPE_LINK, libc::RTN_UNICAST];
    let header = [[family, 3, 0, 0], kind, [0; 4]].concat();
    let route = [
        header,
        attribute(libc::RTA_DST, &[224, 0, 0, 0]),
        attribute(libc::RTA_OIF, &ETH0.to_ne_bytes()),
    ];
    request(socket, libc::RTM_NEWROUTE, &route)
}

/// An `ifinfomsg` that sets these flags.
fn link(index: i32, flags: i32) -> Vec<u8> {
    [0, index, flags, flags].map(i32::to_ne_bytes).concat()
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes =
        [&(4 + value.len() as u16).to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn request(mut socket: &File, kind: u16, parts: &[Vec<u8>]) -> io::Result<()> {
    let body = parts.concat();
    let length = (size_of::<libc::nlmsghdr>() + body.len()) as u32;
    let flags = (libc::NLM_F_REQUEST | libc::NLM_F_ACK | libc::NLM_F_CREATE) as u16;
    socket.write_all(
        &[&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body]
            .concat(),
    )?;
    // The reply is a header and a negative error number. The kernel discards the rest.
    let mut reply = [[0; 4]; 5];
    socket.read_exact(reply.as_flattened_mut())?;
    match i32::from_ne_bytes(reply[4]) {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(-error)),
    }
}
