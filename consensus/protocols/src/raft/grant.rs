//! The grant of a witness: one of two voters is a quorum by itself. This is not in the paper.
//!
//! Every ordinary quorum of a pair has both voters. So the holder has every committed entry, and
//! its quorum of one overlaps all the others. The caller must ensure that the peer gets no grant
//! until it has caught up, and that the peer does not change the voters meanwhile. Those rules are
//! in `synod_node`, and `docs/reference/witness.md` has the argument.
//!
//! The grant is kept only in memory. It also ends when the replica follows a leader, and when it
//! changes the voters.

use std::sync::Arc;

use synod_core::{Grant, Members, NodeId, Output, PairRole, PairStatus};

use super::message::{Body, Purpose};
use super::{Part, Raft};
use crate::flow::{Compacting as _, Requests as _};

impl Raft {
    /// The other voter, if this replica is one of exactly two.
    pub(super) fn pair_peer(&self) -> Option<NodeId> {
        let members = self.log.members();
        if members.is_joint() || members.voters.len() != 2 || !members.is_voter(self.id) {
            return None;
        }
        members.voters.iter().copied().find(|voter| *voter != self.id)
    }

    pub(super) fn describe_pair(&self) -> Option<PairStatus> {
        let peer = self.pair_peer()?;
        let role = match &self.part {
            Part::Leader(leading) => PairRole::Leader {
                needed: self.commit.max(leading.begins_at),
                matched: leading.peers[&peer].matched,
                durable: self.disk.durable_index(),
            },
            _ if self.leader == Some(peer) => PairRole::Follower,
            _ => PairRole::Leaderless,
        };
        Some(PairStatus { peer, has_grant: self.granted.is_some(), role })
    }

    /// Takes or drops the grant. With it, whatever has waited for the peer continues.
    pub(super) fn on_grant(&mut self, grant: Grant, out: &mut Output<Self>) {
        if grant == Grant::Dropped {
            self.granted = None;
            return;
        }
        assert!(self.pair_peer().is_some(), "only a voter of a pair gets a grant");
        self.granted = Some(Arc::new(Members::of([self.id])));
        match self.part {
            // The next flush commits.
            Part::Leader(_) => self.confirm_reads(out),
            Part::PreCandidate(_) | Part::Candidate(_) => self.count_votes(out),
            // The leader may have a lease that rests on this replica's last answer. The election
            // timer waits that out.
            Part::Follower if self.has_heard_leader_lately() => {}
            Part::Follower => self.campaign(Purpose::Election, out),
        }
    }

    /// Whether an entry that is not delivered yet may have a command with this payload.
    pub(super) fn has_undelivered(&self, payload: &[u8]) -> bool {
        if self.lacks_snapshot() {
            return true;
        }
        self.log.after(self.delivered).any(|(_, entry)| match &entry.body {
            Body::Batch(batch) => batch.iter().any(|command| command.payload == payload),
            Body::Members(_) => false,
        })
    }
}
