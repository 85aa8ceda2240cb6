//! Randomised consensus, after Ben-Or, "Another Advantage of Free Choice" (PODC 1983): one decision
//! between 0 and 1, without a leader and without a clock, where a minority may stop.
//!
//! # The problem
//!
//! Fischer, Lynch and Paterson proved that no deterministic protocol always reaches a decision, if
//! messages can be delayed arbitrarily and one replica may stop. Raft and Paxos escape that with
//! timeouts, and make progress only while the network is timely. Ben-Or escapes it with coin flips,
//! and decides with probability 1.
//!
//! Of `n` replicas, `f` may stop, where `f` is less than half of `n`. So a replica can never wait
//! for more than `n - f` messages. It repeats rounds of two phases:
//!
//! 1. It *reports* its value, and waits for `n - f` reports.
//! 2. It *proposes* the value that more than half of all replicas have reported, or no value, and
//!    waits for `n - f` proposals.
//!
//! If `f + 1` proposals have a value, that value is decided. If fewer have it, but at least one,
//! the replica takes it into the next round. Otherwise it flips a coin. Sooner or later all
//! replicas begin a round with the same value, and decide it.
//!
//! # The messages
//!
//! `Report` and `Propose` are the two phases, and go to all replicas. `Missing` asks for the
//! messages of a round again, and `Decided` announces the result.
//!
//! # The invariants
//!
//! 1. At most one value is proposed in a round, because two majorities of reports would share a
//!    replica (`majority_value`).
//! 2. If a replica decides a value, every replica that enters the next round has that value,
//!    because any `n - f` proposals include one of the `f + 1` (`end_round`). No other value can be
//!    decided after that.
//!
//! # Reading order
//!
//! Read `message`, then `rounds`, which has the whole algorithm. This file connects it to clients
//! and timers. Skip the `mutant!` lines: they plant the bugs in `mutants` for tests to find.
//!
//! # Departures from the paper
//!
//! - Replicas can restart, because their votes are on disk before they are sent.
//! - Messages can be lost, so a replica that waits too long asks for them again.
//! - A replica without a client's proposal begins round 1 with the first reported value it gets.
//!
//! Left out: Byzantine faults, for which the paper has a second protocol, and a log. There is one
//! decision, which is delivered at index 1.

mod message;
mod mutants;
mod options;
mod rounds;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_core::{
    Batch, Command, CommandId, Index, Input, Lsn, Members, NodeId, Output, Protocol, Refusal, Rng,
    Role, Status, Time,
};

use crate::opening::{Start, opens};
pub use crate::options::OptionsError;
pub use message::{Message, Record};
pub use mutants::Mutant;
pub use options::Options;
use rounds::{OwnVotes, Phase, ReceivedVotes, Vote};

/// The index at which the only decision is delivered.
const DECISION_INDEX: Index = Index(1);

/// A replica that takes part in one decision.
///
/// Invariants:
/// - it reports once and proposes once in a round, and both are on its disk before anybody else
///   hears them;
/// - `decided` never changes once it is there.
pub struct BenOr {
    id: NodeId,
    members: Members,
    options: Options,
    rng: Rng,
    now: Time,
    /// The last record that the disk has synced.
    durable: Lsn,
    /// The present round; 0 before there is a value.
    round: u64,
    phase: Phase,
    /// This replica's votes by round, kept so that they can be sent again.
    sent: BTreeMap<u64, OwnVotes>,
    /// This replica's votes that wait for the disk, each with its record and its round.
    unsynced: VecDeque<(Lsn, u64, Vote)>,
    /// The votes that count in the present round and in later rounds.
    received: BTreeMap<u64, ReceivedVotes>,
    decided: Option<bool>,
    delivered: Index,
    /// The proposals whose clients wait for the decision.
    waiting: Vec<Batch>,
    /// When to repeat the messages of the present round.
    retry_at: Time,
}

impl BenOr {
    /// Rebuilds a replica from its disk, in the round and phase of its last vote.
    fn recover(start: Start<Self>, _: &mut Output<Self>) -> BenOr {
        let Start { config, now, .. } = start;
        let mut replica = BenOr {
            id: config.id,
            members: config.members.clone(),
            options: config.options.clone(),
            rng: Rng::new(config.seed),
            now,
            durable: Lsn::ZERO,
            round: 0,
            phase: Phase::Reporting,
            sent: BTreeMap::new(),
            unsynced: VecDeque::new(),
            received: BTreeMap::new(),
            decided: None,
            delivered: start.state,
            waiting: Vec::new(),
            retry_at: now,
        };
        for record in start.records {
            replica.replay(record);
        }
        replica
    }
}

