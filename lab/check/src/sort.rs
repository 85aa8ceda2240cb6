//! Stable sorts that share their machine code, to keep the program small.
//!
//! The standard library compiles its whole sort again for each closure that is passed to
//! `sort_by_key`. The checker sorts in many places, mostly by a time or a length, and calls these
//! functions instead.

use crate::history::Time;

/// Sorts by a number. It allocates, so use it once for a history or a key, not in an inner loop.
pub(crate) fn by_key<T>(items: &mut [T], key: impl FnMut(&T) -> i64) {
    // This method first builds a vector of `(key, index)` pairs, and sorts that. The type of the
    // pairs depends on neither `T` nor the closure, so all callers share that sort.
    items.sort_by_cached_key(key);
}

/// Sorts pairs `(moment, position)`: the time at which an operation takes effect, and its index in
/// the history. Pairs with the same moment keep their order, because callers have already put such
/// operations in a legal order.
///
/// This function is not generic, so it is compiled only once. Unlike `by_key`, it is fast if the
/// input consists of sorted runs, such as one run for each key of the history.
pub(crate) fn by_moment(operations: &mut [(Time, u32)]) {
    operations.sort_by_key(|(moment, _)| *moment);
}
