//! One replica: a protocol and a machine, and the order in which effects leave.
//!
//! Inputs only change memory. Their effects gather in the protocol's *lanes*, one queue for each
//! kind, until [`Replica::flush`] passes them to the world. So many inputs share one disk write.

mod applying;
mod bypass;
mod limits;
mod pair;
mod prefetch;
mod repairing;
mod snapshots;
mod special;

use std::collections::VecDeque;
use std::sync::Arc;

use synod_core::{
    Answer, AnyMessage, AnyOptions, AnyProtocol, AnyRecord, Awaiting, Batch, Change, Command,
    Config, Delivery, Hint, Index, Input, Lsn, Machine, NodeId, Properties, ProtocolType, ReadId,
    Recovered, Refusal, Role, SendCondition, SnapshotRef, Special, Status, Time, batch_bytes,
    mutant,
};

pub use self::limits::Limits;
use self::prefetch::Prefetch;
use self::repairing::RepairState;
use self::snapshots::Snapshots;
use crate::halt::Halt;
use crate::mutants::Mutant;
use crate::opening::{self, Opener, Opening};
use crate::reads::Reads;
use crate::undo_log::UndoLog;
use crate::unsynced::Unsynced;
use crate::world::{Io, Packet, World};

/// How much of [`Limits::applies_max`] a batch uses: its commands or its KiB, whichever is more.
fn work_in(batch: &Batch) -> usize {
    batch.len().max(batch_bytes(batch) >> 10).max(1)
}

/// A replica: a protocol, a state machine and the effects in between.
///
/// Invariant: deliveries are applied in order and without gaps: `applied` grows by one, jumps to a
/// restored snapshot, or goes back by a rewind, never below what is settled.
pub struct Replica<M: Machine> {
    id: NodeId,
    config: Config<AnyOptions>,
    protocol_type: &'static ProtocolType,
    /// The running protocol, with the effects that it has not passed on yet.
    protocol: Box<dyn AnyProtocol>,
    machine: M,
    limits: Limits,

    /// Messages whose records are not durable yet.
    awaiting: Awaiting<(NodeId, AnyMessage)>,
    /// The last record that the disk has reported as durable.
    durable: Lsn,
    unsynced: Unsynced,
    /// Commands that the next flush proposes.
    pending: Vec<Command>,
    /// Commands to propose only while this replica leads.
    pending_as_leader: Vec<Command>,
    reads: Reads,
    /// Deliveries that the machine has not applied yet, oldest first.
    backlog: VecDeque<Delivery>,
    /// The disk read that the first delivery of the backlog waits for.
    prefetch: Option<Prefetch>,
    /// The position of the last delivery that the machine has applied.
    applied: Index,
    /// Decides when clients may be served after a start.
    opener: Opener,
    /// True until the first flush.
    is_new: bool,
    /// The earlier states of the machine, for a rewind; `None` if the protocol never rewinds.
    undo_log: Option<UndoLog<M::Frozen>>,
    snapshots: Snapshots,
    /// The state at the protocol's last [`Special::Freeze`], while another snapshot is being written.
    requested_snapshot: Option<(Index, M::Frozen)>,
    /// Whether the log has restarted above an adopted snapshot that the machine has not restored
    /// yet. Until it has, the machine's state belongs to no log.
    is_behind: bool,
    /// Set until damaged files are repaired.
    repairing: Option<Box<RepairState>>,
    /// Whether proposals, reads and timeouts wait.
    is_paused: bool,
    /// After a repair, the protocol delivers again what the machine has applied up to here.
    repeats_upto: Index,
    /// Whether [`Replica::begin_repair`] has asked for a snapshot. It asks once, because the disk
    /// may be full.
    has_tried_snapshot_for_repair: bool,
    /// See [`Replica::take_accepted_loss`].
    accepted_loss: Option<Index>,
    /// See [`Replica::set_may_lack_commits`].
    may_lack_commits: bool,
}

