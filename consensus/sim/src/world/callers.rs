//! The clients in the event loop: they choose a replica, send a request, and get a reply or time
//! out. Each reply is checked when it arrives.
//!
//! A client is named by its index, and its operations are numbered by *turn*. A *ticket* is the
//! pair of both, by which a late reply or timeout of an earlier operation is recognized.

use std::time::Duration;

use bytes::Bytes;
use synod_core::{CommandId, NodeId, Vector};
use synod_node::{MemberReply, MemberRequest};

use super::outside::Answer;
use super::{Calling, Event, World};
use crate::client::{Clients, Ended};
use crate::family::{Finality, Reads, Sessions};
use crate::machine::Auditable as _;
use crate::oracle::ledger::Judging;
use crate::subject::{RecordOf, ReplyOf, Route, Subject};
use crate::trace::TraceKind;

/// Two clients that become active after each election and send a few requests in a row: one writes
/// to the new leader, one reads from the previous one. Stale reads of a deposed leader happen in
/// these milliseconds, and the other clients are too slow for them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ElectionClients {
    /// The indices of the writer and the reader among the clients. `None` if the plan has no
    /// election clients, or the protocol has no total order of final decisions.
    places: Option<(usize, usize)>,
    /// The number of requests that the writer still sends.
    writes_left: u32,
    /// The number of requests that the reader still sends.
    reads_left: u32,
}

/// The number of writes after each election.
const WRITES_MAX: u32 = 3;
/// The number of reads after each election.
const READS_MAX: u32 = 8;

impl ElectionClients {
    /// Adds the writer and the reader to `clients`. Replica 1 is a placeholder: each request
    /// chooses its own replica.
    pub(super) fn hired<S: Subject>(clients: &mut Clients<S>) -> ElectionClients {
        ElectionClients {
            places: Some((clients.hire(NodeId(1)), clients.hire(NodeId(1)))),
            writes_left: 0,
            reads_left: 0,
        }
    }

    fn has(&self, client: usize) -> bool {
        self.places.is_some_and(|(writer, reader)| client == writer || client == reader)
    }
}

impl<S: Subject> World<S> {
    /// Activates the [`ElectionClients`], if there is a previous leader to read from.
    pub(super) fn wake_election_clients(&mut self) {
        let Some((writer, reader)) = self.election_clients.places else { return };
        if self.deposed.is_none() {
            return;
        }
        self.election_clients.writes_left = WRITES_MAX;
        self.election_clients.reads_left = READS_MAX;
        // The writer starts at once, before the new leader has committed an entry of its term.
        self.events.push(self.now, Event::Call { client: writer });
        let at = self.now + self.think_time(reader);
        self.events.push(at, Event::Call { client: reader });
    }

    /// Draws a client's pause before its next request.
    fn think_time(&mut self, client: usize) -> Duration {
        let most = if self.election_clients.has(client) {
            self.plan.election / 20
        } else {
            self.plan.think
        };
        self.clients.think(most)
    }

    /// Returns the replica and the next request of an election client; `None` when it is done.
    fn election_client_request(&mut self, client: usize) -> Option<(NodeId, S::Ask)> {
        let (writer, _) = self.election_clients.places?;
        let (left, node) = if client == writer {
            (&mut self.election_clients.writes_left, self.elected.map(|(_, node, _)| node))
        } else {
            (&mut self.election_clients.reads_left, self.deposed)
        };
        *left = left.checked_sub(1)?;
        let rng = &mut self.clients.rng;
        let ask = if client == writer { self.subject.write(rng) } else { self.subject.read(rng) };
        Some((node?, ask))
    }

