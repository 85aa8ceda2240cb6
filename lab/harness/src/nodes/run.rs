//! The event loop of a run: it reads what the nodes print, routes it, and watches for nodes that
//! misbehave.
//!
//! Start at [`ProgramRun::turn`]. A message passes `route`, which parses it, `send`, which may
//! delay or lose it, and `deliver`. Timeouts, exits and faults are handled by `tick`.
//!
//! An *endpoint* is a process that gets requests: a node, or with `--server` one of the extra
//! client processes of a node. All times are measured from the start of the run.

use std::io::{ErrorKind, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use mio::{Events, Poll};
use synod_core::Rng;
use synod_rig::{CpuWait, interrupted};

use super::address::{Address, CLIENTS_ROW, Channel, SERVICES};
use super::clients::Clients;
use super::clocks::Clocks;
use super::execution::Execution;
use super::extra_client::ExtraClient;
use super::history::History;
use super::leaders::Leaders;
use super::log_pattern::without_colors;
use super::nemesis::{Nemesis, StartupLoss};
use super::network::{Envelope, Network};
use super::node::{LINE_BYTES_MAX, NodeProcess, Stage, create_disk};
use super::output::Log;
use super::overlaps::Overlaps;
use super::program::Program;
use super::recovery::Recovery;
use super::server::Server;
use super::services::{STORED_BYTES_MAX, Services};
use super::switch::Switch;
use crate::events::{EventLog, Kind, excerpt};
use crate::message::{self, Message};
use crate::outcome::{Figure, TrialVerdict};
use crate::schedule::{Aim, FaultKind};
use crate::subject::Trial;
use crate::workloads::{Ledger, Workload};

/// How many bytes of undelivered messages `synod test` holds before it reports a flood.
const BACKLOG_BYTES_MAX: usize = 128 << 20;

/// A log line that grows past this is shown in pieces.
const LOG_PIECE_BYTES: usize = 64 << 10;

/// The interval at which timeouts, faults and exits are checked.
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
    /// The row of a node on the page is its position here.
    pub(super) nodes: Vec<NodeProcess>,
    pub(super) extra_clients: Vec<ExtraClient>,
    /// The commands of the active faults of the server file.
    pub(super) executions: Vec<Execution<'a>>,
    /// With `--server`, the server of each node; otherwise empty.
    pub(super) servers: Vec<Server>,
    /// How the servers have failed, each with its node.
    pub(super) server_failures: Vec<(usize, TrialVerdict)>,
    pub(super) switch: Switch,
    pub(super) network: Network,
    pub(super) clients: Clients,
    pub(super) workload: Box<dyn Workload>,
    pub(super) ledger: Option<Box<dyn Ledger>>,
    pub(super) nemesis: Nemesis,
    pub(super) history: History,
    pub(super) events: EventLog,
    pub(super) warnings: Vec<String>,
    pub(super) rng: Rng,
    pub(super) phase: Phase,
    pub(super) leaders: Leaders,
    pub(super) recovery: Recovery,
    /// The servers' wall clocks, in a run with `clock` faults.
    pub(super) clocks: Option<Clocks>,
    pub(super) startup_losses: Vec<StartupLoss>,
    pub(super) overlaps: Overlaps,
    /// A replica that was still changing when the wait for convergence ended.
    pub(super) catching_up: Option<usize>,
    pub(super) cpu_wait: CpuWait,
    pub(super) load_figure: Option<Figure>,
    pub(super) poll: Poll,
    /// Whether a scheduled fault needs to know the leader. Only then is every message inspected.
    awaits_leaders: bool,
    services: Services,
    start: Instant,
    ready: Events,
    next_tick: Duration,
    /// When the nodes' activity is halved next.
    next_second: Duration,
}

