//! The trial of a forced recovery: a majority is down, and one member, the *survivor*, is forced to
//! continue alone. In order:
//!
//! 1. The forced start is refused while the others run, however late they answer.
//! 2. The old majority returns, far from the survivor, and commits nothing.
//! 3. It stays stopped while the survivor is down, also if its disks were full when it was stopped.
//! 4. The survivor's cluster grows and loses power. The request to force is still configured, and
//!    must not drop the new member.

use std::sync::Arc;
use std::time::Duration;

use synod_core::{Change, Index, Level, Members, NodeId};
use synod_node::LinkEvent;
use synod_node::timers::BRIEF_SILENCE_MAX;
use synod_wal::{Identity, Log, LogError, LogOptions};

use super::node::JoinMethod;
use super::{CLUSTER, World};
use crate::faults::FaultKind;
use crate::subject::Subject;

impl<S: Subject> World<S> {
    /// Whether the protocol and the voters' releases support the trial.
    pub(super) fn can_force(&self, voters: &[NodeId]) -> bool {
        let founders = Members::of(voters.iter().copied());
        let is_current = |id: &NodeId| self.nodes[id.0 as usize - 1].level == Level::CURRENT;
        self.plan.family.protocol().alone(voters[0], &founders, &[]).is_some()
            && voters.iter().all(is_current)
    }

    pub(super) fn run_forced_trial(&mut self, voters: &[NodeId]) {
        let (&survivor, old) = voters.split_first().expect("a trial has three voters");
        if !self.is_remembered(survivor, |_| true) {
            return;
        }
        self.begin_fork(survivor, FaultKind::MissedRestore, "is forced to continue alone");
        self.node(survivor).is_forced = true;
        self.crash(survivor, None, self.plan.election / 10);
        self.run_for(self.plan.election * 2);

        let mut old_end = Index::ZERO;
        for id in old {
            if let Some(running) = &self.node(*id).running {
                old_end = old_end.max(running.member.log_end().index);
            }
            self.take_down(*id);
        }
        self.bring_up(survivor);
        if !self.write_past(survivor, Some(self.ledger.len() as u64)) {
            let what = format!("{survivor:?} commits nothing after its forced start");
            self.report_violation(("termination", what));
            return;
        }

        // An old member that was forced too reports the survivor's removal, which must not count.
        self.with_member(survivor, |member, now| member.link(now, old[0], LinkEvent::Removed));

        // One old member may come first, and find the survivor down.
        if self.rng.chance(0.5) {
            self.take_down(survivor);
            self.bring_up(old[0]);
            self.run_for(self.plan.election);
            self.bring_up(survivor);
        }
        // A handshake has three steps, and must end within the wait for a silent peer.
        let farthest = (self.plan.election * 3).min(BRIEF_SILENCE_MAX / 6);
        self.node(survivor).distance = self.rng.span(farthest / 8, farthest);
        self.return_old_majority(old, old_end);
        self.node(survivor).distance = Duration::ZERO;
        self.take_down(survivor);
        self.return_old_majority(old, old_end);

        self.bring_up(survivor);
        self.grow_and_cut_power(survivor);
    }

    /// Starts the old members, whose logs end at `old_end` or earlier. They must stop without
    /// committing anything.
    fn return_old_majority(&mut self, old: &[NodeId], old_end: Index) {
        let are_full = self.rng.chance(0.5);
        for id in old {
            self.node(*id).disk.set_capacity(u64::MAX);
            self.start_again(*id);
        }
        let step = self.plan.election / 8;
        let gives_up_at = self.now + BRIEF_SILENCE_MAX + self.plan.election * 8;
        while self.now < gives_up_at && self.violation.is_none() {
            self.run_for(step);
            let mut is_any_running = false;
            for id in old {
                let node = self.node(*id);
                let Some(running) = &node.running else { continue };
                is_any_running = true;
                if are_full {
                    node.disk.limit_data_volume(0);
                }
                if running.replica().status().decided > old_end {
                    let what =
                        format!("{id:?} commits after another member was forced to continue");
                    self.report_violation(("one history", what));
                }
            }
            if !is_any_running {
                return;
            }
        }
        self.report_violation(("one history", format!("{old:?} run after a forced recovery")));
    }

    fn grow_and_cut_power(&mut self, survivor: NodeId) {
        let added = NodeId(self.nodes.len() as u64 + 1);
        self.add_machine(added, JoinMethod::Directly);
        self.node(added).level = Level::CURRENT;
        self.introduce(added, &Members::of([survivor]));
        self.bring_up(added);
        let has_member = |world: &mut Self| {
            let running = world.node(survivor).running.as_ref();
            running.is_some_and(|running| {
                running.replica().protocol().members_in_force().contains(added)
            })
        };
        let has_grown = self.write_until(survivor, |world| {
            let changes = vec![Change::AddLearner(added)];
            world.with_member(survivor, |member, now| member.reconfigure_unchecked(now, changes));
            has_member(world)
        });
        self.take_down(added);
        self.take_down(survivor);
        self.bring_up(survivor);
        self.run_for(self.plan.answer * 2);
        if !has_grown {
            self.report_violation(("termination", format!("{survivor:?} cannot add {added:?}")));
        } else if !self.write_until(survivor, has_member) {
            let what = format!("{survivor:?} drops {added:?} after a power cut");
            self.report_violation(("a recovery is forced once", what));
        }
    }

    /// Appends the records with which a stopped member continues alone.
    pub(super) fn force_log(&mut self, id: NodeId, founders: &Members) -> Result<(), LogError> {
        let protocol = self.plan.family.protocol();
        let disk = Arc::new(self.node(id).disk.clone());
        let identity = Identity { cluster: CLUSTER, node: id };
        let segment_bytes = super::lives::SEGMENT_BYTES;
        let options = LogOptions {
            segment_bytes_first: segment_bytes,
            segment_bytes_max: segment_bytes,
            ..LogOptions::default()
        };
        let (mut log, recovery) = Log::open(disk, identity, options)?;
        let found = recovery.decode(protocol, Index::ZERO).expect("the log's checksums hold");
        for record in protocol.alone(id, founders, &found.records).expect("the trial has checked") {
            log.append(&record)?;
        }
        log.sync()
    }
}
