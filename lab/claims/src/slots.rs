//! Multi-Paxos' independent slots against Raft's gapless log, on networks that reorder or lose
//! messages.
//!
//! A Multi-Paxos acceptor accepts slots in any order, but a Raft follower rejects an entry whose
//! predecessor it lacks. Both apply commands in order. The experiment runs the shipped protocols
//! with their default options on the simulator's network, with the same seed and the same commands,
//! and measures how long a command takes at the leader.
//!
//! Disks take no time and links have no limit on bandwidth, so every difference comes from the
//! order and the loss of messages.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use serde::Serialize;
use synod_core::{Command, Members, NodeId, ProtocolType, Rng, Time};
use synod_protocols::multipaxos::MultiPaxos;
use synod_protocols::raft::Raft;
use synod_sim::network::{LinkOrder, Load, Network, PacketOutcome, Rates};
use synod_sim::script::{Cluster, Flight};

use crate::lab;

/// The commands of one run.
pub const COMMANDS: usize = 500;

const REPLICAS: u64 = 3;
const PAYLOAD: [u8; 100] = [b'x'; 100];

/// The time for the first election, on a healthy network.
const WARM_UP: Duration = Duration::from_secs(10);

/// How long after the last command a run may take to commit all of them.
const PATIENCE: Duration = Duration::from_secs(60);

/// A protocol counts as faster if its mean latency is below this share of the other's.
const FASTER_BELOW: f64 = 0.95;

/// What the network does to messages. On every network, a message takes 1 to 9 ms.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Links {
    /// All messages arrive in order, as with TCP. A message waits for slower ones that were sent
    /// before it.
    Healthy,
    /// All messages arrive, but a fast message overtakes slower ones.
    Reordering,
    /// This share of the messages is lost, and the others arrive in order.
    Lossy(f64),
}

impl Links {
    fn rates(self) -> Rates {
        let healthy = Rates::calm(Duration::from_millis(1), Duration::from_millis(1));
        match self {
            Links::Healthy => healthy,
            Links::Reordering => Rates { order: LinkOrder::Free, ..healthy },
            Links::Lossy(loss) => Rates { loss, ..healthy },
        }
    }
}

/// What the commands cost under one protocol.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Cost {
    /// The mean time from the submission of a command until the leader has applied it.
    pub mean_ms: f64,
    /// The 99th percentile of that time.
    pub p99_ms: f64,
    /// The bytes of all messages, for each command.
    pub bytes: f64,
}

/// Both protocols on the same network.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Comparison {
    /// The network.
    pub links: Links,
    /// The commands that were submitted each second.
    pub per_second: u32,
    /// The cost under Multi-Paxos.
    pub multipaxos: Cost,
    /// The cost under Raft.
    pub raft: Cost,
}

impl Comparison {
    /// Whether Multi-Paxos was clearly faster.
    #[must_use]
    pub fn multipaxos_wins(&self) -> bool {
        self.multipaxos.mean_ms < FASTER_BELOW * self.raft.mean_ms
    }

    /// Whether Raft was clearly faster.
    #[must_use]
    pub fn raft_wins(&self) -> bool {
        self.raft.mean_ms < FASTER_BELOW * self.multipaxos.mean_ms
    }
}

/// Runs both protocols once with each seed.
///
/// # Errors
/// If a run elects no leader, changes its leader, or does not commit every command.
pub fn compare(links: Links, per_second: u32, seeds: &[u64]) -> Result<Comparison> {
    let multipaxos = measure(ProtocolType::of::<MultiPaxos>(), links, per_second, seeds)
        .context("Multi-Paxos")?;
    let raft = measure(ProtocolType::of::<Raft>(), links, per_second, seeds).context("Raft")?;
    Ok(Comparison { links, per_second, multipaxos, raft })
}

fn measure(
    protocol: &'static ProtocolType,
    links: Links,
    per_second: u32,
    seeds: &[u64],
) -> Result<Cost> {
    let mut latencies = Vec::new();
    let mut bytes = 0;
    for &seed in seeds {
        let mut simulation = Simulation::start(protocol, seed);
        latencies.extend(simulation.commit_commands(links, Duration::from_secs(1) / per_second)?);
        bytes += simulation.bytes_sent;
    }
    latencies.sort_unstable();
    let p99 = lab::quantile(&latencies, 0.99).context("there is no seed to run")?;
    let count = latencies.len() as f64;
    Ok(Cost {
        mean_ms: latencies.iter().sum::<Duration>().as_secs_f64() * 1e3 / count,
        p99_ms: p99.as_secs_f64() * 1e3,
        bytes: bytes as f64 / count,
    })
}

