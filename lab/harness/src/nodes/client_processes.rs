//! The client processes of a test with servers.
//!
//! A client that is written as a loop has one request in flight, so concurrency needs several
//! processes for each node. The first process is the [`NodeProcess`] itself. Its answer to `init`
//! makes the node ready, and it makes the final reads. The extra processes start after that, and
//! serve the load and the readers. They keep serving while the first process is replaced.
//!
//! An *endpoint* is any process that gets requests. The nodes have the first numbers, and the extra
//! clients follow, so that an endpoint's number modulo the number of nodes is its node.

use super::address::Channel;
use super::node::{NodeProcess, Stage};
use super::run::{ProgramRun, Step};
use super::server_file::ServerFile;

/// How many clients each node of `synod test --server` has without `--concurrency`.
pub(super) const CLIENTS_PER_NODE: usize = 4;

impl ProgramRun<'_> {
    pub(super) fn endpoint_count(&self) -> usize {
        self.nodes.len() + self.extra_clients.len()
    }

    pub(super) fn endpoint(&self, endpoint: usize) -> &NodeProcess {
        match endpoint.checked_sub(self.nodes.len()) {
            Some(extra) => &self.extra_clients[extra].process,
            None => &self.nodes[endpoint],
        }
    }

    pub(super) fn endpoint_mut(&mut self, endpoint: usize) -> &mut NodeProcess {
        match endpoint.checked_sub(self.nodes.len()) {
            Some(extra) => &mut self.extra_clients[extra].process,
            None => &mut self.nodes[endpoint],
        }
    }

    pub(super) fn endpoints_of_node(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (node..self.endpoint_count()).step_by(self.nodes.len())
    }

    /// The endpoint that gets the requests of the client at this position.
    pub(super) fn endpoint_of_client(&self, client: usize) -> usize {
        self.clients.all[client].endpoint
    }

    /// The position of the client that sends `init` to an endpoint.
    pub(super) fn first_client_of(&self, endpoint: usize) -> usize {
        let first = self.clients.all.iter().position(|client| client.endpoint == endpoint);
        first.expect("every endpoint has a client")
    }

    /// Whether the endpoint of a client is ready for its next request.
    pub(super) fn can_send(&self, client: usize) -> bool {
        self.endpoint(self.endpoint_of_client(client)).stage == Stage::Ready
    }

    /// Whether an extra client of a ready node is still making its first attempt to start.
    pub(super) fn awaits_extra_clients(&self) -> bool {
        self.extra_clients.iter().enumerate().any(|(number, client)| {
            let is_starting = client.process.stage != Stage::Ready && client.retry_at.is_none();
            is_starting && self.nodes[number % self.nodes.len()].stage == Stage::Ready
        })
    }

    /// Starts the client's process unless it runs, and sends it `init`.
    pub(super) fn start_client(&mut self, file: &ServerFile, endpoint: usize) -> Step {
        if self.endpoint(endpoint).pid().is_none() {
            let command =
                self.shell(self.nodes.len(), &file.client, endpoint % self.nodes.len())?;
            let process = match endpoint.checked_sub(self.nodes.len()) {
                Some(extra) => &mut self.extra_clients[extra].process,
                None => &mut self.nodes[endpoint],
            };
            process.start(command, None, self.poll.registry(), endpoint)?;
        }
        self.endpoint_mut(endpoint).stage = Stage::Starting;
        self.send_init(endpoint)
    }

    /// Gives the clients that have hung in `init` during a fault only one more `--timeout`. The
    /// server may have dropped their requests, and they would then miss the next fault too.
    pub(super) fn hurry_stalled_inits(&mut self) {
        let now = self.now();
        let timeout = self.program.timeout;
        let deadline = self.timeout_clock() + timeout;
        for client in &mut self.clients.all {
            if self.servers.get(client.node).is_some_and(|server| server.has_served)
                && let Some(pending) = &mut client.pending
                && pending.is_startup
                && now > pending.sent + timeout
            {
                pending.deadline = pending.deadline.min(deadline);
            }
        }
    }

    pub(super) fn supervise_extra_clients(&mut self, file: &ServerFile) -> Step {
        // No packet is routed while a process is being spawned, so each call starts at most one
        // client.
        let mut may_start = true;
        for extra in 0..self.extra_clients.len() {
            let endpoint = self.nodes.len() + extra;
            if let Some(how) = self.endpoint_mut(endpoint).exit() {
                self.endpoint_mut(endpoint).wake(Channel::Stdout);
                self.read_messages(endpoint)?;
                // Its last reply may have set off a fault, which has killed it with its node.
                if self.endpoint(endpoint).pid().is_some() {
                    self.client_exited(endpoint, &how)?;
                }
            }
            let client = &self.extra_clients[extra];
            let needs_start = matches!(client.process.stage, Stage::Down | Stage::Booting);
            let is_due = client.retry_at.is_none_or(|time| self.now() >= time);
            let is_node_ready = self.servers[endpoint % self.nodes.len()].has_served;
            if may_start && needs_start && is_due && is_node_ready {
                may_start = false;
                self.start_client(file, endpoint)?;
            }
        }
        Ok(())
    }
}
