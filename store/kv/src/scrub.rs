//! Frees the memory of compacted versions, in small steps between other work.
//!
//! A compaction takes effect at once; its versions are removed here. First the index is swept, key
//! by key: removed versions leave their slot, and count as dead bytes in their chunk. Then chunks
//! that are half dead are replaced, in their place, by one chunk of their live records. The
//! progress is local to this replica: no reply depends on it.

use std::ops::Bound;

use crate::arena::{Arena, CHUNK_BYTES, RecordRef};
use crate::mvcc::Mvcc;
use crate::slot::TrimOutcome;
use crate::view::View;

/// The number of neighbouring chunks that are replaced by one at a time.
const RUN_MAX: usize = 8;

/// So many old versions take as long to sweep as one more key.
const VERSIONS_PER_KEY: usize = 8;

/// The progress of the removal.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    phase: Phase,
    /// Whether another compaction came during the sweep. The keys that were swept before it need a
    /// second sweep.
    sweeps_again: bool,
    /// Whether the last compaction came while the previous one was still being scrubbed.
    is_behind: bool,
    /// The bytes of removed records in each chunk, by chunk ID.
    dead: Vec<usize>,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// Sweeping the index, after this key; `None` to start at the first key.
    Sweep(Option<Box<[u8]>>),
    /// Replacing chunks, from this position of the history on.
    Replace(usize),
}

impl Scrub {
    /// Starts a removal: a compaction was applied.
    pub(crate) fn begin(&mut self) {
        self.is_behind = !self.is_idle();
        match self.phase {
            Phase::Sweep(_) => self.sweeps_again = true,
            _ => self.phase = Phase::Sweep(None),
        }
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind
    }

    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle)
    }

    /// Sweeps `budget` keys, fewer if they have many versions, or replaces one run of chunks.
    /// Returns true if there is more to do.
    pub(crate) fn step(&mut self, mvcc: &mut Mvcc, budget: usize) -> bool {
        match &mut self.phase {
            Phase::Idle => {}
            Phase::Sweep(done) => {
                let done = done.take();
                self.phase = match self.sweep(mvcc, done, budget.max(1)) {
                    Some(reached) => Phase::Sweep(Some(reached)),
                    None if self.sweeps_again => {
                        self.sweeps_again = false;
                        Phase::Sweep(None)
                    }
                    None => Phase::Replace(0),
                };
            }
            Phase::Replace(position) => {
                let position = *position;
                self.phase = match self.replace(mvcc, position) {
                    Some(next) => Phase::Replace(next),
                    None => Phase::Idle,
                };
            }
        }
        !self.is_idle()
    }

    /// Sweeps keys after `done`; returns the last one, or `None` at the end.
    fn sweep(
        &mut self,
        mvcc: &mut Mvcc,
        done: Option<Box<[u8]>>,
        budget: usize,
    ) -> Option<Box<[u8]>> {
        let view = &mut mvcc.view;
        let from = match &done {
            Some(key) => view.index.lower_bound(&view.arena, Bound::Excluded(key)),
            None => view.index.first(),
        };
        let mut last = None;
        let mut seen = 0;
        let mut work = Vec::new();
        for (place, slot) in view.index.slots(from, view.index.end()) {
            if seen >= budget {
                break;
            }
            seen += slot.len().div_ceil(VERSIONS_PER_KEY);
            last = Some(slot.head);
            // A key's only live version is never removed.
            if slot.older.is_some() || slot.head.is_tombstone() {
                work.push(place);
            }
        }
        // The next step continues from a key, because writes in between invalidate places.
        let reached = match last {
            Some(at) if seen >= budget => Some(Box::from(view.arena.record(at).key())),
            _ => None,
        };
        // From the back, so that removing a slot does not move the remaining ones.
        for place in work.into_iter().rev() {
            let slot = view.index.slot(place);
            if slot.compacted_count(&view.arena, view.compacted) == 0 {
                continue;
            }
            let count_dead = |at| add_dead_bytes(&mut self.dead, &view.arena, at);
            view.index
                .update_slot(place, |slot| slot.trim(&view.arena, view.compacted, count_dead));
        }
        reached
    }

    /// Replaces the first run of mostly dead chunks at or after a position; returns where to
    /// continue, or `None` if no such run is left. A run may also begin with a small chunk.
    fn replace(&mut self, mvcc: &mut Mvcc, position: usize) -> Option<usize> {
        let arena = &mvcc.view.arena;
        for start in position..arena.sealed() {
            let (first, chunk) = arena.chunk_at(start);
            let mut live = self.live_bytes(first, chunk.len());
            let is_mostly_dead = live <= worth_moving(chunk.len());
            // A small chunk is cheap to move, and can take in what is left of its successors.
            let is_small = chunk.len() <= CHUNK_BYTES / 8;
            if !is_mostly_dead && !is_small {
                continue;
            }
            let mut end = start + 1;
            while end < arena.sealed() && end - start < RUN_MAX {
                let (next, chunk) = arena.chunk_at(end);
                let more = self.live_bytes(next, chunk.len());
                if more > worth_moving(chunk.len()) || live + more > CHUNK_BYTES {
                    break;
                }
                live += more;
                end += 1;
            }
            let nothing_dead = self.dead.get(first as usize).is_none_or(|dead| *dead == 0);
            if end == start + 1 && nothing_dead {
                continue;
            }
            let successors = arena.sealed() - end;
            self.move_run(mvcc, start, end);
            // Continue with the run's first successor, which is at `start` if nothing was live.
            // The new chunk may be merged with its successors, but only at the next compaction.
            return Some(mvcc.view.arena.sealed() - successors);
        }
        None
    }

    /// The bytes of the records that are still needed in a chunk of length `bytes`.
    fn live_bytes(&self, chunk: u32, bytes: usize) -> usize {
        bytes - self.dead.get(chunk as usize).copied().unwrap_or(0).min(bytes)
    }

    /// Replaces the chunks at the positions `start..end` by one chunk of their live records.
    fn move_run(&mut self, mvcc: &mut Mvcc, start: usize, end: usize) {
        let run: Vec<_> = (start..end).map(|position| mvcc.view.arena.chunk_at(position)).collect();
        let view = &mut mvcc.view;
        view.arena.begin_move();
        for (id, chunk) in &run {
            if self.live_bytes(*id, chunk.len()) > 0 {
                move_live_records(view, *id, chunk);
            }
            // The ID will be reused.
            if let Some(dead) = self.dead.get_mut(*id as usize) {
                *dead = 0;
            }
        }
        view.arena.end_move(start..end);
    }
}

