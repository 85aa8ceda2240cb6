//! The beginning of a run, for every host: whether the data directory may be used, and the run's
//! numbers.

use std::collections::BTreeMap;
use std::io;

use synod_core::repair::Condition;
use synod_core::{NodeId, Rng, mutant};
use synod_wal::Disk;

use crate::failure::Exclusion;
use crate::forced::ForcedRecovery;
use crate::mutants::Mutant;
use crate::run_files::{RunWrite, read_peer_records, read_runs};
use crate::runs::{PeerRecord, Runs, Usability};

/// The command numbers that are reserved for one run: more than a member ever proposes in it.
const RUN_COMMANDS: u64 = 1 << 40;

/// What the host knows of the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// No member has run on the directory.
    New,
    /// A restore has created the directory, and no member has run on it.
    Restored,
    /// The member has run on the directory before.
    Used,
    /// The operator forces the member to continue alone, whatever its peers have said.
    Forced,
}

/// Why a run does not begin.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// An earlier run has found that the directory must not be used.
    #[error("{0}")]
    Excluded(Exclusion),
    /// The run cannot be recorded.
    #[error("cannot write {path}: {source}")]
    Io {
        /// The file.
        path: String,
        /// The system's error.
        source: io::Error,
    },
}

/// A run that is recorded in its data directory, with what the member remembers of its peers.
#[derive(Clone, Debug)]
pub struct StartedRun {
    pub(crate) runs: Runs,
    pub(crate) remembered: BTreeMap<NodeId, PeerRecord>,
    /// The members that a forced recovery has dropped.
    pub(crate) dropped: Vec<NodeId>,
}

impl StartedRun {
    /// Records a new run on a disk whose log is in this condition. `entropy` must be random.
    ///
    /// # Errors
    /// If the directory must not be used, or cannot be written.
    pub fn begin<R>(
        disk: &dyn Disk,
        state: DirectoryState,
        log: &Condition<R>,
        entropy: u64,
    ) -> Result<StartedRun, RunError> {
        let mut rng = Rng::new(entropy);
        let mut runs = Runs::default();
        let mut remembered = BTreeMap::new();
        match state {
            DirectoryState::New | DirectoryState::Restored => {
                // Zero means that a directory has no ID.
                runs.directory = rng.next_u64().max(1);
            }
            DirectoryState::Used | DirectoryState::Forced => {
                runs = read_runs(disk);
                remembered = read_peer_records(disk);
            }
        }
        // The operator's decision overrides whatever has stopped an earlier run. A forced start
        // counts as a restore: its cluster of one is intended, and no founder that lost its disk.
        if matches!(state, DirectoryState::Restored | DirectoryState::Forced) {
            runs.is_restored = true;
            runs.usability = Usability::Usable;
        }
        if let Usability::Excluded(why) = runs.usability {
            return Err(RunError::Excluded(why));
        }
        runs.begin(rng.next_u64());
        // A log that has lost its end gets the same repair as an older copy, and needs no second
        // repair when a peer remembers more.
        let has_lost_its_end = matches!(log, Condition::Damaged(salvage) if !salvage.is_complete);
        if has_lost_its_end || state == DirectoryState::Forced {
            runs.forget_earlier(0);
            if runs.usability == Usability::RolledBack {
                runs.usability = Usability::Usable;
            }
        } else if runs.usability == Usability::RolledBack {
            // This run begins with a repair. Afterwards the peers must not find the same rollback
            // again.
            runs.forget_earlier(0);
        }
        let written = RunWrite::of_runs(&runs).apply(disk);
        written.map_err(|source| RunError::Io { path: disk.path("runs"), source })?;
        Ok(StartedRun { runs, remembered, dropped: ForcedRecovery::read(disk).dropped })
    }

    /// Records that this run continues without the members `dropped`. The log must say so already,
    /// because after this call the next start no longer forces.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn record_forced(&mut self, disk: &dyn Disk, dropped: Vec<NodeId>) -> io::Result<()> {
        self.dropped.clone_from(&dropped);
        ForcedRecovery { is_requested: true, dropped }.write(disk)
    }
}

/// Returns the value above which a new run numbers its commands. `last` is the value of the last
/// run that the data directory knows.
///
/// The value follows the clock, with 2^20 numbers for each millisecond, because the directory may
/// be an older copy: a number that is used twice would get the reply of the earlier command. Where
/// the clock is behind, `entropy` keeps the runs of two copies apart.
#[must_use]
pub fn first_command_number(last: u64, unix_millis: u64, entropy: u64) -> u64 {
    let by_clock = unix_millis << 20;
    mutant!(ReusesCommandNumbers => return by_clock.max(last + RUN_COMMANDS));
    if by_clock > last { by_clock } else { last + RUN_COMMANDS + entropy % RUN_COMMANDS }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two runs from one copy of a directory get different numbers, also if the clock has gone
    /// back.
    #[test]
    fn a_copy_gets_other_numbers() {
        let last = first_command_number(0, 5000, 0);
        assert!(
            first_command_number(last, 6000, 0) + 1_000_000 < first_command_number(last, 6001, 0)
        );
        let behind = [1 << 30, 1 << 31].map(|entropy| first_command_number(last, 10, entropy));
        assert!(behind[0] > last + RUN_COMMANDS && behind[0] != behind[1]);
    }
}
