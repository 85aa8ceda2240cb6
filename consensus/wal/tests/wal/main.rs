//! The log and the snapshots under power failures, failing calls and corruption, and on the real
//! file system.

mod applied;
mod crash;
mod direct;
mod directory;
mod mutation;
mod rot;
mod snapshot;
mod support;
mod torn;
mod unreadable;
