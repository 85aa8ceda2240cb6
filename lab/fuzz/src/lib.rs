//! Entry points of the fuzz targets: arbitrary bytes into everything that decodes bytes.
//!
//! Each function accepts any input and panics only on a bug: a decoder returns a value or an error,
//! and a decoded value is usable. The crate in `tools/fuzz/` only connects them to libFuzzer
//! (`just fuzz TARGET SECONDS`), and `tests/fuzz/corpus.rs` runs them without it. Entry points that
//! need private items are in the `fuzzing` module of the crate that they test.
//!
//! `cargo run -p synod-fuzz --example seeds` regenerates the binary part of the corpus.

pub mod http2;
pub mod importers;
pub mod library;
pub mod messages;
pub mod storage;

pub use synod_backup::fuzzing as backup;
pub use synod_front::fuzzing as front;
pub use synod_harness::fuzzing as nodes;
pub use synod_kv::values::fuzzing as values;

/// Accepts any bytes, and panics only on a bug.
pub type Entry = fn(&[u8]);
