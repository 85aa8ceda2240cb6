//! The choice of the next view, and the transition into it.
//!
//! There are two cases (Oki and Liskov, section 4; PacificA). In a *takeover* the primary has
//! failed. A member gathers promises, and chooses the next primary among the replicas of the last
//! view that have promised: usually the replica with the most advanced log, but see
//! `SuccessorRank`. In a *change*, the primary itself excludes a slow backup, includes a member
//! that has caught up, changes the membership, or transfers leadership.
//!
//! Every replica in a synchronous view has everything decided before that view. For replicas of the
//! last view that holds already. A new backup must first have all that the primary took over and
//! all that the primary has decided since. From the moment that the backup is proposed, nothing is
//! decided without it.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_core::{Change, Index, Members, NodeId, Output, Refusal, mutant};

use super::agreement::PromisesByVoter;
use super::message::{Body, Replication, View, ViewNumber};
use super::primary::LeaderState;
use super::{Mutant, Part, PrimaryBackup};
use crate::flow::{Compacting as _, LeaderBased as _, Transfer, begin_transfer};

/// How often a member chooses the same asynchronous primary again while nothing is decided.
const REINSTATEMENTS_MAX: u32 = 2;

/// The takeovers in which this replica has chosen the old primary again, since the last decision.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reinstatements {
    /// The decided position at those takeovers. The count restarts when it advances.
    decided: Index,
    count: u32,
}

impl Reinstatements {
    pub(super) fn add(&mut self, decided: Index) {
        let before = if self.decided == decided { self.count } else { 0 };
        *self = Reinstatements { decided, count: before.saturating_add(1) };
    }

    pub(super) fn are_exhausted(self, decided: Index) -> bool {
        self.decided == decided && self.count >= REINSTATEMENTS_MAX
    }
}

/// How well a replica is suited as the next primary. The greatest wins; earlier fields weigh more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SuccessorRank {
    /// Every replica of a synchronous view has all decided entries, unless an older copy of its
    /// volume was put back. Such a replica must not be preferred to the old primary.
    has_decisions: bool,
    /// See [`PrimaryBackup::prefers_backups`].
    is_preferred_backup: bool,
    /// The most advanced log loses the fewest writes.
    log_end: (ViewNumber, Index),
    is_old_primary: bool,
    is_proposer: bool,
}

impl PrimaryBackup {
    /// Returns the view to propose after a failed primary; `None` if no replica of the last view
    /// that can lead has promised.
    pub(super) fn takeover(&self, promises: &PromisesByVoter) -> Option<View> {
        let view = &self.view;
        let members = &view.members;
        let primary = self.successor(promises)?;
        let mut backups: BTreeSet<NodeId> =
            view.all().filter(|node| *node != primary && promises.contains_key(node)).collect();
        self.pad_backups(&mut backups, primary, members);

        // An asynchronous primary decides alone. Unless it has reported a log that the new primary
        // has too, acknowledged writes may be lost, and the view must say so.
        let end = |node: NodeId| promises.get(&node)?.last.map(|last| (last.view, last.index));
        let may_have_more = |old: NodeId| end(old).is_none() || end(old) > end(primary);
        let may_lose =
            view.replication == Replication::Async && view.primary.is_some_and(may_have_more);
        mutant!(self, HidesLoss => let may_lose = false);
        let number = view.number.next();
        let loss = if may_lose { number } else { view.loss };
        let replication = self.options.replication;
        Some(View {
            number,
            primary: Some(primary),
            backups,
            members: members.clone(),
            replication,
            loss,
        })
    }

    /// Chooses the next primary among the replicas that have promised.
    fn successor(&self, promises: &PromisesByVoter) -> Option<NodeId> {
        let view = &self.view;
        // No decision waited for members outside the view, so they may lack decided writes.
        mutant!(self, PrimaryFromOutside => return self.any_successor(promises));
        let eligible = promises.iter().filter(|(node, _)| view.contains(**node));
        let ends = eligible.filter_map(|(node, promise)| Some((*node, promise.last?)));
        let is_lossless = view.replication == Replication::Sync && view.loss == ViewNumber(0);
        let (best, _) = ends.max_by_key(|&(node, last)| {
            let is_old_primary = view.primary == Some(node);
            SuccessorRank {
                has_decisions: !is_lossless || last.index >= self.decided,
                is_preferred_backup: self.prefers_backups() && !is_old_primary,
                log_end: (last.view, last.index),
                is_old_primary,
                is_proposer: node == self.id,
            }
        })?;
        Some(best)
    }

