//! Finds damaged segments, and says what their damage means.
//!
//! A segment (a file of values) is marked as damaged by any failed read, or by the
//! *scrub*, which checks all files in the background. The mark is all that a reader does about
//! damage. What follows depends on who needs the segment:
//!
//! | needed by | question | remedy |
//! |---|---|---|
//! | the running state | [`Values::has_damage`] | a [repair](crate::repair) replaces its runs |
//! | only a snapshot, for a restart or a transfer | [`Values::awaits_snapshot`] | a new snapshot |
//! | nothing | | the next sweep deletes it |

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Weak};

use synod_core::repair::LogNeed;
use synod_core::{Index, mutant};

use crate::mutants::Mutant;
use crate::run::BlockRun;
use crate::segment::{self, Segment, damaged, with_path};
use crate::values::Values;
use crate::{Files, block};

/// Unfinished snapshots whose files of values are watched for damage; older ones have failed.
const NOTED_SNAPSHOTS_MAX: usize = 8;

pub(crate) fn is_damaged(run: &BlockRun) -> bool {
    run.sealed().is_some_and(|sealed| sealed.segment.is_damaged())
}

impl Values {
    /// Reads and checks the next segment after number `after` that is not yet marked as damaged:
    /// all its runs that this state or a snapshot needs. A pass starts with `after` = 0. Returns
    /// the segment's number and the result; `None` at the end of a pass. `pace` gets the size of
    /// each part that was read, may wait, and returns whether to continue.
    pub fn scrub(
        &self,
        after: u64,
        pace: &mut dyn FnMut(usize) -> bool,
    ) -> Option<(u64, io::Result<()>)> {
        let files = self.files.as_ref()?;
        let sealed = || self.runs.iter().filter_map(|run| run.sealed());
        let named = files.named_segments();
        mutant!(ScrubSkipsSnapshotFiles => let named = Vec::new());
        let needed = sealed().map(|run| &run.segment).chain(&named);
        let later = needed.filter(|segment| segment.number > after && !segment.is_damaged());
        let segment = later.min_by_key(|segment| segment.number)?;

        let mut runs = files.named_runs(segment.number);
        mutant!(ScrubSkipsSnapshotFiles => runs.clear());
        let own = sealed().filter(|run| run.segment.number == segment.number);
        runs.extend(own.map(|run| run.range()));
        runs.sort_by_key(|run| (run.start, run.end));
        runs.dedup();
        let checked = check(files, segment, &runs, pace)
            .map_err(|error| with_path(&segment.path, &segment.note_read_failure(error)));
        Some((segment.number, checked))
    }

    /// Whether a run is in a damaged segment.
    #[must_use]
    pub fn has_damage(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.numbers().damaged_files > 0)
            && self.runs.iter().any(|run| is_damaged(run))
    }

    /// Whether a missing or truncated segment still waits for its repair. What a repair has left
    /// behind counts only if it `awaits_peers`, which have not answered yet.
    #[must_use]
    pub fn awaits_lost_file(&self, awaits_peers: bool) -> bool {
        let unrepaired = self.runs.iter().filter(|run| awaits_peers || !run.is_remnant);
        self.has_damage()
            && unrepaired.filter_map(|run| run.sealed()).any(|run| run.segment.is_lost())
    }

    /// Whether a snapshot names a damaged segment that this state does not need. Until a new
    /// snapshot replaces it, a restart or a transfer may meet the damage.
    #[must_use]
    pub fn awaits_snapshot(&self) -> bool {
        let Some(files) = &self.files else { return false };
        let mut abandoned = self.abandoned_segments().into_iter();
        abandoned.any(|segment| !files.named_runs(segment.number).is_empty())
    }

    /// The size of the damaged segments that this state does not need, but that are not deleted
    /// yet.
    #[must_use]
    pub fn unfreed_bytes(&self) -> u64 {
        self.abandoned_segments().iter().map(|segment| segment.length()).sum()
    }

    /// The damaged segments in which this state has no run.
    fn abandoned_segments(&self) -> Vec<Arc<Segment>> {
        let mut segments = self.files.as_deref().map(Files::damaged_segments).unwrap_or_default();
        if !segments.is_empty() {
            let sealed = self.runs.iter().filter_map(|run| run.sealed());
            let used: BTreeSet<u64> = sealed.map(|run| run.segment.number).collect();
            segments.retain(|segment| !used.contains(&segment.number));
        }
        segments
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
}

/// Checks a segment's header, and the checksums of the blocks in these runs. It opens the file by
/// its name, because the member's own handle would still read a file that was deleted.
fn check(
    files: &Files,
    segment: &Segment,
    runs: &[Range<u64>],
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
        bytes.resize((run.end - run.start) as usize, 0);
        file.read_at(run.start, &mut bytes)?;
        let mut start = 0;
        while start < bytes.len() {
            let offset = run.start + start as u64;
            let Some(length) = block::intact_length(&bytes[start..], segment.number, offset) else {
                return Err(damaged(format!(
                    "the block at offset {offset} does not match its checksum"
                )));
            };
            start += length;
        }
        let may_continue = pace(bytes.len());
        if !may_continue {
            break;
        }
    }
    Ok(())
}
