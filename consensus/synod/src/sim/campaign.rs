//! Runs the seeds of a simulation. The first run that fails is *shrunk* to a smaller run that fails
//! in the same way, and recorded.

#![expect(clippy::disallowed_methods, reason = "the simulator serves no clients")]

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use synod_node::machine_mutants;
use synod_sim::any_family::AnyFamily;
use synod_sim::faults::{FaultKind, FaultSet};
use synod_sim::oracle::Violation;
use synod_sim::swarm::{self, RunOptions};
use synod_sim::trace::{Filter, Recorder, TraceEvent, TraceKind};
use synod_sim::world::Outcome;
use synod_sim::{diagram, seed, shrink};

use super::panics;
use super::report::{Failure, FailureKind, SEED_VARIABLE, Summary};
use super::setup::Setup;
use super::subject::MachineSubject;
use crate::state::mutants::Mutant;

/// The time after which a failure is not shrunk any further.
const SHRINK_TIME_MAX: Duration = Duration::from_secs(10);

/// How often a failed run is repeated, to learn whether the seed alone reproduces it.
const REPETITIONS: usize = 3;

/// The faults that a report lists: the last ones.
const FAULTS_MAX: usize = 20;

const VALID: &str = "the run's options suit the protocol";

/// The settings of a `Simulation`, with the state machine's type erased.
pub struct Campaign {
    pub(super) setup: Setup,
    pub(super) seeds: RangeInclusive<u64>,
    pub(super) duration: Duration,
}

/// Runs all seeds, with these options of the protocol. With a `focus`, each seed has a second run with
/// only those kinds of faults.
pub(super) fn run(
    family: &'static dyn AnyFamily,
    campaign: &Campaign,
    options: &[(&str, &str)],
    focus: &[FaultKind],
) -> Result<Summary, Failure> {
    let options = RunOptions {
        safety: campaign.duration,
        options: options
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
        ..RunOptions::default()
    };
    let mut summary = Summary::default();
    for seed in seeds(campaign) {
        let (setup, faults) = campaign.setup.for_seed(seed);
        // Few seeds draw a single founder, and only such a founder imports data.
        let starts_alone = seed % 5 == 2 && setup.can_import() && family.nodes().contains(&1);
        let options = RunOptions { faults, nodes: starts_alone.then_some(1), ..options.clone() };
        let outcome = run_seed(family, &setup, seed, &options, Recorder::default());
        if let Some(violation) = outcome.violation {
            return Err(investigate(family, &setup, seed, &options, violation));
        }
        summary.seeds += 1;
        summary.simulated += outcome.simulated;
        summary.commands += setup.commands.get() as u64;
        summary.faults += outcome.counts.faults.values().sum::<u64>();
        summary.snapshots += outcome.counts.saved;
        summary.backups += setup.counts.backups.get();
        summary.imports += setup.counts.imports.get();
        summary.holds += setup.counts.holds.get();
        summary.slow_installs += setup.counts.slow_installs.get();
        summary.failed_installs += setup.counts.failed_installs.get();
        if focus.is_empty() {
            continue;
        }
        let faults = focus.iter().copied().fold(FaultSet::NONE, FaultSet::with);
        let options = RunOptions { faults, ..options };
        let outcome = run_seed(family, &setup, seed, &options, Recorder::default());
        if let Some(violation) = outcome.violation {
            return Err(investigate(family, &setup, seed, &options, violation));
        }
    }
    Ok(summary)
}

/// The seeds to run: the one in the environment variable, if that is set, or else the campaign's.
fn seeds(campaign: &Campaign) -> RangeInclusive<u64> {
    let Some(text) = env::var_os(SEED_VARIABLE) else {
        assert!(!campaign.seeds.is_empty(), "the range of seeds is empty");
        return campaign.seeds.clone();
    };
    let seed = text.to_str().and_then(|text| text.parse().ok());
    let seed = seed.unwrap_or_else(|| panic!("{SEED_VARIABLE} must be a number, not {text:?}"));
    seed..=seed
}

/// Runs one seed. If the run panics, the violation says where.
fn run_seed(
    family: &'static dyn AnyFamily,
    setup: &Setup,
    seed: u64,
    options: &RunOptions,
    recorder: Recorder,
) -> Outcome<MachineSubject> {
    let (outcome, location) =
        panics::capture(|| seed::run::<MachineSubject>(family, setup, seed, options, recorder));
    let mut outcome = outcome.expect(VALID);
    if let (Some(violation), Some(location)) = (&mut outcome.violation, location)
        && FailureKind::of(violation.property) == FailureKind::Panic
    {
        violation.what = format!("panicked at {location}: {}", violation.what);
    }
    outcome
}

