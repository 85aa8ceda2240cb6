//! What textbooks say of consensus, as commands that measure it and fail when it is wrong.
//!
//! The experiments are in `synod-claims`; here they get their flags, their words and their pictures. Each command ends with 0 when its claim
//! held, with 1 when it did not, and with 2 when it could not be run.

mod beside;
mod cap;
mod flags;
mod flp;
mod nines;
mod page;
mod reads;
mod sheet;
mod tickets;

use std::process::ExitCode;

use clap::Subcommand;

use self::flags::Common;
use self::sheet::Sheet;

/// The commands.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// CAP, measured: every protocol and level through a partition, and what gives way
    Cap(cap::Options),
    /// FLP: an endless fair schedule for deterministic protocols, and the ways out of it
    Flp(flp::Options),
    /// Two cinemas sell the same seats: the ways that agree, and the ways that only look like it
    Tickets(tickets::Options),
    /// How long a year's nines are, what a cluster makes of its members', and what is measured
    Nines(nines::Options),
    /// Replicas that agree perfectly, and clients who see the past all the same
    Agreement(reads::Agreement),
    /// How long reads of each level lag behind: the window of eventual consistency
    Window(reads::Window),
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> ExitCode {
    let (name, common, sheet) = match command {
        Command::Cap(options) => ("cap", &options.common, cap::run(options)),
        Command::Flp(options) => ("flp", &options.common, flp::run(options)),
        Command::Tickets(options) => ("tickets", &options.common, tickets::run(options)),
        Command::Nines(options) => ("nines", &options.common, nines::run(options)),
        Command::Agreement(options) => ("agreement", &options.common, reads::agreement(options)),
        Command::Window(options) => ("window", &options.common, reads::window(options)),
    };
    sheet.and_then(|sheet| show(common, &sheet)).unwrap_or_else(|error| {
        eprintln!("synod {name}: {error:#}");
        ExitCode::from(2)
    })
}

fn show(common: &Common, sheet: &Sheet) -> anyhow::Result<ExitCode> {
    if common.json {
        println!("{:#}", sheet.json());
    } else if common.html.is_none() && common.into.is_none() {
        print!("{}", sheet.text());
    }
    for (path, text) in [(&common.html, page::html as fn(&Sheet) -> String), (&common.into, Sheet::markdown)]
    {
        let Some(path) = path else { continue };
        std::fs::write(path, text(sheet)).map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?;
        if !common.json {
            println!("{}", path.display());
        }
    }
    if let Err(why) = &sheet.verdict {
        eprintln!("the claim does not hold: {why}");
    }
    Ok(if sheet.verdict.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
