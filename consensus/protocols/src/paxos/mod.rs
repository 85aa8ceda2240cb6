//! Basic Paxos, after Lamport, "Paxos Made Simple" (2001): leaderless, one instance of the
//! algorithm for each slot of a log.
//!
//! Every replica is proposer, acceptor and learner. A proposer asks a majority of acceptors to
//! promise a ballot (phase 1). The promises contain the proposals accepted before, and it asks the
//! majority to accept the value of the highest-numbered one, or its own if there is none (phase 2).
//! A value that a majority has accepted is chosen for ever, because phase 1 of any later ballot
//! reaches an acceptor that accepted it, and adopts it.
//!
//! The files, in the paper's order:
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `message`, `wire` | ballots, messages and records, and their encoding | 2.2, 2.5 |
//! | `acceptor` | Promise and Accepted | 2.2 (P1a), 2.5 |
//! | `proposer` | the two phases; duels, and random back-off | 2.2 (P2c), 2.3, 2.4 |
//! | `learner` | Chosen, catching up, delivery | 2.3 |
//! | `membership` | configurations as values, which take effect α slots later | 3 |
//! | `slots` | the instances in memory | 3 |
//! | `compaction` | snapshots, and the values kept in memory | |
//! | `recovery` | restart from records and a snapshot | 2.5 |
//! | `inspect` | read access for oracles | |
//! | `mutants` | one rule left out at a time, for tests | |
//!
//! Choices that the paper leaves open:
//!
//! - *Several slots at a time.* A proposer may have values in several slots of the window of
//!   [`ALPHA`] slots after the last decided one, each in the first slot without another known
//!   proposer.
//! - *No value twice.* A value that was proposed in a slot stays there until the slot is decided
//!   (`proposer`).
//! - *Reads* use phase 1 of a slot that began after them as a read barrier: if a majority has
//!   accepted nothing there, no value was chosen, so everything acknowledged before is in earlier
//!   slots. The slot is then filled, with a batch if one waits, otherwise with a no-op.
//! - *The disk is a member of the quorum.* Requests are sent while the own acceptor writes; it
//!   counts once its record is durable.
//!
//! Left out: the distinguished proposer and its single phase 1 for all later slots (that is
//! `multipaxos`), and Byzantine faults: messages are only checked for their form, so that a
//! malformed one never panics.

mod acceptor;
mod compaction;
mod inspect;
mod learner;
mod membership;
mod message;
mod mutants;
mod options;
mod proposer;
mod recovery;
mod slots;
mod wire;

use std::collections::BTreeMap;

use synod_core::{
    Batch, Index, Lsn, NodeId, Output, Peer, Protocol, ReadId, Refusal, Rng, Role, Status, Time,
};

use crate::flow::{Compacting as _, Snapshots, checkpoints_ahead};
use crate::opening::{Life, opens, steps};
pub use crate::options::OptionsError;
use acceptor::Votes;
use compaction::{Compaction, SnapshotBoundary};
use learner::LearnerState;
pub use membership::ALPHA;
use membership::{PendingChange, Settings};
use message::NUMBER_MAX;
pub use message::{Ballot, Configurations, Message, Proposal, Record, Value};
pub use mutants::Mutant;
pub use options::Options;
use proposer::{Attempt, Queue};
use slots::Slots;

/// A Paxos replica.
///
/// Invariants:
/// - `slots.base() <= decided`, every slot in between has a chosen value, and `decided` never
///   decreases;
/// - `delivered <= decided`, except for a while after a restart: the state may be ahead of the
///   slots;
/// - no attempt is in a slot whose value is known, and none lies beyond the window of `ALPHA`
///   slots;
/// - everything that `send` promises is in an earlier record.
pub struct Paxos {
    id: NodeId,
    options: Options,
    rng: Rng,
    /// The latest time seen.
    now: Time,
    life: Life,
    durable: Lsn,
    /// How long another proposer needs for a slot because of slow disks.
    slack: std::time::Duration,
    /// The highest round that this replica has started, for operators.
    top_round: u64,

    slots: Slots,
    /// All values up to here are known.
    decided: Index,
    delivered: Index,
    /// The acceptor has forgotten its promises at least up to here.
    floor: Index,
    settings: Settings,

    votes: Votes,
    attempts: BTreeMap<Index, Attempt>,
    queue: Queue,
    change: Option<PendingChange>,

    learning: LearnerState,
    snapshots: Snapshots<SnapshotBoundary>,
    compaction: Compaction,
}

impl Protocol for Paxos {
    opens!(Message);
    steps!(Message);
    checkpoints_ahead!();

    fn deadline(&self) -> Option<Time> {
        let learning = self.learning_deadline();
        Some(self.attempts_deadline().map_or(learning, |attempts| attempts.min(learning)))
    }

    fn members_in_force(&self) -> synod_core::Members {
        (**self.members_at(self.decided.next())).clone()
    }

