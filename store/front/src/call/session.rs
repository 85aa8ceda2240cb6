//! Stateless sessions: a token holds what a client has seen, and the client passes it from replica
//! to replica.
//!
//! A token contains the protocol, the cluster, the replica's position in the protocol's own terms,
//! and the store's revision for people who decode it. A replica that receives a token answers once
//! it has applied up to that position, which gives read-your-writes and monotonic reads across
//! replicas. A client with several tokens sends them all; the token of the response covers them.
//! Servers keep no session state, and tokens do not expire: positions in the log survive a restart.

use bytes::{Bytes, BytesMut};
use http::HeaderValue;
use synod_core::wire::{Reader, put_bytes, put_u64};
use synod_core::{Vector, Wire, WireError};
pub use synod_node::Place;

use crate::status::{Code, Status};

/// The header and gRPC metadata key, for requests and responses.
pub const HEADER: &str = "synod-session";
/// The header in which a client may name its session.
pub const NAME_HEADER: &str = "synod-session-name";

/// Bytes of a session token; longer ones are refused.
const TOKEN_MAX: usize = 16 << 10;
/// Session tokens of one call.
pub const TOKENS_MAX: usize = 32;
/// The first byte of an encoded token, which names its format.
const VERSION: u8 = 1;

/// A session token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The protocol that the position belongs to.
    pub protocol: Bytes,
    /// The cluster's id.
    pub cluster: u64,
    /// The replica's position.
    pub place: Place,
    /// The store's revision at that position.
    pub revision: i64,
}

impl Wire for Token {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&[VERSION]);
        put_bytes(out, &self.protocol);
        out.extend_from_slice(&self.cluster.to_le_bytes());
        put_u64(out, self.revision as u64);
        match &self.place {
            Place::Index(index) => {
                out.extend_from_slice(&[0]);
                put_u64(out, *index);
            }
            Place::Vector(vector) => {
                out.extend_from_slice(&[1]);
                vector.encode(out);
            }
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let version = from.u8("token version")?;
        if version != VERSION {
            return Err(WireError::Invalid {
                what: "token version",
                value: version.into(),
                allowed: "1",
            });
        }
        let protocol = from.bytes("protocol")?;
        let mut cluster = [0; 8];
        for byte in &mut cluster {
            *byte = from.u8("cluster")?;
        }
        let revision = from.u64("revision")? as i64;
        let place = match from.u8("place")? {
            0 => Place::Index(from.u64("index")?),
            1 => Place::Vector(Vector::decode(from)?),
            other => {
                return Err(WireError::Invalid {
                    what: "place",
                    value: other.into(),
                    allowed: "0 or 1",
                });
            }
        };
        Ok(Token { protocol, cluster: u64::from_le_bytes(cluster), place, revision })
    }
}

impl Token {
    /// Encodes the token as a header value, in hexadecimal with a checksum. Without the checksum, a
    /// replica could wait for the position in a damaged token.
    #[must_use]
    pub fn header(&self) -> HeaderValue {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let mut bytes = BytesMut::from(&self.to_bytes()[..]);
        let sum = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&sum.to_le_bytes());
        let mut text = BytesMut::with_capacity(bytes.len() * 2);
        for byte in bytes {
            text.extend_from_slice(&[
                DIGITS[usize::from(byte >> 4)],
                DIGITS[usize::from(byte & 15)],
            ]);
        }
        let mut value = HeaderValue::from_maybe_shared(text.freeze())
            .unwrap_or_else(|_| unreachable!("hexadecimal digits are legal in headers"));
        // Keeps the value out of HPACK's dynamic table: it differs from response to response.
        value.set_sensitive(true);
        value
    }

    /// Parses one token.
    ///
    /// # Errors
    /// INVALID_ARGUMENT, with the reason.
    fn parse(text: &[u8]) -> Result<Token, Status> {
        let malformed = |why: &str| {
            let sentence = format!("synod: synod-session is not a valid token: {why}");
            Status::new(Code::InvalidArgument, sentence)
        };
        if text.len() > TOKEN_MAX {
            return Err(malformed(&format!(
                "it has {} characters, more than {TOKEN_MAX}",
                text.len()
            )));
        }
        let digit = |digit: u8| match digit {
            b'0'..=b'9' | b'a'..=b'f' => char::from(digit).to_digit(16),
            _ => None,
        };
        let byte = |pair: &[u8]| match pair {
            [high, low] => Some((digit(*high)? * 16 + digit(*low)?) as u8),
            _ => None,
        };
        let bytes: Option<Vec<u8>> = text.chunks(2).map(byte).collect();
        let bytes = bytes.ok_or_else(|| malformed("it is not hexadecimal"))?;
        let Some((body, sum)) = bytes.split_last_chunk::<4>() else {
            return Err(malformed("it is too short"));
        };
        if crc32c::crc32c(body) != u32::from_le_bytes(*sum) {
            return Err(malformed("its checksum does not match; it was truncated or modified"));
        }
        Token::decode_all(Bytes::copy_from_slice(body))
            .map_err(|error| malformed(&error.to_string()))
    }
}

/// Parses a header of comma-separated tokens, and appends them to `tokens`. An empty header is
/// valid: a client sends it to get its first token.
///
/// # Errors
/// INVALID_ARGUMENT, with the reason.
pub fn read(value: &[u8], tokens: &mut Vec<Token>) -> Result<(), Status> {
    for text in
        value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii).filter(|text| !text.is_empty())
    {
        if tokens.len() == TOKENS_MAX {
            let sentence = format!("synod: more than {TOKENS_MAX} tokens in synod-session");
            return Err(Status::new(Code::InvalidArgument, sentence));
        }
        tokens.push(Token::parse(text)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_core::NodeId;

    fn token(place: Place) -> Token {
        Token { protocol: Bytes::from_static(b"raft"), cluster: 7 << 50, place, revision: 41 }
    }

    /// Tokens survive a round trip, also several in one header.
    #[test]
    fn tokens_round_trip() {
        let vector = [(NodeId(3), 4), (NodeId(5), 600)];
        let (one, other) =
            (token(Place::Index(900)), token(Place::Vector(vector.into_iter().collect())));
        let both = [one.header().as_bytes(), b" , ", other.header().as_bytes()].concat();
        let mut read_back = Vec::new();
        read(&both, &mut read_back).expect("good tokens");
        assert_eq!(read_back, [one, other]);
        let mut none = Vec::new();
        read(b" ", &mut none).expect("an empty header asks for a token");
        assert!(none.is_empty());
    }

    /// Every truncation and every changed character is refused as an invalid argument.
    #[test]
    fn damage_is_refused() {
        let header = token(Place::Index(900)).header();
        let good = header.as_bytes();
        for at in 0..good.len() {
            let mut changed = good.to_vec();
            changed[at] = if changed[at] == b'0' { b'1' } else { b'0' };
            for text in [&good[..at], &changed] {
                if !text.is_empty() {
                    let wrong = read(text, &mut Vec::new()).expect_err("damaged");
                    assert_eq!(wrong.code, Code::InvalidArgument, "at {at}");
                }
            }
        }
        for nonsense in ["x", "zz", "ABCD", "00", "0011223344556677"] {
            assert!(read(nonsense.as_bytes(), &mut Vec::new()).is_err(), "{nonsense}");
        }
        let many = vec![header.to_str().expect("text"); TOKENS_MAX + 1].join(",");
        assert!(
            read(many.as_bytes(), &mut Vec::new())
                .expect_err("too many")
                .message
                .contains("more than")
        );
    }
}
