//! Trials of a cluster that has recovered: it keeps working while its disks or links are slow for a
//! long time, a reset connection costs no election, and on a healthy cluster a killed leader is
//! replaced without an election timeout.

use std::time::Duration;

use synod_core::{Coordinator, Level, NodeId, Time};
use synod_node::Detection;

use super::{LIVENESS_ELECTIONS_MAX, World};
use crate::faults::FaultKind;
use crate::subject::Subject;
use crate::trace::TraceKind;

impl<S: Subject> World<S> {
    /// Draws one of the trials, and runs it if the run has its kind of fault.
    pub(super) fn run_slow_trial(&mut self) {
        let kinds = [FaultKind::SlowDisk, FaultKind::Delay, FaultKind::Reset, FaultKind::Kill];
        let kind = kinds[self.rng.below(kinds.len() as u64) as usize];
        // The trials test failure detection, so nothing else may move the leadership or delay a
        // write.
        let is_plain = self.plan.detection != Detection::Off
            && self.plan.liars.is_empty()
            && self.plan.preferred.is_empty()
            && !self.plan.changes_members()
            && !self.plan.faults.has(FaultKind::Bandwidth)
            && self.nodes.iter().all(|node| node.level == Level::CURRENT && node.running.is_some());
        if !is_plain || !self.plan.faults.has(kind) || self.violation.is_some() {
            return;
        }
        let timeout = self.plan.timing().map_or(self.plan.election, |(_, timeout)| timeout);
        match kind {
            FaultKind::SlowDisk => self.slow_down_disks(timeout),
            FaultKind::Delay => self.slow_down_links(timeout),
            FaultKind::Reset => self.reset_the_leader(timeout),
            _ => self.kill_a_busy_leader(timeout),
        }
    }

    /// Checks that syncs of up to five election timeouts do not cause endless elections.
    fn slow_down_disks(&mut self, timeout: Duration) {
        let sync = self.rng.span(timeout / 10, timeout * 5);
        self.recorder.note(self.now, None, || {
            TraceKind::Fault(format!("syncs take up to {sync:?} from now on"))
        });
        let is_even = self.rng.chance(0.5);
        for node in &mut self.nodes {
            node.slow = if is_even { sync } else { self.rng.span(Duration::ZERO, sync) };
            node.slow_until = Time(u64::MAX);
        }
        self.expect_progress(sync, "slow disks are not dead");
        for node in &mut self.nodes {
            node.slow_until = Time::ZERO;
        }
        self.run_for(sync * 2);
    }

    /// Checks that packet delays of up to one election timeout do not cause endless elections.
    fn slow_down_links(&mut self, timeout: Duration) {
        let delay = self.rng.span(timeout / 10, timeout);
        self.recorder.note(self.now, None, || {
            TraceKind::Fault(format!("packets take {delay:?} from now on"))
        });
        self.network.rates.delay_min = delay;
        self.expect_progress(delay * 2, "slow links are not dead");
        self.network.rates = self.plan.calm;
        self.run_for(delay * 2);
    }

    /// Checks that writes are committed, also after the leader is killed. `step` is the duration of
    /// one slow sync or round trip. A failure is reported as a violation of `property`.
    fn expect_progress(&mut self, step: Duration, property: &'static str) {
        let mut voters = self.voters();
        if !self.write_until_applied(voters[0], step) {
            self.report_violation((
                property,
                format!("nothing is committed with steps of {step:?}"),
            ));
            return;
        }
        let Some(leader) = self.leader().filter(|leader| self.may_lose(*leader)) else { return };
        voters.retain(|id| *id != leader);
        self.crash(leader, None, Duration::ZERO);
        if !self.write_until_applied(voters[0], step) {
            self.report_violation((
                property,
                format!(
                    "nothing is committed after the death of {leader:?}, with steps of {step:?}"
                ),
            ));
        }
        self.bring_up(leader);
    }

    /// Whether the protocol promises progress without this member.
    fn may_lose(&self, id: NodeId) -> bool {
        let running = self.nodes[id.0 as usize - 1].running.as_ref();
        self.plan.properties().losses_max(self.voters().len()) > 0
            && running.is_some_and(|running| {
                self.plan.family.copies_on_majority(running.replica().protocol())
            })
    }

    /// Writes at a member until it has applied several new commands, or a property is violated.
    /// Returns false if the time runs out first.
    fn write_until_applied(&mut self, at: NodeId, step: Duration) -> bool {
        let before = self.ledger.len() as u64;
        // Without a leader, proposers must first back off for longer than a round takes, in each
        // slot.
        let steps = if self.plan.properties().coordinator == Coordinator::Leader { 1 } else { 8 };
        for _ in 0..LIVENESS_ELECTIONS_MAX {
            self.submit(at);
            self.run_for(self.plan.answer + step * steps);
            if self.stands_behind(at) > Some(before + 3) || self.violation.is_some() {
                return true;
            }
        }
        false
    }

    /// Runs until all members have had time to learn of the leader. Returns the leader if it is
    /// unchanged, all logs are idle, and the protocol elects by heartbeats and timeouts.
    fn steady_leader(&mut self, timeout: Duration) -> Option<NodeId> {
        let leader = self.leader()?;
        self.run_for(timeout * 2);
        let is_idle = self
            .nodes
            .iter()
            .all(|node| node.running.as_ref().is_some_and(|running| running.storage.is_idle()));
        (self.leader() == Some(leader) && is_idle && self.plan.timing().is_some()).then_some(leader)
    }

    /// Checks that followers whose connections are reset reconnect, and do not depose the leader.
    fn reset_the_leader(&mut self, timeout: Duration) {
        let Some(leader) = self.steady_leader(timeout) else { return };
        // A follower that learns late of the reset cannot reconnect at once.
        if self.plan.faults.has(FaultKind::MissingHint) {
            return;
        }
        self.recorder.note(self.now, Some(leader), || {
            TraceKind::Fault("a proxy resets the connections to it".to_owned())
        });
        self.close_all_to(leader);
        self.run_for(timeout / 2);
        if self.leader() != Some(leader) {
            self.report_violation(("a reset costs no election", format!("{leader:?} is deposed")));
        }
    }

    /// Checks that the closed connections of a killed leader lead to a new one before the election
    /// timeout.
    fn kill_a_busy_leader(&mut self, timeout: Duration) {
        let Some(leader) = self.steady_leader(timeout) else { return };
        if !self.may_lose(leader) {
            return;
        }
        let Some(running) = &self.node(leader).running else { return };
        let uses_leases = running.replica().protocol().uses_leases();
        let Some((heartbeat, _)) = self.plan.timing() else { return };
        let has_margin = self.plan.disk.1 * 50 < timeout && heartbeat * 10 <= timeout;
        // Failover may be slow if the election itself takes much of the timeout, if a lease must
        // expire first, or if followers learn late of the closed connections.
        if !has_margin || uses_leases || self.plan.faults.has(FaultKind::MissingHint) {
            return;
        }
        // Delay the leader's last entries, so that they arrive after its connections have closed,
        // as they do when a receiver is busy.
        self.network.rates.delay_step = heartbeat / 4;
        for _ in 0..3 {
            self.submit(leader);
        }
        self.network.rates = self.plan.calm;
        self.crash(leader, None, timeout);
        self.run_for(timeout * 4 / 5);
        if self.leader().is_none() {
            self.report_violation((
                "failover is fast",
                format!("no leader {:?} after {leader:?} was killed", timeout * 4 / 5),
            ));
        }
        self.run_for(timeout);
    }
}
