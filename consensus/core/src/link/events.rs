//! What the transport reports of the connection that this member opens to a peer.

use super::rejection::Rejection;
use crate::{Level, NodeId};

/// A change of the connection that this member has opened to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// The peer has accepted the connection, and announced this level.
    Up(Level),
    /// The peer has answered a ping.
    Answered,
    /// The connection has closed.
    Down,
    /// The first attempt to open the connection again has failed.
    Gone,
    /// The peer refused the connection, because this member was removed.
    Removed,
    /// The peer refused the connection, because another process is connected as this member, or
    /// because this process seems to be reverted or cloned.
    Duplicate,
    /// A restored cluster serves at the peer's address.
    Superseded,
}

impl LinkEvent {
    /// What it means to the member `me` that a peer refuses it with this [wire
    /// text](Rejection::wire_text).
    #[must_use]
    pub fn of_refusal(me: NodeId, wire_text: &[u8]) -> Option<LinkEvent> {
        match Rejection::from_wire_text(me, wire_text)? {
            Rejection::Removed(_) => Some(Self::Removed),
            Rejection::Duplicate(_) | Rejection::Reverted(_) => Some(Self::Duplicate),
            Rejection::Superseded(_) => Some(Self::Superseded),
            // The refused member only logs these reasons, and dials again.
            Rejection::Unknown(_) | Rejection::Older(_) | Rejection::OtherFounders(_) => None,
        }
    }
}

/// What the attempts to connect to a peer have shown, while there is no connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialProgress {
    /// The peer has neither answered nor refused in good time. It may be far away, or its name
    /// may not resolve at present.
    Slow,
    /// The network reports that the peer's host cannot be reached at present.
    HostDown,
    /// The peer or its host refuses the connection.
    Absent,
}
