//! Input that no correct peer, disk or client would send, for each protocol: replicas neither panic
//! nor break a promise.

mod causal;
mod input;
mod multipaxos;
mod paxos;
mod pbft;
mod pow;
mod primary_backup;
mod raft;
