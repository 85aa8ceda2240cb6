//! Causal broadcast for a replicated store: every replica accepts writes, even when isolated by a
//! partition.
//!
//! # The problem
//!
//! Replicas that accept writes without asking one another cannot agree on one order. They can still
//! ensure that no effect is seen before its cause: if Bob has read Alice's question and writes an
//! answer, no replica may show the answer without the question. A broadcast batch of writes is
//! called a *cast*.
//!
//! The broadcast is that of Birman, Schiper and Stephenson ("Lightweight causal and atomic group
//! multicast", 1991, section 5.1): each cast carries a vector timestamp, and waits at its receiver
//! until everything that it could depend on is there. Only Lamport's "happened before" (1978) is
//! preserved: concurrent casts are delivered in order of arrival, which differs between replicas.
//!
//! That alone is causal memory (Ahamad et al. 1995), and not enough for a store: two replicas that
//! saw two concurrent puts in different orders would differ until the next put. So every cast also
//! carries a hybrid logical clock (`clock`), by which the state machine lets the last writer win
//! (COPS calls this causal+; Lloyd et al. 2011). In the terms of Bouajjani et al. (POPL'17) the
//! store gives causal convergence, CCv, and with it CC.
//!
//! # The messages
//!
//! | message | meaning |
//! |---|---|
//! | `Cast` | New casts of the sender, or older ones of any origin that the receiver lacks. |
//! | `Have` | What is on the sender's disk: an acknowledgement, and a request for the rest. |
//! | `State` | A snapshot, for a receiver that lacks casts which are no longer kept. |
//!
//! A cast *waits* until its dependencies have arrived, is then *accepted* into the log, and is
//! *delivered* to the state machine once it is durable. A position, [`Index`], is the number of
//! casts that a replica has delivered: the sum of its vector clock. So the same position may mean
//! different states at two replicas.
//!
//! # The invariants
//!
//! 1. *Every log is in causal order*: a cast comes after all that its origin had accepted before
//!    it.
//! 2. *Clocks respect that order*: a cast's clock exceeds the clocks of all its dependencies, so a
//!    write never loses against a value that its client had read.
//! 3. *Nothing is shown before it is durable.* A cast is delivered, sent and acknowledged once it
//!    is on this replica's disk. So after a restart, clock and numbers continue after all that
//!    anyone has seen.
//! 4. *Every cast reaches every member*, from any replica that has it. A cast that only one replica
//!    has is lost with its disk: that is the price of acknowledging without the others.
//! 5. *A peer's snapshot loses no write*: what it lacks is delivered again, or merged into it.
//!
//! # Where this departs from the papers
//!
//! - Birman et al. assume reliable channels, and agree on the members. Here gossip repairs lost
//!   messages, and the members are a set that converges without agreement.
//! - There is one group, and every cast goes to all its members.
//! - COPS sends only the nearest dependencies. Here a cast carries a whole vector, with one entry
//!   for each member.
//!
//! # Reading order
//!
//! The first three rows are the protocol. A line `mutant!(...)` plants a bug for tests: skip it, or
//! read it as the mistake that the code around it avoids.
//!
//! | file | contents |
//! |---|---|
//! | `message`, `clock` | casts, and their two timestamps |
//! | `broadcast`, `log` | casting, waiting for dependencies, delivering |
//! | `entropy` | resending lost casts |
//! | `stability` | when casts and their clocks may be forgotten |
//! | `compaction` | snapshots: catching up with one, merging two |
//! | `membership`, `recovery` | changes of the members; restarts |
//! | `options`, `wire`, `mutants` | settings, encoding, and support for tests |

mod broadcast;
mod clock;
mod compaction;
mod entropy;
mod log;
mod membership;
mod message;
mod mutants;
mod options;
mod recovery;
mod stability;
mod wire;

use std::collections::BTreeMap;

use synod_core::{
    Batch, Index, Lsn, NodeId, Output, Peer as PeerStatus, Protocol, ReadId, Refusal, Role,
    SnapshotRef, Status, Time,
};

use crate::opening::{opens, steps};
pub use crate::options::OptionsError;
use broadcast::PendingCasts;
use clock::Clock;
use compaction::{Compaction, Redelivery};
use entropy::{Holdings, Peer};
use log::{Log, Prefix};
pub use membership::Membership;
pub use message::{Body, Cast, Message, Record, Then};
pub use mutants::Mutant;
pub use options::Options;