impl<'a> ProgramRun<'a> {
    /// Creates the directories, logs and network of a trial. No node runs yet.
    pub(super) fn new(program: &'a Program, trial: &'a Trial) -> anyhow::Result<ProgramRun<'a>> {
        let mut rng = Rng::new(trial.seed).fork();
        let mut events = EventLog::default();
        for name in program.nodes.iter().map(String::as_str).chain([CLIENTS_ROW]) {
            events.row(name);
        }
        let directory = &trial.directory;
        let faults = &trial.schedule.0;
        let mut nodes = Vec::new();
        let mut servers = Vec::new();
        for name in &program.nodes {
            let mut log = name.clone();
            if program.server.is_some() {
                servers.push(Server::create(name, directory)?);
                log += ".client";
            }
            let mut node = NodeProcess::create(name, Log::create(&log, directory)?, directory)?;
            if faults.iter().any(|fault| fault.kind.is_of_disk()) {
                node.disk = Some(
                    create_disk(&node.directory, directory)
                        .context("cannot prepare disk faults")?,
                );
            }
            nodes.push(node);
        }
        let mut clocks = None;
        if faults.iter().any(|fault| fault.kind == FaultKind::Clock) {
            clocks = Some(
                Clocks::create(directory, nodes.len()).context("cannot prepare clock faults")?,
            );
        }
        let poll = Poll::new().context("cannot create an event queue")?;
        let clients = Clients::new(program, &trial.schedule);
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
            awaits_leaders: faults
                .iter()
                .any(|fault| fault.kind == FaultKind::Leader || fault.aim == Aim::NewLeader),
            ready: Events::with_capacity(256),
            next_tick: Duration::ZERO,
            next_second: Duration::ZERO,
        })
    }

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
    pub(super) fn start_node(&mut self, number: usize) -> Step {
        self.events.mark(Kind::Note, Some(number), self.now(), "starts");
        if let Some(file) = &self.program.server {
            return self.start_server(file, number);
        }
        let node = &mut self.nodes[number];
        let mut command = std::process::Command::new(&self.program.path);
        command.args(&self.program.arguments).current_dir(&node.directory);
        command.env("PWD", &node.directory).env("SYNOD_DATA_DIR", &node.directory);
        node.start(command, node.disk.clone().as_ref(), self.poll.registry(), number)?;
        self.send_init(number)
    }

    /// Kills a node, and keeps the rest of its logs.
    pub(super) fn stop_node(&mut self, node: usize) -> anyhow::Result<()> {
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
        for endpoint in self.endpoints_of_node(node) {
            self.endpoint_mut(endpoint).wake(Channel::Stderr);
        }
        if let Some(server) = self.servers.get_mut(node) {
            server.wake();
        }
        self.read_log(node, 0)
    }

    /// Waits for something to happen, at most until `wake`, and handles it.
    pub(super) fn turn(&mut self, wake: Duration) -> Step {
        if interrupted() {
            return Err(anyhow!("interrupted").into());
        }
        let now = self.now();
        for endpoint in 0..self.endpoint_count() {
            self.endpoint_mut(endpoint).write_input(now);
        }
        self.poll_until(wake)?;
        // Taken before the reads: a reply that was there by now cannot time out, however slow this
        // loop is.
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

    /// Sleeps until a pipe is ready, a delivery or tick is due, or `wake`. Marks the ready pipes.
    fn poll_until(&mut self, wake: Duration) -> Step {
        let due = [self.network.next_due(), self.switch.next_due(), Some(self.next_tick)];
        let wake = due.into_iter().flatten().fold(wake, Duration::min);
        // Events are edge-triggered: none will come for output that the last turn has left unread.
        let has_unread_output = (0..self.endpoint_count())
            .any(|endpoint| self.endpoint(endpoint).has_output())
            || self.servers.iter().any(Server::has_output)
            || self.switch.readable.contains(&true);
        let wait = if has_unread_output { Duration::ZERO } else { wake.saturating_sub(self.now()) };
        let polled = self.poll.poll(&mut self.ready, Some(wait));
        if let Err(error) = polled
            && error.kind() != ErrorKind::Interrupted
        {
            return Err(anyhow!("cannot wait for the nodes: {error}").into());
        }
        for event in &self.ready {
            match Channel::of(event.token()) {
                (host, Channel::Cable) => self.switch.readable[host] = true,
                (node, Channel::ServerLog) => self.servers[node].wake(),
                (endpoint, pipe) => match endpoint.checked_sub(self.nodes.len()) {
                    Some(extra) => self.extra_clients[extra].process.wake(pipe),
                    None => self.nodes[endpoint].wake(pipe),
                },
            }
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

    /// Handles what no pipe announces: exits of processes, timeouts, and faults that are due.
    fn tick(&mut self, now: Duration) -> Step {
        let servers = self.servers.iter().filter_map(Server::pid);
        let extra_clients = self.extra_clients.iter().map(|client| &client.process);
        self.cpu_wait.sample(
            now,
            self.nodes.iter().chain(extra_clients).filter_map(NodeProcess::pid).chain(servers),
        );
        self.cut_power_at_startup()?;
        for node in 0..self.nodes.len() {
            if let Some(file) = &self.program.server {
                self.supervise(file, node)?;
            }
            if let Some(how) = self.nodes[node].exit() {
                self.node_exited(node, &how)?;
            }
            if self.is_setup_due(node) {
                self.send_setup(node)?;
            }
        }
        if let Some(file) = &self.program.server {
            self.supervise_extra_clients(file)?;
        }
        if now >= self.next_second {
            self.next_second = now + Duration::from_secs(1);
            // Faults aim at the node that is the busiest now, so old messages must count less.
            self.nodes.iter_mut().for_each(|node| node.activity /= 2);
        }
        if self.awaits_leaders && !self.servers.is_empty() {
            self.compare_activity()?;
        }
        self.expire_requests(now.saturating_sub(self.cpu_wait.total()))?;
        self.advance_faults(now)?;
        self.advance_readers(now)
    }

    /// Handles the exit of a node's program, which with `--server` is only its client.
    fn node_exited(&mut self, node: usize, how: &str) -> Step {
        // A line that is not JSON may be the better explanation.
        self.nodes[node].wake(Channel::Stdout);
        self.read_messages(node)?;
        if self.program.server.is_some() {
            // The client's last reply may have set off a fault, which has killed the node by now.
            if self.nodes[node].pid().is_some() {
                self.client_exited(node, how)?;
            }
            return Ok(());
        }
        // A program is right to stop when its disk fails.
        if self.had_disk_error(node) {
            self.kill_node(node)?;
            return Ok(());
        }
        Err(self.crashed(node, how))
    }

    /// Whether a node has answered `init`, and should now get the workload's setup.
    fn is_setup_due(&self, node: usize) -> bool {
        if self.nodes[node].stage != Stage::Initialized || self.clients.all[node].pending.is_some()
        {
            return false;
        }
        // At the start of the run, the setup waits until all nodes are initialized.
        self.nodes[node].was_killed || self.nodes.iter().all(|other| other.stage != Stage::Starting)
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
        let mut fatal_line = None;
        self.servers[node].read_log(file, limit, |line| {
            if fatal_line.is_none()
                && file.fatal_log.as_ref().is_some_and(|pattern| pattern.matches(line))
            {
                fatal_line = Some(excerpt(&without_colors(line)));
            }
            show(line);
        })?;
        let mut show_client = |line: &str| show(&format!("client: {line}"));
        self.nodes[node].read_log(limit, &mut show_client)?;
        for client in self.extra_clients.iter_mut().skip(node).step_by(self.nodes.len()) {
            client.process.read_log(limit, &mut show_client)?;
        }
        if let Some(line) = fatal_line {
            self.logged_fatal_line(node, &line);
        }
        Ok(())
    }

    /// Routes the complete lines that an endpoint has printed.
    pub(super) fn read_messages(&mut self, endpoint: usize) -> Step {
        self.endpoint_mut(endpoint).read_output();
        let mut line = Vec::new();
        while let Some(next) = self.endpoint_mut(endpoint).next_line() {
            line.clear();
            line.extend_from_slice(next);
            self.route(endpoint, &line)?;
        }
        if !line.is_empty() {
            self.endpoint_mut(endpoint).last_line = line;
        }
        Ok(())
    }

    /// Parses a line of an endpoint's output; `None` if it is blank. Anything but a message between
    /// known addresses ends the run.
    fn parse_line<'line>(
        &self,
        endpoint: usize,
        line: &'line [u8],
    ) -> Step<Option<AddressedMessage<'line>>> {
        let refuse = |class, what: &str| {
            let start = String::from_utf8_lossy(line[..line.len().min(1024)].trim_ascii_end());
            self.misbehaved(endpoint, class, &format!("{what}: {}", excerpt(&start)))
        };
        if line.len() > LINE_BYTES_MAX {
            let what =
                format!("floods its output with a line of more than {} MiB", LINE_BYTES_MAX >> 20);
            return Err(refuse("flood", &what));
        }
        let Ok(text) = str::from_utf8(line) else {
            return Err(refuse("protocol", "printed a line that is not UTF-8, and so not JSON"));
        };
        // Some runtimes begin their output with a byte order mark.
        let text = text.trim_start_matches('\u{feff}').trim_ascii();
        if text.is_empty() {
            return Ok(None);
        }
        let message =
            Message::parse(text).map_err(|what| refuse("protocol", &format!("printed {what}")))?;
        let unknown = |field: &str| {
            let what =
                format!("printed a message whose \"{field}\" is not a node, client or service");
            refuse("protocol", &what)
        };
        let src = self.known_address(&message.src).ok_or_else(|| unknown("src"))?;
        let dest = self.known_address(&message.dest).ok_or_else(|| unknown("dest"))?;
        Ok(Some(AddressedMessage { src, dest, body: message.body }))
    }

    /// Resolves the name of a node, of a service, or of a client that has existed in this run.
    fn known_address(&self, name: &str) -> Option<Address> {
        match self.network.address(name)? {
            Address::Client(number) if number >= self.clients.named => None,
            address => Some(address),
        }
    }

    /// Sends the message that an endpoint has printed, and starts a fault that has waited for it.
    fn route(&mut self, endpoint: usize, line: &[u8]) -> Step {
        let Some(AddressedMessage { src, dest, body }) = self.parse_line(endpoint, line)? else {
            return Ok(());
        };
        let node = endpoint % self.nodes.len();
        let now = self.now();
        self.endpoint_mut(endpoint).last_output = now;
        let sender = &mut self.nodes[node];
        sender.sent += 1;
        sender.sent_bytes += line.len() as u64;
        sender.activity += u64::from(!matches!(dest, Address::Client(_)));
        let Address::Node(peer) = dest else {
            return self.send(Address::Node(node), src, dest, body);
        };
        // A node that writes to a peer may need the answer to finish its start.
        sender.admit_peers();
        if self.awaits_leaders {
            let is_new_leader = self.leaders.observe(node, peer, body, now);
            if is_new_leader {
                self.strike(&Aim::NewLeader, node, |_| true)?;
            }
        }
        self.send(Address::Node(node), src, dest, body)?;
        self.sent_to_peer(node)
    }

    /// Puts a message into the network. `from` is the real sender, which decides the link and its
    /// faults; `src` is the sender that the message names.
    pub(super) fn send(&mut self, from: Address, src: Address, dest: Address, body: &str) -> Step {
        let now = self.now();
        let (mut envelope, mut delay) = self.network.admit(from, src, dest, now);
        if self.program.args.log_net_send {
            print_log(now, format_args!("send {} → {} {body}", self.name(src), self.name(dest)));
        }
        if let Some((from, to)) = link(&envelope) {
            let Some((extra, duplicate)) = self.nemesis.disturb(&mut envelope, from, to) else {
                self.draw(&envelope, body, now, Some("loss"));
                return Ok(());
            };
            if let Some(later) = duplicate {
                self.network.delay(Envelope { held_by: None, ..envelope }, body, delay + later);
            }
            delay += extra;
        }
        if delay.is_zero() {
            return self.deliver(&envelope, body, now);
        }
        self.network.delay(envelope, body, delay);
        Ok(())
    }

    /// Hands a message to its node, client or service, unless a fault is in the way.
    fn deliver(&mut self, envelope: &Envelope, body: &str, now: Duration) -> Step {
        let lost = self.obstacle(envelope, now);
        self.draw(envelope, body, now, lost);
        if lost.is_some() {
            return Ok(());
        }
        self.network.traffic.delivered += 1;
        let src = self.name(envelope.src);
        let dest = self.name(envelope.dest);
        if self.program.args.log_net_recv {
            print_log(now, format_args!("recv {src} → {dest} {body}"));
        }
        match envelope.dest {
            Address::Node(node) => {
                let id = envelope.id;
                let NodeProcess { backlog, held, .. } =
                    self.endpoint_mut(self.receiving_endpoint(envelope, node));
                // A starting node gets `init` at once, but the messages of its peers wait.
                let backlog = match held {
                    Some(held) if link(envelope).is_some() => held,
                    _ => backlog,
                };
                _ = writeln!(
                    backlog,
                    r#"{{"id":{id},"src":"{src}","dest":"{dest}","body":{body}}}"#
                );
                Ok(())
            }
            Address::Client(number) => self.reply(number, envelope, body),
            Address::Service(service) => {
                let Address::Node(caller) = envelope.from else { return Ok(()) };
                let reply = self.services.call(service, envelope.src, body);
                if self.services.stored_bytes > STORED_BYTES_MAX {
                    let what = format!(
                        "floods {dest}, which holds more than {} MiB: {}",
                        STORED_BYTES_MAX >> 20,
                        excerpt(body)
                    );
                    return Err(self.misbehaved(caller, "flood", &what));
                }
                // Replies are larger than requests, so the backlog can grow a lot within one turn.
                self.check_backlog(now)?;
                self.send(envelope.dest, envelope.dest, envelope.src, &reply)
            }
        }
    }

    /// The process that gets a message to a node: for a request, the process of its client.
    fn receiving_endpoint(&self, envelope: &Envelope, node: usize) -> usize {
        let Address::Client(number) = envelope.from else { return node };
        self.clients.by_number.get(&number).map_or(node, |&client| self.endpoint_of_client(client))
    }

    /// Why a message cannot be delivered now.
    fn obstacle(&mut self, envelope: &Envelope, now: Duration) -> Option<&'static str> {
        let Address::Node(to) = envelope.dest else { return None };
        if link(envelope).is_some_and(|link| !self.nemesis.passes(envelope, link, now)) {
            return Some("partition");
        }
        let node = self.endpoint(self.receiving_endpoint(envelope, to));
        if matches!(node.stage, Stage::Down | Stage::Booting) {
            self.nemesis.count_message(FaultKind::Kill, to);
            return Some("the node is down");
        }
        if node.paused {
            let queued_bytes = node.queued_bytes();
            self.nemesis.count_message(FaultKind::Pause, to);
            // The senders are not to blame for this backlog, so it must stay below the limit for
            // floods.
            if queued_bytes > BACKLOG_BYTES_MAX / 2 / self.nodes.len() {
                return Some("the paused node's input is full");
            }
        }
        None
    }

    /// Ends the run before undelivered messages exhaust the memory. It blames the node with the
    /// longest queue if that node neither reads nor prints, and otherwise the one that has sent the
    /// most.
    fn check_backlog(&self, now: Duration) -> Step {
        let queued: usize = self.nodes.iter().map(NodeProcess::queued_bytes).sum();
        if queued + self.network.delayed_bytes <= BACKLOG_BYTES_MAX {
            return Ok(());
        }
        let most = |measure: fn(&NodeProcess) -> u64| {
            (0..self.nodes.len()).max_by_key(|&node| measure(&self.nodes[node])).unwrap_or(0)
        };
        let sender = most(|node| node.sent_bytes);
        let receiver = most(|node| node.queued_bytes() as u64);
        let limit = BACKLOG_BYTES_MAX >> 20;
        let stalled = now.saturating_sub(self.nodes[receiver].last_input);
        let is_silent = now.saturating_sub(self.nodes[receiver].last_output) > self.program.timeout;
        if stalled > self.program.timeout && is_silent && !self.nodes[receiver].paused {
            let what = format!(
                "hangs: it has read no input for {} s, and {limit} MiB of messages wait",
                stalled.as_secs()
            );
            return Err(self.misbehaved(receiver, "hang", &what));
        }
        let node = &self.nodes[sender];
        let what = format!(
            "floods the network: it has sent {} messages, and {limit} MiB wait for delivery",
            node.sent
        );
        Err(self.misbehaved(sender, "flood", &format!("{what}{}", node.last_message())))
    }

    fn name(&self, address: Address) -> Name<'a> {
        match address {
            Address::Node(node) => Name::Fixed(&self.program.nodes[node]),
            Address::Service(service) => Name::Fixed(SERVICES[service]),
            Address::Client(number) => Name::Client(number),
        }
    }

    /// Records a message for the page.
    fn draw(&mut self, envelope: &Envelope, body: &str, now: Duration, lost: Option<&str>) {
        let mut row = |address| match address {
            Address::Node(node) => node,
            Address::Client(_) => self.nodes.len(),
            Address::Service(service) => self.events.row(SERVICES[service]),
        };
        let rows = (row(envelope.from), row(envelope.dest));
        let label = message::label(body);
        let body = &body[..body.floor_char_boundary(512)];
        let (kind, text) = match lost {
            Some(why) => (Kind::Lost, [label, " (lost: ", why, ") ", body].concat()),
            None => (Kind::Message, [label, " ", body].concat()),
        };
        self.events.message(kind, rows, envelope.sent, now, &text);
    }
}

/// A message whose `src` and `dest` have been resolved.
struct AddressedMessage<'line> {
    src: Address,
    dest: Address,
    body: &'line str,
}

/// The two nodes of a message that crosses the network between them.
pub(super) fn link(envelope: &Envelope) -> Option<(usize, usize)> {
    match (envelope.from, envelope.dest) {
        (Address::Node(from), Address::Node(to)) if from != to => Some((from, to)),
        _ => None,
    }
}

/// An address as it is written in messages.
enum Name<'a> {
    Fixed(&'a str),
    Client(u64),
}

impl std::fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Name::Fixed(name) => f.write_str(name),
            Name::Client(number) => write!(f, "c{number}"),
        }
    }
}

pub(super) fn print_log(now: Duration, text: std::fmt::Arguments<'_>) {
    // One write, so that the lines of parallel runs do not mix.
    _ = std::io::stderr().write_all(format!("{:8.3} {text}\n", now.as_secs_f64()).as_bytes());
}
