//! Reads the headers of the Ethernet frames on a host's cable, and answers ARP (RFC 826).

use std::net::Ipv4Addr;

/// The largest frame between hosts of `synod test`: the kernel passes up to 64 KiB of TCP data in
/// one.
pub const FRAME_BYTES_MAX: usize = 66 << 10;

/// A `virtio_net_hdr` precedes each frame. It lets the receiver accept large segments without
/// checksums.
const OFFLOAD_HEADER_BYTES: usize = 10;

const ETHERNET_HEADER_BYTES: usize = 14;
const ETHER_TYPE_ARP: u16 = 0x0806;
const ETHER_TYPE_IPV4: u16 = 0x0800;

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
        let (ethernet, body) =
            bytes.get(OFFLOAD_HEADER_BYTES..)?.split_at_checked(ETHERNET_HEADER_BYTES)?;
        let number =
            |bytes: &[u8], at: usize| Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let address = |at: usize| Some(Ipv4Addr::from(*body.get(at..)?.first_chunk::<4>()?));
        match number(ethernet, 12)? {
            ETHER_TYPE_ARP => return address(24).map(Frame::Arp),
            ETHER_TYPE_IPV4 => {}
            _ => return None,
        }
        let to = (ethernet[0] & 1 == 0).then_some(address(16)?);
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

    /// Answers an ARP request with a hardware address that no host has. Its sender then sends
    /// packets to the requested address, instead of reporting that it is unreachable.
    ///
    /// # Panics
    /// Unless the frame is a [`Frame::Arp`].
    #[must_use]
    pub fn answer_arp(request: &[u8]) -> Vec<u8> {
        const NOBODYS_HARDWARE: [u8; 6] = [2, 0, 0, 0, 0, 0];
        const REPLY: [u8; 2] = [0, 2];
        let arp = &request[OFFLOAD_HEADER_BYTES + ETHERNET_HEADER_BYTES..];
        let address_formats = &arp[..6];
        let (sender_hardware, sender_address) = arp[8..18].split_at(6);
        let requested_address = &arp[24..28];
        let ethernet = [sender_hardware, &NOBODYS_HARDWARE, &ETHER_TYPE_ARP.to_be_bytes()].concat();
        let source = [&NOBODYS_HARDWARE, requested_address].concat();
        let target = [sender_hardware, sender_address].concat();
        [&[0; OFFLOAD_HEADER_BYTES][..], &ethernet, address_formats, &REPLY, &source, &target]
            .concat()
    }
}
