//! Multi-Paxos, after Lamport, "Paxos Made Simple" (2001), section 3; van Renesse and Altinbuken,
//! "Paxos Made Moderately Complex" (2015), PMMC below; and Chandra, Griesemer and Redstone, "Paxos
//! Made Live" (2007), for what practice adds.
//!
//! # The problem
//!
//! Replicas must agree on a sequence of values, although a minority may crash and messages may be
//! lost. Basic Paxos (module `paxos`), which is best read first, decides each *slot* of the
//! sequence in two phases. In phase 1 a proposer gets a quorum to promise that it will refuse lower
//! *ballots*, and finds out what that quorum has accepted. In phase 2 it gets a quorum to accept a
//! value, which decides the slot.
//!
//! Phase 1 does not depend on the value, so one Prepare can cover *all* undecided slots. The
//! replica that has the promises of a quorum is the leader, and each of its decisions costs phase 2
//! alone: half the messages and half the syncs. A new leader first proposes the values found in
//! phase 1 again, with *no-ops* in the gaps.
//!
//! Unlike in Raft, a replica that lags can be elected, because phase 1 brings it the
//! missing values. And an acceptor accepts a slot even if it lacks earlier ones.
//!
//! # The messages
//!
//! | request | reply | purpose |
//! |---|---|---|
//! | `Probe` | `Probed` | asks whether phase 1 would succeed |
//! | `Prepare` | `Promise`, `Refused` | phase 1, for all undecided slots |
//! | `Accept` | `Accepted`, `Refused` | phase 2, for consecutive slots |
//! | `Decided` | | announces decisions when there are no values to send |
//! | `Heartbeat` | `HeartbeatAck`, `Refused`, `NeedSnapshot` | prevents elections, confirms reads |
//! | `Install` | `Accepted` | replaces slots by a snapshot |
//! | `Forward` | | passes a follower's proposal to the leader |
//! | `Seal` | `Sealed` | asks when proposals for an earlier leader are certainly lost |
//! | `RequestIndex` | `ReadIndex` | asks which slot a follower's reads must wait for |
//! | `Invite` | | transfers leadership |
//!
//! # The invariants
//!
//! 1. A ballot has at most one value for a slot. It belongs to one replica, which records the
//!    ballot before using it (`scout`).
//! 2. An acceptor accepts nothing below its promise (`on_accept`), and forgets neither a promise
//!    nor a value that it has reported (`on_prepare`, `answer_accept`).
//! 3. Once a quorum has accepted a value, every higher ballot proposes the same value in that slot.
//!    Its phase 1 reaches a member of the quorum, and keeps the value of the highest ballot
//!    (`Phase1::find`). So a slot is never decided in two ways.
//! 4. A follower takes a value as decided only if it was accepted in the ballot of the leader that
//!    announces the decision (`learn`).
//!
//! # Reading order
//!
//! Every replica is acceptor and learner. PMMC calls a proposer *scout* in phase 1, and *commander*
//! in phase 2. The first five rows are the core of the algorithm; `flow` is shared with other
//! protocols. Skip the `mutant!` lines: they plant bugs for tests to find.
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `message`, `slots` | the messages, the records, and accepted values | PMMC 2.2 |
//! | `acceptor` | promising and accepting | PMMC figure 4; Made Simple 2.2 |
//! | `scout` | phase 1, elections | PMMC figure 6b; Made Simple 3; Made Live 4.2 |
//! | `commander`, `progress` | phase 2 for each slot, and decisions | PMMC figure 6a |
//! | `learner` | decisions in slot order | PMMC 2.1 |
//! | `membership` | configurations as decided values | PMMC 2.1 |
//! | `leader`, `flow` | reads, proposals, transfer of leadership | PMMC 4.5; Made Live 5.2 |
//! | `seal` | the outcome of proposals for an earlier leader | |
//! | `compaction`, `recovery` | snapshots; restart | PMMC 4.2, 4.3 |
//! | `repair` | its part in the repair of damaged files | |
//! | `options`, `wire`, `inspect`, `mutants` | settings, encoding, support for tests | |
//!
//! # Departures from the papers, and choices that they leave open
//!
//! - *The disk is a member of the quorum.* A leader sends Accepts before its own disk has them, and
//!   counts itself when it has.
//! - *Elections.* Acceptors refuse promises to others until they have not heard from their leader
//!   for an election timeout; a replica probes for promises before it uses a new ballot; a leader
//!   that reaches no quorum steps down. PMMC's back-off after a preemption is the random part of
//!   the election timeout.
//! - *A configuration takes effect right after its slot*, not a window of *alpha* slots later: the
//!   leader proposes nothing after a configuration before it is decided, and then only with
//!   promises from a quorum of the new one. So no slot's configuration is ever unknown, and a
//!   change costs one round trip instead of alpha no-ops. `membership` explains why this is safe.
//! - *Lagging replicas vote.* A replica that waits for a snapshot accepts new values meanwhile.
//! - *Proposals* of a follower are forwarded to its leader; duplicates are dropped. With
//!   [`Options::seals`], those that a failover has lost are refused (see `seal`), and may be
//!   proposed again. Without a known leader they are refused at once.
//! - *Requests* (Prepare, Accept) are accepted from any sender that owns their ballot, because a
//!   lagging replica may not know its present members; *replies* count only from the replicas that
//!   were asked.
//!
//! Left out: leases of replicas other than the leader, PMMC's colocation of roles on fewer
//! machines, Made Live's epochs (a client's business), and Byzantine faults: messages are only
//! checked for their form.

