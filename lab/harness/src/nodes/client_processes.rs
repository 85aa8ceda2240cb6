//! Starts and supervises the client processes of `synod test --server`.
//!
//! The test does not know a server's protocol. So it sends its requests to a *client process*: a
//! program of the user that translates them for the server. The first request is always `init`, and
//! a successful answer shows that the process can use its server.
//!
//! A program that is written as a loop has one request in flight, so concurrency needs several
//! processes for each node:
//!
//! - The *first process* is the node's entry in `nodes`. Its answer to `init` makes the node ready,
//!   and it reads the data back after all faults.
//! - The extra clients start once the node has been ready. They add concurrency, and keep serving
//!   while the first process is replaced.
//!
//! Processes of both kinds are endpoints. The first processes have the lowest numbers, and the
//! extra clients go to the nodes in turn. So an endpoint modulo the number of nodes is its node:
//! with three nodes, the second node has the endpoints 1, 4, 7 and so on.
//!
//! A parameter `client` is not a process. It is one of the test's own senders of requests, given as
//! a position in `clients.all`. Several of them may share an endpoint.

use super::channel::Channel;
use super::node::{NodeProcess, Stage};
use super::run::{ProgramRun, Step};
use super::server_file::ServerFile;

/// How many clients each node of `synod test --server` has without `--concurrency`. A node needs
/// several, so that its requests can overlap.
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

    /// Whether an extra client of a ready node is still making its first attempt to start. The run
    /// waits for such clients between its phases, so that the next phase has its full concurrency.
    /// It does not wait for a client that has failed, because that client may never work.
    pub(super) fn awaits_extra_clients(&self) -> bool {
        self.extra_clients.iter().enumerate().any(|(extra, client)| {
            // The extra clients go to the nodes in turn, like their endpoints.
            let node = extra % self.nodes.len();
            let has_failed = client.retry_at.is_some();
            let is_starting = client.process.stage != Stage::Ready && !has_failed;
            is_starting && self.nodes[node].stage == Stage::Ready
        })
    }

    /// Sends `init` to an endpoint, after starting its process if necessary. A process that has
    /// answered the last `init` with an error still runs, and only gets another `init`.
    pub(super) fn start_client(&mut self, file: &ServerFile, endpoint: usize) -> Step {
        if self.endpoint(endpoint).pid().is_none() {
            let command =
                self.shell(self.clients_host(), &file.client, self.node_of_endpoint(endpoint))?;
            // This repeats `endpoint_mut`, which would borrow all of `self`, including `poll`.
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
    /// waited for the much longer `--init-timeout`, they would miss the next fault too.
    pub(super) fn hurry_stalled_inits(&mut self) {
        let now = self.now();
        let timeout = self.program.timeout;
        // Deadlines are on the timeout clock, which leaves out waits for a CPU, unlike `sent`.
        let deadline = self.timeout_clock() + timeout;
        for client in &mut self.clients.all {
            let Some(pending) = &mut client.pending else { continue };
            // A server that has not been ready since its last start may really need the whole
            // `--init-timeout`. With `--bin`, `servers` is empty and no wait is shortened, because
            // a timeout of `init` would end that run with the verdict that the node hangs.
            let has_served = self.servers.get(client.node).is_some_and(|server| server.has_served);
            let is_stalled = pending.is_startup && now > pending.sent + timeout;
            if has_served && is_stalled {
                pending.deadline = pending.deadline.min(deadline);
            }
        }
    }

    /// Handles the exits of extra clients, and starts one that is due.
    pub(super) fn supervise_extra_clients(&mut self, file: &ServerFile) -> Step {
        // Spawning a process blocks the thread that also routes the servers' packets. To keep that
        // stall short, each call starts at most one client.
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
        // Its last reply may have triggered a fault that has killed the whole node. Only such a
        // kill clears `pid`, and the process is then started again with its node.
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
