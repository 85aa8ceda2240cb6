//! Replication protocols as state machines: one module each, independent of one another.
//!
//! All implement [`synod_core::Protocol`]: inputs and the time go in, records, messages, deliveries
//! and answers come out. Floor 1: this crate imports the core alone.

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
