//! Finds the last batch that was committed at a given time, or says why that is unknown.
//!
//! The time of a batch is exact if the leader has recorded it. From a follower or a replay it is
//! only an upper bound. The leader's checkpoints (`tracker.rs`), which are among the commands,
//! narrow it down.
//!
//! For example, checkpoints say that batch 10 was the last one at 12:00:01, and batch 14 at
//! 12:00:02. The state at 12:00:01.5 is then one of those after batches 10 to 14. If they all have
//! the same revision, the first is restored. Otherwise the restore fails and asks for a revision.

use std::ops::ControlFlow;
use std::time::Duration;

use synod_core::{Index, mutant};

use crate::journal::Batch;
use crate::ledger::{BackupLedger, Checkpoint};
use crate::mutants::Mutant;
use crate::names::{Object, StoredState};
use crate::tracker::CHECKPOINT_INTERVAL_MAX;
use crate::{Catalog, Error, Position, Timestamp};

/// The difference between members' clocks that a restore by time does not take for a jump.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5);

/// A search for the state at the time `at`, which is given the batches in their order.
struct Search {
    at: Timestamp,
    /// The states that may have been current at that time, oldest first. It is never empty: the
    /// first is the newest state that was certainly committed by then.
    candidates: Vec<StoredState>,
}

impl Search {
    fn count_up_to(&self, index: Index) -> usize {
        self.candidates.partition_point(|state| state.position.index <= index)
    }

    /// Records that the batches up to `index` were committed by `time`, which may rule out the
    /// states before them.
    fn committed(&mut self, index: Index, time: Timestamp) {
        let count = self.count_up_to(index);
        if time <= self.at && count > 0 {
            self.candidates.drain(..count - 1);
            self.candidates[0].position.time = time;
        }
    }

    /// Considers the next batch. Breaks if this batch and all later ones were committed too late.
    fn add(&mut self, object: Object, batch: &Batch) -> ControlFlow<()> {
        // A checkpoint makes no revision, so writes need not be decoded.
        let others = batch.commands.iter().filter(|recorded| !recorded.is_write);
        let checkpoints =
            others.filter_map(|recorded| BackupLedger::checkpoint_in(&recorded.command));
        for Checkpoint { index, time, .. } in checkpoints {
            self.committed(index, time);
            if time >= self.at {
                // The batches after `index` were not committed even at this later time.
                self.candidates.truncate(self.count_up_to(index).max(1));
                return ControlFlow::Break(());
            }
        }
        if batch.is_time_exact && batch.end.time > self.at {
            return ControlFlow::Break(());
        }
        self.candidates.push(StoredState { object, position: batch.end });
        self.committed(batch.end.index, batch.end.time);
        ControlFlow::Continue(())
    }

    /// Returns the first candidate, unless the candidates differ in their revisions.
    fn finish(self) -> Result<StoredState, Error> {
        let low = self.candidates[0].position;
        let high = self.candidates[self.candidates.len() - 1].position;
        if low.revision == high.revision {
            return Ok(self.candidates[0]);
        }
        let why = format!(
            "the commit times of revisions {} to {} are unknown, because a later leader has uploaded them\n  \
             revision {} was committed by {}: choose a revision from {2} to {1}",
            low.revision + 1,
            high.revision,
            low.revision,
            low.time
        );
        Err(unknown_state(self.at, &why))
    }
}

impl Catalog {
    /// The state at a time, and an object that holds it. `None` if the backup does not cover that
    /// time.
    pub(crate) async fn at_time(&self, at: Timestamp) -> Result<Option<StoredState>, Error> {
        let line = self.line();
        let spans = |place: &usize| (line[*place].start().time..line[*place].to.time).contains(&at);
        let mut spanning: Vec<usize> = (0..line.len()).filter(spans).collect();
        if spanning.is_empty() {
            // The time is still covered if it follows the newest state, or a range ends exactly
            // then.
            let is_past_end =
                self.objects.iter().all(|object| object.to.time <= at) && self.stranded().is_none();
            let found = line.iter().rfind(|object| is_past_end || object.to.time == at);
            return Ok(found.map(Object::end));
        }
        // With correct clocks, exactly one object spans the time.
        spanning.retain(|place| !is_jump(&line, *place) && !is_jump_over_run(&line, *place));
        if let (Some(&first), Some(&last)) = (spanning.first(), spanning.last())
            && is_one_moment(&line[first..=last], at)
        {
            return self.search_batches(&line[first..], at).await;
        }
        Err(unknown_state(at, "a leader's clock was wrong around that time; choose a revision"))
    }

