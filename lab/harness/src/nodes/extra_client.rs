//! The state of a node's additional client processes.
//!
//! [`super::client_processes`] starts and supervises the extra clients.

use std::path::Path;
use std::time::Duration;

use super::clients::Clients;
use super::node::NodeProcess;
use super::output::Log;
use super::program::Program;

pub(super) struct ExtraClient {
    pub(super) process: NodeProcess,
    /// When it gets another try after a failure, measured from the start of the run. It is `None`
    /// before the first failure and after each successful start. While it is set, the run does not
    /// wait for this process, which may never work.
    pub(super) retry_at: Option<Duration>,
}

impl ExtraClient {
    /// Prepares the extra clients in the order of their endpoints, without starting them. `clients`
    /// are the test's senders of requests, each of which has been assigned an endpoint already.
    /// `run` is the run's directory.
    pub(super) fn create_all(
        program: &Program,
        clients: &Clients,
        run: &Path,
    ) -> anyhow::Result<Vec<ExtraClient>> {
        let nodes = program.nodes.len();
        let last_endpoint = clients.all.iter().map(|client| client.endpoint).max().unwrap_or(0);
        let mut extra_clients = Vec::new();
        // The endpoints in use have no gaps. The range is empty if only the first processes are
        // used, as in every run without servers.
        for endpoint in nodes..=last_endpoint {
            let name = &program.nodes[endpoint % nodes];
            // The first process logs to `n1.client.log`, the next one to `n1.client2.log`.
            let ordinal = endpoint / nodes + 1;
            let log = Log::create(&format!("{name}.client{ordinal}"), run)?;
            let process = NodeProcess::create(name, log, run)?;
            extra_clients.push(ExtraClient { process, retry_at: None });
        }
        Ok(extra_clients)
    }
}
