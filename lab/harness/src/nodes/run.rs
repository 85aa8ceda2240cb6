//! The event loop of a run: it reads what the nodes print, routes it, and watches for nodes that misbehave.

use std::io::{ErrorKind, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use mio::{Events, Poll};
use synod_core::Rng;
use synod_rig::interrupted;

use super::address::{Address, CLIENTS_ROW, SERVICES};
use super::clients::Clients;
use super::history::History;
use super::nemesis::Nemesis;
use super::network::{Envelope, Network};
use super::node::{LINE_BYTES_MAX, Node, Stage};
use super::program::Program;
use super::services::{STORED_BYTES_MAX, Services};
use crate::events::{EventLog, Kind, excerpt};
use crate::message::{self, Message};
use crate::outcome::Verdict;
use crate::schedule::FaultKind;
use crate::subject::Trial;
use crate::workloads::Workload;

/// How many bytes of undelivered messages `synod test` holds before it reports a flood.
const BACKLOG_BYTES_MAX: usize = 128 << 20;

/// A log line that grows past this is shown in pieces.
const LOG_PIECE_BYTES: usize = 64 << 10;

/// The interval at which timeouts, faults and exits are checked.
const TICK: Duration = Duration::from_millis(10);

/// Why a run ends early.
pub(super) enum Stop {
    /// A node misbehaved.
    Misbehaved(usize, Verdict),
    /// The test itself cannot continue.
    Error(anyhow::Error),
}

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Stop {
        Stop::Error(error)
    }
}

pub(super) type Step<T = ()> = Result<T, Stop>;

pub(super) struct Run<'a> {
    pub(super) program: &'a Program,
    pub(super) trial: &'a Trial,
    /// The row of a node on the page is its position here.
    pub(super) nodes: Vec<Node>,
    pub(super) network: Network,
    pub(super) clients: Clients,
    pub(super) workload: Box<dyn Workload>,
    pub(super) nemesis: Nemesis,
    pub(super) history: History,
    pub(super) events: EventLog,
    pub(super) warnings: Vec<String>,
    pub(super) rng: Rng,
    services: Services,
    start: Instant,
    poll: Poll,
    ready: Events,
    next_tick: Duration,
    next_second: Duration,
}

