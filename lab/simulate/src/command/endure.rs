//! `synod simulate endure`: runs one cluster for a long simulated time; see `synod_sim::endurance`.

use std::io::{IsTerminal, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::Args;
use synod_sim::endurance::LongRun;

use super::into;
use synod_store_sim::protocols;

/// Duration and fault rate
#[derive(Args)]
pub(crate) struct Options {
    /// The protocol
    #[arg(long, default_value = "raft")]
    protocol: String,

    /// Simulated days
    #[arg(long, default_value_t = 365)]
    days: u64,

    /// The seed
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Mean interval of each kind of fault, in hours; disk damage is ten times as rare
    #[arg(long, default_value_t = 6)]
    hours: u64,

    /// File for the summary; `-` for standard output
    #[arg(long, default_value = "-")]
    into: PathBuf,
}

pub(super) fn run(options: &Options) -> anyhow::Result<ExitCode> {
    let simulator = protocols::find(&options.protocol)?;
    anyhow::ensure!(
        (1..=3650).contains(&options.days),
        "--days {}: 1 to 3650 are possible",
        options.days
    );
    anyhow::ensure!(
        (1..=1000).contains(&options.hours),
        "--hours {}: 1 to 1000 are possible",
        options.hours
    );
    let life = LongRun { days: options.days, seed: options.seed, hours: options.hours };
    let began = Instant::now();
    let shows = std::io::stderr().is_terminal();
    let lived = simulator.endure(&life, &mut |day, decided| {
        if shows || day % 10 == 0 {
            let speed = day as f64 * 86_400.0 / began.elapsed().as_secs_f64();
            let end = if shows { '\r' } else { '\n' };
            eprint!(
                "day {day} of {}, {decided} committed, {speed:.0} times real time {end}",
                options.days
            );
            let _ = std::io::stderr().flush();
        }
    })?;
    eprintln!("{:.0} minutes", began.elapsed().as_secs_f64() / 60.0);
    into::write(&options.into, &lived.summary)?;
    Ok(if lived.outcome.violation.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