/// Copies the records of a chunk that the index still refers to into the open chunk, and updates
/// the index.
fn move_live_records(view: &mut View, id: u32, chunk: &[u8]) {
    for (at, record, raw) in Arena::records_of(id, chunk) {
        let Ok(place) = view.index.find(&view.arena, record.key()) else { continue };
        let main = record.main();
        if !view.index.slot(place).holds(at, main) {
            continue;
        }
        let moved = view.arena.move_record(&record, raw);
        view.index.update_slot(place, |slot| {
            slot.relocate(at, moved, main);
            TrimOutcome::Kept
        });
    }
}

/// The most live bytes with which a chunk of length `bytes` is replaced: half of it. So memory is
/// at most about twice what is kept. Moving a record costs more than writing it did, and with this
/// threshold each removed byte causes at most one other to be moved.
fn worth_moving(bytes: usize) -> usize {
    bytes / 2
}

/// Adds a removed record to the dead bytes of its chunk.
fn add_dead_bytes(dead: &mut Vec<usize>, arena: &Arena, at: RecordRef) {
    let chunk = at.chunk() as usize;
    if dead.len() <= chunk {
        dead.resize(chunk + 1, 0);
    }
    dead[chunk] += arena.record(at).raw_len();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arena::Rev;
    use crate::record::KeyValue;

    /// One scrub frees all dead chunks, also those that follow a run without live records.
    #[test]
    fn no_dead_chunk_is_skipped() {
        let mut mvcc = Mvcc::new();
        let value = vec![0u8; CHUNK_BYTES * 3 / 4];
        for main in 2..=21 {
            let pair = KeyValue { key: b"k", value: &value, ..KeyValue::default() };
            mvcc.put(Rev { main, sub: 0 }, pair);
            mvcc.view.revision = main;
        }
        assert!(mvcc.view.arena.sealed() > RUN_MAX);
        mvcc.compact(21);
        let mut scrub = Scrub::default();
        scrub.begin();
        while scrub.step(&mut mvcc, 100) {}
        assert_eq!(mvcc.view.arena.sealed(), 0);
    }
}
