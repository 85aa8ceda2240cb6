//! A snapshot file in the hands of the event loop, which must make no file call.
//!
//! The replica reads a snapshot's content on other threads. That leaves two calls. The event loop
//! may drop the last handle, and closing a deleted file frees its space. And a state machine reads
//! the checksum at the end, to recognize a snapshot that it has already decoded.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{SnapshotRef, SnapshotSource};

/// The bytes at the end of a snapshot that are kept in memory.
const TAIL_BYTES: usize = 64;

type Source = Arc<dyn SnapshotSource>;

struct LentSnapshot<C: Fn(Source)> {
    /// It is `None` only during the drop.
    source: Option<Source>,
    /// The offset of `tail` in the snapshot.
    tail_offset: u64,
    tail: Bytes,
    close: C,
}

/// Reads the end of `snapshot`, and wraps it. When the last clone of the result is dropped, `close`
/// gets the file, and should drop it on another thread.
pub(super) fn lend(
    snapshot: SnapshotRef,
    close: impl Fn(Source) + Send + Sync + 'static,
) -> SnapshotRef {
    let tail_offset = snapshot.bytes.saturating_sub(TAIL_BYTES as u64);
    // If the end cannot be read, a later read tries again, and reports the error.
    let tail = snapshot.read(tail_offset, TAIL_BYTES).unwrap_or_default();
    let SnapshotRef { at, bytes, source } = snapshot;
    let lent = LentSnapshot { source: Some(source), tail_offset, tail, close };
    SnapshotRef { at, bytes, source: Arc::new(lent) }
}

impl<C: Fn(Source)> LentSnapshot<C> {
    /// These bytes of the snapshot, if all of them are in memory.
    fn in_tail(&self, offset: u64, length: usize) -> Option<&[u8]> {
        let start = usize::try_from(offset.checked_sub(self.tail_offset)?).ok()?;
        self.tail.get(start..)?.get(..length)
    }
}

impl<C: Fn(Source) + Send + Sync> SnapshotSource for LentSnapshot<C> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if let Some(bytes) = self.in_tail(offset, buffer.len()) {
            buffer.copy_from_slice(bytes);
            return Ok(());
        }
        self.source.as_ref().expect("it is not dropped yet").read_at(offset, buffer)
    }
}

impl<C: Fn(Source)> Drop for LentSnapshot<C> {
    fn drop(&mut self) {
        if let Some(source) = self.source.take() {
            (self.close)(source);
        }
    }
}
