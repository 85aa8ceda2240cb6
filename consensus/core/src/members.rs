//! The cluster's membership, and how it changes.
//!
//! A configuration is either simple (one set of voters) or joint (Raft section 6: decisions need a
//! majority of the incoming *and* of the outgoing voters). Learners receive everything and have no
//! vote.

use std::collections::BTreeSet;

use bytes::BytesMut;

use crate::types::NodeId;
use crate::wire::{Reader, Wire, WireError};

/// A configuration of the cluster.
///
/// Invariants: no node is voter and learner at once; `learners_next` is a subset of `outgoing`
/// (voters that become learners when the joint configuration is left); in a simple configuration,
/// `outgoing` and `learners_next` are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Members {
    /// The voters; while joint, the incoming ones.
    pub voters: BTreeSet<NodeId>,
    /// The outgoing voters of a joint configuration; empty otherwise.
    pub outgoing: BTreeSet<NodeId>,
    /// Members that receive everything and have no vote.
    pub learners: BTreeSet<NodeId>,
    /// Outgoing voters that become learners when the joint configuration is left.
    pub learners_next: BTreeSet<NodeId>,
}

/// One step of a configuration change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a node as a learner.
    AddLearner(NodeId),
    /// Adds a node as a voter, or promotes a learner.
    AddVoter(NodeId),
    /// Removes a voter or a learner.
    Remove(NodeId),
}

/// Why a configuration change is impossible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// A joint configuration is in force and must be left first.
    #[error("the configuration is already joint: the change in progress must finish first")]
    AlreadyJoint,
    /// There is no joint configuration to leave.
    #[error("the configuration is not joint: there is nothing to leave")]
    NotJoint,
    /// The new configuration would have no voters.
    #[error("no voter would be left")]
    NoVoters,
    /// More than one voter would change without a joint configuration: a majority of the old voters
    /// and one of the new ones might not overlap.
    #[error("more than one voter would change: this needs a joint configuration")]
    TooManyAtOnce,
}

impl Members {
    /// A simple configuration with these voters.
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Members {
        Members { voters: voters.into_iter().collect(), ..Members::default() }
    }

