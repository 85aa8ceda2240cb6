//! Membership without agreement: a set that converges under concurrent changes.
//!
//! Two replicas may change the membership at the same time. So it is a two-phase set (Shapiro et
//! al. 2011): the nodes that were ever added, and those that were ever removed. Changes are
//! broadcast as casts, each with the whole set as its origin knows it, and merged on delivery. IDs
//! are never reused, so a removal is permanent.
//!
//! A new member joins by catching up: it gets every cast, or a snapshot, and takes part once it has
//! delivered the change that adds it. A removed member's casts stay, and so does its entry in every
//! vector clock. Casts that only it had at its removal are lost: a replica that has delivered the
//! removal accepts no more casts *from* it, and only forwards those that others have. Left out: the
//! case in which two replicas add and remove a member concurrently, and the new one hears from the
//! removed one first.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use synod_core::{Change, Members, NodeId, Refusal};

/// A cast's ID: its origin and its number.
pub(super) type CastName = (NodeId, u64);

/// All members that were ever added or removed.
///
/// Invariant: every removed member was added.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Membership {
    pub(super) added: BTreeSet<NodeId>,
    /// The removed members, each with the origin and number of the cast that removed it. Of several
    /// such casts the lowest is kept, so that all replicas keep the same one.
    pub(super) removed: BTreeMap<NodeId, (NodeId, u64)>,
}

impl Membership {
    /// The initial members.
    pub(super) fn of(members: &Members) -> Membership {
        Membership { added: members.all().collect(), removed: BTreeMap::new() }
    }

    /// Whether a node is a member.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.added.contains(&node) && !self.removed.contains_key(&node)
    }

    /// The members, in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.added.iter().copied().filter(|node| !self.removed.contains_key(node))
    }

    /// Whether no member was ever added: this replica has not joined.
    pub(super) fn is_empty(&self) -> bool {
        self.added.is_empty()
    }

    /// Merges another set into this one. The result does not depend on the order of merges, so all
    /// replicas converge.
    pub(super) fn join(&mut self, other: &Membership) {
        self.added.extend(&other.added);
        for (node, cast) in &other.removed {
            let known = self.removed.entry(*node).or_insert(*cast);
            *known = (*known).min(*cast);
        }
    }

    /// The set after all of `changes`, made by the cast `name`.
    pub(super) fn changed(
        &self,
        changes: &[Change],
        name: CastName,
    ) -> Result<Membership, Refusal> {
        let mut after = self.clone();
        for change in changes {
            match *change {
                Change::AddLearner(_) => {
                    return Err(Refusal::Unsupported(
                        "causal broadcast has no learners: all members are equal, and a new one catches up by itself",
                    ));
                }
                Change::AddVoter(node) if after.removed.contains_key(&node) => {
                    return Err(Refusal::Invalid(format!(
                        "{node:?} was removed: a new member needs a new id"
                    )));
                }
                // Zero is not the ID of any node.
                Change::AddVoter(NodeId(0)) | Change::Remove(NodeId(0)) => {}
                Change::AddVoter(node) => {
                    after.added.insert(node);
                }
                Change::Remove(node) if after.contains(node) => {
                    after.removed.insert(node, name);
                }
                Change::Remove(_) => {}
            }
        }
        if after.iter().next().is_none() {
            return Err(Refusal::Invalid("no member would be left".to_owned()));
        }
        Ok(after)
    }

    /// The set as an ordinary configuration.
    pub(super) fn members(&self) -> Members {
        Members::of(self.iter())
    }
}

/// Short for traces: `members 1 2 4, removed 3`.
impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("members")?;
        self.iter().try_for_each(|node| write!(f, " {node}"))?;
        if !self.removed.is_empty() {
            f.write_str(", removed")?;
        }
        self.removed.keys().try_for_each(|node| write!(f, " {node}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Concurrent changes on two replicas converge, merged in any order.
    #[test]
    fn concurrent_changes_join() {
        let founders = Membership::of(&Members::of([1, 2, 3].map(NodeId)));
        let added =
            founders.changed(&[Change::AddVoter(NodeId(4))], (NodeId(1), 1)).expect("it is new");
        let removed =
            founders.changed(&[Change::Remove(NodeId(3))], (NodeId(2), 1)).expect("two stay");
        let mut one = added.clone();
        one.join(&removed);
        let mut other = removed;
        other.join(&added);
        assert_eq!(one, other);
        assert_eq!(format!("{one:?}"), "members 1 2 4, removed 3");
        assert!(one.changed(&[Change::AddVoter(NodeId(3))], (NodeId(1), 2)).is_err());
    }
}
