//! Finds the last batch that was committed at a given time, or says why that is unknown.
//!
//! The time of a batch is exact if the leader has recorded it. From a follower or a replay it is
//! only an upper bound, and the checkpoints among the commands narrow it down.

use std::time::Duration;

use synod_core::Index;

use crate::journal::Batch;
use crate::ledger::Checkpoint;
use crate::names::Object;
use crate::{Catalog, Error, Position, Timestamp};

/// The difference between members' clocks that a restore by time does not take for a jump.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5);

/// The bounds for the last batch at a time.
struct Search {
    at: Timestamp,
    /// The batches from the lower bound on, each with the object that holds it.
    candidates: Vec<(Object, Position)>,
}

impl Search {
    /// Records that the batches up to `index` were committed by `time`.
    fn committed(&mut self, index: Index, time: Timestamp) {
        let count = self.candidates.partition_point(|(_, it)| it.index <= index);
        if time <= self.at && count > 0 {
            self.candidates.drain(..count - 1);
            self.candidates[0].1.time = time;
        }
    }

    /// Returns whether the upper bound is found.
    fn add(&mut self, object: Object, batch: &Batch) -> bool {
        let others = batch.commands.iter().filter(|(_, is_write)| !is_write);
        for Checkpoint { index, time, .. } in
            others.filter_map(|(command, _)| Checkpoint::of(command))
        {
            self.committed(index, time);
            if time >= self.at {
                self.candidates
                    .truncate(self.candidates.partition_point(|(_, it)| it.index <= index).max(1));
                return true;
            }
        }
        if batch.is_time_exact && batch.end.time > self.at {
            return true;
        }
        self.candidates.push((object, batch.end));
        self.committed(batch.end.index, batch.end.time);
        false
    }
}

impl Catalog {
    /// The state at a time, and an object that holds it. `None` if the backup does not cover that
    /// time.
    pub(crate) async fn at_time(&self, at: Timestamp) -> Result<Option<(Object, Position)>, Error> {
        let line = self.line();
        let unknown =
            |why| Error::Unrestorable(format!("the state at {at} cannot be restored: {why}"));
        let spans = |place: &usize| (line[*place].start().time..line[*place].to.time).contains(&at);
        let spanning: Vec<usize> = (0..line.len()).filter(spans).collect();
        let plausible: Vec<usize> =
            spanning.iter().copied().filter(|place| !is_jump(&line, *place)).collect();
        let is_past_end =
            self.objects.iter().all(|it| it.to.time <= at) && self.stranded().is_none();
        let first = match plausible[..] {
            [] if spanning.is_empty() => {
                return Ok(line
                    .iter()
                    .rfind(|it| is_past_end || it.to.time == at)
                    .map(|it| (*it, it.to)));
            }
            [first, ..] if is_one_moment(&line[first..=plausible[plausible.len() - 1]], at) => {
                first
            }
            _ => {
                return Err(unknown(
                    "a leader's clock was wrong around that time; choose a revision".to_owned(),
                ));
            }
        };
        let mut search = Search { at, candidates: vec![(line[first], line[first].start())] };
        let mut end = line[first].start().index;
        'objects: for object in line[first..].iter() {
            if object.start().index > end {
                return Ok(None);
            }
            for batch in Batch::all(self.bucket.body(object.name()).await?) {
                let batch = batch
                    .map_err(|why| Error::damaged(&self.bucket.full_name(&object.name()), why))?;
                if batch.end.index > end && search.add(*object, &batch) {
                    break 'objects;
                }
            }
            end = object.to.index;
        }
        let ((object, low), (_, high)) =
            (search.candidates[0], search.candidates[search.candidates.len() - 1]);
        if low.revision == high.revision {
            return Ok(Some((object, low)));
        }
        Err(unknown(format!(
            "the commit times of revisions {} to {} are unknown, because a later leader has uploaded them\n  \
             revision {} was committed by {}: choose a revision from {2} to {1}",
            low.revision + 1,
            high.revision,
            low.revision,
            low.time
        )))
    }

    /// Reachable objects that cover every restorable state, without the second copies of deposed
    /// leaders.
    fn line(&self) -> Vec<Object> {
        let (reachable, mut line) = (self.reachable(), Vec::<Object>::new());
        for object in reachable.iter().rev() {
            let is_needed = line.last().is_none_or(|next| {
                let is_before = object.start().index < next.start().index;
                is_before && (next.is_base() || (object.to, object.run) == (next.start(), next.run))
                    || object.is_base() && (object.to, object.run) == (next.start(), next.run)
            });
            line.extend(is_needed.then_some(*object));
        }
        line.reverse();
        line
    }
}

/// Whether a clock has jumped within this object: then other states have times in the period that
/// it claims.
fn is_jump(line: &[Object], place: usize) -> bool {
    let (from, to) = (line[place].start(), line[place].to);
    let is_before = |a: &Position, b: &Position| a.time < b.time.minus(CLOCK_SKEW_MAX);
    line.iter().map(|it| &it.to).any(|it| {
        it.index < from.index && is_before(&from, it) && !is_before(&to, it)
            || it.index > to.index && is_before(it, &to) && !is_before(it, &from)
    })
}

/// Whether the first and the last of these objects both span `at` only because clocks differ a
/// little.
fn is_one_moment(objects: &[Object], at: Timestamp) -> bool {
    let is_near = |time: Timestamp| time.since(at).max(at.since(time)) <= CLOCK_SKEW_MAX;
    objects.iter().rev().skip(1).all(|it| is_near(it.to.time))
}