    /// Whether a takeover passes over the old primary, although its log is the longest. It has just
    /// failed, perhaps because it reaches only this proposer, and would then fail again in every
    /// view.
    fn prefers_backups(&self) -> bool {
        match self.view.replication {
            // Every backup has all decisions, so nothing is lost.
            Replication::Sync => {
                mutant!(self, PrimarySucceedsItself => return false);
                true
            }
            // A backup may lack decisions, so the old primary first gets further tries.
            Replication::Async => {
                mutant!(self, ReinstatesForEver => return false);
                self.reinstated.are_exhausted(self.decided)
            }
        }
    }

    /// Adds silent members of the last view if there are too few copies, until others have caught
    /// up. Writes block meanwhile.
    fn pad_backups(&self, backups: &mut BTreeSet<NodeId>, primary: NodeId, members: &Members) {
        for node in self.view.all() {
            if backups.len() + 1 >= self.view.copies_min(members) {
                break;
            }
            if node != primary && members.voters.contains(&node) {
                backups.insert(node);
            }
        }
    }

    /// The next view that the primary wants: with other backups, members or mode, or with another
    /// primary. Returns `None` if no change is needed, or the change is not possible yet.
    pub(super) fn better_view(&self) -> Option<View> {
        let Part::Primary(leading) = &self.part else { return None };
        let members = leading.change.clone().unwrap_or_else(|| self.view.members.clone());
        let voters = members.voters.iter().copied();
        let mut backups: BTreeSet<NodeId> =
            voters.filter(|node| self.qualifies_as_backup(leading, *node)).collect();
        let mut primary = self.id;
        if leading.transfer.is_some() {
            primary = self.transfer_target(leading, &members)?;
            backups.remove(&primary);
            if members.voters.contains(&self.id) {
                backups.insert(self.id);
            }
        }
        self.pad_backups(&mut backups, primary, &members);
        // With fewer copies, the loss of a minority could lose decided writes. The primary is one
        // copy.
        if backups.len() + 1 < self.view.copies_min(&members) {
            return None;
        }
        let replication = self.options.replication;
        let same = primary == self.id
            && backups == self.view.backups
            && replication == self.view.replication;
        // A contested primary needs a new view even with the same roles: only that releases the
        // members from their promises to a rival.
        if same && leading.change.is_none() && !leading.contested {
            return None;
        }
        let number = self.view.number.next();
        let loss = self.view.loss;
        Some(View { number, primary: Some(primary), backups, members, replication, loss })
    }

    /// Whether the primary wants this voter as a backup in its next view.
    fn qualifies_as_backup(&self, leading: &LeaderState, node: NodeId) -> bool {
        let Some(peer) = leading.peers.get(&node) else { return false };
        // A backup that does not keep up blocks every synchronous write.
        if self.suspicions.is_unreachable(node) || !peer.keeps_up(self.now, self.backup_patience())
        {
            return false;
        }
        if self.view.contains(node) {
            return true;
        }
        // A new backup may be the next primary, so it must first have all that this primary took
        // over, and all that it decided since.
        mutant!(self, JoinsEarly => return true);
        let needed = match self.view.replication {
            Replication::Sync => self.decided,
            // No decision waits for a backup, so under load it is always a little behind.
            Replication::Async => leading.decided_before,
        };
        peer.matched >= needed.max(leading.begins_at)
    }

    /// How long a backup may make no progress. The slack keeps it in the view if a quorum's disks
    /// are slow too.
    fn backup_patience(&self) -> std::time::Duration {
        self.options.backup_timeout + self.suspicions.slack()
    }

    /// Chooses the backup to transfer leadership to. It must have the whole log, so that nothing is
    /// lost.
    fn transfer_target(&self, leading: &LeaderState, members: &Members) -> Option<NodeId> {
        let wanted = leading.transfer.as_ref().and_then(|transfer| transfer.to);
        let last = self.log.last().index;
        let fits = |node: &NodeId| {
            let Some(peer) = leading.peers.get(node) else { return false };
            members.voters.contains(node)
                && wanted.is_none_or(|wanted| wanted == *node)
                && peer.matched == last
                && peer.keeps_up(self.now, self.backup_patience())
        };
        self.view.backups.iter().copied().find(fits)
    }

    /// Proposes a better view, if there is one.
    pub(super) fn improve_view(&mut self, out: &mut Output<Self>) {
        if self.proposal.is_none() && self.better_view().is_some() {
            self.campaign(out);
        }
    }

    /// Takes up this replica's role in a view that it has just learned.
    pub(super) fn enter(&mut self, view: Arc<View>, out: &mut Output<Self>) {
        if view.primary != self.view.primary {
            self.succeeded_in = view.number;
            self.reinstated = Reinstatements::default();
        }
        self.suspicions.follow(view.primary.unwrap_or_default(), view.number.0);
        // After a loss the log may never reach a read index of an earlier view.
        let is_new_loss = view.loss > self.view.loss;
        mutant!(self, ReadAwaitsLostEntries => let is_new_loss = false);
        if is_new_loss {
            out.revoke_reads();
        }
        self.view = view;
        self.owes_replicated = false;
        self.diverged_at = None;
        if self.view.loss == self.view.number {
            let number = self.view.number;
            out.note(format!(
                "{number:?} began without the primary of the view before it, which was asynchronous: writes that it \
                 acknowledged may be lost"
            ));
        }
        if self.view.primary == Some(self.id) && !self.lacks_snapshot() {
            self.enter_as_primary(out);
        } else {
            self.enter_as_backup();
        }
    }

