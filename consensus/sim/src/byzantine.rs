//! Byzantine replicas.
//!
//! A Byzantine replica, a *liar*, runs the protocol correctly inside and changes what it sends: it
//! equivocates (sends different messages to different peers), stays silent, replays old messages,
//! sends one peer's message to another, or behaves correctly for a while, which is the hardest to
//! tolerate. The transport authenticates senders, so a liar cannot impersonate another replica.
//! Signatures inside messages are the protocol's own, and
//! [`Family::bend`](crate::family::Family::bend) forges them badly.
//!
//! Liars collude: each knows what any of them has received ([`SharedInbox`]), and can send every
//! peer a message that fits it.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};

use synod_core::{AnyMessage, Index, NodeId, Rng};
use synod_replica::{Chunk, Packet};

/// The number of a liar's messages that are kept for replays.
const MEMORY_MAX: usize = 64;

/// A liar's earlier messages.
pub struct Memory {
    said: Vec<(NodeId, Packet)>,
}

/// The number of each replica's latest messages that the liars keep.
const HEARD_MAX: usize = 64;

/// The messages that all liars together have received, by sender.
pub struct SharedInbox {
    by: BTreeMap<NodeId, VecDeque<AnyMessage>>,
}

impl Default for SharedInbox {
    fn default() -> Self {
        SharedInbox { by: BTreeMap::new() }
    }
}

impl SharedInbox {
    /// Adds a message that a liar has received.
    pub fn hear(&mut self, from: NodeId, message: AnyMessage) {
        let messages = self.by.entry(from).or_default();
        if messages.len() == HEARD_MAX {
            messages.pop_front();
        }
        messages.push_back(message);
    }

    /// The messages of this replica, latest first.
    pub fn of<T: Any>(&self, node: NodeId) -> impl Iterator<Item = &T> {
        self.by
            .get(&node)
            .into_iter()
            .flat_map(|messages| messages.iter().rev())
            .map(AnyMessage::typed)
    }

    /// The messages of all replicas, the latest of each first.
    pub fn all<T: Any>(&self) -> impl Iterator<Item = &T> {
        self.by.values().flat_map(|messages| messages.iter().rev()).map(AnyMessage::typed)
    }
}

impl Default for Memory {
    fn default() -> Self {
        Memory { said: Vec::new() }
    }
}

impl Memory {
    /// What a liar sends instead of `packet`.
    pub fn twist(
        &mut self,
        to: NodeId,
        packet: Packet,
        rng: &mut Rng,
        states: States,
        lie_frequency: LieFrequency,
        bend: impl FnOnce(&AnyMessage, &mut Rng) -> Option<AnyMessage>,
    ) -> Vec<(NodeId, Packet)> {
        if self.said.len() < MEMORY_MAX {
            self.said.push((to, packet.clone()));
        } else {
            let place = rng.below(MEMORY_MAX as u64) as usize;
            self.said[place] = (to, packet.clone());
        }
        let draw = rng.below(10);
        let draw = if lie_frequency == LieFrequency::Always { 3 } else { draw };
        match draw {
            0 => Vec::new(),
            1 => {
                // An old message again, and the true one.
                let (_, old) = self.said[rng.below(self.said.len() as u64) as usize].clone();
                vec![(to, old), (to, packet)]
            }
            2 => {
                // Another replica's message.
                let (_, other) = self.said[rng.below(self.said.len() as u64) as usize].clone();
                vec![(to, other)]
            }
            3..7 => {
                let bent = match &packet {
                    Packet::Protocol(message) => bend(message, rng).map(Packet::Protocol),
                    Packet::Chunk(chunk) if states == States::Bent => {
                        another_state(chunk, rng).map(Packet::Chunk)
                    }
                    _ => None,
                };
                vec![(to, bent.unwrap_or(packet))]
            }
            _ => vec![(to, packet)],
        }
    }
}

/// The size of a forged state, if the liar has sent no state yet that it could change.
const STATE_BYTES: usize = 64;

impl Memory {
    /// A forged snapshot that the receiver did not ask for, with a valid checksum and `message`
    /// attached.
    pub(crate) fn false_state(&self, at: Index, message: AnyMessage, rng: &mut Rng) -> Chunk {
        let given = self.said.iter().rev().find_map(|(_, packet)| match packet {
            Packet::Chunk(chunk) if chunk.offset == 0 && chunk.end.is_some() => {
                Some(chunk.data.to_vec())
            }
            _ => None,
        });
        let mut data = given.unwrap_or_else(|| vec![0; STATE_BYTES]);
        if !data.is_empty() {
            let place = rng.below(data.len() as u64) as usize;
            data[place] ^= 1 << rng.below(8);
        }
        // Above all IDs of its real transfers.
        let transfer = rng.next_u64() | 1 << 63;
        let (total, end) = (data.len() as u64, Some((crc32c::crc32c(&data), message)));
        Chunk { transfer, at, total, offset: 0, data: data.into(), compressed: None, end }
    }
}

/// How often a liar changes a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LieFrequency {
    /// Now and then.
    Sometimes,
    /// Every time and for every receiver: the message is part of an attack that needs all of its
    /// parts.
    Always,
}

/// What a liar sends when a peer needs its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum States {
    /// Its true snapshot: the protocol cannot detect a false one.
    True,
    /// Sometimes a false one: the protocol claims to detect it.
    Bent,
}

/// A false snapshot with a valid checksum; `None` if it has several chunks.
fn another_state(chunk: &Chunk, rng: &mut Rng) -> Option<Chunk> {
    let (_, message) =
        chunk.end.as_ref().filter(|_| chunk.offset == 0 && !chunk.data.is_empty())?;
    let mut data = chunk.data.to_vec();
    let place = rng.below(data.len() as u64) as usize;
    data[place] ^= 1 << rng.below(8);
    let end = Some((crc32c::crc32c(&data), message.clone()));
    Some(Chunk { data: data.into(), compressed: None, end, ..chunk.clone() })
}

/// A message that a liar may change.
pub struct Lie<'a> {
    /// The liar.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// What the liars have received.
    pub heard: &'a SharedInbox,
}
