//! The replicated key-value store: MVCC with transactions, leases and watches, as in etcd.
//!
//! It is a state machine in the sense of [`synod_core::Machine`], and independent of protocols,
//! protobuf services, clocks and threads. Commands come in as [`op::Op`]s, in order. Only the
//! expiry of leases and logins depends on time, which is an argument; neither is replicated.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | revision | The number of a write (*main*), and of a change within that write (*sub*). |
//! | pair | A key with its value, lease and revisions: etcd's `KeyValue`. |
//! | version | The pair that one change wrote. A *record* is its stored form. |
//! | tombstone | The version that a deletion writes. |
//! | stub | A record whose long value is stored apart, in a file. |
//! | history | All kept versions, in the order of their revisions. |
//! | compaction | Makes old revisions unreadable. The *scrub* frees their memory later. |
//! | view | The versions as reads see them. A *frozen* view is a cheap copy for another thread. |
//!
//! # The rule behind most of the code
//!
//! Replicas that have applied the same commands must give the same answers. But each replica frees
//! memory, writes the tombstones of large deletions and moves values to files at its own pace. So a
//! command has its logical effect at once, and no result may depend on the progress of that work.
//!
//! # Reading order
//!
//! The first four steps follow a write and a read. The others can be read in any order.
//!
//! 1. Requests: [`op`], [`validate`], [`error`].
//! 2. Applying them: [`store`], `txn`, `compare`, `mvcc`.
//! 3. Storage in memory: [`view`], `arena`, `version`, [`record`], then `index`, `leaf`, `slot` and
//!    `lookahead`. `scrub` frees it.
//! 4. Reads: [`range`] with `live`, [`pairs`] and `by_value`; [`hash`] with `crc`; [`usage`].
//! 5. Watches: [`watch`].
//! 6. Leases: [`lease`] is replicated, and [`lessor`] expires them on the leader.
//! 7. Snapshots: [`snapshot`] with `kept`. [`history`] exports and imports version by version.
//! 8. Users and roles: [`auth`]. Limits by key prefix: [`quota`].
//! 9. Large deletions: `deletion`, `tombstones`, `weight`, `interval`.
//! 10. Long values in files: [`values`]. Writes wait for them in [`operands`] and `prefetched`, and
//!     replies in `copier`, [`holes`] and `unread`. [`linked`] snapshots name their files.
//! 11. Damaged files: [`repair`], `search`, and [`salvage`] if no peer can help.
//! 12. Other protocols: [`once`] for clients that trust no single replica, and `marks` for writes
//!     without a total order.
//! 13. Encodings: `op_wire`, `txn_wire`, `reply_wire`, `fields`. [`level`] says which release knows
//!     which command.

mod arena;
pub mod auth;
pub mod budget;
mod by_value;
mod compare;
mod copier;
pub mod counts;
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