impl<M: Machine> Replica<M> {
    /// Opens a replica with the state from its disk. The machine is restored from the snapshot
    /// first, which may take long; `clock` is read after that.
    ///
    /// # Errors
    /// If the machine cannot read the snapshot, and no peer can replace it.
    pub fn open(
        protocol_type: &'static ProtocolType,
        config: &Config<AnyOptions>,
        limits: Limits,
        mut found: Recovered<AnyRecord>,
        mut machine: M,
        clock: impl FnOnce() -> Time,
    ) -> Result<Self, Halt> {
        let repairing = repairing::restore(protocol_type, config, &mut found, &mut machine)?;
        let snapshot = found.snapshot.clone();
        let protocol = match &repairing {
            None => protocol_type.open(config, found, clock()),
            Some(repairing) => {
                let mut idle = protocol_type.idle(config, clock());
                idle.note(format!(
                    "{}; this member is repaired from its peers before it takes part",
                    repairing.report
                ));
                idle
            }
        };
        let applied = snapshot.as_ref().map_or(Index::ZERO, |snapshot| snapshot.at);
        // Only a protocol that may undo deliveries reports a settled position.
        let undo_log = protocol.settled().map(|_| UndoLog::new(applied, machine.freeze()));
        Ok(Replica {
            id: config.id,
            config: config.clone(),
            is_paused: false,
            repeats_upto: Index::ZERO,
            has_tried_snapshot_for_repair: false,
            accepted_loss: None,
            may_lack_commits: false,
            protocol_type,
            protocol,
            machine,
            limits,
            awaiting: Awaiting::default(),
            durable: Lsn::ZERO,
            unsynced: Unsynced::default(),
            pending: Vec::new(),
            pending_as_leader: Vec::new(),
            reads: Reads::default(),
            backlog: VecDeque::new(),
            prefetch: None,
            applied,
            undo_log,
            opener: Opener::new(),
            is_new: true,
            // The seed differs between incarnations, and so do the IDs of transfers.
            snapshots: Snapshots::new(&limits, snapshot, config.seed),
            requested_snapshot: None,
            is_behind: false,
            repairing,
        })
    }

    /// Serves clients from the start, without a read barrier: for scripted runs, which have no
    /// clients.
    pub fn open_at_once(&mut self) {
        self.opener = Opener::opened();
    }

    /// Holds back proposals, reads and the protocol's timeouts. What was delivered is still
    /// applied.
    pub fn pause(&mut self) {
        self.is_paused = true;
    }

    /// Ends a [pause](Replica::pause).
    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Whether the machine has applied all that the last flush delivered.
    pub fn has_applied_all(&self) -> bool {
        self.backlog.is_empty() && !self.is_behind
    }

    /// Queues a client's command for the next flush.
    ///
    /// # Errors
    /// [`Refusal::Busy`] if too many are waiting; nothing was queued.
    pub fn submit(&mut self, command: Command) -> Result<(), Refusal> {
        if self.pending.len() >= self.limits.pending_max {
            return Err(Refusal::Busy);
        }
        self.pending.push(command);
        Ok(())
    }

    /// Queues a command that must only be ordered while this replica leads: see
    /// [`synod_core::Protocol::propose_as_leader`]. The next flush refuses it if the replica no
    /// longer leads.
    ///
    /// # Errors
    /// [`Refusal::Busy`] if too many are waiting; nothing was queued.
    pub fn submit_as_leader(&mut self, command: Command) -> Result<(), Refusal> {
        if self.pending_as_leader.len() >= self.limits.pending_max {
            return Err(Refusal::Busy);
        }
        self.pending_as_leader.push(command);
        Ok(())
    }

    /// Starts a linearizable read, which [`World::readable`] or [`World::unreadable`] answers. All
    /// reads before a flush share one read barrier. `ReadId(0)` is reserved for the replica itself.
    pub fn read(&mut self, read: ReadId) {
        self.reads.ask(read);
    }

