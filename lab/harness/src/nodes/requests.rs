//! Sends the workload's requests for the clients, matches the replies, and times them out.
//!
//! Every request of the workload ends in [`ProgramRun::complete`], with a reply, a timeout or the
//! death of its process. It counts as failed only if the node promises that it had no effect.
//! Otherwise its outcome is unknown: calling it failed would accuse a correct node that applies it
//! later.
//!
//! `position` is always a client's position in `clients.all`. The client's number, which messages
//! carry, changes after each request with an unknown outcome. Deadlines are on the [timeout
//! clock](ProgramRun::timeout_clock), which leaves out waits for a CPU.
//!
//! With `--bin`, each node is a program that takes the requests itself. With `--server`, each node
//! is a server, and client processes pass the requests on to it; only then has `servers` entries.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use super::address::Address;
use super::clients::Pending;
use super::history::Completion;
use super::network::Envelope;
use super::node::{Stage, UnansweredRequest};
use super::run::{ProgramRun, Step};
use crate::events::{Answer, Exchange, Kind, excerpt};
use crate::message::Object;
use crate::schedule::{Aim, FaultKind};
use crate::workloads::{Origin, Reply, Request};

/// The error codes of Maelstrom's protocol that promise that the request had no effect. In order:
/// node not found, not supported, temporarily unavailable, malformed request, abort, no such key,
/// key already exists, precondition failed, and transaction conflict. Any other code, such as 0
/// (timeout) or 13 (crash), leaves the outcome unknown.
const DEFINITE_ERRORS: [i64; 9] = [1, 10, 11, 12, 14, NO_SUCH_KEY, 21, PRECONDITION_FAILED, 30];

const NO_SUCH_KEY: i64 = 20;
const PRECONDITION_FAILED: i64 = 22;

/// Replies without a request that a node may send, before `synod test` reports a flood.
const STRAY_MESSAGES_MAX: u64 = 100_000;

/// How many more such replies each operation allows. With duplicated messages, a correct node
/// answers some requests several times.
const STRAYS_PER_OPERATION: u64 = 10;

