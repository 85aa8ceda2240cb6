//! The clients of a run, and their requests in flight.
//!
//! A client has one request in flight and always calls the same node. After an unknown outcome it
//! continues under a new name, because its old request may still take effect. The first clients,
//! one for each node, send `init`, the workload's setup and the final reads; the next ones produce the
//! load. The last ones are the [readers](super::readers), if the run has any.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use serde_json::Value;

use super::program::Program;
use super::server_file::CLIENT_PROCESSES_MAX;
use crate::schedule::Schedule;
use crate::workloads::Request;

pub(super) struct Pending {
    pub(super) request: Request,
    pub(super) sent: Duration,
    /// On the clock of timeouts.
    pub(super) deadline: Duration,
    /// It is `init` or the workload's setup, which the history does not record.
    pub(super) is_startup: bool,
}

pub(super) struct Client {
    pub(super) node: usize,
    /// The process that gets its requests.
    pub(super) endpoint: usize,
    pub(super) number: u64,
    pub(super) last_msg_id: u64,
    pub(super) pending: Option<Pending>,
    /// Its last request, if that did not succeed, and the reason.
    pub(super) failed: Option<(Request, String)>,
    /// The result of its last request, if that succeeded.
    pub(super) answer: Option<Value>,
}

pub(super) struct Clients {
    pub(super) all: Vec<Client>,
    /// The positions of the current names.
    pub(super) by_number: HashMap<u64, usize>,
    /// How many names have been used.
    pub(super) named: u64,
    /// The clients of the load that have no request in flight.
    pub(super) idle: Vec<usize>,
    /// The positions of the clients that only read.
    pub(super) readers: Range<usize>,
    /// When the readers send their next requests.
    pub(super) next_reads: Duration,
    /// How many requests the readers have sent. They do not count towards `--rate`.
    pub(super) reader_requests: u64,
}

impl Clients {
    pub(super) fn new(program: &Program, schedule: &Schedule) -> Clients {
        let nodes = program.nodes.len();
        let has_readers = program.server.is_some()
            && program.workload.has_reads()
            && program.rate > 0.0
            && !schedule.0.is_empty();
        let processes_per_node = match &program.server {
            Some(file) => file.client_processes.unwrap_or(CLIENT_PROCESSES_MAX),
            None => 1,
        };
        // A reader gets a process of its own if possible, because a write may block a process.
        let reserved = usize::from(has_readers && processes_per_node > 1);
        let load_endpoints = program.clients.clamp(nodes, (processes_per_node - reserved) * nodes);
        let mut endpoints: Vec<usize> = (0..nodes).collect();
        endpoints.extend((0..program.clients).map(|client| client % load_endpoints));
        let first_reader = endpoints.len();
        if has_readers {
            let first = if reserved > 0 { load_endpoints } else { 0 };
            endpoints.extend(first..first + nodes);
        }
        let count = endpoints.len();
        let client = |at: usize| Client {
            node: endpoints[at] % nodes,
            endpoint: endpoints[at],
            number: at as u64,
            last_msg_id: 0,
            pending: None,
            failed: None,
            answer: None,
        };
        Clients {
            all: (0..count).map(client).collect(),
            by_number: (0..count).map(|at| (at as u64, at)).collect(),
            named: count as u64,
            idle: (nodes..first_reader).collect(),
            readers: first_reader..count,
            next_reads: Duration::ZERO,
            reader_requests: 0,
        }
    }

    pub(super) fn rename(&mut self, at: usize) {
        let client = &mut self.all[at];
        self.by_number.remove(&client.number);
        (client.number, client.last_msg_id) = (self.named, 0);
        self.by_number.insert(client.number, at);
        self.named += 1;
    }

    /// Whether no operation is in flight.
    pub(super) fn are_idle(&self) -> bool {
        self.all
            .iter()
            .all(|client| client.pending.as_ref().is_none_or(|pending| pending.is_startup))
    }
}
