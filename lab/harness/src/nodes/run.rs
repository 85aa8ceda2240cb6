//! The state of a run, and its event loop.
//!
//! Start at [`ProgramRun::turn`]. It writes the processes' input, waits for their output, and hands
//! that to [`super::routing`]. Timeouts, exits and faults are announced by no pipe, so a periodic
//! `tick` handles them.
//!
//! With `--bin`, each node is a program that exchanges the JSON messages of Maelstrom's protocol
//! through its standard input and output. With `--server`, each node is a server that uses the
//! network, and only its client processes speak that protocol. The server file has the commands
//! that start both.

use std::io::{ErrorKind, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use mio::{Events, Poll};
use synod_core::Rng;
use synod_rig::{CpuWait, interrupted};

use super::address::CLIENTS_ROW;
use super::channel::Channel;
use super::clients::Clients;
use super::clocks::Clocks;
use super::execution::Execution;
use super::extra_client::ExtraClient;
use super::history::History;
use super::leaders::Leaders;
use super::log_pattern::without_colors;
use super::nemesis::{Nemesis, StartupLoss};
use super::network::Network;
use super::node::{NodeProcess, create_disk};
use super::output::Log;
use super::overlaps::Overlaps;
use super::program::Program;
use super::recovery::Recovery;
use super::server::Server;
use super::services::Services;
use super::switch::Switch;
use crate::events::{EventLog, Kind, excerpt};
use crate::outcome::{Figure, TrialVerdict};
use crate::schedule::{Aim, FaultKind};
use crate::subject::Trial;
use crate::workloads::{Ledger, Workload};

/// How many bytes of undelivered messages `synod test` holds before it reports a flood.
pub(super) const BACKLOG_BYTES_MAX: usize = 128 << 20;

/// A log line that grows past this is shown in pieces.
const LOG_PIECE_BYTES: usize = 64 << 10;

/// The interval at which timeouts, faults and exits are checked. A shorter one would make them more
/// punctual, but each tick costs system calls for every process.
const TICK: Duration = Duration::from_millis(10);

/// Why a run ends early.
pub(super) enum Stop {
    /// The node or the client process with this endpoint number misbehaved.
    Misbehaved(usize, TrialVerdict),
    /// The test itself cannot continue.
    Error(anyhow::Error),
}

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Stop {
        Stop::Error(error)
    }
}

/// The result of an action that can end the run early.
pub(super) type Step<T = ()> = Result<T, Stop>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The nodes start for the first time.
    Startup,
    /// Clients send requests while the scheduled faults occur.
    Load,
    /// All faults have ended, and the nodes must serve again.
    Recovery,
}