/// A causal replica.
///
/// Invariants: `delivered` summarises a prefix of the log, and every cast in it is durable; every
/// new cast has a higher clock than everything accepted before it.
#[derive(Debug)]
pub struct Causal {
    id: NodeId,
    options: Options,
    now: Time,
    clock: Clock,
    log: Log,
    /// What was delivered to the state machine.
    delivered: Prefix,
    /// The last log record that is on disk.
    durable: Lsn,
    /// Batches of this replica's clients that wait to be joined into its next cast.
    proposed: Vec<Batch>,
    waiting: PendingCasts,
    peers: BTreeMap<NodeId, Peer>,
    gossip_due: Time,
    /// Rounds of gossip without news.
    quiet_rounds: u32,
    /// What had been delivered at the last round of gossip. Any difference is news.
    gossiped: Prefix,
    compaction: Compaction,
    /// This replica's casts up to this position are not sent as new any more. Peers that lack them
    /// get them by anti-entropy.
    sent: Index,
    /// An adopted snapshot that the state machine restores once the record of this number is
    /// durable. Until then nothing is delivered or reported, because a crash would undo it.
    adopting: Option<(SnapshotRef, Lsn)>,
    /// The casts that the last adopted snapshot lacked.
    redelivery: Option<Redelivery>,
}

impl Protocol for Causal {
    opens!(Message);
    steps!(Message);

    const HAS_ONE_ORDER: bool = false;

    fn deadline(&self) -> Option<Time> {
        // A replica that has not joined only replies.
        (!self.peers.is_empty()).then_some(self.gossip_due)
    }

    fn status(&self) -> Status {
        let peers = self.peers.iter().map(|(id, peer)| PeerStatus {
            id: *id,
            matched: Index(peer.has.known.total()),
            silent: peer.heard.map(|heard| self.now.since(heard)),
            snapshotting: peer.snapshot.is_some(),
        });
        Status {
            role: Role::Equal,
            leader: None,
            term: 0,
            decided: self.delivered.at(),
            last: self.log.last(),
            members: self.delivered.members.members(),
            peers: peers.collect(),
        }
    }
}

impl Causal {
    /// The number of casts of each origin that this replica has delivered.
    #[must_use]
    pub fn vector(&self) -> &synod_core::Vector {
        &self.delivered.vector
    }

    /// Whether this replica is a member, or why not.
    fn check_membership(&self) -> Result<(), Refusal> {
        if self.delivered.members.contains(self.id) {
            Ok(())
        } else if self.delivered.members.removed.contains_key(&self.id) {
            Err(Refusal::Stopped)
        } else {
            Err(Refusal::Invalid("this replica has not been added to the cluster yet".to_owned()))
        }
    }

    fn on_durable(&mut self, lsn: Lsn, _: &mut Output<Self>) {
        self.durable = self.durable.max(lsn);
    }

    /// Refuses the read: a linearizable or sequential read needs one order of all writes.
    fn read(&mut self, read: ReadId, out: &mut Output<Self>) {
        let reason = "causal broadcast has no total order of writes, so a read cannot be up to date with all of them: use a causal or an eventual read";
        out.refuse_read(read, Refusal::Unsupported(reason));
    }

    fn transfer(&mut self, _: NodeId, out: &mut Output<Self>) {
        out.decline(Refusal::Unsupported("causal broadcast has no leader: all members are equal"));
    }

    /// Sends what follows from all inputs since the last flush.
    fn flush_inputs(&mut self, out: &mut Output<Self>) {
        self.cast_proposed(out);
        self.deliver(out);
        self.update_peers();
        self.forget_what_all_have();
        self.send_new_casts(out);
        self.answer_peers(out);
    }

    /// Without a leader there is nobody to replace.
    fn on_hint(&mut self, _: synod_core::Hint, _: &mut Output<Self>) {}

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        // No correct peer sends these. Zero is not a valid ID.
        if from == self.id || from == NodeId(0) {
            return;
        }
        match message {
            Message::Cast { casts, then } => self.on_cast(from, casts, then, out),
            Message::Have { vector, clock, forgot, saved } => {
                self.on_have(from, Holdings { known: vector, forgot, saved }, clock)
            }
            // A valid State arrives with its snapshot, in `on_installed`.
            Message::State { .. } => {}
        }
    }
}
