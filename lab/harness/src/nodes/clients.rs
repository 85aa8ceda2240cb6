//! The clients of a run, and their requests in flight. [`super::requests`] sends the requests.
//!
//! A client has at most one request in flight, and always calls the same node. Its *position* in
//! [`Clients::all`] never changes. Its name, such as `c7`, does: after an unknown outcome it
//! continues under a new name, because its old request may still take effect.
//!
//! The positions form three groups, in this order:
//!
//! 1. One client for each node, at the node's position. It sends `init`, the workload's setup and
//!    the final reads.
//! 2. The clients of the load, as many as `--concurrency` says.
//! 3. One [reader](super::readers) for each node, if the run has readers.
//!
//! The *final reads* ask the nodes for their data after all faults have ended. A *reader* is a
//! client that only reads, and only during faults. A client's *endpoint* is the process that gets
//! its requests: its node, or with `--server` one of that node's
//! [client processes](super::client_processes).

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
    pub(super) last_msg_id: u64,
    pub(super) pending: Option<Pending>,
    /// Its last request, if that did not succeed, and the reason.
    pub(super) failed: Option<(Request, String)>,
    /// The result of its last request, if that succeeded.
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
        // Readers stand in for the client processes of a server, which hang or restart during a
        // fault. With `--bin` there are no such processes. Readers ask only during faults, and only
        // if the run has a load.
        let has_readers = program.server.is_some()
            && program.workload.has_reads()
            && program.rate > 0.0
            && !schedule.0.is_empty();
        let processes_per_node = match &program.server {
            Some(file) => file.client_processes.unwrap_or(CLIENT_PROCESSES_MAX),
            None => 1,
        };
        // A reader gets a process of its own if possible, because a write may block a process.
        let readers_have_own_process = has_readers && processes_per_node > 1;
        let load_processes_per_node = processes_per_node - usize::from(readers_have_own_process);
        // Each client of the load gets its own process up to the limit; beyond it they share. Each
        // node has its first process in any case.
        let load_endpoints = program.clients.clamp(nodes, load_processes_per_node * nodes);

        // The endpoint of each client, for the three groups in turn. An endpoint's number modulo
        // the number of nodes is its node, so any `nodes` consecutive endpoints cover every node
        // once.
        let mut endpoints: Vec<usize> = (0..nodes).collect();
        endpoints.extend((0..program.clients).map(|client| client % load_endpoints));
        let first_reader = endpoints.len();
        if has_readers {
            // The readers take the endpoints after those of the load, or else share the nodes'
            // first processes.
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

    /// Whether no operation of the history is in flight. `init` and the setup do not count.
    pub(super) fn are_idle(&self) -> bool {
        self.all
            .iter()
            .all(|client| client.pending.as_ref().is_none_or(|pending| pending.is_startup))
    }
}
