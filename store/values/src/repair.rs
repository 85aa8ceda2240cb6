//! Finds damaged segments, and replaces their runs.
//!
//! A segment is marked by the scrub or by a failed read. Each of its runs is then written again elsewhere, from what the
//! caller could read or got from peers. The file is deleted like any other that nothing needs.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::run::{Run, Sealed};
use crate::segment::{self, HEADER, Segment, damaged, within};
use crate::values::Values;
use crate::{Files, Rev, block};

/// A run in a damaged segment.
#[derive(Debug)]
pub struct DamagedRun(Arc<Run>);

/// The runs that replace a damaged one.
#[derive(Debug)]
pub struct Rewritten {
    old: Arc<Run>,
    new: Vec<Arc<Run>>,
}

fn is_damaged(run: &Run) -> bool {
    run.sealed().is_some_and(|sealed| sealed.segment.is_damaged())
}

impl Values {
    /// Checks the first unmarked segment after number `after` on the disk, and returns its number, with what keeps it from
    /// being read. `pace` gets the size of each part that was read, may wait, and returns whether to continue.
    pub fn scrub(&self, after: u64, pace: &mut dyn FnMut(usize) -> bool) -> Option<(u64, io::Result<()>)> {
        let sealed = || self.runs.iter().filter_map(|run| run.sealed());
        let later = sealed().map(|run| &run.segment).filter(|it| it.number > after && !it.is_damaged());
        let segment = later.min_by_key(|segment| segment.number)?;
        let runs = sealed().filter(|run| run.segment.number == segment.number);
        let checked = check(self.files.as_ref()?, segment, runs, pace);
        Some((segment.number, checked.map_err(|error| within(&segment.path, &segment.failed(error)))))
    }

    /// Whether a run is in a damaged segment.
    #[must_use]
    pub fn has_damage(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.numbers().damaged_files > 0)
            && self.runs.iter().any(|run| is_damaged(run))
    }

    /// The damaged runs, each with those of `versions` whose values it holds.
    pub fn damaged_runs<T>(&self, versions: impl Iterator<Item = (Rev, T)>) -> Vec<(DamagedRun, Vec<T>)> {
        self.files.iter().for_each(|files| files.stop_appending(Segment::is_damaged));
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

    /// Writes the values of a damaged run that are still needed, for [`Values::swap`].
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn rewrite_run(&self, run: DamagedRun, values: BTreeMap<Rev, Bytes>) -> io::Result<Rewritten> {
        let files = self.files.as_ref().expect("a run is in a file");
        Ok(Rewritten { old: run.0, new: files.write_survivors(values.into_iter().map(Ok))? })
    }

    /// Replaces a damaged run, if this state still has it.
    pub fn swap(&mut self, Rewritten { old, new }: &Rewritten) {
        let at = self.run_of(old.last);
        if self.runs.get(at).is_some_and(|run| Arc::ptr_eq(run, old)) {
            self.set_runs([&self.runs[..at], new, &self.runs[at + 1..]].concat());
        }
    }
}

/// Opens the file by its name, because the member's own handle would still read a deleted one.
fn check<'a>(
    files: &Files,
    segment: &Segment,
    runs: impl Iterator<Item = &'a Sealed>,
    pace: &mut dyn FnMut(usize) -> bool,
) -> io::Result<()> {
    let (file, mut bytes) =
        (files.disk.open_uncached(&segment::name(segment.number))?, vec![0; HEADER.len()]);
    file.read_at(0, &mut bytes)?;
    if bytes != HEADER {
        return Err(damaged("its header is damaged"));
    }
    for run in runs {
        bytes.resize(run.bytes() as usize, 0);
        file.read_at(run.offset, &mut bytes)?;
        let mut start = 0;
        for end in run.blocks.iter().map(|block| block.end as usize) {
            let offset = run.offset + start as u64;
            if !block::is_intact(&bytes[start..end], segment.number, offset) {
                return Err(damaged(format!("the block at offset {offset} does not match its checksum")));
            }
            start = end;
        }
        if !pace(bytes.len()) {
            break;
        }
    }
    Ok(())
}
