//! Keeps asking every server while a fault is active, to catch stale reads. It applies only to
//! `--server`, where a client process passes the requests to its server, after a first request
//! `init`.
//!
//! When a node is cut off, all its clients soon hang in a write. They time out and are restarted,
//! and then hang in `init`. A stale read would then go unseen. So each node has a reader, which
//! never writes, and which was initialized before the fault.
//!
//! A stale read also needs a newer write on another node. So one client of each node is kept *in
//! reserve*: it sends nothing in the first moments of an outage, and is free to write after the
//! election.
//!
//! A `client` is a position in `clients.all`. That list has one client for each node, then the
//! clients of the load, and then the readers.

use std::time::Duration;

use super::run::{Phase, ProgramRun, Step};

/// How many requests a reader sends each second, unless `--rate` is lower. Even then it sends at
/// least one a second, so that a short fault is seen.
const READER_RATE: f64 = 10.0;

/// How long a reader's request may still take after the faults have ended. It is worth waiting for,
/// because the first answer of a node that was paused is the most likely one to be stale.
const READER_GRACE: Duration = Duration::from_millis(500);

/// How long a node's last free client waits after the others have stalled. Most elections end
/// sooner.
const RESERVE_WAIT: Duration = Duration::from_secs(2);

/// A node keeps a client in reserve only if it has this many. With fewer, the reserve would take
/// away the node's concurrency.
const CLIENTS_FOR_RESERVE: usize = 3;

impl ProgramRun<'_> {
    /// Whether an idle client of the load must wait, because all others of its node have just sent
    /// a request. Servers drop requests during an election, and nobody would be left to write
    /// after it.
    pub(super) fn is_in_reserve(&self, client: usize) -> bool {
        let nodes = self.nodes.len();
        let has_spare_clients = self.program.clients >= CLIENTS_FOR_RESERVE * nodes;
        // The reserve is for an election, which needs several servers and a fault.
        if self.servers.len() < 2 || self.nemesis.active.is_empty() || !has_spare_clients {
            return false;
        }
        let now = self.now();
        // The clients of the load go to the nodes in turn. With three nodes, the positions 0 to 2
        // are the nodes' own clients, and the second node has the load's clients 4, 7, 10 and so
        // on.
        let first_of_node = nodes + self.clients.all[client].node;
        let clients_of_node = (first_of_node..self.clients.readers.start).step_by(nodes);
        // The reserve is released if another client is free too, hangs in `init` instead of a
        // request, or has waited so long that the election is probably over.
        clients_of_node.filter(|other| *other != client).all(|other| {
            let pending = self.clients.all[other].pending.as_ref();
            pending.is_some_and(|pending| !pending.is_startup && now < pending.sent + RESERVE_WAIT)
        })
    }

    /// Lets each idle reader send a request, if one is due.
    pub(super) fn advance_readers(&mut self, now: Duration) -> Step {
        let is_due = self.phase == Phase::Load
            && !self.nemesis.active.is_empty()
            && now >= self.clients.next_reads;
        if !is_due {
            return Ok(());
        }
        let rate = self.program.rate.clamp(1.0, READER_RATE);
        self.clients.next_reads = now + Duration::from_secs_f64(1.0 / rate);
        for reader in self.clients.readers.clone() {
            if self.clients.all[reader].pending.is_none()
                && self.can_send(reader)
                && let Some(request) = self.workload.next_read(reader)
            {
                self.clients.reader_requests += 1;
                self.send_request(reader, request)?;
            }
        }
        Ok(())
    }

    /// Keeps the request of a reader from timing out during a fault. `clock` is the time on the
    /// timeout clock, which leaves out waits for a CPU.
    ///
    /// A timeout replaces the client process, and the new one may hang in `init` until the fault
    /// ends. A slow reader is better than none, so it stays until another client shows that `init`
    /// works. Each tick moves the deadline again, so it passes `READER_GRACE` after the last fault.
    pub(super) fn extend_readers_deadline(&mut self, client: usize, clock: Duration) {
        if !self.clients.readers.contains(&client) || self.nemesis.active.is_empty() {
            return;
        }
        let reader = &mut self.clients.all[client];
        let Some(pending) = &mut reader.pending else { return };
        // A process that the reader shares with other clients must be replaced for their sake.
        // `endpoint` is the number of the reader's process. Only the first process of a node is
        // ever shared with a reader, and those processes have the numbers of their nodes.
        let has_own_process = reader.endpoint >= self.nodes.len();
        // An `init` that has succeeded since the request was sent shows that a new process could
        // start.
        let is_replaceable = self.servers[reader.node].last_init > pending.sent;
        // A reader that hangs in `init` reads nothing, so it is not worth keeping.
        if has_own_process && !pending.is_startup && !is_replaceable {
            pending.deadline = pending.deadline.max(clock + READER_GRACE);
        }
    }
}
