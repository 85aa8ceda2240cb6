//! The last trial of a run with volume snapshots: each member's volume is copied at another moment,
//! and all are put back.
//!
//! The writes after the newest copy are lost, so members are no longer compared with the ledger of
//! decided commands. All members must continue from the newest copy by themselves. They must report
//! the loss, unless the copies are too close in time to reveal it.

use synod_core::{LineageHead, Managed, NodeId};
use synod_node::Application;

use super::World;
use super::node::Volume;
use super::storage::AppliedNote;
use crate::faults::FaultKind;
use crate::subject::Subject;

/// The number of writes between copies that are taken almost at once.
const CLOSE_WRITES: usize = 3;

impl<S: Subject> World<S> {
    /// Copies the volumes one after the other while a client writes, and starts all members on the
    /// copies.
    pub(super) fn put_all_volumes_back(&mut self, voters: &[NodeId]) {
        // Without repair, a member on an older copy is excluded, and cannot reach the newest copy.
        if !self.plan.properties().is_repairable {
            return;
        }
        if self.rng.chance(0.4) {
            self.put_close_copies_back(voters);
            return;
        }
        let mut copies = Vec::new();
        let mut newest = None;
        for &id in voters {
            let Some(copy) = self.copy_volume(id) else { return };
            copies.push((id, copy.volume));
            newest = self.node(id).running.as_mut().and_then(|running| running.member.head());
            if !self.write_and_wait_for_claims(voters[0]) {
                return;
            }
        }
        let Some(newest) = newest else { return };
        self.vary_copies(&mut copies);

        self.begin_fork(voters[0], FaultKind::VolumeSnapshots, "all volumes are put back");
        for (id, volume) in copies {
            self.swap_volume(id, volume);
        }
        self.expect_newest_copy(voters, &newest);
    }

    /// Takes the last copy only a few writes after the others, so that no member has noted the
    /// others' progress.
    fn put_close_copies_back(&mut self, voters: &[NodeId]) {
        let (&last, earlier) = voters.split_last().expect("a trial has three voters");
        let mut copies = Vec::new();
        for &id in earlier {
            let Some(copy) = self.copy_volume(id) else { return };
            copies.push((id, copy.volume));
        }
        for _ in 0..CLOSE_WRITES {
            self.submit(last);
            self.run_for(self.plan.election / 50);
        }
        let Some(copy) = self.copy_volume(last) else { return };
        copies.push((last, copy.volume));
        let applied = self.stands_behind(last);

        self.begin_fork(voters[0], FaultKind::VolumeSnapshots, "all volumes are put back");
        for (id, volume) in copies {
            self.swap_volume(id, volume);
        }
        // The members cannot tell this from a power failure, so no report is required.
        let all_serve = self
            .write_until(last, |world| voters.iter().all(|id| world.stands_behind(*id) > applied));
        self.expect_all_to_serve(voters, all_serve);
    }

    /// Commits some writes, and leaves time for the members' *claims*, in which they report their
    /// log positions to each other. Returns whether the writes were committed.
    fn write_and_wait_for_claims(&mut self, writer: NodeId) -> bool {
        let has_written = self.write_past(writer, self.stands_behind(writer));
        self.run_for(self.plan.answer * 2);
        has_written
    }

    /// Makes the copies less tidy, as real ones are.
    fn vary_copies(&mut self, copies: &mut [(NodeId, Volume)]) {
        // A snapshot of the block device lacks the applied index that only the page cache had.
        if self.rng.chance(0.5) {
            for (_, volume) in copies.iter_mut() {
                volume.noted = AppliedNote::default();
            }
        }
        // In a copy that is made file by file, the file `peers`, which records the other members'
        // progress, may be newer than the log. Then even the newest log counts as an older copy,
        // and no member is left that could repair the others.
        if self.rng.chance(0.4) {
            for (id, volume) in copies.iter_mut() {
                if let Some(later) = self.node(*id).disk.contents("peers") {
                    volume.disk.edit("peers", |content| *content = later);
                }
            }
        }
    }

    /// Checks that all members commit new writes on top of the newest copy, whose history ends at
    /// `newest`, and that some member reports the loss.
    fn expect_newest_copy(&mut self, voters: &[NodeId], newest: &LineageHead) {
        let has_passed = |world: &mut Self, id: &NodeId| {
            let head = world.node(*id).running.as_mut().and_then(|running| running.member.head());
            head.is_some_and(|head| head.last.at > newest.last.at)
        };
        let all_serve =
            self.write_until(voters[0], |world| voters.iter().all(|id| has_passed(world, id)));
        if let Some(id) = voters.iter().find(|id| self.contradicts(**id, newest)) {
            self.report_violation((
                "durability",
                format!("{id:?} lacks writes of the newest copy"),
            ));
            return;
        }
        self.expect_all_to_serve(voters, all_serve);
        if self.counts.accepted_losses == 0 {
            self.report_violation((
                "a loss is reported",
                "writes are lost, and no member says so".to_owned(),
            ));
        }
    }

    /// Reports a violation if a voter has stopped permanently, or else if the caller has found
    /// `all_serve` to be false.
    fn expect_all_to_serve(&mut self, voters: &[NodeId], all_serve: bool) {
        for &id in voters {
            if let Some(why) = self.stopped(id) {
                let what = format!("{id:?} stops after all volumes were put back: {why}");
                self.report_violation(("no stop without a cause", what));
                return;
            }
        }
        if !all_serve {
            let what = "the cluster stays down after all volumes were put back";
            self.report_violation(("termination", what.to_owned()));
        }
    }

    /// Returns whether a member's history conflicts with the history that ends at `head`.
    fn contradicts(&mut self, id: NodeId, head: &LineageHead) -> bool {
        let Some(running) = &mut self.node(id).running else { return false };
        let machine = running.member.machine_mut();
        machine.with_state(|state| state.lineage().is_some_and(|lineage| lineage.contradicts(head)))
    }
}
