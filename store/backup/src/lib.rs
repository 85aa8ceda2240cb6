//! Continuous backup to an object store, and restore to any revision or time.
//!
//! A backup is the store's snapshots (*bases*) and the committed commands between them (*changes*).
//! The store is deterministic, so a replay also restores what makes no revision: leases, users,
//! alarms and compactions.
//!
//! | term | meaning |
//! |---|---|
//! | position | a state of the store: its log index, revision and digest, and a time |
//! | marker | an empty object that shows that the cluster has reached a position |
//! | run | bases and changes without a gap, under one key; it continues across leaders |
//! | chain | the newest base and the changes after it; the chain's last position is its *tip* |
//! | horizon | the log index before which objects have expired |
//! | branch | one of several histories that copies of a cluster have written to one directory |
//!
//! Read `names`, `journal` and `session` for the way into the bucket, then `catalog` and `restore`
//! for the way back.
//!
//! | part | modules |
//! |---|---|
//! | writing | `journal` on every member; on the leader `uploader`, `session`, `chain`, `base`, `audit`, `retention` |
//! | its state | `state`, `health`; in the cluster `ledger`, which `tracker` writes |
//! | reading | `catalog`, `branches`, `timeline`, `restore`, `replay`; `changelog` for `synod history` and `undo` |
//! | the format | `names`, `envelope`, `key` |
//! | requests | `bucket`, `client` |
//!
//! All of that is deterministic, and reaches the outside through the traits of [`host`]. `system`
//! implements them with threads and `object_store`, and the simulator with a queue of events.

mod audit;
mod base;
mod branches;
mod bucket;
mod catalog;
mod chain;
mod changelog;
mod client;
mod directory;
mod envelope;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod health;
pub mod host;
mod journal;
mod key;
mod ledger;
pub mod mutants;
mod names;
mod place;
mod replay;
mod restore;
mod retention;
mod session;
mod state;
mod system;
mod time;
mod timeline;
mod tracker;
mod uploader;

pub use branches::Branch;
pub use bucket::Bucket;
pub use catalog::{Catalog, Range};
pub use changelog::{Changelog, Commit, Commits, Listing, Since};
pub use client::Client;
pub use directory::DirectoryName;
pub use error::Error;
pub use health::{Health, STANDBY};
pub use journal::{JOURNAL_BYTES_MAX, Journal};
pub use key::Key;
pub use names::Position;
pub use restore::{Restore, RestorePoint, Restored, Target};
pub use state::{Backup, Options};
pub use system::{Location, System, Uploader};
pub use time::Timestamp;
pub use uploader::upload;

/// Receives the stage of long work, how much of it is done, and its total. An unknown total is 0.
pub type Progress<'a> = &'a dyn Fn(&'static str, u64, u64);

/// For work whose progress nobody reads.
pub const QUIET: Progress<'static> = &|_, _, _| {};
