//! Carries each message from the process that has printed it to its node, client or service.
//!
//! A message passes `route`, which parses it, `transmit`, which may delay or lose it, and
//! `deliver`. Without a delay, all three happen before the sender's next line is read. So a fault
//! can start between two lines of a node.
//!
//! The program under test is not trusted. A line that is no message, or more traffic than fits into
//! memory, ends the run with a verdict against its sender.
//!
//! A message's envelope has two senders. `from` is the real one, and `src` is the one that the
//! message names and that gets the reply. They differ if a node forwards a client's request.
//! Network faults hit only the messages on links.

use std::io::Write;
use std::time::Duration;

use super::address::{Address, SERVICES};
use super::network::Envelope;
use super::node::{LINE_BYTES_MAX, NodeProcess, Stage};
use super::run::{BACKLOG_BYTES_MAX, ProgramRun, Step, Stop, print_log};
use super::services::STORED_BYTES_MAX;
use crate::events::{Kind, excerpt};
use crate::message::{self, Message};
use crate::schedule::{Aim, FaultKind};

/// How much of a bad line is decoded for the verdict, which quotes only an excerpt.
const QUOTED_LINE_BYTES: usize = 1024;

/// How much of a body is copied for the page, which shows only an excerpt.
const SHOWN_BODY_BYTES: usize = 512;

/// A message whose `src` and `dest` have been resolved.
struct AddressedMessage<'line> {
    src: Address,
    dest: Address,
    body: &'line str,
}

/// An address as it is written in messages. It can be printed without allocating a string.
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

impl<'a> ProgramRun<'a> {
    /// Routes the complete lines that an endpoint has printed.
    pub(super) fn read_messages(&mut self, endpoint: usize) -> Step {
        self.endpoint_mut(endpoint).read_output();
        // Each line is copied, because routing it may kill the process that holds the buffer.
        let mut line = Vec::new();
        while let Some(next) = self.endpoint_mut(endpoint).next_line() {
            line.clear();
            line.extend_from_slice(next);
            self.route(endpoint, &line)?;
        }
        // The last line is kept for verdicts and warnings, which quote it. `line` is empty if there
        // was no new line, and the earlier one then stays.
        if !line.is_empty() {
            self.endpoint_mut(endpoint).last_line = line;
        }
        Ok(())
    }

    /// Sends the message that an endpoint has printed, and starts a fault that has waited for it.
    fn route(&mut self, endpoint: usize, line: &[u8]) -> Step {
        let Some(AddressedMessage { src, dest, body }) = self.parse_line(endpoint, line)? else {
            return Ok(());
        };
        let node = self.node_of_endpoint(endpoint);
        let now = self.now();
        self.endpoint_mut(endpoint).last_output = now;
        let sender = &mut self.nodes[node];
        sender.sent_messages += 1;
        sender.sent_bytes += line.len() as u64;
        // Faults take the node with the highest `activity` for the leader. Replies to clients are
        // left out, because followers send those too.
        if !matches!(dest, Address::Client(_)) {
            sender.activity += 1;
        }
        // The steps below concern only messages to nodes.
        let Address::Node(peer) = dest else {
            return self.send_printed(endpoint, src, dest, body);
        };
        // Messages from peers are held back while a node starts. A node that writes to a peer gets
        // them now, because it may need the answer to finish its start.
        sender.release_peer_messages();
        // A fault for a new leader starts before that leader's first message is sent, so that a
        // partition can drop even that message.
        if self.tracks_leader {
            let is_new_leader = self.leaders.observe(node, peer, body, now);
            if is_new_leader {
                self.trigger_fault(&Aim::NewLeader, node, |_| true)?;
            }
        }
        self.send_printed(endpoint, src, dest, body)?;
        // A `mid-write` fault, in contrast, starts after the message is sent. It wants the moment
        // when one peer has been sent a write and the others have not.
        self.on_send_to_peer(node)
    }

