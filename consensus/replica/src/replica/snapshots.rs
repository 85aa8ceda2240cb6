//! The snapshots of a replica: when to take one, which one the log stands on, and transfers to and
//! from peers.
//!
//! A *snapshot* is the machine's state at one position. A *checkpoint* is the set of records that
//! rebuilds the protocol above that position. Once the checkpoint is durable, the log *stands on*
//! the snapshot: a restart needs that file, and no earlier record.
//!
//! 1. `consider_snapshot` finds a snapshot due, and `save` has it written in the background.
//! 2. `saved` reports the durable snapshot to the protocol.
//! 3. `write_records` passes the checkpoint to the disk.
//! 4. `checkpointed` learns that a crash can no longer lead back to an earlier snapshot.
//!
//! A peer's snapshot arrives through `on_snapshot_packet` and `installed`. If the protocol adopts
//! it, steps 3 and 4 follow.

use std::sync::{Arc, Weak};
use std::time::Duration;

use synod_core::repair::LogNeed;
use synod_core::{
    AnyMessage, AnyRecord, Delivery, Index, Input, Lsn, Machine, NodeId, Properties,
    SnapshotPlaces, SnapshotRef, SnapshotSource, Special, Time, mutant,
};

use super::{Limits, Replica};
use crate::bases::Bases;
use crate::compaction::Growth;
use crate::incoming::{ChunkAction, Incoming};
use crate::mutants::Mutant;
use crate::retention::LaggingPeers;
use crate::transfer::{Transfers, WINDOW_CHUNKS};
use crate::world::{Chunk, Io, Packet, Piece, TransferId, World};

/// The delay before a failed snapshot is tried again: short enough to use freed disk space soon,
/// long enough not to burden a full disk.
const SAVE_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// A checkpoint that was begun when its snapshot was taken, before that snapshot was saved.
struct EarlyCheckpoint {
    /// The position of the snapshot.
    at: Index,
    records: Vec<AnyRecord>,
}

/// The state of a replica's snapshots.
pub(super) struct Snapshots {
    pub(super) growth: Growth,
    /// The newest saved snapshot.
    pub(super) newest: Option<SnapshotRef>,
    /// The snapshots that the log may refer to after a crash; not always the newest.
    bases: Bases,
    /// The snapshot that is being written.
    pub(super) writing: Option<Index>,
    /// The last snapshot that was taken of the machine's own state, and not of a merged one.
    frozen: Option<Index>,
    /// Whether a transfer has found a snapshot damaged.
    is_damaged: bool,
    /// Whether that snapshot is still the newest one.
    is_newest_damaged: bool,
    /// The transfers that have met damage since one has last succeeded.
    pub(super) damaged_transfers: u32,
    /// The last write failed, and the next attempt is not scheduled yet.
    write_failed: bool,
    /// When a snapshot that could not be written is tried again.
    write_again_at: Option<Time>,
    /// Whether a snapshot was requested, regardless of the compaction policy.
    pub(super) is_wanted: bool,
    /// Whether the next flush must write the checkpoint above `newest`.
    checkpoint_due: bool,
    /// Once this record is durable, so is the checkpoint of the last snapshot from a peer.
    pub(super) adopted_by: Lsn,
    /// The checkpoint that waits for its snapshot to be saved.
    ahead: Option<EarlyCheckpoint>,
    pub(super) transfers: Transfers,
    lagging_peers: LaggingPeers,
    incoming: Incoming,
    /// The snapshots that peers have sent, and own ones that were refused, by position, until a
    /// checkpoint deletes their files. A dead reference shows that nothing uses the snapshot, for
    /// example because the protocol has ignored it.
    received: Vec<(Index, Weak<dyn SnapshotSource>)>,
    /// The number of pieces that the disk has been given and has not finished.
    pub(super) unstaged: usize,
    /// Packets of transfers and repairs that leave with the next flush.
    pub(super) packets: Vec<(NodeId, Packet)>,
    /// Pieces of a peer's snapshot that go to the disk with the next flush.
    pub(super) pieces: Vec<Piece>,
}

