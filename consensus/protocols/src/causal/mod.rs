//! Causal broadcast for a replicated store: every replica accepts writes, even when isolated by a
//! partition.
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
//! | part | file |
//! |---|---|
//! | casting, waiting for dependencies, delivering | `broadcast` |
//! | resending lost casts (Have) | `entropy` |
//! | bounds on future clocks, which limit memory | `stability` |
//! | snapshots: catching up with one, merging two | `compaction` |
//! | the members | `membership` |
//! | the kept casts; restart | `log`, `recovery` |
//!
//! **Positions.** [`Index`] is the number of casts that a replica has delivered: the sum of its
//! vector clock. Equal vectors have equal positions in any order of delivery.
//!
//! **Durability.** A cast, own or received, is delivered, sent and acknowledged once it is on this
//! replica's disk. So a restarted replica has everything that it ever showed to a client or a peer,
//! and its clock and numbers continue after all that it ever used. A cast that only one replica has
//! is lost with its disk: that is the price of acknowledging without the others.
//!
//! What is left out: groups of several members of which each message goes to some (section 5.2
//! ff.), and sending only the nearest dependencies (COPS): a vector has as many entries as there
//! are members.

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
use std::sync::Arc;

use synod_core::{
    Batch, Index, Lsn, NodeId, Output, Peer as PeerStatus, Protocol, ReadId, Refusal, Role,
    SnapshotRef, Status, Time,
};

use crate::opening::{opens, steps};
pub use crate::options::OptionsError;
use broadcast::PendingCasts;
use clock::Clock;
use compaction::Compaction;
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
    durable: Lsn,
    /// Own batches that wait until a cast is durable, to be broadcast together.
    proposed: Vec<Batch>,
    waiting: PendingCasts,
    peers: BTreeMap<NodeId, Peer>,
    gossip_due: Time,
    /// Rounds of gossip without news.
    quiet_rounds: u32,
    /// The contents of the last gossip.
    told: Prefix,
    compaction: Compaction,
    /// Own casts up to this position were sent eagerly.
    sent: Index,
    /// An adopted snapshot that the state machine restores once the record of this number is
    /// durable. Until then nothing is delivered or reported, because a crash would undo it.
    adopting: Option<(SnapshotRef, Lsn)>,
    /// After an adopted snapshot, what it lacks is delivered again: up to this position the floor
    /// stays below this clock.
    again: Option<(Index, u64)>,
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
    /// What this replica has delivered.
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

    /// A linearizable or sequential read would have to see all earlier writes on every replica.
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
        self.follow_members();
        self.forget_what_all_have();
        self.send_new_casts(out);
        self.answer_peers(out);
    }

    /// Without a leader there is nobody to replace.
    fn on_hint(&mut self, _: synod_core::Hint, _: &mut Output<Self>) {}

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        if from == self.id || from == NodeId(0) {
            return;
        }
        match message {
            Message::Cast { casts, then } => self.on_cast(from, casts, then, out),
            Message::Have { vector, clock, forgot, saved } => {
                self.on_have(from, Holdings { known: vector, forgot, saved }, clock)
            }
            // Only valid with a snapshot.
            Message::State { .. } => {}
        }
    }
}

/// Joins batches into one.
fn joined(batches: &mut Vec<Batch>) -> Option<Batch> {
    match batches.len() {
        0 | 1 => batches.pop(),
        _ => {
            Some(Arc::from(batches.drain(..).flat_map(|batch| batch.to_vec()).collect::<Vec<_>>()))
        }
    }
}
