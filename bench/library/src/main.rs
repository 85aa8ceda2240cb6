//! Commands per second through three processes on loopback with synced logs: the `synod` crate
//! beside openraft.
//!
//! Short trials find each library's best number of threads. Then both run in turns, each time on a
//! new cluster.

mod cluster;
mod counter;
mod encoding;
mod library;
mod member;
mod openraft_side;
mod synod_side;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand, value_parser};

use crate::cluster::Settings;
use crate::library::Library;

/// Measures commands per second through three processes with synced logs, for synod and for
/// openraft.
#[derive(Parser)]
struct Args {
    /// Measured rounds for each library.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..))]
    rounds: u64,
    /// Seconds of each round.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// The numbers of proposals in flight; each is a row.
    #[arg(long, default_value = "1,1024,32768", value_delimiter = ',')]
    in_flight: Vec<usize>,
    /// Where to put the logs; it must be on a real disk. Default: beside this program.
    #[arg(long)]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Subcommand)]
enum Role {
    #[command(hide = true)]
    Member(library::Args),
}

/// The duration of a trial of one setting.
const TRIAL: Duration = Duration::from_secs(1);

struct Contender {
    settings: Settings,
    rates: Vec<f64>,
}

impl Contender {
    fn cell(&self) -> String {
        let [lowest, median, highest] = self.summary();
        let latency = if self.settings.in_flight == 1 {
            format!(", {:.0} us each", 1e6 / median)
        } else {
            String::new()
        };
        format!("{median:.0} ({lowest:.0} to {highest:.0}){latency}")
    }

    /// The lowest, the median and the highest rate.
    fn summary(&self) -> [f64; 3] {
        let mut rates = self.rates.clone();
        rates.sort_by(f64::total_cmp);
        let last = rates.len() - 1;
        [rates[0], rates[last / 2].midpoint(rates[last.div_ceil(2)]), rates[last]]
    }
}

fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(Role::Member(member)) = args.role {
        return member::run(&member);
    }
    let dir = match args.dir {
        Some(dir) => dir,
        None => {
            std::env::current_exe()?.parent().context("the program has no directory")?.to_owned()
        }
    };
    let cores = std::thread::available_parallelism()?.get();
    let measure = |settings: Settings, duration| -> Result<f64> {
        let rate =
            cluster::measure(settings, duration, &dir).with_context(|| settings.to_string())?;
        eprintln!("{settings}: {rate:.0} commands/s");
        Ok(rate)
    };

    let mut rows = Vec::new();
    for &in_flight in &args.in_flight {
        let mut contenders = Vec::new();
        for library in [Library::Synod, Library::Openraft] {
            let [one, many] =
                [1, cores.max(2)].map(|threads| Settings { library, threads, in_flight });
            let settings = if measure(one, TRIAL)? >= measure(many, TRIAL)? { one } else { many };
            contenders.push(Contender { settings, rates: Vec::new() });
        }
        for _ in 0..args.rounds {
            for contender in &mut contenders {
                contender
                    .rates
                    .push(measure(contender.settings, Duration::from_secs(args.seconds))?);
            }
        }
        let ratio = contenders[0].summary()[1] / contenders[1].summary()[1];
        rows.push(format!(
            "| {in_flight} | {} | {} | {ratio:.2} |",
            contenders[0].cell(),
            contenders[1].cell()
        ));
    }

    let build = if cfg!(debug_assertions) { "debug" } else { "release" };
    println!(
        "Commands/s through three processes on {cores} cores, with synced logs and commands of 16 bytes: the median and \
         the range of {} rounds of {} s, {build} build.\n",
        args.rounds, args.seconds
    );
    println!("| in flight | {} | {} | ratio |", Library::Synod.name(), Library::Openraft.name());
    println!("|---:|---:|---:|---:|\n{}\n", rows.join("\n"));
    encoding::print_table();
    Ok(())
}
