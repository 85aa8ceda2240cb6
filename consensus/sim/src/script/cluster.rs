//! The cluster of a script: replicas, their disks, and the messages in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;

use bytes::{Bytes, BytesMut};
use synod_core::{
    AnyOptions, AnyRecord, CommandId, Config, Frozen, Index, Lsn, Members, NodeId, ProtocolType,
    ReadId, Recovered, Refusal, SnapshotRef, Time,
};
use synod_replica::{CompactionPolicy, Io, Limits, Packet, Piece, Replica, TransferLimits, World};

use super::lies::Liars;
use super::oracle::{AGREEMENT, FlushOutputs, Oracle, Violation};
use crate::packet::{show_members, show_packet};
use crate::tally::Tally;

/// The cluster of a script.
pub struct Cluster {
    /// The replicas, running or not, by ID.
    pub nodes: BTreeMap<NodeId, ScriptedReplica>,
    /// The packets in flight, oldest first.
    pub flights: VecDeque<Flight>,
    /// Cut links: from, to.
    pub cut: BTreeSet<(NodeId, NodeId)>,
    /// The time, the same for all replicas.
    pub now: Time,
    /// The protocol that the replicas run.
    pub protocol: &'static ProtocolType,
    /// The protocol's options.
    pub options: AnyOptions,
    /// The initial configuration of every replica.
    pub members: Members,
    /// The seed of the replicas' generators.
    pub seed: u64,
    /// The number of delivered log positions between two snapshots; `u64::MAX` means never.
    pub snapshot_every: u64,
    /// How snapshots are sent.
    pub transfer: TransferLimits,
    /// The effects that the runner has not taken yet, as one line of text each.
    pub effects: String,
    /// The replicas that lie.
    pub liars: Liars,
    /// The packets that the last command lost, by their numbers.
    pub lost: Vec<u64>,
    /// The number of packets so far, which is also the number of the latest packet.
    pub sent: u64,
    /// The inputs that replicas got so far: a measure of the work done.
    pub inputs: u64,
    /// The limit of `inputs`, above which `settle`, `run` and `step` fail.
    pub inputs_max: u64,
    /// Checks the safety properties. Only the cluster of a [`Runner`](super::Runner) has an oracle.
    pub(super) oracle: Option<Oracle>,
    /// Whether the script has broken a safety rule: by a mutant, `forge` or `count-copies`.
    pub(super) is_rule_broken: bool,
}

/// A replica with its disk.
pub struct ScriptedReplica {
    /// The replica; `None` while it is down.
    pub replica: Option<Replica<Tally>>,
    /// Its durable state, and pending writes.
    pub disk: Disk,
    /// Whether the replica is paused: it then gets no input, not even the time.
    pub paused: bool,
    /// The number of starts, which gives each start its own seed.
    incarnation: u64,
    /// The number of command IDs assigned so far.
    commands: u64,
    /// The number of read IDs assigned so far.
    reads: u64,
}

/// A disk that completes writes only on command.
#[derive(Default)]
pub struct Disk {
    /// The durable records: those of the last checkpoint, and then all later ones.
    pub records: Vec<AnyRecord>,
    snapshot: Option<SnapshotRef>,
    writes: VecDeque<DiskWrite>,
    /// The received part of a peer's snapshot.
    staging: BytesMut,
    /// Whether the disk is stuck: it then completes no write, even on command.
    pub stuck: bool,
}

/// A write that is not durable yet. An `Lsn` is reported to the replica when its write completes.
enum DiskWrite {
    /// Appends records to the log.
    Records(Vec<AnyRecord>, Lsn),
    /// Replaces the log by a snapshot and these records.
    Checkpoint(SnapshotRef, Vec<AnyRecord>, Lsn),
    /// Saves the replica's own snapshot.
    Save(SnapshotRef),
    /// Saves a piece of a peer's snapshot.
    Stage(Piece),
}

/// A packet in flight.
#[derive(Clone)]
pub struct Flight {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The packet.
    pub packet: Packet,
    /// Its place among all packets of the cluster, from 1.
    pub number: u64,
    /// The end of the packet's delay. Before then, only a command that names its number selects it.
    pub not_before: Time,
    /// For a lie or a forged packet: a description of the true packet.
    pub truth: Option<String>,
}

impl Disk {
    /// The records of pending writes in their order; a crash loses them.
    pub fn pending(&self) -> impl Iterator<Item = &AnyRecord> {
        self.writes.iter().flat_map(|write| match write {
            DiskWrite::Records(records, _) | DiskWrite::Checkpoint(_, records, _) => {
                records.as_slice()
            }
            DiskWrite::Save(_) | DiskWrite::Stage(_) => &[],
        })
    }
}

