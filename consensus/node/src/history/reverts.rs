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

use synod_core::{NodeId, Role};

use super::{HistoryGuard, Phase};
use crate::claim::{Claim, Credentials, Verdict};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::run_files::RunWrite;
use crate::runs::{Usability, Witnessed};
use crate::{Application, ExchangeCounts, Host, Node, Rejection, Stop};

const REVERTED: &str = "this machine was reverted or cloned together with its memory";

impl HistoryGuard {
    /// Refuses a peer's process that has forgotten exchanges with this member.
    pub(super) fn check_exchanges(
        &self,
        from: NodeId,
        credentials: &Credentials,
    ) -> Result<(), Rejection> {
        let Some(theirs) = &credentials.exchanges else { return Ok(()) };
        let is_reverted = self.exchanges.is_peer_behind(from, credentials.process, theirs);
        if is_reverted && !Mutant::IgnoresExchangeCounts.is_on() {
            return Err(Rejection::Reverted(from));
        }
        Ok(())
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Compares the counts in the handshake of a peer's process that is already known.
    pub(super) fn on_reconnection(
        &mut self,
        guard: &mut HistoryGuard,
        from: NodeId,
        theirs: &ExchangeCounts,
    ) {
        if guard.exchanges.is_echoed(theirs) {
            return self.stop_if_behind(guard, from, theirs);
        }
        // The peer has met another process of this member since it accepted this one. That may have
        // been a later run, which a revert has undone. The peer's next claim will tell.
        if let Some(contact) = guard.contacts.get_mut(&from)
            && contact.theirs > Verdict::Pending
        {
            contact.theirs = Verdict::Pending;
            self.send_claim(guard, from);
        }
    }

    /// Processes the counts in a peer's claim, after the claim was judged.
    pub(super) fn count_exchange(&mut self, guard: &mut HistoryGuard, from: NodeId, claim: &Claim) {
        let Some(check) = &claim.revert_check.0 else { return };
        self.stop_if_behind(guard, from, &check.exchanges);
        if guard.verdict(from) == Verdict::Accepted {
            guard.exchanges.complete(from, &check.exchanges);
        }
    }

    fn stop_if_behind(&mut self, guard: &mut HistoryGuard, peer: NodeId, theirs: &ExchangeCounts) {
        if !guard.exchanges.is_behind(peer, theirs) || Mutant::IgnoresExchangeCounts.is_on() {
            return;
        }
        if self.is_accused(guard, peer) {
            self.stop_as_reverted(
                guard,
                peer,
                "a peer remembers messages that this process has not sent",
            );
        }
    }

    /// Whether a peer remembers a promise of the present run that this process no longer keeps.
    pub(super) fn has_forgotten_promise(&self, guard: &HistoryGuard, seen: &Witnessed) -> bool {
        if seen.run != guard.runs.current() || Mutant::IgnoresForgottenPromises.is_on() {
            return false;
        }
        let log_end = self.log_end();
        let applied = self.replica.applied();
        let leads = matches!(self.replica.status().role, Role::Leader | Role::Primary);
        // A follower promises entries before it applies them. A leader promises only what it has
        // applied, and its log proves nothing: a reverted leader keeps appending entries that
        // nobody accepts.
        let is_leaders_promise = leads && seen.promise.term == log_end.term;
        let kept_index = if is_leaders_promise { applied } else { log_end.index.max(applied) };
        // An asynchronous failover may shorten the log.
        let lacks_entries =
            seen.promise.index > kept_index && !self.replica.protocol().may_lose_decisions();
        lacks_entries || seen.promise.term > log_end.term
    }

    /// Handles a committed command of this run that the process does not remember.
    pub(crate) fn on_forgotten_command(&mut self) {
        let evidence = "the log has a command of this process that it does not remember";
        // Where peers may lie, or anybody may mine a block, a forged command must not stop a
        // member.
        if !self.replica.properties().peers_are_honest || self.history.is_none() {
            tracing::error!(evidence, "{REVERTED}; the outcome of its waiting writes is unknown");
            return;
        }
        let witness = self.seen.status.coordinator.unwrap_or(self.id());
        self.with_guard(|node, guard| node.stop_as_reverted(guard, witness, evidence));
    }

    /// Stops this process at the next flush, and records that its data directory is an older copy.
    pub(super) fn stop_as_reverted(
        &mut self,
        guard: &mut HistoryGuard,
        witness: NodeId,
        evidence: &str,
    ) {
        if guard.stop.is_some() {
            return;
        }
        tracing::error!(%witness, evidence, "{REVERTED}");
        if !self.replica.properties().is_repairable {
            return self.exclude(guard, Exclusion::RolledBack(witness));
        }
        // The peers alone might not notice the rollback at the next start: a reverted leader may
        // have made its log as long as it had promised, but with other entries.
        if guard.phase != Phase::Probation {
            guard.runs.usability = Usability::RolledBack;
            self.outside.host.record(RunWrite::of_runs(&guard.runs));
        }
        guard.stop = Some(Stop::Reverted);
        self.is_flush_due = true;
    }
}
