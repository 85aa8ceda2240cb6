//! The consensus protocols, for [`Node::start_with`](crate::Node::start_with), and the interface
//! for one of your own.
//!
//! A protocol is a state machine without clock, socket or disk: see [`Protocol`]. A node sets its
//! options `heartbeat` and `election_timeout` through [`Described::set_option`], if it has them.
//! This module has every type in the signatures of both traits. `docs/reference/own-protocol.md` in
//! the repository shows a small protocol.

pub use bytes::{Bytes, BytesMut};
pub use synod_core::wire::Reader;
pub use synod_core::{
    Answer, Batch, Change, ChangeError, Command, CommandId, Config, Coordinator, Delivery,
    Described, Encode, Grant, Hint, Index, Input, Lsn, Members, NodeId, Order, Outbound, Output,
    Pace, PairRole, PairStatus, Peer, Protocol, ReadId, Recovered, Refusal, Retention, Rng, Role,
    SendCondition, SnapshotPlaces, SnapshotRef, SnapshotSource, Special, Stamp, Stamped, Status,
    Time, Vector, Wire, WireError, outline, quorum, repair, wire, wire_enum, wire_struct,
};
pub use synod_protocols::backup::PrimaryBackup;
pub use synod_protocols::multipaxos::MultiPaxos;
pub use synod_protocols::paxos::Paxos;
pub use synod_protocols::raft::Raft;
