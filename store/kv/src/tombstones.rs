//! Which [deletions](crate::deletion) are deferred, and the steps that write their tombstones. A
//! deferred deletion takes effect at once, but writes its tombstones later, so that deleting many
//! keys does not stall other commands.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Bound;

use crate::arena::{CHUNK_BYTES, Record, Totals};
use crate::index::Place;
use crate::interval::successor;
use crate::view::View;
use crate::weight::Weight;

/// Keys that a deletion removes at once; with more, its tombstones are written in steps between
/// other work.
pub(crate) const DELETED_AT_ONCE_MAX: usize = 1024;
/// Bytes of values that a deletion removes at once, because replies and watch events may copy them.
const DELETED_AT_ONCE_BYTES_MAX: u64 = 4 << 20;
/// Deletions whose tombstones are still to be written; further ones are executed at once, because
/// reads check each.
const DEFERRED_MAX: usize = 1024;

/// A tombstone of a deferred deletion that was just written.
pub(crate) struct Tombstone<'a> {
    /// The size and digest of the tombstone.
    pub(crate) totals: Totals,
    /// The version that the tombstone deletes.
    pub(crate) deleted: Record<'a>,
    /// The main revision of the key's next version, if it was put again since.
    pub(crate) next_main: Option<i64>,
}

impl View {
    /// Whether a deletion of this weight is deferred, if `keys_max` keys may be deleted at once.
    pub(crate) fn defers(&self, weight: Weight, keys_max: usize) -> bool {
        let is_large = weight.keys > keys_max || weight.bytes > DELETED_AT_ONCE_BYTES_MAX;
        is_large && self.deletions.len() < DEFERRED_MAX
    }

    /// This view with all tombstones written, as a copy if any are missing. That takes as long as
    /// the deletions would have, so avoid it on the thread that applies commands.
    pub(crate) fn completed(&self) -> Cow<'_, View> {
        let mut view = Cow::Borrowed(self);
        while !view.deletions.is_empty() {
            view.to_mut().write_tombstones(usize::MAX, None, |_| {});
        }
        view
    }

    /// Writes one chunk of tombstones for the oldest deletion, looking at `budget` keys at most.
    /// The keys are taken from `candidates`, the remaining keys of a revoked lease, or else from
    /// the index. Calls `written` for each tombstone.
    pub(crate) fn write_tombstones(
        &mut self,
        budget: usize,
        mut candidates: Option<&mut BTreeSet<Box<[u8]>>>,
        mut written: impl FnMut(Tombstone<'_>),
    ) {
        let View { arena, index, deletions, .. } = self;
        let Some(deletion) = deletions.front_mut() else { return };
        // The tombstones go into a new chunk, in the gap that the deletion has left in the history.
        let position = arena.position_of(deletion.rev);
        let mut place = index.lower_bound(arena, Bound::Included(&deletion.keys.from));
        let mut key = Vec::new();
        arena.begin_move();
        for _ in 0..budget.max(1) {
            if let Some(candidates) = &mut candidates {
                let next = candidates.pop_first().expect("the lease has all keys that are left");
                place = index
                    .find_near(arena, &next, place)
                    .expect("no key is removed during a deletion");
            }
            let slot = index.slot(place);
            key.clear();
            key.extend_from_slice(arena.record(slot.head).key());
            // The key may have been put again since, so the tombstone is not always its newest
            // version.
            if let Some((earlier, deleted)) = slot.last_before(arena, deletion.rev)
                && deletion.deletes(&arena.record(deleted))
            {
                let next_main = slot.main_of(arena, earlier + 1);
                let (at, totals) = arena.insert_tombstone(deletion.rev, &key);
                index.insert_tombstone(arena, place, earlier + 1, deletion.rev.main, at);
                written(Tombstone { totals, deleted: arena.record(deleted), next_main });
                deletion.rev.sub += 1;
                deletion.left -= 1;
            }
            if deletion.left == 0 || arena.moved_bytes() >= CHUNK_BYTES / 2 {
                break;
            }
            place = index.normalize(Place::after(place));
        }
        // The range is empty, so the new chunk replaces no other.
        arena.end_move(position..position);
        deletion.keys.from = successor(&key);
        if deletion.left == 0 {
            deletions.pop_front();
        }
    }
}