    /// Begins a *reign*, a series of views with this replica as the primary, or continues it in the
    /// new view.
    fn enter_as_primary(&mut self, out: &mut Output<Self>) {
        self.leader = Some(self.id);
        if let Part::Primary(leading) = &mut self.part {
            leading.continue_reign();
        } else {
            self.part = Part::Primary(LeaderState::new(self.view.number, self.now));
            self.clients.reads.lead();
        }
        self.track_members();
        // The first entry of a view delivers its members to the state machine. Once that entry is
        // decided, so is everything that this primary took over.
        let at = self.append_own(Body::Members(self.view.members.clone()), out);
        if let Part::Primary(leading) = &mut self.part
            && leading.reign == self.view.number
        {
            leading.begins_at = at;
        }
        self.verified = at;
    }

    /// Follows the primary of the new view.
    fn enter_as_backup(&mut self) {
        if matches!(self.part, Part::Primary(_)) {
            self.clients.reads.stop_leading(self.now);
        }
        self.part = Part::Backup;
        // If the view names this replica, which lacks the state to lead, nobody leads in it.
        self.leader = self.view.primary.filter(|primary| *primary != self.id);
        // Decided entries match the new primary's log, unless a failover may have lost some. Then
        // the whole log must be compared again.
        self.verified = if self.may_diverge() { Index::ZERO } else { self.decided };
        // Gives the new primary time for its first message.
        self.heard = Some(self.now);
        self.reset_election_timer();
    }

    /// Whether the present view, or one that this replica would propose, is asynchronous.
    pub(super) fn is_asynchronous(&self) -> bool {
        self.view.replication == Replication::Async
            || self.options.replication == Replication::Async
    }

    /// Whether this replica may have applied entries that the primary's history lacks.
    pub(super) fn may_diverge(&self) -> bool {
        self.view.loss > ViewNumber(0)
    }

    /// Stops leading in this view permanently.
    pub(super) fn resign(&mut self) {
        self.clients.reads.stop_leading(self.now);
        self.part = Part::Backup;
        self.leader = None;
        self.heard = None;
        self.reset_election_timer();
    }

    // An operator's requests.

    /// Starts a membership change, which is a view change like any other.
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        let Part::Primary(leading) = &mut self.part else {
            out.decline(Refusal::NotLeader { leader: self.leader });
            return;
        };
        if self.proposal.is_some() || leading.change.is_some() || leading.transfer.is_some() {
            out.decline(Refusal::Busy);
            return;
        }
        // Any change is safe in one step: only the members of this view decide the next one.
        let after = self.view.members.enter_joint(changes).and_then(|joint| joint.leave_joint());
        let after = match after {
            Ok(after) => after,
            Err(error) => {
                out.decline(Refusal::Invalid(error.to_string()));
                return;
            }
        };
        if !after.voters.contains(&self.id) {
            // The primary removes itself. It hands over as soon as a remaining backup has its whole
            // log.
            if !self.view.backups.iter().any(|node| after.voters.contains(node)) {
                out.decline(Refusal::Busy);
                return;
            }
            leading.transfer = Some(Transfer { to: None, since: self.now, asked: None });
            leading.change = Some(Arc::new(after));
            return;
        }
        leading.change = Some(Arc::new(after));
        if self.better_view().is_none() {
            // The view would have too few copies: another member has to catch up first.
            if let Part::Primary(leading) = &mut self.part {
                leading.change = None;
            }
            out.decline(Refusal::Busy);
            return;
        }
        self.campaign(out);
    }

    /// Starts to transfer leadership to a backup of the current view.
    pub(super) fn transfer(&mut self, to: NodeId, out: &mut Output<Self>) {
        if self.leads() && to != self.id && !self.view.backups.contains(&to) {
            out.decline(Refusal::Invalid(format!(
                "{to} is not a backup in this view and cannot become the primary"
            )));
            return;
        }
        begin_transfer(self, to, out);
    }

    /// Hands over once the successor has the whole log; gives up after a timeout.
    pub(super) fn continue_handover(&mut self, out: &mut Output<Self>) {
        let Part::Primary(leading) = &mut self.part else { return };
        let Some(transfer) = &leading.transfer else { return };
        if self.now.since(transfer.since) >= self.options.election_timeout {
            leading.transfer = None;
            leading.change = None;
            return;
        }
        self.improve_view(out);
    }
}
