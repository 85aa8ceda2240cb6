//! Continues from the newest copy after the volume snapshots of all members were put back.
//!
//! The snapshots are of different moments. The newest copy remembers more of the other members than
//! their copies hold, so those members ask for a repair. They are a majority, and may have
//! committed entries by themselves after the newest copy was made. [`inference`](super::inference)
//! would wait for these entries for ever.
//!
//! If every voter has answered and no voter's files are damaged, the members have nothing more than
//! they have shown. Each member with an older copy then takes the newest promises and the most
//! advanced log of all, including its own. That log has every entry that any copy knows to be
//! committed, so no member has to undo a command.
//!
//! Damaged files are different: the lost end may still be on that disk or in a copy, so the
//! operator decides.

use std::collections::BTreeSet;

use synod_core::outline::{Entry, Outline};
use synod_core::{Index, NodeId, mutant};

use super::Repair;
use crate::mutants::Mutant;

/// The files of a member that was rolled back, as they were found.
pub(super) struct OlderCopy {
    outline: Outline,
    /// The entries that the member has not applied. They are used only if a loss is accepted.
    unapplied: Vec<Entry>,
}

impl OlderCopy {
    pub(super) fn outline(&self) -> &Outline {
        &self.outline
    }
}

impl Repair {
    /// Declares the files to be an intact, older copy, with these entries after the applied ones.
    pub(crate) fn mark_as_older_copy(&mut self, unapplied: Vec<Entry>) {
        assert!(!self.is_outlined, "an older copy does not know what it has lost");
        self.older_copy = Some(OlderCopy { outline: self.outline.clone(), unapplied });
    }

    /// The last index of the newest copy, if this repair has accepted the loss of whatever came
    /// after it.
    pub(crate) fn accepted_loss(&self) -> Option<Index> {
        let has_accepted = self.is_outlined && self.older_copy.is_some();
        has_accepted.then_some(self.outline.last().1)
    }

    /// Returns the outline of the newest copy, if this member may continue from it.
    pub(super) fn accept_loss(&mut self) -> Option<Outline> {
        mutant!(RepairWaitsForLostWrites => return None);
        let is_damaged = self.older_copy.is_none();
        if is_damaged {
            return None;
        }
        let mut peers = self.recent_peers().ok()?;
        peers.retain(|id| self.has_intact_files(*id));
        if peers.is_empty() || !self.other_voters().is_subset(&peers) {
            return None;
        }
        let mut members = vec![self.me];
        members.extend(&peers);
        mutant!(RepairKeepsOwnCopy => members.truncate(1));
        let outline = self.merge_outlines(&members).ok()?;
        self.use_unapplied_entries(&peers);
        Some(outline)
    }

    /// Whether a peer's files are current, or an undamaged older copy. The peer must have answered.
    fn has_intact_files(&self, peer: NodeId) -> bool {
        let inventory = &self.peers[&peer].inventory;
        inventory.is_complete || inventory.is_older_copy
    }

    /// Takes the member's own unapplied entries as the source for those that no peer supplies.
    ///
    /// Two copies may have different entries with the same index and term: a leader that is
    /// reverted with its memory fills the same positions again. So all members must take each entry
    /// from the same source.
    fn use_unapplied_entries(&mut self, peers: &BTreeSet<NodeId>) {
        let Some(copy) = &mut self.older_copy else { return };
        for entry in std::mem::take(&mut copy.unapplied) {
            if !peers.iter().any(|peer| self.is_better_source(*peer, &entry)) {
                self.values.insert((entry.at, entry.epoch), entry.value);
            }
        }
    }

    /// Whether this entry must come from the peer, and not from this member's own copy. That holds
    /// if the peer's snapshot covers the entry. It also holds if the peer has the entry, and was
    /// not rolled back, knows the entry to be decided, or has a lower ID than this member.
    fn is_better_source(&self, peer: NodeId, entry: &Entry) -> bool {
        let inventory = &self.peers[&peer].inventory;
        let outline = &inventory.outline;
        if entry.at <= outline.base.at {
            return true;
        }
        if outline.epoch_at(entry.at) != Some(entry.epoch) {
            return false;
        }
        inventory.is_complete || entry.at <= outline.decided || peer < self.me
    }
}
