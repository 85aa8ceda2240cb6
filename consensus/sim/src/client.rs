//! Simulated clients: they send requests, wait, time out, and record everything.
//!
//! A client has one operation in flight, and sometimes changes to another replica. An operation without a reply
//! may have taken effect or not: it stays open in the history, and the client continues as a new process.

use std::time::Duration;

use synod_core::{NodeId, Rng, Time, Vector};

use crate::machine::{Answer, Ask, Said};

/// One operation of the history, as its client knows it.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    /// Its sequential process in the history.
    pub process: u32,
    /// The replica that was asked.
    pub node: NodeId,
    /// The request.
    pub ask: Ask,
    /// The outcome.
    pub ended: Ended,
    /// The time of the request.
    pub invoked: Time,
    /// The time of the reply.
    pub completed: Time,
    /// The greatest revision in any reply before this request.
    pub floor: i64,
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// A reply.
    Said(Said),
    /// The operation did not take effect, and never will.
    Refused,
    /// Unknown: it may have taken effect.
    Unknown,
}

/// One client.
#[derive(Clone, Debug)]
pub struct Client {
    /// The replica that it uses.
    pub node: NodeId,
    process: u32,
    /// The number of its operation: late replies and timeouts of earlier ones are ignored.
    pub turn: u64,
    /// Its operation in flight: its place in the records.
    pub open: Option<usize>,
    last_seen: Option<(u64, u64)>,
    lease: i64,
    /// Its session token, where there is no total order: the vector clock of everything that it has seen.
    pub token: Vector,
}

/// The requests that clients may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vocabulary {
    /// All requests of the store.
    Store,
    /// Reads, writes and deletions, for protocols that may undo decisions.
    Registers,
    /// Requests that make sense without a total order: see [`Ask::as_causal`].
    Causal,
}

/// The mix of requests: each mix has its own weights, so that rare requests are frequent in some seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// A typical mix of everything.
    Usual,
    /// Mostly reads, which show stale data at once.
    Reads,
    /// Mostly leases, with short terms, renewed at the last moment.
    Leases,
    /// Mostly deletions, compactions and reads of old revisions.
    Histories,
}

impl Workload {
    /// All mixes; the typical one twice.
    pub const ALL: [Workload; 5] =
        [Workload::Usual, Workload::Usual, Workload::Reads, Workload::Leases, Workload::Histories];

    /// The weights, out of a thousand, of get, put, delete, swap, both, compact, grant, put with a lease,
    /// renew, revoke, and look.
    fn weights(self) -> [u64; 11] {
        match self {
            Workload::Usual => [440, 290, 70, 80, 40, 10, 20, 20, 20, 4, 6],
            Workload::Reads => [740, 200, 10, 30, 10, 0, 2, 2, 2, 2, 2],
            Workload::Leases => [150, 60, 20, 20, 10, 10, 60, 240, 400, 20, 10],
            Workload::Histories => [200, 200, 240, 40, 60, 80, 20, 20, 10, 10, 120],
        }
    }

    /// The longest lease, in seconds.
    fn ttl_max(self) -> u64 {
        if self == Workload::Leases { 2 } else { 5 }
    }
}

/// What happens to a client's session when it changes to another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roaming {
    /// It is kept.
    AsItself,
    /// It is lost: the client continues as a new process.
    AsSomebodyElse,
}

/// All clients and their history.
pub struct Clients {
    /// The clients.
    pub clients: Vec<Client>,
    /// All operations.
    pub records: Vec<Record>,
    /// The requests that they may send.
    pub vocabulary: Vocabulary,
    /// What happens to sessions at another replica.
    pub roaming: Roaming,
    /// The mix of requests.
    pub taste: Workload,
    rng: Rng,
    processes: u32,
    values: u64,
    leases: i64,
    keys: u64,
    /// The greatest revision in any reply so far.
    newest: i64,
}

impl Clients {
    /// Creates `count` clients that use `keys` keys.
    #[must_use]
    pub fn new(count: usize, keys: u64, mut rng: Rng) -> Clients {
        let rng = rng.fork();
        let mut clients = Clients {
            clients: Vec::new(),
            records: Vec::new(),
            vocabulary: Vocabulary::Store,
            roaming: Roaming::AsItself,
            taste: Workload::Usual,
            rng,
            processes: 0,
            values: 0,
            leases: 0,
            keys,
            newest: 0,
        };
        for _ in 0..count {
            clients.hire(NodeId(1));
        }
        clients
    }

    /// Adds a client that uses one replica; returns its index.
    pub fn hire(&mut self, node: NodeId) -> usize {
        let process = self.process();
        self.clients.push(Client {
            node,
            process,
            turn: 0,
            open: None,
            last_seen: None,
            lease: 0,
            token: Vector::default(),
        });
        self.clients.len() - 1
    }

    fn process(&mut self) -> u32 {
        self.processes += 1;
        self.processes
    }

    /// A random pause before the next operation, at most `max`.
    pub fn think(&mut self, max: Duration) -> Duration {
        self.rng.span(max / 10, max)
    }

    /// A random number below `bound` from the clients' generator.
    pub fn draw(&mut self, bound: u64) -> u64 {
        self.rng.below(bound)
    }

