//! `synod simulate backup`: the continuous backup against a simulated bucket.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, Subcommand, value_parser};
#[cfg(feature = "mutants")]
use synod_backup_sim::Mutant;
use synod_backup_sim::cost::{self, Cost, Load};

/// Writes of `synod simulate backup cost`, whose bucket is in memory.
const WRITES_MAX: u64 = 100_000_000;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct Options {
    #[command(subcommand)]
    action: Option<Action>,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of seeds
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..))]
    seeds: u64,
    /// Run only the first seed, and print its faults and objects
    #[arg(long, conflicts_with = "seeds")]
    trace: bool,
}

#[derive(Subcommand)]
enum Action {
    /// Count the requests of a healthy backup, and of a restore from it
    Cost(CostOptions),
    /// Remove one rule at a time, and find a seed that detects it; exits with 1 if none does
    #[cfg(feature = "mutants")]
    Mutants {
        /// Seeds to try for each mutant
        #[arg(long, default_value_t = 3000)]
        seeds: u64,
    },
}

#[derive(Args)]
struct CostOptions {
    /// Writes a second
    #[arg(long, default_value_t = 1)]
    rate: u64,
    /// Simulated minutes
    #[arg(long, default_value_t = 1440, value_parser = value_parser!(u64).range(1..=43_200))]
    minutes: u64,
    /// The members' --backup-interval, in milliseconds
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u64).range(100..=3_600_000))]
    interval_ms: u64,
    /// Write the backup to this directory, for `synod backup restore`
    #[arg(long, value_name = "DIRECTORY")]
    into: Option<PathBuf>,
}

pub(super) fn run(options: &Options) -> Result<ExitCode> {
    let has_passed = match &options.action {
        Some(Action::Cost(options)) => {
            report_cost(options)?;
            true
        }
        #[cfg(feature = "mutants")]
        Some(Action::Mutants { seeds }) => {
            let mut are_all_found = true;
            for mutant in Mutant::ALL.iter() {
                are_all_found &= find(*mutant, *seeds);
            }
            are_all_found
        }
        None if options.trace => {
            let outcome = synod_backup_sim::run(options.seed);
            println!(
                "{}\n{}",
                outcome.trace.join("\n"),
                outcome.violation.as_deref().unwrap_or("no violation")
            );
            outcome.violation.is_none()
        }
        None => sweep(options.seed..options.seed.saturating_add(options.seeds)),
    };
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the seeds, and prints their violations and counts. Returns whether all have passed.
fn sweep(seeds: Range<u64>) -> bool {
    let mut counts = BTreeMap::<String, u64>::new();
    let mut violations = 0;
    let total = seeds.end - seeds.start;
    for (done, seed) in seeds.enumerate() {
        let outcome = synod_backup_sim::run(seed);
        for (event, count) in outcome.counts {
            *counts.entry(event).or_default() += count;
        }
        if let Some(violation) = outcome.violation {
            violations += 1;
            println!(
                "seed {seed}: {violation}\n  replay: synod simulate backup --seed {seed} --trace"
            );
        }
        synod_chart::progress::step(done + 1, total as usize, "seeds");
    }
    counts.iter().for_each(|(event, count)| println!("{count:>9} {event}"));
    println!("{total} seeds, {violations} with a violation");
    violations == 0
}

/// Searches for a seed that fails with the mutant and passes without it. Returns whether there is
/// one.
#[cfg(feature = "mutants")]
fn find(mutant: Mutant, seeds: u64) -> bool {
    let violation = |mutant, seed| {
        Mutant::activate(mutant);
        synod_backup_sim::run(seed).violation
    };
    println!("{}:{}", mutant.name(), mutant.story());
    for seed in 1..=seeds {
        let Some(with_mutant) = violation(Some(mutant), seed) else { continue };
        let without_mutant = violation(None, seed);
        if without_mutant.is_none() {
            println!("  seed {seed}: {}", with_mutant.lines().next().unwrap_or_default());
            return true;
        }
    }
    println!("  NOT FOUND in {seeds} seeds");
    false
}

fn report_cost(&CostOptions { rate, minutes, interval_ms, ref into }: &CostOptions) -> Result<()> {
    let load = Load { rate, seconds: minutes * 60, interval: Duration::from_millis(interval_ms) };
    anyhow::ensure!(
        rate.saturating_mul(load.seconds) <= WRITES_MAX,
        "more than {WRITES_MAX} writes: lower --rate or --minutes"
    );
    let Cost { upload, restore, restore_time, objects } =
        cost::measure(load, &std::env::temp_dir());
    let per_day = |requests: u64| requests * 1440 / minutes;
    let [puts, lists, gets, deletes] =
        [upload.puts, upload.lists, upload.gets, upload.deletes].map(per_day);
    println!(
        "{rate} writes/s for {minutes} minutes, interval {interval_ms} ms: {} objects",
        objects.len()
    );
    let dollars = upload.dollars() * 30.0 * 1440.0 / minutes as f64;
    println!(
        "  a day: {puts} uploads, {lists} listings, {gets} reads, {deletes} deletions; ${dollars:.2} in 30 days on S3"
    );
    println!(
        "  restore: {} listings, {} reads; {restore_time:.1?} at 20 ms a request",
        restore.lists, restore.gets
    );
    let Some(directory) = into else { return Ok(()) };
    objects.into_iter().try_for_each(|(name, bytes)| {
        let path = directory.join(name);
        let written = std::fs::create_dir_all(path.parent().unwrap_or(directory))
            .and_then(|()| std::fs::write(&path, bytes));
        written.with_context(|| format!("cannot write {}", path.display()))
    })
}
