//! Basic Paxos, after Lamport, "Paxos Made Simple" (2001): leaderless, one instance of the
//! algorithm for each slot of a log.
//!
//! # The problem
//!
//! Several replicas propose values for a slot, and exactly one value must be *chosen*, although a
//! minority may crash and messages may be lost. A single vote is not enough, because it can split.
//! So a vote must be repeatable, and a later vote must never overturn an earlier one that
//! succeeded, even if nobody has noticed that success.
//!
//! Each vote has a unique number, its *ballot*, and two phases. In phase 1 a *proposer* asks a
//! majority of *acceptors* to promise that they will refuse lower ballots. The promises report what
//! they have accepted. In phase 2 it asks them to accept the reported value with the highest
//! ballot, or its own value if none was reported. A value that a majority has accepted in one
//! ballot is chosen, and the *learners* deliver it. Every replica has all three roles.
//!
//! # The messages
//!
//! | request | reply | purpose |
//! |---|---|---|
//! | `Prepare` | `Promise`, `Refused` | phase 1 |
//! | `Accept` | `Accepted`, `Refused` | phase 2 |
//! | `Chosen` | | announces the ballot that has succeeded |
//! | `Have` | | reports regularly how far the sender has learned |
//! | `Learn` | `Known`, `InstallSnapshot` | fetches chosen values that the sender lacks |
//!
//! # The invariants
//!
//! 1. A ballot has at most one value for a slot, even across restarts (see [`Ballot`]).
//! 2. An acceptor accepts nothing below its promise (the paper's P1a; `on_accept`), and its replies
//!    are durable before they count.
//! 3. Once a value is chosen, every higher ballot proposes that value (P2b). Any two majorities
//!    share an acceptor, so phase 1 finds the value (`on_promise`), and phase 2 adopts it
//!    (`propose_in`).
//! 4. A client's batch is chosen in at most one slot (`outbid`).
//!
//! # Reading order
//!
//! The first four rows are the core of the algorithm. Skip the `mutant!` lines: they plant bugs for
//! tests to find.
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `message`, `slots` | ballots, messages, records, and the state of a slot | 2.2, 2.5 |
//! | `acceptor` | promising and accepting | 2.2 (P1a), 2.5 |
//! | `proposer` | the two phases; duels, and random back-off | 2.2 (P2c), 2.4 |
//! | `learner` | decisions, catching up, delivery | 2.3 |
//! | `queue` | the batches and reads that wait for a slot | |
//! | `membership` | configurations as values, which take effect α slots later | 3 |
//! | `compaction` | snapshots, and the values kept in memory | |
//! | `recovery` | restart from records and a snapshot | 2.5 |
//! | `options`, `wire`, `inspect`, `mutants` | settings, encoding, support for tests | |
//!
//! # Departures from the paper, and choices that it leaves open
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
mod queue;
mod recovery;
mod slots;
mod wire;

use std::collections::{BTreeMap, VecDeque};

use synod_core::{
    Batch, Index, Lsn, NodeId, Output, Peer, Protocol, ReadId, Refusal, Rng, Role, Status, Time,
    mutant,
};

use crate::flow::{Compacting as _, Snapshots, checkpoints_ahead};
use crate::opening::{Life, opens, steps};
pub use crate::options::OptionsError;
use acceptor::OwnReply;
use compaction::SnapshotBoundary;
use learner::LearnerState;
pub use membership::ALPHA;
use membership::{ConfigurationHistory, PendingChange};
use message::NUMBER_MAX;
pub use message::{Ballot, Configurations, Message, Proposal, Record, Value};
pub use mutants::Mutant;
pub use options::Options;
use proposer::Attempt;
use queue::Queue;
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
/// - whatever a message promises is recorded before the message is passed to `send`.
pub struct Paxos {
    id: NodeId,
    options: Options,
    rng: Rng,
    /// The latest time seen.
    now: Time,
    life: Life,
    /// The last record that the disk has synced.
    durable: Lsn,
    /// The time that slow disks add to a proposer's two phases; zero on a healthy cluster.
    slack: std::time::Duration,
    /// The highest round that this replica has started, for operators.
    top_round: u64,

    slots: Slots,
    /// The chosen values of all slots up to here are known.
    decided: Index,
    /// The last slot that the state machine has received.
    delivered: Index,
    /// The acceptor has forgotten its promises at least up to here, and must not answer there.
    floor: Index,
    history: ConfigurationHistory,

