//! Trials of a member whose data volume is nearly full, in a cluster that has recovered from all
//! other faults.
//!
//! The trials check, in this order:
//!
//! 1. A compaction frees space, although only a few of the kept values can be rewritten at a time.
//! 2. Further writes do not fill the member's memory, and continue when there is space again.
//! 3. The member catches up with space for little more than what it has missed.
//!
//! In all steps, `member` has the full volume, and `writer` proposes the commands.

use std::ops::Range;
use std::time::Duration;

use synod_core::NodeId;

use super::node::Process;
use super::{LIVENESS_ELECTIONS_MAX, World};
use crate::subject::{FileUsage, SpaceCommand, Subject};
use crate::trace::TraceKind;

/// The size of each value that the trials write.
const VALUE_BYTES: u64 = 400;
/// The number of keys that are written for each trial.
const KEYS: u64 = 120;
/// A generous estimate of the bytes that a key takes in a snapshot.
const KEY_BYTES: u64 = 64;

const WRITES_CONTINUE: &str = "writes continue when there is room";

/// Why the trials have ended early.
pub(super) enum TrialEnd {
    /// The run lacks what the next step needs, such as a running member with files of values.
    Unsuited,
    /// A violation has been reported.
    Violated,
    /// A write had no outcome in time. That is allowed while a quorum needs the full volume.
    TimedOut,
}

impl<S: Subject> World<S> {
    /// Runs the trials in order. If a write hangs, writes must continue once there is room.
    pub(super) fn run_space_trials(&mut self) {
        let Some((member, writer)) = self.choose_member_and_writer() else { return };
        if let Err(TrialEnd::TimedOut) = self.try_space_trials(member, writer) {
            self.node(member).disk.set_capacity(u64::MAX);
            if self.node(member).running.is_none() {
                self.bring_up(member);
            }
            let decided = self.ledger.len() as u64;
            // Nothing follows, so it does not matter how this check ends.
            let _ = self.expect_soon(writer, WRITES_CONTINUE, |world| {
                world.submit(writer);
                Ok(world.stands_behind(writer).ok_or(TrialEnd::Unsuited)? > decided)
            });
        }
    }

    fn choose_member_and_writer(&self) -> Option<(NodeId, NodeId)> {
        let mut voters = self.voters();
        let leader = self.leader();
        // The leader sorts last, so it is the writer, and a follower gets the full volume if
        // possible.
        voters.sort_by_key(|id| Some(*id) == leader);
        // Damaged files are kept and take space, so choose a member without any.
        let is_intact = |id: &NodeId| !self.nodes[id.0 as usize - 1].harmed;
        let member = voters.iter().copied().filter(is_intact).find(|id| self.usage(*id).is_ok())?;
        Some((member, *voters.last()?))
    }