    /// Reads the batches of `objects`, the first of which spans `at`, until one is certainly later.
    /// `None` if a gap comes first.
    async fn search_batches(
        &self,
        objects: &[Object],
        at: Timestamp,
    ) -> Result<Option<StoredState>, Error> {
        let start = StoredState { object: objects[0], position: objects[0].start() };
        let mut search = Search { at, candidates: vec![start] };
        let mut end = start.position.index;
        'objects: for object in objects {
            if object.start().index > end {
                return Ok(None);
            }
            for batch in Batch::all(self.bucket.body(object.name()).await?) {
                let batch = batch
                    .map_err(|why| Error::damaged(&self.bucket.full_name(&object.name()), why))?;
                // Objects of different leaders may overlap.
                if batch.end.index <= end {
                    continue;
                }
                let flow = search.add(*object, &batch);
                if flow.is_break() {
                    break 'objects;
                }
            }
            end = object.to.index;
        }
        search.finish().map(Some)
    }

    /// Reachable objects that cover every restorable state, oldest first, without the duplicates
    /// that deposed leaders have uploaded.
    pub(crate) fn line(&self) -> Vec<Object> {
        let mut line: Vec<Object> = Vec::new();
        for object in self.reachable().into_iter().rev() {
            let is_needed = line.last().is_none_or(|next| {
                let starts_earlier = object.start().index < next.start().index;
                if next.continues(&object) {
                    starts_earlier || object.is_base()
                } else {
                    // Only a base needs no predecessor, so only there can the line change chains.
                    starts_earlier && next.is_base()
                }
            });
            if is_needed {
                line.push(object);
            }
        }
        line.reverse();
        line
    }
}

fn unknown_state(at: Timestamp, why: &str) -> Error {
    Error::Unrestorable(format!("the state at {at} cannot be restored: {why}"))
}

/// Whether a clock has jumped within the object `line[place]`. That shows when a state outside the
/// object has a time between the object's start and end.
fn is_jump(line: &[Object], place: usize) -> bool {
    let from = line[place].start();
    let to = line[place].to;
    let is_before = |a: &Position, b: &Position| a.time < b.time.minus(CLOCK_SKEW_MAX);
    line.iter().map(|object| &object.to).any(|other| {
        let is_earlier_state_inside =
            other.index < from.index && is_before(&from, other) && !is_before(&to, other);
        let is_later_state_inside =
            other.index > to.index && is_before(other, &to) && !is_before(other, &from);
        is_earlier_state_inside || is_later_state_inside
    })
}

/// Whether the object `line[place]` seems to begin long before its run. That still shows a jump
/// after the states from before a slow clock have expired, because a run's number is its start time.
fn is_jump_over_run(line: &[Object], place: usize) -> bool {
    mutant!(ForgetsExpiredClock => return false);
    let object = line[place];
    let began = Timestamp(object.run);
    // A run from the empty store may begin at any time after its first batches. Any other begins
    // with the current state, whose last batch is at most as old as an idle cluster's checkpoint.
    let is_from_empty_store = line[0].to.index == Index::ZERO;
    let earliest = began.minus(CHECKPOINT_INTERVAL_MAX + CLOCK_SKEW_MAX);
    !is_from_empty_store && object.start().time < earliest && began < object.to.time
}

/// Whether the first and the last of these objects both span `at` only because clocks differ a
/// little.
fn is_one_moment(objects: &[Object], at: Timestamp) -> bool {
    let is_near = |time: Timestamp| time.since(at).max(at.since(time)) <= CLOCK_SKEW_MAX;
    objects.iter().rev().skip(1).all(|object| is_near(object.to.time))
}