impl Snapshots {
    /// Creates the state of a replica that has `found` this snapshot on its disk. `first_transfer`
    /// must differ between starts, so that a late answer matches no new transfer.
    pub(super) fn new(
        limits: &Limits,
        found: Option<SnapshotRef>,
        first_transfer: TransferId,
    ) -> Snapshots {
        let mut growth = Growth::new(limits.compaction);
        if let Some(snapshot) = &found {
            growth.restart(snapshot.at);
            growth.measured(snapshot.bytes);
        }
        Snapshots {
            growth,
            bases: Bases::new(found.as_ref().map(|snapshot| snapshot.at)),
            newest: found,
            writing: None,
            frozen: None,
            is_damaged: false,
            is_newest_damaged: false,
            damaged_transfers: 0,
            write_failed: false,
            write_again_at: None,
            is_wanted: false,
            checkpoint_due: false,
            adopted_by: Lsn::ZERO,
            ahead: None,
            transfers: Transfers::new(limits.transfer, first_transfer),
            lagging_peers: LaggingPeers::new(limits.transfer),
            incoming: Incoming::new(limits.transfer.patience),
            received: Vec::new(),
            unstaged: 0,
            packets: Vec::new(),
            pieces: Vec::new(),
        }
    }

    /// Sends the newest snapshot to a peer, unless one is on its way; false if there is none.
    pub(super) fn send(
        &mut self,
        now: Time,
        to: NodeId,
        message: AnyMessage,
        machine: &impl Machine,
    ) -> bool {
        let Some(newest) = &self.newest else { return false };
        self.transfers.start(now, to, newest, || machine.for_peer_job(newest), message);
        true
    }

    /// Makes a peer's snapshot the newest one. The caller writes its checkpoint.
    pub(super) fn stand_on(&mut self, snapshot: SnapshotRef) {
        self.bases.begun(snapshot.at);
        self.growth.restart(snapshot.at);
        self.is_newest_damaged = false;
        self.set_newest(snapshot);
    }

    fn set_newest(&mut self, snapshot: SnapshotRef) {
        self.growth.measured(snapshot.bytes);
        // The checkpoint above this snapshot deletes the earlier files.
        self.received.retain(|(at, _)| *at > snapshot.at);
        self.newest = Some(snapshot);
    }

    /// A transfer could not read its snapshot, or a file that the snapshot names.
    pub(super) fn note_damage(&mut self) {
        self.is_damaged = true;
        self.is_newest_damaged = true;
        self.damaged_transfers = self.damaged_transfers.saturating_add(1);
    }

    /// Whether a peer is sending a snapshot, or the disk is still storing it.
    pub(super) fn is_receiving(&self, now: Time) -> bool {
        self.unstaged > 0 || self.incoming.is_alive(now)
    }

    /// Whether no snapshot is being written, and none waits for its checkpoint to be passed to the
    /// disk.
    pub(super) fn is_idle(&self) -> bool {
        self.writing.is_none() && !self.checkpoint_due
    }

    /// A repair writes the log again, so a snapshot that has failed is not tried again.
    pub(super) fn forget_retry(&mut self) {
        self.write_failed = false;
        self.write_again_at = None;
        self.ahead = None;
    }

    /// Deletes the ignored snapshots, which may take the room that the next one needs.
    fn discard_ignored<M: Machine>(&mut self, protocol: &Properties, io: &mut impl Io<M>) {
        let is_writing = self.writing.is_some() || self.unstaged > 0;
        if is_writing || !protocol.has_one_order {
            return;
        }
        let in_use: Vec<_> = self
            .received
            .iter()
            .filter(|(_, source)| source.strong_count() > 0)
            .map(|(at, _)| *at)
            .collect();
        for (at, _) in self.received.extract_if(.., |(at, _)| !in_use.contains(at)) {
            let newest = self.newest.as_ref().map(|newest| newest.at);
            mutant!(KeepsLateSnapshot => if Some(at) < newest { continue });
            if newest != Some(at) && !self.bases.contains(at) {
                io.discard(at);
            }
        }
    }

    /// When the next retry is due.
    pub(super) fn deadline(&self) -> Option<Time> {
        [self.transfers.deadline(), self.write_again_at].into_iter().flatten().min()
    }
}

