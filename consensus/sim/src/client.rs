//! Simulated clients: they send requests, wait, time out, and record everything.
//!
//! A client has one operation in flight, and sometimes changes to another replica. An operation
//! without a reply may have taken effect or not: it stays open in the history, and the client
//! continues as a new process.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_core::{CommandId, NodeId, Rng, Time, Vector};

pub use crate::record::{Ended, Record};
use crate::subject::{RecordOf, ReplyOf, Subject};

/// One client.
#[derive(Clone, Debug)]
pub struct Client {
    /// The replica that the client uses. `NodeId(0)` means none, after a refused connection.
    pub node: NodeId,
    /// The client's identity in the history. The operations of one process never overlap.
    process: u32,
    /// The number of the client's latest operation. Late replies and timeouts of earlier operations
    /// are ignored.
    pub turn: u64,
    /// The index in [`Clients::records`] of the operation in flight.
    pub open: Option<usize>,
    /// Its session token, where there is no total order: the vector clock of everything that it has
    /// seen.
    pub token: Vector,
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
pub struct Clients<S: Subject> {
    /// The clients.
    pub clients: Vec<Client>,
    /// All operations.
    pub records: Vec<RecordOf<S>>,
    /// The index in `records` of each acknowledged command, where decisions can be revoked.
    pub(crate) revocable: BTreeMap<CommandId, usize>,
    /// The indexes in `records` of the commands that a failover has lost, if only for a while.
    pub(crate) revoked: BTreeSet<usize>,
    /// What happens to sessions at another replica.
    pub roaming: Roaming,
    /// The source of all random choices of clients.
    pub rng: Rng,
    /// The number of process IDs assigned so far.
    processes: u32,
    /// The greatest position in any reply so far.
    newest: i64,
}

impl<S: Subject> Clients<S> {
    /// Creates `count` clients.
    #[must_use]
    pub fn new(count: usize, mut rng: Rng) -> Self {
        let mut clients = Clients {
            clients: Vec::new(),
            records: Vec::new(),
            revocable: BTreeMap::new(),
            revoked: BTreeSet::new(),
            roaming: Roaming::AsItself,
            rng: rng.fork(),
            processes: 0,
            newest: 0,
        };
        for _ in 0..count {
            clients.hire(NodeId(1));
        }
        clients
    }

    /// Adds a client that begins at the replica `node`, and returns the client's index.
    pub fn hire(&mut self, node: NodeId) -> usize {
        let process = self.new_process();
        self.clients.push(Client { node, process, turn: 0, open: None, token: Vector::default() });
        self.clients.len() - 1
    }

    fn new_process(&mut self) -> u32 {
        self.processes += 1;
        self.processes
    }

    /// A random pause before the next operation, at most `max`.
    pub fn think(&mut self, max: Duration) -> Duration {
        self.rng.span(max / 10, max)
    }

    /// Chooses a client's next request, and its replica among `nodes`, which must not be empty.
    pub fn choose(&mut self, subject: &mut S, client: usize, nodes: &[NodeId]) -> (NodeId, S::Ask) {
        let before = self.clients[client].node;
        let moves = self.rng.chance(0.2) || !nodes.contains(&before);
        let node = if moves { nodes[self.rng.below(nodes.len() as u64) as usize] } else { before };
        self.clients[client].node = node;
        if self.roaming == Roaming::AsSomebodyElse && node != before {
            self.clients[client].process = self.new_process();
        }
        (node, subject.choose(client, self.newest, &mut self.rng))
    }

    /// Notes that `node` has lost its memory. If sessions are bound to a replica, its clients
    /// continue as new processes.
    pub fn forgotten_by(&mut self, node: NodeId) {
        if self.roaming == Roaming::AsItself {
            return;
        }
        for client in 0..self.clients.len() {
            if self.clients[client].node == node {
                self.clients[client].process = self.new_process();
            }
        }
    }

    /// Records the start of an operation, and returns its [number](Client::turn).
    pub fn begin(&mut self, client: usize, now: Time, node: NodeId, ask: S::Ask) -> u64 {
        let client = &mut self.clients[client];
        client.turn += 1;
        client.open = Some(self.records.len());
        self.records.push(Record {
            process: client.process,
            node,
            ask,
            ended: Ended::Unknown,
            invoked: now,
            completed: now,
            floor: self.newest,
        });
        client.turn
    }

    /// The request of a client, if it still waits for the operation with this number.
    #[must_use]
    pub fn waiting(&self, client: usize, turn: u64) -> Option<&S::Ask> {
        let client = &self.clients[client];
        if client.turn != turn {
            return None;
        }
        client.open.map(|index| &self.records[index].ask)
    }

    /// Notes that a client's open operation is this command, which a failover may revoke.
    pub(crate) fn note_revocable(&mut self, (client, turn): (usize, u64), command: CommandId) {
        let client = &self.clients[client];
        self.revocable.extend(client.open.filter(|_| client.turn == turn).map(|at| (command, at)));
    }

    /// Notes that a failover has lost the acknowledged commands that are not among the `applied`.
    pub(crate) fn note_loss(&mut self, applied: &BTreeSet<CommandId>) {
        let lost = self.revocable.iter().filter(|(command, _)| !applied.contains(command));
        self.revoked.extend(lost.map(|(_, at)| at));
    }

    /// The history to judge. A revoked write was visible for a while, as one of unknown outcome may
    /// be, so its key need not come to rest.
    pub(crate) fn history(&self) -> Cow<'_, [RecordOf<S>]> {
        let mut records = Cow::from(&self.records);
        for at in &self.revoked {
            records.to_mut()[*at].ended = Ended::Unknown;
        }
        records
    }

    /// Records the end of a client's open operation, and returns the operation; `None` if it has
    /// none.
    pub fn end(
        &mut self,
        client: usize,
        now: Time,
        ended: Ended<ReplyOf<S>>,
    ) -> Option<RecordOf<S>> {
        let place = self.clients[client].open.take()?;
        let record = &mut self.records[place];
        record.ended = ended;
        record.completed = now;
        let record = record.clone();
        match &record.ended {
            Ended::Said(reply) => self.newest = self.newest.max(S::position(reply)),
            Ended::Refused => {}
            // The operation may still take effect later, so the client continues as a new process.
            Ended::Unknown => self.clients[client].process = self.new_process(),
        }
        Some(record)
    }
}
