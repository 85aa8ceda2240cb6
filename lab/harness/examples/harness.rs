//! `synod test` as a program of its own, which builds faster than the whole binary.

use clap::Parser;

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: synod_harness::Args,
}

fn main() -> std::process::ExitCode {
    synod_harness::run(&Cli::parse().args)
}
