//! A *rival* is a cluster that has a member at this member's address, and is not this member's
//! cluster.
//!
//! A restore changes the IDs of cluster and members, so the two sides exchange no claims. They meet
//! only in the handshake.
//!
//! Every caller with data is reported as a conflict, because the clients of its cluster may come to
//! this member too. But a caller may be a stranger with a wrong address. So a member stops only if
//! the caller has known it by its name or ID, and then by these rules:
//!
//! | this member | the caller | who stops |
//! |---|---|---|
//! | has founded a cluster of one on an empty directory | | this member |
//! | was restored, and has a quorum | has no quorum | the caller: it was superseded |
//! | was restored as a cluster of one | has a quorum | this member: a restore never stops a cluster that serves |
//! | is one of several voters | was restored, with most of them | this member, in `verdict` |

use synod_core::{NodeId, Time};

use super::{HistoryGuard, Phase};
use crate::claim::{Credentials, Verdict, name_digest};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::{Application, Caller, Greeting, Host, Node, Rejection};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Processes the call of a process with another cluster ID, which is never admitted.
    ///
    /// # Errors
    /// If the caller must learn more than that.
    pub fn greeted_by_other_cluster(
        &mut self,
        now: Time,
        caller: &Caller,
    ) -> Result<(), Rejection> {
        let (greeting, settings) = (&caller.greeting, &self.settings);
        let Some(theirs) = greeting.credentials else { return Ok(()) };
        let has_same_founders = theirs.founders_digest == settings.founders_digest;
        let name =
            settings.attributes.as_ref().map_or(0, |own| name_digest(&settings.token, &own.name));
        let mut is_conflict = caller.has_data();
        if Mutant::ReportsOnlyKnownRivals.is_on() {
            is_conflict = theirs.expected_directory.is_some();
        }
        let outcome = self.with_guard(|node, guard| {
            if is_conflict {
                let reason =
                    "it has another cluster ID, and expects one of its members at this member's address";
                node.report_conflict(guard, greeting.from, theirs.process, reason);
            }
            if !has_same_founders {
                return Ok(());
            }
            if theirs.is_restored
                && let Some(peer) = node.roster.member_at(&greeting.addresses)
            {
                guard.restored_elsewhere.insert(peer, now);
            }
            if !caller.has_known(node.id(), name) {
                return Ok(());
            }
            if node.is_lone(guard) && node.roster.is_only_founder() {
                node.exclude(guard, Exclusion::OtherHistory(greeting.from));
            }
            node.judge_predecessor(guard, now, greeting.from, &theirs)
        });
        outcome.unwrap_or(Ok(()))
    }

    /// Reports a caller whose cluster has this cluster's ID, and was founded at other addresses.
    pub(crate) fn report_other_founders(&mut self, greeting: &Greeting) {
        let Some(theirs) = greeting.credentials else { return };
        if theirs.has_history {
            let reason = "its cluster was founded at other addresses";
            self.with_guard(|node, guard| {
                node.report_conflict(guard, greeting.from, theirs.process, reason)
            });
        }
    }

    /// Whether this member has recently reported that the peer is on another history.
    pub fn has_reported_conflict(&self, peer: NodeId) -> bool {
        self.history.as_ref().is_some_and(|guard| guard.reported.contains_key(&peer))
    }

    /// Checks a caller with this cluster's ID, which a backup keeps when it is restored for the
    /// second time.
    pub(crate) fn check_rival(&mut self, now: Time, greeting: &Greeting) -> Result<(), Rejection> {
        let (from, Some(theirs)) = (greeting.from, greeting.credentials) else { return Ok(()) };
        let outcome = self.with_guard(|node, guard| {
            let has_known_another =
                theirs.expected_directory.is_some_and(|it| guard.runs.replaces(it));
            if !guard.runs.is_restored || !has_known_another || !node.roster.is_only_founder() {
                return Ok(());
            }
            node.report_conflict(guard, from, theirs.process, "a restore has missed it");
            node.judge_predecessor(guard, now, from, &theirs)
        });
        outcome.unwrap_or(Ok(()))
    }

    /// Decides between a restored member and a member of the cluster that was here before.
    fn judge_predecessor(
        &mut self,
        guard: &mut HistoryGuard,
        now: Time,
        from: NodeId,
        theirs: &Credentials,
    ) -> Result<(), Rejection> {
        if !guard.runs.is_restored
            || !self.knows_members(guard)
            || Mutant::RestoreIgnoresOldMembers.is_on()
        {
            return Ok(());
        }
        let is_alone = self.roster.latest().is_only_voter(self.id());
        if theirs.has_quorum {
            if is_alone && self.roster.is_only_founder() {
                self.exclude(guard, Exclusion::OldClusterServes(from));
            }
            return Ok(());
        }
        let serves = guard.stop.is_none()
            && self.head().is_some()
            && (is_alone || self.has_quorum(guard, now));
        if serves { Err(Rejection::Superseded(from)) } else { Ok(()) }
    }

    /// Whether this member takes part, and is connected to a majority that does.
    pub(super) fn has_quorum(&self, guard: &HistoryGuard, now: Time) -> bool {
        let takes_part =
            |id| guard.verdict(id) == Verdict::Accepted && self.roster.is_connected(now, id);
        guard.phase == Phase::Running && self.is_majority(|id| id == self.id() || takes_part(id))
    }
}
