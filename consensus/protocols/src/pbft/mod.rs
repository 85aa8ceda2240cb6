//! PBFT, after Castro and Liskov, "Practical Byzantine Fault Tolerance" (OSDI 1999), and their
//! journal version of 2002 for what the first leaves to a technical report.
//!
//! # The problem
//!
//! Replicas must execute the same requests in the same order, although f of them are *Byzantine*:
//! they may lie, collude, and say different things to different peers. That takes n = 3f + 1
//! replicas. A replica can wait for only 2f + 1 answers, since f may never come, and any two such
//! *quorums* must share a correct replica. Two numbers recur in every file:
//!
//! - *2f + 1* (`strong`): what a quorum has promised, no other quorum can contradict.
//! - *f + 1* (`weak`): what this many replicas report is true, because one of them is correct.
//!
//! # The messages
//!
//! In each *view* one replica is the *primary*, which assigns sequence numbers to requests. It may
//! be one of the liars, so the *backups* compare what it sent them:
//!
//! | message | from, to | meaning |
//! |---|---|---|
//! | `Request` | origin, primary | Please order these commands. |
//! | `PrePrepare` | primary, all | This proposal gets this number. |
//! | `Prepare` | backup, all | I accept no other proposal for this number in this view. |
//! | `Commit` | all, all | It is *prepared* here: I know that a quorum has accepted it. |
//! | `Checkpoint` | all, all | I have executed up to here; a quorum of these frees memory. |
//! | `ViewChange` | all, all | I have left the view, and this is what prepared here. |
//! | `NewView` | next primary, all | These view changes determine what my view must repeat. |
//!
//! A proposal with a quorum of commits is decided, and is executed after all earlier ones. The
//! other [`Message`]s make up for lost ones, and help lagging replicas.
//!
//! # The invariants
//!
//! 1. *In one view, at most one proposal prepares at a sequence number.* Two quorums share a
//!    correct replica, which accepts only one. This is what the prepare phase is for.
//! 2. *A decided proposal keeps its number in all later views.* A quorum has committed it, so every
//!    quorum of view changes includes a correct replica that reports it as prepared. This is what
//!    the commit phase is for.
//! 3. *A view change stays true.* Its sender takes no more part in earlier views.
//! 4. *No single replica is believed.* A request needs its origin's signature; a reported decision
//!    or a snapshot needs f + 1 replicas; every backup recomputes the primary's `NewView`.
//! 5. *A request is executed once*, however often it is ordered.
//!
//! None of these depends on time. Timers only decide when to replace a primary.
//!
//! # Where this departs from the paper
//!
//! - *Clients.* A replica takes the client's role: it signs its clients' requests, sends them to
//!   the primary, and after a timeout to all. Its clients trust it. (`synod proxy` asks all
//!   replicas, for clients that trust none.)
//! - *The disk.* The paper's replicas lose their state in a crash. Here every promise (pre-prepare,
//!   prepare, commit, view change, checkpoint) is sent after its record is durable, so all may be
//!   killed at once, and a restart is no fault.
//! - *Batches.* A pre-prepare contains all pending requests, not one, and several are in flight at
//!   once.
//! - *MACs.* Every message has one, for its one receiver; the paper's authenticators, one MAC for
//!   each receiver, are not needed, because forwarded messages are signed.
//! - *Decisions are facts.* A lagging replica believes f + 1 others that report the same decision:
//!   one of them is correct. A quorum of commits convinces in every view and phase.
//! - *The view timeout* stops doubling at four times its setting. The paper's proof of liveness
//!   needs it to grow without a limit, so on a slower network the setting must be raised.
//! - *A primary that wants to be replaced* is replaced at once, which harms no other replica.
//! - *Reads* are ordered like requests, as read barriers without commands; the paper's read-only
//!   optimisation is left out.
//! - *Members* do not change: all would need a new replica's key, which the paper does not cover.
//!
//! Left out: proactive recovery (2002), tentative execution, digest replies (a client here has one
//! reply).
//!
//! # Reading order
//!
//! The first four rows are the protocol. Section numbers refer to the paper of 1999, here and in
//! the files. A line `mutant!(...)` plants a bug for tests: skip it, or read it as the mistake that
//! the code around it avoids.
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `quorum`, `message` | the size of quorums; messages and records | 3, 4.1 to 4.4 |
//! | `slot`, `ordering`, `execution` | pre-prepare, prepare, commit, execute | 4.2 |
//! | `checkpoint` | watermarks and garbage collection | 4.3 |
//! | `view_change`, `selection` | how a primary is replaced | 4.4 (2002: 4.5) |
//! | `liveness` | when a primary is replaced | 4.5.2 |
//! | `client`, `pool`, `dedup` | requests: created, kept until executed, executed once | 4.1 |
//! | `catch_up`, `snapshot` | retransmission, and transfer of decisions and states | 4.3 |
//! | `recovery` | restart from records and a snapshot | |
//! | `keys` | signatures and MACs | |
//! | `options`, `wire`, `inspect`, `mutants` | settings, encoding, and support for tests | |

