//! The replicated state of replacements and of scaling, so that any leader continues what another
//! began.
//!
//! Both are entries of the table of members, under keys that no member has. They have peer URLs and
//! no client URLs, like an addition that timed out, so every release stores them and older ones
//! ignore them.

use synod_core::{MemberAttributes, NodeCommand, NodeId};

use crate::roster::Roster;

// Members of other releases recognize a vacancy by these prefixes of its name, so they must never
// change.
const FOR_VOTER: &str = "vacancy for voter ";
const FOR_LEARNER: &str = "vacancy for learner ";
const FOR_ADDED_VOTER: &str = "vacancy for added voter ";
/// The key of the peer URLs that the cluster was last scaled to.
const WANTED: NodeId = NodeId(u64::from_be_bytes(*b"wanted.."));

/// An address that is promised to a new member. There is at most one for each address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vacancy {
    /// The address.
    pub peer_urls: Vec<String>,
    /// The new member.
    pub successor: NodeId,
    /// Whether the new member is promoted to a voter once it has caught up.
    pub has_vote: bool,
    /// Whether a process has applied under the new ID, so that no other process may take it.
    /// Otherwise an operator has added a voter, which is yet to start.
    pub is_claimed: bool,
}

impl Vacancy {
    /// The vacancy in an entry of the table of members, if it is one.
    #[must_use]
    pub fn read(stored: &MemberAttributes) -> Option<Vacancy> {
        // A real member may have any name, even one that looks like a vacancy.
        if stored.has_started() {
            return None;
        }
        let added = stored.name.strip_prefix(FOR_ADDED_VOTER);
        let voter = stored.name.strip_prefix(FOR_VOTER).or(added);
        let id = voter.or(stored.name.strip_prefix(FOR_LEARNER))?;
        let successor = NodeId(u64::from_str_radix(id, 16).ok()?);
        Some(Vacancy {
            peer_urls: stored.peer_urls.clone(),
            successor,
            has_vote: voter.is_some(),
            is_claimed: added.is_none(),
        })
    }

    /// The key in the table. It depends only on the address, so that a later vacancy there replaces
    /// this one.
    fn key(&self) -> NodeId {
        key_for(&self.peer_urls.join(","))
    }

    /// The command that stores this vacancy.
    pub(crate) fn store(&self) -> NodeCommand {
        let prefix = match (self.has_vote, self.is_claimed) {
            (true, true) => FOR_VOTER,
            (true, false) => FOR_ADDED_VOTER,
            (false, _) => FOR_LEARNER,
        };
        let name = format!("{prefix}{:x}", self.successor.0);
        entry(self.key(), name, &self.peer_urls)
    }

    /// The command that deletes this vacancy.
    pub(crate) fn delete(&self) -> NodeCommand {
        NodeCommand::Forget(self.key())
    }
}

/// The command that stores the peer URLs to which the cluster is scaled.
pub(crate) fn store_wanted(peer_urls: &[String]) -> NodeCommand {
    entry(WANTED, "wanted members".to_owned(), peer_urls)
}

/// A key in the table of members for an entry that is no member: FNV-1a of `text`.
pub(crate) fn key_for(text: &str) -> NodeId {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    NodeId(text.bytes().fold(0xcbf2_9ce4_8422_2325, step))
}

/// The command that stores an entry without client URLs in the table of members.
pub(crate) fn entry(key: NodeId, name: String, peer_urls: &[String]) -> NodeCommand {
    NodeCommand::Publish(
        key,
        MemberAttributes { name, client_urls: Vec::new(), peer_urls: peer_urls.to_vec() },
    )
}

/// Whether two lists have a URL in common.
pub(crate) fn overlap(urls: &[String], others: &[String]) -> bool {
    urls.iter().any(|url| others.contains(url))
}

impl Roster {
    pub(crate) fn vacancies(&self) -> impl Iterator<Item = Vacancy> {
        self.entries().filter_map(Vacancy::read)
    }

    /// The peer URLs that the cluster was last scaled to. `None` if it was never scaled.
    pub(crate) fn wanted(&self) -> Option<&[String]> {
        self.attributes(WANTED).map(|stored| stored.peer_urls.as_slice())
    }

    /// The member that has one of these peer URLs.
    pub(crate) fn member_at(&self, peer_urls: &[String]) -> Option<NodeId> {
        self.in_force().all().find(|id| overlap(self.addresses(*id), peer_urls))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "http://a:2380";

    /// The stored entry with this name.
    fn stored_entry(name: &str) -> MemberAttributes {
        MemberAttributes {
            name: name.to_owned(),
            client_urls: Vec::new(),
            peer_urls: vec![URL.to_owned()],
        }
    }

    /// The key and the name of a vacancy are stored, so they must never change.
    #[test]
    fn the_entry_of_a_vacancy_never_changes() {
        let key = NodeId(0x84e2_0923_40b5_b6db);
        for (has_vote, name) in
            [(true, "vacancy for voter ab0c"), (false, "vacancy for learner ab0c")]
        {
            let vacancy = Vacancy {
                peer_urls: vec![URL.to_owned()],
                successor: NodeId(0xab0c),
                has_vote,
                is_claimed: true,
            };
            assert_eq!(vacancy.store(), NodeCommand::Publish(key, stored_entry(name)));
            assert_eq!(Vacancy::read(&stored_entry(name)), Some(vacancy));
        }
    }

    /// The key and the name of the target of scaling are stored, so they must never change.
    #[test]
    fn the_entry_of_scaling_never_changes() {
        let expected =
            NodeCommand::Publish(NodeId(0x7761_6e74_6564_2e2e), stored_entry("wanted members"));
        assert_eq!(store_wanted(&[URL.to_owned()]), expected);
    }
}
