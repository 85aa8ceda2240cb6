//! Checks that an accepted configuration change leaves a cluster that can decide.
//!
//! Half of the operators ask as a user of the server does: the change begins only if it [keeps a
//! quorum](may_change) of the members that are connected at that moment. The check here counts them
//! independently of that rule. The other operators ask for any change, which the protocol must
//! handle safely.

use std::collections::BTreeSet;

use synod_core::{Change, Members, NodeId};
use synod_replica::may_change;

use super::World;
use crate::machine::mix;
use crate::subject::Subject;

impl<S: Subject> World<S> {
    /// Returns whether an operator requests these changes from the member `at`. The random number
    /// `draw` decides whether the operator consults `may_change`. Reports a violation if that rule
    /// accepts a change that loses the connected majority.
    pub(super) fn may_request_change(
        &mut self,
        at: NodeId,
        members: &Members,
        changes: &[Change],
        draw: u64,
    ) -> bool {
        if mix(2, draw) & 1 == 0 {
            return true;
        }
        let connected: BTreeSet<NodeId> =
            self.nodes.iter().map(|node| node.id).filter(|id| self.is_connected(at, *id)).collect();
        if !may_change(members, changes, |node| connected.contains(&node)) {
            return false;
        }
        let decides =
            |voters: &BTreeSet<NodeId>| voters.intersection(&connected).count() * 2 > voters.len();
        if let Ok(joint) = members.enter_joint(changes)
            && decides(&members.voters)
            && !decides(&joint.voters)
            // The second voter may be added before it is connected, or a cluster of one could not
            // grow.
            && (members.voters.len(), joint.voters.len()) != (1, 2)
        {
            let what = format!(
                "{at:?} accepts {changes:?}, and of {:?} only {connected:?} are connected",
                joint.voters
            );
            self.report_violation(("an accepted change leaves a quorum", what));
        }
        true
    }

    /// Returns whether `other` runs, and no direction of its link to `one` is cut.
    fn is_connected(&self, one: NodeId, other: NodeId) -> bool {
        let runs = self.nodes[other.0 as usize - 1].running.is_some();
        let is_reachable = one == other || !self.is_parted(one, other);
        runs && is_reachable
    }
}
