//! The repair of a replica's files from its peers, after Alagappan et al., *Protocol-Aware Recovery
//! for Consensus-Based Storage* (FAST 2018). The protocol does not run meanwhile, so the replica
//! neither votes nor acknowledges.
//!
//! 1. The [outline](synod_core::outline) says what the log must hold. If it is incomplete,
//!    `inference` finds one that covers whatever was lost. If a majority has older copies of its
//!    files, `newest_copy` accepts the loss instead.
//! 2. A missing entry is copied from any peer that has it, damaged or not; no leader is needed. Or
//!    a peer's snapshot covers it. Or it is dropped, because a leader's log proves that it was
//!    never decided.
//! 3. With nothing missing, the log is written again, and the protocol starts from it as after a
//!    crash.
//!
//! The damaged files stay as they are until step 3. An entry without a copy keeps the replica in
//! step 2.
//!
//! Time is counted in *rounds*. In each round the replica sends every peer a *survey*, which asks
//! for an *inventory* of what the peer holds, and repeats its requests for missing data.

mod inference;
mod message;
mod newest_copy;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use message::{Electorate, copies};
pub use message::{Inventory, RepairMessage};
use synod_core::outline::{Base, Entry, Epoch, Fact, Layout, Outline, Span};
use synod_core::quorum::{Outcome, joint_vote};
use synod_core::repair::Rules;
use synod_core::{Index, Members, NodeId, SnapshotRef, Value, mutant};

use self::newest_copy::OlderCopy;
use crate::mutants::Mutant;

/// Stretches of missing entries in one request of a repair; later ones are asked for afterwards.
const FETCHED_SPANS_MAX: usize = 4096;
/// Rounds without progress before a snapshot is requested instead of entries. A snapshot costs far
/// more.
const ROUNDS_BEFORE_SNAPSHOT: u64 = 2;
/// Rounds without a piece of a snapshot before another peer is asked for one.
const ROUNDS_FOR_SNAPSHOT: u64 = 12;
/// A peer that has missed so many rounds counts as silent.
const ROUNDS_OF_SILENCE: u64 = 6;
/// How many stretches of missing entries a report to the operator lists.
const SPANS_SHOWN: usize = 20;

const LAST_RESORT: &str =
    "put the files back from a copy, restore a backup, or see `synod recover`";
const OLDER_COPY_ADVICE: &str = "If all volumes were put back, every voter needs its own copy, and a release after 0.3. \
    If a voter has no usable copy, stop all members, and continue from the newest copy with `synod recover`";

/// What is left of a replica's files.
pub(crate) struct SalvagedState {
    pub(crate) outline: Outline,
    /// Whether the outline reaches the end of the log. Otherwise any promise may be lost.
    pub(crate) is_complete: bool,
    /// Every readable entry, whether the log still has it or not.
    pub(crate) entries: Vec<Entry>,
    /// The snapshot that the machine has restored.
    pub(crate) snapshot: Option<SnapshotRef>,
    /// The lowest index that a replacement snapshot may have, because the machine cannot go back.
    /// It is the index of a state that the machine has applied or has tried to restore, or zero.
    pub(crate) state_min: Index,
    /// Everything up to here was decided.
    pub(crate) applied: Index,
}

/// A peer's last answer.
struct Peer {
    inventory: Inventory,
    /// The round whose survey the inventory answers.
    round: u64,
    /// The round in which the peer's first answer arrived.
    first_heard: u64,
}

