//! Reads etcd's snapshots and data directories, and writes snapshots that etcd can restore.
//!
//! - [`image`]: snapshots as `etcdctl snapshot save` leaves them: opened, checked, read into a
//!   store, and made from one piece by piece
//! - [`directory`]: a member's data directory: recognised, read, and brought to where the member
//!   would be after its restart
//! - [`follow`]: a store that follows a running cluster
//! - [`contents`]: what is in them apart from the versions of keys, in plain terms
//! - [`bolt`]: the storage file below both: pages and B+ trees; `schema`: which of its buckets
//!   holds what
//! - `users`: users and roles as the store has them
//! - `log`, `replay`, `request`, `auth`, `proto`: etcd's write-ahead log, its entries, and what
//!   they do
//!
//! ```no_run
//! # use std::path::Path;
//! use synod_etcd_files::{contents::Contents, image::{self, Hash, Image}};
//! let db = image::open(Path::new("backup.db"), Hash::Checked)?;
//! let (mut store, contents) = image::read(&db)?;
//! let again = Image::new(store.freeze_view(), Contents { index: contents.index, ..Contents::of(&store) });
//! std::io::copy(&mut again.saved(), &mut std::fs::File::create("again.db")?)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod auth;
pub mod bolt;
pub mod contents;
pub mod directory;
mod error;
pub mod follow;
pub mod image;
mod log;
mod proto;
mod replay;
mod request;
mod schema;
mod users;

pub use error::Error;
