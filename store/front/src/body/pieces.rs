//! A response body that is produced while it is sent: a background thread makes the next piece once the last one has
//! been taken.
//!
//! A response of any size thus costs the event loop only the write, and memory for one piece.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::background::{drop_later, run_reading, run_short};

/// The iterator that produces the body.
type Source = Box<dyn Iterator<Item = Bytes> + Send>;

/// The least size of a piece, except for the last.
const BATCH_BYTES: usize = 64 * 1024;

/// The remaining pieces of a large response.
pub(super) struct BackgroundPieces {
    /// Produced, but not taken yet.
    ready: VecDeque<Bytes>,
    source: Held,
    is_from_disk: bool,
}

enum Held {
    Here(Source),
    Away(oneshot::Receiver<Made>),
    Over,
}

struct Made {
    pieces: VecDeque<Bytes>,
    /// `None` at the end.
    source: Option<Source>,
}

impl BackgroundPieces {
    pub(super) fn new(source: Source, is_from_disk: bool) -> BackgroundPieces {
        BackgroundPieces { ready: VecDeque::new(), source: Held::Here(source), is_from_disk }
    }

    /// The next piece; `None` at the end.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        loop {
            if let Some(piece) = self.ready.pop_front() {
                return Poll::Ready(Some(piece));
            }
            self.source = match std::mem::replace(&mut self.source, Held::Over) {
                Held::Here(source) if self.is_from_disk => Held::Away(run_reading(move || make(source))),
                Held::Here(source) => Held::Away(run_short(move || make(source))),
                Held::Away(mut away) => match Pin::new(&mut away).poll(context) {
                    Poll::Pending => {
                        self.source = Held::Away(away);
                        return Poll::Pending;
                    }
                    Poll::Ready(made) => {
                        let made = made.expect("making a piece of an answer does not fail");
                        self.ready = made.pieces;
                        made.source.map_or(Held::Over, Held::Here)
                    }
                },
                Held::Over => return Poll::Ready(None),
            };
        }
    }
}

/// The source is dropped in the background: it may hold the last reference to a large amount of memory.
impl Drop for BackgroundPieces {
    fn drop(&mut self) {
        if let Held::Here(source) = std::mem::replace(&mut self.source, Held::Over) {
            drop_later(source);
        }
    }
}

fn make(mut source: Source) -> Made {
    let (mut pieces, mut bytes) = (VecDeque::new(), 0);
    while bytes < BATCH_BYTES {
        let Some(piece) = source.next() else { return Made { pieces, source: None } };
        bytes += piece.len();
        pieces.extend(Some(piece).filter(|piece| !piece.is_empty()));
    }
    Made { pieces, source: Some(source) }
}
