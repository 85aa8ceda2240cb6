//! Tests a program that speaks Maelstrom's protocol: its processes exchange JSON lines on standard
//! input and output.
//!
//! One thread runs a whole test. [`run`] is its event loop, which routes every message among the
//! [`node`]s, the [`services`] and the [`clients`], through the [`network`] and past the
//! [`nemesis`]. The run sends the clients' [`requests`] and injects the [`faults`]. [`phases`] is
//! its course, and [`verdict`] its conclusion. Faults may wait for their [`aims`], such as new
//! [`leaders`], or affect the [`disks`]. [`recovery`] must follow them.
//!
//! With a [`server_file`], each node is a real [`server`] under [`supervision`], and the program is
//! only its client. The servers' [`packets`] cross the [`switch`], and meet the same nemesis. Each
//! node then has several [`client_processes`], and there are more faults: the user's [`commands`],
//! wrong [`clocks`], and a power loss during the [`first_start`]. [`readers`] ask each node during
//! the faults. The final reads wait for [`convergence`], and [`read_back`] the acknowledged writes.
//! The verdict depends on the run's [`exercise`].

mod address;
mod aims;
mod args;
mod client_processes;
mod clients;
mod clock_faults;
mod clocks;
mod commands;
mod convergence;
mod disks;
mod environment;
mod execution;
mod exercise;
mod extra_client;
mod faults;
mod first_start;
pub mod fuzzing;
mod history;
mod leaders;
mod log_pattern;
mod machines;
mod nemesis;
mod network;
mod node;
mod output;
mod overlaps;
mod packets;
mod phases;
mod program;
mod read_back;
mod readers;
mod recovery;
mod requests;
mod root_refusal;
mod run;
mod server;
mod server_file;
mod services;
mod supervision;
mod switch;
mod verdict;

use std::time::Duration;

use synod_core::Rng;
use synod_rig::disk::Disk;

pub(crate) use self::args::Args;
pub(crate) use self::program::Program;
use crate::args::{Common, Concurrency};
use crate::outcome::Outcome;
use crate::schedule::{Aim, Fault, FaultKind, Schedule};
use crate::subject::{Subject, Trial};

impl Program {
    /// Resolves the flags, and finds out which faults this system allows.
    pub(crate) fn new(
        common: &Common,
        args: &Args,
        workload: Option<&str>,
        arguments: &[String],
    ) -> anyhow::Result<Program> {
        use FaultKind::{
            DiskError, Duplicate, Kill, Leader, Loss, Partition, Pause, Power, Reorder, SlowDisk,
        };
        let mut program = Program::resolve(common, args, workload, arguments)?;
        let mut kinds = vec![Partition, Kill, Pause, Loss, Duplicate, Reorder, Leader];
        // Maelstrom's nodes are not expected to sync, so they get disk faults only by name.
        if program.server.is_some() {
            anyhow::ensure!(cfg!(target_os = "linux"), "--server needs Linux");
            program.without_namespaces = switch::probe().err().map(|error| format!("{error:#}"));
            kinds.extend([Power, SlowDisk, DiskError]);
            kinds.retain(|kind| program.obstacle(*kind, &Aim::Random).is_none());
            kinds.extend(program.own_fault_kinds()?);
            let concurrency = Concurrency::PerNode(client_processes::CLIENTS_PER_NODE);
            program.clients =
                common.concurrency.unwrap_or(concurrency).clients(program.nodes.len())?;
        }
        program.fault_kinds = kinds;
        // A latency needs control of the network, as a partition does.
        if args.latency.is_some()
            && let Some(reason) = program.obstacle(Partition, &Aim::Random)
        {
            anyhow::bail!("--latency is not available in this test: {reason}");
        }
        Ok(program)
    }

    /// The faults that the server file defines. Fails if one has an unknown target.
    fn own_fault_kinds(&self) -> anyhow::Result<Vec<FaultKind>> {
        let mut kinds = Vec::new();
        for (name, fault) in self.server.iter().flat_map(|file| &file.faults) {
            if let Some(Aim::Node(node)) = fault.target.as_deref().map(Aim::named) {
                anyhow::ensure!(
                    self.nodes.contains(&node),
                    "the fault {name} has the unknown target `{node}`; use busiest, ack, new-leader, mid-write, random, all, {}",
                    self.nodes.join(", ")
                );
            }
            kinds.push(name.parse().map_err(anyhow::Error::msg)?);
        }
        Ok(kinds)
    }

    /// Gives a fault of the server file the target that the file names, unless it has a target
    /// other than `random`.
    fn apply_own_target(&self, fault: &mut Fault) {
        let commands = self.server.as_ref().and_then(|file| file.faults.get(fault.kind.name()));
        if let Some(target) = commands.and_then(|commands| commands.target.as_deref())
            && fault.aim == Aim::Random
        {
            fault.aim = Aim::named(target);
        }
    }

