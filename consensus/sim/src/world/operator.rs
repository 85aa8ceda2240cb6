//! The operator of a long run, who replaces failed machines.
//!
//! In a seed's run of a minute, failures are permanent. A cluster that runs for a year loses disks
//! as real ones do, and an operator replaces them. Once a minute the simulated operator asks the
//! leader to replace lost machines, and switches off those that are no longer members. While one
//! disk is lost, corrupted, failing or about to fail, no other one is hit; none is hit while a
//! voter is down; and no member is removed meanwhile: three replicas do not tolerate two losses at
//! once. All other faults may coincide. A wiped machine gets an hour to replace itself, where the
//! protocol allows that.
//!
//! The operator also keeps statistics: the replaced machines, and the longest time without a
//! decision.

use std::time::Duration;

use synod_core::{Change, NodeId, Time};

use super::node::Process;
use super::{Event, Health, Outcome, World};
use crate::disk::SimDisk;
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The interval between two rounds of the operator.
const ROUND: Duration = Duration::from_secs(60);

/// The time after which the operator replaces a machine that still runs with a corrupted disk, or a
/// wiped machine that has not replaced itself.
const REPLACED_AFTER: Duration = Duration::from_secs(3600);

/// The statistics of a long run.
#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// The operator's requests to replace a lost or damaged machine, including repeated ones.
    pub replaced: u64,
    /// Machines that were switched off: removed members, and non-voters with a failing disk.
    pub retired: u64,
    /// Disk faults and configuration changes that were skipped because the cluster was not healthy.
    pub spared: u64,
    /// The longest time without a decision, with a resolution of one second.
    pub longest_pause: Duration,
    /// When each failed machine was first seen as such.
    since: Vec<(NodeId, Time)>,
    /// The number of decided commands at the last sample.
    decided: usize,
    /// The time of the last sample at which `decided` had grown.
    decided_at: Time,
}

impl<S: Subject> World<S> {
    /// Adds an operator to the cluster.
    pub fn employ(&mut self) {
        self.compares_histories = true;
        self.operator = Some(Operator { decided_at: self.now, ..Operator::default() });
        self.events.push(self.now + ROUND, Event::Operator);
    }

    /// The operator's statistics.
    #[must_use]
    pub fn books(&self) -> Option<&Operator> {
        self.operator.as_ref()
    }

    /// Ends a long run with the liveness phase and all checks.
    #[must_use]
    pub fn retire(mut self) -> Outcome<S> {
        self.operator = None;
        self.conclude()
    }

    /// Runs the simulation and tracks decisions, second by second.
    pub fn live_for(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end && self.violation.is_none() {
            self.run_until((self.now + Duration::from_secs(1)).min(end));
            let now = self.now;
            let decided = self.ledger.len();
            let Some(operator) = &mut self.operator else { continue };
            if decided > operator.decided {
                operator.decided = decided;
                operator.decided_at = now;
            }
            operator.longest_pause = operator.longest_pause.max(now.since(operator.decided_at));
        }
    }

    /// The voters of the latest decided configuration that have failed.
    fn failed_voters(&self) -> Vec<NodeId> {
        let lost = |id: &NodeId| {
            let node = &self.nodes[id.0 as usize - 1];
            node.health != Health::Fine || node.harmed || node.disk.is_failing()
        };
        self.voters().into_iter().filter(lost).collect()
    }

    /// Whether another disk may be lost: there are at least three voters, and every one is up,
    /// healthy and nearly up to date. A disk with a trap for a permanent failure counts as lost
    /// already. A refusal is counted in [`Operator::spared`].
    pub fn may_be_harmed(&mut self) -> bool {
        let decided = self.ledger.len() as u64;
        let is_whole = self.voters().len() >= 3
            && self.failed_voters().is_empty()
            && self.voters().iter().all(|id| {
                let node = &self.nodes[id.0 as usize - 1];
                let is_near =
                    |running: &Process<S>| running.replica().machine().count + 100 > decided;
                !node.disk.is_to_fail() && node.running.as_ref().is_some_and(is_near)
            });
        if !is_whole && let Some(operator) = &mut self.operator {
            operator.spared += 1;
        }
        is_whole
    }

