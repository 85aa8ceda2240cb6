//! Stable sorts that share their machine code, to keep the program small.
//!
//! The standard library compiles its whole sort again for each closure that is passed to
//! `sort_by_key`. The checker sorts in many places, mostly by a time or a length, and calls these
//! functions instead.

use crate::history::Time;

/// Sorts by a number. It allocates, so use it once for a history or a key, not in an inner loop.
pub(crate) fn by_key<T>(items: &mut [T], key: impl FnMut(&T) -> i64) {
    // This sorts pairs of key and index, whose type is the same for all callers.
    items.sort_by_cached_key(key);
}

/// Sorts pairs of the moment at which an operation takes effect and its position. Pairs with the
/// same moment keep their order. It is fast if the input consists of sorted runs.
pub(crate) fn by_moment(operations: &mut [(Time, u32)]) {
    operations.sort_by_key(|(moment, _)| *moment);
}
