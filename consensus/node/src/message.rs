//! What members send each other: the replica's packets, requests for the coordinator with their
//! responses, beats, claims and lease messages. The first byte of an envelope says which it is.
//!
//! The *coordinator* is the member that keeps the time of leases and orders membership changes,
//! usually the leader.

use std::time::Duration;

use bytes::BytesMut;
use synod_core::wire::{Reader, put_bytes, put_u64};
use synod_core::{Change, MessageDecoder, NodeId, Wire, WireError};
use synod_replica::Packet;

use crate::claim::Claim;
use crate::leases::notice::LeaseMessage;
use crate::{Beat, MachineProgress, ProofNote, WitnessNote};

/// Peer URLs in a request.
const URLS_MAX: u64 = 64;

/// A request for the coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberRequest {
    /// Renew this lease.
    Renew(i64),
    /// The remaining time of this lease.
    TimeLeft(i64),
    /// Check and make a membership change.
    Change(MemberChange),
    /// Admit a process without data. The leader answers at once, and other members do not forward
    /// it. Repeat it while it is [`Decline::Busy`]. [`Decline::UrlTaken`]: the old member is alive.
    /// [`Decline::NoMember`]: there is none to replace. [`Decline::NotReady`]: all that is missing
    /// is [`Applicant::is_verified`].
    Join(Applicant),
    /// Remove the members that have none of these peer URLs. It is answered and repeated like
    /// [`MemberRequest::Join`].
    Scale(Vec<String>),
}

/// A process without data that wants to become a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applicant {
    /// An ID under which the applicant has never run.
    pub id: NodeId,
    /// The applicant's name, which must match the name of a member that it replaces.
    pub name: String,
    /// The applicant's addresses.
    pub peer_urls: Vec<String>,
    /// Whether the leader's host has reached this very process at `peer_urls`. The field is not
    /// encoded, so that a sender cannot set it.
    pub is_verified: bool,
}

/// A membership change. It carries the limits of the member that the client asked, and the
/// coordinator checks it against these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChange {
    /// The change.
    pub edit: Edit,
    /// Whether the change must leave a quorum of connected members.
    pub guard: Guard,
    /// The number of learners that the cluster may have.
    pub learners_max: usize,
    /// Whether the change was sent before, and may have taken effect.
    pub is_repeat: bool,
}

/// What a client wants changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Adds a member.
    Add {
        /// A new ID.
        id: NodeId,
        /// The new member's addresses.
        peer_urls: Vec<String>,
        /// Whether the new member has no vote.
        is_learner: bool,
    },
    /// Gives a learner a vote.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Removes a member.
    Remove(NodeId),
    /// Changes a member's addresses.
    Update {
        /// The member.
        id: NodeId,
        /// Its new addresses.
        peer_urls: Vec<String>,
    },
}

/// The condition for a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guard {
    /// A quorum of connected members must remain.
    Quorum,
    /// No condition, as with `--strict-reconfig-check=false`.
    None,
}

impl Edit {
    /// The member that is added, promoted, demoted, removed or updated.
    #[must_use]
    pub fn member(&self) -> NodeId {
        let (Edit::Add { id, .. }
        | Edit::Promote(id)
        | Edit::Demote(id)
        | Edit::Remove(id)
        | Edit::Update { id, .. }) = self;
        *id
    }

    /// The change by which the remaining quorum is judged. A demotion takes a vote away, as a
    /// removal does.
    pub(crate) fn quorum_change(&self) -> Option<Change> {
        match *self {
            Edit::Demote(id) => Some(Change::Remove(id)),
            _ => self.change(),
        }
    }

    /// The change of the protocol's configuration, if any.
    #[must_use]
    pub fn change(&self) -> Option<Change> {
        match *self {
            Edit::Add { id, is_learner: true, .. } | Edit::Demote(id) => {
                Some(Change::AddLearner(id))
            }
            Edit::Add { id, .. } | Edit::Promote(id) => Some(Change::AddVoter(id)),
            Edit::Remove(id) => Some(Change::Remove(id)),
            Edit::Update { .. } => None,
        }
    }
}