impl<M: Machine> Replica<M> {
    /// Processes a packet of a snapshot transfer.
    pub(super) fn on_snapshot_packet(&mut self, now: Time, from: NodeId, packet: Packet) {
        match packet {
            Packet::Chunk(chunk) if self.is_position_reserved(chunk.at) => {
                self.snapshots.packets.push((from, Packet::Rejected { transfer: chunk.transfer }));
            }
            // The disk is two windows behind. The chunk is dropped to bound memory, and the answer
            // shows the sender that it should keep trying.
            Packet::Chunk(Chunk { transfer, .. })
                if self.snapshots.unstaged as u64 >= 2 * WINDOW_CHUNKS =>
            {
                if let Some(upto) = self.snapshots.incoming.given(from, transfer) {
                    self.snapshots.packets.push((from, Packet::Held { transfer, upto }));
                }
            }
            Packet::Chunk(chunk) => {
                let transfer = chunk.transfer;
                let is_leader = || {
                    self.protocol_type.properties.peers_are_honest
                        && self.protocol.status().leader == Some(from)
                };
                match self.snapshots.incoming.on_chunk(now, from, chunk, is_leader) {
                    ChunkAction::Stage(piece) => self.snapshots.pieces.push(piece),
                    ChunkAction::Tell { upto } => {
                        self.snapshots.packets.push((from, Packet::Held { transfer, upto }))
                    }
                    ChunkAction::Ignored => {}
                }
            }
            Packet::Held { transfer, upto } => {
                self.snapshots.transfers.on_held(now, from, transfer, upto)
            }
            Packet::Arrived { transfer } => {
                self.snapshots.transfers.on_arrived(now, from, transfer)
            }
            Packet::Rejected { transfer } => {
                self.snapshots.transfers.on_rejected(now, from, transfer)
            }
            Packet::Protocol(_) | Packet::Repair(_) => {}
        }
    }

    /// Sets how much room the machine's own files have: see [`Replica::is_saturated`].
    pub fn set_room(&mut self, room: synod_core::space::Room) {
        self.unsynced.is_overflowing = room == synod_core::space::Room::Overflowing;
    }

    /// Notes that every other member has the entries up to `through`, so that the protocol can drop
    /// those that are applied from memory.
    pub fn set_replicated(&mut self, through: Index) {
        self.protocol.set_replicated(through.min(self.applied()));
    }

    /// Tells the protocol which entries the receivers of snapshots still need.
    pub(super) fn retain_for_peers(&mut self, now: Time) {
        let Snapshots { transfers, lagging_peers, .. } = &mut self.snapshots;
        mutant!(DropsLogBehindTransfer => return);
        if lagging_peers.is_empty() && transfers.in_progress().next().is_none() {
            return;
        }
        let retention =
            lagging_peers.update(now, transfers.in_progress(), || self.protocol.status());
        self.protocol.retain(retention);
    }

    /// Whether the log stands, or may stand after a crash, on a snapshot at this position that may
    /// hold another state. Files are named after their position, so a peer's snapshot would replace
    /// it.
    fn is_position_reserved(&self, at: Index) -> bool {
        let peers_are_honest = self.properties().peers_are_honest;
        mutant!(LiarReplacesSnapshot => let peers_are_honest = true);
        // With one order and honest peers, all snapshots at one position hold the same state.
        if self.properties().has_one_order && peers_are_honest {
            return false;
        }
        let own = self.snapshots.newest.as_ref().map(|snapshot| snapshot.at);
        // A snapshot that the protocol adopted in this turn becomes the newest one with the next
        // flush.
        let taken_over = self.protocol.deliveries().iter().any(|delivery| match delivery {
            Delivery::Special(Special::Adopt(snapshot))
            | Delivery::Restore(snapshot)
            | Delivery::Special(Special::Replace(snapshot)) => snapshot.at == at,
            _ => false,
        });
        let is_needed_after_crash = self.snapshots.bases.contains(at);
        mutant!(PeerReplacesOlderSnapshot => let is_needed_after_crash = false);
        own == Some(at) || self.snapshots.writing == Some(at) || is_needed_after_crash || taken_over
    }

    /// Reserves this position for the snapshot that the log will stand on. If peers may lie, an
    /// incoming snapshot with the same position is aborted. The disk already has its earlier pieces
    /// and processes them first, so it cannot replace the new file.
    fn reserve_position(&mut self, at: Index) {
        if self.properties().peers_are_honest {
            return;
        }
        mutant!(LiarReplacesSnapshot => return);
        if let Some((from, transfer)) = self.snapshots.incoming.abandon_at(at) {
            self.snapshots.pieces.retain(|piece| piece.at != at);
            self.snapshots.packets.push((from, Packet::Rejected { transfer }));
        }
    }