    /// Runs one round of the operator: retires machines, and asks the leader to replace at most one
    /// failed voter.
    pub(super) fn run_operator_round(&mut self) {
        let Some(mut operator) = self.operator.take() else { return };
        let now = self.now;
        self.events.push(now + ROUND, Event::Operator);
        self.switch_off_the_dismissed(&mut operator);
        self.switch_off_what_fails(&mut operator);
        let lost = self.failed_voters();
        operator.since.retain(|(id, _)| lost.contains(id));
        for id in lost {
            if !operator.since.iter().any(|(known, _)| *known == id) {
                operator.since.push((id, now));
            }
        }
        let due = operator.since.iter().find(|(id, since)| {
            let node = &self.nodes[id.0 as usize - 1];
            let is_useless = node.health != Health::Fine || node.disk.is_failing();
            let replaces_itself = self.occupant(*id) != *id;
            let is_urgent = is_useless && !replaces_itself;
            is_urgent || now.since(*since) >= REPLACED_AFTER
        });
        let leader = self.leader().filter(|leader| self.paused(*leader).is_none());
        if let (Some((lost, _)), Some(leader)) = (due.copied(), leader)
            && let Some(running) = &self.node(leader).running
            && !running.replica().status().members.is_joint()
        {
            let newcomer = self.candidate();
            let changes = vec![Change::Remove(lost), Change::AddVoter(newcomer)];
            self.recorder.note(now, Some(leader), || {
                TraceKind::Note(format!("the operator replaces {lost:?} by {newcomer:?}"))
            });
            operator.replaced += 1;
            self.with_member(leader, |member, now| member.reconfigure_unchecked(now, changes));
        }
        self.operator = Some(operator);
    }

    /// Switches off non-voters with a failing disk, which would restart for ever.
    fn switch_off_what_fails(&mut self, operator: &mut Operator) {
        let voters = self.voters();
        let fails =
            |node: &&super::SimMachine<S>| node.health == Health::Fine && node.disk.is_failing();
        let failing: Vec<NodeId> = self.nodes.iter().filter(fails).map(|node| node.id).collect();
        for id in failing.into_iter().filter(|id| !voters.contains(id)) {
            operator.retired += 1;
            self.take_down(id);
            self.node(id).health = Health::Dead("its disk fails".to_owned());
        }
    }

    /// Returns a healthy machine that was created for a direct configuration change, but has never
    /// been a member.
    pub(super) fn spare(&self) -> Option<NodeId> {
        let known =
            |id: NodeId| self.ledger.has_known(id) || self.membership.dismissed.contains(&id);
        self.nodes
            .iter()
            .find(|node| {
                node.health == Health::Fine
                    && node.joined == super::JoinMethod::Directly
                    && !node.harmed
                    && !known(node.id)
            })
            .map(|node| node.id)
    }

    /// Switches off removed members and deletes their disks.
    fn switch_off_the_dismissed(&mut self, operator: &mut Operator) {
        let Some(members) = self.ledger.members().cloned() else { return };
        let gone: Vec<NodeId> = self
            .nodes
            .iter()
            .map(|node| node.id)
            .filter(|id| !members.all().any(|member| member == *id))
            .filter(|id| id.0 <= self.plan.nodes || self.ledger.has_known(*id))
            .filter(|id| self.nodes[id.0 as usize - 1].health == Health::Fine)
            .collect();
        for id in gone {
            operator.retired += 1;
            self.take_down(id);
            let node = self.node(id);
            node.health = Health::Dead("the cluster let it go".to_owned());
            self.coverage.add(&self.nodes[id.0 as usize - 1].disk.coverage());
            let seed = self.disk_rng.next_u64();
            self.node(id).disk = SimDisk::new(seed);
        }
    }
}
