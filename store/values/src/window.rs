//! Reads ahead in a segment while a reader asks for blocks in their order on disk, as snapshots,
//! sorts and watches of old revisions do. One system call then serves hundreds of values.

use crate::segment::Segment;

/// The longest read. Reads double until they reach it, so a few neighbours waste little.
const BYTES_MAX: u64 = 128 << 10;
/// Copying this many unwanted bytes takes about as long as one more system call.
const GAP_BYTES_MAX: u64 = 4 << 10;

/// Stored bytes of one segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Window {
    /// The number of the segment; 0, which none has, at first.
    segment: u64,
    /// The offset of `bytes` in the segment.
    offset: u64,
    bytes: Vec<u8>,
    /// The end of the block that was asked for last.
    position: u64,
}

impl Window {
    /// Returns the block at `start`, unchecked. `None` if the caller must read it alone:
    /// because it does not follow the last one, or because `read` has failed, which may be the
    /// fault of a neighbour.
    pub(crate) fn block(
        &mut self,
        segment: &Segment,
        (start, length): (u64, u64),
        read: impl FnOnce(u64, &mut [u8]) -> bool,
    ) -> Option<&[u8]> {
        let is_same_file = self.segment == segment.number;
        let follows =
            is_same_file && (self.position..=self.position + GAP_BYTES_MAX).contains(&start);
        self.segment = segment.number;
        self.position = start + length;
        let held = self.offset..=self.offset + self.bytes.len() as u64;
        if !(is_same_file && held.contains(&start) && held.contains(&self.position)) {
            let wanted = (2 * length.max(self.bytes.len() as u64)).min(BYTES_MAX);
            let wanted = wanted.min(segment.length().saturating_sub(start));
            let is_worthwhile = follows && wanted > length;
            self.offset = start;
            self.bytes.resize(if is_worthwhile { wanted as usize } else { 0 }, 0);
            if !is_worthwhile || !read(start, &mut self.bytes) {
                self.bytes.clear();
                return None;
            }
        }
        Some(&self.bytes[(start - self.offset) as usize..][..length as usize])
    }
}