/// The coordinator's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberReply {
    /// The lease does not exist.
    NoLease,
    /// The lease exists.
    Lives {
        /// Its remaining time.
        remaining: Duration,
        /// The granted TTL, in seconds.
        granted: i64,
    },
    /// The member is not the coordinator, or cannot answer as the coordinator yet. Try again.
    NotLeader,
    /// The change is in force.
    Changed,
    /// The change was refused.
    Declined(Decline),
}

/// Why a configuration change was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decline {
    /// The change has not ended, and may still take effect: it has timed out, or needs further
    /// steps. This is also the answer if too many changes are waiting.
    Busy,
    /// Too few voters would remain, or too few that have started.
    NotEnoughStarted,
    /// The protocol does not support this change.
    Unsupported,
    /// The learner has not started, or lags too far behind. For `Join`: the applicant is not
    /// verified.
    NotReady,
    /// The member is not a learner.
    NoLearner,
    /// It would leave no quorum of connected members.
    Unhealthy,
    /// The member does not exist.
    NoMember,
    /// Another member has one of the URLs.
    UrlTaken,
    /// The cluster has as many learners as it may.
    TooManyLearners,
    /// The cluster has as many members as it may.
    TooManyMembers,
}

/// The reasons by their number on the wire, which is their position in [`Decline`].
const DECLINES: [Decline; 10] = [
    Decline::Busy,
    Decline::NotEnoughStarted,
    Decline::Unsupported,
    Decline::NotReady,
    Decline::NoLearner,
    Decline::Unhealthy,
    Decline::NoMember,
    Decline::UrlTaken,
    Decline::TooManyLearners,
    Decline::TooManyMembers,
];

/// A message to a peer.
#[derive(Clone, Debug)]
pub enum Envelope {
    /// A message of the replica.
    Packet(Packet),
    /// A request with its number.
    Request(u64, MemberRequest),
    /// The response to the request with this number.
    Reply(u64, MemberReply),
    /// A sign of life.
    Beat(Beat),
    /// A message between the programs that run the nodes, which a node ignores.
    Service(bytes::Bytes),
    /// The sender's position in its history; only for peers that have sent credentials.
    Claim(Box<Claim>),
    /// Lease renewals that are not in the log.
    Lease(Box<LeaseMessage>),
    /// The sender's view of the witness, with its proof.
    Witness(Box<WitnessNote>, ProofNote),
    /// The progress of the sender's state machine; only for peers that have published
    /// [`MachineProgress::ANNOUNCEMENT`].
    Progress(MachineProgress),
}

