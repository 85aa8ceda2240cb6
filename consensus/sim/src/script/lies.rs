//! Byzantine replicas, or *liars*, in scripts. A liar runs the protocol correctly, and some of its
//! messages are falsified on their way out.

use std::collections::{BTreeSet, VecDeque};

use synod_core::{NodeId, Rng};
use synod_replica::Packet;

use crate::any_family::AnyFamily;
use crate::byzantine::{Lie, SharedInbox};
use crate::packet::show_packet;

/// The liars of a cluster, and what they know.
pub struct Liars {
    /// The replicas that lie at present.
    pub nodes: BTreeSet<NodeId>,
    /// Describes the protocol's lies and forgeries. Without it, a script has neither.
    pub(super) family: Option<&'static dyn AnyFamily>,
    /// The latest lies.
    pub told: VecDeque<ToldLie>,

    heard: SharedInbox,
    rng: Rng,
}

/// The number of latest lies that `Liars::told` keeps.
const TOLD_MAX: usize = 30;

/// A falsified message, for display.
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

impl Liars {
    pub(super) fn new(seed: u64) -> Self {
        Liars {
            nodes: BTreeSet::new(),
            family: None,
            told: VecDeque::new(),
            heard: SharedInbox::default(),
            rng: Rng::new(seed),
        }
    }

    /// Returns whether the protocol tolerates liars at all. It asks for four replicas, the fewest
    /// with which PBFT tolerates one.
    pub fn are_possible(&self) -> bool {
        self.family.is_some_and(|family| family.protocol().properties.liars_max(4) > 0)
    }

    /// Remembers a message if a liar receives it.
    pub(super) fn hear(&mut self, from: NodeId, to: NodeId, packet: &Packet) {
        if let Packet::Protocol(message) = packet
            && self.nodes.contains(&to)
        {
            self.heard.hear(from, message.clone());
        }
    }

    /// Returns a false packet to send instead of `packet`, and a description of the true one.
    /// Returns `None` if the sender tells the truth.
    pub(super) fn twist(
        &mut self,
        from: NodeId,
        to: NodeId,
        packet: &Packet,
    ) -> Option<(Packet, String)> {
        let Packet::Protocol(message) = packet else { return None };
        if !self.nodes.contains(&from) {
            return None;
        }
        let family = self.family?;
        // A liar equivocates: some peers get the truth, and others a lie.
        if self.rng.chance(0.5) {
            return None;
        }
        let lie = family
            .bend(message, Lie { from, to, heard: &self.heard }, &mut self.rng)
            .map(Packet::Protocol);
        // The liar's own true message is material for later lies.
        self.heard.hear(from, message.clone());
        let lie = lie?;
        let truth = show_packet(packet);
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
