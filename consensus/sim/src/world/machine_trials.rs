//! Trials of leadership where state machines run behind the log: a leader whose state machine hangs
//! hands over, no member that hangs is chosen as a successor, and leadership does not cycle among
//! members that are equally slow.
//!
//! A trial changes only the progress that a state machine shows to its node. It judges the
//! transfers that the nodes begin, because a protocol may refuse a transfer, or elect any member.

use std::time::Duration;

use synod_core::{Level, NodeId};
use synod_node::{Application as _, Detection};

use super::World;
use crate::faults::FaultKind;
use crate::machine::Stall;
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The election timeouts within which a leader that hangs must begin a transfer.
const HUNG_ELECTIONS: u32 = 16;
/// The election timeouts for which a member that hangs is watched. A leader would prefer it
/// within that time.
const WATCHED_ELECTIONS: u32 = 8;
/// The election timeouts between the ends of two members' batches. It is more than a leader may lag.
const STAGGER_ELECTIONS: u32 = 8;
/// The number of batches that end in the trial of equally slow members.
const BATCHES: usize = 6;

impl<S: Subject> World<S> {
    /// Runs one of the trials, if all voters report the progress of their state machines.
    pub(super) fn run_machine_trial(&mut self) {
        let (Some((_, timeout)), Some(leader)) = (self.plan.timing(), self.leader()) else {
            return;
        };
        let voters = self.voters();
        let is_plain = self.plan.detection != Detection::Off
            && !self.plan.faults.has(FaultKind::Bandwidth)
            && self.nodes.iter().all(|node| node.level == Level::CURRENT);
        let has_trio = voters.len() >= 3 && voters.contains(&leader);
        let all_report = voters.iter().all(|id| self.reports_progress(*id));
        if !is_plain || !has_trio || !all_report || self.violation.is_some() {
            return;
        }
        self.successors = Some(Vec::new());
        match self.rng.below(3) {
            0 => self.hang_the_leader(leader, timeout),
            1 => self.stop_beside_a_hung_follower(leader, &voters, timeout),
            _ => self.slow_down_all_machines(&voters, timeout),
        }
        self.successors = None;
        for id in voters {
            self.set_stall(id, None);
        }
        // A preferred member takes over now, which would disturb the next trial.
        self.run_for(timeout * WATCHED_ELECTIONS);
    }

    /// Records the target of a member's leadership transfer, during a trial.
    pub(super) fn note_successor(&mut self, id: NodeId) {
        let Some(successors) = &mut self.successors else { return };
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return };
        let Some(to) = running.member.successor() else { return };
        if successors.last() != Some(&to) {
            successors.push(to);
        }
    }

    /// Returns the targets of the transfers since the last call.
    fn take_successors(&mut self) -> Vec<NodeId> {
        self.successors.replace(Vec::new()).unwrap_or_default()
    }

    fn reports_progress(&self, id: NodeId) -> bool {
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return false };
        let replica = running.replica();
        replica.machine().progress(replica.applied()).is_some()
    }

    /// Checks that a leader that hangs hands over, and does not get the leadership back.
    fn hang_the_leader(&mut self, leader: NodeId, timeout: Duration) {
        let Some(stall) = self.hang(leader, timeout) else { return };
        self.write_slowly(HUNG_ELECTIONS, timeout);
        if self.take_successors().is_empty() && self.leader() == Some(leader) {
            let what =
                format!("{leader:?} hangs at index {}, and does not hand over", stall.applied);
            self.report_violation(("the leader's state machine works", what));
            return;
        }
        self.write_slowly(WATCHED_ELECTIONS, timeout);
        if self.take_successors().contains(&leader) {
            self.report_hung_successor(leader);
        }
    }

    /// Checks that a leader that is about to stop passes over a follower that hangs.
    fn stop_beside_a_hung_follower(
        &mut self,
        leader: NodeId,
        voters: &[NodeId],
        timeout: Duration,
    ) {
        // Of followers with equal logs, the last would be chosen.
        let hung = *voters.iter().rfind(|id| **id != leader).expect("there are three voters");
        if self.hang(hung, timeout).is_none() || self.leader() != Some(leader) {
            return;
        }
        // Only the first choice is judged, because a protocol may refuse all others.
        let mut first_choice = None;
        self.with_member(leader, |member, now| {
            member.hand_over(now, None);
            first_choice = member.successor();
        });
        if first_choice == Some(hung) {
            self.report_hung_successor(hung);
        }
        self.run_for(timeout * 2);
    }

    /// Checks that leadership stays where it is while all members work on long batches, which end
    /// at different times.
    fn slow_down_all_machines(&mut self, voters: &[NodeId], timeout: Duration) {
        let text = || TraceKind::Fault("all state machines are equally slow".to_owned());
        self.recorder.note(self.now, None, text);
        // The members form three groups. Each round ends the oldest batch, and its group then takes
        // all entries so far. The first three rounds only begin a batch.
        let mut newest = voters.iter().map(|id| self.delivered(*id)).max().unwrap_or(0);
        let mut batch_ends = [newest; 3];
        for round in 0..3 + BATCHES {
            let group = round % 3;
            let applied = batch_ends[group];
            newest = self.delivered(voters[0]).max(newest + 1);
            batch_ends[group] = newest;
            for id in voters.iter().skip(group).step_by(3) {
                self.set_stall(*id, Some(Stall { applied, batch_end: newest }));
            }
            if round >= 2 {
                self.write_slowly(STAGGER_ELECTIONS, timeout);
            }
        }
        // One transfer may be due to a priority.
        let successors = self.take_successors();
        if successors.len() > 1 {
            let what = format!("all are equally slow, and hand over to {successors:?} in turn");
            self.report_violation(("leadership does not cycle", what));
        }
    }

    /// Lets a state machine hang, and writes until the other members can know that. Returns `None`
    /// if they have applied nothing further.
    fn hang(&mut self, id: NodeId, timeout: Duration) -> Option<Stall> {
        self.recorder
            .note(self.now, Some(id), || TraceKind::Fault("its state machine hangs".to_owned()));
        let applied = self.delivered(id);
        let stall = Stall { applied, batch_end: applied + 1 };
        self.set_stall(id, Some(stall));
        self.write_slowly(1, timeout);
        let has_passed = self.voters().iter().all(|id| self.delivered(*id) >= stall.batch_end);
        self.run_for(timeout * 2);
        self.take_successors();
        has_passed.then_some(stall)
    }

    fn report_hung_successor(&mut self, hung: NodeId) {
        let what = format!("the leadership is offered to {hung:?}, whose state machine hangs");
        self.report_violation(("a successor's state machine works", what));
    }

    /// Writes at the leader once in each of so many election timeouts.
    fn write_slowly(&mut self, elections: u32, timeout: Duration) {
        for _ in 0..elections {
            if let Some(leader) = self.leader() {
                self.submit(leader);
            }
            self.run_for(timeout);
        }
    }

    /// The last index that a member has passed to its state machine; zero if it is down.
    fn delivered(&self, id: NodeId) -> u64 {
        let running = self.nodes[id.0 as usize - 1].running.as_ref();
        running.map_or(0, |running| running.replica().applied().0)
    }

    fn set_stall(&mut self, id: NodeId, stall: Option<Stall>) {
        if let Some(running) = &mut self.node(id).running {
            running.member.machine_mut().stall = stall;
        }
    }
}
