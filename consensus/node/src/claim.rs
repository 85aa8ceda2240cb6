//! What members tell each other so that they can [compare their histories](crate::history).

use bytes::BytesMut;
use synod_core::wire::Reader;
use synod_core::{LineageHead, Wire, WireError, wire_enum, wire_struct};

use crate::ExchangeCounts;
use crate::runs::{PeerRecord, PromisedPosition, RunId};

/// Identifies a member across restores and replacements, which change its ID. Zero without a name.
/// The upper 32 bits are the checksum of the cluster token, and the lower 32 bits are the checksum
/// of the name.
#[must_use]
pub fn name_digest(token: &str, name: &str) -> u64 {
    if name.is_empty() {
        return 0;
    }
    let token_digest = u64::from(crc32c::crc32c(token.as_bytes()));
    let name_digest = u64::from(crc32c::crc32c(name.as_bytes()));
    (token_digest << 32) | name_digest
}

/// A member's position in its history, and its view of the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The sender's present run.
    pub(crate) run: RunId,
    /// The claim's number. It ascends within a run, because claims may overtake each other.
    pub(crate) sequence: u64,
    /// Where the sender's state is; `None` before its first mark.
    pub(crate) head: Option<LineageHead>,
    /// Whether the sender's protocol never undoes what it has applied.
    pub(crate) is_final: bool,
    /// Whether a majority of the sender's voters is on its history.
    pub(crate) has_quorum: bool,
    /// What the sender has on its disk, for the receiver to remember.
    pub(crate) promise: PromisedPosition,
    /// The receiver's process, for which alone this claim is valid.
    pub(crate) receiver: u64,
    /// The sender's verdict on the receiver's last claim.
    pub(crate) verdict: ClaimVerdict,
    /// Whether the sender still waits for the receiver's acceptance.
    pub(crate) is_waiting: bool,
    /// What the sender remembers of the receiver.
    pub(crate) remembered: Option<PeerRecord>,
    /// Whether the sender's state shows that the receiver has run.
    pub(crate) has_started: bool,
    /// Only for a receiver whose credentials had exchange counts. Other releases cannot decode a
    /// longer claim.
    pub(crate) revert_check: LastField<RevertCheck>,
}

/// The part of a claim that shows whether one of the two machines was reverted with its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RevertCheck {
    pub(crate) exchanges: ExchangeCounts,
    /// The sequence number of the receiver's claim that the verdict is about; zero if there is
    /// none.
    pub(crate) judged_sequence: u64,
}

/// An optional field at the very end of a message, which takes no bytes if it is absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastField<T>(pub(crate) Option<T>);

impl<T: Wire> Wire for LastField<T> {
    fn encode(&self, out: &mut BytesMut) {
        if let Some(value) = &self.0 {
            value.encode(out);
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        if from.remaining() == 0 {
            return Ok(LastField(None));
        }
        Ok(LastField(Some(T::decode(from)?)))
    }
}

/// What a member concludes from a peer's claim. The lower of two members' verdicts holds between
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClaimVerdict {
    /// The two members are on different histories.
    Conflict,
    /// No claim has been judged yet.
    Pending,
    /// The two members are on one history, but the judging member may lack what it has promised,
    /// or has not finished its roll call. That is enough for a repair, but not for the protocol.
    SameHistory,
    /// The two members are on one history, and the judging member has all that its peer remembers
    /// of it.
    Accepted,
}

wire_struct!(Claim {
    run,
    sequence,
    head,
    is_final,
    has_quorum,
    promise,
    receiver,
    verdict,
    is_waiting,
    remembered,
    has_started,
    revert_check
});
wire_struct!(RevertCheck { exchanges, judged_sequence });
wire_enum!(ClaimVerdict { 0 Conflict, 1 Pending, 2 SameHistory, 3 Accepted });

/// One line for traces.
impl std::fmt::Display for Claim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Claim { run, promise, verdict, .. } = self;
        write!(
            f,
            "Claim {{ run: {}, term: {}, holds: {:?}, verdict: {verdict:?} }}",
            run.number, promise.term, promise.index
        )
    }
}
