//! The handshake of peer connections: members, cluster, protocol and version.
//!
//! The connecting member sends the preamble and a `Hello`; the other one answers `Welcome`, or
//! `Refused` with a reason, which both log. The refused member acts on some reasons, so their bytes
//! are fixed: see [`synod_core::link::Rejection`]. The preamble begins with a byte that no HTTP request
//! begins with, to tell the two apart on one port.
//!
//! Both announce their feature level: as one of the addresses of the `Hello`, and as the payload of
//! the `Welcome`. Either side refuses a peer below [`Level::FLOOR`]. The credentials of the
//! connecting member are another such address, and so are the URLs that it dials, and the mark of a
//! link that reads notices.

use bytes::{Bytes, BytesMut};
use synod_core::Level;
use synod_core::link::{Call, Credentials, DialledUrl, Greeting};
use synod_core::wire::{Reader, put_bytes, put_u64};
use synod_core::{NodeId, Wire, WireError};

use super::frame::{self, HELLO_BYTES_MAX, Kind};
use crate::Address;

/// The first bytes of every peer connection.
pub(super) const PREAMBLE: [u8; 8] = *b"\x93SYNOD\r\n";

/// The version of all messages between peers, which must be equal on both sides.
pub(super) const WIRE_VERSION: u64 = 1;

/// Other releases find the feature level by this prefix, so it must never change.
const LEVEL_PREFIX: &str = "synod-level=";

/// Marks the credentials among the addresses. It is not UTF-8, so that no release takes them for an
/// address.
const CREDENTIALS_PREFIX: &[u8] = b"\xffcredentials ";

/// Marks a link that understands the frames `Progress` and `CallBack`. It is not UTF-8 either.
pub(super) const READS_NOTICES: &[u8] = b"\xffnotices";

/// Marks the peer URLs that the sender has for the receiver, which commas separate.
const DIALLED_PREFIX: &[u8] = b"\xffdialled ";

/// Addresses in a `Hello`.
pub(super) const ADDRESSES_MAX: u64 = 64;

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Channel {
    /// Protocol messages: small and urgent.
    Messages,
    /// Snapshot chunks and messages between services: large, and separate so that they never delay
    /// protocol messages. Probes of routes use this kind too.
    Bulk,
    /// Liveness beats: tiny, and separate so that nothing delays them.
    Beats,
}

/// The connecting member and its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub cluster: u64,
    pub member: NodeId,
}

/// The introduction of the connecting member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hello {
    pub version: u64,
    pub protocol: Bytes,
    pub from: Origin,
    pub to: NodeId,
    pub channel: Channel,
    /// The URLs of the connecting member, for a peer that cannot reach it, and to help find a wrong
    /// address. Further entries carry its feature level and its credentials.
    pub addresses: Vec<Bytes>,
}

impl Wire for Hello {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.version);
        put_bytes(out, &self.protocol);
        out.extend_from_slice(&self.from.cluster.to_le_bytes());
        out.extend_from_slice(&self.from.member.0.to_le_bytes());
        out.extend_from_slice(&self.to.0.to_le_bytes());
        out.extend_from_slice(&[self.channel as u8]);
        put_u64(out, self.addresses.len() as u64);
        for address in &self.addresses {
            put_bytes(out, address);
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let version = from.u64("wire version")?;
        let protocol = from.bytes("protocol name")?;
        let cluster = fixed_u64(from, "cluster id")?;
        let member = NodeId(fixed_u64(from, "dialler")?);
        let to = NodeId(fixed_u64(from, "dialled")?);
        let channel = match from.u8("channel")? {
            0 => Channel::Messages,
            1 => Channel::Bulk,
            2 => Channel::Beats,
            other => {
                return Err(WireError::Invalid {
                    what: "channel",
                    value: other.into(),
                    allowed: "0 to 2",
                });
            }
        };
        let count = from.count("addresses", ADDRESSES_MAX)?;
        let mut addresses = Vec::new();
        for _ in 0..count {
            addresses.push(from.bytes("address")?);
        }
        Ok(Hello { version, protocol, from: Origin { cluster, member }, to, channel, addresses })
    }
}

/// What the first bytes of a connection to a peer port without TLS say about its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Introduction {
    /// More bytes are needed.
    Incomplete,
    /// A member with these peer URLs has opened the connection.
    Member(Vec<String>),
    /// The connection does not begin with a member's handshake. It may be an HTTP request.
    Other,
}