/// A repair in progress.
///
/// Invariant: once `is_outlined`, each entry of the outline is either in `values` or in `missing`.
pub(crate) struct Repair {
    me: NodeId,
    rules: Rules,
    outline: Outline,
    /// Whether the outline was complete on the disk.
    was_complete: bool,
    /// Whether the outline is complete now, as it was found or by inference.
    is_outlined: bool,
    /// Set if the files are an intact, older copy. Cleared if the peers turn out to have all that
    /// the copy lacks.
    older_copy: Option<OlderCopy>,
    /// The configurations in this replica's own outline, as it was found.
    electorate: Electorate,
    /// The last index that this replica is known to have applied, and so to be decided.
    applied: Index,
    /// The entries that were readable, or were copied from peers.
    values: BTreeMap<(Index, Epoch), Value>,
    /// The entries of the outline that have no value yet.
    missing: BTreeMap<Index, Epoch>,
    /// An intact snapshot, and its end.
    pub(crate) snapshot: Option<(SnapshotRef, Base)>,
    /// See `SalvagedState::state_min`.
    state_min: Index,
    /// A snapshot that has arrived, with its sender and its end, until `adopt_arrived_snapshot` can
    /// judge it.
    arrived: Option<(NodeId, SnapshotRef, Base)>,
    peers: BTreeMap<NodeId, Peer>,
    /// The members whose addresses the replica had stored when the repair began. A member that it
    /// had seen removed is not among them.
    remembered: Vec<NodeId>,
    /// Added to the numbers of rounds, so that answers to an earlier incarnation match none.
    salt: u64,
    round: u64,
    /// The last round in which something useful arrived.
    progress: u64,
    /// The peer that is asked for a snapshot, and the last round in which that had an effect.
    source: Option<(NodeId, u64)>,
    /// The messages to send.
    pub(crate) outbox: Vec<(NodeId, RepairMessage)>,
}

impl Repair {
    /// Begins a repair. `founders` is the configuration if the outline names none. `salt` must
    /// differ between the repairs of a replica.
    pub(crate) fn new(
        me: NodeId,
        rules: Rules,
        founders: &Arc<Members>,
        salt: u64,
        salvaged: SalvagedState,
    ) -> Repair {
        let SalvagedState { mut outline, is_complete, applied, .. } = salvaged;
        // The stored outline may be older than the last checkpoint.
        let snapshot = salvaged.snapshot.and_then(|snapshot| {
            let base = outline
                .base_at(snapshot.at)
                .filter(|base| is_complete || base.at <= outline.decided)?;
            outline.rebase(rules.layout, base.clone());
            Some((snapshot, base))
        });
        if is_complete {
            outline.apply(rules.layout, &Fact::Decided(applied));
        }
        let mut repair = Repair {
            me,
            rules,
            electorate: Electorate::of(&rules, &outline, founders),
            outline,
            was_complete: is_complete,
            is_outlined: is_complete,
            older_copy: None,
            applied,
            values: salvaged
                .entries
                .into_iter()
                .map(|entry| ((entry.at, entry.epoch), entry.value))
                .collect(),
            missing: BTreeMap::new(),
            snapshot,
            state_min: salvaged.state_min,
            arrived: None,
            peers: BTreeMap::new(),
            remembered: Vec::new(),
            salt,
            round: 0,
            progress: 0,
            source: None,
            outbox: Vec::new(),
        };
        repair.find_missing();
        repair
    }

    /// Returns to step 1, because the log may have lost more than its outline shows.
    pub(crate) fn distrust_end(&mut self) {
        self.was_complete = false;
        self.is_outlined = false;
        self.values.retain(|(at, _), _| *at <= self.applied);
        self.find_missing();
    }

    /// Whether a voter is silent, but the cluster does not need this replica's files: a leader and
    /// a quorum with complete logs answer, so they have every committed entry.
    pub(crate) fn is_dispensable(&self) -> bool {
        let answer_of =
            |id| self.answering().find(|(peer, _)| *peer == id).map(|(_, inventory)| inventory);
        let is_whole = |id| Some(answer_of(id).is_some_and(|inventory| inventory.is_complete));
        let configurations = self.configurations();
        let mut voters = configurations
            .iter()
            .flat_map(|members| members.voters.iter().chain(&members.outgoing));
        voters.any(|id| *id != self.me && answer_of(*id).is_none())
            && self.answering().any(|(_, peer)| self.is_authority(peer))
            && configurations.iter().all(|members| joint_vote(members, is_whole) == Outcome::Won)
    }

