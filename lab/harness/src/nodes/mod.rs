//! Tests a program that speaks Maelstrom's protocol: its processes exchange JSON lines on standard
//! input and output. With `--server`, each node is a real server, and that program is its client.
//!
//! This file makes a [`Program`] the subject of a test: it decides which faults are possible, draws
//! their schedule, and starts each run. One thread executes a whole run. That gives all events one
//! order, so that a fault can start between an acknowledgement and the node's next line.
//!
//! The state of a run is one [`run::ProgramRun`], to which most modules add methods. Read
//! [`phases`] first, and then [`run`]. Times are measured from the start of the run, unless they
//! are on the timeout clock.
//!
//! A *client* is a sender of requests within the test. An *endpoint* is a process that gets its
//! requests, or the number of that process: a node's program, or with `--server` one of the node's
//! [`client_processes`], of which all but the first are *extra clients*. The *handshake* is `init`
//! and the workload's *setup*, such as the topology for broadcasts. A *reader* is a client that
//! only reads, and only during faults. A *stray* is a message to a client that matches no pending
//! request. A *service* is a helper that the test provides to the nodes, such as the key-value
//! store `lin-kv`.
//!
//! A *link* is the pair of a sending node and a different, receiving node. A *host* is a simulated
//! machine: a set of Linux namespaces with one IP address. Each server has the host with its node's
//! number, and all client processes share the last one. A server that keeps exiting or never
//! becomes ready is *abandoned*: the run continues without it.
//!
//! A fault is *armed* while it waits for the moment that its aim names, such as an acknowledgement.
//! The run's `nemesis` holds the planned, armed and started faults, and a `fault_index` is a
//! position among the started ones. A *miss* is a fault that could not be injected: the user's
//! command for it has failed, or a clock skew has not reached the server. To *exercise* something
//! is to really put it to the test. An *objection* is a reason not to pass a run although its
//! history may be consistent.
//!
//! | topic | modules |
//! |---|---|
//! | the course of a run | [`phases`], [`progress`], [`recovery`], [`convergence`], [`final_reads`] |
//! | the event loop | [`run`], [`node`], [`output`] |
//! | messages | [`routing`], [`network`], [`services`] |
//! | clients | [`clients`], [`handshake`], [`requests`], [`history`] |
//! | faults | [`timing`], [`faults`], [`nemesis`], [`aims`], [`leaders`], [`disks`] |
//! | the result | [`verdict`], [`misbehavior`], [`read_back`], [`exercise`], [`figures`] |
//! | servers | [`server_file`], [`server`], [`supervision`], [`machines`] |
//! | the network of servers | [`switch`], [`packets`] |
//! | the clients of servers | [`client_processes`], [`readers`] |
//! | faults only for servers | [`commands`], [`clock_faults`], [`first_start`] |

mod address;
mod aims;
mod args;
mod channel;
mod client_processes;
mod clients;
mod clock_faults;
mod clocks;
mod commands;
mod convergence;
mod disk_exercise;
mod disks;
mod environment;
mod execution;
mod exercise;
mod extra_client;
mod faults;
mod figures;
mod final_reads;
mod first_start;
pub mod fuzzing;
mod handshake;
mod history;
mod leaders;
mod log_pattern;
mod machines;
mod misbehavior;
mod nemesis;
mod network;
mod node;
mod output;
mod overlaps;
mod packets;
mod phases;
mod program;
mod progress;
mod read_back;
mod readers;
mod recovery;
mod requests;
mod root_refusal;
mod routing;
mod run;
mod server;
mod server_file;
mod services;
mod supervision;
mod switch;
mod text_file;
mod timing;
mod variables;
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

/// The faults of `--nemesis all` that apply to programs and to servers.
const COMMON_FAULTS: [FaultKind; 7] = [
    FaultKind::Partition,
    FaultKind::Kill,
    FaultKind::Pause,
    FaultKind::Loss,
    FaultKind::Duplicate,
    FaultKind::Reorder,
    FaultKind::Leader,
];

/// The further faults of `--nemesis all` for servers. Maelstrom's nodes are not expected to sync,
/// so they get a disk fault only if the user names it. Servers get faults such as `wipe` and
/// `clock` only by name too, because many correct servers do not promise to survive them.
const DISK_FAULTS: [FaultKind; 3] = [FaultKind::Power, FaultKind::SlowDisk, FaultKind::DiskError];

