//! Whether a set of members is a quorum. Every part of a node asks here.
//!
//! The protocols count their own votes, with [`synod_core::quorum`]. A node counts other things:
//! which voters it reaches, which are on its history, which have noted a lease renewal.

use std::collections::BTreeSet;

use synod_core::{Members, NodeId, Properties};

/// The sets of voters that are large enough to act for a cluster.
///
/// A joint configuration has old and new voters, and a quorum needs enough of both. Learners never
/// count.
#[derive(Clone, Copy, Debug)]
pub struct Quorum<'a> {
    incoming: Threshold<'a>,
    /// The old voters of a joint configuration.
    outgoing: Option<Threshold<'a>>,
    /// The voter that has the grant of a witness. Then a quorum is any set with that voter.
    holder: Option<NodeId>,
}

/// One set of voters, and how many of them a quorum needs.
#[derive(Clone, Copy, Debug)]
struct Threshold<'a> {
    voters: &'a BTreeSet<NodeId>,
    needed: usize,
}

impl Threshold<'_> {
    fn count(&self, counts: impl Fn(NodeId) -> bool) -> usize {
        self.voters.iter().filter(|id| counts(**id)).count()
    }
}

impl<'a> Quorum<'a> {
    /// The quorum that `protocol` needs to decide: a majority under Raft, and about two thirds
    /// under PBFT. If there are no voters, every set meets it.
    #[must_use]
    pub fn to_decide(members: &'a Members, protocol: &Properties) -> Quorum<'a> {
        Quorum::new(members, |voters| voters.saturating_sub(protocol.losses_max(voters)))
    }

    /// More than half of the voters, under any protocol. If there are no voters, no set meets it.
    #[must_use]
    pub fn majority(members: &'a Members) -> Quorum<'a> {
        Quorum::new(members, Quorum::majority_size)
    }

    /// More than half of a set that is not the present configuration, such as the founders.
    pub(crate) fn majority_among(voters: &'a BTreeSet<NodeId>) -> Quorum<'a> {
        let needed = Quorum::majority_size(voters.len());
        Quorum { incoming: Threshold { voters, needed }, outgoing: None, holder: None }
    }

    /// The smallest number that is more than half of `voters`.
    pub(crate) fn majority_size(voters: usize) -> usize {
        voters / 2 + 1
    }

    /// `size` maps a number of voters to the number that a quorum needs.
    fn new(members: &'a Members, size: impl Fn(usize) -> usize) -> Quorum<'a> {
        let threshold =
            |voters: &'a BTreeSet<NodeId>| Threshold { voters, needed: size(voters.len()) };
        Quorum {
            incoming: threshold(&members.voters),
            outgoing: members.is_joint().then(|| threshold(&members.outgoing)),
            holder: None,
        }
    }

    /// The quorum while `holder`, if there is one, has the grant of a witness.
    #[must_use]
    pub fn with_holder(self, holder: Option<NodeId>) -> Quorum<'a> {
        Quorum { holder, ..self }
    }

    /// Whether the members for which `counts` is true are a quorum.
    #[must_use]
    pub fn is_met_by(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        if let Some(holder) = self.holder {
            return counts(holder);
        }
        self.thresholds().all(|threshold| threshold.count(&counts) >= threshold.needed)
    }

    /// Whether the members for which `counts` is true remain a quorum if any one of them fails.
    pub(crate) fn is_exceeded_by(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.thresholds().all(|threshold| threshold.count(&counts) > threshold.needed)
    }

    /// How long the fastest quorum takes, which is the delay of its slowest member. A member
    /// without a delay never answers. Returns `None` if no quorum answers, or there are no voters.
    pub(crate) fn shortest_delay<T: Ord + Copy>(
        &self,
        delay_of: impl Fn(NodeId) -> Option<T>,
    ) -> Option<T> {
        if let Some(holder) = self.holder {
            return delay_of(holder);
        }
        let mut longest = None;
        for Threshold { voters, needed } in self.thresholds() {
            let mut delays: Vec<T> = voters.iter().copied().filter_map(&delay_of).collect();
            delays.sort_unstable();
            let slowest_needed = *delays.get(needed.checked_sub(1)?)?;
            longest = longest.max(Some(slowest_needed));
        }
        longest
    }

    /// The one threshold of a simple configuration, or both thresholds of a joint configuration.
    fn thresholds(&self) -> impl Iterator<Item = Threshold<'a>> {
        std::iter::once(self.incoming).chain(self.outgoing)
    }
}

#[cfg(test)]
mod tests {
    use synod_protocols::pbft::Pbft;

    use super::*;

    fn among(ids: &[u64]) -> impl Fn(NodeId) -> bool {
        |id| ids.contains(&id.0)
    }

    #[test]
    fn a_joint_configuration_needs_old_and_new_voters() {
        let outgoing = [1, 2, 3].map(NodeId).into();
        let members = Members { outgoing, ..Members::of([3, 4, 5].map(NodeId)) };
        let quorum = Quorum::majority(&members);
        assert!(!quorum.is_met_by(among(&[1, 2, 3])));
        assert!(!quorum.is_met_by(among(&[3, 4, 5])));
        assert!(quorum.is_met_by(among(&[2, 3, 4])));
        assert!(!quorum.is_exceeded_by(among(&[2, 3, 4, 5])));
        assert_eq!(quorum.shortest_delay(|id| Some(10 - id.0)), Some(8));
    }

    #[test]
    fn pbft_needs_more_than_a_majority() {
        let members = Members::of((1..=7).map(NodeId));
        let pbft = Quorum::to_decide(&members, &Properties::of::<Pbft>());
        assert!(Quorum::majority(&members).is_met_by(among(&[1, 2, 3, 4])));
        assert!(!pbft.is_met_by(among(&[1, 2, 3, 4])));
        assert!(pbft.is_met_by(among(&[1, 2, 3, 4, 5])));
    }

    #[test]
    fn a_member_that_knows_no_voters_has_no_majority() {
        assert!(!Quorum::majority(&Members::default()).is_met_by(|_| true));
    }
}