mod catch_up;
mod checkpoint;
mod client;
mod dedup;
mod execution;
mod inspect;
mod keys;
mod liveness;
mod message;
mod mutants;
mod options;
mod ordering;
mod pool;
mod quorum;
mod recovery;
mod selection;
mod slot;
mod snapshot;
mod view_change;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{
    Awaiting, Batch, Index, Input, Lsn, Members, NodeId, Output, Protocol, Refusal, Role,
    SnapshotPlaces, Status, Time, mutant,
};

use crate::opening::{Life, opens};
pub use crate::options::OptionsError;
use catch_up::CatchUp;
use client::LocalRequests;
pub use dedup::Executed;
pub use keys::{Digest, KeyError, Keys, Mac, Signature, Subject, digest};
pub use message::{
    Base, Certificate, Claim, Content, Message, NewView, Point, Progress, Proposal, Record,
    Request, Sealed, View, ViewChange,
};
pub use mutants::Mutant;
pub use options::Options;
use pool::Pool;
use quorum::Quorums;
use slot::Slot;
use snapshot::Snapshots;

/// A PBFT replica.
///
/// Invariants:
/// - `head` never decreases; `decided` holds all known decisions above the newest saved snapshot;
/// - the state machine is at `state`; execution continues only while `state >= head`, and delivers
///   requests above `state`;
/// - slots lie in `stable < n <= stable + window`;
/// - everything that `send` promises is in an earlier record.
pub struct Pbft {
    id: NodeId,
    options: Options,
    keys: Keys,
    members: Members,
    /// The replicas, in the order in which they become primary.
    voters: Vec<NodeId>,
    quorums: Quorums,
    /// The latest time seen.
    now: Time,
    /// The number of this incarnation, and its record.
    life: Life,
    /// The last log record that is on disk.
    durable: Lsn,

    view: View,
    phase: Phase,
    /// The message that began the view; `None` in view 0, and during a view change.
    new_view: Option<Arc<NewView>>,
    /// The proposals that this view's primary must repeat, because earlier views may have decided
    /// them.
    selection: BTreeMap<Index, Digest>,
    /// The latest view change of each replica.
    view_changes: BTreeMap<NodeId, Arc<ViewChange>>,

    /// The proposals and votes for each sequence number between the watermarks.
    slots: BTreeMap<Index, Slot>,
    /// The next sequence number to assign, if this replica is the primary.
    next: Index,
    /// This replica's commits that are not durable yet.
    own_commits: Awaiting<Claim>,
    /// The last stable checkpoint: the low watermark.
    stable: Arc<Certificate>,
    /// For each checkpoint that is not stable yet, the history that each replica has signed.
    checkpoints: BTreeMap<Index, BTreeMap<NodeId, (Digest, Signature)>>,

    /// The kept decisions, executed or not.
    decided: BTreeMap<Index, Arc<Proposal>>,
    decided_bytes: usize,
    /// The executed state: position, history and requests.
    head: Base,
    /// The state machine's position.
    state: Index,
    snapshots: Snapshots,

    pool: Pool,
    own: LocalRequests,
    catch_up: CatchUp,

