//! Takes a peer's state past a batch whose data has no copy left.
//!
//! A batch may wait for a damaged value that the peers no longer have: they have applied the batch,
//! and then overwritten and compacted the value. Their state does not need it, so it replaces this
//! replica's state. Nothing is given up before that state has arrived, because a peer may need this
//! replica's data to send it. The log and the vote are not involved: the protocol delivers its
//! entries as usual, and the replica skips those that the snapshot contains.

use synod_core::outline::Base;
use synod_core::{AnyMessage, Delivery, Index, Machine, NodeId, SnapshotRef, Special, Time};

use super::Replica;
use crate::halt::Halt;
use crate::repair::RepairMessage;
use crate::world::{Io, Packet, World};

/// The search for a later state than that of the waiting batch.
#[derive(Default)]
pub(super) struct Bypass {
    /// The number of requests so far, which selects the next peer.
    requests: usize,
    /// The earliest time for the next request.
    ask_at: Time,
    /// A peer's snapshot and its end, until the protocol has delivered all entries up to there.
    snapshot: Option<(SnapshotRef, Base)>,
}

impl Bypass {
    pub(super) fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }
}

/// The position of a delivery that continues the log.
fn position(delivery: &Delivery) -> Option<Index> {
    match delivery {
        Delivery::Batch { at, .. } | Delivery::Members { at, .. } => Some(*at),
        Delivery::Restore(_) | Delivery::Special(_) => None,
    }
}

impl<M: Machine> Replica<M> {
    /// The peers that can be asked for their state.
    pub(super) fn state_sources(&self) -> Vec<NodeId> {
        if self.protocol_type.repair.is_none() {
            return Vec::new();
        }
        self.protocol.status().members.all().filter(|id| *id != self.id).collect()
    }

    fn bypass(&mut self) -> Option<&mut Bypass> {
        self.prefetch.as_mut()?.bypass.as_mut()
    }

    /// Asks the next peer for a snapshot that contains the waiting batch. Only a peer that has
    /// applied the batch sends one.
    pub(super) fn ask_for_bypass<W: World<M>>(&mut self, now: Time, world: &mut W) {
        let peers = self.state_sources();
        let needed = self.applied.next();
        let patience = self.limits.transfer.patience;
        let is_arriving = self.snapshots.is_receiving(now);
        let Some(bypass) = self.bypass() else { return };
        if now < bypass.ask_at || bypass.has_snapshot() || is_arriving {
            return;
        }
        let peer = peers[bypass.requests % peers.len()];
        bypass.requests += 1;
        bypass.ask_at = now + patience;
        world.io().send(peer, Packet::Repair(RepairMessage::FetchSnapshot(needed)));
        world.io().dispatch();
    }

    /// Keeps a peer's snapshot if it contains the waiting batch.
    pub(super) fn offer_bypass(&mut self, message: &AnyMessage, snapshot: &SnapshotRef) {
        let Some(protocol) = self.protocol_type.repair else { return };
        let is_later = snapshot.at > self.applied;
        if let Some(bypass) = self.bypass()
            && is_later
            && let Some(base) = (protocol.installed)(message.clone())
        {
            bypass.snapshot = Some((snapshot.clone(), base));
        }
    }

    /// Ends the wait of a batch that needs damaged data, if a later state is at hand.
    pub(super) fn try_bypass<W: World<M>>(&mut self, world: &mut W) -> Result<(), Halt> {
        let entries = self.backlog.iter().map_while(position);
        let Some((place, last)) = entries.enumerate().last() else { return Ok(()) };
        // The protocol itself has adopted a snapshot, because this replica has fallen behind.
        if let Some(Delivery::Restore(_) | Delivery::Special(Special::Replace(_))) =
            self.backlog.get(place + 1)
        {
            self.skip_deliveries(last, world);
            return Ok(());
        }
        let Some(bypass) = self.bypass() else { return Ok(()) };
        let delivered = bypass.snapshot.take_if(|(snapshot, _)| snapshot.at <= last);
        let Some((snapshot, base)) = delivered else { return Ok(()) };
        // If a failover may lose decisions, the peer's state may belong to another history.
        if self.protocol.may_lose_decisions() && !self.has_in_log(&base) {
            return Ok(());
        }
        let at = snapshot.at;
        self.machine.restore(&snapshot).map_err(|source| Halt::Restore { at, source })?;
        self.skip_deliveries(at, world);
        self.applied = at;
        // The log still stands on the old snapshot, from which a restart would wait here again.
        self.want_snapshot();
        world.io().note(format!("continuing from a peer's state at entry {at}"));
        Ok(())
    }

    /// Drops the deliveries up to `upto`, which a snapshot contains.
    fn skip_deliveries<W: World<M>>(&mut self, upto: Index, world: &mut W) {
        self.prefetch = None;
        let is_contained = |delivery: &Delivery| position(delivery).is_some_and(|at| at <= upto);
        while self.backlog.front().is_some_and(is_contained) {
            match self.backlog.pop_front() {
                Some(Delivery::Batch { batch, .. }) => {
                    for command in batch.iter().filter(|command| command.id.origin == self.id) {
                        world.unknown(command.id);
                    }
                }
                Some(Delivery::Members { at, members }) => world.members(at, &members),
                _ => unreachable!("only these deliveries have a position"),
            }
        }
    }
}
