//! Infers an outline for a replica that does not know what it has lost.
//!
//! The replica may have voted for any peer, and acknowledged any entry. So it hears from every
//! voter, and adopts the newest promises and the most advanced log among them. That covers what it
//! has lost, if every quorum has an *informant*: a member whose outline is complete.
//!
//! Every voter answers twice. A peer may have used a lost vote after another peer's first answer,
//! and then have lost its own records; the second answers show the effect.

use std::collections::{BTreeMap, BTreeSet};

use synod_core::outline::{Epoch, Layout, Outline};
use synod_core::quorum::{Outcome, joint_vote};
use synod_core::repair::Inference;
use synod_core::{Index, Members, NodeId, mutant};

use super::{Repair, names};
use crate::mutants::Mutant;

/// How far the incarnation number jumps at a repair. It exceeds the number of restarts that a
/// replica can have had without any peer noticing.
const LIVES_SKIPPED: u64 = 1 << 16;

impl Repair {
    /// Returns an outline that covers whatever was lost. The error tells the operator what the
    /// inference waits for.
    pub(super) fn infer(&self) -> Result<Outline, String> {
        self.merge_outlines(&self.informants()?)
    }

    /// Returns an outline without the entries that no member has, if the protocol lets this replica
    /// admit their loss by itself. Otherwise only a leader can show that they are gone.
    pub(super) fn admit_loss(&self) -> Option<Outline> {
        let needed = self.state_needed()?;
        let informants = self.informants().ok()?;
        let outlines = informants.iter().map(|id| (*id, &self.peers[id].inventory.outline));
        if outlines.clone().any(|(_, outline)| outline.last().1 >= needed) {
            return None;
        }
        let promises: Vec<_> =
            outlines.map(|(id, outline)| (id, outline.promises.clone())).collect();
        let inference = (self.rules.infer)(self.me, &self.outline.promises, &promises).ok()?;
        inference.sources.contains(&self.me).then(|| self.merge_outlines(&informants).ok())?
    }

    /// The newest promises and the most advanced log among these members, which may include this
    /// one.
    pub(super) fn merge_outlines(&self, informants: &[NodeId]) -> Result<Outline, String> {
        let outline_of = |id: &NodeId| {
            if *id == self.me { &self.outline } else { &self.peers[id].inventory.outline }
        };
        let promises: Vec<_> =
            informants.iter().map(|id| (*id, outline_of(id).promises.clone())).collect();
        let Inference { promises, sources } =
            (self.rules.infer)(self.me, &self.outline.promises, &promises)?;
        let is_own_source = sources.contains(&self.me) && !informants.contains(&self.me);
        mutant!(RepairAwaitsFailover => if is_own_source { return Err("no failover".to_owned()) });
        let intact = if is_own_source { self.intact_part() } else { None };
        let informed = sources.iter().filter(|id| informants.contains(id)).map(outline_of);
        let sources: Vec<&Outline> = informed.chain(&intact).collect();
        mutant!(RepairTakesShortestLog => let sources = only_shortest(sources));
        let mut outline = match self.rules.layout {
            Layout::Chain => longest_chain(&self.outline, &sources),
            Layout::Slots => highest_ballots(&self.outline, &sources),
        };
        let lives = self.peers.values().map(|peer| peer.inventory.peer_life);
        // The lost records may have counted incarnations, whose numbers must not be used again.
        outline.life = lives.fold(self.outline.life, u64::max) + LIVES_SKIPPED;
        outline.promises = promises;
        if !(self.rules.terms)(&outline).has_loss {
            outline.decided = outline.decided.max(self.applied);
        }
        if !outline.is_sound(self.rules.layout) {
            let applied = outline.decided.0;
            let (_, Index(last)) = outline.last();
            return Err(format!(
                "it had applied entry {applied}, and the other members' logs end at entry {last}"
            ));
        }
        Ok(outline)
    }

    /// This replica's log up to its first damaged entry; `None` if the state before it is lost.
    fn intact_part(&self) -> Option<Outline> {
        let mut intact = self.has_state().then(|| self.outline.clone())?;
        if let Some((at, _)) = self.outline.entries().find(|id| !self.values.contains_key(id)) {
            intact.remove(Layout::Chain, at);
        }
        Some(intact)
    }

    /// The other voters of all configurations that may still decide.
    pub(super) fn other_voters(&self) -> BTreeSet<NodeId> {
        let mut voters = BTreeSet::new();
        for members in self.configurations() {
            voters.extend(members.voters.iter().chain(&members.outgoing));
        }
        voters.remove(&self.me);
        mutant!(RepairTrustsOnePeer => voters.retain(|id| self.peers.contains_key(id)));
        voters
    }

