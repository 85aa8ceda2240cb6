//! The messages with which members copy values from one another.
//!
//! A revision names the same value on every member, and the version's checksum is in memory. So any
//! peer can supply a value that cannot be read, and a wrong one is refused.

use bytes::Bytes;
use synod_core::wire_enum;

use crate::arena::Rev;
use crate::view::View;

/// Bytes of values in one response to a member that repairs its files; the response ends with the
/// value that reaches this size.
const SUPPLIED_BYTES_MAX: usize = 2 << 20;

/// The main and the sub revision that identify a value in a message.
pub(super) type ValueId = (u64, u64);

pub(super) fn value_id(rev: Rev) -> ValueId {
    (rev.main.unsigned_abs(), rev.sub.into())
}

/// A message between a member with damaged values and a peer.
#[derive(Clone, Debug)]
pub enum ValueMessage {
    /// Asks for the values of these revisions, which ascend.
    Fetch(Vec<ValueId>),
    /// Answers with the requested values that the sender can read.
    Copies(Vec<(ValueId, Bytes)>),
}

wire_enum!(ValueMessage { 0 Fetch(revisions), 1 Copies(values) });

impl View {
    /// The response to a peer's [`ValueMessage::Fetch`]; `wanted` must ascend. Leaves out the
    /// values that this member lacks or cannot read. Waits for the disk.
    #[must_use]
    pub fn supply(&self, wanted: &[ValueId]) -> ValueMessage {
        // An empty or impossible request starts after all revisions, and so gets no values.
        let from =
            wanted.first().and_then(|(main, _)| i64::try_from(*main).ok()).unwrap_or(i64::MAX);
        let mut copies = Vec::new();
        let mut bytes = 0;
        for (_, record) in self.arena.history(from) {
            let id = value_id(record.rev());
            let is_past_request = wanted.last().is_none_or(|last| id > *last);
            if is_past_request || bytes >= SUPPLIED_BYTES_MAX {
                break;
            }
            if wanted.binary_search(&id).is_ok()
                && let Ok(value) = self.arena.with_value(&record, Bytes::copy_from_slice)
            {
                bytes += value.len();
                copies.push((id, value));
            }
        }
        if copies.is_empty() {
            copies = self.supply_from_spare_files(wanted);
        }
        ValueMessage::Copies(copies)
    }

    /// Finds values in the files that this state does not use. They may have a value that this
    /// member has compacted, or all values if its snapshot is damaged.
    fn supply_from_spare_files(&self, wanted: &[ValueId]) -> Vec<(ValueId, Bytes)> {
        let mut copies = Vec::new();
        let mut bytes = 0;
        // After an error, the copies so far are still worth sending.
        let _ = self.arena.values.scan_spare_files(|rev, value| {
            if bytes < SUPPLIED_BYTES_MAX && wanted.binary_search(&value_id(rev)).is_ok() {
                bytes += value.len();
                copies.push((value_id(rev), Bytes::copy_from_slice(value)));
            }
        });
        copies
    }
}