    fn value(&mut self) -> u64 {
        self.values += 2;
        self.values
    }

    /// Chooses a client's next replica and request.
    pub fn choose(&mut self, client: usize, nodes: &[NodeId]) -> (NodeId, Ask) {
        let value = self.value();
        let before = self.clients[client].node;
        let rng = &mut self.rng;
        let chosen = &mut self.clients[client];
        if rng.chance(0.2) || !nodes.contains(&chosen.node) {
            chosen.node = nodes[rng.below(nodes.len() as u64) as usize];
        }
        let key = rng.below(self.keys);
        let other = (key + 1 + rng.below(self.keys.max(2) - 1)) % self.keys.max(2);
        let mut draw = rng.below(1000);
        let weights = self.taste.weights();
        let choice = weights.iter().position(|weight| {
            let chosen = draw < *weight;
            draw = draw.wrapping_sub(*weight);
            chosen
        });
        let ask = match choice {
            Some(0) => Ask::Get { key },
            Some(2) => Ask::Delete { key },
            Some(3) => {
                // The last value seen is a likely expected value; without one, a guess that must fail.
                let (key, expected) = chosen.last_seen.unwrap_or((key, u64::MAX >> 1));
                Ask::Swap { key, expected, value }
            }
            Some(4) => Ask::Both { first: key, second: other, value },
            Some(5) => Ask::Compact { revision: self.newest - rng.below(30) as i64 },
            Some(6) => {
                self.leases += 1;
                chosen.lease = self.leases;
                Ask::Grant { id: self.leases, ttl: 1 + rng.below(self.taste.ttl_max()) as i64 }
            }
            Some(7) if chosen.lease > 0 => Ask::Put { key, value, lease: chosen.lease },
            Some(8) if chosen.lease > 0 => Ask::KeepAlive { id: chosen.lease },
            Some(9) if chosen.lease > 0 => Ask::Revoke { id: chosen.lease },
            Some(10) => {
                let revision = (self.newest - rng.below(40) as i64).max(1);
                Ask::Look { key, revision, value }
            }
            _ => Ask::Put { key, value, lease: 0 },
        };
        let node = chosen.node;
        if self.roaming == Roaming::AsSomebodyElse && node != before {
            self.clients[client].process = self.process();
        }
        (
            node,
            match self.vocabulary {
                Vocabulary::Store => ask,
                Vocabulary::Registers => ask.as_register(value),
                Vocabulary::Causal => ask.as_causal(value),
            },
        )
    }

    /// The replica of these clients lost its memory: they continue as new processes, if sessions matter.
    pub fn forgotten_by(&mut self, node: NodeId) {
        if self.roaming == Roaming::AsItself {
            return;
        }
        for client in 0..self.clients.len() {
            if self.clients[client].node == node {
                self.clients[client].process = self.process();
            }
        }
    }

    /// A write of a unique value, for probing.
    pub fn probe(&mut self) -> Ask {
        Ask::Put { key: 0, value: self.value(), lease: 0 }
    }

    /// A write of a unique value to a random key.
    pub fn write(&mut self) -> Ask {
        Ask::Put { key: self.rng.below(self.keys), value: self.value(), lease: 0 }
    }

    /// A read of a random key.
    pub fn read(&mut self) -> Ask {
        Ask::Get { key: self.rng.below(self.keys) }
    }

    /// Records the start of an operation.
    pub fn begin(&mut self, client: usize, now: Time, node: NodeId, ask: Ask) -> u64 {
        let (record, floor) = (self.records.len(), self.newest);
        let chosen = &mut self.clients[client];
        chosen.turn += 1;
        chosen.open = Some(record);
        let (process, turn, ended) = (chosen.process, chosen.turn, Ended::Unknown);
        self.records.push(Record { process, node, ask, ended, invoked: now, completed: now, floor });
        turn
    }

    /// The request of a client, if it still waits for the operation with this number.
    #[must_use]
    pub fn waiting(&self, client: usize, turn: u64) -> Option<Ask> {
        let chosen = &self.clients[client];
        chosen.open.filter(|_| chosen.turn == turn).map(|place| self.records[place].ask)
    }

    /// Records the end of an operation, and returns it.
    pub fn end(&mut self, client: usize, now: Time, ended: Ended) -> Option<Record> {
        let place = self.clients[client].open.take()?;
        let record = &mut self.records[place];
        record.ended = ended;
        record.completed = now;
        let record = *record;
        match ended {
            Ended::Said(said) => {
                self.newest = self.newest.max(said.revision);
                let seen = match (said.answer, record.ask) {
                    (Answer::Read(pair), Ask::Get { key }) => pair.map(|pair| (key, pair.value)),
                    (Answer::Done, Ask::Put { key, value, .. }) => Some((key, value)),
                    (Answer::Swapped(Ok(())), Ask::Swap { key, value, .. }) => Some((key, value)),
                    (Answer::Swapped(Err(pair)), Ask::Swap { key, .. }) => pair.map(|pair| (key, pair.value)),
                    _ => return Some(record),
                };
                self.clients[client].last_seen = seen;
            }
            Ended::Refused => {}
            // The operation may still take effect later, so the client continues as a new process.
            Ended::Unknown => self.clients[client].process = self.process(),
        }
        Some(record)
    }
}
