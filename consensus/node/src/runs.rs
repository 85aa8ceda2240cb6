//! What a data directory records of its member's runs, and what peers remember of them.
//!
//! A *run* lasts from one start of the member's process to its exit.
//!
//! An older copy of a directory looks intact. But it lacks the runs that came after it, or one of
//! its runs ends with less than the member had promised in it. Only a peer that has seen more can
//! show that.

use synod_core::wire::bounded;
use synod_core::{Index, wire_enum, wire_struct};

use crate::failure::Exclusion;

/// Starts that a data directory remembers; a peer that last saw an earlier start cannot detect a
/// rollback.
const RUNS_MAX: usize = 256;

/// How far run numbers jump at a repair. The lost runs may have had higher numbers than the peer
/// that showed the rollback knows, and other peers may remember those.
const RUNS_SKIPPED: u64 = 1 << 16;

/// A term and a log index, ordered by the term first. It is either what a member has promised to
/// keep on its disk, or the end of a log, which is compared with such a promise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PromisedPosition {
    /// The term; zero under protocols that do not keep it on disk.
    pub term: u64,
    /// In a promise, a committed index that the log has, or zero. Otherwise the log's last index.
    pub index: Index,
}

/// A run of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RunId {
    /// The run's number, which ascends from run to run.
    pub number: u64,
    /// A random ID of the process, because two copies of a directory count to the same numbers.
    pub process: u64,
}

/// What a member remembers of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PeerRecord {
    /// The ID of the peer's data directory.
    pub directory: u64,
    /// The peer's last run that the member has accepted.
    pub run: RunId,
    /// The most that the peer has promised in `run`.
    pub promise: PromisedPosition,
}

/// Whether a directory may be used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Usability {
    #[default]
    Usable,
    /// The directory is an older copy, and must be repaired first.
    RolledBack,
    /// The directory must never be used again.
    Excluded(Exclusion),
    /// The member starts on probation, and takes part only if its peers accept it.
    Suspended(Exclusion),
}

/// The content of the file `runs`.
///
/// Invariant: run numbers ascend. While the member runs, the last run is the present one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Runs {
    /// The random ID of the directory; zero if it was created without this file, or has lost it.
    pub(crate) directory: u64,
    /// Whether an operator has begun this history on purpose, by a restore or by forcing a new
    /// cluster.
    pub(crate) is_restored: bool,
    pub(crate) usability: Usability,
    /// The runs, each with the end of the log that a later run has found on the disk.
    runs: Vec<(RunId, Option<PromisedPosition>)>,
}

wire_struct!(PromisedPosition { term, index });
wire_struct!(RunId { number in bounded, process });
wire_struct!(PeerRecord { directory, run, promise });
wire_enum!(Usability { 0 Usable, 1 RolledBack, 2 Excluded(why), 3 Suspended(why) });
wire_struct!(Runs { directory, is_restored, usability, runs });

impl Runs {
    /// Adds the present run, and forgets the oldest runs beyond the limit.
    pub(crate) fn begin(&mut self, process: u64) {
        let number = self.runs.last().map_or(1, |(last, _)| last.number + 1);
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX - 1));
        self.runs.push((RunId { number, process }, None));
    }

    /// The present run. `begin` must have been called.
    pub(crate) fn current(&self) -> RunId {
        self.runs.last().expect("a run has begun").0
    }

    /// Whether this run has created the directory.
    pub(crate) fn is_first(&self) -> bool {
        self.directory != 0 && self.current().number == 1
    }

    /// Records what the earlier runs have left on the disk; returns whether that is new.
    pub(crate) fn close_earlier(&mut self, found: PromisedPosition) -> bool {
        let mut has_changed = false;
        for (_, end) in self.runs.iter_mut().rev().skip(1) {
            if end.is_none() {
                *end = Some(found);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Forgets all earlier runs, because a repair covers whatever they have promised. `remembered`
    /// is the run number that a peer remembers, or zero. The present run gets a number far above
    /// it, so that `lacks` no longer counts the lost runs.
    pub(crate) fn forget_earlier(&mut self, remembered: u64) {
        let current = self.current();
        self.runs = vec![(
            RunId { number: current.number.max(remembered) + RUNS_SKIPPED, ..current },
            None,
        )];
    }

    /// Whether this directory is certainly not `directory`, with which a peer has known the member.
    pub(crate) fn replaces(&self, directory: u64) -> bool {
        self.directory != 0 && self.directory != directory
    }

    /// Whether the peer has seen more than the directory holds.
    pub(crate) fn lacks(&self, seen: &PeerRecord) -> bool {
        match self.runs.iter().rfind(|(run, _)| run.process == seen.run.process) {
            Some((_, end)) => end.is_some_and(|end| end < seen.promise),
            // An unknown run was lost, unless it is older than all runs that are still remembered.
            None => seen.run.number >= self.runs[0].0.number,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promise(index: u64) -> PromisedPosition {
        PromisedPosition { term: 1, index: Index(index) }
    }

    fn restarted(runs: &Runs, process: u64, found: u64) -> Runs {
        let mut runs = runs.clone();
        runs.begin(process);
        runs.close_earlier(promise(found));
        runs
    }

    fn seen(runs: &Runs, index: u64) -> PeerRecord {
        PeerRecord { directory: 0, run: runs.current(), promise: promise(index) }
    }

    /// A copy from within a run stays recognizable after it has run again and written more than it
    /// lost.
    #[test]
    fn a_run_that_ends_early_is_a_rollback() {
        let first = restarted(&Runs::default(), 11, 0);
        let later = restarted(&restarted(&first, 12, 20), 13, 500);
        assert_eq!([20, 21].map(|index| later.lacks(&seen(&first, index))), [false, true]);
    }

    /// An unknown run is a rollback until the repair, and a copy from after the repair is
    /// recognized again.
    #[test]
    fn an_unknown_run_is_a_rollback() {
        let copy = restarted(&Runs::default(), 11, 0);
        let (lost, mut back) = (seen(&restarted(&copy, 12, 5), 5), restarted(&copy, 13, 5));
        assert!(back.lacks(&lost));
        back.forget_earlier(lost.run.number);
        assert!(!back.lacks(&lost));
        assert!(restarted(&back, 15, 9).lacks(&seen(&restarted(&back, 14, 9), 9)));
    }
}