impl<'a> Run<'a> {
    pub(super) fn new(program: &'a Program, trial: &'a Trial) -> anyhow::Result<Run<'a>> {
        let mut rng = Rng::new(trial.seed).fork();
        let mut events = EventLog::default();
        for name in program.nodes.iter().map(String::as_str).chain([CLIENTS_ROW]) {
            events.row(name);
        }
        Ok(Run {
            program,
            trial,
            nodes: program
                .nodes
                .iter()
                .map(|name| Node::create(name, &trial.directory))
                .collect::<Result<_, _>>()?,
            network: Network::new(program, rng.fork()),
            clients: Clients::new(program.nodes.len(), program.clients),
            workload: program.workload.create(rng.fork()),
            nemesis: Nemesis::default(),
            history: History::create(&trial.directory)?,
            events,
            warnings: program.workload.unused_flags(),
            services: Services::new(rng.fork()),
            rng,
            start: Instant::now(),
            poll: Poll::new().context("cannot create an event queue")?,
            ready: Events::with_capacity(256),
            next_tick: Duration::ZERO,
            next_second: Duration::ZERO,
        })
    }

    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(super) fn start_node(&mut self, node: usize) -> Step {
        self.nodes[node].start(self.program, self.poll.registry(), node)?;
        self.events.mark(Kind::Note, Some(node), self.now(), "starts");
        self.send_init(node)
    }

    /// Kills a node, and keeps the rest of its log.
    pub(super) fn stop_node(&mut self, node: usize) -> anyhow::Result<()> {
        self.nodes[node].wake(2);
        let result = self.read_log(node, 0);
        self.nodes[node].kill();
        result
    }

    /// Waits for something to happen, at most until `wake`, and handles it.
    pub(super) fn turn(&mut self, wake: Duration) -> Step {
        if interrupted() {
            return Err(anyhow!("interrupted").into());
        }
        let now = self.now();
        self.nodes.iter_mut().for_each(|node| node.write_input(now));
        let wake = wake.min(self.next_tick).min(self.network.next_due().unwrap_or(Duration::MAX));
        let wait = if self.nodes.iter().any(Node::has_output) {
            Duration::ZERO
        } else {
            wake.saturating_sub(self.now())
        };
        match self.poll.poll(&mut self.ready, Some(wait)) {
            Err(error) if error.kind() != ErrorKind::Interrupted => {
                return Err(anyhow!("cannot wait for the nodes: {error}").into());
            }
            _ => {
                self.ready.iter().for_each(|event| self.nodes[event.token().0 / 3].wake(event.token().0 % 3))
            }
        }
        // Taken before the reads: a reply that was there by now cannot time out, however slow this loop is.
        let now = self.now();
        for node in 0..self.nodes.len() {
            self.read_log(node, LOG_PIECE_BYTES)?;
            self.read_messages(node)?;
        }
        while let Some((envelope, body)) = self.network.pop_due(now) {
            self.deliver(&envelope, &body, self.now())?;
        }
        self.check_backlog(now)?;
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.tick(now)?;
        }
        Ok(())
    }

    fn tick(&mut self, now: Duration) -> Step {
        for node in 0..self.nodes.len() {
            if let Some(how) = self.nodes[node].exit() {
                // A line that is not JSON may be the better explanation.
                self.nodes[node].wake(1);
                self.read_messages(node)?;
                return Err(self.crashed(node, &how));
            }
            let awaits_setup =
                self.nodes[node].stage == Stage::Initialized && self.clients.all[node].pending.is_none();
            // At the start of the run, the setup waits until all nodes are initialized.
            if awaits_setup
                && (self.nodes[node].was_killed
                    || self.nodes.iter().all(|other| other.stage != Stage::Starting))
            {
                self.send_setup(node)?;
            }
        }
        if now >= self.next_second {
            self.next_second = now + Duration::from_secs(1);
            self.nodes.iter_mut().for_each(|node| node.activity /= 2);
        }
        self.expire_requests(now)?;
        self.advance_faults(now)
    }

    fn read_log(&mut self, node: usize, limit: usize) -> anyhow::Result<()> {
        let (start, program, events) = (self.start, self.program, &mut self.events);
        self.nodes[node].read_log(limit, |line| {
            let now = start.elapsed();
            events.mark(Kind::Stderr, Some(node), now, line);
            if program.args.log_stderr {
                print_log(now, format_args!("{}: {line}", program.nodes[node]));
            }
        })
    }

    fn read_messages(&mut self, node: usize) -> Step {
        self.nodes[node].read_output();
        let mut line = Vec::new();
        while let Some(next) = self.nodes[node].next_line() {
            line.clear();
            line.extend_from_slice(next);
            self.route(node, &line)?;
        }
        if !line.is_empty() {
            self.nodes[node].last_line = line;
        }
        Ok(())
    }

    fn route(&mut self, node: usize, line: &[u8]) -> Step {
        let refuse = |run: &Self, class, what: &str| {
            let start = String::from_utf8_lossy(line[..line.len().min(1024)].trim_ascii_end());
            run.misbehaved(node, class, &format!("{what}: {}", excerpt(&start)))
        };
        if line.len() > LINE_BYTES_MAX {
            return Err(refuse(
                self,
                "flood",
                &format!("floods its output with a line of more than {} MiB", LINE_BYTES_MAX >> 20),
            ));
        }
        let Ok(text) = str::from_utf8(line) else {
            return Err(refuse(self, "protocol", "printed a line that is not UTF-8, and so not JSON"));
        };
        let text = text.trim_start_matches('\u{feff}').trim_ascii();
        if text.is_empty() {
            return Ok(());
        }
        let message =
            Message::parse(text).map_err(|what| refuse(self, "protocol", &format!("printed {what}")))?;
        let address = |field: &str, name: &str| match self.network.address(name) {
            Some(Address::Client(number)) if number >= self.clients.named => Err(field.to_owned()),
            address => address.ok_or_else(|| field.to_owned()),
        };
        let (src, dest) = address("src", &message.src)
            .and_then(|src| Ok((src, address("dest", &message.dest)?)))
            .map_err(|field| {
                refuse(
                    self,
                    "protocol",
                    &format!("printed a message whose \"{field}\" is not a node, client or service"),
                )
            })?;
        let (now, sender) = (self.now(), &mut self.nodes[node]);
        sender.sent += 1;
        sender.sent_bytes += line.len() as u64;
        sender.last_output = now;
        sender.activity += u64::from(!matches!(dest, Address::Client(_)));
        if matches!(dest, Address::Node(_)) {
            sender.admit_peers();
        }
        self.send(Address::Node(node), src, dest, message.body)
    }

    /// Puts a message into the network.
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

    fn deliver(&mut self, envelope: &Envelope, body: &str, now: Duration) -> Step {
        let lost = self.obstacle(envelope, now);
        self.draw(envelope, body, now, lost);
        if lost.is_some() {
            return Ok(());
        }
        self.network.traffic.delivered += 1;
        let (src, dest) = (self.name(envelope.src), self.name(envelope.dest));
        if self.program.args.log_net_recv {
            print_log(now, format_args!("recv {src} → {dest} {body}"));
        }
        match envelope.dest {
            Address::Node(node) => {
                let (id, Node { backlog, held, .. }) = (envelope.id, &mut self.nodes[node]);
                let backlog = held.as_mut().filter(|_| link(envelope).is_some()).unwrap_or(backlog);
                _ = writeln!(backlog, r#"{{"id":{id},"src":"{src}","dest":"{dest}","body":{body}}}"#);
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

    /// Why a message cannot be delivered now.
    fn obstacle(&mut self, envelope: &Envelope, now: Duration) -> Option<&'static str> {
        let Address::Node(to) = envelope.dest else { return None };
        if link(envelope).is_some_and(|link| !self.nemesis.passes(envelope, link, now)) {
            return Some("partition");
        }
        let node = &self.nodes[to];
        if node.stage == Stage::Down {
            self.nemesis.count_message(FaultKind::Kill, to);
            return Some("the node is down");
        }
        if node.paused {
            self.nemesis.count_message(FaultKind::Pause, to);
            // The senders are not to blame for this backlog, so it must stay below the limit for floods.
            if node.queued_bytes() > BACKLOG_BYTES_MAX / 2 / self.nodes.len() {
                return Some("the paused node's input is full");
            }
        }
        None
    }

    fn check_backlog(&self, now: Duration) -> Step {
        let queued: usize = self.nodes.iter().map(Node::queued_bytes).sum();
        if queued + self.network.delayed_bytes <= BACKLOG_BYTES_MAX {
            return Ok(());
        }
        let most = |measure: fn(&Node) -> u64| {
            (0..self.nodes.len()).max_by_key(|&it| measure(&self.nodes[it])).unwrap_or(0)
        };
        let (sender, receiver) = (most(|node| node.sent_bytes), most(|node| node.queued_bytes() as u64));
        let (limit, stalled) = (BACKLOG_BYTES_MAX >> 20, now.saturating_sub(self.nodes[receiver].last_input));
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
        let (label, body) = (message::label(body), &body[..body.floor_char_boundary(512)]);
        let (kind, text) = match lost {
            Some(why) => (Kind::Lost, [label, " (lost: ", why, ") ", body].concat()),
            None => (Kind::Message, [label, " ", body].concat()),
        };
        self.events.message(kind, rows, envelope.sent, now, &text);
    }
}

/// The two nodes of a message that crosses the network between them.
fn link(envelope: &Envelope) -> Option<(usize, usize)> {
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

fn print_log(now: Duration, text: std::fmt::Arguments<'_>) {
    // One write, so that the lines of parallel runs do not mix.
    _ = std::io::stderr().write_all(format!("{:8.3} {text}\n", now.as_secs_f64()).as_bytes());
}
