//! The write-ahead log and the snapshots of one member.
//!
//! Records carry checksums; recovery tells a torn tail from corruption; a failed write or sync is
//! final; directories are synced after a create or a rename; all files are accessed through a
//! [`Disk`], which a simulator can replace to inject faults. Records are opaque bytes here;
//! `synod-core`'s [`Wire`](synod_core::Wire) encodes them.
//!
//! - [`Log`]: append, sync, checkpoint. [`Recovery`]: what a directory held.
//! - [`Snapshots`]: write one ([`SnapshotWriter`]), receive one ([`Incoming`]), read one
//!   ([`SnapshotFile`]).
//! - [`OutlinedLog`]: a log that can be repaired from peers. [`Scrubber`]: finds damage while it
//!   runs.
//! - [`Disk`]: [`RealDisk`] for the server, [`SimDisk`](sim_disk::SimDisk) for tests and
//!   simulations.
//! - [`recover`]: the rule that tells a torn write from corruption. [`segment`]: the format.
//!
//! ```
//! use std::sync::Arc;
//! use synod_core::{Index, NodeId};
//! use synod_wal::sim_disk::SimDisk;
//! use synod_wal::{Identity, Log, LogOptions};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // In the server: Arc::new(RealDisk::open("data/member")?)
//! let disk = Arc::new(SimDisk::new(0));
//! let identity = Identity { cluster: 0xc1, node: NodeId(1) };
//! let (mut log, found) = Log::open(disk.clone(), identity, LogOptions::default())?;
//! assert!(found.fresh);
//!
//! // Group commit: append the pending records, sync once, pass on `Durable`. One thread does this in a loop.
//! log.append(&7u64)?; // any type that implements `Wire`
//! log.append_bytes(b"encoded already")?;
//! log.sync()?;
//!
//! // Another thread writes a snapshot; then the protocol's checkpoint replaces the log.
//! let mut writer = log.snapshots().create(Index(2))?;
//! std::io::Write::write_all(&mut writer, b"the state after delivery 2")?;
//! let snapshot = writer.finish()?; // snapshot.to_ref() is what the replica gets
//! assert_eq!(snapshot.bytes(), 26);
//! log.checkpoint(Index(2), &[8u64, 9u64])?; // returns the old files: drop it on another thread
//! log.mark()?; // when idle, and before a planned stop
//! drop(log);
//!
//! let (_log, found) = Log::open(disk, identity, LogOptions::default())?;
//! assert_eq!(found.records, [&[8u8][..], &[9]]);
//! assert_eq!(found.snapshot.map(|snapshot| snapshot.at()), Some(Index(2)));
//! # Ok(())
//! # }
//! ```
//!
//! The caller's duties: after any error for which [`LogError::is_fatal`] holds, end the process and
//! open the directory again; acknowledge nothing that was not synced; complete a snapshot before
//! [`Log::checkpoint`] names it; and pass a checkpoint records that replace everything appended
//! before it.
//!
//! # Reading order
//!
//! 1. `disk.rs`: what survives a power failure. Every other rule follows from it.
//! 2. `segment.rs`: the format, and how it tells a torn write from corruption.
//! 3. `log.rs`: the order of writes, syncs and renames. `appender.rs`: how a batch is written.
//! 4. `recover.rs`, then `open.rs`: the restart.
//! 5. `note.rs`, `outlined.rs` and `salvage.rs`: what a member knows about a damaged log.

mod appender;
mod checkpoint;
mod disk;
mod error;
mod log;
pub mod mutants;
mod names;
mod note;
mod open;
mod outlined;
mod raw;
#[cfg(unix)]
mod real;
pub mod recover;
mod reserve;
mod retired;
mod salvage;
mod scrub;
pub mod segment;
pub mod sim_disk;
mod snapshot;
mod snapshot_file;
mod snapshot_writer;
mod window;

pub use checkpoint::{BATCH_BYTES_MAX, RECORD_BYTES_MAX, Superseded};
pub use disk::{Access, Disk, DiskFile, Entry, EntryKind, Space};
pub use error::{Damage, LogError, is_full, is_media_error};
pub use log::{Log, LogOptions, OnDamage, Statistics};
pub use names::{RESERVE, has_log, log_bytes_on, snapshot_bytes_on, snapshots_on};
pub use outlined::OutlinedLog;
pub use raw::RawFile;
#[cfg(unix)]
pub use real::RealDisk;
pub use recover::{Recovery, TornTail};
pub use retired::Retired;
pub use salvage::{FoundBatch, ReadableLog, batches_on};
pub use scrub::Scrubber;
pub use segment::Identity;
pub use snapshot::Snapshots;
pub use snapshot_file::{CHUNK_BYTES, SNAPSHOT_BYTES_MAX, SnapshotFile};
pub use snapshot_writer::{Incoming, SYNCING_DIRECTORY, SnapshotWriter};
