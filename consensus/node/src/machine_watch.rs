//! How far the members' state machines have come, where they run behind the log.
//!
//! The library applies commands and installs snapshots on another thread. So a member can confirm
//! the whole log while its state machine has nothing yet, and may still fail. A quorum that needs
//! such a member is lost with it. Each member therefore reports its progress to the voters, once in
//! a heartbeat interval, and membership changes wait for these reports.
//!
//! The reports also decide [who leads](crate::placement). A state machine is measured against the
//! *front*, the highest index that any voter has applied, and not against the commit index. So
//! members that are equally slow are not behind.
//!
//! The store's state machine keeps step with the log, so its members send no reports.

use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use synod_core::wire::{Reader, put_u64};
use synod_core::{NodeId, Time, Wire, WireError, mutant};

use crate::Settings;
use crate::machine_mutants::Mutant;
use crate::roster::Roster;

/// How many election timeouts a library leader's state machine may be behind that of another
/// voter; the leader then hands over.
const LEADER_LAG_ELECTIONS_MAX: u32 = 6;

/// The progress of a state machine that runs behind the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MachineProgress {
    /// The index up to which the state machine has applied the log.
    pub applied: u64,
    /// Whether the state machine has yet to finish installing a snapshot.
    pub is_installing: bool,
}

impl MachineProgress {
    /// The word in a member's published name which says that the member sends and reads reports.
    /// Other releases compare it, so it must never change.
    pub const ANNOUNCEMENT: &str = "reports=progress";
}

impl Wire for MachineProgress {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.applied);
        out.extend_from_slice(&[u8::from(self.is_installing)]);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let applied = from.u64("applied index")?;
        Ok(MachineProgress { applied, is_installing: from.flag("installing")? })
    }
}

/// The work that this member's state machine has yet to do. It is not reported to peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MachineBacklog {
    /// The last index of the batch that the state machine has begun last.
    pub batch_end: u64,
    /// Whether so many commands wait that the member will soon have to ignore its peers.
    pub is_nearly_full: bool,
}

/// What a state machine must show to count as caught up: the index `applied`, in a report that has
/// arrived at `since` or later. An earlier report may be from a process that has stopped.
#[derive(Clone, Copy)]
pub(crate) struct MachineGoal {
    since: Time,
    applied: u64,
}

/// The last known progress of each member's state machine.
#[derive(Default)]
pub(crate) struct MachineWatch {
    /// This member's progress; `None` if its state machine keeps step with the log.
    own: Option<MachineProgress>,
    backlog: MachineBacklog,
    /// The front at each of this member's recent reports, the oldest first.
    fronts: VecDeque<(Time, u64)>,
    /// Each peer's last report, with the time of its arrival.
    reports: BTreeMap<NodeId, (Time, MachineProgress)>,
    /// When this member's next report is due.
    report_at: Time,
}

fn announces_reports(roster: &Roster, id: NodeId) -> bool {
    let Some(member) = roster.attributes(id) else { return false };
    member.name.split(' ').any(|word| word == MachineProgress::ANNOUNCEMENT)
}

impl MachineWatch {
    pub(crate) fn set_own(&mut self, progress: Option<MachineProgress>, backlog: MachineBacklog) {
        self.own = progress;
        self.backlog = backlog;
    }

    /// Whether this member's state machine is installing a snapshot.
    pub(crate) fn is_installing(&self) -> bool {
        self.own.is_some_and(|own| own.is_installing)
    }

    pub(crate) fn on_report(&mut self, now: Time, from: NodeId, progress: MachineProgress) {
        self.reports.insert(from, (now, progress));
    }