    /// Whether a peer's snapshot at this position is being received under a protocol without a
    /// total order, where it may hold another state than this replica's snapshot there.
    pub(super) fn is_arriving(&self, at: Index) -> bool {
        !self.properties().has_one_order && self.snapshots.incoming.position() == Some(at)
    }

    /// The checkpoint requested by [`Io::checkpoint`] is durable: the log now stands on the
    /// snapshot at `at`, and every record up to `upto` is durable.
    pub fn checkpointed(&mut self, now: Time, at: Index, upto: Lsn) {
        self.snapshots.bases.finished(at);
        self.durable(now, upto);
    }

    /// The snapshot requested by [`Io::save`] is durable.
    pub fn saved(&mut self, now: Time, snapshot: SnapshotRef) {
        self.snapshots.writing = None;
        self.snapshots.write_again_at = None;
        self.snapshots.is_newest_damaged = false;
        if let Some(newest) = &mut self.snapshots.newest
            && newest.at >= snapshot.at
        {
            // A damaged snapshot was saved again, or a peer's snapshot was installed meanwhile.
            if newest.at == snapshot.at {
                *newest = snapshot;
            }
            return;
        }
        if self.snapshots.frozen == Some(snapshot.at)
            && self.machine.tuning().is_some_and(|tuning| tuning.refers_to_damage(snapshot.at))
        {
            // The checkpoint would drop the log, which may hold an intact copy of the damaged data.
            self.save_failed();
            // On a full volume, this snapshot's file would take the room of the next one.
            self.snapshots.received.push((snapshot.at, Arc::downgrade(&snapshot.source)));
            return;
        }
        self.snapshots.set_newest(snapshot.clone());
        self.snapshots.checkpoint_due = true;
        if let Some(tuning) = self.machine.tuning() {
            let obsolete_upto = tuning.obsolete_log();
            if obsolete_upto <= snapshot.at {
                self.protocol.forget_log(obsolete_upto);
            }
        }
        self.step(now, Input::Snapshot(snapshot));
    }

    /// The snapshot could not be written, for example because the disk is full. The log keeps
    /// growing, and the write is retried after `SAVE_AGAIN_AFTER`. The retry must not wait until a
    /// snapshot is due again: the protocol's memory may be full, and it refuses proposals until
    /// there is a snapshot. A protocol that chooses the positions itself gets no retry.
    pub fn save_failed(&mut self) {
        self.snapshots.writing = None;
        self.snapshots.write_failed = true;
    }

    /// Reports that the first `upto` bytes of a peer's snapshot are written.
    pub fn staged(&mut self, from: NodeId, transfer: TransferId, upto: u64) {
        self.on_repair_piece(from);
        self.snapshots.unstaged = self.snapshots.unstaged.saturating_sub(1);
        self.snapshots.packets.push((from, Packet::Held { transfer, upto }));
    }

    /// A peer's snapshot is complete, verified and saved under its own name.
    pub fn installed(
        &mut self,
        now: Time,
        from: NodeId,
        transfer: TransferId,
        snapshot: SnapshotRef,
    ) {
        self.snapshots.unstaged = self.snapshots.unstaged.saturating_sub(1);
        self.snapshots.packets.push((from, Packet::Arrived { transfer }));
        self.snapshots.received.retain(|(at, old)| *at != snapshot.at || old.strong_count() > 0);
        self.snapshots.received.push((snapshot.at, Arc::downgrade(&snapshot.source)));
        if let Some(message) = self.snapshots.incoming.finish(from, transfer) {
            self.offer_bypass(&message, &snapshot);
            self.step(now, Input::Installed { from, message, snapshot });
        }
    }

    /// A peer's snapshot could not be written, or its checksum does not match.
    pub fn stage_failed(&mut self, from: NodeId, transfer: TransferId) {
        self.snapshots.unstaged = self.snapshots.unstaged.saturating_sub(1);
        self.snapshots.incoming.abandon(from, transfer);
        self.snapshots.packets.push((from, Packet::Rejected { transfer }));
    }

