//! The state of one sequence number above the last stable checkpoint: its proposals, prepares and
//! commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_core::NodeId;

use super::keys::Digest;
use super::message::{Proposal, View};

/// The number of proposals of different views kept for one sequence number. Beyond it the oldest
/// are dropped, which can only delay a view change (2002, 4.5.2).
const SEEN_MAX: usize = 8;

/// A vote for a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VoteKind {
    Prepare,
    Commit,
}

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
    prepares: BTreeMap<NodeId, (View, Digest)>,
    /// The latest commit of each replica.
    commits: BTreeMap<NodeId, (View, Digest)>,
}

impl Slot {
    /// The last accepted proposal, with its view.
    pub(super) fn accepted(&self) -> Option<(View, &Arc<Proposal>)> {
        self.seen.last().map(|(view, proposal)| (*view, proposal))
    }

    /// The proposal accepted in this view.
    pub(super) fn accepted_in(&self, view: View) -> Option<&Arc<Proposal>> {
        self.accepted().filter(|(accepted, _)| *accepted == view).map(|(_, proposal)| proposal)
    }

    /// A proposal is accepted.
    pub(super) fn accept(&mut self, view: View, proposal: Arc<Proposal>) {
        self.seen.retain(|(_, seen)| seen.digest() != proposal.digest());
        self.seen.push((view, proposal));
        if self.seen.len() > SEEN_MAX {
            self.seen.remove(0);
        }
    }

    /// The proposal with this digest, if it was ever accepted here.
    pub(super) fn proposal(&self, digest: Digest) -> Option<&Arc<Proposal>> {
        self.seen.iter().map(|(_, proposal)| proposal).find(|proposal| proposal.digest() == digest)
    }

    pub(super) fn prepare(&mut self, from: NodeId, view: View, digest: Digest) {
        note(&mut self.prepares, from, view, digest);
    }

    pub(super) fn commit(&mut self, from: NodeId, view: View, digest: Digest) {
        note(&mut self.commits, from, view, digest);
    }

    /// For a mutant: a replica's later vote in a view replaces the earlier one.
    pub(super) fn take_back(&mut self, from: NodeId, view: View, which: VoteKind) {
        let said = if which == VoteKind::Prepare { &mut self.prepares } else { &mut self.commits };
        said.retain(|node, (said_in, _)| (*node, *said_in) != (from, view));
    }

    /// The number of prepares for this proposal in this view, without the primary's.
    pub(super) fn prepares(&self, view: View, digest: Digest, primary: NodeId) -> usize {
        let counts = |(from, said): &(&NodeId, &(View, Digest))| {
            **from != primary && **said == (view, digest)
        };
        self.prepares.iter().filter(counts).count()
    }

    /// For a mutant: the number of prepares for this proposal in any view.
    pub(super) fn prepares_ever(&self, digest: Digest, primary: NodeId) -> usize {
        self.prepares.iter().filter(|(from, said)| **from != primary && said.1 == digest).count()
    }

    /// The number of commits for this proposal in this view.
    pub(super) fn commits(&self, view: View, digest: Digest) -> usize {
        self.commits.values().filter(|said| **said == (view, digest)).count()
    }

    /// The proposal with `needed` commits in one view, if there is one.
    pub(super) fn committed(&self, needed: usize) -> Option<Digest> {
        let mut counts: BTreeMap<(View, Digest), usize> = BTreeMap::new();
        for said in self.commits.values() {
            *counts.entry(*said).or_default() += 1;
        }
        counts.into_iter().find(|(_, count)| *count >= needed).map(|((_, digest), _)| digest)
    }

    /// For a mutant: the proposal with `needed` commits in any views.
    pub(super) fn committed_ever(&self, needed: usize) -> Option<Digest> {
        let mut counts: BTreeMap<Digest, usize> = BTreeMap::new();
        for (_, digest) in self.commits.values() {
            *counts.entry(*digest).or_default() += 1;
        }
        counts.into_iter().find(|(_, count)| *count >= needed).map(|(digest, _)| digest)
    }

    /// This replica's own votes, to be sent again.
    pub(super) fn said_by(&self, id: NodeId) -> [Option<(View, Digest)>; 2] {
        [self.prepares.get(&id).copied(), self.commits.get(&id).copied()]
    }
}

/// Only the first vote of each replica in a view counts, and only its latest view is kept.
fn note(said: &mut BTreeMap<NodeId, (View, Digest)>, from: NodeId, view: View, digest: Digest) {
    let known = said.entry(from).or_insert((view, digest));
    if view > known.0 {
        *known = (view, digest);
    }
}
