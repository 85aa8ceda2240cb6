//! `synod experiment`: the commands that each test one claim of the textbooks.

use std::process::ExitCode;

use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum Experiment {
    #[command(flatten)]
    Claim(synod_claims::Command),
    Generals(synod_simulate::GeneralsOptions),
}

pub(crate) fn run(experiment: &Experiment) -> ExitCode {
    match experiment {
        Experiment::Claim(command) => synod_claims::run(command),
        Experiment::Generals(options) => synod_simulate::run_generals(options),
    }
}