impl Wire for MemberRequest {
    fn encode(&self, out: &mut BytesMut) {
        // Every request begins with a tag and the ID of a lease or a member. `Scale` has no ID, and
        // sends zero. The tags 2 to 7 are retired.
        let (tag, number) = match self {
            MemberRequest::Renew(lease) => (0, *lease as u64),
            MemberRequest::TimeLeft(lease) => (1, *lease as u64),
            MemberRequest::Change(change) => (8, change.edit.member().0),
            MemberRequest::Join(applicant) => (9, applicant.id.0),
            MemberRequest::Scale(_) => (10, 0),
        };
        out.extend_from_slice(&[tag]);
        put_u64(out, number);
        match self {
            MemberRequest::Change(change) => encode_change(change, out),
            MemberRequest::Join(applicant) => {
                put_bytes(out, applicant.name.as_bytes());
                encode_urls(&applicant.peer_urls, out);
            }
            MemberRequest::Scale(wanted) => encode_urls(wanted, out),
            _ => {}
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let tag = from.u8("request")?;
        let number = from.u64("lease or member")?;
        let node = NodeId(number);
        match tag {
            0 => Ok(MemberRequest::Renew(number as i64)),
            1 => Ok(MemberRequest::TimeLeft(number as i64)),
            8 => decode_change(node, from).map(MemberRequest::Change),
            9 => {
                let name = text(from.bytes("name")?);
                let peer_urls = decode_urls(from)?;
                Ok(MemberRequest::Join(Applicant { id: node, name, peer_urls, is_verified: false }))
            }
            10 => decode_urls(from).map(MemberRequest::Scale),
            other => Err(WireError::Invalid {
                what: "request",
                value: other.into(),
                allowed: "0, 1, or 8 to 10",
            }),
        }
    }
}

/// Encodes a change without its member's ID, which precedes it in the request.
fn encode_change(change: &MemberChange, out: &mut BytesMut) {
    let (kind, urls): (u8, &[String]) = match &change.edit {
        Edit::Add { peer_urls, is_learner, .. } => (u8::from(*is_learner), peer_urls),
        Edit::Promote(_) => (2, &[]),
        Edit::Remove(_) => (3, &[]),
        Edit::Update { peer_urls, .. } => (4, peer_urls),
        Edit::Demote(_) => (5, &[]),
    };
    out.extend_from_slice(&[
        kind,
        u8::from(change.guard == Guard::Quorum),
        u8::from(change.is_repeat),
    ]);
    put_u64(out, change.learners_max as u64);
    encode_urls(urls, out);
}

fn text(bytes: impl AsRef<[u8]>) -> String {
    String::from_utf8_lossy(bytes.as_ref()).into_owned()
}

fn decode_urls(from: &mut Reader) -> Result<Vec<String>, WireError> {
    (0..from.count("peer URLs", URLS_MAX)?).map(|_| from.bytes("peer URL").map(text)).collect()
}

fn encode_urls(urls: &[String], out: &mut BytesMut) {
    put_u64(out, urls.len() as u64);
    for url in urls {
        put_bytes(out, url.as_bytes());
    }
}

fn decode_change(id: NodeId, from: &mut Reader) -> Result<MemberChange, WireError> {
    let kind = from.u8("kind of change")?;
    let guard = if from.flag("guard")? { Guard::Quorum } else { Guard::None };
    let is_repeat = from.flag("repeat")?;
    let learners_max = usize::try_from(from.u64("learners")?).unwrap_or(usize::MAX);
    let peer_urls = decode_urls(from)?;
    let edit = match kind {
        0 | 1 => Edit::Add { id, peer_urls, is_learner: kind == 1 },
        2 => Edit::Promote(id),
        3 => Edit::Remove(id),
        4 => Edit::Update { id, peer_urls },
        5 => Edit::Demote(id),
        other => {
            return Err(WireError::Invalid {
                what: "kind of change",
                value: other.into(),
                allowed: "0 to 5",
            });
        }
    };
    Ok(MemberChange { edit, guard, learners_max, is_repeat })
}

impl Wire for MemberReply {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            MemberReply::NoLease => out.extend_from_slice(&[0]),
            MemberReply::Lives { remaining, granted } => {
                out.extend_from_slice(&[1]);
                put_u64(out, u64::try_from(remaining.as_nanos()).unwrap_or(u64::MAX));
                put_u64(out, *granted as u64);
            }
            MemberReply::NotLeader => out.extend_from_slice(&[2]),
            MemberReply::Changed => out.extend_from_slice(&[3]),
            MemberReply::Declined(why) => out.extend_from_slice(&[4, *why as u8]),
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        match from.u8("response")? {
            0 => Ok(MemberReply::NoLease),
            1 => {
                let remaining = Duration::from_nanos(from.u64("remaining time")?);
                Ok(MemberReply::Lives { remaining, granted: from.u64("granted time")? as i64 })
            }
            2 => Ok(MemberReply::NotLeader),
            3 => Ok(MemberReply::Changed),
            4 => {
                let why = from.u8("reason")?;
                let known = DECLINES.get(usize::from(why)).copied().map(MemberReply::Declined);
                known.ok_or(WireError::Invalid {
                    what: "reason",
                    value: why.into(),
                    allowed: "0 to 9",
                })
            }
            other => {
                Err(WireError::Invalid { what: "response", value: other.into(), allowed: "0 to 4" })
            }
        }
    }
}

