//! The messages that are delayed, and the count of all traffic.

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
    pub(super) id: u64,
    /// Who really sent it. A node that forwards a request may keep the client as `src`.
    pub(super) from: Address,
    pub(super) src: Address,
    pub(super) dest: Address,
    pub(super) sent: Duration,
    /// The reorder fault that has delayed it.
    pub(super) held_by: Option<usize>,
}

/// Counts of messages.
#[derive(Default)]
pub(super) struct Traffic {
    /// From or to a client.
    pub(super) clients: u64,
    /// Among nodes and services.
    pub(super) servers: u64,
    pub(super) delivered: u64,
}

pub(super) struct Network {
    addresses: HashMap<String, Address>,
    latency: Duration,
    distribution: Distribution,
    rng: Rng,
    /// By the time of delivery, then in the order of sending.
    delayed: BTreeMap<(Duration, u64), (Envelope, Box<str>)>,
    delays: u64,
    pub(super) delayed_bytes: usize,
    pub(super) traffic: Traffic,
}

/// What a delayed message takes in memory besides its body.
const OVERHEAD_BYTES: usize = 256;

impl Network {
    pub(super) fn new(program: &Program, rng: Rng) -> Network {
        let nodes = program
            .nodes
            .iter()
            .enumerate()
            .map(|(number, name)| (name.clone(), Address::Node(number)));
        let services =
            (0..).zip(SERVICES).map(|(number, name)| (name.to_owned(), Address::Service(number)));
        Network {
            addresses: nodes.chain(services).collect(),
            latency: program.args.latency.unwrap_or_default(),
            distribution: program.args.latency_dist.unwrap_or_default(),
            rng,
            delayed: BTreeMap::new(),
            delays: 0,
            delayed_bytes: 0,
            traffic: Traffic::default(),
        }
    }

    pub(super) fn address(&self, name: &str) -> Option<Address> {
        self.addresses
            .get(name)
            .copied()
            .or_else(|| message::client_number(name).map(Address::Client))
    }

    /// Counts a new message, and returns it with its latency. As in Maelstrom, clients have none.
    pub(super) fn admit(
        &mut self,
        from: Address,
        src: Address,
        dest: Address,
        now: Duration,
    ) -> (Envelope, Duration) {
        let id = self.traffic.clients + self.traffic.servers;
        let envelope = Envelope { id, from, src, dest, sent: now, held_by: None };
        if matches!(from, Address::Client(_)) || matches!(dest, Address::Client(_)) {
            self.traffic.clients += 1;
            return (envelope, Duration::ZERO);
        }
        self.traffic.servers += 1;
        let latency = match self.distribution {
            Distribution::Constant => self.latency,
            Distribution::Uniform => self.latency.mul_f64(2.0 * self.rng.unit()),
            Distribution::Exponential => self.latency.mul_f64((1.0 - self.rng.unit()).ln().abs()),
        };
        (envelope, latency)
    }

    pub(super) fn delay(&mut self, envelope: Envelope, body: &str, delay: Duration) {
        self.delays += 1;
        self.delayed_bytes += body.len() + OVERHEAD_BYTES;
        self.delayed.insert((envelope.sent + delay, self.delays), (envelope, body.into()));
    }

    pub(super) fn next_due(&self) -> Option<Duration> {
        self.delayed.first_key_value().map(|((due, _), _)| *due)
    }

    pub(super) fn pop_due(&mut self, now: Duration) -> Option<(Envelope, Box<str>)> {
        let (envelope, body) =
            self.delayed.first_entry().filter(|entry| entry.key().0 <= now)?.remove();
        self.delayed_bytes -= body.len() + OVERHEAD_BYTES;
        Some((envelope, body))
    }
}