    /// Lets an idle client choose a replica and a request. If the replica cannot take it, the
    /// client tries again later.
    pub(super) fn call(&mut self, client: usize) {
        let mut candidates: Vec<NodeId> = match self.calling {
            Calling::No => return,
            Calling::Probing => match self.probes.get(&client) {
                Some(node) if !self.probed.contains(node) => vec![*node],
                _ => return,
            },
            Calling::Yes if self.clients.records.len() >= self.plan.operations_max => return,
            // In a long run most machines are retired, and clients know the present members.
            Calling::Yes if self.operator.is_some() => self.voters(),
            Calling::Yes if self.reachable.is_empty() => {
                self.nodes.iter().map(|node| node.id).collect()
            }
            Calling::Yes => self.reachable.clone(),
        };
        if self.clients.clients[client].open.is_some() {
            return;
        }
        // Clients must trust the replica that they use, so they avoid Byzantine replicas, which
        // could answer anything.
        candidates.retain(|id| !self.plan.liars.contains(id));
        if candidates.is_empty() {
            return;
        }
        let (node, ask) = match self.calling {
            Calling::Probing => {
                self.clients.clients[client].node = candidates[0];
                (candidates[0], self.subject.probe(&mut self.clients.rng))
            }
            _ if self.election_clients.has(client) => match self.election_client_request(client) {
                Some((node, ask)) if candidates.contains(&node) => {
                    self.clients.clients[client].node = node;
                    (node, ask)
                }
                _ => return,
            },
            _ => {
                match self.deposed.filter(|node| self.is_loyal(client) && candidates.contains(node))
                {
                    Some(node) => {
                        self.clients.clients[client].node = node;
                        (node, self.subject.read(&mut self.clients.rng))
                    }
                    None => self.clients.choose(&mut self.subject, client, &candidates),
                }
            }
        };
        let probes_paused_node = self.calling == Calling::Probing && self.paused(node).is_some();
        if !self.is_open(node) || probes_paused_node {
            // Connection refused: the client chooses a replica again after a while. ID 0 stands for
            // no replica.
            self.clients.clients[client].node = NodeId(0);
            let at = self.now + self.think_time(client);
            self.events.push(at, Event::Call { client });
            return;
        }
        if self.plan.family.sessions(&self.plan.options) == Sessions::Carried
            && self.calling == Calling::Yes
        {
            // The session token covers all that the client has seen. If the replica has not applied
            // that much, the client tries again later, possibly at another replica.
            let token = &self.clients.clients[client].token;
            if self.vector_of(node).is_some_and(|vector| !vector.dominates(token)) {
                let at =
                    self.now + self.clients.think(self.plan.think / 4) + Duration::from_millis(1);
                self.events.push(at, Event::Call { client });
                return;
            }
        }
        self.ask(client, node, ask);
    }

    /// Whether this client keeps reading from the previous leader, to catch stale reads.
    fn is_loyal(&self, client: usize) -> bool {
        self.plan.loyal
            && client == 0
            && self.plan.clients > 1
            && self.ledger.judging() == Judging::Places
    }

    /// The vector clock of what a replica has applied; `None` if the replica is down, or the
    /// protocol has a total order.
    pub(super) fn vector_of(&self, id: NodeId) -> Option<&Vector> {
        self.nodes[id.0 as usize - 1].running.as_ref()?.replica().machine().inner.vector()
    }

    /// Begins a client's operation at a replica, and schedules its timeout.
    pub(super) fn ask(&mut self, client: usize, id: NodeId, ask: S::Ask) {
        let now = self.now;
        let turn = self.clients.begin(client, now, id, ask.clone());
        self.recorder
            .note(now, Some(id), || TraceKind::Client(format!("client {client} asks {ask:?}")));
        let give_up = Event::GiveUp { client, turn };
        let patience = if self.is_loyal(client) || self.election_clients.has(client) {
            self.plan.election / 2
        } else {
            self.plan.patience
        };
        self.events.push(now + patience.min(self.plan.patience), give_up);
        let life = self.node(id).life;
        match self.paused(id) {
            // The request waits in the machine's memory until the process resumes, even if the
            // client has given up by then.
            Some(until) => {
                let at = super::turn_after_pause(until, super::Waits::Clients);
                self.events.push(at, Event::Reaches { node: id, life, client, turn, ask });
            }
            None => self.reach(id, life, (client, turn), ask),
        }
    }

    /// Passes a request to a member, unless the process `life` to which it was sent has ended.
    pub(super) fn reach(&mut self, id: NodeId, life: u64, ticket: (usize, u64), ask: S::Ask) {
        let node = self.node(id);
        if node.life != life || node.running.is_none() {
            return;
        }
        match S::route(&ask) {
            Route::Read if self.plan.family.reads() == Reads::Fenced => {
                self.with_member(id, |member, _| member.read(Some(ticket)))
            }
            Route::Read => self.serve(id, ticket),
            Route::Renewal(lease) => {
                self.with_member(id, |member, now| {
                    member.request(now, MemberRequest::Renew(lease), Some(ticket))
                });
            }
            Route::Command(_) if self.holds_commands(id) => {
                let (client, turn) = ticket;
                if self.clients.waiting(client, turn).is_some() {
                    let again = self.now + self.plan.election / 10;
                    self.events.push(again, Event::Reaches { node: id, life, client, turn, ask });
                }
            }
            Route::Command(payload) => self.propose(id, payload, Some(ticket)),
        }
    }