    /// Recomputes `missing` after a change of the outline, which counts as progress.
    fn find_missing(&mut self) {
        if self.is_outlined {
            self.missing =
                self.outline.entries().filter(|id| !self.values.contains_key(id)).collect();
        } else {
            self.missing.clear();
        }
        self.progress = self.round;
    }

    /// Whether the state that the log begins with is at hand.
    fn has_state(&self) -> bool {
        match &self.snapshot {
            Some((_, base)) => *base == self.outline.base,
            None => self.outline.base.at.max(self.state_min) == Index::ZERO,
        }
    }

    /// Begins the next round: asks all members of the known configurations, and the `known` peers,
    /// whose addresses the replica has stored.
    pub(crate) fn begin_round(&mut self, known: &[NodeId]) {
        if self.round == 0 {
            self.remembered = known.to_vec();
        }
        self.round += 1;
        let members = self.configurations().into_iter().flat_map(Members::all);
        let peers: BTreeSet<NodeId> =
            members.chain(known.iter().copied()).filter(|id| *id != self.me).collect();
        for peer in peers {
            self.outbox
                .push((peer, RepairMessage::Survey { round: self.salt.wrapping_add(self.round) }));
            self.fetch_from(peer);
        }
        let needs_snapshot = !self.has_state() || self.rounds_stalled() > ROUNDS_BEFORE_SNAPSHOT;
        if self.is_outlined && needs_snapshot {
            self.ask_to_extend();
            self.fetch_snapshot();
        }
    }

    /// The rounds since something useful arrived.
    pub(crate) fn rounds_stalled(&self) -> u64 {
        self.round - self.progress
    }

