//! Starts and supervises the client processes of a test with servers.
//!
//! A client program that is written as a loop has one request in flight, so concurrency needs
//! several processes for each node. The first process is the node's entry in `nodes`. Its answer to
//! `init` makes the node ready, and it makes the final reads, which ask for the data after all
//! faults. The *extra clients* start once the node is ready. They serve the load, and the
//! *readers*, the clients that only read during faults. They keep serving while the first process
//! is replaced.
//!
//! An *endpoint* is any process that gets requests. The nodes have the first numbers, and the extra
//! clients follow, so that an endpoint's number modulo the number of nodes is its node. With three
//! nodes, the second node has the endpoints 1, 4, 7 and so on. A `client` is a position in
//! `clients.all`; several clients may share an endpoint.

use super::channel::Channel;
use super::node::{NodeProcess, Stage};
use super::run::{ProgramRun, Step};
use super::server_file::ServerFile;

/// How many clients each node of `synod test --server` has without `--concurrency`.
pub(super) const CLIENTS_PER_NODE: usize = 4;

impl ProgramRun<'_> {
    pub(super) fn endpoint_count(&self) -> usize {
        self.nodes.len() + self.extra_clients.len()
    }

    /// An endpoint's position in `extra_clients`; `None` for the first process of a node.
    pub(super) fn extra_client_index(&self, endpoint: usize) -> Option<usize> {
        endpoint.checked_sub(self.nodes.len())
    }

    pub(super) fn endpoint(&self, endpoint: usize) -> &NodeProcess {
        match self.extra_client_index(endpoint) {
            Some(extra) => &self.extra_clients[extra].process,
            None => &self.nodes[endpoint],
        }
    }

    pub(super) fn endpoint_mut(&mut self, endpoint: usize) -> &mut NodeProcess {
        match self.extra_client_index(endpoint) {
            Some(extra) => &mut self.extra_clients[extra].process,
            None => &mut self.nodes[endpoint],
        }
    }

    pub(super) fn node_of_endpoint(&self, endpoint: usize) -> usize {
        endpoint % self.nodes.len()
    }

    pub(super) fn endpoints_of_node(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (node..self.endpoint_count()).step_by(self.nodes.len())
    }

    pub(super) fn endpoint_of_client(&self, client: usize) -> usize {
        self.clients.all[client].endpoint
    }

    /// The client that sends `init` to an endpoint.
    pub(super) fn first_client_of(&self, endpoint: usize) -> usize {
        let first = self.clients.all.iter().position(|client| client.endpoint == endpoint);
        first.expect("every endpoint has a client")
    }

    /// Whether the endpoint of a client is ready for its next request.
    pub(super) fn can_send(&self, client: usize) -> bool {
        self.endpoint(self.endpoint_of_client(client)).stage == Stage::Ready
    }

    /// Whether an extra client of a ready node is still making its first attempt to start. A client
    /// that has failed has a `retry_at`. The run does not wait for it, because it may never work.
    pub(super) fn awaits_extra_clients(&self) -> bool {
        self.extra_clients.iter().enumerate().any(|(extra, client)| {
            // The extra clients go to the nodes in turn, like their endpoints.
            let node = extra % self.nodes.len();
            let is_starting = client.process.stage != Stage::Ready && client.retry_at.is_none();
            is_starting && self.nodes[node].stage == Stage::Ready
        })
    }

    /// Starts the client's process unless it runs, and sends it `init`. The process still runs if
    /// it has answered the last `init` with an error.
    pub(super) fn start_client(&mut self, file: &ServerFile, endpoint: usize) -> Step {
        if self.endpoint(endpoint).pid().is_none() {
            let command =
                self.shell(self.clients_host(), &file.client, self.node_of_endpoint(endpoint))?;
            // `endpoint_mut` would borrow `poll` too.
            let process = match self.extra_client_index(endpoint) {
                Some(extra) => &mut self.extra_clients[extra].process,
                None => &mut self.nodes[endpoint],
            };
            // A client gets no simulated disk, because disk faults are meant for the server only.
            process.start(command, None, self.poll.registry(), endpoint)?;
        }
        self.endpoint_mut(endpoint).stage = Stage::Starting;
        self.send_init(endpoint)
    }

    /// Shortens the wait for the clients that hang in `init` to one more `--timeout`. It is called
    /// when a fault ends. The server may have dropped their requests during the fault. If they
    /// waited for the much longer timeout of `init`, they would miss the next fault too.
    pub(super) fn hurry_stalled_inits(&mut self) {
        let now = self.now();
        let timeout = self.program.timeout;
        let deadline = self.timeout_clock() + timeout;
        for client in &mut self.clients.all {
            let Some(pending) = &mut client.pending else { continue };
            // A server that is still starting may really need the whole `--init-timeout`. With
            // `--bin` there is no server and no wait is shortened, because a late answer to `init`
            // ends that run as a hang.
            let has_served = self.servers.get(client.node).is_some_and(|server| server.has_served);
            let is_stalled = pending.is_startup && now > pending.sent + timeout;
            if has_served && is_stalled {
                pending.deadline = pending.deadline.min(deadline);
            }
        }
    }

    /// Handles the exits of extra clients, and starts one that is due.
    pub(super) fn supervise_extra_clients(&mut self, file: &ServerFile) -> Step {
        // No packet is routed while a process is being spawned, so each call starts at most one
        // client.
        let mut may_start = true;
        for extra in 0..self.extra_clients.len() {
            let endpoint = self.nodes.len() + extra;
            if let Some(how) = self.endpoint_mut(endpoint).poll_exit() {
                self.on_client_process_exit(endpoint, &how)?;
            }
            if may_start && self.is_extra_client_due(extra) {
                may_start = false;
                self.start_client(file, endpoint)?;
            }
        }
        Ok(())
    }

    /// Takes the last replies of a client process that has exited, and then restarts it. `how` is a
    /// text such as "exited with status 1".
    pub(super) fn on_client_process_exit(&mut self, endpoint: usize, how: &str) -> Step {
        // The event for its last output may not have been polled yet, so the read is forced.
        self.endpoint_mut(endpoint).mark_ready(Channel::Stdout);
        self.read_messages(endpoint)?;
        // Its last reply may have triggered a fault, which has killed it with its node.
        let was_killed_by_fault = self.endpoint(endpoint).pid().is_none();
        if was_killed_by_fault {
            return Ok(());
        }
        self.restart_exited_client(endpoint, how)
    }

    /// Whether an extra client should be started or initialized now. It waits until the first
    /// client of its node has shown that the server works.
    fn is_extra_client_due(&self, extra: usize) -> bool {
        let client = &self.extra_clients[extra];
        // `Booting` means that the client has failed, and needs `init` again.
        let needs_start = matches!(client.process.stage, Stage::Down | Stage::Booting);
        let has_waited = client.retry_at.is_none_or(|time| self.now() >= time);
        let has_node_served = self.servers[extra % self.nodes.len()].has_served;
        needs_start && has_waited && has_node_served
    }
}