    /// Processes a packet from a peer; the transport has authenticated `from`.
    pub fn receive(&mut self, now: Time, from: NodeId, packet: Packet) {
        match packet {
            // Protocols tolerate loss, and send again what matters.
            Packet::Protocol(_) if self.is_saturated() => {}
            Packet::Protocol(message) => self.step(now, Input::Message { from, message }),
            Packet::Repair(message) => self.on_repair_message(now, from, message),
            packet => self.on_snapshot_packet(now, from, packet),
        }
    }

    /// Reports that every record up to `upto` is on disk.
    pub fn durable(&mut self, now: Time, upto: Lsn) {
        assert!(upto <= self.protocol.written(), "the disk cannot be ahead of what was written");
        if upto > self.durable {
            self.durable = upto;
            self.unsynced.release(upto);
            self.step(now, Input::Durable(upto));
        }
    }

    /// Changes the configuration. [`World::declined`] reports a change that was refused before it
    /// began.
    pub fn reconfigure(&mut self, now: Time, changes: Vec<Change>) {
        self.step(now, Input::Reconfigure(changes));
    }

    /// Transfers leadership to `to`. [`World::declined`] reports a transfer that was refused.
    pub fn transfer_leadership(&mut self, now: Time, to: NodeId) {
        self.step(now, Input::Transfer(to));
    }

    /// Passes a hint of the failure detector to the protocol.
    pub fn hint(&mut self, now: Time, hint: Hint) {
        self.step(now, Input::Hint(hint));
    }

    /// Tells the protocol that its deadline has passed. Harmless if early.
    pub fn tick(&mut self, now: Time) {
        if !self.is_paused && self.protocol.deadline().is_some_and(|deadline| deadline <= now) {
            self.step(now, Input::Timeout);
        }
    }

