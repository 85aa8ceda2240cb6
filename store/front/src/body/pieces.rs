//! A response body that is produced while it is sent: a background thread makes the next batch of
//! pieces while the last one is taken.
//!
//! A response of any size thus costs the event loop only the write, and memory for two batches.
//! Batches start small and grow as they are taken: a client that does not read holds little, and a
//! fast one needs few changes of thread.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::background::{drop_later, run_reading, run_short};

/// The iterator that produces the body.
type Source = Box<dyn Iterator<Item = Bytes> + Send>;

/// The size of the first batch.
const FIRST_BATCH_BYTES: usize = 64 * 1024;
/// Batches grow to this size.
pub(crate) const FULL_BATCH_BYTES: usize = 512 * 1024;
/// A batch has the size of all earlier batches together, divided by this number.
const GROWTH_DIVISOR: usize = 2;

/// The remaining pieces of a large response.
pub(super) struct BackgroundPieces {
    /// The pieces that are produced, but not taken yet.
    ready: VecDeque<Bytes>,
    source: SourceState,
    /// Whether the source may wait for the disk, and so needs the pool for reading.
    is_from_disk: bool,
    /// The size of all batches so far, which determines that of the next.
    made_bytes: usize,
    /// Whether batches stay small, and none is made in advance.
    is_frugal: bool,
}

enum SourceState {
    /// No batch is in progress.
    Idle(Source),
    /// A background thread has the source, and returns it with the batch.
    Producing(oneshot::Receiver<Batch>),
    Exhausted,
}

struct Batch {
    pieces: VecDeque<Bytes>,
    /// The source of further pieces, or `None` after the last one.
    source: Option<Source>,
}

impl BackgroundPieces {
    pub(super) fn new(source: Source, is_from_disk: bool, is_frugal: bool) -> BackgroundPieces {
        BackgroundPieces {
            ready: VecDeque::new(),
            source: SourceState::Idle(source),
            is_from_disk,
            made_bytes: 0,
            is_frugal,
        }
    }

    /// The next piece; `None` at the end.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        loop {
            if let Some(piece) = self.ready.pop_front() {
                return Poll::Ready(Some(piece));
            }
            self.source = match std::mem::replace(&mut self.source, SourceState::Exhausted) {
                SourceState::Idle(source) => self.begin_batch(source),
                SourceState::Producing(mut receiver) => {
                    let Poll::Ready(batch) = Pin::new(&mut receiver).poll(context) else {
                        self.source = SourceState::Producing(receiver);
                        return Poll::Pending;
                    };
                    self.accept(batch.expect("making a piece of an answer does not fail"))
                }
                SourceState::Exhausted => return Poll::Ready(None),
            };
        }
    }

    /// Makes a batch available, and returns the next state of the source.
    fn accept(&mut self, batch: Batch) -> SourceState {
        if !self.is_frugal {
            self.made_bytes += batch.pieces.iter().map(Bytes::len).sum::<usize>();
        }
        self.ready = batch.pieces;
        // Only a client that has shown that it reads gets a batch in advance.
        let reads_ahead = self.made_bytes >= FULL_BATCH_BYTES;
        match batch.source {
            Some(source) if reads_ahead => self.begin_batch(source),
            Some(source) => SourceState::Idle(source),
            None => SourceState::Exhausted,
        }
    }

    fn begin_batch(&self, source: Source) -> SourceState {
        let bytes = (self.made_bytes / GROWTH_DIVISOR).clamp(FIRST_BATCH_BYTES, FULL_BATCH_BYTES);
        let work = move || produce_batch(source, bytes);
        SourceState::Producing(if self.is_from_disk { run_reading(work) } else { run_short(work) })
    }
}

/// The source is dropped in the background: it may hold the last reference to a large amount of
/// memory.
impl Drop for BackgroundPieces {
    fn drop(&mut self) {
        match std::mem::replace(&mut self.source, SourceState::Exhausted) {
            SourceState::Exhausted => {}
            // A batch that was made ahead waits in the channel, with the source.
            held => drop_later(held),
        }
    }
}

/// Takes pieces until they have at least `batch_bytes` together, or the source ends.
fn produce_batch(mut source: Source, batch_bytes: usize) -> Batch {
    let mut pieces = VecDeque::new();
    let mut bytes = 0;
    while bytes < batch_bytes {
        let Some(piece) = source.next() else { return Batch { pieces, source: None } };
        bytes += piece.len();
        if !piece.is_empty() {
            pieces.push_back(piece);
        }
    }
    Batch { pieces, source: Some(source) }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use super::*;

    /// Pieces keep their order, and little is made ahead of a client that has read little.
    #[tokio::test]
    async fn a_response_is_made_only_a_little_ahead() {
        const PIECE_BYTES: usize = 16 * 1024;
        let made = Arc::new(AtomicUsize::new(0));
        let counted = made.clone();
        let source = (0..=u8::MAX).map(move |number| {
            counted.fetch_add(PIECE_BYTES, SeqCst);
            Bytes::from(vec![number; PIECE_BYTES])
        });
        let mut pieces = BackgroundPieces::new(Box::new(source), true, false);
        for number in 0..=u8::MAX {
            let piece = poll_fn(|context| pieces.poll_next(context)).await.unwrap();
            assert_eq!(piece[0], number);
            let taken = usize::from(number) * PIECE_BYTES;
            let allowed = (2 * taken).clamp(FIRST_BATCH_BYTES, 2 * FULL_BATCH_BYTES);
            assert!(made.load(SeqCst) - taken <= allowed, "after {taken} bytes");
        }
        assert_eq!(poll_fn(|context| pieces.poll_next(context)).await, None);
    }
}
