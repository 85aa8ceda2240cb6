//! Finds damaged segments, and replaces their runs.
//!
//! A segment (a file of values) is marked as damaged by a failed read, or by the *scrub*, which
//! checks all files in the background. Each of its runs of blocks is then written again elsewhere,
//! from the values that the caller could find. Values without a copy stay behind in runs called
//! *remnants*, which keep the file from being deleted. A damaged file without remnants is deleted
//! once no state and no snapshot needs it.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use synod_core::Index;
use synod_core::repair::LogNeed;

use crate::run::{BlockRun, RunLocation};
use crate::segment::{self, Segment, damaged, with_path};
use crate::values::Values;
use crate::{Files, Place, Rev, block};

/// Unfinished snapshots whose files of values are watched for damage; older ones have failed.
const NOTED_SNAPSHOTS_MAX: usize = 8;

/// A run in a damaged segment.
#[derive(Debug)]
pub struct DamagedRun(Arc<BlockRun>);

impl DamagedRun {
    /// The bytes of the run's blocks before compression.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.bytes
    }

    /// Whether the run has only values of which an earlier repair found no copy.
    #[must_use]
    pub fn is_remnant(&self) -> bool {
        self.0.is_remnant
    }
}

/// The runs that replace a damaged one.
#[derive(Debug)]
pub struct Rewritten {
    old: Arc<BlockRun>,
    new: Vec<Arc<BlockRun>>,
}

fn is_damaged(run: &BlockRun) -> bool {
    run.sealed().is_some_and(|sealed| sealed.segment.is_damaged())
}

impl Values {
    /// Reads and checks the next segment after number `after` that is not yet marked as damaged. A
    /// pass starts with `after` = 0. Returns the segment's number and the result; `None` at the end
    /// of a pass. `pace` gets the size of each part that was read, may wait, and returns whether to
    /// continue.
    pub fn scrub(
        &self,
        after: u64,
        pace: &mut dyn FnMut(usize) -> bool,
    ) -> Option<(u64, io::Result<()>)> {
        let sealed = || self.runs.iter().filter_map(|run| run.sealed());
        let later = sealed()
            .map(|run| &run.segment)
            .filter(|segment| segment.number > after && !segment.is_damaged());
        let segment = later.min_by_key(|segment| segment.number)?;
        let runs = sealed().filter(|run| run.segment.number == segment.number);
        let checked = check(self.files.as_ref()?, segment, runs, pace);
        let checked =
            checked.map_err(|error| with_path(&segment.path, &segment.note_read_failure(error)));
        Some((segment.number, checked))
    }