    /// When [`Replica::tick`] and [`Replica::flush`] are due at the latest. `Time::ZERO` means at
    /// once.
    pub fn deadline(&self) -> Option<Time> {
        let has_pending = !self.pending.is_empty() || !self.pending_as_leader.is_empty();
        let can_propose = has_pending && !self.is_paused;
        // A backlog that waits for a snapshot or a disk read is not due: the caller would spin.
        let can_apply =
            !self.backlog.is_empty() && !self.is_merge_waiting() && self.prefetch.is_none();
        if can_apply || can_propose {
            return Some(Time::ZERO);
        }
        if let Some(repairing) = &self.repairing {
            return [repairing.round_at, self.snapshots.deadline()].into_iter().flatten().min();
        }
        let read_at = self.prefetch.as_ref().and_then(Prefetch::deadline);
        if self.is_paused {
            return [self.snapshots.deadline(), read_at].into_iter().flatten().min();
        }
        [self.protocol.deadline(), self.snapshots.deadline(), self.opener.deadline(), read_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether a message or a decision waits for the disk. If so, call [`Replica::durable`] without
    /// delay; otherwise it may wait until the next input.
    pub fn awaits_disk(&self) -> bool {
        !self.awaiting.is_empty() || self.protocol.awaits_disk() || self.is_saturated()
    }

    /// Whether so much waits for the disk that the replica accepts nothing new.
    pub fn is_saturated(&self) -> bool {
        // The peers can decide without this member. If its disk hangs, its queue would grow until
        // memory runs out.
        let is_queue_full = self.unsynced.bytes() > self.limits.unsynced_bytes_max;
        mutant!(QueuesForTheDisk => let is_queue_full = false);
        let room = self.limits.unsynced_bytes_max.saturating_sub(self.unsynced.bytes());
        is_queue_full
            || self.unsynced.is_overflowing
            || self.machine.is_saturated()
            || self.prefetch.as_ref().is_some_and(|prefetch| prefetch.is_saturated(room))
    }

    /// Counts memory that stays in use until everything written so far is durable.
    fn hold(&mut self, bytes: usize) {
        if self.protocol.written() > self.durable {
            self.unsynced.add(self.protocol.written(), bytes);
        }
    }

    /// Whether clients may be served. Once open, a replica stays open.
    pub fn opening(&self) -> Opening {
        self.opener.state()
    }

    /// Whether the next delivery is a merge that must wait: another snapshot is being written, or a
    /// peer's snapshot with the same position is arriving.
    fn is_merge_waiting(&self) -> bool {
        match self.backlog.front() {
            Some(Delivery::Special(Special::Merge { at, .. })) => {
                self.snapshots.writing.is_some() || self.is_arriving(*at)
            }
            _ => false,
        }
    }

    /// Sends all effects that have gathered, as one group.
    ///
    /// # Errors
    /// If a snapshot cannot be restored, a command is unknown, or the machine cannot read its own
    /// state. The replica is then unusable.
    pub fn flush<W: World<M>>(&mut self, now: Time, world: &mut W) -> Result<(), Halt> {
        if !self.is_paused {
            self.propose_pending(now);
            self.request_read_barrier(now);
        }
        if self.repairing.is_some() {
            self.flush_repair(now, world)?;
            self.drain_lanes(now, world);
            return Ok(());
        }
        self.protocol.flush(now);
        // Records and messages leave first, so that disk and peers work while the machine applies.
        self.drain_lanes(now, world);

        let applied_before = self.applied;
        self.apply_backlog(now, world)?;
        // A restart treats the noted position as decided, so it is not noted if a rewind may
        // follow.
        if self.applied > applied_before && self.undo_log.is_none() {
            let depends_on = self.protocol.written().max(self.snapshots.adopted_by);
            world.io().applied(self.applied, depends_on);
        }
        self.serve_reads(world);
        if self.has_applied_all() {
            self.opener.caught_up();
        }
        self.consider_snapshot(now, world);
        Ok(())
    }

    /// Asks the protocol for one read barrier, which all reads since the last request share.
    fn request_read_barrier(&mut self, now: Time) {
        if self.repairing.is_none() {
            let is_opener_due = self.opener.asks(now);
            if is_opener_due {
                self.reads.ask(opening::BARRIER);
            }
        }
        if let Some(barrier) = self.reads.next_barrier() {
            self.step(now, Input::Read(barrier));
        }
    }

    /// Serves the reads whose barrier the machine has reached. A read that was served earlier could
    /// miss an acknowledged write.
    fn serve_reads<W: World<M>>(&mut self, world: &mut W) {
        let applied = self.applied;
        mutant!(ReadsBeforeApplied => let applied = Index(u64::MAX));
        for read in self.reads.readable(applied) {
            match read {
                opening::BARRIER => self.opener.confirmed(),
                read => world.readable(read),
            }
        }
    }

    /// The last delivery that was applied.
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// This replica's ID.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The state machine, to change what is not replicated (a watcher, a counter). Changing
    /// replicated state through it makes the replicas diverge.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// The protocol, for tests and oracles.
    pub fn protocol(&self) -> &dyn AnyProtocol {
        &*self.protocol
    }

    /// The protocol, for a script that breaks one of its rules on purpose.
    #[doc(hidden)]
    pub fn protocol_mut(&mut self) -> &mut dyn AnyProtocol {
        &mut *self.protocol
    }

    /// The type of the protocol, which decodes its messages.
    pub fn protocol_type(&self) -> &'static ProtocolType {
        self.protocol_type
    }

    /// The constants of the protocol.
    pub fn properties(&self) -> &'static Properties {
        &self.protocol_type.properties
    }

    /// The protocol's status, for operators.
    pub fn status(&self) -> Status {
        self.protocol.status()
    }

    /// The newest saved snapshot.
    pub fn snapshot(&self) -> Option<&SnapshotRef> {
        self.snapshots.newest.as_ref()
    }

