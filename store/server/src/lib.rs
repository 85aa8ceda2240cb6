//! The commands that run a server, or prepare one. Each has its `Options` and a `run` that returns the exit status.

pub mod contract;
pub mod demo;
mod demo_hints;
pub mod descriptors;
mod discovery;
pub mod keygen;
mod log_file;
mod logging;
mod notify;
pub mod proxy;
pub mod recover;
pub mod scale;
pub mod serve;

use std::process::ExitCode;

/// The exit status of a command; prints its error to standard error.
fn exit_status(command: &str, outcome: anyhow::Result<()>) -> ExitCode {
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    eprintln!("synod {command}: {error:#}");
    ExitCode::FAILURE
}