    fn missing_spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for (at, epoch) in &self.missing {
            Span::push(&mut spans, *at, *epoch);
        }
        spans
    }

    /// Asks a peer for copies of the missing entries.
    fn fetch_from(&mut self, peer: NodeId) {
        let mut spans = self.missing_spans();
        spans.truncate(FETCHED_SPANS_MAX);
        if !spans.is_empty() {
            self.outbox.push((peer, RepairMessage::Fetch(spans)));
        }
    }

    /// The peers that have answered a recent survey, with their inventories.
    fn answering(&self) -> impl Iterator<Item = (NodeId, &Inventory)> + Clone {
        let recent =
            self.peers.iter().filter(|(_, peer)| self.round - peer.round <= ROUNDS_OF_SILENCE);
        recent.map(|(id, peer)| (*id, &peer.inventory))
    }

    /// The index that a snapshot must reach to be of use; `None` if nothing is missing.
    fn state_needed(&self) -> Option<Index> {
        if self.has_state() {
            self.missing.keys().next().copied()
        } else {
            Some(self.outline.base.at.max(self.state_min))
        }
    }

    /// Asks the leader to extend its log. After a failover that lost decisions, that log may end
    /// before this replica's state, which cannot go back. The leader adds empty entries: one more
    /// than needed, so that the snapshots of the two histories have different file names.
    fn ask_to_extend(&mut self) {
        let may_be_ahead = !self.has_state() && (self.rules.terms)(&self.outline).has_loss;
        if !may_be_ahead {
            return;
        }
        let Some(needed) = self.state_needed() else { return };
        let is_behind =
            |peer: &Inventory| self.is_authority(peer) && peer.outline.last().1 < needed;
        let leader = self.answering().find(|(_, peer)| is_behind(peer)).map(|(id, _)| id);
        if let Some(leader) = leader {
            self.outbox.push((leader, RepairMessage::FetchSnapshot(needed.next())));
        }
    }

    /// Asks one peer at a time for a snapshot. The leader comes first, because it then keeps the
    /// entries after the snapshot.
    fn fetch_snapshot(&mut self) {
        let Some(needed) = self.state_needed() else { return };
        // A peer that has the missing entry in its log can send a copy, which is far cheaper.
        let has_entry = |peer: &Inventory| {
            self.has_state()
                && Span::find(&peer.outline.spans, needed) == self.missing.get(&needed).copied()
        };
        let candidates =
            || self.answering().filter(|(_, peer)| peer.state >= needed && !has_entry(peer));
        // Stay with the present source while its pieces arrive. Otherwise the peers take turns.
        let active_source = match self.source {
            Some((source, heard)) if self.round - heard < ROUNDS_FOR_SNAPSHOT => {
                candidates().find(|(id, _)| *id == source)
            }
            _ => None,
        };
        let is_new_source = active_source.is_none();
        let next_source = || match self.source {
            Some((failed, _)) => candidates().find(|(id, _)| *id > failed).or(candidates().next()),
            None => candidates().max_by_key(|(_, peer)| (peer.is_leader, peer.state)),
        };
        let Some((id, peer)) = active_source.or_else(next_source) else { return };
        // One snapshot covers all that this peer no longer has in its log.
        let dropped = self.missing.range(..=peer.state.min(peer.outline.base.at)).next_back();
        let request =
            RepairMessage::FetchSnapshot(dropped.map_or(needed, |(at, _)| needed.max(*at)));
        if is_new_source {
            self.source = Some((id, self.round));
        }
        self.outbox.push((id, request));
    }

    /// Counts a written piece of a snapshot as progress, so that its sender stays the source.
    pub(crate) fn on_piece(&mut self, from: NodeId) {
        self.source = Some((from, self.round));
        self.progress = self.round;
    }

    /// Handles a peer's snapshot that is completely on disk.
    pub(crate) fn on_snapshot(&mut self, from: NodeId, snapshot: SnapshotRef, base: Base) {
        let is_sound =
            base.members.as_ref().is_none_or(|members| Value::Members(members.clone()).is_sound());
        if is_sound && snapshot.at == base.at {
            self.arrived = Some((from, snapshot, base));
            self.adopt_arrived_snapshot();
        }
    }

    /// Makes the arrived snapshot the start of the log, if it covers something that is missing. It
    /// waits until the outline is complete and has reached the snapshot's epoch.
    fn adopt_arrived_snapshot(&mut self) {
        let terms = (self.rules.terms)(&self.outline);
        let arrived =
            self.arrived.take_if(|(.., base)| self.is_outlined && base.epoch <= terms.current);
        let Some((from, snapshot, base)) = arrived else { return };
        // After a failover that lost decisions, a peer's state may be of the history that was lost.
        let is_current = !terms.has_loss
            || self.outline.epoch_at(base.at) == Some(base.epoch)
            || base.epoch >= self.outline.last().0
            || self.peers.get(&from).is_some_and(|peer| self.is_authority(&peer.inventory));
        if !is_current {
            // The sender would offer the same snapshot for ever, so another peer gets its turn.
            self.source = Some((from, self.round.saturating_sub(ROUNDS_FOR_SNAPSHOT)));
            return;
        }
        if self.state_needed().is_some_and(|needed| base.at >= needed) {
            assert_eq!(snapshot.at, base.at, "the log begins where the snapshot ends");
            self.outline.rebase(self.rules.layout, base.clone());
            self.snapshot = Some((snapshot, base));
            self.find_missing();
        }
    }

    /// Handles a peer's answer to a survey, which may complete the outline or shorten it.
    pub(crate) fn on_inventory(&mut self, from: NodeId, round: u64, inventory: Inventory) {
        let round = round.wrapping_sub(self.salt);
        let known = self.peers.get(&from);
        // A delayed answer, or one to an earlier repair, may lack what the peer has done since.
        let last_answered = known.map_or(0, |peer| peer.round);
        let is_new = last_answered < round && round <= self.round;
        if !is_new || !inventory.outline.is_sound(self.rules.layout) {
            return;
        }
        let first_heard = known.map_or(self.round, |peer| peer.first_heard);
        if self.is_outlined {
            self.outline.promises =
                (self.rules.learn)(&self.outline.promises, &inventory.outline.promises);
            self.drop_undecided(&inventory);
        }
        self.peers.insert(from, Peer { inventory, round, first_heard });
        if let Some(outline) = self.choose_outline() {
            let term = |outline| (self.rules.terms)(outline).current;
            assert!(term(&outline) >= term(&self.outline), "a repair takes back no promise");
            assert!(outline.life > self.outline.life, "a repaired replica is a new incarnation");
            self.outline = outline;
            self.is_outlined = true;
            self.find_missing();
            self.fetch_from(from);
        }
        self.adopt_arrived_snapshot();
    }

    /// Returns a new outline to repair the log to, if the peers' answers call for one.
    fn choose_outline(&mut self) -> Option<Outline> {
        if self.is_outlined {
            let outline = self.was_complete.then(|| self.admit_loss())??;
            self.was_complete = false;
            return Some(outline);
        }
        if let Ok(outline) = self.infer() {
            // The peers have everything that was committed, so nothing is lost.
            self.older_copy = None;
            return Some(outline);
        }
        self.accept_loss()
    }

    /// Whether this peer is a leader that has every entry that this replica has helped to decide,
    /// or may still help to decide.
    fn is_authority(&self, peer: &Inventory) -> bool {
        mutant!(RepairDropsOnAnyWord => return true);
        let own = (self.rules.terms)(&self.outline);
        let theirs = (self.rules.terms)(&peer.outline);
        peer.is_leader && theirs.current >= own.leader_min
    }

    /// Drops the missing entries that a leader does not have. Only a leader's log proves that an
    /// entry was not decided: any other peer may merely lag behind.
    fn drop_undecided(&mut self, peer: &Inventory) {
        if !self.is_authority(peer) {
            return;
        }
        let is_final = !(self.rules.terms)(&self.outline).has_loss;
        let protected_upto = if is_final { self.outline.decided } else { Index::ZERO };
        // The leader's log says nothing about the entries up to its base.
        let from = peer.outline.base.at.max(protected_upto).next();
        let lacks =
            |(at, epoch): &(&Index, &Epoch)| match (self.rules.layout, peer.outline.epoch_at(**at))
            {
                (Layout::Chain, theirs) => theirs != Some(**epoch),
                (Layout::Slots, theirs) => theirs.is_none(),
            };
        let dropped: Vec<Index> =
            self.missing.range(from..).filter(lacks).map(|(at, _)| *at).collect();
        assert!(
            !is_final || dropped.iter().all(|at| *at > self.outline.decided),
            "a decided entry is never dropped"
        );
        if !dropped.is_empty() {
            for at in dropped {
                self.outline.remove(self.rules.layout, at);
            }
            self.find_missing();
        }
    }

    /// Fills in missing entries from a peer's copies, and asks that peer for more if any were
    /// useful.
    pub(crate) fn on_copies(&mut self, from: NodeId, entries: Vec<Entry>) {
        let before = self.missing.len();
        for Entry { at, epoch, value } in entries.into_iter().filter(|entry| entry.value.is_sound())
        {
            match self.missing.get(&at) {
                Some(lost) if *lost == epoch => {}
                // In Paxos, if the lost value was chosen, every higher ballot has the same value.
                Some(lost) if *lost < epoch && self.rules.layout == Layout::Slots => {
                    self.outline.set(Layout::Slots, at, epoch);
                }
                _ => continue,
            }
            self.missing.remove(&at);
            self.values.insert((at, epoch), value);
        }
        if self.missing.len() < before {
            self.progress = self.round;
            self.fetch_from(from);
        }
    }

    /// This replica's answer to the survey of a peer that is damaged too.
    pub(crate) fn inventory(&self) -> Inventory {
        // All members must compare the same copies, so an older copy is shown as it was found.
        let outline = self.older_copy.as_ref().map_or(&self.outline, OlderCopy::outline);
        Inventory {
            outline: outline.clone(),
            is_complete: self.was_complete,
            is_older_copy: self.older_copy.is_some(),
            is_leader: false,
            peer_life: 0,
            state: self.snapshot.as_ref().map_or(Index::ZERO, |(_, base)| base.at),
            electorate: self.electorate.clone(),
        }
    }

    /// The readable entries.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry> {
        self.values.iter().map(|(&(at, epoch), value)| Entry { at, epoch, value: value.clone() })
    }

    /// The repaired log and its last decided index, once nothing is missing.
    pub(crate) fn result(&self) -> Option<(Vec<Fact>, Index)> {
        if !self.is_outlined || !self.missing.is_empty() || !self.has_state() {
            return None;
        }
        assert!(
            self.outline.entries().all(|id| self.values.contains_key(&id)),
            "a repaired log lacks no entry"
        );
        assert!(
            self.outline.base.at <= self.outline.decided,
            "a snapshot holds only decided entries"
        );
        let Outline { life, promises, base, decided, .. } = self.outline.clone();
        let mut facts = vec![Fact::Life(life), Fact::Promises(promises)];
        if base.at > Index::ZERO {
            facts.push(Fact::Base(base));
        }
        for (at, epoch) in self.outline.entries() {
            let value = self.values[&(at, epoch)].clone();
            facts.push(Fact::Entry(Entry { at, epoch, value }));
        }
        facts.push(Fact::Decided(decided));
        Some((facts, decided))
    }

    /// What the repair waits for, for the operator.
    pub(crate) fn obstacle(&self) -> String {
        if !self.is_outlined {
            let reason = self.infer().err().unwrap_or_default();
            if self.older_copy.is_some() {
                return format!(
                    "this member has an older copy of its data: {reason}. {OLDER_COPY_ADVICE}"
                );
            }
            return format!("this member has lost records of unknown content: {reason}");
        }
        let lost = self.describe_missing();
        let members: BTreeSet<NodeId> =
            self.configurations().into_iter().flat_map(Members::all).collect();
        let is_silent =
            |id: &NodeId| *id != self.me && self.answering().all(|(peer, _)| peer != *id);
        let is_offered = self
            .state_needed()
            .is_some_and(|at| self.answering().any(|(_, peer)| peer.state >= at));
        if is_offered {
            return format!("missing: {lost}; waiting for a peer's snapshot");
        }
        let silent = names(members.into_iter().filter(is_silent));
        if silent.is_empty() {
            format!("no member has an intact copy of {lost}; {LAST_RESORT}")
        } else {
            format!("missing: {lost}; no answer from {silent}")
        }
    }

    /// Lists the missing state and entries, for the operator.
    fn describe_missing(&self) -> String {
        let mut parts: Vec<String> = Vec::new();
        if !self.has_state()
            && let Some(at) = self.state_needed()
        {
            parts.push(format!("the state up to entry {}", at.0));
        }
        let spans = self.missing_spans();
        for Span { first, last, epoch } in spans.iter().take(SPANS_SHOWN) {
            if first == last {
                parts.push(format!("entry {} (term {})", first.0, epoch.number));
            } else {
                parts.push(format!("entries {} to {} (term {})", first.0, last.0, epoch.number));
            }
        }
        if spans.len() > SPANS_SHOWN {
            parts.push(format!("{} entries in all", self.missing.len()));
        }
        parts.join(", ")
    }
}

/// Lists members for a message to the operator.
fn names(members: impl Iterator<Item = NodeId>) -> String {
    members.map(|id| format!("member {id}")).collect::<Vec<_>>().join(", ")
}