    /// The last record written and the last one durable, in this incarnation.
    pub fn log_marks(&self) -> (Lsn, Lsn) {
        (self.protocol.written(), self.durable)
    }

    /// Passes an input to the protocol, unless a repair is in progress: a replica that may have
    /// forgotten its promises must not vote or acknowledge.
    fn step(&mut self, now: Time, input: Input<AnyMessage>) {
        match self.repairing {
            None => self.protocol.step(now, input),
            Some(_) => self.step_in_repair(now, input),
        }
    }

    /// Proposes the queued commands, or refuses them all if the replica is saturated.
    fn propose_pending(&mut self, now: Time) {
        let mut pending = std::mem::take(&mut self.pending);
        if self.is_saturated() {
            pending.append(&mut self.pending_as_leader);
            if !pending.is_empty() {
                self.protocol
                    .answer(Answer::Refused { batch: pending.into(), reason: Refusal::Busy });
            }
            return;
        }
        self.in_batches(pending, |replica, batch| replica.step(now, Input::Propose(batch)));
        if self.pending_as_leader.is_empty() {
            return;
        }
        let pending = std::mem::take(&mut self.pending_as_leader);
        let Status { role, leader, .. } = self.protocol.status();
        if matches!(role, Role::Leader | Role::Primary) {
            self.in_batches(pending, |replica, batch| {
                replica.protocol.propose_as_leader(now, batch);
            });
        } else {
            self.protocol.answer(Answer::Refused {
                batch: pending.into(),
                reason: Refusal::NotLeader { leader },
            });
        }
    }

    /// Proposes the commands in order, in as few batches as the limits allow.
    fn in_batches(&mut self, commands: Vec<Command>, mut propose: impl FnMut(&mut Self, Batch)) {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for command in commands {
            let length = command.payload.len();
            let full = batch.len() >= self.limits.batch_commands_max
                || bytes + length > self.limits.batch_bytes_max;
            // A command above the size limit gets a batch of its own.
            if full && !batch.is_empty() {
                propose(self, Arc::from(std::mem::take(&mut batch)));
                bytes = 0;
            }
            bytes += length;
            batch.push(command);
        }
        if !batch.is_empty() {
            propose(self, Arc::from(batch));
        }
    }

    /// Passes the protocol's effects on: records to the disk, messages to the network, deliveries
    /// to the backlog and answers to the clients.
    fn drain_lanes<W: World<M>>(&mut self, now: Time, world: &mut W) {
        self.hold(self.protocol.pending_records() * Unsynced::RECORD_BYTES);
        // Records go first, because `send_when_durable` waits for the records that the disk has
        // been given.
        self.write_records(world);
        let mut failed_transfers = self.send_messages(now, world);
        // A transfer that fails at once has shown a lagging peer too.
        self.retain_for_peers(now);
        failed_transfers.extend(self.advance_transfers(now, world));
        world.io().dispatch();

        self.retain_for_peers(now);
        for peer in failed_transfers {
            self.step(now, Input::TransferFailed(peer));
        }
        self.collect_results(now, world);
    }

    /// Sends each message as soon as its condition holds. Returns the peers that should have got a
    /// snapshot, but cannot because this replica has none.
    fn send_messages<W: World<M>>(&mut self, now: Time, world: &mut W) -> Vec<NodeId> {
        let mut undeliverable = Vec::new();
        self.protocol.drain_messages(&mut |outbound| {
            let to = outbound.to;
            let message = outbound.message;
            debug_assert_ne!(to, self.id, "a replica does not talk to itself");
            match outbound.condition {
                SendCondition::Early => world.io().send(to, Packet::Protocol(message)),
                SendCondition::LowPriority => {
                    world.io().send_low_priority(to, Packet::Protocol(message))
                }
                SendCondition::Durable(mark) => {
                    // The message is a promise, such as a vote. If it left before its record is
                    // durable, the replica could crash, forget the vote, and vote again.
                    let is_durable = mark <= self.durable;
                    mutant!(PromisesEarly => let is_durable = true);
                    if is_durable {
                        world.io().send(to, Packet::Protocol(message));
                    } else if let Err(message) = world.io().send_when_durable(to, message) {
                        // The world cannot hold the message back, so the replica does.
                        self.awaiting.push(mark, (to, message));
                    }
                }
                SendCondition::Snapshot => {
                    let has_snapshot = self.snapshots.send(now, to, message, &self.machine);
                    if !has_snapshot {
                        undeliverable.push(to);
                    }
                }
            }
        });
        while let Some((to, message)) = self.awaiting.pop(self.durable) {
            world.io().send(to, Packet::Protocol(message));
        }
        undeliverable
    }

