//! `synod bench`: load on any etcd v3 endpoint, and the comparison with etcd.

mod compare;
mod family;
mod flags;
mod kube;
mod load;
mod monitor;
mod setting;
mod stores;
mod watch;

use std::process::ExitCode;

use clap::{Args, Subcommand};

pub use setting::{CommitCost, Protocol, Setting};

/// Measure throughput, latency and resource usage of an etcd endpoint
#[derive(Args)]
pub struct Options {
    #[command(subcommand)]
    what: What,
}

impl Options {
    /// Has the effect of `--json`, for the commands that print a report.
    pub fn prefer_json(&mut self) {
        match &mut self.what {
            What::Load(load) => load.common.json = true,
            What::Watch(watch) => watch.common.json = true,
            What::Kube(kube) => kube.json = true,
            What::Compare(_) | What::Family(_) | What::Stores(_) => {}
        }
    }
}

#[derive(Subcommand)]
enum What {
    /// Measure puts, reads, transactions, ranges or leases, at full speed or at a fixed rate
    #[command(allow_negative_numbers = true)]
    Load(load::Options),
    /// Measure the rate and latency of events with many watchers
    #[command(allow_negative_numbers = true)]
    Watch(watch::Options),
    /// Imitate Kubernetes: conditional updates of pods and leases, watches, lists and compaction
    #[command(allow_negative_numbers = true)]
    Kube(kube::Options),
    /// Compare Synod with etcd, by running the same loads on a local cluster of each
    Compare(compare::Options),
    /// Compare Synod's protocols: throughput, latency, messages, CPU, recovery, by cluster size
    Family(family::Options),
    /// Compare with other stores: ZooKeeper, NATS, Redis, etcd, three members each
    Stores(stores::Options),
}

/// Runs the command.
pub fn run(setting: &Setting<'_>, options: &Options) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("synod bench: cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    let outcome = runtime.block_on(async {
        match &options.what {
            What::Load(load) => load::run(setting, load).await,
            What::Watch(watch) => watch::run(setting, watch).await,
            What::Kube(options) => kube::run(setting, options).await,
            What::Compare(options) => compare::run(options).await,
            What::Family(options) => family::run(setting, options).await,
            What::Stores(options) => stores::run(options).await,
        }
    });
    outcome.unwrap_or_else(|error| {
        eprintln!("synod bench: {error:#}");
        ExitCode::FAILURE
    })
}