    /// Parses a line of an endpoint's output; `None` if it is blank. Anything but a message between
    /// known addresses ends the run.
    fn parse_line<'line>(
        &self,
        endpoint: usize,
        line: &'line [u8],
    ) -> Step<Option<AddressedMessage<'line>>> {
        if line.len() > LINE_BYTES_MAX {
            let what =
                format!("floods its output with a line of more than {} MiB", LINE_BYTES_MAX >> 20);
            return Err(self.refuse_line(endpoint, line, "flood", &what));
        }
        let malformed = |what: &str| self.refuse_line(endpoint, line, "protocol", what);
        let Ok(text) = str::from_utf8(line) else {
            return Err(malformed("printed a line that is not UTF-8, and so not JSON"));
        };
        // Some runtimes begin their output with a byte order mark.
        let text = text.trim_start_matches('\u{feff}').trim_ascii();
        if text.is_empty() {
            return Ok(None);
        }
        let message = Message::parse(text).map_err(|what| malformed(&format!("printed {what}")))?;
        let Some(src) = self.known_address(&message.src) else {
            return Err(malformed(&describe_unknown_address("src")));
        };
        let Some(dest) = self.known_address(&message.dest) else {
            return Err(malformed(&describe_unknown_address("dest")));
        };
        Ok(Some(AddressedMessage { src, dest, body: message.body }))
    }

    /// Ends the run with a failure of this `class`, such as "flood", and quotes the start of the
    /// line. `what` continues a sentence that starts with the node's name.
    fn refuse_line(&self, endpoint: usize, line: &[u8], class: &'static str, what: &str) -> Stop {
        let start = &line[..line.len().min(QUOTED_LINE_BYTES)];
        let start = String::from_utf8_lossy(start.trim_ascii_end());
        self.blame(endpoint, class, &format!("{what}: {}", excerpt(&start)))
    }

    /// Resolves the name of a node, of a service, or of a client that has existed in this run.
    /// Clients are numbered in sequence. A name that its client has given up is still accepted,
    /// because a correct node may reply late.
    fn known_address(&self, name: &str) -> Option<Address> {
        match self.network.address(name)? {
            Address::Client(number) if number >= self.clients.next_number => None,
            address => Some(address),
        }
    }

    /// Puts a message of a client or service into the network.
    pub(super) fn send(&mut self, from: Address, src: Address, dest: Address, body: &str) -> Step {
        let (envelope, delay) = self.network.admit(from, src, dest, self.now());
        self.transmit(envelope, delay, body)
    }

    /// Like [`ProgramRun::send`], for a message that an endpoint has printed. The envelope names
    /// that endpoint, so that it can be blamed for a bad reply.
    fn send_printed(&mut self, endpoint: usize, src: Address, dest: Address, body: &str) -> Step {
        let from = Address::Node(self.node_of_endpoint(endpoint));
        let (envelope, delay) = self.network.admit(from, src, dest, self.now());
        self.transmit(Envelope { endpoint: Some(endpoint), ..envelope }, delay, body)
    }

    /// Delivers a message after `delay`, unless a fault delays it further or loses it.
    fn transmit(&mut self, mut envelope: Envelope, mut delay: Duration, body: &str) -> Step {
        let Envelope { src, dest, sent: now, .. } = envelope;
        if self.program.args.log_net_send {
            print_log(now, format_args!("send {} → {} {body}", self.name(src), self.name(dest)));
        }
        // Loss, duplicate and reorder faults apply now. Partitions and nodes that are down apply at
        // the delivery, so that they also hit the messages that are in flight when they start.
        if let Some((from, to)) = envelope.link() {
            let Some(disturbance) = self.nemesis.disturb(&mut envelope, from, to) else {
                self.show_on_page(&envelope, body, now, Some("loss"));
                return Ok(());
            };
            if let Some(later) = disturbance.duplicate_delay {
                // `held_by` names the reorder fault that delays the original. The duplicate does
                // not get that delay, and must not be counted as reordered.
                self.network.delay(Envelope { held_by: None, ..envelope }, body, delay + later);
            }
            delay += disturbance.extra_delay;
        }
        if delay.is_zero() {
            return self.deliver(&envelope, body, now);
        }
        self.network.delay(envelope, body, delay);
        Ok(())
    }

    /// Hands a message to its node, client or service, unless a fault is in the way.
    pub(super) fn deliver(&mut self, envelope: &Envelope, body: &str, now: Duration) -> Step {
        let drop_reason = self.drop_reason(envelope, now);
        self.show_on_page(envelope, body, now, drop_reason);
        if drop_reason.is_some() {
            return Ok(());
        }
        self.network.traffic.delivered += 1;
        if self.program.args.log_net_recv {
            let src = self.name(envelope.src);
            let dest = self.name(envelope.dest);
            print_log(now, format_args!("recv {src} → {dest} {body}"));
        }
        match envelope.dest {
            Address::Node(node) => {
                self.deliver_to_node(envelope, node, body);
                Ok(())
            }
            Address::Client(number) => self.on_reply(number, envelope, body),
            Address::Service(service) => self.call_service(envelope, service, body, now),
        }
    }

    /// Appends a message to the input that waits for a node's process.
    fn deliver_to_node(&mut self, envelope: &Envelope, node: usize, body: &str) {
        let id = envelope.id;
        let src = self.name(envelope.src);
        let dest = self.name(envelope.dest);
        let process = self.endpoint_mut(self.receiving_endpoint(envelope, node));
        // A starting node gets `init` at once. The messages of its peers wait in `held_from_peers`,
        // because few programs expect one before `init`.
        let queue = match &mut process.held_from_peers {
            Some(held) if envelope.link().is_some() => held,
            _ => &mut process.backlog,
        };
        // Writing to memory cannot fail.
        _ = writeln!(queue, r#"{{"id":{id},"src":"{src}","dest":"{dest}","body":{body}}}"#);
    }

    /// Lets a service execute a node's request, and sends the reply.
    fn call_service(
        &mut self,
        envelope: &Envelope,
        service: usize,
        body: &str,
        now: Duration,
    ) -> Step {
        // Only nodes are served. If a node names a service as `src`, the reply goes to that
        // service, and answering it would start an endless exchange.
        let Address::Node(caller) = envelope.from else { return Ok(()) };
        let reply = self.services.call(service, envelope.src, body);
        if self.services.stored_bytes > STORED_BYTES_MAX {
            let what = format!(
                "floods {}, which holds more than {} MiB: {}",
                SERVICES[service],
                STORED_BYTES_MAX >> 20,
                excerpt(body)
            );
            return Err(self.blame(caller, "flood", &what));
        }
        // The event loop checks the backlog only after it has routed all new lines. That could be
        // too late here, because each short read may fetch a large value.
        self.check_backlog(now)?;
        self.send(envelope.dest, envelope.dest, envelope.src, &reply)
    }

    /// The process that gets a message to a node: for a request, the process of its client.
    fn receiving_endpoint(&self, envelope: &Envelope, node: usize) -> usize {
        let Address::Client(number) = envelope.from else { return node };
        // The lookup always succeeds: a request has no latency, so its client still has the name
        // under which it has sent it.
        self.clients.by_number.get(&number).map_or(node, |&client| self.endpoint_of_client(client))
    }

    /// Why a message cannot be delivered now; `None` if it can. It also counts the message among
    /// the effects of the fault that is in its way.
    fn drop_reason(&mut self, envelope: &Envelope, now: Duration) -> Option<&'static str> {
        // No fault hits a client or a service.
        let Address::Node(to) = envelope.dest else { return None };
        if let Some(link) = envelope.link()
            && !self.nemesis.passes(envelope, link, now)
        {
            return Some("partition");
        }
        let node = self.endpoint(self.receiving_endpoint(envelope, to));
        // In the stage `Booting`, the server or its client process cannot take requests yet.
        if matches!(node.stage, Stage::Down | Stage::Booting) {
            // Other faults keep a node down too, but only the report of a kill mentions messages.
            self.nemesis.count_message(FaultKind::Kill, to);
            return Some("the node is down");
        }
        if node.paused {
            let queued_bytes = node.queued_bytes();
            self.nemesis.count_message(FaultKind::Pause, to);
            // Messages to a paused node wait in its queue. The senders are not to blame for that
            // backlog, so messages are dropped before `check_backlog` would report a flood. Even if
            // all nodes are paused, their shares add up to only half of its limit.
            let share_of_backlog = BACKLOG_BYTES_MAX / 2 / self.nodes.len();
            if queued_bytes > share_of_backlog {
                return Some("the paused node's input is full");
            }
        }
        None
    }

    /// Ends the run before undelivered messages exhaust the memory. It blames the node with the
    /// longest queue if that node neither reads nor prints, and otherwise the one that has sent the
    /// most.
    pub(super) fn check_backlog(&self, now: Duration) -> Step {
        // Extra client processes are left out, because they get only their clients' requests.
        let queued: usize = self.nodes.iter().map(NodeProcess::queued_bytes).sum();
        if queued + self.network.delayed_bytes <= BACKLOG_BYTES_MAX {
            return Ok(());
        }
        let limit = BACKLOG_BYTES_MAX >> 20;

        let receiver = self.node_with_most(|node| node.queued_bytes() as u64);
        let node = &self.nodes[receiver];
        let without_input = now.saturating_sub(node.last_input);
        let without_output = now.saturating_sub(node.last_output);
        let timeout = self.program.timeout;
        // A node that still prints may only be slower than its senders. A paused node cannot read.
        let is_hung = without_input > timeout && without_output > timeout && !node.paused;
        if is_hung {
            let what = format!(
                "hangs: it has read no input for {} s, and {limit} MiB of messages wait",
                without_input.as_secs()
            );
            return Err(self.blame(receiver, "hang", &what));
        }

        let sender = self.node_with_most(|node| node.sent_bytes);
        let node = &self.nodes[sender];
        let what = format!(
            "floods the network: it has sent {} messages, and {limit} MiB wait for delivery",
            node.sent_messages
        );
        Err(self.blame(sender, "flood", &format!("{what}{}", node.quote_last_line())))
    }

    /// The node with the highest `measure`. A run has at least one node, so there always is one.
    fn node_with_most(&self, measure: fn(&NodeProcess) -> u64) -> usize {
        (0..self.nodes.len()).max_by_key(|&node| measure(&self.nodes[node])).unwrap_or(0)
    }

    fn name(&self, address: Address) -> Name<'a> {
        match address {
            Address::Node(node) => Name::Fixed(&self.program.nodes[node]),
            Address::Service(service) => Name::Fixed(SERVICES[service]),
            Address::Client(number) => Name::Client(number),
        }
    }

    /// Records a message for the page, as an arrow from its real sender.
    fn show_on_page(
        &mut self,
        envelope: &Envelope,
        body: &str,
        now: Duration,
        drop_reason: Option<&str>,
    ) {
        let rows = (self.row_on_page(envelope.from), self.row_on_page(envelope.dest));
        let label = message::label(body);
        let body = &body[..body.floor_char_boundary(SHOWN_BODY_BYTES)];
        let (kind, text) = match drop_reason {
            Some(why) => (Kind::Lost, [label, " (lost: ", why, ") ", body].concat()),
            None => (Kind::Message, [label, " ", body].concat()),
        };
        self.events.message(kind, rows, envelope.sent, now, &text);
    }

    /// The nodes have the first rows, and all clients the next one. A service gets a row when it is
    /// first used.
    fn row_on_page(&mut self, address: Address) -> usize {
        match address {
            Address::Node(node) => node,
            Address::Client(_) => self.nodes.len(),
            Address::Service(service) => self.events.row(SERVICES[service]),
        }
    }
}

/// Continues a sentence that starts with the name of the node that has printed the message.
fn describe_unknown_address(field: &str) -> String {
    format!("printed a message whose \"{field}\" is not a node, client or service")
}
