//! The messages between proxy and member.
//!
//! A signature covers the proxy's id, the connection's nonce, the sequence number and the content,
//! so that an answer cannot be reordered, replayed, or shown to another proxy. All signatures with
//! these keys also cover the cluster's id and a domain separator.

use bytes::{BufMut, Bytes, BytesMut};
use sha2::{Digest as _, Sha256};
use synod_core::wire::{Reader, put_bytes, put_u64};
use synod_core::{Wire, WireError};
use synod_kv::once::ClientId;
use synod_kv::watch::{WatchFlags, WatchRequest};

/// Items of one message.
const LIST_MAX: u64 = 1 << 20;

/// A proxy's request to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// The first message: the proxy's id and a new nonce.
    Hello {
        /// The proxy's id.
        client: ClientId,
        /// Unique to this connection.
        nonce: u64,
    },
    /// Have this command ordered and executed.
    Request {
        /// The request's number.
        number: u64,
        /// An encoded [`ClientRequest`](synod_kv::once::ClientRequest).
        request: Bytes,
    },
    /// Send the results of the requests with these numbers again, if they are still stored.
    Lacking(Vec<u64>),
    /// Renew a lease.
    Renew {
        /// The request's number.
        number: u64,
        /// The lease's id.
        lease: i64,
    },
    /// Report the remaining seconds of a lease.
    TimeLeft {
        /// The request's number.
        number: u64,
        /// The lease's id.
        lease: i64,
    },
    /// Send events from a revision on.
    Watch(WatchRequest),
    /// Cancel this watch.
    Unwatch(i64),
    /// Report the progress of all watches.
    Progress,
}

/// An item of a member's signed answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// The result of a request. For `Ask::Request` it is an encoded [`Reply`](synod_kv::op::Reply).
    /// For `Ask::Renew` and `Ask::TimeLeft` it is a little-endian `i64`: the lease's seconds plus
    /// one, so that 0 can mean that there is no such lease.
    Answer {
        /// The request's number.
        number: u64,
        /// The encoded result. Honest members send identical replies, but their lease times may
        /// differ.
        bytes: Bytes,
    },
    /// The member has no result for a request: the request is too large or not allowed, has failed
    /// at this member, or was executed earlier and its result is no longer stored.
    Refused {
        /// The request's number.
        number: u64,
        /// The reason.
        why: String,
    },
    /// The member has started to send the events of this watch.
    Watching(i64),
    /// All events of one revision for a watch.
    Event {
        /// The watch's id.
        watch: i64,
        /// The revision.
        revision: i64,
        /// The events, encoded as in a `WatchResponse`.
        bytes: Bytes,
    },
    /// The watch starts at a compacted revision.
    Compacted {
        /// The watch's id.
        watch: i64,
        /// The first available revision.
        revision: i64,
    },
    /// All events up to this revision were sent for all watches on this connection.
    Progress(i64),
}

/// A member's message to a proxy: a batch of items under one signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Testimony {
    /// The member's name.
    pub name: String,
    /// The cluster's id.
    pub cluster: u64,
    /// The sequence number of this message on its connection, from 0.
    pub place: u64,
    /// The items, encoded.
    pub items: Bytes,
    /// The member's signature of [`statement`].
    pub signature: [u8; 64],
}

/// The signed hash: a SHA-256 of the proxy's id, the nonce, the sequence number and the items.
#[must_use]
pub fn statement(client: ClientId, nonce: u64, place: u64, items: &[u8]) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(b"synod testimony");
    hash.update(client.0.to_le_bytes());
    hash.update(nonce.to_le_bytes());
    hash.update(place.to_le_bytes());
    hash.update(items);
    hash.finalize().into()
}

/// The error for a tag byte that names no variant.
fn unknown(what: &'static str, value: u8) -> WireError {
    WireError::Invalid { what, value: value.into(), allowed: "a number with a meaning" }
}

/// Reads an `i64` that was written as the `u64` with the same bits.
fn signed(from: &mut Reader, what: &'static str) -> Result<i64, WireError> {
    from.u64(what).map(|number| number as i64)
}