impl Envelope {
    /// Encodes the envelope into a new buffer.
    #[must_use]
    pub fn to_bytes(&self) -> bytes::Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }

    /// Reads an envelope that fills all of `bytes`, and a protocol's message in it with
    /// `decode_message`.
    ///
    /// # Errors
    /// If the bytes are not an envelope, or some are left over.
    pub fn decode_all(
        bytes: bytes::Bytes,
        decode_message: MessageDecoder,
    ) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let envelope = Envelope::decode(&mut reader, decode_message)?;
        reader.finish()?;
        Ok(envelope)
    }

    /// Appends the envelope's encoding.
    pub fn encode(&self, out: &mut BytesMut) {
        match self {
            Envelope::Packet(packet) => {
                out.extend_from_slice(&[0]);
                packet.encode(out);
            }
            Envelope::Request(number, request) => {
                out.extend_from_slice(&[1]);
                put_u64(out, *number);
                request.encode(out);
            }
            Envelope::Reply(number, reply) => {
                out.extend_from_slice(&[2]);
                put_u64(out, *number);
                reply.encode(out);
            }
            Envelope::Service(message) => {
                out.extend_from_slice(&[4]);
                message.encode(out);
            }
            Envelope::Lease(message) => {
                out.extend_from_slice(&[6]);
                message.encode(out);
            }
            Envelope::Witness(note, proof) => {
                out.extend_from_slice(&[9]);
                note.encode(out);
                proof.encode(out);
            }
            Envelope::Progress(progress) => {
                out.extend_from_slice(&[8]);
                progress.encode(out);
            }
            Envelope::Claim(claim) => {
                out.extend_from_slice(&[5]);
                claim.encode(out);
            }
            Envelope::Beat(beat) => {
                out.extend_from_slice(&[3]);
                beat.encode(out);
            }
        }
    }

    fn decode(from: &mut Reader, decode_message: MessageDecoder) -> Result<Self, WireError> {
        match from.u8("envelope")? {
            0 => Ok(Envelope::Packet(Packet::decode(from, decode_message)?)),
            1 => Ok(Envelope::Request(from.u64("request's number")?, MemberRequest::decode(from)?)),
            2 => Ok(Envelope::Reply(from.u64("request's number")?, MemberReply::decode(from)?)),
            3 => Beat::decode(from).map(Envelope::Beat),
            4 => from.bytes("message").map(Envelope::Service),
            5 => Wire::decode(from).map(Envelope::Claim),
            6 => Wire::decode(from).map(Envelope::Lease),
            8 => Wire::decode(from).map(Envelope::Progress),
            9 => Ok(Envelope::Witness(Wire::decode(from)?, Wire::decode(from)?)),
            other => Err(WireError::Invalid {
                what: "envelope",
                value: other.into(),
                allowed: "0 to 6, 8 or 9",
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests and responses survive a round trip; truncated ones are refused.
    #[test]
    fn requests_round_trip() {
        let lives = MemberReply::Lives { remaining: Duration::from_millis(1500), granted: 60 };
        let change = |edit| {
            let change =
                MemberChange { edit, guard: Guard::Quorum, learners_max: 3, is_repeat: true };
            Envelope::Request(9, MemberRequest::Change(change))
        };
        let (id, peer_urls) = (NodeId(4), vec!["http://a:1".to_owned(), "http://b:2".to_owned()]);
        let applicant = Applicant {
            id,
            name: "m".to_owned(),
            peer_urls: peer_urls.clone(),
            is_verified: false,
        };
        let said: [Envelope; 17] = [
            Envelope::Progress(MachineProgress { applied: 300, is_installing: true }),
            Envelope::Witness(Box::default(), ProofNote::default()),
            Envelope::Request(1, MemberRequest::Join(applicant)),
            Envelope::Request(1, MemberRequest::Scale(peer_urls.clone())),
            change(Edit::Add { id, peer_urls: peer_urls.clone(), is_learner: true }),
            change(Edit::Update { id, peer_urls }),
            change(Edit::Promote(id)),
            change(Edit::Demote(id)),
            change(Edit::Remove(id)),
            Envelope::Reply(9, MemberReply::Declined(Decline::TooManyMembers)),
            Envelope::Reply(7, MemberReply::Changed),
            Envelope::Reply(8, MemberReply::Declined(Decline::NoLearner)),
            Envelope::Request(1, MemberRequest::Renew(-5)),
            Envelope::Request(2, MemberRequest::TimeLeft(i64::MAX)),
            Envelope::Reply(3, MemberReply::NoLease),
            Envelope::Reply(4, lives),
            Envelope::Reply(u64::MAX, MemberReply::NotLeader),
        ];
        for envelope in said {
            let bytes = envelope.to_bytes();
            let back = Envelope::decode_all(bytes.clone(), |_| unreachable!()).expect("decodes");
            assert_eq!(format!("{envelope:?}"), format!("{back:?}"));
            for cut in 0..bytes.len() {
                assert!(Envelope::decode_all(bytes.slice(..cut), |_| unreachable!()).is_err());
            }
        }
    }
}