/// The state of one trial of a program or server. One thread owns it, and uses non-blocking pipes,
/// so that a node that hangs cannot stall the test.
pub(super) struct ProgramRun<'a> {
    pub(super) program: &'a Program,
    pub(super) trial: &'a Trial,
    /// The program of each node, which with `--server` is the node's first client process. The row
    /// of a node on the page is its position here.
    pub(super) nodes: Vec<NodeProcess>,
    /// With `--server`, the further client processes.
    pub(super) extra_clients: Vec<ExtraClient>,
    /// The commands of the active faults of the server file.
    pub(super) executions: Vec<Execution<'a>>,
    /// With `--server`, the server of each node; otherwise empty.
    pub(super) servers: Vec<Server>,
    /// How the servers have failed, each with its node.
    pub(super) server_failures: Vec<(usize, TrialVerdict)>,
    /// The hosts of the servers, and the packets among them.
    pub(super) switch: Switch,
    /// The messages among nodes, clients and services.
    pub(super) network: Network,
    pub(super) clients: Clients,
    pub(super) workload: Box<dyn Workload>,
    /// The record of the writes that must still be there when the nodes are read at the end of the
    /// run, if the workload keeps one.
    pub(super) ledger: Option<Box<dyn Ledger>>,
    /// The faults: those that are planned, and those that have started.
    pub(super) nemesis: Nemesis,
    /// The record of the clients' operations, which the checker judges.
    pub(super) history: History,
    /// The events for the page.
    pub(super) events: EventLog,
    pub(super) warnings: Vec<String>,
    /// Chooses when the load sends a request, and by which client.
    pub(super) rng: Rng,
    pub(super) phase: Phase,
    /// Which node seems to be the leader. It is kept up only if `tracks_leader` is set.
    pub(super) leaders: Leaders,
    /// Whether reads, writes and nodes work again after the last fault.
    pub(super) recovery: Recovery,
    /// The servers' wall clocks, in a run with `clock` faults.
    pub(super) clocks: Option<Clocks>,
    /// The `startup-power` faults that have yet to cut a node's power during its first start.
    pub(super) startup_losses: Vec<StartupLoss>,
    /// The operations that were concurrent. A test of servers without any does not pass.
    pub(super) overlaps: Overlaps,
    /// A replica that was still changing when the wait for convergence ended.
    pub(super) catching_up: Option<usize>,
    /// Why a check of the [progress](super::progress) between the faults has failed.
    pub(super) stall: Option<String>,
    /// How long the run's processes have waited for a CPU.
    pub(super) cpu_wait: CpuWait,
    /// The rate that the load has reached, once it has ended.
    pub(super) load_figure: Option<Figure>,
    pub(super) poll: Poll,
    /// Whether a scheduled fault needs to know the leader. Only then is every message inspected.
    pub(super) tracks_leader: bool,
    /// The stores that the test provides to the nodes, such as `lin-kv`.
    pub(super) services: Services,
    start: Instant,
    /// The buffer for the results of `poll`.
    poll_events: Events,
    next_tick: Duration,
    /// When the nodes' activity is halved next.
    next_decay: Duration,
}

