//! The encoding of causal broadcast's messages and records.
//!
//! Clocks beyond `CLOCK_MAX` are refused here, so that sums of a peer's numbers cannot overflow;
//! vector clocks check their own numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_core::wire::{self, BytesMut, Reader, put_u64};
use synod_core::{NodeId, Vector, Wire, WireError, wire_enum};

use super::membership::Membership;
use super::message::{Body, Cast, Message, Record, Then};

/// The highest valid clock: about the year 4200.
pub(super) const CLOCK_MAX: u64 = 1 << 62;

/// The highest clock that is accepted from another replica, so that there is room for later ones.
pub(super) const CLOCK_ACCEPTED_MAX: u64 = CLOCK_MAX / 2;

/// More members than this, past ones included, are malformed input.
const MEMBERS_MAX: u64 = 4096;

/// More casts than this in one message are malformed input.
const CASTS_MAX: u64 = 1 << 20;

fn clock(from: &mut Reader) -> Result<u64, WireError> {
    let value = from.u64("clock")?;
    if value > CLOCK_MAX {
        return Err(WireError::Invalid { what: "clock", value, allowed: "at most 2^62" });
    }
    Ok(value)
}

fn node(from: &mut Reader) -> Result<NodeId, WireError> {
    match from.u64("node")? {
        0 => Err(WireError::Invalid { what: "node", value: 0, allowed: "1 and above" }),
        id => Ok(NodeId(id)),
    }
}

/// Decodes a cast's number. It has the same limit as an entry of a vector clock.
fn number(from: &mut Reader) -> Result<u64, WireError> {
    let value = from.u64("number of a cast")?;
    if value == 0 || value > 1 << 48 {
        return Err(WireError::Invalid { what: "number of a cast", value, allowed: "1 to 2^48" });
    }
    Ok(value)
}

impl Wire for Membership {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.added.len() as u64);
        for node in &self.added {
            node.encode(out);
        }
        put_u64(out, self.removed.len() as u64);
        for (node, (origin, number)) in &self.removed {
            node.encode(out);
            origin.encode(out);
            put_u64(out, *number);
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let mut added = BTreeSet::new();
        let mut removed = BTreeMap::new();
        for _ in 0..from.count("members", MEMBERS_MAX)? {
            added.insert(node(from)?);
        }
        for _ in 0..from.count("removed members", MEMBERS_MAX)? {
            let who = node(from)?;
            if !added.contains(&who) {
                let allowed = "only members that were added can be removed";
                return Err(WireError::Invalid { what: "removed member", value: who.0, allowed });
            }
            removed.insert(who, (node(from)?, number(from)?));
        }
        Ok(Membership { added, removed })
    }
}

impl Wire for Cast {
    fn encode(&self, out: &mut BytesMut) {
        self.origin.encode(out);
        put_u64(out, self.number);
        put_u64(out, self.clock);
        self.past.encode(out);
        self.body.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let origin = node(from)?;
        let number = number(from)?;
        let clock = clock(from)?;
        let past = Vector::decode(from)?;
        // The origin's own entry is implied by `number`. A second one could make the cast wait for
        // itself.
        if past.get(origin) > 0 {
            return Err(WireError::Invalid {
                what: "past of a cast",
                value: origin.0,
                allowed: "what its origin had of others",
            });
        }
        Ok(Cast { origin, number, clock, past, body: Body::decode(from)? })
    }
}

fn casts(from: &mut Reader) -> Result<Vec<Arc<Cast>>, WireError> {
    wire::list(from, "casts", CASTS_MAX)
}

wire_enum!(Body { 0 Batch(batch), 1 Members(members) });
wire_enum!(Then { 0 Nothing, 1 Tell });

wire_enum!(Message {
    1 Cast { then, casts in casts },
    2 Have { vector, clock in clock, forgot, saved },
    3 State { vector, clock in clock, members },
});

wire_enum!(Record {
    1 Base { vector, clock in clock, members },
    2 Cast(cast),
});

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Membership {
        Membership {
            added: [1, 2, 3].map(NodeId).into(),
            removed: [(NodeId(3), (NodeId(1), 7))].into(),
        }
    }

    fn messages() -> Vec<Message> {
        let vector: Vector = [(NodeId(1), 4), (NodeId(300), 1 << 40)].into_iter().collect();
        let cast = |body| {
            let past = vector.without(NodeId(1));
            Arc::new(Cast { origin: NodeId(1), number: 5, clock: 77, past, body })
        };
        let casts =
            vec![cast(Body::Batch(synod_core::empty_batch())), cast(Body::Members(members()))];
        let forgot = Vector::default();
        vec![
            Message::Cast { casts, then: Then::Tell },
            Message::Have { vector: vector.clone(), clock: CLOCK_MAX, forgot, saved: 9 },
            Message::State { vector, clock: 1, members: members() },
        ]
    }

    /// Every message and record comes back from its bytes as it was.
    #[test]
    fn round_trips() {
        for message in messages() {
            assert_eq!(Message::decode_all(message.to_bytes()), Ok(message.clone()));
            if let Message::Cast { casts, .. } = message {
                let record = Record::Cast(casts[0].clone());
                assert_eq!(Record::decode_all(record.to_bytes()), Ok(record));
            }
        }
        let record = Record::Base { vector: Vector::default(), clock: 3, members: members() };
        assert_eq!(Record::decode_all(record.to_bytes()), Ok(record));
    }

    /// No prefix of a message is valid, and flipped bytes never crash the decoder.
    #[test]
    fn damaged_bytes_are_refused_or_mean_something_else() {
        for message in messages() {
            let bytes = message.to_bytes();
            for length in 0..bytes.len() {
                assert!(Message::decode_all(bytes.slice(..length)).is_err());
            }
            for place in 0..bytes.len() {
                for flip in [1, 0x80, 0xff] {
                    let mut bent = bytes.to_vec();
                    bent[place] ^= flip;
                    let _ = Message::decode_all(bent.into());
                }
            }
        }
    }
}