impl Cluster {
    /// Creates a cluster without replicas; [`Cluster::start`] adds them.
    pub fn new(
        protocol: &'static ProtocolType,
        options: AnyOptions,
        members: Members,
        seed: u64,
        snapshot_every: u64,
    ) -> Self {
        Cluster {
            protocol,
            nodes: BTreeMap::new(),
            flights: VecDeque::new(),
            cut: BTreeSet::new(),
            now: Time::ZERO,
            options,
            members,
            seed,
            snapshot_every,
            transfer: TransferLimits::default(),
            effects: String::new(),
            liars: Liars::new(seed),
            lost: Vec::new(),
            sent: 0,
            inputs: 0,
            inputs_max: u64::MAX,
            oracle: None,
            is_rule_broken: false,
        }
    }

    /// Whether replicas may decide different entries at one position, because the script has broken
    /// a safety rule, or has made more replicas faulty than the protocol tolerates.
    #[must_use]
    pub fn is_agreement_void(&self) -> bool {
        self.is_rule_broken || self.oracle.as_ref().is_some_and(Oracle::is_agreement_void)
    }

    /// Starts a replica with its disk; a new replica has an empty one.
    pub fn start(&mut self, id: NodeId) {
        let node = self.nodes.entry(id).or_insert_with(|| ScriptedReplica {
            replica: None,
            disk: Disk::default(),
            paused: false,
            incarnation: 0,
            commands: 0,
            reads: 0,
        });
        node.incarnation += 1;
        // A replica that joins later belongs to no configuration until the cluster adds it.
        let members =
            if self.members.contains(id) { self.members.clone() } else { Members::default() };
        // Each replica, and each of its starts, gets a different seed.
        let seed = self.seed.wrapping_mul(1_000_003).wrapping_add(id.0 * 1009 + node.incarnation);
        let config = Config { id, members, seed, options: self.options.clone() };
        let found = Recovered {
            records: node.disk.records.clone(),
            snapshot: node.disk.snapshot.clone(),
            ..Default::default()
        };
        let compaction = CompactionPolicy::every(self.snapshot_every);
        let limits = Limits { compaction, transfer: self.transfer, ..Limits::default() };
        let replica =
            Replica::open(self.protocol, &config, limits, found, Tally::default(), || self.now);
        let mut replica =
            replica.expect("a scripted disk gives back the snapshots that it was given");
        replica.open_at_once();
        node.replica = Some(replica);
        if let Some(oracle) = &mut self.oracle {
            oracle.started(id);
        }
        self.flush(id);
    }

