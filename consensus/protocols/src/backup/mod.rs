//! Primary-backup, after Alsberg and Day, "A Principle for Resilient Sharing of Distributed
//! Resources" (1976), as Budhiraja, Marzullo, Schneider and Toueg, "The Primary-Backup Approach"
//! (1993), define it; with views after Oki and Liskov, "Viewstamped Replication" (1988), and their
//! reconfiguration after Lin, Yang, Zhang and Zhou, "PacificA" (2008).
//!
//! # The problem
//!
//! Several replicas must apply the same writes in the same order, although some of them crash. The
//! oldest answer is to let one replica, the *primary*, choose the order and copy each write to its
//! *backups*. There are two moments at which it can call a write decided:
//!
//! - *Synchronous*: once the write is durable at every backup. Then any backup can take over
//!   without a loss, but a failed backup blocks all writes until it is excluded.
//! - *Asynchronous*: once the write is durable at the primary. Then no backup delays a write, but a
//!   takeover loses the writes that the backups have not received yet.
//!
//! Copying is the easy part. The hard part is that a silent primary may be dead, or only cut off
//! and still serving clients. So the replicas agree on a numbered *view*, which names the primary
//! and the backups, and they *fence* the primary of an older view: they keep it from deciding
//! anything more. A primary's *reign* is the series of views that it leads without interruption.
//!
//! # The messages
//!
//! ```text
//! a write                             a change of view (Paxos)
//!
//! primary         backups             proposer        voters
//!    |-- Replicate -->|                  |--- Prepare --->|
//!    |<- Replicated --|  from all        |<-- Promise ----|  from a majority
//!    |--- Decided --->|                  |--- Accept ---->|
//!                                        |<-- Accepted ---|  from a majority
//!                                        |--- NewView --->|
//! ```
//!
//! `Heartbeat` and `HeartbeatAck` detect failures and renew the lease. `Rejected`, `Diverged`,
//! `NeedSnapshot` and `InstallSnapshot` bring a backup's log in line with the primary's.
//! [`Message`] describes each one.
//!
//! # The invariants
//!
//! 1. *The view after view n is decided once*: by Paxos among the members of view n. It names the
//!    next members, so the chain of views is also the chain of configurations.
//! 2. *A view has one primary, in one incarnation*: a primary that restarts or steps down leads
//!    again only in a later view. So an index and a view identify one entry, and two logs that
//!    share an entry are equal up to it.
//! 3. *Every replica of a view has everything decided before it*: a takeover chooses from the last
//!    view; a primary adds only replicas that have all that it took over, and from then on decides
//!    nothing without them. This holds only for synchronous replication.
//! 4. *Synchronous fencing needs no clock*: a decision needs every replica of the view, and a
//!    replica that has entered the next view acknowledges nothing in the last one. A read needs a
//!    majority that has made no promise to another proposer.
//! 5. *Asynchronous fencing needs a lease*: a member that confirms a heartbeat supports no other
//!    proposer for an election timeout; the primary decides only while a majority's confirmations
//!    are younger than that, less what clocks may drift apart.
//!
//! # Where this departs from the papers
//!
//! - No external service decides the views: the members run Paxos themselves.
//! - A view has at least a majority of copies, so that any minority may be lost. (Alsberg and Day:
//!   "two-host resiliency".)
//! - The rule of thumb "f + 1 replicas tolerate f failures" holds for the copies only; deciding
//!   a new view takes a majority of the members, of whom some may be outside the view.
//! - A takeover whose promises lack the last asynchronous primary *may* have lost decided writes:
//!   the view and all later ones record that, and linearizable reads are refused until the operator
//!   acknowledges it (`after_loss`).
//! - A replica that has applied writes which the new primary lacks (usually the old primary)
//!   discards them by installing the primary's snapshot. That snapshot is after everything that it
//!   applied, if necessary with the help of empty entries, so positions never go back.
//!
//! Left out: backups that answer clients' writes, chain and hierarchical backups, and Byzantine
//! faults: messages are only checked for their form, so that a malformed one never panics.
//!
//! # Reading order
//!
//! The first five files are the protocol. A line `mutant!(...)` plants a bug for tests: skip it, or
//! read it as the mistake that the code around it avoids.
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `message` | views, messages and records | Oki-Liskov 2 and 4; PacificA 2.2 |
//! | `primary` | replication, and when a write is decided | Alsberg-Day; PacificA 2.1 |
//! | `following` | the backup, and how its log is made to match | PacificA |
//! | `succession` | choosing and entering a view | Oki-Liskov 4; PacificA |
//! | `agreement` | how a proposed view is decided | Paxos |
//! | `leader`, `reads` | linearizable reads, on top of `crate::flow` | PacificA 2.3 |
//! | `recovery`, `compaction` | restarts, snapshots and checkpoints | Oki-Liskov |
//! | `repair` | what replaces the contents of damaged files | |
//! | `options`, `wire`, `inspect`, `mutants` | settings, encoding, and support for tests | |