impl Protocol for BenOr {
    opens!(Message);

    fn step(&mut self, now: Time, input: Input<Message>, out: &mut Output<Self>) {
        self.now = self.now.max(now);
        match input {
            Input::Message { from, message }
                if self.members.voters.contains(&from) && from != self.id =>
            {
                self.on_message(from, message, out);
            }
            Input::Propose(batch) => self.on_client_proposal(batch, out),
            Input::Read(read) => out.refuse_read(read, Refusal::Unsupported(NO_LOG)),
            Input::Reconfigure(_) | Input::Transfer(_) => out.decline(Refusal::Unsupported(NO_LOG)),
            Input::Durable(lsn) => self.durable = self.durable.max(lsn.min(out.written())),
            _ => {}
        }
    }

    fn flush(&mut self, now: Time, out: &mut Output<Self>) {
        self.now = self.now.max(now);
        self.count_own();
        self.advance(out);
        if self.is_voting() && self.retry_at <= self.now {
            self.retry_at = self.now + self.options.retry;
            for to in self.others() {
                // Messages may be lost in either direction. A peer that is in a later round no
                // longer repeats this round by itself, so ask it to.
                self.repeat(to, self.round, out);
                // A question promises nothing.
                out.send_early(to, Message::Missing { round: self.round });
            }
        }
        self.deliver(out);
    }

    fn deadline(&self) -> Option<Time> {
        self.is_voting().then_some(self.retry_at)
    }

    fn checkpoint(&self, records: &mut Vec<Record>) {
        for (round, sent) in &self.sent {
            records.push(Record::Reported { round: *round, value: sent.report });
            records.extend(sent.proposal.map(|value| Record::Proposed { round: *round, value }));
        }
        records.extend(self.decided.map(|value| Record::Decided { value }));
    }

    fn status(&self) -> Status {
        let decided = if self.decided.is_some() { DECISION_INDEX } else { Index::ZERO };
        Status {
            role: Role::Equal,
            leader: None,
            term: self.round,
            decided,
            last: decided,
            members: self.members.clone(),
            peers: Vec::new(),
        }
    }
}

/// The error for reads, membership changes and transfers of leadership.
const NO_LOG: &str =
    "ben-or decides once between two values: there is no log to read or to reconfigure";

impl BenOr {
    /// The decided value, once this replica knows it.
    #[must_use]
    pub fn decision(&self) -> Option<bool> {
        self.decided
    }

    /// The round that this replica is in; 0 before it has a value.
    #[must_use]
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Takes a client's `0` or `1` as this replica's first value, unless it has one already.
    fn on_client_proposal(&mut self, batch: Batch, out: &mut Output<Self>) {
        let value = match batch.first().map(|command| &command.payload[..]) {
            Some(b"0") => false,
            Some(b"1") => true,
            _ => {
                let why = "ben-or decides between `0` and `1`, and nothing else";
                out.refuse(batch, Refusal::Invalid(why.to_owned()));
                return;
            }
        };
        if self.round == 0 && self.decided.is_none() {
            self.report(1, value, out);
        }
        self.waiting.push(batch);
    }

    /// Delivers the decision: the same batch everywhere.
    fn deliver(&mut self, out: &mut Output<Self>) {
        let Some(value) = self.decided else { return };
        if self.delivered < DECISION_INDEX {
            self.delivered = DECISION_INDEX;
            // Zero is no replica's ID, so no client takes this command for its own.
            let id = CommandId { origin: NodeId(0), number: 1 };
            let payload = Bytes::from_static(if value { b"1" } else { b"0" });
            out.deliver(DECISION_INDEX, Batch::from([Command { id, payload }]));
        }
        // No client's own command is ever delivered, so a refusal reports the decision to each.
        for batch in self.waiting.drain(..) {
            out.refuse(
                batch,
                Refusal::Invalid(format!("decided already, for all: {}", u8::from(value))),
            );
        }
    }

    /// Whether this replica has begun its rounds, and has not decided yet.
    fn is_voting(&self) -> bool {
        self.round > 0 && self.decided.is_none()
    }

    fn others(&self) -> impl Iterator<Item = NodeId> + use<'_> {
        self.members.voters.iter().copied().filter(|node| *node != self.id)
    }
}
