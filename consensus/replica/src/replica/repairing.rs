//! Connects a replica to a [repair](crate::repair). It runs its own repair, during which the
//! protocol gets no input, and it answers the requests of damaged peers.

use std::sync::Arc;

use synod_core::outline::{Base, Entry, Fact, Outline};
use synod_core::repair::{Condition, Rules, Salvage, is_damage};
use synod_core::{
    Answer, AnyMessage, AnyOptions, AnyRecord, AnyRepairable, Config, Index, Input, Machine,
    NodeId, ProtocolType, Recovered, Refusal, SnapshotRef, Time,
};

use super::Replica;
use crate::halt::Halt;
use crate::repair::{Electorate, Inventory, Repair, RepairMessage, SalvagedState, copies};
use crate::world::{Io, Packet, World};

/// Rounds of a repair in one [`TransferLimits::patience`](crate::TransferLimits::patience).
const ROUNDS_IN_PATIENCE: u32 = 4;
/// A repair is reported as blocked after this many rounds without progress.
const ROUNDS_BEFORE_REPORT: u64 = 8;
/// The report is repeated after this many rounds, or sooner if the obstacle changes.
const ROUNDS_BETWEEN_REPORTS: u64 = 240;

/// A repair without progress for so many rounds may end in a replacement. A peer that only restarts
/// is back by then.
const ROUNDS_BEFORE_REPLACEMENT: u64 = 60;

/// The state of a replica while it is repaired.
pub(super) struct RepairState {
    repair: Repair,
    /// The snapshot whose state the machine has.
    restored: Option<SnapshotRef>,
    /// The peers that the node knows, from `Replica::set_repair_peers`.
    peers: Vec<NodeId>,
    /// When the next round begins; `None` while the repaired log is being written.
    pub(super) round_at: Option<Time>,
    /// The last report to the operator: the damage at first, and later what the repair waits for.
    pub(super) report: String,
}

/// Adds records to an outline, and returns their entries.
fn replay(protocol: &AnyRepairable, outline: &mut Outline, records: &[AnyRecord]) -> Vec<Entry> {
    let mut entries = Vec::new();
    for record in records {
        let fact = (protocol.fact)(record, &outline.promises);
        outline.apply(protocol.rules.layout, &fact);
        if let Fact::Entry(entry) = fact {
            entries.push(entry);
        }
    }
    entries
}

/// Restores the machine from the snapshot. If anything is damaged, moves the records into a repair.
pub(super) fn restore(
    protocol_type: &ProtocolType,
    config: &Config<AnyOptions>,
    found: &mut Recovered<AnyRecord>,
    machine: &mut impl Machine,
) -> Result<Option<Box<RepairState>>, Halt> {
    let mut condition = std::mem::take(&mut found.condition);
    let state_min = found.snapshot.as_ref().map_or(Index::ZERO, |snapshot| snapshot.at);
    if let Some(Err(source)) = found.snapshot.as_ref().map(|snapshot| machine.restore(snapshot)) {
        condition = match condition {
            Condition::Intact if is_damage(&source) => {
                let cause = source.to_string();
                // The text after the first "; " is advice for a member that cannot be repaired.
                Condition::Damaged(Salvage::of_state(
                    cause.split("; ").next().unwrap_or_default().to_owned(),
                ))
            }
            Condition::Damaged(_) if is_damage(&source) => condition,
            _ => return Err(Halt::Restore { at: state_min, source }),
        };
        found.snapshot = None;
    }
    let Condition::Damaged(Salvage { cause, mut outline, is_complete, others }) = condition else {
        return Ok(None);
    };
    let protocol =
        protocol_type.repair.expect("only a protocol that can be repaired is given damaged files");
    let mut entries = replay(&protocol, &mut outline, &std::mem::take(&mut found.records));
    for record in &others {
        if let Fact::Entry(entry) = (protocol.fact)(record, &outline.promises) {
            entries.push(entry);
        }
    }
    let snapshot = found.snapshot.clone();
    let applied = found.applied;
    let salvaged = SalvagedState { outline, is_complete, entries, snapshot, state_min, applied };
    Ok(Some(RepairState::new(config, protocol.rules, salvaged, cause)))
}

impl RepairState {
    /// Whether the repair still collects from peers, and has not begun to write the repaired log.
    fn is_collecting(&self) -> bool {
        self.round_at.is_some()
    }