    /// Passes an input to a running replica and flushes it; a replica that is down or paused gets
    /// nothing.
    pub fn with(&mut self, id: NodeId, input: impl FnOnce(&mut Replica<Tally>, Time)) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id).filter(|node| !node.paused) else { return };
        let Some(replica) = &mut node.replica else { return };
        self.inputs += 1;
        input(replica, now);
        self.flush(id);
    }

    /// Flushes a replica until it has no more immediate work, which it signals by a deadline of
    /// zero. The oracle sees every flush.
    fn flush(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(replica) = &mut node.replica else { return };
        loop {
            let mut world = ScriptWorld {
                id,
                disk: &mut node.disk,
                flights: &mut self.flights,
                effects: &mut self.effects,
                liars: &mut self.liars,
                sent: &mut self.sent,
                outputs: FlushOutputs::default(),
            };
            replica.flush(self.now, &mut world).expect("a scripted snapshot can be restored");
            if let Some(oracle) = &mut self.oracle {
                oracle.observe(replica, &world.outputs);
            }
            if replica.deadline() != Some(Time::ZERO) {
                break;
            }
        }
    }

    /// A new command ID of this replica; never reused, even after a crash.
    pub fn command_id(&mut self, id: NodeId) -> Option<CommandId> {
        let node = self.nodes.get_mut(&id)?;
        node.commands += 1;
        Some(CommandId { origin: id, number: node.commands })
    }

    /// A new read ID of this replica.
    pub fn read_id(&mut self, id: NodeId) -> Option<ReadId> {
        let node = self.nodes.get_mut(&id)?;
        node.reads += 1;
        Some(ReadId(node.reads))
    }

    /// Completes a replica's pending writes, and returns whether it has completed any. Nothing
    /// completes while the replica is paused or its disk is stuck.
    pub fn sync(&mut self, id: NodeId) -> bool {
        self.complete_writes(id, |_| true)
    }

    /// Completes the pending writes of snapshot files, but not those of the log. A server writes
    /// the two independently.
    pub(super) fn sync_snapshots(&mut self, id: NodeId) {
        self.complete_writes(id, |write| matches!(write, DiskWrite::Save(_) | DiskWrite::Stage(_)));
    }

    /// Completes the selected pending writes in their order; returns whether there were any.
    fn complete_writes(&mut self, id: NodeId, is_selected: fn(&DiskWrite) -> bool) -> bool {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else { return false };
        if node.paused || node.disk.stuck || !node.disk.writes.iter().any(is_selected) {
            return false;
        }
        let Some(replica) = &mut node.replica else { return false };
        let mut durable = None;
        let mut checkpoint = None;
        for write in std::mem::take(&mut node.disk.writes) {
            if !is_selected(&write) {
                node.disk.writes.push_back(write);
                continue;
            }
            match write {
                DiskWrite::Records(records, upto) => {
                    node.disk.records.extend(records);
                    durable = Some(upto);
                }
                DiskWrite::Checkpoint(snapshot, records, upto) => {
                    checkpoint = Some(snapshot.at);
                    node.disk.records = records;
                    node.disk.snapshot = Some(snapshot);
                    durable = Some(upto);
                }
                DiskWrite::Save(snapshot) => {
                    let _ = writeln!(self.effects, "{id:?} saved {snapshot:?}");
                    replica.saved(now, snapshot);
                }
                DiskWrite::Stage(piece) => stage(&mut node.disk, piece, replica, now),
            }
        }
        if let Some(upto) = durable {
            let _ = writeln!(self.effects, "{id:?} synced up to {upto:?}");
            match checkpoint {
                Some(at) => replica.checkpointed(now, at, upto),
                None => replica.durable(now, upto),
            }
        }
        self.flush(id);
        true
    }

    /// Delivers a packet. It is lost if the link is cut or the receiver is down. A paused receiver
    /// ignores it, so the caller must keep such a packet in flight.
    pub fn deliver(&mut self, flight: Flight) {
        let Flight { from, to, packet, number, .. } = flight;
        let is_up = |node: &ScriptedReplica| node.replica.is_some();
        if self.cut.contains(&(from, to)) || !self.nodes.get(&to).is_some_and(is_up) {
            let _ = writeln!(self.effects, "{from:?} -> {to:?} lost {}", show_packet(&packet));
            self.lost.push(number);
            return;
        }
        let _ = writeln!(self.effects, "{from:?} => {to:?} {}", show_packet(&packet));
        self.liars.hear(from, to, &packet);
        self.with(to, |replica, now| replica.receive(now, from, packet));
    }

    /// Stops a replica; memory and pending writes are lost.
    pub fn crash(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.replica = None;
            node.disk.writes.clear();
            node.disk.staging.clear();
        }
    }

    /// Notes that a replica lies or has lost its disk, which the protocol may not tolerate.
    pub(super) fn mark_faulty(&mut self, id: NodeId) {
        if let Some(oracle) = &mut self.oracle {
            oracle.mark_faulty(id);
        }
    }

    /// Checks the safety properties after a command of the script.
    pub(super) fn check(&mut self) -> Result<(), Violation> {
        let Some(oracle) = &mut self.oracle else { return Ok(()) };
        let running: Vec<&Replica<Tally>> =
            self.nodes.values().filter_map(|node| node.replica.as_ref()).collect();
        oracle.check(&running)?;
        // With too many faults nothing is guaranteed, but a script should still show where they
        // split the cluster.
        if oracle.is_agreement_void()
            && let Some(evidence) = self.disagreement()
        {
            return Err(Violation { property: AGREEMENT, evidence });
        }
        Ok(())
    }

    /// The first two running replicas that hold different commands at one position, with the
    /// difference.
    fn disagreement(&self) -> Option<String> {
        // A position holds a batch, so the key includes the command's place in its batch.
        let mut by_index: BTreeMap<(Index, usize), (NodeId, CommandId, Bytes)> = BTreeMap::new();
        for (id, node) in &self.nodes {
            let Some(replica) = &node.replica else { continue };
            let mut previous = Index::ZERO;
            let mut nth = 0;
            for (at, command, payload) in &replica.machine().applied {
                nth = if *at == previous { nth + 1 } else { 0 };
                previous = *at;
                let (first_node, first_command, first_payload) = &*by_index
                    .entry((*at, nth))
                    .or_insert_with(|| (*id, *command, payload.clone()));
                if first_command != command || first_payload != payload {
                    return Some(format!(
                        "{:?} applied {:?} at {at:?} where {id:?} applied {command:?}",
                        first_node, first_command
                    ));
                }
            }
        }
        None
    }
}