    /// Passes the records to the disk, either as they are or as the checkpoint above a new
    /// snapshot.
    pub(super) fn write_records<W: World<M>>(&mut self, world: &mut W) {
        if let Some(snapshot) = self.newly_adopted_snapshot() {
            self.reserve_position(snapshot.at);
            self.snapshots.stand_on(snapshot);
            self.snapshots.checkpoint_due = true;
            // The snapshot must not be noted as applied before its checkpoint is durable. A
            // checkpoint has no number of its own, so if it covers no new record, only the next
            // record proves that.
            let awaits_next = self.protocol.pending_records() == 0;
            mutant!(NotesSnapshotEarly => let awaits_next = false);
            self.snapshots.adopted_by = Lsn(self.protocol.written().0 + u64::from(awaits_next));
        }
        if self.snapshots.checkpoint_due
            && let Some(snapshot) = self.snapshots.newest.clone()
        {
            self.snapshots.checkpoint_due = false;
            self.write_checkpoint(&snapshot, world);
        } else {
            self.append_records(world);
        }
    }

    /// The last snapshot that the protocol has delivered in this turn, if it needs a checkpoint.
    fn newly_adopted_snapshot(&self) -> Option<SnapshotRef> {
        let newest = self.snapshots.newest.as_ref().map(|snapshot| snapshot.at);
        for delivery in self.protocol.deliveries().iter().rev() {
            match delivery {
                Delivery::Restore(snapshot) | Delivery::Special(Special::Adopt(snapshot)) => {
                    // An adopted snapshot has its checkpoint already; restoring it needs no other.
                    if !self.properties().has_one_order && newest == Some(snapshot.at) {
                        return None;
                    }
                    return Some(snapshot.clone());
                }
                Delivery::Special(Special::Replace(snapshot)) => return Some(snapshot.clone()),
                _ => {}
            }
        }
        None
    }

    /// Appends the protocol's new records to the log.
    fn append_records<W: World<M>>(&mut self, world: &mut W) {
        if self.protocol.pending_records() > 0 {
            let upto = self.protocol.written();
            world.io().persist(self.protocol.take_records(), upto);
        }
    }

    /// Restarts the log above `snapshot`.
    fn write_checkpoint<W: World<M>>(&mut self, snapshot: &SnapshotRef, world: &mut W) {
        self.snapshots.bases.begun(snapshot.at);
        match self.snapshots.ahead.take() {
            Some(early) if early.at == snapshot.at => {
                // An early checkpoint does not cover the records that were written after it began.
                self.append_records(world);
                world.io().finish_checkpoint(snapshot, early.records);
            }
            _ => {
                let upto = self.protocol.written();
                // The checkpoint covers records that have not reached the log yet.
                drop(self.protocol.take_records());
                let mut records = self.protocol.checkpoint();
                mutant!(CheckpointForgets => records.pop());
                world.io().checkpoint(snapshot, records, upto);
            }
        }
    }

    /// Takes a snapshot as soon as the state is newer than the last one.
    pub fn want_snapshot(&mut self) {
        self.snapshots.is_wanted = true;
    }

    /// Whether a snapshot could not be sent since the last call, because its file is damaged.
    pub fn take_snapshot_damage(&mut self) -> bool {
        std::mem::take(&mut self.snapshots.is_damaged)
    }

    /// The number of transfers that have met damage since one has last succeeded.
    pub fn damaged_transfers(&self) -> u32 {
        self.snapshots.damaged_transfers
    }

    /// Starts a snapshot if one is due or wanted, and none is being written.
    pub(super) fn consider_snapshot<W: World<M>>(&mut self, now: Time, world: &mut W) {
        if self.properties().snapshots == SnapshotPlaces::AsDelivered {
            self.save_requested_snapshot(now, world);
            return;
        }
        let has_failed = std::mem::take(&mut self.snapshots.write_failed);
        let is_retry_due = self.snapshots.write_again_at.is_some_and(|due| due <= now);
        if has_failed || is_retry_due {
            self.snapshots.discard_ignored(self.properties(), world.io());
            // This schedules the next attempt, in case no snapshot can be started below.
            self.snapshots.write_again_at = Some(now + SAVE_AGAIN_AFTER);
        }

        let Some(at) = self.next_snapshot_position() else { return };
        // The two snapshots would have the same file name, but possibly different states.
        if self.is_arriving(at) {
            return;
        }
        if self.snapshots.newest.as_ref().is_some_and(|newest| newest.at >= at) {
            self.snapshots.write_again_at = None;
            self.save_damaged_snapshot_again(world);
            return;
        }
        if self.snapshots.writing.is_some() || at == Index::ZERO {
            return;
        }
        // While a restore is queued or waits for the disk, the machine is behind the log. A
        // snapshot of its old state could replace the file of the adopted one.
        let awaits_restore = self.is_behind;
        mutant!(SnapshotReplacesAdopted => let awaits_restore = false);
        if awaits_restore || !self.backlog.is_empty() {
            return;
        }

        let is_wanted = std::mem::take(&mut self.snapshots.is_wanted);
        let frees_space = self.machine.tuning().is_some_and(|tuning| tuning.wants_snapshot());
        let is_needed = is_wanted || is_retry_due || frees_space;
        if !is_needed && !self.snapshots.growth.is_due(at) {
            return;
        }
        self.snapshots.write_again_at = None;

        // A snapshot drops the log, from which the machine may have to repair a damaged value.
        let log_need = self.machine.tuning().map_or(LogNeed::None, |tuning| tuning.log_need());
        let must_keep_log = match log_need {
            LogNeed::None => false,
            LogNeed::Precaution => !is_needed && self.snapshots.growth.may_hold_log(),
            LogNeed::LastCopy => true,
        };
        if must_keep_log {
            self.snapshots.is_wanted = is_needed;
            return;
        }
        let frozen = match &mut self.undo_log {
            None => self.machine.freeze(),
            Some(undo_log) => undo_log.forget_before(at),
        };
        self.save(at, frozen, now, world);
    }

