//! Judges a peer's claim. Two members in conflict exchange nothing; which of them stops is a
//! separate question.
//!
//! | this member finds | it |
//! |---|---|
//! | a peer has known it with another directory, and it has committed nothing | stops: it has lost its data |
//! | the same, and it has founded a cluster of one | stops: it is on another history |
//! | a majority of its voters has a quorum on another history | stops |
//! | a peer on its history remembers more of it than its directory holds | is repaired, or stops if the protocol cannot |
//!
//! So one peer from an old cluster cannot stop a majority, and a restored member never yields to
//! what it replaces.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{NodeId, Time, mutant};

use super::{HistoryGuard, Phase, includes_honest_peer};
use crate::claim::{Claim, ClaimVerdict};
use crate::effects::{Effect, Effects};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::runs::{PeerRecord, Usability};
use crate::view::View;
use crate::{Greeting, MEMBERS_MAX, Report};

/// The cause of the repair after a rollback, for the operator.
pub(crate) const ROLLED_BACK: &str =
    "this member's data directory is older than what it has promised to its peers";

/// A peer of another cluster dials again within this many election timeouts.
const REDIAL_ELECTIONS: u32 = 20;

/// A conflict that lasts is reported again after this time, because its alert looks only at the
/// last hour.
const REPORT_AGAIN_AFTER: Duration = Duration::from_secs(600);

/// A stranger counts as a conflict when it has dialled for this long. An outdated DNS record is
/// gone sooner, and puts nothing at risk.
const STRANGER_PERSISTS_AFTER: Duration = Duration::from_secs(60);

impl HistoryGuard {
    /// Judges a peer's claim, and answers at once if the verdict has changed.
    pub(crate) fn on_claim(&mut self, view: &View, from: NodeId, claim: Claim, out: &mut Effects) {
        let Some(contact) = self.contacts.get_mut(&from) else { return };
        // A delayed claim may be from or for an earlier process, or a later claim has overtaken it.
        let is_current = claim.run.process == contact.credentials.process
            && claim.receiver == self.runs.current().process
            && contact.claim.is_none_or(|known| known.sequence < claim.sequence);
        if !is_current {
            return;
        }
        contact.take_claim(claim);
        if let Some(check) = &claim.revert_check.0 {
            self.exchanges.hear(from, claim.run.process, &check.exchanges);
        }
        // A verdict shows that this member's claims arrive at that process.
        if contact.their_verdict != ClaimVerdict::Pending && view.is_connected(from) {
            contact.reached_at = Some(view.now);
        }
        if self.phase == Phase::Replaying {
            return;
        }

        let verdict_before = contact.own_verdict;
        self.advance_roll_call(view);
        self.judge_claim(view, from, out);
        self.count_exchange(view, from, &claim, out);
        self.note_quorum(view);
        if self.contacts[&from].own_verdict != verdict_before {
            self.send_claim(view, from, out);
        }
        if !self.contacts[&from].is_settled() {
            self.compare_soon(view);
            self.yield_to_majority(view, out);
        }
        // The peer's next message may come before the next flush, and should not be dropped.
        if self.phase == Phase::Listening {
            self.advance_phase(view, out);
        }
        self.hold_back_if_behind(view, out);
    }

    /// Sets this member's verdict on the peer's latest claim, and acts on what the claim shows.
    pub(super) fn judge_claim(&mut self, view: &View, from: NodeId, out: &mut Effects) {
        assert_ne!(self.phase, Phase::Replaying, "a member compares all that its disk has");
        let Some(claim) = self.contacts[&from].claim else { return };
        let mut verdict = match self.compare_histories(view, from, &claim, out) {
            ClaimVerdict::Conflict => ClaimVerdict::Conflict,
            _ => self.check_own_promises(view, from, &claim, out),
        };
        if verdict == ClaimVerdict::Accepted {
            self.ever_accepted.insert(from);
        }
        if !self.roll_call.is_over() {
            verdict = verdict.min(ClaimVerdict::SameHistory);
        }
        let contact = self.contacts.get_mut(&from).expect("it has sent the claim");
        contact.own_verdict = verdict;
        if contact.verdict() == ClaimVerdict::Conflict {
            let reason = "it has not applied the same commands";
            self.conflicts.report(from, claim.run.process, reason, out);
        }
        self.note_promise(from, claim.promise);
    }

