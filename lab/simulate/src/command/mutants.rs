//! `synod simulate mutants`: finds each mutant of a protocol; see [`crate::hunt`].

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use clap::Args;
use synod_sim::mutants::Mutant;
use synod_store_sim::protocols;

use super::shard;
use crate::hunt::{self, Finding, Hunt};

/// Find every mutant, and write the table
#[derive(Args)]
pub(crate) struct Options {
    /// The protocol; the mutants of log, replica, node and store are listed under Raft
    #[arg(long, default_value = "raft")]
    protocol: String,

    /// Most seeds to run for each mutant
    #[arg(long, default_value_t = hunt::RUNS)]
    seeds: u64,

    /// Duration of the faults in each random run, in simulated seconds; aimed runs have their own
    #[arg(long, default_value_t = hunt::SECONDS)]
    seconds: u64,

    /// File for the table; `-` for standard output
    #[arg(long, default_value = "-")]
    into: PathBuf,

    /// Only the mutant with this name
    #[arg(long)]
    only: Option<String>,

    /// Only the i-th of n parts of the mutants, for several machines
    #[arg(long, value_name = "I/N")]
    shard: Option<String>,

    /// Mutants to run concurrently [default: one per core]
    #[arg(long)]
    threads: Option<usize>,
}

pub(super) fn run(options: &Options) -> anyhow::Result<ExitCode> {
    let simulator = protocols::find(&options.protocol)?;
    let (shard, shards) = shard::parse(options.shard.as_deref())?;
    let chosen: Vec<Mutant> = simulator
        .mutants()
        .into_iter()
        .filter(|mutant| options.only.as_ref().is_none_or(|name| name == mutant.name))
        .enumerate()
        .filter(|(place, _)| *place as u64 % shards == shard)
        .map(|(_, mutant)| mutant)
        .collect();
    anyhow::ensure!(!chosen.is_empty(), "{} has no mutant of that name", simulator.name());
    let hunt = Hunt::new(options.seeds, options.seconds);
    std::panic::set_hook(Box::new(|_| {}));
    let threads = options
        .threads
        .or_else(|| Some(std::thread::available_parallelism().ok()?.get()))
        .unwrap_or(1);
    let next = AtomicUsize::new(0);
    // Each thread takes the next mutant.
    let hunter = || {
        let mut found = Vec::new();
        while let Some((place, mutant)) = Some(next.fetch_add(1, Ordering::Relaxed))
            .and_then(|place| Some((place, *chosen.get(place)?)))
        {
            let began = Instant::now();
            let finding = hunt.find(simulator, mutant)?;
            eprintln!("{:<32} {:>5.1} s  {finding}", mutant.name, began.elapsed().as_secs_f64());
            found.push((place, finding));
        }
        anyhow::Ok(found)
    };
    let parts: Vec<_> = std::thread::scope(|scope| {
        let hunters: Vec<_> = (0..threads.max(1)).map(|_| scope.spawn(hunter)).collect();
        hunters.into_iter().map(|hunter| hunter.join().expect("a hunter catches panics")).collect()
    });
    let _ = std::panic::take_hook();
    let mut found = Vec::new();
    for part in parts {
        found.extend(part?);
    }
    found.sort_by_key(|(place, _)| *place);
    let found: Vec<Finding> = found.into_iter().map(|(_, found)| found).collect();
    if options.into.as_os_str() == "-" {
        print!("{}", hunt.report(simulator.name(), &found));
    } else {
        synod_output::write(
            &options.into,
            synod_output::Kind::Report,
            hunt.page(simulator.name(), &found),
        )
        .map_err(|error| anyhow::anyhow!("{}: {error}", options.into.display()))?;
    }
    let all = found.iter().all(Finding::is_found);
    Ok(if all { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
