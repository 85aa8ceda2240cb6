//! `synod simulate messages`: the cost of a commit, counted in a simulation without faults in which
//! no time passes.
//!
//! Every protocol gets the same commands: one after the other, each committed before the next; and
//! sixteen at once, each in its own batch. The result does not depend on a clock, so the same
//! program always gives the same figures.

use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use synod_chart::text::{self, paragraph};
use synod_core::{Command, Described as _, Members, NodeId, ProtocolType, Role, Time};
use synod_sim::families::{MultiPaxosFamily, PaxosFamily};
use synod_sim::family::Family;
use synod_sim::script::Cluster;

/// Commands in each measurement.
const COMMANDS: u64 = 160;
/// Bytes of each command.
const PAYLOAD: usize = 256;
/// How long a cluster may take to get ready.
const READY: Duration = Duration::from_secs(30);
/// Rounds of syncs and deliveries for one group of commands.
const ROUNDS_MAX: u32 = 64;

/// The counters.
#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    messages: u64,
    bytes: u64,
    syncs: u64,
}

/// The average cost of a commit.
#[derive(Clone, Copy, Debug)]
pub struct PerDecision {
    /// Messages between replicas.
    pub messages: f64,
    /// The bytes of those messages.
    pub bytes: f64,
    /// Syncs of logs.
    pub syncs: f64,
}

struct Measured {
    cluster: Cluster,
    cost: Cost,
}

impl Measured {
    /// A cluster that is idle after its first election, if the protocol has one.
    fn new(protocol: &'static ProtocolType, nodes: u64) -> Self {
        let members = Members::of((1..=nodes).map(NodeId));
        let cluster = Cluster::new(protocol, protocol.default_options(), members, 7, u64::MAX);
        let mut measured = Measured { cluster, cost: Cost::default() };
        (1..=nodes).for_each(|id| measured.cluster.start(NodeId(id)));
        measured.settle();
        while measured.cluster.now < Time::ZERO + READY
            && measured.leader().is_none()
            && !measured.mines()
        {
            measured.pass();
        }
        // The followers learn who the leader is.
        (0..20).for_each(|_| measured.pass());
        measured
    }

    /// Advances the time to the next deadline of any replica.
    fn pass(&mut self) {
        let replicas = self.cluster.nodes.values().filter_map(|node| node.replica.as_ref());
        let Some(next) = replicas.filter_map(|replica| replica.deadline()).min() else { return };
        self.cluster.now = next.max(self.cluster.now + Duration::from_micros(1));
        for id in self.ids() {
            self.cluster.with(id, |replica, now| replica.tick(now));
        }
        self.settle();
    }

    /// Miners elect no leader, and waiting for one would take seconds of hashing.
    fn mines(&self) -> bool {
        self.cluster
            .nodes
            .values()
            .flat_map(|node| &node.replica)
            .any(|replica| replica.status().role == Role::Miner)
    }

    fn ids(&self) -> Vec<NodeId> {
        self.cluster.nodes.keys().copied().collect()
    }

    fn leader(&self) -> Option<NodeId> {
        let mut replicas = self.cluster.nodes.values().filter_map(|node| node.replica.as_ref());
        replicas
            .find(|replica| replica.status().leader == Some(replica.id()))
            .map(|replica| replica.id())
    }

    /// Syncs and delivers until nothing is left, and counts.
    fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let mut moved = false;
            for id in self.ids() {
                if self.cluster.sync(id) {
                    self.cost.syncs += 1;
                    moved = true;
                }
            }
            for flight in std::mem::take(&mut self.cluster.flights) {
                self.cost.messages += 1;
                self.cost.bytes += flight.packet.to_bytes().len() as u64;
                self.cluster.deliver(flight);
                moved = true;
            }
            if !moved {
                break;
            }
        }
        self.cluster.effects.clear();
    }

    /// Submits `at_once` commands at one replica and counts their total cost; `None` if they are
    /// not committed without time passing.
    fn submit(&mut self, at: NodeId, at_once: u64) -> Option<Cost> {
        let before = self.applied(at);
        self.cost = Cost::default();
        for _ in 0..COMMANDS / at_once {
            for _ in 0..at_once {
                let id = self.cluster.command_id(at)?;
                let command = Command { id, payload: Bytes::from(vec![b'x'; PAYLOAD]) };
                self.cluster.with(at, |replica, _| replica.submit(command).expect("there is room"));
            }
            self.settle();
        }
        let all = self.applied(at) == before + COMMANDS;
        all.then(|| std::mem::take(&mut self.cost))
    }

    fn applied(&self, at: NodeId) -> u64 {
        let replica = self.cluster.nodes[&at].replica.as_ref();
        replica.map_or(0, |replica| replica.machine().applied.len() as u64)
    }
}

