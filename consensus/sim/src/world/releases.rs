//! Members of an older release: it announces a lower feature level, and does not know the newer
//! commands. Its messages are those of the current release.
//!
//! Such a member must never be sent a newer command. A member that was rolled back to the older
//! release may find one in its log or snapshot, and must stop then.

use std::time::Duration;

use synod_core::{Level, NodeId};

use super::World;
use crate::faults::FaultKind;
use crate::subject::Subject;
use crate::trace::{FaultDuration, TraceKind};

/// The feature level of the older release. It stands for the level before the next new one.
pub(super) const OLDER_LEVEL: Level = Level::HISTORIES;

impl<S: Subject> World<S> {
    /// Upgrades a member of the older release, or rolls a current member back if `may_roll_back`.
    /// The member restarts after `down`; with zero, the caller must start it.
    pub(super) fn change_release(&mut self, id: NodeId, may_roll_back: bool, down: Duration) {
        let protocol = self.plan.properties();
        let node = self.node(id);
        let is_older = node.level < Level::CURRENT;
        // A rolled-back member must stop at an unknown command. Where peers may lie, members do not
        // stop at unknown commands, so there is no rollback.
        let can_roll_back = may_roll_back && protocol.peers_are_honest;
        if !is_older && !can_roll_back {
            return;
        }
        node.level = if is_older { Level::CURRENT } else { OLDER_LEVEL };
        node.is_rolled_back = !is_older;
        let text = if is_older { "is upgraded" } else { "is rolled back to an older release" };
        self.record_fault(Some(id), FaultKind::OlderRelease, FaultDuration::AMoment, || {
            text.to_owned()
        });
        self.crash(id, None, down);
    }

    /// A client sends a member of the current release a command that the older one does not know.
    pub(super) fn send_new_command(&mut self, draw: u64) {
        let Some((id, _)) = self.any_open(draw) else { return };
        if self.node(id).level == Level::CURRENT
            && let Some(payload) = S::new_command(draw)
        {
            self.record_fault(Some(id), FaultKind::OlderRelease, FaultDuration::AMoment, || {
                "gets a command of the current release".to_owned()
            });
            self.with_member(id, |member, now| member.propose(now, payload, (None, None)));
        }
    }

    /// Upgrades a member of the older release that has stopped at an unknown command or snapshot.
    /// Reports a violation if the cluster should not have sent it that.
    pub(super) fn stop_as_older(&mut self, id: NodeId, error: &str) {
        self.recorder.note(self.now, Some(id), || TraceKind::Fault(format!("stops: {error}")));
        // A rolled-back member may have stored the command earlier, and the cluster does not wait
        // for the upgrade of a non-member.
        if !self.node(id).is_rolled_back
            && self.ledger.members().is_none_or(|members| members.contains(id))
        {
            self.report_violation((
                "an older member is sent only what it knows",
                format!("{id:?} stops: {error}"),
            ));
        }
        self.counts.stopped += 1;
        self.change_release(id, false, self.plan.election);
    }

    /// Upgrades all members of the older release. That stops them, and the caller must start them
    /// again.
    pub(super) fn upgrade_all(&mut self) {
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            self.change_release(id, false, Duration::ZERO);
        }
    }
}
