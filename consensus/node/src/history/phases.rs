//! The phases from a member's start until its protocol runs.
//!
//! ```text
//! usually:            Replaying ──► Listening ──► Running
//! after a stop:       Replaying ──► Probation ──► Listening ──► Running
//! on an older copy:   Replaying, Listening or Running ──► RolledBack ──► Repairing ──► Running
//! ```

use synod_core::{NodeId, Time, mutant};

use super::HistoryGuard;
use crate::Report;
use crate::claim::ClaimVerdict;
use crate::effects::{Effect, Effects};
use crate::mutants::Mutant;
use crate::runs::Usability;
use crate::timers::BRIEF_SILENCE_MAX;
use crate::view::View;

/// How far a member has come since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The member applies its own log, and cannot say yet where it is in its history.
    Replaying,
    /// An earlier run was stopped. The member waits for peers that accept it again.
    Probation,
    /// The member waits for its peers' claims.
    Listening,
    /// The directory is an older copy. Its repair begins once the replica is idle.
    RolledBack,
    /// The replica fetches from its peers what the older copy lacks.
    Repairing,
    /// Messages of accepted peers reach the protocol.
    Running,
}

impl HistoryGuard {
    /// Whether the node should try to begin the replica's repair.
    pub(crate) fn needs_repair(&self) -> bool {
        self.phase == Phase::RolledBack
    }

    /// Whether the end of a sync is urgent: a repair can begin only when the last write is durable.
    pub(crate) fn awaits_disk(&self) -> bool {
        mutant!(RollbackForgetsDisk => return false);
        self.needs_repair()
    }

    /// The replica has begun the repair that [`HistoryGuard::needs_repair`] asked for.
    pub(crate) fn on_repair_begun(&mut self, out: &mut Effects) {
        self.enter(Phase::Repairing, out);
    }

    /// Moves to the next phase, if the present phase is over.
    pub(crate) fn advance_phase(&mut self, view: &View, out: &mut Effects) {
        self.advance_roll_call(view);
        match self.phase {
            Phase::Replaying if view.replica.has_applied_all() => self.end_replay(view, out),
            // The replay can continue only with a copy from the peers, and they answer only after a
            // claim. The member is then like a running one that is behind in applying its log.
            Phase::Replaying if view.replica.awaits_repair() => self.end_replay(view, out),
            Phase::Probation => self.judge_probation(view, out),
            // The replica was opened with damaged files. It does not vote during their repair, and
            // needs its peers' messages for it.
            Phase::Listening if view.replica.is_repairing() => self.enter(Phase::Running, out),
            Phase::Listening if self.has_listened(view) => {
                self.hold_back.allow(view);
                self.enter(Phase::Running, out);
            }
            Phase::Repairing if !view.replica.is_repairing() => self.end_repair(out),
            _ => {}
        }
    }

    /// Chooses the phase after the replay, by what earlier runs have stored about the directory.
    fn end_replay(&mut self, view: &View, out: &mut Effects) {
        // Peers got no claim during the replay, so the time for their answers begins only now.
        if !self.contacts.is_empty() || !view.is_only_voter() {
            self.listen_until = view.now + view.settings.listen_at_start;
        }
        let next = match self.runs.usability {
            Usability::Usable => Phase::Listening,
            Usability::RolledBack => {
                // The rollback is reported again, because the metrics of the run that found it are
                // gone.
                out.push(Effect::Report(Report::RolledBack));
                Phase::RolledBack
            }
            Usability::Suspended(_) | Usability::Excluded(_) => Phase::Probation,
        };
        self.enter(next, out);
        self.advance_roll_call(view);
    }

    /// Marks the repaired directory as usable, and lets the member take part again.
    fn end_repair(&mut self, out: &mut Effects) {
        // A member that was excluded during its repair stays excluded.
        if self.runs.usability != Usability::RolledBack {
            return;
        }
        self.store_usability(Usability::Usable, out);
        out.push(Effect::ReportAcceptedLoss);
        self.enter(Phase::Running, out);
    }

    /// Begins a phase. The verdicts depend on the phase, so a comparison follows at once.
    pub(super) fn enter(&mut self, phase: Phase, out: &mut Effects) {
        if matches!(phase, Phase::Repairing | Phase::Running) {
            out.push(Effect::ResumeReplica);
            out.push(Effect::UpdateRepairPeers);
        }
        self.phase = phase;
        self.check_at = Time::ZERO;
        out.push(Effect::RefreshStatus);
        out.push(Effect::Flush);
    }

    /// Whether a starting member has waited long enough for peers that may object to it.
    fn has_listened(&self, view: &View) -> bool {
        // A process that a peer takes for a duplicate must not vote beside the original.
        if self.is_refused_as_duplicate(view) {
            return false;
        }
        // The only voter needs no peer for a quorum, so ignoring its peers would not hold it back.
        if view.is_only_voter() && !self.roll_call.is_over() {
            return false;
        }
        // A peer that has connected is about to answer, however far away it is.
        if self.contacts.values().any(|contact| contact.verdict() == ClaimVerdict::Pending) {
            let patience = view.settings.election_timeout.min(BRIEF_SILENCE_MAX);
            return view.now >= self.listen_until + patience;
        }
        self.has_heard_all_voters(view) || view.now >= self.listen_until
    }

    /// Whether the comparison with every other voter has a result, so that waiting longer is
    /// useless.
    fn has_heard_all_voters(&self, view: &View) -> bool {
        if view.is_only_voter() {
            // The cluster may have grown since this directory was copied, so unknown voters may
            // call. Only a new directory need not wait: its process listened before creating it.
            return self.runs.is_first() && !self.runs.is_restored;
        }
        let is_heard = |id: NodeId| {
            matches!(self.verdict(id), ClaimVerdict::Accepted | ClaimVerdict::Conflict)
        };
        let members = view.roster.latest();
        members.voters.iter().chain(&members.outgoing).all(|id| *id == view.me || is_heard(*id))
    }
}
