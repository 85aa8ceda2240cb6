//! The last trial of a run with [reverts](super::reverts): one machine of a healthy cluster is
//! reverted or cloned.
//!
//! Unlike the reverts among the other faults, a trial also requires that the member notices, and
//! returns to work.

use synod_core::NodeId;
use synod_node::Greeting;

use super::World;
use super::node::Connections;
use super::reverts::MachineSnapshot;
use crate::faults::FaultKind;
use crate::subject::Subject;
use crate::trace::FaultDuration;

impl<S: Subject> World<S> {
    /// Takes a snapshot of a voter's machine, and writes until all peers have seen the voter's
    /// later state. Then it clones the machine, or reverts it in one of three ways.
    pub(super) fn run_revert_trial(&mut self, voters: &[NodeId]) {
        let id = match self.leader() {
            Some(leader) if self.rng.chance(0.5) => leader,
            _ => voters[0],
        };
        let Some(snapshot) = self.snapshot_machine(id) else { return };
        // The writes go to this member, so that it uses up command numbers that the reverted
        // process will use again.
        let is_outlived = self.write_until(id, |world| world.is_outlived(&snapshot));
        if !is_outlived {
            return;
        }
        let has_written = self.write_past(id, self.stands_behind(id));
        if !has_written || !self.is_outlived(&snapshot) {
            return;
        }
        let others: Vec<NodeId> = voters.iter().copied().filter(|other| *other != id).collect();
        match self.rng.below(4) {
            0 => self.start_clone_of_machine(&snapshot, &others),
            1 if self.leader() != Some(id) => self.revert_with_connections(snapshot, &others),
            2 => self.revert_beside_restarted_peers(snapshot, &others),
            _ => {
                self.revert(snapshot, Connections::Broken);
                self.expect_return(id, &others);
            }
        }
    }

    /// Checks that no peer admits a clone of a machine, although it has the same process ID as the
    /// original.
    fn start_clone_of_machine(&mut self, snapshot: &MachineSnapshot, others: &[NodeId]) {
        let id = snapshot.id;
        self.record_fault(Some(id), FaultKind::Revert, FaultDuration::AMoment, || {
            "is cloned with its memory".to_owned()
        });
        let mut clone = self.copy_process(snapshot.moment).running.member;
        for &peer in others {
            let credentials = clone.credentials(self.now, peer);
            let greeting = Greeting { credentials, ..self.greeting(id, peer) };
            let mut is_admitted = false;
            self.with_member(peer, |member, now| is_admitted = member.admit(now, greeting).is_ok());
            if is_admitted {
                self.report_violation((
                    "a member has one process",
                    format!("{peer:?} admits a clone of {id:?}"),
                ));
                return;
            }
        }
    }

    /// Checks that a reverted process stops without a handshake to warn it, and gives no false
    /// answer. The peers may accept its commands, so members are no longer compared with the ledger
    /// of decided commands.
    fn revert_with_connections(&mut self, snapshot: MachineSnapshot, others: &[NodeId]) {
        let id = snapshot.id;
        self.is_forked = true;
        self.revert(snapshot, Connections::Kept);
        self.expect_notice(id, others);
    }

    /// Checks that a revert is also detected by peers that have restarted, and so know the member
    /// only from their files.
    fn revert_beside_restarted_peers(&mut self, snapshot: MachineSnapshot, others: &[NodeId]) {
        let id = snapshot.id;
        self.revert(snapshot, Connections::Broken);
        for &peer in others {
            self.crash(peer, None, self.plan.election / 10);
        }
        self.expect_return(id, others);
    }

    /// Checks that a reverted process stops by itself; returns whether it does.
    fn expect_notice(&mut self, id: NodeId, others: &[NodeId]) -> bool {
        let has_stopped = self.write_until(others[0], |world| world.node(id).revert.is_none());
        if !has_stopped {
            self.report_violation((
                "a revert is noticed",
                format!("{id:?} was reverted with its memory, and runs"),
            ));
        }
        has_stopped
    }

    /// Checks that a reverted process stops, and that its member takes part again after a restart.
    fn expect_return(&mut self, id: NodeId, others: &[NodeId]) {
        if !self.expect_notice(id, others) {
            return;
        }
        // If that peer is down, `Some(0)` still requires applied commands, which `None` would not.
        let applied = self.stands_behind(others[0]).max(Some(0));
        // Under PBFT the others may have to change the view several times, each with a longer
        // timeout.
        let attempts = 1 + self.plan.properties().liars_max(others.len() + 1);
        if !(0..attempts).any(|_| self.write_past(id, applied)) {
            self.report_violation((
                "termination",
                format!("{id:?} commits nothing after its revert"),
            ));
        }
    }
}