/// Shrinks a failed run, and records it.
fn investigate(
    family: &'static dyn AnyFamily,
    setup: &Setup,
    seed: u64,
    options: &RunOptions,
    found: Violation,
) -> Failure {
    let start = Instant::now();
    let has_mutant = Mutant::ALL.iter().any(|mutant| mutant.is_on())
        || machine_mutants::Mutant::ALL.iter().any(|mutant| mutant.is_on());
    let has_time = || start.elapsed() < SHRINK_TIME_MAX && !has_mutant;
    let (shrunk, _) = panics::capture(|| {
        shrink::shrink::<MachineSubject>(family, setup, seed, options, &found, has_time)
    });
    let smallest = shrunk.expect(VALID).wishes;
    let record = |options| run_seed(family, setup, seed, options, Recorder::recording());
    let failed_at = |outcome: &Outcome<_>| {
        let violation = outcome.violation.as_ref()?;
        (violation.property == found.property).then_some(violation.at)
    };
    // The application may not be deterministic, so check whether the failure repeats.
    let repetitions: Vec<_> = (0..REPETITIONS).map(|_| record(&smallest)).collect();
    let first = failed_at(&repetitions[0]);
    let is_reproducible =
        first.is_some() && repetitions.iter().all(|outcome| failed_at(outcome) == first);
    let (options, violation, events) =
        match repetitions.into_iter().find(|outcome| failed_at(outcome).is_some()) {
            Some(Outcome { violation: Some(violation), happenings, .. }) => {
                (&smallest, violation, happenings)
            }
            // The failure depends on more than the seed. Up to the failure, the original run still
            // has the same faults.
            _ => {
                let mut events = record(options).happenings;
                events.retain(|event| {
                    event.at <= found.at && !matches!(event.what, TraceKind::Violated(_))
                });
                (options, found, events)
            }
        };
    let plan = swarm::draw::<MachineSubject>(family, seed, options).expect(VALID);
    let cluster = format!(
        "nodes: {}; kinds of faults: {}; fails at {:?}",
        plan.nodes, plan.faults, violation.at
    );
    let kind = FailureKind::of(violation.property);
    let mut message = match kind {
        FailureKind::Protocol => format!("{} is violated: {}", violation.property, violation.what),
        _ => violation.what.clone(),
    };
    let page = write_page(family, seed, &violation, &events);
    if let Err(error) = &page {
        message += &format!("\n(cannot write the run's page: {error})");
    }
    let kinds = plan.faults.kinds().map(|kind| format!("{}: {}", kind.name(), kind.story()));
    let schedule = [cluster].into_iter().chain(kinds).chain(faults(&events)).collect();
    Failure {
        kind,
        message,
        protocol: family.name(),
        seed,
        schedule,
        page: page.ok(),
        is_reproducible,
    }
}

/// One line for each of the last faults and repairs of a run.
fn faults(events: &[TraceEvent]) -> Vec<String> {
    let is_fault = |event: &&TraceEvent| {
        matches!(
            event.what,
            TraceKind::Injected { .. } | TraceKind::Fault(_) | TraceKind::Mended { .. }
        )
    };
    let line = |event: &TraceEvent| {
        let node = event.node.map(|node| format!("{node:?} ")).unwrap_or_default();
        format!("{:?} {node}{}", event.at, event.what.text())
    };
    let mut lines: Vec<String> = events.iter().filter(is_fault).map(line).collect();
    if lines.len() > FAULTS_MAX {
        let earlier = lines.len() - FAULTS_MAX;
        lines.splice(..earlier, [format!("({earlier} earlier ones are on the page)")]);
    }
    lines
}

/// Writes the diagram of a failed run as an HTML page, and returns its path.
fn write_page(
    family: &'static dyn AnyFamily,
    seed: u64,
    violation: &Violation,
    events: &[TraceEvent],
) -> io::Result<PathBuf> {
    // Cargo's test runner names each thread after its test.
    let test =
        thread::current().name().filter(|name| *name != "main").unwrap_or_default().to_owned();
    let command = format!("{SEED_VARIABLE}={seed} cargo test {test}");
    let run = diagram::RecordedRun {
        protocol: family.name(),
        command: command.trim_end(),
        term: family.term_names(),
        violation: Some(violation),
        happenings: events,
    };
    let directory = page_directory();
    fs::create_dir_all(&directory)?;
    let name = format!("{}-{seed}-{test}", family.name())
        .replace(|letter: char| !letter.is_alphanumeric(), "-");
    let path = directory.join(format!("{}.html", name.trim_end_matches('-')));
    fs::write(&path, diagram::page(&run, &Filter::default()))?;
    Ok(path)
}

/// A directory in cargo's target directory, if this program runs from there; otherwise a temporary
/// one.
fn page_directory() -> PathBuf {
    let program = env::current_exe().unwrap_or_default();
    match program.ancestors().find(|directory| directory.join("CACHEDIR.TAG").is_file()) {
        Some(target) => target.join("synod-sim"),
        None => env::temp_dir().join(format!("synod-sim-{}", std::process::id())),
    }
}
