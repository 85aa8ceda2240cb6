//! Frees the space of compacted values.
//!
//! Values are stored in *runs* of compressed blocks, and runs in *segment* files. A value is *kept*
//! if no compaction has removed it.
//!
//! A run without a kept value is dropped. A segment that is less than half kept has its kept values
//! rewritten, so files take at most about twice what is kept, and each removed byte moves at most
//! one other. While the volume is short of space, the threshold is seven eighths instead of half.
//! The work is done on a frozen state and changes no run: other frozen states and older snapshots
//! keep what they need.
//!
//! A round rewrites only as many segments as the volume has room for, the emptiest first. The next
//! round follows when a snapshot has freed them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use crate::Rev;
use crate::block::ENTRY_BYTES;
use crate::files::Files;
use crate::reader::Reader;
use crate::run::BlockRun;
use crate::segment::Segment;
use crate::values::{OpenRun, Values};

/// The result of one round of reclaiming, for [`Values::replace`].
#[derive(Debug, Default)]
pub struct Reclaimed {
    /// The runs of the frozen state. The live state may have appended more since.
    before: Vec<Arc<BlockRun>>,
    /// The runs that replace them.
    after: Vec<Arc<BlockRun>>,
    /// What is left for another round.
    pub remainder: Remainder,
}

/// What a round has left to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Remainder {
    /// Nothing.
    #[default]
    None,
    /// Segments that did not fit in this round. The number is the least that one of them needs to
    /// be rewritten, in bytes: see [`Files::can_rewrite`].
    Postponed(u64),
    /// Segments that could not be rewritten.
    Failed,
}

/// How many segments a round rewrites.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pace {
    /// As many as fit.
    #[default]
    AsRoomAllows,
    /// Only one segment with kept values. Used after a failure, because a disk quota may leave less
    /// room than the volume shows.
    OneFile,
}

/// How much of a segment is still needed, in compressed bytes.
#[derive(Clone, Copy)]
struct Usage {
    /// The size of the kept values: an estimate, which assumes that a run's values compress alike.
    kept: u64,
    /// The size of all blocks.
    stored: u64,
}

impl Values {
    /// Rewrites the segments that hold mostly removed values. `kept` gives the revision and the
    /// length of every value that is still needed, in any order. Waits for the disk: call it on a
    /// copy, and pass the result to [`Values::replace`].
    pub fn reclaim<I: Iterator<Item = (Rev, usize)>>(
        &self,
        pace: Pace,
        kept: impl Fn() -> I,
    ) -> Reclaimed {
        let Some(files) = &self.files else { return Reclaimed::default() };
        if !self.has_runs() {
            files.volume.lock().is_reclaiming = false;
            return Reclaimed::default();
        }
        // A run that cannot be sealed now can still be dropped.
        let _ = self.seal();
        let before = self.runs.to_vec();
        let kept_bytes = self.kept_bytes_by_run(kept());

        let (chosen, mut remainder) = files.choose(self.usage_by_segment(&kept_bytes), pace);
        let is_spent = |segment: &Segment| chosen.contains(&segment.number);
        // For each run, whether its kept values move to another segment.
        let moves: Vec<bool> = before
            .iter()
            .map(|run| run.sealed().is_some_and(|sealed| is_spent(&sealed.segment)))
            .collect();
        files.stop_appending(is_spent);

        // `kept` walks all versions, so it is called again only if some value moves.
        let mut moved: Vec<Rev> = Vec::new();
        if moves.iter().zip(&kept_bytes).any(|(moves, bytes)| *moves && *bytes > 0) {
            moved.extend(
                kept()
                    .map(|(rev, _)| rev)
                    .filter(|rev| moves.get(self.run_of(*rev)) == Some(&true)),
            );
            moved.sort_unstable();
        }

        // Runs without a kept value are left out. Consecutive runs that move are rewritten
        // together, so that their few values form full runs again.
        let needed: Vec<usize> = (0..before.len()).filter(|run| kept_bytes[*run] > 0).collect();
        let mut after = Vec::new();
        for group in needed.chunk_by(|one, next| moves[*one] && moves[*next]) {
            let old_runs = group.iter().map(|run| before[*run].clone());
            if !moves[group[0]] {
                after.extend(old_runs);
                continue;
            }
            let from = moved.partition_point(|rev| self.run_of(*rev) < group[0]);
            let upto = moved.partition_point(|rev| *rev <= before[group[group.len() - 1]].last);
            match self.rewrite(files, &moved[from..upto]) {
                Ok(new_runs) => after.extend(new_runs),
                Err(error) => {
                    tracing::warn!(%error, "cannot reclaim the space of compacted values; retrying");
                    remainder = Remainder::Failed;
                    after.extend(old_runs);
                }
            }
        }

        let bytes: u64 = after.iter().map(|run| run.bytes).sum();
        let needed_bytes =
            before.iter().zip(&kept_bytes).map(|(run, kept)| run.bytes.min(*kept)).sum();
        assert!(bytes >= needed_bytes, "reclaiming keeps every value that is needed");
        files.volume.lock().is_reclaiming = remainder != Remainder::None;
        Reclaimed { before, after, remainder }
    }

    /// The size of the kept values in each run, before compression.
    fn kept_bytes_by_run(&self, kept: impl Iterator<Item = (Rev, usize)>) -> Vec<u64> {
        let mut kept_bytes = vec![0; self.runs.len()];
        for (rev, length) in kept {
            // The newest values are in the open run, which has no entry.
            if let Some(bytes) = kept_bytes.get_mut(self.run_of(rev)) {
                *bytes += (ENTRY_BYTES + length) as u64;
            }
        }
        kept_bytes
    }