impl Program {
    /// Resolves the flags, and finds out which faults this system allows.
    pub(crate) fn new(
        common: &Common,
        args: &Args,
        workload: Option<&str>,
        arguments: &[String],
    ) -> anyhow::Result<Program> {
        let mut program = Program::resolve(common, args, workload, arguments)?;
        let mut kinds = COMMON_FAULTS.to_vec();
        if program.server.is_some() {
            anyhow::ensure!(cfg!(target_os = "linux"), "--server needs Linux");
            if let Err(error) = switch::probe_namespaces() {
                program.namespace_error = Some(format!("{error:#}"));
            }
            kinds.extend(DISK_FAULTS);
            kinds.extend(program.own_fault_kinds()?);

            // `resolve` has assumed one client for each node. Servers get more by default, because
            // their run passes only if some operations overlap.
            let default = Concurrency::PerNode(client_processes::CLIENTS_PER_NODE);
            program.clients = common.concurrency.unwrap_or(default).clients(program.nodes.len())?;
        }
        program.fault_kinds = kinds;
        // A latency needs control of the network, as a partition does. `obstacle` ignores the
        // target, so `Aim::Random` is only a placeholder.
        if args.latency.is_some()
            && let Some(reason) = program.obstacle(FaultKind::Partition, &Aim::Random)
        {
            anyhow::bail!("--latency is not available in this test: {reason}");
        }
        Ok(program)
    }

    /// The shortest gap between faults in which [progress] is judged. It is in whole
    /// milliseconds, as the text of a schedule is.
    fn quiet_period(&self) -> Duration {
        Duration::from_millis(self.recovery_time.as_millis() as u64).max(Duration::from_secs(1))
    }

