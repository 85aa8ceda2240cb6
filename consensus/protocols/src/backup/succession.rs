//! The choice of the next view, and the transition into it.
//!
//! There are two cases (Oki and Liskov, section 4; PacificA, 2.2.2 and 2.2.3). A *takeover*:
//! without a primary, a member gathers promises, and the replica of the last view with the longest
//! log among those becomes primary. A *change* by the primary: a backup that delays decisions is
//! excluded; a member that has caught up is included; members are added, promoted and removed on
//! request; leadership is transferred.
//!
//! Every replica in a view has everything decided before it. For members of the last view that
//! holds already. The primary ensures it for a new one: it must have all that this primary took
//! over and all that it decided since, and from the moment that it is proposed nothing is decided
//! without it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_core::{Change, Index, Members, NodeId, Output, Refusal};

use super::agreement::Promise;
use super::message::{Body, Position, Replication, View, ViewNumber};
use super::primary::LeaderState;
use super::{Part, PrimaryBackup};
use crate::flow::{Compacting as _, LeaderBased as _, Transfer, begin_transfer};

/// How often a member chooses the same asynchronous primary again while nothing is decided.
const REINSTATEMENTS_MAX: u32 = 2;

/// The takeovers in which this replica has chosen the old primary again, since the last decision.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reinstatements {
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

