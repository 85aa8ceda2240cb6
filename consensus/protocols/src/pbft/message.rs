//! The messages and log records of PBFT.
//!
//! The messages are the paper's (4.2 to 4.4), with details that it leaves to the implementer:
//! `Status`, `Fetch` and `Decided` recover lost messages, `Saved` and `InstallSnapshot` transfer
//! states. A sequence number is an
//! [`Index`]: exactly what is decided at `n` is delivered at `n`.

use std::fmt;
use std::sync::Arc;

use synod_core::{Batch, Index, NodeId, Wire};

use super::dedup::Executed;
use super::keys::{Digest, Keys, Mac, Signature, Subject, digest};
use crate::shown::shown;

/// A period with one primary: of n replicas in the order of their IDs, the one at `view mod n`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct View(pub u64);

impl View {
    /// The view after this one.
    pub(super) fn next(self) -> View {
        View(self.0 + 1)
    }
}

shown!(View = "v{}", 0);

/// A request of one replica's clients: the paper's REQUEST, with the replica as the client.
///
/// Invariant: `digest` matches the content, and every command's origin is `origin` once
/// [`Request::is_valid`] has returned true.
#[derive(Clone, PartialEq, Eq)]
pub struct Request {
    /// The replica whose clients wait for it.
    pub origin: NodeId,
    /// The paper's timestamp: ascending at its origin, never reused.
    pub number: u64,
    /// The only view in which a primary may order it: for requests that its origin makes as the
    /// primary.
    pub only_in: Option<View>,
    /// The commands; empty for a read barrier.
    pub batch: Batch,
    /// The origin's signature.
    pub signature: Signature,
    digest: Digest,
}

impl Request {
    /// Creates a request at its origin.
    #[must_use]
    pub fn new(origin: NodeId, number: u64, batch: Batch, keys: &Keys) -> Request {
        Request::within(None, origin, number, batch, keys)
    }

    /// Creates a request at its origin, optionally for one view alone.
    #[must_use]
    pub fn within(
        only_in: Option<View>,
        origin: NodeId,
        number: u64,
        batch: Batch,
        keys: &Keys,
    ) -> Request {
        let digest = content(only_in, origin, number, &batch);
        let signature = keys.sign(Subject::Request, digest);
        Request { origin, number, only_in, batch, signature, digest }
    }

    /// Creates a request as received: not verified yet.
    #[must_use]
    pub fn received(
        only_in: Option<View>,
        origin: NodeId,
        number: u64,
        batch: Batch,
        signature: Signature,
    ) -> Request {
        let digest = content(only_in, origin, number, &batch);
        Request { origin, number, only_in, batch, signature, digest }
    }

    /// Whether its origin signed it, with commands of its own clients.
    #[must_use]
    pub fn is_valid(&self, keys: &Keys) -> bool {
        self.batch.iter().all(|command| command.id.origin == self.origin)
            && keys.verify(self.origin, Subject::Request, self.digest, &self.signature)
    }

    /// The request's ID.
    #[must_use]
    pub fn name(&self) -> (NodeId, u64) {
        (self.origin, self.number)
    }
}

/// The digest of a request, which its origin signs.
fn content(only_in: Option<View>, origin: NodeId, number: u64, batch: &Batch) -> Digest {
    let origin = origin.0.to_le_bytes();
    let number = number.to_le_bytes();
    let batch = batch.to_bytes();
    match only_in {
        None => digest(&[&origin, &number, &batch]),
        Some(view) => digest(&[&origin, &number, &batch, &view.0.to_le_bytes()]),
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}.{}{:?}", self.origin, self.number, self.batch)?;
        self.only_in.map_or(Ok(()), |view| write!(f, " in {view:?} alone"))
    }
}

/// The requests at one sequence number; empty for the null request that fills a gap (4.4).
///
/// The digest covers signatures, too, so it identifies the exact content.
#[derive(Clone, PartialEq, Eq)]
pub struct Proposal {
    /// In the order in which they are executed.
    pub requests: Vec<Arc<Request>>,
    digest: Digest,
}

impl Proposal {
    /// These requests in this order.
    #[must_use]
    pub fn new(requests: Vec<Arc<Request>>) -> Proposal {
        let mut parts = Vec::new();
        for request in &requests {
            parts.extend_from_slice(&request.digest.0);
            parts.extend_from_slice(&request.signature.0);
        }
        Proposal { digest: digest(&[b"proposal", &parts]), requests }
    }

    /// The null request.
    #[must_use]
    pub fn null() -> Proposal {
        Proposal::new(Vec::new())
    }