    fn status(&self) -> Status {
        let members = (*self.settings.newest().1).clone();
        let heard = |id: NodeId| self.learning.heard(id);
        let peers = members.all().filter(|id| *id != self.id).map(|id| Peer {
            id,
            matched: heard(id).map_or(Index::ZERO, |heard| heard.decided),
            silent: heard(id).map(|heard| self.now.since(heard.at)),
            snapshotting: false,
        });
        Status {
            role: if members.learners.contains(&self.id) { Role::Learner } else { Role::Proposer },
            leader: None,
            term: self.top_round,
            decided: self.decided,
            last: self.slots.last().max(self.decided),
            peers: peers.collect(),
            members,
        }
    }
}

impl Paxos {
    /// Sends what follows from all inputs since the last flush.
    fn flush_inputs(&mut self, out: &mut Output<Self>) {
        // Drop what earlier flushes delivered: a snapshot begins with no less than that.
        self.trim_memory();
        self.count_undurable_votes(out);
        self.continue_attempts(out);
        self.let_time_pass(out);
        if self.takes_part() {
            self.begin_what_waits(out);
        } else {
            self.refuse_what_waits(out);
        }
        self.settle_snapshot();
        self.deliver(out);
        if self.records_choices(out) {
            self.record_choices(out);
        }
    }

    /// Without a leader there is nobody to replace, so only the pace matters.
    fn on_hint(&mut self, hint: synod_core::Hint, _: &mut Output<Self>) {
        if let synod_core::Hint::Pace(pace) = hint {
            // Each of the two phases waits for a sync, after the one in progress.
            self.slack = pace.quorum * 5;
        }
    }

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        if from == self.id || from == NodeId(0) || message.largest() > NUMBER_MAX {
            return;
        }
        match message {
            Message::Prepare { slot, ballot } => self.on_prepare(from, slot, ballot, out),
            Message::Promise { slot, ballot, accepted } => {
                self.on_promise(from, slot, ballot, accepted, out)
            }
            Message::Accept { slot, ballot, value } => {
                self.on_accept(from, slot, ballot, value, out)
            }
            Message::Accepted { slot, ballot } => self.on_accepted(from, slot, ballot, out),
            Message::Refused { slot, ballot, promised } => self.on_refused(slot, ballot, promised),
            Message::Chosen { slot, ballot } => self.on_chosen(from, slot, ballot, out),
            Message::Have { decided } => self.on_have(from, decided, out),
            Message::Learn { after } => self.on_learn(from, after, out),
            Message::Known { first, values, decided } => {
                self.on_known(from, first, values, decided, out)
            }
            // It refers to a snapshot, and came without one.
            Message::InstallSnapshot { .. } => {}
        }
    }

    fn on_durable(&mut self, lsn: Lsn, out: &mut Output<Self>) {
        self.durable = self.durable.max(lsn.min(out.written()));
        self.count_own_votes(out);
    }

    /// Every flush does the periodic work.
    fn on_timeout(&mut self, _: &mut Output<Self>) {}

    /// A replica that still needs a snapshot asks again.
    fn snapshot_failed(&mut self, _: NodeId) {}

    fn transfer(&mut self, _: NodeId, out: &mut Output<Self>) {
        out.decline(Refusal::Unsupported(
            "paxos has no leader: every member proposes, and there is no leadership to transfer",
        ));
    }

    /// Proposes a batch of this replica's clients.
    fn propose(&mut self, batch: Batch, out: &mut Output<Self>) {
        if !self.takes_part() {
            out.refuse(batch, self.outsider());
        } else if self.queue.bytes() >= self.options.backlog_bytes_max {
            out.refuse(batch, Refusal::Busy);
        } else {
            self.queue.push(batch);
        }
    }

    /// Starts a linearizable read of this replica's client.
    fn read(&mut self, read: ReadId, out: &mut Output<Self>) {
        if !self.takes_part() {
            out.refuse_read(read, self.outsider());
        } else if self.needs_barrier() {
            self.queue.reads.push((read, self.now));
        } else {
            out.serve(read, self.delivered);
        }
    }

    /// Why a non-member refuses requests: it was removed, or does not know its cluster yet.
    fn outsider(&self) -> Refusal {
        if self.settings.newest().1.voters.is_empty() {
            Refusal::NoLeader
        } else {
            Refusal::Stopped
        }
    }

    /// This replica is no member any more: batches that were never proposed certainly never will
    /// be.
    fn refuse_what_waits(&mut self, out: &mut Output<Self>) {
        let reason = self.outsider();
        for batch in self.queue.drain() {
            out.refuse(batch, reason.clone());
        }
        for (read, _) in std::mem::take(&mut self.queue.reads) {
            out.refuse_read(read, reason.clone());
        }
        if self.change.take().is_some() {
            out.decline(reason);
        }
    }

    fn everybody_else(&self) -> Vec<NodeId> {
        let mut all = self.settings.everybody();
        all.retain(|node| *node != self.id);
        all
    }
}
