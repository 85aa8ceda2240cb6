//! The messages with which members copy values from one another.
//!
//! A revision names the same value on every member, and the version's checksum is in memory. So any
//! peer can supply a value that cannot be read, and a wrong one is refused.

use bytes::Bytes;
use synod_core::wire_enum;

use crate::arena::Rev;
use crate::view::View;

/// Bytes of values in one response to a member that repairs its files; a larger value travels
/// alone.
const SUPPLIED_BYTES_MAX: usize = 2 << 20;

/// A revision on the wire.
pub(super) type Name = (u64, u64);

pub(super) fn name(rev: Rev) -> Name {
    (rev.main.unsigned_abs(), rev.sub.into())
}

/// A message between a member with damaged values and a peer.
#[derive(Clone, Debug)]
pub enum ValueMessage {
    /// Asks for the values of these revisions, which ascend.
    Fetch(Vec<Name>),
    /// Those of them that the sender can read.
    Copies(Vec<(Name, Bytes)>),
}

wire_enum!(ValueMessage { 0 Fetch(revisions), 1 Copies(values) });

impl View {
    /// The response to a peer's [`ValueMessage::Fetch`]. Waits for the disk.
    #[must_use]
    pub fn supply(&self, wanted: &[Name]) -> ValueMessage {
        let from =
            wanted.first().and_then(|(main, _)| i64::try_from(*main).ok()).unwrap_or(i64::MAX);
        let (mut copies, mut bytes) = (Vec::new(), 0);
        for (_, record) in self.arena.history(from) {
            let name = name(record.rev());
            if bytes >= SUPPLIED_BYTES_MAX || Some(&name) > wanted.last() {
                break;
            }
            if wanted.binary_search(&name).is_ok()
                && let Ok(value) = self.arena.with_value(&record, Bytes::copy_from_slice)
            {
                bytes += value.len();
                copies.push((name, value));
            }
        }
        ValueMessage::Copies(copies)
    }
}
