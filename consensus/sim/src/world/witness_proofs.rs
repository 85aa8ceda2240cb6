//! Trials of what a pair knows about its witness: that `OK` is true, that a working witness is
//! kept, and whether the holder lives. Each returns `None` after it has reported a violation.

use synod_core::NodeId;
use synod_node::{HolderActivity, WitnessFault, WitnessState};

use super::World;
use super::witness::LOCATIONS;
use super::witness_trials::RECOVERS;
use crate::faults::FaultKind;
use crate::subject::Subject;

const REPORTS: &str = "a faulty witness is reported";
const HOLDER_SHOWS: &str = "the holder shows that it lives";

impl<S: Subject> World<S> {
    /// The members notice that they use two copies, and neither claims at the next cut.
    pub(super) fn clone_witness(&mut self, pair: [NodeId; 2]) -> Option<()> {
        self.note_trial("one member reaches a clone of the witness");
        self.carriers.clone_for(pair[0]);
        self.expect_fault(&pair, WitnessFault::Copied)?;
        self.part(pair[0], pair[1]);
        self.keep_writing(&pair);
        self.heal_links();
        self.carriers.heal();
        self.expect_regrowth()
    }

    pub(super) fn make_witness_read_only(&mut self, id: NodeId) -> Option<()> {
        self.note_trial("the witness becomes read-only");
        self.break_witness(id, FaultKind::WitnessReadOnly);
        self.expect_fault(&[id], WitnessFault::Unwritable)?;
        self.carriers.heal();
        self.expect_regrowth()
    }

    /// The registration outlasts a proxy's wrong answers, so the survivor can claim afterwards.
    pub(super) fn hide_object(&mut self, survivor: NodeId, lost: NodeId) -> Option<()> {
        self.note_trial("the object seems missing, and a member fails before it is back");
        self.break_witness(survivor, FaultKind::WitnessNotFound);
        self.break_witness(lost, FaultKind::WitnessNotFound);
        self.keep_writing(&[survivor]);
        self.take_down(lost);
        self.carriers.heal();
        self.expect_write(survivor)
    }

    /// The old witness serves until the new witness passes, even after a wrong refusal.
    pub(super) fn move_to_mistyped_location(&mut self, pair: [NodeId; 2]) -> Option<()> {
        self.note_trial("both members restart with a witness that does not answer");
        self.carriers.mistyped = LOCATIONS[1];
        for id in pair {
            self.carriers.moves.insert(id, 1);
            self.crash(id, None, self.plan.election / 10);
            self.keep_writing(&pair);
            self.expect_regrowth()?;
        }
        self.take_down(pair[0]);
        self.expect_write(pair[1])?;
        self.bring_up(pair[0]);
        self.expect_regrowth()?;

        let old_object = self.carriers.used[&pair[0]];
        self.carriers.heal();
        self.carriers.refuses_once = true;
        self.expect(RECOVERS, |world| world.carriers.used[&pair[0]] != old_object)?;
        self.expect_regrowth()
    }

    /// A holder without its object continues, but could not restart, and says so.
    pub(super) fn delete_holders_object(&mut self, holder: NodeId, peer: NodeId) -> Option<()> {
        self.note_trial("the holder's object is deleted");
        self.take_down(peer);
        self.expect_write(holder)?;
        self.hit_witness(holder, FaultKind::WitnessDeleted, self.plan.election, 0);
        self.expect_fault(&[holder], WitnessFault::Missing)?;
        self.expect_write(holder)?;
        self.bring_up(peer);
        self.expect_regrowth()
    }

    /// The loser of a cut cannot be forced while the holder runs. Once it is forced, the holder
    /// cannot claim again, although the first attempts to close the object have failed.
    pub(super) fn force_loser(&mut self, pair: [NodeId; 2]) -> Option<()> {
        self.note_trial("the loser of a cut is forced to continue alone");
        self.part(pair[0], pair[1]);
        let holder = self.expect_holder(pair)?;
        let loser = if holder == pair[0] { pair[1] } else { pair[0] };
        // Without a failure detector, an idle leader has no reason to miss its peer.
        self.submit(loser);
        self.expect(HOLDER_SHOWS, |world| {
            matches!(world.witness_status(loser).holder, Some(HolderActivity::Writing(_)))
        })?;

        // A forced start is also refused beside any running member, such as a late learner.
        let others: Vec<_> = self.nodes.iter().map(|node| node.id).collect();
        for other in others.into_iter().filter(|id| *id != loser) {
            self.part(loser, other);
        }
        self.begin_fork(loser, FaultKind::MissedRestore, "is forced to continue alone");
        self.node(loser).is_forced = true;
        self.take_down(loser);
        if self.try_start(loser) {
            self.report_violation((
                "one history",
                format!("{loser:?} is forced while {holder:?} serves"),
            ));
            return None;
        }

        self.take_down(holder);
        // The holder's last write may be in flight.
        self.run_for(self.plan.election);
        self.break_witness(loser, FaultKind::WitnessReadOnly);
        if !self.try_start(loser) {
            self.report_violation(("termination", format!("{loser:?} cannot be forced")));
            return None;
        }
        self.keep_writing(&[loser]);
        self.carriers.heal();
        self.keep_writing(&[loser]);
        self.bring_up(holder);
        self.keep_writing(&[holder]);
        if self.witness_status(holder).state == WitnessState::Alone(holder) {
            self.report_violation((
                "one history",
                format!("{holder:?} may claim after {loser:?} was forced"),
            ));
            return None;
        }
        Some(())
    }

    /// Starts a member, and returns whether it runs once its start is decided.
    fn try_start(&mut self, id: NodeId) -> bool {
        self.bring_up(id);
        self.run_for(self.plan.election);
        while self.node(id).starting.is_some() && self.violation.is_none() {
            self.run_for(self.plan.election);
        }
        self.node(id).running.is_some()
    }

    /// Waits until one of these members reports the fault, and no voter says `OK`.
    fn expect_fault(&mut self, members: &[NodeId], fault: WitnessFault) -> Option<()> {
        self.expect(REPORTS, |world| {
            members.iter().any(|id| world.witness_status(*id).fault == Some(fault))
                && world.voters().iter().all(|id| !world.witness_status(*id).can_lose_member)
        })
    }
}
