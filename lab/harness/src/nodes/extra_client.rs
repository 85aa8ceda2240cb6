//! A client process beyond the first one of its node. [`super::client_processes`] starts and
//! supervises these.

use std::path::Path;
use std::time::Duration;

use super::node::NodeProcess;
use super::output::Log;
use super::program::Program;
use super::server_file::CLIENT_PROCESSES_MAX;

/// A client process beyond the first one of its node.
pub(super) struct ExtraClient {
    pub(super) process: NodeProcess,
    /// When it is started or initialized again after a failure. The run does not wait for a client
    /// that has failed.
    pub(super) retry_at: Option<Duration>,
}

impl ExtraClient {
    /// Prepares the extra clients of a run, which has none without servers.
    pub(super) fn create_all(program: &Program, run: &Path) -> anyhow::Result<Vec<ExtraClient>> {
        let Some(file) = &program.server else { return Ok(Vec::new()) };
        let nodes = program.nodes.len();
        let per_node = file.client_processes.unwrap_or(CLIENT_PROCESSES_MAX);
        let mut clients = Vec::new();
        for endpoint in nodes..program.clients.min(per_node * nodes) {
            let name = &program.nodes[endpoint % nodes];
            let log = Log::create(&format!("{name}.client{}", endpoint / nodes + 1), run)?;
            clients.push(ExtraClient {
                process: NodeProcess::create(name, log, run)?,
                retry_at: None,
            });
        }
        Ok(clients)
    }
}
