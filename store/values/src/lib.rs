//! The store's long values: compressed, checksummed files behind a bounded cache.
//!
//! A value is found by the revision that wrote it. Values are stored in that order in *blocks*,
//! the units of compression and of reading. A member puts one value into each; in older
//! files, a block has 16 KiB of values. Blocks form a *run*, which is *sealed* in the
//! background: written to the end of a *segment* file and synced. Until then the log is what makes
//! its values durable. A snapshot names sealed runs instead of copying them, and a file is deleted
//! once neither a state in memory nor a snapshot on disk needs it.
//!
//! - [`Values`]: the values of one state of the store; copies share nearly everything
//! - [`Files`]: the files and the cache of one member; sealing and deleting
//! - [`Reader`]: reading, with or without waiting for the disk
//! - `reclaim`: rewriting files that hold mostly compacted values; `table`: the list of runs in a
//!   snapshot
//! - `damage`: the scrub, and what damage means; `repair`: replacing the runs of damaged files;
//!   `scan`: finding blocks without a table
//! - `volume`, `space`: free space and the reserve; `reception`: the values of a peer's state
//! - `block`, `header`, `dictionary`, `segment`: the format; `scratch`: nameless files for commands
//!   that have no data directory
//!
//! All access to a member's files goes through [`synod_wal::Disk`], so the simulator injects its
//! faults here, too.

mod block;
mod cache;
mod damage;
mod dictionary;
mod files;
pub mod fuzzing;
mod header;
pub mod mutants;
mod options;
mod reader;
mod reception;
mod reclaim;
mod repair;
mod run;
mod scan;
mod scratch;
mod segment;
mod space;
mod table;
mod values;
mod volume;
mod window;

pub use files::{Files, Numbers};
pub use options::Options;
pub use reader::{Place, Reader, Stored};
pub use reception::Reception;
pub use reclaim::{Pace, Reclaimed, Remainder};
pub use repair::{DamagedRun, Extent, RepairSize, Rewritten};
pub use scan::BlockIndex;
pub use synod_wal::{Disk, RawFile};
pub use table::Table;
pub use values::Values;

/// A full revision, as in etcd: the write, and the change within it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rev {
    /// Counts the writes.
    pub main: i64,
    /// Counts the changes of one write, from 0.
    pub sub: u32,
}

#[cfg(test)]
mod tests;