    /// The peers that have answered again after every voter's first answer. It is an error if a
    /// voter has not.
    pub(super) fn recent_peers(&self) -> Result<BTreeSet<NodeId>, String> {
        let voters = self.other_voters();
        let all_answered =
            voters.iter().filter_map(|id| self.peers.get(id)).map(|peer| peer.first_heard).max();
        let mut recent = BTreeSet::new();
        for (id, peer) in &self.peers {
            if Some(peer.round) > all_answered {
                recent.insert(*id);
            }
        }
        if voters.is_subset(&recent) {
            return Ok(recent);
        }
        let mut silent: BTreeSet<NodeId> = voters.difference(&recent).copied().collect();
        for (id, _) in self.answering() {
            silent.remove(&id);
        }
        if silent.is_empty() {
            return Err("it waits for every voter's second answer".to_owned());
        }
        Err(format!(
            "it needs an answer from every voter; start or remove {}",
            names(silent.into_iter())
        ))
    }

    /// Returns the peers that have answered twice and have complete outlines. Fails, with the
    /// reason for the operator, unless every quorum includes such a peer.
    fn informants(&self) -> Result<Vec<NodeId>, String> {
        let configurations = self.configurations();
        let voters = self.other_voters();
        let recent = self.recent_peers()?;
        let is_informant =
            |id: &NodeId| recent.contains(id) && self.peers[id].inventory.is_complete;
        let is_covered = |members: &&Members| {
            if joint_vote(members, |id| Some(is_informant(&id))) == Outcome::Won {
                return true;
            }
            // Half of the voters also intersect every quorum, unless this replica has removed a
            // voter. Its outline or its list of peers would show that.
            let has_removed_none = self.outline.life > 0
                || members.voters.iter().all(|id| self.remembered.contains(id));
            has_removed_none && joint_vote(members, |id| Some(!is_informant(&id))) == Outcome::Lost
        };
        let covers_every_quorum = configurations.iter().all(is_covered);
        mutant!(RepairTrustsOnePeer => let covers_every_quorum = true);
        let informants: Vec<NodeId> = self.peers.keys().copied().filter(is_informant).collect();
        if informants.is_empty() || !covers_every_quorum {
            let damaged = names(voters.into_iter().filter(|id| !is_informant(id)).chain([self.me]));
            let known =
                self.peers.values().map(|peer| &peer.inventory.outline).chain([&self.outline]);
            let last = known.map(|outline| outline.last().1.0).max().unwrap_or(0);
            return Err(format!(
                "entries after {last} may have been committed by {damaged} alone, whose logs have lost their ends; {}",
                super::LAST_RESORT
            ));
        }
        Ok(informants)
    }

    /// The newest decided configuration that anybody knows, and all that were proposed after it.
    pub(super) fn configurations(&self) -> Vec<&Members> {
        let all =
            || self.peers.values().map(|peer| &peer.inventory.electorate).chain([&self.electorate]);
        let newest = all().max_by_key(|electorate| electorate.decided).unwrap_or(&self.electorate);
        let proposed = all()
            .flat_map(|electorate| &electorate.proposed)
            .filter(|(at, _)| at.0 > newest.decided);
        proposed.map(|(_, members)| &**members).chain([&*newest.in_force]).collect()
    }
}

/// Returns the most up-to-date log of `sources` (Raft 5.4.1). If that log matches this replica's
/// log `own`, the result keeps the base of `own`, so that no snapshot may be needed.
fn longest_chain(own: &Outline, sources: &[&Outline]) -> Outline {
    let best = sources.iter().copied().max_by_key(|source| source.last()).unwrap_or(own);
    let junction = own.base.at.max(best.base.at);
    if own.epoch_at(junction) != best.epoch_at(junction) {
        return best.clone();
    }
    splice(own, junction, best.entries(), best.decided)
}

/// What phase 1 of Paxos would find: the decided values, and after them those of the highest
/// ballots.
fn highest_ballots(own: &Outline, sources: &[&Outline]) -> Outline {
    let best = sources.iter().copied().max_by_key(|source| source.decided).unwrap_or(own);
    let mut slots: BTreeMap<Index, Epoch> = BTreeMap::new();
    // A decided value has at least the ballot that chose it, so any higher ballot has the same
    // value.
    for (at, epoch) in sources.iter().flat_map(|source| source.entries()) {
        slots.entry(at).and_modify(|highest| *highest = epoch.max(*highest)).or_insert(epoch);
    }
    if own.decided >= best.base.at {
        // This replica's decided entries reach the peer's log, so it needs no snapshot from the
        // peer.
        splice(own, own.decided, slots.into_iter(), best.decided)
    } else {
        splice(best, best.base.at, slots.into_iter(), best.decided)
    }
}

/// Returns the log `start` up to the decided index `junction`, followed by the later `entries`.
fn splice(
    start: &Outline,
    junction: Index,
    entries: impl Iterator<Item = (Index, Epoch)>,
    decided: Index,
) -> Outline {
    let mut outline = start.clone();
    // Whatever the protocol's layout, `Chain` removes a whole suffix and `Slots` sets one entry.
    outline.remove(Layout::Chain, junction.next());
    for (at, epoch) in entries.filter(|(at, _)| *at > junction) {
        outline.set(Layout::Slots, at, epoch);
    }
    Outline { decided: decided.max(junction), ..outline }
}

/// Keeps the least advanced log. Only a mutant does that.
fn only_shortest(sources: Vec<&Outline>) -> Vec<&Outline> {
    sources.into_iter().min_by_key(|source| source.last()).into_iter().collect()
}
