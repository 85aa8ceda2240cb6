//! Stops a process whose machine was reverted or cloned together with its memory.
//!
//! | the evidence | when it appears |
//! |---|---|
//! | a peer remembers more [exchanges](crate::exchanges) than this process | in the handshake, before any message |
//! | a peer remembers a promise or a later run that this process lacks | in its claim, if either one has restarted since the machine's snapshot |
//! | the log has a command of this run that the process does not remember | when it is applied, if a connection has outlived the revert |
//!
//! The process stops, and is not repaired while it runs: all of its memory is suspect, including
//! its waiting clients. Its next start begins with the repair of a rollback.

use synod_core::link::Credentials;
use synod_core::{Coordinator, NodeId, mutant};

use super::{HistoryGuard, Phase};
use crate::claim::{Claim, ClaimVerdict};
use crate::effects::{Effect, Effects};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::runs::{PeerRecord, Usability};
use crate::view::View;
use crate::{ExchangeCounts, Rejection, Stop};

const REVERTED: &str = "this machine was reverted or cloned together with its memory";

impl HistoryGuard {
    /// Refuses a peer's process that has forgotten exchanges with this member.
    pub(super) fn check_exchanges(
        &self,
        from: NodeId,
        credentials: &Credentials,
    ) -> Result<(), Rejection> {
        mutant!(IgnoresExchangeCounts => return Ok(()));
        let Some(theirs) = &credentials.exchanges else { return Ok(()) };
        if self.exchanges.is_peer_behind(from, credentials.process, theirs) {
            return Err(Rejection::Reverted(from));
        }
        Ok(())
    }

    /// Compares the counts in the handshake of a peer's process that is already known.
    pub(super) fn on_reconnection(
        &mut self,
        view: &View,
        from: NodeId,
        theirs: &ExchangeCounts,
        out: &mut Effects,
    ) {
        if self.exchanges.is_echoed(theirs) {
            self.stop_if_behind(view, from, theirs, out);
            return;
        }
        // The peer has met another process of this member since it accepted this one. That may have
        // been a later run, which a revert has undone. The peer's next claim will tell.
        if let Some(contact) = self.contacts.get_mut(&from)
            && contact.their_verdict > ClaimVerdict::Pending
        {
            contact.their_verdict = ClaimVerdict::Pending;
            self.send_claim(view, from, out);
        }
    }

    /// Processes the counts in a peer's claim, after the claim was judged.
    pub(super) fn count_exchange(
        &mut self,
        view: &View,
        from: NodeId,
        claim: &Claim,
        out: &mut Effects,
    ) {
        let Some(check) = &claim.revert_check.0 else { return };
        self.stop_if_behind(view, from, &check.exchanges, out);
        if self.verdict(from) == ClaimVerdict::Accepted {
            self.exchanges.complete(from, &check.exchanges);
        }
    }

    /// Stops this process if the peer remembers exchanges that the process has forgotten.
    fn stop_if_behind(
        &mut self,
        view: &View,
        peer: NodeId,
        theirs: &ExchangeCounts,
        out: &mut Effects,
    ) {
        mutant!(IgnoresExchangeCounts => return);
        if !self.exchanges.is_behind(peer, theirs) {
            return;
        }
        self.accusers.insert(peer);
        if self.believes_accusers(view) {
            let evidence = "a peer remembers messages that this process has not sent";
            self.stop_as_reverted(view, peer, evidence, out);
        }
    }

    /// Whether a peer remembers a promise of the present run that this process no longer keeps.
    pub(super) fn has_forgotten_promise(&self, view: &View, record: &PeerRecord) -> bool {
        mutant!(IgnoresForgottenPromises => return false);
        if record.run != self.runs.current() {
            return false;
        }
        let log_end = view.replica.log_end();
        let applied = view.replica.applied();
        // A follower promises entries before it applies them. A leader promises only what it has
        // applied, and its log proves nothing: a reverted leader keeps appending entries that
        // nobody accepts. Under basic Paxos, every member does that.
        let is_leaders_promise = view.replica.is_leader() && record.promise.term == log_end.term;
        let appends = is_leaders_promise || view.protocol.coordinator == Coordinator::Majority;
        let kept_index = if appends { applied } else { log_end.index.max(applied) };
        // An asynchronous failover may shorten the log.
        let lacks_entries = record.promise.index > kept_index && !view.replica.may_lose_decisions();
        lacks_entries || record.promise.term > log_end.term
    }

    /// Handles a committed command of this run that the process does not remember. A node that
    /// compares no histories has no `guard`, and only logs it.
    pub(crate) fn on_forgotten_command(guard: Option<&mut Self>, view: &View, out: &mut Effects) {
        let evidence = "the log has a command of this process that it does not remember";
        // Where peers may lie, a forged command must not stop a member. The same holds under proof
        // of work, where a node has no guard.
        if let Some(guard) = guard
            && view.protocol.peers_are_honest
        {
            let accuser = view.status.coordinator.unwrap_or(view.me);
            guard.stop_as_reverted(view, accuser, evidence, out);
        } else {
            tracing::error!(evidence, "{REVERTED}; the outcome of its waiting writes is unknown");
        }
    }

    /// Stops this process at the next flush, and records that its data directory is an older copy.
    pub(super) fn stop_as_reverted(
        &mut self,
        view: &View,
        accuser: NodeId,
        evidence: &str,
        out: &mut Effects,
    ) {
        if self.stop.is_some() {
            return;
        }
        tracing::error!(witness = %accuser, evidence, "{REVERTED}");
        if !view.protocol.is_repairable {
            self.exclude(Exclusion::RolledBack(accuser), out);
            return;
        }
        // The peers alone might not notice the rollback at the next start: a reverted leader may
        // have made its log as long as it had promised, but with other entries. A member on
        // probation keeps the reason that is stored already.
        if self.phase != Phase::Probation {
            self.store_usability(Usability::RolledBack, out);
        }
        self.stop = Some(Stop::Reverted);
        out.push(Effect::Flush);
    }
}