    /// Whether decisions need two majorities.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether this node has a vote, as an incoming or an outgoing voter.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.outgoing.contains(&node)
    }

    /// Whether this node decides alone.
    #[must_use]
    pub fn is_only_voter(&self, node: NodeId) -> bool {
        !self.is_joint() && self.voters.len() == 1 && self.voters.contains(&node)
    }

    /// Whether this node is a member at all.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    /// All members, each once, in ascending order.
    pub fn all(&self) -> impl Iterator<Item = NodeId> + '_ {
        let mut everybody: Vec<NodeId> =
            self.voters.iter().chain(&self.outgoing).chain(&self.learners).copied().collect();
        everybody.sort_unstable();
        everybody.dedup();
        everybody.into_iter()
    }

    /// How many voters a change from `self` to `other` adds and removes; more than one needs a
    /// joint configuration.
    #[must_use]
    pub fn voters_changed(&self, other: &Members) -> usize {
        self.voters.symmetric_difference(&other.voters).count()
    }

    /// Whether the invariants of the type hold. Checked for everything that comes from a peer or a
    /// disk.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let no_learner_votes = self.learners.iter().all(|node| !self.is_voter(*node));
        let is_demoted =
            |node: &NodeId| self.outgoing.contains(node) && !self.voters.contains(node);
        let loses_all_voters = !self.outgoing.is_empty() && self.voters.is_empty();
        no_learner_votes && self.learners_next.iter().all(is_demoted) && !loses_all_voters
    }

    /// Returns the configuration after `changes`, applied in order, if they change at most one
    /// voter (Ongaro's thesis, 4.1).
    ///
    /// Changes are idempotent, and a node may be named more than once: only the result counts. Node
    /// zero does not exist and is skipped.
    ///
    /// # Errors
    /// [`ChangeError::AlreadyJoint`], [`ChangeError::NoVoters`], [`ChangeError::TooManyAtOnce`].
    pub fn simple(&self, changes: &[Change]) -> Result<Members, ChangeError> {
        if self.is_joint() {
            return Err(ChangeError::AlreadyJoint);
        }
        let changed = self.changed(changes)?;
        if self.voters_changed(&changed) > 1 {
            return Err(ChangeError::TooManyAtOnce);
        }
        Ok(changed)
    }

    /// Returns the joint configuration that leads to the result of `changes` (Raft section 6).
    /// Until it is left, decisions need a majority of the old voters and one of the new.
    ///
    /// # Errors
    /// [`ChangeError::AlreadyJoint`], [`ChangeError::NoVoters`].
    pub fn enter_joint(&self, changes: &[Change]) -> Result<Members, ChangeError> {
        if self.is_joint() {
            return Err(ChangeError::AlreadyJoint);
        }
        if self.voters.is_empty() {
            return Err(ChangeError::NoVoters);
        }
        Members { outgoing: self.voters.clone(), ..self.clone() }.changed(changes)
    }

    /// Returns the configuration that follows a joint one: the incoming voters, and the demoted
    /// ones as learners.
    ///
    /// # Errors
    /// [`ChangeError::NotJoint`].
    pub fn leave_joint(&self) -> Result<Members, ChangeError> {
        if !self.is_joint() {
            return Err(ChangeError::NotJoint);
        }
        let learners = self.learners.union(&self.learners_next).copied().collect();
        Ok(Members { voters: self.voters.clone(), learners, ..Members::default() })
    }

    /// Applies the changes to the incoming voters and the learners. The outgoing voters stay.
    fn changed(&self, changes: &[Change]) -> Result<Members, ChangeError> {
        let mut after = self.clone();
        for change in changes {
            match *change {
                Change::AddVoter(NodeId(0))
                | Change::AddLearner(NodeId(0))
                | Change::Remove(NodeId(0)) => {}
                Change::AddVoter(node) => {
                    after.forget(node);
                    after.voters.insert(node);
                }
                Change::AddLearner(node) => {
                    after.forget(node);
                    // An outgoing voter keeps its vote while the configuration is joint: it becomes
                    // a learner when that is left.
                    let learners = if after.outgoing.contains(&node) {
                        &mut after.learners_next
                    } else {
                        &mut after.learners
                    };
                    learners.insert(node);
                }
                Change::Remove(node) => after.forget(node),
            }
        }
        if after.voters.is_empty() {
            return Err(ChangeError::NoVoters);
        }
        debug_assert!(after.is_sound(), "a change keeps the invariants: {after:?}");
        Ok(after)
    }

    /// Removes a node from everything but the outgoing half.
    fn forget(&mut self, node: NodeId) {
        self.voters.remove(&node);
        self.learners.remove(&node);
        self.learners_next.remove(&node);
    }
}

fn encode_set(set: &BTreeSet<NodeId>, out: &mut BytesMut) {
    crate::wire::put_u64(out, set.len() as u64);
    for node in set {
        node.encode(out);
    }
}

fn decode_set(from: &mut Reader) -> Result<BTreeSet<NodeId>, WireError> {
    Ok(Vec::<NodeId>::decode(from)?.into_iter().collect())
}

impl Wire for Members {
    fn encode(&self, out: &mut BytesMut) {
        for set in [&self.voters, &self.outgoing, &self.learners, &self.learners_next] {
            encode_set(set, out);
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let members = Members {
            voters: decode_set(from)?,
            outgoing: decode_set(from)?,
            learners: decode_set(from)?,
            learners_next: decode_set(from)?,
        };
        if !members.is_sound() {
            let value = members.all().count() as u64;
            return Err(WireError::Invalid {
                what: "members",
                value,
                allowed: "voters, learners and the outgoing half must not contradict one another",
            });
        }
        Ok(members)
    }
}
