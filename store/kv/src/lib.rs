//! The replicated key-value store: MVCC with transactions, leases and watches, as in etcd.
//!
//! It is a state machine in the sense of [`synod_core::Machine`], and independent of protocols,
//! protobuf services, clocks and threads. Commands come in as [`op::Op`]s, in order. Only the
//! expiry of leases and logins depends on time, which is an argument; neither is replicated.
//!
//! From the outside in:
//! - [`op`], [`validate`], [`error`]: requests, their checks and their errors
//! - `op_wire`, `txn_wire`, `reply_wire`: their encoding, and that of the replies; `fields`: what
//!   these share
//! - [`once`]: exactly-once requests of clients that trust no single replica
//! - [`store`]: the state machine, also without a total order; [`snapshot`]: the encoding of its
//!   state
//! - [`history`]: export and import, version by version
//! - [`range`], [`hash`], [`usage`]: reading a [`view::View`]; `txn`, `compare`: writing
//! - [`auth`]: users, roles and authorisation; [`quota`]: limits by key prefix
//! - [`lease`] and [`lessor`]: the replicated part of leases, and their expiry on the leader
//! - [`watch`]: the watch hub
//! - `deletion`, `tombstones`, `live`, `weight`, `interval`: large deletions, whose tombstones are
//!   written later
//! - `marks`: which of two writes wins where there is no total order
//! - `mvcc`, `index` (`leaf`, `slot`), `arena`, `version`, [`record`]: versions, their index and
//!   their storage; `scrub`: freeing memory after compaction
//! - [`values`]: long values, in files; [`operands`], `prefetched`: writes that wait for them;
//!   `copier`, [`holes`]: replies that do; [`linked`]: snapshots that name them; [`repair`]:
//!   replacing damaged ones; `search`: finding their copies
//! - [`salvage`]: a store from damaged files that no peer can repair

mod arena;
pub mod auth;
mod by_value;
mod compare;
mod copier;
mod crc;
mod deletion;
pub mod error;
mod fields;
pub mod hash;
pub mod history;
pub mod holes;
mod index;
mod interval;
mod kept;
mod leaf;
pub mod lease;
pub mod lessor;
pub mod level;
pub mod linked;
mod live;
mod lookahead;
mod marks;
mod mvcc;
pub mod once;
pub mod op;
mod op_wire;
pub mod operands;
pub mod pairs;
mod prefetched;
pub mod quota;
pub mod range;
pub mod record;
pub mod repair;
mod reply_wire;
pub mod salvage;
mod scrub;
mod search;
mod slot;
pub mod snapshot;
pub mod store;
mod tombstones;
mod txn;
mod txn_wire;
mod unread;
pub mod usage;
pub mod validate;
mod version;
pub mod view;
pub mod watch;
mod weight;

pub use error::OpError;
pub use store::Store;
pub use synod_values as values;
pub use synod_values::mutants;