    /// Identifies the proposal in messages without its content.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The proposal's rough size in memory, in bytes. It determines where snapshots are taken, so
    /// all replicas must compute it alike. The constants are the overheads of a request and of the
    /// proposal.
    pub(super) fn bytes(&self) -> usize {
        self.requests
            .iter()
            .map(|request| synod_core::batch_bytes(&request.batch) + 160)
            .sum::<usize>()
            + 64
    }
}

shown!(Proposal = "{:?}{:?}", digest, requests);

/// The subject of a checkpoint: everything up to `at` was executed, and the history has this
/// digest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Point {
    /// The last sequence number executed.
    pub at: Index,
    /// The digest over all proposals up to there, which determines the state.
    pub history: Digest,
}

impl Point {
    /// The signed digest.
    #[must_use]
    pub fn digest(self) -> Digest {
        digest(&[&self.at.0.to_le_bytes(), &self.history.0])
    }

    /// The history after one more proposal.
    pub(super) fn after(self, proposal: Digest) -> Point {
        Point { at: self.at.next(), history: digest(&[&self.history.0, &proposal.0]) }
    }
}

/// The proof of a stable checkpoint (4.3): the signatures of a quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Certificate {
    /// The checkpoint.
    pub point: Point,
    /// Signatures of distinct replicas; none are needed for the initial state.
    pub signatures: Vec<(NodeId, Signature)>,
}

/// A replica's claim that a proposal prepared or pre-prepared at a sequence number (the sets P and
/// Q of the view change). The contents of a prepare or commit are passed in this form too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The sequence number.
    pub at: Index,
    /// The view of the vote; in a view change, the latest view for which the claim holds.
    pub view: View,
    /// The proposal.
    pub digest: Digest,
}

/// A replica leaves its view and reports its state (4.4).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewChange {
    /// The next view.
    pub view: View,
    /// The sender.
    pub replica: NodeId,
    /// The last stable checkpoint (the paper's C).
    pub stable: Certificate,
    /// The proposals that prepared above it, one claim for a sequence number, ascending (P).
    pub prepared: Vec<Claim>,
    /// The proposals that pre-prepared above it, ascending (Q).
    pub pre_prepared: Vec<Claim>,
    /// The sender's signature.
    pub signature: Signature,
}

impl ViewChange {
    /// The signed digest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut bytes = bytes::BytesMut::new();
        self.encode_content(&mut bytes);
        digest(&[&bytes])
    }
}

/// The primary of a view begins it (4.4).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewView {
    /// The view.
    pub view: View,
    /// The view changes that justify it (V).
    pub view_changes: Vec<Arc<ViewChange>>,
    /// The proposals to repeat in this view, from the last stable checkpoint on (O).
    pub selection: Vec<Digest>,
    /// The primary's signature.
    pub signature: Signature,
}

impl NewView {
    /// The signed digest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut bytes = self.view.0.to_le_bytes().to_vec();
        for view_change in &self.view_changes {
            bytes.extend_from_slice(&view_change.digest().0);
            bytes.extend_from_slice(&view_change.signature.0);
        }
        bytes.extend_from_slice(&(self.selection.len() as u64).to_le_bytes());
        for selected in &self.selection {
            bytes.extend_from_slice(&selected.0);
        }
        digest(&[&bytes])
    }
}

/// The protocol's part of a snapshot, next to the state machine's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Base {
    /// The snapshot's position, and the digest of the history up to there.
    pub point: Point,
    /// The executed requests.
    pub executed: Executed,
}

impl Base {
    /// The digest that replicas sign for this state, with `sum` as the digest of the state
    /// machine's part.
    pub(super) fn attested(&self, sum: Digest) -> Digest {
        digest(&[&self.point.digest().0, &digest(&[&self.executed.to_bytes()]).0, &sum.0])
    }
}

/// A message between two replicas with its MAC.
#[derive(Clone, PartialEq, Eq)]
pub struct Sealed {
    /// The message.
    pub message: Message,
    /// The MAC, under the secret that sender and receiver share.
    pub mac: Mac,
}

impl Sealed {
    /// Creates a message from the owner of these keys.
    #[must_use]
    pub fn new(message: Message, to: NodeId, keys: &Keys) -> Sealed {
        let mac = keys.mac(to, message.digest());
        Sealed { message, mac }
    }

    /// Whether the MAC shows that `from` sent this message to the owner of `keys`.
    #[must_use]
    pub fn is_from(&self, from: NodeId, keys: &Keys) -> bool {
        keys.checks(from, self.message.digest(), self.mac)
    }
}

