//! With `--server`, a node has several client processes, so that its requests can overlap. An
//! *extra client* is any of them but the first. [`super::client_processes`] starts and supervises
//! them, and explains their numbers, the *endpoints*. The first processes of the nodes have the
//! lowest numbers, and an endpoint's number modulo the number of nodes is its node.

use std::path::Path;
use std::time::Duration;

use super::clients::Clients;
use super::node::NodeProcess;
use super::output::Log;
use super::program::Program;

pub(super) struct ExtraClient {
    pub(super) process: NodeProcess,
    /// When it is started or initialized again after a failure. The run does not wait for a client
    /// that has failed.
    pub(super) retry_at: Option<Duration>,
}

impl ExtraClient {
    /// Prepares an extra client for each endpoint that the clients use beyond those of the nodes. A
    /// run without servers has none. `run` is the run's directory.
    pub(super) fn create_all(
        program: &Program,
        clients: &Clients,
        run: &Path,
    ) -> anyhow::Result<Vec<ExtraClient>> {
        let nodes = program.nodes.len();
        let last_endpoint = clients.all.iter().map(|client| client.endpoint).max().unwrap_or(0);
        let mut extra_clients = Vec::new();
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