    /// What this system keeps a test of servers from doing.
    fn restriction(&self) -> Option<String> {
        self.server.as_ref()?;
        let kinds = [FaultKind::Partition, FaultKind::Power];
        let reasons: Vec<String> =
            kinds.iter().filter_map(|kind| self.obstacle(*kind, &Aim::Random)).collect();
        let remaining = FaultKind::list(&self.fault_kinds);
        (!reasons.is_empty())
            .then(|| format!("{}; the remaining faults are {remaining}", reasons.join("; ")))
    }
}

/// Aims the longest complete partition at the busiest node. A run has only a few partitions, and by
/// chance all of them could miss the leader.
fn cut_off_leader_once(faults: &mut [Fault], time_limit: Duration) {
    let complete = faults.iter_mut().filter(|fault| fault.is_complete_partition());
    let longest =
        complete.max_by_key(|fault| fault.duration.min(time_limit.saturating_sub(fault.at)));
    if let Some(fault) = longest {
        fault.aim = Aim::Busiest;
    }
}

impl Subject for Program {
    fn name(&self) -> String {
        self.workload.name.to_string()
    }

    fn nodes(&self) -> Vec<String> {
        self.nodes.clone()
    }

    fn fault_kinds(&self) -> &[FaultKind] {
        &self.fault_kinds
    }

    fn obstacle(&self, kind: FaultKind, _: &Aim) -> Option<String> {
        use FaultKind::{Clock, Corrupt, DiskFull, StartupPower, Wipe};
        if self.server.is_none() && matches!(kind, Wipe | Corrupt | DiskFull | StartupPower | Clock)
        {
            return Some("it needs --server".to_owned());
        }
        if kind == Clock {
            return clocks::find_library().err();
        }
        if kind.is_of_disk() {
            return Disk::probe()
                .err()
                .map(|error| format!("disk faults need seccomp notification ({error})"));
        }
        if kind.is_of_network()
            && let Some(why) = &self.without_namespaces
        {
            return Some(format!(
                "namespaces are forbidden ({why}), so the nodes share this machine's network"
            ));
        }
        (kind == FaultKind::Members).then(|| "it needs --cluster".to_owned())
    }

    fn draw(
        &self,
        seed: u64,
        kinds: &[FaultKind],
        interval: Option<Duration>,
        time_limit: Duration,
    ) -> Schedule {
        let interval = interval.unwrap_or((time_limit / 5).min(Duration::from_secs(10)));
        let (at_startup, during_load): (Vec<FaultKind>, Vec<FaultKind>) =
            kinds.iter().partition(|kind| **kind == FaultKind::StartupPower);
        let Schedule(mut faults) = if self.server.is_some() && during_load.len() > 2 {
            Schedule::draw_in_turns(seed, &during_load, interval, time_limit)
        } else {
            Schedule::draw(seed, &during_load, interval, time_limit)
        };
        if self.server.is_some() {
            cut_off_leader_once(&mut faults, time_limit);
        }
        // No cluster survives the loss of all its copies, so a run destroys the data of only one
        // node.
        let victim = &self.nodes[Rng::new(seed).below(self.nodes.len() as u64) as usize];
        for fault in &mut faults {
            self.apply_own_target(fault);
            if matches!(fault.kind, FaultKind::Wipe | FaultKind::Corrupt) {
                fault.aim = Aim::Node(victim.clone());
            }
        }
        if let Some(first) =
            Schedule::draw(seed, &at_startup, interval, time_limit).0.into_iter().next()
        {
            faults.insert(
                0,
                Fault { at: Duration::ZERO, duration: Duration::from_millis(100), ..first },
            );
        }
        Schedule(faults)
    }

    fn variables(&self) -> Vec<String> {
        self.mentioned_variables()
    }

    /// Nodes mostly wait, so a core has room for many.
    fn jobs(&self, cores: usize) -> usize {
        let nodes_per_core = if self.server.is_some() { 3 } else { 16 };
        (nodes_per_core * cores / self.nodes.len()).clamp(1, 8 * cores)
    }

    fn run(&self, trial: &Trial) -> anyhow::Result<Outcome> {
        let mut run = run::ProgramRun::new(self, trial)?;
        let restriction = self.restriction();
        run.warnings.extend(restriction.clone());
        let ending = run.execute();
        run.conclude(ending).map_err(|error| match restriction {
            Some(restriction) => anyhow::anyhow!("{error:#}\nNote: {restriction}"),
            None => error,
        })
    }
}
