//! The state of one sequence number above the last stable checkpoint: its proposals, prepares and
//! commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_core::NodeId;

use super::keys::Digest;
use super::message::{Proposal, View};
use super::quorum::with_votes;

/// The number of proposals of different views kept for one sequence number. Beyond it the oldest
/// are dropped, which can only delay a view change.
const SEEN_MAX: usize = 8;

/// The latest vote of each replica in one phase: its view, and the proposal that it is for.
type Votes = BTreeMap<NodeId, (View, Digest)>;

/// The state of one sequence number.
///
/// Invariant: `seen` ascends by view, and has no proposal twice; the last is the one accepted last.
#[derive(Clone, Debug, Default)]
pub(super) struct Slot {
    /// The proposals that this replica accepted here, each with the last such view (the paper's Q).
    pub(super) seen: Vec<(View, Arc<Proposal>)>,
    /// The last proposal that prepared (P).
    pub(super) prepared: Option<(View, Digest)>,
    /// The latest prepare of each replica.
    prepares: Votes,
    /// The latest commit of each replica.
    commits: Votes,
}

impl Slot {
    /// The last accepted proposal, with its view.
    pub(super) fn accepted(&self) -> Option<(View, &Arc<Proposal>)> {
        self.seen.last().map(|(view, proposal)| (*view, proposal))
    }

    /// The proposal accepted in this view.
    pub(super) fn accepted_in(&self, view: View) -> Option<&Arc<Proposal>> {
        let (accepted_in, proposal) = self.accepted()?;
        (accepted_in == view).then_some(proposal)
    }

    /// Makes this the accepted proposal. Those of earlier views stay, for view changes to report.
    pub(super) fn accept(&mut self, view: View, proposal: Arc<Proposal>) {
        self.seen.retain(|(_, seen)| seen.digest() != proposal.digest());
        self.seen.push((view, proposal));
        if self.seen.len() > SEEN_MAX {
            self.seen.remove(0);
        }
    }

    /// The proposal with this digest, if it is among the last `SEEN_MAX` that were accepted here.
    pub(super) fn proposal(&self, digest: Digest) -> Option<&Arc<Proposal>> {
        self.seen.iter().map(|(_, proposal)| proposal).find(|proposal| proposal.digest() == digest)
    }

    /// Notes a replica's prepare.
    pub(super) fn prepare(&mut self, from: NodeId, view: View, digest: Digest) {
        add_vote(&mut self.prepares, from, view, digest);
    }

    /// Notes a replica's commit.
    pub(super) fn commit(&mut self, from: NodeId, view: View, digest: Digest) {
        add_vote(&mut self.commits, from, view, digest);
    }

    /// The number of prepares for this proposal in this view, without the primary's.
    pub(super) fn prepares(&self, view: View, digest: Digest, primary: NodeId) -> usize {
        let of_backups = self.prepares.iter().filter(|(from, _)| **from != primary);
        of_backups.filter(|(_, vote)| **vote == (view, digest)).count()
    }

    /// The number of commits for this proposal in this view.
    pub(super) fn commits(&self, view: View, digest: Digest) -> usize {
        self.commits.values().filter(|vote| **vote == (view, digest)).count()
    }

    /// The proposal with `needed` commits in one view, if there is one.
    pub(super) fn committed(&self, needed: usize) -> Option<Digest> {
        let (_, digest) = with_votes(self.commits.values().copied(), needed)?;
        Some(digest)
    }

    /// A replica's latest prepare.
    pub(super) fn prepare_of(&self, id: NodeId) -> Option<(View, Digest)> {
        self.prepares.get(&id).copied()
    }

    /// A replica's latest commit.
    pub(super) fn commit_of(&self, id: NodeId) -> Option<(View, Digest)> {
        self.commits.get(&id).copied()
    }
}

/// Notes a vote. A liar cannot change its vote within a view, because only the first counts. Nor
/// can it fill memory, because only its latest view is kept.
fn add_vote(votes: &mut Votes, from: NodeId, view: View, digest: Digest) {
    if votes.get(&from).is_none_or(|(known_view, _)| *known_view < view) {
        votes.insert(from, (view, digest));
    }
}

/// Wrong ways to count, which only mutants use.
impl Slot {
    /// Lets a replica's next prepare in this view replace its first.
    pub(super) fn forget_prepare(&mut self, from: NodeId, view: View) {
        self.prepares.retain(|node, (voted_in, _)| (*node, *voted_in) != (from, view));
    }

    /// Lets a replica's next commit in this view replace its first.
    pub(super) fn forget_commit(&mut self, from: NodeId, view: View) {
        self.commits.retain(|node, (voted_in, _)| (*node, *voted_in) != (from, view));
    }

    /// The number of prepares for this proposal in any view.
    pub(super) fn prepares_ever(&self, digest: Digest, primary: NodeId) -> usize {
        self.prepares.iter().filter(|(from, vote)| **from != primary && vote.1 == digest).count()
    }

    /// The proposal with `needed` commits in any views.
    pub(super) fn committed_ever(&self, needed: usize) -> Option<Digest> {
        with_votes(self.commits.values().map(|(_, digest)| *digest), needed)
    }
}