impl ProgramRun<'_> {
    /// A client's name in the history: `c7@n2`.
    fn process_name(&self, position: usize) -> String {
        let client = &self.clients.all[position];
        format!("c{}@{}", client.number, self.nodes[client.node].name)
    }

    /// Lets an idle client send a request. If its endpoint is not ready, the request is part of the
    /// [handshake](super::handshake), and stays out of the history.
    pub(super) fn send_request(&mut self, position: usize, mut request: Request) -> Step {
        let now = self.now();
        // Callers send the workload's requests only to an endpoint that is ready.
        let is_startup = !self.can_send(position);
        let timeout = if is_startup { self.handshake_timeout() } else { self.program.timeout };
        let deadline = self.timeout_clock() + timeout;
        let node = self.clients.all[position].node;
        // The report says what a pause has delayed. With `--bin`, the request is counted as a
        // message to a paused process. But the client process of a paused server keeps running, so
        // its requests must be counted here.
        if !self.servers.is_empty()
            && let Some(fault_index) = self.nemesis.active_fault(FaultKind::Pause, node)
        {
            self.nemesis.started[fault_index].requests += 1;
        }
        if !is_startup {
            let process = self.process_name(position);
            self.history.invoke(&process, &request, now)?;
        }

        let client = &mut self.clients.all[position];
        client.last_msg_id += 1;
        let mut body = None;
        if let Some(fields) = request.body.as_object_mut() {
            fields.insert("msg_id".into(), json!(client.last_msg_id));
            body = Some(request.body.to_string());
        }
        let from = Address::Client(client.number);
        let value = request.value.clone();
        client.pending = Some(Pending { request, sent: now, deadline, is_startup });
        match body {
            Some(body) => self.send(from, from, Address::Node(node), &body),
            // A request without a body concerns only the client, and succeeds at once. An example
            // is `assign` in the workload `kafka`, which chooses the keys that the client polls.
            None => self.complete(position, Completion::Ok(value)),
        }
    }

    /// How long `init` or the setup may take.
    fn handshake_timeout(&self) -> Duration {
        if self.program.server.is_some() {
            // A client gets half of the server's time, so that one that hangs on a connection gets
            // a second try.
            self.program.init_timeout / 2
        } else {
            self.program.init_timeout
        }
    }

    /// Handles a message to the client with this number in its name.
    pub(super) fn on_reply(&mut self, number: u64, envelope: &Envelope, body: &str) -> Step {
        let Some(reply) = Object::parse(body) else { return self.on_stray(envelope, body) };
        let Some(in_reply_to) = reply.get::<u64>("in_reply_to") else {
            return self.on_stray(envelope, body);
        };
        // A client gives up its name when it gives up a request, so a reply to a name that is no
        // longer in use is a late one.
        let Some(&position) = self.clients.by_number.get(&number) else {
            return self.on_late_reply(envelope, body);
        };
        let client = &self.clients.all[position];
        let is_awaited = client.pending.is_some() && client.last_msg_id == in_reply_to;
        if !is_awaited {
            return self.on_stray(envelope, body);
        }

        let node = client.node;
        let endpoint = client.endpoint;
        let is_update = client.has_pending_update();
        // A node may forward a request, and let another node or a service reply to the client.
        // Faults cannot hit a service, so its reply counts as one of the node that was asked.
        let sender = if let Address::Node(sender) = envelope.from { sender } else { node };
        // `unanswered` marks a node as possibly hanging, from a timeout until its next reply. The
        // node that was asked is alive, whichever node has replied.
        self.nodes[node].unanswered = None;
        let completion = self.interpret(position, &reply).map_err(|problem| {
            // A reply of a service has no `endpoint`. The process that was asked has then forwarded
            // the request, and is responsible for the answer.
            let culprit = envelope.endpoint.unwrap_or(endpoint);
            self.blame(culprit, "protocol", &format!("{problem}: {}", excerpt(body)))
        })?;
        if self.endpoint(endpoint).stage != Stage::Ready {
            return self.on_handshake_reply(endpoint, &completion);
        }
        let is_acknowledgement = is_update && matches!(completion, Completion::Ok(_));
        self.complete(position, completion)?;
        // Some faults wait for the acknowledgement of a write, and start here. What the node
        // printed after this reply has not been routed yet, so such a fault catches a node that
        // acknowledges before it replicates.
        if is_acknowledgement {
            // This starts a fault that aims at the acknowledging node.
            self.on_acknowledgement(sender)?;
            // A power loss of all servers waits for an acknowledgement too, to find unsynced data.
            // The closure accepts any waiting fault with that aim.
            self.trigger_fault(&Aim::All, sender, |_| true)?;
        }
        Ok(())
    }

    /// Handles a reply to a request that its client has given up. That is normal, and shows that
    /// the node is alive. It still counts towards a flood, because a node may repeat such a reply
    /// without end. A message without an `endpoint` comes from a service, and is ignored.
    fn on_late_reply(&mut self, envelope: &Envelope, body: &str) -> Step {
        let Some(sender) = envelope.endpoint else { return Ok(()) };
        let node = self.node_of_endpoint(sender);
        self.nodes[node].unanswered = None;
        self.count_stray(sender, body)
    }

    /// Handles a stray. It is kept, because it may explain a timeout. A message without an
    /// `endpoint` comes from a service, which replies to a client if a node has named that client
    /// as `src`. No process is blamed for such a message. Unlike a late reply, a stray does not
    /// clear `unanswered`: a node whose replies never match must be reported as hanging.
    fn on_stray(&mut self, envelope: &Envelope, body: &str) -> Step {
        let Some(sender) = envelope.endpoint else { return Ok(()) };
        self.endpoint_mut(sender).last_stray = excerpt(body);
        self.count_stray(sender, body)
    }

    /// Counts a message of the endpoint `sender` that no client waits for, and ends the run if they
    /// have become a flood.
    fn count_stray(&mut self, sender: usize, body: &str) -> Step {
        self.endpoint_mut(sender).stray_count += 1;
        let count = self.endpoint(sender).stray_count;
        if count > STRAY_MESSAGES_MAX + STRAYS_PER_OPERATION * self.history.operations {
            let what = format!(
                "floods the clients with {count} messages that answer no request: {}",
                excerpt(body)
            );
            return Err(self.blame(sender, "flood", &what));
        }
        Ok(())
    }

    /// What the reply to a client's request means. An error is a violation of the protocol, and
    /// continues a sentence that starts with the node's name.
    fn interpret(&mut self, position: usize, body: &Object<'_>) -> Result<Completion, String> {
        let now = self.now();
        // `on_reply` has checked that a request is pending.
        let Some(pending) = &self.clients.all[position].pending else {
            return Err("answered twice".into());
        };
        let asked = pending.request.kind;
        let reply_type = body.text("type").unwrap_or_default();
        if reply_type == "error" {
            return self.interpret_error(&pending.request, body);
        }
        if reply_type.strip_suffix("_ok") != Some(asked) {
            return Err(format!("answered {asked} with a \"type\" other than {asked}_ok or error"));
        }
        // A reply in the handshake has no result for the workload to read.
        if pending.is_startup {
            return Ok(Completion::Ok(Value::Null));
        }
        let process = &self.process_name(position);
        let reply = Reply { body, process, sent: pending.sent, received: now };
        match self.workload.result(position, &pending.request, &reply) {
            Ok(value) => Ok(Completion::Ok(value)),
            Err(expected) => Err(format!("answered {asked} without {expected}")),
        }
    }

    /// Like [`ProgramRun::interpret`], for a reply of the type `error`.
    fn interpret_error(&self, request: &Request, body: &Object<'_>) -> Result<Completion, String> {
        let asked = request.kind;
        // A missing code means 0, a timeout, because Maelstrom's Go library leaves out that code.
        let code = match body.raw("code") {
            None | Some("null") => 0,
            Some(_) => body.get("code").ok_or(format!(
                "answered {asked} with an error whose \"code\" is not an integer"
            ))?,
        };
        let error = match body.text("text") {
            Some(text) => format!("error {code} ({})", excerpt(&text)),
            None => format!("error {code}"),
        };
        Ok(match (asked, code) {
            // For a register this is a result: it was never written. A read without a key asks for
            // a set or a counter, which always exists, so for that read the code is a failure.
            ("read", NO_SUCH_KEY) if request.key.is_some() => Completion::Ok(Value::Null),
            ("cas", NO_SUCH_KEY | PRECONDITION_FAILED) => {
                // The refusal is a result too: it shows that the key was absent, or had another
                // value. That observation goes to the checker only for a linearizable register,
                // because only linearizability says what a failed comparison may see.
                let observation = if code == NO_SUCH_KEY { "absent" } else { "mismatch" };
                let is_judged = self.program.workload.is_linearizable_register();
                let refusal = if is_judged { Some(observation) } else { None };
                Completion::Mismatch { error, refusal }
            }
            _ if DEFINITE_ERRORS.contains(&code) => Completion::Failed(error),
            _ => Completion::Unknown(error),
        })
    }

    /// Records the outcome of a client's request, and frees the client for its next one.
    fn complete(&mut self, position: usize, completion: Completion) -> Step {
        let now = self.now();
        let process = self.process_name(position);
        let client = &mut self.clients.all[position];
        let node = client.node;
        let Some(Pending { request, sent, .. }) = client.pending.take() else { return Ok(()) };
        self.history.complete(&process, &request, &completion, sent, now)?;
        // A request without a body has not reached the node, and says nothing about it.
        if !request.body.is_null() {
            self.record_exchange(position, &request, &completion, sent..now);
            // The recovery is judged before the final reads, whose failures are reported
            // separately.
            if !request.is_final {
                self.recovery.record(node, &request, &completion, sent);
            }
        }
        // A test of servers passes only if some operations on the same data have overlapped in
        // time, since otherwise it has not tested concurrency.
        let accesses_data = request.is_update || request.is_query;
        if completion.has_result() && accesses_data && self.needs_overlap() {
            self.overlaps.record(self.endpoint_of_client(position), &request, sent, now);
        }
        let text = describe_operation(&process, &request, &completion);
        self.events.mark(Kind::Operation, Some(node), now, &text);
        self.free_client(position, request, completion)
    }

    /// Keeps the outcome of a client's request for the final reads, and lets the client continue.
    fn free_client(&mut self, position: usize, request: Request, completion: Completion) -> Step {
        // The request may still take effect. A process of the history has only one request open, so
        // the client continues under a new name.
        if matches!(completion, Completion::Unknown(_)) {
            self.start_new_session(position);
        }
        // The reads after the load take their result from `answer`, and repeat the request in
        // `failed`. Neither field may keep the outcome of an earlier request.
        let client = &mut self.clients.all[position];
        client.failed = None;
        client.answer = None;
        match completion {
            Completion::Failed(error) | Completion::Unknown(error) => {
                client.failed = Some((request, error))
            }
            Completion::Ok(value) => client.answer = Some(value),
            // Neither field is needed, because the final reads send no compare-and-set.
            Completion::Mismatch { .. } => {}
        }

        // `clients.all` has three groups: one *own client* for each node, which sends the handshake
        // and the final reads; the clients of the load; and the readers. The load draws its senders
        // from `idle`, so only its own group is put there.
        let is_load_client = (self.nodes.len()..self.clients.readers.start).contains(&position);
        if !is_load_client {
            return Ok(());
        }
        // A follow-up is a request that the workload wants right after the last one. It is dropped
        // if the process is not ready, because it would be taken for a part of the handshake.
        if let Some(follow_up) = self.workload.follow_up(position)
            && self.can_send(position)
        {
            return self.send_request(position, follow_up);
        }
        self.clients.idle.push(position);
        Ok(())
    }

    /// Gives a client a new name, and drops what the workload knows about it.
    fn start_new_session(&mut self, position: usize) {
        self.clients.rename(position);
        self.workload.forget(position);
    }

    /// Notes a completed request in two places. The report uses `exchanges` to count the requests
    /// during each fault. The ledger keeps the writes that the final reads must show.
    fn record_exchange(
        &mut self,
        position: usize,
        request: &Request,
        completion: &Completion,
        time: Range<Duration>,
    ) {
        let node = self.clients.all[position].node;
        let answer = match completion {
            Completion::Ok(_) | Completion::Mismatch { .. } => Answer::Ok,
            Completion::Failed(_) => Answer::Refused,
            Completion::Unknown(_) => Answer::Unknown,
        };
        self.events.exchanges.push(Exchange {
            node,
            is_write: request.is_update,
            answer,
            time: time.clone(),
        });
        let result = match completion {
            Completion::Ok(value) => Some(value),
            // It may have taken effect, so the ledger gets it too, without a result.
            Completion::Unknown(_) => None,
            // It has had no effect, so no read can show it.
            Completion::Mismatch { .. } | Completion::Failed(_) => return,
        };
        let origin = Origin { node, client: self.clients.all[position].number, time };
        if let Some(ledger) = &mut self.ledger {
            ledger.record(request, result, &origin);
        }
    }

    /// Ends the requests to an endpoint that was killed, and returns their number.
    pub(super) fn disconnect(&mut self, endpoint: usize, reason: &str) -> Step<u64> {
        let mut interrupted = 0;
        for position in 0..self.clients.all.len() {
            let client = &mut self.clients.all[position];
            if client.endpoint != endpoint {
                continue;
            }
            // The handshake is not in the history, and starts again with the next process.
            client.pending.take_if(|pending| pending.is_startup);
            if client.pending.is_some() {
                interrupted += 1;
                // The unknown outcome also starts a new session.
                self.complete(position, Completion::Unknown(reason.into()))?;
                continue;
            }
            // With `--server`, a client's session has lived in the killed process. Under the old
            // name, the next process would be expected to have seen all that this one saw.
            let has_lost_session = !self.servers.is_empty();
            // With `--bin`, the endpoint is a node, and the sessions outlive it. Only the node's
            // own client, which has the node's position, starts again: like the first process, the
            // next one gets `init` from a new client, with the `msg_id` 1.
            let is_own_client = position == endpoint;
            if has_lost_session || is_own_client {
                self.start_new_session(position);
            }
        }
        Ok(interrupted)
    }

    /// Ends the requests whose deadline has passed. `clock` is the time on the timeout clock.
    pub(super) fn expire_requests(&mut self, clock: Duration) -> Step {
        for position in 0..self.clients.all.len() {
            // Two kinds of requests may get more time first: that of a reader during a fault,
            // because a new client process might not start then, and that of a starting node.
            self.extend_readers_deadline(position, clock);
            self.allow_for_slow_start(position, clock);
            let pending = self.clients.all[position].pending.as_ref();
            if pending.is_some_and(|pending| pending.deadline <= clock) {
                self.time_out(position)?;
            }
        }
        Ok(())
    }

    /// Keeps a starting node from being accused of a hang that the test itself has caused.
    fn allow_for_slow_start(&mut self, position: usize, clock: Duration) {
        let endpoint = self.endpoint_of_client(position);
        let process = self.endpoint(endpoint);
        let is_paused_in_start = process.stage != Stage::Ready && process.paused;
        let Some(pending) = &mut self.clients.all[position].pending else { return };
        // A pause must not use up the time that a node has for its start.
        if is_paused_in_start {
            pending.deadline = clock + self.program.init_timeout;
        }
        // Messages from peers are held during the start, but the node may be waiting for one before
        // it answers. It gets them for the last quarter of its time. For any other request this
        // changes nothing, because a ready node holds no messages.
        if pending.deadline < clock + self.program.init_timeout / 4 {
            self.endpoint_mut(endpoint).release_peer_messages();
        }
    }

    /// Handles a client's request that has passed its deadline.
    fn time_out(&mut self, position: usize) -> Step {
        let endpoint = self.endpoint_of_client(position);
        let process = self.endpoint(endpoint);
        let Some(pending) = &self.clients.all[position].pending else { return Ok(()) };
        let is_ready = process.stage == Stage::Ready;

        // With `--server`, a client process is replaced if it has not finished the handshake, has
        // printed nothing since the request, or is *out of step*: it has sent a reply that matches
        // no request. It may hang on a dead connection, and would fail all later requests too. A
        // process that still answers other requests is kept.
        let is_silent = process.last_output < pending.sent;
        let is_out_of_step = !process.last_stray.is_empty();
        if self.program.server.is_some() && (!is_ready || is_silent || is_out_of_step) {
            let mut what = format!("did not answer {} in time", pending.request.kind);
            if is_out_of_step {
                what += &format!(" (this reply matches no request: {})", process.last_stray);
            }
            return self.restart_client(endpoint, &what);
        }

        // The first unanswered request is kept, because it shows since when the node is silent.
        if process.unanswered.is_none() {
            let body = excerpt(&pending.request.body.to_string());
            let request = UnansweredRequest { sent: pending.sent, body };
            self.endpoint_mut(endpoint).unanswered = Some(request);
        }
        // Faults excuse a missing reply to an operation, but not one to the handshake. Only a node
        // of `--bin` can be blamed here, because a client process was replaced above.
        if !is_ready {
            return Err(self.blame_for_hang(endpoint));
        }
        let reason = format!("no reply within {} s", self.program.timeout.as_secs_f64());
        self.complete(position, Completion::Unknown(reason))
    }
}

/// A completed operation in words, for the run's page, `run.html`: `c7@n2 read key 1: ok 5`.
fn describe_operation(process: &str, request: &Request, completion: &Completion) -> String {
    let name = request.function.unwrap_or(request.kind);
    let key = request.key.map(|key| format!(" key {key}")).unwrap_or_default();
    let outcome = match completion {
        Completion::Ok(value) => format!("ok {value}"),
        Completion::Mismatch { error, .. } | Completion::Failed(error) => {
            format!("{} failed: {error}", request.value)
        }
        Completion::Unknown(error) => format!("{} unknown: {error}", request.value),
    };
    format!("{process} {name}{key}: {outcome}")
}