    fn new<O>(
        config: &Config<O>,
        rules: Rules,
        salvaged: SalvagedState,
        cause: String,
    ) -> Box<RepairState> {
        let salt = synod_core::Rng::new(config.seed).next_u64();
        Box::new(RepairState {
            restored: salvaged.snapshot.clone(),
            repair: Repair::new(
                config.id,
                rules,
                &Arc::new(config.members.clone()),
                salt,
                salvaged,
            ),
            peers: Vec::new(),
            round_at: Some(Time::ZERO),
            report: cause,
        })
    }
}

impl<M: Machine> Replica<M> {
    /// While this replica is repaired: its damage, or what the repair waits for.
    pub fn repair_status(&self) -> Option<&str> {
        self.repairing.as_ref().map(|repairing| repairing.report.as_str())
    }

    /// What a repair has long been waiting for, if the other members can continue without this
    /// one's files.
    pub fn avoidable_obstacle(&self) -> Option<String> {
        let repairing = self.repairing.as_ref()?;
        let repair = &repairing.repair;
        let is_stalled =
            repairing.is_collecting() && repair.rounds_stalled() >= ROUNDS_BEFORE_REPLACEMENT;
        if is_stalled && repair.is_dispensable() { Some(repair.obstacle()) } else { None }
    }

    /// Begins the repair of files that are intact, but an older copy: the log is treated as if it
    /// had lost its end. The protocol must be repairable. Call this on a [paused](Replica::pause)
    /// replica after each flush, until it returns true: work in progress ends first.
    pub fn begin_repair(&mut self, now: Time, cause: &str) -> bool {
        assert!(
            self.is_paused,
            "the protocol takes no part from the moment that the loss is known"
        );
        let protocol =
            self.protocol_type.repair.expect("only a protocol that can be repaired is asked to");
        if let Some(repairing) = &mut self.repairing {
            repairing.repair.distrust_end();
            return repairing.is_collecting();
        }
        let is_idle = self.protocol.written() == self.durable
            && self.protocol.deliveries().is_empty()
            && self.snapshots.is_idle();
        if !is_idle || !self.has_applied_all() {
            return false;
        }
        let RepairSource { inventory: Inventory { outline, .. }, entries, mut snapshot } =
            self.repair_source(&protocol, self.id);
        // The log in memory may begin after the last snapshot. A new snapshot closes that gap.
        // Without it the repair needs a peer's snapshot, and no peer has one if this member has the
        // newest of several older copies.
        let snapshot_end = snapshot.as_ref().map_or(Index::ZERO, |(_, base)| base.at);
        let has_gap = snapshot_end < outline.base.at && !self.protocol.may_lose_decisions();
        if has_gap && !self.has_tried_snapshot_for_repair {
            self.has_tried_snapshot_for_repair = true;
            self.want_snapshot();
            return false;
        }
        self.has_tried_snapshot_for_repair = false;
        // The peers agree with what this replica has applied. A later entry may differ from their
        // entry with the same index and term, so it is set aside.
        let (entries, unapplied) = entries.into_iter().partition(|entry| entry.at <= self.applied);
        let needs_state = outline.base.at > Index::ZERO || self.protocol.may_lose_decisions();
        // If a failover may lose decisions, the own snapshot may belong to a lost history.
        if self.protocol.may_lose_decisions() {
            snapshot = None;
        }
        let salvaged = SalvagedState {
            outline,
            is_complete: false,
            entries,
            snapshot: snapshot.map(|(snapshot, _)| snapshot),
            state_min: if needs_state { self.applied } else { Index::ZERO },
            applied: self.applied,
        };
        // Answers to an earlier repair must match no round of this one.
        self.config.seed = self.config.seed.wrapping_add(1);
        let mut repairing =
            RepairState::new(&self.config, protocol.rules, salvaged, cause.to_owned());
        repairing.repair.mark_as_older_copy(unapplied);
        self.repairing = Some(repairing);
        self.protocol.reset(&self.config, now);
        self.snapshots.forget_retry();
        self.opener.ask_again();
        self.protocol
            .note(format!("{cause}; this member is repaired from its peers before it takes part"));
        true
    }

    /// Returns the last index of the newest copy, once, if the last repair has accepted the loss of
    /// later entries.
    pub fn take_accepted_loss(&mut self) -> Option<Index> {
        self.accepted_loss.take()
    }

    /// Names the peers that a repair can ask: a damaged log may not know the present members.
    pub fn set_repair_peers(&mut self, peers: impl Iterator<Item = NodeId>) {
        if let Some(repairing) = &mut self.repairing {
            repairing.peers = peers.collect();
        }
    }

