//! Checks leader completeness ahead of the next election.
//!
//! "If a log entry is committed in a given term, then that entry will be present in the logs of the
//! leaders for all higher-numbered terms" (Raft, figure 3). A wrong leader is rare: figure 8 needs
//! three more elections after the bug. But the logs show at once which replicas *could* be elected:
//! those whose log is at least as up to date as the logs of a majority of their own configuration.
//! So after elections and configuration changes, whenever the leader has decided an entry, no
//! replica without it may be electable.
//!
//! The power may fail at any moment, so a replica votes here with the durable part of its log; and
//! a stopped one campaigns and votes with what was durable at its end. Its disk may hold more: old
//! entries that the log in memory has overwritten. These only make a voter stricter, and every
//! electing majority contains a voter with all correctly decided entries. So the check may miss
//! bugs, and never reports a false one.

use std::collections::BTreeSet;

use synod_core::{Index, Members, NodeId, Role};

use super::World;
use crate::family::LogEntry;
use crate::subject::Subject;

/// The number of checks after an election or a configuration change. Only the first few decisions
/// are checked, because later decisions build on them.
pub(super) const LOOKS_MAX: u32 = 6;

/// The log with which a replica could campaign and vote.
pub(crate) struct Candidacy {
    id: NodeId,
    log: Vec<LogEntry>,
    /// The end of the durable log.
    durable: Index,
    /// The configuration whose voters it would ask for votes.
    members: Members,
    /// Whether the replica has neither entries nor a snapshot, so that it votes for every log.
    is_new: bool,
}

impl Candidacy {
    /// Term and index of its last entry.
    fn last(&self) -> Option<(u64, u64)> {
        self.log.last().map(|entry| (entry.term, entry.at.0))
    }

    /// Term and index of its last durable entry.
    fn last_durable(&self) -> Option<(u64, u64)> {
        let durable = self.log.iter().rev().find(|entry| entry.at <= self.durable);
        durable.map(|entry| (entry.term, entry.at.0))
    }

    /// Returns whether the log ends before the decided entry, or has another entry at its index. An
    /// empty log proves nothing, and gives false.
    fn lacks(&self, decided: &LogEntry) -> bool {
        // Entries before the log are in its snapshot.
        self.log.first().is_some_and(|first| {
            let place = decided.at.0.checked_sub(first.at.0);
            place.is_some_and(|place| self.log.get(place as usize) != Some(decided))
        })
    }

    /// Returns the number of `voters` that would vote for this log, if they are a majority.
    fn majority(&self, voters: &BTreeSet<NodeId>, candidacies: &[&Candidacy]) -> Option<usize> {
        let votes = candidacies.iter().filter(|voter| {
            // A voter whose last durable entry is unknown does not count, which avoids false
            // reports.
            let known = voter.id == self.id || voter.is_new || voter.last_durable().is_some();
            voters.contains(&voter.id) && known && voter.last_durable() <= self.last()
        });
        Some(votes.count()).filter(|votes| votes * 2 > voters.len())
    }
}

impl<S: Subject> World<S> {
    /// Checks that no replica could be elected without the last entry that `leader` has applied.
    /// Does nothing unless that replica is the leader, and has applied more since the last check.
    pub(super) fn judge_electable_logs(&mut self, leader: NodeId) {
        let Some(running) = &self.nodes[leader.0 as usize - 1].running else { return };
        let decided = running.replica().applied();
        if !self.plan.family.elects_by_log()
            || self.foresight_checks_left == 0
            || running.role != Role::Leader
            || decided <= self.foresight_upto
        {
            return;
        }
        self.foresight_upto = decided;
        self.foresight_checks_left -= 1;
        // A corrupted or replaced directory may lack entries through no fault of the protocol.
        let sound = self.nodes.iter().filter(|node| {
            !node.harmed && node.has_own_volume() && !self.plan.liars.contains(&node.id)
        });
        let up: Vec<Candidacy> =
            sound.clone().filter_map(|node| self.candidacy_of(node.id)).collect();
        let candidacies: Vec<&Candidacy> =
            up.iter().chain(sound.filter_map(|node| node.left.as_ref())).collect();
        let own = candidacies.iter().find(|candidacy| candidacy.id == leader);
        let entry =
            own.and_then(|own| own.log.iter().rev().find(|entry| entry.at == decided).copied());
        let Some(entry) = entry else { return };
        for one in
            candidacies.iter().filter(|one| one.lacks(&entry) && one.members.is_voter(one.id))
        {
            let Members { voters, outgoing, .. } = &one.members;
            let Some(votes) = one.majority(voters, &candidacies) else { continue };
            // A joint configuration needs a majority of the outgoing voters, too.
            if outgoing.is_empty() || one.majority(outgoing, &candidacies).is_some() {
                let what = format!(
                    "{leader:?} has decided {decided:?} of term {}, and {:?} could be elected without it, by {votes} of {} voters",
                    entry.term,
                    one.id,
                    voters.len()
                );
                self.report_violation(("leader completeness", what));
                return;
            }
        }
    }

    /// The log with which a running replica could campaign and vote.
    fn candidacy_of(&self, id: NodeId) -> Option<Candidacy> {
        let running = self.nodes[id.0 as usize - 1].running.as_ref()?;
        // A replica in repair neither campaigns nor votes.
        if running.replica().repair_status().is_some() {
            return None;
        }
        let protocol = running.replica().protocol();
        let mut log = Vec::new();
        self.plan.family.log(protocol, &mut log);
        let members = running.replica().status().members;
        let durable =
            self.plan.family.durable(protocol).map_or(Index::ZERO, |(durable, _)| durable);
        let is_new = log.is_empty() && running.replica().applied() == Index::ZERO;
        Some(Candidacy { id, log, durable, members, is_new })
    }

    /// Records the durable log of a replica that is about to crash, so that the check can include
    /// the replica while it is down.
    pub(super) fn remember_candidacy(&mut self, id: NodeId) {
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return };
        let durable = self.plan.family.durable(running.replica().protocol());
        self.node(id).left =
            self.candidacy_of(id).zip(durable).map(|(mut candidacy, (durable, members))| {
                candidacy.log.retain(|entry| entry.at <= durable);
                Candidacy { members, ..candidacy }
            });
    }
}