mod acceptor;
mod commander;
mod compaction;
mod inspect;
mod leader;
mod learner;
mod membership;
mod message;
mod mutants;
mod options;
mod progress;
mod recovery;
mod repair;
mod scout;
mod seal;
mod slots;
mod wire;

use std::collections::VecDeque;

use synod_core::{Index, Lsn, NodeId, Output, Protocol, Rng, Status, Time};

use crate::flow::{
    Clients, Compacting as _, Disk, Heartbeat, InstallsSnapshots as _, LeaderBased as _,
    Requests as _, Snapshots, Suspicions, TakesHints as _, TransfersLeadership as _,
    checkpoints_ahead,
};
use crate::opening::{opens, steps};
pub use crate::options::OptionsError;
use commander::LeaderState;
use compaction::SnapshotBoundary;
pub use message::{Ballot, Message, Purpose, Pvalue, Range, Record, Value};
pub use mutants::Mutant;
pub use options::Options;
use scout::{Phase1, PromisePart, Tally};
use slots::Slots;

/// A Multi-Paxos replica.
///
/// Invariants:
/// - no ballot below `promised` is ever promised or accepted again;
/// - every slot up to `decided` holds the decided value, and never changes; `decided` never
///   decreases;
/// - everything up to `prefix` is accepted in the ballot `promised`, or decided;
/// - `delivered <= decided`, except for a while after a restart: the state may be ahead of the
///   slots;
/// - whatever a message promises is recorded before the message is passed to `send`.
#[derive(Clone)]
pub struct MultiPaxos {
    id: NodeId,
    options: Options,
    rng: Rng,
    /// The latest time seen.
    now: Time,

    /// The highest ballot that this replica has promised; a scout's or leader's own ballot.
    promised: Ballot,
    /// The record with `promised`.
    promised_lsn: Lsn,
    /// The highest round that is known to be promised anywhere. A new ballot must exceed it.
    round_seen: u64,
    part: Part,
    /// The leader of `promised`, once it has sent a message; itself when it leads.
    leader: Option<NodeId>,
    /// The time of the last message from a leader, in any ballot. A restart counts as such a
    /// message.
    heard_leader: Option<Time>,
    election_due: Time,
    suspicions: Suspicions,
    seal: seal::Seal,

    slots: Slots,
    disk: Disk,
    /// All slots up to here are known to be decided.
    decided: Index,
    /// The last slot that the state machine has received.
    delivered: Index,
    /// All slots up to here are decided or accepted in the ballot `promised`, at least in memory.
    prefix: Index,
    /// The decided position that the leader of `promised` has reported. It is ahead of `decided`
    /// while values are missing here.
    leader_decided: Index,
    /// Whether to send an Accepted with the next flush.
    owes_accepted: bool,
    /// The last decided position that was written to the disk.
    recorded: Index,
    /// The decided positions that were written and are not durable yet, each with its record.
    recording: VecDeque<(Lsn, Index)>,
    /// The decided position that this replica would still know after a crash.
    durably_decided: Index,

    clients: Clients<Ballot, NodeId>,
    snapshots: Snapshots<SnapshotBoundary>,
}

/// The role of a replica in addition to acceptor and learner, with that role's state.
#[derive(Clone, Hash)]
enum Part {
    Follower,
    /// Asks whether its ballot would be promised.
    Probing(Tally),
    /// Phase 1.
    Scout(Phase1),
    /// Phase 2.
    Leader(Box<LeaderState>),
}

impl Protocol for MultiPaxos {
    opens!(Message);
    steps!(Message);
    checkpoints_ahead!();

