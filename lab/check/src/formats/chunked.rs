//! A buffer for the parsed events or lines of a history, which frees its memory while it is read.
//!
//! A whole input is buffered before it is converted to operations. A single `Vec` would stay
//! allocated until its last item is converted, so the buffer and the history would both be in
//! memory at their full size. Here each chunk is freed as soon as its items are consumed.

/// The items in a full chunk. Larger chunks need fewer allocations, but are freed later.
const CHUNK_ITEMS: usize = 1 << 14;

/// The first chunk starts small and grows, because a file may hold many tiny histories.
const FIRST_CHUNK_CAPACITY: usize = 16;

/// A sequence that grows at its end. Every chunk but the last is full, and none is empty.
#[derive(Clone)]
pub(super) struct Chunked<T> {
    chunks: Vec<Vec<T>>,
}

impl<T> Chunked<T> {
    pub(super) fn new() -> Chunked<T> {
        Chunked { chunks: Vec::new() }
    }

    pub(super) fn push(&mut self, item: T) {
        if let Some(last) = self.chunks.last_mut()
            && last.len() < CHUNK_ITEMS
        {
            last.push(item);
            return;
        }
        // A history that has filled one chunk is not tiny, so later chunks start at full size.
        let capacity = if self.chunks.is_empty() { FIRST_CHUNK_CAPACITY } else { CHUNK_ITEMS };
        let mut chunk = Vec::with_capacity(capacity);
        chunk.push(item);
        self.chunks.push(chunk);
    }

    pub(super) fn first(&self) -> Option<&T> {
        self.chunks.first()?.first()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.chunks.iter_mut().flatten()
    }

    /// Yields the items in order, and frees each chunk after its last item.
    pub(super) fn into_items(self) -> impl Iterator<Item = T> {
        self.chunks.into_iter().flatten()
    }
}
