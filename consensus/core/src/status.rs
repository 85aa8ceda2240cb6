//! What a protocol reports of its state, for operators and for the node that runs it.

use std::time::Duration;

use crate::members::Members;
use crate::types::{Index, NodeId};

/// A replica's view of itself and its peers. Agreement never depends on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The replica's present role.
    pub role: Role,
    /// The leader, which may be the replica itself; `None` if it knows no leader.
    pub leader: Option<NodeId>,
    /// The replica's term, ballot or view.
    pub term: u64,
    /// The last position that the replica knows to be decided (Raft's commit index).
    pub decided: Index,
    /// The last position for which the replica has a value, decided or not.
    pub last: Index,
    /// The newest configuration, which may not be decided yet.
    pub members: Members,
    /// The leader's view of the other replicas.
    pub peers: Vec<Peer>,
}

/// A leader's view of one other replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The other replica's ID.
    pub id: NodeId,
    /// The last position known to be durable there (Raft's match index).
    pub matched: Index,
    /// The time since its last message, if there was one in this term.
    pub silent: Option<Duration>,
    /// Whether a snapshot is being sent to it.
    pub snapshotting: bool,
}

/// The roles of all protocols, under the papers' names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Raft and Multi-Paxos: orders commands.
    Leader,
    /// Raft and Multi-Paxos: follows a leader.
    Follower,
    /// Raft and Multi-Paxos (a scout in phase 1): asks for votes.
    Candidate,
    /// Raft and Multi-Paxos: asks whether votes would be given.
    PreCandidate,
    /// Receives everything, has no vote.
    Learner,
    /// Basic Paxos: every replica is proposer, acceptor and learner.
    Proposer,
    /// PBFT and primary-backup.
    Primary,
    /// PBFT and primary-backup.
    Backup,
    /// Proof of work.
    Miner,
    /// Causal broadcast: all are equal.
    Equal,
}
