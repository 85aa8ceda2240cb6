//! What a node needs from the program that runs it.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_core::{
    Command, CommandId, Index, Lsn, Machine, Managed, MemberAttributes, Members, NodeCommand,
    NodeId, Refusal, SnapshotRef,
};
use synod_replica::{Io, TransferId};

use crate::run_files::RunWrite;
use crate::{
    Envelope, Failure, KnownPeers, MachineBacklog, MachineProgress, MemberReply, WitnessRequest,
};

/// The environment of a node. No call blocks or fails.
pub trait Host<M: Machine>: Io<M> + Callers<Reply = M::Reply> {
    /// Sends a message of the node to a peer: a request, a response, a claim, a lease message, or a
    /// beat (the failure detector's heartbeat). It may be lost. Beats should not wait behind other
    /// messages, and a host may repeat the last beat for two election timeouts while the node's
    /// thread is busy.
    fn post(&mut self, to: NodeId, envelope: Envelope);

    /// Stores `peers` for the next start, and keeps connections with exactly those that are not
    /// `barred`.
    fn set_peers(&mut self, peers: &KnownPeers, barred: &BTreeSet<NodeId>);

    /// Writes the file `runs` or `peers` of the data directory, in the background but before the
    /// member exits.
    fn record(&mut self, write: RunWrite);

    /// Sends a request to the witness, at most once. Its answer, if any, goes to
    /// [`Node::witness_answer`](crate::Node::witness_answer).
    fn ask_witness(&mut self, request: WitnessRequest);

    /// Reports an event for metrics and traces, which needs no action.
    fn report(&mut self, report: Report<'_>);
}

/// The clients that wait for a node. Each gets exactly one outcome.
pub trait Callers {
    /// The result of an applied command.
    type Reply;
    /// A client that waits for a command.
    type Writer;
    /// A client that waits for a read barrier, a session's position or a leadership transfer.
    type Waiter;
    /// A client that waits for the coordinator's response.
    type Requester;

    /// Delivers the outcome of a command with a payload of this size.
    fn written(
        &mut self,
        writer: Self::Writer,
        payload_bytes: usize,
        outcome: Result<Self::Reply, Failure>,
    );

    /// Delivers the outcome of a read barrier, of a wait for a session's position, or of a
    /// leadership transfer.
    fn released(&mut self, waiter: Self::Waiter, outcome: Result<(), Failure>);

    /// Delivers the coordinator's response.
    fn answered(&mut self, requester: Self::Requester, outcome: Result<MemberReply, Failure>);

    /// Whether this client has disconnected, so that its command is not retried.
    fn is_gone(&self, _writer: &Self::Writer) -> bool {
        false
    }
}

/// A state machine that a node can run.
pub trait Application: Machine {
    /// The part of the state machine that the node manages.
    type State: Managed;

    /// Runs `work` with the state, to read it or to change what is not replicated.
    fn with_state<R>(&mut self, work: impl FnOnce(&mut Self::State) -> R) -> R;

    /// The progress of a state machine that works in the background, and has been given the log up
    /// to `_delivered`. `None` if its work is done when `apply` or `restore` returns.
    fn progress(&self, _delivered: Index) -> Option<MachineProgress> {
        None
    }

    /// The work that such a state machine has yet to do.
    #[doc(hidden)]
    fn backlog(&self) -> MachineBacklog {
        MachineBacklog::default()
    }

    /// Whether entries that all members have may leave memory early. A new member then gets a
    /// snapshot even in a young cluster, and some programs on the library can only replay the log.
    #[doc(hidden)]
    fn frees_replicated_log(&self) -> bool {
        false
    }

    /// What this member must do before it publishes its attributes. `_founder` is the member that
    /// may store the first state now.
    #[doc(hidden)]
    fn founding_step(&self, _founder: Option<NodeId>) -> FoundingStep {
        FoundingStep::Publish
    }

    /// Encodes the command with which this member publishes its own attributes.
    fn publication(&self, me: NodeId, attributes: MemberAttributes) -> Bytes {
        Self::State::encode(NodeCommand::Publish(me, attributes))
    }
}

/// The next step of a member whose state machine gets its first state from the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FoundingStep {
    /// Another member stores the first state.
    Wait,
    /// This command, with a part of the first state, must be committed first.
    Propose(Bytes),
    /// The member may publish its attributes.
    Publish,
}

/// An event for metrics, traces and oracles.
#[derive(Clone, Copy, Debug)]
pub enum Report<'a> {
    /// A command is given to the protocol, for the first time or after a refusal.
    Proposed(&'a Command),
    /// This attempt at a command was not decided, and never will be.
    Refused(CommandId, &'a Refusal),
    /// The protocol did not begin a membership change or a leadership transfer.
    Declined(&'a Refusal),
    /// The command with this ID revokes the expired lease with this ID.
    Expiring(CommandId, i64),
    /// This configuration was delivered at this position.
    Configured(Index, &'a Members),
    /// The membership has changed.
    Members {
        /// The configuration that is decided and in use.
        in_force: &'a Members,
        /// The newest one, which may not be decided yet.
        latest: &'a Members,
    },
    /// The failure detector suspects the leader.
    LeaderSuspected,
    /// A peer that was suspected for its silence was alive all the time.
    FalseSuspicion,
    /// This leader hands over to a member that is better placed.
    HandingOver,
    /// A peer is on another history.
    HistoryConflict,
    /// This member's data directory is an older copy.
    RolledBack,
    /// A majority was rolled back, and this member continues from the newest copy.
    LossAccepted,
    /// The cluster knows this member's name and URLs.
    Published,
}

/// The end of a job of the disk.
#[derive(Debug)]
pub enum DiskEvent {
    /// All records up to this one are durable.
    Durable(Lsn),
    /// The log was truncated to the snapshot at this index, and all records up to this sequence
    /// number are durable.
    Checkpointed(Index, Lsn),
    /// The log waits for disk space.
    LogFull,
    /// The log continues after [`DiskEvent::LogFull`].
    LogHasRoom,
    /// A snapshot was saved.
    Saved(SnapshotRef),
    /// A snapshot could not be saved; the log continues.
    SaveFailed,
    /// A peer's snapshot was written up to this offset.
    Staged(NodeId, TransferId, u64),
    /// A peer's snapshot is complete and verified.
    Installed(NodeId, TransferId, SnapshotRef),
    /// A peer's snapshot could not be written.
    StageFailed(NodeId, TransferId),
}
