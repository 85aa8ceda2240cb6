//! The last step of a check: the note for the peer, and the status and the log for the operator.

use synod_core::{Level, NodeId, PairStatus, mutant};

use super::holder::HolderActivity;
use super::object::Claimants;
use super::registered::Registered;
use super::status::{
    ProofNote, WitnessFault, WitnessNote, WitnessObstacle, WitnessState, WitnessStatus,
};
use super::{Surroundings, WitnessClient};
use crate::Report;
use crate::effects::{Effect, Effects};
use crate::mutants::Mutant;
use crate::view::View;

/// What a member wants to become of the registration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Plan {
    Keep,
    /// Keep it until its successor is tested.
    Replace,
    Retire,
}

impl WitnessClient {
    pub(super) fn report(
        &mut self,
        around: &Surroundings,
        usable: Result<PairStatus, WitnessObstacle>,
        has_grant: bool,
        out: &mut Effects,
    ) {
        let view = around.view;
        let peer = view.replica.pair_status().map(|pair| pair.peer);
        let state = self.state(view, usable);
        let (note, proof) = self.note(view, usable, state);
        self.send_note(view, peer, note, proof, out);

        let status =
            WitnessStatus { decides_alone: has_grant, ..self.summarize(around, peer, state) };
        if let Some(reason) = status.fault.filter(|_| status.fault != self.status.fault) {
            tracing::error!(%reason, "the witness is faulty");
        }
        if status.state != self.status.state {
            log_state(&status);
            self.report_lost_writes(around, out);
        }
        self.status = status;
    }

    fn state(&self, view: &View, usable: Result<PairStatus, WitnessObstacle>) -> WitnessState {
        let (Some(Registered { rules, .. }), Ok(pair)) = (&self.registered, usable) else {
            let has_witness = self.registered.is_some() || view.settings.witness.is_some();
            return match usable {
                Err(obstacle) if has_witness => WitnessState::Unused(obstacle),
                _ => WitnessState::Unconfigured,
            };
        };
        match rules.newest().map(|object| object.claimants) {
            _ if pair.has_grant => WitnessState::Alone(view.me),
            _ if rules.fault().is_some() => WitnessState::Unused(WitnessObstacle::Invalid),
            Some(Claimants::Both) => WitnessState::Both,
            Some(Claimants::Alone(holder)) => WitnessState::Alone(holder),
            Some(Claimants::Nobody) | None => WitnessState::Unused(WitnessObstacle::Unread),
        }
    }

    /// Raises the alert of a rollback if this member was the holder in a run that its directory
    /// lacks. Its peer may never have seen that run, so only the witness can show the loss.
    fn report_lost_writes(&self, around: &Surroundings, out: &mut Effects) {
        if let Some(Registered { rules, .. }) = &self.registered
            && rules.names_me()
            && rules.own_run().is_some_and(|record| around.history.lacks(record))
        {
            tracing::error!(
                "this member has decided alone with a newer copy of its data directory; writes since this copy are missing"
            );
            out.push(Effect::Report(Report::RolledBack));
        }
    }

    fn plan(
        &self,
        view: &View,
        registered: &Registered,
        usable: Result<PairStatus, WitnessObstacle>,
    ) -> Plan {
        match usable {
            Ok(_) => {}
            Err(WitnessObstacle::Invalid) => return Plan::Retire,
            Err(_) => return Plan::Keep,
        }
        let fault = registered.fault();
        if matches!(fault, Some(WitnessFault::Copied | WitnessFault::Closed)) {
            return Plan::Retire;
        }
        // The old witness serves until both members have been restarted with the new setting.
        let has_peer_moved = self.peer_note.has_moved
            && self.peer_note.registration == Some(registered.registration.id);
        let is_leaving =
            registered.has_moved(view) && (has_peer_moved || self.channel.has_failed());
        if !is_leaving && fault != Some(WitnessFault::Missing) {
            return Plan::Keep;
        }
        // A missing object may return, and a new location may be mistyped.
        let can_test_first = view.settings.witness.is_some();
        mutant!(WitnessRetiresUntested => let can_test_first = false);
        if can_test_first { Plan::Replace } else { Plan::Retire }
    }

    fn note(
        &self,
        view: &View,
        usable: Result<PairStatus, WitnessObstacle>,
        state: WitnessState,
    ) -> (WitnessNote, ProofNote) {
        let offer = view.roster.consent().zip(view.settings.witness.clone().map(Into::into));
        let for_setup = WitnessNote { offer, test: self.setup.test(), ..WitnessNote::default() };
        let Some(registered) = &self.registered else { return (for_setup, ProofNote::default()) };
        let Registered { registration, rules, renewals, .. } = registered;
        let plan = self.plan(view, registered, usable);
        let note = WitnessNote {
            registration: Some(registration.id),
            counter: rules.counter(),
            is_ready: state == WitnessState::Both
                && !rules.may_have_claimed()
                && !renewals.is_unwritable()
                // The successor's entry stops both members from claiming until it is committed.
                && !self.setup.is_finishing()
                && self.channel.is_reachable(view.now),
            has_moved: registered.has_moved(view),
            rejects: plan == Plan::Retire,
            ..for_setup
        };
        let proof = ProofNote {
            stamp: rules.stamp_of(view.me),
            is_proved: renewals.has_written_lately(view) && renewals.has_seen_peer_lately(view),
            knows_copy: rules.fault() == Some(WitnessFault::Copied),
            wants_successor: plan == Plan::Replace,
        };
        (note, proof)
    }