    /// The usage of each segment by its number. Damaged segments are left to the repair.
    fn usage_by_segment(&self, kept_bytes_by_run: &[u64]) -> BTreeMap<u64, Usage> {
        let mut usages = BTreeMap::new();
        for (run, kept_bytes) in self.runs.iter().zip(kept_bytes_by_run) {
            let Some(sealed) = run.sealed() else { continue };
            if sealed.segment.is_damaged() {
                continue;
            }
            let segment = &sealed.segment;
            let usage = usages.entry(segment.number).or_insert_with(|| Usage {
                kept: 0,
                stored: segment.length().saturating_sub(segment.header().len() as u64),
            });
            usage.kept += sealed.bytes() * kept_bytes / run.bytes.max(1);
        }
        usages
    }

    /// Writes these values as new runs.
    fn rewrite(&self, files: &Files, revs: &[Rev]) -> io::Result<Vec<Arc<BlockRun>>> {
        let mut reader = Reader::passing();
        files.write_survivors(revs.iter().map(|rev| Ok((*rev, reader.read(&self.find(*rev))?))))
    }

    /// Takes over what was reclaimed in an earlier copy of this state; a result for any other state
    /// is ignored. Returns whether it was taken. Dropping the result afterwards frees the old runs.
    pub fn replace(&mut self, reclaimed: &Reclaimed) -> bool {
        let Reclaimed { before, after, .. } = reclaimed;
        if let Some((first, later)) = self.runs.split_at_checked(before.len())
            && first.iter().zip(before).all(|(one, other)| Arc::ptr_eq(one, other))
        {
            self.set_runs([after, later].concat());
            return true;
        }
        false
    }
}

impl Files {
    /// Chooses the segments to rewrite in this round, the emptiest first. Returns their numbers.
    fn choose(&self, usages: BTreeMap<u64, Usage>, pace: Pace) -> (BTreeSet<u64>, Remainder) {
        let volume = self.measure();
        // A segment qualifies if less than this many eighths of it are kept. While writes are
        // refused, a smaller gain is worth the work.
        let eighths = if volume.is_short() { 7 } else { 4 };
        let mut spent: Vec<_> = usages
            .into_iter()
            .filter(|(_, usage)| usage.kept * 8 < usage.stored * eighths)
            .collect();
        spent.sort_by_key(|(_, usage)| usage.kept * 1000 / usage.stored);
        let spare = match pace {
            Pace::AsRoomAllows => {
                volume.rewritable_bytes().saturating_sub(volume.reserve(&self.options))
            }
            Pace::OneFile => 0,
        };
        let mut chosen = BTreeSet::new();
        let mut bytes = 0;
        let mut postponed = Vec::new();
        for (number, Usage { kept, .. }) in spent {
            // Only the first segment may use the reserve, which is sized for one.
            let limit = if bytes == 0 { volume.rewritable_bytes() } else { spare };
            if kept == 0 || bytes + kept <= limit {
                chosen.insert(number);
                bytes += kept;
            } else {
                postponed.push(kept);
            }
        }
        assert!(bytes <= volume.rewritable_bytes(), "a round fits on the volume");
        self.volume.lock().borrowed_bytes += bytes;
        (chosen, postponed.into_iter().min().map_or(Remainder::None, Remainder::Postponed))
    }

    /// Whether the volume had room to rewrite `bytes` bytes at its last measurement. The reserve,
    /// the space that is kept free for this work, is not used while a snapshot is about to free
    /// space.
    #[must_use]
    pub fn can_rewrite(&self, bytes: u64) -> bool {
        let volume = self.volume.lock();
        let held_back = if volume.stale_bytes > 0 { volume.reserve(&self.options) } else { 0 };
        bytes + held_back <= volume.rewritable_bytes()
    }

    /// Writes values, whose revisions ascend, as new runs.
    pub(crate) fn write_survivors(
        &self,
        values: impl Iterator<Item = io::Result<(Rev, bytes::Bytes)>>,
    ) -> io::Result<Vec<Arc<BlockRun>>> {
        let mut runs = Vec::new();
        let mut open = OpenRun::default();
        // Each run is written as soon as it is full, so that only one is in memory.
        let mut seal = |run: Option<BlockRun>| {
            let sealed = runs.len();
            runs.extend(run.map(Arc::new));
            self.write(&mut self.survivors.lock(), &runs[sealed..], false)
        };
        let mut last = None;
        for value in values {
            let (rev, value) = value?;
            assert!(last < Some(rev), "revisions ascend");
            last = Some(rev);
            seal(open.push(rev, &value, &self.options))?;
        }
        seal(open.close())?;
        Ok(runs)
    }
}

impl Drop for Reclaimed {
    /// The cache should not hold on to removed values until their files are deleted, which waits
    /// for a snapshot.
    fn drop(&mut self) {
        let segments = |runs: &[Arc<BlockRun>]| -> BTreeMap<u64, Arc<Segment>> {
            let sealed = runs.iter().filter_map(|run| run.sealed());
            sealed.map(|sealed| (sealed.segment.number, sealed.segment.clone())).collect()
        };
        let kept = segments(&self.after);
        for (number, segment) in &segments(&self.before) {
            if !kept.contains_key(number) {
                segment.shared.cache.forget(*number);
            }
        }
    }
}