impl Introduction {
    /// Reads the beginning of a connection. A relay between members uses this to learn whose
    /// traffic it forwards.
    #[must_use]
    pub fn read(received: &[u8]) -> Introduction {
        let Some(frames) = received.strip_prefix(&PREAMBLE) else {
            return if PREAMBLE.starts_with(received) {
                Introduction::Incomplete
            } else {
                Introduction::Other
            };
        };
        match frame::decode(&mut BytesMut::from(frames), HELLO_BYTES_MAX) {
            Ok(None) => Introduction::Incomplete,
            Ok(Some((Kind::Hello, payload))) => match Hello::decode_all(payload) {
                Ok(hello) => Introduction::Member(hello.greeting().addresses),
                Err(_) => Introduction::Other,
            },
            Ok(Some((Kind::Offer, payload))) => match Offer::decode_all(payload) {
                Ok(offer) => Introduction::Member(offer.hello.greeting().addresses),
                Err(_) => Introduction::Other,
            },
            Ok(Some(_)) | Err(_) => Introduction::Other,
        }
    }
}

/// The beginning of a [call back](super::call_back).
pub(super) struct Offer {
    pub ticket: u64,
    pub hello: Hello,
}

impl Wire for Offer {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.ticket.to_le_bytes());
        self.hello.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Offer { ticket: fixed_u64(from, "ticket")?, hello: Hello::decode(from)? })
    }
}

fn fixed_u64(from: &mut Reader, what: &'static str) -> Result<u64, WireError> {
    let mut bytes = [0; 8];
    for byte in &mut bytes {
        *byte = from.u8(what)?;
    }
    Ok(u64::from_le_bytes(bytes))
}

/// The text by which this release announces its feature level.
pub(super) fn announcement() -> Bytes {
    format!("{LEVEL_PREFIX}{}", Level::CURRENT.0).into()
}

/// Encodes credentials as an entry of a `Hello`'s addresses.
pub(super) fn presented(credentials: Credentials) -> Bytes {
    [CREDENTIALS_PREFIX, &credentials.to_bytes()].concat().into()
}

/// Inverts the token's half of the expected name, as in every `Hello` that has the dialled URLs.
///
/// A receiver that ignores those URLs would otherwise take an unrelated cluster with the same name
/// and token for its own earlier cluster, and stop. All other receivers invert the bits again.
pub(super) fn invert_token(mut credentials: Credentials) -> Credentials {
    const TOKEN_BITS: u64 = 0xffff_ffff << 32;
    if credentials.expected_name != 0 {
        credentials.expected_name ^= TOKEN_BITS;
    }
    credentials
}

/// Encodes the receiver's peer URLs as an entry of a `Hello`'s addresses.
pub(super) fn dialled(urls: &[Address]) -> Bytes {
    let urls = Vec::from_iter(urls.iter().map(Address::to_string)).join(",");
    [DIALLED_PREFIX, urls.as_bytes()].concat().into()
}

/// Parses a peer's [`announcement`]. Any other text gives `Level::UNANNOUNCED`.
pub(super) fn announced(text: &[u8]) -> Level {
    let number = std::str::from_utf8(text)
        .ok()
        .and_then(|text| text.strip_prefix(LEVEL_PREFIX)?.parse().ok());
    number.map_or(Level::UNANNOUNCED, Level)
}

/// The reason to refuse a peer that has announced this level, if the level is below the floor.
pub(super) fn below_floor(peer: NodeId, level: Level) -> Option<String> {
    if level >= Level::FLOOR {
        return None;
    }
    Some(format!(
        "member {peer} runs a release of Synod that is too old to be a peer (feature level {}, \
         needed: {}); upgrade the cluster through Synod 0.6, or stop all members and upgrade them \
         together",
        level.0,
        Level::FLOOR.0
    ))
}

impl Hello {
    /// Whether the sender understands the frames `Progress` and `CallBack`.
    pub(super) fn reads_notices(&self) -> bool {
        self.addresses.iter().any(|entry| entry == READS_NOTICES)
    }

    fn dialled_urls(&self) -> Option<&[u8]> {
        self.addresses.iter().find_map(|entry| entry.strip_prefix(DIALLED_PREFIX))
    }

    /// The sender, as a process of any cluster with the peer URLs `own` sees it.
    pub(super) fn call(&self, own: &[Address]) -> Call {
        let is_own = |url: &str| url.parse().is_ok_and(|url| own.contains(&url));
        let dialled = match self.dialled_urls() {
            Some(urls) if String::from_utf8_lossy(urls).split(',').any(is_own) => DialledUrl::Own,
            Some(_) if !own.is_empty() => DialledUrl::Foreign,
            _ => DialledUrl::Unstated,
        };
        Call { cluster: self.from.cluster, to: self.to, greeting: self.greeting(), dialled }
    }

    /// What the node needs to admit the peer.
    pub(super) fn greeting(&self) -> Greeting {
        let texts = || self.addresses.iter().filter_map(|url| std::str::from_utf8(url).ok());
        let addresses = texts().filter_map(|url| Address::parse("peer", url).ok());
        Greeting {
            from: self.from.member,
            credentials: self.addresses.iter().find_map(|text| {
                // Missing fields read as zero, and further fields are ignored.
                let encoded = [text.strip_prefix(CREDENTIALS_PREFIX)?, &[0; 16]].concat();
                let sent = Credentials::decode(&mut Reader::new(encoded.into())).ok()?;
                Some(if self.dialled_urls().is_some() { invert_token(sent) } else { sent })
            }),
            addresses: addresses.map(|address| address.to_string()).collect(),
            level: texts().map(|text| announced(text.as_bytes())).max().unwrap_or_default(),
        }
    }

