//! What a protocol provides so that a replica with damaged files can be repaired from its peers.
//!
//! The replica runs the repair, which works on [outlines](crate::outline). A protocol only
//! translates its records, and supplies the rules for its *promises*: the terms, votes or ballots
//! that a replica must never forget. The replica treats promises as opaque bytes.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use bytes::Bytes;

use crate::outline::{Base, Epoch, Fact, Layout, Outline};
use crate::{Index, Members, NodeId, Protocol};

/// A protocol's part in a repair: see [`Protocol::REPAIR`].
pub struct Repairable<P: Protocol> {
    /// The rules, which do not depend on the protocol's types.
    pub rules: Rules,
    /// Translates a record into a fact. The second argument is the promises before that record.
    pub fact: fn(&P::Record, &Bytes) -> Fact,
    /// The records that state a fact.
    pub records: fn(Fact) -> Vec<P::Record>,
    /// Returns what a running replica can supply to the damaged peer with this ID.
    pub holdings: fn(&P, NodeId) -> Holdings<P::Record>,
    /// A peer needs a state at this index. After a [loss](Terms::has_loss), a leader extends its
    /// log to there.
    pub extend: fn(&mut P, Index),
    /// Creates the message that accompanies a snapshot for a repair. It does not come from a
    /// leader, so a running protocol ignores it.
    pub install: fn(Base) -> P::Message,
    /// Reads the end of a snapshot from the message that accompanied it; `None` for a message of
    /// another kind.
    pub installed: fn(P::Message) -> Option<Base>,
}

/// A protocol's rules for its promises.
#[derive(Clone, Copy)]
pub struct Rules {
    /// How the entries of the protocol's log relate to one another.
    pub layout: Layout,
    /// Reads the promises of an outline.
    pub terms: fn(&Outline) -> Terms,
    /// Takes a replica's promises and a peer's promises, and returns the replica's new promises.
    /// They change only as an ordinary message from that peer could have changed them.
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
    /// The epoch that the replica is in. Its log has no entry of a later epoch.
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
    /// The peers whose logs, taken together, have all that the replica may have acknowledged. If the
    /// promises admit a loss, the replica may name itself, for the part of its log that is intact.
    pub sources: Vec<NodeId>,
}

/// What a running replica holds in memory.
pub struct Holdings<R> {
    /// The records that would rebuild the replica, from its first entry in memory on.
    pub records: Vec<R>,
    /// The end of the replica's newest snapshot, if a peer can start from that snapshot.
    pub snapshot: Option<Base>,
    /// Whether the replica is the leader, and has every entry that an earlier leader may have
    /// decided.
    pub is_leader: bool,
    /// The number of the asking peer's last incarnation that the replica has seen.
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
    /// Whether `outline` and `Recovered::records` together reach the end of the log. Otherwise any
    /// promise may be lost.
    pub is_complete: bool,
    /// The readable records that are not in `Recovered::records`. They serve only as copies of
    /// entries.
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

/// Whether a state machine has the data from its own files that the next batch needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchData {
    /// The batch can be applied.
    Ready,
    /// Some data cannot be read. The machine is repairing it.
    Damaged,
    /// The repair has found no copy so far. Peers may have applied the batch, and dropped the data.
    Lost,
}

/// Whether a read has failed because a file has changed, is too short, or is missing.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::NotFound | ErrorKind::UnexpectedEof)
}
