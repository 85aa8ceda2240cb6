//! `synod play`: the playground, a page on loopback in which every protocol runs step by step, and which shows how a
//! simulated run ends.

mod lessons;
mod protocols;
mod run;
mod scripts;
mod server;
mod shown;

use std::process::ExitCode;

use clap::Args;

use crate::simulate::run_args::RunArgs;

/// Open the playground: every protocol step by step in the browser, with lessons
#[derive(Args)]
pub(crate) struct Options {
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
pub(crate) fn run(options: &Options) -> ExitCode {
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