mod agreement;
mod compaction;
mod following;
mod inspect;
mod leader;
mod message;
mod mutants;
mod options;
mod primary;
mod reads;
mod recovery;
mod repair;
mod succession;
mod wire;

use std::sync::Arc;

use synod_core::{Index, Lsn, NodeId, Output, Protocol, Rng, Status, Time};

use crate::flow::{
    Clients, Compacting as _, Disk, Heartbeat, InstallsSnapshots as _, LeaderBased as _, Log,
    Requests as _, Sent, Snapshots, Suspicions, TakesHints as _, checkpoints_ahead,
};
use crate::opening::{opens, steps};
pub use crate::options::OptionsError;
use agreement::{Proposal, Register};
pub use message::{
    Accepted, Ballot, Body, Entry, Message, Position, Record, Replication, View, ViewNumber,
};
pub use mutants::Mutant;
pub use options::{AfterLoss, Options};
use primary::{HeartbeatAck, LeaderState};

/// A primary-backup replica.
///
/// Invariants:
/// - `register` and `proposal` are about the view after `view`, and no other;
/// - a primary leads only in a view that it learned of in this incarnation;
/// - `decided <= log.last().index`; entries up to `delivered` are never truncated: a contradicting
///   history is only adopted as a whole, with its state;
/// - `verified` never exceeds the log's end: up to there the log matches that of the primary of
///   `view`;
/// - everything that `send` promises is in an earlier record.
pub struct PrimaryBackup {
    id: NodeId,
    options: Options,
    rng: Rng,
    /// The latest time seen.
    now: Time,

    /// The newest view that this replica knows to be decided.
    view: Arc<View>,
    /// The log record of `view`.
    view_lsn: Lsn,
    /// The last view in which this incarnation saw the primary change; zero before the first
    /// change.
    succeeded_in: ViewNumber,
    reinstated: succession::Reinstatements,
    /// This replica's state as an acceptor of the next view.
    register: Register,
    /// This replica's state as a proposer of the next view.
    proposal: Option<Proposal>,
    /// The highest round that peers have reported for the next view. A new ballot must exceed it.
    seen_round: u64,
    part: Part,
    /// The primary, if it is known to be alive; itself when it leads.
    leader: Option<NodeId>,
    /// When the primary's last message arrived, a view was entered as a backup, or this replica
    /// restarted. Other proposers are ignored for an election timeout after that.
    heard: Option<Time>,
    /// When a backup gives up on its primary, and attempts a takeover.
    election_due: Time,
    suspicions: Suspicions,

    log: Log<Entry>,
    disk: Disk,
    /// The last position that is known to be decided.
    decided: Index,
    /// The last position that was handed to the state machine.
    delivered: Index,
    /// The log is known to match this view's primary up to here.
    verified: Index,
    /// Whether to send an acknowledgement with the next flush.
    owes_replicated: bool,
    contradictions: crate::flow::Contradictions,
    /// Where this replica's applied history was seen to differ from the primary's.
    diverged_at: Option<Index>,
    /// The number of deliveries in this incarnation that a failover lost and undid.
    lost: u64,

    clients: Clients<ViewNumber, ViewNumber>,
    snapshots: Snapshots<Position>,
}

/// The replica's role in its view, with that role's state.
enum Part {
    Backup,
    Primary(LeaderState),
}

impl Protocol for PrimaryBackup {
    opens!(Message);
    steps!(Message);
    checkpoints_ahead!();

