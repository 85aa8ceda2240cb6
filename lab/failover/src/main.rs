//! The measurements of `docs/evidence/failover.md`. Clusters and faults come from `synod-rig`; the
//! calls go through etcd's Go client, in the program of `bench/failover`. It needs Linux.

mod cut;
mod elections;
mod history;
mod kube;
mod options;
mod report;
mod store;
mod table;
mod time;
mod waits;
mod workload;

use anyhow::Result;
use clap::{Args, Parser};
use synod_rig::Supervisor;

use crate::options::Options;
use crate::report::Report;

/// Measures what clients see when a member fails, in Synod and in etcd, on loopback with mutual
/// TLS.
#[derive(Parser)]
#[command(args_override_self = true)]
enum Command {
    /// The leader is killed, is paused, or its disk hangs (needs strace)
    Table(Flags<table::Settings>),
    /// Each member in turn is cut off from its peers; the client has all endpoints
    Cut(Flags<cut::Settings>),
    /// The same cuts under a kube-apiserver and a kube-controller-manager
    Kube(Flags<kube::Settings>),
    /// Elections under saturating load
    Load(Flags<elections::Load>),
    /// Elections over links with delay and jitter
    Delay(Flags<elections::Delay>),
    /// Elections under saturating load, beside twice as many busy processes as cores
    Busy(Flags<elections::Busy>),
    /// One of those busy processes
    #[command(hide = true)]
    Spin,
}

#[derive(Args)]
struct Flags<Settings: Args> {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    settings: Settings,
}

impl<Settings: Args> Flags<Settings> {
    fn run(&self, measure: fn(&Settings, &Options) -> Result<Report>) -> Result<()> {
        let setup = self.options.describe()?;
        let _supervisor = Supervisor::install()?;
        measure(&self.settings, &self.options)?.publish(&setup, self.options.json.as_deref())
    }
}

fn main() -> Result<()> {
    match Command::parse() {
        Command::Table(flags) => flags.run(table::measure),
        Command::Cut(flags) => flags.run(cut::measure),
        Command::Kube(flags) => flags.run(kube::measure),
        Command::Load(flags) => flags.run(elections::load),
        Command::Delay(flags) => flags.run(elections::delay),
        Command::Busy(flags) => flags.run(elections::busy),
        Command::Spin => loop {
            std::hint::black_box(());
        },
    }
}
