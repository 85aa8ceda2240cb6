//! `synod play`: the playground, a page on loopback in which every protocol runs step by step, and which shows how a
//! simulated run ends.
//!
//! The state of a game is its [script](synod_sim::script). Every click appends a command, going back is a shorter
//! script, and sharing it is sharing the text; so there is nothing else to keep, and each picture can be computed
//! again. `frames` computes them, `picture` is what they show of a replica's log, and `whys` explains what happened.
//! `film` shows the end of a simulated run in the same pictures.

mod film;
mod frames;
mod lessons;
mod picture;
mod protocols;
mod run;
mod scripts;
mod server;
mod shown;
mod whys;

use std::process::ExitCode;

use clap::Args;
use synod_simulate::RunArgs;

/// Open the playground: every protocol step by step in the browser, with lessons
#[derive(Args)]
pub struct Options {
    /// The port on 127.0.0.1; 0 takes a free one
    #[arg(long, default_value_t = 2400)]
    port: u16,

    #[command(
        flatten,
        next_help_heading = "Simulated run: with any of these the page opens shortly before its end"
    )]
    run: Option<RunArgs>,
}

/// Runs the command.
#[must_use]
pub fn run(options: &Options) -> ExitCode {
    match serve(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("synod play: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn serve(options: &Options) -> anyhow::Result<()> {
    let Some(run) = &options.run else { return server::serve(options.port, None) };
    if run.lists_faults() {
        return Ok(());
    }
    server::serve(options.port, Some(run::film(run)?))
}