    const REPAIR: Option<synod_core::repair::Repairable<Self>> = Some(repair::REPAIR);

    fn deadline(&self) -> Option<Time> {
        let proposal = self.proposal.as_ref().map(Proposal::deadline);
        [self.next_timeout(), proposal].into_iter().flatten().min()
    }

    fn uses_leases(&self) -> bool {
        self.waits_out_leases()
    }

    fn decides_alone(&self) -> bool {
        self.is_irreplaceable()
    }

    fn may_lose_decisions(&self) -> bool {
        self.is_asynchronous()
    }

    fn status(&self) -> Status {
        let (role, view) = self.role_and_term();
        self.status_as(role, view)
    }
}

impl PrimaryBackup {
    /// Sends what follows from all inputs since the last flush.
    fn flush_inputs(&mut self, out: &mut Output<Self>) {
        // Trim before delivering: a snapshot may yet begin at the last entry of the previous flush,
        // and needs the entries after it.
        self.trim_memory();
        self.continue_handover(out);
        if matches!(self.part, Part::Primary(_)) {
            self.overtake_diverged(out);
            self.decide();
            self.serve_reads(out);
            self.replicate(out);
        } else {
            self.answer_replicate(out);
            self.serve_reads(out);
        }
        if self.leader.is_some() {
            // Proposals for earlier views are not resent, even to the same primary. It may have
            // stepped down in between, and would then not recognize a duplicate.
            self.clients.proposals.succeeded(self.view.number, self.now);
        }
        self.deliver(out);
        self.disk.wrote(out.written(), self.log.last().index, self.now);
    }

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        // No correct peer sends these. Zero is not a valid ID.
        if from == self.id || from == NodeId(0) || !message.is_sound() {
            return;
        }
        match message {
            Message::Replicate { view, previous, entries, decided } => {
                self.on_replicate(from, view, Sent { previous, entries, decided }, out);
            }
            Message::Heartbeat { view, decided, round, sent } => {
                self.on_heartbeat(from, view, Heartbeat { decided, round, sent }, out);
            }
            Message::Decided { view, decided } => self.on_decided(from, view, decided, out),
            Message::NewView { view } => self.learn(view, out),
            Message::Prepare { view, ballot } => self.on_prepare(from, view, ballot, out),
            Message::Accept { view, ballot, next } => self.on_accept(from, view, ballot, next, out),
            Message::ReadIndex { view, life, number, index } => {
                self.on_index_in_view(from, view, life, number, index, out);
            }
            // A valid InstallSnapshot arrives with its snapshot, in `on_installed`.
            Message::InstallSnapshot { .. } => {}
            // The rest are replies and requests, which only members may send.
            _ if !self.view.members.contains(from) => {}
            Message::Promise { view, ballot, accepted, last } => {
                self.on_promise(from, view, ballot, accepted, last, out);
            }
            Message::Accepted { view, ballot } => self.on_accepted(from, view, ballot, out),
            Message::Outbid { view, promised } => self.on_outbid(view, promised),
            Message::Replicated { view, matched } => self.on_replicated(from, view, matched),
            Message::Rejected { view, probe, hint, delivered } => {
                self.on_rejected(from, view, probe, hint, delivered);
            }
            Message::Diverged { view, delivered } => self.on_diverged(from, view, delivered),
            Message::HeartbeatAck { view, round, sent, rival, received, durable } => {
                let ack = HeartbeatAck { round, sent, rival, received, durable };
                self.on_heartbeat_ack(from, view, ack, out);
            }
            Message::NeedSnapshot { view, from: reach } => {
                self.on_need_snapshot(from, view, reach, out)
            }
            Message::Forward { view, life, number, batch } => {
                self.on_forward(from, view, (life, number), batch, out)
            }
            Message::RequestIndex { view, life, number } => {
                self.on_request_in_view(from, view, life, number)
            }
        }
    }

    fn on_durable(&mut self, lsn: Lsn, out: &mut Output<Self>) {
        self.disk.synced(lsn, self.now);
        self.count_own_vote(out);
    }

    fn is_voter(&self) -> bool {
        self.view.members.voters.contains(&self.id)
    }
}