    /// Whether a run is in a damaged segment.
    #[must_use]
    pub fn has_damage(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.numbers().damaged_files > 0)
            && self.runs.iter().any(|run| is_damaged(run))
    }

    /// Begins a repair: returns the runs in damaged segments, and stops appending to those
    /// segments. Each run comes with the items of `versions` whose revisions it covers.
    pub fn damaged_runs<T>(
        &self,
        versions: impl Iterator<Item = (Rev, T)>,
    ) -> Vec<(DamagedRun, Vec<T>)> {
        if let Some(files) = &self.files {
            // Otherwise the repair could write its copies into a damaged segment.
            files.stop_appending(Segment::is_damaged);
        }
        let runs = self.runs.iter().enumerate().filter(|(_, run)| is_damaged(run));
        let mut found: BTreeMap<_, _> =
            runs.map(|(at, run)| (at, (DamagedRun(run.clone()), Vec::new()))).collect();
        for (rev, version) in versions {
            if let Some((_, versions)) = found.get_mut(&self.run_of(rev)) {
                versions.push(version);
            }
        }
        found.into_values().collect()
    }

    /// Writes the values of a damaged run that are still needed, for [`Values::swap`]. `values`
    /// must list all of them, by ascending revision. `None` means that no copy was found: that
    /// value stays in a remnant.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn rewrite_run(
        &self,
        run: DamagedRun,
        values: &[(Rev, Option<Bytes>)],
    ) -> io::Result<Rewritten> {
        let files = self.files.as_ref().expect("a run is in a file");
        let DamagedRun(old) = run;
        assert!(
            values.is_sorted_by(|one, next| one.0 < next.0),
            "each value is written once, in order"
        );
        assert!(
            values.last().is_none_or(|(rev, _)| *rev <= old.last),
            "the values are those of the run"
        );
        let stored = |rev| match old.find(rev) {
            Some(Place::Disk(stored)) => stored,
            _ => unreachable!("a damaged run is sealed"),
        };
        // A stretch is either values that were found, which become new runs, or missing values of
        // one block, which become a remnant. So revisions still ascend through the runs.
        let block_if_missing =
            |(rev, value): &(Rev, Option<Bytes>)| value.is_none().then(|| stored(*rev).offset);
        let mut new = Vec::new();
        for stretch in values.chunk_by(|one, next| block_if_missing(one) == block_if_missing(next))
        {
            if let [.., (last, None)] = stretch {
                new.push(Arc::new(BlockRun::remnant(stored(*last))));
            } else {
                let found =
                    stretch.iter().filter_map(|(rev, value)| Some(Ok((*rev, value.clone()?))));
                new.extend(files.write_survivors(found)?);
            }
        }
        assert!(
            new.iter().all(|run| run.sealed().is_some()),
            "copies are durable before they replace a run"
        );
        Ok(Rewritten { old, new })
    }

    /// Whether the log may hold the last copy of a damaged value, which a snapshot would discard.
    #[must_use]
    pub fn log_need(&self) -> LogNeed {
        if !self.has_damage() {
            return LogNeed::None;
        }
        // A repair has already searched the log for the values of a remnant.
        let awaits_repair = self.runs.iter().any(|run| !run.is_remnant && is_damaged(run));
        if awaits_repair { LogNeed::LastCopy } else { LogNeed::Precaution }
    }

    /// Records the segments in which the snapshot at `at` expects intact values, for
    /// [`Values::refers_to_damage`].
    pub(crate) fn note_reliance(&self, files: &Files, at: Index) {
        let runs = self.runs.iter().filter(|run| !run.is_remnant).filter_map(|run| run.sealed());
        let mut segments: Vec<_> = runs.map(|run| Arc::downgrade(&run.segment)).collect();
        segments.dedup_by(|one, other| one.ptr_eq(other));
        let mut relied_on = files.shared.relied_on.lock();
        if relied_on.len() >= NOTED_SNAPSHOTS_MAX {
            relied_on.pop_first();
        }
        relied_on.insert(at, segments);
    }

    /// Whether the snapshot that was just written at `at` names a damaged run from before its
    /// repair. Ask only once for each snapshot: the call removes the record.
    ///
    /// Such a snapshot must not replace the log. Suppose that the state is frozen, and a run is
    /// then found damaged and repaired from the log. The snapshot still names the damaged run, so
    /// after a restart the repair would need the log again.
    #[must_use]
    pub fn refers_to_damage(&self, at: Index) -> bool {
        let segments =
            self.files.as_ref().and_then(|files| files.shared.relied_on.lock().remove(&at));
        segments.iter().flatten().filter_map(Weak::upgrade).any(|segment| segment.is_damaged())
    }

    /// Replaces a damaged run, if this state still has it.
    pub fn swap(&mut self, Rewritten { old, new }: &Rewritten) {
        let at = self.run_of(old.last);
        if self.runs.get(at).is_some_and(|run| Arc::ptr_eq(run, old)) {
            self.set_runs([&self.runs[..at], new, &self.runs[at + 1..]].concat());
        }
    }
}

/// Checks a segment's header, and the checksums of these runs in it. It opens the file by its name,
/// because the member's own handle would still read a file that was deleted.
fn check<'a>(
    files: &Files,
    segment: &Segment,
    runs: impl Iterator<Item = &'a RunLocation>,
    pace: &mut dyn FnMut(usize) -> bool,
) -> io::Result<()> {
    let file = files.disk.open_uncached(&segment::name(segment.number))?;
    let header = segment.header();
    let mut bytes = vec![0; header.len()];
    file.read_at(0, &mut bytes)?;
    if bytes != header {
        return Err(damaged("its header is damaged"));
    }
    for run in runs {
        bytes.resize(run.bytes() as usize, 0);
        file.read_at(run.offset, &mut bytes)?;
        let mut start = 0;
        for end in run.blocks.iter().map(|block| block.end as usize) {
            let offset = run.offset + start as u64;
            if !block::is_intact(&bytes[start..end], segment.number, offset) {
                return Err(damaged(format!(
                    "the block at offset {offset} does not match its checksum"
                )));
            }
            start = end;
        }
        let may_continue = pace(bytes.len());
        if !may_continue {
            break;
        }
    }
    Ok(())
}
