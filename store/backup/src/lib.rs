//! Continuous backup to an object store, and restore to any revision or time.
//!
//! A backup is the store's snapshots (*bases*) and the committed commands between them (*changes*). The store is
//! deterministic, so a replay also restores what makes no revision: leases, users, alarms and compactions.
//!
//! - writing: `journal` on every member; `uploader`, `session`, `base`, `retention` and `health` on the leader
//! - reading: `catalog`, `restore`
//! - the format: `names`, `envelope`; the object store: `location`, `bucket`

mod base;
mod bucket;
mod catalog;
mod envelope;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod health;
mod journal;
mod key;
mod location;
mod names;
mod restore;
mod retention;
mod session;
#[cfg(test)]
mod tests;
mod time;
mod uploader;

pub use bucket::Bucket;
pub use catalog::{Catalog, Range};
pub use error::Error;
pub use health::{Health, STANDBY};
pub use journal::{JOURNAL_BYTES_MAX, Journal};
pub use key::Key;
pub use location::Location;
pub use names::Position;
pub use restore::Target;
pub use time::Timestamp;
pub use uploader::{Backup, Options, Source, Uploader};

/// Receives the stage of long work, how much of it is done, and its total; 0 if that is unknown.
pub type Progress<'a> = &'a dyn Fn(&'static str, u64, u64);

/// A number from the system's random generator.
#[must_use]
pub fn random_id() -> u64 {
    let mut bytes = [0; 8];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has a random generator");
    u64::from_le_bytes(bytes)
}
