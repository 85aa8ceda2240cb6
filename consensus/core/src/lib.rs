//! The interfaces between replication protocols, state machines and their two environments, the
//! server and the simulator.
//!
//! Three ideas carry it (see `ARCHITECTURE.md`):
//!
//! 1. **Two worlds, one replica.** A [`Protocol`] knows no clock, socket, disk or thread. Time,
//!    randomness and input order are arguments; effects go out through the lanes of an [`Output`].
//! 2. **A batch is the unit of agreement.** The proposer allocates one [`Batch`], which log,
//!    record, message and delivery then share.
//! 3. **Messages are promises; deliveries are facts.** A message waits, by default, for every
//!    record written before it; a replica's own disk takes part in a quorum through
//!    [`Input::Durable`].
//!
//! # Reading order
//!
//! 1. `types.rs`, `command.rs`: positions, record numbers, commands and batches.
//! 2. `protocol.rs`, `input.rs`, `effects.rs`: what a protocol receives, and what it can do.
//! 3. `machine.rs`: the state machine that applies the decided commands.
//! 4. `members.rs`, `quorum.rs`: configurations and their majorities.
//! 5. `erased/mod.rs`: how the replica runs a protocol without naming its type.
//!
//! This crate imports no other crate of the workspace.

mod awaiting;
mod command;
mod described;
mod effects;
mod erased;
mod input;
mod lineage;
pub mod link;
mod machine;
mod managed;
mod members;
mod mutants;
pub mod outline;
mod pair;
mod properties;
mod protocol;
pub mod quorum;
pub mod repair;
mod rng;
mod sequence_set;
pub mod space;
mod stamp;
mod status;
mod types;
mod value;
pub mod wire;

pub use awaiting::Awaiting;
pub use command::{Batch, Command, CommandId, batch_bytes, empty_batch};
pub use described::{Coordinator, Described, Order};
pub use effects::{Answer, Delivery, Outbound, Refusal, SendCondition, Special, Stamped};
pub use erased::{
    AnyMessage, AnyOptions, AnyProtocol, AnyRecord, AnyRepairable, Lanes, MessageDecoder,
    ProtocolType,
};
pub use input::{Hint, Input, Pace};
pub use lineage::{DigestAt, Lineage, LineageHead, SavedLineage};
pub use machine::{
    Audience, Frozen, Machine, MemorySnapshot, Merging, ReadJob, SnapshotRef, SnapshotSource,
    Tuning,
};
pub use managed::{LeaseKeeper, Level, Managed, MemberAttributes, NodeCommand, Renewal};
pub use members::{Change, ChangeError, Members};
pub use mutants::{kebab, kebab_len};
pub use pair::{Grant, PairRole, PairStatus};
pub use properties::Properties;
pub use protocol::{Config, Output, Protocol, Recovered, Retention, SnapshotPlaces};
pub use rng::Rng;
pub use sequence_set::Taken;
pub use stamp::{Stamp, Vector};
pub use status::{Peer, Role, Status};
pub use types::{Index, Lsn, NodeId, ReadId, Time};
pub use value::Value;
pub use wire::{Encode, Wire, WireError};
