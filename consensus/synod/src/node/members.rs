//! Changes of the members and of the leader.

use synod_core::NodeId;

use super::handle::Node;
use crate::{DiskStateMachine, Error};
use synod_engine::{Edit, Guard, MemberChange};

impl<S: DiskStateMachine> Node<S> {
    /// Adds a node with a new ID at `host:port`, without a vote. Start it with
    /// [`Config::join`](crate::Config::join), then [promote](Node::promote) it.
    ///
    /// # Errors
    /// [`Error::Refused`] if the ID was removed, or the ID or the address belongs to another
    /// member.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.add_learner(4, "10.0.0.4:7001").await?;
    /// // On the new machine:
    /// let config = Config::join("data", "10.0.0.4:7001", ["10.0.0.1:7001"]);
    /// # Ok(()) }
    /// ```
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
    /// [`Error::Refused`] until its log and its state machine have caught up.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// while let Err(error) = node.promote(4).await {
    ///     // After a shutdown, `Retry` means that only another node can serve the call.
    ///     if error.kind() != ErrorKind::Retry || matches!(error, Error::Stopped(_)) {
    ///         return Err(error.into());
    ///     }
    ///     tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Promote(NodeId(id)), Guard::Quorum).await
    }

    /// Takes a voter's vote; it continues as a learner, and can be promoted again. A leader first
    /// hands over its leadership. Demoting a learner does nothing.
    ///
    /// # Errors
    /// [`Error::Refused`] as for [`Node::remove`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// // Move a vote from node 1 to the learner 4.
    /// node.promote(4).await?;
    /// node.demote(1).await?;
    /// # Ok(()) }
    /// ```
    pub async fn demote(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Demote(NodeId(id)), Guard::Quorum).await
    }

    /// Removes a member permanently; it stops when it learns of that.
    ///
    /// # Errors
    /// [`Error::Refused`] if no quorum would remain of connected voters whose state machines have
    /// caught up.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let members = node.status().members;
    /// if let Some(member) = members.iter().find(|member| member.address == "10.0.0.3:7001") {
    ///     node.remove(member.id).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Remove(NodeId(id)), Guard::Quorum).await
    }

    /// Announces a member's new `host:port` to all nodes. Start that member there with
    /// [`moved`](crate::Config::moved).
    ///
    /// # Errors
    /// [`Error::Refused`] if there is no such member, or another one has that address.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.set_address(3, "10.0.1.3:7001").await?;
    /// # Ok(()) }
    /// ```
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
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.transfer_leadership(2).await?;
    /// # Ok(()) }
    /// ```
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