    /// Handles an input while the protocol is suspended: refuses requests, and drops messages.
    pub(super) fn step_in_repair(&mut self, now: Time, input: Input<AnyMessage>) {
        let (Some(repairing), Some(protocol)) = (&mut self.repairing, self.protocol_type.repair)
        else {
            return;
        };
        match input {
            Input::Propose(batch) => {
                self.protocol.answer(Answer::Refused { batch, reason: Refusal::NoLeader })
            }
            Input::Read(read) => {
                self.protocol.answer(Answer::ReadRefused { read, reason: Refusal::NoLeader })
            }
            Input::Reconfigure(_) | Input::Transfer(_) => self
                .protocol
                .answer(Answer::Declined { reason: Refusal::NotLeader { leader: None } }),
            Input::Installed { from, message, snapshot } if repairing.is_collecting() => {
                if let Some(base) = (protocol.installed)(message) {
                    repairing.repair.on_snapshot(from, snapshot, base);
                }
            }
            // Nothing but the repaired log is written, so that log is durable now. The protocol had
            // to wait for this: it assumes that the records it was opened with are durable.
            Input::Durable(_) => {
                assert!(
                    repairing.round_at.is_none(),
                    "nothing is written before the repair is complete"
                );
                self.repairing = None;
                self.protocol
                    .note("the files are repaired; this member takes part again".to_owned());
                self.protocol.flush(now);
                self.step(now, input);
            }
            _ => {}
        }
    }

    /// A piece of a peer's snapshot was written.
    pub(super) fn on_repair_piece(&mut self, from: NodeId) {
        if let Some(repairing) = &mut self.repairing {
            repairing.repair.on_piece(from);
        }
    }

    /// Advances the repair: begins a round if one is due, and writes the repaired log once nothing
    /// is missing.
    pub(super) fn flush_repair<W: World<M>>(
        &mut self,
        now: Time,
        world: &mut W,
    ) -> Result<(), Halt> {
        let (Some(repairing), Some(protocol)) = (&mut self.repairing, self.protocol_type.repair)
        else {
            return Ok(());
        };
        let RepairState { repair, round_at: Some(round_at), report, peers, .. } = &mut **repairing
        else {
            return Ok(());
        };
        if *round_at <= now {
            *round_at = now + self.limits.transfer.patience / ROUNDS_IN_PATIENCE;
            repair.begin_round(peers);
            if let Some(rounds) = repair.rounds_stalled().checked_sub(ROUNDS_BEFORE_REPORT) {
                let before = std::mem::replace(report, repair.obstacle());
                if before != *report || rounds % ROUNDS_BETWEEN_REPORTS == 0 {
                    self.protocol.note(format!("the repair is blocked: {report}"));
                }
            }
        }
        self.snapshots
            .packets
            .extend(repair.outbox.drain(..).map(|(to, message)| (to, Packet::Repair(message))));
        let Some((facts, applied)) = repair.result() else { return Ok(()) };
        self.accepted_loss = repair.accepted_loss();

        // Nothing is missing. If the repaired log begins with a peer's snapshot, load that state.
        let snapshot = repair.snapshot.as_ref().map(|(snapshot, _)| snapshot.clone());
        if let Some(new) = &snapshot
            && repairing.restored.as_ref().is_none_or(|own| !Arc::ptr_eq(&own.source, &new.source))
        {
            self.machine.restore(new).map_err(|source| Halt::Restore { at: new.at, source })?;
            self.applied = new.at;
            self.snapshots.stand_on(new.clone());
        }
        let base = snapshot.as_ref().map_or(Index::ZERO, |snapshot| snapshot.at);
        assert!(
            (base..=applied).contains(&self.applied),
            "the repaired log leads to the machine's state"
        );
        self.repeats_upto = if self.applied > base { self.applied } else { Index::ZERO };

        // Open the protocol as after a crash. Its checkpoint replaces the damaged log.
        let records = facts.into_iter().flat_map(protocol.records).collect();
        let found =
            Recovered { records, snapshot: snapshot.clone(), applied, ..Recovered::default() };
        self.protocol.reopen(&self.config, found, now);
        // The checkpoint covers what the opening has written.
        drop(self.protocol.take_records());
        let records = self.protocol.checkpoint();
        // A log without a snapshot begins at index zero.
        let none = || SnapshotRef::in_memory(Index::ZERO, bytes::Bytes::new());
        world.io().checkpoint(&snapshot.unwrap_or_else(none), records, self.protocol.written());
        repairing.round_at = None;
        Ok(())
    }