fn text(from: &mut Reader, what: &'static str) -> Result<String, WireError> {
    // Invalid UTF-8 is harmless in text for people.
    Ok(String::from_utf8_lossy(&from.bytes(what)?).into_owned())
}

impl Wire for Ask {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Ask::Hello { client, nonce } => {
                out.put_u8(0);
                put_u64(out, (client.0 >> 64) as u64);
                put_u64(out, client.0 as u64);
                put_u64(out, *nonce);
            }
            Ask::Request { number, request } => {
                out.put_u8(1);
                put_u64(out, *number);
                put_bytes(out, request);
            }
            Ask::Lacking(numbers) => {
                out.put_u8(2);
                put_u64(out, numbers.len() as u64);
                numbers.iter().for_each(|number| put_u64(out, *number));
            }
            Ask::Renew { number, lease } | Ask::TimeLeft { number, lease } => {
                out.put_u8(if matches!(self, Ask::Renew { .. }) { 3 } else { 4 });
                put_u64(out, *number);
                put_u64(out, *lease as u64);
            }
            Ask::Watch(watch) => {
                out.put_u8(5);
                put_bytes(out, &watch.key);
                put_bytes(out, &watch.range_end);
                put_u64(out, watch.start_revision as u64);
                put_u64(out, watch.watch_id as u64);
                let WatchFlags { prev_kv, no_put, no_delete, .. } = watch.flags;
                out.put_u8(u8::from(prev_kv) | u8::from(no_put) << 1 | u8::from(no_delete) << 2);
            }
            Ask::Unwatch(watch) => {
                out.put_u8(6);
                put_u64(out, *watch as u64);
            }
            Ask::Progress => out.put_u8(7),
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(match from.u8("question")? {
            0 => {
                let high = from.u64("client")?;
                let client = ClientId(u128::from(high) << 64 | u128::from(from.u64("client")?));
                Ask::Hello { client, nonce: from.u64("nonce")? }
            }
            1 => Ask::Request { number: from.u64("number")?, request: from.bytes("wish")? },
            2 => {
                let count = from.count("numbers", LIST_MAX)?;
                Ask::Lacking((0..count).map(|_| from.u64("number")).collect::<Result<_, _>>()?)
            }
            3 => Ask::Renew { number: from.u64("number")?, lease: signed(from, "lease")? },
            4 => Ask::TimeLeft { number: from.u64("number")?, lease: signed(from, "lease")? },
            5 => {
                let key = from.bytes("key")?;
                let range_end = from.bytes("range end")?;
                let start_revision = signed(from, "revision")?;
                let watch_id = signed(from, "watch")?;
                let bits = from.u8("flags")?;
                let flags = WatchFlags {
                    prev_kv: bits & 1 != 0,
                    no_put: bits & 2 != 0,
                    no_delete: bits & 4 != 0,
                    ..WatchFlags::default()
                };
                Ask::Watch(WatchRequest { key, range_end, start_revision, watch_id, flags })
            }
            6 => Ask::Unwatch(signed(from, "watch")?),
            7 => Ask::Progress,
            other => return Err(unknown("question", other)),
        })
    }
}

