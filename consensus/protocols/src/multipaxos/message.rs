//! The messages and log records of Multi-Paxos.
//!
//! The paper's four messages keep their names as verbs: 1a is Prepare, 1b Promise, 2a Accept, 2b
//! Accepted. An Accept carries the values of consecutive slots, and a Promise all accepted values
//! from a slot on, so that one of each covers many instances (Paxos Made Simple, section 3). The
//! others are practical additions: Probe checks the chances before an election, Heartbeat keeps
//! leader and lease alive, Decided announces decisions.

use std::sync::Arc;

pub(super) use synod_core::wire::NUMBER_MAX;
use synod_core::{Index, Members, NodeId, Time};

use crate::flow::messages;
pub use crate::flow::{Ballot, Value};
use crate::shown::shown;

/// The `upto` of the last part of a Promise, which covers all remaining slots.
pub(super) const ALL_SLOTS: Index = Index(NUMBER_MAX);

/// A ballot above all real ones. Phase 1 gives it to values that are reported as decided, so that
/// no other value replaces them.
pub(super) const CHOSEN: Ballot = Ballot { round: u64::MAX, node: NodeId(u64::MAX) };

/// An accepted value with its slot and ballot: PMMC's *pvalue*.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Pvalue {
    /// The slot.
    pub at: Index,
    /// The ballot in which it was accepted.
    pub ballot: Ballot,
    /// The value.
    pub value: Value,
}

// `@4 b1.n1 [n1#1=x]`.
shown!(Pvalue = "{:?} {:?} {:?}", at, ballot, value);

/// Consecutive slots, both ends included.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Range {
    /// The first slot.
    pub first: Index,
    /// The last slot.
    pub last: Index,
}

shown!(Range = "{:?}..{:?}", first, last);

/// Why a promise is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// An election.
    Election,
    /// An election that the leader has asked for, so a live leader is no reason to refuse.
    Transfer,
}

messages! {
    /// The messages of Multi-Paxos.
    pub enum Message {
        /// Asks whether this ballot would be promised, without a commitment.
        1 Probe {
            /// The candidate's ballot.
            ballot: Ballot,
            /// The first slot that the sender does not know to be decided.
            from: Index,
        },
        /// The reply to a Probe.
        2 Probed {
            /// As in the probe.
            ballot: Ballot,
            /// Whether it would be promised.
            granted: bool,
            /// The promised ballot.
            promised: Ballot,
        },
        /// Phase 1a, for all slots from `from` on.
        3 Prepare {
            /// The candidate's ballot.
            ballot: Ballot,
            /// The first slot that the sender does not know to be decided, or the first that a
            /// partial Promise left out.
            from: Index,
            /// The reason.
            purpose: Purpose,
        },
        /// Phase 1b: no lower ballot will be accepted any more, with the values accepted so far.
        4 Promise {
            /// As in the Prepare.
            ballot: Ballot,
            /// As in the Prepare.
            from: Index,
            /// The last slot that this reply covers; later slots must be requested. The last part
            /// of a promise has the largest valid index here.
            upto: Index,
            /// All values accepted in those slots.
            accepted: Vec<Pvalue>,
            /// Accepted values up to here are decided.
            decided: Index,
        },
        /// A Prepare, an Accept or a Heartbeat is refused because of a higher promise. A Prepare is
        /// also refused for a live leader, or if it asks for slots that are no longer kept.
        5 Refused {
            /// The refused ballot.
            asked: Ballot,
            /// The promised ballot.
            promised: Ballot,
        },
        /// Phase 2a, for consecutive slots.
        6 Accept {
            /// The leader's ballot.
            ballot: Ballot,
            /// The slot of the first value.
            first: Index,
            /// The values.
            values: Vec<Value>,
            /// Up to here, all slots are decided.
            decided: Index,
        },
        /// Phase 2b: the values are durable.
        7 Accepted {
            /// The leader's ballot.
            ballot: Ballot,
            /// All slots up to here are accepted in this ballot, or known to be decided.
            through: Index,
            /// Further accepted slots, after a gap.
            beyond: Vec<Range>,
        },
        /// The leader is alive.
        8 Heartbeat {
            /// Its ballot.
            ballot: Ballot,
            /// Up to here, all slots are decided.
            decided: Index,
            /// The latest round of reads to confirm.
            round: u64,
            /// The leader's clock at sending; only the leader reads it.
            sent: Time,
        },
        /// The reply to a heartbeat, from an acceptor without a higher promise.
        9 HeartbeatAck {
            /// As in the heartbeat.
            ballot: Ballot,
            /// As in the heartbeat.
            round: u64,
            /// As in the heartbeat.
            sent: Time,
            /// Slots up to here are accepted in this ballot, or known to be decided: in memory.
            received: Index,
            /// Slots up to here are durably accepted in this ballot, or known to be decided.
            durable: Index,
            /// Slots up to here are durably known to be decided.
            knows: Index,
        },
        /// All slots up to here are decided, and the leader has no values to send.
        10 Decided {
            /// The leader's ballot.
            ballot: Ballot,
            /// The last decided slot.
            upto: Index,
        },
        /// Sent with a snapshot of the state.
        11 Install {
            /// The leader's ballot.
            ballot: Ballot,
            /// The last slot that the snapshot covers.
            at: Index,
            /// The configuration after that slot.
            members: Arc<Members>,
        },
        /// The sender's state is older than its first kept slot: it needs a snapshot.
        12 NeedSnapshot {
            /// The leader's ballot.
            ballot: Ballot,
            /// The snapshot must reach at least this slot.
            from: Index,
        },
        /// The leader asks the receiver to take over.
        16 Invite {
            /// The leader's ballot.
            ballot: Ballot,
        },
        /// A follower has proposals for earlier ballots, and asks the leader to settle them.
        17 Seal {
            /// The leader's ballot.
            ballot: Ballot,
        },
        /// The reply: no value that was first proposed in an earlier ballot can be decided after
        /// this slot.
        18 Sealed {
            /// The leader's ballot.
            ballot: Ballot,
            /// The last slot that such a value may have.
            through: Index,
        },
    }
    requests { 13, 14, 15 } of ballot: Ballot
}