    /// Passes a peer's answer to this replica's repair, or answers a request of a peer's repair.
    pub(super) fn on_repair_message(&mut self, now: Time, from: NodeId, message: RepairMessage) {
        let Some(protocol) = self.protocol_type.repair else { return };
        if from == self.id {
            return;
        }
        match message {
            RepairMessage::Inventory { round, inventory } => {
                if let Some(repair) = self.collecting_repair() {
                    repair.on_inventory(from, round, *inventory);
                }
            }
            RepairMessage::Copies(entries) => {
                if let Some(repair) = self.collecting_repair() {
                    repair.on_copies(from, entries);
                }
            }
            RepairMessage::Survey { round } => {
                let mut inventory = Box::new(self.repair_source(&protocol, from).inventory);
                // With a witness, the peer alone may have been a quorum. It must not conclude from
                // this log that the entries which it has lost were never committed.
                let voters = &inventory.electorate.in_force.voters;
                if self.may_lack_commits && voters.len() == 2 && voters.contains(&from) {
                    inventory.is_complete = false;
                }
                let response = RepairMessage::Inventory { round, inventory };
                self.snapshots.packets.push((from, Packet::Repair(response)));
            }
            RepairMessage::Fetch(wanted) => {
                let RepairSource { inventory, entries, .. } = self.repair_source(&protocol, from);
                let response =
                    copies(protocol.rules.layout, &wanted, &inventory.outline, entries.into_iter());
                if let Some(response) = response {
                    self.snapshots.packets.push((from, Packet::Repair(response)));
                }
            }
            RepairMessage::FetchSnapshot(needed) => {
                self.supply_snapshot(now, &protocol, from, needed)
            }
        }
    }

    /// This replica's repair, as long as answers from peers can change its result.
    fn collecting_repair(&mut self) -> Option<&mut Repair> {
        let repairing = self.repairing.as_mut()?;
        if repairing.is_collecting() { Some(&mut repairing.repair) } else { None }
    }

    /// Sends a damaged peer a snapshot that reaches `needed`. If there is none, prepares one for
    /// the peer's next request.
    fn supply_snapshot(
        &mut self,
        now: Time,
        protocol: &AnyRepairable,
        peer: NodeId,
        needed: Index,
    ) {
        match self.repair_source(protocol, peer).snapshot {
            Some((snapshot, base)) if base.at >= needed => {
                let for_peer = || self.machine.for_peer_job(&snapshot);
                let message = (protocol.install)(base);
                self.snapshots.transfers.start(now, peer, &snapshot, for_peer, message);
            }
            _ => {
                (protocol.extend)(&mut *self.protocol, needed);
                if self.snapshots.writing.is_none() && self.applied >= needed {
                    self.want_snapshot();
                }
            }
        }
    }

    /// Whether the log in memory has the entry with which a peer's snapshot ends.
    pub(super) fn has_in_log(&self, base: &Base) -> bool {
        let Some(protocol) = self.protocol_type.repair else { return false };
        let outline = self.repair_source(&protocol, self.id).inventory.outline;
        outline.epoch_at(base.at) == Some(base.epoch)
    }

    /// Collects what this replica can give to `peer`. A replica that is damaged itself answers too:
    /// it may have the only intact copy of an entry.
    fn repair_source(&self, protocol: &AnyRepairable, peer: NodeId) -> RepairSource {
        if let Some(RepairState { repair, .. }) = self.repairing.as_deref() {
            let inventory = repair.inventory();
            let snapshot = repair.snapshot.clone();
            return RepairSource { inventory, entries: repair.entries().collect(), snapshot };
        }
        let held = (protocol.holdings)(&*self.protocol, peer);
        let mut outline = Outline::default();
        let entries = replay(protocol, &mut outline, &held.records);
        outline.apply(protocol.rules.layout, &Fact::Decided(self.protocol.status().decided));
        let inventory = Inventory {
            electorate: Electorate::of(
                &protocol.rules,
                &outline,
                &Arc::new(self.protocol.members_in_force()),
            ),
            outline,
            is_complete: true,
            is_older_copy: false,
            is_leader: held.is_leader,
            peer_life: held.peer_life,
            state: self.applied,
        };
        let snapshot = self.snapshots.newest.clone().zip(held.snapshot);
        RepairSource {
            inventory,
            entries,
            snapshot: snapshot.filter(|(snapshot, base)| snapshot.at == base.at),
        }
    }
}

/// What a replica can give to a damaged peer.
struct RepairSource {
    inventory: Inventory,
    entries: Vec<Entry>,
    snapshot: Option<(SnapshotRef, Base)>,
}
