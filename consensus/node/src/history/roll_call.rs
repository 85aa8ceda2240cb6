//! A restarted member hears from every other member before it forms a quorum with any of them.
//!
//! While a majority was down, the operator may have forced the *survivor* to continue alone. Only
//! the survivor knows that, and it refuses the old members' connections. If they are closer to each
//! other than to the survivor, they could elect a leader first, and acknowledge writes that are
//! then lost. So a member accepts no peer until each of its first connections has an outcome.
//!
//! A dead machine gives no outcome, so the roll call ends after [`BRIEF_SILENCE_MAX`]. The restart
//! of a single member is not delayed at all, if a running peer *vouches* that there is no survivor
//! to be heard. Local reads do not wait either.

use std::collections::BTreeSet;

use synod_core::{NodeId, Order, Time, mutant};

use super::{Contact, HistoryGuard, Phase};
use crate::claim::ClaimVerdict;
use crate::mutants::Mutant;
use crate::timers::{BRIEF_SILENCE_MAX, LONG_SILENCE_MAX, REPORT_WAIT_AFTER};
use crate::view::View;

/// The progress of the roll call.
#[derive(Default)]
pub(super) struct RollCall {
    /// When the member began to dial its peers.
    began: Time,
    /// The peers that have accepted or refused a connection, or whose hosts are down.
    heard: BTreeSet<NodeId>,
    is_over: bool,
    has_logged_wait: bool,
    /// When this member last had a quorum.
    quorum_at: Option<Time>,
}

impl RollCall {
    pub(super) fn new(began: Time) -> RollCall {
        RollCall { began, ..RollCall::default() }
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// When silent peers are no longer waited for.
    pub(super) fn ends_at(&self) -> Time {
        mutant!(WaitsLongForSilence => return self.began + std::time::Duration::from_secs(30));
        self.began + BRIEF_SILENCE_MAX
    }
}

impl HistoryGuard {
    /// Whether the member still waits for the outcomes of its first connections.
    pub(crate) fn is_in_roll_call(&self, now: Time) -> bool {
        !self.roll_call.is_over && now < self.roll_call.ends_at()
    }

    /// Notes that an attempt to connect to a peer has an outcome.
    pub(super) fn note_heard(&mut self, peer: NodeId) {
        if !self.roll_call.is_over && self.roll_call.heard.insert(peer) {
            self.check_at = Time::ZERO;
        }
    }

    pub(super) fn note_quorum(&mut self, view: &View) {
        if self.has_quorum(view) {
            self.roll_call.quorum_at = Some(view.now);
        }
    }

    /// Whether this member can spare the peer `to` its roll call.
    pub(super) fn can_vouch(&self, view: &View, to: NodeId) -> bool {
        // A forced start is refused while this member answers, and waits while it is silent.
        let quorum_age = self.roll_call.quorum_at.map(|at| view.now.since(at));
        if quorum_age.is_some_and(|age| age < LONG_SILENCE_MAX) {
            return true;
        }
        // Otherwise this member has made the peer's roll call, if it has been dialling the missing
        // members in vain for as long. A member that has refused may have started since.
        let is_accounted_for = |id| {
            let silence = self.slow_peers.get(&id).map(|since| view.now.since(*since));
            id == to || view.is_connected(id) || silence >= Some(BRIEF_SILENCE_MAX)
        };
        self.roll_call.is_over && view.roster.latest().all().all(is_accounted_for)
    }

    /// Ends the roll call, if there is nobody left to wait for.
    pub(super) fn advance_roll_call(&mut self, view: &View) {
        // A member that the survivor has refused runs for another moment, and must not serve then.
        let is_stopping = self.stop.is_some() || view.is_leaving;
        if self.roll_call.is_over || self.phase == Phase::Replaying || is_stopping {
            return;
        }
        let silent = self.possible_survivors(view);
        let is_vouched_for = self.contacts.values().any(vouches);
        let must_wait = !silent.is_empty() && !is_vouched_for;
        mutant!(ServesBeforeRollCall => let must_wait = false);
        let peers = || Vec::from_iter(silent.iter().flat_map(|id| view.roster.addresses(*id)));
        if must_wait && view.now < self.roll_call.ends_at() {
            let is_long = view.now.since(self.roll_call.began) >= REPORT_WAIT_AFTER;
            if is_long && !self.roll_call.has_logged_wait {
                self.roll_call.has_logged_wait = true;
                tracing::warn!(
                    peers = ?peers(),
                    "waiting for peers before forming a quorum, for up to {BRIEF_SILENCE_MAX:?}: \
                     one of them may have been forced to continue alone"
                );
            }
            return;
        }
        if must_wait {
            tracing::warn!(
                peers = ?peers(),
                "peers have stayed silent; no longer waiting for them before forming a quorum"
            );
        }
        self.roll_call.is_over = true;
        self.check_at = Time::ZERO;
        // The first election can begin only now.
        if self.phase == Phase::Running {
            self.hold_back.allow(view);
        }
    }

    /// The members that have not been heard yet, and may have continued without this member.
    fn possible_survivors(&self, view: &View) -> Vec<NodeId> {
        let can_be_superseded =
            view.protocol.changes_members && view.protocol.order == Order::Total;
        // A new directory's process has asked its peers before it created that directory.
        if !can_be_superseded || self.runs.is_first() {
            return Vec::new();
        }
        let roster = view.roster;
        let members = roster.latest();
        let mut survivors = Vec::new();
        for id in members.all() {
            let is_dialled = id != view.me && roster.is_known(id) && !roster.bars(id);
            // One of two voters has no quorum by itself, and a forced start closes their witness.
            let is_dispensable = view.majority().is_met_by(|other| other != id);
            let may_have_data = members.is_voter(id) || self.records.get(id).is_some();
            if is_dialled && is_dispensable && may_have_data && !self.roll_call.heard.contains(&id)
            {
                survivors.push(id);
            }
        }
        survivors
    }
}

fn vouches(peer: &Contact) -> bool {
    // A peer that has merely started earlier may have found the survivor down, and may not have
    // reached it since.
    let is_in_touch = !peer.credentials.is_out_of_touch;
    mutant!(EarlyStarterVouches => let is_in_touch = true);
    is_in_touch && peer.their_verdict == ClaimVerdict::Accepted
}