/// Writes a piece of a peer's snapshot, and reports the result to the replica. Only the last piece
/// has a checksum, which covers the whole snapshot.
fn stage(disk: &mut Disk, piece: Piece, replica: &mut Replica<Tally>, now: Time) {
    let staging = &mut disk.staging;
    let Piece { from, transfer, at, offset, data, sum, .. } = piece;
    if offset == 0 {
        staging.clear();
    }
    staging.extend_from_slice(&data);
    match sum {
        None => replica.staged(from, transfer, offset + data.len() as u64),
        Some(sum) if crc32c::crc32c(staging) == sum => {
            let snapshot = SnapshotRef::in_memory(at, staging.split().freeze());
            // Snapshot files are named after their position, so this one replaces an earlier one at
            // that position.
            if disk.snapshot.as_ref().is_some_and(|base| base.at == at) {
                disk.snapshot = Some(snapshot.clone());
            }
            replica.installed(now, from, transfer, snapshot);
        }
        Some(_) => replica.stage_failed(from, transfer),
    }
}

/// Receives the effects of one replica's flush. It queues writes and packets, and describes the
/// effects as text.
struct ScriptWorld<'a> {
    id: NodeId,
    disk: &'a mut Disk,
    flights: &'a mut VecDeque<Flight>,
    effects: &'a mut String,
    liars: &'a mut Liars,
    sent: &'a mut u64,
    outputs: FlushOutputs,
}

impl ScriptWorld<'_> {
    fn log_effect(&mut self, what: std::fmt::Arguments<'_>) {
        let _ = writeln!(self.effects, "{:?} {what}", self.id);
    }
}

impl Io<Tally> for ScriptWorld<'_> {
    fn persist(&mut self, records: Vec<AnyRecord>, upto: Lsn) {
        for record in &records {
            self.log_effect(format_args!("records {record:?}"));
        }
        self.disk.writes.push_back(DiskWrite::Records(records, upto));
    }

    fn checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<AnyRecord>, upto: Lsn) {
        self.log_effect(format_args!(
            "checkpoints at {:?} with {} records",
            snapshot.at,
            records.len()
        ));
        self.disk.writes.push_back(DiskWrite::Checkpoint(snapshot.clone(), records, upto));
    }

    fn send(&mut self, to: NodeId, packet: Packet) {
        let from = self.id;
        let (packet, truth) = match self.liars.twist(from, to, &packet) {
            Some((lie, truth)) => (lie, Some(truth)),
            None => (packet, None),
        };
        *self.sent += 1;
        self.flights.push_back(Flight {
            from,
            to,
            packet,
            number: *self.sent,
            not_before: Time::ZERO,
            truth,
        });
    }

    fn note(&mut self, text: String) {
        self.log_effect(format_args!("notes: {text}"));
    }

    fn save(&mut self, at: Index, frozen: Tally) {
        self.log_effect(format_args!("freezes at {at:?}"));
        self.disk
            .writes
            .push_back(DiskWrite::Save(SnapshotRef::in_memory(at, frozen.into_bytes().into())));
    }

    fn stage(&mut self, piece: Piece) {
        self.disk.writes.push_back(DiskWrite::Stage(piece));
    }
}

impl World<Tally> for ScriptWorld<'_> {
    fn io(&mut self) -> &mut impl Io<Tally> {
        self
    }

    fn reply(&mut self, command: &synod_core::Command, reply: u64) {
        self.log_effect(format_args!("replies to {:?}: {reply}", command.id));
    }

    fn refuse(&mut self, id: CommandId, reason: Refusal) {
        self.log_effect(format_args!("refuses {id:?}: {reason:?}"));
    }

    fn readable(&mut self, read: ReadId) {
        self.log_effect(format_args!("serves read {read}"));
        self.outputs.served_reads.push(read);
    }

    fn unreadable(&mut self, read: ReadId, reason: Refusal) {
        self.log_effect(format_args!("refuses read {read}: {reason:?}"));
    }

    fn declined(&mut self, reason: Refusal) {
        self.log_effect(format_args!("declines: {reason:?}"));
    }

    fn members(&mut self, at: Index, members: &Members) {
        self.log_effect(format_args!("members at {at:?}: {}", show_members(members)));
        self.outputs.configurations.insert(at, members.clone());
    }
}
