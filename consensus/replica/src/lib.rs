//! The layer between a protocol and its environment, shared by all protocols.
//!
//! A [`Replica`] owns one protocol, as an [`AnyProtocol`](synod_core::AnyProtocol), and one
//! [`Machine`](synod_core::Machine). It groups commands into batches and reads behind read
//! barriers, holds messages back until their records are durable, applies deliveries, takes
//! snapshots when they are due, and sends snapshots to peers in chunks. It is sans-IO: disk,
//! network and clients are reached through a [`World`], which the node implements.
//!
//! The calls of one turn:
//!
//! ```text
//! submit / read / receive / durable / checkpointed / saved / staged / tick     any number, in any order
//! flush(now, world)                                             once: effects leave in one group
//! deadline()                                                    when to call tick at the latest
//! ```
//!
//! # Reading order
//!
//! 1. `world.rs`: what a replica asks of the disk, the network and the clients.
//! 2. `replica/mod.rs`: the inputs, and the order in which [`Replica::flush`] releases effects.
//! 3. `replica/applying.rs`, `reads.rs`, `opening.rs`: from a decision to a client's answer.
//! 4. `replica/snapshots.rs`, `compaction.rs`, `bases.rs`: how a snapshot replaces the log.
//! 5. `transfer.rs`, `incoming.rs`, `retention.rs`: how a snapshot reaches a lagging peer.
//! 6. `repair/mod.rs`, `replica/repairing.rs`: how damaged files are repaired from peers.
//! 7. `replica/special.rs`, `undo_log.rs`: deliveries that can be undone or have no total order.
//!
//! Of the workspace, this crate imports only `synod-core`.

mod bases;
mod change;
mod compaction;
#[cfg_attr(target_family = "wasm", path = "no_compression.rs")]
mod compression;
mod fetch;
mod halt;
mod incoming;
pub mod mutants;
mod opening;
mod reads;
mod repair;
mod replica;
mod retention;
mod transfer;
mod undo_log;
mod unsynced;
mod world;

pub use change::may_change;
pub use compaction::CompactionPolicy;
pub use halt::Halt;
pub use opening::Opening;
pub use repair::{Inventory, RepairMessage};
pub use replica::{Limits, Replica};
pub use transfer::TransferLimits;
pub use world::{Chunk, Io, Packet, Piece, TransferId, World};