    fn try_space_trials(&mut self, member: NodeId, writer: NodeId) -> Result<(), TrialEnd> {
        // Clear the disk space alarms of earlier faults. A member that has restarted since it
        // raised its alarm leaves that to the operator.
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            self.propose_and_wait(writer, SpaceCommand::Disarm(id))?;
        }
        self.propose_and_wait(writer, SpaceCommand::Compact)?;
        self.fill(writer, 0..KEYS)?;
        self.reclaim_with_little_room(member, writer)?;
        self.overfill(member, writer)?;
        // The last trial writes while the member is down.
        if member == writer || self.plan.properties().losses_max(self.voters().len()) == 0 {
            return Err(TrialEnd::Unsuited);
        }
        self.catch_up_with_little_room(member, writer)
    }

    /// Deletes two thirds of the keys, and checks that a compaction frees space with room to move
    /// only a few values.
    fn reclaim_with_little_room(&mut self, member: NodeId, writer: NodeId) -> Result<(), TrialEnd> {
        // From now on, only another snapshot frees a file.
        self.with_member(member, |member, _| member.rewrite_files());
        self.run_for(self.plan.election * 2);
        let before = self.usage(member)?.stored;
        if before < KEYS * VALUE_BYTES {
            return Err(TrialEnd::Unsuited);
        }
        self.limit_free_space(member, 4 * VALUE_BYTES)?;
        for key in (0..KEYS).filter(|key| key % 3 > 0) {
            self.propose_and_wait(writer, SpaceCommand::Delete(key))?;
        }
        self.propose_and_wait(writer, SpaceCommand::Compact)?;
        // Two thirds of the values are dead. The goal is lower, because files are freed only whole.
        let wanted = before - KEYS * VALUE_BYTES * 2 / 5;
        self.expect_soon(member, "a compaction frees space", |world| {
            let stored = world.usage(member)?.stored;
            // With enough room, files that are still half used stay as they are, so less is freed.
            let has_room = !world.running(member)?.member.status().is_disk_full;
            let has_freed_enough = has_room && stored <= before - KEYS * VALUE_BYTES / 4;
            Ok(stored <= wanted || has_freed_enough)
        })
    }

    /// Checks that values for a full volume do not pile up in memory, and that writes resume when
    /// there is room.
    fn overfill(&mut self, member: NodeId, writer: NodeId) -> Result<(), TrialEnd> {
        self.limit_free_space(member, 0)?;
        self.fill(writer, KEYS..2 * KEYS)?;
        let FileUsage { stored, waiting } = self.usage(member)?;
        // A member that kept all these writes would hold four times as much.
        if waiting > KEYS * VALUE_BYTES / 4 {
            self.report_violation((
                "memory is bounded",
                format!("{member:?} holds {waiting} bytes for its full volume"),
            ));
            return Err(TrialEnd::Violated);
        }
        self.node(member).disk.set_capacity(u64::MAX);
        self.expect_soon(member, WRITES_CONTINUE, |world| {
            world.fill(writer, KEYS..KEYS + 8)?;
            Ok(world.usage(member)?.stored > stored + waiting + 8 * VALUE_BYTES)
        })
    }

    /// Checks that a member that has missed some writes catches up without room for a second copy
    /// of all values.
    fn catch_up_with_little_room(
        &mut self,
        member: NodeId,
        writer: NodeId,
    ) -> Result<(), TrialEnd> {
        self.fill(writer, 0..KEYS)?;
        self.with_member(member, |member, _| member.rewrite_files());
        self.run_for(self.plan.election * 2);
        self.take_down(member);
        self.run_for(self.plan.election * 4);
        self.fill(writer, 0..KEYS / 4)?;
        self.bring_up(member);
        self.run_for(Duration::from_micros(1));
        self.usage(member)?;
        // That is room for twice the missed values and for two snapshots, but not for all values.
        self.limit_free_space(member, KEYS / 2 * VALUE_BYTES + 2 * KEYS * KEY_BYTES)?;
        let decided = self.ledger.len() as u64;
        self.expect_soon(member, "a lagging member fits on its volume", |world| {
            world.submit(writer);
            Ok(world.stands_behind(member).ok_or(TrialEnd::Unsuited)? >= decided)
        })
    }

    pub(super) fn running(&self, id: NodeId) -> Result<&Process<S>, TrialEnd> {
        self.nodes[id.0 as usize - 1].running.as_ref().ok_or(TrialEnd::Unsuited)
    }

    pub(super) fn usage(&self, id: NodeId) -> Result<FileUsage, TrialEnd> {
        S::file_usage(&self.running(id)?.replica().machine().inner).ok_or(TrialEnd::Unsuited)
    }

    /// Limits the free space of a member's data volume to the size of its snapshot, a margin of a
    /// quarter, and `bytes`.
    pub(super) fn limit_free_space(&mut self, id: NodeId, bytes: u64) -> Result<(), TrialEnd> {
        let snapshot = self.running(id)?.replica().snapshot().ok_or(TrialEnd::Unsuited)?;
        let free = snapshot.bytes * 5 / 4 + bytes;
        self.node(id).disk.limit_data_volume(free);
        self.recorder.note(self.now, Some(id), || {
            TraceKind::Fault(format!("its data volume has {free} free bytes"))
        });
        Ok(())
    }

    fn fill(&mut self, writer: NodeId, mut keys: Range<u64>) -> Result<(), TrialEnd> {
        keys.try_for_each(|key| self.propose_and_wait(writer, SpaceCommand::Put(key, VALUE_BYTES)))
    }

    /// Proposes a command, and waits up to two election timeouts for its outcome.
    fn propose_and_wait(&mut self, writer: NodeId, command: SpaceCommand) -> Result<(), TrialEnd> {
        let machine = &self.running(writer)?.replica().machine().inner;
        let payload = S::space_command(machine, command).ok_or(TrialEnd::Unsuited)?;
        self.propose(writer, payload, None);
        for _ in 0..100 {
            self.run_for(self.plan.election / 50);
            if self.violation.is_some() {
                return Err(TrialEnd::Violated);
            }
            if self.running(writer)?.member.is_idle() {
                return Ok(());
            }
        }
        Err(TrialEnd::TimedOut)
    }

    /// Runs until `holds` is true, and reports `property` as violated if that takes too long.
    fn expect_soon(
        &mut self,
        id: NodeId,
        property: &'static str,
        holds: impl Fn(&mut Self) -> Result<bool, TrialEnd>,
    ) -> Result<(), TrialEnd> {
        for _ in 0..2 * LIVENESS_ELECTIONS_MAX {
            self.run_for(self.plan.election);
            if self.violation.is_some() {
                return Err(TrialEnd::Violated);
            }
            if !self.voters().contains(&id) {
                return Err(TrialEnd::Unsuited);
            }
            // A server has a timer for the maintenance of its files. Here only a flush triggers it.
            self.flush(id);
            if holds(self)? {
                return Ok(());
            }
        }
        self.report_violation((property, format!("{id:?} is left with {:?}", self.usage(id)?)));
        Err(TrialEnd::Violated)
    }
}
