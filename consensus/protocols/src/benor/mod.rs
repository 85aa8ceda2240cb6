//! Randomised consensus, after Ben-Or, "Another Advantage of Free Choice" (PODC 1983): one decision
//! between 0 and 1, without a leader and without a clock, where a minority may stop.
//!
//! Fischer, Lynch and Paterson leave no deterministic way to decide in every schedule; this one
//! throws a coin. In each round every replica reports its value and waits for the reports of all
//! but `f`. If more than half of all replicas report one value it proposes that, else nothing. It
//! waits for the proposals of all but `f` again: `f + 1` for one value decide; a single one is
//! taken over; none: the coin says what the next round begins with. Two values are never proposed
//! in one round, for two majorities would meet; and what `f + 1` have proposed everybody hears of,
//! so after a decision there is no other value left.
//!
//! | file | what |
//! |---|---|
//! | `message` | what replicas say, and what their disks hold |
//! | `rounds` | the two phases of a round, and the decision |
//! | `options` | what a person may choose |
//! | `mutants` | one rule left out at a time, for tests |
//!
//! Beyond the paper: replicas that stop come back with what they had said, because their disks hold
//! it before it is sent; and a replica that misses something asks for it, because messages may be
//! lost here. A replica without a proposal begins with the first value that it hears of. Left out:
//! liars, for whom the paper has a second protocol; and a log: this decides once, and delivers that
//! at position 1.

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

/// The place of the only decision.
const PLACE: Index = Index(1);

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
    durable: Lsn,
    /// The present round; 0 before there is a value.
    round: u64,
    phase: Phase,
    /// What this replica said, by round.
    said: BTreeMap<u64, OwnVotes>,
    /// What it said lately, until its disk holds it.
    own: VecDeque<(Lsn, u64, Vote)>,
    /// What it heard of the present round, and of later ones.
    heard: BTreeMap<u64, ReceivedVotes>,
    decided: Option<bool>,
    delivered: Index,
    /// Whose clients wait.
    waiting: Vec<Batch>,
    retry_at: Time,
}

impl BenOr {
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
            said: BTreeMap::new(),
            own: VecDeque::new(),
            heard: BTreeMap::new(),
            decided: None,
            delivered: start.state,
            waiting: Vec::new(),
            retry_at: now,
        };
        start.records.into_iter().for_each(|record| replica.remember(record));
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
                self.hear(from, message, out);
            }
            Input::Propose(batch) => self.wish(batch, out),
            Input::Read(read) => out.refuse_read(read, Refusal::Unsupported(NO_LOG)),
            Input::Reconfigure(_) | Input::Transfer(_) => out.decline(Refusal::Unsupported(NO_LOG)),
            Input::Durable(lsn) => self.durable = self.durable.max(lsn.min(out.written())),
            _ => {}
        }
    }

    fn flush(&mut self, now: Time, out: &mut Output<Self>) {
        self.now = self.now.max(now);
        self.count_own();
        self.go_on(out);
        if self.is_at_work() && self.retry_at <= self.now {
            self.retry_at = self.now + self.options.retry;
            for to in self.others() {
                // A replica without a value begins with this one; one that has gone on repeats its
                // messages.
                self.repeat(to, self.round, out);
                // A question promises nothing.
                out.send_early(to, Message::Missing { round: self.round });
            }
        }
        self.deliver(out);
    }

    fn deadline(&self) -> Option<Time> {
        self.is_at_work().then_some(self.retry_at)
    }

    fn checkpoint(&self, records: &mut Vec<Record>) {
        for (round, said) in &self.said {
            records.push(Record::Reported { round: *round, value: said.report });
            records.extend(said.proposal.map(|value| Record::Proposed { round: *round, value }));
        }
        records.extend(self.decided.map(|value| Record::Decided { value }));
    }

    fn status(&self) -> Status {
        let decided = if self.decided.is_some() { PLACE } else { Index::ZERO };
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

const NO_LOG: &str =
    "ben-or decides once between two values: there is no log to read or to reconfigure";

impl BenOr {
    /// What was decided, if anything was.
    #[must_use]
    pub fn decision(&self) -> Option<bool> {
        self.decided
    }

    /// The round that this replica is in; 0 before it has a value.
    #[must_use]
    pub fn round(&self) -> u64 {
        self.round
    }

    /// A client wants 0 or 1.
    fn wish(&mut self, batch: Batch, out: &mut Output<Self>) {
        let value = match batch.first().map(|command| &command.payload[..]) {
            Some(b"0") => false,
            Some(b"1") => true,
            _ => {
                let why = "ben-or decides between `0` and `1`, and nothing else";
                return out.refuse(batch, Refusal::Invalid(why.to_owned()));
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
        if self.delivered < PLACE {
            self.delivered = PLACE;
            let id = CommandId { origin: NodeId(0), number: 1 };
            let payload = Bytes::from_static(if value { b"1" } else { b"0" });
            out.deliver(PLACE, Batch::from([Command { id, payload }]));
        }
        for batch in self.waiting.drain(..) {
            out.refuse(
                batch,
                Refusal::Invalid(format!("decided already, for all: {}", u8::from(value))),
            );
        }
    }

    fn is_at_work(&self) -> bool {
        self.round > 0 && self.decided.is_none()
    }

    fn others(&self) -> impl Iterator<Item = NodeId> + use<'_> {
        self.members.voters.iter().copied().filter(|node| *node != self.id)
    }
}
