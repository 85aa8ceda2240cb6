//! Tests a program that speaks Maelstrom's protocol: its processes exchange JSON lines on standard input and output.
//!
//! One thread runs a whole test. [`run`] is its event loop, which routes every message among the [`node`]s, the
//! [`services`] and the [`clients`], through the [`network`] and past the [`nemesis`]. The run sends the clients'
//! [`requests`] and injects the [`faults`]. [`phases`] is its course, and [`verdict`] its conclusion.
//! Faults may wait for their [`aims`], such as new [`leaders`], or affect the [`disks`]. [`recovery`] must follow them.
//!
//! With a [`server_file`], each node is a real [`server`] under [`supervision`], and the program is only its client. The
//! servers' [`packets`] cross the [`switch`], and meet the same nemesis.

mod address;
mod aims;
mod args;
mod clients;
mod disks;
mod faults;
pub mod fuzzing;
mod history;
mod leaders;
mod nemesis;
mod network;
mod node;
mod output;
mod packets;
mod phases;
mod program;
mod recovery;
mod requests;
mod run;
mod server;
mod server_file;
mod services;
mod supervision;
mod switch;
mod verdict;

use std::time::Duration;

use synod_rig::disk::Disk;

pub(crate) use self::args::Args;
pub(crate) use self::program::Program;
use crate::args::Common;
use crate::outcome::Outcome;
use crate::schedule::{Aim, FaultKind, Schedule};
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
        }
        program.fault_kinds = kinds;
        if let Some(reason) = program.obstacle(Partition, &Aim::Random).filter(|_| args.latency.is_some()) {
            anyhow::bail!("--latency is not available in this test: {reason}");
        }
        Ok(program)
    }

    /// What this system keeps a test of servers from doing.
    fn restriction(&self) -> Option<String> {
        self.server.as_ref()?;
        let kinds = [FaultKind::Partition, FaultKind::Power];
        let reasons: Vec<String> =
            kinds.iter().filter_map(|kind| self.obstacle(*kind, &Aim::Random)).collect();
        let remaining = FaultKind::list(&self.fault_kinds);
        (!reasons.is_empty()).then(|| format!("{}; the remaining faults are {remaining}", reasons.join("; ")))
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
        if kind.is_of_disk() {
            return Disk::probe()
                .err()
                .map(|error| format!("disk faults need seccomp notification ({error})"));
        }
        match self.without_namespaces.as_ref().filter(|_| kind.is_of_network()) {
            Some(why) => {
                Some(format!("namespaces are forbidden ({why}), so the nodes share this machine's network"))
            }
            None => (kind == FaultKind::Members).then(|| "it needs --cluster".to_owned()),
        }
    }

    fn draw(
        &self,
        seed: u64,
        kinds: &[FaultKind],
        interval: Option<Duration>,
        time_limit: Duration,
    ) -> Schedule {
        let interval = interval.unwrap_or((time_limit / 5).min(Duration::from_secs(10)));
        match self.server.is_some() && kinds.len() > 2 {
            true => Schedule::draw_in_turns(seed, kinds, interval, time_limit),
            false => Schedule::draw(seed, kinds, interval, time_limit),
        }
    }

    /// Nodes mostly wait, so a core has room for many.
    fn jobs(&self, cores: usize) -> usize {
        let nodes_per_core = if self.server.is_some() { 3 } else { 16 };
        (nodes_per_core * cores / self.nodes.len()).clamp(1, 8 * cores)
    }

    fn run(&self, trial: &Trial) -> anyhow::Result<Outcome> {
        let mut run = run::Run::new(self, trial)?;
        let restriction = self.restriction();
        run.warnings.extend(restriction.clone());
        let ending = run.execute();
        run.conclude(ending).map_err(|error| match restriction {
            Some(restriction) => anyhow::anyhow!("{error:#}\nNote: {restriction}"),
            None => error,
        })
    }
}
