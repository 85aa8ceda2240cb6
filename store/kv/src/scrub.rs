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

/// The live records of a run of chunks, unless its first chunk alone has more. Each costs a search
/// in the index, so this bounds the duration of a step.
const MOVED_MAX: usize = 1024;

/// The versions that one key loses in a step. A counter or a lock can have millions.
const TRIMMED_MAX: usize = 16_384;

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
    /// The removed records of each chunk, by chunk ID.
    dead: Vec<DeadRecords>,
}

/// The records of one chunk that have left the index.
#[derive(Debug, Default)]
struct DeadRecords {
    bytes: usize,
    /// Their offsets, in any order. They save a search in the index for each dead record, of which
    /// a run of chunks can have tens of thousands.
    offsets: Vec<u32>,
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

    /// The size of the removed records that are still in their chunks.
    pub(crate) fn dead_bytes(&self) -> usize {
        self.dead.iter().map(|dead| dead.bytes).sum()
    }

    /// Sweeps `budget` keys, fewer if they have many versions, or replaces one run of chunks.
    /// Returns true if there is more to do.
    pub(crate) fn step(&mut self, mvcc: &mut Mvcc, budget: usize) -> bool {
        match &mut self.phase {
            Phase::Idle => {}
            Phase::Sweep(done) => {
                let done = done.take();
                self.phase = self.sweep(mvcc, done, budget.max(1));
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

    /// Sweeps keys after `done`; returns the next phase.
    fn sweep(&mut self, mvcc: &mut Mvcc, done: Option<Box<[u8]>>, budget: usize) -> Phase {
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
        let mut is_complete = true;
        // From the back, so that removing a slot does not move the remaining ones.
        for place in work.into_iter().rev() {
            let slot = view.index.slot(place);
            let superfluous = slot.compacted_count(&view.arena, view.compacted);
            is_complete &= superfluous <= TRIMMED_MAX;
            if superfluous == 0 {
                continue;
            }
            let count_dead = |at| add_dead_record(&mut self.dead, &view.arena, at);
            view.index.update_slot(place, |slot| {
                slot.trim(&view.arena, view.compacted, TRIMMED_MAX, count_dead)
            });
        }
        match reached {
            _ if !is_complete => Phase::Sweep(done),
            Some(key) => Phase::Sweep(Some(key)),
            None if self.sweeps_again => {
                self.sweeps_again = false;
                Phase::Sweep(None)
            }
            None => Phase::Replace(0),
        }
    }

    /// Replaces the first run of mostly dead chunks at or after a position; returns where to
    /// continue, or `None` if no such run is left. A run may also begin with a small chunk.
    fn replace(&mut self, mvcc: &mut Mvcc, position: usize) -> Option<usize> {
        let arena = &mvcc.view.arena;
        let mut counted = 0;
        for start in position..arena.sealed() {
            let (first, chunk) = arena.chunk_at(start);
            let mut live = self.live_bytes(first, chunk.len());
            let is_mostly_dead = live <= worth_moving(chunk.len());
            // A small chunk is cheap to move, and can take in what is left of its successors.
            let is_small = chunk.len() <= CHUNK_BYTES / 8;
            if !is_mostly_dead && !is_small {
                continue;
            }
            let mut moved = self.live_records(first, &chunk);
            let mut end = start + 1;
            while end < arena.sealed() && end - start < RUN_MAX {
                let (next, chunk) = arena.chunk_at(end);
                let more = self.live_bytes(next, chunk.len());
                if more > worth_moving(chunk.len()) || live + more > CHUNK_BYTES {
                    break;
                }
                moved += self.live_records(next, &chunk);
                if moved > MOVED_MAX {
                    break;
                }
                live += more;
                end += 1;
            }
            let nothing_dead = self.dead.get(first as usize).is_none_or(|dead| dead.bytes == 0);
            if end == start + 1 && nothing_dead {
                // A store may have thousands of small chunks, so counting their records is work too.
                counted += moved;
                if counted > RUN_MAX * MOVED_MAX {
                    return Some(end);
                }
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
        bytes - self.dead.get(chunk as usize).map_or(0, |dead| dead.bytes).min(bytes)
    }

    /// The number of records that are still needed in a chunk.
    fn live_records(&self, id: u32, chunk: &[u8]) -> usize {
        if self.live_bytes(id, chunk.len()) == 0 {
            return 0;
        }
        let dead = self.dead.get(id as usize).map_or(0, |dead| dead.offsets.len());
        Arena::records_of(id, chunk).count() - dead
    }

    /// Replaces the chunks at the positions `start..end` by one chunk of their live records.
    fn move_run(&mut self, mvcc: &mut Mvcc, start: usize, end: usize) {
        let run: Vec<_> = (start..end).map(|position| mvcc.view.arena.chunk_at(position)).collect();
        let view = &mut mvcc.view;
        view.arena.begin_move();
        for (id, chunk) in &run {
            // The ID will be reused, so its entry must be emptied.
            let dead = self.dead.get_mut(*id as usize).map(std::mem::take).unwrap_or_default();
            if dead.bytes < chunk.len() {
                move_live_records(view, *id, chunk, dead);
            }
        }
        view.arena.end_move(start..end);
    }
}

/// Copies the records of a chunk that the index still refers to into the open chunk, and updates
/// the index.
fn move_live_records(view: &mut View, id: u32, chunk: &[u8], mut dead: DeadRecords) {
    dead.offsets.sort_unstable();
    let mut dead_offsets = dead.offsets.into_iter().peekable();
    for (at, record, raw) in Arena::records_of(id, chunk) {
        if dead_offsets.next_if_eq(&at.offset()).is_some() {
            assert!(record.main() <= view.compacted, "only a compacted version is dropped");
            continue;
        }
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
    assert_eq!(dead_offsets.next(), None, "each dead record is in its chunk, once");
}

/// The most live bytes with which a chunk of length `bytes` is replaced: half of it. So memory is
/// at most about twice what is kept. Moving a record costs more than writing it did, and with this
/// threshold each removed byte causes at most one other to be moved.
fn worth_moving(bytes: usize) -> usize {
    bytes / 2
}

/// Adds a removed record to the dead records of its chunk.
fn add_dead_record(dead: &mut Vec<DeadRecords>, arena: &Arena, at: RecordRef) {
    let chunk = at.chunk() as usize;
    if dead.len() <= chunk {
        dead.resize_with(chunk + 1, DeadRecords::default);
    }
    dead[chunk].bytes += arena.record(at).raw_len();
    dead[chunk].offsets.push(at.offset());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arena::Rev;
    use crate::record::KeyValue;

    /// A step moves a bounded number of short records, and the steps together free the dead ones.
    #[test]
    fn a_step_moves_few_records() {
        let mut mvcc = Mvcc::new();
        for main in 2..40_000i64 {
            // Seven versions in eight are overwritten.
            let key = (main / 8).to_be_bytes();
            mvcc.put(Rev { main, sub: 0 }, KeyValue { key: &key, ..KeyValue::default() });
            mvcc.view.revision = main;
        }
        let heads = |view: &View| -> Vec<RecordRef> {
            view.index
                .slots(view.index.first(), view.index.end())
                .map(|(_, slot)| slot.head)
                .collect()
        };
        let full_bytes = mvcc.view.arena.bytes_held();
        mvcc.compact(mvcc.view.revision);
        let mut scrub = Scrub::default();
        scrub.begin();
        while !scrub.is_idle() {
            let before = heads(&mvcc.view);
            scrub.step(&mut mvcc, 500);
            let moved =
                heads(&mvcc.view).iter().zip(before).filter(|(new, old)| *new != old).count();
            assert!(moved <= MOVED_MAX, "{moved} records in one step");
        }
        assert!(mvcc.view.arena.bytes_held() < full_bytes / 8 + CHUNK_BYTES);
        let mains = heads(&mvcc.view).into_iter().map(|at| mvcc.view.arena.main(at));
        assert!(mains.eq((7..40_000).step_by(8)));
    }

    /// A key with very many versions loses them in several steps, and keeps the right ones.
    #[test]
    fn a_hot_key_is_trimmed_in_steps() {
        let mut mvcc = Mvcc::new();
        for main in 2..2 * TRIMMED_MAX as i64 + 12 {
            mvcc.put(Rev { main, sub: 0 }, KeyValue { key: b"k", ..KeyValue::default() });
            mvcc.view.revision = main;
        }
        mvcc.compact(mvcc.view.revision - 2);
        let mut scrub = Scrub::default();
        scrub.begin();
        for left in [TRIMMED_MAX + 10, 10, 3] {
            assert!(scrub.step(&mut mvcc, 500));
            let View { index, arena, compacted, .. } = &mvcc.view;
            let slot = index.slot(index.first());
            assert_eq!(slot.len(), left);
            let kept = slot.kept_versions(arena, *compacted).map(|at| arena.main(at));
            assert!(kept.eq(*compacted..=compacted + 2));
        }
        while scrub.step(&mut mvcc, 500) {}
        assert!(mvcc.view.arena.bytes_held() <= CHUNK_BYTES);
    }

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