    /// The acceptor's replies to this replica's own proposer that wait for the disk, oldest first.
    own_replies: VecDeque<OwnReply>,
    /// The proposer's attempts in progress, by slot.
    attempts: BTreeMap<Index, Attempt>,
    queue: Queue,
    change: Option<PendingChange>,

    learning: LearnerState,
    snapshots: Snapshots<SnapshotBoundary>,
    /// When a fresh snapshot was last requested for a lagging replica.
    snapshot_wanted_at: Time,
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
        let members = (*self.history.newest().1).clone();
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
        // Trim before delivering: a snapshot may yet begin at the last slot of the previous flush,
        // and needs the slots after it.
        self.trim_memory();
        mutant!(self, CountsItselfEarly => self.count_own_replies(out));
        self.continue_attempts(out);
        self.gossip(out);
        self.watch_open_slots(out);
        if self.takes_part() {
            self.begin_attempts(out);
        } else {
            self.refuse_queued(out);
        }
        self.settle_snapshot();
        self.deliver(out);
        if self.should_record_choices(out) {
            self.record_choices(out);
        }
    }

    /// Without a leader there is nobody to replace, so only the hint about slow disks matters.
    fn on_hint(&mut self, hint: synod_core::Hint, _: &mut Output<Self>) {
        if let synod_core::Hint::Pace(pace) = hint {
            // Allow five syncs. Each of the two phases can take two: the sync in progress, and then
            // its own.
            self.slack = pace.quorum * 5;
        }
    }

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        // No correct peer sends these: zero is not a valid ID. The bound keeps sums of slots and
        // rounds from overflowing.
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
            // A valid InstallSnapshot arrives with its snapshot, in `on_installed`.
            Message::InstallSnapshot { .. } => {}
        }
    }

    /// Notes that the records up to `lsn` are durable.
    fn on_durable(&mut self, lsn: Lsn, out: &mut Output<Self>) {
        self.durable = self.durable.max(lsn.min(out.written()));
        self.count_own_replies(out);
    }

    /// Does nothing, because every flush checks the timers.
    fn on_timeout(&mut self, _: &mut Output<Self>) {}

    /// Does nothing, because a replica that still needs a snapshot asks again.
    fn snapshot_failed(&mut self, _: NodeId) {}

    fn transfer(&mut self, _: NodeId, out: &mut Output<Self>) {
        out.decline(Refusal::Unsupported(
            "paxos has no leader: every member proposes, and there is no leadership to transfer",
        ));
    }

    /// Proposes a batch of this replica's clients.
    fn propose(&mut self, batch: Batch, out: &mut Output<Self>) {
        if !self.takes_part() {
            out.refuse(batch, self.refusal_as_outsider());
        } else if self.queue.bytes() >= self.options.backlog_bytes_max {
            out.refuse(batch, Refusal::Busy);
        } else {
            self.queue.push(batch);
        }
    }

    /// Starts a linearizable read of this replica's client.
    fn read(&mut self, read: ReadId, out: &mut Output<Self>) {
        if !self.takes_part() {
            out.refuse_read(read, self.refusal_as_outsider());
            return;
        }
        mutant!(self, ReadWithoutFence => return out.serve(read, self.delivered));
        // Others may have acknowledged writes that this replica has not heard of. So the read waits
        // for a phase 1 that shows where the chosen values end (see `settle_reads`).
        self.queue.reads.push((read, self.now));
    }

    /// Why a non-member refuses requests: it was removed, or does not know its cluster yet.
    fn refusal_as_outsider(&self) -> Refusal {
        if self.history.newest().1.voters.is_empty() { Refusal::NoLeader } else { Refusal::Stopped }
    }

    /// Refuses the queued requests of a replica that is no longer a member. A queued batch is not
    /// bound to any slot, so it is certain never to be chosen.
    fn refuse_queued(&mut self, out: &mut Output<Self>) {
        let reason = self.refusal_as_outsider();
        for batch in self.queue.drain() {
            out.refuse(batch, reason.clone());
        }
        for (read, _) in std::mem::take(&mut self.queue.reads) {
            out.refuse_read(read, reason.clone());
        }
        if self.change.is_some() {
            self.change = None;
            out.decline(reason);
        }
    }

    /// The other replicas that should learn of decisions: present, future and recent members.
    fn everybody_else(&self) -> Vec<NodeId> {
        let mut all = self.history.everybody();
        all.retain(|node| *node != self.id);
        all
    }
}
