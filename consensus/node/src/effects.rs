//! What a part of a node may ask for. The node performs the effects in order, as soon as the part's
//! call has returned.

use synod_core::{Grant, Hint, NodeCommand, NodeId};

use crate::leases::notice::LeaseMessage;
use crate::leases::timers::TimerChange;
use crate::waiters::BarrierPurpose;
use crate::{
    Beat, Claim, MemberChange, MemberReply, ProofNote, Report, RunWrite, WitnessNote,
    WitnessRequest,
};

/// The effects of one call.
pub(crate) type Effects = Vec<Effect>;

/// An action on the host, the replica or the rest of the node.
#[derive(Debug)]
pub(crate) enum Effect {
    SendBeat(NodeId, Beat),
    SendClaim(NodeId, Box<Claim>),
    SendLeaseMessage(NodeId, LeaseMessage),
    SendWitnessNote(NodeId, Box<WitnessNote>, ProofNote),
    AskWitness(Box<WitnessRequest>),
    /// Stores a new [consent](crate::roster::Roster::consent), made from this random number.
    StoreConsent(u64),
    /// Answers a request for the coordinator.
    Respond(Origin, MemberReply),
    /// Writes the file `runs` or `peers`.
    Record(RunWrite),
    Report(Report<'static>),
    /// Reports that the repair which has just ended gave up acknowledged writes, if it did.
    ReportAcceptedLoss,

    /// Passes a finding of the failure detector to the protocol.
    Hint(Hint),
    SetGrant(Grant),
    /// Holds back the replica's proposals, reads and timeouts, so that it does not campaign.
    PauseReplica,
    ResumeReplica,
    /// Lets a repair in progress ask all known peers.
    UpdateRepairPeers,
    /// Proposes a command that is valid under any leader.
    Propose(NodeCommand),
    /// Proposes a command that is ordered only while this member is still the leader.
    ProposeAsLeader(NodeCommand),
    /// Appends these commands to this leader's log at once, as one entry.
    AppendEntry(Vec<NodeCommand>),
    /// Proposes the command that renews this lease. Nobody waits for it.
    ProposeRenewal(i64),
    /// Starts a read barrier. Its outcome comes back in a later call.
    ReadBarrier(BarrierPurpose),
    ChangeTimers(TimerChange),

    /// Queues a membership change of the leader itself.
    ChangeMembers(MemberChange),
    /// Transfers leadership. If the protocol refuses `to`, the `fallbacks` are tried from the end.
    HandOver {
        to: NodeId,
        fallbacks: Vec<NodeId>,
    },
    /// Asks for another flush at once.
    Flush,
    /// Makes the next flush read the protocol's status, however recent the last status is.
    RefreshStatus,
}

/// Who waits for a response, with the number of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A client of this member.
    Here(u64),
    /// A peer that has forwarded the request.
    Peer(NodeId, u64),
    /// Nobody: the leader makes the change [by itself](crate::succession).
    Leader,
}
