//! The clients of a run, and their requests in flight. [`super::requests`] sends the requests.
//!
//! A client has at most one request in flight, and always calls the same node. Its *position* in
//! [`Clients::all`] never changes. Its name, such as `c7`, does: after an unknown outcome it
//! continues under a new name. Its old request may still take effect, and the checker allows only
//! one open request for each name.
//!
//! The positions form three groups, in this order:
//!
//! 1. One client for each node, at the node's position. It prepares the node with `init` and the
//!    workload's setup. It also sends the final reads.
//! 2. The clients of the load, which send the workload's requests. `--concurrency` is their number.
//! 3. One [reader](super::readers) for each node, if the run has readers. A reader can see a stale
//!    read while the other clients hang in writes.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use serde_json::Value;

use super::program::Program;
use super::server_file::CLIENT_PROCESSES_MAX;
use crate::schedule::Schedule;
use crate::workloads::Request;

/// A request in flight.
pub(super) struct Pending {
    pub(super) request: Request,
    /// When it was sent, measured from the start of the run.
    pub(super) sent: Duration,
    /// When it times out, on the timeout clock, which leaves out waits for a CPU.
    pub(super) deadline: Duration,
    /// It is `init` or the workload's setup, which the history does not record.
    pub(super) is_startup: bool,
}

pub(super) struct Client {
    pub(super) node: usize,
    pub(super) endpoint: usize,
    /// The number in its current name.
    pub(super) number: u64,
    /// The `msg_id` of its last request under its current name; 0 before the first.
    pub(super) last_msg_id: u64,
    pub(super) pending: Option<Pending>,
    /// Its last request and the error, if that request did not succeed. A final read is retried
    /// from here.
    pub(super) failed: Option<(Request, String)>,
    /// The result of its last request, if that succeeded. Replicas are compared by these results.
    pub(super) answer: Option<Value>,
}

impl Client {
    fn new(position: usize, node: usize, endpoint: usize) -> Client {
        Client {
            node,
            endpoint,
            number: position as u64,
            last_msg_id: 0,
            pending: None,
            failed: None,
            answer: None,
        }
    }

    pub(super) fn has_pending_update(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.request.is_update)
    }
}

pub(super) struct Clients {
    pub(super) all: Vec<Client>,
    /// The position of each client, by the number in its current name.
    pub(super) by_number: HashMap<u64, usize>,
    /// The number for the next new name. All lower numbers have been used.
    pub(super) next_number: u64,
    /// The positions of the clients of the load that have no request in flight.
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
        let has_load = program.rate > 0.0;
        let has_faults = !schedule.0.is_empty();
        // Only servers need readers: their client processes hang or restart during a fault, and
        // then send no reads. With `--bin` there are no such processes.
        let has_readers =
            program.server.is_some() && program.workload.has_reads() && has_load && has_faults;
        // This is an upper limit. Only the processes that some client uses are started.
        let processes_per_node = match &program.server {
            Some(file) => file.client_processes.unwrap_or(CLIENT_PROCESSES_MAX),
            None => 1,
        };
        // A reader gets a process of its own if possible, because a write may block a process.
        let readers_have_own_process = has_readers && processes_per_node > 1;
        let load_processes_per_node = processes_per_node - usize::from(readers_have_own_process);
        // The load uses the endpoints `0..load_endpoints`: one for each client up to the limit, and
        // beyond it the clients share. The lower bound keeps the readers' own processes apart from
        // the nodes' first processes, which exist even if the load has fewer clients than nodes.
        let load_endpoints = program.clients.clamp(nodes, load_processes_per_node * nodes);

        // The endpoint of each client, for the three groups in turn. With 3 nodes, 5 clients of the
        // load and readers, the groups get `0 1 2`, `0 1 2 3 4` and `5 6 7`.
        let mut endpoints: Vec<usize> = (0..nodes).collect();
        endpoints.extend((0..program.clients).map(|client| client % load_endpoints));
        let first_reader = endpoints.len();
        if has_readers {
            // The readers take the endpoints after those of the load, or else share the nodes'
            // first processes. Any `nodes` consecutive endpoints cover every node once.
            let first = if readers_have_own_process { load_endpoints } else { 0 };
            endpoints.extend(first..first + nodes);
        }

        let count = endpoints.len();
        let mut all = Vec::with_capacity(count);
        let mut by_number = HashMap::with_capacity(count);
        for (position, endpoint) in endpoints.into_iter().enumerate() {
            let client = Client::new(position, endpoint % nodes, endpoint);
            by_number.insert(client.number, position);
            all.push(client);
        }
        Clients {
            all,
            by_number,
            next_number: count as u64,
            idle: (nodes..first_reader).collect(),
            readers: first_reader..count,
            next_reads: Duration::ZERO,
            reader_requests: 0,
        }
    }

    /// Gives a client a name that no client has had. A late reply to the old name then matches no
    /// request.
    pub(super) fn rename(&mut self, position: usize) {
        let client = &mut self.all[position];
        self.by_number.remove(&client.number);
        client.number = self.next_number;
        client.last_msg_id = 0;
        self.by_number.insert(client.number, position);
        self.next_number += 1;
    }

    /// Whether no request of the workload is in flight. `init` and the setup do not count, because
    /// the history of operations does not record them.
    pub(super) fn are_idle(&self) -> bool {
        self.all
            .iter()
            .all(|client| client.pending.as_ref().is_none_or(|pending| pending.is_startup))
    }
}
