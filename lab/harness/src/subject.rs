//! The interface between `synod test` and what it tests.
//!
//! A subject knows how to execute one trial. `campaign` decides which trials to run, and reports
//! the results.
//!
//! `--nemesis` names the kinds of faults from which a schedule is drawn.

use std::path::PathBuf;
use std::time::Duration;

use crate::args::Nemesis;
use crate::outcome::Outcome;
use crate::schedule::{Aim, FaultKind, Schedule};

/// A system under test: a program or server (`nodes`), or members of Synod or etcd (`cluster`).
pub trait Subject: Sync {
    /// The name in the report, such as that of the workload. It also names the directory of the
    /// results.
    fn name(&self) -> String;

    /// The names of the nodes, which a schedule can use as targets.
    fn nodes(&self) -> Vec<String>;

    /// The kinds that `--nemesis all` stands for. Other kinds may be available by name.
    fn fault_kinds(&self) -> &[FaultKind];

    /// Why a fault of this kind and aim cannot be injected; `None` if it can. Every fault is
    /// checked with this before the first run.
    fn obstacle(&self, kind: FaultKind, aim: &Aim) -> Option<String>;

    /// The kinds of `--nemesis all` that this system allows.
    fn available_fault_kinds(&self) -> Vec<FaultKind> {
        let kinds = self.fault_kinds().iter().copied();
        kinds.filter(|kind| self.obstacle(*kind, &Aim::Random).is_none()).collect()
    }

    /// The kinds of faults if the user gives no `--nemesis`. By default there are none.
    fn default_nemesis(&self) -> Nemesis {
        Nemesis::None
    }

    /// Draws the schedule of a seed. The same arguments give the same schedule. `interval` is
    /// `--nemesis-interval`, the mean duration of a fault and of the pause after it. If it is
    /// `None`, the subject chooses one. Subjects differ in how long they need to recover, so each
    /// draws its own schedules.
    fn draw(
        &self,
        seed: u64,
        kinds: &[FaultKind],
        interval: Option<Duration>,
        time_limit: Duration,
    ) -> Schedule;

    /// The names of the environment variables that affect a run. The command that is printed to
    /// repeat a failed run sets them again.
    fn variables(&self) -> Vec<String> {
        Vec::new()
    }

    /// The default of `--jobs`: how many runs can share a machine with this number of CPU cores.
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
    /// The seed of the random choices of the clients and the faults.
    pub seed: u64,
    /// The faults to inject. They are usually drawn from the seed, but may also come from
    /// `--schedule` or from shrinking. So a subject must use these, and not draw them again.
    pub schedule: Schedule,
    /// How long clients send requests. Shrinking may make it shorter than `--time-limit`.
    pub time_limit: Duration,
    /// An empty directory for the run's history, logs and data. `results.json` and `run.html` are
    /// added afterwards. Until the run is about to start, the path is empty.
    pub directory: PathBuf,
}
