//! Stalls the applier of a simulated node, so that the node's back pressure has work to do.
//!
//! During a stall each waiting proposal counts as many MiB. So the node soon holds commands back
//! and notifies its peers, and then ignores its peers and falls behind them.
//!
//! The installation of a peer's snapshot can be slow too, and can then fail. Meanwhile the node
//! confirms the log as usual, so membership changes must not rely on the log alone.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{NodeId, Rng, Time};
use synod_sim::faults::FaultKind;
use synod_sim::world::Plan;

use crate::state::congestion::Congestion;
use crate::state::jobs::Jobs;

/// The share of waiting proposals with which a stall begins.
const STALL_SHARE: f64 = 0.1;
/// The longest stall, in milliseconds.
const STALL_MILLIS: u64 = 500;
/// The size that each proposal seems to have during a stall.
const PROPOSAL_BYTES: usize = 20 << 20;

/// The share of peers' snapshots whose installation is slow.
const SLOW_INSTALL_SHARE: f64 = 0.5;
/// The longest installation, in election timeouts. An automatic promotion takes two.
const INSTALL_ELECTIONS: u64 = 10;
/// The share of slow installations that fail.
const FAILED_INSTALL_SHARE: f64 = 0.6;

/// What a run's plan allows for installations.
#[derive(Clone, Copy)]
pub(super) struct InstallFaults {
    election_timeout: Duration,
    /// A failure ends the process, so only a run that kills processes has failures.
    may_fail: bool,
}

impl InstallFaults {
    pub(super) fn of(plan: &Plan) -> InstallFaults {
        InstallFaults {
            election_timeout: plan.election,
            may_fail: plan.faults.has(FaultKind::Kill),
        }
    }
}

/// A slow installation in progress.
#[derive(Clone, Copy)]
pub(super) struct SlowInstall {
    pub(super) ends_at: Time,
    pub(super) fails: bool,
}

/// When each node has sent its last notice of congestion. Notices bypass the simulated network.
pub(super) type Notices = BTreeMap<NodeId, Time>;

/// The stalls and the back pressure of one node.
pub(super) struct Slowness {
    node: NodeId,
    pub(super) congestion: Congestion,
    now: Time,
    faults_end: Time,
    stalled_until: Option<Time>,
}

impl Slowness {
    pub(super) fn new(node: NodeId) -> Slowness {
        Slowness {
            node,
            congestion: Congestion::new(node),
            now: Time::ZERO,
            faults_end: Time::ZERO,
            stalled_until: None,
        }
    }

    /// Returns whether the applier is stalled, now that `proposals` wait for it. A stall may begin.
    pub(super) fn stalls(&mut self, jobs: &Jobs, proposals: usize, rng: &mut Rng) -> bool {
        if self.stalled_until.is_none() {
            if self.now >= self.faults_end || !rng.chance(STALL_SHARE) {
                return false;
            }
            let end = self.now + Duration::from_millis(rng.between(1, STALL_MILLIS));
            self.stalled_until = Some(end.min(self.faults_end));
        }
        jobs.set_simulated_load(proposals * PROPOSAL_BYTES);
        true
    }

    /// Decides whether an installation that begins now is slow. No time has passed while a node
    /// starts, so the node's own snapshot is never delayed.
    pub(super) fn draw_install(&self, faults: InstallFaults, rng: &mut Rng) -> Option<SlowInstall> {
        if self.now >= self.faults_end || !rng.chance(SLOW_INSTALL_SHARE) {
            return None;
        }
        let duration = faults.election_timeout * rng.between(1, INSTALL_ELECTIONS) as u32;
        let fails = faults.may_fail && rng.chance(FAILED_INSTALL_SHARE);
        // A failure comes early, because none may follow the end of the faults.
        let duration = if fails { duration / 4 } else { duration };
        Some(SlowInstall { ends_at: self.faults_end.min(self.now + duration), fails })
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.stalled_until.is_some()
    }

    /// Whether a stall has lasted its time, so that the applier must run.
    pub(super) fn is_stall_over(&self) -> bool {
        self.stalled_until.is_some_and(|end| end <= self.now)
    }

    pub(super) fn end_stall(&mut self, jobs: &Jobs) {
        self.stalled_until = None;
        jobs.set_simulated_load(0);
    }

    /// Advances the time, and exchanges notices with the peers.
    pub(super) fn pass_time(
        &mut self,
        now: Time,
        faults_end: Time,
        jobs: &Jobs,
        notices: &mut Notices,
    ) {
        for (from, sent_at) in notices.iter() {
            if *from != self.node && *sent_at >= self.now {
                self.congestion.on_notice(*sent_at, *from);
            }
        }
        self.now = now;
        self.faults_end = faults_end;
        if self.congestion.tick(now, jobs) {
            notices.insert(self.node, now);
        }
    }
}
