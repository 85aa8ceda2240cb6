//! Checks that the state visible to clients never goes back, across restarts and cluster changes.
//!
//! Once its replica is [open](synod_replica::Opening), a member shows its local state to clients
//! (serializable reads, watches). From then on it must have applied everything that it had shown
//! before it stopped. The main exception is a replica that opens without learning the commit index
//! from its peers. It must reach only `known`, the applied position that it found on its disk.

use synod_core::{Index, NodeId};
use synod_replica::Opening;

use super::World;
use crate::family::{Finality, Reads};
use crate::subject::Subject;

impl<S: Subject> World<S> {
    /// Compares what clients can see now with what they could see before.
    pub(super) fn judge_shown(&mut self, id: NodeId) {
        let finality = self.plan.finality();
        let has_repairs = self.plan.has_accidents() || self.has_repairs();
        let node = &mut self.nodes[id.0 as usize - 1];
        let Some(running) = &mut node.running else { return };
        let opening = running.replica().opening();
        let applied = running.replica().applied();
        if opening == Opening::Closed {
            return;
        }
        if running.is_open {
            // Within one incarnation a protocol may undo what it never called final.
            node.shown_upto =
                if finality == Finality::Certain { node.shown_upto.max(applied) } else { applied };
            return;
        }
        running.is_open = true;
        let before = std::mem::replace(&mut node.shown_upto, applied);
        // The replica has just opened. This is the position that it must have reached.
        let owed = match opening {
            // A restart may find a chain with more work and fewer blocks on its disk: the family
            // checks that.
            _ if finality == Finality::Probable => running.known,
            // A repair may have replaced a history that a failover has lost.
            _ if finality == Finality::Revocable && has_repairs => Index::ZERO,
            // Such a protocol shows only durable state, so it needs no other member at the start.
            _ if self.plan.family.reads() == Reads::Local => before,
            // A failover may have lost visible state.
            Opening::UpToDate if finality == Finality::Certain => before,
            _ => running.known,
        };
        // Corruption can lose shown state, and a Byzantine replica promises nothing.
        if applied < owed && !node.harmed && !self.plan.liars.contains(&id) {
            let what = format!(
                "{id:?} shows its state at {applied:?} ({opening:?}), and had shown {owed:?} before it stopped"
            );
            self.report_violation(("what is shown never goes back", what));
        }
    }

    /// Returns whether the member runs and serves clients, whether or not it is paused.
    pub(super) fn is_open(&self, id: NodeId) -> bool {
        self.nodes[id.0 as usize - 1].running.as_ref().is_some_and(|running| running.is_open)
    }
}
