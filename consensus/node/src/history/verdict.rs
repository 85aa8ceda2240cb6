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

use synod_core::{Described, Managed, NodeId, Time};

use super::{HistoryGuard, Phase};
use crate::claim::{Claim, Verdict};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::run_files::RunWrite;
use crate::runs::{Usability, Witnessed};
use crate::{Application, Host, MEMBERS_MAX, Node, Report};

pub(super) const ROLLED_BACK: &str =
    "this member's data directory is older than what it has promised to its peers";

/// A peer of another cluster dials again within this many election timeouts.
const REDIAL_ELECTIONS: u32 = 20;

impl<M: Application, H: Host<M>> Node<M, H> {
    pub(crate) fn on_claim(&mut self, now: Time, from: NodeId, claim: Claim) {
        self.with_guard(|node, guard| {
            let Some(contact) = guard.contacts.get_mut(&from) else { return };
            let is_current = claim.run.process == contact.credentials.process
                && claim.receiver == guard.runs.current().process
                && contact.claim.is_none_or(|known| known.sequence < claim.sequence);
            if !is_current {
                return;
            }
            contact.take_claim(claim);
            if let Some(check) = &claim.revert_check.0 {
                guard.exchanges.hear(from, claim.run.process, &check.exchanges);
            }
            if contact.theirs != Verdict::Pending && node.roster.is_connected(now, from) {
                contact.reached_at = Some(now);
            }
            if guard.phase == Phase::Replaying {
                return;
            }
            let before = contact.own;
            node.judge_claim(guard, from);
            node.count_exchange(guard, from, &claim);
            if guard.contacts[&from].own != before {
                node.send_claim(guard, from);
            }
            if !guard.contacts[&from].is_settled() {
                guard.check_at = guard.check_at.min(now + node.settings.heartbeat);
                node.yield_to_majority(guard, now);
            }
            // The peer's next message may follow at once.
            if guard.phase == Phase::Listening {
                node.advance_phase(guard, now);
            }
            node.hold_back_if_behind(guard, now);
        });
    }

    pub(super) fn judge_claim(&mut self, guard: &mut HistoryGuard, from: NodeId) {
        assert_ne!(guard.phase, Phase::Replaying, "a member compares all that its disk has");
        let Some(claim) = guard.contacts[&from].claim else { return };
        let verdict = self.verdict_on(guard, from, &claim);
        let contact = guard.contacts.get_mut(&from).expect("it has sent the claim");
        contact.own = verdict;
        if contact.verdict() == Verdict::Conflict {
            self.report_conflict(
                guard,
                from,
                claim.run.process,
                "it has not applied the same commands",
            );
        }
        guard.witness(from, claim.promise);
    }

    fn verdict_on(&mut self, guard: &mut HistoryGuard, from: NodeId, claim: &Claim) -> Verdict {
        if !Mutant::MergesHistories.is_on() && self.is_conflict(guard, from, claim) {
            return Verdict::Conflict;
        }
        if !guard.has_closed_runs || !matches!(guard.phase, Phase::Listening | Phase::Running) {
            return Verdict::SameHistory;
        }
        let Some(seen) = claim.witnessed else { return Verdict::Accepted };
        let has_forgotten_promise = self.has_forgotten_promise(guard, &seen);
        let lacks_run = guard.runs.lacks(&seen) && !Mutant::RolledBackVotes.is_on();
        if !has_forgotten_promise && !lacks_run {
            return Verdict::Accepted;
        }
        // The peer may be the one that can see a branch, and a repair must not join two.
        if claim.verdict < Verdict::SameHistory {
            return Verdict::SameHistory;
        }
        if !self.is_accused(guard, from) {
            return Verdict::Accepted;
        }
        // An older directory is found at the first contact with a peer. If the peer has accepted
        // this process before, the process itself has gone back in time.
        if has_forgotten_promise || guard.exchanges.has_completed_any(from) {
            self.stop_as_reverted(
                guard,
                from,
                "a peer remembers promises that this process has not made",
            );
        } else {
            self.on_rollback(guard, from, &seen);
        }
        Verdict::SameHistory
    }