/// A log record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// No lower ballot may be accepted any more.
    Promised(Ballot),
    /// A value was accepted; its ballot is promised with it.
    Accepted(Pvalue),
    /// Accepted values up to here are decided.
    Decided(Index),
    /// A snapshot covers all slots up to here.
    Base {
        /// The last covered slot.
        at: Index,
        /// The configuration after that slot.
        members: Arc<Members>,
    },
    /// The number of this incarnation.
    Life(u64),
}

impl Message {
    /// The message's ballot, for the kinds of message that only the ballot's owner may send.
    pub(super) fn own_ballot(&self) -> Option<Ballot> {
        match self {
            Message::Probe { ballot, .. }
            | Message::Prepare { ballot, .. }
            | Message::Accept { ballot, .. }
            | Message::Heartbeat { ballot, .. }
            | Message::Decided { ballot, .. }
            | Message::Install { ballot, .. }
            | Message::Sealed { ballot, .. }
            | Message::Invite { ballot } => Some(*ballot),
            _ => None,
        }
    }

    /// Whether the message is well formed, and its numbers are small enough never to overflow.
    pub(super) fn is_bounded(&self) -> bool {
        let ballot = |ballot: &Ballot| ballot.round <= NUMBER_MAX;
        let index = |index: &Index| index.0 <= NUMBER_MAX;
        match self {
            Message::Probe { ballot: b, from } | Message::Prepare { ballot: b, from, .. } => {
                ballot(b) && index(from)
            }
            Message::Probed { ballot: b, promised, .. } => ballot(b) && ballot(promised),
            Message::Seal { ballot: b } => ballot(b),
            Message::Sealed { ballot: b, through } => ballot(b) && index(through),
            Message::Promise { ballot: b, from, upto, accepted, decided } => {
                let fits = |pvalue: &Pvalue| {
                    (*from..=*upto).contains(&pvalue.at)
                        && ballot(&pvalue.ballot)
                        && pvalue.value.is_sound()
                };
                let ascend = accepted.windows(2).all(|pair| pair[0].at < pair[1].at);
                ballot(b)
                    && index(from)
                    && index(upto)
                    && index(decided)
                    && ascend
                    && accepted.iter().all(fits)
            }
            Message::Refused { asked, promised } => ballot(asked) && ballot(promised),
            Message::Accept { ballot: b, first, values, decided } => {
                ballot(b)
                    && index(first)
                    && first.0 > 0
                    && index(decided)
                    && values.len() as u64 <= NUMBER_MAX - first.0
                    && values.iter().all(Value::is_sound)
            }
            Message::Accepted { ballot: b, through, beyond } => {
                let sound = |range: &Range| range.first <= range.last && index(&range.last);
                ballot(b) && index(through) && beyond.iter().all(sound)
            }
            Message::Heartbeat { ballot: b, decided, .. } => ballot(b) && index(decided),
            Message::HeartbeatAck { ballot: b, received, durable, knows, .. } => {
                ballot(b) && index(received) && index(durable) && index(knows)
            }
            Message::Decided { ballot: b, upto } => ballot(b) && index(upto),
            Message::Install { ballot: b, at, members } => {
                ballot(b) && index(at) && members.is_sound() && !members.voters.is_empty()
            }
            Message::NeedSnapshot { ballot: b, from } => ballot(b) && index(from),
            Message::Forward { ballot: b, .. } | Message::Invite { ballot: b } => ballot(b),
            Message::ReadIndex { index: at, .. } => index(at),
            Message::RequestIndex { .. } => true,
        }
    }
}
