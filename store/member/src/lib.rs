//! A cluster member: a replica with its disk, peers and clients.
//!
//! A [`Member`] is one thread with a single-threaded runtime. It runs the node and all connections
//! of clients and peers, so that a put wakes no other thread than the disk's.
//!
//! # Reading order
//!
//! 1. `member.rs`: the function `serve` is a member's life, from the first check to the shutdown.
//! 2. `layout/mod.rs` and `identity_file.rs`: what is in a data directory.
//! 3. `start/mod.rs` and `open.rs`: when a member may start. A member that has lost its data has
//!    forgotten its votes, so it must neither vote under its old ID nor create a second cluster.
//! 4. `node/mod.rs`, `node/machine.rs` and `node/service.rs`: how clients and the store are
//!    connected to the engine.
//! 5. `replace/mod.rs`, `recover.rs` and `restore.rs`: what happens after the loss of one member,
//!    of a majority, and of all members.
//!
//! # Modules
//!
//! | module | what |
//! |---|---|
//! | [`config`] | etcd's flags and variables |
//! | [`protocol`] | the protocols that can be served, one file for each |
//! | [`contract`] | the table of each protocol's guarantees |
//! | `member`, `listeners` | start and shutdown; the ports |
//! | `layout`, `identity_file`, `identity`, `open` | the data directory, whose it is, and what a replica starts with |
//! | `start`, `gate` | whether and how the member starts; when it admits clients |
//! | `replace` | admitting a process without data, and scaling |
//! | `second_cluster` | a second cluster that no peer's call reveals |
//! | `pacing` | when watchers are woken |
//! | `node` | the store as a service of [`synod_engine`], which has the event loop, the disk threads and the peers |
//! | [`recover`], [`restore`] | recovery of a lost cluster's data, and a new cluster from a snapshot |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

pub mod config;
pub mod contract;

pub mod chain;
mod check;
#[cfg(test)]
mod cold_reads;
mod error;
mod flag;
mod gate;
mod identity;
mod identity_file;
mod layout;
mod listeners;
mod member;
mod memory;
pub mod migration;
#[cfg(feature = "mutants")]
mod mutant;
mod node;
mod open;
mod pacing;
pub mod protocol;
pub mod recover;
mod remedy;
mod replace;
pub mod restore;
mod revisions;
mod salvage;
mod second_cluster;
mod start;
mod stop;
mod take_over;

pub use check::check;
pub use error::{DataDirError, MemberError};
pub use layout::has_member;
pub use member::Member;
pub use replace::scale::{ScaleRequest, Scaled, scale};
pub use stop::Stopper;