    fn is_conflict(&mut self, guard: &mut HistoryGuard, from: NodeId, claim: &Claim) -> bool {
        let identity = self.head().map(|head| head.identity);
        let is_replacement = match claim.witnessed {
            Some(seen) => guard.runs.replaces(seen.directory),
            None => claim.has_started && guard.runs.is_first() && !self.has_proposed_attributes,
        };
        let has_same_identity =
            identity.is_some() && identity == claim.head.map(|head| head.identity);
        if is_replacement && !has_same_identity {
            if identity.is_none() && !guard.runs.is_restored && self.is_accused(guard, from) {
                self.exclude(guard, Exclusion::LostData(from));
            } else if claim.witnessed.is_some() && self.is_lone(guard) {
                self.exclude(guard, Exclusion::OtherHistory(from));
            }
            return true;
        }
        // An asynchronous failover drops the end of a history by design.
        let is_comparable = claim.is_final && !self.replica.protocol().may_lose_decisions();
        let theirs = claim.head.filter(|_| is_comparable);
        let differs = self.with_state(|state| {
            state.lineage().zip(theirs).is_some_and(|(own, it)| own.contradicts(&it))
        });
        // The cluster has grown since this directory was founded or copied.
        let is_outsider = claim.has_started && !self.roster.is_member(from);
        if (differs || claim.verdict == Verdict::Conflict)
            && is_outsider
            && !self.roster.has_left(from)
            && self.is_lone(guard)
        {
            self.exclude(guard, Exclusion::OtherHistory(from));
        }
        // Only the longer branch can tell, and the other may overtake it.
        let was_branch = has_same_identity && guard.contacts[&from].is_branch;
        guard.contacts.entry(from).and_modify(|contact| contact.is_branch |= differs);
        differs || was_branch
    }

    /// Whether this member is a cluster of one, and no operator has made it so.
    pub(super) fn is_lone(&self, guard: &HistoryGuard) -> bool {
        self.knows_members(guard)
            && !guard.runs.is_restored
            && self.roster.latest().is_only_voter(self.id())
    }

    pub(super) fn knows_members(&self, guard: &HistoryGuard) -> bool {
        guard.phase != Phase::Replaying && self.replica.repair_status().is_none()
    }

    pub(super) fn liars_max(&self) -> usize {
        self.replica.properties().liars_max(self.roster.latest().voters.len())
    }

    /// Counts a peer that remembers more of this member; true once an honest one must be among
    /// them.
    pub(super) fn is_accused(&self, guard: &mut HistoryGuard, by: NodeId) -> bool {
        guard.accusers.insert(by);
        guard.accusers.len() > self.liars_max()
    }

    fn on_rollback(&mut self, guard: &mut HistoryGuard, witness: NodeId, seen: &Witnessed) {
        tracing::error!(%witness, term = seen.promise.term, index = seen.promise.index.0, "{ROLLED_BACK}");
        self.outside.host.report(Report::RolledBack);
        if !self.replica.properties().is_repairable {
            return self.exclude(guard, Exclusion::RolledBack(witness));
        }
        guard.runs.forget_earlier(seen.run.number);
        guard.runs.usability = Usability::RolledBack;
        self.outside.host.record(RunWrite::of_runs(&guard.runs));
        guard
            .contacts
            .values_mut()
            .for_each(|contact| contact.own = contact.own.min(Verdict::SameHistory));
        guard.phase = Phase::RolledBack;
        self.replica.pause();
        self.is_flush_due = true;
    }

    /// Stops this member if its history can never have a quorum again, and another one has.
    pub(super) fn yield_to_majority(&mut self, guard: &mut HistoryGuard, now: Time) {
        if self.replica.repair_status().is_some() || self.head().is_none() {
            return;
        }
        let recently = self.settings.election_timeout * REDIAL_ELECTIONS;
        let has_left = |id: NodeId| match guard.contacts.get(&id) {
            Some(contact) if contact.verdict() == Verdict::Conflict => {
                contact.claim.is_some_and(|claim| claim.has_quorum && claim.head.is_some())
            }
            _ => {
                guard.restored_elsewhere.get(&id).is_some_and(|at| now.since(*at) < recently)
                    && guard.phase == Phase::Running
                    && !self.roster.is_connected(now, id)
            }
        };
        if self.is_majority(has_left) {
            let peer = self.roster.latest().voters.iter().copied().find(|id| has_left(*id));
            self.exclude(guard, Exclusion::OtherHistory(peer.expect("a majority is not empty")));
        }
    }

    /// Reports each process once, until the reports are forgotten.
    pub(super) fn report_conflict(
        &mut self,
        guard: &mut HistoryGuard,
        peer: NodeId,
        process: u64,
        reason: &str,
    ) {
        if guard.reported.len() > 2 * MEMBERS_MAX {
            guard.reported.clear();
        }
        if guard.reported.insert(peer, process) != Some(process) {
            tracing::error!(
                %peer,
                reason,
                "a peer is on another history, and its messages are ignored; check which of the two members was wiped, \
                 copied or restored, and replace that one"
            );
            self.outside.host.report(Report::HistoryConflict);
        }
    }
}
