//! The simulated host of a node: collects the effects of a flush, which are executed after it.

use std::collections::BTreeSet;

use synod_core::{AnyRecord, CommandId, Index, Lsn, Members, NodeId, Refusal, SnapshotRef};
use synod_node::workers::{LogJob, SnapshotJob};
use synod_node::{
    Callers, Envelope, Failure, Host, KnownPeers, MemberReply, Report, RunWrite, WitnessRequest,
};
use synod_replica::{Io, Packet, Piece};

use crate::machine::{Auditable, Audited, FrozenAudited, digest};

/// Identifies who waits for an answer: a client's index and the number of its operation. It is
/// `None` for requests of an operator or a trial.
pub(crate) type Ticket = Option<(usize, u64)>;

/// The outcome of a request.
pub(crate) enum Answer<R> {
    /// The outcome of a write, with the command's ID if the simulator tracks it.
    Written(Ticket, Option<CommandId>, Result<R, Failure>),
    /// The outcome of a read barrier. After `Ok` the read may be served from the local state.
    Released(Ticket, Result<(), Failure>),
    /// The outcome of another request, such as a lease renewal or a membership change.
    Responded(Ticket, Result<MemberReply, Failure>),
}

/// A [`Report`] that owns its content.
pub(crate) enum OwnedReport {
    /// The member has proposed a command. The number is the digest of its payload.
    Proposed(CommandId, u64),
    Refused(CommandId, Refusal),
    Declined(Refusal),
    /// The member has proposed this command to revoke the expired lease with this ID.
    Expiring(CommandId, i64),
    Configured(Index, Members),
    /// The newest configuration, which a joining member would be told.
    Latest(Members),
    Published,
    Suspicion,
    LossAccepted,
}

/// The effects of one flush, which is the call in which a node hands its pending output to its
/// host. Each destination has its own buffer.
pub(crate) struct Effects<M: Auditable> {
    pub(crate) log: Vec<LogJob<AnyRecord>>,
    pub(crate) snapshots: Vec<SnapshotJob<FrozenAudited<M::Frozen>>>,
    pub(crate) envelopes: Vec<(NodeId, Envelope)>,
    pub(crate) witness_requests: Vec<WitnessRequest>,
    pub(crate) answers: Vec<Answer<M::Reply>>,
    pub(crate) reports: Vec<OwnedReport>,
    /// The peers and the barred ones among them, if they have changed.
    pub(crate) peers: Option<(KnownPeers, BTreeSet<NodeId>)>,
    /// Text for the trace.
    pub(crate) notes: Vec<String>,
    /// Writes to the files in which the member records its own runs and those of its peers.
    pub(crate) run_writes: Vec<RunWrite>,
    /// The applied position, and the record that it depends on.
    pub(crate) applied: Option<(Index, Lsn)>,
}

impl<M: Auditable> Effects<M> {
    /// Returns whether the flush has produced a message or an answer.
    pub(super) fn is_audible(&self) -> bool {
        self.envelopes.len() + self.answers.len() > 0
    }
}

impl<M: Auditable> Default for Effects<M> {
    fn default() -> Self {
        Effects {
            log: Vec::new(),
            snapshots: Vec::new(),
            envelopes: Vec::new(),
            witness_requests: Vec::new(),
            answers: Vec::new(),
            reports: Vec::new(),
            peers: None,
            notes: Vec::new(),
            run_writes: Vec::new(),
            applied: None,
        }
    }
}

impl<M: Auditable> Host<Audited<M>> for Effects<M> {
    fn post(&mut self, to: NodeId, envelope: Envelope) {
        self.envelopes.push((to, envelope));
    }

    fn set_peers(&mut self, peers: &KnownPeers, barred: &BTreeSet<NodeId>) {
        self.peers = Some((peers.clone(), barred.clone()));
    }

    fn ask_witness(&mut self, request: WitnessRequest) {
        self.witness_requests.push(request);
    }

    fn record(&mut self, write: RunWrite) {
        self.run_writes.push(write);
    }

    fn report(&mut self, report: Report<'_>) {
        self.reports.push(match report {
            Report::Proposed(command) => {
                OwnedReport::Proposed(command.id, digest(&command.payload))
            }
            Report::Refused(id, reason) => OwnedReport::Refused(id, reason.clone()),
            Report::Declined(reason) => OwnedReport::Declined(reason.clone()),
            Report::Expiring(id, lease) => OwnedReport::Expiring(id, lease),
            Report::Configured(at, members) => OwnedReport::Configured(at, members.clone()),
            Report::Members { latest, .. } => OwnedReport::Latest(latest.clone()),
            Report::Published => OwnedReport::Published,
            Report::LeaderSuspected => OwnedReport::Suspicion,
            Report::LossAccepted => OwnedReport::LossAccepted,
            Report::FalseSuspicion
            | Report::HandingOver
            | Report::HistoryConflict
            | Report::RolledBack => {
                return;
            }
        });
    }
}

impl<M: Auditable> Callers for Effects<M> {
    type Reply = M::Reply;
    type Writer = (Ticket, Option<CommandId>);
    type Waiter = Ticket;
    type Requester = Ticket;

    fn written(
        &mut self,
        (ticket, id): Self::Writer,
        _: usize,
        outcome: Result<M::Reply, Failure>,
    ) {
        self.answers.push(Answer::Written(ticket, id, outcome));
    }

    fn released(&mut self, ticket: Ticket, outcome: Result<(), Failure>) {
        self.answers.push(Answer::Released(ticket, outcome));
    }

    fn answered(&mut self, ticket: Ticket, outcome: Result<MemberReply, Failure>) {
        self.answers.push(Answer::Responded(ticket, outcome));
    }
}

impl<M: Auditable> Io<Audited<M>> for Effects<M> {
    fn persist(&mut self, records: Vec<AnyRecord>, upto: Lsn) {
        self.log.push(LogJob::Append(records, upto));
    }

    fn checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<AnyRecord>, upto: Lsn) {
        self.log.push(LogJob::Checkpoint(snapshot.at, records, upto));
    }

    fn begin_checkpoint(&mut self) -> bool {
        self.log.push(LogJob::BeginCheckpoint);
        true
    }

    fn finish_checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<AnyRecord>) {
        self.log.push(LogJob::FinishCheckpoint(snapshot.at, records));
    }

    fn send(&mut self, to: NodeId, packet: Packet) {
        self.envelopes.push((to, Envelope::Packet(packet)));
    }

    fn applied(&mut self, at: Index, written: Lsn) {
        self.applied = Some((at, written));
    }

    fn note(&mut self, text: String) {
        self.notes.push(text);
    }

    fn save(&mut self, at: Index, frozen: FrozenAudited<M::Frozen>) {
        self.snapshots.push(SnapshotJob::Save(at, frozen));
    }

    fn discard(&mut self, at: Index) {
        self.snapshots.push(SnapshotJob::Discard(at));
    }

    fn stage(&mut self, piece: Piece) {
        self.snapshots.push(SnapshotJob::Stage(piece));
    }
}