    fn holds_commands(&self, id: NodeId) -> bool {
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return false };
        let replica = running.replica();
        crate::machine::Auditable::holds_commands(&replica.machine().inner, || replica.status())
    }

    /// Gives a command to a running member. `ticket` is `None` if no client waits for the reply.
    pub(super) fn propose(&mut self, id: NodeId, payload: Bytes, ticket: super::outside::Ticket) {
        // The member numbers its commands consecutively, so this is the command's ID if the member
        // proposes it at once.
        let command = CommandId { origin: id, number: self.node(id).commands + 1 };
        let seen = self.vector_of(id).cloned();
        self.with_member(id, |member, now| member.propose(now, payload, (ticket, Some(command))));
        if let Some(seen) = seen {
            self.ledger.submitted_after(command, &seen);
        }
    }

    /// Answers a read, or a lease renewal that the leader has confirmed, from the replica's current
    /// state.
    pub(super) fn serve(&mut self, id: NodeId, (client, turn): (usize, u64)) {
        let Some(ask) = self.clients.waiting(client, turn) else { return };
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return };
        let replica = running.replica();
        let reply = S::serve(&replica.machine().inner, ask);
        // A second failover may bring back what the first has lost, so the final state does not
        // show every write that this read can miss.
        if let Some(applied) = &replica.machine().seen
            && self.plan.family.admits_loss(replica.protocol())
        {
            self.clients.note_loss(applied);
        }
        self.end_operation(client, Ended::Said(reply));
    }

    /// Passes a member's answer to its client, if the client still waits. The answer to an
    /// operator's request is only counted and traced.
    pub(super) fn answer(&mut self, id: NodeId, answered: Answer<ReplyOf<S>>) {
        let (ticket, ended) = match answered {
            Answer::Written(ticket, command, Ok(said)) => {
                if let Some(command) = command {
                    self.ledger.acknowledge(command);
                    if let Some(ticket) = ticket
                        && self.plan.finality() == Finality::Revocable
                    {
                        self.clients.note_revocable(ticket, command);
                    }
                }
                (ticket, Ended::Said(said))
            }
            Answer::Written(ticket, command, Err(_)) => {
                // Only a refused command is certain to have no effect. Any other may still be
                // decided.
                let is_refused = command.is_some_and(|command| self.ledger.is_refused(command));
                (ticket, if is_refused { Ended::Refused } else { Ended::Unknown })
            }
            Answer::Released(Some(ticket), Ok(())) => {
                self.serve(id, ticket);
                return;
            }
            Answer::Released(ticket, _) => (ticket, Ended::Refused),
            Answer::Responded(None, outcome) => {
                self.counts.changes_granted += u64::from(outcome == Ok(MemberReply::Changed));
                self.recorder
                    .note(self.now, Some(id), || TraceKind::Note(format!("answers {outcome:?}")));
                return;
            }
            Answer::Responded(Some(ticket), Ok(MemberReply::Lives { .. })) => {
                self.serve(id, ticket);
                return;
            }
            Answer::Responded(ticket, Ok(_)) => (ticket, Ended::Refused),
            Answer::Responded(ticket, Err(_)) => (ticket, Ended::Unknown),
        };
        if let Some((client, _)) =
            ticket.filter(|(client, turn)| self.clients.waiting(*client, *turn).is_some())
        {
            self.end_operation(client, ended);
        }
    }

    /// Ends a client's open operation. A reply also advances the client's session token, unless the
    /// client has no replica (ID 0).
    pub(super) fn end_operation(&mut self, client: usize, ended: Ended<ReplyOf<S>>) {
        let node = self.clients.clients[client].node;
        if matches!(ended, Ended::Said(_))
            && node.0 > 0
            && let Some(vector) = self.vector_of(node).cloned()
        {
            self.clients.clients[client].token.join(&vector);
        }
        if matches!(ended, Ended::Said(_)) && node.0 > 0 {
            self.note_seen(client, node);
        }
        if let Some(record) = self.clients.end(client, self.now, ended) {
            self.judge_operation(client, record);
        }
    }

    /// Handles the end of an operation: checks its reply, and schedules the client's next one.
    pub(super) fn judge_operation(&mut self, client: usize, record: RecordOf<S>) {
        self.recorder.note(self.now, Some(record.node), || {
            TraceKind::Client(format!(
                "client {client} hears {:?} to {:?}",
                record.ended, record.ask
            ))
        });
        self.subject.completed(client, &record);
        self.poll_subject();
        if let Ended::Said(reply) = &record.ended {
            let position = S::position(reply);
            self.mix_into_hash(position as u64);
            if self.ledger.judging() == Judging::Places && position < record.floor {
                self.report_violation((
                    "monotonic revisions",
                    format!(
                        "client {client} is answered revision {} by {:?}, when {} was answered before it asked",
                        position, record.node, record.floor
                    ),
                ));
            }

            if self.calling == Calling::Probing && self.probes.get(&client) == Some(&record.node) {
                self.probed.push(record.node);
            }
        }
        if self.manual.hear(client, record) {
            return; // The experiment decides what a manual client does next.
        }
        let at = self.now + self.think_time(client);
        self.events.push(at, Event::Call { client });
    }

    /// Times an operation out, if it is still open. It may yet take effect, so its outcome is
    /// unknown.
    pub(super) fn give_up(&mut self, client: usize, turn: u64) {
        if self.clients.waiting(client, turn).is_some() {
            self.end_operation(client, Ended::Unknown);
        }
    }
}
