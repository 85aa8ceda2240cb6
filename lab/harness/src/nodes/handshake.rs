//! Takes a process from its start to being ready for the workload's requests.
//!
//! A node first gets `init`, which tells it its name and its peers. Then it gets the workload's
//! setup, if there is one. Both are repeated after each restart, and neither is part of the
//! history. The node's [`Stage`] goes from `Starting` through `Initialized` to `Ready`.
//!
//! `clients.all[node]` is the node's own client, which sends it `init` and the setup. An extra
//! client needs only `init`.

use serde_json::json;

use super::history::Completion;
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::workloads::Request;

impl ProgramRun<'_> {
    pub(super) fn send_init(&mut self, endpoint: usize) -> Step {
        let fields =
            json!({"node_id": self.endpoint(endpoint).name, "node_ids": self.program.nodes});
        self.send_request(self.first_client_of(endpoint), Request::new("init", fields))
    }

    /// Whether a node has answered `init`, and should now get the workload's setup.
    pub(super) fn is_setup_due(&self, node: usize) -> bool {
        let has_setup_in_flight = self.clients.all[node].pending.is_some();
        if self.nodes[node].stage != Stage::Initialized || has_setup_in_flight {
            return false;
        }
        // At the start of the run, the setup waits until no node has `init` in flight, because a
        // node may react to its setup by calling its peers. A restarted node gets its setup at
        // once.
        self.nodes[node].was_killed || self.nodes.iter().all(|other| other.stage != Stage::Starting)
    }

    /// Sends an initialized node the workload's setup; without one it is ready.
    pub(super) fn send_setup(&mut self, node: usize) -> Step {
        match self.workload.setup(&self.program.nodes) {
            Some(request) => self.send_request(node, request),
            None => {
                self.set_ready(node);
                Ok(())
            }
        }
    }

    /// Lets a node get the workload's requests, and the messages of its peers, which are held back
    /// while it starts.
    fn set_ready(&mut self, node: usize) {
        self.nodes[node].stage = Stage::Ready;
        self.nodes[node].release_peer_messages();
        if let Some(server) = self.servers.get_mut(node) {
            // The node's extra clients wait for this sign that the server works.
            server.has_served = true;
        }
    }

    /// Handles an endpoint's reply to `init` or to the setup.
    pub(super) fn on_handshake_reply(&mut self, endpoint: usize, completion: &Completion) -> Step {
        let node = self.node_of_endpoint(endpoint);
        let client = self.first_client_of(endpoint);
        // The caller has matched the reply to this client's request, so one is pending.
        let Some(pending) = self.clients.all[client].pending.take() else { return Ok(()) };
        if let Completion::Failed(error) | Completion::Unknown(error) = completion {
            let what = format!("answered {} with {error}", pending.request.kind);
            // A program of `--bin` depends on no server, so it has no reason to refuse.
            if self.servers.is_empty() {
                return Err(self.blame(node, "protocol", &what));
            }
            // The client of a server answers with an error while the server is not usable yet.
            self.retry_init(endpoint, &what);
            return Ok(());
        }
        let now = self.now();
        // During a fault, a client process that hangs in a read is kept, because its replacement
        // might hang in `init`. `last_init` shows that a replacement could start by now.
        if let Some(server) = self.servers.get_mut(node) {
            server.last_init = now;
        }
        // An extra client is ready without the setup, which the node gets through its first
        // process.
        if let Some(extra) = self.extra_client_index(endpoint) {
            self.extra_clients[extra].process.stage = Stage::Ready;
            self.extra_clients[extra].retry_at = None;
            return Ok(());
        }

        // In the stage `Starting`, the reply is to `init`. In any other stage it is to the setup.
        match self.nodes[node].stage {
            Stage::Starting => self.nodes[node].stage = Stage::Initialized,
            _ => self.set_ready(node),
        }
        // At the start of the run, every setup waits until all nodes have answered `init`, so the
        // two steps below help the remaining nodes to answer. A restarted node waits for no other.
        let is_first_start = !self.nodes[node].was_killed;
        if is_first_start {
            self.extend_init_deadlines();
            // This node gets the held messages of its peers before its setup, to avoid a deadlock:
            // a peer may need this node's answer to finish `init`, and the first setup waits for
            // all peers to finish `init`.
            self.nodes[node].release_peer_messages();
        }
        Ok(())
    }

    /// Restarts `--init-timeout` for the nodes that have not answered `init`. Many nodes that start
    /// at once slow each other down, so each success extends the wait for the others.
    fn extend_init_deadlines(&mut self) {
        let deadline = self.timeout_clock() + self.program.init_timeout;
        // The first clients are the nodes' own, in the order of the nodes. `zip` stops after them.
        for (client, node) in self.clients.all.iter_mut().zip(&self.nodes) {
            if node.stage == Stage::Starting
                && let Some(pending) = &mut client.pending
            {
                pending.deadline = deadline;
            }
        }
    }
}