    /// The first question: are both members on one history? Returns `Conflict` or `SameHistory`,
    /// and stops this member if the claim alone shows that it is on the wrong side.
    fn compare_histories(
        &mut self,
        view: &View,
        from: NodeId,
        claim: &Claim,
        out: &mut Effects,
    ) -> ClaimVerdict {
        mutant!(MergesHistories => return ClaimVerdict::SameHistory);
        let identity = view.replica.head().map(|head| head.identity);
        let has_same_identity =
            identity.is_some() && identity == claim.head.map(|head| head.identity);
        if self.had_another_directory(view, claim) && !has_same_identity {
            self.on_lost_directory(view, from, claim, identity.is_some(), out);
            return ClaimVerdict::Conflict;
        }

        // An asynchronous failover drops the end of a history by design.
        let is_comparable = claim.is_final && !view.replica.may_lose_decisions();
        let differs =
            is_comparable && claim.head.is_some_and(|head| view.replica.contradicts(&head));

        // If the peer knows this member, and this member has never heard of the peer, the cluster
        // has grown since this directory was founded or copied. A cluster of one is its own
        // majority, so `yield_to_majority` would never stop it.
        let has_joined_later =
            claim.has_started && !view.roster.is_member(from) && !view.roster.has_left(from);
        let either_sees_conflict = differs || claim.verdict == ClaimVerdict::Conflict;
        if either_sees_conflict && has_joined_later && self.is_lone(view) {
            self.exclude(Exclusion::OtherHistory(from), out);
        }

        // Only the longer of two branches can see the difference, and the shorter branch may
        // overtake it. So a difference is remembered.
        let contact = self.contacts.get_mut(&from).expect("it has sent the claim");
        let was_branch = has_same_identity && contact.is_branch;
        contact.is_branch |= differs;
        if differs || was_branch { ClaimVerdict::Conflict } else { ClaimVerdict::SameHistory }
    }

    /// Whether the claim shows that this member has run on another data directory before.
    fn had_another_directory(&self, view: &View, claim: &Claim) -> bool {
        match claim.remembered {
            Some(record) => self.runs.replaces(record.directory),
            // The peer's state has this member's attributes, but no run on this directory has
            // published them.
            None => claim.has_started && self.runs.is_first() && !view.has_proposed_attributes,
        }
    }

    /// Stops a member whose earlier directory is gone, if it is still empty or has founded a
    /// cluster of one. A member that an operator has restored is not stopped here.
    fn on_lost_directory(
        &mut self,
        view: &View,
        from: NodeId,
        claim: &Claim,
        has_history: bool,
        out: &mut Effects,
    ) {
        // An empty member has forgotten its votes and its entries, so it must not vote again.
        if !has_history && !self.runs.is_restored {
            self.accusers.insert(from);
            if self.believes_accusers(view) {
                self.exclude(Exclusion::LostData(from), out);
                return;
            }
        }
        // This member has founded a second cluster on the empty directory.
        if claim.remembered.is_some() && self.is_lone(view) {
            self.exclude(Exclusion::OtherHistory(from), out);
        }
    }

    /// The second question: does this member still have all that the peer remembers of it? Returns
    /// `Accepted` if so, and also if only possible liars say that it lacks a run. Otherwise it
    /// returns `SameHistory`, and may begin a repair or a stop.
    fn check_own_promises(
        &mut self,
        view: &View,
        from: NodeId,
        claim: &Claim,
        out: &mut Effects,
    ) -> ClaimVerdict {
        let can_vouch_for_disk =
            self.has_closed_runs && matches!(self.phase, Phase::Listening | Phase::Running);
        if !can_vouch_for_disk {
            return ClaimVerdict::SameHistory;
        }
        let Some(record) = claim.remembered else { return ClaimVerdict::Accepted };
        let has_forgotten_promise = self.has_forgotten_promise(view, &record);
        let lacks_run = self.runs.lacks(&record);
        mutant!(RolledBackVotes => let lacks_run = false);
        if !has_forgotten_promise && !lacks_run {
            return ClaimVerdict::Accepted;
        }
        // Perhaps only the peer can see that the two are on different branches, and a repair must
        // not join two branches. So wait for its verdict.
        if claim.verdict < ClaimVerdict::SameHistory {
            return ClaimVerdict::SameHistory;
        }
        self.accusers.insert(from);
        if !self.believes_accusers(view) {
            mutant!(LearnsFromAccuser => return ClaimVerdict::Accepted);
            // This accuser may be a liar, so the member keeps running. But its messages could bring
            // a reverted process up to date, and the next accuser would then find nothing missing.
            if has_forgotten_promise {
                return ClaimVerdict::SameHistory;
            }
            return ClaimVerdict::Accepted;
        }
        // An older directory is found at the first contact with a peer. If that contact showed
        // nothing, the process itself has gone back in time. The count of exchanges cannot tell
        // this: a process may already take part while its count is zero.
        let was_accepted = self.ever_accepted.contains(&from);
        mutant!(RepairsRevertedProcess => let was_accepted = false);
        if has_forgotten_promise || was_accepted {
            let evidence = "a peer remembers promises that this process has not made";
            self.stop_as_reverted(view, from, evidence, out);
        } else {
            self.on_rollback(view, from, &record, out);
        }
        ClaimVerdict::SameHistory
    }

    /// Whether enough peers accuse this member of having lost data that one of them must be honest.
    pub(super) fn believes_accusers(&self, view: &View) -> bool {
        includes_honest_peer(view, self.accusers.len())
    }

