//! The clients of a run, and their requests in flight.
//!
//! A client has one request in flight and always calls the same node. After an unknown outcome it
//! continues under a new name, because its old request may still take effect. The first clients,
//! one for each node, send `init`, the workload's setup and the final reads; the others produce the
//! load.

use std::collections::HashMap;
use std::time::Duration;

use serde_json::Value;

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
}

impl Clients {
    pub(super) fn new(nodes: usize, load: usize) -> Clients {
        let count = nodes + load;
        let client = |at| Client {
            node: at % nodes,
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
            idle: (nodes..count).collect(),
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
