//! The *registration*: the replicated record of which object is the witness of which two members.
//!
//! Like a [vacancy](crate::vacancy), it is an entry of the table of members under a key that no
//! member has, so every release can store it.

use synod_core::{MemberAttributes, NodeCommand, NodeId};

/// The key of the registration in the table of members. A member also stores its consent under this
/// key, among the feature levels of its peers.
pub(crate) const WITNESS_KEY: NodeId = NodeId(u64::from_be_bytes(*b"witness."));

/// The command that ends the registration. A member that has it in its log claims no more, even
/// before it is committed.
pub(crate) const RETIREMENT: NodeCommand = NodeCommand::Forget(WITNESS_KEY);

/// A witness in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Registration {
    /// The ID of the object.
    pub(super) id: u64,
    pub(super) members: [Registrant; 2],
}

/// One of the two members of a registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Registrant {
    pub(super) id: NodeId,
    /// The member may claim only while it still has this
    /// [consent](crate::roster::Roster::consent).
    pub(super) consent: u64,
    /// Where this member has tested the carrier.
    pub(super) location: String,
}

impl Registrant {
    fn parse(text: &str) -> Option<Registrant> {
        let (id, rest) = text.split_once(' ')?;
        let (consent, location) = rest.split_once(' ')?;
        Some(Registrant {
            id: NodeId(u64::from_str_radix(id, 16).ok()?),
            consent: u64::from_str_radix(consent, 16).ok()?,
            location: location.to_owned(),
        })
    }

    fn text(&self) -> String {
        format!("{:x} {:x} {}", self.id.0, self.consent, self.location)
    }
}

impl Registration {
    /// Parses the entry under [`WITNESS_KEY`].
    pub(crate) fn read(stored: &MemberAttributes) -> Option<Registration> {
        let id = u64::from_str_radix(stored.name.strip_prefix("witness ")?, 16).ok()?;
        let [first, second] = stored.peer_urls.as_slice() else { return None };
        Some(Registration { id, members: [Registrant::parse(first)?, Registrant::parse(second)?] })
    }

    /// The commands that store this registration, for one log entry. They begin with a retirement,
    /// so that no member with that entry uses an earlier registration.
    pub(super) fn store(&self) -> Vec<NodeCommand> {
        let entry = MemberAttributes {
            name: format!("witness {:x}", self.id),
            client_urls: Vec::new(),
            peer_urls: self.members.iter().map(Registrant::text).collect(),
        };
        vec![RETIREMENT, NodeCommand::Publish(WITNESS_KEY, entry)]
    }

    /// Where this member finds the object. A learner can be forced to continue alone too, and then
    /// uses the location of a voter.
    pub(super) fn location_for(&self, id: NodeId) -> &str {
        &self.member(id).unwrap_or(&self.members[0]).location
    }

    pub(super) fn member(&self, id: NodeId) -> Option<&Registrant> {
        self.members.iter().find(|member| member.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other releases read this entry, so its text is pinned.
    #[test]
    fn the_stored_form_is_stable() {
        let stored = MemberAttributes {
            name: "witness 1f".to_owned(),
            client_urls: Vec::new(),
            peer_urls: vec!["a 7 s3://bucket/a b".to_owned(), "b 8 https://host".to_owned()],
        };
        let registration = Registration::read(&stored).unwrap();
        assert_eq!(registration.member(NodeId(10)).unwrap().location, "s3://bucket/a b");
        let key = NodeId(0x7769_746e_6573_732e);
        assert_eq!(
            registration.store(),
            [NodeCommand::Forget(key), NodeCommand::Publish(key, stored)]
        );
    }
}
