//! The layer between a protocol and its environment, shared by all protocols.
//!
//! A [`Replica`] owns one [`Protocol`](synod_core::Protocol) and one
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
//! Floor 1: knows core alone.

mod bases;
mod change;
mod compaction;
#[cfg_attr(target_family = "wasm", path = "no_compression.rs")]
mod compression;
mod fetch;
mod halt;
mod history;
mod incoming;
pub mod mutants;
mod opening;
mod reads;
mod repair;
mod replica;
mod retention;
mod transfer;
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
