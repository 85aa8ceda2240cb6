//! Frees the space of compacted values.
//!
//! A run without a kept value is dropped. A segment that is less than half kept has its kept values rewritten, so
//! files take at most about twice what is kept, and each removed byte moves at most one other. The work is done on a
//! frozen state and changes no run: other frozen states and older snapshots keep what they need.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use crate::Rev;
use crate::block::ENTRY_BYTES;
use crate::files::Files;
use crate::reader::Reader;
use crate::run::Run;
use crate::segment::Segment;
use crate::values::{OpenRun, Values};

/// The runs that replace the first ones of a state.
#[derive(Debug, Default)]
pub struct Reclaimed {
    before: Vec<Arc<Run>>,
    after: Vec<Arc<Run>>,
}

impl Values {
    /// Rewrites the segments that hold mostly removed values. `kept` gives the revision and the length of every value that
    /// is still needed, in any order. Waits for the disk: call it on a copy, and pass the result to [`Values::replace`].
    pub fn reclaim<I: Iterator<Item = (Rev, usize)>>(&self, kept: impl Fn() -> I) -> Reclaimed {
        let Some(files) = self.files.as_ref().filter(|_| self.has_runs()) else {
            return Reclaimed::default();
        };
        // A run that cannot be sealed now is left for the next time.
        while self.runs.last().is_some_and(|run| run.sealed().is_none()) && files.seal().unwrap_or(false) {}
        let before = self.sealed_runs().to_vec();
        let mut kept_bytes = vec![0; before.len()];
        for (rev, length) in kept() {
            if let Some(bytes) = kept_bytes.get_mut(self.run_of(rev)) {
                *bytes += (ENTRY_BYTES + length) as u64;
            }
        }
        // By segment: the stored size of what is kept, if all values compress alike.
        let mut of_segments: BTreeMap<u64, u64> = BTreeMap::new();
        for (run, bytes) in before.iter().zip(&kept_bytes) {
            let Some(sealed) = run.sealed() else { continue };
            *of_segments.entry(sealed.segment.number).or_default() +=
                sealed.bytes() * bytes / run.bytes.max(1);
        }
        let is_spent = |segment: &Segment| {
            of_segments.get(&segment.number).is_some_and(|kept| *kept < segment.length() / 2)
        };
        let moves: Vec<bool> =
            before.iter().map(|run| run.sealed().is_some_and(|sealed| is_spent(&sealed.segment))).collect();
        files.stop_appending(is_spent);
        let mut moved: Vec<Rev> = Vec::new();
        if moves.iter().zip(&kept_bytes).any(|(moves, bytes)| *moves && *bytes > 0) {
            moved
                .extend(kept().map(|(rev, _)| rev).filter(|rev| moves.get(self.run_of(*rev)) == Some(&true)));
            moved.sort_unstable();
        }
        let needed: Vec<usize> = (0..before.len()).filter(|run| kept_bytes[*run] > 0).collect();
        let mut after = Vec::new();
        for group in needed.chunk_by(|one, next| moves[*one] && moves[*next]) {
            let upto = moved.partition_point(|rev| *rev <= before[group[group.len() - 1]].last);
            let from = moved.partition_point(|rev| self.run_of(*rev) < group[0]);
            let rewritten =
                moves[group[0]].then(|| self.rewrite(files, &moved[from..upto])).and_then(|runs| {
                    runs.inspect_err(
                        |error| tracing::warn!(%error, "cannot reclaim the space of compacted values"),
                    )
                    .ok()
                });
            after.extend(rewritten.unwrap_or_else(|| group.iter().map(|run| before[*run].clone()).collect()));
        }
        Reclaimed { before, after }
    }

    /// Writes these values as new runs.
    fn rewrite(&self, files: &Files, revs: &[Rev]) -> io::Result<Vec<Arc<Run>>> {
        let mut reader = Reader::passing();
        files.write_survivors(revs.iter().map(|rev| Ok((*rev, reader.read(&self.find(*rev))?))))
    }

    /// Takes over what was reclaimed in an earlier copy of this state; a result for any other state is ignored. Dropping
    /// the result afterwards frees the old runs.
    pub fn replace(&mut self, reclaimed: &Reclaimed) {
        let Reclaimed { before, after } = reclaimed;
        if let Some((first, later)) = self.runs.split_at_checked(before.len())
            && first.iter().zip(before).all(|(one, other)| Arc::ptr_eq(one, other))
        {
            self.set_runs([after, later].concat());
        }
    }
}

impl Files {
    /// Writes values, whose revisions ascend, as new runs.
    pub(crate) fn write_survivors(
        &self,
        values: impl Iterator<Item = io::Result<(Rev, bytes::Bytes)>>,
    ) -> io::Result<Vec<Arc<Run>>> {
        let (mut runs, mut open) = (Vec::new(), OpenRun::default());
        let mut seal = |run: Option<Run>| {
            let sealed = runs.len();
            runs.extend(run.map(Arc::new));
            self.write(&mut self.survivors.lock(), &runs[sealed..], false)
        };
        for value in values {
            let (rev, value) = value?;
            seal(open.push(rev, &value, &self.options))?;
        }
        seal(open.close())?;
        Ok(runs)
    }
}

impl Drop for Reclaimed {
    /// The cache should not hold on to removed values until their files are deleted, which waits for a snapshot.
    fn drop(&mut self) {
        let segments = |runs: &[Arc<Run>]| -> BTreeMap<u64, Arc<Segment>> {
            let sealed = runs.iter().filter_map(|run| run.sealed());
            sealed.map(|sealed| (sealed.segment.number, sealed.segment.clone())).collect()
        };
        let kept = segments(&self.after);
        for (number, segment) in
            segments(&self.before).iter().filter(|(number, _)| !kept.contains_key(number))
        {
            segment.shared.cache.forget(*number);
        }
    }
}
