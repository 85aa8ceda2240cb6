//! Manually controlled clients, for experiments.
//!
//! The simulation's own clients send random requests. Manual clients send the requests of the
//! experiment to the replicas that it chooses, at one of the server's consistency levels;
//! [`World::listen`] returns the replies. Replicas, faults and oracles are the same as in other
//! runs.

use std::collections::{BTreeMap, VecDeque};

use synod_core::{Index, NodeId, Role, Time};

use super::World;
use crate::machine::Auditable as _;
use crate::subject::{RecordOf, Route, Subject};

/// What a read must see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadLevel {
    /// Everything that was acknowledged before the request: a linearizable read.
    Linearizable,
    /// Everything that this client has written and read before: its session token.
    Session,
    /// Only the replica's present state. But a read that finds the replica paused also waits for
    /// the session token.
    Local,
}

/// All manual clients.
pub(super) struct ManualClients<S: Subject> {
    /// The last position that each manual client has seen, by client index. With a total order,
    /// this is its session token.
    seen: BTreeMap<usize, Index>,
    /// The completed operations that `listen` has not returned yet, each with its client.
    heard: VecDeque<(usize, RecordOf<S>)>,
    /// The reads that wait for a paused or lagging replica: the replica, the client, and the number
    /// of the operation.
    following: Vec<(NodeId, usize, u64)>,
}

impl<S: Subject> Default for ManualClients<S> {
    fn default() -> Self {
        ManualClients { seen: BTreeMap::new(), heard: VecDeque::new(), following: Vec::new() }
    }
}

impl<S: Subject> ManualClients<S> {
    /// Handles the end of an operation; returns whether it was a manual client's.
    pub(super) fn hear(&mut self, client: usize, record: RecordOf<S>) -> bool {
        let is_manual = self.seen.contains_key(&client);
        if is_manual {
            self.heard.push_back((client, record));
        }
        is_manual
    }
}

impl<S: Subject> World<S> {
    /// Adds a manual client, and returns its index among the clients. Replica 1 is a placeholder,
    /// because each request names its replica.
    pub fn invite(&mut self) -> usize {
        let client = self.clients.hire(NodeId(1));
        self.manual.seen.insert(client, Index::ZERO);
        client
    }

    /// Passes one client's session token to another.
    pub fn tell(&mut self, from: usize, to: usize) {
        let seen = self.manual.seen.get(&from).copied().unwrap_or_default();
        let own = self.manual.seen.entry(to).or_default();
        *own = seen.max(*own);
        let token = self.clients.clients[from].token.clone();
        self.clients.clients[to].token.join(&token);
    }

    /// Sends a request to a replica. `client` must come from `invite`, and `sees` matters only for
    /// reads. Returns false if the replica does not serve clients, or the client's last request is
    /// still open.
    pub fn visit(&mut self, client: usize, id: NodeId, ask: S::Ask, sees: ReadLevel) -> bool {
        if self.clients.clients[client].open.is_some() || !self.is_open(id) {
            return false;
        }
        self.clients.clients[client].node = id;
        if sees == ReadLevel::Linearizable || S::route(&ask) != Route::Read {
            self.ask(client, id, ask);
            return true;
        }
        let now = self.now;
        let turn = self.clients.begin(client, now, id, ask);
        if let Some(record) = self.clients.records.last_mut() {
            record.floor = 0; // It may see old state.
        }
        self.events.push(now + self.plan.patience, super::Event::GiveUp { client, turn });
        // A paused process does not reply, and a session read waits for its token: both are checked
        // again after each flush.
        let is_paused = self.paused(id).is_some();
        let awaits_token =
            !is_paused && sees == ReadLevel::Session && !self.has_applied_session(id, client);
        if is_paused || awaits_token {
            self.manual.following.push((id, client, turn));
        } else {
            self.serve(id, (client, turn));
        }
        true
    }

    /// Whether a replica has applied everything that a client has seen.
    fn has_applied_session(&self, id: NodeId, client: usize) -> bool {
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return false };
        match running.replica().machine().inner.vector() {
            Some(vector) => vector.dominates(&self.clients.clients[client].token),
            None => running.replica().applied() >= self.manual.seen[&client],
        }
    }

    /// Replies to waiting reads once the replica has applied enough.
    pub(super) fn serve_waiting_reads(&mut self, id: NodeId) {
        if self.manual.following.is_empty() || self.paused(id).is_some() {
            return;
        }
        let following = std::mem::take(&mut self.manual.following);
        for (node, client, turn) in following {
            if self.clients.waiting(client, turn).is_none() {
                continue; // It has timed out.
            }
            if node == id && self.has_applied_session(id, client) {
                self.serve(id, (client, turn));
            } else {
                self.manual.following.push((node, client, turn));
            }
        }
    }

    /// Updates a client's session token with the replica's applied position.
    pub(super) fn note_seen(&mut self, client: usize, id: NodeId) {
        let Some(running) =
            self.nodes.get(id.0 as usize - 1).and_then(|node| node.running.as_ref())
        else {
            return;
        };
        let applied = running.replica().applied();
        if let Some(seen) = self.manual.seen.get_mut(&client) {
            *seen = applied.max(*seen);
        }
    }

    /// Runs the simulation until an operation of a manual client ends, by a reply, a failure or a
    /// timeout. Returns the client and the operation, or `None` at `end` or after a violation.
    pub fn listen(&mut self, end: Time) -> Option<(usize, RecordOf<S>)> {
        while self.manual.heard.is_empty() && self.violation.is_none() {
            let Some((at, event)) = self.events.pop(end) else { break };
            self.now = at.max(self.now);
            self.counts.events += 1;
            self.mix_into_hash(at.0);
            self.handle_event(event);
        }
        let heard = self.manual.heard.pop_front();
        if heard.is_none() {
            self.now = self.now.max(end);
        }
        heard
    }

    /// Role and term of a running replica.
    #[must_use]
    pub fn role_and_term(&self, id: NodeId) -> Option<(Role, u64)> {
        let running = self.nodes[id.0 as usize - 1].running.as_ref()?;
        Some((running.role, running.term))
    }

    /// All operations so far.
    #[must_use]
    pub fn records(&self) -> &[RecordOf<S>] {
        &self.clients.records
    }

    /// Pauses a replica for this time; its machine still queues incoming packets.
    pub fn stand_still(&mut self, id: NodeId, lasts: std::time::Duration) {
        let until = self.now + lasts;
        self.node(id).paused_until = until;
    }

    /// Kills a replica's process, and restarts it after `down`; with zero, it stays down. The
    /// machine keeps its unsynced writes.
    pub fn restart(&mut self, id: NodeId, down: std::time::Duration) {
        self.crash(id, None, down);
    }
}
