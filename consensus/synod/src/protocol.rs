//! The consensus protocols, for [`Node::start_with`](crate::Node::start_with), and the interface
//! for one of your own.
//!
//! A protocol is a state machine without clock, socket or disk: see [`Protocol`]. A node sets its
//! options `heartbeat` and `election_timeout` through [`Described::set_option`], if it has them.

pub use synod_core::{
    Batch, Change, Command, CommandId, Config, Coordinator, Described, Hint, Index, Input, Lsn,
    Members, NodeId, Output, Protocol, ReadId, Recovered, Refusal, Role, SnapshotRef, Status, Time,
    Wire, WireError, wire, wire_enum,
};
pub use synod_protocols::backup::PrimaryBackup;
pub use synod_protocols::multipaxos::MultiPaxos;
pub use synod_protocols::paxos::Paxos;
pub use synod_protocols::raft::Raft;
