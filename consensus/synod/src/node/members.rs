//! Changes of the members and of the leader.

use synod_core::NodeId;

use super::handle::Node;
use crate::engine::{Edit, Guard, MemberChange};
use crate::{DiskStateMachine, Error};

impl<S: DiskStateMachine> Node<S> {
    /// Adds a node with a new ID at `host:port`, without a vote. Start it with
    /// [`join_as`](crate::Config::join_as), then [promote](Node::promote) it.
    ///
    /// # Errors
    /// [`Error::Refused`] if the ID was removed, or the ID or the address belongs to another
    /// member.
    pub async fn add_learner(&self, id: u64, address: &str) -> Result<(), Error> {
        let url = self.shared().config.url(address).map_err(Error::Refused)?;
        let is_taken = self.shared().engine.members().contains(NodeId(id))
            && self.shared().engine.addresses(NodeId(id)) != [url.clone()];
        if id == 0 || is_taken {
            return Err(Error::Refused(format!(
                "the ID {id} is zero, or belongs to a member at another address"
            )));
        }
        // A learner does not change the quorum.
        self.change(
            Edit::Add { id: NodeId(id), peer_urls: vec![url.to_string()], is_learner: true },
            Guard::None,
        )
        .await
    }

    /// Gives a learner a vote.
    ///
    /// # Errors
    /// [`Error::Refused`] until it has caught up.
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Promote(NodeId(id)), Guard::Quorum).await
    }

    /// Removes a member permanently; it stops when it learns of that.
    ///
    /// # Errors
    /// [`Error::Refused`] if no quorum of connected members would remain.
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Remove(NodeId(id)), Guard::Quorum).await
    }

    /// Announces a member's new `host:port` to all nodes. Start that member there with
    /// [`moved`](crate::Config::moved).
    ///
    /// # Errors
    /// [`Error::Refused`] if there is no such member, or another one has that address.
    pub async fn set_address(&self, id: u64, address: &str) -> Result<(), Error> {
        let url = self.shared().config.url(address).map_err(Error::Refused)?;
        self.change(Edit::Update { id: NodeId(id), peer_urls: vec![url.to_string()] }, Guard::None)
            .await
    }

    /// Makes the voter `id` the leader.
    ///
    /// # Errors
    /// [`Error::Refused`] if this node is not the leader or `id` cannot become the leader, and
    /// [`Error::Timeout`] if `id` does not take over.
    pub async fn transfer_leadership(&self, id: u64) -> Result<(), Error> {
        self.shared().checked(self.shared().engine.move_leader(NodeId(id)).await).await
    }

    /// Requests a membership change, and waits until it is in force. `guard` selects the check that
    /// protects the quorum. The library has no separate limit for learners.
    async fn change(&self, edit: Edit, guard: Guard) -> Result<(), Error> {
        let change = MemberChange { edit, guard, learners_max: usize::MAX, is_repeat: false };
        self.shared().checked(self.shared().engine.change_members(change).await).await
    }
}
