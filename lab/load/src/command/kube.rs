//! `synod bench kube`: the load of a Kubernetes control plane, on members of its own or on
//! `--endpoints`.

use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, anyhow};
use clap::Args;
use synod_rig::{Program, Tls};
use tokio::signal::unix::{SignalKind, signal};

use super::compare::machine;
use super::flags::seconds;
use super::setting::Setting;
use crate::cluster::{Cluster, other_synod, this_synod};
use crate::kube::{self, Plan, Report};

/// The least quota of the members: the history of a period can be far larger than the objects.
const QUOTA_MIN: u64 = 64 << 30;
const OWN: &str = "Local cluster";

#[derive(Args)]
pub(super) struct Options {
    /// Number of nodes; each updates a lease object of 500 bytes every ten seconds
    #[arg(long, default_value_t = 5000)]
    nodes: u64,
    /// Number of pods
    #[arg(long, default_value_t = 10_000)]
    pods: u64,
    /// Length of a pod, in bytes
    #[arg(long, default_value_t = 10_000)]
    pod_bytes: usize,
    /// Updates of pods per second
    #[arg(long, default_value_t = 200.0)]
    pod_rate: f64,
    /// Number of API servers; each watches all objects, and they share one read for each update
    #[arg(long, default_value_t = 3)]
    watchers: usize,
    /// Duration of the updates, in seconds
    #[arg(long, default_value_t = 40.0)]
    seconds: f64,
    /// Seconds between lists of all pods, and between compactions
    #[arg(long, default_value_t = 20.0, value_name = "SECONDS")]
    period: f64,
    /// If a list is in progress at the end, continue the updates until it is complete, for at most
    /// this long
    #[arg(long, default_value_t = 0.0, value_name = "SECONDS")]
    finish_list: f64,
    /// Compact the cluster at --endpoints, which permanently discards the old revisions of all its
    /// keys. A cluster started with --members is always compacted
    #[arg(long)]
    compact: bool,
    /// Incompressible values, as with encryption at rest
    #[arg(long)]
    random: bool,
    /// Create and update objects in random order, instead of the order of their keys
    #[arg(long)]
    scattered: bool,
    /// Print JSON instead of text
    #[arg(long)]
    pub(super) json: bool,
    /// Start this many members instead of using --endpoints, and measure their CPU time, memory,
    /// disk and restart
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=9), help_heading = OWN)]
    members: Option<u8>,
    /// Run this etcd executable instead of Synod
    #[arg(long, value_name = "PROGRAM", requires = "members", conflicts_with = "synod", help_heading = OWN)]
    etcd: Option<PathBuf>,
    /// Run another executable of Synod
    #[arg(long, value_name = "PROGRAM", requires = "members", help_heading = OWN)]
    synod: Option<PathBuf>,
    /// An additional flag for the members; may be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, requires = "members", help_heading = OWN)]
    member_flag: Vec<String>,
    /// Plain connections instead of mutual TLS
    #[arg(long, requires = "members", help_heading = OWN)]
    no_tls: bool,
    /// Directory for the members' data; use a real disk, or syncs cost nothing
    #[arg(long, default_value = "target/bench", help_heading = OWN)]
    data_dir: PathBuf,
}

impl Options {
    fn contender(&self) -> Result<Program> {
        let contender = match (&self.etcd, &self.synod) {
            (Some(program), _) => Program::etcd(program)?,
            (_, Some(program)) => other_synod(program),
            _ => this_synod()?,
        };
        let quota = QUOTA_MIN.max(4 * self.pods * self.pod_bytes as u64);
        let flags = [&[format!("--quota-backend-bytes={quota}")], &self.member_flag[..]].concat();
        Ok(contender.with_flags(flags))
    }
}

pub(super) async fn run(setting: &Setting<'_>, options: &Options) -> Result<ExitCode> {
    let mut plan = Plan {
        endpoints: Vec::new(),
        // Never /registry/: the cluster may belong to a real Kubernetes.
        prefix: format!("/bench-{:08x}/", RandomState::new().hash_one(0) as u32),
        nodes: options.nodes,
        pods: options.pods,
        pod_bytes: options.pod_bytes,
        pod_rate: options.pod_rate,
        watchers: options.watchers,
        duration: seconds("seconds", options.seconds)?,
        overtime: seconds("finish-list", options.finish_list)?,
        period: seconds("period", options.period)?,
        compacts: options.compact || options.members.is_some(),
        is_random: options.random,
        is_scattered: options.scattered,
    };
    plan.check()?;
    let say = |message: &str| eprintln!("{message}");
    let (server, report) = match options.members {
        Some(members) => {
            let contender = options.contender()?;
            let tls = if options.no_tls { Tls::None } else { Tls::Mutual };
            let running = async {
                let cluster =
                    Cluster::start(&contender, members.into(), &options.data_dir, tls).await?;
                plan.endpoints = cluster.endpoints();
                plan.endpoints.rotate_left(cluster.leader().await.unwrap_or(0));
                kube::run(&plan, Some(&cluster), say).await
            };
            let report = until_signal(running).await?;
            (Some(contender.name), report)
        }
        None => {
            plan.endpoints = (setting.endpoints)()?;
            let report = until_signal(kube::run(&plan, None, say)).await;
            if let Err(error) = until_signal(plan.delete_objects()).await {
                eprintln!("synod bench: keys may remain under {}: {error:#}", plan.prefix);
            }
            (None, report?)
        }
    };
    print(options, server, &report);
    Ok(if report.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Drops the work at SIGINT or SIGTERM, which kills its members and deletes their data.
async fn until_signal<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        outcome = work => outcome,
        _ = interrupt.recv() => Err(anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow!("terminated")),
    }
}

fn print(options: &Options, server: Option<String>, report: &Report) {
    if !options.json {
        if let Some((server, members)) = server.zip(options.members) {
            println!(
                "{server}; members: {members}; {}",
                if options.no_tls { "no TLS" } else { "mutual TLS" }
            );
        }
        print!("{}", report.text());
        return;
    }
    let mut json = report.json();
    json["server"] = server.into();
    json["members"] = options.members.into();
    json["tls"] = options.members.map(|_| !options.no_tls).into();
    json["machine"] = machine().trim().into();
    println!("{json:#}");
}
