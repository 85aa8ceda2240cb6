//! `synod demo`: a cluster of real members in one process, which a user can break and then check.
//!
//! The members are those of `synod serve`, with their own threads, sockets and files. The demo adds
//! three things around them: a relay in front of each peer port, a hook in each client port, and
//! ways for the user to control both.
//!
//! | file | what |
//! |---|---|
//! | `options`, `ports` | the command line, and the choice of ports |
//! | `cluster` | starts, stops and observes the members |
//! | `faults` | which faults are in force, and what follows from them |
//! | `relay` | cuts and delays the traffic between members |
//! | `witness`, `pair` | with `--witness`: the witness behind its faults, and its part in the actions |
//! | `hook`, `lies` | sees the calls of clients, and forges answers |
//! | `history`, `export`, `repeats` | records the calls, and prepares them for the checker |
//! | `actions`, `report` | what `synod demo cut` and the others do and say |
//! | `catch_up`, `erase` | waits until the members have all writes; deletes their data |
//! | `messages`, `remote`, `control`, `dashboard` | how an action gets from another terminal, or from a browser, to the demo |
//! | `holdings`, `chains`, `visitor` | the members' data and blocks on the dashboard, and the reads and writes of its user |
//! | `greeting`, `experiment` | what the demo prints when it is ready, and the dashboard's hint |

#![expect(
    clippy::disallowed_methods,
    reason = "the demo prepares its directory before its members start, and relays on loopback"
)]

mod actions;
mod catch_up;
mod chains;
mod cluster;
mod control;
mod dashboard;
mod erase;
mod experiment;
mod export;
mod faults;
mod greeting;
mod history;
mod holdings;
mod hook;
mod lies;
mod messages;
mod options;
mod pair;
mod ports;
mod relay;
mod remote;
mod repeats;
mod report;
mod visitor;
mod witness;

use std::fs;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use synod_ctl::target::Target;
use synod_member::config::{LogFormat, LogOutput};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::LocalSet;

use self::actions::Demo;
use self::cluster::Cluster;
use self::experiment::Experiment;
use self::greeting::Greeting;
use self::messages::Action;
pub use self::options::Options;
use self::ports::Ports;
pub use self::report::{Checker, Verdict};
use crate::logging;

/// The time from the greeting until `--lose` stops a member.
const LOST_AFTER: Duration = Duration::from_secs(5);

/// The exit status after a signal during shutdown: 128 + SIGINT, as shells report it.
const EXIT_INTERRUPTED: i32 = 130;

/// Runs a demo until a signal ends it, or sends an action to a running one.
///
/// This crate does not depend on the consistency checker, so the caller supplies it if this build
/// has one.
pub fn run(target: &Target, options: &Options, checker: Option<Checker>) -> ExitCode {
    crate::exit_status("demo", try_run(target, options, checker))
}

fn try_run(target: &Target, options: &Options, checker: Option<Checker>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = match options.action()? {
        Some(action) => runtime.block_on(remote::send(target, action)),
        None => LocalSet::new().block_on(&runtime, serve(options, checker)),
    };
    // A check may still be running, and nobody waits for its result.
    runtime.shutdown_background();
    outcome
}

/// Starts a demo, and runs it until a signal arrives or a member fails.
async fn serve(options: &Options, checker: Option<Checker>) -> Result<()> {
    logging::start(options.log_level()?, LogFormat::Console, LogOutput::Stderr)?;
    let mut signals = StopSignals::new()?;
    let protocol = options.protocol()?;
    let count = options.member_count(protocol)?;
    let directory = options.directory(protocol);
    fs::create_dir_all(&directory)
        .with_context(|| format!("cannot create the directory {}", directory.display()))?;
    if options.fresh {
        erase::cluster(&directory)?;
    }
    let ports = Ports::choose(&directory, count, options.any_ports)?;
    let cluster = Cluster::new(options, protocol, &directory, ports)?;
    let experiment = Experiment::of(&cluster, options);
    let demo = Arc::new(Demo::new(cluster, experiment, checker));
    relay::start(&demo.cluster.ports, &demo.cluster.faults).await?;
    control::start(&demo)?;
    dashboard::start(&demo).await?;

    let outcome = tokio::select! {
        Err(error) = open(&demo, options) => Err(error),
        // An incomplete cluster would be confusing, so the demo ends if a member fails.
        error = demo.cluster.failure() => Err(anyhow!("{error}\nTo start the demo with a new cluster, delete {}", directory.display())),
        () = signals.received() => Ok(()),
    };
    tokio::select! {
        () = demo.cluster.stop_all() => {}
        () = signals.received() => std::process::exit(EXIT_INTERRUPTED),
    }
    outcome?;
    println!("\nThe demo has stopped. Its data is kept for the next start.");
    Ok(())
}

/// Starts the members, and greets the user once they serve.
async fn open(demo: &Demo, options: &Options) -> Result<()> {
    let starting = demo.hold_actions().await;
    demo.start_cluster().await?;
    drop(starting);
    if let Some(warning) = crate::BUILD_WARNING {
        println!("Note: {warning}.\n");
    }
    println!("{}", Greeting::new(demo).await);
    if options.lose {
        tokio::time::sleep(LOST_AFTER).await;
        let last = faults::name(demo.cluster.ports.clients.len() - 1);
        demo.perform(Action::Stop { members: vec![last] }).await?;
    }
    Ok(())
}

/// SIGINT, which Ctrl-C sends, and SIGTERM.
struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    fn new() -> Result<StopSignals> {
        Ok(StopSignals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    async fn received(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
