//! Reads from a log whose it is, for a member that has lost its identity file.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;

use synod_wal::{Identity, segment};

/// The bytes to read from the start of a log segment, enough for its header.
const START_BYTES: u64 = 4096;

/// The cluster and member IDs in the first intact header of these segments.
pub fn find(segments: impl Iterator<Item = PathBuf>) -> Option<Identity> {
    segments.filter(|path| path.is_file()).find_map(|path| {
        let mut start = Vec::new();
        File::open(path).ok()?.take(START_BYTES).read_to_end(&mut start).ok()?;
        segment::owner(&start)
    })
}