    fn send_note(
        &mut self,
        view: &View,
        peer: Option<NodeId>,
        note: WitnessNote,
        proof: ProofNote,
        out: &mut Effects,
    ) {
        if let Some(peer) = peer
            && view.roster.has_met(peer)
            && (note != self.own_note || proof != self.own_proof || view.now >= self.note_at)
        {
            self.note_at = view.now + view.settings.election_timeout / 2;
            out.push(Effect::SendWitnessNote(peer, Box::new(note.clone()), proof));
        }
        self.own_note = note;
        self.own_proof = proof;
    }

    /// The status, without the grant. This member's note must be current.
    fn summarize(
        &self,
        around: &Surroundings,
        peer: Option<NodeId>,
        state: WitnessState,
    ) -> WitnessStatus {
        let view = around.view;
        if state == WitnessState::Unconfigured {
            return WitnessStatus::default();
        }
        let channel = if self.registered.is_some() { &self.channel } else { &self.setup_channel };
        let is_reachable = channel.is_reachable(view.now);
        let Some(peer) = peer else {
            return WitnessStatus { state, is_reachable, ..WitnessStatus::default() };
        };
        let reaches_peer = around.liveness.reaches(view, peer);
        let is_peer_ready = self.is_peer_ready();
        let delays_stop = match state {
            WitnessState::Both => !is_peer_ready,
            WitnessState::Alone(holder) => holder == view.me,
            WitnessState::Unused(WitnessObstacle::Preparing | WitnessObstacle::Invalid) => true,
            WitnessState::Unused(WitnessObstacle::Unread) => !self.peer_note.is_ready,
            WitnessState::Unused(_) | WitnessState::Unconfigured => false,
        };
        // Without a failure detector, the peer counts as reachable, and only the stall shows a cut.
        let is_stalled = self.registered.as_ref().is_some_and(|known| known.watch.suspects_peer());
        let awaits_holder = state == WitnessState::Alone(peer) && (!reaches_peer || is_stalled);
        WitnessStatus {
            state,
            is_reachable,
            can_lose_member: self.own_note.is_ready && is_peer_ready && self.is_proved(),
            decides_alone: false,
            delays_stop: delays_stop && reaches_peer,
            fault: match &self.registered {
                Some(registered) => registered.fault(),
                // The alert on a copy outlasts the retirement, which takes only a moment.
                None => self.status.fault.filter(|fault| *fault == WitnessFault::Copied),
            },
            awaits_setup: self.registered.is_none() || self.is_successor_wanted(),
            holder: awaits_holder.then(|| self.holder_activity(view, peer)),
            is_behind_learner: awaits_holder && is_behind_learner(around),
        }
    }

    /// Whether the peer could claim the object as it is now.
    fn is_peer_ready(&self) -> bool {
        let Some(registered) = &self.registered else { return false };
        let (own, peer) = (&self.own_note, &self.peer_note);
        let is_current =
            peer.registration == own.registration && peer.counter >= registered.changed_at;
        let is_ending =
            self.blocks_change || own.rejects || peer.rejects || self.setup.is_finishing();
        peer.is_ready && is_current && !is_ending
    }

    fn is_proved(&self) -> bool {
        self.registered.is_some() && self.own_proof.is_proved && self.peer_proof.is_proved
    }

    fn holder_activity(&self, view: &View, holder: NodeId) -> HolderActivity {
        // A refused holder below the floor does not renew the object, and must not pass for dead.
        let renews = view.roster.level_of(holder) >= Some(Level::FLOOR);
        match &self.registered {
            Some(registered) if renews => registered.holder.activity(view.now),
            _ => HolderActivity::Unknown,
        }
    }
}

/// Whether a learner has a longer log than this member, or has followed a later leader.
fn is_behind_learner(Surroundings { view, liveness, .. }: &Surroundings) -> bool {
    let learners = view.roster.latest().learners.iter();
    let mut beats = learners.filter_map(|id| liveness.beat_of(view, *id));
    beats.any(|beat| beat.last > view.last_index || beat.term > view.status.term)
}

fn log_state(status: &WitnessStatus) {
    match status.state {
        WitnessState::Unconfigured => tracing::info!("the witness was removed"),
        WitnessState::Both => tracing::info!("the witness allows either member to continue alone"),
        WitnessState::Alone(holder) => tracing::warn!(
            %holder,
            "the witness allows only one member to continue alone; it may have the only copy of new writes"
        ),
        // The fault has its own line.
        WitnessState::Unused(WitnessObstacle::Invalid) if status.fault.is_some() => {}
        WitnessState::Unused(reason @ (WitnessObstacle::Refused | WitnessObstacle::Invalid)) => {
            tracing::error!(%reason, "the witness is not in use");
        }
        WitnessState::Unused(reason) => tracing::info!(%reason, "the witness is not in use"),
    }
}
