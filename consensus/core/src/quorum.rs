//! Majorities of simple and joint configurations: what a quorum has reached, the state of a vote,
//! and whether a change of the members leaves the cluster a quorum.
//!
//! An empty set of voters agrees to everything. So a simple configuration is a joint one with an
//! empty outgoing half, and needs no case of its own.

use std::collections::BTreeSet;

use crate::members::{Change, Members};
use crate::types::NodeId;

/// The state of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// No majority is possible any more.
    Lost,
    /// It depends on voters that have not answered.
    Pending,
    /// A majority said yes.
    Won,
}

/// The size of a majority of `voters`; 0 for an empty set.
#[must_use]
pub fn majority(voters: usize) -> usize {
    if voters == 0 { 0 } else { voters / 2 + 1 }
}

/// Sets of voters up to this size are sorted without touching the heap.
const VOTERS_ON_STACK_MAX: usize = 9;

/// The greatest value that a majority of `voters` has reached; `None` if there are no voters.
///
/// The value is a log index for commits, and a time for leases and the last contact. For example,
/// of three voters at the indexes 5, 7 and 9, a majority has reached 7.
#[must_use]
pub fn majority_reached<T>(voters: &BTreeSet<NodeId>, value: impl Fn(NodeId) -> T) -> Option<T>
where
    T: Ord + Copy + Default,
{
    let count = voters.len();
    let mut stack = [T::default(); VOTERS_ON_STACK_MAX];
    let mut heap = Vec::new();
    let values = if count <= VOTERS_ON_STACK_MAX {
        &mut stack[..count]
    } else {
        heap.resize(count, T::default());
        &mut heap[..]
    };
    for (slot, voter) in values.iter_mut().zip(voters) {
        *slot = value(*voter);
    }
    values.sort_unstable();
    // In ascending order, the value at this place and all behind it make exactly a majority.
    count.checked_sub(majority(count)).and_then(|place| values.get(place).copied())
}

/// The greatest value that majorities of both the incoming and the outgoing voters have reached;
/// `None` if there are no voters.
#[must_use]
pub fn joint_reached<T>(members: &Members, value: impl Fn(NodeId) -> T) -> Option<T>
where
    T: Ord + Copy + Default,
{
    let incoming = majority_reached(&members.voters, &value);
    match (incoming, majority_reached(&members.outgoing, &value)) {
        (Some(incoming), Some(outgoing)) => Some(incoming.min(outgoing)),
        (one, other) => one.or(other),
    }
}

/// How a vote among `voters` stands; `vote` says what each has answered, if anything.
#[must_use]
pub fn majority_vote(voters: &BTreeSet<NodeId>, vote: impl Fn(NodeId) -> Option<bool>) -> Outcome {
    let needed = majority(voters.len());
    let yes = voters.iter().filter(|voter| vote(**voter) == Some(true)).count();
    let silent = voters.iter().filter(|voter| vote(**voter).is_none()).count();
    if yes >= needed {
        Outcome::Won
    } else if yes + silent >= needed {
        Outcome::Pending
    } else {
        Outcome::Lost
    }
}

/// How a vote among `members` stands: won when both halves are, lost when either is.
#[must_use]
pub fn joint_vote(members: &Members, vote: impl Fn(NodeId) -> Option<bool>) -> Outcome {
    majority_vote(&members.voters, &vote).min(majority_vote(&members.outgoing, &vote))
}

impl Members {
    /// Whether the cluster keeps a quorum after `changes`: the `connected` nodes must contain a
    /// quorum of the resulting configuration and of the present one. Otherwise no write would
    /// succeed any more, and the change is refused.
    ///
    /// A new voter that was never started counts as disconnected. There are two exceptions. A
    /// second voter may join a single one, because that is how a cluster of one grows: it waits for
    /// the new voter (a learner is running already, and is promoted only while connected). And a
    /// disconnected member may always be removed, because no quorum that works depends on it.
    ///
    /// False, too, for impossible changes; [`Members::enter_joint`] returns the reason.
    #[must_use]
    pub fn keeps_quorum_after(
        &self,
        changes: &[Change],
        connected: impl Fn(NodeId) -> bool,
    ) -> bool {
        let Ok(joint) = self.enter_joint(changes) else { return false };
        let adds_second_voter = self.voters.len() == 1
            && joint.voters.len() == 2
            && joint.voters.is_superset(&self.voters)
            && joint.voters.is_disjoint(&self.learners);
        let removes_only_disconnected = joint.voters.is_subset(&self.voters)
            && self.voters.difference(&joint.voters).all(|gone| !connected(*gone));
        let vote = |node| Some(connected(node));
        adds_second_voter || removes_only_disconnected || joint_vote(&joint, vote) == Outcome::Won
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Change::{AddLearner, AddVoter, Remove};

    /// Which changes are allowed while some members are disconnected: (voters, connected, changes,
    /// whether a quorum stays).
    #[test]
    fn what_keeps_a_quorum() {
        let node = NodeId;
        type Case<'a> = (&'a [u64], &'a [u64], &'a [Change], bool);
        let cases: &[Case<'_>] = &[
            (&[1, 2, 3], &[1, 2, 3], &[AddVoter(node(4))], true),
            (&[1, 2, 3], &[1, 2], &[AddVoter(node(4))], false),
            (&[1, 2, 3], &[1, 2, 4], &[AddVoter(node(4))], true),
            (&[1, 2, 3], &[1, 2], &[AddLearner(node(4))], true),
            (&[1, 2, 3], &[1, 2], &[Remove(node(2))], false),
            (&[1, 2, 3], &[1, 2], &[AddLearner(node(2))], false),
            (&[1, 2, 3], &[1, 2], &[Remove(node(3))], true),
            (&[1, 2, 3], &[1], &[Remove(node(3))], true),
            (&[1, 2, 3], &[1, 2], &[Remove(node(3)), AddVoter(node(4))], true),
            (&[1, 2, 3], &[1, 2], &[Remove(node(2)), Remove(node(3))], true),
            (&[1, 2, 3], &[1, 2], &[Remove(node(2)), AddVoter(node(4))], false),
            (&[1, 2, 3, 4, 5], &[1, 2, 3, 4], &[AddVoter(node(6))], true),
            (&[1, 2, 3, 4, 5], &[1, 2, 3], &[AddVoter(node(6))], false),
            (&[1], &[1], &[AddVoter(node(2))], true),
            (&[1], &[1], &[AddVoter(node(2)), AddVoter(node(3))], false),
            (&[1], &[1], &[Remove(node(1))], false),
            (&[1, 2], &[1, 2], &[AddVoter(node(3))], true),
            (&[1, 2], &[1, 2], &[Remove(node(2))], true),
        ];
        for (voters, connected, changes, expected) in cases {
            let members = Members::of(voters.iter().copied().map(NodeId));
            let kept = members.keeps_quorum_after(changes, |node| connected.contains(&node.0));
            assert_eq!(kept, *expected, "{voters:?}, of them {connected:?}: {changes:?}");
        }
        let learning = Members { learners: [node(2)].into(), ..Members::of([node(1)]) };
        assert!(learning.keeps_quorum_after(&[AddVoter(node(2))], |_| true));
        assert!(
            !learning.keeps_quorum_after(&[AddVoter(node(2))], |id| id == node(1)),
            "it is gone"
        );
        let joint = Members::of([node(1)]).enter_joint(&[AddVoter(node(2))]).expect("it is simple");
        assert!(!joint.keeps_quorum_after(&[Remove(node(2))], |_| true), "one change at a time");
    }
}
