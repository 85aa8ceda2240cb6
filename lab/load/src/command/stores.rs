//! `synod bench stores`: Synod compared with the other stores that people choose, each with three
//! members.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use synod_chart::markdown;
use synod_rig::Program;

use super::compare::machine;
use crate::cluster::this_synod;
use crate::stores::{Load, Store};

#[derive(Args)]
pub(super) struct Options {
    /// An etcd executable to measure
    #[arg(long, value_name = "PROGRAM")]
    etcd: Vec<PathBuf>,
    /// The redis-server executable
    #[arg(long, value_name = "PROGRAM")]
    redis: Option<PathBuf>,
    /// The nats-server executable
    #[arg(long, value_name = "PROGRAM")]
    nats: Option<PathBuf>,
    /// The directory with ZooKeeper's jars (lib/ of its release); needs java
    #[arg(long, value_name = "DIR")]
    zookeeper: Option<PathBuf>,
    /// Number of clients, each with a connection and one request at a time
    #[arg(long, default_value_t = 100)]
    clients: usize,
    /// Length of values, in bytes
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// Number of times to measure each store; the table shows the medians
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Directory for the stores' data; use a real disk, or syncs cost nothing
    #[arg(long, default_value = "target/bench")]
    data_dir: PathBuf,
    /// Also write the table to this file
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
}

pub(super) async fn run(options: &Options) -> Result<ExitCode> {
    ensure!((1..=10_000).contains(&options.clients), "--clients must be 1 to 10000");
    ensure!((1..=1 << 20).contains(&options.value_bytes), "--value-bytes must be 1 to 1048576");
    ensure!((0.1..=3600.0).contains(&options.seconds), "--seconds must be 0.1 to 3600");
    ensure!((1..=100).contains(&options.rounds), "--rounds must be 1 to 100");
    let mut stores = vec![Store::Etcd(this_synod()?)];
    for program in &options.etcd {
        stores.push(Store::Etcd(Program::etcd(program)?));
    }
    stores.extend(options.zookeeper.clone().map(Store::ZooKeeper));
    stores.extend(options.nats.clone().map(Store::Nats));
    stores.extend(options.redis.clone().map(Store::Redis));
    let names: Vec<String> = stores.iter().map(Store::name).collect::<Result<_>>()?;
    let mut measured: Vec<Vec<[Load; 2]>> = vec![Vec::new(); stores.len()];
    for round in 1..=options.rounds {
        for ((store, name), loads) in stores.iter().zip(&names).zip(&mut measured) {
            eprintln!("{name}, round {round} of {}", options.rounds);
            let lasts = Duration::from_secs_f64(options.seconds);
            let load =
                store.measure(options.clients, options.value_bytes, lasts, &options.data_dir).await;
            loads.push(load.with_context(|| name.clone())?);
        }
    }
    let table = table(&stores, &names, &measured, options);
    println!("{table}");
    if let Some(file) = &options.markdown {
        synod_output::write(file, synod_output::Kind::Report, format!("{}\n{table}", machine()))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn table(
    stores: &[Store],
    names: &[String],
    measured: &[Vec<[Load; 2]>],
    options: &Options,
) -> String {
    let mut out = format!(
        "{} clients with one request each, values of {} bytes, {} s per measurement, {} rounds in turn; medians, rates with \
         their range.\n\n",
        options.clients, options.value_bytes, options.seconds, options.rounds
    );
    for (at, what) in ["puts", "gets"].into_iter().enumerate() {
        let titles =
            ["per second", "range", "CPU us per request", "p50 ms", "p99 ms", "longest ms"];
        out += &markdown::header(&[what], &titles);
        for (name, rounds) in names.iter().zip(measured) {
            let loads: Vec<&Load> = rounds.iter().map(|round| &round[at]).collect();
            let sorted = |figure: &dyn Fn(&Load) -> f64| {
                let mut all: Vec<f64> = loads.iter().map(|load| figure(load)).collect();
                all.sort_by(f64::total_cmp);
                all
            };
            let median = |figure: &dyn Fn(&Load) -> f64| sorted(figure)[loads.len() / 2];
            let latency =
                |percent: f64| median(&|load| load.meter.percentile(percent).as_secs_f64() * 1e3);
            let rates = sorted(&Load::rate);
            let _ = writeln!(
                out,
                "| {name} | {:.0} | {:.0} to {:.0} | {:.1} | {:.2} | {:.2} | {:.1} |",
                median(&Load::rate),
                rates[0],
                rates[rates.len() - 1],
                median(&|load| load.cpu_per_request().as_secs_f64() * 1e6),
                latency(50.0),
                latency(99.0),
                latency(100.0)
            );
        }
        out.push('\n');
    }
    out.push_str("Guarantees of a response:\n\n");
    for (name, store) in names.iter().zip(stores) {
        let _ = writeln!(out, "- {name}: {}", store.promise());
    }
    out
}
