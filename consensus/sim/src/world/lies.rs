//! What Byzantine replicas send: the changed packets of [`crate::byzantine`], in place of the true
//! ones.

use synod_core::{NodeId, Rng};
use synod_node::Envelope;
use synod_replica::Packet;

use super::World;
use crate::byzantine::{Lie, LieFrequency};
use crate::subject::Subject;

impl<S: Subject> World<S> {
    /// Sends what the Byzantine replica `from` makes of `packet`: nothing, the true packet, a
    /// falsified one or a replay. A forged snapshot that `to` has not asked for may follow.
    pub(super) fn send_lies(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        let memory = self.memories.entry(from).or_default();
        let heard = &self.heard_by_liars;
        let (lie_frequency, unasked) = match &packet {
            Packet::Protocol(message) => {
                let lie = Lie { from, to, heard };
                (
                    self.plan.family.lie_frequency(message),
                    self.plan.family.unasked_state(message, lie, &mut self.byzantine_rng),
                )
            }
            _ => (LieFrequency::Sometimes, None),
        };
        let bend = |message: &_, rng: &mut Rng| {
            self.plan.family.bend(message, Lie { from, to, heard }, rng)
        };
        let rng = &mut self.byzantine_rng;
        let unasked = unasked.map(|(at, message)| memory.false_state(at, message, rng));
        let lies = memory.twist(to, packet, rng, self.plan.family.states(), lie_frequency, bend);
        for (to, packet) in lies.into_iter().chain(unasked.map(|chunk| (to, Packet::Chunk(chunk))))
        {
            self.post(from, to, Envelope::Packet(packet));
        }
    }
}