    /// The reason why the member `me` of `cluster` must refuse this handshake, if there is one.
    /// Whether the sender is a member is for the node to decide.
    pub(super) fn objection(&self, me: NodeId, cluster: u64, protocol: &str) -> Option<String> {
        let theirs = String::from_utf8_lossy(&self.protocol);
        let from = self.from.member;
        if self.version != WIRE_VERSION {
            Some(format!(
                "peer wire version {} does not match version {WIRE_VERSION}",
                self.version
            ))
        } else if self.from.cluster != cluster {
            Some(format!(
                "cluster ID mismatch: the peer has {:x}, this member has {cluster:x}",
                self.from.cluster
            ))
        } else if theirs != protocol {
            Some(format!(
                "protocol mismatch: the peer runs {theirs:?}, this member runs {protocol:?}"
            ))
        } else if let Some(reason) = below_floor(from, self.greeting().level) {
            Some(reason)
        } else if self.to != me {
            Some(format!(
                "member {} was dialled, but this is member {me}: check the peer URLs",
                self.to
            ))
        } else if from == me {
            Some(format!("member {me} dialled itself: check the peer URLs"))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The dialled URLs are compared by value. Other releases read this entry, so never edit it.
    #[test]
    fn the_dialled_urls_never_change() {
        let entry = Bytes::from_static(b"\xffdialled http://a.shop:1,http://10.0.0.1:1");
        let urls = ["http://a.shop:1", "http://10.0.0.1:1"].map(|url| url.parse().unwrap());
        assert_eq!(dialled(&urls), entry);
        for (addresses, own, expected) in [
            (vec![entry.clone()], "http://A.shop:1", DialledUrl::Own),
            (vec![entry.clone()], "http://10.0.0.1:1", DialledUrl::Own),
            (vec![entry], "http://a.blog:1", DialledUrl::Foreign),
            (vec![], "http://a.blog:1", DialledUrl::Unstated),
        ] {
            let hello = Hello {
                version: WIRE_VERSION,
                protocol: Bytes::new(),
                from: from(1, 2),
                to: NodeId(3),
                channel: Channel::Messages,
                addresses,
            };
            let caller = hello.call(&[own.parse().unwrap()]);
            assert_eq!(caller.dialled, expected, "{own}");
            assert!(caller.greeting.addresses.is_empty());
        }
    }

    fn from(cluster: u64, member: u64) -> Origin {
        Origin { cluster, member: NodeId(member) }
    }

    fn hello() -> Hello {
        Hello {
            version: WIRE_VERSION,
            protocol: Bytes::from_static(b"raft"),
            from: from(7, 1),
            to: NodeId(2),
            channel: Channel::Bulk,
            addresses: vec![announcement(), Bytes::from_static(b"http://h:1")],
        }
    }

    /// A `Hello` survives a round trip; any truncated one is refused.
    #[test]
    fn greetings_round_trip() {
        let bytes = hello().to_bytes();
        assert_eq!(Hello::decode_all(bytes.clone()), Ok(hello()));
        for cut in 0..bytes.len() {
            assert!(Hello::decode_all(bytes.slice(..cut)).is_err(), "cut at {cut}");
        }
    }

    /// The announcement is read as a level, and not as an address.
    #[test]
    fn levels_are_announced_among_the_addresses() {
        assert_eq!(hello().greeting().level, Level::CURRENT);
        assert_eq!(hello().greeting().addresses, ["http://h:1"]);
    }

    /// Every mismatch is refused with its reason.
    #[test]
    fn strangers_are_refused_with_the_reason() {
        let says = |hello: Hello| hello.objection(NodeId(2), 7, "raft");
        assert_eq!(says(hello()), None);
        let cases = [
            (Hello { version: 9, ..hello() }, "version"),
            (Hello { from: from(8, 1), ..hello() }, "cluster ID mismatch"),
            (Hello { protocol: Bytes::from_static(b"pbft"), ..hello() }, "protocol mismatch"),
            (Hello { addresses: vec![], ..hello() }, "feature level 0, needed: 7"),
            (Hello { addresses: vec!["synod-level=6".into()], ..hello() }, "stop all members"),
            (Hello { to: NodeId(3), ..hello() }, "was dialled"),
            (Hello { from: from(7, 2), ..hello() }, "itself"),
        ];
        for (hello, why) in cases {
            assert!(says(hello).is_some_and(|said| said.contains(why)), "{why}");
        }
    }
}