    /// When this replica leaves the view unless there is progress, not counting `slack`; `None`
    /// while the timer is stopped.
    view_due: Option<Time>,
    /// The current view timeout, which grows while view changes fail.
    patience: Duration,
    /// The time that slow disks add to the view timeout.
    slack: Duration,
    heartbeat_due: Time,
}

/// Whether the view has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The view has begun, and this replica takes part.
    Active,
    /// This replica has left the view before, and waits for the NewView.
    Changing,
}

impl Protocol for Pbft {
    opens!(Sealed);

    const SNAPSHOTS: SnapshotPlaces = SnapshotPlaces::AsDelivered;
    const PEERS_ARE_HONEST: bool = false;

    fn step(&mut self, now: Time, input: Input<Sealed>, out: &mut Output<Self>) {
        self.now = self.now.max(now);
        if !self.is_member() {
            refuse(input, out);
            return;
        }
        match input {
            Input::Message { from, message } => self.on_message(from, message, out),
            Input::Installed { from, message, snapshot } => {
                self.on_installed(from, message, snapshot, out);
            }
            Input::Propose(batch) => self.propose(batch, out),
            Input::Read(read) => self.own.read(read),
            Input::Reconfigure(_) => out.decline(Refusal::Unsupported(
                "pbft does not support membership changes: every replica must hold every other replica's key from the start",
            )),
            Input::Transfer(to) => self.transfer(to, out),
            Input::Durable(lsn) => self.on_durable(lsn, out),
            Input::Freezing(at) => self.snapshots.freezing(at),
            Input::Snapshot(snapshot) => self.snapshot_saved(&snapshot, out),
            Input::TransferFailed(_) => {}
            Input::Hint(hint) => self.on_hint(hint, out),
Input::Timeout => self.on_timeout(out),
        }
    }

    fn propose_as_leader(&mut self, now: Time, batch: Batch, out: &mut Output<Self>) {
        self.now = self.now.max(now);
        mutant!(self, RevocationOutlivesView => return self.propose(batch, out));
        self.propose_as_primary(batch, out);
    }

    fn flush(&mut self, now: Time, out: &mut Output<Self>) {
        self.now = self.now.max(now);
        if !self.is_member() {
            return;
        }
        self.make_requests(out);
        self.execute_decided(out);
        self.propose_pooled(out);
        // A cluster of one decides at once.
        self.execute_decided(out);
        self.trim_memory();
        self.watch_the_primary();
    }

    fn deadline(&self) -> Option<Time> {
        let due = self
            .view_due
            .map_or(self.heartbeat_due, |due| (due + self.slack).min(self.heartbeat_due));
        self.is_member().then_some(due)
    }

    fn checkpoint(&self, records: &mut Vec<Record>) {
        self.write_checkpoint(records);
    }

    fn retain(&mut self, retention: Option<synod_core::Retention>) {
        self.snapshots.retention = retention;
    }

    fn status(&self) -> Status {
        let is_primary = self.is_primary();
        let last = self.slots.keys().next_back().copied().unwrap_or_default();
        Status {
            role: if is_primary { Role::Primary } else { Role::Backup },
            leader: self.followed_primary(),
            term: self.view.0,
            decided: self.head.point.at,
            last: last.max(self.head.point.at),
            members: self.members.clone(),
            peers: self.catch_up.peers(self.now),
        }
    }
}

impl Pbft {
    /// Whether a message has the valid MAC of another member. Without this check one liar could
    /// vote in the names of a whole quorum.
    fn is_from_peer(&self, from: NodeId, sealed: &Sealed) -> bool {
        // The configuration does not change: only members may send messages.
        from != self.id && self.voters.contains(&from) && sealed.is_from(from, &self.keys)
    }

