//! What can be tested, and the parameters of one run of it.

use std::path::PathBuf;
use std::time::Duration;

use crate::args::Nemesis;
use crate::outcome::Outcome;
use crate::schedule::{Aim, FaultKind, Schedule};

/// Something that can be tested.
pub trait Subject: Sync {
    /// Its name in the report and in the store, such as the workload.
    fn name(&self) -> String;

    /// The names of its nodes.
    fn nodes(&self) -> Vec<String>;

    /// The faults of `--nemesis all`.
    fn fault_kinds(&self) -> &[FaultKind];

    /// Why it cannot inject a kind of fault with this aim.
    fn obstacle(&self, kind: FaultKind, aim: &Aim) -> Option<String>;

    /// The faults of a run without `--nemesis`.
    fn default_nemesis(&self) -> Nemesis {
        Nemesis::None
    }

    /// The faults of a seed. `interval` is `--nemesis-interval`.
    fn draw(
        &self,
        seed: u64,
        kinds: &[FaultKind],
        interval: Option<Duration>,
        time_limit: Duration,
    ) -> Schedule;

    /// The names of the environment variables that shape its runs. A replay must set them again.
    fn variables(&self) -> Vec<String> {
        Vec::new()
    }

    /// How many runs share the machine by default.
    fn jobs(&self, cores: usize) -> usize;

    /// Executes one run. It may be called from several threads at once.
    ///
    /// # Errors
    /// If the test itself cannot run, or is [interrupted](synod_rig::interrupted). A failure of the
    /// subject is a verdict, not an error.
    fn run(&self, trial: &Trial) -> anyhow::Result<Outcome>;
}

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The seed of all random choices.
    pub seed: u64,
    /// The faults.
    pub schedule: Schedule,
    /// How long the load lasts. Shrinking may make it shorter than `--time-limit`.
    pub time_limit: Duration,
    /// An empty directory for the run's history, logs and data. `results.json` and `run.html` are
    /// added afterwards.
    pub directory: PathBuf,
}
