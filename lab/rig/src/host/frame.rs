//! Reads the headers of the Ethernet frames on a host's cable.

use std::net::Ipv4Addr;

/// The largest frame between hosts of `synod test`: the kernel passes up to 64 KiB of TCP data in
/// one.
pub const FRAME_BYTES_MAX: usize = 66 << 10;

/// A `virtio_net_hdr` precedes each frame. It lets the receiver accept large segments without
/// checksums.
const OFFLOAD_HEADER_BYTES: usize = 10;

/// A frame that a host has sent.
#[derive(Debug)]
pub enum Frame<'a> {
    /// ARP, for the host with this address.
    Arp(Ipv4Addr),
    /// IPv4.
    Packet(Packet<'a>),
}

/// An IPv4 packet.
#[derive(Debug)]
pub struct Packet<'a> {
    /// Its destination; `None` for broadcast and multicast.
    pub to: Option<Ipv4Addr>,
    /// `tcp`, `udp`, or `ip` for other protocols and later fragments.
    pub protocol: &'static str,
    /// The lower of its two ports, which is usually the server's.
    pub port: u16,
    /// Its source and destination ports, which tell the connections between two hosts apart.
    pub ports: (u16, u16),
    /// The application's data.
    pub payload: &'a [u8],
}

impl Frame<'_> {
    /// `None` for other protocols and for truncated frames.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Frame<'_>> {
        let (ethernet, body) = bytes.get(OFFLOAD_HEADER_BYTES..)?.split_at_checked(14)?;
        let number =
            |bytes: &[u8], at: usize| Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let address = |at: usize| Some(Ipv4Addr::from(*body.get(at..)?.first_chunk::<4>()?));
        match number(ethernet, 12)? {
            0x0806 => return address(24).map(Frame::Arp),
            0x0800 => {}
            _ => return None,
        }
        let to = Some(address(16)?).filter(|_| ethernet[0] & 1 == 0);
        let segment = body.get(usize::from(body[0] & 0xf) * 4..)?;
        let fragment_offset = number(body, 6)? & 0x1fff;
        let (protocol, header) = match (body[9], fragment_offset) {
            (6, 0) => ("tcp", usize::from(segment.get(12)? >> 4) * 4),
            (17, 0) => ("udp", 8),
            _ => {
                return Some(Frame::Packet(Packet {
                    to,
                    protocol: "ip",
                    port: 0,
                    ports: (0, 0),
                    payload: &[],
                }));
            }
        };
        let ports = (number(segment, 0)?, number(segment, 2)?);
        let port = ports.0.min(ports.1);
        Some(Frame::Packet(Packet { to, protocol, port, ports, payload: segment.get(header..)? }))
    }
}
