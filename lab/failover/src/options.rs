//! The flags that all commands have, and the stores that they name.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use synod_rig::Program;

use crate::store::Store;

#[derive(Args)]
pub(crate) struct Options {
    /// The synod program
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) synod: PathBuf,
    /// An etcd program to measure as well, with its default flags
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) etcd: Option<PathBuf>,
    /// The Go program of bench/failover
    #[arg(long, value_name = "PROGRAM", default_value = "target/failover-client")]
    pub(crate) client: PathBuf,
    /// Synod's protocol: raft, multipaxos, primary-backup or pbft
    #[arg(long, default_value = "raft")]
    protocol: String,
    /// Members of a cluster [default: 3; with pbft 4]
    #[arg(long, value_parser = value_parser!(u8).range(3..))]
    members: Option<u8>,
    /// Keep the logs of all processes in this directory
    #[arg(long, value_name = "DIRECTORY")]
    logs: Option<PathBuf>,
    /// Write all results to this file
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Further flags of Synod's members
    #[arg(last = true)]
    member_flags: Vec<String>,
}

impl Options {
    fn members(&self) -> usize {
        self.members.map_or(if self.protocol == "pbft" { 4 } else { 3 }, usize::from)
    }

    fn synod_flags(&self) -> Vec<String> {
        [&[format!("--protocol={}", self.protocol)], self.member_flags.as_slice()].concat()
    }

    /// Synod, and then etcd if there is one.
    pub(crate) fn stores(&self) -> Result<Vec<Store>> {
        let store = |name, program| Store {
            name,
            program,
            members: self.members(),
            logs: self.logs.clone(),
        };
        let mut synod = Program::synod(&self.synod).with_flags(self.synod_flags());
        if self.protocol == "pbft" {
            synod = synod.with_keys();
        }
        let mut stores = vec![store("Synod", synod)];
        if let Some(etcd) = &self.etcd {
            stores.push(store("etcd", Program::etcd(etcd)?));
        }
        Ok(stores)
    }

    /// The sentence that names the date, the programs and the machine.
    pub(crate) fn describe(&self) -> Result<String> {
        let mut programs =
            format!("{} with `{}`", version(&self.synod)?, self.synod_flags().join(" "));
        if let Some(etcd) = &self.etcd {
            programs += &format!(", {}", Program::etcd(etcd)?.name);
        }
        let date = chrono::Local::now().format("%-d %B %Y");
        let cores = std::thread::available_parallelism()?;
        Ok(format!(
            "Measured on {date}: {programs}; {} members and their clients on one machine with {cores} cores, mutual TLS.",
            self.members()
        ))
    }
}

/// The first line of a program's `--version`.
pub(crate) fn version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    let line = String::from_utf8_lossy(&output.stdout).lines().next().map(str::to_owned);
    line.with_context(|| format!("{} printed no version", program.display()))
}