impl<'a> ProgramRun<'a> {
    /// Creates the directories, logs and network of a trial. No node runs yet.
    pub(super) fn new(program: &'a Program, trial: &'a Trial) -> anyhow::Result<ProgramRun<'a>> {
        // The schedule of faults is drawn from the same seed. A fork does not repeat its numbers.
        let mut rng = Rng::new(trial.seed).fork();
        let mut events = EventLog::default();
        // The rows of the page are numbered in the order of their creation. Other modules rely on
        // each node having the row of its position, and the clients the row after those.
        for name in program.nodes.iter().map(String::as_str).chain([CLIENTS_ROW]) {
            events.row(name);
        }
        let directory = &trial.directory;
        let faults = &trial.schedule.0;
        let mut nodes = Vec::new();
        let mut servers = Vec::new();
        for name in &program.nodes {
            if program.server.is_some() {
                servers.push(Server::create(name, directory)?);
            }
            nodes.push(create_node(program, trial, name)?);
        }
        let mut clocks = None;
        if faults.iter().any(|fault| fault.kind == FaultKind::Clock) {
            let created = Clocks::create(directory, nodes.len());
            clocks = Some(created.context("cannot prepare clock faults")?);
        }
        let poll = Poll::new().context("cannot create an event queue")?;
        let clients = Clients::new(program, &trial.schedule);
        let tracks_leader = faults
            .iter()
            .any(|fault| fault.kind == FaultKind::Leader || fault.aim == Aim::NewLeader);
        // Each part gets its own fork of `rng`, so that its draws do not shift those of the others.
        // Reordering the forks would change what every seed produces.
        Ok(ProgramRun {
            program,
            trial,
            nodes,
            servers,
            extra_clients: ExtraClient::create_all(program, &clients, directory)?,
            executions: Vec::new(),
            clocks,
            startup_losses: Vec::new(),
            overlaps: Overlaps::default(),
            catching_up: None,
            stall: None,
            server_failures: Vec::new(),
            switch: Switch::new(program, directory, poll.registry())?,
            network: Network::new(program, rng.fork()),
            clients,
            ledger: program.workload.ledger(),
            workload: program.workload.create(rng.fork()),
            nemesis: Nemesis::default(),
            history: History::create(&trial.directory)?,
            events,
            warnings: program.workload.unused_flags(),
            services: Services::new(rng.fork()),
            rng,
            start: Instant::now(),
            phase: Phase::Startup,
            leaders: Leaders::default(),
            recovery: Recovery::default(),
            cpu_wait: CpuWait::default(),
            load_figure: None,
            poll,
            tracks_leader,
            // Events that do not fit are reported by the next poll.
            poll_events: Events::with_capacity(256),
            next_tick: Duration::ZERO,
            next_decay: Duration::ZERO,
        })
    }

    /// The real time since the start of the run.
    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// The time without the waits for a CPU. A busy machine is not the program's fault, so all
    /// timeouts use this clock.
    pub(super) fn timeout_clock(&self) -> Duration {
        self.now().saturating_sub(self.cpu_wait.total())
    }

    /// Whether the run has given up restarting this node's server.
    pub(super) fn is_abandoned(&self, node: usize) -> bool {
        self.servers.get(node).is_some_and(|server| server.is_abandoned)
    }

    /// Starts a node's server, or else its program, without waiting until it is ready.
    pub(super) fn start_node(&mut self, node: usize) -> Step {
        self.events.mark(Kind::Note, Some(node), self.now(), "starts");
        if let Some(file) = &self.program.server {
            return self.start_server(file, node);
        }
        let process = &mut self.nodes[node];
        let mut command = std::process::Command::new(&self.program.path);
        command.args(&self.program.arguments).current_dir(&process.directory);
        // `current_dir` does not update `PWD`, which would still name the test's own directory.
        command.env("PWD", &process.directory).env("SYNOD_DATA_DIR", &process.directory);
        let disk = process.disk.clone();
        process.start(command, disk.as_ref(), self.poll.registry(), node)?;
        self.send_init(node)
    }

    /// Kills all processes of a node: its server, the commands of faults on it, and its endpoints.
    pub(super) fn stop_node(&mut self, node: usize) -> anyhow::Result<()> {
        // The logs are read first, because a kill discards the pipes. An error is returned only at
        // the end, so that the processes are killed even if a log cannot be written.
        let result = self.finish_logs(node);
        if let Some(server) = self.servers.get_mut(node) {
            server.kill();
        }
        self.kill_commands(node);
        for endpoint in self.endpoints_of_node(node) {
            self.endpoint_mut(endpoint).kill();
        }
        result
    }

    /// Reads a node's logs now, including a last line without a newline.
    pub(super) fn finish_logs(&mut self, node: usize) -> anyhow::Result<()> {
        // Only a pipe that is marked is read, and the last output may not have been polled yet.
        for endpoint in self.endpoints_of_node(node) {
            self.endpoint_mut(endpoint).mark_ready(Channel::Stderr);
        }
        if let Some(server) = self.servers.get_mut(node) {
            server.mark_readable();
        }
        // With a limit of 0 bytes, an unfinished line of any length is taken.
        self.read_log(node, 0)
    }

    /// Waits for something to happen, at most until `wake` or the next tick, and handles it. With
    /// `Duration::MAX` as `wake`, only the tick limits the wait.
    pub(super) fn turn(&mut self, wake: Duration) -> Step {
        if interrupted() {
            return Err(anyhow!("interrupted").into());
        }
        let now = self.now();
        for endpoint in 0..self.endpoint_count() {
            self.endpoint_mut(endpoint).write_input(now);
        }
        self.poll_until(wake)?;
        // The time is taken before the reads, and the timeouts below are judged by it. So a reply
        // that has arrived by now cannot time out, however slow this loop is.
        let now = self.now();
        for node in 0..self.nodes.len() {
            self.read_log(node, LOG_PIECE_BYTES)?;
            for endpoint in self.endpoints_of_node(node) {
                self.read_messages(endpoint)?;
            }
        }
        while let Some((envelope, body)) = self.network.pop_due(now) {
            self.deliver(&envelope, &body, self.now())?;
        }
        self.route_packets(now)?;
        self.check_backlog(now)?;
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.tick(now)?;
        }
        Ok(())
    }

    /// Handles all that happens for some time.
    pub(super) fn wait(&mut self, time: Duration) -> Step {
        let end = self.now() + time;
        while self.now() < end {
            self.turn(end)?;
        }
        Ok(())
    }

    /// Sleeps until a pipe is ready, a delivery or tick is due, or `wake`. Marks the ready pipes.
    fn poll_until(&mut self, wake: Duration) -> Step {
        // With output left to read, the poll only collects new events, and does not sleep.
        let wait = if self.has_unread_output() {
            Duration::ZERO
        } else {
            let due = [self.network.next_due(), self.switch.next_due(), Some(self.next_tick)];
            let earliest = due.into_iter().flatten().fold(wake, Duration::min);
            earliest.saturating_sub(self.now())
        };
        let polled = self.poll.poll(&mut self.poll_events, Some(wait));
        // A signal such as Ctrl-C only ends the wait early. The next turn checks for it.
        if let Err(error) = polled
            && error.kind() != ErrorKind::Interrupted
        {
            return Err(anyhow!("cannot wait for the nodes: {error}").into());
        }
        for event in &self.poll_events {
            match Channel::from_token(event.token()) {
                (host, Channel::Cable) => self.switch.readable[host] = true,
                (node, Channel::ServerLog) => self.servers[node].mark_readable(),
                // `endpoint_mut` would borrow `poll_events` too.
                (endpoint, pipe) => match self.extra_client_index(endpoint) {
                    Some(extra) => self.extra_clients[extra].process.mark_ready(pipe),
                    None => self.nodes[endpoint].mark_ready(pipe),
                },
            }
        }
        Ok(())
    }

    /// Whether the last turn has left output unread. Events are edge-triggered, so none will come
    /// for that output.
    fn has_unread_output(&self) -> bool {
        (0..self.endpoint_count()).any(|endpoint| self.endpoint(endpoint).has_output())
            || self.servers.iter().any(Server::has_output)
            || self.switch.readable.contains(&true)
    }

    /// Handles what no pipe announces: exits of processes, timeouts, and faults that are due.
    fn tick(&mut self, now: Duration) -> Step {
        // The waits for a CPU are measured first, because the timeouts below leave them out. Exits
        // come before timeouts, so that a node that has crashed is not reported as hanging.
        self.sample_cpu_wait(now);
        self.cut_power_at_startup()?;
        for node in 0..self.nodes.len() {
            // The server comes first. If it has exited, its clients are killed with it, and their
            // exits are not counted against them.
            if let Some(file) = &self.program.server {
                self.supervise(file, node)?;
            }
            if let Some(how) = self.nodes[node].poll_exit() {
                self.on_node_exit(node, &how)?;
            }
            if self.is_setup_due(node) {
                self.send_setup(node)?;
            }
        }
        if let Some(file) = &self.program.server {
            self.supervise_extra_clients(file)?;
        }
        self.decay_activity(now);
        // With `--bin`, a new leader is recognized by its messages, when they are routed. The
        // packets of servers cannot be interpreted, so here the busiest server is taken for it.
        if self.tracks_leader && !self.servers.is_empty() {
            self.detect_new_leader_among_servers()?;
        }
        // `timeout_clock` would include the time since this turn read the replies. A reply that has
        // arrived in that time is still unread, and must not time out.
        let clock = now.saturating_sub(self.cpu_wait.total());
        self.expire_requests(clock)?;
        self.advance_faults(now)?;
        self.advance_readers(now)
    }

    fn sample_cpu_wait(&mut self, now: Duration) {
        let extra_clients = self.extra_clients.iter().map(|client| &client.process);
        let endpoints = self.nodes.iter().chain(extra_clients).filter_map(NodeProcess::pid);
        let servers = self.servers.iter().filter_map(Server::pid);
        self.cpu_wait.sample(now, endpoints.chain(servers));
    }

    /// Halves each node's *activity*, its count of sent messages, once a second. Faults aim at the
    /// node that is the busiest now, so old messages must count less.
    fn decay_activity(&mut self, now: Duration) {
        if now < self.next_decay {
            return;
        }
        self.next_decay = now + Duration::from_secs(1);
        for node in &mut self.nodes {
            node.activity /= 2;
        }
    }

    /// Handles the exit of a node's program, which with `--server` is only its client.
    fn on_node_exit(&mut self, node: usize, how: &str) -> Step {
        if self.program.server.is_some() {
            return self.on_client_process_exit(node, how);
        }
        // Read its last output first: a line that is not JSON may be the better explanation.
        // The event for that output may not have been polled yet, so the read is forced.
        self.nodes[node].mark_ready(Channel::Stdout);
        self.read_messages(node)?;
        // A program is right to stop when its disk fails. `kill_node` marks it as down and ends its
        // requests, and it is restarted when the fault ends.
        if self.had_disk_error(node) {
            self.kill_node(node)?;
            return Ok(());
        }
        Err(self.blame_for_crash(node, how))
    }

    /// Copies the new log lines of a node's processes to the page, and looks for a fatal one. An
    /// unfinished line is taken too if it is longer than `limit` bytes.
    fn read_log(&mut self, node: usize, limit: usize) -> anyhow::Result<()> {
        let start = self.start;
        let program = self.program;
        let events = &mut self.events;
        let mut show = |line: &str| {
            let now = start.elapsed();
            events.mark(Kind::Stderr, Some(node), now, line);
            if program.args.log_stderr {
                print_log(now, format_args!("{}: {line}", program.nodes[node]));
            }
        };
        let Some(file) = &program.server else { return self.nodes[node].read_log(limit, show) };

        // With `--server` the node has the server's log, and one for each client process. Only the
        // server is under test, so the server file's pattern `fatal-log` applies only to its log.
        // A fatal line is handled after the reads, because `show` borrows a part of `self`.
        let mut fatal_line = None;
        self.servers[node].read_log(file, limit, |line| {
            if fatal_line.is_none() && file.is_fatal(line) {
                fatal_line = Some(excerpt(&without_colors(line)));
            }
            show(line);
        })?;
        let mut show_client = |line: &str| show(&format!("client: {line}"));
        self.nodes[node].read_log(limit, &mut show_client)?;
        // The extra clients go to the nodes in turn. With three nodes, the second node has those at
        // the positions 1, 4, 7 and so on.
        let extra_clients_of_node =
            self.extra_clients.iter_mut().skip(node).step_by(self.nodes.len());
        for client in extra_clients_of_node {
            client.process.read_log(limit, &mut show_client)?;
        }
        if let Some(line) = fatal_line {
            self.on_fatal_log_line(node, &line);
        }
        Ok(())
    }
}

/// Creates a node's directory and log, and its disk if the trial has disk faults.
fn create_node(program: &Program, trial: &Trial, name: &str) -> anyhow::Result<NodeProcess> {
    let run = &trial.directory;
    // With `--server`, this process is only a client, and `n1.log` belongs to the server.
    let log_name = if program.server.is_some() { format!("{name}.client") } else { name.into() };
    let mut node = NodeProcess::create(name, Log::create(&log_name, run)?, run)?;
    if trial.schedule.0.iter().any(|fault| fault.kind.is_of_disk()) {
        let disk = create_disk(&node.directory, run).context("cannot prepare disk faults")?;
        node.disk = Some(disk);
    }
    Ok(node)
}

/// Prints a line of `--log-stderr`, `--log-net-send` or `--log-net-recv`, after its time.
pub(super) fn print_log(now: Duration, text: std::fmt::Arguments<'_>) {
    // One write, so that the lines of parallel runs do not mix.
    _ = std::io::stderr().write_all(format!("{:8.3} {text}\n", now.as_secs_f64()).as_bytes());
}