    /// The faults that the user defines as commands in the server file. Fails if one has an unknown
    /// target.
    fn own_fault_kinds(&self) -> anyhow::Result<Vec<FaultKind>> {
        let Some(file) = &self.server else { return Ok(Vec::new()) };
        let mut kinds = Vec::new();
        for (name, fault) in &file.faults {
            // `Aim::named` takes any word but a keyword such as `busiest` for the name of a node. A
            // misspelled target would therefore hit no node.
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

    /// Gives a fault of the server file the target that the file names, unless the schedule has
    /// chosen a target other than `random`. A fault's `aim` is its target.
    fn apply_own_target(&self, fault: &mut Fault) {
        let Some(file) = &self.server else { return };
        let Some(commands) = file.faults.get(fault.kind.name()) else { return };
        if let Some(target) = &commands.target
            && fault.aim == Aim::Random
        {
            fault.aim = Aim::named(target);
        }
    }

    /// A note on the network and disk faults that this system forbids in a test of servers. It
    /// may explain an error, such as two nodes that bind the same port.
    fn forbidden_faults_note(&self) -> Option<String> {
        // With `--bin`, `--nemesis all` has only faults that always work.
        self.server.as_ref()?;
        // One kind stands for all network faults, and the other for all disk faults.
        let kinds = [FaultKind::Partition, FaultKind::Power];
        let reasons: Vec<String> =
            kinds.iter().filter_map(|kind| self.obstacle(*kind, &Aim::Random)).collect();
        if reasons.is_empty() {
            return None;
        }
        let remaining = FaultKind::list(&self.available_fault_kinds());
        Some(format!("{}; the remaining faults are {remaining}", reasons.join("; ")))
    }
}

/// Aims the longest complete partition at the busiest node, which is probably the leader. A
/// partition is *complete* if it cuts all links between two groups of nodes. A run has only a few
/// partitions, and by chance all of them could miss the leader.
fn cut_off_leader_once(faults: &mut [Fault], time_limit: Duration) {
    // Every fault ends at the time limit, so only its part before that counts.
    let duration_under_load =
        |fault: &Fault| fault.duration.min(time_limit.saturating_sub(fault.at));
    let complete = faults.iter_mut().filter(|fault| fault.is_complete_partition());
    if let Some(longest) = complete.max_by_key(|fault| duration_under_load(fault)) {
        longest.aim = Aim::Busiest;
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

    /// Why a fault of this kind cannot be injected in this test; `None` if it can.
    fn obstacle(&self, kind: FaultKind, _: &Aim) -> Option<String> {
        use FaultKind::{Clock, Corrupt, DiskFull, Members, StartupPower, Wipe};
        let needs_server = matches!(kind, Wipe | Corrupt | DiskFull | StartupPower | Clock);
        if needs_server && self.server.is_none() {
            return Some("it needs --server".to_owned());
        }
        // A server's clock is shifted by preloading libfaketime, which may not be installed.
        if kind == Clock {
            return clocks::find_library().err();
        }
        if kind.is_of_disk() {
            let Err(error) = Disk::probe() else { return None };
            return Some(format!("disk faults need seccomp notification ({error})"));
        }
        if kind.is_of_network()
            && let Some(why) = &self.namespace_error
        {
            return Some(format!(
                "namespaces are forbidden ({why}), so the nodes share this machine's network"
            ));
        }
        // The test does not know how to change the membership of an arbitrary program.
        if kind == Members {
            return Some("it needs --cluster".to_owned());
        }
        None
    }

    fn draw(
        &self,
        seed: u64,
        kinds: &[FaultKind],
        interval: Option<Duration>,
        time_limit: Duration,
    ) -> Schedule {
        // The default interval between faults is 10 s. It is shortened for a short run, which would
        // otherwise see hardly any fault.
        let interval = interval.unwrap_or((time_limit / 5).min(Duration::from_secs(10)));
        // The faults are drawn for the time that the quiet periods leave.
        let quiet = self.quiet_period();
        let quiet_periods = timing::quiet_period_count(quiet, time_limit);
        let fault_time = time_limit - quiet * quiet_periods;
        // `startup-power` happens before the load, so it is drawn separately below.
        let (at_startup, during_load): (Vec<FaultKind>, Vec<FaultKind>) =
            kinds.iter().partition(|kind| **kind == FaultKind::StartupPower);
        // Servers need seconds to recover, and would never serve under many kinds at once. So with
        // more than two kinds, the kinds take turns. The threshold is a rule of thumb.
        let kinds_take_turns = self.server.is_some() && during_load.len() > 2;
        let Schedule(mut faults) = if kinds_take_turns {
            Schedule::draw_in_turns(seed, &during_load, interval, fault_time)
        } else {
            Schedule::draw(seed, &during_load, interval, fault_time)
        };
        if self.server.is_some() {
            cut_off_leader_once(&mut faults, fault_time);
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
        timing::add_coincidences(&mut faults, &during_load, fault_time, &mut Rng::new(!seed));
        timing::insert_quiet_periods(&mut faults, fault_time, quiet, quiet_periods);
        // A node has only one first start, so one fault of that kind is enough. Its duration is the
        // time without power, which is short because the load has to wait for the node.
        let Schedule(startup_faults) = Schedule::draw(seed, &at_startup, interval, time_limit);
        if let Some(first) = startup_faults.into_iter().next() {
            let fault = Fault { at: Duration::ZERO, duration: Duration::from_millis(100), ..first };
            faults.insert(0, fault);
        }
        Schedule(faults)
    }

    fn variables(&self) -> Vec<String> {
        self.mentioned_variables()
    }

    /// How many runs execute in parallel by default. Maelstrom's nodes mostly wait, so a core has
    /// room for many. A server does more work, and has client processes too. More jobs end a
    /// campaign sooner, but distort the nodes' timing. The numbers are rules of thumb for that
    /// trade.
    fn jobs(&self, cores: usize) -> usize {
        let nodes_per_core = if self.server.is_some() { 3 } else { 16 };
        // The upper bound matters only for a program with a single node.
        (nodes_per_core * cores / self.nodes.len()).clamp(1, 8 * cores)
    }

    fn run(&self, trial: &Trial) -> anyhow::Result<Outcome> {
        let mut run = run::ProgramRun::new(self, trial)?;
        let note = self.forbidden_faults_note();
        run.warnings.extend(note.clone());
        let ending = run.execute();
        // If the run ends with an error, its warnings are not shown, so the error carries the note.
        run.conclude(ending).map_err(|error| match note {
            Some(note) => anyhow::anyhow!("{error:#}\nNote: {note}"),
            None => error,
        })
    }
}
