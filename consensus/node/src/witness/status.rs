//! What a member says about the witness: to operators, and to its peer.

use bytes::Bytes;
use synod_core::{NodeId, wire_enum, wire_struct};

use super::holder::HolderActivity;

/// A member's view of the witness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WitnessStatus {
    /// Who may decide.
    pub state: WitnessState,
    /// False without a witness, and if the last request has failed or is overdue.
    pub is_reachable: bool,
    /// Whether either member would continue if the other failed now. Both have lately written the
    /// object, and have seen each other's write.
    pub can_lose_member: bool,
    /// Whether this member has the grant, and is a quorum by itself.
    pub decides_alone: bool,
    /// Whether a planned stop should wait, because the peer runs but could not continue alone yet.
    pub delays_stop: bool,
    /// What is wrong with the object.
    pub fault: Option<WitnessFault>,
    /// Whether this member wants a new object, which is yet to be tested and registered.
    pub awaits_setup: bool,
    /// What the object shows of the holder, if that is a peer that this member cannot reach.
    pub holder: Option<HolderActivity>,
    /// Whether a learner, such as a read replica, has entries of that holder that this member lacks.
    pub is_behind_learner: bool,
}

impl WitnessStatus {
    /// Whether a claim of this member can be expected to succeed.
    pub(crate) fn could_grant(&self, member: NodeId) -> bool {
        let is_open = self.state == WitnessState::Both || self.state == WitnessState::Alone(member);
        is_open && self.is_reachable && self.fault.is_none()
    }
}

/// What the witness allows, as far as a member knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WitnessState {
    /// The member has no witness.
    #[default]
    Unconfigured,
    /// The member cannot use the witness.
    Unused(WitnessObstacle),
    /// Both members have all committed entries, and either may claim.
    Both,
    /// Only this member, the *holder*, may decide alone. Its peer may lack committed entries.
    Alone(NodeId),
}

/// Why a member cannot use the witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WitnessObstacle {
    /// The cluster has fewer or more than two voters, or this member is a learner.
    #[error("this member is not one of exactly two voters")]
    NotAPair,
    /// The peer names no witness.
    #[error("the other member is down, or has no witness configured")]
    PeerUnconfigured,
    /// The registration is being created or replaced.
    #[error("the witness is being tested and registered, which needs both members")]
    Preparing,
    /// The carrier has failed its test.
    #[error(
        "the witness has failed the test of its conditional writes; it is tested again, but prefer another one"
    )]
    Refused,
    /// The member is starting or in repair, or has had no answer yet.
    #[error("this member has not read the witness yet")]
    Unread,
    /// The object or the registration grants nothing.
    #[error(
        "the witness's object does not match this member's data; it is replaced when both members run"
    )]
    Invalid,
}

/// What is wrong with an object at a carrier that answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WitnessFault {
    /// A read has lacked a write that had succeeded.
    #[error(
        "the witness was copied or put back, and grants nothing until both members reach the same one"
    )]
    Copied,
    /// The object is missing, damaged or foreign.
    #[error(
        "the witness's object is missing; unless it returns, it is replaced when both members run"
    )]
    Missing,
    /// The object says that nobody may claim.
    #[error(
        "a member that was forced to continue alone has closed the witness's object, so two clusters may be serving"
    )]
    Closed,
    /// Reads succeed, and writes do not.
    #[error("this member can read the witness, but cannot write to it")]
    Unwritable,
}

/// What a member regularly tells its peer. No grant depends on it, so it may be lost or late.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WitnessNote {
    /// The sender's consent and its configured location, if it wants a witness.
    pub(super) offer: Option<(u64, Bytes)>,
    /// The ID and the outcome of the sender's test of the carrier.
    pub(super) test: Option<(u64, TestOutcome)>,
    /// The ID of the registration that the remaining fields are about.
    pub(super) registration: Option<u64>,
    /// The highest counter that the sender has seen in the object.
    pub(super) counter: u64,
    /// Whether the sender sees `Both`, and could claim.
    pub(super) is_ready: bool,
    /// Whether the sender's setting differs from its registered location.
    pub(super) has_moved: bool,
    /// Whether the sender asks for the registration to be retired.
    pub(super) rejects: bool,
}

/// The part of a note that shows whether both members write to the same object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProofNote {
    /// The sender's stamp in the object.
    pub(super) stamp: u64,
    /// Whether the sender has lately written the object, and has seen a write of the receiver.
    pub(super) is_proved: bool,
    /// Whether the sender knows of a copy of the object.
    pub(super) knows_copy: bool,
    /// Whether the sender asks for a new object, and keeps this object until then.
    pub(super) wants_successor: bool,
}

/// The state of one member's test of the carrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TestOutcome {
    Running,
    Passed,
    Failed,
    Refused,
}

wire_struct!(WitnessNote { offer, test, registration, counter, is_ready, has_moved, rejects });
wire_struct!(ProofNote { stamp, is_proved, knows_copy, wants_successor });
wire_enum!(TestOutcome { 0 Running, 1 Passed, 2 Failed, 3 Refused });
