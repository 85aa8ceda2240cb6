//! The commands: flags, tables and charts for each experiment.
//!
//! Exit status: 0 if the claim holds, 1 if it does not, 2 if the experiment could not run.

pub(crate) mod cap;
mod flags;
mod flp;
pub(crate) mod nines;
mod parallel;
mod programs;
mod reads;
pub(crate) mod sheet;
pub(crate) mod slots;
mod spam;
mod tickets;

use std::process::ExitCode;

use clap::Subcommand;
use synod_chart::text::paragraph;

use self::flags::Common;
use self::sheet::Sheet;

/// The commands.
#[derive(Subcommand)]
pub enum Command {
    /// Measure the availability and consistency of each protocol during a partition
    Cap(cap::Options),
    /// Find a schedule in which a deterministic protocol never decides (FLP)
    Flp(flp::Options),
    /// Compare correct and incorrect ways for two cinemas to sell the same seats
    Tickets(tickets::Options),
    /// Estimate a cluster's availability from simulated years or a recorded run
    Nines(nines::Options),
    /// Show that clients can read stale data although all replicas agree
    Agreement(reads::Agreement),
    /// Measure how stale reads are at each consistency level
    Window(reads::Window),
    /// Compare the latency of Multi-Paxos and Raft when messages are reordered or lost
    Slots(slots::Options),
    /// Measure what proof of work for each request costs a spammer and a user
    Spam(spam::Options),
}

/// Runs a command.
pub fn run(command: &Command) -> ExitCode {
    let (name, common, sheet) = match command {
        Command::Cap(options) => ("cap", &options.common, cap::run(options)),
        Command::Flp(options) => ("flp", &options.common, flp::run(options)),
        Command::Tickets(options) => ("tickets", &options.common, tickets::run(options)),
        Command::Nines(options) => ("nines", &options.common, nines::run(options)),
        Command::Agreement(options) => ("agreement", &options.common, reads::agreement(options)),
        Command::Window(options) => ("window", &options.common, reads::window(options)),
        Command::Slots(options) => ("slots", &options.common, slots::run(options)),
        Command::Spam(options) => ("spam", &options.common, spam::run(options)),
    };
    synod_chart::progress::clear();
    sheet.and_then(|sheet| show(common, &sheet)).unwrap_or_else(|error| {
        eprintln!("synod experiment {name}: {error:#}");
        ExitCode::from(2)
    })
}

/// Prints an experiment's result, writes the requested files, and returns the exit status.
fn show(common: &Common, sheet: &Sheet) -> anyhow::Result<ExitCode> {
    if common.json {
        println!("{:#}", sheet.json());
    } else if common.prints_text() {
        print!("{}", sheet.text());
    }
    for (path, kind, text) in [
        (&common.html, synod_output::Kind::Page, Sheet::html as fn(&Sheet) -> String),
        (&common.into, synod_output::Kind::Report, Sheet::markdown),
    ] {
        let Some(path) = path else { continue };
        synod_output::write(path, kind, text(sheet))
            .map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?;
        if !common.json {
            println!("{}", path.display());
        }
    }
    if let Err(why) = &sheet.verdict {
        eprint!("{}", paragraph(&format!("the claim does not hold: {why}")));
    }
    Ok(if sheet.verdict.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
