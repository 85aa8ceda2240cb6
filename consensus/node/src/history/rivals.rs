//! A *rival* is a cluster that has a member at this member's address, and is not this member's
//! cluster.
//!
//! A restore changes the IDs of cluster and members, so the two sides exchange no claims. They meet
//! only in the handshake.
//!
//! A caller with data is reported as a conflict, because the clients of its cluster may come to
//! this member too; a [stranger](crate::caller) only if it persists. A member stops only if the
//! caller has known it at its own peer URL, by its name or ID, and then by these rules:
//!
//! | this member | the caller | who stops |
//! |---|---|---|
//! | has founded a cluster of one on an empty directory | | this member |
//! | was restored, and has a quorum | has no quorum | the caller: it was superseded |
//! | was restored as a cluster of one | has a quorum | this member: a restore never stops a cluster that serves |
//! | is one of several voters | was restored, with most of them | this member, in `verdict` |

use synod_core::link::Credentials;
use synod_core::{NodeId, mutant};

use super::HistoryGuard;
use crate::claim::name_digest;
use crate::effects::Effects;
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::view::View;
use crate::{Caller, DialledUrl, Rejection};

impl HistoryGuard {
    /// Processes the call of a process with another cluster ID. Returns an error if the caller is
    /// to stop.
    pub(crate) fn on_other_cluster(
        &mut self,
        view: &View,
        caller: &Caller,
        out: &mut Effects,
    ) -> Result<(), Rejection> {
        let from = caller.greeting.from;
        let Some(theirs) = caller.greeting.credentials else { return Ok(()) };
        // A restore has changed the caller's ID, so its address shows which member it replaces.
        let replaced =
            view.roster.member_at(&caller.greeting.addresses).filter(|id| *id != view.me);
        if caller.dials_foreign_url() && replaced.is_none() {
            self.conflicts.on_stranger(view.now, &caller.greeting, theirs.process, out);
            return Ok(());
        }
        let is_conflict = caller.has_data();
        mutant!(ReportsOnlyKnownRivals => let is_conflict = theirs.expected_directory.is_some());
        if is_conflict {
            let reason = "it has another cluster ID, and expects one of its members at this member's address";
            self.conflicts.report(from, theirs.process, reason, out);
        }
        // A cluster with other founders is a stranger, and stops nobody.
        let settings = view.settings;
        if theirs.founders_digest != settings.founders_digest {
            return Ok(());
        }
        if theirs.is_restored
            && let Some(peer) = replaced
        {
            self.restored_elsewhere.insert(peer, view.now);
        }
        // Zero stands for a member without a name.
        let own_name =
            settings.attributes.as_ref().map_or(0, |own| name_digest(&settings.token, &own.name));
        // Without the dialled URL, a name alone may be a stranger's.
        let may_be_stranger =
            caller.dialled == DialledUrl::Unstated && caller.to != view.me && replaced.is_none();
        if may_be_stranger || !caller.has_known(view.me, own_name) {
            return Ok(());
        }
        // This member belonged to the caller's cluster, and has founded another cluster since.
        if self.is_lone(view) && view.roster.is_only_founder() {
            self.exclude(Exclusion::OtherHistory(from), out);
        }
        self.judge_predecessor(view, from, &theirs, out)
    }

    /// Checks for a rival with this cluster's ID. A backup that is restored twice gives both
    /// clusters the same ID.
    pub(super) fn check_rival(
        &mut self,
        view: &View,
        from: NodeId,
        theirs: &Credentials,
        out: &mut Effects,
    ) -> Result<(), Rejection> {
        let is_restored_alone = self.runs.is_restored && view.roster.is_only_founder();
        let expects_another_directory =
            theirs.expected_directory.is_some_and(|expected| self.runs.replaces(expected));
        if !is_restored_alone || !expects_another_directory {
            return Ok(());
        }
        self.conflicts.report(from, theirs.process, "a restore has missed it", out);
        self.judge_predecessor(view, from, theirs, out)
    }

    /// Decides which side stops, if this member was restored and the caller belongs to the cluster
    /// from before the restore. Returns an error if the caller is to stop.
    fn judge_predecessor(
        &mut self,
        view: &View,
        from: NodeId,
        theirs: &Credentials,
        out: &mut Effects,
    ) -> Result<(), Rejection> {
        mutant!(RestoreIgnoresOldMembers => return Ok(()));
        if !self.runs.is_restored || !self.knows_own_state(view) {
            return Ok(());
        }
        // The restore may be a mistake, so it never stops a cluster that still serves.
        if theirs.has_quorum {
            if view.is_only_voter() && view.roster.is_only_founder() {
                self.exclude(Exclusion::OldClusterServes(from), out);
            }
            return Ok(());
        }
        // The old member must stop before it finds a quorum, but only if the restored cluster
        // serves.
        let can_commit = view.is_only_voter() || self.has_quorum(view);
        let serves = can_commit && self.stop.is_none() && view.replica.head().is_some();
        if serves { Err(Rejection::Superseded(from)) } else { Ok(()) }
    }
}
