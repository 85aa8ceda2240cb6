//! The simulated network among nodes, clients and services: it resolves names, gives each message
//! its latency, keeps delayed messages until they are due, and counts the traffic.
//!
//! [`super::routing`] moves the messages through the network, and [`super::nemesis`] adds the
//! faults.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use synod_core::Rng;

use super::address::{Address, SERVICES};
use super::args::Distribution;
use super::program::Program;
use crate::message;

/// A message without its body.
#[derive(Clone, Copy, Debug)]
pub(super) struct Envelope {
    /// Messages are numbered in the order of sending. A duplicate keeps the number.
    pub(super) id: u64,
    /// Who really sent it. A node that forwards a request may keep the client as `src`.
    pub(super) from: Address,
    /// The process that has printed it; `None` for a packet, or a message of a client or service.
    /// With `--server`, a node has several [such processes](super::client_processes).
    pub(super) endpoint: Option<usize>,
    /// The sender that the message names, and to which a reply goes.
    pub(super) src: Address,
    pub(super) dest: Address,
    pub(super) sent: Duration,
    /// The reorder fault that has delayed it, as a position among the started faults; `None` if no
    /// such fault has. That fault gets the credit if a later message overtakes this one.
    pub(super) held_by: Option<usize>,
}

impl Envelope {
    /// The sender and the receiver of a message from one node to another. Only such a message is
    /// subject to network faults. A message from a node to itself crosses no link.
    pub(super) fn link(&self) -> Option<(usize, usize)> {
        match (self.from, self.dest) {
            (Address::Node(from), Address::Node(to)) if from != to => Some((from, to)),
            _ => None,
        }
    }
}

/// Counts of messages.
#[derive(Default)]
pub(super) struct Traffic {
    /// From or to a client.
    pub(super) clients: u64,
    /// Among nodes and services.
    pub(super) servers: u64,
    /// The messages of both kinds that have arrived, including duplicates.
    pub(super) delivered: u64,
}

pub(super) struct Network {
    /// The nodes and services by their names.
    addresses: HashMap<String, Address>,
    /// The mean latency.
    latency: Duration,
    distribution: Distribution,
    rng: Rng,
    /// The delayed messages with their bodies, by the time of delivery and then by `delay_count`.
    delayed: BTreeMap<(Duration, u64), (Envelope, Box<str>)>,
    /// How many messages have been delayed so far. As part of the key of `delayed`, it keeps
    /// messages that are due at the same time apart and in order. `Envelope::id` could not do that,
    /// because a duplicate has the ID of its original.
    delay_count: u64,
    /// The memory that the delayed messages take. If it grows too large, the run ends with a flood.
    pub(super) delayed_bytes: usize,
    pub(super) traffic: Traffic,
}

/// What a delayed message takes in memory besides its body. It is an estimate, which lets a flood
/// of tiny messages reach the limit on memory too.
const OVERHEAD_BYTES: usize = 256;

impl Network {
    pub(super) fn new(program: &Program, rng: Rng) -> Network {
        let mut addresses = HashMap::new();
        for (node, name) in program.nodes.iter().enumerate() {
            addresses.insert(name.clone(), Address::Node(node));
        }
        for (service, name) in SERVICES.into_iter().enumerate() {
            addresses.insert(name.to_owned(), Address::Service(service));
        }
        Network {
            addresses,
            latency: program.args.latency.unwrap_or_default(),
            distribution: program.args.latency_dist.unwrap_or_default(),
            rng,
            delayed: BTreeMap::new(),
            delay_count: 0,
            delayed_bytes: 0,
            traffic: Traffic::default(),
        }
    }

    /// Resolves a name. Any name such as `c7` is taken for a client's. The network does not know
    /// which clients exist, so the caller must check that.
    pub(super) fn address(&self, name: &str) -> Option<Address> {
        match self.addresses.get(name) {
            Some(address) => Some(*address),
            None => message::client_number(name).map(Address::Client),
        }
    }

    /// Counts a new message, and returns its envelope and its latency. `from` is its real sender,
    /// and `src` is the sender that it names. As in Maelstrom, messages from and to clients have no
    /// latency.
    pub(super) fn admit(
        &mut self,
        from: Address,
        src: Address,
        dest: Address,
        now: Duration,
    ) -> (Envelope, Duration) {
        // Each message is counted in exactly one of the two, so their sum is the next number.
        let id = self.traffic.clients + self.traffic.servers;
        let envelope = Envelope { id, from, endpoint: None, src, dest, sent: now, held_by: None };
        if matches!(from, Address::Client(_)) || matches!(dest, Address::Client(_)) {
            self.traffic.clients += 1;
            return (envelope, Duration::ZERO);
        }
        self.traffic.servers += 1;
        (envelope, self.draw_latency())
    }

    /// Draws from a distribution whose mean is `--latency`.
    fn draw_latency(&mut self) -> Duration {
        match self.distribution {
            Distribution::Constant => self.latency,
            Distribution::Uniform => self.latency.mul_f64(2.0 * self.rng.unit()),
            // Inverse transform sampling: `-ln(x)` has the mean 1 if `x` is uniform in (0, 1].
            // `unit` may be 0 but never 1, so `x` is `1 - unit`, whose logarithm is finite.
            Distribution::Exponential => self.latency.mul_f64((1.0 - self.rng.unit()).ln().abs()),
        }
    }

    /// Keeps a message until `delay` after it was sent.
    pub(super) fn delay(&mut self, envelope: Envelope, body: &str, delay: Duration) {
        self.delay_count += 1;
        self.delayed_bytes += body.len() + OVERHEAD_BYTES;
        self.delayed.insert((envelope.sent + delay, self.delay_count), (envelope, body.into()));
    }

    /// When the next delayed message must be delivered.
    pub(super) fn next_due(&self) -> Option<Duration> {
        self.delayed.first_key_value().map(|((due, _), _)| *due)
    }

    /// Removes the next delayed message if it is due, and returns it with its body.
    pub(super) fn pop_due(&mut self, now: Duration) -> Option<(Envelope, Box<str>)> {
        if self.next_due()? > now {
            return None;
        }
        let (_, (envelope, body)) = self.delayed.pop_first()?;
        self.delayed_bytes -= body.len() + OVERHEAD_BYTES;
        Some((envelope, body))
    }
}