impl PrimaryBackup {
    /// The view after a failed primary, given these promises; `None` if none comes from the last
    /// view.
    pub(super) fn takeover(&self, promises: &BTreeMap<NodeId, Promise>) -> Option<View> {
        let (view, members) = (&self.view, &self.view.members);
        let primary = self.successor(promises)?;
        let mut backups: BTreeSet<NodeId> =
            view.all().filter(|node| *node != primary && promises.contains_key(node)).collect();
        self.pad(&mut backups, primary, members);
        let end = |node: NodeId| promises.get(&node)?.last.map(|last| (last.view, last.index));
        let may_have_more = |old: NodeId| end(old).is_none() || end(old) > end(primary);
        let may_lose =
            view.replication == Replication::Async && view.primary.is_some_and(may_have_more);
        let number = view.number.next();
        let loss = self.loss(number, may_lose);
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

    /// The replica of the last view with the longest log, which loses the fewest writes and has the
    /// least to resend. But the old primary has just failed to decide more, perhaps because it can
    /// only reach this proposer.
    pub(super) fn furthest(&self, promises: &BTreeMap<NodeId, Promise>) -> Option<NodeId> {
        let view = &self.view;
        let eligible = promises.iter().filter(|(node, _)| view.contains(**node));
        let ends = eligible.filter_map(|(node, promise)| Some((*node, promise.last?)));
        // Every replica of a synchronous view has all decided entries, unless older copies of the
        // volumes were put back. Then a replica that lacks some must not be preferred to the old
        // primary.
        let is_lossless = view.replication == Replication::Sync && view.loss == ViewNumber(0);
        let rank = |(node, Position { index, view: made_in }): &(NodeId, Position)| {
            let is_old = view.primary == Some(*node);
            let lacks_decisions = is_lossless && *index < self.decided;
            (
                !lacks_decisions,
                self.prefers_backups() && !is_old,
                *made_in,
                *index,
                is_old,
                *node == self.id,
            )
        };
        ends.max_by_key(rank).map(|(node, _)| node)
    }

    /// Adds silent members of the last view if there are too few copies, until others have caught
    /// up. Writes block meanwhile.
    fn pad(&self, backups: &mut BTreeSet<NodeId>, primary: NodeId, members: &Members) {
        for node in self.view.all() {
            if backups.len() + 1 >= self.view.copies_min(members) {
                break;
            }
            if node != primary && members.voters.contains(&node) {
                backups.insert(node);
            }
        }
    }

    /// A better view than the present one, if the primary can propose one now.
    pub(super) fn wished_view(&self) -> Option<View> {
        let Part::Primary(leading) = &self.part else { return None };
        let members = leading.change.clone().unwrap_or_else(|| self.view.members.clone());
        let stays = |node: NodeId| match leading.peers.get(&node) {
            _ if self.suspicions.is_unreachable(node) => false,
            Some(peer) if self.view.contains(node) => {
                peer.is_lively(self.now, self.backup_patience())
            }
            Some(peer) => {
                peer.is_lively(self.now, self.backup_patience()) && self.may_join(leading, node)
            }
            None => false,
        };
        let mut backups: BTreeSet<NodeId> =
            members.voters.iter().copied().filter(|node| stays(*node)).collect();
        let mut primary = self.id;
        if leading.transfer.is_some() {
            primary = self.heir(leading, &members)?;
            backups.remove(&primary);
            if members.voters.contains(&self.id) {
                backups.insert(self.id);
            }
        }
        self.pad(&mut backups, primary, &members);
        if backups.len() + 1 < self.view.copies_min(&members) {
            return None;
        }
        let replication = self.options.replication;
        let same = primary == self.id
            && backups == self.view.backups
            && replication == self.view.replication;
        if same && leading.change.is_none() && !leading.contested {
            return None;
        }
        let (number, loss) = (self.view.number.next(), self.view.loss);
        Some(View { number, primary: Some(primary), backups, members, replication, loss })
    }

    /// A backup is excluded only if it is slower than a quorum.
    fn backup_patience(&self) -> std::time::Duration {
        self.options.backup_timeout + self.suspicions.slack()
    }

    /// The successor of this primary: a replica of its view with its whole log.
    fn heir(&self, leading: &LeaderState, members: &Members) -> Option<NodeId> {
        let wanted = leading.transfer.as_ref().and_then(|transfer| transfer.to);
        let last = self.log.last().index;
        let fits = |node: &NodeId| {
            let peer = leading.peers.get(node);
            members.voters.contains(node)
                && wanted.is_none_or(|wanted| wanted == *node)
                && peer.is_some_and(|peer| {
                    peer.matched == last && peer.is_lively(self.now, self.backup_patience())
                })
        };
        self.view.backups.iter().copied().find(fits)
    }

    /// Proposes a better view, if there is one.
    pub(super) fn improve_view(&mut self, out: &mut Output<Self>) {
        if self.proposal.is_none() && self.wished_view().is_some() {
            self.campaign(out);
        }
    }

    /// Enters a view that was just decided, as far as this replica knows.
    pub(super) fn enter(&mut self, view: Arc<View>, out: &mut Output<Self>) {
        if view.primary != self.view.primary {
            self.succeeded_in = view.number;
            self.reinstated = Reinstatements::default();
        }
        self.suspicions.follow(view.primary.unwrap_or_default(), view.number.0);
        self.revoke_reads_before(&view, out);
        self.view = view;
        self.owes_replicated = false;
        self.strays_at = None;
        if self.view.loss == self.view.number {
            let number = self.view.number;
            out.note(format!(
                "{number:?} began without the primary of the view before it, which was asynchronous: writes that it \
                 acknowledged may be lost"
            ));
        }
        let chosen = self.view.primary == Some(self.id);
        if chosen && !self.lacks_snapshot() {
            self.leader = Some(self.id);
            if let Part::Primary(leading) = &mut self.part {
                leading.go_on();
            } else {
                self.part = Part::Primary(LeaderState::new(self.view.number, self.now));
                self.clients.reads.lead();
            }
            self.meet_members();
            let at = self.append_own(Body::Members(self.view.members.clone()), out);
            if let Part::Primary(leading) = &mut self.part
                && leading.reign == self.view.number
            {
                leading.begins_at = at;
            }
            self.verified = at;
            return;
        }
        if matches!(self.part, Part::Primary(_)) {
            self.clients.reads.stop_leading(self.now);
        }
        self.part = Part::Backup;
        self.leader = self.view.primary.filter(|_| !chosen);
        // Decided entries are the same everywhere, except for those that a failover lost: that must
        // be checked first.
        self.verified = if self.may_stray() { Index::ZERO } else { self.decided };
        // Gives the new primary time for its first message.
        self.heard = Some(self.now);
        self.wait_for_primary();
    }

    /// Whether the present view, or one that this replica would propose, is asynchronous.
    pub(super) fn is_asynchronous(&self) -> bool {
        self.view.replication == Replication::Async
            || self.options.replication == Replication::Async
    }

    /// Whether this replica may have applied entries that the primary's history lacks.
    pub(super) fn may_stray(&self) -> bool {
        self.view.loss > ViewNumber(0)
    }

    /// Stops leading in this view permanently.
    pub(super) fn resign(&mut self) {
        self.clients.reads.stop_leading(self.now);
        self.part = Part::Backup;
        self.leader = None;
        self.heard = None;
        self.wait_for_primary();
    }

    // What a person may ask for.

    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        let (leader, now) = (self.leader, self.now);
        let members = &self.view.members;
        let Part::Primary(leading) = &mut self.part else {
            return out.decline(Refusal::NotLeader { leader });
        };
        if self.proposal.is_some() || leading.change.is_some() || leading.transfer.is_some() {
            return out.decline(Refusal::Busy);
        }
        // Any change is safe in one step: only the members of this view decide the next one.
        let after = members.enter_joint(changes).and_then(|joint| joint.leave_joint());
        let after = match after {
            Ok(after) => after,
            Err(error) => return out.decline(Refusal::Invalid(error.to_string())),
        };
        if !after.voters.contains(&self.id) {
            // It leaves as soon as a backup has its whole log.
            if !self.view.backups.iter().any(|node| after.voters.contains(node)) {
                return out.decline(Refusal::Busy);
            }
            leading.transfer = Some(Transfer { to: None, since: now, asked: None });
            leading.change = Some(Arc::new(after));
            return;
        }
        leading.change = Some(Arc::new(after));
        if self.wished_view().is_none() {
            // The view would have too few copies: another member has to catch up first.
            if let Part::Primary(leading) = &mut self.part {
                leading.change = None;
            }
            return out.decline(Refusal::Busy);
        }
        self.campaign(out);
    }

    pub(super) fn transfer(&mut self, to: NodeId, out: &mut Output<Self>) {
        if self.leads() && to != self.id && !self.view.backups.contains(&to) {
            return out.decline(Refusal::Invalid(format!(
                "{to} is not a backup in this view and cannot become the primary"
            )));
        }
        begin_transfer(self, to, out);
    }

    /// Hands over once the successor has the whole log; gives up after a timeout.
    pub(super) fn continue_handover(&mut self, out: &mut Output<Self>) {
        let Part::Primary(leading) = &mut self.part else { return };
        let Some(transfer) = &leading.transfer else { return };
        if self.now.since(transfer.since) >= self.options.election_timeout {
            (leading.transfer, leading.change) = (None, None);
            return;
        }
        self.improve_view(out);
    }
}
