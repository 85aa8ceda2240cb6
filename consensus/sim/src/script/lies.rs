//! Liars in scripts: replicas whose messages are changed on their way out, as in the simulator.

use std::collections::{BTreeSet, VecDeque};

use synod_core::{NodeId, Rng};
use synod_replica::Packet;

use crate::byzantine::{Lie, SharedInbox};
use crate::packet::show_packet;

/// Returns the false message that a liar sends instead of this one, if there is one.
pub type Falsifier<M> = fn(&M, Lie<'_, M>, &mut Rng) -> Option<M>;

/// Returns the message that the command `forge` puts in the place of this one, if there is one.
pub(super) type Forger<M> = fn(&M) -> Option<M>;

/// The liars of a cluster, and what they know.
pub struct Liars<M> {
    /// The replicas that lie at present.
    pub nodes: BTreeSet<NodeId>,
    /// How they lie; `None` for protocols that tolerate no liars.
    pub bend: Option<Falsifier<M>>,
    /// The latest lies.
    pub told: VecDeque<ToldLie>,
    /// How the command `forge` changes a message in flight.
    pub(super) forge: Forger<M>,
    heard: SharedInbox<M>,
    rng: Rng,
}

/// The lies that are remembered.
const TOLD_MAX: usize = 30;

/// A lie: who told whom what.
#[derive(Clone, Debug)]
pub struct ToldLie {
    /// The liar.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// What it said.
    pub said: String,
    /// What it should have said.
    pub truth: String,
}

impl<M: Clone + std::fmt::Debug> Liars<M> {
    pub(super) fn new(seed: u64) -> Self {
        let (nodes, heard) = (BTreeSet::new(), SharedInbox::default());
        Liars {
            nodes,
            bend: None,
            forge: |_| None,
            told: VecDeque::new(),
            heard,
            rng: Rng::new(seed),
        }
    }

    /// Remembers a message if a liar receives it.
    pub(super) fn hear(&mut self, from: NodeId, to: NodeId, packet: &Packet<M>) {
        if let (Packet::Protocol(message), true) = (packet, self.nodes.contains(&to)) {
            self.heard.hear(from, message.clone());
        }
    }

    /// The false packet that goes out instead, with the true one in words.
    pub(super) fn twist(
        &mut self,
        from: NodeId,
        to: NodeId,
        packet: &Packet<M>,
    ) -> Option<(Packet<M>, String)> {
        let Packet::Protocol(message) = packet else { return None };
        let bend = self.bend.filter(|_| self.nodes.contains(&from))?;
        // Telling some the truth and others a lie is what confuses them.
        if self.rng.chance(0.5) {
            return None;
        }
        let lie = bend(message, Lie { from, to, heard: &self.heard }, &mut self.rng)
            .map(Packet::Protocol);
        // What a liar hears of itself it can tell others in another place.
        self.heard.hear(from, message.clone());
        let (lie, truth) = (lie?, show_packet(packet));
        let said = show_packet(&lie);
        if said == truth {
            return None;
        }
        if self.told.len() == TOLD_MAX {
            self.told.pop_front();
        }
        self.told.push_back(ToldLie { from, to, said, truth: truth.clone() });
        Some((lie, truth))
    }
}
