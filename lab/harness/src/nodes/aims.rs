//! Starts faults at the moments at which replication is most fragile: right after an
//! acknowledgement, when a new leader appears, or in the middle of a write. A fault at a random
//! time would rarely hit these short windows.
//!
//! The code that sees the moment of an armed fault calls [`ProgramRun::trigger_fault`] before it
//! routes the node's next message, so that the fault can still stop that message. [`super::faults`]
//! arms the faults, and starts those whose moment does not come.
//!
//! A `leader` fault follows the leadership. It isolates n1, say, and arms a copy of itself. The
//! started fault is that copy's *predecessor*. When n2 has taken over and the copy's moment comes,
//! n1 is reconnected and n2 is isolated, and so on until the fault's time is over. Some bugs need
//! three such cuts in a row, such as committing an entry of an old term (Raft paper, figure 8).
//!
//! The test does not know the nodes' protocol, so it has two guesses at the leader. The *busiest*
//! node has recently sent the most. `leaders.current` is the node that was last seen to take over.

use std::time::Duration;

use synod_core::Rng;

use super::nemesis::ArmedFault;
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::schedule::{Aim, Fault, FaultKind};

/// A `leader` fault stays at least this long on a node. Programs without a leader would otherwise
/// move it with every message.
const SHORTEST_ISOLATION: Duration = Duration::from_millis(50);

/// The moments at which a `leader` fault moves to the next leader. Each entry is equally likely. A
/// repeated entry has twice the weight; the weights are a rule of thumb.
const SUCCESSOR_AIMS: [Aim; 5] =
    [Aim::NewLeader, Aim::NewLeader, Aim::Ack, Aim::Ack, Aim::MidWrite];

impl ProgramRun<'_> {
    /// The running node that has recently sent the most, which is probably the leader.
    pub(super) fn busiest(&self) -> Option<usize> {
        (0..self.nodes.len())
            .filter(|&node| self.nodes[node].stage != Stage::Down)
            .max_by_key(|&node| self.nodes[node].activity)
    }

    /// Reports that `node` has reached a `moment`. Starts the first armed fault that waits for this
    /// moment and that `is_eligible` accepts, if there is one. Further faults keep waiting.
    pub(super) fn trigger_fault(
        &mut self,
        moment: &Aim,
        node: usize,
        is_eligible: impl Fn(&ArmedFault) -> bool,
    ) -> Step {
        let now = self.now();
        let position = self.nemesis.armed.iter().position(|armed| {
            armed.fault.aim == *moment && is_eligible(armed) && !self.awaits_successor(armed, now)
        });
        let Some(position) = position else { return Ok(()) };
        let ArmedFault { mut fault, deadline, predecessor } = self.nemesis.armed.remove(position);
        // Every fault but the copy of a `leader` fault simply starts on the node.
        let Some(predecessor) = predecessor else { return self.start_fault(&fault, Some(node)) };

        // A `leader` fault releases the old leader, and spends its remaining time on the new one.
        let leader = self.leaders.current;
        // `report.to` is the planned end of the old isolation. Moving it to now makes `end_faults`
        // undo that isolation.
        self.nemesis.started[predecessor].report.to = now;
        self.end_faults(now)?;
        // The copy's `deadline` is the planned end of the whole fault. It is checked only
        // periodically, so it may have passed a moment ago.
        fault.duration = deadline.saturating_sub(now);
        // The target is `leader` instead of `node`, because the acknowledgement that has triggered
        // the move may come from a follower that forwards requests.
        self.start_fault(&fault, leader)
    }

    /// Whether this is the armed copy of a `leader` fault that must not move yet. It moves only
    /// after a node other than the isolated one has taken over.
    fn awaits_successor(&self, armed: &ArmedFault, now: Duration) -> bool {
        let Some(predecessor) = armed.predecessor else { return false };
        let isolation = &self.nemesis.started[predecessor];
        let has_successor =
            self.leaders.current.is_some_and(|leader| !isolation.targets.contains(&leader));
        let has_just_begun = now <= isolation.report.from + SHORTEST_ISOLATION;
        !has_successor || has_just_begun
    }

    /// Arms the copy of a `leader` fault that moves it to the next leader. `fault_index` is the
    /// fault's position among the started ones.
    pub(super) fn arm_for_successor(&mut self, fault: &Fault, fault_index: usize, rng: &mut Rng) {
        let aim = SUCCESSOR_AIMS[rng.below(SUCCESSOR_AIMS.len() as u64) as usize].clone();
        // `at` seeds a fault's random choices. The copy gets another value, or every move would
        // draw the same aim. This does not delay the copy, which waits only for its moment.
        let at = fault.at + Duration::from_millis(1);
        self.nemesis.armed.push(ArmedFault {
            fault: Fault { aim, at, ..fault.clone() },
            deadline: self.nemesis.started[fault_index].report.to,
            predecessor: Some(fault_index),
        });
    }

    /// Triggers a `mid-write` fault after a node has sent something to one peer. If the leader is
    /// replicating a write, its other peers do not have that write yet.
    pub(super) fn on_send_to_peer(&mut self, node: usize) -> Step {
        // This runs for every message, so the searches below are skipped unless a fault waits.
        if !self.nemesis.armed.iter().any(|armed| armed.fault.aim == Aim::MidWrite) {
            return Ok(());
        }
        // Without a write in flight, the message is only background traffic, such as a heartbeat.
        if !self.clients.all.iter().any(|client| client.has_pending_update()) {
            return Ok(());
        }
        let busiest = self.busiest();
        let leader = self.leaders.current;
        self.trigger_fault(&Aim::MidWrite, node, |armed| {
            // Only a message of the leader counts. Most faults take the busiest node for it. The
            // copy of a `leader` fault cannot, because the isolated node may still be the busiest.
            let target = if armed.predecessor.is_some() { leader } else { busiest };
            // For a power loss the middle of a write is a sync, which `disks` watches for.
            let waits_for_sync = armed.fault.kind == FaultKind::Power;
            !waits_for_sync && target == Some(node)
        })
    }

    /// Triggers a `new-leader` fault if another server has clearly become the busiest. With
    /// `--server` the test cannot interpret the packets, so only their number shows a new leader.
    pub(super) fn detect_new_leader_among_servers(&mut self) -> Step {
        let activity: Vec<u64> = self.nodes.iter().map(|node| node.activity).collect();
        let Some(leader) = self.leaders.observe_activity(&activity) else { return Ok(()) };
        self.trigger_fault(&Aim::NewLeader, leader, |_| true)
    }
}