/// Shows only the message.
impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(f)
    }
}

impl Message {
    /// The digest that the MAC covers.
    #[must_use]
    pub fn digest(&self) -> Digest {
        digest(&[&self.to_bytes()])
    }
}

/// The messages of PBFT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A request of a replica's clients.
    Request(Arc<Request>),
    /// The primary assigns a sequence number to a proposal.
    PrePrepare {
        /// The view.
        view: View,
        /// The sequence number.
        at: Index,
        /// The proposal.
        proposal: Arc<Proposal>,
    },
    /// A backup accepts the proposal.
    Prepare {
        /// The view.
        view: View,
        /// The sequence number.
        at: Index,
        /// The proposal.
        digest: Digest,
    },
    /// The proposal is prepared at the sender.
    Commit {
        /// The view.
        view: View,
        /// The sequence number.
        at: Index,
        /// The proposal.
        digest: Digest,
    },
    /// A replica has executed everything up to here.
    Checkpoint {
        /// The checkpoint.
        point: Point,
        /// The sender's signature.
        signature: Signature,
    },
    /// A stable checkpoint, with its proof.
    Stable(Arc<Certificate>),
    /// A replica has saved a snapshot.
    Saved {
        /// Its position.
        at: Index,
        /// The digest from `Base::attested`.
        state: Digest,
        /// The sender's signature.
        signature: Signature,
    },
    /// A replica leaves its view.
    ViewChange(Arc<ViewChange>),
    /// A primary begins its view.
    NewView(Arc<NewView>),
    /// A replica's position. Others resend what it lacks.
    Status(Progress),
    /// A lagging replica asks for decisions.
    Fetch {
        /// The first sequence number that it lacks.
        from: Index,
        /// What the reply should contain: digests, proposals, or a snapshot.
        content: Content,
    },
    /// The reply: decisions, each believed once enough replicas report the same.
    Decided {
        /// The first sequence number.
        from: Index,
        /// The digests of the proposals.
        digests: Vec<Digest>,
        /// The proposals, as many as fit.
        proposals: Vec<Arc<Proposal>>,
    },
    /// Asks for a proposal that the sender must propose or accept, and lacks.
    FetchProposal {
        /// The sequence number.
        at: Index,
        /// The digest of the proposal.
        digest: Digest,
    },
    /// The reply to `FetchProposal`.
    Fetched {
        /// The sequence number.
        at: Index,
        /// The proposal.
        proposal: Arc<Proposal>,
    },
    /// Sent with a snapshot.
    InstallSnapshot {
        /// The protocol's part of the state.
        base: Arc<Base>,
        /// The SHA-256 of the state machine's part.
        sum: Digest,
        /// The signatures of f + 1 replicas that saved the same state.
        proof: Vec<(NodeId, Signature)>,
    },
}

/// The requested contents of a reply to `Fetch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Only digests.
    Digests,
    /// Digests and proposals, or a snapshot if they are no longer kept.
    Proposals,
    /// A snapshot in any case.
    Snapshot,
}

/// A replica's position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Progress {
    /// Its view.
    pub view: View,
    /// The last executed sequence number.
    pub executed: Index,
    /// Its last stable checkpoint.
    pub stable: Index,
    /// The position of the replica's newest snapshot, if f + 1 replicas have signed it; otherwise
    /// zero.
    pub proven: Index,
}

/// A log record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The number of this incarnation, which is the first record after each start.
    Life(u64),
    /// The replica has left for this view, and takes no part in earlier ones.
    View(View),
    /// The view in this message has begun.
    NewView(Arc<NewView>),
    /// The replica accepted this proposal.
    PrePrepare {
        /// The view.
        view: View,
        /// The sequence number.
        at: Index,
        /// The proposal.
        proposal: Arc<Proposal>,
    },
    /// A proposal prepared.
    Prepared {
        /// The view.
        view: View,
        /// The sequence number.
        at: Index,
        /// The proposal.
        digest: Digest,
    },
    /// A proposal that this replica has is decided.
    Decided {
        /// The sequence number.
        at: Index,
        /// The proposal.
        digest: Digest,
    },
    /// A decision learned from others.
    Learned {
        /// The sequence number.
        at: Index,
        /// The proposal.
        proposal: Arc<Proposal>,
    },
    /// A checkpoint is stable.
    Stable(Arc<Certificate>),
    /// Later records apply to this snapshot.
    Base(Arc<Base>),
}
