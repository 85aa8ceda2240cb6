//! A client process beyond the first one of its node. [`super::client_processes`] starts and
//! supervises these.

use std::path::Path;
use std::time::Duration;

use super::clients::Clients;
use super::node::NodeProcess;
use super::output::Log;
use super::program::Program;

/// A client process beyond the first one of its node.
pub(super) struct ExtraClient {
    pub(super) process: NodeProcess,
    /// When it is started or initialized again after a failure. The run does not wait for a client
    /// that has failed.
    pub(super) retry_at: Option<Duration>,
}

impl ExtraClient {
    /// Prepares the extra clients of a run, which has none without servers.
    pub(super) fn create_all(
        program: &Program,
        clients: &Clients,
        run: &Path,
    ) -> anyhow::Result<Vec<ExtraClient>> {
        let nodes = program.nodes.len();
        let last_endpoint = clients.all.iter().map(|client| client.endpoint).max().unwrap_or(0);
        let mut processes = Vec::new();
        for endpoint in nodes..=last_endpoint {
            let name = &program.nodes[endpoint % nodes];
            let log = Log::create(&format!("{name}.client{}", endpoint / nodes + 1), run)?;
            processes.push(ExtraClient {
                process: NodeProcess::create(name, log, run)?,
                retry_at: None,
            });
        }
        Ok(processes)
    }
}
