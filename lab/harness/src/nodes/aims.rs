//! Faults that wait for their moment: an acknowledgement, a new leader, or the middle of a write.

use std::time::Duration;

use synod_core::Rng;

use super::nemesis::ArmedFault;
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::schedule::{Aim, Fault, FaultKind};

/// A `leader` fault stays this long on a node. Programs without a leader would otherwise move it
/// with every message.
const DWELL: Duration = Duration::from_millis(50);

impl ProgramRun<'_> {
    /// The running node that has recently sent the most.
    pub(super) fn busiest(&self) -> Option<usize> {
        (0..self.nodes.len())
            .filter(|&node| self.nodes[node].stage != Stage::Down)
            .max_by_key(|&node| self.nodes[node].activity)
    }

    /// Starts the first fault that waits for this moment, and that `fits`.
    pub(super) fn strike(
        &mut self,
        moment: &Aim,
        node: usize,
        fits: impl Fn(&ArmedFault) -> bool,
    ) -> Step {
        let now = self.now();
        let leader = self.leaders.current;
        let is_due = |armed: &ArmedFault| {
            let has_successor = |number: usize| {
                let isolation = &self.nemesis.started[number];
                leader.is_some_and(|leader| !isolation.targets.contains(&leader))
                    && now > isolation.report.from + DWELL
            };
            armed.fault.aim == *moment && fits(armed) && armed.continues.is_none_or(has_successor)
        };
        let Some(position) = self.nemesis.armed.iter().position(is_due) else { return Ok(()) };
        let ArmedFault { mut fault, latest, continues } = self.nemesis.armed.remove(position);
        let Some(previous) = continues else { return self.start_fault(&fault, Some(node)) };
        // A `leader` fault releases the old leader, and spends its remaining time on the new one.
        self.nemesis.started[previous].report.to = now;
        self.end_faults(now)?;
        fault.duration = latest.saturating_sub(now);
        self.start_fault(&fault, leader)
    }

    /// Lets a `leader` fault move on to the next leader. Figure 8 of the Raft paper needs three
    /// such cuts in a row.
    pub(super) fn await_successor(&mut self, fault: &Fault, number: usize, rng: &mut Rng) {
        let aims = [Aim::NewLeader, Aim::NewLeader, Aim::Ack, Aim::Ack, Aim::MidWrite];
        let aim = aims[rng.below(aims.len() as u64) as usize].clone();
        // Another start gives it other random choices.
        let fault = Fault { aim, at: fault.at + Duration::from_millis(1), ..fault.clone() };
        let latest = self.nemesis.started[number].report.to;
        self.nemesis.armed.push(ArmedFault { fault, latest, continues: Some(number) });
    }

    /// A node has sent something to one peer. If it replicates a write, the other peers do not have
    /// that yet.
    pub(super) fn sent_to_peer(&mut self, node: usize) -> Step {
        if !self.nemesis.armed.iter().any(|armed| armed.fault.aim == Aim::MidWrite) {
            return Ok(());
        }
        let mut pending = self.clients.all.iter().filter_map(|client| client.pending.as_ref());
        if !pending.any(|pending| pending.request.is_update) {
            return Ok(());
        }
        let busiest = self.busiest();
        let leader = self.leaders.current;
        self.strike(&Aim::MidWrite, node, |armed| {
            let target = if armed.continues.is_some() { leader } else { busiest };
            armed.fault.kind != FaultKind::Power && target == Some(node)
        })
    }

    /// Looks for a new leader among servers.
    pub(super) fn compare_activity(&mut self) -> Step {
        let activity: Vec<u64> = self.nodes.iter().map(|node| node.activity).collect();
        let Some(leader) = self.leaders.compare(&activity) else { return Ok(()) };
        self.strike(&Aim::NewLeader, leader, |_| true)
    }
}
