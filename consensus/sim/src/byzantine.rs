//! Byzantine replicas.
//!
//! A Byzantine replica, a *liar*, runs the protocol correctly inside and changes what it sends: it
//! equivocates (sends different messages to different peers), stays silent, replays old messages,
//! sends one peer's message to another, or behaves correctly for a while, which is the hardest to
//! tolerate. The transport authenticates senders, so a liar cannot impersonate another replica.
//! Signatures inside messages are the protocol's own. In
//! [`Family::bend`](crate::family::Family::bend), a liar can sign only with its own key.
//!
//! Liars collude: each knows what any of them has received ([`SharedInbox`]), and can send every
//! peer a message that fits it.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};

use synod_core::{AnyMessage, Index, NodeId, Rng};
use synod_replica::{Chunk, Packet};

/// The number of a liar's packets that are kept for replays.
const MEMORY_MAX: usize = 64;

/// A liar's earlier messages.
#[derive(Default)]
pub struct Memory {
    /// A random sample of the true packets, each with its receiver.
    sent: Vec<(NodeId, Packet)>,
}

/// The number of each replica's latest messages that the liars keep.
const HEARD_MAX: usize = 64;

/// The messages that all liars together have received, by sender.
#[derive(Default)]
pub struct SharedInbox {
    by_sender: BTreeMap<NodeId, VecDeque<AnyMessage>>,
}

impl SharedInbox {
    /// Adds a message that a liar has received.
    pub fn hear(&mut self, from: NodeId, message: AnyMessage) {
        let messages = self.by_sender.entry(from).or_default();
        if messages.len() == HEARD_MAX {
            messages.pop_front();
        }
        messages.push_back(message);
    }

    /// Returns the messages from `node`, latest first. `T` must be the protocol's message type.
    pub fn of<T: Any>(&self, node: NodeId) -> impl Iterator<Item = &T> {
        self.by_sender
            .get(&node)
            .into_iter()
            .flat_map(|messages| messages.iter().rev())
            .map(AnyMessage::typed)
    }

    /// Returns the messages from all senders, the latest of each sender first. `T` must be the
    /// protocol's message type.
    pub fn all<T: Any>(&self) -> impl Iterator<Item = &T> {
        self.by_sender.values().flat_map(|messages| messages.iter().rev()).map(AnyMessage::typed)
    }
}

impl Memory {
    /// Returns the packets that a liar sends instead of `packet`, each with its receiver. `bend`
    /// falsifies a message of the protocol.
    pub fn twist(
        &mut self,
        to: NodeId,
        packet: Packet,
        rng: &mut Rng,
        states: States,
        lie_frequency: LieFrequency,
        bend: impl FnOnce(&AnyMessage, &mut Rng) -> Option<AnyMessage>,
    ) -> Vec<(NodeId, Packet)> {
        if self.sent.len() < MEMORY_MAX {
            self.sent.push((to, packet.clone()));
        } else {
            let place = rng.below(MEMORY_MAX as u64) as usize;
            self.sent[place] = (to, packet.clone());
        }
        match Tactic::draw(rng, lie_frequency) {
            Tactic::Silence => Vec::new(),
            Tactic::Replay => vec![(to, self.recall(rng)), (to, packet)],
            Tactic::Substitute => vec![(to, self.recall(rng))],
            Tactic::Falsify => {
                let bent = match &packet {
                    Packet::Protocol(message) => bend(message, rng).map(Packet::Protocol),
                    Packet::Chunk(chunk) if states == States::Bent => {
                        another_state(chunk, rng).map(Packet::Chunk)
                    }
                    _ => None,
                };
                vec![(to, bent.unwrap_or(packet))]
            }
            Tactic::Truth => vec![(to, packet)],
        }
    }

    /// Returns a random remembered packet. The memory must not be empty.
    fn recall(&self, rng: &mut Rng) -> Packet {
        let (_, packet) = &self.sent[rng.below(self.sent.len() as u64) as usize];
        packet.clone()
    }
}

/// What a liar does with one outgoing packet.
enum Tactic {
    /// It sends nothing.
    Silence,
    /// It sends an earlier packet, and then the true one.
    Replay,
    /// It sends only an earlier packet, which may have been meant for another peer.
    Substitute,
    /// It changes the packet's content, if it can.
    Falsify,
    /// It sends the packet unchanged.
    Truth,
}

impl Tactic {
    fn draw(rng: &mut Rng, frequency: LieFrequency) -> Tactic {
        let draw = rng.below(10);
        if frequency == LieFrequency::Always {
            return Tactic::Falsify;
        }
        match draw {
            0 => Tactic::Silence,
            1 => Tactic::Replay,
            2 => Tactic::Substitute,
            3..7 => Tactic::Falsify,
            _ => Tactic::Truth,
        }
    }
}

/// The size of a forged state, if the liar has sent no state yet that it could change.
const STATE_BYTES: usize = 64;

impl Memory {
    /// Forges a snapshot at `at` that the receiver did not ask for, as one chunk with a valid
    /// checksum and `message` attached. The content is a remembered snapshot, or zeros, with one
    /// bit flipped.
    pub(crate) fn false_state(&self, at: Index, message: AnyMessage, rng: &mut Rng) -> Chunk {
        let given = self.sent.iter().rev().find_map(|(_, packet)| match packet {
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
        // The highest bit keeps this ID above those of the liar's real transfers.
        let transfer = rng.next_u64() | 1 << 63;
        let total = data.len() as u64;
        let end = Some((crc32c::crc32c(&data), message));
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

/// Flips a bit of a snapshot, and gives it a matching checksum. Returns `None` unless `chunk` is
/// the whole snapshot, because the checksum covers all chunks.
fn another_state(chunk: &Chunk, rng: &mut Rng) -> Option<Chunk> {
    let (_, message) = chunk.end.as_ref()?;
    if chunk.offset != 0 || chunk.data.is_empty() {
        return None;
    }
    let mut data = chunk.data.to_vec();
    let place = rng.below(data.len() as u64) as usize;
    data[place] ^= 1 << rng.below(8);
    let end = Some((crc32c::crc32c(&data), message.clone()));
    Some(Chunk { data: data.into(), compressed: None, end, ..chunk.clone() })
}

/// The circumstances in which a liar falsifies a message.
pub struct Lie<'a> {
    /// The liar.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// What the liars have received.
    pub heard: &'a SharedInbox,
}
