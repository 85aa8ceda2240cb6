//! The streams that the server has reset recently (RFC 9113, 5.1, "closed").

use std::collections::BTreeSet;

/// Streams that a connection remembers having reset; late frames of older streams are ignored
/// without a check.
const RESETS_MAX: usize = 128;

/// The streams that the server has reset. The client may have sent frames for them before it
/// learned of the reset, and these are ignored. On any other closed stream, DATA and HEADERS are
/// errors. Calls that end normally are not recorded, so they cost nothing here.
#[derive(Default)]
pub(super) struct Resets {
    recent: BTreeSet<u32>,
    /// The highest ID that was evicted from `recent`, or 0. All streams up to it count as reset.
    evicted: u32,
}

impl Resets {
    pub(super) fn insert(&mut self, id: u32) {
        self.recent.insert(id);
        if self.recent.len() > RESETS_MAX {
            self.evicted = self.evicted.max(self.recent.pop_first().unwrap_or_default());
        }
    }

    /// Whether this side may have reset the stream.
    pub(super) fn contains(&self, id: u32) -> bool {
        id <= self.evicted || self.recent.contains(&id)
    }
}
