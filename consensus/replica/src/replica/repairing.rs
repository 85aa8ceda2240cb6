//! A replica's side of a [repair](crate::repair): its own, during which the protocol gets no input,
//! and its peers'.

use std::sync::Arc;

use synod_core::outline::{Base, Entry, Fact, Outline};
use synod_core::repair::{Condition, Rules, Salvage, is_damage};
use synod_core::{
    Answer, AnyMessage, AnyOptions, AnyRecord, AnyRepairable, Config, Index, Input, Machine,
    NodeId, Protocol, ProtocolType, Recovered, Refusal, SnapshotRef, Time,
};

use super::Replica;
use crate::halt::Halt;
use crate::repair::{Electorate, Inventory, Repair, RepairMessage, SalvagedState, copies};
use crate::world::{Io, Packet, World};

/// Rounds of a repair in one [`TransferLimits::patience`](crate::TransferLimits::patience).
const ROUNDS_IN_PATIENCE: u32 = 4;
/// A repair without progress is reported after so many rounds, and then at this interval or when
/// its obstacle changes.
const ROUNDS_BEFORE_REPORT: u64 = 8;
const ROUNDS_BETWEEN_REPORTS: u64 = 240;

/// A repair without progress for so many rounds may end in a replacement. A peer that only restarts
/// is back by then.
const ROUNDS_BEFORE_REPLACEMENT: u64 = 60;

/// The state of a replica while it is repaired.
pub(super) struct RepairState {
    repair: Repair,
    /// The snapshot whose state the machine has.
    restored: Option<SnapshotRef>,
    peers: Vec<NodeId>,
    /// When the next round begins; `None` while the repaired log is being written.
    pub(super) round_at: Option<Time>,
    /// What the operator was told last.
    pub(super) report: String,
}

/// Adds records to an outline, and returns their entries.
fn replay(protocol: &AnyRepairable, outline: &mut Outline, records: &[AnyRecord]) -> Vec<Entry> {
    let entry = |record| {
        let fact = (protocol.fact)(record, &outline.promises);
        outline.apply(protocol.rules.layout, &fact);
        if let Fact::Entry(entry) = fact { Some(entry) } else { None }
    };
    records.iter().filter_map(entry).collect()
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
                // The rest is advice for a member that cannot be repaired.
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
    entries.extend(others.iter().filter_map(|record| {
        match (protocol.fact)(record, &outline.promises) {
            Fact::Entry(entry) => Some(entry),
            _ => None,
        }
    }));
    let (snapshot, applied) = (found.snapshot.clone(), found.applied);
    let salvaged = SalvagedState { outline, is_complete, entries, snapshot, state_min, applied };
    Ok(Some(RepairState::new(config, protocol.rules, salvaged, cause)))
}

impl RepairState {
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
        let repair = &self.repairing.as_ref().filter(|it| it.round_at.is_some())?.repair;
        (repair.rounds_stalled() >= ROUNDS_BEFORE_REPLACEMENT && repair.is_dispensable())
            .then(|| repair.obstacle())
    }

    /// Treats the log as one that has lost its end, although it is intact. Call it on a
    /// [paused](Replica::pause) replica after each flush, until it returns true: work in progress
    /// ends first.
    pub fn begin_repair(&mut self, now: Time, cause: &str) -> bool {
        assert!(
            self.is_paused,
            "the protocol takes no part from the moment that the loss is known"
        );
        let protocol =
            self.protocol_type.repair.expect("only a protocol that can be repaired is asked to");
        if let Some(repairing) = &mut self.repairing {
            repairing.repair.distrust_end();
            return repairing.round_at.is_some();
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
        // The peers agree with what it has applied. A later entry may be of a term that has had
        // another leader.
        let (entries, unapplied) = entries.into_iter().partition(|entry| entry.at <= self.applied);
        let needs_state = outline.base.at > Index::ZERO || self.protocol.may_lose_decisions();
        snapshot.take_if(|_| self.protocol.may_lose_decisions());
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

    /// Takes an input in the protocol's place.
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
            Input::Installed { from, message, snapshot } if repairing.round_at.is_some() => {
                if let Some(base) = (protocol.installed)(message) {
                    repairing.repair.on_snapshot(from, snapshot, base);
                }
            }
            // Only the repaired log is written, and a protocol takes all that it starts with for
            // durable.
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

    /// Takes a flush in the protocol's place.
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
        let records = facts.into_iter().flat_map(protocol.records).collect();
        let found =
            Recovered { records, snapshot: snapshot.clone(), applied, ..Recovered::default() };
        self.protocol.reopen(&self.config, found, now);
        // The checkpoint covers what the opening has written.
        drop(self.protocol.take_records());
        let records = self.protocol.checkpoint();
        let none = || SnapshotRef::in_memory(Index::ZERO, bytes::Bytes::new());
        world.io().checkpoint(&snapshot.unwrap_or_else(none), records, self.protocol.written());
        repairing.round_at = None;
        Ok(())
    }

    pub(super) fn on_repair_message(&mut self, now: Time, from: NodeId, message: RepairMessage) {
        let Some(protocol) = self.protocol_type.repair.filter(|_| from != self.id) else { return };
        let response = match (message, self.repairing.as_mut().filter(|it| it.round_at.is_some())) {
            (RepairMessage::Inventory { round, inventory }, Some(own)) => {
                return own.repair.on_inventory(from, round, *inventory);
            }
            (RepairMessage::Copies(entries), Some(own)) => {
                return own.repair.on_copies(from, entries);
            }
            (RepairMessage::Inventory { .. } | RepairMessage::Copies(_), None) => None,
            (RepairMessage::Survey { round }, _) => Some(RepairMessage::Inventory {
                round,
                inventory: Box::new(self.repair_source(&protocol, from).inventory),
            }),
            (RepairMessage::Fetch(wanted), _) => {
                let RepairSource { inventory, entries, .. } = self.repair_source(&protocol, from);
                copies(protocol.rules.layout, &wanted, &inventory.outline, entries.into_iter())
            }
            (RepairMessage::FetchSnapshot(needed), _) => {
                match self
                    .repair_source(&protocol, from)
                    .snapshot
                    .filter(|(_, base)| base.at >= needed)
                {
                    Some((snapshot, base)) => {
                        let whole = || self.machine.for_peer_job(&snapshot);
                        self.snapshots.transfers.start(
                            now,
                            from,
                            &snapshot,
                            whole,
                            (protocol.install)(base),
                        );
                    }
                    None => {
                        (protocol.extend)(&mut *self.protocol, needed);
                        self.snapshots.is_wanted |=
                            self.snapshots.writing.is_none() && self.applied >= needed
                    }
                }
                None
            }
        };
        self.snapshots.packets.extend(response.map(|response| (from, Packet::Repair(response))));
    }

    fn repair_source(&self, protocol: &AnyRepairable, peer: NodeId) -> RepairSource {
        if let Some(RepairState { repair, .. }) = self.repairing.as_deref() {
            let (inventory, snapshot) = (repair.inventory(), repair.snapshot.clone());
            return RepairSource { inventory, entries: repair.entries().collect(), snapshot };
        }
        let (held, mut outline) = ((protocol.holdings)(&*self.protocol, peer), Outline::default());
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