    /// Takes this member out of the protocol, because its directory is an older copy.
    fn on_rollback(
        &mut self,
        view: &View,
        accuser: NodeId,
        record: &PeerRecord,
        out: &mut Effects,
    ) {
        let promise = record.promise;
        tracing::error!(witness = %accuser, term = promise.term, index = promise.index.0, "{ROLLED_BACK}");
        out.push(Effect::Report(Report::RolledBack));
        if !view.protocol.is_repairable {
            self.exclude(Exclusion::RolledBack(accuser), out);
            return;
        }
        // After the repair, peers must not find the same rollback again. Until then the stored
        // usability stands in for the evidence, also across a restart.
        self.runs.forget_earlier(record.run.number);
        self.store_usability(Usability::RolledBack, out);
        for contact in self.contacts.values_mut() {
            contact.own_verdict = contact.own_verdict.min(ClaimVerdict::SameHistory);
        }
        self.phase = Phase::RolledBack;
        out.push(Effect::PauseReplica);
        out.push(Effect::Flush);
    }

    /// Stops this member if its history can never have a quorum again, and another history has one.
    pub(super) fn yield_to_majority(&mut self, view: &View, out: &mut Effects) {
        if view.replica.is_repairing() || view.replica.head().is_none() {
            return;
        }
        let has_left = |id| self.serves_another_history(view, id);
        if view.majority().is_met_by(has_left) {
            let peer = view.roster.latest().voters.iter().copied().find(|id| has_left(*id));
            self.exclude(Exclusion::OtherHistory(peer.expect("a majority is not empty")), out);
        }
    }

    /// Whether a voter has a quorum on another history, or was restored into another cluster.
    fn serves_another_history(&self, view: &View, voter: NodeId) -> bool {
        if let Some(contact) = self.contacts.get(&voter)
            && contact.verdict() == ClaimVerdict::Conflict
        {
            return contact.claim.is_some_and(|claim| claim.has_quorum && claim.head.is_some());
        }
        // A restored voter has another cluster ID. It sends no claims, and only keeps dialling.
        let Some(dialled_at) = self.restored_elsewhere.get(&voter) else { return false };
        let still_dials =
            view.now.since(*dialled_at) < view.settings.election_timeout * REDIAL_ELECTIONS;
        still_dials && self.phase == Phase::Running && !view.is_connected(voter)
    }

    /// Whether this member has recently reported that the peer is on another history.
    pub(crate) fn has_reported_conflict(&self, peer: NodeId) -> bool {
        self.conflicts.processes.contains_key(&peer)
    }
}

/// The conflicts that were reported recently. Every claim shows a conflict again, and would flood
/// the log.
pub(super) struct ConflictReports {
    /// The last reported process of each peer.
    processes: BTreeMap<NodeId, u64>,
    /// When the reports were last forgotten because of their age.
    since: Time,
    /// The first and the last call of each stranger that is still dialling.
    strangers: BTreeMap<NodeId, (Time, Time)>,
}

impl ConflictReports {
    pub(super) fn new(since: Time) -> ConflictReports {
        ConflictReports { processes: BTreeMap::new(), since, strangers: BTreeMap::new() }
    }

    pub(super) fn forget_old(&mut self, now: Time) {
        if now >= self.since + REPORT_AGAIN_AFTER {
            self.processes.clear();
            self.since = now;
        }
        self.strangers.retain(|_, (_, last)| now.since(*last) < STRANGER_PERSISTS_AFTER / 2);
    }

    /// Reports a peer's process, unless it was reported recently.
    pub(super) fn report(&mut self, peer: NodeId, process: u64, reason: &str, out: &mut Effects) {
        if self.count(peer, process, out) {
            tracing::error!(
                %peer,
                reason,
                "a peer is on another history, and its messages are ignored; check which of the two \
                 members was wiped, copied or restored, and keep both directories until you know"
            );
        }
    }

    /// Logs a member of an unrelated cluster. If it keeps dialling, it is reported, because the
    /// clients of its cluster may reach this member too.
    pub(super) fn on_stranger(
        &mut self,
        now: Time,
        greeting: &Greeting,
        process: u64,
        out: &mut Effects,
    ) {
        let is_new = !self.strangers.contains_key(&greeting.from);
        if is_new && self.strangers.len() > 2 * MEMBERS_MAX {
            return;
        }
        let (first, last) = self.strangers.entry(greeting.from).or_insert((now, now));
        *last = now;
        let dialling_for = now.since(*first);
        let persists = dialling_for >= STRANGER_PERSISTS_AFTER;
        mutant!(AlertsAtEveryStranger => let persists = true);
        let is_reported = persists && self.count(greeting.from, process, out);
        if is_new || is_reported {
            tracing::warn!(
                peer = %greeting.from,
                addresses = ?greeting.addresses,
                for_seconds = dialling_for.as_secs(),
                "a member of another cluster dials this member's address, and is ignored; if that \
                 lasts, check the peer URLs and DNS records of that cluster"
            );
        }
    }

    /// Counts a conflict, unless that process was counted recently. Returns whether it is new.
    fn count(&mut self, peer: NodeId, process: u64, out: &mut Effects) -> bool {
        // Callers from other clusters can have any number of IDs, so the map must be bounded.
        if self.processes.len() > 2 * MEMBERS_MAX {
            self.processes.clear();
        }
        let is_new = self.processes.insert(peer, process) != Some(process);
        if is_new {
            out.push(Effect::Report(Report::HistoryConflict));
        }
        is_new
    }
}
