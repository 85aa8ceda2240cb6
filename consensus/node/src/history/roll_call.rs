//! A restarted member hears from every other member before it forms a quorum with any of them.
//!
//! While a majority was down, the operator may have forced the *survivor* to continue alone. Only
//! the survivor knows that, and it refuses the old members' connections. If they are closer to each
//! other than to the survivor, they could elect a leader first, and acknowledge writes that are
//! then lost. So a member accepts no peer until each of its first connections has an outcome.
//!
//! The restart of a single member is not delayed: a peer that has had a quorum lately *vouches* for
//! the cluster. A forced start is refused while that peer answers, and waits while it is silent.
//! Local reads do not wait either.

use std::collections::BTreeSet;

use synod_core::{NodeId, Order, Time, mutant};

use super::{Contact, HistoryGuard, Phase};
use crate::claim::ClaimVerdict;
use crate::mutants::Mutant;
use crate::start::SILENT_PEER_MAX;
use crate::view::View;

/// How many election timeouts a silent learner is waited for. A learner can be forced too, but a
/// read replica that is offline must not keep its cluster down for long.
const LEARNER_ELECTIONS: u32 = 3;

/// The progress of the roll call.
#[derive(Default)]
pub(super) struct RollCall {
    /// The peers that have accepted or refused a connection, or whose hosts are down.
    heard: BTreeSet<NodeId>,
    is_over: bool,
    has_logged_wait: bool,
    /// When this member last had a quorum.
    quorum_at: Option<Time>,
}

impl RollCall {
    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Whether a forced start could have given up on this member since it last had a quorum.
    pub(super) fn is_out_of_touch(&self, now: Time) -> bool {
        self.quorum_at.is_none_or(|at| now.since(at) >= SILENT_PEER_MAX)
    }
}

impl HistoryGuard {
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

    /// Ends the roll call, if there is nobody left to wait for.
    pub(super) fn advance_roll_call(&mut self, view: &View) {
        // A member that the survivor has refused runs for another moment, and must not serve then.
        let is_stopping = self.stop.is_some() || view.is_leaving;
        if self.roll_call.is_over || self.phase == Phase::Replaying || is_stopping {
            return;
        }
        let waited = view.now.since(self.listen_until.min(view.now));
        let mut silent = self.possible_survivors(view);
        if waited >= view.settings.election_timeout * LEARNER_ELECTIONS {
            silent.retain(|id| view.roster.latest().is_voter(*id));
        }
        let is_vouched_for = self.contacts.values().any(vouches);
        let must_wait = !silent.is_empty() && !is_vouched_for;
        mutant!(ServesBeforeRollCall => let must_wait = false);
        let peers = || Vec::from_iter(silent.iter().flat_map(|id| view.roster.addresses(*id)));
        if must_wait && waited < SILENT_PEER_MAX {
            if waited >= view.settings.election_timeout && !self.roll_call.has_logged_wait {
                self.roll_call.has_logged_wait = true;
                tracing::warn!(
                    peers = ?peers(),
                    "waiting for peers before forming a quorum, for up to {SILENT_PEER_MAX:?}: one \
                     of them may have been forced to continue alone"
                );
            }
            return;
        }
        if must_wait {
            tracing::warn!(
                peers = ?peers(),
                "peers have stayed silent for {SILENT_PEER_MAX:?}; no longer waiting for them \
                 before forming a quorum"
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
