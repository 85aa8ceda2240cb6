//! Drives the [comparison of histories](crate::history).

use synod_core::{LineageHead, Managed as _, NodeId, Time};

use super::Node;
use super::parts::log_end;
use crate::effects::Effects;
use crate::history::{HistoryGuard, ROLLED_BACK};
use crate::view::View;
use crate::{
    Application, Caller, Credentials, Envelope, Host, PromisedPosition, Rejection, Report, Stop,
};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Whether this message of a peer may have an effect.
    pub fn accepts(&self, from: NodeId, envelope: &Envelope) -> bool {
        let Some(guard) = &self.parts.history else { return true };
        guard.accepts(from, envelope, self.replica.repair_status().is_some())
    }

    /// Where this member's state is in its history; `None` until the first mark is applied.
    pub fn head(&mut self) -> Option<LineageHead> {
        self.with_state(|state| state.lineage()?.head())
    }

    /// The end of the log, in the form in which peers remember it.
    pub fn log_end(&self) -> PromisedPosition {
        log_end(&self.replica)
    }

    /// What this member says when it connects to a peer; `None` if it compares no histories.
    pub fn credentials(&mut self, now: Time, to: NodeId) -> Option<Credentials> {
        self.drive_history(now, |guard, view, _| guard.credentials(view, to))
    }

    /// Processes the call of a process with another cluster ID, which is never admitted.
    ///
    /// # Errors
    /// If the caller must learn that a restore has superseded its cluster.
    pub fn greeted_by_other_cluster(
        &mut self,
        now: Time,
        caller: &Caller,
    ) -> Result<(), Rejection> {
        self.drive_history(now, |guard, view, out| guard.on_other_cluster(view, caller, out))
            .unwrap_or(Ok(()))
    }

    /// Whether this member has recently reported that the peer is on another history.
    pub fn has_reported_conflict(&self, peer: NodeId) -> bool {
        self.parts.history.as_ref().is_some_and(|guard| guard.has_reported_conflict(peer))
    }

    /// Calls the guard as [`Node::drive`] does. Returns `None` if this node compares no histories.
    pub(super) fn drive_history<R>(
        &mut self,
        now: Time,
        call: impl FnOnce(&mut HistoryGuard, &View, &mut Effects) -> R,
    ) -> Option<R> {
        self.drive(now, |parts, view, out| {
            let guard = parts.history.as_mut()?;
            Some(call(guard, view, out))
        })
    }

    /// Fails if the guard has decided that this member must stop.
    pub(super) fn check_history_stop(&mut self) -> Result<(), Stop> {
        let stop = self.parts.history.as_mut().and_then(|guard| guard.take_stop());
        stop.map_or(Ok(()), Err)
    }

    /// Begins the repair of a rollback or advances the guard's phase, and then runs the comparison
    /// if it is due. Called in every flush.
    pub(super) fn settle_history(&mut self, now: Time) {
        let Some(guard) = &self.parts.history else { return };
        if guard.needs_repair() {
            // The replica declines until it is idle, so each flush tries again.
            let has_begun = self.replica.begin_repair(now, ROLLED_BACK);
            if has_begun {
                self.drive_history(now, |guard, _, out| guard.on_repair_begun(out));
            }
        } else {
            self.drive_history(now, HistoryGuard::advance_phase);
        }
        self.drive_history(now, HistoryGuard::settle);
    }

    /// Reports a repair that has continued from the newest copy, because the later writes were on
    /// no member.
    pub(super) fn report_accepted_loss(&mut self) {
        let Some(last) = self.replica.take_accepted_loss() else { return };
        tracing::error!(
            last_index = last.0,
            "a majority of the members was started on older copies of their data directories; the cluster \
             continues from the newest copy, and acknowledged writes after it are lost"
        );
        self.outside.host.report(Report::LossAccepted);
    }
}