    /// Writes the received pieces of snapshots, and sends the packets of transfers and repairs.
    /// Returns the peers whose transfers have failed.
    fn advance_transfers<W: World<M>>(&mut self, now: Time, world: &mut W) -> Vec<NodeId> {
        for piece in self.snapshots.pieces.drain(..) {
            self.snapshots.unstaged += 1;
            world.io().stage(piece);
        }
        for (to, packet) in self.snapshots.packets.drain(..) {
            world.io().send(to, packet);
        }
        let mut has_met_damage = false;
        let failed = self.snapshots.transfers.pump(now, |effect| {
            has_met_damage |= effect.is_damage();
            effect.pass_to(world.io());
        });
        if has_met_damage {
            self.snapshots.note_damage();
        }
        for (peer, outcome) in self.snapshots.transfers.outcomes.drain(..) {
            if outcome.is_ok() {
                self.snapshots.damaged_transfers = 0;
            }
            if let Some(tuning) = self.machine.tuning() {
                tuning.snapshot_sent(peer, outcome);
            }
        }
        failed
    }

    /// Drains the lanes whose effects stay on this member: deliveries, notes and answers.
    fn collect_results<W: World<M>>(&mut self, now: Time, world: &mut W) {
        let lanes = self.protocol.lanes();
        if let Some(prefetch) = &mut self.prefetch {
            prefetch.count(lanes.deliveries);
        }
        self.backlog.extend(lanes.deliveries.drain(..));
        self.snapshots.is_wanted |= std::mem::take(lanes.snapshot_wanted);
        for note in lanes.notes.drain(..) {
            world.io().note(note);
        }
        for answer in lanes.answers.drain(..) {
            match answer {
                Answer::Read { read, at } => self.reads.confirmed(read, at),
                Answer::ReadRefused { read, reason } => {
                    for read in self.reads.refused(read) {
                        refuse_read(&mut self.opener, now, read, reason.clone(), world);
                    }
                }
                Answer::ReadsRevoked => {
                    for read in self.reads.take_confirmed() {
                        refuse_read(&mut self.opener, now, read, Refusal::LeaderChanged, world);
                    }
                }
                Answer::Refused { batch, reason } => {
                    // A client waits only at the replica where it submitted its command.
                    for command in batch.iter().filter(|command| command.id.origin == self.id) {
                        world.refuse(command.id, reason.clone());
                    }
                }
                Answer::Unknown { batch } => {
                    for command in batch.iter().filter(|command| command.id.origin == self.id) {
                        world.unknown(command.id);
                    }
                }
                Answer::Declined { reason } => world.declined(reason),
            }
        }
    }
}

/// Reports a refused read barrier to a client's read, or to the opener.
fn refuse_read<M: Machine, W: World<M>>(
    opener: &mut Opener,
    now: Time,
    read: ReadId,
    reason: Refusal,
    world: &mut W,
) {
    match read {
        opening::BARRIER => opener.refused(now, &reason),
        read => world.unreadable(read, reason),
    }
}

/// Prints the replica's ID and its applied position.
impl<M: Machine> std::fmt::Debug for Replica<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica")
            .field("id", &self.id)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}
