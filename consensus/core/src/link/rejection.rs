//! Why a member refuses a peer's connection, and how the reason travels to that peer.
//!
//! A refusal has no numeric code on the wire. The refused member compares the bytes that it
//! receives with fixed English sentences, and acts on some of them: for example, it stops when it
//! learns that it was removed. Every release does so, and a cluster runs several releases during an
//! upgrade. So a rejection has two texts:
//!
//! - [`Rejection::wire_text`] is part of the peer protocol, and must never change.
//! - The `Display` text is for operators. Both members log it, and it may be reworded.

use crate::NodeId;

/// Why a peer is not admitted. Each variant holds the ID of the refused peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The peer was removed from the cluster. It stops when it learns that.
    #[error("member {0} was removed from this cluster")]
    Removed(NodeId),
    /// The peer is not a member, and cannot be a guest: the members of this protocol never change,
    /// there are too many guests, or the peer gives no address.
    #[error("member {0} does not belong to this cluster")]
    Unknown(NodeId),
    /// The peer could be sent a command that its release does not know.
    #[error("member {0} runs an older release than the cluster needs: upgrade it")]
    Older(NodeId),
    /// Another process is already connected with the peer's ID.
    #[error("another process is connected as member {0}")]
    Duplicate(NodeId),
    /// The peer's cluster has the same name and the same IDs, at other addresses.
    #[error("member {0} belongs to a cluster that was founded at other addresses")]
    OtherFounders(NodeId),
    /// A restored cluster has replaced the peer's cluster. The peer stops when it learns that,
    /// unless it has a quorum or its protocol allows for liars.
    #[error("member {0} belongs to a cluster that a restore has superseded")]
    Superseded(NodeId),
    /// The peer's process has forgotten messages that it has sent. Only a release that knows this
    /// reason gets it.
    #[error(
        "the machine of member {0} seems to have been reverted or cloned together with its memory; \
         if it connects again and keeps running, only its handshake was delayed"
    )]
    Reverted(NodeId),
}

impl Rejection {
    /// The text that is sent to the refused peer. Other releases compare it byte for byte, so it
    /// must never change.
    #[must_use]
    pub fn wire_text(self) -> String {
        // The ID is formatted here, because the `Display` text of `NodeId` is for operators too.
        match self {
            Self::Removed(NodeId(id)) => format!("member {id:x} was removed from this cluster"),
            Self::Unknown(NodeId(id)) => format!("member {id:x} does not belong to this cluster"),
            Self::Older(NodeId(id)) => {
                format!("member {id:x} runs an older release than the cluster needs: upgrade it")
            }
            Self::Duplicate(NodeId(id)) => format!("another process is connected as member {id:x}"),
            Self::OtherFounders(NodeId(id)) => {
                format!("member {id:x} belongs to a cluster that was founded at other addresses")
            }
            Self::Superseded(NodeId(id)) => {
                format!("member {id:x} belongs to a cluster that a restore has superseded")
            }
            Self::Reverted(NodeId(id)) => {
                format!("the process of member {id:x} was reverted or cloned")
            }
        }
    }

    /// The rejection of the member `me` that has this wire text.
    ///
    /// Returns `None` for any other text, such as a mismatch in the handshake or a reason that a
    /// later release added.
    #[must_use]
    pub fn from_wire_text(me: NodeId, text: &[u8]) -> Option<Rejection> {
        let candidates = [
            Self::Removed(me),
            Self::Unknown(me),
            Self::Older(me),
            Self::Duplicate(me),
            Self::OtherFounders(me),
            Self::Superseded(me),
            Self::Reverted(me),
        ];
        candidates.into_iter().find(|candidate| candidate.wire_text().as_bytes() == text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::LinkEvent;

    const ME: NodeId = NodeId(0xab0c);

    /// The texts on the wire, and what they mean to the refused member. Never edit a row.
    const PINNED: [(Rejection, &str, Option<LinkEvent>); 6] = [
        (
            Rejection::Removed(ME),
            "member ab0c was removed from this cluster",
            Some(LinkEvent::Removed),
        ),
        (Rejection::Unknown(ME), "member ab0c does not belong to this cluster", None),
        (
            Rejection::Older(ME),
            "member ab0c runs an older release than the cluster needs: upgrade it",
            None,
        ),
        (
            Rejection::Duplicate(ME),
            "another process is connected as member ab0c",
            Some(LinkEvent::Duplicate),
        ),
        (
            Rejection::OtherFounders(ME),
            "member ab0c belongs to a cluster that was founded at other addresses",
            None,
        ),
        (
            Rejection::Superseded(ME),
            "member ab0c belongs to a cluster that a restore has superseded",
            Some(LinkEvent::Superseded),
        ),
    ];

    /// Each rejection is sent with the bytes that other releases expect, and is recognized by them.
    #[test]
    fn wire_texts_never_change() {
        for (rejection, text, event) in PINNED {
            assert_eq!(rejection.wire_text(), text);
            assert_eq!(Rejection::from_wire_text(ME, text.as_bytes()), Some(rejection));
            assert_eq!(LinkEvent::of_refusal(ME, text.as_bytes()), event, "{text}");
        }
    }

    /// A member does not act on a refusal that names another member, or on a text that only begins
    /// like a known one.
    #[test]
    fn other_texts_are_not_recognized() {
        for (_, text, _) in PINNED {
            assert_eq!(Rejection::from_wire_text(NodeId(0xab0), text.as_bytes()), None);
            assert_eq!(Rejection::from_wire_text(ME, format!("{text}.").as_bytes()), None);
        }
    }
}