/// The cost of a commit for single commands and for sixteen at once; `None` if time must pass.
type Counted = [Option<PerDecision>; 2];

fn count<F: Family>(nodes: u64) -> Option<Counted> {
    if !F::nodes().contains(&nodes) {
        return None;
    }
    let mut measured = Measured::new(ProtocolType::of::<F::Protocol>(), nodes);
    let at = measured.leader().unwrap_or(NodeId(1));
    let each = |count: u64| count as f64 / COMMANDS as f64;
    Some([1, 16].map(|at_once| {
        let cost = measured.submit(at, at_once)?;
        Some(PerDecision {
            messages: each(cost.messages),
            bytes: each(cost.bytes),
            syncs: each(cost.syncs),
        })
    }))
}

macro_rules! counters {
    ($($module:ident: $protocol:ident,)*) => {
        /// Every protocol with its counting function.
        fn counters() -> Vec<(&'static str, fn(u64) -> Option<Counted>)> {
            vec![$({
                type Counted = synod_protocols::$module::$protocol;
                (Counted::NAME, count::<synod_sim::families::Simulated<Counted>> as _)
            },)*]
        }
    };
}

synod_protocols::each_protocol!(counters);

/// The cost of a commit for single commands with this number of replicas.
pub fn one_at_a_time(protocol: &str, nodes: u64) -> Option<PerDecision> {
    let (_, count) = counters().into_iter().find(|(name, _)| *name == protocol)?;
    count(nodes)?[0]
}

/// Prints the table, and what it shows.
pub(super) fn run() -> anyhow::Result<ExitCode> {
    let head = [
        "protocol",
        "replicas",
        "messages",
        "bytes",
        "syncs",
        "messages, 16 at once",
        "bytes",
        "syncs",
    ];
    let mut rows = Vec::new();
    for nodes in [3, 4, 5, 7, 9, 10] {
        for (name, count) in counters() {
            let Some(counted) = count(nodes) else { continue };
            let mut row = vec![name.to_owned(), nodes.to_string()];
            for cost in counted {
                row.extend(match cost {
                    Some(cost) => [
                        format!("{:.2}", cost.messages),
                        format!("{:.0}", cost.bytes),
                        format!("{:.2}", cost.syncs),
                    ],
                    None => ["-"; 3].map(String::from),
                });
            }
            rows.push(row);
        }
    }
    let introduction = format!(
        "The table shows what one command of {PAYLOAD} bytes costs the whole cluster: messages, their \
         bytes, and disk syncs. The first three figures are for one command at a time, and the last three \
         for 16 at once. A dash means that the protocol commits only as time passes, as mining does, so \
         there is nothing to count."
    );
    println!("{}", paragraph(&introduction));
    println!("{}", text::table(&head.map(String::from), &rows, 2));
    print!("{}", paxos_note().unwrap_or_default());
    Ok(ExitCode::SUCCESS)
}

/// What a stable leader saves, and why the two halves of the table rank Paxos and Multi-Paxos
/// differently.
fn paxos_note() -> Option<String> {
    let [paxos, paxos_many] = count::<PaxosFamily>(3)?;
    let [multi, multi_many] = count::<MultiPaxosFamily>(3)?;
    let single = format!(
        "In short: a stable leader saves messages. Three replicas need {:.0} messages for a single command \
         under Basic Paxos, and {:.0} under Multi-Paxos, whose leader has run phase 1 once for all slots.",
        paxos?.messages, multi?.messages
    );
    let batched = format!(
        "With 16 commands at once, three replicas need {:.2} messages for each under Basic Paxos, and {:.2} \
         under Multi-Paxos. The reason is batching, not a cheaper protocol. A Paxos proposer has at most {} \
         slots open, and merges the waiting commands into one value. The Multi-Paxos leader sends each \
         command at once, in its own slot. A real server batches waiting commands under every protocol.",
        paxos_many?.messages,
        multi_many?.messages,
        synod_protocols::paxos::Options::default().inflight_max,
    );
    Some(format!("{}\n{}", paragraph(&batched), paragraph(&single)))
}