/// Replicas that are connected by the simulator's network.
struct Simulation {
    cluster: Cluster,
    network: Network,
    /// The messages in flight, by their time of arrival and their number.
    arrivals: BTreeMap<(Time, u64), Flight>,
    bytes_sent: usize,
}

impl Simulation {
    /// A cluster that has had the time to elect its leader.
    fn start(protocol: &'static ProtocolType, seed: u64) -> Simulation {
        let replicas = lab::everybody(REPLICAS);
        let mut cluster = Cluster::new(
            protocol,
            protocol.default_options(),
            Members::of(replicas.clone()),
            seed,
            u64::MAX,
        );
        for id in replicas {
            cluster.start(id);
        }
        let network = Network::new(Links::Healthy.rates(), Rng::new(seed));
        let mut simulation =
            Simulation { cluster, network, arrivals: BTreeMap::new(), bytes_sent: 0 };
        while simulation.cluster.now < Time::ZERO + WARM_UP {
            simulation.step(Time::ZERO + WARM_UP);
        }
        simulation
    }

    fn leader(&self) -> Option<NodeId> {
        let mut replicas = self.cluster.nodes.values().flat_map(|node| &node.replica);
        replicas
            .find(|replica| replica.status().leader == Some(replica.id()))
            .map(|replica| replica.id())
    }

    /// Submits a command to the leader after each `interval`, without waiting for replies. Returns
    /// their latencies.
    fn commit_commands(&mut self, links: Links, interval: Duration) -> Result<Vec<Duration>> {
        let leader = self.leader().context("no leader was elected")?;
        self.network = Network::new(links.rates(), Rng::new(self.cluster.seed));
        self.bytes_sent = 0;
        let start = self.cluster.now;
        let due = |command: usize| start + interval * command as u32;
        let end = due(COMMANDS) + PATIENCE;
        let mut submitted = 0;
        let mut latencies = Vec::new();
        while latencies.len() < COMMANDS {
            ensure!(
                self.cluster.now < end,
                "only {} of {COMMANDS} commands were committed",
                latencies.len()
            );
            if submitted < COMMANDS && self.cluster.now >= due(submitted) {
                self.submit(leader)?;
                submitted += 1;
            }
            self.step(if submitted < COMMANDS { due(submitted) } else { end });
            let replica =
                self.cluster.nodes[&leader].replica.as_ref().context("the leader is down")?;
            // An election would be measured instead of the replication.
            ensure!(replica.status().leader == Some(leader), "the leader changed during the run");
            for command in latencies.len()..replica.machine().applied.len() {
                latencies.push(self.cluster.now.since(due(command)));
            }
        }
        Ok(latencies)
    }

    fn submit(&mut self, leader: NodeId) -> Result<()> {
        let id = self.cluster.command_id(leader).context("the leader is missing")?;
        let mut result = Ok(());
        self.cluster.with(leader, |replica, _| {
            result = replica.submit(Command { id, payload: Bytes::from_static(&PAYLOAD) });
        });
        self.sync_and_send();
        result.map_err(|refusal| anyhow!("the leader refused a command: {refusal:?}"))
    }

    /// Advances the time to the next arrival or timer, but not beyond `limit`, and handles that
    /// event.
    fn step(&mut self, limit: Time) {
        let replicas = self.cluster.nodes.values().flat_map(|node| &node.replica);
        let timer = replicas.filter_map(|replica| replica.deadline()).fold(limit, Time::min);
        match self.arrivals.first_entry() {
            Some(arrival) if arrival.key().0 <= timer => {
                self.cluster.now = self.cluster.now.max(arrival.key().0);
                self.cluster.deliver(arrival.remove());
            }
            _ => {
                // Time must advance, or a deadline in the past would cause an endless loop.
                self.cluster.now = timer.max(self.cluster.now + Duration::from_nanos(1));
                for id in lab::everybody(REPLICAS) {
                    self.cluster.with(id, |replica, now| replica.tick(now));
                }
            }
        }
        self.sync_and_send();
    }

    /// Completes all disk writes, and hands the new messages to the network.
    fn sync_and_send(&mut self) {
        for id in lab::everybody(REPLICAS) {
            while self.cluster.sync(id) {}
        }
        self.cluster.effects.clear();
        while let Some(flight) = self.cluster.flights.pop_front() {
            self.bytes_sent += flight.packet.to_bytes().len();
            let fate = self.network.fate(self.cluster.now, flight.from, flight.to, Load::default());
            if let PacketOutcome::Arrives { at, .. } = fate {
                self.arrivals.insert((at, flight.number), flight);
            }
        }
    }
}
