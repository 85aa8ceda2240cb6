//! The results of a simulation.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

pub(super) const SEED_VARIABLE: &str = "SYNOD_SIM_SEED";

/// The totals of a simulation that passed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The number of seeds.
    pub seeds: u64,
    /// The simulated time.
    pub simulated: Duration,
    /// The number of committed commands.
    pub commands: u64,
    /// The number of injected faults.
    pub faults: u64,
    /// The number of saved snapshots.
    pub snapshots: u64,
    /// The number of backups that were restored and compared.
    pub backups: u64,
    /// The number of runs that began with existing data.
    pub imports: u64,
    /// How often back pressure has held a command back.
    pub holds: u64,
    /// The number of peers' snapshots whose installation was delayed.
    pub slow_installs: u64,
    /// The number of delayed installations that were made to fail.
    pub failed_installs: u64,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { seeds, simulated, commands, faults, snapshots, .. } = self;
        let seconds = simulated.as_secs();
        write!(
            f,
            "{seeds} seeds passed: {seconds} s simulated, {commands} commands, {faults} faults, {snapshots} snapshots"
        )
    }
}

/// What went wrong in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureKind {
    /// The same commands gave different states or replies.
    Divergence,
    /// Restoring a snapshot failed, or did not give the state from which it was taken.
    SnapshotLosesState,
    /// The state machine, the test's own code or the protocol panicked.
    Panic,
    /// An invariant does not hold.
    Invariant,
    /// A reply differs from the model's, or a read is stale.
    NotLinearizable,
    /// The protocol violated another property, such as agreement, durability or termination.
    Protocol,
    /// After a crash, a state machine's files do not open, or do not match the position that they
    /// report.
    NotCrashSafe,
    /// One version cannot read what the other has written.
    Upgrade,
    /// The state machine returned an error, which stops its node.
    Stopped,
}

impl FailureKind {
    /// The name of the property that this kind of failure violates, as the simulator reports it.
    pub(super) fn name(self) -> &'static str {
        match self {
            FailureKind::Divergence => "determinism",
            FailureKind::SnapshotLosesState => "snapshot completeness",
            FailureKind::Panic => "no panic",
            FailureKind::Invariant => "the invariant",
            FailureKind::NotLinearizable => "linearizability",
            FailureKind::Protocol => "the protocol's contract",
            FailureKind::NotCrashSafe => "crash safety",
            FailureKind::Upgrade => "compatibility",
            FailureKind::Stopped => "no error",
        }
    }

    /// The inverse of `name`. All other properties of the simulator concern the protocol.
    pub(super) fn of(property: &str) -> FailureKind {
        use FailureKind::{
            Divergence, Invariant, NotCrashSafe, NotLinearizable, Panic, Protocol,
            SnapshotLosesState, Stopped, Upgrade,
        };
        let kinds = [
            Divergence,
            SnapshotLosesState,
            Panic,
            Invariant,
            NotLinearizable,
            NotCrashSafe,
            Upgrade,
            Stopped,
        ];
        kinds.into_iter().find(|kind| kind.name() == property).unwrap_or(Protocol)
    }

    fn advice(self) -> Option<&'static str> {
        match self {
            FailureKind::Divergence => Some(
                "`apply` must not depend on the clock, on random numbers, or on the order of a hash map",
            ),
            FailureKind::SnapshotLosesState => {
                Some("`snapshot` must include every field, and `restore` must replace every field")
            }
            FailureKind::NotCrashSafe => Some(
                "store the position in the same transaction as the data, and replace files by renaming",
            ),
            FailureKind::Upgrade => Some(
                "give new fields a default, and commands that the older version cannot read a feature level",
            ),
            _ => None,
        }
    }
}

impl fmt::Display for FailureKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FailureKind::Divergence => "replicas diverge",
            FailureKind::SnapshotLosesState => "a snapshot loses state",
            FailureKind::Panic => "panic",
            FailureKind::Invariant => "an invariant is broken",
            FailureKind::NotLinearizable => "an answer is not linearizable",
            FailureKind::Protocol => "the protocol is incorrect",
            FailureKind::NotCrashSafe => "a crash corrupts the files",
            FailureKind::Upgrade => "two versions are incompatible",
            FailureKind::Stopped => "the state machine fails",
        })
    }
}

/// A failed run. `Display` and `Debug` print the whole report.
#[derive(Clone)]
#[non_exhaustive]
pub struct Failure {
    /// What went wrong.
    pub kind: FailureKind,
    /// The evidence.
    pub message: String,
    /// The protocol's name.
    pub protocol: &'static str,
    /// The seed.
    pub seed: u64,
    /// The smallest run that fails: a line for the cluster, one for each enabled kind of fault, and
    /// one for each of the last faults before the failure.
    pub schedule: Vec<String>,
    /// The HTML page of that run, if it could be written.
    pub page: Option<PathBuf>,
    /// Whether each repetition of that run failed in the same way at the same simulated time.
    pub is_reproducible: bool,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { kind, message, protocol, seed, .. } = self;
        writeln!(f, "simulation failed: {kind} ({protocol}, seed {seed})\n\n{message}\n")?;
        if let Some(advice) = kind.advice() {
            writeln!(f, "hint: {advice}")?;
        }
        writeln!(f, "schedule: {}", self.schedule.join("\n  "))?;
        if let Some(page) = &self.page {
            writeln!(f, "page: {}", page.display())?;
        }
        write!(f, "rerun: set {SEED_VARIABLE}={seed}, or call .seed({seed})")?;
        if !self.is_reproducible {
            write!(
                f,
                "\nnote: the failure depends on more than the seed, so a rerun may differ or pass"
            )?;
        }
        Ok(())
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}