    /// When this member's next report is due.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.own.map(|_| self.report_at)
    }

    /// Returns the reports that the member `me` must send now, each with its receiver.
    pub(crate) fn take_due_reports(
        &mut self,
        now: Time,
        me: NodeId,
        roster: &Roster,
        settings: &Settings,
    ) -> Vec<(NodeId, MachineProgress)> {
        if now < self.report_at {
            return Vec::new();
        }
        self.report_at = now + settings.heartbeat;
        self.reports.retain(|id, _| roster.is_member(*id));
        let Some(own) = self.own else { return Vec::new() };
        self.record_front(now, me, roster, settings);
        // A peer without that announcement would log each report as a message that it cannot decode.
        let is_receiver =
            |id| id != me && roster.is_connected(now, id) && announces_reports(roster, id);
        let voters = roster.latest().voters.iter();
        voters.filter(|id| is_receiver(**id)).map(|id| (*id, own)).collect()
    }

    /// Records the present front, and forgets the fronts that no rule needs any more.
    fn record_front(&mut self, now: Time, me: NodeId, roster: &Roster, settings: &Settings) {
        let voters = roster.latest().voters.iter();
        let current = voters.filter_map(|id| self.current(now, me, *id, settings));
        let front = current.map(|progress| progress.applied).max().unwrap_or(0);
        self.fronts.push_back((now, front));
        let oldest_age = settings.election_timeout * LEADER_LAG_ELECTIONS_MAX;
        while self.fronts.get(1).is_some_and(|(at, _)| now.since(*at) >= oldest_age) {
            self.fronts.pop_front();
        }
    }

    /// The front of so many election timeouts ago; zero if this member has not run for so long.
    fn past_front(&self, now: Time, elections: u32, settings: &Settings) -> u64 {
        let age = settings.election_timeout * elections;
        let recorded = self.fronts.iter().rfind(|(at, _)| now.since(*at) >= age);
        recorded.map_or(0, |(_, front)| *front)
    }

    /// The progress of the member `id`, unless its last report is too old to rely on.
    fn current(
        &self,
        now: Time,
        me: NodeId,
        id: NodeId,
        settings: &Settings,
    ) -> Option<MachineProgress> {
        if id == me {
            return self.own;
        }
        let (arrived_at, progress) = self.reports.get(&id)?;
        (now.since(*arrived_at) <= settings.election_timeout).then_some(*progress)
    }

    /// Whether the state machine of the member `id` is at most one election timeout behind the
    /// front. True for a member that sends no reports, which is judged by its log alone.
    pub(crate) fn keeps_up(
        &self,
        now: Time,
        me: NodeId,
        id: NodeId,
        roster: &Roster,
        settings: &Settings,
    ) -> bool {
        if !self.expects_reports(roster, id) {
            return true;
        }
        let Some(progress) = self.current(now, me, id, settings) else { return false };
        !progress.is_installing && progress.applied >= self.past_front(now, 1, settings)
    }

    /// The index that a peer has last reported as applied; zero without a report.
    pub(crate) fn applied_by(&self, peer: NodeId) -> u64 {
        self.reports.get(&peer).map_or(0, |(_, progress)| progress.applied)
    }

    /// The highest index that this member's state machine may have passed.
    ///
    /// Members divide the log into different batches, and report a batch only at its end. So a peer
    /// is ahead only if it has applied the whole batch on which this member works.
    pub(crate) fn own_reach(&self) -> u64 {
        let in_batch = self.backlog.batch_end.saturating_sub(1);
        mutant!(IgnoresBatchInProgress => let in_batch = 0);
        self.own.map_or(0, |own| own.applied.max(in_batch))
    }

    /// Whether this member's state machine is too far behind the front for a leader.
    pub(crate) fn lags(&self, now: Time, settings: &Settings) -> bool {
        self.own_reach() < self.past_front(now, LEADER_LAG_ELECTIONS_MAX, settings)
    }

    /// As [`MachineBacklog::is_nearly_full`].
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.backlog.is_nearly_full
    }

    /// Sorts the candidates for a transfer of leadership, so that those whose state machines keep
    /// up come last. Each has the index up to which its log is known to match the leader's.
    pub(crate) fn sort_successors(
        &self,
        candidates: &mut [(NodeId, u64)],
        keeps_up: impl Fn(NodeId) -> bool,
    ) {
        candidates.sort_by_key(|&(id, matched)| {
            mutant!(SuccessorByLogAlone => return (true, matched, 0));
            (keeps_up(id), matched, self.applied_by(id))
        });
    }

    /// Whether reports are expected from a peer. A peer that has not published its name may be
    /// installing its first snapshot.
    fn expects_reports(&self, roster: &Roster, peer: NodeId) -> bool {
        self.own.is_some() && (!roster.has_started(peer) || announces_reports(roster, peer))
    }

    /// A peer's progress, which is zero before its first report; `None` if it sends no reports.
    pub(crate) fn progress_of(&self, roster: &Roster, peer: NodeId) -> Option<MachineProgress> {
        if !self.expects_reports(roster, peer) {
            return None;
        }
        Some(self.reports.get(&peer).map(|(_, progress)| *progress).unwrap_or_default())
    }

    /// The goal of a test that begins now. It is the position of this member's state machine and
    /// not the commit index, which no state machine may reach in time if commands are slow.
    pub(crate) fn goal(&self, now: Time) -> MachineGoal {
        MachineGoal { since: now, applied: self.own.map_or(0, |own| own.applied) }
    }

    /// Whether a peer's state machine has reached the goal. True for a peer that sends no reports,
    /// which is judged by its log alone.
    pub(crate) fn has_reached(&self, roster: &Roster, peer: NodeId, goal: MachineGoal) -> bool {
        if !self.expects_reports(roster, peer) {
            return true;
        }
        let Some((arrived_at, progress)) = self.reports.get(&peer) else { return false };
        roster.has_started(peer)
            && *arrived_at >= goal.since
            && !progress.is_installing
            && progress.applied >= goal.applied
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{MemberAttributes, NodeCommand};

    use super::*;
    use crate::Envelope;
    use crate::fixture::{A, B, C, Fixture, HEARTBEAT, attributes};

    const OWN: MachineProgress = MachineProgress { applied: 10, is_installing: false };

    /// The leader A, with a peer B that reports and a peer C that does not.
    fn leader() -> Fixture {
        let mut a = Fixture::member(A);
        let name = "level=0 reports=progress".to_owned();
        a.apply(NodeCommand::Publish(B, MemberAttributes { name, ..attributes(B) }));
        a.apply(NodeCommand::Publish(C, attributes(C)));
        a.machines.set_own(Some(OWN), MachineBacklog::default());
        a
    }

    /// Only a new report of a state machine that has caught up meets the goal.
    #[test]
    fn a_goal_needs_a_new_report() {
        let mut a = leader();
        let goal = a.machines.goal(a.now);
        assert!(!a.machines.has_reached(&a.roster, B, goal));
        for (arrived_at, progress, expected) in [
            (a.now - HEARTBEAT, OWN, false),
            (a.now, MachineProgress { applied: 9, ..OWN }, false),
            (a.now, MachineProgress { is_installing: true, ..OWN }, false),
            (a.now, OWN, true),
        ] {
            a.machines.on_report(arrived_at, B, progress);
            assert_eq!(a.machines.has_reached(&a.roster, B, goal), expected, "{progress:?}");
        }
    }

    /// A peer without the announcement neither gets reports nor has to send them.
    #[test]
    fn an_older_release_is_judged_by_its_log() {
        let mut a = leader();
        assert_eq!(a.machines.take_due_reports(a.now, A, &a.roster, &a.settings), [(B, OWN)]);
        assert!(a.machines.has_reached(&a.roster, C, a.machines.goal(a.now)));
    }

    /// Other releases read these bytes.
    #[test]
    fn the_encoding_never_changes() {
        assert_eq!(Envelope::Progress(OWN).to_bytes()[..], [8, 10, 0]);
    }
}