impl Wire for Item {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Item::Answer { number, bytes } => {
                out.put_u8(0);
                put_u64(out, *number);
                put_bytes(out, bytes);
            }
            Item::Refused { number, why } => {
                out.put_u8(1);
                put_u64(out, *number);
                put_bytes(out, why.as_bytes());
            }
            Item::Watching(watch) => {
                out.put_u8(2);
                put_u64(out, *watch as u64);
            }
            Item::Event { watch, revision, bytes } => {
                out.put_u8(3);
                put_u64(out, *watch as u64);
                put_u64(out, *revision as u64);
                put_bytes(out, bytes);
            }
            Item::Compacted { watch, revision } => {
                out.put_u8(4);
                put_u64(out, *watch as u64);
                put_u64(out, *revision as u64);
            }
            Item::Progress(revision) => {
                out.put_u8(5);
                put_u64(out, *revision as u64);
            }
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(match from.u8("item")? {
            0 => Item::Answer { number: from.u64("number")?, bytes: from.bytes("answer")? },
            1 => Item::Refused { number: from.u64("number")?, why: text(from, "reason")? },
            2 => Item::Watching(signed(from, "watch")?),
            3 => {
                let watch = signed(from, "watch")?;
                let revision = signed(from, "revision")?;
                Item::Event { watch, revision, bytes: from.bytes("events")? }
            }
            4 => Item::Compacted {
                watch: signed(from, "watch")?,
                revision: signed(from, "revision")?,
            },
            5 => Item::Progress(signed(from, "revision")?),
            other => return Err(unknown("item", other)),
        })
    }
}

impl Wire for Testimony {
    fn encode(&self, out: &mut BytesMut) {
        put_bytes(out, self.name.as_bytes());
        put_u64(out, self.cluster);
        put_u64(out, self.place);
        put_bytes(out, &self.items);
        out.extend_from_slice(&self.signature);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let name = text(from, "name")?;
        let cluster = from.u64("cluster")?;
        let place = from.u64("place")?;
        let items = from.bytes("items")?;
        let mut signature = [0; 64];
        for byte in &mut signature {
            *byte = from.u8("signature")?;
        }
        Ok(Testimony { name, cluster, place, items, signature })
    }
}

/// Encodes items as the bytes that are signed.
#[must_use]
pub fn encode_items(items: &[Item]) -> Bytes {
    let mut out = BytesMut::new();
    put_u64(&mut out, items.len() as u64);
    items.iter().for_each(|item| item.encode(&mut out));
    out.freeze()
}

/// Decodes items.
///
/// # Errors
/// If the bytes are invalid.
pub fn decode_items(bytes: Bytes) -> Result<Vec<Item>, WireError> {
    let mut from = Reader::new(bytes);
    let mut items = Vec::new();
    for _ in 0..from.count("items", LIST_MAX)? {
        items.push(Item::decode(&mut from)?);
    }
    from.finish()?;
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All messages survive a round trip, and a flipped bit never causes a panic.
    #[test]
    fn messages_round_trip() {
        let watch = WatchRequest {
            key: "k".into(),
            start_revision: -1,
            watch_id: 9,
            flags: WatchFlags { no_put: true, ..WatchFlags::default() },
            ..WatchRequest::default()
        };
        let asks = [
            Ask::Hello { client: ClientId(u128::MAX - 7), nonce: 3 },
            Ask::Request { number: 1, request: "w".into() },
            Ask::Lacking(vec![1, u64::MAX]),
            Ask::Renew { number: 2, lease: -4 },
            Ask::TimeLeft { number: 2, lease: 4 },
            Ask::Watch(watch),
            Ask::Unwatch(9),
            Ask::Progress,
        ];
        for ask in asks {
            let bytes = ask.to_bytes();
            assert_eq!(Ask::decode_all(bytes.clone()), Ok(ask));
            for bit in 0..bytes.len() * 8 {
                let mut flipped = bytes.to_vec();
                flipped[bit / 8] ^= 1 << (bit % 8);
                let _ = Ask::decode_all(flipped.into());
            }
        }
        let items = vec![
            Item::Answer { number: 1, bytes: "a".into() },
            Item::Refused { number: 2, why: "why".into() },
            Item::Watching(3),
            Item::Event { watch: 3, revision: 4, bytes: "e".into() },
            Item::Compacted { watch: 3, revision: 4 },
            Item::Progress(5),
        ];
        assert_eq!(decode_items(encode_items(&items)), Ok(items.clone()));
        let said = Testimony {
            name: "m1".into(),
            cluster: 5,
            place: 6,
            items: encode_items(&items),
            signature: [7; 64],
        };
        assert_eq!(Testimony::decode_all(said.to_bytes()), Ok(said));
    }
}
