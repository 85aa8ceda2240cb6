//! `synod test-client`: runs a program that uses etcd under faults, and judges it by its messages.
//!
//! ```text
//! program ──► relay ──► members (`synod serve`)
//!               │ ▲        ▲
//!        events │ └ faults ┘
//!               ▼
//!           recorder ──► rules ──► report
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `args`, `scenario` | the flags, and the names of the scenarios |
//! | `event`, `keys` | what a message means, in either protocol |
//! | `rules` | the verdict, as a pure function of the events |
//! | `relay` | the port that the program calls: it decodes, delays and drops messages |
//! | `recorder` | the clock and the message log of a run |
//! | `store`, `program`, `run` | the members, the tested program, and one run of both |
//! | `faults` | the steps of each scenario |
//! | `report` | the result as text, JSON and JUnit |

mod args;
mod event;
mod faults;
mod keys;
mod program;
mod recorder;
mod relay;
mod report;
mod rules;
mod run;
mod scenario;
mod store;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use synod_harness::store::Store as ResultDirectory;
use synod_rig::{Port, Supervisor};

pub use args::Args;

use report::{Outcome, Report};
use rules::Activity;
use run::{Run, Stop};
use scenario::Scenario;

/// How much later than in an earlier run a program may crash for the same reason.
const CRASH_MARGIN: Duration = Duration::from_secs(2);

/// Runs `synod test-client`. It handles Ctrl-C and stops all children of this process, so call it
/// once, from `main`.
pub fn run(args: &Args) -> ExitCode {
    let mut report = Report::new(args);
    let result = run_scenarios(args, &mut report);
    if synod_rig::interrupted() {
        eprintln!("synod test-client: interrupted; the program and the store were stopped");
        return ExitCode::from(130);
    }
    let written = report.write_junit(result.as_ref().err());
    match result.and(written) {
        Ok(()) => ExitCode::from(report.exit_status()),
        Err(error) => {
            eprintln!("synod test-client: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn run_scenarios(args: &Args, report: &mut Report) -> Result<()> {
    args.policy()?;
    let free_port = Port::reserve().context("cannot open a port")?;
    let port = if args.port == 0 { free_port.number() } else { args.port };
    let endpoint = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let results = ResultDirectory::open(&args.store, "test-client")?;
    let directory = results.create_run()?;
    results.link_latest(&directory);

    let without_fault = |name: &str, lifetime| {
        let logs = directory.join(name);
        run_once(args, Scenario::NoFault, &Activity::default(), lifetime, endpoint, &logs)
    };
    let outcome = without_fault(Scenario::NoFault.name(), Duration::ZERO)?;
    let usual = outcome.activity;
    report.add(outcome);
    for scenario in args.fault_scenarios() {
        // Waiting for a trigger that the program never sends would cost the whole timeout.
        let outcome = if scenario.applies_to(&usual) {
            let logs = directory.join(scenario.name());
            run_once(args, scenario, &usual, Duration::ZERO, endpoint, &logs)?
        } else {
            Outcome::without_run(scenario)
        };
        report.add(outcome);
    }
    // A crash after a fault is acceptable. But the first run may have been too short to show that
    // the program crashes anyway.
    if let Some(lifetime) = report.unexplained_crash() {
        let outcome = without_fault("no-fault-longer", lifetime + CRASH_MARGIN)?;
        if outcome.fails_without_fault() {
            report.add(outcome);
        }
    }
    report.finish(&directory)
}

/// Runs the program on a new store, for at least `lifetime`. `usual` is its activity in the run
/// without a fault.
fn run_once(
    args: &Args,
    scenario: Scenario,
    usual: &Activity,
    lifetime: Duration,
    endpoint: SocketAddr,
    directory: &Path,
) -> Result<Outcome> {
    let started = Instant::now();
    // Each run has its own supervisor, so that no daemon of the program reaches the next store.
    let _supervisor = Supervisor::install()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut run = Run::start(args, scenario, endpoint, directory).await?;
        let mut ending = faults::play(&mut run, scenario, usual).await;
        if ending.is_ok() {
            ending = run.pause(lifetime.saturating_sub(run.now())).await;
        }
        let exit = match ending {
            Ok(()) | Err(Stop::NoTrigger) => None,
            Err(Stop::Exited(status)) => Some(status),
            Err(Stop::Error(error)) => return Err(error),
        };
        run.relay.stop();
        let mut recorder = run.relay.recorder();
        recorder.flush()?;
        Ok(Outcome {
            scenario,
            activity: recorder.judge.activity,
            faults: recorder.faults.clone(),
            findings: recorder.assess().findings,
            last_error: recorder.judge.last_error.as_ref().map(ToString::to_string),
            exit,
            lifetime: recorder.now(),
            duration: started.elapsed(),
            directory: Some(directory.to_owned()),
        })
    })
}