    /// Replaces a damaged snapshot by one at the same position. A later position may need a quorum,
    /// and the quorum may need the peer that waits for this snapshot.
    fn save_damaged_snapshot_again<W: World<M>>(&mut self, world: &mut W) {
        if !self.snapshots.is_newest_damaged || self.protocol_type.repair.is_none() {
            return;
        }
        let at = self.applied;
        let is_at_snapshot = self.snapshot().is_some_and(|snapshot| snapshot.at == at);
        let has_its_state = self.has_applied_all() && is_at_snapshot;
        let log_need = self.machine.tuning().map_or(LogNeed::None, |tuning| tuning.log_need());
        if has_its_state && self.snapshots.is_idle() && log_need != LogNeed::LastCopy {
            self.snapshots.is_newest_damaged = false;
            self.snapshots.writing = Some(at);
            world.io().save(at, self.machine.freeze());
        }
    }

    /// Starts the snapshot that the protocol has requested last, once no other is being written.
    ///
    /// A busy replica may skip a request, but never the last one. Otherwise the replicas of an idle
    /// cluster could keep snapshots of different positions, and none of them could prove its own to
    /// a peer that lags.
    pub(super) fn save_requested_snapshot<W: World<M>>(&mut self, now: Time, world: &mut W) {
        if self.snapshots.writing.is_some() {
            mutant!(SkipsLastSnapshot => self.requested_snapshot = None);
            return;
        }
        let Some((at, frozen)) = self.requested_snapshot.take() else { return };
        // A peer's newer snapshot may have been adopted meanwhile.
        if self.snapshots.newest.as_ref().is_none_or(|newest| newest.at < at) {
            self.save(at, frozen, now, world);
        }
    }

    /// The position at which a snapshot can be taken now. A snapshot holds no delivery that may be
    /// undone, so a protocol that rewinds gets the newest settled view.
    fn next_snapshot_position(&self) -> Option<Index> {
        let Some(undo_log) = &self.undo_log else { return Some(self.applied) };
        let settled = self.protocol.settled()?;
        let (at, _) = undo_log.view(settled)?;
        Some(*at)
    }

    /// Writes `frozen`, the state after the delivery at `at`, in the background.
    fn save<W: World<M>>(&mut self, at: Index, frozen: M::Frozen, now: Time, world: &mut W) {
        self.reserve_position(at);
        self.snapshots.writing = Some(at);
        self.snapshots.frozen = Some(at);
        self.snapshots.growth.restart(at);
        mutant!(SnapshotBehindItself => let at = if at.0 > 1 { at.previous() } else { at });
        self.step(now, Input::Freezing(at));
        self.snapshots.ahead = None;
        // If the checkpoint begins now, the records that arrive while the snapshot is saved need
        // not be written a second time.
        if let Some(mut records) = self.protocol.checkpoint_ahead() {
            let has_begun = world.io().begin_checkpoint();
            if has_begun {
                self.protocol.checkpoint_begun();
                mutant!(CheckpointForgets => records.pop());
                self.snapshots.ahead = Some(EarlyCheckpoint { at, records });
            }
        }
        world.io().save(at, frozen);
    }
}
