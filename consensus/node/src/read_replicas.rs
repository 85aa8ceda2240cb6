//! Which learners are *read replicas*: members that serve clients, and are not meant to vote.
//!
//! A leader neither promotes a read replica by itself, nor removes it in scaling, nor counts it
//! against the limit on learners. Every leader must know that, also while the replica is down. So
//! the replica commits a *registration*, which is an entry of the table of members like a
//! [vacancy](crate::vacancy): every release stores it, and older ones ignore it.
//!
//! A replica registers before it publishes its client URLs. A learner without client URLs is never
//! promoted, so there is no moment at which a leader could mistake it for a future voter.

use synod_core::{NodeCommand, NodeId};

use crate::roster::Roster;
use crate::vacancy::{entry, key_for};

/// The name of a member's registration. Other releases derive the key from it, so it must never
/// change.
fn name(id: NodeId) -> String {
    format!("read replica {:x}", id.0)
}

/// The key of a member's registration in the table of members.
pub(crate) fn key(id: NodeId) -> NodeId {
    // The store's backup keeps its own entries under the highest keys.
    NodeId(key_for(&name(id)).0 >> 1)
}

/// The command that registers a member as a read replica. Nothing reads the peer URLs, but an entry
/// without any would be a tombstone.
pub(crate) fn register(id: NodeId, peer_urls: &[String]) -> NodeCommand {
    entry(key(id), name(id), peer_urls)
}

/// The command that deletes a member's registration.
pub(crate) fn deregister(id: NodeId) -> NodeCommand {
    NodeCommand::Forget(key(id))
}

impl Roster {
    /// Whether the table has a registration of `id`, which may have been promoted or removed since.
    pub(crate) fn has_replica_registration(&self, id: NodeId) -> bool {
        self.attributes(key(id)).is_some()
    }

    /// Whether `id` is a learner that has registered as a read replica.
    pub(crate) fn is_read_replica(&self, id: NodeId) -> bool {
        self.in_force().learners.contains(&id) && self.has_replica_registration(id)
    }

    /// The learners that are not read replicas.
    pub(crate) fn future_voters(&self) -> impl Iterator<Item = NodeId> {
        self.in_force().learners.iter().copied().filter(|id| !self.has_replica_registration(*id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Vacancy;

    /// A registration keeps its key, and no release takes it for a member, a tombstone or a
    /// vacancy.
    #[test]
    fn the_entry_of_a_registration_never_changes() {
        let command = register(NodeId(0xab0c), &["http://a:2380".to_owned()]);
        let NodeCommand::Publish(key, stored) = command else { panic!("{command:?}") };
        assert_eq!(key, NodeId(0x44c6_2133_a95b_e864));
        assert_eq!(stored.name, "read replica ab0c");
        assert!(!stored.has_started() && !stored.is_tombstone());
        assert_eq!(Vacancy::read(&stored), None);
    }
}
