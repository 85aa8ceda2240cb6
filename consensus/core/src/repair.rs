//! What a protocol provides so that a replica with damaged files can be repaired from its peers.
//!
//! The repair itself is the replica's, and works on [outlines](crate::outline). A protocol
//! translates its records, and has the rules for its promises.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use bytes::Bytes;

use crate::outline::{Base, Epoch, Fact, Layout, Outline};
use crate::{Index, Members, NodeId, Protocol};

/// A protocol's part in a repair: see [`Protocol::REPAIR`].
pub struct Repairable<P: Protocol> {
    /// The rules, which do not depend on the protocol's types.
    pub rules: Rules,
    /// The meaning of a record that follows these promises.
    pub fact: fn(&P::Record, &Bytes) -> Fact,
    /// The records that state a fact.
    pub records: fn(Fact) -> Vec<P::Record>,
    /// What a running replica holds, for this peer.
    pub holdings: fn(&P, NodeId) -> Holdings<P::Record>,
    /// A peer needs a state at this index. After a [loss](Terms::has_loss), a leader extends its
    /// log to there.
    pub extend: fn(&mut P, Index),
    /// The message that goes with a snapshot for a repair. It is of no leader, so a running
    /// protocol ignores it.
    pub install: fn(Base) -> P::Message,
    /// The end of the snapshot that came with a message.
    pub installed: fn(P::Message) -> Option<Base>,
}

/// A protocol's rules for its promises.
#[derive(Clone, Copy)]
pub struct Rules {
    /// How its entries relate to one another.
    pub layout: Layout,
    /// Reads the promises of an outline.
    pub terms: fn(&Outline) -> Terms,
    /// A replica's promises once it has seen a peer's: what any message of that peer could have
    /// caused.
    pub learn: fn(&Bytes, &Bytes) -> Bytes,
    /// Infers safe promises for a replica that has lost some, from the promises that it remembers
    /// and those of all other voters. The error says what the inference waits for.
    pub infer: fn(NodeId, &Bytes, &PeerPromises) -> Result<Inference, &'static str>,
}

/// The promises of peers that have lost none.
pub type PeerPromises = [(NodeId, Bytes)];

/// What a replica's promises mean for a repair.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// The epoch that it is in; its log has no entry of a later one.
    pub current: Epoch,
    /// A leader of this epoch or a later one has every entry that this replica has helped to
    /// decide.
    pub leader_min: Epoch,
    /// Whether a failover may have lost decided entries.
    pub has_loss: bool,
    /// The configuration, if it comes with the epoch and not from the log.
    pub members: Option<Arc<Members>>,
}

/// What replaces lost promises.
#[derive(Clone, Debug)]
pub struct Inference {
    /// Promises that contradict none that the replica may have made.
    pub promises: Bytes,
    /// The peers whose logs, taken together, have all that it may have acknowledged.
    pub sources: Vec<NodeId>,
}

/// What a running replica holds in memory.
pub struct Holdings<R> {
    /// The records that would rebuild it, from its first entry in memory on.
    pub records: Vec<R>,
    /// The end of its newest snapshot, if a peer can start from that.
    pub snapshot: Option<Base>,
    /// Whether it leads, and has every entry that an earlier leader may have decided.
    pub is_leader: bool,
    /// The last incarnation of the asking peer that it has seen.
    pub peer_life: u64,
}

/// The condition of a replica's files at its start.
#[derive(Clone, Debug, Default)]
pub enum Condition<R> {
    /// No damage was found, and any that is found later stops the replica.
    #[default]
    Unrepairable,
    /// No damage was found. A snapshot that cannot be restored is replaced by a peer's.
    Intact,
    /// The replica must be repaired before it takes part.
    Damaged(Salvage<R>),
}

/// What is left of damaged files. [`Recovered::records`](crate::Recovered::records) continue
/// `outline` without a gap.
#[derive(Clone, Debug)]
pub struct Salvage<R> {
    /// The damage, for the operator.
    pub cause: String,
    /// The stored outline, or an empty one.
    pub outline: Outline,
    /// Whether the outline and those records reach the end of the log. Otherwise any promise may be
    /// lost.
    pub is_complete: bool,
    /// The other records that can be read.
    pub others: Vec<R>,
}

impl<R> Salvage<R> {
    /// Describes an intact log above a damaged snapshot.
    #[must_use]
    pub fn of_state(cause: String) -> Salvage<R> {
        Salvage { cause, outline: Outline::default(), is_complete: true, others: Vec::new() }
    }
}

/// How much a state machine with damaged files needs the log and the snapshot that a new snapshot
/// would replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogNeed {
    /// Nothing is missing.
    None,
    /// Data is missing, and a search has not found it in those files. Routine snapshots are
    /// postponed.
    Precaution,
    /// Those files may hold the last copy of missing data. No snapshot replaces them.
    LastCopy,
}

/// Whether a read has failed because a file has changed, is too short, or is missing.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::NotFound | ErrorKind::UnexpectedEof)
}
