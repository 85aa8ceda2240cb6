//! Sends the workload's requests for the clients, matches the replies, and times them out.
//!
//! `at` is always a client's position in `clients.all`. The client's number, which messages carry,
//! changes after each request with an unknown outcome.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use super::address::Address;
use super::clients::Pending;
use super::history::Completion;
use super::network::Envelope;
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::events::{Answer, Exchange, Kind, excerpt};
use crate::message::Object;
use crate::schedule::{Aim, FaultKind};
use crate::workloads::{Origin, Reply, Request};

/// The error codes that promise that the request had no effect.
const DEFINITE_ERRORS: [i64; 9] = [1, 10, 11, 12, 14, 20, 21, 22, 30];

/// Replies without a request that a node may send, before `synod test` reports a flood.
const STRAY_MESSAGES_MAX: u64 = 100_000;

impl ProgramRun<'_> {
    /// A client's name in the history: `c7@n2`.
    fn process(&self, at: usize) -> String {
        let client = &self.clients.all[at];
        format!("c{}@{}", client.number, self.nodes[client.node].name)
    }

    pub(super) fn send_init(&mut self, endpoint: usize) -> Step {
        let fields =
            json!({"node_id": self.endpoint(endpoint).name, "node_ids": self.program.nodes});
        self.request(self.first_client_of(endpoint), Request::new("init", fields))
    }

    /// Sends an initialized node the workload's setup; without one it is ready.
    pub(super) fn send_setup(&mut self, node: usize) -> Step {
        match self.workload.setup(&self.program.nodes) {
            Some(request) => return self.request(node, request),
            None => self.set_ready(node),
        }
        Ok(())
    }

    fn set_ready(&mut self, node: usize) {
        self.nodes[node].stage = Stage::Ready;
        self.nodes[node].admit_peers();
        if let Some(server) = self.servers.get_mut(node) {
            server.has_served = true;
        }
    }

    /// Lets an idle client send a request.
    pub(super) fn request(&mut self, at: usize, mut request: Request) -> Step {
        let now = self.now();
        let process = self.process(at);
        let clock = self.timeout_clock();
        let is_ready = self.endpoint(self.endpoint_of_client(at)).stage == Stage::Ready;
        let client = &mut self.clients.all[at];
        if !self.servers.is_empty()
            && let Some(pause) = self.nemesis.holding(FaultKind::Pause, client.node)
        {
            self.nemesis.started[pause].requests += 1;
        }
        if is_ready {
            self.history.invoke(&process, &request, now)?;
        }
        let timeout = if is_ready {
            self.program.timeout
        } else if self.program.server.is_some() {
            // A client that hangs on a connection gets a second try.
            self.program.init_timeout / 2
        } else {
            self.program.init_timeout
        };
        client.last_msg_id += 1;
        let mut body = None;
        if let Some(fields) = request.body.as_object_mut() {
            fields.insert("msg_id".into(), json!(client.last_msg_id));
            body = Some(request.body.to_string());
        }
        let from = Address::Client(client.number);
        let to = Address::Node(client.node);
        let value = request.value.clone();
        client.pending =
            Some(Pending { request, sent: now, deadline: clock + timeout, is_startup: !is_ready });
        match body {
            Some(body) => self.send(from, from, to, &body),
            // A request without a body concerns only the client, and succeeds at once.
            None => self.complete(at, Completion::Ok(value)),
        }
    }

    /// Handles a message to a client.
    pub(super) fn reply(&mut self, number: u64, envelope: &Envelope, body: &str) -> Step {
        let reply = Object::parse(body);
        let in_reply_to = reply.as_ref().and_then(|reply| reply.get::<u64>("in_reply_to"));
        let at = self.clients.by_number.get(&number).copied();
        let awaits = |at: &usize| {
            self.clients.all[*at].pending.is_some()
                && Some(self.clients.all[*at].last_msg_id) == in_reply_to
        };
        let (Some(at), Some(reply)) = (at.filter(awaits), reply) else {
            return self.stray(envelope, at.is_none() && in_reply_to.is_some(), body);
        };
        let node = self.clients.all[at].node;
        let sender = if let Address::Node(sender) = envelope.from { sender } else { node };
        self.nodes[node].unanswered = None;
        let is_update =
            self.clients.all[at].pending.as_ref().is_some_and(|pending| pending.request.is_update);
        let completion = self.interpret(at, &reply).map_err(|problem| {
            self.misbehaved(sender, "protocol", &format!("{problem}: {}", excerpt(body)))
        })?;
        let endpoint = self.endpoint_of_client(at);
        if self.endpoint(endpoint).stage != Stage::Ready {
            return self.advance_startup(endpoint, &completion);
        }
        let acknowledges = is_update && matches!(completion, Completion::Ok(_));
        self.complete(at, completion)?;
        // What the node printed after this reply has not been routed yet.
        if acknowledges {
            self.acknowledged(sender)?;
            // A power loss of all nodes waits for the same moment.
            self.strike(&Aim::All, sender, |_| true)?;
        }
        Ok(())
    }

    /// A message that no client waits for. A late reply is normal, and shows that the node is
    /// alive.
    fn stray(&mut self, envelope: &Envelope, is_late: bool, body: &str) -> Step {
        let Address::Node(sender) = envelope.from else { return Ok(()) };
        let node = &mut self.nodes[sender];
        node.stray_count += 1;
        if is_late {
            node.unanswered = None;
        } else {
            node.last_stray = excerpt(body);
        }
        if node.stray_count > STRAY_MESSAGES_MAX + 10 * self.history.operations {
            let what = format!(
                "floods the clients with {} messages that answer no request: {}",
                node.stray_count,
                excerpt(body)
            );
            return Err(self.misbehaved(sender, "flood", &what));
        }
        Ok(())
    }

    /// What a reply means. The error continues a sentence that starts with the node's name.
    fn interpret(&mut self, at: usize, body: &Object<'_>) -> Result<Completion, String> {
        let now = self.now();
        let Some(Pending { request, sent, is_startup, .. }) = &self.clients.all[at].pending else {
            return Err("answered twice".into());
        };
        let asked = request.kind;
        let kind = body.text("type").unwrap_or_default();
        if kind == "error" {
            // Go's library leaves out the code 0, a timeout.
            let code = match body.raw("code") {
                None | Some("null") => 0,
                Some(_) => body.get("code").ok_or(format!(
                    "answered {asked} with an error whose \"code\" is not an integer"
                ))?,
            };
            let text =
                body.text("text").map(|text| format!(" ({})", excerpt(&text))).unwrap_or_default();
            let error = format!("error {code}{text}");
            return Ok(match (asked, code) {
                // For a register this is a result: it was never written.
                ("read", 20) if request.key.is_some() => Completion::Ok(Value::Null),
                ("cas", 20 | 22) => {
                    // Only linearizability says what a failed comparison may see.
                    let is_judged = self.program.workload.is_linearizable_register();
                    Completion::Mismatch(
                        error,
                        is_judged.then_some(if code == 20 { "absent" } else { "mismatch" }),
                    )
                }
                _ if DEFINITE_ERRORS.contains(&code) => Completion::Failed(error),
                _ => Completion::Unknown(error),
            });
        }
        if kind.strip_suffix("_ok") != Some(asked) {
            return Err(format!("answered {asked} with a \"type\" other than {asked}_ok or error"));
        }
        if *is_startup {
            return Ok(Completion::Ok(Value::Null));
        }
        let process = &self.process(at);
        let result =
            self.workload.result(at, request, &Reply { body, process, sent: *sent, received: now });
        result
            .map(Completion::Ok)
            .map_err(|expected| format!("answered {asked} without {expected}"))
    }

    /// Takes a node from `init` through the setup to being ready. An extra client needs only
    /// `init`.
    fn advance_startup(&mut self, endpoint: usize, completion: &Completion) -> Step {
        let node = endpoint % self.nodes.len();
        let client = self.first_client_of(endpoint);
        let Some(pending) = self.clients.all[client].pending.take() else { return Ok(()) };
        if let Completion::Failed(error) | Completion::Unknown(error) = completion {
            let what = format!("answered {} with {error}", pending.request.kind);
            if self.servers.is_empty() {
                return Err(self.misbehaved(node, "protocol", &what));
            }
            self.retry_init(endpoint, &what);
            return Ok(());
        }
        let now = self.now();
        if let Some(server) = self.servers.get_mut(node) {
            server.last_init = now;
        }
        if let Some(extra) = endpoint.checked_sub(self.nodes.len()) {
            self.extra_clients[extra].process.stage = Stage::Ready;
            self.extra_clients[extra].retry_at = None;
            return Ok(());
        }
        // Many nodes that start at once slow each other down, so each success extends the wait for
        // the others.
        let deadline = self.timeout_clock() + self.program.init_timeout;
        for (client, other) in self.clients.all.iter_mut().zip(&self.nodes) {
            if other.stage == Stage::Starting
                && !self.nodes[node].was_killed
                && let Some(pending) = &mut client.pending
            {
                pending.deadline = deadline;
            }
        }
        match self.nodes[node].stage {
            Stage::Starting => self.nodes[node].stage = Stage::Initialized,
            _ => self.set_ready(node),
        }
        // A peer may need this node's answer for its own `init`, and the first setup waits for that
        // peer.
        if !self.nodes[node].was_killed {
            self.nodes[node].admit_peers();
        }
        Ok(())
    }

    /// Records the outcome of a client's request, and frees the client for its next one.
    fn complete(&mut self, at: usize, completion: Completion) -> Step {
        let now = self.now();
        let process = self.process(at);
        let Some(Pending { request, sent, .. }) = self.clients.all[at].pending.take() else {
            return Ok(());
        };
        self.history.complete(&process, &request, &completion, sent, now)?;
        self.account(at, &request, &completion, sent..now);
        if !request.is_final && !request.body.is_null() {
            self.recovery.record(self.clients.all[at].node, &request, &completion, sent);
        }
        let has_result = matches!(completion, Completion::Ok(_) | Completion::Mismatch(..));
        let accesses_data = request.is_update || request.is_query;
        if has_result && accesses_data && self.needs_overlap() {
            self.overlaps.record(self.endpoint_of_client(at), &request, sent, now);
        }
        let key = request.key.map(|key| format!(" key {key}")).unwrap_or_default();
        let text = match &completion {
            Completion::Ok(value) => format!("ok {value}"),
            Completion::Mismatch(error, _) | Completion::Failed(error) => {
                format!("{} failed: {error}", request.value)
            }
            Completion::Unknown(error) => format!("{} unknown: {error}", request.value),
        };
        let node = self.clients.all[at].node;
        let name = request.function.unwrap_or(request.kind);
        self.events.mark(
            Kind::Operation,
            Some(node),
            now,
            &format!("{process} {name}{key}: {text}"),
        );
        // The request may still take effect. A process of the history has only one request open, so
        // the client continues under a new name.
        if matches!(completion, Completion::Unknown(_)) {
            self.clients.rename(at);
            self.workload.forget(at);
        }
        let client = &mut self.clients.all[at];
        client.failed = None;
        client.answer = None;
        match completion {
            Completion::Failed(error) | Completion::Unknown(error) => {
                client.failed = Some((request, error))
            }
            Completion::Ok(value) => client.answer = Some(value),
            Completion::Mismatch(..) => {}
        }
        // Only the clients of the load wait among the idle ones.
        if (self.nodes.len()..self.clients.readers.start).contains(&at) {
            match self.workload.follow_up(at) {
                Some(request) if self.can_send(at) => return self.request(at, request),
                _ => self.clients.idle.push(at),
            }
        }
        Ok(())
    }

    /// Notes a completed request for the rows of the faults, and for reading its writes back.
    fn account(
        &mut self,
        at: usize,
        request: &Request,
        completion: &Completion,
        time: Range<Duration>,
    ) {
        if request.body.is_null() {
            return;
        }
        let node = self.clients.all[at].node;
        let answer = match completion {
            Completion::Ok(_) | Completion::Mismatch(..) => Answer::Ok,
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
            Completion::Unknown(_) => None,
            Completion::Mismatch(..) | Completion::Failed(_) => return,
        };
        let origin = Origin { node, client: self.clients.all[at].number, time };
        if let Some(ledger) = &mut self.ledger {
            ledger.record(request, result, &origin);
        }
    }

    /// Ends the requests to an endpoint that was killed, and returns their number.
    pub(super) fn disconnect(&mut self, endpoint: usize, reason: &str) -> Step<u64> {
        let mut interrupted = 0;
        for at in 0..self.clients.all.len() {
            if self.endpoint_of_client(at) != endpoint {
                continue;
            }
            self.clients.all[at].pending.take_if(|pending| pending.is_startup);
            if self.clients.all[at].pending.is_some() {
                interrupted += 1;
                self.complete(at, Completion::Unknown(reason.into()))?;
            } else if at == endpoint || !self.servers.is_empty() {
                // A session lives in its client's process. Under the old name, the next process
                // would be expected to have seen all that this one saw.
                self.clients.rename(at);
                self.workload.forget(at);
            }
        }
        Ok(interrupted)
    }

    /// Ends the requests whose deadline has passed. `now` is on the clock of timeouts.
    pub(super) fn expire_requests(&mut self, now: Duration) -> Step {
        for at in 0..self.clients.all.len() {
            self.extend_readers_deadline(at, now);
            let number = self.endpoint_of_client(at);
            let Some(pending) = &mut self.clients.all[at].pending else { continue };
            let node = match number.checked_sub(self.nodes.len()) {
                Some(extra) => &mut self.extra_clients[extra].process,
                None => &mut self.nodes[number],
            };
            // A pause must not use up the time that a node has for its start.
            if node.stage != Stage::Ready && node.paused {
                pending.deadline = now + self.program.init_timeout;
            }
            // It may be waiting for a peer's message before it answers.
            if pending.deadline < now + self.program.init_timeout / 4 {
                node.admit_peers();
            }
            if pending.deadline > now {
                continue;
            }
            // With `--server`, a client process that is silent or out of step is replaced.
            let is_stuck = node.stage != Stage::Ready
                || node.last_output < pending.sent
                || !node.last_stray.is_empty();
            if self.program.server.is_some() && is_stuck {
                let mut what = format!("did not answer {} in time", pending.request.kind);
                if !node.last_stray.is_empty() {
                    what += &format!(" (this reply matches no request: {})", node.last_stray);
                }
                self.restart_client(number, &what)?;
                continue;
            }
            node.unanswered
                .get_or_insert_with(|| (pending.sent, excerpt(&pending.request.body.to_string())));
            if node.stage != Stage::Ready {
                return Err(self.hangs(number));
            }
            self.complete(
                at,
                Completion::Unknown(format!(
                    "no reply within {} s",
                    self.program.timeout.as_secs_f64()
                )),
            )?;
        }
        Ok(())
    }
}
