//! Replication protocols as state machines: one module each, independent of one another.
//!
//! All implement [`synod_core::Protocol`]: inputs and the time go in, records, messages, deliveries
//! and answers come out. They do no I/O and read no clock, so the same code runs in a server and in
//! the simulator. Of the workspace's crates, this one depends only on `synod-core`.
//!
//! Each module opens with its problem, its messages, its invariants and a reading order. To learn
//! consensus, read them in this order:
//!
//! | module | what it shows |
//! |---|---|
//! | [`raft`] | a replicated log with an elected leader; the default |
//! | [`paxos`] | agreement on one value at a time, without a leader |
//! | [`multipaxos`] | how a stable leader saves the first phase of Paxos |
//! | [`backup`] | writes that wait for all backups or for none, instead of a majority |
//! | [`benor`] | agreement by coin flips |
//! | [`pbft`] | agreement although some replicas lie |
//! | [`pow`] | probabilistic agreement without voting |
//! | [`causal`] | what is possible without agreement on an order |

pub mod backup;
pub mod benor;
pub mod causal;
mod described;
mod flow;
pub mod multipaxos;
mod opening;
mod options;
pub mod paxos;
pub mod pbft;
pub mod pow;
pub mod raft;
mod shown;
mod timer;

pub use timer::ElectionTimer;
