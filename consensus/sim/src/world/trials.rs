//! Trials of a cluster that has recovered, with all of its voters running.
//!
//! A *trial* is a scripted scenario with an expected outcome. The liveness phase shows only
//! progress on a quiet, fast network. The trials here show that a leader outlasts a pause that is
//! shorter than the election timeout, and that a member catches up over a link with little
//! bandwidth while clients keep writing.

use std::time::Duration;

use synod_core::NodeId;
use synod_node::Detection;

use super::{LIVENESS_ELECTIONS_MAX, World};
use crate::faults::FaultKind;
use crate::oracle::ledger::Judging;
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The number of election timeouts that a snapshot takes on a narrow link.
pub(super) const SNAPSHOT_ELECTIONS: u32 = 6;
/// The number of writes in each election timeout of `catch_up_under_load`.
const WRITES: u32 = 4;

impl<S: Subject> World<S> {
    /// Runs the trials that suit this run. They need a total order of final decisions, and all
    /// voters must be in `core`, the replicas that the liveness phase has healed.
    pub(super) fn run_trials(&mut self, core: &[NodeId]) {
        let voters = self.voters();
        let is_whole = voters.iter().all(|id| core.contains(id) && self.is_open(*id));
        if !is_whole || self.ledger.judging() != Judging::Places {
            return;
        }
        if self.plan.replaces_wiped() && self.has_requests() {
            self.impersonate();
        }
        // An adaptive detector and a preferred member may both replace a leader sooner.
        if self.plan.detection != Detection::Adaptive && self.plan.preferred.is_empty() {
            self.pause_the_leader();
        }
        self.run_machine_trial();
        self.run_slow_trial();
        if self.plan.faults.has(FaultKind::Bandwidth)
            && self.plan.properties().losses_max(voters.len()) > 0
        {
            self.catch_up_under_load();
        }
        // With limited bandwidth the simulator pads snapshots, and the state machine reserves no
        // space for that padding.
        let has_volumes = self.plan.faults.has(FaultKind::NearlyFull)
            && !self.plan.faults.has(FaultKind::Bandwidth);
        // The space trials take ten times as long as the rest of a run, so only some runs have
        // them.
        if has_volumes && self.rng.chance(0.2) {
            self.run_space_trials();
        }
    }

    /// Checks that a steady leader is not deposed by a pause well below the election timeout.
    fn pause_the_leader(&mut self) {
        let (Some((heartbeat, timeout)), Some((since, leader, _))) =
            (self.plan.timing(), self.elected)
        else {
            return;
        };
        if self.leader() != Some(leader) || self.now.since(since) < self.plan.answer * 2 {
            return;
        }
        // Skip the trial if an earlier fault still delays a sync or a heartbeat: that delay would
        // add to the pause.
        let Some(replica) = self.node(leader).running.as_ref().map(|running| running.replica())
        else {
            return;
        };
        let status = replica.status();
        let (written, durable) = replica.log_marks();
        let mut voters = status.peers.iter().filter(|peer| status.members.is_voter(peer.id));
        if written > durable
            || voters.any(|peer| peer.silent.is_none_or(|silent| silent > heartbeat * 5 / 4))
        {
            return;
        }
        let pause = (timeout - heartbeat) / 2;
        let voters = self.voters();
        self.recorder.note(self.now, Some(leader), || {
            TraceKind::Fault(format!("stands still for {pause:?}"))
        });
        self.stand_still(leader, pause);
        self.run_for(timeout);
        if self.leader() != Some(leader) && self.voters() == voters {
            let what = format!(
                "{leader:?} is deposed after a pause of {pause:?}; the timeout is {timeout:?}"
            );
            self.report_violation(("the election timeout is honoured", what));
        }
    }

    /// Checks that a lagging member catches up although a snapshot takes several election timeouts
    /// to send. Writes continue, so newer snapshots may appear during the transfer.
    fn catch_up_under_load(&mut self) {
        let mut voters = self.voters();
        let leader = self.leader();
        // The leader sorts last, so it takes the writes, and a follower falls behind.
        voters.sort_by_key(|id| Some(*id) == leader);
        let [late, .., writer] = voters[..] else { return };
        self.take_down(late);
        for _ in 0..SNAPSHOT_ELECTIONS {
            self.write_for_an_election(writer);
        }
        let running =
            self.nodes.iter().filter_map(|node| node.running.as_ref()?.replica().snapshot());
        let bytes = running
            .map(|snapshot| snapshot.bytes)
            .max()
            .unwrap_or_default()
            .max(super::lives::BALLAST_BYTES);
        self.time_per_byte =
            [Duration::ZERO, self.plan.election * SNAPSHOT_ELECTIONS / bytes as u32];
        self.recorder.note(self.now, Some(late), || {
            TraceKind::Fault("returns over a narrow link".to_owned())
        });
        self.bring_up(late);
        for _ in 0..2 * LIVENESS_ELECTIONS_MAX {
            let decided = self.ledger.len() as u64;
            self.write_for_an_election(writer);
            if self.stands_behind(late) >= Some(decided)
                || !self.voters().contains(&late)
                || self.violation.is_some()
            {
                return;
            }
        }
        let has = self.stands_behind(late).unwrap_or_default();
        let decided = self.ledger.len();
        self.report_violation((
            "a connected member catches up",
            format!("{late:?} has {has} of {decided} commands"),
        ));
    }

    /// Writes at a member for the duration of one election timeout.
    fn write_for_an_election(&mut self, at: NodeId) {
        for _ in 0..WRITES {
            self.submit(at);
            self.run_for(self.plan.election / WRITES);
        }
    }
}