    const REPAIR: Option<synod_core::repair::Repairable<Self>> = Some(repair::REPAIR);

    fn deadline(&self) -> Option<Time> {
        self.next_timeout()
    }

    fn uses_leases(&self) -> bool {
        self.waits_out_leases()
    }

    fn status(&self) -> Status {
        let (role, ballot) = self.role_and_term();
        self.status_as(role, ballot.round)
    }
}

impl MultiPaxos {
    /// Sends what follows from all inputs since the last flush.
    fn flush_inputs(&mut self, out: &mut Output<Self>) {
        // Trim before delivering: a snapshot may yet begin at the last slot of the previous flush,
        // and needs the slots after it.
        self.trim_memory();
        if matches!(self.part, Part::Leader(_)) {
            // Decide first, which makes room in the window. Sealing queues no-ops, so it comes
            // before proposing, and sending comes after both.
            self.advance_decided(out);
            self.answer_seals(out);
            self.settle_old_proposals(out);
            self.fill_slots(out);
            self.settle_change();
            self.request_read_barrier(out);
            self.replicate(out);
            self.continue_transfer(out);
            self.leave_if_removed(out);
        } else {
            self.answer_accept(out);
            self.forward_reads(out);
        }
        if self.leader.is_some() {
            self.clients.proposals.succeeded(self.promised, self.now);
        }
        self.deliver(out);
        // These deliveries may prove that proposals for an earlier leader are lost (see `seal`).
        self.settle_old_proposals(out);
        self.record_decided(out);
        self.disk.wrote(out.written(), self.prefix, self.now);
    }

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        // No correct peer sends these. Zero is not a valid ID, only its owner may use a ballot, and
        // a number beyond the bounds could overflow.
        let is_foreign = message.own_ballot().is_some_and(|ballot| ballot.node != from);
        if from == self.id || from == NodeId(0) || is_foreign || !message.is_bounded() {
            return;
        }
        match message {
            Message::Probe { ballot, from: slot } => self.on_probe(from, ballot, slot, out),
            Message::Probed { ballot, granted, promised } => {
                self.on_probed(from, ballot, granted, promised, out);
            }
            Message::Prepare { ballot, from: slot, purpose } => {
                self.on_prepare(from, ballot, slot, purpose, out);
            }
            Message::Promise { ballot, from: slot, upto, accepted, decided } => {
                let part = PromisePart { from: slot, upto, accepted, decided };
                self.on_promise(from, ballot, part, out);
            }
            Message::Refused { asked, promised } => self.on_refused(from, asked, promised, out),
            Message::Accept { ballot, first, values, decided } => {
                self.on_accept(from, ballot, first, values, decided, out);
            }
            Message::Accepted { ballot, through, beyond } => {
                self.on_accepted(from, ballot, through, &beyond);
            }
            Message::Heartbeat { ballot, decided, round, sent } => {
                self.on_heartbeat(from, ballot, Heartbeat { decided, round, sent }, out);
            }
            Message::HeartbeatAck { ballot, round, sent, received, durable, knows } => {
                let progress =
                    commander::PeerProgress { received, durable, durably_decided: knows };
                self.on_heartbeat_ack(from, ballot, round, sent, progress, out);
            }
            Message::Decided { ballot, upto } => self.on_decided(from, ballot, upto, out),
            // A valid Install arrives with its snapshot, in `on_installed`.
            Message::Install { .. } => {}
            Message::NeedSnapshot { ballot, from: slot } => {
                self.on_need_snapshot(from, ballot, slot, out)
            }
            Message::Forward { ballot, life, number, batch } => {
                self.on_forward(from, ballot, (life, number), batch, out);
            }
            Message::RequestIndex { life, number } => self.on_request_index(from, life, number),
            Message::ReadIndex { life, number, index } => {
                self.on_read_index(life, number, index, out)
            }
            Message::Seal { ballot } => self.on_seal(from, ballot),
            Message::Sealed { ballot, through } => self.on_sealed(ballot, through),
            Message::Invite { ballot } => {
                if self.is_invited_by(from, ballot) {
                    self.scout(Purpose::Transfer, out);
                }
            }
        }
    }

    /// Notes that the records up to `lsn` are durable.
    fn on_durable(&mut self, lsn: Lsn, out: &mut Output<Self>) {
        self.disk.synced(lsn, self.now);
        while let Some((_, upto)) = self.recording.pop_front_if(|(mark, _)| *mark <= lsn) {
            self.durably_decided = self.durably_decided.max(upto);
        }
        // A replica's own promise counts once it is durable.
        self.count_promises(out);
    }
}