    fn on_message(&mut self, from: NodeId, sealed: Sealed, out: &mut Output<Self>) {
        if !self.is_from_peer(from, &sealed) {
            return;
        }
        match sealed.message {
            Message::Request(request) => self.on_request(from, request, out),
            Message::PrePrepare { view, at, proposal } => {
                self.on_pre_prepare(from, view, at, proposal, out)
            }
            Message::Prepare { view, at, digest } => {
                self.on_prepare(from, Claim { at, view, digest }, out)
            }
            Message::Commit { view, at, digest } => {
                self.on_commit(from, Claim { at, view, digest }, out)
            }
            Message::Checkpoint { point, signature } => {
                self.on_checkpoint(from, point, signature, out)
            }
            Message::Stable(certificate) => self.on_stable(certificate, out),
            Message::Saved { at, state, signature } => self.on_saved(from, at, state, signature),
            Message::ViewChange(view_change) => self.on_view_change(from, view_change, out),
            Message::NewView(new_view) => self.on_new_view(new_view, out),
            Message::Status(progress) => self.on_status(from, progress, out),
            Message::Fetch { from: first, content } => self.on_fetch(from, first, content, out),
            Message::Decided { from: first, digests, proposals } => {
                self.on_decided(from, first, digests, proposals, out);
            }
            Message::FetchProposal { at, digest } => self.on_fetch_proposal(from, at, digest, out),
            Message::Fetched { at, proposal } => self.on_fetched(at, proposal, out),
            // A valid InstallSnapshot arrives with its snapshot, in `on_installed`.
            Message::InstallSnapshot { .. } => {}
        }
    }

    fn on_durable(&mut self, lsn: Lsn, out: &mut Output<Self>) {
        self.durable = self.durable.max(lsn);
        self.count_own_commits(out);
    }

    /// Whether this replica is a member. One that is not in the configuration takes no part.
    fn is_member(&self) -> bool {
        self.voters.contains(&self.id)
    }

    /// The primary, if its view has begun.
    fn known_primary(&self) -> Option<NodeId> {
        if self.phase != Phase::Active || !self.is_member() {
            return None;
        }
        Some(self.primary_of(self.view))
    }

    /// The primary that the cluster follows. If this replica has left a view in which a quorum of
    /// the others remains, that view's primary still orders this replica's requests.
    fn followed_primary(&self) -> Option<NodeId> {
        if let Some(primary) = self.known_primary() {
            return Some(primary);
        }
        let their_view = self.catch_up.view_of(self.quorums.strong())?;
        if their_view >= self.view {
            return None;
        }
        let primary = self.primary_of(their_view);
        (primary != self.id).then_some(primary)
    }

    /// The primary of a view. The role rotates, so at most f views in a row have a faulty one.
    fn primary_of(&self, view: View) -> NodeId {
        self.voters[(view.0 % self.voters.len() as u64) as usize]
    }

    /// Whether this replica is the primary of a view that has begun.
    fn is_primary(&self) -> bool {
        self.known_primary() == Some(self.id)
    }

    /// Sends a message once every record so far is durable.
    fn send(&self, to: NodeId, message: Message, out: &mut Output<Self>) {
        out.send(to, Sealed::new(message, to, &self.keys));
    }

    /// Sends a message at once. The caller must explain in a comment why it promises nothing.
    fn send_early(&self, to: NodeId, message: Message, out: &mut Output<Self>) {
        out.send_early(to, Sealed::new(message, to, &self.keys));
    }

    /// Sends a message to all others, once every record so far is durable.
    fn multicast(&self, message: &Message, out: &mut Output<Self>) {
        let digest = message.digest();
        for peer in self.voters.iter().filter(|peer| **peer != self.id) {
            out.send(*peer, Sealed { message: message.clone(), mac: self.keys.mac(*peer, digest) });
        }
    }

    /// Sends a message to all others at once. The caller must explain in a comment why it promises
    /// nothing.
    fn multicast_early(&self, message: &Message, out: &mut Output<Self>) {
        let digest = message.digest();
        for peer in self.voters.iter().filter(|peer| **peer != self.id) {
            out.send_early(
                *peer,
                Sealed { message: message.clone(), mac: self.keys.mac(*peer, digest) },
            );
        }
    }
}

/// Refuses inputs of a replica that is not a member.
fn refuse(input: Input<Sealed>, out: &mut Output<Pbft>) {
    match input {
        Input::Propose(batch) => out.refuse(batch, Refusal::NoLeader),
        Input::Read(read) => out.refuse_read(read, Refusal::NoLeader),
        Input::Reconfigure(_) | Input::Transfer(_) => out.decline(Refusal::NoLeader),
        _ => {}
    }
}
